//! Plans `hearsay update sync`, which installs the latest release of a component on the hosts that lag behind.
//!
//! This module chooses the release and the hosts from the saved updates. It also works out which options an update
//! inherits from earlier ones.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::rolled_back::RollbackHistory;
use super::{HostComponent, Start};
use crate::engine::{Problem, Refusal, list_hosts, refuse};
use crate::model::component::Health;
use crate::model::job::JobId;
use crate::model::release::{Kind, Release};
use crate::model::select::Select;
use crate::model::spec::Parallel;
use crate::model::step::Ticket;
use crate::model::update::{HostState, Inherited, NewUpdate, SavedUpdate, State};
use crate::model::version::is_newer;

/// The latest release among some hosts, and how the version of each host compares with it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Plan {
    /// The update that introduced the release. If that update was rolled back, this is the update that repeated it.
    pub source: JobId,
    /// The release's version.
    pub version: String,
    /// True if a patch has raised the version since that update.
    pub patched: bool,
    /// The hosts on which the sync installs the release.
    pub lagging: Vec<String>,
    /// The hosts that already have the release.
    pub current: Vec<String>,
    /// The hosts that keep a newer version, with that version.
    pub ahead: BTreeMap<String, String>,
    /// The versions that hosts still have although they were rolled back, each with the number of the update or patch
    /// that was rolled back.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rolled_back: BTreeMap<String, JobId>,
    /// The hosts that have the release, but fail its health check, with the reason. A sync does not repair them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unhealthy: BTreeMap<String, String>,
    /// For a configuration: the hosts that are behind, and that only a new apply changes, because an update was rolled
    /// back there. Each has the number of that update.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub held: BTreeMap<String, JobId>,
    /// For a configuration: true if other hosts are behind another apply, so that a further sync has work too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_more: bool,
}

/// Returns the plan for some hosts, and the request for the update that carries it out. There is no request if no host
/// is lagging.
///
/// `updates` and `components` must be those of the component `name`, with the newest update first. `requester` is the
/// author and the ticket of the new update. `history` holds the updates and patches that were
/// [withdrawn](super::rolled_back::is_withdrawn), and those that have succeeded since, so that no version is spread
/// which was rolled back.
///
/// # Errors
/// No update has succeeded on these hosts, or a new host would lack what the others have inherited.
pub fn plan(
    name: &str,
    hosts: &[String],
    updates: &[SavedUpdate],
    history: &[SavedUpdate],
    components: &[HostComponent],
    requester: (String, Ticket),
) -> Result<(Plan, Option<Start>), Refusal> {
    let installed: BTreeMap<&String, &String> = components
        .iter()
        .map(|row| (&row.host, &row.component.version))
        .collect();
    // A host's standing update is the update from which it has its present version.
    let standing_of = |host: &String| source_of_version(updates, host, installed.get(host)?);
    let standing: BTreeMap<&String, &SavedUpdate> = hosts
        .iter()
        .filter_map(|host| Some((host, standing_of(host)?)))
        .collect();

    let rollbacks = RollbackHistory { name, hosts, history };
    // Returns the number of the rolled-back update or patch whose version the host still has.
    let forbidding = |host: &String| rollbacks.forbidding_update(installed.get(host)?, standing.get(host)?);
    let forbidden: BTreeMap<&String, JobId> = hosts
        .iter()
        .filter_map(|host| Some((host, forbidding(host)?)))
        .collect();
    let rolled_back = forbidden
        .iter()
        .map(|(host, id)| (installed[*host].clone(), *id))
        .collect();

    // A host that still has a rolled-back patch remains a candidate, and represents the release that was patched.
    let is_candidate = |host: &String, saved: &SavedUpdate| {
        !forbidden.contains_key(host) || saved.update.release.version != *installed[host]
    };
    let candidates = standing
        .iter()
        .filter(|(host, saved)| is_candidate(host, saved))
        .map(|(_, saved)| saved);
    let Some(latest) = candidates.max_by_key(|saved| origin_id(saved)) else {
        return Err(nothing_to_spread(name, &rolled_back));
    };

    let (mut wanted, is_complete) = effective_release(latest);
    let peers = standing
        .iter()
        .filter(|(_, saved)| origin_id(saved) == origin_id(latest));
    let peers = peers.filter(|(host, _)| !forbidden.contains_key(*host));
    for &version in peers.filter_map(|(host, _)| installed.get(*host)) {
        // The newer version came from a patch, so hosts get it from their repositories and not from the artifact.
        if is_newer(wanted.kind, version, &wanted.version) && matches!(wanted.kind, Kind::Apt | Kind::Dnf) {
            wanted.version.clone_from(version);
            wanted.artifact = None;
        }
    }

    let is_origin =
        |saved: &&SavedUpdate| saved.update.id == origin_id(latest) && saved.update.state == State::Successful;
    let source = &updates.iter().find(is_origin).unwrap_or(latest).update;
    let mut plan = Plan {
        source: source.id,
        version: wanted.version.clone(),
        patched: wanted.version != source.release.version,
        lagging: Vec::new(),
        current: Vec::new(),
        ahead: BTreeMap::new(),
        rolled_back,
        unhealthy: BTreeMap::new(),
        held: BTreeMap::new(),
        has_more: false,
    };

    for host in hosts {
        let host_release = standing
            .get(host)
            .map(|saved| &saved.update.release)
            .filter(|release| release.version == wanted.version);
        let is_other_build = host_release
            .is_some_and(|release| (&release.artifact, &release.image) != (&wanted.artifact, &wanted.image));
        // A host keeps a rolled-back version, even where versions have no order, because going back is the job of a
        // rollback. Only a later release replaces that version.
        let keeps_rolled_back = forbidden.contains_key(host) && origin_id(standing[host]) > origin_id(latest);

        match installed.get(host) {
            Some(&version) if is_newer(wanted.kind, version, &wanted.version) || keeps_rolled_back => {
                plan.ahead.insert(host.clone(), version.clone());
            }
            Some(&version) if *version == wanted.version && !is_other_build => plan.current.push(host.clone()),
            _ => plan.lagging.push(host.clone()),
        }
    }

    plan.unhealthy = failing_hosts(components, &plan.current);
    if plan.lagging.is_empty() {
        return Ok((plan, None));
    }

    if let Some(new) = list_hosts(
        plan.lagging
            .iter()
            .filter(|host| !is_complete && !installed.contains_key(host)),
    ) {
        let detail = format!(
            "{name} has inherited options that only its hosts know, so {new} would lack them: install it there with \
             `hearsay update` and all options"
        );
        return Err(refuse(Problem::Conflict, detail));
    }

    let start = start_request(&plan.lagging, wanted, latest, is_complete, requester)?;
    Ok((plan, Some(start)))
}

/// Returns the request for an update that installs the `wanted` release on `hosts`, with as many canaries and parallel
/// hosts as `source`. `is_complete` is false if the hosts of `source` have container options that the server does not
/// know.
fn start_request(
    hosts: &[String],
    wanted: Release,
    source: &SavedUpdate,
    is_complete: bool,
    (author, ticket): (String, Ticket),
) -> Result<Start, Refusal> {
    // A lagging host keeps its options, unless the author of the original has asked to drop them.
    let inherits = wanted.inherit != Some(false);
    // The host itself must refuse a downgrade, because it may have a newer package, container or module than the server
    // knows of.
    let release = Release {
        force: false,
        leave_files: false,
        inherit: Some(inherits),
        no_downgrade: wanted.kind != Kind::Archive,
        skip_newer: false,
        ..wanted
    };

    let on = Select::try_from(hosts.join(",")).map_err(|detail| refuse(Problem::Invalid, detail))?;
    let mut update = NewUpdate::new(release, on);
    update.canary = source
        .hosts
        .iter()
        .filter(|row| row.canary)
        .count()
        .try_into()
        .unwrap_or(u32::MAX);
    update.parallel = Some(Parallel::Hosts(source.update.parallel));

    let mut start = Start::new(author, update, ticket);
    start.sync_of = Some(origin_id(source));
    start.inherited = inherits.then(|| Inherited {
        is_complete: Some(is_complete),
        ..Inherited::default()
    });
    Ok(start)
}

/// Returns the update from which a host has its version.
fn source_of_version<'a>(updates: &'a [SavedUpdate], host: &str, version: &str) -> Option<&'a SavedUpdate> {
    // An update that repeated the version still counts after the original was rolled back. If no update has the exact
    // version, a patch may have raised it, so an update with an older version counts.
    let exact = successful_updates_on(updates, host).find(|saved| saved.update.release.version == version);
    let is_patched = |release: &Release| is_newer(release.kind, version, &release.version);
    exact.or_else(|| successful_updates_on(updates, host).find(|saved| is_patched(&saved.update.release)))
}

/// Returns the hosts among `hosts` whose component is unhealthy or inconsistent, each with the reason.
fn failing_hosts(components: &[HostComponent], hosts: &[String]) -> BTreeMap<String, String> {
    let selected = components.iter().filter(|row| hosts.contains(&row.host));
    let failing = selected.filter(|row| matches!(row.component.state, Health::Unhealthy | Health::Inconsistent));
    failing
        .map(|row| (row.host.clone(), row.component.reason.clone().unwrap_or_default()))
        .collect()
}

/// Returns the refusal for hosts among which there is no release to spread.
fn nothing_to_spread(name: &str, rolled_back: &BTreeMap<String, JobId>) -> Refusal {
    let Some((version, id)) = rolled_back.iter().max_by_key(|(_, id)| **id) else {
        let detail = format!("no update of {name} has succeeded on these hosts: select one that has it too");
        return refuse(Problem::Missing, detail);
    };

    let detail = format!(
        "{name} {version} was rolled back with number {id}, and these hosts have no other release to spread: install \
         the version that you want with `hearsay update`"
    );
    refuse(Problem::Conflict, detail)
}

/// Returns the options that a release with `inherit` takes over from its predecessor on these hosts. `updates` are as
/// for [`plan`].
#[must_use]
pub fn inheritance(release: &Release, hosts: &[String], updates: &[SavedUpdate]) -> Inherited {
    let standing = hosts
        .iter()
        .filter_map(|host| successful_updates_on(updates, host).next());
    let Some(latest) = standing.max_by_key(|saved| origin_id(saved)) else {
        return Inherited::default();
    };

    let (earlier, is_complete) = effective_release(latest);
    let is_mixed =
        !release.arguments.is_empty() && !earlier.arguments.is_empty() && release.arguments != earlier.arguments;
    let Release { services, check, shared, arguments, .. } = earlier;
    Inherited {
        services,
        check,
        shared,
        arguments,
        is_complete: Some(is_complete && !is_mixed),
    }
}

/// Returns the number of the update that introduced a release. For a sync, this is the update that the sync copied.
fn origin_id(saved: &SavedUpdate) -> JobId {
    saved.update.sync_of.unwrap_or(saved.update.id)
}

/// Returns the successful updates of a host, the newest first.
fn successful_updates_on<'a>(updates: &'a [SavedUpdate], host: &str) -> impl Iterator<Item = &'a SavedUpdate> {
    let is_updated = move |saved: &SavedUpdate| saved.host(host).is_some_and(|row| row.state == HostState::Updated);
    updates
        .iter()
        .filter(move |saved| saved.update.state == State::Successful && is_updated(saved))
}

/// Returns the release of an update, including the options that it has inherited. The flag is false if the update's
/// containers may have further options that the server does not know.
fn effective_release(saved: &SavedUpdate) -> (Release, bool) {
    let mut release = saved.update.release.clone();
    let Inherited { services, check, shared, arguments, is_complete } =
        saved.update.inherited.clone().unwrap_or_default();
    release.inherit_from(&Release { services, check, shared, ..release.clone() });
    if release.arguments.is_empty() {
        release.arguments = arguments;
    }

    // Without an earlier update, options can only have been inherited from containers that somebody started by hand. So
    // the options are complete if no host had a previous version.
    let is_complete = is_complete.unwrap_or_else(|| saved.hosts.iter().all(|row| row.previous.is_none()));
    let mut updated = saved.hosts.iter().filter(|row| row.state == HostState::Updated);
    let has_all_options = updated.all(|row| row.notes.has_all_options);
    let is_complete = is_complete || has_all_options || !release.inherits() || release.kind != Kind::Container;
    (release, is_complete)
}
