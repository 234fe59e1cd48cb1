//! File locks by which the processes that change a host exclude each other. They are POSIX record locks (`fcntl`),
//! because child processes do not inherit those, and the agent can test one without taking it.
//!
//! A process loses its lock when it closes any descriptor of the file, so the holder of a lock must never call
//! [`is_held`] on it.

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use anyhow::{Context, Result};
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;
use rustix::process::{Flock, FlockType, fcntl_getlk};

use super::cannot;

/// Opens a lock file, and creates it if it is missing.
pub(super) fn open(path: &Path) -> Result<File> {
    File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)
        .with_context(cannot("open", path))
}

/// Takes a lock without waiting, and holds it until the returned file is dropped. Returns `None` if another process
/// holds the lock.
pub(super) fn try_take(path: &Path) -> Result<Option<File>> {
    let file = open(path)?;
    match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(Some(file)),
        Err(Errno::AGAIN | Errno::ACCESS) => Ok(None),
        Err(error) => Err(error).with_context(cannot("lock", path)),
    }
}

/// Returns whether another process holds the lock on a file.
pub(super) fn is_held(path: &Path) -> bool {
    conflicting_lock(path).is_some()
}

/// Returns the id of the other process that holds the lock on a file, if there is one.
pub(super) fn holder(path: &Path) -> Option<i32> {
    Some(conflicting_lock(path)?.pid?.as_raw_pid())
}

/// Returns the lock that another process holds on a file. A file that cannot be opened counts as unlocked.
fn conflicting_lock(path: &Path) -> Option<Flock> {
    fcntl_getlk(File::open(path).ok()?, &Flock::from(FlockType::WriteLock)).ok()?
}
