//! Defines the byte format of snapshots, from which a restarted node continues. `Node::snapshot` writes them, and
//! `Node::restore` uses them.
//!
//! ```text
//!  byte 0       4         5             7                   11                              15
//!  +-----------+---------+-------------+-------------------+------------------------------+---------------------
//!  | "hsnp"    | version | cluster tag | length u32 of all | CRC-32 of all other bytes    | the node, as below
//!  |           | 01h     | u16         |                   |                              |
//!  +-----------+---------+-------------+-------------------+------------------------------+---------------------
//!  node:     its address, incarnation v, version v and length v and bytes of its metadata
//!  seeds:    count u32, then as many addresses
//!  members:  count u32, then as many addresses: alive, suspect and dead
//!  events:   1 + the age v (ms) beyond which an event's identity may have been forgotten, or 0 if there is none;
//!            count u32, then for each identity: its origin's address, its sequence z, the time z (ms) for which it
//!            is still remembered, its age z (ms). A time of 0 means that the event is forgotten, and so are the
//!            events with lower numbers from the same run of its origin
//! ```
//! Integers are in network order. `v` is an unsigned LEB128 varint. `z` is a varint that holds the zigzag-encoded
//! difference from the previous entry.
//!
//! An address is written as its difference from the previous address in the same list: one byte that says how many
//! leading and trailing bytes are the same, and then the bytes in between. Alternatively it is written as a zero byte
//! and the whole address. So a member takes two to eight bytes in IPv4.
//!
//! Members are restored only as addresses to contact, because their states may have changed. The first member that
//! answers knows the current states.
//!
//! The bytes may come from a damaged file or an attacker. Parsing allocates nothing, and refuses invalid bytes with a
//! reason.

mod first_layout;

use alloc::vec::Vec;
use core::fmt;
use core::marker::PhantomData;
use core::time::Duration;

use crate::config::{ClusterTag, ConfigError};
use crate::model::address::Address;
use crate::model::event::EventId;
use crate::model::member::{INCARNATION_MAX, METADATA_MAX, Metadata};
use crate::wire::{PreviousAddress, Reader, Writer, unzigzag, zigzag};

const MAGIC: [u8; 4] = *b"hsnp";

/// Version of the snapshots that this code writes and reads.
pub const SNAPSHOT_VERSION: u8 = 1;

/// The offset of the length field. `CHECKSUM_OFFSET` and `BODY_OFFSET` are the offsets of the next two parts.
const LENGTH_OFFSET: usize = 7;
const CHECKSUM_OFFSET: usize = 11;
const BODY_OFFSET: usize = 15;

/// The room reserved for an entry besides its address: three 64-bit varints, the byte before the address, and some
/// spare.
const ENTRY_LEN_MAX: usize = 64;

/// Reason why a snapshot cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The bytes do not begin like a snapshot.
    Foreign,
    /// The snapshot has another version.
    Version(u8),
    /// Bytes are missing at the end, or there are too many.
    Length {
        /// The actual number of bytes.
        len: usize,
        /// The number of bytes that the snapshot's header states.
        stated: usize,
    },
    /// The checksum does not match.
    Damaged,
    /// The checksum is right, but the contents are not valid.
    Malformed,
    /// The snapshot was taken by a node of another cluster.
    Cluster(ClusterTag),
    /// The snapshot was taken by a node at another address, and therefore by another member.
    Address,
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Foreign => f.write_str("this is no snapshot of a node"),
            Self::Version(version) => {
                write!(
                    f,
                    "the snapshot has version {version}, this program reads version {SNAPSHOT_VERSION}"
                )
            }
            Self::Length { len, stated } => write!(f, "the snapshot has {len} bytes and should have {stated}"),
            Self::Damaged => f.write_str("the snapshot is damaged: its checksum does not match"),
            Self::Malformed => f.write_str("the contents of the snapshot are not valid"),
            Self::Cluster(tag) => write!(
                f,
                "the snapshot is of a node of another cluster, with tag {:#06x}",
                tag.0
            ),
            Self::Address => f.write_str("the snapshot is of a node at another address"),
        }
    }
}

impl core::error::Error for SnapshotError {}

/// Reason why a node cannot be restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreError {
    /// The snapshot cannot be used. [`Node::new`](crate::Node::new) creates a node without it.
    Snapshot(SnapshotError),
    /// Error of [`Node::new`](crate::Node::new).
    Config(ConfigError),
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Snapshot(error) => error.fmt(f),
            Self::Config(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for RestoreError {}

impl From<SnapshotError> for RestoreError {
    fn from(error: SnapshotError) -> Self {
        Self::Snapshot(error)
    }
}

impl From<ConfigError> for RestoreError {
    fn from(error: ConfigError) -> Self {
        Self::Config(error)
    }
}

/// A parsed and fully validated snapshot. It borrows the bytes from which it was parsed.
#[derive(Debug, Clone)]
pub struct Snapshot<'a, A> {
    /// Cluster of the node.
    pub cluster: ClusterTag,
    /// Address of the node.
    pub local: A,
    /// The node's incarnation. The node may have used higher ones since the snapshot was taken.
    pub incarnation: u32,
    /// The node's metadata.
    pub metadata: Metadata<'a>,
    /// The node may have forgotten the identities of events of this age or older.
    pub(crate) forgotten_before: Option<Duration>,
    seeds: EncodedList<'a>,
    members: EncodedList<'a>,
    events: EncodedList<'a>,
    address: PhantomData<A>,
}

/// An encoded list, whose entries are decoded on demand.
#[derive(Debug, Clone)]
struct EncodedList<'a> {
    count: u32,
    reader: Reader<'a>,
}

/// A remembered identity of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RememberedId<A> {
    pub(crate) id: EventId<A>,
    /// The time for which the identity is still remembered. Zero means that this event is forgotten, and so are the
    /// events with lower numbers from the same run of its origin.
    pub(crate) remaining: Duration,
    /// Age of the event.
    pub(crate) age: Duration,
}

impl<'a, A: Address> Snapshot<'a, A> {
    /// Reads a snapshot.
    ///
    /// # Errors
    /// Returns a [`SnapshotError`] if the bytes are not a valid snapshot. The cluster and the address are checked only
    /// later, by [`Node::restore`](crate::Node::restore).
    pub fn parse(bytes: &'a [u8]) -> Result<Self, SnapshotError> {
        let mut header = Reader::new(bytes);
        if header.bytes(MAGIC.len()) != Some(&MAGIC) {
            return Err(SnapshotError::Foreign);
        }

        let version = header.u8().ok_or(SnapshotError::Foreign)?;
        if version != SNAPSHOT_VERSION {
            return Err(SnapshotError::Version(version));
        }

        let (cluster, stated, checksum) =
            read_header(&mut header).ok_or(SnapshotError::Length { len: bytes.len(), stated: BODY_OFFSET })?;
        if bytes.len() != stated {
            return Err(SnapshotError::Length { len: bytes.len(), stated });
        }
        if crc(bytes) != checksum {
            return Err(SnapshotError::Damaged);
        }

        // The snapshots of release 0.1.0 state the same version, but have another layout, which is tried second.
        let current = read_body(cluster, header.clone());
        current
            .or_else(|| first_layout::read(cluster, header))
            .ok_or(SnapshotError::Malformed)
    }

    /// Returns the seeds of the node.
    pub fn seeds(&self) -> impl Iterator<Item = A> {
        self.seeds.entries(read_address)
    }

    /// Returns the addresses of the members that the node knew: alive, suspect and dead.
    pub fn members(&self) -> impl Iterator<Item = A> {
        self.members.entries(read_address)
    }

    /// Returns the event identities that the node remembered.
    pub(crate) fn events(&self) -> impl Iterator<Item = RememberedId<A>> {
        let mut last = [0; 3];
        self.events
            .entries(move |reader, previous| read_remembered(reader, previous, &mut last))
    }
}

impl<'a> EncodedList<'a> {
    /// Returns the entries up to the first that cannot be read.
    fn entries<T>(
        &self,
        mut read: impl FnMut(&mut Reader<'a>, &mut PreviousAddress) -> Option<T>,
    ) -> impl Iterator<Item = T> {
        let mut reader = self.reader.clone();
        let mut previous = PreviousAddress::NONE;
        (0..self.count).map_while(move |_| read(&mut reader, &mut previous))
    }
}

/// Reads the header fields after the version: the cluster tag, the length and the checksum.
fn read_header(reader: &mut Reader<'_>) -> Option<(ClusterTag, usize, u32)> {
    let tag = u16::from_be_bytes([reader.u8()?, reader.u8()?]);
    let len = usize::try_from(reader.u32()?).ok()?;
    let checksum = reader.u32()?;
    Some((ClusterTag(tag), len, checksum))
}

/// Returns the CRC-32 of all bytes of a snapshot except its checksum field.
fn crc(bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&bytes[..CHECKSUM_OFFSET]);
    hasher.update(&bytes[BODY_OFFSET..]);
    hasher.finalize()
}

fn read_body<A: Address>(cluster: ClusterTag, mut reader: Reader<'_>) -> Option<Snapshot<'_, A>> {
    let identity = read_identity(&mut reader)?;
    read_state(cluster, identity, reader)
}

/// Reads the address and the incarnation of the node.
fn read_identity<A: Address>(reader: &mut Reader<'_>) -> Option<(A, u32)> {
    let address = reader.address()?;
    let incarnation = reader.varint32()?;
    (incarnation <= INCARNATION_MAX).then_some((address, incarnation))
}

/// Reads everything from the metadata to the end.
fn read_state<A: Address>(
    cluster: ClusterTag,
    (local, incarnation): (A, u32),
    mut reader: Reader<'_>,
) -> Option<Snapshot<'_, A>> {
    let metadata = Metadata {
        version: reader.varint32()?,
        bytes: reader.string(METADATA_MAX)?,
    };
    let seeds = read_list(&mut reader, read_address::<A>)?;
    let members = read_list(&mut reader, read_address::<A>)?;

    let forgotten_before = reader.varint()?.checked_sub(1).map(Duration::from_millis);
    let mut last = [0; 3];
    let events = read_list(&mut reader, |reader, previous| {
        read_remembered::<A>(reader, previous, &mut last)
    })?;

    reader.rest().is_empty().then_some(Snapshot {
        cluster,
        local,
        incarnation,
        metadata,
        forgotten_before,
        seeds,
        members,
        events,
        address: PhantomData,
    })
}

/// Reads a list and checks all entries.
fn read_list<'a, T>(
    reader: &mut Reader<'a>,
    mut read: impl FnMut(&mut Reader<'a>, &mut PreviousAddress) -> Option<T>,
) -> Option<EncodedList<'a>> {
    let list = EncodedList { count: reader.u32()?, reader: reader.clone() };
    let mut previous = PreviousAddress::NONE;
    for _ in 0..list.count {
        read(reader, &mut previous)?;
    }
    Some(list)
}

fn read_address<A: Address>(reader: &mut Reader<'_>, previous: &mut PreviousAddress) -> Option<A> {
    if *reader.rest().first()? == 0 {
        reader.u8()?;
        previous.read_plain(reader)
    } else {
        // `false` means that these bytes may not have been validated yet, so the form of the address is checked.
        previous.read_delta::<A, false>(reader)
    }
}

/// Reads one event identity. `last` holds the previous entry's sequence number, remaining time and age, to which this
/// entry's differences are added.
fn read_remembered<A: Address>(
    reader: &mut Reader<'_>,
    previous: &mut PreviousAddress,
    last: &mut [u64; 3],
) -> Option<RememberedId<A>> {
    let origin = read_address(reader, previous)?;
    for number in last.iter_mut() {
        *number = number.wrapping_add_signed(unzigzag(reader.varint()?));
    }

    let [sequence, remaining, age] = *last;
    let remaining = Duration::from_millis(remaining);
    let age = Duration::from_millis(age);
    Some(RememberedId { id: EventId { origin, sequence }, remaining, age })
}

/// Writer of a snapshot.
pub(crate) struct SnapshotWriter<'v> {
    out: &'v mut Vec<u8>,
    start: usize,
}

impl<'v> SnapshotWriter<'v> {
    /// Appends the header to `out`. The length and the checksum stay zero until `finish`.
    pub(crate) fn begin(out: &'v mut Vec<u8>, cluster: ClusterTag) -> Self {
        let start = out.len();
        out.extend_from_slice(&MAGIC);
        out.push(SNAPSHOT_VERSION);
        out.extend_from_slice(&cluster.0.to_be_bytes());
        out.extend_from_slice(&[0; BODY_OFFSET - LENGTH_OFFSET]);
        Self { out, start }
    }

    pub(crate) fn write_node<A: Address>(&mut self, local: A, incarnation: u32, metadata: Metadata<'_>) {
        self.append(A::ENCODED_MAX + ENTRY_LEN_MAX + metadata.bytes.len(), |writer| {
            writer.address(&local)?;
            writer.varint(u64::from(incarnation))?;
            writer.varint(u64::from(metadata.version))?;
            writer.string(metadata.bytes)
        });
    }

    pub(crate) fn write_addresses<A: Address>(&mut self, addresses: impl Iterator<Item = A>) {
        self.write_list(A::ENCODED_MAX, addresses, |writer, previous, address| {
            write_address(writer, previous, &address)
        });
    }

    pub(crate) fn write_events<A: Address>(
        &mut self,
        forgotten_before: Option<Duration>,
        entries: impl Iterator<Item = RememberedId<A>>,
    ) {
        // One is added to the age, because 0 stands for `None`.
        let forgotten_before = forgotten_before.map_or(0, |age| millis(age).saturating_add(1));
        self.append(ENTRY_LEN_MAX, |writer| writer.varint(forgotten_before));

        let mut last = [0; 3];
        self.write_list(
            A::ENCODED_MAX,
            entries,
            |writer, previous, RememberedId { id, remaining, age }| {
                write_address(writer, previous, &id.origin)?;
                for (last, number) in last.iter_mut().zip([id.sequence, millis(remaining), millis(age)]) {
                    writer.varint(zigzag(number.wrapping_sub(*last).cast_signed()))?;
                    *last = number;
                }
                Some(())
            },
        );
    }

    pub(crate) fn finish(self) {
        write_length_and_checksum(&mut self.out[self.start..]);
    }

    /// Appends a count and the entries. An entry that cannot be written is left out.
    fn write_list<T>(
        &mut self,
        address_max: usize,
        entries: impl Iterator<Item = T>,
        mut write: impl FnMut(&mut Writer<'_>, &mut PreviousAddress, T) -> Option<()>,
    ) {
        let count_at = self.out.len();
        self.out.extend_from_slice(&[0; 4]);

        let mut count = 0_u32;
        let mut previous = PreviousAddress::NONE;
        for entry in entries {
            let is_written = self.append(address_max + ENTRY_LEN_MAX, |writer| {
                write(writer, &mut previous, entry)
            });
            count += u32::from(is_written);
        }

        self.out[count_at..count_at + 4].copy_from_slice(&count.to_be_bytes());
    }

    /// Appends what `write` produces, which may take up to `len_max` bytes. If `write` fails, appends nothing and
    /// returns false.
    fn append(&mut self, len_max: usize, write: impl FnOnce(&mut Writer<'_>) -> Option<()>) -> bool {
        let len = self.out.len();
        self.out.resize(len + len_max, 0);
        let mut writer = Writer::new(&mut self.out[len..]);
        let written = write(&mut writer).map(|()| writer.len());
        self.out.truncate(len + written.unwrap_or(0));
        written.is_some()
    }
}

fn write_length_and_checksum(snapshot: &mut [u8]) {
    // A length that does not fit into four bytes is clamped. The parser then refuses the snapshot.
    let len = u32::try_from(snapshot.len()).unwrap_or(u32::MAX);
    snapshot[LENGTH_OFFSET..CHECKSUM_OFFSET].copy_from_slice(&len.to_be_bytes());
    let checksum = crc(snapshot);
    snapshot[CHECKSUM_OFFSET..BODY_OFFSET].copy_from_slice(&checksum.to_be_bytes());
}

/// Returns a snapshot with this body and a valid header.
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
#[must_use]
pub fn sealed_snapshot(cluster: ClusterTag, body: &[u8]) -> Vec<u8> {
    let mut snapshot = Vec::new();
    let writer = SnapshotWriter::begin(&mut snapshot, cluster);
    writer.out.extend_from_slice(body);
    writer.finish();
    snapshot
}

fn write_address<A: Address>(writer: &mut Writer<'_>, previous: &mut PreviousAddress, address: &A) -> Option<()> {
    let coded = previous.encode_next(address)?;
    // Without shared leading and trailing bytes, a zero byte announces the whole address.
    if coded.shared_ends.is_none() {
        writer.u8(0)?;
    }
    *previous = coded.write(writer, address)?;
    Some(())
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
