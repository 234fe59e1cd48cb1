//! New files inherit the access control list of their folder, and nothing here reads or changes it.

use std::fs::{File, Metadata};
use std::io;
use std::path::Path;

pub(crate) fn open_without_waiting(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Checks only that the path exists. The write reports a lack of rights.
pub(crate) fn check_write_access(path: &Path) -> io::Result<()> {
    path.metadata().map(drop)
}

pub(crate) fn copy_owner(_from: &Metadata, _to: &File) -> io::Result<()> {
    Ok(())
}

pub(crate) fn host_name() -> String {
    std::env::var("COMPUTERNAME").unwrap_or_default()
}
