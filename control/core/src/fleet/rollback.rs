//! Handles the request to roll back an update that has ended.
//!
//! A host can go back only one version, so a later update may block the rollback. This is checked for each host
//! separately.

use super::Fleet;
use crate::engine::{Problem, Refusal, list_hosts, refuse};
use crate::model::job::JobId;
use crate::model::release::Kind;
use crate::model::time::Now;
use crate::model::update::{HostState, SavedUpdate, State, Update, UpdateHost};

impl Fleet {
    /// Reopens an ended update, so that its hosts restore their old version. `later` has the later updates of the same
    /// component and the later patches, if they share a host with it. The field `ignore_services` of `saved` applies to
    /// the rollback.
    pub(super) fn roll_back_update(
        &mut self,
        now: Now,
        who: &str,
        mut saved: SavedUpdate,
        later: &[SavedUpdate],
    ) -> Result<JobId, Refusal> {
        let id = saved.update.id;
        let noun = saved.update.release.noun();
        let state = self
            .rollouts
            .get(&id)
            .map_or(saved.update.state, |rollout| rollout.row.state);
        let obstacle = match state {
            // A repeated request succeeds, because the response to the first one may have been lost.
            State::RollingBack => {
                self.repeat_restores(id, saved.update.ignore_services);
                return Ok(id);
            }
            State::Running => Some(format!(
                "is running: `hearsay {noun} cancel {id}` stops it and rolls it back"
            )),
            State::RolledBack if !saved.hosts.iter().any(UpdateHost::has_leftovers) => {
                Some("is rolled back already".to_owned())
            }
            _ if saved.update.release.no_rollback => {
                Some("was started with `no_rollback`: install the old version with a new update".to_owned())
            }
            _ if saved.update.unchanged => Some(format!("changed no host: roll back the {noun} that installed it")),
            State::Failed => Some("changed no host, so there is nothing to roll back".to_owned()),
            _ => {
                let obstacle = |later| saved.obstacle(later).or_else(|| obstacle_to_repetition(&saved, later));
                later
                    .iter()
                    .find_map(obstacle)
                    .or_else(|| self.conflicting_update(&saved))
            }
        };
        if let Some(obstacle) = obstacle {
            return Err(refuse(Problem::Conflict, format!("{noun} {id} {obstacle}")));
        }

        let name = &saved.update.release.name;
        for row in saved.hosts.iter_mut().filter(|row| can_be_restored(row)) {
            let is_followed = later
                .iter()
                .any(|other| other.update.release.name == *name && other.host(&row.host).is_some());
            row.state = match self.engine.host_row(&row.host) {
                None => HostState::Removed,
                // The host has nothing to undo, and after the later update it may no longer have its record of this
                // one.
                Some(_) if is_followed && (!has_changed(row) || row.has_leftovers()) => HostState::Restored,
                Some(_) => HostState::Owed,
            };
            row.failed_restores = 0;
            row.reason = None;
        }

        let owing = saved.hosts.iter().filter(|row| row.state == HostState::Owed);
        self.engine
            .check_agents(owing.map(|row| &row.host), Some("a rollback"))?;

        let reason = format!("requested by {who}");
        let event = format!("{noun}.rolling_back");
        self.record_event(now, who, &event, Some(id), None, reason.clone());

        saved.update.rollback_check = self.start_rollback_check(now, who, &saved);
        saved.update.rollback_refusal = None;
        saved.update.reason.get_or_insert(reason);
        saved.update.state = State::RollingBack;
        saved.update.ended_at = None;
        self.save_and_add_update(saved);
        Ok(id)
    }

    /// Describes an open patch or update that may be changing the same packages under another component's name, if
    /// there is one.
    fn conflicting_update(&self, saved: &SavedUpdate) -> Option<String> {
        self.rollouts.iter().find_map(|(id, rollout)| {
            let kind = saved.update.release.kind;
            let other = &rollout.row.release;
            let shares_packages =
                |a, b| a == Kind::Patch && matches!(b, Kind::Patch | Kind::Apt | Kind::Dnf | Kind::Configuration);
            let is_conflicting = shares_packages(kind, other.kind) || shares_packages(other.kind, kind);

            let restored = saved
                .hosts
                .iter()
                .filter(|row| is_conflicting && can_be_restored(row))
                .map(|row| &row.host);
            let hosts = list_hosts(restored.filter(|host| rollout.may_change(host)))?;
            Some(format!(
                "shares packages with the open {} {id} on {hosts}: wait for its end",
                other.noun()
            ))
        })
    }
}

impl SavedUpdate {
    /// Returns the reason why a later update or patch rules out the rollback of this one, if it does.
    #[must_use]
    pub(crate) fn obstacle(&self, later: &Self) -> Option<String> {
        let Update { id, release, state, .. } = &later.update;
        let own_release = &self.update.release;
        let is_same_component = release.name == own_release.name;

        // A later update that stayed on a host may have deleted the old version there.
        let has_stayed = match state {
            State::Failed => release.no_rollback,
            State::RolledBack | State::RollbackIncomplete => is_same_component && later.update.succeeded_at.is_some(),
            _ => true,
        };

        // Tells whether the later update is a patch that changes this update's package on the host.
        let has_package = |row: &UpdateHost| {
            let mut planned = row
                .packages
                .iter()
                .flatten()
                .filter_map(|&index| later.update.packages.get(index));
            matches!(own_release.kind, Kind::Apt | Kind::Dnf)
                && planned.any(|planned| planned.upgrade.name == own_release.name)
        };
        let blocks_rollback = |row: &UpdateHost| match state {
            State::Running => true,
            State::RollingBack if row.state == HostState::Owed => true,
            _ => has_changed(row) && (is_same_component || has_package(row)),
        };

        let restored = self
            .hosts
            .iter()
            .filter(|row| has_stayed && can_be_restored(row) && has_changed(row));
        let hosts = list_hosts(
            restored
                .map(|row| &row.host)
                .filter(|host| later.host(host).is_some_and(blocks_rollback)),
        )?;

        let noun = release.noun();
        let remedy = match state {
            State::Running | State::RollingBack => "wait for its end".to_owned(),
            _ if is_same_component && release.is_configuration() => {
                "a rollback goes back one step only, so check out the old commit, and apply that".to_owned()
            }
            _ if is_same_component => {
                "a rollback goes back one step only, so install the old version with a new update".to_owned()
            }
            _ => format!("that changed {}, so roll it back first", own_release.name),
        };
        Some(format!("was followed by {noun} {id} on {hosts}: {remedy}"))
    }
}

/// Returns whether a rollback may have something to restore on this host.
fn can_be_restored(row: &UpdateHost) -> bool {
    matches!(row.state, HostState::Updated | HostState::Inconsistent) || row.has_leftovers()
}

/// Returns the reason why a rollback cannot be repeated after a later update of the same name, if that is the case.
/// Preparing the later update has deleted the old packages.
fn obstacle_to_repetition(saved: &SavedUpdate, later: &SavedUpdate) -> Option<String> {
    let Update { id, release, .. } = &later.update;
    if !saved.update.state.is_rolled_back() || release.name != saved.update.release.name {
        return None;
    }

    let incomplete = saved
        .hosts
        .iter()
        .filter(|row| row.has_leftovers())
        .map(|row| &row.host);
    let hosts = list_hosts(incomplete.filter(|host| later.host(host).is_some()))?;
    let remedy = "install the old versions with `hearsay update`";
    Some(format!(
        "was followed by {} {id} on {hosts}, so its old packages are gone: {remedy}",
        release.noun()
    ))
}

/// Returns whether the update has changed this host, or may have.
fn has_changed(row: &UpdateHost) -> bool {
    match row.state {
        HostState::Untouched | HostState::Skipped => false,
        HostState::Inconsistent => true,
        _ => !row.unchanged,
    }
}
