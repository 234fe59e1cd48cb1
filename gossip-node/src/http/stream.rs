//! Serves the agent's history over HTTP, as a list or as a stream of server-sent events.
//!
//! The helpers for streams are also used by the routes for queries and state.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::sse::{self, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::stream::unfold;
use futures_util::{Stream, StreamExt as _};
use hearsay_web::Parameters;
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedSemaphorePermit;

use super::json::line_json;
use super::{AppState, Problem, STREAMS_MAX};
use crate::requests::{Access, Listener, RequestFilter};
use crate::{Event, EventKind};

/// The maximum number of lines in a list, which is also the default.
const LIST_LINES_MAX: usize = 1000;

/// The interval between the keep-alive comments of a quiet stream.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// The kinds of line that a filter can name. The first stands for all kinds that begin with it.
pub(super) const KINDS: [&str; 11] = [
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

/// The query string of `GET /api/events`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct EventsParameters {
    /// The kinds to include, such as `member,event:deploy`. `member` means all kinds that begin with it. By default,
    /// all are included.
    what: Option<String>,
    /// The number of the event after which to begin, or 0 for the oldest that is kept. By default, a list has the
    /// newest events, and a stream those from now on.
    #[cfg_attr(test, schemars(with = "Option<u64>"))]
    after: Option<String>,
    /// The length of the longest list, by default 1000. A stream has no limit.
    #[cfg_attr(test, schemars(with = "Option<u64>", range(min = 1, max = LIST_LINES_MAX)))]
    limit: Option<String>,
    /// A stream whose `what` names queries takes the requests among them, so that no other worker gets them. With this,
    /// it only observes them.
    #[serde(default)]
    observe: bool,
}

/// Handles `GET /api/events`. A list has the first `limit` lines that follow `after`, or the last `limit` lines if
/// `after` is not given.
pub(super) async fn events(
    State(app): State<AppState>,
    Parameters(selection): Parameters<EventsParameters>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let filter = LineFilter::parse(selection.what.as_deref())?;
    let after = selection.after.map(|after| parse_number("after", &after)).transpose()?;

    if wants_stream(&headers) {
        if selection.limit.is_some() {
            return Err(Problem::invalid_field(
                "limit",
                "a stream has no limit: leave it out, and close the stream",
            ));
        }

        let last_event_id = headers
            .get("last-event-id")
            .map(|id| parse_number("Last-Event-ID", &String::from_utf8_lossy(id.as_bytes())));
        return stream_lines(&app, last_event_id.transpose()?.or(after), filter, selection.observe);
    }

    let limit = selection
        .limit
        .map_or(Ok(LIST_LINES_MAX as u64), |limit| parse_number("limit", &limit))?;
    let limit = usize::try_from(limit)
        .ok()
        .filter(|limit| (1..=LIST_LINES_MAX).contains(limit));
    let limit = limit.ok_or_else(|| Problem::invalid_field("limit", format!("it must be 1 to {LIST_LINES_MAX}")))?;

    let access = if selection.observe {
        Access::Observe
    } else {
        Access::Show
    };
    let mut events = app
        .agent
        .events(after.or(Some(0)))
        .with_requests(filter.requests(access));
    let mut lines = VecDeque::new();
    while let Some(event) = events.try_next() {
        if !filter.accepts(&event) {
            continue;
        }
        if lines.len() == limit {
            if after.is_some() {
                break;
            }
            lines.pop_front();
        }
        lines.push_back(event);
    }

    let rows: Vec<_> = lines.iter().map(line_json).collect();
    Ok(Json(rows).into_response())
}

/// Streams the lines that follow line `after`, or all future lines if it is `None`.
fn stream_lines(app: &AppState, after: Option<u64>, filter: LineFilter, observes: bool) -> Result<Response, Problem> {
    let permit = app.reserve_stream()?;
    let access = match (observes, filter.0.is_empty()) {
        (true, _) => Access::Observe,
        (false, true) => Access::Show,
        (false, false) => Access::Take,
    };

    // While a stream takes requests by name, the streams for all queries leave these to it.
    let requests = filter.requests(access);
    let taken_names = requests.names.iter().filter(|_| access == Access::Take);
    let claims: Vec<Listener> = taken_names.map(|name| app.agent.inbox.listen(Some(name))).collect();
    let events = app.agent.events(after).with_requests(requests);

    let lines = unfold((events, filter, claims), async |(mut events, filter, claims)| {
        loop {
            let event = events.next().await?;
            if filter.accepts(&event) {
                let item = sse_event(&line_json(&event)).id(event.id.to_string());
                return Some((item, (events, filter, claims)));
            }
        }
    });

    Ok(app.stream_response(permit, lines))
}

impl AppState {
    /// Reserves a slot for a stream. Fails with status 503 if too many streams are open.
    pub(super) fn reserve_stream(&self) -> Result<OwnedSemaphorePermit, Problem> {
        let too_many = |_| {
            let detail = format!(
                "{STREAMS_MAX} streams of events or query responses are open: wait for a query to end, or close one of \
                 the streams"
            );
            Problem::new(503, "too many streams", detail)
        };
        Arc::clone(&self.stream_permits).try_acquire_owned().map_err(too_many)
    }

    /// Responds with a stream of server-sent events, which ends when the server shuts down.
    pub(super) fn stream_response(
        &self,
        permit: OwnedSemaphorePermit,
        messages: impl Stream<Item = sse::Event> + Send + 'static,
    ) -> Response {
        let messages = messages.take_until(self.shutdown_signal()).map(move |message| {
            // The closure captures the permit, so that the slot stays reserved until the stream is dropped.
            let _open = &permit;
            Ok::<_, !>(message)
        });

        let body = Sse::new(messages).keep_alive(KeepAlive::new().interval(KEEP_ALIVE_INTERVAL));
        // nginx holds back a response until its buffer is full, unless this header is present.
        ([("x-accel-buffering", "no")], body).into_response()
    }
}

/// Returns a server-sent event whose data are `contents` as JSON.
pub(super) fn sse_event(contents: &impl Serialize) -> sse::Event {
    sse::Event::default().data(serde_json::to_string(contents).unwrap_or_default())
}

pub(super) fn wants_stream(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    accept.is_some_and(|accept| accept.contains("text/event-stream"))
}

/// Parses a non-negative integer. An error names `field`.
pub(super) fn parse_number(field: &'static str, text: &str) -> Result<u64, Problem> {
    text.parse()
        .map_err(|_| Problem::invalid_field(field, format!("{text:?} is not a whole number from 0 on")))
}

/// The kinds of line that a client wants. An empty filter accepts all lines. A gap, the line that says that lines or
/// events are missing, is always accepted.
struct LineFilter(Vec<LinePattern>);

/// One item of a filter: a kind of line, and optionally the name of an event or query.
struct LinePattern {
    kind: String,
    name: Option<String>,
}

impl LineFilter {
    /// Parses a list such as `member,event:deploy`.
    fn parse(text: Option<&str>) -> Result<Self, Problem> {
        let parse_pattern = |part: &str| {
            let (kind, name) = part
                .split_once(':')
                .map_or((part, None), |(kind, name)| (kind, Some(name.to_owned())));
            if !KINDS.contains(&kind) || (name.is_some() && !["event", "query"].contains(&kind)) {
                let known = KINDS.join(", ");
                return Err(Problem::invalid_field(
                    "what",
                    format!("{part:?} is none of {known}, event:NAME, query:NAME"),
                ));
            }
            Ok(LinePattern { kind: kind.to_owned(), name })
        };

        text.unwrap_or_default()
            .split(',')
            .filter(|part| !part.is_empty())
            .map(parse_pattern)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Returns the filter that gives this access to the requests that are accepted, and ignores the others.
    fn requests(&self, access: Access) -> RequestFilter {
        let queries = self.0.iter().filter(|pattern| pattern.kind == "query");
        let accepts_all = self.0.is_empty() || queries.clone().any(|pattern| pattern.name.is_none());
        RequestFilter {
            names: queries.filter_map(|pattern| pattern.name.clone()).collect(),
            named: access,
            others: if accepts_all { access } else { Access::Ignore },
        }
    }

    /// Returns true if the filter accepts a line. The kind `member` matches all kinds that begin with `member.`.
    fn accepts(&self, event: &Event) -> bool {
        let kind = event.what.kind();
        let name = match &event.what {
            EventKind::Event { name, .. } | EventKind::Query { name, .. } => Some(name),
            EventKind::Gap { .. } => return true,
            _ => None,
        };

        let fits = |pattern: &LinePattern| {
            (pattern.kind == kind || kind.split('.').next() == Some(&pattern.kind))
                && (pattern.name.is_none() || pattern.name.as_ref() == name)
        };
        self.0.is_empty() || self.0.iter().any(fits)
    }
}
