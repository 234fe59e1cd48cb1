//! The API routes that download and delete a file that a `get` task has fetched from a host.

use std::io::{self, Seek as _, SeekFrom};

use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderName, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use futures_util::stream::try_unfold;
use hearsay_web::{Parameters, Problem, Segment};

use super::AppState;
use super::streams::{self, admit_stream};
use crate::files::{disk_problem, fetched, read_chunk, run_blocking};
use crate::service::access::Account;
use crate::service::fetched::FetchedFileQuery;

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
