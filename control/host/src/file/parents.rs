//! Creates the missing folders above the destination of `hearsay put --parents`.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::anyhow;
use hearsay_base::stored;

use super::folder::create_folder;
use crate::account::Owner;
use crate::task::{Task, TaskStop};

/// The mode of a parent folder that is created.
pub(super) const PARENT_MODE: u32 = 0o755;

/// Creates the missing folders above `to`, and then calls `work`. After a failure the new folders are removed again,
/// unless they are no longer empty. A dry run only lists them.
pub(super) fn create_and_run(
    to: &str,
    is_dry_run: bool,
    task: &mut Task<'_>,
    work: impl FnOnce(&mut Task<'_>) -> Result<(), TaskStop>,
) -> Result<(), TaskStop> {
    let missing: Vec<&Path> = Path::new(to)
        .ancestors()
        .skip(1)
        .take_while(|path| stored::is_missing(path))
        .collect();
    let mut created = Vec::new();

    let parents_created = missing.into_iter().rev().try_for_each(|path| {
        if is_dry_run {
            task.log_line(&format!("create  {}/", path.display()));
            return Ok(());
        }

        // The default `Owner` leaves the new folder's user and group unchanged.
        let made = create_folder(path, PARENT_MODE, Owner::default()).inspect(|()| created.push(path));
        match made.and_then(|()| hearsay_base::atomic::sync_folder(path.parent().unwrap_or(path))) {
            // Another host that shares the file system may have just created the folder.
            Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                Err(anyhow!("cannot create {}: {error}", path.display()).into())
            }
            _ => Ok(()),
        }
    });

    parents_created
        .and_then(|()| work(task))
        .inspect_err(|_| created.iter().rev().for_each(|path| drop(fs::remove_dir(path))))
}
