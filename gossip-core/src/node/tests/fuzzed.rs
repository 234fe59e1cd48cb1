//! Regression tests for bugs that fuzzing found. The inputs that found them are in `tests/fuzz/corpus`.

use core::net::{SocketAddr, SocketAddrV6};

use super::*;
use crate::wire::{Rumor, RumorAttributes};

#[test]
fn an_event_does_not_start_with_a_number_that_was_received() {
    let mut node = Node::new(NOW, Config::lan(), &Setup::zeroed(1_u16)).unwrap();
    let mut buffer = [0; 1400];
    let sender = Sender { incarnation: 0, digest: 0 };
    // An answer to a gossip message brings node 1 three events of its own former life.
    let mut encoder = Encoder::new(&mut buffer, Config::lan().cluster, sender, &Message::<u16>::Answer).unwrap();
    for sequence in [0, 1, 3] {
        let rumor = Rumor {
            origin: 1_u16,
            sequence,
            age_ms: 0,
            hops: 1,
            attributes: RumorAttributes::default(),
            payload: b"of a former life",
        };
        assert!(encoder.push(&Item::Rumor(rumor)));
    }
    let len = encoder.finish();
    let from = 2;
    receive(&mut node, NOW, from, &buffer[..len]).unwrap();

    let mut start_event = || node.handle(NOW, Input::Command(Command::raw_event(b"new"))).unwrap();
    assert_eq!(
        [start_event(), start_event()],
        [4, 5].map(|sequence| Outcome::Started(crate::EventId { origin: 1, sequence }))
    );
    node.check_invariants();
}

/// The flow label and the scope of an address are not part of a member's identity.
#[test]
fn commands_use_the_canonical_form_of_addresses() {
    let bare: SocketAddr = "[fe80::1]:7400".parse().unwrap();
    let scoped: SocketAddr = SocketAddrV6::new("fe80::1".parse().unwrap(), 7400, 5, 2).into();
    let other: SocketAddr = SocketAddrV6::new("fe80::2".parse().unwrap(), 7400, 5, 2).into();

    let mut node = Node::new(NOW, Config::lan(), &Setup::zeroed(bare)).unwrap();
    node.handle(NOW, Input::Command(Command::Join { seeds: vec![scoped, other] }))
        .unwrap();

    let mut asked = core::iter::from_fn(|| node.poll_transmit(NOW, &mut [0; 1400]).map(|transmit| transmit.to));
    assert_eq!(
        asked.next(),
        Some("[fe80::2]:7400".parse().unwrap()),
        "without the fields that no datagram carries"
    );
    assert_eq!(asked.next(), None, "a node does not ask itself in");
}
