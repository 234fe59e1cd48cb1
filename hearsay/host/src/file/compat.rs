//! The files that a runner of release 0.1.1 leaves when it dies.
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

use super::target::{Target, remove};

/// Name of the file that marks the order of a later runner.
const MARK: &str = "journalled";

/// Marks an order. Files with its number beside the target then belong to an older host that shares the folder.
pub(super) fn mark(order: &Path) {
    let _ = File::create(order.join(MARK));
}

/// Brings back what was there before an unmarked order. If there is nothing to bring back, it does nothing.
pub(super) fn undo(target: &Target, order: &Path) -> Result<(), String> {
    let [new, old] = [".new", ".old"].map(|end| {
        let (file, number) = (target.path.file_name().unwrap_or_default(), order.file_name().unwrap_or_default());
        let name: OsString = [".".as_ref(), file, ".".as_ref(), number, end.as_ref()].into_iter().collect();
        target.path.with_file_name(name)
    });
    let absent = order.join("absent");
    if order.join(MARK).exists() || ![&new, &old, &absent].iter().any(|path| path.exists()) {
        return Ok(());
    }
    let undo = || {
        remove(&new)?;
        if old.try_exists()? {
            fs::rename(&old, &target.path)?;
            // Two names of the same file both stay.
            remove(&old)?;
        } else if absent.try_exists()? {
            remove(&target.path)?;
            remove(&absent)?;
        }
        target.sync()
    };
    undo().map_err(|error: io::Error| {
        format!("cannot bring back {} from {}: {error}", target.path.display(), old.display())
    })
}
