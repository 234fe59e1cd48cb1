//! Reads and writes the snapshot file, from which a restarted agent restores what it knew about the cluster.
//!
//! A snapshot that cannot be read is renamed to `snapshot.unreadable-N`, and the agent joins through its seeds.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::Mutex;
use tracing::warn;

use crate::handle::WeakHandle;
use crate::{Driver, file};

/// The name of the file in the agent's data folder.
const FILE_NAME: &str = "snapshot";

/// The size of the largest file that is read, in bytes. Even a snapshot with the maximum number of members and event
/// identities is smaller.
const FILE_BYTES_MAX: u64 = 1 << 28;

/// The time until the first snapshot. It is short because no snapshot exists yet, and doubles after each one.
const SAVE_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The longest time between two snapshots.
const SAVE_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// A file that is always replaced as a whole, so that a reader finds either the old or the new version, even after a
/// crash.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotFile {
    path: PathBuf,
    /// A lock that is held during a write, so that a later write waits for the earlier one.
    write_lock: Arc<Mutex<()>>,
}

impl SnapshotFile {
    /// Creates a handle for the snapshot in `folder`. Neither the file nor the folder has to exist.
    pub(crate) fn new(folder: &Path) -> Self {
        Self {
            path: folder.join(FILE_NAME),
            write_lock: Arc::default(),
        }
    }

    /// Renames a snapshot that cannot be used, and logs a warning. Returns `None` if the file could not be renamed. No
    /// snapshot may be saved then, because it would overwrite that file.
    pub(crate) async fn set_aside(self, reason: &str) -> Option<Self> {
        let path = self.path.clone();
        let renamed = tokio::task::spawn_blocking(move || file::set_aside(&path)).await.ok()?;

        let file = self.path.display();
        match &renamed {
            Ok(kept) => warn!("{file}: {reason}: set aside as {}; starting without it", kept.display()),
            Err(error) => warn!(
                "{file}: {reason}, and it cannot be set aside ({error}): no snapshot is saved until you move it and \
                 restart the agent"
            ),
        }

        renamed.is_ok().then_some(self)
    }

    /// Returns the file's contents and the time since it was written, by the system's clock. Returns `None` if there is
    /// no file.
    pub(crate) fn read(&self) -> io::Result<Option<(Vec<u8>, Duration)>> {
        let file = match file::open(&self.path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound && !self.path.is_symlink() => return Ok(None),
            Err(error) => return Err(error),
        };

        let metadata = file.metadata()?;
        let mut bytes = Vec::new();
        file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, "too large for a snapshot"));
        }

        let age = SystemTime::now()
            .duration_since(metadata.modified()?)
            .unwrap_or_default();
        Ok(Some((bytes, age)))
    }

    /// Replaces the file, without blocking the runtime. A failure is only logged.
    pub(crate) async fn save(&self, bytes: Vec<u8>) {
        // The blocking task owns the lock, because it keeps running if this future is dropped.
        let lock = Arc::clone(&self.write_lock).lock_owned().await;
        let path = self.path.clone();
        let write = move || {
            if let Err(error) = hearsay_base::atomic::write(&path, &bytes) {
                warn!(file = %path.display(), %error, "no snapshot");
            }
            drop(lock);
        };

        let _ = tokio::task::spawn_blocking(write).await;
    }

    /// Saves snapshots periodically, until the agent stops. After an event it saves one soon, because the agent would
    /// otherwise deliver that event again after a crash.
    pub(crate) async fn keep_saving(self, agent: WeakHandle) {
        let mut pause = SAVE_INTERVAL_MIN;
        let mut waited = Duration::ZERO;
        let mut saved_events = 0;
        let count_events =
            |driver: &mut Driver| driver.node.counters().events_received + driver.node.counters().events_started;

        loop {
            let step = SAVE_INTERVAL_MIN.min(pause - waited);
            tokio::time::sleep(step).await;
            waited += step;

            let Ok(events) = agent.with(count_events).await else {
                return;
            };
            if waited < pause && events == saved_events {
                continue;
            }

            pause = (pause * 2).min(SAVE_INTERVAL_MAX);
            waited = Duration::ZERO;
            saved_events = events;
            let Ok(bytes) = agent.with(Driver::snapshot).await else {
                return;
            };
            self.save(bytes).await;
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_dangling_link_is_unreadable_and_not_missing() {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("unmounted", dir.path().join(FILE_NAME)).unwrap();
        assert!(SnapshotFile::new(dir.path()).read().is_err());
    }

    #[tokio::test]
    async fn a_file_is_replaced_as_a_whole_and_nothing_is_left_beside_it() {
        let dir = tempfile::tempdir().unwrap();
        let file = SnapshotFile::new(dir.path());
        assert!(file.read().unwrap().is_none());

        for bytes in [b"first".to_vec(), b"second".to_vec()] {
            file.save(bytes.clone()).await;
            let (read, ago) = file.read().unwrap().unwrap();
            assert_eq!(read, bytes);
            assert!(ago < Duration::from_secs(60));
        }

        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        let mode = fs::metadata(dir.path().join(FILE_NAME)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "only its user may read it");

        let nowhere = SnapshotFile::new(&dir.path().join("missing"));
        nowhere.save(Vec::new()).await;
        assert!(nowhere.read().unwrap().is_none(), "reported, and that is all");
    }

    #[tokio::test]
    async fn the_last_of_several_writes_wins_even_if_nobody_waits_for_the_others() {
        let dir = tempfile::tempdir().unwrap();
        let file = SnapshotFile::new(dir.path());

        for round in 0..20_u8 {
            let early = tokio::time::timeout(Duration::from_micros(50), file.save(vec![0; 1 << 20])).await;
            drop(early);
            file.save(vec![round; 10]).await;
            assert_eq!(file.read().unwrap().unwrap().0, [round; 10]);
        }
    }
}
