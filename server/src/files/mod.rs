//! Stores artifacts (files named by their SHA-256) and the files that `get` jobs have fetched from hosts, in the
//! server's data folder. No call here holds more than a few chunks of a file in memory.
//!
//! ```text
//! artifacts/SHA256                     complete and verified
//! artifacts/parts/SHA256.ACCOUNT       an unfinished upload, beside the same name with `.size`
//! fetched/JOB/STAGE-HOST/{file,about}  the file of a `get`, and its checksum and mode
//! ```

mod clean;
pub(crate) mod fetched;
pub(crate) mod parts;
pub(crate) mod sink;

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::atomic::{Draft, sync_folder};
use control::engine::Answer;
use control::model::digest::Digest;
use control::model::job::JobId;
use gossip_node::http::Problem;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tracing::warn;

use crate::api::App;
use crate::driver::{Message, wall};
use crate::store::artifacts::Change;
pub(crate) use clean::{clean, entries};
use parts::{Part, Parts};

/// The maximum number of bytes that are read from a file at once.
const CHUNK: usize = 64 << 10;

/// The folder of artifacts.
pub(crate) struct Artifacts {
    folder: PathBuf,
    /// The unfinished uploads.
    pub(crate) parts: Arc<Parts>,
    /// The lock that is held while an artifact's file and its database row are added or removed.
    pub(crate) catalogue: Mutex<()>,
}

impl Artifacts {
    pub(crate) fn new(data: &Path) -> Self {
        let folder = data.join("artifacts");
        Self {
            parts: Arc::new(Parts::new(folder.join("parts"))),
            folder,
            catalogue: Mutex::new(()),
        }
    }

    pub(crate) fn path(&self, sha256: &Digest) -> PathBuf {
        self.folder.join(sha256.as_str())
    }
}

impl App {
    /// Deletes the logs and the fetched files of a job.
    pub(crate) async fn remove_job_files(&self, job: JobId) -> Result<(), Problem> {
        let data = self.data.clone();
        let work = move || {
            crate::logs::remove(&data, job).and_then(|()| remove(&data.join(fetched::FOLDER).join(job.to_string())))
        };
        blocking(work).await.map_err(|error| disk_problem(&error))
    }

    /// Turns a complete and verified upload into an artifact. The file is stored before its row, so that a crash never
    /// leaves a row without a file.
    pub(crate) async fn add_artifact(
        self: &Arc<Self>,
        part: Part,
        sha256: Digest,
        account: String,
    ) -> Result<(), Problem> {
        let app = Arc::clone(self);
        to_the_end(async move {
            let _held = app.artifacts.catalogue.lock().await;
            let size = part.sink.length();
            let path = app.artifacts.path(&sha256);
            blocking(move || part.keep_as(&path))
                .await
                .map_err(|error| disk_problem(&error))?;
            app.change_artifact(Change::Add { sha256, size, account, at: wall() })
                .await
                .map(drop)
        })
        .await
    }

    /// Stores content that the server itself has produced as an artifact. If the artifact exists, its retention time
    /// starts again.
    pub(crate) async fn keep_artifact(self: &Arc<Self>, sha256: Digest, content: Vec<u8>) -> Result<(), Problem> {
        let app = Arc::clone(self);
        to_the_end(async move {
            let _held = app.artifacts.catalogue.lock().await;
            let size = content.len() as u64;
            let path = app.artifacts.path(&sha256);
            let folder = app.artifacts.folder.clone();

            let write = move || {
                if fs::metadata(&path).is_ok_and(|file| file.len() == size) {
                    return Ok(());
                }

                fs::create_dir_all(&folder)?;
                let draft = Draft::named(folder.join("new"), &path)?;
                draft.file().write_all(&content)?;
                draft.commit().and_then(|()| sync_names(&folder, 1))
            };

            blocking(write).await.map_err(|error| disk_problem(&error))?;
            app.change_artifact(Change::Add { sha256, size, account: String::new(), at: wall() })
                .await
                .map(drop)
        })
        .await
    }

    /// Removes an artifact for one uploader, or for all uploaders if `account` is `None`. The file is deleted when no
    /// uploader remains.
    pub(crate) async fn remove_artifact(
        self: &Arc<Self>,
        sha256: Digest,
        account: Option<String>,
    ) -> Result<(), Problem> {
        let app = Arc::clone(self);
        to_the_end(async move {
            let _held = app.artifacts.catalogue.lock().await;
            app.remove_under_lock(sha256, account).await
        })
        .await
    }

    /// Does the work of `remove_artifact`. The caller must hold the `catalogue` lock.
    async fn remove_under_lock(self: &Arc<Self>, sha256: Digest, account: Option<String>) -> Result<(), Problem> {
        let path = self.artifacts.path(&sha256);
        let release = |account| Change::Release(sha256.clone(), account);
        self.change_artifact(account.map_or_else(|| Change::Remove(sha256.clone()), release))
            .await?;

        if self.read(move |store| store.artifact(&sha256, None)).await?.is_none() {
            blocking(move || remove(&path))
                .await
                .map_err(|error| disk_problem(&error))?;
        }
        Ok(())
    }

    /// Asks the driver thread to change the database rows of an artifact.
    pub(crate) async fn change_artifact(&self, change: Change) -> Result<Answer, Problem> {
        self.ask(|reply| Message::Artifact(change, reply)).await
    }
}

/// Runs `work` as a task of its own, so that it completes even if the caller's future is dropped.
async fn to_the_end(work: impl Future<Output = Result<(), Problem>> + Send + 'static) -> Result<(), Problem> {
    tokio::spawn(work)
        .await
        .map_err(|error| Problem::new(503, "not saved", error))?
}

/// Runs blocking file IO on another thread.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    spawn_blocking(work).await?
}

/// Reads the next chunk of a file, and returns the file with it. The chunk is empty at the end of the file.
pub(crate) async fn read_chunk(mut file: File) -> io::Result<(File, Vec<u8>)> {
    // Allocate here and not in the closure, because each blocking thread would keep an allocator arena of its own.
    let mut chunk = vec![0; CHUNK];
    blocking(move || {
        let length = file.read(&mut chunk)?;
        chunk.truncate(length);
        Ok((file, chunk))
    })
    .await
}

/// Logs a disk error and converts it into an API error.
pub(crate) fn disk_problem(error: &io::Error) -> Problem {
    warn!(%error, "cannot use a file");
    if is_full(error) {
        let detail = format!("the server's disk is full: {error}. Free space there, as with `hearsay artifact rm`");
        return Problem::new(507, "no room", detail);
    }
    Problem::new(503, "not saved", format!("the server cannot use its folder: {error}"))
}

/// Returns whether an error means that there is no room for the file.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge
    )
}

/// Removes a file or a whole folder. A missing path is not an error.
fn remove(path: &Path) -> io::Result<()> {
    match if path.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    } {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Syncs the `levels` folders above `path`, so that its name and the names of new parent folders survive a crash.
fn sync_names(path: &Path, levels: usize) -> io::Result<()> {
    path.ancestors().skip(1).take(levels).try_for_each(sync_folder)
}
