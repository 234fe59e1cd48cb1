//! Reads the entries of a zip file, and passes them to the `Tree` that writes them to disk.

use std::cell::Cell;
use std::ffi::OsStr;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::{Result, anyhow, bail};
use zip::read::ZipFile;
use zip::result::ZipError;
use zip::{ExtraField, System, ZipArchive};

use super::tree::{ENTRIES_MAX, FileLayout, Tree, entry_error, special_file_error};
use super::{REPACK_ADVICE, decoder_error};

/// The most bytes that are read to list the entries, because the list is held in memory.
const DIRECTORY_BYTES_MAX: u64 = 64 << 20;

/// The most bytes that are read as the target of a symbolic link.
const LINK_TARGET_BYTES_MAX: u64 = 4096;

/// The mask for the file type in a Unix mode. `TYPE_REGULAR` and `TYPE_SYMLINK` are two of its values.
const FILE_TYPE_MASK: u32 = 0o170_000;
const TYPE_REGULAR: u32 = 0o100_000;
const TYPE_SYMLINK: u32 = 0o120_000;

/// A reader that fails when its allowance is used up.
struct LimitedReader<'a, R> {
    reader: R,
    /// The number of bytes that may still be read.
    allowance: &'a Cell<u64>,
}

impl<R: Read> Read for LimitedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.reader.read(buffer)?;
        self.allowance.set(self.allowance.get().saturating_sub(length as u64));
        if self.allowance.get() == 0 {
            Err(io::Error::other("too long"))
        } else {
            Ok(length)
        }
    }
}

impl<R: Seek> Seek for LimitedReader<'_, R> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.reader.seek(position)
    }

    fn stream_position(&mut self) -> io::Result<u64> {
        self.reader.stream_position()
    }
}

/// Extracts all entries of a zip file into `tree`.
pub(super) fn extract(source: impl Read + Seek, tree: &mut Tree<'_>) -> Result<()> {
    let allowance = Cell::new(DIRECTORY_BYTES_MAX);
    let archive = ZipArchive::new(LimitedReader { reader: source, allowance: &allowance });
    // The allowance applies only to the list of entries, so it is lifted here.
    let is_list_too_long = allowance.replace(u64::MAX) == 0;
    if is_list_too_long || archive.as_ref().is_ok_and(|archive| archive.len() as u64 > ENTRIES_MAX) {
        bail!("the archive has more than {ENTRIES_MAX} entries, or 64 MiB of names: split it");
    }
    let mut archive = archive.map_err(|error| decoder_error(&error))?;

    for index in 0..archive.len() {
        let mut entry = archive.by_index(index).map_err(|error| match error {
            ZipError::Io(_) | ZipError::InvalidArchive(_) => decoder_error(&error),
            error => {
                anyhow!("a zip file must be without a password, and stored or deflated ({error}): {REPACK_ADVICE}")
            }
        })?;
        extract_entry(&mut entry, tree).map_err(|error| entry_error(entry.name_raw(), &error))?;
    }

    Ok(())
}

/// Creates the file, folder or link that an entry describes.
fn extract_entry(entry: &mut ZipFile<'_, impl Read>, tree: &mut Tree<'_>) -> io::Result<()> {
    let name = match entry.system() {
        System::Unix => PathBuf::from(OsStr::from_bytes(entry.name_raw())),
        // Some Windows programs write backslashes as separators.
        _ => entry.name().map_err(io::Error::other)?.replace('\\', "/").into(),
    };

    let mode = entry.unix_mode().filter(|mode| mode & 0o777 != 0);
    if entry.is_dir() {
        return tree.add_folder(&name, mode.unwrap_or(0o755));
    }

    let mode = mode.unwrap_or(0o644);
    let size = entry.size();
    match mode & FILE_TYPE_MASK {
        TYPE_SYMLINK => {
            let mut target = Vec::new();
            entry.take(LINK_TARGET_BYTES_MAX).read_to_end(&mut target)?;
            tree.add_link(&name, Path::new(OsStr::from_bytes(&target)))?;
        }
        // A mode without a file type stands for a regular file.
        0 | TYPE_REGULAR => {
            // The archive has the whole file as one part, given as offset and length, so there are no holes.
            let content = FileLayout {
                size,
                parts: vec![(0, size)],
                stored_bytes: size,
                mode,
                modified: modification_time(entry),
            };
            tree.add_file(&name, &content, entry)?;
        }
        _ => return Err(special_file_error()),
    }

    // The `zip` crate verifies the checksum when a read reaches the end of the entry.
    match entry.read(&mut [0]) {
        Ok(0) => Ok(()),
        Ok(_) => Err(io::Error::other(decoder_error(&"an entry is longer than it says"))),
        Err(error) => Err(io::Error::other(decoder_error(&error))),
    }
}

/// Returns an entry's modification time in seconds since 1970. Without an extended timestamp, the time has no zone and
/// is taken as UTC.
fn modification_time(entry: &ZipFile<'_, impl Read>) -> Option<u64> {
    let exact = entry.extra_data_fields().find_map(|field| match field {
        ExtraField::ExtendedTimestamp(times) => times.mod_time(),
        _ => None,
    });
    exact.map(u64::from).or_else(|| {
        let time = humantime::parse_rfc3339_weak(&entry.last_modified()?.to_string()).ok()?;
        Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
    })
}
