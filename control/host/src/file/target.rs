//! Describes the file that `hearsay put` writes on a managed host: its path (`TargetPath`), the existing file
//! (`OldFile`), and the file that the task asks for (`WantedFile`).

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use rustix::fs::{Mode, OFlags};
use sha2::{Digest as _, Sha256};

use crate::account::Owner;
use crate::names;

/// The default mode of a new file.
const DEFAULT_MODE: u32 = 0o644;

/// The longest file name, in bytes, that is reused in the names of its temporary files. A longer name is replaced by a
/// hash, so that those names fit any file system's limit.
const STEM_BYTES_MAX: usize = 80;

/// The path of a file to write. The file need not exist.
#[derive(Debug)]
pub(super) struct TargetPath {
    pub(super) path: PathBuf,
}

/// The existing file at a target, opened for reading.
#[derive(Debug)]
pub(super) struct OldFile {
    pub(super) file: File,
    pub(super) metadata: Metadata,
}

/// The content, mode and owner that a task asks for.
#[derive(Debug)]
pub(super) struct WantedFile<'a> {
    pub(super) content: FileContent<'a>,
    pub(super) mode: Option<u32>,
    /// The permission bits that a new file may have if `mode` is `None`.
    pub(super) allowed_mode: u32,
    pub(super) owner: Owner,
}

/// The content of a file.
#[derive(Debug, Clone, Copy)]
pub(super) enum FileContent<'a> {
    Text(&'a str),
    /// The SHA-256 of content that is not in memory.
    Hashed([u8; 32]),
}

impl FileContent<'_> {
    pub(super) fn digest(self) -> [u8; 32] {
        match self {
            Self::Text(text) => Sha256::digest(text).into(),
            Self::Hashed(digest) => digest,
        }
    }
}

impl TargetPath {
    /// Resolves a path. If it is a symbolic link, the file behind the link is the target.
    pub(super) fn resolve(path: &str) -> Result<Self> {
        match fs::canonicalize(path) {
            Ok(path) => Ok(Self { path }),
            Err(error) if error.kind() != ErrorKind::NotFound => Err(anyhow!("cannot find {path}: {error}")),
            Err(_) if Path::new(path).is_symlink() => Err(anyhow!(
                "{path} is a symbolic link to nothing: remove it, or name another path"
            )),
            Err(_) => Ok(Self { path: path.into() }),
        }
    }

    pub(super) fn folder(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new("/"))
    }

    /// Syncs the target's folder, so that created, renamed and removed entries are durable.
    pub(super) fn sync_folder(&self) -> io::Result<()> {
        hearsay_base::atomic::sync_folder(self.folder())
    }

    /// Returns the path of the hidden file `.NAME.hearsay-SUFFIX` beside the target.
    pub(super) fn hidden_sibling(&self, suffix: &str) -> PathBuf {
        let name = self.path.file_name().unwrap_or_default();
        let stem = name.to_str().filter(|name| name.len() <= STEM_BYTES_MAX);
        let stem = stem.map_or_else(|| names::digest(name.as_encoded_bytes()), str::to_owned);
        self.path.with_file_name(format!(".{stem}.hearsay-{suffix}"))
    }

    /// Opens the old file, if there is one.
    pub(super) fn open_old(&self) -> Result<Option<OldFile>> {
        let path = self.path.display();
        let opened = fs::metadata(&self.path).and_then(|found| {
            // The type is checked first, because merely opening a device may have side effects.
            if found.is_file() {
                OldFile::open(&self.path)
            } else {
                Ok(None)
            }
        });

        match opened {
            Ok(Some(old)) => Ok(Some(old)),
            Ok(None) => Err(anyhow!("{path} is no regular file: name another path")),
            Err(error) if error.kind() != ErrorKind::NotFound => Err(anyhow!(
                "cannot read {path}: {error}. Let the agent read it, or move it away"
            )),
            Err(_) if self.folder().exists() => Ok(None),
            Err(_) => Err(anyhow!(
                "there is no folder {}: create it first, or add --parents",
                self.folder().display()
            )),
        }
    }

    /// Returns whether the target's path still leads to the file that was opened as `old`.
    pub(super) fn still_leads_to(&self, old: &OldFile) -> bool {
        fs::symlink_metadata(&self.path).is_ok_and(|now| is_same_inode(&now, &old.metadata))
    }
}

impl OldFile {
    /// Opens a regular file. Returns `None` for any other type of file.
    pub(super) fn open(path: &Path) -> io::Result<Option<Self>> {
        let file = open_no_follow(path, OFlags::RDONLY)?;
        let metadata = file.metadata()?;
        Ok(metadata.is_file().then_some(Self { file, metadata }))
    }

    pub(super) fn mode(&self) -> u32 {
        self.metadata.mode() & 0o7777
    }

    pub(super) fn owner(&self) -> (u32, u32) {
        (self.metadata.uid(), self.metadata.gid())
    }

    /// Returns whether the file has further hard links.
    pub(super) fn has_hard_links(&self) -> bool {
        self.metadata.nlink() > 1
    }

    /// Returns the file's content, which must fit into memory.
    pub(super) fn read(&self) -> io::Result<Vec<u8>> {
        let mut content = vec![0; usize::try_from(self.metadata.len()).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut content, 0)?;
        Ok(content)
    }

    /// Returns whether the file already has the wanted content, mode and owner.
    pub(super) fn matches(&self, wanted: &WantedFile<'_>) -> bool {
        (self.mode(), self.owner()) == (wanted.mode_after(Some(self)), wanted.owner_after(self))
            && self.has_content(wanted.content)
    }

    /// Returns whether the file has this content. A read error counts as a difference.
    pub(super) fn has_content(&self, content: FileContent<'_>) -> bool {
        match content {
            FileContent::Text(text) => {
                self.metadata.len() == text.len() as u64 && self.read().is_ok_and(|actual| actual == text.as_bytes())
            }
            FileContent::Hashed(digest) => self.digest().is_ok_and(|actual| actual == digest),
        }
    }

    /// Returns the SHA-256 of the file's content.
    pub(super) fn digest(&self) -> io::Result<[u8; 32]> {
        let mut hash = Sha256::new();
        let mut buffer = vec![0; 64 << 10];
        let mut offset = 0;
        while let length @ 1.. = self.file.read_at(&mut buffer, offset)? {
            hash.update(&buffer[..length]);
            offset += length as u64;
        }
        Ok(hash.finalize().into())
    }
}

impl WantedFile<'_> {
    /// Returns the mode that the file gets: the requested mode, or else the old file's, or else the default. The old
    /// set-user-ID or set-group-ID bit is dropped if the user or group changes.
    pub(super) fn mode_after(&self, old: Option<&OldFile>) -> u32 {
        let inherited_mode = |old: &OldFile| {
            let (uid, gid) = old.owner();
            let (new_uid, new_gid) = self.owner_after(old);
            let lost_setuid = if uid == new_uid { 0 } else { 0o4000 };
            let lost_setgid = if gid == new_gid { 0 } else { 0o2000 };
            old.mode() & !(lost_setuid | lost_setgid)
        };
        self.mode
            .or(old.map(inherited_mode))
            .unwrap_or(DEFAULT_MODE & self.allowed_mode)
    }

    /// Returns the user and the group that an existing file gets.
    pub(super) fn owner_after(&self, old: &OldFile) -> (u32, u32) {
        let (uid, gid) = old.owner();
        (self.owner.uid.unwrap_or(uid), self.owner.gid.unwrap_or(gid))
    }
}

/// Opens a file without following a symbolic link, and without blocking on a named pipe.
pub(super) fn open_no_follow(path: &Path, access: OFlags) -> io::Result<File> {
    let flags = access | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    Ok(rustix::fs::open(path, flags, Mode::empty())?.into())
}

/// Returns whether both values describe the same inode.
pub(super) fn is_same_inode(one: &Metadata, other: &Metadata) -> bool {
    (one.dev(), one.ino()) == (other.dev(), other.ino())
}

/// Removes a file, if it is there.
pub(super) fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
