//! The API route for the history of events. With `follow`, the response is an endless stream of JSON lines.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use futures_util::stream::try_unfold;
use hearsay_web::{Parameters, Problem};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::AppState;
use super::streams::{HEARTBEAT_INTERVAL, NDJSON, abort_error, admit_stream, streaming_response};
use crate::service::access::Account;
use crate::service::history::{HistoryLine, HistoryQuery};
use crate::service::{App, LIST_LENGTH_MAX, list_limit};
use crate::store::readers::ReadKind;
use crate::store::{EventFilter, Store};

/// The shortest time between two reads of the database for one client, so that a burst of events is read in batches.
const READ_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// The state of one response that follows the history.
struct EventStream {
    app: Arc<App>,
    account: Account,
    /// The client's filter. Its `after` is the last event that has been read or skipped.
    filter: EventFilter,
    /// Signals that there may be new events.
    changed: watch::Receiver<()>,
    /// The events that have been read but not yet sent.
    unsent: Vec<HistoryLine>,
    read_at: Instant,
    /// The permit that counts this response against the limit on streams.
    _permit: OwnedSemaphorePermit,
}

/// `GET /api/events`
pub(super) async fn list(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(mut filter): Parameters<EventFilter>,
) -> Result<Response, Problem> {
    let limit = list_limit(filter.limit);
    let query = HistoryQuery::new(&filter, &account.name)?;
    let data = app.data_folder.clone();
    // The query uses the database connections for lists, and returns only the events that this account may see.
    let unsent = app
        .read_in(ReadKind::List, move |store| query.read(store, &data, limit))
        .await?;
    if !filter.follow {
        return Ok(Json(unsent).into_response());
    }

    filter.after = Some(unsent.last().map_or(filter.after.unwrap_or(0), |line| line.event.id));
    let mut changed = app.shared.feed.events.subscribe();
    // Read once more at the start, because events may have arrived between the query and the subscription.
    changed.mark_changed();

    let _permit = admit_stream(&app)?;
    let stream = EventStream {
        app,
        account,
        filter,
        changed,
        unsent,
        read_at: Instant::now(),
        _permit,
    };
    Ok(streaming_response(NDJSON, try_unfold(stream, EventStream::next_chunk)))
}

impl EventStream {
    /// Waits for the next piece of the response: new events, or an empty line as a heartbeat. Fails if the client's
    /// token is no longer valid.
    async fn next_chunk(mut self) -> io::Result<Option<(Vec<u8>, Self)>> {
        let mut heartbeat_at = Instant::now() + HEARTBEAT_INTERVAL;
        while self.unsent.is_empty() {
            let has_changed = timeout_at(heartbeat_at, self.changed.changed()).await.is_ok();
            sleep_until(self.read_at + READ_INTERVAL_MIN).await;

            self.app.recheck_account(&self.account).await.map_err(abort_error)?;
            if has_changed {
                self.read_events().await.map_err(abort_error)?;
            }

            if self.unsent.is_empty() && Instant::now() >= heartbeat_at {
                if self.filter.heartbeat {
                    return Ok(Some((b"\n".to_vec(), self)));
                }
                heartbeat_at = Instant::now() + HEARTBEAT_INTERVAL;
            }
        }

        let mut lines = Vec::new();
        for event in self.unsent.drain(..) {
            serde_json::to_writer(&mut lines, &event)?;
            lines.push(b'\n');
        }
        Ok(Some((lines, self)))
    }

    /// Reads the next events into `unsent`, and moves the filter past them.
    async fn read_events(&mut self) -> Result<(), Problem> {
        let query = HistoryQuery::new(&self.filter, &self.account.name)?;
        let data = self.app.data_folder.clone();
        let read = move |store: &Store| Ok((store.last_event()?, query.read(store, &data, LIST_LENGTH_MAX)?));
        let newest;
        (newest, self.unsent) = self.app.read_in(ReadKind::List, read).await?;
        self.read_at = Instant::now();

        self.filter.after = self.filter.after.max(self.unsent.last().map(|line| line.event.id));
        if self.unsent.len() as u64 == LIST_LENGTH_MAX {
            // The page was full, so more events may be waiting.
            self.changed.mark_changed();
        } else {
            // Let the next read skip the events that this account may not see, or that the filter excludes.
            self.filter.after = self.filter.after.max(Some(newest));
        }
        Ok(())
    }
}
