//! The API routes for batches.

mod list;
pub(super) mod output;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Extension, Json};
use hearsay_control::fleet::batches::{Request, SavedBatch, Start};
use hearsay_control::model::account::Role;
use hearsay_control::model::batch::{Batch, BatchId, Item, NewBatch, PLACEHOLDER, Progress};
use hearsay_control::model::job;
use hearsay_control::model::time::Time;
#[cfg(test)]
use hearsay_control::schema::DurationText;
use hearsay_web::{Body, Parameters, Problem, Segment};
use serde::{Deserialize, Serialize};

use super::jobs::idempotency_key;
use super::{AppState, Routes};
use crate::driver::batches;
use crate::secret;
use crate::service::access::{Account, Visibility};
use crate::service::job_view::OptionsView;
use crate::service::{App, check_error_to_problem, list_limit};
use crate::store::batches::ItemFilter;
use crate::store::readers::ReadKind;

/// The largest number of batches in one response. It is low because each batch lists all its hosts.
const LISTED_BATCHES_MAX: u64 = 100;

/// A batch, which runs one command for each of many items.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Batch"))]
pub(crate) struct BatchView {
    id: BatchId,
    state: job::State,
    pending: u32,
    running: u32,
    successful: u32,
    failed: u32,
    canceled: u32,
    /// Number of all items.
    count: u32,
    /// The reason why it is waiting, or did not succeed.
    reason: Option<String>,
    author: String,
    command: Vec<String>,
    hosts: Vec<String>,
    retries: u32,
    #[serde(with = "hearsay_control::model::duration")]
    #[cfg_attr(test, schemars(with = "DurationText"))]
    timeout: Duration,
    /// The options that are set, without the values of variables, standard input and the script.
    options: OptionsView,
    /// The path of a file with secrets on each host.
    env_file: Option<String>,
    /// The text in the command that stands for the item.
    placeholder: String,
    /// True if GNU parallel's other replacement strings, such as `{.}`, are replaced too.
    expand: bool,
    #[cfg_attr(test, schemars(range(min = 1)))]
    max_failures: Option<u32>,
    created_at: Time,
    ended_at: Option<Time>,
    /// True if the request repeated an idempotency key, and so got the existing batch.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    replayed: bool,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct BatchListQuery {
    /// Number of the last batch of the page before.
    after: Option<BatchId>,
    /// Longest list: 100 at most, which is the default.
    limit: Option<u64>,
}

type BatchResponse = Result<(StatusCode, Json<BatchView>), Problem>;

pub(super) fn routes() -> Routes {
    vec![
        ("/api/batches", get(list).post(start)),
        ("/api/batches/{id}", get(show).delete(remove)),
        ("/api/batches/{id}/cancel", post(cancel)),
        ("/api/batches/{id}/items", get(list_items)),
        ("/api/batches/{id}/output", get(output::page)),
        ("/api/batches/{id}/retry", post(retry)),
    ]
}

impl From<SavedBatch> for BatchView {
    fn from(saved: SavedBatch) -> Self {
        let Batch {
            id,
            author,
            command,
            hosts,
            count,
            retries,
            timeout,
            created_at,
            options,
            env_file,
            placeholder,
            expand,
            max_failures,
            ..
        } = saved.batch;
        let Progress {
            state,
            reason,
            pending,
            running,
            successful,
            failed,
            canceled,
            ended_at,
            ..
        } = saved.progress;

        Self {
            id,
            state,
            pending,
            running,
            successful,
            failed,
            canceled,
            count,
            reason,
            author,
            command,
            hosts: hosts.into_keys().collect(),
            retries,
            timeout,
            // The script is left out for everybody. An operator finds it in the job of an item.
            options: OptionsView::new(&options, Visibility::Viewer),
            env_file,
            placeholder: placeholder.unwrap_or_else(|| PLACEHOLDER.to_owned()),
            expand,
            max_failures,
            created_at,
            ended_at,
            replayed: false,
        }
    }
}

/// Sends a request about a batch to the driver, and responds with status 202 and the batch.
async fn accept_batch(app: &Arc<App>, message: batches::BatchMessage) -> BatchResponse {
    let id = app.change_batch(message).await?;
    Ok((StatusCode::ACCEPTED, Json(app.read_batch(id).await?.into())))
}

/// `GET /api/batches`
async fn list(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(page): Parameters<BatchListQuery>,
) -> Result<Json<Vec<BatchView>>, Problem> {
    let limit = list_limit(page.limit).min(LISTED_BATCHES_MAX);
    // Lists have their own database connections, so that they do not delay lookups.
    let batches = app
        .read_in(ReadKind::List, move |store| {
            store.batches(page.after, limit, &account.name)
        })
        .await?;
    Ok(Json(batches.into_iter().map(BatchView::from).collect()))
}

/// `GET /api/batches/{id}`
async fn show(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> Result<Json<BatchView>, Problem> {
    Ok(Json(app.check_batch(&account, &id, Role::Viewer).await?.into()))
}

/// `GET /api/batches/{id}/items`
async fn list_items(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
    Parameters(filter): Parameters<ItemFilter>,
) -> Result<Json<Vec<Item>>, Problem> {
    let SavedBatch { batch, progress, .. } = app.check_batch(&account, &id, Role::Viewer).await?;
    // The number of the first item that has not had its turn since the batch was started or retried.
    let next = progress.next;
    let limit = list_limit(filter.limit);
    let mut items = app
        .read_in(ReadKind::List, move |store| {
            store.batch_items(batch.id, &filter, next, limit)
        })
        .await?;

    // Cancelling or retrying a batch does not rewrite its items' rows, so their states are corrected here.
    for item in &mut items {
        item.state = progress.state_of(item.number, Some(item.state));
    }
    Ok(Json(items))
}

/// `POST /api/batches`
async fn start(
    State(app): AppState,
    Extension(account): Extension<Account>,
    headers: HeaderMap,
    Body(mut batch): Body<NewBatch>,
) -> BatchResponse {
    let hash = || secret::hash(&serde_json::to_string(&batch).unwrap_or_default());
    let key = idempotency_key(&headers)?.map(|key| (key.to_owned(), hash()));

    // The choice of hosts is narrowed to the clusters that the account may operate.
    app.restrict_to_operable(&account, vec![&mut batch.on]).await?;
    batch.check().map_err(|error| check_error_to_problem(&error))?;

    // An earlier request with the same author and idempotency key has started the same batch.
    let author_and_key = key.clone().map(|(key, _)| (account.name.clone(), key));
    let earlier_batch = app
        .read(move |store| author_and_key.map_or(Ok(None), |(who, key)| store.batch_by_request_key(&who, &key)))
        .await?;
    let list = match (batch.items.take(), batch.artifact.take()) {
        // A repeated request needs no list, so it gets its batch even if the artifact has been deleted since.
        _ if earlier_batch.is_some() => None,
        (Some(items), _) => Some(list::save_items(&app, items).await?),
        (_, Some(artifact)) => Some(list::save_artifact(&app, &account, &artifact).await?),
        (None, None) => None,
    };

    let mut start = Start::new(account.name, batch);
    start.list = list;
    start.key = key;
    let (status, mut view) =
        accept_batch(&app, batches::BatchMessage::Request(Request::Start(Box::new(start)))).await?;
    view.replayed = earlier_batch.is_some();
    Ok((status, view))
}

/// `POST /api/batches/{id}/cancel`
async fn cancel(State(app): AppState, Extension(account): Extension<Account>, Segment(id): Segment) -> BatchResponse {
    let batch = app.check_batch(&account, &id, Role::Operator).await?.batch.id;
    accept_batch(
        &app,
        batches::BatchMessage::Request(Request::Cancel { who: account.name, batch }),
    )
    .await
}

/// `POST /api/batches/{id}/retry`
async fn retry(State(app): AppState, Extension(account): Extension<Account>, Segment(id): Segment) -> BatchResponse {
    let batch = app.check_batch(&account, &id, Role::Operator).await?.batch.id;
    accept_batch(&app, batches::BatchMessage::Retry(account.name, batch)).await
}

/// `DELETE /api/batches/{id}`. This deletes the record of what ran, so it needs the role admin.
async fn remove(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> Result<StatusCode, Problem> {
    let batch = app.check_batch(&account, &id, Role::Admin).await?.batch.id;
    app.change_batch(batches::BatchMessage::Request(Request::Remove {
        who: account.name,
        batch,
    }))
    .await?;
    Ok(StatusCode::NO_CONTENT)
}
