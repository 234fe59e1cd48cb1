//! Installs the latest release of a component on the hosts that lack it, and finds the hosts to which such a sync has
//! copied a release that was later rolled back.

use std::collections::BTreeSet;
use std::sync::Arc;

use hearsay_control::fleet::Start;
use hearsay_control::fleet::rolled_back::{installs, is_withdrawn};
use hearsay_control::fleet::sync::{self, Plan};
use hearsay_control::model::job::JobId;
use hearsay_control::model::release::Release;
use hearsay_control::model::select::Select;
use hearsay_control::model::spec::Parallel;
use hearsay_control::model::update::{Inherited, NewUpdate, SavedUpdate, Update};
#[cfg(test)]
use hearsay_control::schema::Object;
use hearsay_web::Problem;
use serde::{Deserialize, Serialize};

use super::access::Account;
use super::components::choose_visible_hosts;
use super::updates::{StartedUpdate, UpdateView, generate_ticket};
use super::{App, refusal_to_problem};
use crate::secret;
use crate::store::readers::ReadKind;
use crate::store::{self, Store};

/// The request body of a sync.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(crate) struct SyncRequest {
    /// The hosts, as in a job.
    pub(crate) on: Select,
    /// Default: as in the release's update.
    pub(crate) canary: Option<u32>,
    /// Default: as in the release's update.
    pub(crate) parallel: Option<Parallel>,
    /// Leave out hosts that are not connected.
    #[serde(default)]
    pub(crate) skip_absent: bool,
    /// True if a host that turns out to have a newer version is skipped.
    // It is left out of the hash of a request unless it is set, so that stored idempotency keys stay valid.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) skip_newer: bool,
    /// Change hosts without regard to the services that have members there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) ignore_services: bool,
}

/// The response to a sync. That to a repeated key has only `update`.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Synced"))]
pub(crate) struct SyncResponse {
    /// The plan of the sync. It is `None` if the request repeated an idempotency key.
    #[serde(flatten)]
    plan: Option<Plan>,
    /// An `Update`, or with `dry_run` a `Preview`. There is none if no host is lagging.
    #[cfg_attr(test, schemars(with = "Option<Object>"))]
    pub(crate) update: Option<StartedUpdate>,
}

/// The hosts that still have a release after its rollback, because a sync installed it on them.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub(super) struct SyncedCopy {
    /// The update that the sync started.
    update: JobId,
    name: String,
    version: String,
    hosts: Vec<String>,
}

/// Returns the copies that later syncs have made of what `original`, an update or patch, installed. It considers only
/// the updates whose hosts `account` may all see.
fn synced_copies(store: &Store, original: &SavedUpdate, account: &str) -> store::Result<Vec<SyncedCopy>> {
    let mut holders = store.components()?;
    holders.retain(|row| installs(original, &row.component.name, &row.component.version));

    let mut copies = Vec::new();
    for name in BTreeSet::from_iter(holders.iter().map(|row| &row.component.name)) {
        // An update is standing if it succeeded and is still the latest successful update on one of its hosts.
        for saved in store.standing_updates(name, account)? {
            let Update { id, sync_of, release, .. } = &saved.update;
            let is_from_sync = sync_of.is_some();
            if !is_from_sync || *id < original.update.id || !installs(original, name, &release.version) {
                continue;
            }

            let component_rows = holders.iter().filter(|row| row.component.name == *name);
            // A host is `unchanged` if it had this release before the sync.
            let changed = component_rows.filter(|row| saved.host(&row.host).is_some_and(|host| !host.unchanged));
            let hosts: Vec<String> = changed.map(|row| row.host.clone()).collect();
            if !hosts.is_empty() {
                copies.push(SyncedCopy {
                    update: *id,
                    name: name.clone(),
                    version: release.version.clone(),
                    hosts,
                });
            }
        }
    }

    Ok(copies)
}

impl App {
    /// Returns an update or a patch. If it is withdrawn (it succeeded, and somebody asked for its rollback), the view
    /// names the copies that remain.
    pub(super) async fn update_with_copies(
        self: &Arc<Self>,
        account: Account,
        id: JobId,
    ) -> Result<UpdateView, Problem> {
        let mut view = self.update_view(id).await?;
        if is_withdrawn(&view.saved) {
            let original = view.saved.clone();
            view.copies = self
                .read(move |store| synced_copies(store, &original, &account.name))
                .await?;
        }
        Ok(view)
    }

    /// Brings the lagging hosts of the component `name` to its latest release, on behalf of an account. A dry run only
    /// reports what would happen.
    pub(crate) async fn sync_component(
        self: &Arc<Self>,
        account: Account,
        name: String,
        mut request: SyncRequest,
        key: Option<&str>,
        dry_run: bool,
    ) -> Result<SyncResponse, Problem> {
        let hash = || secret::hash(&serde_json::to_string(&(&name, &request)).unwrap_or_default());
        let key = key.map(|key| (key.to_owned(), hash()));
        self.restrict_to_operable(&account, vec![&mut request.on]).await?;

        // A repeated request is answered before planning, because the plan changes once its update has run.
        if let Some((id, hash)) = self.earlier_request(&account, key.as_ref()).await?.filter(|_| !dry_run) {
            if key.is_some_and(|(_, request_hash)| request_hash != hash) {
                return Err(Problem::new(
                    409,
                    "conflict",
                    format!("the key belongs to job {id}: use a new key"),
                ));
            }

            let mut view = self.update_view(id).await?;
            view.replayed = true;
            return Ok(SyncResponse {
                plan: None,
                update: Some(StartedUpdate::Update(Box::new(view))),
            });
        }

        let (plan, start) = self.plan_sync(account, &name, &request.on).await?;
        let Some(mut start) = start else {
            return Ok(SyncResponse { plan: Some(plan), update: None });
        };

        let update = &mut start.update;
        self.keep_stored_files(&mut update.release).await?;
        update.canary = request.canary.unwrap_or(update.canary);
        update.parallel = request.parallel.or(update.parallel);
        update.skip_absent = request.skip_absent;
        update.release.skip_newer = request.skip_newer && update.release.no_downgrade;
        update.ignore_services = request.ignore_services;
        start.key = key;

        let replayed = false;
        let started = self.submit_update(start, dry_run, replayed).await?;
        Ok(SyncResponse { plan: Some(plan), update: Some(started) })
    }

    /// Returns the plan for the hosts `on`, and the update that carries it out unless no host is lagging.
    async fn plan_sync(
        self: &Arc<Self>,
        account: Account,
        name: &str,
        on: &Select,
    ) -> Result<(Plan, Option<Start>), Problem> {
        let component = name.to_owned();
        let account_name = account.name.clone();
        let read = move |store: &Store| {
            let updates = store.standing_updates(&component, &account_name)?;
            let history = store.rollback_history(&component, &account_name)?;
            Ok((store.hosts()?, updates, history, store.components()?))
        };
        let (hosts, updates, history, mut components) = self.read_in(ReadKind::List, read).await?;
        components.retain(|row| row.component.name == name);

        let hosts = choose_visible_hosts(&account, &hosts, Some(on))?;
        if updates
            .first()
            .is_some_and(|newest| newest.update.release.is_configuration())
        {
            return self.plan_configuration_sync(account.name, name, hosts).await;
        }

        // A ticket is a random name for the update.
        let requester = (account.name, generate_ticket()?);
        sync::plan(name, &Vec::from_iter(hosts), &updates, &history, &components, requester).map_err(refusal_to_problem)
    }

    /// Checks that the artifact of a release is still stored, and drops the files of its previous versions that are
    /// not. It does not check who uploaded them, because any operator of a host with the release may use them.
    async fn keep_stored_files(&self, release: &mut Release) -> Result<(), Problem> {
        let is_stored = async |sha256| {
            tokio::fs::try_exists(self.artifacts.path(sha256))
                .await
                .unwrap_or(false)
        };

        if let Some(artifact) = &release.artifact
            && !is_stored(artifact).await
        {
            let detail = format!(
                "the file of {} is gone: upload it with `hearsay artifact add`",
                release.title()
            );
            return Err(Problem::new(409, "conflict", detail));
        }

        let mut stored = Vec::new();
        for file in release.previous_files() {
            if is_stored(file).await {
                stored.push(file.clone());
            }
        }
        release.set_previous_files(stored);
        Ok(())
    }

    /// Returns the systemd units, the health check and the container's options that a new update inherits from the
    /// previous release on its hosts.
    pub(super) async fn inherited_settings(
        self: &Arc<Self>,
        account: &Account,
        update: &NewUpdate,
    ) -> Result<Inherited, Problem> {
        let name = update.release.name.clone();
        let account_name = account.name.clone();
        let (hosts, updates) = self
            .read(move |store| Ok((store.hosts()?, store.standing_updates(&name, &account_name)?)))
            .await?;

        // An invalid choice of hosts is ignored here, because starting the update reports it.
        let hosts = Vec::from_iter(choose_visible_hosts(account, &hosts, Some(&update.on)).unwrap_or_default());
        Ok(sync::inheritance(&update.release, &hosts, &updates))
    }
}
