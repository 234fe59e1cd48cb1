//! Reads a zip file.

use std::cell::Cell;
use std::ffi::OsStr;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use zip::read::ZipFile;
use zip::result::ZipError;
use zip::{ExtraField, System, ZipArchive};

use super::tree::{Content, ENTRIES_MAX, Tree, failure, special};
use super::{REMEDY, damaged};

/// Most bytes that are read to list the entries. The list is held in memory.
const DIRECTORY_MAX: u64 = 64 << 20;

/// Longest target of a link, in bytes.
const TARGET_MAX: u64 = 4096;

/// The bits of a mode that tell the type, and their values.
const TYPE: u32 = 0o170_000;
const FILE: u32 = 0o100_000;
const LINK: u32 = 0o120_000;

/// A file that fails when the allowance for reading it is used up.
struct Metered<'a, R>(R, &'a Cell<u64>);

impl<R: Read> Read for Metered<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        self.1.set(self.1.get().saturating_sub(length as u64));
        if self.1.get() == 0 { Err(io::Error::other("too long")) } else { Ok(length) }
    }
}

impl<R: Seek> Seek for Metered<'_, R> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.0.seek(position)
    }

    fn stream_position(&mut self) -> io::Result<u64> {
        self.0.stream_position()
    }
}

pub(super) fn extract(source: impl Read + Seek, tree: &mut Tree<'_>) -> Result<(), String> {
    let allowance = Cell::new(DIRECTORY_MAX);
    let archive = ZipArchive::new(Metered(source, &allowance));
    if allowance.replace(u64::MAX) == 0 || archive.as_ref().is_ok_and(|archive| archive.len() as u64 > ENTRIES_MAX) {
        return Err(format!("the archive has more than {ENTRIES_MAX} entries, or 64 MiB of names: split it"));
    }
    let mut archive = archive.map_err(|error| damaged(&error))?;
    for index in 0..archive.len() {
        let mut entry = archive.by_index(index).map_err(|error| match error {
            ZipError::Io(_) | ZipError::InvalidArchive(_) => damaged(&error),
            error => format!("a zip file must be without a password, and stored or deflated ({error}): {REMEDY}"),
        })?;
        create(&mut entry, tree).map_err(|error| failure(entry.name_raw(), &error))?;
    }
    Ok(())
}

fn create(entry: &mut ZipFile<'_, impl Read>, tree: &mut Tree<'_>) -> io::Result<()> {
    let name = match entry.system() {
        System::Unix => PathBuf::from(OsStr::from_bytes(entry.name_raw())),
        // Some programs of Windows write its separator.
        _ => entry.name().map_err(io::Error::other)?.replace('\\', "/").into(),
    };
    let mode = entry.unix_mode().filter(|mode| mode & 0o777 != 0);
    if entry.is_dir() {
        return tree.add_folder(&name, mode.unwrap_or(0o755));
    }
    let (mode, size) = (mode.unwrap_or(0o644), entry.size());
    match mode & TYPE {
        LINK => {
            let mut target = Vec::new();
            entry.take(TARGET_MAX).read_to_end(&mut target)?;
            tree.add_link(&name, Path::new(OsStr::from_bytes(&target)))?;
        }
        0 | FILE => {
            let content = Content { size, parts: vec![(0, size)], stored: size, mode, modified: modified(entry) };
            tree.add_file(&name, &content, entry)?;
        }
        _ => return Err(special()),
    }
    // Reading the end compares the checksum.
    match entry.read(&mut [0]) {
        Ok(0) => Ok(()),
        Ok(_) => Err(io::Error::other(damaged(&"an entry is longer than it says"))),
        Err(error) => Err(io::Error::other(damaged(&error))),
    }
}

/// A time without a zone is taken as UTC.
fn modified(entry: &ZipFile<'_, impl Read>) -> Option<u64> {
    let exact = entry.extra_data_fields().find_map(|field| match field {
        ExtraField::ExtendedTimestamp(times) => times.mod_time(),
        _ => None,
    });
    exact.map(u64::from).or_else(|| {
        let time = humantime::parse_rfc3339_weak(&entry.last_modified()?.to_string()).ok()?;
        Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
    })
}
