//! Locks the data folder of a server, so that only one process uses it, and writes secret files into it.

use std::fs::{self, File, OpenOptions};
use std::io::{Read as _, Seek as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use anyhow::{Context as _, anyhow};
use rustix::fs::{FlockOperation, flock};

use crate::Error;

/// The exclusive lock on a data folder. Dropping it releases the folder.
#[derive(Debug)]
pub struct FolderLock(File);

impl Drop for FolderLock {
    fn drop(&mut self) {
        // Closing the file does not release the lock while a child process, which another thread is just starting,
        // still has a copy of the descriptor.
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

/// Locks the data folder for this process, and creates the folder if it is missing. Fails if another process holds the
/// lock.
pub fn lock_folder(data: &Path) -> Result<FolderLock, Error> {
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(data);
    created.with_context(|| format!("cannot make the folder {}", data.display()))?;

    let path = data.join("lock");
    let unusable = |error: std::io::Error| Error(anyhow!("cannot use {}: {error}", path.display()));
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .map_err(unusable)?;

    if flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
        let mut owner_pid = String::new();
        let _ = file.read_to_string(&mut owner_pid);
        let data = data.display();
        let owner_pid = owner_pid.trim();
        return Err(Error(anyhow!(
            "another server uses {data}, with process number {owner_pid}: stop it, or name another folder with --data"
        )));
    }

    // Store this process's id, which a second server shows in its error message.
    let mut write_pid = || {
        file.set_len(0)?;
        file.rewind()?;
        writeln!(file, "{}", std::process::id())
    };
    write_pid().map_err(unusable)?;
    Ok(FolderLock(file))
}

/// Writes a file that only its owner may read. The write is atomic, so nobody sees a partial file.
pub fn write_secret(path: &Path, text: &str) -> Result<(), Error> {
    let written = hearsay_base::atomic::write(path, text.as_bytes());
    written
        .with_context(|| format!("cannot write {}", path.display()))
        .map_err(Error)
}
