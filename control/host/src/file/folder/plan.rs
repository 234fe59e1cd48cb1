//! Changes many files of a folder as one transaction, for `hearsay put`. After a crash at any step, all old files come
//! back, unless the user's check command had succeeded.
//!
//! The *top* is the destination folder. The *anchor* is the path `hearsay-put` in it, from which the lock and the plan
//! get their names. A change of `/srv/app` uses these files:
//!
//! ```text
//! /srv/app/.hearsay-put.hearsay-lock          the lock. Its journal is RANDOM
//! /srv/app/.hearsay-put.hearsay-RANDOM.plan   all entries that change. Renaming it to .done makes the change final
//! /srv/app/a/.b.hearsay-RANDOM.{new,old}      as for a single file. A deleted entry is first an .old
//! ```

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, BufReader, BufWriter, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::os::unix::fs::{fchown, lchown, symlink};
use std::path::{Path, PathBuf};

use anyhow::anyhow;
use hearsay_base::stored;
use rustix::fs::OFlags;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

use super::surplus::SurplusEntry;
use super::survey::{EntryKind, FolderDifference, FolderSurvey};
use crate::account::Owner;
use crate::file::change::{self, Journal, UndoMethod};
use crate::file::lock::TargetLock;
use crate::file::target::{OldFile, TargetPath, open_no_follow, remove_if_exists};
use crate::names;
use crate::task::{Task, TaskStop};

/// The data needed to undo a change. Paths are relative to the top, because hosts may mount a shared folder at
/// different places.
#[derive(Serialize, Deserialize)]
pub(super) struct FolderPlan {
    /// The random part of the names of the plan and of all temporary files.
    id: String,
    /// True if the top was created for this change.
    is_new: bool,
    /// The folders to create, each listed before its subfolders.
    folders: Vec<OsString>,
    /// The files and links to write, each with the journal that undoes it.
    files: Vec<(OsString, Journal)>,
    /// The entries to delete. Plans of release 0.1.2 lack this field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    deleted: Vec<OsString>,
}

/// Returns the paths of a plan before and after its commit.
fn plan_paths(anchor: &TargetPath, id: &str) -> [PathBuf; 2] {
    ["plan", "done"].map(|suffix| anchor.hidden_sibling(&format!("{id}.{suffix}")))
}

impl FolderPlan {
    /// Builds the plan and saves it durably, before any entry changes. `differences` are the entries to create or
    /// replace, and `surplus` are those to delete.
    pub(super) fn begin(
        anchor: &TargetPath,
        lock: &mut TargetLock,
        differences: &[FolderDifference],
        surplus: &[SurplusEntry],
        is_new: bool,
    ) -> io::Result<Self> {
        let deleted = surplus.iter().map(|entry| entry.path.clone().into()).collect();
        let mut plan = Self {
            id: names::random()?,
            is_new,
            folders: Vec::new(),
            files: Vec::new(),
            deleted,
        };

        for FolderDifference { path, kind, exists, .. } in differences {
            let way_back = if *exists {
                UndoMethod::Restore
            } else {
                UndoMethod::Remove
            };
            match *kind {
                EntryKind::Folder => plan.folders.push(path.into()),
                EntryKind::File(content) | EntryKind::Link(content) => {
                    plan.files
                        .push((path.into(), Journal { id: plan.id.clone(), way_back, content }));
                }
            }
        }

        lock.write_journal(plan.id.as_bytes())?;
        let [path, _] = plan_paths(anchor, &plan.id);
        let mut file = BufWriter::new(File::options().write(true).create_new(true).mode(0o600).open(path)?);
        serde_json::to_writer(&mut file, &plan)?;
        file.into_inner()?.sync_all()?;
        anchor.sync_folder().map(|()| plan)
    }

    /// Writes all new entries beside the old ones, and only then puts them in place. `survey` has the source folder,
    /// the destination and the options of the copy.
    pub(super) fn install(
        &self,
        survey: &FolderSurvey<'_>,
        differences: &[FolderDifference],
        task: &Task<'_>,
    ) -> Result<(), TaskStop> {
        let cannot_write = |path: &Path, error| anyhow!("cannot write {}: {error}", path.display());
        let mut journals = self.files.iter().map(|(_, journal)| journal);

        for difference in differences {
            task.check_stop()?;
            let target = TargetPath { path: survey.to.join(&difference.path) };
            let written = match difference.kind {
                EntryKind::Folder => create_folder(&target.path, difference.mode, survey.owner),
                _ => journals
                    .next()
                    .map_or(Ok(()), |journal| write_beside(survey, difference, &target, journal)),
            };
            written.map_err(|error| cannot_write(&target.path, error))?;
        }

        self.sync_folders(survey.to)
            .map_err(|error| cannot_write(survey.to, error))?;
        for (target, journal) in self.targets(survey.to) {
            let [new, _] = journal.temporary_paths(&target);
            change::put_in_place(&new, &target.path).map_err(|error| cannot_write(&target.path, error))?;
        }

        // Deleted entries are only renamed until the commit, so that they can be restored.
        for (path, backup) in self.deletions(survey.to) {
            match fs::rename(&path, backup) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(anyhow!("cannot delete {}: {error}", path.display()).into());
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Makes the change final.
    pub(super) fn commit(&self, anchor: &TargetPath) -> io::Result<()> {
        let [plan, done] = plan_paths(anchor, &self.id);
        self.sync_folders(anchor.folder())?;
        fs::rename(plan, done)?;
        anchor.sync_folder()?;
        self.remove_backups(anchor)
    }

    /// Removes the backups and the plan file of a committed change.
    fn remove_backups(&self, anchor: &TargetPath) -> io::Result<()> {
        self.targets(anchor.folder())
            .try_for_each(|(target, journal)| journal.remove_temporary_files(&target))?;
        for (_, backup) in self.deletions(anchor.folder()) {
            let is_folder = fs::symlink_metadata(&backup).is_ok_and(|found| found.is_dir());
            if is_folder {
                fs::remove_dir_all(&backup)?;
            } else {
                remove_if_exists(&backup)?;
            }
        }

        self.sync_folders(anchor.folder())?;
        let [_, done] = plan_paths(anchor, &self.id);
        remove_if_exists(&done)
    }

    /// Restores the state before the change. Returns a warning if something had to stay: a file that somebody has
    /// written since, or a new folder that now has other files.
    pub(super) fn undo(&self, anchor: &TargetPath) -> io::Result<Option<String>> {
        let mut warnings = Vec::new();
        for (target, journal) in self.targets(anchor.folder()) {
            warnings.extend(journal.undo_unless_written(&target)?);
        }

        for (path, backup) in self
            .deletions(anchor.folder())
            .filter(|(_, backup)| !stored::is_missing(backup))
        {
            if stored::is_missing(&path) {
                fs::rename(backup, path)?;
            } else {
                let path = path.display();
                let backup = backup.display();
                warnings.push(format!(
                    "{path} was written after an unchecked change, and stays: the former one is {backup}"
                ));
            }
        }
        self.sync_folders(anchor.folder())?;

        let mut folder_warning = None;
        for folder in self.folders.iter().rev().map(|folder| anchor.folder().join(folder)) {
            if fs::remove_dir(&folder).is_err_and(|error| error.kind() == ErrorKind::DirectoryNotEmpty) {
                folder_warning.get_or_insert_with(|| format!("{} has other files now, and stays", folder.display()));
            }
        }

        let [plan, _] = plan_paths(anchor, &self.id);
        remove_if_exists(&plan)?;
        let more = if warnings.len() > 1 {
            format!(", as do {} other files", warnings.len() - 1)
        } else {
            String::new()
        };
        Ok(warnings
            .into_iter()
            .next()
            .map(|first| first + &more)
            .or(folder_warning))
    }

    /// Returns each file or link to write, with its journal. `root` is the top.
    fn targets(&self, root: &Path) -> impl Iterator<Item = (TargetPath, &Journal)> {
        self.files
            .iter()
            .map(move |(path, journal)| (TargetPath { path: root.join(path) }, journal))
    }

    /// Returns the path of each entry to delete, and the temporary path at which it is kept until the commit.
    fn deletions(&self, root: &Path) -> impl Iterator<Item = (PathBuf, PathBuf)> {
        let targets = self
            .deleted
            .iter()
            .map(move |path| TargetPath { path: root.join(path) });
        targets.map(|target| (target.path.clone(), target.hidden_sibling(&format!("{}.old", self.id))))
    }

    /// Syncs each folder whose entries the plan changes.
    fn sync_folders(&self, root: &Path) -> io::Result<()> {
        let entries = self
            .folders
            .iter()
            .chain(&self.deleted)
            .chain(self.files.iter().map(|(path, _)| path));
        let folders: std::collections::BTreeSet<&Path> = entries.filter_map(|path| Path::new(path).parent()).collect();
        folders
            .into_iter()
            .try_for_each(|folder| match hearsay_base::atomic::sync_folder(&root.join(folder)) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                result => result,
            })
    }
}

/// Undoes the change of a process that has died, or completes it if it was committed. `journal` is the content of the
/// lock file.
///
/// Sets `is_new` if the undone change had created the top, which the caller may then remove. Returns the warning of
/// `FolderPlan::undo`, if there is one.
pub(super) fn recover_abandoned(anchor: &TargetPath, journal: &[u8], is_new: &mut bool) -> io::Result<Option<String>> {
    // An empty or zero-filled journal was never synced, and nothing is changed before that.
    if journal.iter().all(|&byte| byte == 0) {
        return Ok(None);
    }

    let id = str::from_utf8(journal).ok().filter(|id| names::is_valid_part(id));
    let id = id.ok_or_else(|| io::Error::other("it has an unknown content"))?;
    let [uncommitted, done] = plan_paths(anchor, id);
    if let Some(plan) = read_plan(&done)? {
        return plan.remove_backups(anchor).map(|()| None);
    }

    let Some(plan) = read_plan(&uncommitted)? else {
        return remove_if_exists(&uncommitted).map(|()| None);
    };
    *is_new = plan.is_new;
    plan.undo(anchor)
}

/// Reads a plan. Returns `None` if it is missing or incomplete, which is harmless because nothing changes before the
/// plan is durable.
fn read_plan(path: &Path) -> io::Result<Option<FolderPlan>> {
    let file = match open_no_follow(path, OFlags::RDONLY) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?,
    };

    // A plan can name any file, so it is trusted only if it belongs to root or to this user.
    if ![0, geteuid().as_raw()].contains(&file.metadata()?.uid()) {
        return Err(io::Error::other(format!("{} belongs to another user", path.display())));
    }

    match serde_json::from_reader(BufReader::new(file)) {
        Err(error) if error.is_io() || error.is_data() => Err(error.into()),
        plan => Ok(plan.ok()),
    }
}

/// Backs up the old file or link and writes the new one, both under temporary names.
fn write_beside(
    survey: &FolderSurvey<'_>,
    difference: &FolderDifference,
    target: &TargetPath,
    journal: &Journal,
) -> io::Result<()> {
    let from = survey.from.join(&difference.path);
    let [new, backup] = journal.temporary_paths(target);
    let is_link = target.path.is_symlink();
    let old = if difference.exists && !is_link {
        OldFile::open(&target.path)?
    } else {
        None
    };
    // These are the content, mode and owner that the file should get.
    let wanted = survey.wanted(&target.path, journal.content, difference.mode, old.is_some());

    if let Some(old) = &old {
        journal.back_up(target, old, &wanted)?;
    } else if is_link {
        symlink(fs::read_link(&target.path)?, backup)?;
    }

    if matches!(difference.kind, EntryKind::Link(_)) {
        symlink(fs::read_link(from)?, &new)?;
        return lchown(&new, survey.owner.uid, survey.owner.gid);
    }

    let copy = |file: &mut File| io::copy(&mut File::open(from)?, file).map(drop);
    change::create_file(&new, copy, old.as_ref(), &wanted).map(drop)
}

/// Creates a folder with this mode and owner. It keeps the set-group-ID bit if it inherits that from its parent.
pub(in crate::file) fn create_folder(path: &Path, mode: u32, owner: Owner) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)?;
    let set_owner_and_mode = || {
        let folder = open_no_follow(path, OFlags::RDONLY | OFlags::DIRECTORY)?;
        let inherited = folder.metadata()?.mode() & 0o2000;
        fchown(&folder, owner.uid, owner.gid)?;
        folder.set_permissions(Permissions::from_mode(mode | inherited))
    };
    set_owner_and_mode().inspect_err(|_| drop(fs::remove_dir(path)))
}
