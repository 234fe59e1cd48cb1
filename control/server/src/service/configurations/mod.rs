//! Compares hosts with the folder of a configuration, and applies it.
//!
//! `standing` finds the folder that each host should have. `drift` and `sync` use it for the hosts that are behind.

pub(crate) mod drift;
mod standing;
mod sync;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use hearsay_control::engine::Answer;
use hearsay_control::fleet::{Comparison, Request, Start};
use hearsay_control::model::account::Role;
use hearsay_control::model::configuration::{Content, Deliveries};
use hearsay_control::model::digest::Digest;
use hearsay_control::model::duration;
use hearsay_control::model::job::JobId;
use hearsay_control::model::release::{Kind, Release};
use hearsay_control::model::select::Select;
use hearsay_control::model::spec::Parallel;
use hearsay_control::model::update::NewUpdate;
#[cfg(test)]
use hearsay_control::schema::DurationText;
use hearsay_web::Problem;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::access::Account;
use super::updates::{StartedUpdate, generate_ticket};
use super::{App, check_error_to_problem, internal_error};
use crate::clock::wall_time;
use crate::configuration::{Folder, Inventory, Resolver};
use crate::driver::DriverMessage;
use crate::secret;
use crate::store::artifacts::ArtifactChange;
use crate::store::readers::ReadKind;
use crate::store::{self, Store};

/// The default time for which a canary must stay healthy. A daemon that rejects its files exits much sooner.
const SOAK: Duration = Duration::from_secs(5);

/// A folder, and the way in which it is rolled out. A plan uses only the first four keys.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct FolderRequest {
    /// A name for this state of the folder, such as its commit: up to 128 letters, digits and `._+-~:^`.
    #[cfg_attr(test, schemars(example = &"4f2c6ed58a01"))]
    version: String,
    /// The contents of the files in base64, by their paths in the folder. Up to 10,000 files with 8 MiB.
    #[cfg_attr(test, schemars(with = "BTreeMap<String, String>"))]
    files: BTreeMap<String, Content>,
    /// Only these of the folder's hosts, as in a job. Templates still see the others.
    on: Option<Select>,
    /// Leave out hosts that are not connected. Default: false, so that such a host prevents the start.
    #[serde(default)]
    skip_absent: bool,
    /// Number of hosts that try each change before the others get it. Default: 1.
    canary: Option<u32>,
    /// Number of hosts that change at once, as in an update. Default: a tenth, rounded up.
    parallel: Option<Parallel>,
    /// Time within which a changed host must be healthy. Default: `1m`.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(test, schemars(with = "Option<DurationText>"))]
    ready: Option<Duration>,
    /// Time for which a canary must then stay healthy. For the other hosts it is at most a second. Default: `5s`.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(test, schemars(with = "Option<DurationText>"))]
    soak: Option<Duration>,
    /// Interval at which the hosts later check their health and search for drift. Default: `1m`.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(test, schemars(with = "Option<DurationText>"))]
    every: Option<Duration>,
    /// Time limit for each of preparing, changing and restoring a host. Default: `10m`.
    #[serde(default, with = "duration::option")]
    #[cfg_attr(test, schemars(with = "Option<DurationText>"))]
    timeout: Option<Duration>,
    /// Change hosts without regard to the services that have members there. Default: false.
    #[serde(default)]
    ignore_services: bool,
    /// Apply the folder even on hosts on which the configuration is inconsistent. All files count as changed, so
    /// all their units are reloaded. Default: false.
    #[serde(default)]
    force: bool,
}

/// A plan that has started.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct StartedPlan {
    /// The job in which the hosts compare. The log of each has a line of JSON for each difference, with `thing`,
    /// `change`, and `diff` if that may be shown.
    job: JobId,
    /// The hosts that are left out, because they are not connected.
    skipped: Vec<String>,
}

impl FolderRequest {
    /// Returns the checked release. Its artifact is a placeholder.
    fn release(&self, name: &str) -> Result<Release, Problem> {
        let defaults = Release::new(name, &self.version, Kind::Configuration);
        let release = Release {
            artifact: Some([0; 32].into()),
            // A folder has no place for the files of old packages, which repositories drop.
            repack: true,
            ready: self.ready.unwrap_or(defaults.ready),
            soak: self.soak.unwrap_or(SOAK),
            every: self.every.unwrap_or(defaults.every),
            timeout: self.timeout.unwrap_or(defaults.timeout),
            force: self.force,
            ..defaults
        };
        release.check().map_err(|error| check_error_to_problem(&error))?;
        Ok(release)
    }
}

fn read_inventory(store: &Store) -> store::Result<Inventory> {
    Ok(Inventory {
        hosts: store.hosts()?,
        variables: store.host_variables()?,
        secrets: store.secrets_with_values()?,
    })
}

/// Returns what the hosts of a folder get. A host that has the configuration `name`, and that the folder no longer
/// chooses, gets an empty manifest.
fn render(store: &Store, name: &str, folder: &Folder) -> store::Result<anyhow::Result<Deliveries>> {
    let inventory = read_inventory(store)?;
    let holders = standing::holders(store.components()?, name);

    let render = || {
        let scope = folder.scope(&inventory.hosts).context("`on`")?;
        let mut resolver = Resolver::new(folder, &inventory)?;

        let mut deliveries = Deliveries::new();
        for host in inventory.hosts.iter().filter(|host| scope.contains(&host.name)) {
            if resolver.has_chosen(&host.name) || holders.contains_key(&host.name) {
                let delivery = resolver.delivery(host, |text| store.fingerprint(text))?;
                deliveries.insert(host.name.clone(), Arc::new(delivery));
            }
        }
        ensure!(
            !deliveries.is_empty(),
            "the folder declares nothing for these hosts: compare its `on` with them"
        );
        Ok(deliveries)
    };
    Ok(render())
}

fn folder_problem(error: &anyhow::Error) -> Problem {
    Problem::new(400, "not valid", format!("{error:#}"))
}

impl App {
    /// Renders the folder of a request, whose `files` and `on` it takes.
    async fn render_request(
        self: &Arc<Self>,
        account: &Account,
        name: &str,
        request: &mut FolderRequest,
    ) -> Result<(Folder, Deliveries), Problem> {
        let mut on = request.on.take();
        self.restrict_to_operable(account, on.iter_mut().collect()).await?;
        let clusters = account.roles.clusters(Role::Operator);
        let folder = Folder::new(std::mem::take(&mut request.files), clusters, on);
        let folder = folder.map_err(|error| folder_problem(&error))?;

        let name = name.to_owned();
        let read = move |store: &Store| Ok((render(store, &name, &folder)?, folder));
        let (deliveries, folder) = self.read_in(ReadKind::List, read).await?;
        Ok((folder, deliveries.map_err(|error| folder_problem(&error))?))
    }

    fn is_connected(&self, host: &str) -> bool {
        let connected = self.shared.connected.lock().unwrap_or_else(PoisonError::into_inner);
        connected.contains(host)
    }

    /// Starts the job in which the hosts of a folder print their differences.
    pub(crate) async fn plan_configuration(
        self: &Arc<Self>,
        account: Account,
        name: String,
        mut request: FolderRequest,
    ) -> Result<StartedPlan, Problem> {
        let version = request.release(&name)?.version;
        let (_, mut deliveries) = self.render_request(&account, &name, &mut request).await?;

        let skipped = Vec::from_iter(deliveries.keys().filter(|host| !self.is_connected(host)).cloned());
        if request.skip_absent && skipped.len() < deliveries.len() {
            deliveries.retain(|host, _| !skipped.contains(host));
        }

        let comparison = Comparison { author: account.name, name, version, deliveries };
        match self
            .ask_driver(|reply| DriverMessage::Update(Request::Compare(comparison), reply))
            .await?
        {
            Answer::Job(job) => Ok(StartedPlan { job, skipped }),
            _ => Err(internal_error("the plan has no job")),
        }
    }

    /// Starts the update that makes hosts match a folder.
    pub(crate) async fn apply_configuration(
        self: &Arc<Self>,
        account: Account,
        name: String,
        mut request: FolderRequest,
        key: Option<&str>,
    ) -> Result<StartedUpdate, Problem> {
        let key = key.map(|key| (key.to_owned(), secret::hash_request(&(&name, &request))));
        let mut release = request.release(&name)?;
        let replayed = self.earlier_request(&account, key.as_ref()).await?.is_some();

        let (folder, deliveries) = self.render_request(&account, &name, &mut request).await?;
        release.artifact = Some(self.store_folder(&folder).await?);
        self.renew_former_folders(&account, &name).await?;

        let defaults = NewUpdate::new(release, Select::of_names(deliveries.keys()));
        let update = NewUpdate {
            canary: request.canary.unwrap_or(defaults.canary),
            parallel: request.parallel,
            skip_absent: request.skip_absent,
            ignore_services: request.ignore_services,
            ..defaults
        };
        let start = Start {
            key,
            deliveries,
            ..Start::new(account.name, update, generate_ticket()?)
        };
        let dry_run = false;
        self.submit_update(start, dry_run, replayed).await
    }

    /// Restarts the retention of the folders that hosts have now. A rollback leads back to them.
    async fn renew_former_folders(self: &Arc<Self>, account: &Account, name: &str) -> Result<(), Problem> {
        let (name, account) = (name.to_owned(), account.name.clone());
        let standing = self.read(move |store| store.standing_updates(&name, &account)).await?;

        for folder in BTreeSet::from_iter(standing.into_iter().filter_map(|saved| saved.update.release.artifact)) {
            self.change_artifact(ArtifactChange::Renew(folder, wall_time())).await?;
        }
        Ok(())
    }

    /// Stores a folder as an artifact. It is encrypted, because its files and variables may have passwords.
    async fn store_folder(self: &Arc<Self>, folder: &Folder) -> Result<Digest, Problem> {
        let json = serde_json::to_string(folder).map_err(internal_error)?;
        let content = self.read(move |store| store.encrypt_file(&json)).await?;

        let digest = Digest::from(<[u8; 32]>::from(Sha256::digest(&content)));
        self.store_generated_artifact(digest.clone(), content.into_bytes())
            .await?;
        Ok(digest)
    }
}
