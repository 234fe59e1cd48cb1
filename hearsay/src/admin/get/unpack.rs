//! Unpacks the tar archive that a host has sent for `hearsay get` into that host's local folder. The host may be
//! hostile.
//!
//! Each part of a path is opened within its parent folder without following links. Nothing is therefore written outside
//! the folder, whatever links this archive or an earlier one has created.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _};
use std::os::fd::OwnedFd;
use std::path::{Component, Path, PathBuf};

use hearsay_control::model::step::patterns::{Selection, is_link_inside};
use hearsay_control::model::step::transfer::ENTRIES_MAX;
use rustix::fs::{Mode, OFlags, openat, symlinkat, syncfs};
use tar::{Archive, Entry, EntryType};

use super::save::{TemporaryName, open_subfolder};

/// The largest length of a path or of a link's target, in bytes.
const PATH_BYTES_MAX: u64 = 4096;

/// The number and the total size of the files in an archive.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ArchiveTotals {
    /// The number of files and links. Folders are not counted.
    pub(super) files: u64,
    pub(super) bytes: u64,
}

/// Merges an archive into a folder. Nothing is written unless all entries are acceptable.
pub(super) fn unpack(
    file: &File,
    top: &OwnedFd,
    selection: &Selection<'_>,
    outside_links: bool,
) -> io::Result<ArchiveTotals> {
    check_headers(file)?;

    let mut totals = ArchiveTotals::default();
    for entry in open_archive(file)?.entries_with_seek()? {
        let entry = entry?;
        let path = entry.path()?;
        check_entry(&entry, &path, selection, outside_links).map_err(|error| error_with_path(&path, &error))?;
        totals.files += u64::from(!entry.header().entry_type().is_dir());
        totals.bytes = totals.bytes.saturating_add(entry.size());
    }

    for entry in open_archive(file)?.entries_with_seek()? {
        let mut entry = entry?;
        let path: PathBuf = entry.path()?.into_owned();
        write_entry(&mut entry, &path, top).map_err(|error| error_with_path(&path, &error))?;
    }

    syncfs(top)?;
    Ok(totals)
}

/// Opens the archive from its beginning, for another pass over its entries.
fn open_archive(mut file: &File) -> io::Result<Archive<BufReader<&File>>> {
    file.rewind()?;
    Ok(Archive::new(BufReader::new(file)))
}

/// Puts the path of an entry before an error's message.
fn error_with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("{}: {error}", path.display()))
}

/// Checks that the archive has only the kinds of entries that an agent writes, and not too many. It reads the raw
/// headers, because the tar reader would load a long name into memory whatever its length.
fn check_headers(file: &File) -> io::Result<()> {
    let mut count = 0;
    for entry in open_archive(file)?.entries_with_seek()?.raw(true) {
        let entry = entry?;
        match entry.header().entry_type() {
            EntryType::Regular | EntryType::Directory | EntryType::Symlink if count < ENTRIES_MAX => count += 1,
            EntryType::GNULongName | EntryType::GNULongLink if entry.size() <= PATH_BYTES_MAX => {}
            _ => {
                return Err(io::Error::other(
                    "the host has sent too many entries, or one that is no file, folder or link",
                ));
            }
        }
    }
    Ok(())
}

/// Refuses an entry that was not asked for, or a link that may lead out of the folder unless `outside_links` is true.
///
/// `selection.levels` has a name or pattern for each of the leading parts of a requested entry's path.
fn check_entry(
    entry: &Entry<'_, impl Read>,
    path: &Path,
    selection: &Selection<'_>,
    outside_links: bool,
) -> io::Result<()> {
    let depth = path.components().count();
    let is_requested = depth >= selection.levels.len()
        && path.components().all(|part| matches!(part, Component::Normal(_)))
        && selection
            .levels
            .iter()
            .zip(path)
            .all(|(level, name)| level.matches(name));
    if !is_requested {
        return Err(io::Error::other("the host has sent this, which was not asked for"));
    }

    let Some(target) = entry.link_name()?.filter(|_| entry.header().entry_type().is_symlink()) else {
        return Ok(());
    };
    // The number of folders between the link and the requested folder, or `None` if the link itself was requested.
    let link_depth = depth.checked_sub(selection.levels.len() + 1);
    if outside_links || link_depth.is_some_and(|link_depth| is_link_inside(&target, link_depth)) {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "it is a link to {}, which may lead out of the folder: allow that with --outside-links, or --exclude it",
        target.display()
    )))
}

/// Creates one entry below `top`. A file or link gets a temporary name first, and then replaces any existing one.
fn write_entry(entry: &mut Entry<'_, impl Read>, path: &Path, top: &OwnedFd) -> io::Result<()> {
    let names: Vec<&OsStr> = path.iter().collect();
    let mode: u32 = entry.header().mode()? & 0o755;
    let Some((name, folders)) = names.split_last() else {
        return Ok(());
    };

    let folder = folders
        .iter()
        .try_fold(top.try_clone()?, |folder, name| open_subfolder(&folder, name, 0o777))?;
    if entry.header().entry_type().is_dir() {
        return open_subfolder(&folder, name, mode | 0o700).map(drop);
    }

    let temporary = TemporaryName::new(folder)?;
    if entry.header().entry_type().is_symlink() {
        let target = entry.link_name()?.unwrap_or_default();
        symlinkat(&*target, &temporary.folder, &temporary.name)?;
    } else {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mode = Mode::from_raw_mode(mode | 0o400);
        let mut file = File::from(openat(&temporary.folder, &temporary.name, flags, mode)?);
        if io::copy(entry, &mut file)? != entry.size() {
            return Err(io::Error::other("the archive ends within this file"));
        }
    }
    temporary.persist_as(name)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use hearsay_control::model::step::transfer::Get;
    use tar::{Builder, Header};

    use super::*;

    /// Unpacks an archive as the answer to a `get` of `/etc/a`, and returns the error. Each entry has a type, a path
    /// and a link target. Also asserts that nothing was written outside `top/a`.
    fn unpack_error(entries: &[(EntryType, &str, &str)], outside_links: bool) -> String {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("top")).unwrap();
        let mut archive = Builder::new(tempfile::tempfile().unwrap());
        for &(kind, path, target) in entries {
            let mut header = Header::new_gnu();
            let path = path.replace("PLACE", root.path().to_str().unwrap());
            // The raw header is filled in, because the `tar` crate would refuse to set such hostile paths.
            header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
            header.as_old_mut().linkname[..target.len()].copy_from_slice(target.as_bytes());
            header.set_entry_type(kind);
            header.set_mode(0o644);
            header.set_size(0);
            header.set_cksum();
            archive.append(&header, io::empty()).unwrap();
        }

        let top = File::open(root.path().join("top")).unwrap().into();
        let get = Get::new("/etc/a".to_owned());
        let error = unpack(
            &archive.into_inner().unwrap(),
            &top,
            &get.selection().unwrap(),
            outside_links,
        )
        .unwrap_err();

        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
        assert!(
            fs::read_dir(root.path().join("top"))
                .unwrap()
                .all(|entry| entry.unwrap().file_name() == "a")
        );
        error.to_string()
    }

    #[test]
    fn no_archive_writes_outside_of_what_was_asked_for() {
        use EntryType::{Fifo, Link, Regular, Symlink};
        for path in ["../x", "a/../../x", "PLACE/x", "other", "."] {
            assert!(
                unpack_error(&[(Regular, path, "")], true).contains("not asked for"),
                "{path}"
            );
        }
        for (path, target) in [("a/l", ".."), ("a/l", "/etc"), ("a/b/l", "c/../../.."), ("a", "b")] {
            assert!(
                unpack_error(&[(Symlink, path, target)], false).contains("--outside-links"),
                "{target}"
            );
        }
        assert!(
            unpack_error(&[(Symlink, "a/l", "../.."), (Regular, "a/l/x", "")], true).contains("l is a link or a file")
        );
        for kind in [Link, Fifo] {
            assert!(unpack_error(&[(kind, "a/x", "../x")], true).contains("no file, folder or link"));
        }
    }
}
