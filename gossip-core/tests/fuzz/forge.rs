//! Builds forged datagrams for the fuzz targets.

use std::vec::Vec;

use gossip_core::wire::{
    self, Encoder, HEADER_LEN, Item, Message, Part, Response, Rumor, RumorAttributes, RumorKind, SYMBOL_LEN, Sender,
    Update,
};
use gossip_core::{Address, Claim, ClusterTag, INCARNATION_MAX, MemberState, Metadata, Priority};

use super::script::{Script, ScriptAddress};

/// The upper bound for the index of the first symbol in a forged `SyncSketch` or `SyncMore`.
const FIRST_SYMBOL_END: u32 = 1 << 10;

/// Returns `body` behind a valid header with a correct checksum. Nothing is encrypted.
pub(crate) fn with_header(body: &[u8], cluster: ClusterTag, version: u8) -> Vec<u8> {
    let sender = Sender { incarnation: 0, digest: 0 };
    let mut datagram = encoded::<u16>(cluster, sender, &Message::Leave, &[]);
    datagram.truncate(HEADER_LEN);
    // The version follows the magic byte.
    datagram[1] = version;
    datagram.extend_from_slice(body);
    wire::reseal(&mut datagram);
    datagram
}

/// Returns a well-formed datagram with contents from the script, sometimes followed by arbitrary bytes. `digest` is the
/// receiver's digest, which the datagram may or may not match.
pub(crate) fn datagram<A: ScriptAddress>(script: &mut Script<'_>, cluster: ClusterTag, digest: u32) -> Vec<u8> {
    let sender = Sender {
        incarnation: incarnation(script),
        digest: match script.u8() % 3 {
            0 => digest,
            1 => !digest,
            _ => script.u32(),
        },
    };
    let message = message::<A>(script);
    let items: Vec<_> = (0..script.u8() % 8).map(|_| item::<A>(script)).collect();
    let mut datagram = encoded(cluster, sender, &message, &items);

    if script.bool() {
        // Append arbitrary bytes as further items. Most of them are invalid.
        datagram.extend_from_slice(script.string());
        wire::reseal(&mut datagram);
    }
    datagram
}

/// Returns the body of a `Receipt` that answers the poll numbered `token`. Its other fields are arbitrary, including
/// the holes.
pub(crate) fn receipt(token: u32, script: &mut Script<'_>) -> Vec<u8> {
    let mut buffer = [0; 256];
    let mut writer = wire::Writer::new(&mut buffer);
    let numbers = (0..2 + 2 * (script.u8() % 4)).map(|_| script.number());
    [token.into()]
        .into_iter()
        .chain(numbers)
        .for_each(|number| writer.varint(number).expect("it fits"));
    writer.written().to_vec()
}

pub(crate) fn encoded<A: Address>(
    cluster: ClusterTag,
    sender: Sender,
    message: &Message<'_, A>,
    items: &[Item<'_, A>],
) -> Vec<u8> {
    let mut buffer = [0; 4096];
    let len = encode(&mut buffer, cluster, sender, message, items);
    buffer[..len].to_vec()
}

/// Writes a datagram into a buffer that is long enough. Returns its length.
pub(crate) fn encode<A: Address>(
    buffer: &mut [u8],
    cluster: ClusterTag,
    sender: Sender,
    message: &Message<'_, A>,
    items: &[Item<'_, A>],
) -> usize {
    let mut encoder = Encoder::new(buffer, cluster, sender, message).expect("the message fits");
    for item in items {
        assert!(encoder.push(item), "{item:?} does not fit");
    }
    encoder.finish()
}

fn message<'a, A: ScriptAddress>(script: &mut Script<'a>) -> Message<'a, A> {
    let kind = script.u8() % 19;
    let seq = script.number() as u32;

    match kind {
        0 => Message::Ping { seq },
        1 => Message::Ack { seq },
        2 => Message::PingReq { seq, target: address(script) },
        3 => Message::Nack { seq },
        4 => Message::Gossip { answer: seq & 1 == 1 },
        5 => Message::Answer,
        6 => Message::Join { seq },
        7 => Message::Members,
        8 => Message::Leave,
        9 => {
            let bits = (seq % 7) as u8;
            // There are 2^bits buckets, each with a digest of four bytes.
            let len = 4 << bits;
            let digests = Some(script.bytes(len))
                .filter(|bytes| bytes.len() == len)
                .unwrap_or(&[0xa5; 256][..len]);
            Message::SyncOpen { bits, digests }
        }
        10 => {
            let (bits, buckets) = buckets(script);
            Message::SyncList { bits, want: script.bool(), buckets }
        }
        11 => {
            let (bits, buckets) = buckets(script);
            let symbols = script.string();
            let symbols = &symbols[..symbols.len() / SYMBOL_LEN * SYMBOL_LEN];
            Message::SyncSketch {
                bits,
                buckets,
                first: seq % FIRST_SYMBOL_END,
                symbols,
            }
        }
        12 => {
            let (bits, buckets) = buckets(script);
            Message::SyncMore {
                bits,
                buckets,
                first: seq % FIRST_SYMBOL_END,
                datagrams: script.u8(),
            }
        }
        13 => {
            // Each wanted item is named by a hash of four bytes.
            let identities = script.string();
            Message::SyncWant {
                identities: &identities[..identities.len() / 4 * 4],
            }
        }
        14 => {
            let part = match script.u8() % 4 {
                0 => Part::Received,
                1 => Part::Answer(script.string()),
                other => Part::Acknowledged { answer: other == 2 },
            };
            Message::Response(Response { sequence: u64::from(seq), part })
        }
        15 => Message::Prove { seq, echo: script.u32(), to: address(script) },
        _ => Message::App { payload: script.string() },
    }
}

/// Returns the `bits` of an anti-entropy exchange, and a bit mask that selects some of its 2^bits buckets.
fn buckets(script: &mut Script<'_>) -> (u8, u64) {
    let bits = script.u8() % 7;
    (bits, script.number() & u64::MAX >> (64 - (1 << bits)))
}

fn item<'a, A: ScriptAddress>(script: &mut Script<'a>) -> Item<'a, A> {
    let addr = address(script);

    if script.bool() {
        let sequence = script.number();
        return Item::Rumor(Rumor {
            origin: addr,
            sequence,
            age_ms: script.number() as u32,
            hops: script.u8(),
            attributes: attributes(script),
            payload: script.string(),
        });
    }

    let state = script.pick(&[
        MemberState::Alive,
        MemberState::Suspect,
        MemberState::Dead,
        MemberState::Left,
    ]);
    let claim = Claim { incarnation: incarnation(script), state };
    let accuser = (state == MemberState::Suspect).then(|| address(script));
    let metadata = (state.is_live() && script.bool()).then(|| {
        let version = (script.number() as u32).max(1);
        let len = usize::from(script.u8());
        Metadata { version, bytes: script.bytes(len) }
    });
    Item::Update(Update { addr, claim, accuser, metadata })
}

fn attributes(script: &mut Script<'_>) -> RumorAttributes {
    let choice = script.u8();
    RumorAttributes {
        priority: [Priority::Normal, Priority::Low, Priority::High, Priority::Urgent][usize::from(choice & 3)],
        lifetime_ms: (choice & 4 != 0).then(|| (script.number() as u32).max(1)),
        kind: match choice >> 3 & 3 {
            0..=2 => RumorKind::Event,
            _ => RumorKind::Query { receipts: choice & 32 != 0 },
        },
    }
}

fn incarnation(script: &mut Script<'_>) -> u32 {
    (script.number() as u32).min(INCARNATION_MAX)
}

/// Returns an address in canonical form, as decoding would return it.
fn address<A: ScriptAddress>(script: &mut Script<'_>) -> A {
    A::numbered(script.u8()).canonical()
}
