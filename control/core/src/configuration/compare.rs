//! Compares the state of one thing with the state that a manifest wants. Each function returns the way in which they
//! differ, or `None`.

use crate::model::configuration::{WantedFile, WantedPackage, WantedUnit};
use crate::model::digest::Digest;

/// What a host has at a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FoundFile {
    /// Nothing.
    Missing,
    /// A regular file.
    Regular(FileState),
    /// A symbolic link, which is replaced or removed like a file.
    Link,
    /// A folder, device, socket or pipe, which is never replaced or removed.
    Special,
}

/// The state of a regular file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileState {
    /// The SHA-256 of its content.
    pub content: Digest,
    /// Its permission bits.
    pub mode: u32,
    /// Its owner as `USER:GROUP`, if that is not the wanted one.
    pub other_owner: Option<String>,
}

/// The state of a systemd unit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UnitState {
    /// True if systemd has a file for it.
    pub exists: bool,
    /// True if it is active.
    pub is_running: bool,
    /// True if it is active, starting, or waiting for an automatic restart.
    pub is_started: bool,
    /// Whether it starts with the machine, or `None` for a unit that can be neither enabled nor disabled.
    pub is_enabled: Option<bool>,
}

impl UnitState {
    pub(super) fn lacks_start(self, wanted: WantedUnit) -> bool {
        wanted.running == Some(true) && !self.is_running
    }

    pub(super) fn lacks_stop(self, wanted: WantedUnit) -> bool {
        wanted.running == Some(false) && self.is_started
    }

    pub(super) fn lacks_enabling(self, wanted: WantedUnit) -> bool {
        wanted.enabled == Some(true) && (!self.exists || self.is_enabled == Some(false))
    }

    pub(super) fn lacks_disabling(self, wanted: WantedUnit) -> bool {
        wanted.enabled == Some(false) && self.is_enabled == Some(true)
    }
}

/// Compares a file.
#[must_use]
pub fn compare_file(wanted: &WantedFile, found: &FoundFile) -> Option<String> {
    let (content, state) = match (&wanted.content, found) {
        (None, FoundFile::Missing) => return None,
        (_, FoundFile::Special) => return Some("is no regular file".to_owned()),
        (None, _) => return Some("exists, and should be absent".to_owned()),
        (Some(_), FoundFile::Missing) => return Some("is missing".to_owned()),
        (Some(_), FoundFile::Link) => return Some("is a symbolic link".to_owned()),
        (Some(content), FoundFile::Regular(state)) => (content, state),
    };

    let other_mode = wanted.mode.filter(|mode| *mode != state.mode);
    let owners = state.other_owner.as_ref().zip(wanted.owner.as_ref());
    join([
        (*content != state.content).then(|| "content differs".to_owned()),
        other_mode.map(|mode| format!("mode is {:03o} instead of {mode:03o}", state.mode)),
        owners.map(|(found, wanted)| format!("owner is {found} instead of {wanted}")),
    ])
}

/// Compares a package. `installed` is its version, in the spelling of the wanted one if it is the same version.
#[must_use]
pub fn compare_package(wanted: &WantedPackage, installed: Option<&str>) -> Option<String> {
    match (wanted, installed) {
        (WantedPackage::Absent, None) | (WantedPackage::Present, Some(_)) => None,
        (WantedPackage::Absent, Some(_)) => Some("is installed, and should be absent".to_owned()),
        (_, None) => Some("is not installed".to_owned()),
        (WantedPackage::Version(version), Some(installed)) => {
            (version != installed).then(|| format!("version is {installed} instead of {version}"))
        }
    }
}

/// Compares a unit.
#[must_use]
pub fn compare_unit(wanted: WantedUnit, found: UnitState) -> Option<String> {
    if !found.exists && (found.lacks_start(wanted) || found.lacks_enabling(wanted)) {
        return Some("does not exist".to_owned());
    }

    let changes = [
        (found.lacks_start(wanted), "is not running"),
        (found.lacks_stop(wanted), "is running"),
        (found.lacks_enabling(wanted), "is not enabled"),
        (found.lacks_disabling(wanted), "is enabled"),
    ];
    join(changes.map(|(applies, change)| applies.then(|| change.to_owned())))
}

fn join<const N: usize>(changes: [Option<String>; N]) -> Option<String> {
    let changes = Vec::from_iter(changes.into_iter().flatten());
    (!changes.is_empty()).then(|| changes.join(", "))
}
