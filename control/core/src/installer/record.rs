//! The record that a host saves for each update of a component.
//!
//! The steps of the update write their progress into the record, so that the host can restore the old version even
//! after a crash.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::HostMember;
use crate::model::release::Release;
use crate::model::step::Ticket;

/// The format version in which a [`Record`] is written. Versions 1 and 2 only lack optional fields, and are read too.
pub const FORMAT: u32 = 3;

/// Progress of an update on one host.
///
/// ```text
/// prepared ─▶ installing ─▶ installed
///    │            ├─────────────┴─▶ restoring ◀─▶ restored
///    ▼            ▼
/// dropped       failed
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// Both versions are stored, and nothing has changed.
    Prepared,
    /// The installation has begun and not ended, so anything may have changed.
    Installing,
    /// The new version passed its health check.
    Installed,
    /// The installation failed, and the release forbids a rollback.
    Failed,
    /// The restore has begun and not ended, so anything may have changed.
    Restoring,
    /// The old version is back.
    Restored,
    /// The update changed nothing, or a forced update replaced it. It will never change anything from now on.
    Dropped,
}

/// One of the two versions of an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The version that the host had before the update.
    Old,
    /// The version that the update installs.
    New,
}

/// The information that a host gathers while it prepares an update.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Findings {
    /// The installed version, if there is one.
    pub previous: Option<String>,
    /// True if exactly this release is installed already.
    pub is_identical: bool,
    /// True if the installation can affect nothing that the health check sees, so that no soak is needed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_inert: bool,
    /// Everything else that this kind of update, such as apt or archive, needs in order to install, check and restore.
    pub details: Value,
}

/// The saved state of one update on one host.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The version of the format, at most [`FORMAT`].
    pub format: u32,
    /// The random name that identifies the update.
    pub ticket: Ticket,
    /// The position among the component's records. Later records have higher numbers.
    pub number: u64,
    /// The progress of the update on this host.
    pub phase: Phase,
    /// The new version.
    pub release: Release,
    /// The old version, if an update installed it.
    pub old_release: Option<Release>,
    /// The information that was gathered while preparing.
    pub findings: Findings,
    /// True if the old version passed its health check before the update. If so, it must also pass after a restore.
    pub was_healthy: bool,
    /// The mark that identifies the processes of the step that last began to install or restore. A later step uses it
    /// to kill the processes that are left.
    pub mark: Option<String>,
    /// Number of restores that the agent began by itself.
    pub recoveries: u32,
    /// The members of services that were healthy on this host before the change, and must be healthy after it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<HostMember>,
}

impl Record {
    /// Returns the release whose `services` and `check` apply to the old or the new version. If no update installed the
    /// old version, the new release applies to both.
    #[must_use]
    pub fn release_of(&self, side: Side) -> &Release {
        self.old_release
            .as_ref()
            .filter(|_| side == Side::Old)
            .unwrap_or(&self.release)
    }

    /// Returns whether the update leaves this host out, because the host has a newer version.
    pub(super) fn is_skipped(&self) -> bool {
        let installed = self.findings.previous.as_ref();
        installed.is_some_and(|version| self.release.skips(version))
    }

    /// Returns whether a step is changing the component, or was interrupted while it did.
    #[must_use]
    pub fn is_unfinished(&self) -> bool {
        matches!(self.phase, Phase::Installing | Phase::Restoring)
    }

    /// Returns whether the update's new version was installed, successfully or not, and has not been undone.
    #[must_use]
    pub fn stands(&self) -> bool {
        matches!(self.phase, Phase::Installed | Phase::Failed)
    }
}

/// Returns the record of the version that a component has, if an update installed it.
#[must_use]
pub fn current(records: &[Record]) -> Option<&Record> {
    records
        .iter()
        .filter(|record| record.stands())
        .max_by_key(|record| record.number)
}

/// Returns the record of an installation or restore that has begun and not ended.
#[must_use]
pub fn unfinished(records: &[Record]) -> Option<&Record> {
    records
        .iter()
        .filter(|record| record.is_unfinished())
        .max_by_key(|record| record.number)
}
