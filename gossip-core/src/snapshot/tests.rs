//! Tests of the byte format of snapshots.

use alloc::vec::Vec;
use core::net::SocketAddr;

use proptest::prelude::{Strategy, any, prop, proptest};

use super::*;

const CLUSTER: ClusterTag = ClusterTag(0xbeef);

/// The contents of a snapshot as owned values, which tests can generate and compare.
#[derive(Debug, Clone, PartialEq)]
struct SnapshotContents {
    local: SocketAddr,
    incarnation: u32,
    /// The version and the bytes of the metadata.
    metadata: (u32, Vec<u8>),
    seeds: Vec<SocketAddr>,
    members: Vec<SocketAddr>,
    /// The node may have forgotten the identities of events of this age or older.
    forgotten_before: Option<Duration>,
    events: Vec<RememberedId<SocketAddr>>,
}

impl SnapshotContents {
    /// Encodes the contents as a snapshot.
    fn encode(&self) -> Vec<u8> {
        // The writer must append to what the buffer already holds. These 21 bytes are cut off again below.
        let mut out = b"what was there before".to_vec();
        let mut writer = SnapshotWriter::begin(&mut out, CLUSTER);
        let metadata = Metadata { version: self.metadata.0, bytes: &self.metadata.1 };
        writer.write_node(self.local, self.incarnation, metadata);
        writer.write_addresses(self.seeds.iter().copied());
        writer.write_addresses(self.members.iter().copied());
        writer.write_events(self.forgotten_before, self.events.iter().copied());
        writer.finish();
        out.split_off(21)
    }

    fn from_snapshot(snapshot: &Snapshot<'_, SocketAddr>) -> Self {
        Self {
            local: snapshot.local,
            incarnation: snapshot.incarnation,
            metadata: (snapshot.metadata.version, snapshot.metadata.bytes.to_vec()),
            seeds: snapshot.seeds().collect(),
            members: snapshot.members().collect(),
            forgotten_before: snapshot.forgotten_before,
            events: snapshot.events().collect(),
        }
    }
}

fn parse(bytes: &[u8]) -> Result<Snapshot<'_, SocketAddr>, SnapshotError> {
    Snapshot::parse(bytes)
}

fn addr(text: &str) -> SocketAddr {
    text.parse().unwrap()
}

/// Returns the contents of the golden vector, which has an example of every field.
fn golden_contents() -> SnapshotContents {
    let ms = Duration::from_millis;
    let remembered = |origin, sequence, remaining, age| RememberedId {
        id: EventId { origin: addr(origin), sequence },
        remaining: ms(remaining),
        age: ms(age),
    };

    SnapshotContents {
        local: addr("10.0.0.1:7400"),
        incarnation: 3,
        metadata: (2, b"m".to_vec()),
        seeds: alloc::vec![addr("10.0.0.9:7400")],
        members: ["10.0.0.2:7400", "10.0.0.3:7400", "[::1]:7400"].map(addr).to_vec(),
        forgotten_before: Some(ms(5)),
        events: alloc::vec![
            remembered("10.0.0.2:7400", 7, 1_000, 200),
            remembered("10.0.0.2:7400", 6, 1_064, 199),
            remembered("10.0.0.3:7400", u64::MAX, 1_064, 0),
        ],
    }
}

/// These are the bytes of version 1. They may never change once the version is released.
#[test]
fn golden_vector_of_version_1() {
    let bytes = golden_contents().encode();
    let expected = "68736e70 01 beef 00000065 bf5c5d14 \
                    040a0000011ce8 03 02 01 6d \
                    00000001 00 040a0000091ce8 \
                    00000003 00 040a0000021ce8 42 03 00 06 00000000000000000000000000000001 1ce8 \
                    06 00000003 00 040a0000021ce8 0e d00f 9003 \
                    70 01 8001 01 \
                    42 03 0d 00 8d03";

    let hex: std::string::String = bytes.iter().map(|byte| alloc::format!("{byte:02x}")).collect();
    assert_eq!(hex, expected.replace(' ', ""));
    assert_eq!(
        SnapshotContents::from_snapshot(&parse(&bytes).unwrap()),
        golden_contents()
    );
}

#[test]
fn each_kind_of_invalid_snapshot_has_its_error() {
    let good = golden_contents().encode();
    let error = |bytes: &[u8]| parse(bytes).unwrap_err();

    for len in 0..good.len() {
        // The magic bytes and the version take 5 bytes, and the whole header takes 15.
        let expected = match len {
            0..5 => SnapshotError::Foreign,
            5..15 => SnapshotError::Length { len, stated: 15 },
            _ => SnapshotError::Length { len, stated: good.len() },
        };
        assert_eq!(error(&good[..len]), expected);
    }

    let longer = [&good[..], &[0]].concat();
    assert_eq!(
        error(&longer),
        SnapshotError::Length { len: good.len() + 1, stated: good.len() }
    );

    for at in 0..good.len() {
        for bit in 0..8 {
            let mut bytes = good.clone();
            bytes[at] ^= 1 << bit;
            match error(&bytes) {
                SnapshotError::Foreign => assert!(at < 4),
                SnapshotError::Version(version) => assert!(at == 4 && version == bytes[4]),
                SnapshotError::Length { .. } => assert!((7..11).contains(&at)),
                SnapshotError::Damaged => assert!(!(7..11).contains(&at) && at > 4),
                other => panic!("{other:?} for byte {at}"),
            }
        }
    }
}

/// Corrects the length and the checksum in the header after the bytes were changed.
fn reseal(bytes: &mut [u8]) {
    let len = (bytes.len() as u32).to_be_bytes();
    bytes[LENGTH_OFFSET..CHECKSUM_OFFSET].copy_from_slice(&len);
    let checksum = crc(bytes).to_be_bytes();
    bytes[CHECKSUM_OFFSET..BODY_OFFSET].copy_from_slice(&checksum);
}

#[test]
fn forged_counts_and_trailing_bytes_are_malformed() {
    let good = golden_contents().encode();
    let mut trailing = [&good[..], &[0]].concat();
    reseal(&mut trailing);
    assert_eq!(parse(&trailing).unwrap_err(), SnapshotError::Malformed);

    // The number of seeds follows the node's address, incarnation and metadata, which take 11 bytes here.
    let mut forged = good.clone();
    forged[BODY_OFFSET + 11..BODY_OFFSET + 15].copy_from_slice(&[0xff; 4]);
    reseal(&mut forged);
    assert_eq!(parse(&forged).unwrap_err(), SnapshotError::Malformed);
}

fn arb_addr() -> impl Strategy<Value = SocketAddr> {
    any::<(bool, [u8; 2], bool)>().prop_map(|(v6, [a, b], port)| {
        let port = if port { 7400 } else { 9 };
        if v6 {
            SocketAddr::from(([a.into(), 0, 0, 0, 0, 0, 0, b.into()], port))
        } else {
            ([10, a, 0, b], port).into()
        }
    })
}

fn arb_contents() -> impl Strategy<Value = SnapshotContents> {
    let addresses = || prop::collection::vec(arb_addr(), 0..8);
    let remembered =
        (arb_addr(), any::<u64>(), any::<u32>(), any::<u32>()).prop_map(|(origin, sequence, left, age)| {
            let [remaining, age] = [left, age].map(|ms| Duration::from_millis(ms.into()));
            RememberedId { id: EventId { origin, sequence }, remaining, age }
        });

    let node = (arb_addr(), 0..=INCARNATION_MAX, any::<(u32, Vec<u8>)>());
    let forgotten_before = any::<Option<u32>>().prop_map(|age| age.map(|ms| Duration::from_millis(ms.into())));
    (
        node,
        addresses(),
        addresses(),
        forgotten_before,
        prop::collection::vec(remembered, 0..8),
    )
        .prop_map(
            |((local, incarnation, mut metadata), seeds, members, forgotten_before, events)| {
                metadata.1.truncate(METADATA_MAX);
                SnapshotContents {
                    local,
                    incarnation,
                    metadata,
                    seeds,
                    members,
                    forgotten_before,
                    events,
                }
            },
        )
}

proptest! {
    #[test]
    fn a_composed_snapshot_can_be_parsed(contents in arb_contents()) {
        assert_eq!(SnapshotContents::from_snapshot(&parse(&contents.encode()).unwrap()), contents);
    }

    /// Random bytes never panic. If they can be parsed, composing the contents gives the same bytes.
    #[test]
    fn a_parsed_snapshot_is_composed_to_the_same_bytes(
        contents in arb_contents(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        cut in any::<prop::sample::Index>(),
        shorten: bool,
    ) {
        let mut bytes = contents.encode();
        for (at, value) in changes {
            let at = BODY_OFFSET + at.index(bytes.len() - BODY_OFFSET);
            bytes[at] = value;
        }

        if shorten {
            bytes.truncate(BODY_OFFSET + cut.index(bytes.len() - BODY_OFFSET));
        }
        reseal(&mut bytes);

        if let Ok(snapshot) = parse(&bytes) {
            let composed = SnapshotContents::from_snapshot(&snapshot).encode();
            let mut reader = Reader::new(&bytes[BODY_OFFSET..]);
            if read_body::<SocketAddr>(CLUSTER, reader.clone()).is_none() {
                // The body does not fit the current layout, so it was read in that of release 0.1.0. Remove that
                // layout's additional sequence number, which parsing does not keep. `sealed_snapshot` adds a header.
                read_identity::<SocketAddr>(&mut reader).unwrap();
                let identity = &bytes[BODY_OFFSET..bytes.len() - reader.rest().len()];
                reader.varint().unwrap();
                bytes = sealed_snapshot(CLUSTER, &[identity, reader.rest()].concat());
            }
            assert_eq!(composed, bytes);
        }
    }

    #[test]
    fn foreign_bytes_are_refused(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
        assert!(parse(&bytes).is_err());
    }
}

#[test]
fn the_first_layout_is_read_with_any_sequence_number() {
    let address = |last| SocketAddr::from(([10, 0, 0, last], 7400));
    let second = Duration::from_secs(1);
    let event = |last| RememberedId {
        id: EventId { origin: address(last), sequence: 9 },
        remaining: second,
        age: second,
    };
    // The layout of release 0.1.0 has a sequence number after the node's identity. These are varints of several
    // lengths.
    for sequence in [
        &[0][..],
        &[1],
        &[0xac, 2],
        &[0x80, 0x80, 0xc0, 0xe8, 0xed, 0xfd, 0xaa, 0xd1, 1],
    ] {
        for case in 0..6_u32.pow(5) {
            let [version, len, seeds, members, events] = [0, 1, 2, 3, 4].map(|n| (case / 6_u32.pow(n) % 6) as u8);
            let contents = SnapshotContents {
                local: address(99),
                incarnation: 7,
                metadata: (version.into(), (0..len).collect()),
                seeds: (0..seeds).map(address).collect(),
                members: (0..members).map(address).collect(),
                forgotten_before: Some(second),
                events: (0..events).map(event).collect(),
            };

            let current = contents.encode();
            // The identity is an address of 7 bytes and an incarnation of 1 byte.
            let (identity, state) = current[BODY_OFFSET..].split_at(8);
            let old = sealed_snapshot(CLUSTER, &[identity, sequence, state].concat());

            let mut read = SnapshotContents::from_snapshot(&Snapshot::parse(&old).unwrap());
            // Such a snapshot also fits the current layout, and then its metadata are misread.
            if version == len + 1 {
                read.metadata = contents.metadata.clone();
            }
            assert_eq!(read, contents, "{sequence:?}");
        }
    }
}
