//! The API routes that download and delete a fetched file. That is a file which a host has sent to the control server
//! in a task with the action `get`.

use std::io::{self, Seek as _, SeekFrom};
use std::path::PathBuf;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderName, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use futures_util::stream::try_unfold;
use hearsay_control::model::account::Role;
use hearsay_control::model::job;
use hearsay_web::{Parameters, Problem, Segment};
use serde::Deserialize;

use super::access::Account;
use super::jobs::parse_job_id;
use super::{App, AppState, streams};
use crate::api::streams::admit_stream;
use crate::files::{disk_problem, fetched, read_chunk, run_blocking};
use crate::store::Store;

/// The query parameters that select a task of the job, and the byte at which a download begins.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FetchedFileQuery {
    host: Option<String>,
    stage: Option<u32>,
    #[serde(default)]
    offset: u64,
}

impl App {
    /// Returns the folder with the file of a successful `get` task. The account must be an operator of all hosts of the
    /// job.
    async fn fetched_folder(
        self: &Arc<Self>,
        account: &Account,
        id: &str,
        query: FetchedFileQuery,
    ) -> Result<PathBuf, Problem> {
        let id = parse_job_id(id)?;
        self.check_job(account, id, Role::Operator).await?;

        let find = move |store: &Store| match store.task(id, query.host.as_deref(), query.stage)? {
            Some(task) if task.state == job::State::Successful && store.is_get_task(&task)? => Ok(Some(task)),
            _ => Ok(None),
        };
        let detail = format!("job {id} has no such successful `get`: name its host and stage");
        let task = self
            .read(find)
            .await?
            .ok_or_else(|| Problem::new(404, "not found", detail))?;
        Ok(fetched::task_folder(&self.data_folder, &task))
    }
}

/// `GET /api/jobs/{id}/file`
pub(super) async fn download(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
    Parameters(query): Parameters<FetchedFileQuery>,
) -> Result<Response, Problem> {
    let offset = query.offset;
    let folder = app.fetched_folder(&account, &id, query).await?;
    let permit = admit_stream(&app)?;

    let open = move || {
        let (mut file, metadata) = fetched::open(&folder)?;
        let offset = file.seek(SeekFrom::Start(offset.min(metadata.size)))?;
        Ok((file, metadata, offset))
    };
    let (file, metadata, offset) = run_blocking(open).await.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Problem::new(404, "not found", "the server has deleted this file: get it again"),
        _ => disk_problem(&error),
    })?;

    let chunks = try_unfold((file, permit), async |(file, permit)| {
        let (file, chunk) = read_chunk(file).await?;
        Ok((!chunk.is_empty()).then_some((chunk, (file, permit))))
    });

    let headers = [
        (header::CONTENT_LENGTH, (metadata.size - offset).to_string()),
        (header::CONTENT_DISPOSITION, "attachment".to_owned()),
        (HeaderName::from_static("file-sha256"), metadata.sha256.to_string()),
        (HeaderName::from_static("file-size"), metadata.size.to_string()),
        (HeaderName::from_static("file-mode"), format!("{:03o}", metadata.mode)),
    ];
    Ok((headers, streams::streaming_response("application/octet-stream", chunks)).into_response())
}

/// `DELETE /api/jobs/{id}/file`
pub(super) async fn remove(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
    Parameters(query): Parameters<FetchedFileQuery>,
) -> Result<StatusCode, Problem> {
    let folder = app.fetched_folder(&account, &id, query).await?;
    run_blocking(move || fetched::remove(&folder))
        .await
        .map_err(|error| disk_problem(&error))?;
    Ok(StatusCode::NO_CONTENT)
}
