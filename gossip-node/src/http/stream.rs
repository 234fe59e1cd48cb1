//! The history over HTTP: as a list, and as a stream of server-sent events.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::sse::{self, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::stream::unfold;
use futures_util::{Stream, StreamExt as _};
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedSemaphorePermit;

use super::json::{Parameters, line};
use super::{App, Problem, STREAMS_MAX};
use crate::{Event, EventKind};

/// Most lines of a list.
const LIMIT_MAX: usize = 1000;

/// Time between two comments that keep a quiet stream open.
const PULSE: Duration = Duration::from_secs(15);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Selection {
    what: Option<String>,
    after: Option<String>,
    limit: Option<String>,
}

/// `GET /api/events`
pub(super) async fn events(
    State(app): State<App>,
    Parameters(selection): Parameters<Selection>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let filter = Filter::parse(selection.what.as_deref())?;
    let after = selection.after.map(|after| number("after", &after)).transpose()?;
    if wants_stream(&headers) {
        if selection.limit.is_some() {
            return Err(Problem::wrong("limit", "a stream has no limit: leave it out, and close the stream"));
        }
        let last =
            headers.get("last-event-id").map(|id| number("Last-Event-ID", &String::from_utf8_lossy(id.as_bytes())));
        return follow(&app, last.transpose()?.or(after), filter);
    }
    let limit = selection.limit.map_or(Ok(LIMIT_MAX as u64), |limit| number("limit", &limit))?;
    let limit = usize::try_from(limit).ok().filter(|limit| (1..=LIMIT_MAX).contains(limit));
    let limit = limit.ok_or_else(|| Problem::wrong("limit", format!("it must be 1 to {LIMIT_MAX}")))?;
    let mut events = app.agent.events(after.or(Some(0)));
    let mut lines = VecDeque::new();
    while let Some(event) = events.try_next() {
        if !filter.takes(&event) {
            continue;
        }
        if lines.len() == limit {
            if after.is_some() {
                break;
            }
            lines.pop_front();
        }
        lines.push_back((event, events.details()));
    }
    Ok(Json(lines.iter().map(|(event, details)| line(event, *details)).collect::<Vec<_>>()).into_response())
}

/// Returns a stream of the lines after one, or from now on.
fn follow(app: &App, after: Option<u64>, filter: Filter) -> Result<Response, Problem> {
    let permit = app.permit()?;
    let events = app.agent.events(after);
    let lines = unfold((events, filter), async |(mut events, filter)| {
        loop {
            let event = events.next().await?;
            if filter.takes(&event) {
                return Some((message(&line(&event, events.details())).id(event.id.to_string()), (events, filter)));
            }
        }
    });
    Ok(app.stream(permit, lines))
}

impl App {
    /// Returns the right to open a stream.
    pub(super) fn permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        let too_many = |_| {
            let detail = format!(
                "{STREAMS_MAX} streams of events or query responses are open: wait for a query to end, or close one of \
                 the streams"
            );
            Problem::new(503, "too many streams", detail)
        };
        Arc::clone(&self.streams).try_acquire_owned().map_err(too_many)
    }

    /// Returns a stream that ends with the server.
    pub(super) fn stream(
        &self,
        permit: OwnedSemaphorePermit,
        messages: impl Stream<Item = sse::Event> + Send + 'static,
    ) -> Response {
        let messages = messages.take_until(self.ended()).map(move |message| {
            let _open = &permit;
            Ok::<_, Infallible>(message)
        });
        // nginx holds back a response until its buffer is full, unless this header is present.
        ([("x-accel-buffering", "no")], Sse::new(messages).keep_alive(KeepAlive::new().interval(PULSE))).into_response()
    }
}

/// Returns a message with JSON.
pub(super) fn message(contents: &impl Serialize) -> sse::Event {
    sse::Event::default().data(serde_json::to_string(contents).unwrap_or_default())
}

pub(super) fn wants_stream(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    accept.is_some_and(|accept| accept.contains("text/event-stream"))
}

pub(super) fn number(field: &'static str, text: &str) -> Result<u64, Problem> {
    text.parse().map_err(|_| Problem::wrong(field, format!("{text:?} is not a whole number from 0 on")))
}

/// Kinds of lines that a reader wants. Nothing: all. A gap is always among them.
struct Filter(Vec<Pattern>);

struct Pattern {
    kind: String,
    name: Option<String>,
}

impl Filter {
    /// Reads a list such as `member,event:deploy`.
    fn parse(text: Option<&str>) -> Result<Self, Problem> {
        const KINDS: [&str; 11] = [
            "member",
            "member.alive",
            "member.dead",
            "member.left",
            "member.forgotten",
            "member.restarted",
            "member.tags",
            "event",
            "query",
            "message",
            "gap",
        ];
        let pattern = |part: &str| {
            let (kind, name) = part.split_once(':').map_or((part, None), |(kind, name)| (kind, Some(name.to_owned())));
            if !KINDS.contains(&kind) || (name.is_some() && !["event", "query"].contains(&kind)) {
                let known = KINDS.join(", ");
                return Err(Problem::wrong("what", format!("{part:?} is none of {known}, event:NAME, query:NAME")));
            }
            Ok(Pattern { kind: kind.to_owned(), name })
        };
        text.unwrap_or_default()
            .split(',')
            .filter(|part| !part.is_empty())
            .map(pattern)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    fn takes(&self, event: &Event) -> bool {
        let kind = event.what.kind();
        let name = match &event.what {
            EventKind::Event { name, .. } | EventKind::Query { name, .. } => Some(name),
            EventKind::Gap { .. } => return true,
            _ => None,
        };
        let fits = |pattern: &Pattern| {
            (pattern.kind == kind || kind.split('.').next() == Some(&pattern.kind))
                && (pattern.name.is_none() || pattern.name.as_ref() == name)
        };
        self.0.is_empty() || self.0.iter().any(fits)
    }
}
