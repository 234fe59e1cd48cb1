//! Reads and writes JSON files that can be replaced even on a full disk. The agent keeps the records of updates and
//! services in such files, so that a rollback needs no free space for them.
//!
//! Each file is padded with spaces, and has a spare file of the same length. New content overwrites the spare, and then
//! the two files exchange their names.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use hearsay_base::atomic::sync_folder;
use hearsay_base::stored;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The least padding of a new or enlarged file, in bytes. The content can grow by this much without needing more disk
/// space.
const PADDING_BYTES_MIN: usize = 2048;

/// Returns the content, or `None` if the file is missing.
pub(super) fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    let read = || match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound && stored::is_missing(path) => Ok(None),
        bytes => Ok(Some(serde_json::from_slice(&bytes?)?)),
    };
    // A failed read is tried once more, because a writer may have turned the open file into the spare, and begun to
    // overwrite it.
    read().or_else(|_: io::Error| read())
}

/// Creates or replaces a file, atomically and durably.
pub(super) fn write(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let spare = spare_path(path);
    let folder = path.parent().unwrap_or(path);
    let mut content = serde_json::to_vec(value)?;

    let old_length = fs::metadata(path)
        .ok()
        .and_then(|file| usize::try_from(file.len()).ok());
    let padded_length = match old_length {
        Some(length) if length >= content.len() => length,
        _ => (content.len() + PADDING_BYTES_MIN).next_multiple_of(4096),
    };
    content.resize(padded_length, b' ');

    // The last writer may have died before its exchange of names was durable. After a crash, the spare that is
    // overwritten next could then be the real file again.
    sync_folder(folder)?;
    overwrite(&spare, &content)?;

    if renameat_with(CWD, &spare, CWD, path, RenameFlags::EXCHANGE).is_err() {
        // The file is new, or its file system cannot exchange names. The spare becomes the file, and a new spare is
        // created. Only for a new file is it an error if the spare cannot be written.
        let is_new = stored::is_missing(path);
        fs::rename(&spare, path)?;
        let written = overwrite(&spare, &content);
        if is_new {
            written?;
        }
    }

    sync_folder(folder)
}

/// Deletes a file and its spare.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    let _ = fs::remove_file(spare_path(path));
    fs::remove_file(path)
}

/// Returns the path of a file's spare.
fn spare_path(path: &Path) -> PathBuf {
    // An update's record (`ID.json`) and its list of neighbouring systemd units (`ID.units`) differ only in their
    // extensions, so only `.json` is replaced. Otherwise both would have the same spare.
    if path.extension() == Some("json".as_ref()) {
        path.with_extension("spare")
    } else {
        path.with_added_extension("spare")
    }
}

/// Writes a file in place and syncs it. The file is not truncated first, so that it keeps its disk blocks.
fn overwrite(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)?;
    file.write_all(content)?;
    file.set_len(content.len() as u64)?;
    file.sync_all()
}
