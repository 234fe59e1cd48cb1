//! The report that a host sends to the server about an update, in addition to the results of the update's steps.
//!
//! It lists warnings, restarted systemd units and processes that still use replaced files. For a patch, it also lists
//! the packages that change.

use serde::{Deserialize, Serialize};

use super::patch::{PACKAGES_MAX, Upgrade};
use super::step::Ticket;
use super::text;
#[cfg(feature = "schema")]
use crate::schema::{omit_none, plain_enum};

/// The maximum number of lines in each list of a report.
pub(crate) const LINES_MAX: usize = 40;

/// The maximum number of files that a report names as different. The log of the restore names all of them.
const FILES_MAX: usize = 500;

/// The maximum number of differences that a report of a configuration names. The log of the preparation has all.
pub const CHANGES_MAX: usize = 100;

/// The maximum length of a line, in bytes.
const LINE_BYTES_MAX: usize = 400;

/// A host's report on the update whose step ran last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The ticket that identifies the update.
    pub ticket: Ticket,
    /// The warnings and findings that are shown to users.
    #[serde(flatten)]
    pub notes: Notes,
    /// The packages that a patch changes. They are reported from its preparation until its installation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<Plan>,
}

/// The warnings and findings about a host that users should know after an update.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(transform = omit_none))]
#[serde(default)]
pub struct Notes {
    /// Effects that the author may not expect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// For a configuration: the differences that the host has found, such as `file /etc/motd: content differs`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<String>,
    /// A key for each of these, which also tells the declaration that causes it. The server chooses canaries by them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(skip))]
    pub change_keys: Vec<String>,
    /// The units that were restarted on request.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub restarted: Vec<String>,
    /// The upgrades that a patch has chosen, and does not install.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<LeftOut>,
    /// The names and patterns of a patch that match no installed package.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_installed: Vec<String>,
    /// True if the host's new container inherits nothing, so that the update's own options describe it completely.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_all_options: bool,
    /// The changes that the last restore has failed to undo, apart from packages.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unrestored: Vec<String>,
    /// The accounts and rights that restores have brought back, such as `u1 in the group sudo`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub brought_back: Vec<String>,
    /// The packages that the last restore has left unchanged. A warning gives the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub kept: Vec<String>,
    /// The files below `/etc` that the last restore has not brought back to their state before the update.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub different_files: Vec<DifferentFile>,
    /// The services that a member on the host was leading, when the host last asked. Such a host changes last.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub leads: Vec<String>,
    /// The reason why the host's restore has to wait for a service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits: Option<String>,
    /// True if the host has not begun to install, because its members of services did not allow that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub declined: bool,
    /// For a patch that reboots where needed: true if the host has found that it needs no reboot.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stays_up: bool,
    /// The processes that still use replaced files.
    #[serde(flatten)]
    pub staleness: Staleness,
}

/// An upgrade that a patch has chosen, and does not install.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct LeftOut {
    /// Name of the package.
    pub name: String,
    /// The version that the host does not get. It is empty if the host lacks the package.
    pub version: String,
    /// True if it contains a security update.
    pub security: bool,
    /// The reason.
    pub reason: Omission,
}

/// The reason why a patch leaves an upgrade out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
#[serde(rename_all = "snake_case")]
pub enum Omission {
    /// The package is held, or its upgrade needs a held package or removes another.
    KeptBack,
    /// It is a security update, and the patch installs only the versions that other hosts have tested.
    Untested,
    /// The patch names an older version than the installed one.
    NewerInstalled,
    /// No host of the patch has a package of that name.
    NotInstalled,
}

impl LeftOut {
    /// Returns the entry for a pending upgrade.
    #[must_use]
    pub fn upgrade(upgrade: &Upgrade, reason: Omission) -> Self {
        Self {
            security: upgrade.security,
            ..Self::new(&upgrade.name, &upgrade.new, reason)
        }
    }

    /// Returns the entry for a version that is not known to be a security update.
    #[must_use]
    pub fn new(name: &str, version: &str, reason: Omission) -> Self {
        Self {
            name: name.to_owned(),
            version: version.to_owned(),
            security: false,
            reason,
        }
    }

    fn cleaned(self) -> Self {
        let clean = |text: &str| text::clean(text, LINE_BYTES_MAX / 4);
        Self {
            name: clean(&self.name),
            version: clean(&self.version),
            ..self
        }
    }
}

/// A file that a restore has left different from its state before the update.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub struct DifferentFile {
    /// The absolute path.
    pub path: String,
    /// The reason, as a clause that can follow "since".
    pub reason: String,
}

impl DifferentFile {
    /// Returns the entry for a path.
    #[must_use]
    pub fn new(path: String, reason: String) -> Self {
        Self { path, reason }
    }
}

/// Software that has been replaced on the disk, and still runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(transform = omit_none))]
#[serde(default)]
pub struct Staleness {
    /// The units, and the processes outside of units, that use a deleted library or program.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stale: Vec<String>,
    /// The reason why the host needs a reboot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reboot: Option<String>,
}

/// The packages that a patch changes on one host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The operating system and its release, such as `debian 12`.
    pub system: String,
    /// The changes.
    pub packages: Vec<Upgrade>,
}

impl Report {
    /// Returns an empty report.
    #[must_use]
    pub fn new(ticket: Ticket) -> Self {
        Self { ticket, notes: Notes::default(), plan: None }
    }
}

impl Notes {
    /// Truncates each list and each line to its size limit.
    #[must_use]
    pub fn cleaned(self) -> Self {
        Self {
            warnings: truncate_lines(&self.warnings),
            changes: truncate_list(&self.changes, CHANGES_MAX),
            change_keys: truncate_list(&self.change_keys, CHANGES_MAX),
            restarted: truncate_lines(&self.restarted),
            left_out: self
                .left_out
                .into_iter()
                .take(PACKAGES_MAX)
                .map(LeftOut::cleaned)
                .collect(),
            not_installed: truncate_lines(&self.not_installed),
            has_all_options: self.has_all_options,
            unrestored: truncate_lines(&self.unrestored),
            brought_back: truncate_lines(&self.brought_back),
            kept: truncate_lines(&self.kept),
            different_files: truncate_files(&self.different_files),
            leads: truncate_lines(&self.leads),
            waits: self.waits.map(|reason| text::clean(&reason, LINE_BYTES_MAX)),
            declined: self.declined,
            stays_up: self.stays_up,
            staleness: self.staleness.cleaned(),
        }
    }
}

impl Staleness {
    /// Truncates the list of stale processes and the reboot reason to their size limits.
    #[must_use]
    pub fn cleaned(self) -> Self {
        Self {
            stale: truncate_lines(&self.stale),
            reboot: self.reboot.map(|reason| text::clean(&reason, LINE_BYTES_MAX)),
        }
    }
}

/// Truncates a list to `FILES_MAX` files. If files are dropped, the last entry says how many.
fn truncate_files(files: &[DifferentFile]) -> Vec<DifferentFile> {
    let count = if files.len() > FILES_MAX {
        FILES_MAX - 1
    } else {
        files.len()
    };
    let (named, dropped) = files.split_at(count);

    // Half a line for each text keeps the longest list well within the size limit of a host's facts.
    let clean = |text: &str| text::clean(text, LINE_BYTES_MAX / 2);
    let rest = (!dropped.is_empty()).then(|| {
        let reason = "this list is full, and only the log of the restore names them";
        DifferentFile::new(format!("{} more", dropped.len()), reason.to_owned())
    });
    let named = named
        .iter()
        .map(|file| DifferentFile::new(clean(&file.path), clean(&file.reason)));
    named.chain(rest).collect()
}

fn truncate_lines(lines: &[String]) -> Vec<String> {
    truncate_list(lines, LINES_MAX)
}

/// Truncates a list to `max` lines, and each line to `LINE_BYTES_MAX` bytes. If lines are dropped, the last line says
/// how many.
fn truncate_list(lines: &[String], max: usize) -> Vec<String> {
    let kept = if lines.len() > max { max - 1 } else { lines.len() };
    let rest = (kept < lines.len()).then(|| format!("and {} more", lines.len() - kept));
    lines[..kept]
        .iter()
        .map(|line| text::clean(line, LINE_BYTES_MAX))
        .chain(rest)
        .collect()
}
