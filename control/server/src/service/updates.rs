//! Starts, reads, cancels and rolls back updates.

use std::sync::Arc;

use hearsay_control::engine::Answer;
use hearsay_control::fleet::{Request, Start};
use hearsay_control::model::account::Role;
use hearsay_control::model::job::JobId;
use hearsay_control::model::patch;
use hearsay_control::model::step::Ticket;
use hearsay_control::model::update::{NewUpdate, Preview, SavedUpdate};
#[cfg(test)]
use hearsay_control::schema::extend_base;
use hearsay_web::Problem;
use serde::{Deserialize, Serialize};

use super::access::Account;
use super::sync::SyncedCopy;
use super::{App, check_error_to_problem, internal_error, list_limit, patches, refusal_to_problem};
use crate::driver::{DriverMessage, no_such_update};
use crate::secret;
use crate::store::Store;
use crate::store::readers::ReadKind;
use crate::store::updates::UpdateFilter;

/// The maximum number of updates in one response. It is low because each update lists all its hosts.
const LISTED_UPDATES_MAX: u64 = 100;

/// An update with its hosts.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Update", transform = extend_base))]
pub(crate) struct UpdateView {
    #[serde(flatten)]
    pub(crate) saved: SavedUpdate,
    /// The update's own job, and the reboot jobs and latest restore jobs of its hosts.
    jobs: Vec<JobId>,
    /// True if the request repeated an idempotency key, and so returned an existing update.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) replayed: bool,
    /// The hosts that keep the release after a requested rollback, because a sync installed it on them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) copies: Vec<SyncedCopy>,
}

/// The result of a request to start an update.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum StartedUpdate {
    Update(Box<UpdateView>),
    /// The result of a dry run.
    Preview(Box<Preview>),
}

impl StartedUpdate {
    /// Returns the number of the update, or `None` for a dry run.
    pub(crate) fn id(&self) -> Option<JobId> {
        if let Self::Update(view) = self {
            Some(view.saved.update.id)
        } else {
            None
        }
    }
}

/// The query of a request for a rollback. Other parameters are ignored, as they were in earlier releases.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct RollbackQuery {
    /// True if hosts are restored without regard to the services that have members there.
    #[serde(default)]
    ignore_services: bool,
}

impl From<SavedUpdate> for UpdateView {
    fn from(saved: SavedUpdate) -> Self {
        let restores = saved.hosts.iter().flat_map(|host| host.jobs.iter().copied());
        let reboots = saved.hosts.iter().filter_map(|host| host.reboot_job);
        let mut jobs: Vec<JobId> = restores.chain(reboots).chain([saved.update.id]).collect();
        jobs.sort_unstable();
        Self { saved, jobs, replayed: false, copies: Vec::new() }
    }
}

/// Selects the routes of either updates or patches. Both are stored in the same rows, but released clients do not know
/// the kind of update that a patch is, so patches have routes of their own.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum RouteFamily {
    Updates,
    Patches,
}

impl App {
    pub(super) async fn update_view(self: &Arc<Self>, id: JobId) -> Result<UpdateView, Problem> {
        self.read(move |store| store.update(id))
            .await?
            .map(UpdateView::from)
            .ok_or_else(|| refusal_to_problem(no_such_update(id)))
    }

    /// Parses `text` as the number of an update or patch, and checks that the account has `role` in the clusters of all
    /// its hosts. An update that the account may not see is reported as not found.
    pub(super) async fn check_update(
        self: &Arc<Self>,
        account: &Account,
        (family, text): (RouteFamily, &str),
        role: Role,
    ) -> Result<JobId, Problem> {
        let [article, noun, list, other_noun] = match family {
            RouteFamily::Updates => ["an", "update", "ls", "patch"],
            RouteFamily::Patches => ["a", "patch", "history", "update"],
        };
        let missing = |detail| Problem::new(404, "not found", detail);
        let id = text
            .parse()
            .map_err(|_| missing(format!("`{text}` is not the number of {article} {noun}")))?;

        let (clusters, name) = self
            .read(move |store| Ok((store.clusters_of_update(id)?, store.name_of_update(id)?)))
            .await?;
        let is_hidden = clusters
            .iter()
            .any(|cluster| account.require_role(Role::Viewer, cluster).is_err());
        if clusters.is_empty() || is_hidden {
            return Err(missing(format!(
                "there is no {noun} {id}: `hearsay {noun} {list}` lists them"
            )));
        }
        // All patches are stored under the component name `patch::NAME`.
        let is_patch = name.as_deref() == Some(patch::NAME);
        if is_patch != (family == RouteFamily::Patches) {
            return Err(missing(format!(
                "there is no {noun} {id}: see `hearsay {other_noun} show {id}`"
            )));
        }

        clusters
            .iter()
            .try_for_each(|cluster| account.require_role(role, cluster))?;
        Ok(id)
    }

    /// Returns the view of an update or patch, for a viewer or for a grantee of the schedule that has started it.
    pub(crate) async fn show_update(
        self: &Arc<Self>,
        account: Account,
        (family, text): (RouteFamily, &str),
    ) -> Result<UpdateView, Problem> {
        let refusal = match self.check_update(&account, (family, text), Role::Viewer).await {
            // If the update was rolled back on request, the view also names the copies that later syncs have installed.
            Ok(id) => return self.update_with_copies(account, id).await,
            Err(problem) => problem,
        };

        let Ok(id) = text.parse() else { return Err(refusal) };
        let is_grantee = move |store: &Store| {
            let is_patch = store.name_of_update(id)?.map(|name| name == patch::NAME);
            Ok(is_patch == Some(family == RouteFamily::Patches) && store.is_grantee_of_job(&account.name, id)?)
        };
        if !self.read(is_grantee).await? {
            return Err(refusal);
        }

        // A grantee sees no commands.
        let mut view = self.update_view(id).await?;
        view.saved.update.release.check = None;
        Ok(view)
    }

    pub(crate) async fn update_views(
        &self,
        account: Account,
        filter: UpdateFilter,
    ) -> Result<Vec<UpdateView>, Problem> {
        let limit = list_limit(filter.limit).min(LISTED_UPDATES_MAX);
        let updates = self
            .read_in(ReadKind::List, move |store| {
                store.updates(&filter, limit, &account.name)
            })
            .await?;
        Ok(updates.into_iter().map(UpdateView::from).collect())
    }

    /// Returns the job that an earlier request with the same idempotency key started, and the hash of that request.
    /// `key` holds the idempotency key and the hash of the present request.
    pub(super) async fn earlier_request(
        self: &Arc<Self>,
        account: &Account,
        key: Option<&(String, String)>,
    ) -> Result<Option<(JobId, String)>, Problem> {
        let request = key.map(|(key, _)| (account.name.clone(), key.clone()));
        self.read(move |store| request.map_or(Ok(None), |(author, key)| store.job_by_request_key(&author, &key)))
            .await
    }

    /// Starts an update or a patch on behalf of an account. A dry run only reports what would happen.
    pub(crate) async fn start_update(
        self: &Arc<Self>,
        account: Account,
        mut update: NewUpdate,
        key: Option<&str>,
        dry_run: bool,
    ) -> Result<StartedUpdate, Problem> {
        if update.release.is_configuration() {
            let detail = "`kind` is configuration, which needs a folder: use `hearsay apply`";
            return Err(Problem::new(400, "not valid", detail).at("kind"));
        }

        let hash_of = |update: &NewUpdate| secret::hash(&serde_json::to_string(update).unwrap_or_default());
        let mut key = key.map(|key| (key.to_owned(), hash_of(&update)));
        let former_hash = hash_of(&update.clone().with_former_defaults());

        self.restrict_to_operable(&account, vec![&mut update.on]).await?;
        update.release.check().map_err(|error| check_error_to_problem(&error))?;

        let earlier = self.earlier_request(&account, key.as_ref()).await?;
        if let (Some((_, hash)), Some((_, earlier_hash))) = (&mut key, &earlier)
            && *earlier_hash == former_hash
        {
            *hash = former_hash;
        }

        let release = &update.release;
        let files = release.artifact.iter().map(|sha256| ("artifact", sha256));
        // A repeated request skips this check, so that it gets its update even if the artifact has been deleted since.
        for (field, artifact) in files.chain(release.previous_files().map(|sha256| ("previous", sha256))) {
            if dry_run || earlier.is_none() {
                self.check_artifact(&account, artifact, field).await?;
            }
        }

        if let Some(choice) = update.release.patch.as_mut().filter(|_| dry_run || earlier.is_none()) {
            self.add_tested_versions(&account, choice).await?;
        }

        // With `inherit`, the systemd units, health check and container options come from the previous release.
        let inherited = if update.release.inherits() {
            Some(self.inherited_settings(&account, &update).await?)
        } else {
            None
        };
        let mut start = Start::new(account.name, update, generate_ticket()?);
        start.key = key;
        start.inherited = inherited;
        self.submit_update(start, dry_run, earlier.is_some()).await
    }

    /// Sends a checked update to the driver. The driver starts it or, in a dry run, previews it. `replayed` says that
    /// the request repeats an idempotency key.
    pub(super) async fn submit_update(
        self: &Arc<Self>,
        start: Start,
        dry_run: bool,
        replayed: bool,
    ) -> Result<StartedUpdate, Problem> {
        if dry_run {
            let mut preview = self
                .ask_driver(|reply| DriverMessage::Preview(Box::new(start.update), reply))
                .await?;
            patches::foretell_rollback(self, &mut preview).await?;
            return Ok(StartedUpdate::Preview(Box::new(preview)));
        }

        let Answer::Job(id) = self
            .ask_driver(|reply| DriverMessage::Update(Request::Start(Box::new(start)), reply))
            .await?
        else {
            return Err(internal_error("the update has no number"));
        };
        Ok(StartedUpdate::Update(Box::new(UpdateView {
            replayed,
            ..self.update_view(id).await?
        })))
    }

    pub(crate) async fn cancel_update(
        self: &Arc<Self>,
        account: Account,
        id: (RouteFamily, &str),
    ) -> Result<UpdateView, Problem> {
        let update = self.check_update(&account, id, Role::Operator).await?;
        self.ask_driver(|reply| DriverMessage::Update(Request::Cancel { who: account.name, update }, reply))
            .await?;
        self.update_view(update).await
    }

    pub(crate) async fn roll_back_update(
        self: &Arc<Self>,
        account: Account,
        id: (RouteFamily, &str),
        RollbackQuery { ignore_services }: RollbackQuery,
    ) -> Result<UpdateView, Problem> {
        let update = self.check_update(&account, id, Role::Operator).await?;
        let who = account.name.clone();
        self.ask_driver(|reply| DriverMessage::RollBack { who, update, ignore_services, reply })
            .await?;
        self.update_with_copies(account, update).await
    }
}

/// Generates a ticket: a random name for an update, which stays unique even if the update's number is reused.
pub(super) fn generate_ticket() -> Result<Ticket, Problem> {
    Ok((u128::from_le_bytes(secret::generate().map_err(internal_error)?) as u64).into())
}
