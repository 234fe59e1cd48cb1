//! Safe operations on files that a user names, such as key files: opening them, and replacing their contents.

use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

pub use hearsay_base::aside::{keep_replaced, set_aside};
use hearsay_base::atomic::{AtomicFile, folder_of};
use hearsay_base::stored::is_missing;
use rand::TryRng as _;
use rand::rngs::SysRng;

use crate::os;

/// Opens a regular file for reading. Anything else is an error: a named pipe could block for ever, and a device could
/// have no end.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    let file = os::open_without_waiting(path)?;
    if file.metadata()?.is_file() {
        return Ok(file);
    }

    Err(io::Error::other("this is a folder, a pipe or a device, not a file"))
}

/// Checks that the permissions allow [`replace`] to write the file. A file without any write permission counts as
/// read-only even for root.
pub(crate) fn check_writable(path: &Path) -> io::Result<()> {
    if is_missing(path) {
        return os::check_write_access(folder_of(path));
    }

    if open(path)?.metadata()?.permissions().readonly() {
        return Err(io::Error::other("it is read-only"));
    }

    os::check_write_access(path)
}

/// Durably replaces the contents of a small text file, and preserves its owner, its mode and symbolic links to it. A
/// new file is accessible only to its owner.
///
/// The replacement is atomic, unless the file has to be overwritten in place. That happens if it is a mount point, if
/// its folder is not writable, or if this process may not give a new file the same owner and group.
pub(crate) fn replace(path: &Path, text: &[u8]) -> io::Result<()> {
    check_writable(path)?;

    if is_missing(path) {
        return replace_atomically(path, text);
    }

    let path = path.canonicalize()?;
    replace_atomically(&path, text).or_else(|error| match error.kind() {
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem | ErrorKind::ResourceBusy => {
            overwrite_in_place(&path, text)
        }
        _ => Err(error),
    })
}

/// Writes a temporary file with the owner and mode of `path`, and renames it to `path`.
fn replace_atomically(path: &Path, text: &[u8]) -> io::Result<()> {
    // The temporary name is random, because several agents may share the file.
    let suffix = SysRng.try_next_u64().map_err(io::Error::other)?;
    let temporary = path.with_added_extension(format!("new-{suffix:x}"));
    let draft = AtomicFile::with_temporary_path(temporary, path)?;

    if let Ok(old) = path.metadata() {
        os::copy_owner(&old, draft.file())?;
        draft.file().set_permissions(old.permissions())?;
    }

    draft.file().write_all(text)?;
    draft.commit()
}

/// Overwrites a file in place. The text is padded with newlines so that one write covers all of the old contents. The
/// file is therefore valid even if the process dies before truncating it.
fn overwrite_in_place(path: &Path, text: &[u8]) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    let mut padded = text.to_vec();
    padded.resize(text.len().max(file.metadata()?.len() as usize), b'\n');

    file.write_all(&padded)?;
    file.sync_all()?;
    file.set_len(text.len() as u64)
}

/// Like [`keep_replaced`], but copies the file, so that the original keeps its owner and the links to it. The copy is
/// accessible only to its owner.
#[cfg(feature = "serf")]
pub(crate) fn copy_replaced(path: &Path) -> io::Result<std::path::PathBuf> {
    let target = hearsay_base::aside::unused_name(path, "replaced")?;
    let mut bytes = Vec::new();
    io::copy(&mut open(path)?, &mut bytes)?;
    replace_atomically(&target, &bytes).map(|()| target)
}
