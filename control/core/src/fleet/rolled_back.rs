//! Finds the releases that somebody has rolled back on purpose. `update sync`, which installs the latest release on new
//! and lagging hosts, must not spread them again.

use crate::model::job::JobId;
use crate::model::update::{HostState, SavedUpdate};

/// Returns true if an update or a patch had succeeded, and somebody has asked for its rollback. A rollback after a
/// failure does not count: its cause may have been one host, and a repetition reports the failure again.
#[must_use]
pub fn is_withdrawn(saved: &SavedUpdate) -> bool {
    saved.update.succeeded_at.is_some() && !saved.update.state.is_applied()
}

/// Returns true if an update or a patch installs this version of a component.
#[must_use]
pub fn installs(saved: &SavedUpdate, name: &str, version: &str) -> bool {
    let release = &saved.update.release;
    if !release.is_patch() {
        return release.name == name && release.version == version;
    }

    let mut upgrades = saved.update.packages.iter().map(|planned| &planned.upgrade);
    upgrades.any(|upgrade| upgrade.name == name && is_spelling_of(version, &upgrade.new))
}

/// Returns whether `short` names the version `full`. Users of dnf may leave out a version's epoch and release, and the
/// component then has that shorter form.
fn is_spelling_of(short: &str, full: &str) -> bool {
    let without_epoch = full.split_once(':').map_or(full, |(_, rest)| rest);
    let without_release = without_epoch
        .rsplit_once('-')
        .map_or(without_epoch, |(version, _)| version);
    [full, without_epoch, without_release].contains(&short)
}

/// The rollbacks that concern one component on some hosts.
pub(super) struct RollbackHistory<'a> {
    pub(super) name: &'a str,
    pub(super) hosts: &'a [String],
    /// The updates and patches that were rolled back on request, and the successful ones since then.
    pub(super) history: &'a [SavedUpdate],
}

impl RollbackHistory<'_> {
    /// Returns the update or patch whose rollback forbids spreading `version`, if any. `source` is the update from
    /// which a host has that version.
    ///
    /// A rollback on other hosts, such as a rehearsal, does not count against a version that somebody has installed on
    /// these hosts explicitly. It does count against a copy that `sync` has made.
    pub(super) fn forbidding_update(&self, version: &str, source: &SavedUpdate) -> Option<JobId> {
        let with_version = || self.history.iter().filter(|saved| installs(saved, self.name, version));
        let is_copy = source.update.sync_of.is_some() && source.update.release.version == version;

        // Another build under the same version is another release.
        let is_same_build = |withdrawn: &&SavedUpdate| {
            let withdrawn_release = &withdrawn.update.release;
            let source_release = &source.update.release;
            let has_other_file = withdrawn_release
                .artifact
                .as_ref()
                .zip(source_release.artifact.as_ref())
                .is_some_and(|(a, b)| a != b);
            withdrawn_release.is_patch()
                || source_release.version != version
                || !(has_other_file || withdrawn_release.image != source_release.image)
        };

        let concerns_these_hosts = |withdrawn: &&SavedUpdate| {
            // A host is `Untouched` if it was never told to install.
            let was_changed = |host: &String| {
                withdrawn
                    .host(host)
                    .is_some_and(|row| row.state != HostState::Untouched)
            };
            (is_copy && source.update.id > withdrawn.update.id) || self.hosts.iter().any(was_changed)
        };

        let was_asked_for_again = |withdrawn: &&SavedUpdate| {
            with_version().any(|later| {
                let is_later = withdrawn
                    .update
                    .ended_at
                    .is_some_and(|end| later.update.created_at >= end);
                is_later && later.update.state.is_applied() && later.update.sync_of.is_none()
            })
        };

        let withdrawn = with_version()
            .filter(|saved| is_withdrawn(saved))
            .filter(is_same_build)
            .filter(concerns_these_hosts);
        withdrawn
            .filter(|saved| !was_asked_for_again(saved))
            .map(|saved| saved.update.id)
            .max()
    }
}
