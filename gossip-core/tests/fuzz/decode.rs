//! The fuzz target `decode`, whose input is one datagram. If the datagram can be decoded, encoding the values must give
//! the same bytes, and all decoded slices must point into the datagram.

use std::net::SocketAddr;
use std::vec;
use std::vec::Vec;

use gossip_core::wire::{self, DecodeError, Item, Message, VERSION};
use gossip_core::{Address, ClusterTag, INCARNATION_MAX, METADATA_MAX, MemberState};

use super::forge;

const CLUSTER: ClusterTag = ClusterTag(0xbeef);

/// Runs the target. Bit 0 of the first byte selects the address type. Unless bit 1 is set, a valid header is put before
/// the other bytes, and bit 2 selects its version.
pub fn run(data: &[u8]) {
    let Some((&mode, body)) = data.split_first() else {
        return;
    };
    let version = VERSION - 1 + (mode >> 2 & 1);
    let bytes = if mode & 2 == 0 {
        forge::with_header(body, CLUSTER, version)
    } else {
        body.to_vec()
    };
    let result = if mode & 1 == 0 {
        check::<SocketAddr>(&bytes, CLUSTER)
    } else {
        check::<u16>(&bytes, CLUSTER)
    };
    if mode & 2 == 0 {
        assert!(
            matches!(result, Ok(()) | Err(DecodeError::Malformed)),
            "the header is good: {result:?}"
        );
    }
}

/// Decodes a datagram, and asserts that its values are within their limits and encode to the same bytes. Returns the
/// error if the datagram cannot be decoded.
pub(crate) fn check<A: Address>(bytes: &[u8], cluster: ClusterTag) -> Result<(), DecodeError> {
    let datagram = wire::decode::<A>(bytes, cluster)?;
    assert!(datagram.sender.incarnation <= INCARNATION_MAX);
    if let Message::App { payload: body } | Message::Extension { body, .. } = datagram.message {
        assert_within(body, bytes);
    }

    let items: Vec<_> = datagram.items.collect();
    for item in &items {
        match item {
            Item::Rumor(rumor) => assert_within(rumor.payload, bytes),
            Item::Coordinate(coordinate) => assert!(coordinate.error().is_finite() && coordinate.error() >= 0.0),
            Item::Removal { incarnation, .. } => assert!(*incarnation <= INCARNATION_MAX),
            Item::Update(update) => {
                let state = update.claim.state;
                assert!(update.claim.incarnation <= INCARNATION_MAX);
                assert_eq!(update.accuser.is_some(), state == MemberState::Suspect);
                if let Some(metadata) = update.metadata {
                    assert!(
                        state.is_live() && metadata.version > 0 && metadata.bytes.len() <= METADATA_MAX,
                        "{update:?}"
                    );
                    assert_within(metadata.bytes, bytes);
                }
            }
        }
    }

    if datagram.version > 1 {
        // Decoding may have skipped extensions, so encoding would not give the same bytes.
        return Ok(());
    }

    let mut again = vec![0; bytes.len()];
    let len = forge::encode(&mut again, cluster, datagram.sender, &datagram.message, &items);
    // Byte 8 is the kind, plus 64 to ask for short responses. That bit is not part of `Message`, and it changes the
    // checksum, so the header is not compared.
    assert_eq!(again[8] | if datagram.wants_short { 64 } else { 0 }, bytes[8]);
    assert_eq!(&again[9..len], &bytes[9..], "{:?} {items:?}", datagram.message);
    Ok(())
}

/// Asserts that `part` points into the memory of `whole`.
fn assert_within(part: &[u8], whole: &[u8]) {
    assert!(whole.as_ptr_range().start <= part.as_ptr() && part.as_ptr_range().end <= whole.as_ptr_range().end);
}
