//! JSON files that can be replaced on a full disk.
//!
//! Each is padded with spaces and has a spare of the same length. The new content overwrites the spare, and then the
//! two exchange their names.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use base::atomic::sync_folder;
use base::stored;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Number of bytes by which the first content may grow.
const GROWTH: usize = 2048;

/// Returns the content, or `None` if the file is missing.
pub(super) fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    let read = || match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound && stored::is_missing(path) => Ok(None),
        bytes => Ok(Some(serde_json::from_slice(&bytes?)?)),
    };
    // The open file may have become the spare, and be overwritten.
    read().or_else(|_: io::Error| read())
}

/// Creates or replaces a file, atomically and durably.
pub(super) fn write(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let (spare, folder) = (spare(path), path.parent().unwrap_or(path));
    let mut content = serde_json::to_vec(value)?;
    let length = fs::metadata(path).ok().and_then(|file| usize::try_from(file.len()).ok());
    let length = length.filter(|&length| length >= content.len());
    content.resize(length.unwrap_or((content.len() + GROWTH).next_multiple_of(4096)), b' ');
    // The last writer may have died before its exchange was durable.
    sync_folder(folder)?;
    overwrite(&spare, &content)?;
    if renameat_with(CWD, &spare, CWD, path, RenameFlags::EXCHANGE).is_err() {
        // The file is new, or its file system cannot exchange names.
        let is_new = stored::is_missing(path);
        fs::rename(&spare, path)?;
        overwrite(&spare, &content).or_else(|error| if is_new { Err(error) } else { Ok(()) })?;
    }
    sync_folder(folder)
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    let _ = fs::remove_file(spare(path));
    fs::remove_file(path)
}

fn spare(path: &Path) -> PathBuf {
    // A record and its neighbours differ only in their extensions.
    if path.extension() == Some("json".as_ref()) {
        path.with_extension("spare")
    } else {
        path.with_added_extension("spare")
    }
}

fn overwrite(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path)?;
    file.write_all(content)?;
    file.set_len(content.len() as u64)?;
    file.sync_all()
}
