//! Tests the encoding of the messages that replicate state, and how members cope with damaged messages.

use std::time::Duration;

use gossip_core::raw::Request;
use gossip_core::wire::Reader;
use rand::RngExt as _;

use super::world::address;
use crate::state::wire::{Epoch, Segment, StateHead, StateMessage, StateRecord, check};

/// One encoded message of each kind. The file is also part of the fuzzer's corpus.
const CORPUS: &[u8] = include_bytes!("../../../tests/fuzz/corpus/state/all");

#[test]
fn messages_have_their_documented_bytes() {
    let head = StateHead {
        owner: address(0),
        epoch: Epoch { life: 1, number: 2 },
        version: 300,
        size: 9,
    };
    let records = [
        StateRecord::Set("a".into(), "b".into()),
        StateRecord::More("c".into()),
        StateRecord::Delete("d".into()),
    ];
    let records = [4, 5, 9].into_iter().zip(records).collect();
    let messages = [
        StateMessage::Digest(7),
        StateMessage::Buckets(vec![1, 2]),
        StateMessage::List { bits: 1, buckets: 2 },
        StateMessage::Have { head, is_news: true },
        StateMessage::Want { owner: head.owner, after: (head.epoch, 3) },
        StateMessage::Segment(Segment {
            head,
            from: 3,
            to: 10,
            records,
            is_news: false,
            is_last: true,
        }),
    ];

    assert_eq!(
        messages.iter().flat_map(StateMessage::to_bytes).collect::<Vec<_>>(),
        CORPUS
    );
    let mut reader = Reader::new(CORPUS);
    assert!(std::iter::from_fn(|| StateMessage::read(&mut reader)).eq(messages));
}

#[test]
fn damaged_messages_are_counted_and_the_owner_prevails() {
    let hosts = 3;
    let late_hosts = 0;
    let keys_per_host = 3;
    let mut world = super::settled_world(hosts, late_hosts, keys_per_host);
    // Damaged messages can look valid, so members may see states that the owner has never had. The world's consistency
    // checker would panic at those.
    world.checker.is_off = true;

    for _ in 0..5_000 {
        let mut bytes = [&[crate::state::STATE_SERVICE], CORPUS].concat();
        for _ in 0..world.rng.random_range(1..4) {
            let index = world.rng.random_range(1..bytes.len());
            bytes[index] = if world.rng.random() {
                world.rng.random()
            } else {
                bytes[index] ^ 1
            };
        }

        check(&bytes[1..]);
        let request = Request::PostService {
            to: address(world.rng.random_range(0..2)),
            payload: bytes.into(),
        };
        world.hosts[2]
            .process
            .as_mut()
            .unwrap()
            .node
            .request(world.now, request)
            .unwrap();
        world.run(Duration::from_millis(2));
    }

    world.run(Duration::from_secs(30));
    assert_eq!(world.find_lagging_reader(), None);
    assert!(
        !world
            .process(1)
            .replicator
            .counters()
            .contains(&("state_messages_invalid", 0))
    );
}
