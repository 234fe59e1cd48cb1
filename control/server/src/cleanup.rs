//! The server's background task that deletes unused artifacts, abandoned uploads, and the files that old `get` jobs
//! have fetched from hosts.

use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use hearsay_control::model::job::JobId;
use hearsay_control::model::time::Time;
use hearsay_web::Problem;
use tracing::{info, warn};

use crate::clock::wall_time;
use crate::files::{disk_problem, fetched, list_folder, remove_if_exists, run_blocking};
use crate::service::App;
use crate::store::artifacts::Artifact;

const DAY: Duration = Duration::from_secs(86_400);

/// The time for which an artifact is kept after its last upload or its last use by a job.
const ARTIFACT_RETENTION: Duration = DAY.saturating_mul(30);

/// The interval between two clean-ups.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(600);

/// Cleans up for as long as the server runs.
pub(crate) async fn run(app: Arc<App>) {
    loop {
        // The parts are the unfinished uploads.
        let parts = Arc::clone(&app.artifacts.parts);
        let parts_cleaned = run_blocking(move || parts.remove_stale(DAY))
            .await
            .map_err(|error| disk_problem(&error));
        for result in [parts_cleaned, clean_fetched(&app).await, clean_artifacts(&app).await] {
            if let Err(problem) = result {
                warn!("cannot delete old files: {}", problem.detail);
            }
        }

        tokio::time::sleep(CLEANUP_INTERVAL).await;
    }
}

/// Deletes the artifacts that have expired and are not in use. A file without a database row is kept, because the
/// database may be an empty or older one.
async fn clean_artifacts(app: &Arc<App>) -> Result<(), Problem> {
    // Read the artifacts of all uploaders, from the first one on, without a limit.
    let rows = app.read(|store| store.artifacts(None, None, u64::MAX)).await?;

    // Keep the artifacts of the versions that hosts currently have, because `update sync` needs them.
    let only_standing = true;
    let standing = app.read(move |store| store.releases(only_standing)).await?;
    let is_standing = |sha256: &_| {
        standing
            .iter()
            .any(|update| update.release.artifact.as_ref() == Some(sha256))
    };

    let expired = rows.into_iter().filter(is_expired).map(|row| row.sha256);
    for sha256 in expired.filter(|sha256| !is_standing(sha256)) {
        // Check again under the lock, because the artifact may have been uploaded again meanwhile.
        let _guard = app.artifacts.catalogue_lock.lock().await;
        let name = sha256.clone();
        let any_uploader = None;
        let current = app.read(move |store| store.artifact(&name, any_uploader)).await?;
        if current.is_some_and(|row| is_expired(&row)) {
            // With `None`, the artifact is removed for all of its uploaders.
            match app.remove_artifact_locked(sha256.clone(), None).await {
                Ok(()) => info!(%sha256, "deleted an unused artifact"),
                // An open job, a stack, a service or a schedule still uses the artifact.
                Err(problem) if problem.status == 409 => {}
                Err(problem) => return Err(problem),
            }
        }
    }

    Ok(())
}

fn is_expired(artifact: &Artifact) -> bool {
    artifact.uploaded_at.max(artifact.used_at.unwrap_or(Time(0))) < time_ago(ARTIFACT_RETENTION)
}

/// Deletes the fetched files of jobs that ended more than a day ago or no longer exist.
async fn clean_fetched(app: &Arc<App>) -> Result<(), Problem> {
    let folder = app.data_folder.join(fetched::FOLDER);
    for job in parse_entry_names::<JobId>(folder.clone()).await? {
        if !app.read(move |store| store.was_open_after(job, time_ago(DAY))).await? {
            let path = folder.join(job.to_string());
            run_blocking(move || remove_if_exists(&path))
                .await
                .map_err(|error| disk_problem(&error))?;
        }
    }
    Ok(())
}

fn time_ago(time: Duration) -> Time {
    Time(wall_time().0.saturating_sub(time.as_secs() * 1000))
}

/// Returns the names in a folder that parse as `T`.
async fn parse_entry_names<T: FromStr>(folder: PathBuf) -> Result<Vec<T>, Problem> {
    let paths = run_blocking(move || list_folder(&folder))
        .await
        .map_err(|error| disk_problem(&error))?;
    Ok(paths
        .iter()
        .filter_map(|path| path.file_name()?.to_str()?.parse().ok())
        .collect())
}
