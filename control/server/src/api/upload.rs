//! Handles `PUT /api/artifacts/{sha256}`, which uploads an artifact. An upload can be split over several requests, and
//! resumed after an interruption.
//!
//! This is the only route whose body is streamed instead of being read in advance.

use std::sync::Arc;

use axum::body::{Body, BodyDataStream, HttpBody as _};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::{Extension, Json};
use futures_util::StreamExt as _;
use hearsay_control::model::digest::Digest;
use hearsay_control::model::step::transfer::SIZE_MAX;
use hearsay_web::{Parameters, Problem, Segment};
use serde::Deserialize;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::info;

use super::AppState;
use super::artifacts::{UploadStatus, parse_artifact_name};
use crate::clock::wall_time;
use crate::files::parts::{PartialUpload, PathClaim};
use crate::files::sink::{STALL_TIMEOUT, WRITE_BATCH_BYTES};
use crate::files::{disk_problem, run_blocking};
use crate::service::App;
use crate::service::access::Account;
use crate::store::artifacts::ArtifactChange;

/// The largest body, in bytes, that the server still reads to its end after refusing the request.
const DRAINED_BYTES_MAX: u64 = 32 << 20;

/// The query parameters of a request that sends only a section of the file.
#[derive(Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct UploadSection {
    /// It needs `size`, and must equal `received`. Without it the upload starts anew.
    offset: Option<u64>,
    /// Size of the whole file. Default: that of the body.
    size: Option<u64>,
}

pub(super) async fn put(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(text): Segment,
    Parameters(section): Parameters<UploadSection>,
    headers: HeaderMap,
    body: Body,
) -> Result<(StatusCode, Json<UploadStatus>), Problem> {
    let length = body.size_hint().exact();
    let mut body = body.into_data_stream();
    let result = async {
        upload(
            &app,
            &account,
            parse_artifact_name(&account, &text)?,
            section,
            length,
            &mut body,
        )
        .await
    }
    .await;

    // Drain a refused body. Otherwise a client that is still sending would see a connection reset instead of the error.
    let is_sending = !headers.contains_key(header::EXPECT) && length.is_some_and(|length| length <= DRAINED_BYTES_MAX);
    if is_sending && result.as_ref().is_err_and(|problem| problem.status != 408) {
        let _ = timeout(STALL_TIMEOUT, async { while let Some(Ok(_)) = body.next().await {} }).await;
    }

    let upload = result?;
    let status = if upload.received == upload.size {
        StatusCode::CREATED
    } else {
        StatusCode::ACCEPTED
    };
    Ok((status, Json(upload)))
}

impl UploadSection {
    /// Validates the section, and returns the size of the whole file if it is known in advance. `length` is the
    /// declared length of the body.
    fn checked_file_size(self, length: Option<u64>) -> Result<Option<u64>, Problem> {
        if self.offset.is_some() && self.size.is_none() {
            return Err(invalid(
                "size",
                "a part needs the size of the whole file: write ?offset=N&size=TOTAL",
            ));
        }

        let size = self.size.or(length);
        let end = self.offset.unwrap_or(0).saturating_add(length.unwrap_or(0));
        check_end(end, size)?;
        Ok(size)
    }
}

/// Fails if the position `end` is past the file's `size`, or if the file exceeds the size limit of artifacts.
fn check_end(end: u64, size: Option<u64>) -> Result<(), Problem> {
    match size.unwrap_or(end) {
        size if size > SIZE_MAX => {
            let detail = format!("an artifact may have {} GiB: split the file", SIZE_MAX >> 30);
            Err(Problem::new(413, "the artifact is too large", detail).at("size"))
        }
        size if end > size => Err(invalid("size", format!("this part ends after the file's {size} bytes"))),
        _ => Ok(()),
    }
}

/// Returns a 400 error that points to a field of the request.
fn invalid(field: &str, detail: impl std::fmt::Display) -> Problem {
    Problem::new(400, "not valid", format_args!("{detail:#}")).at(field)
}

/// Receives one request's section of a file. Once the file is complete, verifies its checksum and adds it as an
/// artifact.
async fn upload(
    app: &Arc<App>,
    account: &Account,
    sha256: Digest,
    section: UploadSection,
    length: Option<u64>,
    body: &mut BodyDataStream,
) -> Result<UploadStatus, Problem> {
    let size = section.checked_file_size(length)?;
    let claim = app.claim_upload(account, &sha256)?;

    // An empty body at the end of an artifact that the account already has only renews its retention time.
    if let Some(size) = size.filter(|&size| section.offset == Some(size) && length == Some(0))
        && app.usable_artifact_size(account, &sha256).await? == Some(size)
    {
        app.change_artifact(ArtifactChange::Renew(sha256.clone(), wall_time()))
            .await?;
        return Ok(UploadStatus { sha256, size, received: size });
    }

    let part = open_part(claim, section.offset, size).await?;
    let mut part = receive_body(part, size, body).await?;
    let received = part.sink.length();
    if let Some(size) = size.filter(|&size| received < size) {
        return Ok(UploadStatus { sha256, size, received });
    }

    let found = part.sink.digest();
    if found != sha256 {
        // A part that cannot be resumed is deleted when it is dropped.
        part.is_resumable = false;
        // Deleting a large file takes a while.
        let _ = spawn_blocking(move || drop(part)).await;
        return Err(invalid(
            "sha256",
            format!("the content has the SHA-256 {found}, so it was dropped: send it again"),
        ));
    }

    app.add_artifact(part, sha256, account.name.clone()).await?;
    info!(account = account.name, sha256 = %found, size = received, "added an artifact");
    Ok(UploadStatus { sha256: found, size: received, received })
}

/// Opens the partial file at `offset`, which must equal the number of bytes received so far. Without an offset the
/// upload starts from the beginning.
async fn open_part(claim: PathClaim, offset: Option<u64>, size: Option<u64>) -> Result<PartialUpload, Problem> {
    let open = move || {
        let received = claim
            .upload_progress()
            .filter(|progress| Some(progress.size) == size)
            .map_or(0, |progress| progress.received);
        if let Some(offset) = offset.filter(|&offset| offset != received) {
            let detail = format!("the server has {received} bytes of this file, not {offset}: go on from there");
            return Ok(Err(Problem::new(409, "conflict", detail).at("offset")));
        }
        claim.open(offset.unwrap_or(0), size).map(Ok)
    };
    run_blocking(open).await.map_err(|error| disk_problem(&error))?
}

/// Appends a request body to a partial file. If the body is interrupted, the bytes received so far are still written.
async fn receive_body(
    mut part: PartialUpload,
    size: Option<u64>,
    body: &mut BodyDataStream,
) -> Result<PartialUpload, Problem> {
    let mut batch = Vec::new();
    loop {
        // `end` is `Some` once the body has ended or failed.
        let end = match timeout(STALL_TIMEOUT, body.next()).await {
            Ok(Some(Ok(bytes))) => {
                batch.extend_from_slice(&bytes);
                None
            }
            Ok(None) => Some(Ok(())),
            Ok(Some(Err(_))) | Err(_) => {
                let detail = "GET on this path tells how much has arrived: send the rest with ?offset=N&size=TOTAL";
                Some(Err(Problem::new(408, "the body does not come", detail)))
            }
        };

        check_end(part.sink.length() + batch.len() as u64, size)?;
        if batch.len() >= WRITE_BATCH_BYTES || end.is_some() {
            let write = move || part.sink.append(&batch).map(|()| (part, batch));
            (part, batch) = run_blocking(write).await.map_err(|error| disk_problem(&error))?;
            batch.clear();
        }

        if let Some(end) = end {
            return end.map(|()| part);
        }
    }
}
