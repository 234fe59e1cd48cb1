//! Unpacks a tar archive that anybody may have made.
//!
//! No entry is written through a link, and no link leads out of the folder. Owners, set-ID bits and the write
//! permission of others are not restored.

use std::cell::Cell;
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _, symlink};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use flate2::bufread::MultiGzDecoder;
use rustix::fs::{statvfs, syncfs};
use rustix::io::retry_on_intr;
use tar::{Archive, Entry, EntryType};

/// Most bytes of all files. The holes of sparse files count.
const BYTES_MAX: u64 = 32 << 30;

/// Most files, folders and links.
const ENTRIES_MAX: u64 = 500_000;

/// Most bytes between the contents of two entries. They are held in memory.
const HEADERS_MAX: u64 = 1 << 20;

/// The unit in which a disk is assumed to give out space.
const BLOCK: u64 = 4096;

const BUFFER: usize = 128 << 10;

/// The first bytes of formats that are mistaken for a supported one.
const OTHER_FORMATS: [(&[u8], &str); 7] = [
    (b"PK\x03\x04", "a zip file"),
    (b"\xfd7zXZ\0", "compressed with xz"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd"),
    (b"BZh9", "compressed with bzip2"),
    (b"7z\xbc\xaf", "a 7z file"),
    (b"!<arch>\n", "a Debian package"),
    (b"\xed\xab\xee\xdb", "an RPM package"),
];

const REMEDY: &str = "pack it with `tar -czf FILE -C FOLDER .`";

/// Unpacks a plain or gzipped tar file into an empty folder, durably. After an error the caller deletes the folder.
pub(super) fn unpack(archive: &Path, folder: &Path) -> Result<(), String> {
    let disk = retry_on_intr(|| statvfs(folder));
    let disk = disk.map_err(|error| format!("cannot examine {}: {error}", folder.display()))?;
    let file = File::open(archive).map_err(|error| format!("cannot read {}: {error}", archive.display()))?;
    // Other programs need some of the disk as well.
    let room = Room { bytes: BYTES_MAX, entries: ENTRIES_MAX, disk: disk.f_bavail * disk.f_frsize / 10 * 9 };
    extract(file, folder, room)?;
    let synced = File::open(folder).and_then(|folder| Ok(retry_on_intr(|| syncfs(&folder))?));
    synced.map_err(|error| format!("cannot write {}: {error}", folder.display()))
}

/// The rest of each limit.
#[derive(Clone, Copy)]
struct Room {
    bytes: u64,
    entries: u64,
    disk: u64,
}

impl Room {
    fn take(&mut self, size: u64) -> Result<(), String> {
        let beyond = |limit: String| format!("the archive unpacks to more than {limit}");
        self.entries = self.entries.checked_sub(1).ok_or_else(|| beyond(format!("{ENTRIES_MAX} entries: split it")))?;
        self.bytes =
            self.bytes.checked_sub(size).ok_or_else(|| beyond(format!("{} GiB: split it", BYTES_MAX >> 30)))?;
        let disk = self.disk.checked_sub(size.next_multiple_of(BLOCK));
        self.disk = disk.ok_or_else(|| beyond("nine tenths of the free disk: make room".to_owned()))?;
        Ok(())
    }
}

/// A reader that fails when its allowance is used up.
struct Metered<'a> {
    reader: Box<dyn Read + 'a>,
    allowance: &'a Cell<u64>,
    has_ended: bool,
}

impl Read for Metered<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.reader.read(buffer)?;
        self.has_ended |= length == 0 && !buffer.is_empty();
        let rest = self.allowance.get().checked_sub(length as u64);
        self.allowance.set(rest.ok_or_else(|| io::Error::other("the header of an entry has more than 1 MiB"))?);
        Ok(length)
    }
}

fn extract(source: impl Read, folder: &Path, mut room: Room) -> Result<(), String> {
    let allowance = Cell::new(HEADERS_MAX);
    let mut archive = Archive::new(Metered { reader: decompress(source)?, allowance: &allowance, has_ended: false });
    let mut is_first = true;
    for entry in archive.entries().map_err(|error| damaged(&error))? {
        let no_tar = || format!("the file is not a tar archive: {REMEDY}");
        let mut entry = entry.map_err(|error| if is_first { no_tar() } else { damaged(&error) })?;
        is_first = false;
        room.take(entry.size())?;
        allowance.set(entry.size());
        let name = String::from_utf8_lossy(&entry.path_bytes()).chars().take(200).collect::<String>();
        create(&mut entry, folder).map_err(|error| format!("cannot unpack {name:?}: {error}"))?;
        allowance.set(HEADERS_MAX);
    }
    let mut rest = archive.into_inner();
    if rest.has_ended {
        return Err(damaged(&io::Error::other("it lacks the blocks that end a tar file")));
    }
    // The checksum of gzip follows the last entry. Some programs add padding after it, which is no damage.
    match io::copy(&mut rest, &mut io::sink()) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof || error.to_string().contains("checksum") => {
            Err(damaged(&error))
        }
        _ => Ok(()),
    }
}

fn damaged(error: &io::Error) -> String {
    format!("the archive is damaged or incomplete ({error}): pack it again")
}

fn decompress<'a>(source: impl Read + 'a) -> Result<Box<dyn Read + 'a>, String> {
    let mut source = BufReader::with_capacity(BUFFER, source);
    let start = source.fill_buf().map_err(|error| format!("cannot read the archive: {error}"))?;
    let is_tar = start.get(257..262) == Some(b"ustar");
    // The fourth byte of bzip2 is its level.
    let has = |magic: &[u8]| start.starts_with(magic.strip_suffix(b"9").unwrap_or(magic));
    match OTHER_FORMATS.iter().find(|(magic, _)| !is_tar && has(magic)) {
        Some((_, format)) => Err(format!("the archive is {format}, and must be a plain or gzipped tar: {REMEDY}")),
        None if start.is_empty() => Err(format!("the archive is an empty file: {REMEDY}")),
        None if start.starts_with(b"\x1f\x8b") => {
            Ok(Box::new(BufReader::with_capacity(BUFFER, MultiGzDecoder::new(source))))
        }
        None => Ok(Box::new(source)),
    }
}

fn create(entry: &mut Entry<'_, impl Read>, folder: &Path) -> io::Result<()> {
    let kind = entry.header().entry_type();
    if kind.is_pax_global_extensions() {
        return Ok(());
    }
    let is_sparse = |key: &[u8]| key.starts_with(b"GNU.sparse.");
    if entry.pax_extensions()?.into_iter().flatten().flatten().any(|field| is_sparse(field.key_bytes())) {
        return Err(io::Error::other("it is a sparse file in the pax format: pack it without --sparse"));
    }
    let name = relative(&entry.path()?)?;
    let mode = entry.header().mode()? & 0o755;
    if kind.is_dir() || kind.is_file() && entry.path_bytes().ends_with(b"/") {
        // The folder itself keeps the caller's mode.
        let is_top = name.as_os_str().is_empty();
        let path = enter(folder, &name)?;
        return if is_top { Ok(()) } else { fs::set_permissions(path, Permissions::from_mode(mode | 0o700)) };
    }
    let parent = name.parent().ok_or_else(|| io::Error::other("it has no name"))?;
    enter(folder, parent)?;
    let path = folder.join(&name);
    let target = entry.link_name()?.unwrap_or_default().into_owned();
    match kind {
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => write(entry, &path, mode),
        EntryType::Symlink => {
            check_link(parent, &target)?;
            replacing(&path, || symlink(&target, &path))
        }
        EntryType::Link => {
            let target = relative(&target)?;
            enter(folder, target.parent().unwrap_or(&target))?;
            if !fs::symlink_metadata(folder.join(&target))?.is_file() {
                return Err(io::Error::other("it is a hard link to something other than a file"));
            }
            // tar stores a file that was named twice as a link to itself.
            if target == name { Ok(()) } else { replacing(&path, || fs::hard_link(folder.join(&target), &path)) }
        }
        _ => Err(io::Error::other("it is a device, a pipe or another special file: leave it out")),
    }
}

fn write(entry: &mut Entry<'_, impl Read>, path: &Path, mode: u32) -> io::Result<()> {
    let mut file = replacing(path, || File::options().write(true).create_new(true).mode(0o600).open(path))?;
    let size = entry.size();
    let buffer = usize::try_from(size).map_or(BUFFER, |size| size.clamp(1, BUFFER));
    let time = entry.header().mtime().ok().and_then(|time| UNIX_EPOCH.checked_add(Duration::from_secs(time)));
    if io::copy(&mut BufReader::with_capacity(buffer, entry), &mut file)? != size {
        return Err(io::Error::other("the archive ends within this file: pack it again"));
    }
    time.map_or(Ok(()), |time| file.set_modified(time))?;
    file.set_permissions(Permissions::from_mode(mode | 0o400))
}

/// Creates an entry in place of an earlier one with the same name, unless that is a folder.
fn replacing<T>(path: &Path, create: impl Fn() -> io::Result<T>) -> io::Result<T> {
    match create() {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => fs::remove_file(path).and_then(|()| create()),
        created => created,
    }
}

fn relative(path: &Path) -> io::Result<PathBuf> {
    let part = |part| match part {
        Component::Normal(name) => Ok(name),
        _ => Err(io::Error::other(format!("the path leads out of the archive: {REMEDY}"))),
    };
    path.components().filter(|&part| part != Component::CurDir).map(part).collect()
}

/// Creates the missing folders of a path, and fails if one is a link.
fn enter(folder: &Path, name: &Path) -> io::Result<PathBuf> {
    let mut path = folder.to_owned();
    for part in name {
        path.push(part);
        match fs::symlink_metadata(&path) {
            Ok(found) if found.is_dir() => {}
            Ok(_) => return Err(io::Error::other(format!("{part:?} in its path is a link or a file"))),
            Err(_) => {
                fs::create_dir(&path)?;
                fs::set_permissions(&path, Permissions::from_mode(0o755))?;
            }
        }
    }
    Ok(path)
}

/// Accepts `..` only at the start of a target: after a name, which may be another link, it could lead anywhere.
fn check_link(parent: &Path, target: &Path) -> io::Result<()> {
    let parts = || target.components().filter(|&part| part != Component::CurDir);
    let up = parts().take_while(|&part| part == Component::ParentDir).count();
    if up <= parent.components().count() && parts().skip(up).all(|part| matches!(part, Component::Normal(_))) {
        return Ok(());
    }
    let remedy = "use a relative link with `..` only at its start, or pack with --dereference";
    Err(io::Error::other(format!("its link to {target:?} may lead out of the archive: {remedy}")))
}

#[cfg(test)]
mod tests;
