//! A file that exists while handlers have work. After a crash it shows that some of them did not run.
//!
//! Those runs are not repeated: a handler that restarts its agent or its machine would run again and again.

use std::fs;
use std::path::PathBuf;

use tokio::task::spawn_blocking;

#[derive(Debug, Clone, Default)]
pub(crate) struct Marker {
    /// `None` without a data folder. The agent then has no snapshot, and skips old events with a warning each.
    path: Option<PathBuf>,
    is_set: bool,
}

impl Marker {
    /// Removes the file of the last run. Returns whether there was one.
    pub(crate) fn take(data: Option<PathBuf>) -> (Self, bool) {
        let path = data.map(|data| data.join("handlers-busy"));
        let was_set = path.as_ref().is_some_and(|path| fs::remove_file(path).is_ok());
        (Self { path, is_set: false }, was_set)
    }

    /// Errors are ignored, since the snapshot in the same folder warns of them.
    pub(super) async fn set(&mut self, is_busy: bool) {
        if std::mem::replace(&mut self.is_set, is_busy) != is_busy
            && let Some(path) = self.path.clone()
        {
            let _ = spawn_blocking(move || if is_busy { fs::write(path, "") } else { fs::remove_file(path) }).await;
        }
    }
}
