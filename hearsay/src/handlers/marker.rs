//! Maintains a marker file that exists while the agent's event handlers have work. If the file is still there after a
//! crash, the agent warns that some handlers may not have run.
//!
//! Those runs are not repeated, because a handler that restarts its agent or its machine would then run again and
//! again.

use std::fs;
use std::path::PathBuf;

use tokio::task::spawn_blocking;

/// The marker file, and whether this process has created it.
#[derive(Debug, Clone, Default)]
pub(crate) struct BusyMarker {
    /// The path of the file, or `None` if the agent has no data folder. Such an agent has no snapshot either, so it
    /// skips old events and warns about each of them.
    path: Option<PathBuf>,
    is_set: bool,
}

impl BusyMarker {
    /// Removes the file that the last run may have left in the data folder `data`. Returns the marker, and whether the
    /// file existed.
    pub(crate) fn take(data: Option<PathBuf>) -> (Self, bool) {
        let path = data.map(|data| data.join("handlers-busy"));
        let was_set = path.as_ref().is_some_and(|path| fs::remove_file(path).is_ok());
        (Self { path, is_set: false }, was_set)
    }

    /// Creates or removes the file when `is_busy` changes. Errors are ignored, because the agent already warns if it
    /// cannot write its snapshot to the same folder.
    pub(super) async fn set_busy(&mut self, is_busy: bool) {
        if self.is_set == is_busy {
            return;
        }

        self.is_set = is_busy;
        if let Some(path) = self.path.clone() {
            let _ = spawn_blocking(move || {
                if is_busy {
                    fs::write(path, "")
                } else {
                    fs::remove_file(path)
                }
            })
            .await;
        }
    }
}
