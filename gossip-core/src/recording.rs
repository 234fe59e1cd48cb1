//! Records how a node was created and all its inputs, so that a replay gives the same outputs (feature `typed`). The
//! driver writes the recording.
//!
//! ```text
//!  "hsinputs" | version u16 | frame | frame | …            a frame: length u32 | CRC-32 u32 | a value in bincode
//! ```
//! Numbers are little-endian. The first value is a [`Birth`], the others are [`Frame`]s. A frame is written when its
//! entry happens, so the recording of a killed process is valid up to its last whole frame. Outputs are recorded as
//! checksums: a replay shows the outputs themselves. Keyrings are recorded without their secrets. Payloads are recorded
//! as they are, including those of service messages, in which agents exchange keys.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

#[cfg(feature = "keyring")]
use crate::api::Command;
use crate::api::{Event, Input, InputError, Outcome, Request};
use crate::base::time::Instant;
use crate::config::{Config, ConfigError};
use crate::model::address::Address;
#[cfg(feature = "keyring")]
use crate::model::keyring::{Key, Keyring};
use crate::node::{Node, Setup};
use crate::snapshot::{RestoreError, Snapshot, SnapshotError};
use crate::typed::{LIMIT, TypedError, decode, encode};

/// First bytes of a recording.
pub const MAGIC: [u8; 8] = *b"hsinputs";

/// The version of the recordings that this code writes. It also reads versions 2 to 5, which earlier releases wrote.
/// Without the feature `keyring`, recordings have fewer fields and another version number.
pub const RECORDING_VERSION: u16 = VERSION_OFFSET + 6;

/// The amount that is added to each version number in a build without the feature `keyring`.
const VERSION_OFFSET: u16 = if cfg!(feature = "keyring") { 0 } else { 0x8000 };

/// The oldest version that [`Reader`] reads.
const VERSION_MIN: u16 = VERSION_OFFSET + 2;

/// The first byte of the value in a frame that holds a request. The variants of [`Entry`] have the tags 0 to 2, and
/// this is the next free number.
const REQUEST_TAG: u8 = 3;

/// The length of the magic and the version at the start of a recording.
const HEAD_LEN: usize = MAGIC.len() + 2;
/// The length of the two fields before each frame's value: its length and its CRC-32.
const FRAME_HEAD_LEN: usize = 8;

/// Everything that [`Node::new`] or [`Node::restore`] was given, without the secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are those of Setup")]
pub struct Birth<A> {
    /// Names and values that describe the recorded node.
    pub labels: Vec<(String, String)>,
    pub at: Instant,
    pub local: A,
    pub seed: u64,
    pub incarnation: u32,
    /// The random number that tells this run of the node from its other runs.
    pub life: u64,
    pub metadata: Vec<u8>,
    #[cfg(feature = "keyring")]
    pub keyring: Option<Keyring>,
    pub config: Config,
    /// Snapshot and its age, if the node was restored.
    pub snapshot: Option<(Vec<u8>, Duration)>,
}

/// An entry of a recording after the birth.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry<'a, A> {
    /// The node received an input.
    #[serde(bound(deserialize = "A: Deserialize<'de>"))]
    Input(Instant, #[serde(borrow)] Input<'a, A>),
    /// The driver pulled all events and datagrams. The number is the checksum of all outputs since the previous
    /// `Output` entry.
    Output(Instant, u32),
    /// The recording ends, because the driver stopped or because the recording reached its size limit.
    End {
        /// True if the recording reached its size limit while the node kept running.
        is_full: bool,
    },
}

/// A frame of a recording after the birth.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Frame<'a, A> {
    /// An input, outputs, or the end.
    Entry(Entry<'a, A>),
    /// The node received a request.
    Request(Instant, Request<A>),
}

impl<A: Address> Birth<A> {
    /// Describes a node that is created with `config` and `setup` at `now`.
    #[must_use]
    pub fn new(now: Instant, config: &Config, setup: &Setup<'_, A>) -> Self {
        Self {
            labels: Vec::new(),
            at: now,
            local: setup.local,
            seed: setup.seed,
            incarnation: setup.incarnation,
            life: setup.life,
            metadata: setup.metadata.into(),
            #[cfg(feature = "keyring")]
            keyring: setup.keyring.cloned(),
            config: config.clone(),
            snapshot: None,
        }
    }

    /// Recreates the recorded node. This works only if the node started without a keyring.
    ///
    /// # Errors
    /// Returns a [`ReplayError`] if the node had keys, or if its configuration or snapshot is not valid.
    pub fn node(&self) -> Result<Node<A>, ReplayError> {
        self.build_node(
            #[cfg(feature = "keyring")]
            &[],
        )
    }

    /// Recreates the recorded node. `keys` are all keys that were ever in its keyrings.
    ///
    /// # Errors
    /// Returns a [`ReplayError`] if a key is missing, or if the configuration or snapshot is not valid.
    #[cfg(feature = "keyring")]
    pub fn node_with_keys(&self, keys: &[Key]) -> Result<Node<A>, ReplayError> {
        self.build_node(keys)
    }

    fn build_node(&self, #[cfg(feature = "keyring")] keys: &[Key]) -> Result<Node<A>, ReplayError> {
        #[cfg(feature = "keyring")]
        let keyring = match &self.keyring {
            Some(keyring) => Some(keyring.with_secrets(keys).ok_or(ReplayError::Keys)?),
            None => None,
        };
        let setup = Setup {
            local: self.local,
            seed: self.seed,
            incarnation: self.incarnation,
            life: self.life,
            metadata: &self.metadata,
            #[cfg(feature = "keyring")]
            keyring: keyring.as_ref(),
        };

        let config = self.config.clone();
        match &self.snapshot {
            Some((snapshot, taken_ago)) => {
                let snapshot = Snapshot::parse(snapshot).map_err(ReplayError::Snapshot)?;
                Ok(Node::restore(self.at, config, &setup, &snapshot, *taken_ago)?)
            }
            None => Ok(Node::new(self.at, config, &setup)?),
        }
    }
}

#[cfg(feature = "keyring")]
impl<A> Input<'_, A> {
    /// Returns the recorded input. If it sets a keyring, the secrets of that keyring are filled in from `keys`. Returns
    /// `None` if a key is missing.
    #[must_use]
    pub fn with_secrets(self, keys: &[Key]) -> Option<Self> {
        let Input::Command(Command::SetKeyring { keyring: Some(keyring) }) = self else {
            return Some(self);
        };
        Some(Input::Command(Command::SetKeyring {
            keyring: Some(keyring.with_secrets(keys)?),
        }))
    }
}

/// The writer of a recording. The driver reports everything to it in the order in which it happens, and writes the
/// bytes from [`take`](Self::take) to a file.
#[derive(Debug)]
pub struct Recording {
    /// The bytes that have not been taken yet.
    pending: Vec<u8>,
    /// The number of bytes that have been taken.
    bytes_taken: u64,
    /// The size limit of the whole recording, in bytes.
    bytes_max: u64,
    outputs: Outputs,
    ended: bool,
}

impl Recording {
    /// Begins a recording that will have at most `max` bytes. Later entries are left out.
    ///
    /// # Errors
    /// Returns [`TypedError::Encode`] if not even the birth fits.
    pub fn new<A: Address + Serialize>(max: u64, birth: &Birth<A>) -> Result<Self, TypedError> {
        let mut bytes = MAGIC.to_vec();
        bytes.extend_from_slice(&RECORDING_VERSION.to_le_bytes());
        let mut recording = Self {
            pending: bytes,
            bytes_taken: 0,
            bytes_max: max,
            outputs: Outputs::default(),
            ended: false,
        };
        recording.push(birth)?;
        if recording.ended {
            Err(TypedError::Encode)
        } else {
            Ok(recording)
        }
    }

    /// Records an input. Call this before the node gets it, so that an input that causes a panic is recorded.
    ///
    /// # Errors
    /// Returns [`TypedError::Encode`] if the input cannot be encoded. The recording is useless from that point on.
    pub fn input<A: Address + Serialize>(&mut self, now: Instant, input: &Input<'_, A>) -> Result<(), TypedError> {
        self.push(&Entry::Input(now, input.clone()))
    }

    /// Records a request, before the node gets it. Its result is not an output.
    ///
    /// # Errors
    /// Fails like [`input`](Self::input).
    pub fn request<A: Address + Serialize>(&mut self, now: Instant, request: &Request<A>) -> Result<(), TypedError> {
        self.push(&(REQUEST_TAG, now, request))
    }

    /// Returns the checksum to which outputs are added.
    pub fn outputs(&mut self) -> &mut Outputs {
        &mut self.outputs
    }

    /// Records the checksum of the outputs. Call this after the driver has pulled all events and then all datagrams.
    /// `now` is the time at which it pulled the datagrams.
    ///
    /// # Errors
    /// Fails like [`input`](Self::input).
    pub fn pulled(&mut self, now: Instant) -> Result<(), TypedError> {
        if self.outputs.is_empty() {
            return Ok(());
        }
        let checksum = self.outputs.take();
        let output: Entry<'_, ()> = Entry::Output(now, checksum);
        self.push(&output)
    }

    /// Ends the recording because the driver stops.
    pub fn end(&mut self) {
        if !self.ended {
            self.push_end(false);
        }
    }

    /// Returns true if nothing is recorded any more.
    #[must_use]
    pub fn is_ended(&self) -> bool {
        self.ended
    }

    /// Returns the number of bytes that wait to be taken.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.pending.len()
    }

    /// Returns all bytes that were not taken before.
    pub fn take(&mut self) -> Vec<u8> {
        self.bytes_taken += self.pending.len() as u64;
        core::mem::take(&mut self.pending)
    }

    /// Appends a value as a frame, or ends the recording if the frame would exceed the size limit.
    fn push(&mut self, value: &impl Serialize) -> Result<(), TypedError> {
        if self.ended {
            return Ok(());
        }

        let value = encode(value)?;
        // Room must remain for the final `End` frame, whose value takes two bytes.
        let end_len = FRAME_HEAD_LEN + 2;
        let total_len = self.bytes_taken + (self.pending.len() + FRAME_HEAD_LEN + value.len() + end_len) as u64;
        if total_len > self.bytes_max {
            self.push_end(true);
        } else {
            self.push_frame(&value);
        }
        Ok(())
    }

    fn push_end(&mut self, is_full: bool) {
        let end: Entry<'_, ()> = Entry::End { is_full };
        self.push_frame(&encode(&end).expect("two small numbers can be encoded"));
        self.ended = true;
    }

    fn push_frame(&mut self, value: &[u8]) {
        self.pending.extend_from_slice(&(value.len() as u32).to_le_bytes());
        self.pending.extend_from_slice(&crc32fast::hash(value).to_le_bytes());
        self.pending.extend_from_slice(value);
    }
}

/// A checksum of everything that a node returns. The order within the results, the datagrams and the events matters,
/// but not how these three kinds are interleaved.
#[derive(Debug, Clone, Default)]
pub struct Outputs {
    results: crc32fast::Hasher,
    datagrams: crc32fast::Hasher,
    events: crc32fast::Hasher,
    count: u32,
}

impl Outputs {
    /// Adds the result of an input.
    pub fn result<A: Address>(&mut self, result: &Result<Outcome<A>, InputError>) {
        self.results.update(alloc::format!("{result:?}").as_bytes());
        self.count += 1;
    }

    /// Adds a datagram.
    pub fn transmit<A: Address>(&mut self, to: &A, bytes: &[u8]) {
        self.datagrams.update(alloc::format!("{to:?}").as_bytes());
        self.datagrams.update(bytes);
        self.count += 1;
    }

    /// Adds an event.
    pub fn event<A: Address>(&mut self, event: &Event<A>) {
        self.events.update(alloc::format!("{event:?}").as_bytes());
        self.count += 1;
    }

    /// Returns the checksum and begins a new one.
    pub fn take(&mut self) -> u32 {
        let Self { results, datagrams, events, count } = core::mem::take(self);
        let parts = [results.finalize(), datagrams.finalize(), events.finalize(), count];
        crc32fast::hash(&parts.map(u32::to_le_bytes).concat())
    }

    /// Returns true if nothing was added since the last [`take`](Self::take).
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

/// Reader of a recording in memory.
#[derive(Debug, Clone)]
pub struct Reader<'a> {
    bytes: &'a [u8],
    /// The offset of `bytes` in the recording.
    offset: u64,
    version: u16,
}

impl<'a> Reader<'a> {
    /// Reads the birth, and returns it with a reader for the entries that follow.
    ///
    /// # Errors
    /// Returns a [`ReplayError`] if the bytes are not a recording of a supported version, or if the birth is damaged.
    pub fn new<A: Address + Deserialize<'a>>(bytes: &'a [u8]) -> Result<(Birth<A>, Self), ReplayError> {
        let (head, rest) = bytes.split_first_chunk::<HEAD_LEN>().ok_or(ReplayError::Foreign)?;
        if head[..MAGIC.len()] != MAGIC {
            return Err(ReplayError::Foreign);
        }

        let version = u16::from_le_bytes([head[8], head[9]]);
        if !(VERSION_MIN..=RECORDING_VERSION).contains(&version) {
            return Err(ReplayError::Version(version));
        }

        let mut reader = Self { bytes: rest, offset: HEAD_LEN as u64, version };
        let birth: Birth<A> = reader
            .next_value()?
            .ok_or(ReplayError::Damaged { at: HEAD_LEN as u64 })?;
        Ok((birth, reader))
    }

    /// Returns true if the recording has an earlier version. Its node spoke another protocol, so a replay may differ.
    #[must_use]
    pub const fn is_older(&self) -> bool {
        self.version < RECORDING_VERSION
    }

    /// Returns the next entry, and skips requests. To replay a driver that makes requests, use
    /// [`next_frame`](Self::next_frame).
    ///
    /// # Errors
    /// Returns [`ReplayError::Damaged`] if a frame is damaged.
    pub fn next_entry<A: Address + Deserialize<'a>>(&mut self) -> Result<Option<Entry<'a, A>>, ReplayError> {
        while let Some(frame) = self.next_frame()? {
            if let Frame::Entry(entry) = frame {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    /// Returns the next frame, or `None` if no complete frame is left.
    ///
    /// # Errors
    /// Returns [`ReplayError::Damaged`] if the frame is damaged.
    pub fn next_frame<A: Address + Deserialize<'a>>(&mut self) -> Result<Option<Frame<'a, A>>, ReplayError> {
        if self.bytes.get(FRAME_HEAD_LEN) == Some(&REQUEST_TAG) {
            return Ok(self
                .next_value()?
                .map(|(_, at, request): (u8, _, _)| Frame::Request(at, request)));
        }
        Ok(self.next_value()?.map(Frame::Entry))
    }

    /// Returns the number of bytes that were not read.
    #[must_use]
    pub fn rest(&self) -> usize {
        self.bytes.len()
    }

    /// Verifies and decodes the value of the next frame. Returns `None` if no complete frame is left.
    fn next_value<T: Deserialize<'a>>(&mut self) -> Result<Option<T>, ReplayError> {
        let damaged = ReplayError::Damaged { at: self.offset };
        let Some((&[l0, l1, l2, l3, c0, c1, c2, c3], rest)) = self.bytes.split_first_chunk::<FRAME_HEAD_LEN>() else {
            return Ok(None);
        };
        let len = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
        if len > LIMIT {
            return Err(damaged);
        }

        let Some((value, rest)) = rest.split_at_checked(len) else {
            return Ok(None);
        };
        if crc32fast::hash(value) != u32::from_le_bytes([c0, c1, c2, c3]) {
            return Err(damaged);
        }

        self.bytes = rest;
        self.offset += (FRAME_HEAD_LEN + len) as u64;
        decode(value).map(Some).map_err(|_| damaged)
    }
}

/// Reason why a recording cannot be replayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplayError {
    /// The bytes do not begin like a recording.
    Foreign,
    /// The recording has another version.
    Version(u16),
    /// A frame is damaged, or another version of this program wrote it.
    Damaged {
        /// The offset of the frame in the recording, in bytes.
        at: u64,
    },
    /// A key of the node was not given.
    Keys,
    /// The configuration is not valid.
    Config(ConfigError),
    /// The snapshot cannot be used.
    Snapshot(SnapshotError),
}

impl From<ConfigError> for ReplayError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}

impl From<RestoreError> for ReplayError {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Config(error) => Self::Config(error),
            RestoreError::Snapshot(error) => Self::Snapshot(error),
        }
    }
}

impl fmt::Display for ReplayError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Foreign => f.write_str("this is no recording of a node"),
            Self::Version(version) => {
                write!(
                    f,
                    "the recording has version {version}, and this program reads version {RECORDING_VERSION}"
                )?;
                f.write_str(" (see docs/dev/formats.md)")
            }
            Self::Damaged { at } => write!(
                f,
                "the recording is damaged at byte {at}, or of another program version"
            ),
            Self::Keys => f.write_str("the node had keys, which no recording holds, and not all of them were given"),
            Self::Config(error) => write!(f, "the recorded configuration is not valid: {error}"),
            Self::Snapshot(error) => write!(f, "the recorded snapshot cannot be used: {error}"),
        }
    }
}

impl core::error::Error for ReplayError {}

#[cfg(test)]
mod tests;
