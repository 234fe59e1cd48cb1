//! Adds and removes the files of artifacts together with their rows in the database, and removes the files of jobs.

use std::fs;
use std::io::Write as _;
use std::sync::Arc;

use base::atomic::Draft;
use control::engine::Answer;
use control::model::digest::Digest;
use control::model::job::JobId;
use gossip_node::http::Problem;

use super::App;
use crate::clock::wall;
use crate::driver::Message;
use crate::files::parts::Part;
use crate::files::{blocking, disk_problem, fetched, remove, sync_names};
use crate::store::artifacts::Change;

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
            let _guard = app.artifacts.catalogue.lock().await;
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
            let _guard = app.artifacts.catalogue.lock().await;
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
            let _guard = app.artifacts.catalogue.lock().await;
            app.remove_under_lock(sha256, account).await
        })
        .await
    }

    /// Does the work of `remove_artifact`. The caller must hold the `catalogue` lock.
    pub(crate) async fn remove_under_lock(
        self: &Arc<Self>,
        sha256: Digest,
        account: Option<String>,
    ) -> Result<(), Problem> {
        let path = self.artifacts.path(&sha256);
        let change = match account {
            Some(account) => Change::Release(sha256.clone(), account),
            None => Change::Remove(sha256.clone()),
        };
        self.change_artifact(change).await?;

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
