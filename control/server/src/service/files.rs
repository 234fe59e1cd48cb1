//! Adds and removes the files of artifacts together with their rows in the database, and removes the files of jobs.

use std::fs;
use std::io::Write as _;
use std::sync::Arc;

use hearsay_base::atomic::AtomicFile;
use hearsay_control::engine::Answer;
use hearsay_control::model::digest::Digest;
use hearsay_control::model::job::JobId;
use hearsay_web::Problem;

use super::App;
use crate::clock::wall_time;
use crate::driver::DriverMessage;
use crate::files::parts::PartialUpload;
use crate::files::{disk_problem, fetched, remove_if_exists, run_blocking, sync_ancestors};
use crate::store::artifacts::ArtifactChange;

impl App {
    /// Deletes the logs and the fetched files of a job.
    pub(crate) async fn remove_job_files(&self, job: JobId) -> Result<(), Problem> {
        let data = self.data_folder.clone();
        let work = move || {
            crate::logs::remove(&data, job)
                .and_then(|()| remove_if_exists(&data.join(fetched::FOLDER).join(job.to_string())))
        };
        run_blocking(work).await.map_err(|error| disk_problem(&error))
    }

    /// Turns a complete and verified upload into an artifact. The file is stored before its row, so that a crash never
    /// leaves a row without a file.
    pub(crate) async fn add_artifact(
        self: &Arc<Self>,
        part: PartialUpload,
        sha256: Digest,
        account: String,
    ) -> Result<(), Problem> {
        let app = Arc::clone(self);
        run_to_completion(async move {
            let _guard = app.artifacts.catalogue_lock.lock().await;
            let size = part.sink.length();
            let path = app.artifacts.path(&sha256);
            run_blocking(move || part.commit_to(&path))
                .await
                .map_err(|error| disk_problem(&error))?;
            app.change_artifact(ArtifactChange::Add { sha256, size, account, at: wall_time() })
                .await
                .map(drop)
        })
        .await
    }

    /// Stores content that the server itself has produced as an artifact. If the artifact exists, its retention time
    /// starts again.
    pub(crate) async fn store_generated_artifact(
        self: &Arc<Self>,
        sha256: Digest,
        content: Vec<u8>,
    ) -> Result<(), Problem> {
        let app = Arc::clone(self);
        run_to_completion(async move {
            let _guard = app.artifacts.catalogue_lock.lock().await;
            let size = content.len() as u64;
            let path = app.artifacts.path(&sha256);
            let folder = app.artifacts.folder.clone();

            let write = move || {
                if fs::metadata(&path).is_ok_and(|file| file.len() == size) {
                    return Ok(());
                }

                fs::create_dir_all(&folder)?;
                let draft = AtomicFile::with_temporary_path(folder.join("new"), &path)?;
                draft.file().write_all(&content)?;
                // The parent of `folder` is synced too, because `folder` may be new.
                draft.commit().and_then(|()| sync_ancestors(&folder, 1))
            };

            run_blocking(write).await.map_err(|error| disk_problem(&error))?;
            app.change_artifact(ArtifactChange::Add {
                sha256,
                size,
                // No account has the empty name, so the artifact gets no uploader.
                account: String::new(),
                at: wall_time(),
            })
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
        run_to_completion(async move {
            let _guard = app.artifacts.catalogue_lock.lock().await;
            app.remove_artifact_locked(sha256, account).await
        })
        .await
    }

    /// Does the work of `remove_artifact`. The caller must hold `catalogue_lock`.
    pub(crate) async fn remove_artifact_locked(
        self: &Arc<Self>,
        sha256: Digest,
        account: Option<String>,
    ) -> Result<(), Problem> {
        let path = self.artifacts.path(&sha256);
        let change = match account {
            Some(account) => ArtifactChange::RemoveUploader(sha256.clone(), account),
            None => ArtifactChange::Remove(sha256.clone()),
        };
        self.change_artifact(change).await?;

        // With `None`, the lookup is not limited to one uploader.
        if self.read(move |store| store.artifact(&sha256, None)).await?.is_none() {
            run_blocking(move || remove_if_exists(&path))
                .await
                .map_err(|error| disk_problem(&error))?;
        }
        Ok(())
    }

    /// Asks the driver thread to change the database rows of an artifact.
    pub(crate) async fn change_artifact(&self, change: ArtifactChange) -> Result<Answer, Problem> {
        self.ask_driver(|reply| DriverMessage::Artifact(change, reply)).await
    }
}

/// Runs `work` as a task of its own, so that it completes even if the caller's future is dropped.
async fn run_to_completion(work: impl Future<Output = Result<(), Problem>> + Send + 'static) -> Result<(), Problem> {
    tokio::spawn(work)
        .await
        .map_err(|error| Problem::new(503, "not saved", error))?
}
