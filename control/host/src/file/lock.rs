//! Lets only one task at a time replace a file (the *target*). The lock is the file `.NAME.hearsay-lock` beside the
//! target, on which the holder has a `flock`.
//!
//! The lock file exists only while it is held, or after its holder has died, in which case it is *abandoned*. It
//! contains the holder's *journal*, with which the next task can undo the change, even on another host.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use hearsay_base::stored;
use rustix::fs::OFlags;
use rustix::process::geteuid;

use super::target::{TargetPath, is_same_inode, open_no_follow, remove_if_exists};

/// The most bytes of a journal that are read.
const JOURNAL_BYTES_MAX: u64 = 4096;

/// A lock that this process holds. Dropping it releases the lock, but a journal that was written stays for the next
/// holder.
#[derive(Debug)]
pub(super) struct TargetLock {
    path: PathBuf,
    file: File,
    /// True if dropping must not remove the lock file, because it has a journal or has been removed already.
    skips_removal: bool,
}

impl TargetLock {
    pub(super) fn path(target: &TargetPath) -> PathBuf {
        target.hidden_sibling("lock")
    }

    /// Returns whether there is no lock file, so that no change is under way or abandoned.
    pub(super) fn is_absent(target: &TargetPath) -> bool {
        stored::is_missing(&Self::path(target))
    }

    /// Takes the lock. Returns `None` if it is held or abandoned.
    pub(super) fn try_take(target: &TargetPath) -> io::Result<Option<Self>> {
        let path = Self::path(target);
        let file = match File::options().write(true).create_new(true).mode(0o600).open(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(None),
            file => file?,
        };

        // Until the `flock` is taken, another process may mistake the new file for an abandoned lock, and remove it.
        match try_flock(&file, &path) {
            Ok(is_held) => Ok(is_held.then(|| Self { path, file, skips_removal: false })),
            Err(error) => {
                let _ = remove_if_exists(&path);
                Err(error)
            }
        }
    }

    /// Passes the journal of an abandoned lock to `undo`, removes the lock, and returns the result of `undo`. Returns
    /// `None` if the lock is missing or still held.
    pub(super) fn clear_abandoned<T>(
        target: &TargetPath,
        undo: impl FnOnce(&[u8]) -> io::Result<T>,
    ) -> io::Result<Option<T>> {
        let path = Self::path(target);
        let clear = || {
            // NFS grants an exclusive lock only on a file that is open for writing.
            let file = match open_no_follow(&path, OFlags::RDWR) {
                // A lock file that cannot be opened counts as held, because it may belong to the agent of another user.
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
                    return Ok(None);
                }
                file => file?,
            };
            if !try_flock(&file, &path)? {
                return Ok(None);
            }

            let mut journal = Vec::new();
            (&file).take(JOURNAL_BYTES_MAX).read_to_end(&mut journal)?;
            if !journal.is_empty() && !is_trusted(&file, target)? {
                return Err(io::Error::other("it belongs to another user"));
            }

            let undone = undo(&journal)?;
            remove_if_exists(&path)?;
            target.sync_folder()?;
            Ok(Some(undone))
        };

        clear().map_err(|error: io::Error| {
            let path = path.display();
            io::Error::other(format!(
                "cannot clear the lock {path}: {error}. Check the file, and remove the lock"
            ))
        })
    }

    /// Writes the journal and syncs it to the disk. It must be called at most once.
    pub(super) fn write_journal(&mut self, journal: &[u8]) -> io::Result<()> {
        self.file.write_all(journal)?;
        self.file.sync_all()?;
        self.skips_removal = true;
        Ok(())
    }

    /// Removes the lock with its journal.
    pub(super) fn release(mut self) -> io::Result<()> {
        self.skips_removal = true;
        remove_if_exists(&self.path)
    }
}

impl Drop for TargetLock {
    fn drop(&mut self) {
        if !self.skips_removal {
            let _ = remove_if_exists(&self.path);
        }
    }
}

/// Tries to take the `flock` of a file. Returns true only if that worked and `path` still names the file, since the
/// previous holder may have removed it.
fn try_flock(file: &File, path: &Path) -> io::Result<bool> {
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Ok(false),
        Err(TryLockError::Error(error)) => return Err(error),
    }

    match fs::symlink_metadata(path).and_then(|named| Ok(is_same_inode(&named, &file.metadata()?))) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::StaleNetworkFileHandle) => Ok(false),
        is_named => is_named,
    }
}

/// Returns whether a journal may be acted on, because its author could have replaced the target anyway. That is not a
/// given in a sticky folder such as `/tmp`, where anybody can create a lock file.
fn is_trusted(lock: &File, target: &TargetPath) -> io::Result<bool> {
    let folder = fs::metadata(target.folder())?;
    let is_sticky = folder.mode() & 0o1000 != 0;
    Ok(!is_sticky || [0, folder.uid(), geteuid().as_raw()].contains(&lock.metadata()?.uid()))
}
