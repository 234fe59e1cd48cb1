//! Replaces one file for `hearsay put`, so that after a crash at any step it is either the old file or the complete new
//! one.
//!
//! The user may give a *check*, a command that must succeed with the new file in place. A journal in the lock file
//! records how to undo the change until then. Replacing `/etc/motd` uses these files:
//!
//! ```text
//! /etc/.motd.hearsay-lock         the lock, with the journal
//! /etc/.motd.hearsay-RANDOM.new   the new file until it is complete
//! /etc/.motd.hearsay-RANDOM.old   the old file until the check has succeeded
//! /etc/.motd.hearsay-RANDOM.bak   what somebody wrote during a check that failed; it stays
//! ```

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use hearsay_base::stored;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::attributes;
use super::lock::TargetLock;
use super::target::{OldFile, TargetPath, WantedFile, remove_if_exists};
use crate::account::{group_name, user_name};
use crate::names;

/// A replacement of one file that is in progress, and holds the file's lock.
#[derive(Debug)]
pub(super) struct FileChange<'a> {
    target: &'a TargetPath,
    lock: TargetLock,
    /// Set once the journal has been written to the lock file.
    journal: Option<Journal>,
    /// True once the new file is in its place.
    is_installed: bool,
}

/// The data needed to undo a change.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Journal {
    /// The random part of the names of the temporary files.
    pub(super) id: String,
    pub(super) way_back: UndoMethod,
    /// The SHA-256 of the new content.
    pub(super) content: [u8; 32],
}

/// The way in which a change is undone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum UndoMethod {
    /// There is no check, so the new file is final.
    None,
    /// The old file is kept under a temporary name, and is renamed back.
    Restore,
    /// There was no old file, so the new one is removed.
    Remove,
}

impl<'a> FileChange<'a> {
    pub(super) fn new(target: &'a TargetPath, lock: TargetLock) -> Self {
        Self { target, lock, journal: None, is_installed: false }
    }

    /// Puts the new file in place, and returns its mode. `fill` writes the content. A completed installation can be
    /// undone only if `has_check` is true.
    pub(super) fn install(
        &mut self,
        old: Option<&OldFile>,
        wanted: &WantedFile<'_>,
        has_check: bool,
        fill: impl FnOnce(&mut File) -> io::Result<()>,
    ) -> io::Result<u32> {
        let way_back = match (has_check, old) {
            (false, _) => UndoMethod::None,
            (true, Some(_)) => UndoMethod::Restore,
            (true, None) => UndoMethod::Remove,
        };

        let journal = Journal {
            id: names::random()?,
            way_back,
            content: wanted.content.digest(),
        };
        self.lock.write_journal(&serde_json::to_vec(&journal)?)?;
        let journal = self.journal.insert(journal);

        if let (UndoMethod::Restore, Some(old)) = (way_back, old) {
            journal.back_up(self.target, old, wanted)?;
        }
        let [new, _] = journal.temporary_paths(self.target);
        let mode = create_file(&new, fill, old, wanted)?;

        // The lock file and the backup must be durable before the old file is replaced.
        if has_check {
            self.target.sync_folder()?;
        }
        put_in_place(&new, &self.target.path)?;
        self.is_installed = true;
        Ok(mode)
    }

    /// Makes the new file final: removes the backup and releases the lock.
    pub(super) fn commit(self) -> io::Result<()> {
        if let Some(journal) = &self.journal {
            journal.remove_temporary_files(self.target)?;
        }
        self.lock.release()?;
        self.target.sync_folder()
    }

    /// Restores the state before `install`. If somebody has written to the file since, that content is saved, and its
    /// path is returned. After an error the journal stays, so that the next change can undo this one.
    pub(super) fn undo(self) -> Result<Option<PathBuf>> {
        let Self { target, lock, journal: Some(journal), is_installed } = self else {
            return Ok(None);
        };

        let undo = || {
            let mut foreign_write = None;
            if is_installed {
                foreign_write = journal.save_foreign_write(target)?;
                journal.restore(target)?;
            }

            journal.remove_temporary_files(target)?;
            lock.release()?;
            target.sync_folder().map(|()| foreign_write)
        };

        undo().map_err(|error| {
            let [_, backup] = journal.temporary_paths(target);
            let from = if backup.exists() {
                format!(" from {}", backup.display())
            } else {
                String::new()
            };
            anyhow!("cannot bring back {}{from}: {error}", target.path.display())
        })
    }
}

/// Undoes the change of a process that has died, given the content of its lock file. If somebody has written to the
/// file since, the file stays as it is, and a warning is returned.
pub(super) fn undo_abandoned(target: &TargetPath, journal: &[u8]) -> io::Result<Option<String>> {
    // An empty or zero-filled journal was never synced, and nothing is changed before that.
    if journal.iter().all(|&byte| byte == 0) {
        return Ok(None);
    }

    let journal = serde_json::from_slice(journal)
        .ok()
        .filter(|journal: &Journal| names::is_valid_part(&journal.id));
    let journal = journal.ok_or_else(|| io::Error::other("it has an unknown content"))?;
    journal.undo_unless_written(target)
}

impl Journal {
    /// Undoes a change that may have stopped at any step. If somebody has written to the file since, the file stays as
    /// it is, and a warning is returned.
    pub(super) fn undo_unless_written(&self, target: &TargetPath) -> io::Result<Option<String>> {
        let [new, backup] = self.temporary_paths(target);
        let present_digest = file_digest(&target.path)?;
        let may_need_undo = match self.way_back {
            UndoMethod::None => false,
            UndoMethod::Restore => !stored::is_missing(&backup),
            UndoMethod::Remove => present_digest.is_some(),
        };

        let mut warning = None;
        if may_need_undo && present_digest.is_none_or(|present_digest| present_digest == self.content) {
            self.restore(target)?;
        } else if may_need_undo && present_digest != file_digest(&backup)? {
            let backup_hint = if backup.exists() {
                format!(": the former file is {}", backup.display())
            } else {
                String::new()
            };
            warning = Some(format!(
                "{} was written after an unchecked change, and stays{backup_hint}",
                target.path.display()
            ));
        }

        // After a warning the backup stays, because the warning refers the user to it.
        if warning.is_some() {
            remove_if_exists(&new)?;
        } else {
            self.remove_temporary_files(target)?;
        }
        Ok(warning)
    }

    /// Keeps a backup of the old file under its temporary name, as a hard link if possible.
    pub(super) fn back_up(&self, target: &TargetPath, old: &OldFile, wanted: &WantedFile<'_>) -> io::Result<()> {
        let [new, backup] = self.temporary_paths(target);
        if fs::hard_link(&target.path, &backup).is_ok() {
            return Ok(());
        }

        // Some file systems have no hard links, so the backup is a copy.
        let copy = |file: &mut File| io::copy(&mut &old.file, file).map(drop);
        let like_old = WantedFile { mode: None, owner: Default::default(), ..*wanted };
        create_file(&new, copy, Some(old), &like_old)?;
        fs::rename(&new, &backup)
    }

    /// Returns the temporary paths of the new and the old file.
    pub(super) fn temporary_paths(&self, target: &TargetPath) -> [PathBuf; 2] {
        ["new", "old"].map(|suffix| target.hidden_sibling(&format!("{}.{suffix}", self.id)))
    }

    /// Saves the target as a `.bak` file if it has neither the new nor the old content, because somebody else has
    /// written to it. Returns the path of that file.
    fn save_foreign_write(&self, target: &TargetPath) -> io::Result<Option<PathBuf>> {
        let [_, backup] = self.temporary_paths(target);
        let present = file_digest(&target.path).ok().flatten();
        if present.is_none_or(|present| present == self.content) || present == file_digest(&backup).ok().flatten() {
            return Ok(None);
        }

        let saved = target.hidden_sibling(&format!("{}.bak", self.id));
        fs::hard_link(&target.path, &saved).or_else(|_| fs::rename(&target.path, &saved))?;
        Ok(Some(saved))
    }

    /// Moves the old file back into place, or removes the new file if there was no old one.
    fn restore(&self, target: &TargetPath) -> io::Result<()> {
        let [_, backup] = self.temporary_paths(target);
        match self.way_back {
            UndoMethod::None => return Err(io::Error::other("the old file is gone")),
            UndoMethod::Restore => fs::rename(backup, &target.path)?,
            UndoMethod::Remove => remove_if_exists(&target.path)?,
        }

        // The restored state must be durable before the journal is removed.
        target.sync_folder()
    }

    /// Removes the temporary files.
    pub(super) fn remove_temporary_files(&self, target: &TargetPath) -> io::Result<()> {
        self.temporary_paths(target)
            .iter()
            .try_for_each(|path| remove_if_exists(path))
    }
}

/// Creates a file with its content, owner, attributes and mode, syncs it, and returns the mode. At no time can more
/// users open the file than in the end.
pub(super) fn create_file(
    path: &Path,
    fill: impl FnOnce(&mut File) -> io::Result<()>,
    old: Option<&OldFile>,
    wanted: &WantedFile<'_>,
) -> io::Result<u32> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    fill(&mut file)?;

    let created = file.metadata()?;
    let new_file_owner = (
        wanted.owner.uid.unwrap_or(created.uid()),
        wanted.owner.gid.unwrap_or(created.gid()),
    );
    let (uid, gid) = old.map_or(new_file_owner, |old| wanted.owner_after(old));
    // Writing and `chown` clear capabilities and set-id bits, so both come before the attributes and the mode.
    if (uid, gid) != (created.uid(), created.gid()) {
        fchown(&file, Some(uid), Some(gid)).map_err(|error| {
            io::Error::other(format!(
                "cannot give it to {}:{}: {error}",
                user_name(uid),
                group_name(gid)
            ))
        })?;
    }

    let mode = wanted.mode_after(old);
    if let Some(old) = old {
        attributes::copy(&old.file, &file, mode)?;
    }
    if file.metadata()?.mode() & 0o7777 != mode {
        file.set_permissions(Permissions::from_mode(mode))?;
    }

    // Some file systems ignore a change of owner or mode without an error. A different mode is accepted only for a new
    // file whose mode the user has not chosen.
    let actual = file.metadata()?;
    let accepts_any_mode = old.is_none() && wanted.mode.is_none();
    if (actual.uid(), actual.gid()) != (uid, gid) || (actual.mode() & 0o7777 != mode && !accepts_any_mode) {
        let owner = format!("{}:{}", user_name(uid), group_name(gid));
        return Err(io::Error::other(format!(
            "the file system does not take the mode {mode:03o} and owner {owner}"
        )));
    }

    file.sync_all()?;
    Ok(actual.mode() & 0o7777)
}

/// Renames `new` to `path`, with a clearer error if `path` is a mount point.
pub(super) fn put_in_place(new: &Path, path: &Path) -> io::Result<()> {
    fs::rename(new, path).map_err(|error| match error.kind() {
        ErrorKind::ResourceBusy => io::Error::other("it is a mount point (write the file that is mounted there)"),
        _ => error,
    })
}

/// Returns the SHA-256 of a file, or `None` if it is missing. For a symbolic link it hashes the link's target path, so
/// that different links have different digests.
pub(super) fn file_digest(path: &Path) -> io::Result<Option<[u8; 32]>> {
    if stored::is_missing(path) {
        return Ok(None);
    }
    if let Ok(target) = fs::read_link(path) {
        let tagged = [b"\0link\0", target.as_os_str().as_encoded_bytes()].concat();
        return Ok(Some(Sha256::digest(tagged).into()));
    }

    let irregular = || io::Error::other(format!("{} is no regular file", path.display()));
    OldFile::open(path)?.ok_or_else(irregular)?.digest().map(Some)
}
