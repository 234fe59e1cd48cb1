//! Reads new rows of the table `event` for an integration that publishes them, such as Kafka, Redis or a webhook.
//!
//! Reading starts at a position that the integration saves after publishing, so each event is published at least once.

use std::sync::Arc;
use std::time::Duration;

use hearsay_control::model::job::{JobId, State};
use hearsay_web::Problem;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::sleep;

#[cfg(any(feature = "kafka", feature = "redis"))]
use super::{inbox::FIRST_USE_EVENT, inbox::Inbox, retry::SourcePart};
use crate::driver::inbox::{REFUSED_EVENT, REPEATED_EVENT};
use crate::service::App;
use crate::store::JobEnding;
use crate::store::inbox::{OutgoingEvent, SourcePosition};
use crate::store::readers::ReadKind;

/// The maximum number of events that one query examines.
const BATCH_EVENTS_MAX: u64 = 256;

/// The delay before new events are read, so that a burst of them needs only a few transactions.
const COALESCE_DELAY: Duration = Duration::from_millis(25);

/// A status message, which reports one event to a source of jobs such as Kafka or Redis.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The number of the event. The same status message may be delivered twice.
    pub event: u64,
    /// The idempotency key of the incoming message or of the job, if the source's account submitted it.
    pub key: Option<String>,
    /// The job to which the event belongs.
    pub job: Option<JobId>,
    /// The kind of the event, or `refused` or `repeated`.
    pub what: String,
    /// The host to which the event belongs.
    pub host: Option<String>,
    /// The state that the job or task has reached. For `repeated`, this is the current state of the job.
    pub state: Option<State>,
    /// A human-readable explanation, which may be empty.
    pub detail: String,
    /// The position of the incoming message that this status answers. Only `refused` and `repeated` have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl Status {
    fn new(OutgoingEvent { event, key, state, answer }: OutgoingEvent) -> Self {
        // An event that answers an incoming message, by refusing it or finding it repeated, has that message's ID.
        let (message, detail) = match answer {
            Some((message, detail)) => (Some(message), detail),
            None => (None, event.detail),
        };
        let (what, state, detail) = match event.what.as_str() {
            REFUSED_EVENT => ("refused", None, detail),
            REPEATED_EVENT => ("repeated", state, detail),
            what @ "job.submitted" => (what, Some(State::Pending), detail),
            what @ ("job.started" | "task.started") => (what, Some(State::Running), detail),
            what @ ("job.ended" | "task.ended") => {
                let JobEnding { state, reason } = JobEnding::decode(&detail);
                (what, state, reason.to_owned())
            }
            what => (what, None, detail),
        };

        Self {
            event: event.id,
            key,
            job: event.job,
            what: what.to_owned(),
            host: event.host,
            state,
            detail,
            message,
        }
    }
}

/// A cursor over the server's events.
pub(super) struct Outbox {
    app: Arc<App>,
    source: &'static str,
    /// Only events that this account may see are returned. `None` means all events.
    account: Option<String>,
    /// The name under which the position is saved.
    position_name: String,
    /// The number of the last event that was examined.
    last_event: u64,
    /// Marked as changed while there may be unread events.
    changed: watch::Receiver<()>,
}

impl Outbox {
    /// Creates an outbox that starts after the event with the number `after`.
    pub(super) fn new(app: &Arc<App>, source: &'static str, account: Option<String>, name: &str, after: u64) -> Self {
        let mut changed = app.shared.feed.events.subscribe();
        changed.mark_changed();
        Self {
            app: Arc::clone(app),
            source,
            account,
            position_name: name.to_owned(),
            last_event: after,
            changed,
        }
    }

    /// Returns whether all events have been read.
    pub(super) fn is_idle(&self) -> bool {
        !self.changed.has_changed().unwrap_or(false)
    }

    /// Waits until there may be more events. This method is cancel-safe.
    pub(super) async fn wait(&mut self) {
        // This cannot fail, because the sender lives as long as the app.
        let _ = self.changed.changed().await;
        // `changed` has cleared the mark, which `read_events` still needs.
        self.changed.mark_changed();
    }

    /// Returns the next batch of events without waiting for new ones. The batch may be empty.
    pub(super) async fn read_events(&mut self) -> Result<Vec<OutgoingEvent>, Problem> {
        if !self.changed.borrow_and_update().has_changed() {
            return Ok(Vec::new());
        }

        let source = self.source;
        let account = self.account.clone();
        let after = self.last_event;
        // The read uses the share of the database connections that is reserved for reading lists.
        let read = self.app.read_in(ReadKind::List, move |store| {
            store.outgoing_events(source, account.as_deref(), after, BATCH_EVENTS_MAX)
        });
        let (events, last) = read.await?;

        // A full batch may be followed by more events.
        if last - after == BATCH_EVENTS_MAX {
            self.changed.mark_changed();
        }
        self.last_event = last;
        Ok(events)
    }

    /// Returns the number of the last event that was examined.
    pub(super) fn last_event(&self) -> u64 {
        self.last_event
    }

    /// Returns the position after `event`. The caller saves it once that event is published.
    pub(super) fn position_at(&self, event: u64) -> SourcePosition {
        SourcePosition {
            source: self.source,
            name: self.position_name.clone(),
            value: Some(event.to_string()),
        }
    }
}

#[cfg(any(feature = "kafka", feature = "redis"))]
impl Outbox {
    /// Opens the outbox of a source at the position saved as `name`. If there is none, it starts where the source was
    /// first configured.
    pub(super) async fn open(inbox: &Arc<Inbox>, name: &str) -> Result<Self, Problem> {
        let positions = inbox.positions().await?;
        let after = positions
            .get(name)
            .or(positions.get(FIRST_USE_EVENT))
            .and_then(|number| number.parse().ok());
        Ok(Self::new(
            &inbox.app,
            inbox.source,
            Some(inbox.account.clone()),
            name,
            after.unwrap_or(0),
        ))
    }

    /// Works like [`read_events`](Self::read_events), but converts the events to status messages.
    pub(super) async fn read_statuses(&mut self) -> Result<Vec<Status>, Problem> {
        Ok(self.read_events().await?.into_iter().map(Status::new).collect())
    }

    /// Waits for the next events. Whenever all events have been read, it records a success of `part`, which publishes
    /// them.
    pub(super) async fn next_statuses(&mut self, part: &SourcePart) -> Result<Vec<Status>, Problem> {
        loop {
            if self.is_idle() {
                part.record_success();
                self.wait().await;
                sleep(COALESCE_DELAY).await;
            }

            let events = self.read_statuses().await?;
            if !events.is_empty() {
                return Ok(events);
            }
        }
    }

    /// Returns the position after the events that have been returned so far.
    pub(super) fn position(&self) -> SourcePosition {
        self.position_at(self.last_event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_is_that_of_the_event() {
        let status = |what: &str, detail: &str| {
            let mut row = OutgoingEvent {
                key: Some("k1".to_owned()),
                state: Some(State::Canceled),
                ..OutgoingEvent::default()
            };
            row.event.id = 12;
            row.event.job = Some(7);
            row.event.what = what.into();
            row.event.detail = detail.into();
            Status::new(row)
        };

        assert_eq!(
            serde_json::to_string(&status("job.ended", "SUCCESSFUL")).unwrap(),
            r#"{"event":12,"key":"k1","job":7,"what":"job.ended","host":null,"state":"SUCCESSFUL","detail":""}"#
        );

        let failed = status("task.ended", "FAILED: a: b");
        assert_eq!((failed.state, failed.detail.as_str()), (Some(State::Failed), "a: b"));

        assert_eq!(status("job.submitted", "FAILED").state, Some(State::Pending));
        assert_eq!(status(REPEATED_EVENT, "").state, Some(State::Canceled));
    }
}
