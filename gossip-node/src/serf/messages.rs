//! Defines the requests, answers and events of Serf's RPC, and encodes the outgoing ones as `MessagePack`.
//!
//! Each message is a header, which may be followed by a body. The names of the fields are Serf's.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Tags;

/// The header of each request.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct RequestHeader {
    pub(super) command: String,
    /// The sequence number of the request, which its answer and its events repeat.
    pub(super) seq: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct HandshakeRequest {
    pub(super) version: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct AuthRequest {
    pub(super) auth_key: String,
}

/// The regular expressions that select members. An empty name or status matches all members.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct MembersFilter {
    pub(super) tags: Option<Tags>,
    pub(super) status: String,
    pub(super) name: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct UserEvent {
    pub(super) name: String,
    pub(super) payload: Option<Bytes>,
    /// True if handlers may skip this event for a later one of the same name.
    pub(super) coalesce: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct KeyRequest {
    /// A secret in Base64.
    pub(super) key: String,
}

impl std::fmt::Debug for KeyRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyRequest").finish_non_exhaustive()
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct QueryRequest {
    pub(super) name: String,
    pub(super) payload: Option<Bytes>,
    pub(super) filter_nodes: Option<Vec<String>>,
    pub(super) filter_tags: Option<Tags>,
    pub(super) request_ack: bool,
    /// The timeout in nanoseconds, or 0 for the default.
    pub(super) timeout: i64,
}

/// A client's response to a query that it has received.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct RespondRequest {
    #[serde(rename = "ID")]
    pub(super) id: u64,
    pub(super) payload: Option<Bytes>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct StreamRequest {
    /// The wanted kinds of event, separated by commas.
    pub(super) r#type: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct StopRequest {
    /// The sequence number of the request that started the stream.
    pub(super) stop: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct TagsRequest {
    pub(super) tags: Option<Tags>,
    pub(super) delete_tags: Option<Vec<String>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct JoinRequest {
    /// The seeds: existing members to join through.
    pub(super) existing: Option<Vec<String>>,
}

/// The body of a request about one member, which `node` names.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct NodeRequest {
    pub(super) node: String,
    /// True if all members should also forget the member. Only `force-leave` uses it.
    pub(super) prune: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct MonitorRequest {
    pub(super) log_level: String,
}

/// The header of each answer, and of each event that follows an answer.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ResponseHeader<'a> {
    seq: u64,
    /// The error text, which is empty on success.
    error: &'a str,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct MembersResponse {
    pub(super) members: Vec<SerfMember>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct JoinResponse {
    /// The number of seeds that were reached.
    pub(super) num: usize,
}

/// The answer to `stats`: for each section, a map from names to values.
pub(super) type StatsResponse = BTreeMap<&'static str, BTreeMap<String, String>>;

/// The answer to a request about encryption keys.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct KeysResponse {
    /// The error message of each member that failed, by the member's name.
    pub(super) messages: BTreeMap<String, String>,
    /// For each key, the number of members that have it.
    pub(super) keys: BTreeMap<String, usize>,
    pub(super) num_nodes: usize,
    pub(super) num_err: usize,
    pub(super) num_resp: usize,
}

/// The answer to `get-coordinate`. `ok` is false if no coordinate is known.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct CoordinateResponse {
    pub(super) coord: Coordinate,
    pub(super) ok: bool,
}

/// A Vivaldi network coordinate in seconds. The distance between two coordinates estimates the round-trip time.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Coordinate {
    pub(super) vec: Vec<f64>,
    pub(super) error: f64,
    pub(super) adjustment: f64,
    pub(super) height: f64,
}

/// A member as Serf describes it. The fields for the versions of Serf's gossip protocol are always 0: the agent does
/// not speak that protocol, but strict clients insist on the fields.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct SerfMember {
    pub(super) name: String,
    /// The IP address as 4 or 16 raw bytes. An address in text form would make Python's clients fail.
    pub(super) addr: Bytes,
    pub(super) port: u16,
    pub(super) tags: Tags,
    pub(super) status: &'static str,
    protocol_min: u8,
    protocol_max: u8,
    protocol_cur: u8,
    delegate_min: u8,
    delegate_max: u8,
    delegate_cur: u8,
}

impl SerfMember {
    pub(super) fn new(name: String, address: SocketAddr, tags: Tags, status: &'static str) -> Self {
        let addr = match address.ip() {
            IpAddr::V4(ip) => Bytes::copy_from_slice(&ip.octets()),
            IpAddr::V6(ip) => Bytes::copy_from_slice(&ip.octets()),
        };
        Self {
            name,
            addr,
            port: address.port(),
            tags,
            status,
            protocol_min: 0,
            protocol_max: 0,
            protocol_cur: 0,
            delegate_min: 0,
            delegate_max: 0,
            delegate_cur: 0,
        }
    }
}

/// An event, query response or log line that follows the answer to `stream`, `query` or `monitor`.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum StreamRecord {
    #[serde(rename_all = "PascalCase")]
    Members {
        event: &'static str,
        members: [SerfMember; 1],
    },
    #[serde(rename_all = "PascalCase")]
    User {
        event: &'static str,
        #[serde(rename = "LTime")]
        time: u64,
        name: String,
        payload: Bytes,
        coalesce: bool,
    },
    #[serde(rename_all = "PascalCase")]
    Query {
        event: &'static str,
        #[serde(rename = "ID")]
        id: u64,
        #[serde(rename = "LTime")]
        time: u64,
        name: String,
        payload: Bytes,
    },
    /// A record about a query. Its `type` is, for example, `ack` for a member's receipt or `response` for its answer.
    #[serde(rename_all = "PascalCase")]
    Answer {
        r#type: &'static str,
        from: String,
        payload: Bytes,
    },
    #[serde(rename_all = "PascalCase")]
    Log { log: String },
}

/// Encodes an answer that has only a header. An empty `error` means success.
pub(super) fn encode_header(seq: u64, error: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    append_value(&mut bytes, &ResponseHeader { seq, error });
    bytes
}

/// Encodes an answer or event with a header and a body.
pub(super) fn encode_message(seq: u64, error: &str, contents: &impl Serialize) -> Vec<u8> {
    let mut bytes = encode_header(seq, error);
    append_value(&mut bytes, contents);
    bytes
}

/// Appends a record and its header to `bytes`. `seq` is the number of the request that started the stream.
pub(super) fn append_record(bytes: &mut Vec<u8>, seq: u64, record: &StreamRecord) {
    append_value(bytes, &ResponseHeader { seq, error: "" });
    append_value(bytes, record);
}

fn append_value(bytes: &mut Vec<u8>, value: &impl Serialize) {
    rmp_serde::encode::write_named(bytes, value).expect("these types can be written, and memory takes all bytes");
}
