//! The record of an update on a host.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::model::release::Release;
use crate::model::step::Ticket;

/// Format version of a [`Record`].
pub const FORMAT: u32 = 1;

/// Format version of a record whose release has [newer fields](Release::newer_fields). An agent that would ignore them
/// refuses it.
pub const FORMAT_WITH_OPTIONS: u32 = 2;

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
#[non_exhaustive]
pub enum Phase {
    /// Both versions are stored, and nothing has changed.
    Prepared,
    /// Anything may have changed.
    Installing,
    /// The new version passed its health check.
    Installed,
    /// The installation failed, and the release forbids a rollback.
    Failed,
    /// Anything may have changed.
    Restoring,
    /// The old version is back.
    Restored,
    /// The update changed nothing, or a forced one replaced it. It never will change anything.
    Dropped,
}

/// One of the two versions of an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Side {
    /// The one before it.
    Old,
    /// The one that it installs.
    New,
}

/// The result of preparing.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Findings {
    /// The installed version, if there is one.
    pub previous: Option<String>,
    /// True if exactly this release is installed already.
    pub is_identical: bool,
    /// All else that the kind needs to install, check and restore.
    pub details: Value,
}

/// An update on one host.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Record {
    /// [`FORMAT`] or [`FORMAT_WITH_OPTIONS`].
    pub format: u32,
    /// Ticket of the update.
    pub ticket: Ticket,
    /// Later records of the component have higher numbers.
    pub number: u64,
    /// Progress.
    pub phase: Phase,
    /// The new version.
    pub release: Release,
    /// The old version, if an update installed it.
    pub old_release: Option<Release>,
    /// The result of preparing.
    pub findings: Findings,
    /// True if the old version passed its health check. Then it has to after a restore.
    pub was_healthy: bool,
    /// The mark on the processes of the step that last began to install or restore.
    pub mark: Option<String>,
    /// Number of restores that the agent began by itself.
    pub recoveries: u32,
}

impl Record {
    /// Returns the release whose `services` and `check` apply to a side.
    #[must_use]
    pub fn release_of(&self, side: Side) -> &Release {
        self.old_release.as_ref().filter(|_| side == Side::Old).unwrap_or(&self.release)
    }

    /// Returns whether a step is changing the component, or was interrupted while it did.
    #[must_use]
    pub fn is_unfinished(&self) -> bool {
        matches!(self.phase, Phase::Installing | Phase::Restoring)
    }

    /// Returns whether its new version was installed and not undone, with or without success.
    #[must_use]
    pub fn stands(&self) -> bool {
        matches!(self.phase, Phase::Installed | Phase::Failed)
    }
}

/// Returns the record of the version that a component has, if an update installed it.
#[must_use]
pub fn current(records: &[Record]) -> Option<&Record> {
    records.iter().filter(|record| record.stands()).max_by_key(|record| record.number)
}

/// Returns the record of an installation or restore that has begun and not ended.
#[must_use]
pub fn unfinished(records: &[Record]) -> Option<&Record> {
    records.iter().filter(|record| record.is_unfinished()).max_by_key(|record| record.number)
}
