//! Tests of encoding and decoding unencrypted datagrams. A golden vector fixes the exact bytes of a released format.

use alloc::vec;
use alloc::vec::Vec;
use core::net::SocketAddr;

use proptest::prelude::{Just, Strategy, any, prop, prop_oneof, proptest};

use super::*;
use crate::model::event::Priority;
use crate::model::member::{Claim, INCARNATION_MAX, MemberState, Metadata};
use crate::wire::MAGIC;
use crate::wire::update::TAG_UPDATE;
use crate::wire::{Part, Response, RumorAttributes, RumorKind};

const CLUSTER: ClusterTag = ClusterTag(0xbeef);
const PING: Message<'_, u16> = Message::Ping { seq: 1 };
const PING_UDP: Message<'_, SocketAddr> = Message::Ping { seq: 5 };

/// Encodes a datagram in wire version 1.
fn encode<A: Address>(sender: Sender, message: &Message<'_, A>, items: &[Item<'_, A>]) -> Vec<u8> {
    let mut buffer = [0; 1400];
    let mut encoder = Encoder::empty(&mut buffer);
    encoder
        .reserve_header(Header::new(1, CLUSTER))
        .and_then(|()| encoder.begin(sender, message))
        .unwrap();
    for item in items {
        assert!(encoder.push(item), "{item:?} does not fit");
    }
    let len = encoder.finish();
    buffer[..len].to_vec()
}

/// These are the bytes of version 1. They may never change once the version is released.
#[test]
fn golden_vectors_of_version_1() {
    assert_eq!(ClusterTag::from_name("blue"), ClusterTag(0xcab4));
    let sender = Sender { incarnation: 300, digest: 0x0102_0304 };
    let peer: SocketAddr = "10.0.0.7:7400".parse().unwrap();
    // The groups are the magic byte with the version and the cluster tag, the checksum, the kind, the sender's
    // incarnation and digest, and the ping's number.
    let ping = encode(sender, &PING_UDP, &[]);
    assert_eq!(hex(&ping), "6801beef 61f5808f 01 ac02 01020304 05".replace(' ', ""));

    let items = [
        Item::Update(Update {
            addr: peer,
            claim: Claim { incarnation: 0, state: MemberState::Alive },
            accuser: None,
            metadata: Some(Metadata { version: 2, bytes: b"m" }),
        }),
        Item::Update(Update {
            addr: peer,
            claim: Claim { incarnation: 1, state: MemberState::Suspect },
            accuser: Some("10.0.0.8:7400".parse().unwrap()),
            metadata: None,
        }),
        Item::Rumor(Rumor {
            origin: peer,
            sequence: 2,
            age_ms: 130,
            hops: 3,
            attributes: RumorAttributes::default(),
            payload: b"hi",
        }),
    ];

    let gossip = encode(sender, &Message::Gossip { answer: true }, &items);
    // After the message, each line is one item, beginning with its tag. The second update has its address as the
    // difference from the first.
    let expected = "6801beef e0699cd5 05 ac02 01020304 01 \
                    48 040a0000071ce8 02 01 6d \
                    65 70 01 040a0000081ce8 \
                    80 040a0000071ce8 02 8201 03 02 6869";
    assert_eq!(hex(&gossip), expected.replace(' ', ""));

    let decoded = decode::<SocketAddr>(&gossip, CLUSTER).unwrap();
    assert_eq!(decoded.sender, sender);
    assert_eq!(decoded.message, Message::Gossip { answer: true });
    assert_eq!(decoded.items.collect::<Vec<_>>(), items);
}

/// A later version may add message kinds from 128 on, and items with a tag below 64, each with its length. A node of
/// this version skips them and reads the rest of the datagram.
#[test]
fn a_datagram_of_the_next_version_is_read_without_its_extensions() {
    let update = [TAG_UPDATE, 0, 7];
    let body = |kind: &[u8], items: &[u8]| [&[MAGIC, VERSION + 1, 0xbe, 0xef, 0, 0, 0, 0], kind, items].concat();
    let sender = [0, 1, 2, 3, 4];
    let new_message = [&[150][..], &sender, &[3, 9, 9, 9]].concat();
    let new_item = [&[0x3f, 2, 8, 8][..], &update, &[0x00, 0]].concat();
    let mut bytes = body(&new_message, &new_item);
    reseal(&mut bytes);

    let datagram = decode::<u16>(&bytes, CLUSTER).unwrap();
    assert_eq!((datagram.version, datagram.sender.digest), (VERSION + 1, 0x0102_0304));
    assert_eq!(datagram.message, Message::Extension { kind: 150, body: &[9, 9, 9] });
    let alive = Claim { incarnation: 0, state: MemberState::Alive };
    let known = Item::Update(Update {
        addr: 7,
        claim: alive,
        accuser: None,
        metadata: None,
    });
    assert_eq!(datagram.items.collect::<Vec<_>>(), [known]);

    let refused = |mut bytes: Vec<u8>| {
        reseal(&mut bytes);
        assert_eq!(
            decode::<u16>(&bytes, CLUSTER).unwrap_err(),
            DecodeError::Malformed,
            "{bytes:02x?}"
        );
    };
    // Version 1 has no extensions. A stated length must be correct, and an unknown kind below 128 is invalid.
    bytes[1] = 1;
    refused(bytes);
    refused(body(&new_message, &[0x3f, 3, 8, 8]));
    refused(body(&[&[99][..], &sender, &[0]].concat(), &[]));
}

#[test]
fn golden_vector_of_a_removal() {
    let bytes = encode(
        Sender { incarnation: 0, digest: 0 },
        &Message::<u16>::Answer,
        &[Item::Removal { addr: 7, incarnation: 300 }],
    );
    assert!(
        hex(&bytes).ends_with(&"50 0007 ac02".replace(' ', "")),
        "{}",
        hex(&bytes)
    );
}

#[test]
fn golden_vectors_of_events_with_attributes() {
    let sender = Sender { incarnation: 0, digest: 0 };
    let rumor = |sequence, priority, lifetime_ms, kind, payload| {
        let attributes = RumorAttributes { priority, lifetime_ms, kind };
        Item::Rumor(Rumor {
            origin: 7_u16,
            sequence,
            age_ms: 1,
            hops: 2,
            attributes,
            payload,
        })
    };
    let items = [
        rumor(9, Priority::Urgent, None, RumorKind::Event, &b"u"[..]),
        rumor(10, Priority::Low, Some(1_000), RumorKind::Event, b"l"),
    ];

    let bytes = encode(sender, &Message::<u16>::Answer, &items);
    let expected = "82 0007 09 01 02 01 75  8b 0007 0a 01 02 e807 01 6c";
    // The header, the kind and the sender take 14 bytes.
    assert_eq!(hex(&bytes[14..]), expected.replace(' ', ""));
    assert_eq!(decode::<u16>(&bytes, CLUSTER).unwrap().items.collect::<Vec<_>>(), items);

    // These tags are invalid: an event that asks for receipts, and a bit that no kind of event uses.
    for (at, value) in [(14, 0x86), (14, 0x92)] {
        let mut forged = bytes.clone();
        forged[at] = value;
        reseal(&mut forged);
        assert_eq!(
            decode::<u16>(&forged, CLUSTER).unwrap_err(),
            DecodeError::Malformed,
            "{value:#x} at {at}"
        );
    }
}

#[test]
fn golden_vector_of_a_coordinate() {
    // The tag is followed by the error, the height (two bytes), the adjustment and the four dimensions.
    let body = [0xc0, 32, 0x80, 0x01, 3, 0x80, 0x80, 0x40, 0, 1, 2];
    let items = [Item::<u16>::Coordinate(
        Coordinate::read(&mut Reader::new(&body[1..])).unwrap(),
    )];
    let bytes = encode(Sender { incarnation: 0, digest: 0 }, &PING, &items);
    assert_eq!(bytes[bytes.len() - body.len()..], body);
    assert_eq!(decode::<u16>(&bytes, CLUSTER).unwrap().items.collect::<Vec<_>>(), items);
}

#[test]
fn golden_vectors_of_queries() {
    let sender = Sender { incarnation: 0, digest: 0 };
    let attributes = RumorAttributes {
        priority: Priority::High,
        lifetime_ms: Some(500),
        kind: RumorKind::Query { receipts: true },
    };
    let query = Item::Rumor(Rumor {
        origin: 7_u16,
        sequence: 9,
        age_ms: 1,
        hops: 2,
        attributes,
        payload: b"q",
    });
    let bytes = encode(sender, &Message::<u16>::Answer, &[query]);
    assert_eq!(hex(&bytes[14..]), "ad 0007 09 01 02 f403 01 71".replace(' ', ""));

    let parts = [
        (Part::Received, "0f 00 00000000 00 ac02"),
        (Part::Answer(b"yes"), "0f 00 00000000 01 ac02 03 796573"),
        (Part::Acknowledged { answer: false }, "0f 00 00000000 02 ac02"),
        (Part::Acknowledged { answer: true }, "0f 00 00000000 03 ac02"),
    ];
    for (part, expected) in parts {
        let message: Message<'_, u16> = Message::Response(Response { sequence: 300, part });
        let bytes = encode(sender, &message, &[]);
        assert_eq!(hex(&bytes[8..]), expected.replace(' ', ""));
        assert_eq!(decode::<u16>(&bytes, CLUSTER).unwrap().message, message);

        let mut forged = bytes;
        // Byte 14 is the part of the response, and only 0 to 3 are valid.
        forged[14] = 4;
        reseal(&mut forged);
        assert_eq!(decode::<u16>(&forged, CLUSTER).unwrap_err(), DecodeError::Malformed);
    }
}

#[test]
fn each_kind_of_invalid_datagram_has_its_error() {
    let sender = Sender { incarnation: 0, digest: 0 };
    let good = encode(sender, &PING, &[]);
    let error = |bytes: &[u8]| decode::<u16>(bytes, CLUSTER).unwrap_err();
    for len in 0..HEADER_LEN {
        assert_eq!(error(&good[..len]), DecodeError::Foreign);
    }

    let change = |at: usize, value: u8| {
        let mut bytes = good.clone();
        bytes[at] = value;
        bytes
    };

    assert_eq!(error(&change(0, b'x')), DecodeError::Foreign);
    assert_eq!(error(&change(1, 0)), DecodeError::Version(0));
    assert_eq!(error(&change(1, VERSION + 2)), DecodeError::Version(VERSION + 2));
    assert_eq!(error(&change(2, 0)), DecodeError::Cluster(ClusterTag(0x00ef)));
    assert_eq!(error(&change(7, good[7] ^ 1)), DecodeError::Checksum);
    assert_eq!(error(&change(9, good[9] ^ 1)), DecodeError::Checksum);

    let mut unknown_kind = change(8, 99);
    reseal(&mut unknown_kind);
    assert_eq!(error(&unknown_kind), DecodeError::Malformed);
    let mut trailing = good.clone();
    trailing.push(0);
    reseal(&mut trailing);
    assert_eq!(error(&trailing), DecodeError::Malformed);

    for len in HEADER_LEN..good.len() {
        let mut cut = good[..len].to_vec();
        reseal(&mut cut);
        assert_eq!(error(&cut), DecodeError::Malformed, "cut to {len}");
    }
}

fn hex(bytes: &[u8]) -> alloc::string::String {
    bytes.iter().map(|byte| alloc::format!("{byte:02x}")).collect()
}

fn arb_claim() -> impl Strategy<Value = Claim> {
    let states = vec![
        MemberState::Alive,
        MemberState::Suspect,
        MemberState::Dead,
        MemberState::Left,
    ];
    (0..=INCARNATION_MAX, prop::sample::select(states)).prop_map(|(incarnation, state)| Claim { incarnation, state })
}

/// An `Item` that owns its bytes, so that proptest can generate it.
#[derive(Debug, Clone)]
enum OwnedItem {
    /// The address, claim, accuser, metadata version and metadata.
    Update(u16, Claim, u16, u32, Vec<u8>),
    /// The origin, sequence number, age in milliseconds, hops, attributes and payload.
    Rumor(u16, u64, u32, u8, RumorAttributes, Vec<u8>),
    /// The address and incarnation.
    Removal(u16, u32),
}

impl OwnedItem {
    fn as_item(&self) -> Item<'_, u16> {
        match self {
            Self::Update(addr, claim, accuser, version, bytes) => Item::Update(Update {
                addr: *addr,
                claim: *claim,
                accuser: (claim.state == MemberState::Suspect).then_some(*accuser),
                metadata: (claim.state.is_live() && *version > 0).then_some(Metadata { version: *version, bytes }),
            }),
            Self::Removal(addr, incarnation) => Item::Removal { addr: *addr, incarnation: *incarnation },
            Self::Rumor(origin, sequence, age_ms, hops, attributes, payload) => Item::Rumor(Rumor {
                origin: *origin,
                sequence: *sequence,
                age_ms: *age_ms,
                hops: *hops,
                attributes: *attributes,
                payload,
            }),
        }
    }
}

fn arb_attributes() -> impl Strategy<Value = RumorAttributes> {
    let priorities = vec![Priority::Low, Priority::Normal, Priority::High, Priority::Urgent];
    let kind = prop_oneof![
        Just(RumorKind::Event),
        any::<bool>().prop_map(|receipts| RumorKind::Query { receipts })
    ];
    (prop::sample::select(priorities), prop::option::of(1..=u32::MAX), kind)
        .prop_map(|(priority, lifetime_ms, kind)| RumorAttributes { priority, lifetime_ms, kind })
}

fn arb_item() -> impl Strategy<Value = OwnedItem> {
    let bytes = |max| prop::collection::vec(any::<u8>(), 0..max);
    prop_oneof![
        (
            any::<u16>(),
            arb_claim(),
            any::<u16>(),
            prop_oneof![Just(0), any::<u32>()],
            bytes(20)
        )
            .prop_map(|(a, c, s, v, m)| OwnedItem::Update(a, c, s, v, m)),
        (any::<u16>(), 0..=INCARNATION_MAX).prop_map(|(addr, incarnation)| OwnedItem::Removal(addr, incarnation)),
        (
            any::<u16>(),
            any::<u64>(),
            any::<u32>(),
            any::<u8>(),
            arb_attributes(),
            bytes(40)
        )
            .prop_map(|(origin, sequence, age, hops, attributes, payload)| {
                OwnedItem::Rumor(origin, sequence, age, hops, attributes, payload)
            }),
    ]
}

fn arb_message() -> impl Strategy<Value = Message<'static, u16>> {
    prop_oneof![
        any::<u32>().prop_map(|seq| Message::Ping { seq }),
        any::<u32>().prop_map(|seq| Message::Ack { seq }),
        any::<u32>().prop_map(|seq| Message::Nack { seq }),
        any::<(u32, u16)>().prop_map(|(seq, target)| Message::PingReq { seq, target }),
        any::<bool>().prop_map(|answer| Message::Gossip { answer }),
        Just(Message::Answer),
        any::<u32>().prop_map(|seq| Message::Join { seq }),
        any::<(u32, u32, u16)>().prop_map(|(seq, echo, to)| Message::Prove { seq, echo, to }),
        Just(Message::Members),
        Just(Message::Leave),
        (0..=BUCKET_BITS_MAX).prop_map(|bits| Message::SyncOpen { bits, digests: &[0xa5; 256][..4 << bits] }),
        any::<(bool, u64)>().prop_map(|(want, buckets)| Message::SyncList { bits: BUCKET_BITS_MAX, want, buckets }),
        (0..=SYMBOLS_MAX, 0..9_usize).prop_map(|(first, count)| Message::SyncSketch {
            bits: 1,
            buckets: 2,
            first,
            symbols: &[0x5a; 9 * SYMBOL_LEN][..count * SYMBOL_LEN]
        }),
        (0..=SYMBOLS_MAX, any::<u8>()).prop_map(|(first, datagrams)| Message::SyncMore {
            bits: 0,
            buckets: 1,
            first,
            datagrams
        }),
        (0..20_usize).prop_map(|count| Message::SyncWant { identities: &[7; 80][..4 * count] }),
        any::<u64>().prop_map(|sequence| Message::Response(Response { sequence, part: Part::Received })),
        any::<(u64, bool)>().prop_map(|(sequence, answer)| Message::Response(Response {
            sequence,
            part: Part::Acknowledged { answer }
        })),
        any::<u64>().prop_map(|sequence| Message::Response(Response { sequence, part: Part::Answer(b"an answer") })),
        Just(Message::App { payload: b"from one application to another" }),
    ]
}

proptest! {
    #[test]
    fn an_encoded_datagram_can_be_decoded(
        incarnation in 0..=INCARNATION_MAX,
        digest: u32,
        message in arb_message(),
        owned in prop::collection::vec(arb_item(), 0..8),
    ) {
        let sender = Sender { incarnation, digest };
        let items: Vec<_> = owned.iter().map(OwnedItem::as_item).collect();
        let bytes = encode(sender, &message, &items);

        let decoded = decode::<u16>(&bytes, CLUSTER).unwrap();
        assert_eq!(decoded.sender, sender);
        assert_eq!(decoded.message, message);
        assert_eq!(decoded.items.collect::<Vec<_>>(), items);
    }

    /// Damaged bytes never panic. If they can be decoded, encoding the values gives the same bytes, except for the
    /// extensions that the decoder skips.
    #[test]
    fn a_decoded_datagram_is_encoded_to_the_same_bytes(
        message in arb_message(),
        owned in prop::collection::vec(arb_item(), 0..4),
        changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..4),
    ) {
        let items: Vec<_> = owned.iter().map(OwnedItem::as_item).collect();
        let mut bytes = encode(Sender { incarnation: 1, digest: 2 }, &message, &items);

        for (place, byte) in changes {
            *place.get_mut(&mut bytes[HEADER_LEN..]) = byte;
        }
        reseal(&mut bytes);

        if let Ok(datagram) = decode::<u16>(&bytes, CLUSTER) {
            let items: Vec<_> = datagram.items.clone().collect();
            let mut again = encode(datagram.sender, &datagram.message, &items);
            // `encode` does not set the flag in the kind byte by which a sender asks for short answers.
            if datagram.wants_short {
                again[HEADER_LEN] |= WANTS_SHORT_BIT;
                reseal(&mut again);
            }

            assert!(again == bytes || again.len() < bytes.len(), "{again:?} from {bytes:?}");
            let decoded = decode::<u16>(&again, CLUSTER).unwrap();
            assert_eq!((decoded.sender, decoded.message), (datagram.sender, datagram.message));
            assert_eq!(decoded.items.collect::<Vec<_>>(), items);
        }
    }

    /// One changed bit anywhere in the first 18 bytes is noticed. The shortest datagram of this test has that length.
    #[test]
    fn a_flipped_bit_is_noticed(bit in 0_usize..8 * 18, owned in arb_item()) {
        let sender = Sender { incarnation: 1, digest: 2 };
        let mut bytes = encode(sender, &Message::Ping { seq: 9 }, &[owned.as_item()]);
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert!(decode::<u16>(&bytes, CLUSTER).is_err());
    }
}
