//! Undoes an interrupted file replacement of release 0.1.1, which had no journal.
//!
//! An *order* is a numbered task from the control server, and its *runner* is the process that carries it out. If a
//! runner of that release dies while order 57 replaces `/etc/motd`, it may leave these files:
//!
//! ```text
//! /etc/.motd.57.new   the new file until it is complete
//! /etc/.motd.57.old   the old file until the check has succeeded
//! orders/57/absent    exists for that time if there was no old file
//! ```

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::path::Path;

use super::target::{TargetPath, remove_if_exists};

/// The file in an order's folder that shows that its runner is newer than release 0.1.1.
const MARKER_FILE: &str = "journalled";

/// Marks the folder of an order, so that `undo` skips it. Any files with this order's number beside the target then
/// belong to an older host that shares the target's folder.
pub(super) fn mark_journalled(order: &Path) {
    let _ = File::create(order.join(MARKER_FILE));
}

/// Restores the state before an unmarked order. Does nothing if the order has left none of the files above.
pub(super) fn undo(target: &TargetPath, order_folder: &Path) -> Result<(), String> {
    let [new, old] = [".new", ".old"].map(|suffix| {
        let file = target.path.file_name().unwrap_or_default();
        let number = order_folder.file_name().unwrap_or_default();
        let name: OsString = [".".as_ref(), file, ".".as_ref(), number, suffix.as_ref()]
            .into_iter()
            .collect();
        target.path.with_file_name(name)
    });
    let absent = order_folder.join("absent");
    if order_folder.join(MARKER_FILE).exists() || ![&new, &old, &absent].iter().any(|path| path.exists()) {
        return Ok(());
    }

    let undo = || {
        remove_if_exists(&new)?;
        if old.try_exists()? {
            fs::rename(&old, &target.path)?;
            // `rename` does nothing if both names are hard links to the same file, so the backup may still exist.
            remove_if_exists(&old)?;
        } else if absent.try_exists()? {
            remove_if_exists(&target.path)?;
            remove_if_exists(&absent)?;
        }
        target.sync_folder()
    };

    undo().map_err(|error: io::Error| {
        format!(
            "cannot bring back {} from {}: {error}",
            target.path.display(),
            old.display()
        )
    })
}
