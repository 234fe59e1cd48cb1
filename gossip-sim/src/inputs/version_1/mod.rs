//! Reads recordings of format version 1, which release 0.1.0 wrote.
//!
//! ```text
//! "hsinputs" | version u16 | chunk | chunk | …        chunk: length u32 | CRC-32 u32 | entries in bincode
//! ```
//! Numbers are little-endian. Unlike version 2, this format stores the outputs themselves, so it is useful without a
//! replay. Bincode has no field names: the order of all fields and variants below is part of the format.

#![expect(dead_code, reason = "most fields are only decoded and printed")]

mod listing;

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::Address as _;
use gossip_core::recording::ReplayError;
use serde::Deserialize;

pub use self::listing::list;

const HEADER: &[u8] = b"hsinputs\x01\x00";
/// The maximum length of a chunk, in bytes. A longer chunk counts as damage.
const CHUNK_BYTES_MAX: usize = 1 << 18;
/// The limit on the decoded size of one entry. Bincode counts the decoded size of a value, which can exceed its encoded
/// size.
const DECODED_BYTES_MAX: usize = 16 * CHUNK_BYTES_MAX;

/// Returns true if the bytes begin like a recording of version 1.
#[must_use]
pub fn is_version_1(bytes: &[u8]) -> bool {
    bytes.starts_with(HEADER)
}

/// A recording whose first two entries, the labels and the node's starting parameters (`birth`), have been read.
pub(crate) struct Recording<'a> {
    pub(crate) labels: Vec<(String, String)>,
    pub(crate) birth: Box<Birth>,
    pub(crate) entries: EntryCursor<'a>,
}

impl<'a> Recording<'a> {
    /// Checks the header, and reads the labels and the node's starting parameters.
    pub(crate) fn open(bytes: &'a [u8]) -> Result<Self, ReplayError> {
        let rest = bytes.strip_prefix(HEADER).ok_or(ReplayError::Foreign)?;
        let mut entries = EntryCursor {
            total_len: bytes.len(),
            chunk: &[],
            after_chunk: rest,
        };
        match (entries.next_entry()?, entries.next_entry()?) {
            (Some(Entry::Labels(labels)), Some(Entry::Birth(birth))) => Ok(Self { labels, birth, entries }),
            _ => Err(ReplayError::Damaged { at: HEADER.len() as u64 }),
        }
    }
}

/// A cursor over the entries of a recording.
pub(crate) struct EntryCursor<'a> {
    /// Length of the whole recording.
    total_len: usize,
    /// The unread part of the current chunk.
    chunk: &'a [u8],
    /// The bytes after the current chunk.
    pub(crate) after_chunk: &'a [u8],
}

impl EntryCursor<'_> {
    /// Decodes the next entry. Returns `None` after the last complete chunk.
    pub(crate) fn next_entry(&mut self) -> Result<Option<Entry>, ReplayError> {
        let damaged = ReplayError::Damaged {
            at: (self.total_len - self.after_chunk.len() - self.chunk.len()) as u64,
        };
        if self.chunk.is_empty() {
            let Some((len, rest)) = self.after_chunk.split_first_chunk() else {
                return Ok(None);
            };
            let Some((checksum, rest)) = rest.split_first_chunk() else {
                return Ok(None);
            };
            let len = u32::from_le_bytes(*len) as usize;
            if len > CHUNK_BYTES_MAX {
                return Err(damaged);
            }
            let Some((chunk, rest)) = rest.split_at_checked(len) else {
                return Ok(None);
            };

            if crc32fast::hash(chunk) != u32::from_le_bytes(*checksum) {
                return Err(damaged);
            }
            self.chunk = chunk;
            self.after_chunk = rest;
        }

        let config = bincode::config::standard().with_limit::<DECODED_BYTES_MAX>();
        let (entry, len) = bincode::serde::decode_from_slice(self.chunk, config).map_err(|_| damaged)?;
        self.chunk = &self.chunk[len..];
        Ok(Some(entry))
    }
}

#[derive(Debug, Deserialize)]
pub(crate) enum Entry {
    Labels(Vec<(String, String)>),
    Birth(Box<Birth>),
    Snapshot(Vec<u8>),
    Input { at_ns: u64, input: Input },
    Result(String),
    // The time of the `Transmit` entries that follow.
    Drained { at_ns: u64 },
    Transmit { to: Address, bytes: Vec<u8> },
    Event(String),
    End { is_full: bool },
}

/// The parameters with which the recorded node was created.
#[derive(Debug, Deserialize)]
pub(crate) struct Birth {
    pub(crate) at_ns: u64,
    pub(crate) local: Address,
    pub(crate) seed: u64,
    incarnation: u32,
    first_sequence: u64,
    metadata: Vec<u8>,
    session: u64,
    keyring: Option<Keyring>,
    config: Config,
    snapshot_len_and_age: Option<(u64, Duration)>,
}

#[derive(Debug, Deserialize)]
pub(crate) enum Input {
    Datagram {
        from: Address,
        bytes: Vec<u8>,
    },
    Timeout,
    Join {
        seeds: Vec<Address>,
    },
    Leave,
    StartEvent {
        payload: Vec<u8>,
        priority: u8,
        lifetime: Option<Duration>,
        ordered: bool,
    },
    StartQuery {
        payload: Vec<u8>,
        deadline: Duration,
        priority: u8,
        receipts: bool,
    },
    Respond {
        origin: Address,
        sequence: u64,
        payload: Vec<u8>,
    },
    Send {
        to: Address,
        payload: Vec<u8>,
    },
    SetMetadata {
        metadata: Vec<u8>,
    },
    SetKeyring {
        keyring: Option<Keyring>,
    },
    Reconfigure {
        config: Box<Config>,
    },
}

/// An address, stored in its wire encoding.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "Vec<u8>")]
pub(crate) struct Address(pub(crate) SocketAddr);

impl TryFrom<Vec<u8>> for Address {
    type Error = &'static str;

    fn try_from(bytes: Vec<u8>) -> Result<Self, Self::Error> {
        SocketAddr::decode(&bytes)
            .map(|(address, _)| Self(address))
            .ok_or("not a socket address")
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[derive(Debug, Deserialize)]
pub(crate) struct Keyring {
    ids: Vec<u8>,
    plain: u8,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Config {
    cluster: u16,
    gossip_interval: Duration,
    aligned_rounds: bool,
    strategy: Strategy,
    idle_calls: bool,
    forwards_max: u16,
    retransmit_multiplier: u8,
    probe_interval: Duration,
    probe_timeout: Duration,
    probe_timeout_min: Duration,
    indirect_probes: u8,
    probe_pings: u8,
    helpers_confirm: bool,
    suspicion_multiplier: u8,
    suspicion_min: Duration,
    suspicion_max_multiplier: u8,
    suspicion_confirmations: u8,
    awareness_max: u8,
    buddy_system: bool,
    self_doubt: bool,
    sync_interval: Duration,
    event_lifetime: Duration,
    events_max: u64,
    event_bytes_max: u64,
    seen_max: u64,
    ordered_wait: Duration,
    ordered_max: u64,
    queries_max: u64,
    answers_per_second_max: u32,
    tombstone_lifetime: Duration,
    members_max: u64,
    coordinates_max: u64,
    metadata_max: u64,
    names: bool,
    changes_max: u64,
    datagram_max: u64,
    datagrams_per_second_max: u32,
    transmits_max: u64,
}

#[derive(Debug, Deserialize)]
enum Strategy {
    Push(Fanout),
    Pull(Fanout),
    PushPull(Fanout),
    MedianCounter(Fanout),
    Eager(Fanout),
    SqrtTree { split_max: u8, fanout: Fanout },
}

#[derive(Debug, Deserialize)]
enum Fanout {
    Fixed(u8),
    Growing,
    Logarithmic,
    Aging,
    HeavyTail { beta_hundredths: u16 },
}
