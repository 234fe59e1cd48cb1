//! The API route that returns the output of a batch, in the order of its items. The output comes in pages, so that a
//! client can resume after any interruption.

use std::io;
use std::path::Path;

use axum::extract::State;
use axum::{Extension, Json};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_control::model::account::Role;
use hearsay_control::model::batch::{Item, Progress};
use hearsay_control::model::job::{self, JobId, Task};
#[cfg(test)]
use hearsay_control::schema::merge_variants;
use hearsay_web::{Parameters, Problem, Segment};
use serde::{Deserialize, Serialize};

use super::BatchView;
use crate::api::AppState;
use crate::files::{disk_problem, run_blocking};
use crate::logs::TaskLog;
use crate::service::access::Account;
use crate::store::readers::ReadKind;

/// The largest number of items on a page.
const PAGE_ITEMS_MAX: u32 = 256;

/// The largest number of bytes of output on a page.
const PAGE_BYTES_MAX: usize = 512 << 10;

/// A place in the batch's output: the number of an item, and a byte offset in that item's output.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline, !deny_unknown_fields))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct OutputPosition {
    /// The number of the item. A request takes it from `next` of the page before.
    number: u32,
    /// The offset in that item's output. A request takes it from `next` of the page before.
    offset: u64,
}

/// One page of a batch's output.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "BatchOutput"))]
pub(crate) struct OutputPage {
    batch: BatchView,
    /// They end before the first item that is still open.
    parts: Vec<OutputPart>,
    /// Start of the next page. Null after the last item of an ended batch.
    next: Option<OutputPosition>,
}

/// Consecutive bytes of an item's output, as `text` if they are UTF-8, and as `base64` otherwise. Each item that has
/// ended has at least one part.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "BatchPart"))]
struct OutputPart {
    /// Place in the batch, from 0.
    number: u32,
    item: String,
    state: job::State,
    /// The reason why its last attempt did not succeed.
    reason: Option<String>,
    /// Job of its last attempt.
    job: JobId,
    host: String,
    /// The number of bytes before this part that the server does not have.
    lost: u64,
    #[serde(flatten)]
    data: OutputData,
    /// True if this is the item's last part.
    last: bool,
}

/// Output as text if it is valid UTF-8, and as base64 otherwise.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(transform = merge_variants))]
#[serde(rename_all = "snake_case")]
enum OutputData {
    Text(String),
    Base64(String),
}

/// `GET /api/batches/{id}/output`
pub(super) async fn page(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
    Parameters(from): Parameters<OutputPosition>,
) -> Result<Json<OutputPage>, Problem> {
    let saved = app.check_batch(&account, &id, Role::Viewer).await?;

    let id = saved.batch.id;
    let progress = saved.progress.clone();
    let data = app.data_folder.clone();
    // Each kind of read has its own share of the database connections.
    let items = app
        .read_in(ReadKind::List, move |store| {
            store.items_with_tasks(id, from.number, PAGE_ITEMS_MAX)
        })
        .await?;
    let read = run_blocking(move || read_parts(&data, &progress, items, from)).await;
    let (parts, next) = read.map_err(|error| disk_problem(&error))?;

    // Items from the number `fresh` on have never started, so they have no output.
    let has_more = next.number < saved.progress.fresh || saved.progress.state.is_open();
    Ok(Json(OutputPage {
        batch: saved.into(),
        parts,
        next: has_more.then_some(next),
    }))
}

/// Reads the items' logs from `position` until the page is full, or an item has not ended. Returns the parts, and
/// the position after them. `data` is the server's data folder.
fn read_parts(
    data: &Path,
    progress: &Progress,
    items: Vec<(Item, Task)>,
    mut position: OutputPosition,
) -> io::Result<(Vec<OutputPart>, OutputPosition)> {
    let mut parts = Vec::new();
    let mut bytes_left = PAGE_BYTES_MAX;
    for (row, task) in items {
        let state = progress.state_of(row.number, Some(row.state));
        if state.is_open() {
            break;
        }

        let log = TaskLog::open(data, &task)?;
        let end = log.end().max(task.log_bytes);
        loop {
            if bytes_left == 0 {
                return Ok((parts, position));
            }

            let chunk = log.read(position.offset, bytes_left)?;
            // If nothing more can be read, the rest of the log counts as lost.
            let offset = if chunk.data.is_empty() {
                end.max(position.offset)
            } else {
                chunk.offset
            };
            let lost = offset - position.offset;
            let length = chunk.data.len();
            position.offset = offset + length as u64;
            bytes_left -= length;

            let data = String::from_utf8(chunk.data).map_or_else(
                |error| OutputData::Base64(STANDARD.encode(error.as_bytes())),
                OutputData::Text,
            );
            let Item { number, item, reason, job, host, .. } = row.clone();
            let last = position.offset >= end;
            parts.push(OutputPart {
                number,
                item,
                state,
                reason,
                job,
                host,
                lost,
                data,
                last,
            });
            if last {
                position = OutputPosition { number: number + 1, offset: 0 };
                break;
            }
        }
    }
    Ok((parts, position))
}
