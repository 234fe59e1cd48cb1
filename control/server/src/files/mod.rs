//! Stores artifacts and the files that `get` jobs have fetched from hosts, in the server's data folder. No call here
//! holds more than a few chunks of a file in memory.
//!
//! ```text
//! artifacts/SHA256                     complete and verified
//! artifacts/parts/SHA256.ACCOUNT       an unfinished upload, beside the same name with `.size`
//! fetched/JOB/STAGE-HOST/{file,about}  the file of a `get`, and its checksum and mode
//! ```

pub(crate) mod fetched;
pub(crate) mod last_backup;
pub(crate) mod parts;
pub(crate) mod sink;

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hearsay_base::atomic::sync_folder;
use hearsay_control::model::digest::Digest;
use hearsay_web::Problem;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tracing::warn;

use parts::PartFolder;

/// The maximum number of bytes that are read from a file at once.
const CHUNK_BYTES: usize = 64 << 10;

/// The folder of artifacts.
pub(crate) struct ArtifactFolder {
    pub(crate) folder: PathBuf,
    /// The unfinished uploads.
    pub(crate) parts: Arc<PartFolder>,
    /// The lock that is held while an artifact's file and its database row are added or removed.
    pub(crate) catalogue_lock: Mutex<()>,
}

impl ArtifactFolder {
    pub(crate) fn new(data: &Path) -> Self {
        let folder = data.join("artifacts");
        Self {
            parts: Arc::new(PartFolder::new(folder.join("parts"))),
            folder,
            catalogue_lock: Mutex::new(()),
        }
    }

    pub(crate) fn path(&self, sha256: &Digest) -> PathBuf {
        self.folder.join(sha256.as_str())
    }
}

/// Runs blocking file IO on another thread.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await?
}

/// Reads the next chunk of a file, and returns the file with it. The chunk is empty at the end of the file.
pub(crate) async fn read_chunk(mut file: File) -> io::Result<(File, Vec<u8>)> {
    // Allocate here and not in the closure, because each blocking thread would keep an allocator arena of its own.
    let mut chunk = vec![0; CHUNK_BYTES];
    run_blocking(move || {
        let length = file.read(&mut chunk)?;
        chunk.truncate(length);
        Ok((file, chunk))
    })
    .await
}

/// Logs a disk error and converts it into an API error.
pub(crate) fn disk_problem(error: &io::Error) -> Problem {
    warn!(%error, "cannot use a file");
    if is_disk_full(error) {
        let detail = format!("the server's disk is full: {error}. Free space there, as with `hearsay artifact rm`");
        return Problem::new(507, "no room", detail);
    }
    Problem::new(503, "not saved", format!("the server cannot use its folder: {error}"))
}

/// Returns whether an error means that there is no room for the file.
pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge
    )
}

/// Returns the paths in a folder. A missing folder counts as empty.
pub(crate) fn list_folder(folder: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

fn is_older_than(path: &Path, age: Duration) -> bool {
    fs::metadata(path)
        .and_then(|metadata| metadata.modified())
        .is_ok_and(|modified| modified.elapsed().is_ok_and(|elapsed| elapsed > age))
}

/// Removes a file or a whole folder. A missing path is not an error.
pub(crate) fn remove_if_exists(path: &Path) -> io::Result<()> {
    let result = if path.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    };
    match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Syncs the `levels` folders above `path`, so that its name and the names of new parent folders survive a crash.
pub(crate) fn sync_ancestors(path: &Path, levels: usize) -> io::Result<()> {
    path.ancestors().skip(1).take(levels).try_for_each(sync_folder)
}
