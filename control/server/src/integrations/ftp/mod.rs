//! The drop folder: a source of jobs that any FTP or SFTP server may fill. An uploader puts a job file into `in/`,
//! followed by a marker `NAME.ready` which says that the upload is complete.
//!
//! The server moves the job to `work/`, under a new name that contains its idempotency key. The file stays there until
//! the job's result is in `out/`. After a restart the server submits the file again, and the key returns the existing
//! job.

mod folder;
mod names;
mod result;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use hearsay_control::model::time::Time;
use hearsay_web::Problem;
use serde_json::{Value, json};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;
use tracing::warn;

use super::inbox::{Inbox, InboxMessage};
use super::retry::{SourcePart, TransientError};
use crate::secret;
pub(super) use folder::DropFolder;
use names::{ClaimedJob, MarkedUpload};

/// The interval at which `in/` is polled. File system notifications would miss uploads to a network file system.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of jobs that have no result yet. Further jobs wait in `in/`.
const OPEN_JOBS_MAX: usize = 1000;

/// Polls the drop folder, and submits the jobs in it.
struct DropFolderWatcher {
    inbox: Arc<Inbox>,
    folder: DropFolder,
    /// Names of the jobs in `work/`.
    open_jobs: BTreeSet<String>,
    /// The tasks that write results. Each returns the name of its job.
    result_writers: JoinSet<String>,
    /// The markers that could not be handled, by upload time and file name. Each is reported once, and is retried only
    /// after it has been uploaded again.
    failed_markers: BTreeSet<(Time, String)>,
}

/// Watches the drop folder for as long as the server runs, and starts over after each failure. The `inbox` receives the
/// jobs. A `SourcePart` retries one activity of this source, and reports the source as failing until that succeeds.
pub(super) async fn run(inbox: Arc<Inbox>, folder: DropFolder) {
    let part = SourcePart::new(&inbox, format!("use the drop folder {}", folder.path().display()));
    part.retry(|| {
        let watcher = DropFolderWatcher {
            inbox: Arc::clone(&inbox),
            folder: folder.clone(),
            open_jobs: BTreeSet::new(),
            result_writers: JoinSet::new(),
            failed_markers: BTreeSet::new(),
        };
        watcher.run(&part)
    })
    .await;
}

impl DropFolderWatcher {
    async fn run(mut self, part: &SourcePart) -> Result<(), TransientError> {
        for work in run_blocking(&self.folder, DropFolder::unfinished_jobs).await? {
            self.submit(work).await?;
        }

        loop {
            let markers = run_blocking(&self.folder, DropFolder::markers).await?;
            let mut failed = BTreeSet::new();
            for (marked_at, marked) in markers {
                let id = (marked_at, marked.marker.clone());
                if self.failed_markers.contains(&id) || !self.handle_marker(marked_at, marked).await? {
                    failed.insert(id);
                }
            }
            self.failed_markers = failed;
            part.record_success();

            sleep(POLL_INTERVAL).await;
            while let Some(name) = self.result_writers.try_join_next() {
                self.open_jobs.remove(&name?);
            }
        }
    }

    /// Handles a marker that was uploaded at `marked_at`. Its job waits in `in/` if the name is in use or too many
    /// jobs are open. Returns false only if handling the marker has failed.
    async fn handle_marker(&mut self, marked_at: Time, marked: MarkedUpload) -> Result<bool, TransientError> {
        let is_open = self.open_jobs.contains(&marked.name);
        let marker = marked.marker.clone();
        // `job` is an error if the marker has no usable job. Such a marker does not wait.
        if marked.job.is_ok() && (is_open || self.open_jobs.len() >= OPEN_JOBS_MAX) {
            return Ok(true);
        }

        let random = secret::generate().map_err(anyhow::Error::from)?;
        let (work, result) = run_blocking(&self.folder, move |folder| {
            Ok(claim_or_refuse(folder, marked_at, random, marked, is_open))
        })
        .await?;
        if let Err(error) = &result {
            warn!(marker, %error, "cannot handle a marker in the drop folder");
        }

        if let Some(work) = work {
            self.submit(work).await?;
        }
        Ok(result.is_ok())
    }

    /// Submits a job from `work/`, and spawns a task that writes its result.
    async fn submit(&mut self, work: ClaimedJob) -> Result<(), TransientError> {
        let owned_work = work.clone();
        let content = run_blocking(&self.folder, move |folder| Ok(folder.read_job(&owned_work))).await?;
        let message = InboxMessage {
            id: work.key.clone(),
            sent_at: work.marked_at,
            // The file may have been there before the server began to watch the folder.
            was_waiting: true,
            content,
        };
        // Unlike a stream, a folder has no read position to save.
        let position = None;
        let outcome = self.inbox.handle_message(&message, position).await;

        let inbox = Arc::clone(&self.inbox);
        let folder = self.folder.clone();
        self.open_jobs.insert(work.name.clone());
        self.result_writers.spawn(async move {
            let what = format!("write the result of {:?} into the drop folder", work.name);
            SourcePart::new(&inbox, what)
                .retry(|| result::write(&inbox, &folder, &work, &outcome))
                .await;
            work.name
        });
        Ok(())
    }
}

/// Moves a marked job into `work/`, or writes a refusal to `out/` if that is not possible. Then it deletes the marker.
/// `is_open` says that a job of this name has no result yet.
///
/// Returns the moved job, if any, and the result of the other steps. The job is returned even if they fail.
fn claim_or_refuse(
    folder: &DropFolder,
    marked_at: Time,
    random: [u8; 16],
    marked: MarkedUpload,
    is_open: bool,
) -> (Option<ClaimedJob>, io::Result<()>) {
    let MarkedUpload { name, marker, job } = marked;
    let work = job.and_then(|(file, format)| {
        let work = ClaimedJob::new(marked_at, random, name.clone(), format);
        let claimed = folder.remove_result(&name).and_then(|()| folder.claim(&file, &work));
        claimed
            .map(|()| work)
            .map_err(|error| anyhow!("the server cannot take in/{file}: {error}"))
    });

    let answered = match &work {
        // No refusal is written for the name of an open job. Its marker was left by a crash, or uploaded twice.
        Err(detail) if !is_open => folder.set_result_aside(&name).and_then(|has_earlier| {
            let earlier =
                has_earlier.then(|| format!(". Earlier results of this name start at out/{name}.json.replaced-1"));
            let detail = format!("{detail:#}{}", earlier.unwrap_or_default());
            // A draft is a folder in `work/` in which a result is prepared before it appears in `out/`.
            folder
                .create_draft("refusal")?
                .publish(&name, &refusal_json(&detail).to_string())
        }),
        _ => Ok(()),
    };

    (work.ok(), answered.and(folder.remove_marker(&marker)))
}

fn refusal_json(detail: &str) -> Value {
    json!(Problem::new(400, "refused", detail))
}

/// Returns whether the content of a result file is an error that `refusal_json` has produced.
fn is_refusal(result: &[u8]) -> bool {
    let result: Value = serde_json::from_slice(result).unwrap_or_default();
    result["detail"]
        .as_str()
        .is_some_and(|detail| result == refusal_json(detail))
}

/// Runs blocking file IO on another thread, with a clone of `place` (a folder or a draft).
async fn run_blocking<P: Clone + Send + 'static, T: Send + 'static>(
    place: &P,
    work: impl FnOnce(&P) -> io::Result<T> + Send + 'static,
) -> Result<T, TransientError> {
    let place = place.clone();
    Ok(spawn_blocking(move || work(&place)).await??)
}
