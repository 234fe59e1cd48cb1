//! Opens files that a user names, and preserves those that cannot be read.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;

/// Opens a regular file for reading. Anything else is an error: a named pipe could block for ever, and a device could
/// have no end.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    // Without this flag, opening a named pipe waits for a writer.
    let flags = OFlags::NONBLOCK.bits().cast_signed();
    let file = File::options().read(true).custom_flags(flags).open(path)?;
    if file.metadata()?.is_file() {
        return Ok(file);
    }
    Err(io::Error::other("this is a folder, a pipe or a device, not a file"))
}

/// Renames an unreadable file to `NAME.unreadable-N`, with the first unused N, and returns that path.
///
/// # Errors
/// Those of the system. The file then stays in place.
pub fn set_aside(path: &Path) -> io::Result<PathBuf> {
    let mut number = 1_u64;
    loop {
        let target = path.with_added_extension(format!("unreadable-{number}"));
        match target.symlink_metadata() {
            Ok(_) => number += 1,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return std::fs::rename(path, &target).map(|()| target);
            }
            Err(error) => return Err(error),
        }
    }
}
