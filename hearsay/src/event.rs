//! Defines the JSON forms in which the agent's API sends payloads and the lines of its history.
//!
//! The history is the agent's numbered list of the events, queries, messages and changes of membership that it has
//! seen.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::prelude::{BASE64_STANDARD as STANDARD, Engine as _};
use gossip_node::Tags;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::output::escape;

/// A line of the agent's history.
#[derive(Debug, Clone, Default, Deserialize)]
pub(crate) struct Event {
    /// The number of the line.
    pub(crate) id: u64,
    /// The time of the line, in milliseconds since 1970.
    pub(crate) at: u64,
    /// The member that the line comes from or is about.
    pub(crate) who: String,
    /// The kind of the line, such as `event` or `member.dead`.
    pub(crate) what: String,
    /// The name of an event or query.
    pub(crate) name: Option<String>,
    #[serde(flatten)]
    pub(crate) payload: Payload,
    /// The address of the member that has changed. Only lines about membership have one.
    pub(crate) address: Option<String>,
    #[serde(default)]
    pub(crate) tags: Tags,
    /// In a line of the kind `gap`, the number of missing lines, or the number of events from `who` that the agent has
    /// missed.
    pub(crate) missed: Option<u64>,
    /// The Lamport time of an event or query.
    pub(crate) ltime: Option<u64>,
    /// True if handlers may skip this event in favour of a newer one with the same name.
    #[serde(default)]
    pub(crate) coalesce: bool,
    /// True if the query is a request, whose response may be long or an error.
    #[serde(default)]
    pub(crate) request: bool,
    /// The time until which a query can be answered, in milliseconds since 1970.
    pub(crate) ends_at: Option<u64>,
    /// The address of the sender.
    pub(crate) from: Option<String>,
    /// The generation of the sender, or of the member that has changed. A member's generation rises with each of its
    /// restarts that the cluster notices.
    pub(crate) generation: Option<u32>,
}

/// The bytes of an application, as text if they are valid UTF-8, and otherwise in Base64.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Payload {
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_base64: Option<String>,
}

impl Payload {
    fn new(bytes: &[u8]) -> Self {
        match str::from_utf8(bytes) {
            Ok(text) => Self {
                payload: Some(text.to_owned()),
                payload_base64: None,
            },
            Err(_) => Self {
                payload: None,
                payload_base64: Some(STANDARD.encode(bytes)),
            },
        }
    }

    pub(crate) fn bytes(&self) -> Vec<u8> {
        let decoded = self.payload_base64.as_ref().and_then(|text| STANDARD.decode(text).ok());
        decoded.unwrap_or_else(|| self.payload.clone().unwrap_or_default().into_bytes())
    }
}

/// Returns the current time in milliseconds since 1970, the scale of [`Event::at`].
pub(crate) fn now_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as u64)
}

/// Returns the JSON body of a request with a payload and other fields. Fields that are null are left out.
pub(crate) fn payload_body<const FIELDS: usize>(payload: &[u8], fields: [(&str, Value); FIELDS]) -> String {
    let mut body = json!(Payload::new(payload));
    for (key, value) in fields.into_iter().filter(|(_, value)| !value.is_null()) {
        body[key] = value;
    }
    body.to_string()
}

/// Writes the payload as one line without control characters.
impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&escape(&String::from_utf8_lossy(&self.bytes())))
    }
}

/// Writes the line in the same format as `gossip_node`: the time of day in UTC, the member, the kind and the contents.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.at / 1000;
        let time = format!(
            "{:02}:{:02}:{:02}",
            seconds / 3600 % 24,
            seconds / 60 % 60,
            seconds % 60
        );

        let contents = match (&self.address, &self.name, self.missed) {
            _ if self.what == "gap" => match self.missed {
                Some(missed) if !self.who.is_empty() => format!("{missed} of its events were missed"),
                Some(missed) => format!("{missed} lines are missing"),
                None => "the agent was restarted".to_owned(),
            },
            (Some(address), ..) => address.clone(),
            (_, Some(name), _) => format!("{} {}", escape(name), self.payload),
            _ => self.payload.to_string(),
        };

        let line = format!("{time}  {}  {}  {contents}", escape(&self.who), self.what);
        f.write_str(line.trim_end())
    }
}
