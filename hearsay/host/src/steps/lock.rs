//! Record locks of POSIX. No child inherits them, and the agent can look at one without taking it.
//!
//! A process loses its lock when it closes any descriptor of the file, so a holder never calls [`is_held`].

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;
use rustix::process::{Flock, FlockType, fcntl_getlk};

use super::cannot;

/// Opens the file of a lock, and creates it if it is missing.
pub(super) fn open(path: &Path) -> Result<File, String> {
    File::options().write(true).create(true).truncate(false).mode(0o600).open(path).map_err(cannot("open", path))
}

/// Takes a lock until the file is dropped. Returns `None` if another process has it.
pub(super) fn take(path: &Path) -> Result<Option<File>, String> {
    let file = open(path)?;
    match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(Some(file)),
        Err(Errno::AGAIN | Errno::ACCESS) => Ok(None),
        Err(error) => Err(cannot("lock", path)(error)),
    }
}

/// Returns whether another process has a lock.
pub(super) fn is_held(path: &Path) -> bool {
    find(path).is_some()
}

/// Returns the number of the other process that has a lock.
pub(super) fn holder(path: &Path) -> Option<i32> {
    Some(find(path)?.pid?.as_raw_pid())
}

fn find(path: &Path) -> Option<Flock> {
    fcntl_getlk(File::open(path).ok()?, &Flock::from(FlockType::WriteLock)).ok()?
}
