//! Writes the entries of an untrusted archive into a folder, on behalf of the readers of tar and zip. It keeps all
//! entries inside that folder, and enforces the limits on their size and number.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _, symlink};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::anyhow;

use super::REPACK_ADVICE;

/// The most bytes that all files of an archive may have together, including the holes of sparse files.
pub(super) const UNPACKED_BYTES_MAX: u64 = 32 << 30;

/// The most files, folders and links that an archive may have.
pub(super) const ENTRIES_MAX: u64 = 500_000;

/// The unit in which a disk is assumed to allocate space.
pub(super) const DISK_BLOCK_BYTES: u64 = 4096;

/// The size of the buffers for reading and writing, in bytes.
pub(super) const BUFFER_BYTES: usize = 128 << 10;

/// The places to which symbolic links may lead.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum LinkPolicy {
    /// Links must stay inside the archive.
    Inside,
    /// Links must stay inside the archive, and the error tells the user that `--outside-links` would allow others.
    InsideWithHint,
    Anywhere,
}

/// The amounts that are left before each limit is reached.
#[derive(Clone, Copy)]
pub(super) struct UnpackBudget {
    /// The remaining size of files, including their holes.
    pub(super) bytes: u64,
    pub(super) entries: u64,
    /// The remaining disk space, in bytes.
    pub(super) disk: u64,
}

impl UnpackBudget {
    /// Accounts for one entry of `size` bytes, of which `stored` bytes occupy the disk and the others are holes. Fails
    /// if that exceeds a limit.
    fn charge_entry(&mut self, size: u64, stored: u64) -> io::Result<()> {
        let exceeded = |limit: String| io::Error::other(format!("the archive unpacks to more than {limit}"));
        self.entries = self
            .entries
            .checked_sub(1)
            .ok_or_else(|| exceeded(format!("{ENTRIES_MAX} entries: split it")))?;
        self.bytes = self
            .bytes
            .checked_sub(size)
            .ok_or_else(|| exceeded(format!("{} GiB: split it", UNPACKED_BYTES_MAX >> 30)))?;
        let disk = self
            .disk
            .checked_sub(stored.min(size).next_multiple_of(DISK_BLOCK_BYTES));
        self.disk = disk.ok_or_else(|| exceeded("nine tenths of the free disk: make room".to_owned()))?;
        Ok(())
    }
}

/// The description of a regular file.
pub(super) struct FileLayout {
    pub(super) size: u64,
    /// The offset and the length of each part of the file that the archive contains, in order. The gaps are holes.
    pub(super) parts: Vec<(u64, u64)>,
    /// The number of bytes that the archive stores. If it is less than `size`, blocks of zeros become holes.
    pub(super) stored_bytes: u64,
    pub(super) mode: u32,
    /// The modification time, in seconds since 1970.
    pub(super) modified: Option<u64>,
}

/// An entry for which the archive names an owner.
pub(crate) struct OwnedEntry {
    /// The path within the archive.
    pub(crate) name: PathBuf,
    /// The user and the group as `USER:GROUP`. Each is a number if the archive has no name for it.
    pub(crate) owner: String,
    /// The mode in the archive.
    pub(crate) mode: u32,
}

/// The folder into which an archive is being unpacked, with the state of its limits.
pub(super) struct Tree<'a> {
    folder: &'a Path,
    budget: UnpackBudget,
    link_policy: LinkPolicy,
    /// The first link that would lead outside if the archive's top folder were stripped from all paths.
    pub(super) link_to_top: Option<PathBuf>,
    pub(super) owners: Vec<OwnedEntry>,
    buffer: Vec<u8>,
}

impl<'a> Tree<'a> {
    pub(super) fn new(folder: &'a Path, budget: UnpackBudget, links: LinkPolicy) -> Self {
        Self {
            folder,
            budget,
            link_policy: links,
            link_to_top: None,
            owners: Vec::new(),
            buffer: vec![0; BUFFER_BYTES],
        }
    }

    pub(super) fn add_folder(&mut self, name: &Path, mode: u32) -> io::Result<()> {
        let name = relative_path(name)?;
        self.budget.charge_entry(0, 0)?;
        let path = self.create_folders(&name, true)?;

        // An empty name is the destination folder itself, which keeps the mode that the caller gave it.
        if name.as_os_str().is_empty() {
            Ok(())
        } else {
            set_mode(&path, mode & 0o755 | 0o700)
        }
    }

    /// Creates a regular file, and reads its parts from `source`.
    pub(super) fn add_file(&mut self, name: &Path, layout: &FileLayout, source: &mut impl Read) -> io::Result<()> {
        self.budget.charge_entry(layout.size, layout.stored_bytes)?;
        let path = self.prepare_path(name)?;
        let mut file = create_or_replace(&path, || {
            File::options().write(true).create_new(true).mode(0o600).open(&path)
        })?;

        let is_sparse = layout.stored_bytes < layout.size;
        let piece_max = if is_sparse {
            DISK_BLOCK_BYTES
        } else {
            BUFFER_BYTES as u64
        };
        for &(offset, mut length) in &layout.parts {
            if offset > 0 {
                file.seek(SeekFrom::Start(offset))?;
            }
            while length > 0 {
                let piece = &mut self.buffer[..length.min(piece_max) as usize];
                source.read_exact(piece).map_err(|error| match error.kind() {
                    ErrorKind::UnexpectedEof => io::Error::other("the archive ends within this file: pack it again"),
                    _ => io::Error::other(super::decoder_error(&error)),
                })?;

                length -= piece.len() as u64;
                if is_sparse && *piece == [0; DISK_BLOCK_BYTES as usize] {
                    file.seek_relative(DISK_BLOCK_BYTES.cast_signed())?;
                } else {
                    file.write_all(piece)?;
                }
            }
        }

        if is_sparse {
            file.set_len(layout.size)?;
        }

        let time = layout
            .modified
            .and_then(|time| UNIX_EPOCH.checked_add(Duration::from_secs(time)));
        if let Some(time) = time {
            file.set_modified(time)?;
        }
        file.set_permissions(Permissions::from_mode(layout.mode & 0o755 | 0o400))
    }

    /// Creates a symbolic link, if its target is allowed.
    ///
    /// A target counts as inside the archive only if all its `..` are at the start. After a name, which may be another
    /// link, `..` could lead anywhere.
    pub(super) fn add_link(&mut self, name: &Path, target: &Path) -> io::Result<()> {
        self.budget.charge_entry(0, 0)?;
        let path = self.prepare_path(name)?;
        let depth = relative_path(name)?.components().count() - 1;

        let parts = || target.components().filter(|&part| part != Component::CurDir);
        let levels_up = parts().take_while(|&part| part == Component::ParentDir).count();
        let is_inside = levels_up <= depth && parts().skip(levels_up).all(|part| matches!(part, Component::Normal(_)));
        if !is_inside && self.link_policy != LinkPolicy::Anywhere {
            let option = if self.link_policy == LinkPolicy::InsideWithHint {
                "allow that with --outside-links, "
            } else {
                ""
            };
            let remedy = format!("{option}use a relative link with `..` only at its start, or pack with --dereference");
            return Err(io::Error::other(format!(
                "its link to {target:?} may lead out of the archive: {remedy}"
            )));
        }

        if is_inside && levels_up == depth {
            self.link_to_top.get_or_insert_with(|| name.to_owned());
        }
        create_or_replace(&path, || symlink(target, &path))
    }

    pub(super) fn add_hard_link(&mut self, name: &Path, target: &Path) -> io::Result<()> {
        self.budget.charge_entry(0, 0)?;
        let path = self.prepare_path(name)?;
        let target = self.prepare_path(target)?;
        if !fs::symlink_metadata(&target)?.is_file() {
            return Err(io::Error::other("it is a hard link to something other than a file"));
        }

        // tar stores a file that was named twice as a link to itself.
        if target == path {
            Ok(())
        } else {
            create_or_replace(&path, || fs::hard_link(&target, &path))
        }
    }

    /// Notes the owner of an entry, without applying it. The destination folder itself has no owner.
    pub(super) fn note_owner(&mut self, name: &Path, owner: String, mode: u32) -> io::Result<()> {
        let name = relative_path(name)?;
        if !name.as_os_str().is_empty() {
            self.owners.push(OwnedEntry { name, owner, mode });
        }
        Ok(())
    }

    /// Returns the path on disk for an entry, and creates its parent folders.
    fn prepare_path(&mut self, name: &Path) -> io::Result<PathBuf> {
        let name = relative_path(name)?;
        let parent = name.parent().ok_or_else(|| io::Error::other("it has no name"))?;
        self.create_folders(parent, false)?;
        Ok(self.folder.join(name))
    }

    /// Creates the missing folders of a path, and returns the full path. Fails if a component is a link or a file.
    ///
    /// Each new folder counts against the limit on entries. `is_counted` says that the caller has already counted one.
    fn create_folders(&mut self, name: &Path, mut is_counted: bool) -> io::Result<PathBuf> {
        let mut path = self.folder.to_owned();
        for part in name {
            path.push(part);
            match fs::symlink_metadata(&path) {
                Ok(found) if found.is_dir() => {}
                Ok(_) => return Err(io::Error::other(format!("{part:?} in its path is a link or a file"))),
                Err(_) => {
                    if !std::mem::take(&mut is_counted) {
                        self.budget.charge_entry(0, 0)?;
                    }
                    fs::create_dir(&path)?;
                    set_mode(&path, 0o755)?;
                }
            }
        }

        Ok(path)
    }
}

fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Returns the message for an error in one entry, with the entry's name shortened to 200 characters.
pub(super) fn entry_error(name: &[u8], error: &io::Error) -> anyhow::Error {
    anyhow!(
        "cannot unpack {:?}: {error}",
        String::from_utf8_lossy(name).chars().take(200).collect::<String>()
    )
}

/// Returns the error for a special file, which is never unpacked.
pub(super) fn special_file_error() -> io::Error {
    io::Error::other("it is a device, a pipe or another special file: leave it out")
}

/// Calls `create`, and replaces an earlier entry with the same name, unless that entry is a folder.
fn create_or_replace<T>(path: &Path, create: impl Fn() -> io::Result<T>) -> io::Result<T> {
    match create() {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => fs::remove_file(path).and_then(|()| create()),
        created => created,
    }
}

/// Returns an entry's path without `.` components. Fails if the path is absolute or contains `..`.
fn relative_path(path: &Path) -> io::Result<PathBuf> {
    let part = |part| match part {
        Component::Normal(name) => Ok(name),
        _ => Err(io::Error::other(format!(
            "the path leads out of the archive: {REPACK_ADVICE}"
        ))),
    };
    path.components()
        .filter(|&part| part != Component::CurDir)
        .map(part)
        .collect()
}
