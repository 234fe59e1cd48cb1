//! The JSON forms of the HTTP API's requests and responses.

use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Bytes;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;

use super::Problem;
use crate::{Event, EventKind, Member, State, Tags};

/// The names of the members' states in the API.
pub(super) const STATE_LABELS: [&str; 3] = ["alive", "dead", "left"];

/// An application's payload: text if it is valid UTF-8, and Base64 otherwise.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(transform = super::schema::merge_variants))]
pub(super) enum Payload<'a> {
    #[serde(rename = "payload")]
    Text(
        /// Text for the application.
        &'a str,
    ),
    #[serde(rename = "payload_base64")]
    Bytes(
        /// The same in Base64, for bytes that are no text. Only one of the two is present.
        #[cfg_attr(test, schemars(extend("format" = "byte")))]
        String,
    ),
}

impl<'a> Payload<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        std::str::from_utf8(bytes).map_or_else(|_| Self::Bytes(STANDARD.encode(bytes)), Self::Text)
    }
}

/// Decodes a request's payload from its field `payload` or `payload_base64`. With neither field the payload is empty,
/// and sending both is an error.
pub(super) fn decode_payload(text: Option<String>, base64: Option<String>) -> Result<Bytes, Problem> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(Problem::invalid_field(
            "payload_base64",
            "there is a payload as well: send one of them",
        )),
        (None, Some(base64)) => {
            let bytes = STANDARD.decode(base64);
            bytes
                .map(Bytes::from)
                .map_err(|error| Problem::invalid_field("payload_base64", error))
        }
        (text, None) => Ok(text.unwrap_or_default().into()),
    }
}

/// Parses the field `timeout`.
pub(super) fn parse_timeout(text: &str) -> Result<Duration, Problem> {
    humantime::parse_duration(text)
        .map_err(|error| Problem::invalid_field("timeout", format!("{text:?}: {error}, as in 5s")))
}

/// Parses the field `timeout` of a request whose response is not streamed. The limit is low because the
/// connection is idle during the wait, and the server closes idle connections after a minute.
pub(super) fn parse_short_timeout(text: &str) -> Result<Duration, Problem> {
    const TIMEOUT_MAX: Duration = Duration::from_secs(55);
    let time = Some(parse_timeout(text)?).filter(|time| *time <= TIMEOUT_MAX);
    time.ok_or_else(|| Problem::invalid_field("timeout", format!("it must be at most {TIMEOUT_MAX:?}")))
}

/// An entry ("line") of the agent's history.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Event"))]
pub(super) struct LineJson<'a> {
    /// The next event has a greater id, also after a restart.
    id: u64,
    /// Milliseconds since 1970.
    at: u64,
    /// The name or address of the member that it comes from or is about.
    who: &'a str,
    #[cfg_attr(test, schemars(extend("enum" = super::stream::KINDS[1..])))]
    what: &'static str,
    #[serde(flatten)]
    contents: LineContents<'a>,
    /// The Lamport time of an event or query.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(required))]
    ltime: Option<u64>,
    /// True if Serf's handlers may skip this event for a later one of the same name. Otherwise it is absent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    coalesce: bool,
    /// True if the query is a request, which goes to one member and may get a long response. Otherwise it is absent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    request: bool,
    /// The address of the sender of an event, query or message.
    // The field is not called `address`, because released clients recognise a line about a member by that name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(required))]
    from: Option<SocketAddr>,
    /// The generation of the member or the sender.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(required))]
    generation: Option<u32>,
}

/// The fields of a line that depend on its kind.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
#[cfg_attr(test, schemars(transform = super::schema::merge_variants))]
enum LineContents<'a> {
    Member {
        /// The address of the member that the event is about.
        address: SocketAddr,
        tags: &'a Tags,
    },
    /// An event, a query or a message.
    News {
        /// The name of an event or query.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, schemars(required))]
        name: Option<&'a str>,
        #[serde(flatten)]
        payload: Payload<'a>,
        /// The deadline for answering a query, in milliseconds since 1970.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, schemars(required))]
        ends_at: Option<u64>,
    },
    /// Lines or events are missing here.
    Gap {
        /// The number of events that a gap stands for. The agent has missed them from `who`, or the reader has if `who`
        /// is empty. It is null if the agent was restarted.
        missed: Option<u64>,
    },
}

/// Returns a line of the history as JSON.
pub(super) fn line_json(event: &Event) -> impl Serialize {
    let news = |name, payload, ends_at| LineContents::News { name, payload: Payload::new(payload), ends_at };
    let contents = match &event.what {
        EventKind::Member { address, tags, .. } => LineContents::Member { address: *address, tags },
        EventKind::Event { name, payload } => news(Some(name.as_str()), payload, None),
        EventKind::Query { name, payload, ends_at } => news(Some(name.as_str()), payload, Some(*ends_at)),
        EventKind::Message { payload } => news(None, payload, None),
        EventKind::Gap { missed } => LineContents::Gap { missed: *missed },
    };

    let Event { id, at, who, sender, stamp, what } = event;
    let from = sender
        .filter(|_| !matches!(contents, LineContents::Member { .. }))
        .map(|sender| sender.address);
    LineJson {
        id: *id,
        at: *at,
        who,
        what: what.kind(),
        contents,
        ltime: Some(stamp.time).filter(|&time| time > 0),
        coalesce: stamp.coalesce,
        request: stamp.request,
        from,
        generation: sender.map(|sender| sender.generation),
    }
}

/// A member of the cluster.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Member"))]
pub(super) struct MemberRow {
    /// Its name, or its address if it has none.
    name: String,
    address: SocketAddr,
    #[cfg_attr(test, schemars(extend("enum" = STATE_LABELS)))]
    state: &'static str,
    tags: Tags,
    /// A number that rises when the member restarts.
    generation: u32,
    /// The round trip time, if it was measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(required))]
    rtt_ms: Option<f64>,
    /// Its release, if `versions` is true and it has responded.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(required))]
    version: Option<String>,
}

impl MemberRow {
    pub(super) fn with_version(self, version: Option<String>) -> Self {
        Self { version, ..self }
    }
}

impl From<(Member, u32)> for MemberRow {
    fn from((Member { name, address, state, tags, rtt }, generation): (Member, u32)) -> Self {
        let rtt_ms = rtt.map(|rtt| rtt.as_micros() as f64 / 1000.0);
        Self {
            name,
            address,
            state: state_label(state),
            tags,
            generation,
            rtt_ms,
            version: None,
        }
    }
}

/// Returns the name of a member's state in the API.
pub(super) const fn state_label(state: State) -> &'static str {
    match state {
        State::Alive => "alive",
        State::Dead => "dead",
        State::Left => "left",
    }
}
