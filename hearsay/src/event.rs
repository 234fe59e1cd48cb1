//! Lines of the agent's history and payloads, as the API has them.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::prelude::{BASE64_STANDARD as STANDARD, Engine as _};
use gossip_node::Tags;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::output::escape;

/// A line of the history.
#[derive(Debug, Clone, Default, Deserialize)]
pub(crate) struct Event {
    pub(crate) id: u64,
    /// Milliseconds since 1970.
    pub(crate) at: u64,
    pub(crate) who: String,
    /// Its kind, such as `event` or `member.dead`.
    pub(crate) what: String,
    /// Name of an event or query.
    pub(crate) name: Option<String>,
    #[serde(flatten)]
    pub(crate) payload: Payload,
    /// Address of the member that changed.
    pub(crate) address: Option<String>,
    #[serde(default)]
    pub(crate) tags: Tags,
    /// Number of lines that are missing in a gap, or of the events of `who` that the agent missed.
    pub(crate) missed: Option<u64>,
    /// Lamport time of an event or query.
    pub(crate) ltime: Option<u64>,
    /// Whether a newer event of this name may replace it for handlers.
    #[serde(default)]
    pub(crate) coalesce: bool,
    /// True if the query is a request, whose response may be long or an error.
    #[serde(default)]
    pub(crate) request: bool,
    /// Time until which a query can be answered.
    pub(crate) ends_at: Option<u64>,
    /// Address of the sender, and the generation of the sender or the member.
    pub(crate) from: Option<String>,
    pub(crate) generation: Option<u32>,
}

/// Bytes of an application: text, or Base64 if they are none.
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
            Ok(text) => Self { payload: Some(text.to_owned()), payload_base64: None },
            Err(_) => Self { payload: None, payload_base64: Some(STANDARD.encode(bytes)) },
        }
    }

    pub(crate) fn bytes(&self) -> Vec<u8> {
        let coded = self.payload_base64.as_ref().and_then(|coded| STANDARD.decode(coded).ok());
        coded.unwrap_or_else(|| self.payload.clone().unwrap_or_default().into_bytes())
    }
}

/// Returns the time on the scale of [`Event::at`].
pub(crate) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// Returns the body of a request with a payload and other fields. Null ones are left out: an older agent refuses
/// fields that it does not know.
pub(crate) fn body<const FIELDS: usize>(payload: &[u8], fields: [(&str, Value); FIELDS]) -> String {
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

/// Writes a line as the library does: time of day (UTC), member, kind, contents.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.at / 1000;
        let time = format!("{:02}:{:02}:{:02}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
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
        write!(f, "{}", format!("{time}  {}  {}  {contents}", escape(&self.who), self.what).trim_end())
    }
}
