//! The history.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use control::fleet::Event;
use futures_util::stream::try_unfold;
use gossip_node::http::{Parameters, Problem};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::access::Account;
use super::streams::{HEARTBEAT, NDJSON, abort, respond};
use super::{App, LIST_MAX, Shares, limit};
use crate::store::readers::Lane;
use crate::store::{EventFilter, Store};

/// Shortest time between two reads of one follower, so that a burst of events is read in batches.
const STEP: Duration = Duration::from_millis(50);

struct Reader {
    app: Arc<App>,
    account: Account,
    /// Its `after` is the last event that was told or passed over.
    filter: EventFilter,
    changed: watch::Receiver<()>,
    unsent: Vec<Event>,
    read_at: Instant,
    _permit: OwnedSemaphorePermit,
}

/// `GET /api/events`
pub(super) async fn list(
    State(app): Shares,
    Extension(account): Extension<Account>,
    Parameters(mut filter): Parameters<EventFilter>,
) -> Result<Response, Problem> {
    let limit = limit(filter.limit);
    let (wanted, name) = (filter.clone(), account.name.clone());
    let unsent = app.read_in(Lane::List, move |store| store.events(&wanted, limit, &name)).await?;
    if !filter.follow {
        return Ok(Json(unsent).into_response());
    }
    filter.after = Some(unsent.last().map_or(filter.after.unwrap_or(0), |event| event.id));
    let mut changed = app.shared.feed.events.subscribe();
    changed.mark_changed();
    let _permit = app.admit_stream()?;
    let reader = Reader { app, account, filter, changed, unsent, read_at: Instant::now(), _permit };
    Ok(respond(NDJSON, try_unfold(reader, Reader::next)))
}

impl Reader {
    async fn next(mut self) -> io::Result<Option<(Vec<u8>, Self)>> {
        let mut heartbeat = Instant::now() + HEARTBEAT;
        while self.unsent.is_empty() {
            let has_changed = timeout_at(heartbeat, self.changed.changed()).await.is_ok();
            sleep_until(self.read_at + STEP).await;
            self.app.check_again(&self.account).await.map_err(abort)?;
            if has_changed {
                self.read().await.map_err(abort)?;
            }
            if self.unsent.is_empty() && Instant::now() >= heartbeat {
                if self.filter.heartbeat {
                    return Ok(Some((b"\n".to_vec(), self)));
                }
                heartbeat = Instant::now() + HEARTBEAT;
            }
        }
        let mut lines = Vec::new();
        for event in self.unsent.drain(..) {
            serde_json::to_writer(&mut lines, &event)?;
            lines.push(b'\n');
        }
        Ok(Some((lines, self)))
    }

    async fn read(&mut self) -> Result<(), Problem> {
        let (wanted, name) = (self.filter.clone(), self.account.name.clone());
        let read = move |store: &Store| Ok((store.last_event()?, store.events(&wanted, LIST_MAX, &name)?));
        let newest;
        (newest, self.unsent) = self.app.read_in(Lane::List, read).await?;
        self.read_at = Instant::now();
        self.filter.after = self.filter.after.max(self.unsent.last().map(|event| event.id));
        if self.unsent.len() as u64 == LIST_MAX {
            self.changed.mark_changed();
        } else {
            // The next read passes over what this account does not see.
            self.filter.after = self.filter.after.max(Some(newest));
        }
        Ok(())
    }
}
