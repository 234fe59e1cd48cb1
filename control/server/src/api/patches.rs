//! The API routes for patches, and for the package upgrades that are pending on hosts.
//!
//! The control server rolls a patch out and back like an update, so most routes here call the code for updates.

use std::collections::BTreeMap;
use std::sync::PoisonError;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use hearsay_control::model::action::Action;
use hearsay_control::model::job::{NewJob, NewStage};
use hearsay_control::model::patch::{self, Manager, NewPatch, Pending, Planned, Scan, Upgrade};
use hearsay_control::model::select::Select;
use hearsay_control::model::spec::Parallel;
use hearsay_control::model::step::Step;
use hearsay_control::model::time::Time;
use hearsay_control::model::update::Preview;
#[cfg(test)]
use hearsay_control::schema::{extend_base, omit_none};
use hearsay_web::{Body, Parameters, Problem, Segment};
use serde::{Deserialize, Serialize};

use super::jobs::{self, DryRunQuery};
use super::{AppState, Routes, SortedJson, updates};
use crate::service::access::Account;
use crate::service::components::choose_visible_hosts;
use crate::service::patches::last_search;
use crate::service::updates::{RollbackQuery, RouteFamily, StartedUpdate, UpdateView};
use crate::store::Store;
use crate::store::readers::ReadKind;
use crate::store::updates::UpdateFilter;

/// The largest number of hosts that search for upgrades at once. There is a limit because they all read the package
/// repositories.
const SCANNING_HOSTS_MAX: u32 = 32;

/// The time that a search for upgrades waits for a host that is not connected.
const SCAN_HOST_WAIT: Duration = Duration::from_secs(5);

type PatchResponse = Result<(StatusCode, SortedJson<PatchView>), Problem>;

pub(super) fn routes() -> Routes {
    vec![
        ("/api/patches", get(list).post(start)),
        ("/api/patches/pending", get(list_pending).post(scan)),
        ("/api/patches/{id}", get(show)),
        ("/api/patches/{id}/cancel", post(cancel)),
        ("/api/patches/{id}/rollback", post(roll_back)),
    ]
}

/// A patch, with the changes of its packages.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Patch", transform = extend_base))]
pub(super) struct PatchView {
    #[serde(flatten)]
    update: UpdateView,
    /// The changes of the hosts that have prepared.
    packages: Vec<ChangeWithHosts>,
}

/// The plan of a patch, if it were started now.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(extend("additionalProperties" = true)))]
pub(super) struct PatchPreview {
    #[serde(flatten)]
    preview: Box<Preview>,
}

/// Returns a patch in which each package lists the names of its hosts. In the saved form, each host instead has indices
/// into the list of packages.
fn patch_view(mut view: UpdateView) -> PatchView {
    let packages = std::mem::take(&mut view.saved.update.packages);
    let mut hosts = vec![Vec::new(); packages.len()];
    for row in &mut view.saved.hosts {
        for index in row.packages.take().into_iter().flatten() {
            if let Some(package_hosts) = hosts.get_mut(index) {
                package_hosts.push(row.host.clone());
            }
        }
    }

    let mut packages = Vec::from_iter(packages.into_iter().zip(hosts));
    packages.sort_by(|(a, _), (b, _)| a.upgrade.cmp(&b.upgrade));

    let with_hosts = |(Planned { system, upgrade }, hosts)| ChangeWithHosts { upgrade, system: Some(system), hosts };
    PatchView {
        update: view,
        packages: packages.into_iter().map(with_hosts).collect(),
    }
}

/// A change of a package, together with the hosts that it concerns.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Upgrade", transform = omit_none))]
struct ChangeWithHosts {
    #[serde(flatten)]
    upgrade: Upgrade,
    /// In a patch: the operating system of these hosts.
    #[serde(skip_serializing_if = "Option::is_none")]
    system: Option<String>,
    /// The hosts with exactly this change.
    hosts: Vec<String>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct PatchListQuery {
    /// Number of the last patch of the page before.
    after: Option<u64>,
    /// Longest list: 100 at most, which is the default.
    limit: Option<u64>,
}

/// `GET /api/patches`
async fn list(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(PatchListQuery { after, limit }): Parameters<PatchListQuery>,
) -> Result<SortedJson<Vec<PatchView>>, Problem> {
    let filter = UpdateFilter { name: Some(patch::NAME.to_owned()), after, limit };
    let patches = app.update_views(account, filter).await?;
    Ok(SortedJson(patches.into_iter().map(patch_view).collect()))
}

/// `GET /api/patches/{id}`
async fn show(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> Result<SortedJson<PatchView>, Problem> {
    let view = app.show_update(account, (RouteFamily::Patches, &id)).await?;
    Ok(SortedJson(patch_view(view)))
}

/// `POST /api/patches`
async fn start(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(DryRunQuery { dry_run }): Parameters<DryRunQuery>,
    headers: HeaderMap,
    Body(patch): Body<NewPatch>,
) -> Result<Response, Problem> {
    let started = app
        .start_update(account, patch.into(), jobs::idempotency_key(&headers)?, dry_run)
        .await?;
    let status = updates::status_of(&started);
    Ok(match started {
        StartedUpdate::Update(view) => (status, SortedJson(patch_view(*view))).into_response(),
        StartedUpdate::Preview(preview) => (status, SortedJson(PatchPreview { preview })).into_response(),
    })
}

/// `POST /api/patches/{id}/cancel`
async fn cancel(State(app): AppState, Extension(account): Extension<Account>, Segment(id): Segment) -> PatchResponse {
    let view = app.cancel_update(account, (RouteFamily::Patches, &id)).await?;
    Ok((StatusCode::ACCEPTED, SortedJson(patch_view(view))))
}

/// `POST /api/patches/{id}/rollback`
async fn roll_back(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
    Parameters(query): Parameters<RollbackQuery>,
) -> PatchResponse {
    let view = app
        .roll_back_update(account, (RouteFamily::Patches, &id), query)
        .await?;
    Ok((StatusCode::ACCEPTED, SortedJson(patch_view(view))))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct PendingUpgradesQuery {
    /// Only these hosts.
    on: Option<Select>,
}

/// The upgrades that hosts have last reported.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Pending"))]
pub(super) struct PendingUpgrades {
    hosts: Vec<HostSearch>,
    packages: Vec<ChangeWithHosts>,
}

/// The result of a host's last search for upgrades.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct HostSearch {
    host: String,
    connected: bool,
    /// Time of its last search, in milliseconds since 1970.
    checked_at: Option<Time>,
    /// Its packages have changed since.
    outdated: bool,
    /// The reason why its list may be incomplete.
    problem: Option<String>,
    /// Number of its updates.
    pending: usize,
    /// Number of its security updates.
    security: usize,
    /// Its search has filled in `no_old_file`.
    old_files_checked: bool,
    /// Units and processes that use replaced files.
    stale: Vec<String>,
    /// The reason why it needs a reboot.
    reboot: Option<String>,
}

/// `GET /api/patches/pending`. It returns the upgrades that the hosts have last reported, and contacts no host.
async fn list_pending(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(PendingUpgradesQuery { on }): Parameters<PendingUpgradesQuery>,
) -> Result<SortedJson<PendingUpgrades>, Problem> {
    let rows = app.read_in(ReadKind::List, Store::hosts).await?;
    let chosen = choose_visible_hosts(&account, &rows, on.as_ref())?;
    let connected = app
        .shared
        .connected
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .clone();

    let mut hosts = Vec::new();
    let mut packages = BTreeMap::<Upgrade, Vec<String>>::new();
    for row in rows.iter().filter(|row| chosen.contains(&row.name)) {
        let reported = last_search(&row.facts);
        let checked_at = reported.as_ref().map(|reported| reported.checked_at);
        let Pending {
            outdated,
            problem,
            packages: upgrades,
            old_files_checked,
            staleness,
            ..
        } = reported.unwrap_or_default();

        hosts.push(HostSearch {
            host: row.name.clone(),
            connected: connected.contains(&row.name),
            checked_at,
            outdated,
            problem,
            pending: upgrades.len(),
            security: upgrades.iter().filter(|upgrade| upgrade.security).count(),
            old_files_checked,
            stale: staleness.stale,
            reboot: staleness.reboot,
        });

        for upgrade in upgrades {
            packages.entry(upgrade).or_default().push(row.name.clone());
        }
    }

    let packages =
        Vec::from_iter(
            packages
                .into_iter()
                .map(|(upgrade, hosts)| ChangeWithHosts { upgrade, system: None, hosts }),
        );
    Ok(SortedJson(PendingUpgrades { hosts, packages }))
}

/// The body of a request that makes hosts search for pending upgrades.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(deny_unknown_fields)]
pub(super) struct ScanRequest {
    /// The hosts, as in a job.
    on: Select,
    /// True if the hosts use their package lists as they are.
    #[serde(default)]
    no_refresh: bool,
    /// The package manager. By default each host uses the one of its system.
    manager: Option<Manager>,
}

/// `POST /api/patches/pending`. It starts a job in which the hosts search for pending upgrades.
async fn scan(
    state: AppState,
    account: Extension<Account>,
    options: Parameters<DryRunQuery>,
    headers: HeaderMap,
    Body(ScanRequest { on, no_refresh, manager }): Body<ScanRequest>,
) -> Result<Response, Problem> {
    let defaults = NewStage::new(on, Action::Step(Step::Scan(Scan { no_refresh, manager })));
    let stage = NewStage {
        parallel: Parallel::Hosts(SCANNING_HOSTS_MAX),
        wait: Some(SCAN_HOST_WAIT),
        timeout: Scan::TIMEOUT,
        ..defaults
    };
    let job = NewJob {
        name: "search for patches".to_owned(),
        exclusive: Some(false),
        // A failed search stops only its own host.
        keep_going: true,
        stage: vec![stage],
        ..NewJob::default()
    };

    jobs::submit(state, account, options, headers, Body(job)).await
}
