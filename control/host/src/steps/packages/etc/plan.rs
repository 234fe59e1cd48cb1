//! Decides what a restore does to each path below `/etc`. It does no IO.
//!
//! A path has up to four states: *before* and *after* the installation, at the *start* of the restore, and at
//! *present*. The present state differs from the start if the scripts of the packages have changed the path while they
//! were downgraded or removed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::journal::Journal;
use super::snapshot::{self, Entry, EntryKind, Snapshot};

/// Paths that other programs derive from data outside `/etc`, or rewrite at any time. An old copy could contradict that
/// data, so they are never restored.
const MAINTAINED_PATHS: [&str; 9] = [
    "/etc/.etckeeper",
    "/etc/adjtime",
    "/etc/alternatives",
    "/etc/ld.so.cache",
    "/etc/lvm/archive",
    "/etc/lvm/backup",
    "/etc/lvm/cache",
    "/etc/mtab",
    "/etc/resolv.conf",
];

/// The beginnings of the extensions under which package managers put another version beside a configuration file.
const SPARE_COPY_EXTENSIONS: [&str; 5] = ["dpkg-", "ucf-", "rpmnew", "rpmorig", "rpmsave"];

/// What the packages that do not go back to an old version need of `/etc`.
#[derive(Debug, Default)]
pub(super) struct PackageClaims {
    /// The paths that the packages which keep their new version own, or name in their scripts, each with the package.
    pub(super) staying: BTreeMap<PathBuf, String>,
    /// The paths that the packages which go back to an old version own.
    pub(super) downgraded: BTreeSet<PathBuf>,
    /// True if a package that stays, or is removed without being purged, may have made files. Nobody can tell which,
    /// and a later installation would not make them again. So the added files stay, unless they are `downgraded`.
    pub(super) keeps_added: bool,
    /// The configuration files that dpkg would never install again if they were deleted now.
    pub(super) remembered: BTreeSet<PathBuf>,
}

/// The reason why a path does not get its original state back.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum StayReason {
    Edited,
    Maintained,
    Claimed(String),
    Unpurged,
    LaterVersion,
    Accounts,
    MetJob,
}

/// What should become of one path. `None` stands for a path that does not exist.
#[derive(Debug)]
pub(super) struct PathPlan {
    /// The state without the update and its restore.
    pub(super) original: Option<Entry>,
    pub(super) wanted: Option<Entry>,
    /// The reason why the two may differ.
    pub(super) reason: Option<StayReason>,
}

/// Plans each path that the installation or the restore has changed.
pub(super) fn plan(journal: &Journal, claims: &PackageClaims, present: &Snapshot) -> BTreeMap<PathBuf, PathPlan> {
    let mut paths = snapshot::differing_paths(&journal.start, present);
    paths.extend(journal.before.keys().chain(journal.after.keys()).cloned());

    let plan_one = |path: PathBuf| {
        let plan = plan_path(journal, claims, &path, present.get(&path));
        (path, plan)
    };
    paths.into_iter().map(plan_one).collect()
}

fn plan_path(journal: &Journal, claims: &PackageClaims, path: &Path, present: Option<&Entry>) -> PathPlan {
    let before = journal.before.get(path);
    let after = journal.after.get(path);
    let start = journal.start.get(path);

    let was_installed = before.is_some() || after.is_some();
    let original = if was_installed { before } else { start };
    let is_edited = was_installed && start != after && start != before;
    let has_later_versions = journal.progress.has_later_versions;

    let (wanted, reason) = if MAINTAINED_PATHS.iter().any(|maintained| path.starts_with(maintained)) {
        (present, Some(StayReason::Maintained))
    } else if journal.progress.has_met_job {
        (present, Some(StayReason::MetJob))
    } else if is_edited {
        // The scripts' own result is better than the edited file if it includes the edit: it no longer refers to a
        // removed PAM module, for example. What a later version has changed is no edit.
        let is_acceptable = keeps_edit(after, start, present) || (has_later_versions && present == before);
        (if is_acceptable { present } else { start }, Some(StayReason::Edited))
    } else if !was_installed && has_later_versions {
        (present, Some(StayReason::LaterVersion))
    } else if let Some(reason) = claims.reason_to_stay(path, original.is_none()) {
        (present, Some(reason))
    } else {
        (original, None)
    };

    PathPlan {
        original: original.cloned(),
        wanted: wanted.cloned(),
        reason,
    }
}

/// Returns whether `result` has all lines that the edit from `base` to `edited` added, and none that it removed.
fn keeps_edit(base: Option<&Entry>, edited: Option<&Entry>, result: Option<&Entry>) -> bool {
    fn lines(entry: &Entry) -> BTreeSet<&[u8]> {
        entry.content.split(|&byte| byte == b'\n').collect()
    }

    let (Some(base), Some(edited), Some(result)) = (base, edited, result) else {
        return false;
    };
    if [base, edited, result].iter().any(|entry| entry.kind != EntryKind::File) || result.access != edited.access {
        return false;
    }

    let [base, edited, result] = [base, edited, result].map(lines);
    // An edit that only moves or repeats lines cannot be recognised in the result.
    base != edited
        && edited.difference(&base).all(|line| result.contains(line))
        && base.difference(&edited).all(|line| !result.contains(line))
}

impl PackageClaims {
    fn reason_to_stay(&self, path: &Path, is_added: bool) -> Option<StayReason> {
        if is_added && self.remembered.contains(path) {
            return Some(StayReason::Unpurged);
        }
        if self.downgraded.contains(path) {
            return None;
        }

        let mut folders = path.ancestors().take_while(|folder| *folder != Path::new("/etc"));
        if let Some(package) = folders.find_map(|folder| self.staying.get(folder)) {
            return Some(StayReason::Claimed(package.clone()));
        }
        (is_added && self.keeps_added && !is_spare_copy(path)).then_some(StayReason::Unpurged)
    }
}

impl StayReason {
    /// Returns the reason as a clause that can follow "since".
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Edited => "somebody has changed it after the update".to_owned(),
            Self::Maintained => "another program maintains it".to_owned(),
            Self::Claimed(package) => format!("{package} keeps its new version"),
            Self::Unpurged => "a rollback does not purge the configuration that packages have added".to_owned(),
            Self::LaterVersion => "the rollback has replaced a later version".to_owned(),
            Self::Accounts => "accounts stay if they own files, or may be in use".to_owned(),
            Self::MetJob => "a job ran while the packages changed, and this may be its work".to_owned(),
        }
    }
}

/// Returns whether a path is one like `nginx.conf.dpkg-dist`, which no daemon reads.
pub(super) fn is_spare_copy(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default().to_string_lossy();
    SPARE_COPY_EXTENSIONS.iter().any(|start| extension.starts_with(start))
}

/// Returns the paths below `/etc` that a list of files or a script names.
pub(super) fn named_paths(text: &str) -> impl Iterator<Item = PathBuf> {
    let is_in_path = |character: char| character.is_alphanumeric() || "/._+-@".contains(character);
    text.match_indices("/etc/").filter_map(move |(position, _)| {
        let path = text[position..].split(|character| !is_in_path(character)).next()?;
        Some(PathBuf::from(path)).filter(|path| path != Path::new("/etc"))
    })
}
