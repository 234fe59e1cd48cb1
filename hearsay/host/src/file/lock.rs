//! The lock of a target: the file `.NAME.hearsay-lock` beside it, on which its holder has a `flock`.
//!
//! The file exists only while it is held, or after its holder has died. Its content is the holder's journal, so that
//! the next task can undo the change, also on another host.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use base::stored;
use rustix::fs::OFlags;
use rustix::process::geteuid;

use super::target::{Target, is_same, open_plainly, remove};

/// Most bytes of a journal that are read.
const JOURNAL_MAX: u64 = 4096;

/// A lock that this process holds. Dropping it releases it, but leaves a journal for the next holder.
#[derive(Debug)]
pub(super) struct Lock {
    path: PathBuf,
    file: File,
    /// True if the file is left in place, or is gone already.
    is_kept: bool,
}

impl Lock {
    pub(super) fn path(target: &Target) -> PathBuf {
        target.beside("lock")
    }

    /// Returns whether no change is under way or abandoned.
    pub(super) fn is_absent(target: &Target) -> bool {
        stored::is_missing(&Self::path(target))
    }

    /// Takes the lock, unless it is held or abandoned.
    pub(super) fn try_take(target: &Target) -> io::Result<Option<Self>> {
        let path = Self::path(target);
        let file = match File::options().write(true).create_new(true).mode(0o600).open(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(None),
            file => file?,
        };
        // Until then another process may take the file for abandoned, and remove it.
        match hold(&file, &path) {
            Ok(is_held) => Ok(is_held.then(|| Self { path, file, is_kept: false })),
            Err(error) => {
                let _ = remove(&path);
                Err(error)
            }
        }
    }

    /// Removes an abandoned lock, once `undo` has dealt with its journal. Returns nothing if there is no such lock.
    pub(super) fn clear_abandoned<T>(
        target: &Target,
        undo: impl FnOnce(&[u8]) -> io::Result<T>,
    ) -> io::Result<Option<T>> {
        let path = Self::path(target);
        let clear = || {
            // NFS grants an exclusive lock only on a file that is open for writing.
            let file = match open_plainly(&path, OFlags::RDWR) {
                // The agent of another user may hold it.
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
                    return Ok(None);
                }
                file => file?,
            };
            if !hold(&file, &path)? {
                return Ok(None);
            }
            let mut journal = Vec::new();
            (&file).take(JOURNAL_MAX).read_to_end(&mut journal)?;
            if !journal.is_empty() && !is_trusted(&file, target)? {
                return Err(io::Error::other("it belongs to another user"));
            }
            let undone = undo(&journal)?;
            remove(&path)?;
            target.sync()?;
            Ok(Some(undone))
        };
        clear().map_err(|error: io::Error| {
            let path = path.display();
            io::Error::other(format!("cannot clear the lock {path}: {error}. Check the file, and remove the lock"))
        })
    }

    /// Writes the journal, once, and makes its content safe.
    pub(super) fn write(&mut self, journal: &[u8]) -> io::Result<()> {
        self.file.write_all(journal)?;
        self.file.sync_all()?;
        self.is_kept = true;
        Ok(())
    }

    /// Removes the lock with its journal.
    pub(super) fn release(mut self) -> io::Result<()> {
        self.is_kept = true;
        remove(&self.path)
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if !self.is_kept {
            let _ = remove(&self.path);
        }
    }
}

/// Locks a file. Returns whether that worked and the file still has this path: its last holder may have removed it.
fn hold(file: &File, path: &Path) -> io::Result<bool> {
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Ok(false),
        Err(TryLockError::Error(error)) => return Err(error),
    }
    match fs::symlink_metadata(path).and_then(|named| Ok(is_same(&named, &file.metadata()?))) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::StaleNetworkFileHandle) => Ok(false),
        is_named => is_named,
    }
}

/// Returns whether the author of a journal could have replaced the target anyway. In a sticky folder, such as `/tmp`,
/// anybody can create files.
fn is_trusted(lock: &File, target: &Target) -> io::Result<bool> {
    let folder = fs::metadata(target.folder())?;
    Ok(folder.mode() & 0o1000 == 0 || [0, folder.uid(), geteuid().as_raw()].contains(&lock.metadata()?.uid()))
}
