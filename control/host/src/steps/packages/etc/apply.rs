//! Gives files, links and folders below `/etc` a saved state. Files and links are replaced atomically, and nothing is
//! written through a link, because some of the folders belong to the users of daemons.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind, Write as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown, lchown, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{
    Mode, OFlags, Timespec, Timestamps, XattrFlags, fremovexattr, fsetxattr, futimens, lsetxattr, openat,
};

use super::snapshot::{Access, Entry, EntryKind, Snapshot, below};

/// The name of a file or link while it is written. Daemons skip hidden files in their folders of configuration.
const DRAFT_NAME: &str = ".hearsay-new";

const FOLDER_FLAGS: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// Changes each path from its `present` state to the wanted one, where `None` deletes it. Returns the error of each
/// path for which that failed.
pub(super) fn apply(
    root: &Path,
    present: &Snapshot,
    wanted: &BTreeMap<&Path, Option<&Entry>>,
) -> BTreeMap<PathBuf, io::Error> {
    let is_folder = |entry: &Entry| entry.kind == EntryKind::Folder;
    let mut errors = BTreeMap::new();

    // The content of a folder is deleted before the folder, and created after it.
    for (&path, entry) in wanted.iter().rev() {
        let Some(found) = present.get(path) else { continue };
        if entry.is_none_or(|entry| is_folder(entry) != is_folder(found)) {
            let deleted = Parent::open(root, path).and_then(|parent| parent.delete(path, is_folder(found)));
            errors.extend(deleted.err().map(|error| (path.to_owned(), error)));
        }
    }

    for (&path, entry) in wanted {
        if let Some(entry) = entry.filter(|_| !errors.contains_key(path)) {
            let created = Parent::open(root, path).and_then(|parent| parent.create(path, entry));
            errors.extend(created.err().map(|error| (path.to_owned(), error)));
        }
    }
    errors
}

/// Saves the content of a file below `folder`, for people who look for it. Other entries are left out.
pub(super) fn save_copy(folder: &Path, path: &Path, entry: &Entry) -> io::Result<()> {
    if entry.kind != EntryKind::File {
        return Ok(());
    }

    let copy = below(folder, path);
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(copy.parent().unwrap_or(folder))?;
    let mut options = File::options();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(copy)?;
    file.write_all(&entry.content)
}

/// The open folder that contains a path.
struct Parent(OwnedFd);

impl Parent {
    fn open(root: &Path, path: &Path) -> io::Result<Self> {
        let mut folder = rustix::fs::open(root, FOLDER_FLAGS, Mode::empty())?;
        // The first of the names is `/`.
        for (depth, name) in path.parent().unwrap_or(path).iter().enumerate().skip(1) {
            // `/etc` itself may be a link.
            let no_links = if depth == 1 { OFlags::empty() } else { OFlags::NOFOLLOW };
            folder = openat(&folder, name, FOLDER_FLAGS | no_links, Mode::empty())?;
        }
        Ok(Self(folder))
    }

    /// Returns a path that leads into this very folder, to the entry with the file name of `path`.
    fn place_of(&self, path: &Path) -> PathBuf {
        let folder = PathBuf::from(format!("/proc/self/fd/{}", self.0.as_raw_fd()));
        folder.join(path.file_name().unwrap_or_default())
    }

    fn delete(&self, path: &Path, is_folder: bool) -> io::Result<()> {
        let place = self.place_of(path);
        if is_folder {
            fs::remove_dir(place)
        } else {
            fs::remove_file(place)
        }
    }

    fn create(&self, path: &Path, entry: &Entry) -> io::Result<()> {
        let place = self.place_of(path);
        let draft = self.place_of(Path::new(DRAFT_NAME));
        let _ = fs::remove_file(&draft);

        let drafted = match entry.kind {
            EntryKind::Folder => return create_folder(&place, &entry.access),
            EntryKind::File => create_file(&draft, entry),
            EntryKind::Link => create_link(&draft, entry),
            EntryKind::Uncopied(_) => Err(io::Error::other("it was too large to be copied, or unreadable")),
        };
        drafted
            .and_then(|()| fs::rename(&draft, place))
            .inspect_err(|_| drop(fs::remove_file(&draft)))
    }
}

fn create_folder(place: &Path, access: &Access) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(place) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }

    let folder = rustix::fs::open(place, FOLDER_FLAGS | OFlags::NOFOLLOW, Mode::empty())?;
    set_access(&File::from(folder), access)
}

fn create_file(place: &Path, entry: &Entry) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(place)?;
    file.write_all(&entry.content)?;
    set_access(&file, &entry.access)?;

    let (seconds, nanoseconds) = entry.modified;
    let time = Timespec { tv_sec: seconds, tv_nsec: nanoseconds as _ };
    futimens(&file, &Timestamps { last_access: time, last_modification: time })?;
    file.sync_all()
}

fn create_link(place: &Path, entry: &Entry) -> io::Result<()> {
    symlink(OsStr::from_bytes(&entry.content), place)?;
    lchown(place, Some(entry.access.uid), Some(entry.access.gid))?;
    for (name, value) in &entry.access.attributes {
        let _ = lsetxattr(place, name.as_slice(), value, XattrFlags::empty());
    }
    Ok(())
}

/// Errors with attributes are ignored here. The caller compares the result, and names a file that still differs.
fn set_access(file: &File, access: &Access) -> io::Result<()> {
    // The owner comes first, because changing it clears set-ID bits and capabilities.
    fchown(file, Some(access.uid), Some(access.gid))?;

    // A new file inherits ACLs from its folder.
    for name in ["system.posix_acl_access", "system.posix_acl_default"] {
        let _ = fremovexattr(file, name);
    }
    for (name, value) in &access.attributes {
        let _ = fsetxattr(file, name.as_slice(), value, XattrFlags::empty());
    }
    file.set_permissions(Permissions::from_mode(access.mode))
}
