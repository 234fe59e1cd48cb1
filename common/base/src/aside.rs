//! Moves a file aside, so that it is not lost when it is unreadable or about to be replaced.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Renames an unreadable file to `NAME.unreadable-N`, with the first unused N, and returns that path.
///
/// # Errors
/// Any error of the file system. The file then stays in place.
pub fn set_aside(path: &Path) -> io::Result<PathBuf> {
    rename_numbered(path, "unreadable")
}

/// Renames a file that is about to be replaced to `NAME.replaced-N`, in the same way as [`set_aside`].
///
/// # Errors
/// Any error of the file system. The file then stays in place.
pub fn keep_replaced(path: &Path) -> io::Result<PathBuf> {
    rename_numbered(path, "replaced")
}

fn rename_numbered(path: &Path, reason: &str) -> io::Result<PathBuf> {
    let target = unused_name(path, reason)?;
    fs::rename(path, &target).map(|()| target)
}

/// Returns the path `NAME.REASON-N` with the lowest N that does not exist yet.
///
/// # Errors
/// Any error of the file system.
pub fn unused_name(path: &Path, reason: &str) -> io::Result<PathBuf> {
    let mut number = 1_u64;
    loop {
        let target = path.with_added_extension(format!("{reason}-{number}"));
        match target.symlink_metadata() {
            Ok(_) => number += 1,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(target),
            Err(error) => return Err(error),
        }
    }
}
