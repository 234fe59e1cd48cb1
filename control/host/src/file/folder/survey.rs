//! Compares an unpacked archive with the destination folder, to find the entries that `hearsay put` must write.

use std::fmt;
use std::fs::{self, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::anyhow;
use hearsay_control::model::action::PrivateSource;
use hearsay_control::model::step::patterns::Exclusions;

use super::surplus::{self, SurplusEntry};
use crate::account::Owner;
use crate::file::attributes;
use crate::file::change::file_digest;
use crate::file::target::{FileContent, OldFile, WantedFile};
use crate::task::{Task, TaskStop};

/// The two folders to compare, and the options of the copy.
pub(super) struct FolderSurvey<'a> {
    /// The unpacked archive.
    pub(super) from: &'a Path,
    /// The destination folder.
    pub(super) to: &'a Path,
    /// The mode for all files, if the user has given one.
    pub(super) mode: Option<u32>,
    /// True if existing files get the archive's mode too, instead of keeping their own.
    pub(super) preserves_mode: bool,
    pub(super) owner: Owner,
    pub(super) exclusions: &'a Exclusions,
    /// True if entries that the archive lacks are to be deleted.
    pub(super) deletes: bool,
}

/// An entry that has to be written.
pub(super) struct FolderDifference {
    /// The path relative to the destination folder.
    pub(super) path: PathBuf,
    pub(super) kind: EntryKind,
    /// The entry's mode in the archive.
    pub(super) mode: u32,
    /// True if the entry replaces an existing file or link.
    pub(super) exists: bool,
}

/// The type of an entry. Files and links carry the SHA-256 of their new content.
#[derive(Clone, Copy)]
pub(super) enum EntryKind {
    Folder,
    File([u8; 32]),
    Link([u8; 32]),
}

impl FolderSurvey<'_> {
    /// Returns the differences, each folder before its entries.
    pub(super) fn differences(&self, task: &Task<'_>) -> Result<Vec<FolderDifference>, TaskStop> {
        let mut differences = Vec::new();
        let mut folders = vec![PathBuf::new()];
        while let Some(folder) = folders.pop() {
            let unreadable = |error| anyhow!("cannot read {}: {error}", self.from.join(&folder).display());
            for entry in fs::read_dir(self.from.join(&folder)).map_err(unreadable)? {
                task.check_stop()?;
                let entry = entry.map_err(unreadable)?;
                let path = folder.join(entry.file_name());
                let new = entry.metadata().map_err(unreadable)?;
                if self.exclusions.has(&path, new.is_dir()) {
                    continue;
                }

                let cannot_write = |error| anyhow!("cannot write {}: {error}", self.to.join(&path).display());
                differences.extend(self.compare(&path, &new).map_err(cannot_write)?);
                folders.extend(new.is_dir().then_some(path));
            }
        }

        differences.sort_by(|one: &FolderDifference, other| one.path.cmp(&other.path));
        Ok(differences)
    }

    /// Returns the entries to delete.
    pub(super) fn surplus(&self, task: &Task<'_>) -> Result<Vec<SurplusEntry>, TaskStop> {
        if self.deletes {
            surplus::find(self, self.exclusions, task)
        } else {
            Ok(Vec::new())
        }
    }

    /// Compares one entry of the archive with the destination, and returns `None` if nothing needs to be written. Fails
    /// if the destination has a type of entry there that cannot be replaced.
    fn compare(&self, path: &Path, new: &Metadata) -> io::Result<Option<FolderDifference>> {
        let to = self.to.join(path);
        let old = match fs::symlink_metadata(&to) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            old => Some(old?),
        };

        let refuse = |what| Err(io::Error::other(format!("it is {what} on this host. Move it away")));
        match (&old, new.is_dir()) {
            (Some(old), true) if old.is_dir() => return Ok(None),
            (Some(_), true) => return refuse("a file or a link, and no folder,"),
            (Some(old), false) if !old.is_file() && !old.is_symlink() => return refuse("a folder or a special file"),
            _ => {}
        }

        let content = || file_digest(&self.from.join(path))?.ok_or_else(|| io::Error::from(ErrorKind::NotFound));
        let (kind, mode) = if new.is_dir() {
            (EntryKind::Folder, new.mode() & 0o777)
        } else if new.is_symlink() {
            (EntryKind::Link(content()?), 0)
        } else {
            (EntryKind::File(content()?), new.mode() & 0o777)
        };

        // An existing file must match in mode and owner too. The `true` tells `wanted` that the file exists.
        let is_equal = match (kind, &old) {
            (EntryKind::File(content), Some(old)) if old.is_file() && old.len() == new.len() => {
                OldFile::open(&to)?.is_some_and(|old| old.matches(&self.wanted(&to, content, mode, true)))
            }
            (EntryKind::Link(content), Some(old)) if old.is_symlink() => file_digest(&to)? == Some(content),
            _ => false,
        };

        if is_equal {
            return Ok(None);
        }

        let keeps_old_mode = self.mode.is_none() && !self.preserves_mode;
        if let Some(old) = old
            .as_ref()
            .filter(|old| keeps_old_mode && old.is_file() && new.is_file())
            && PrivateSource::of_file(mode).is_some_and(|source| old.mode() & source.forbidden_bits() != 0)
        {
            return Err(io::Error::other(format!(
                "it has the mode {:o}, so more users could read it than its source: choose with --preserve or --mode",
                old.mode() & 0o777
            )));
        }

        Ok(Some(FolderDifference {
            path: path.to_owned(),
            kind,
            mode,
            exists: old.is_some(),
        }))
    }

    /// Returns the content, mode and owner that a file should get. `mode` is its mode in the archive.
    ///
    /// As with `scp`, a new file by default gets the original's mode, and an existing file keeps its own.
    pub(super) fn wanted(&self, path: &Path, content: [u8; 32], mode: u32, has_old: bool) -> WantedFile<'static> {
        let initial = || mode & path.parent().map_or(0o777, attributes::default_acl_mode);
        let mode = self
            .mode
            .or(self.preserves_mode.then_some(mode))
            .or_else(|| (!has_old).then(initial));
        WantedFile {
            content: FileContent::Hashed(content),
            mode,
            allowed_mode: 0o777,
            owner: self.owner,
        }
    }
}

impl fmt::Display for FolderDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.exists { "replace" } else { "create " };
        let path = self.path.display().to_string();
        let slash = if matches!(self.kind, EntryKind::Folder) {
            "/"
        } else {
            ""
        };
        write!(f, "{verb} {}{slash}", hearsay_base::terminal::escape(&path))
    }
}
