//! Reads a host's configuration into memory: all files, links and folders below `/etc`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, lgetxattr, llistxattr, open};
use serde::{Deserialize, Serialize};

/// The folders that are read. Debian's tools record in the last two which links below `/etc/systemd` they have made. If
/// only the links were restored, the next installation would take them for links that an administrator has removed.
const FOLDERS: [&str; 3] = [
    "/etc",
    "/var/lib/systemd/deb-systemd-helper-enabled",
    "/var/lib/systemd/deb-systemd-user-helper-enabled",
];

/// Paths that are not configuration. A history that etckeeper writes must never be rewound.
const IGNORED_PATHS: [&str; 6] = [
    "/etc/.bzr",
    "/etc/.git",
    "/etc/.hg",
    "/etc/_darcs",
    "/etc/.pwd.lock",
    "/etc/.updated",
];

/// The attributes that the kernel computes from a file's content.
const COMPUTED_ATTRIBUTES: [&[u8]; 2] = [b"security.ima", b"security.evm"];

/// The largest size of an attribute's value, and of a file's list of attribute names. Both are limits of Linux.
const XATTR_BYTES_MAX: usize = 64 << 10;

/// The size of the largest file whose content is read.
const FILE_BYTES_MAX: u64 = 32 << 20;

/// The most bytes of content in one snapshot.
const SNAPSHOT_BYTES_MAX: u64 = 256 << 20;

/// Entries by their absolute path on the host. A folder is ordered before its content.
pub(super) type Snapshot = BTreeMap<PathBuf, Entry>;

/// A file, link or folder. Two entries are equal if they differ only in their times.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) kind: EntryKind,
    pub(super) access: Access,
    /// The modification time, in seconds and nanoseconds since 1970.
    pub(super) modified: (i64, i64),
    /// The time of the last change of any kind, in seconds since 1970. It is not saved.
    #[serde(skip)]
    pub(super) changed_at: i64,
    /// The content of a file, or the target of a link.
    #[serde(skip)]
    pub(super) content: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum EntryKind {
    File,
    Link,
    Folder,
    /// A file that is too large or unreadable. Its size and its modification time stand for its content.
    Uncopied(u64),
}

/// The properties that decide who may use a file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Access {
    pub(super) mode: u32,
    pub(super) uid: u32,
    pub(super) gid: u32,
    /// The names and values of the extended attributes, which include ACLs and SELinux labels.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) attributes: Vec<(Vec<u8>, Vec<u8>)>,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        let is_copied = !matches!(self.kind, EntryKind::Uncopied(_));
        self.kind == other.kind
            && self.access == other.access
            && self.content == other.content
            && (is_copied || self.modified == other.modified)
    }
}

/// Reads the configuration of the system below `root`. Other file systems that are mounted in it are left out, since
/// they may be shared with other hosts, as `/etc/pve` is.
pub(super) fn read(root: &Path) -> Snapshot {
    let mut reader = SnapshotReader {
        root,
        snapshot: Snapshot::new(),
        remaining_bytes: SNAPSHOT_BYTES_MAX,
        buffer: vec![0; XATTR_BYTES_MAX],
    };
    for folder in FOLDERS.map(Path::new) {
        if let Ok(metadata) = fs::metadata(below(root, folder)) {
            reader.read_tree(folder, &metadata);
        }
    }
    reader.snapshot
}

/// Returns the paths at which two snapshots differ.
pub(super) fn differing_paths(one: &Snapshot, other: &Snapshot) -> BTreeSet<PathBuf> {
    let paths = one.keys().chain(other.keys());
    paths
        .filter(|path| one.get(*path) != other.get(*path))
        .cloned()
        .collect()
}

/// Returns the place of a host's absolute path below a folder.
pub(super) fn below(root: &Path, path: &Path) -> PathBuf {
    root.join(path.strip_prefix("/").unwrap_or(path))
}

struct SnapshotReader<'a> {
    root: &'a Path,
    snapshot: Snapshot,
    /// The amount of content that may still be read.
    remaining_bytes: u64,
    /// Room for the names or a value of extended attributes.
    buffer: Vec<u8>,
}

impl SnapshotReader<'_> {
    fn read_tree(&mut self, top: &Path, top_metadata: &Metadata) {
        let mut pending = vec![(top.to_owned(), top_metadata.clone())];
        while let Some((path, metadata)) = pending.pop() {
            let place = below(self.root, &path);
            let is_mounted = metadata.is_dir() && metadata.dev() != top_metadata.dev();
            if is_mounted || IGNORED_PATHS.iter().any(|ignored| path.as_os_str() == *ignored) {
                continue;
            }

            if metadata.is_dir() {
                // An entry that vanishes meanwhile is left out.
                let children = fs::read_dir(&place).into_iter().flatten().flatten();
                pending
                    .extend(children.filter_map(|child| Some((path.join(child.file_name()), child.metadata().ok()?))));
            }
            if let Some(entry) = self.read_entry(&place, &metadata) {
                self.snapshot.insert(path, entry);
            }
        }
    }

    /// Returns `None` for a device, pipe or socket.
    fn read_entry(&mut self, place: &Path, metadata: &Metadata) -> Option<Entry> {
        let (kind, content) = if metadata.is_dir() {
            (EntryKind::Folder, Vec::new())
        } else if metadata.is_symlink() {
            (EntryKind::Link, fs::read_link(place).ok()?.into_os_string().into_vec())
        } else if metadata.is_file() {
            match self.read_content(place, metadata.len()) {
                Ok(content) => (EntryKind::File, content),
                Err(_) => (EntryKind::Uncopied(metadata.len()), Vec::new()),
            }
        } else {
            return None;
        };

        Some(Entry {
            kind,
            access: Access {
                mode: metadata.mode() & 0o7777,
                uid: metadata.uid(),
                gid: metadata.gid(),
                attributes: self.read_attributes(place),
            },
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            changed_at: metadata.ctime(),
            content,
        })
    }

    fn read_content(&mut self, place: &Path, size: u64) -> io::Result<Vec<u8>> {
        if size > FILE_BYTES_MAX.min(self.remaining_bytes) {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.remaining_bytes -= size;

        // The owner of the folder may have replaced the file with a link or a pipe since it was listed.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(open(place, flags, Mode::empty())?);
        let mut content = Vec::with_capacity(size as usize);
        file.take(FILE_BYTES_MAX).read_to_end(&mut content)?;
        Ok(content)
    }

    fn read_attributes(&mut self, place: &Path) -> Vec<(Vec<u8>, Vec<u8>)> {
        let length = llistxattr(place, &mut self.buffer[..]).unwrap_or(0);
        let list = self.buffer[..length].to_vec();
        let names = list.split(|&byte| byte == 0);

        let mut attributes = Vec::new();
        for name in names.filter(|name| !name.is_empty() && !COMPUTED_ATTRIBUTES.contains(name)) {
            if let Ok(length) = lgetxattr(place, name, &mut self.buffer[..]) {
                attributes.push((name.to_vec(), self.buffer[..length].to_vec()));
            }
        }
        attributes.sort();
        attributes
    }
}
