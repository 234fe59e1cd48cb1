//! Tests that a node is deterministic: the same inputs give the same datagrams, even after the inputs were encoded and
//! decoded.

use std::time::Duration;

use gossip_core::raw::{Command, Input, MemberTable, Outcome, Setup};
use gossip_core::{Bytes, Config, Instant, Node, QueryOptions, typed};

#[test]
fn a_recorded_stream_of_inputs_replays_to_the_same_datagrams() {
    let drain = |node: &mut Node<u16>, now, out: &mut Vec<u8>| {
        let mut buffer = [0; 1400];
        while let Some(transmit) = node.poll_transmit(now, &mut buffer) {
            out.extend_from_slice(&buffer[..transmit.len]);
        }
    };
    // Each entry is an address, an incarnation and metadata.
    let table = MemberTable::new([(1, 0, &b""[..]), (2, 0, b"")]);
    let new_node = |addr| {
        Node::with_members(
            Instant::ZERO,
            Config::lan(),
            &Setup { seed: 5, ..Setup::zeroed(addr) },
            &table,
        )
        .unwrap()
    };

    let mut node = new_node(1);
    let mut peer = new_node(2);
    let mut recording = Vec::new();
    let mut sent = Vec::new();
    let mut record_and_handle = |now: Instant, input: Input<'_, u16>| {
        recording.push((now, typed::encode(&input).unwrap()));
        node.handle(now, input).unwrap();
        drain(&mut node, now, &mut sent);
    };

    let at = Instant::from_millis;
    record_and_handle(at(1), Input::Command(Command::Join { seeds: vec![2, 3] }));
    record_and_handle(at(2), Input::Command(Command::raw_event(b"event")));
    record_and_handle(
        at(3),
        Input::Command(Command::SetMetadata { metadata: Bytes::from_static(b"meta") }),
    );

    peer.handle(at(4), Input::Command(Command::Join { seeds: vec![1] }))
        .unwrap();
    let mut buffer = [0; 1400];
    let len = peer.poll_transmit(at(4), &mut buffer).unwrap().len;
    record_and_handle(at(5), Input::Datagram { from: 2, bytes: &buffer[..len] });

    let config = Config {
        gossip_interval: Duration::from_millis(50),
        ..Config::lan()
    };
    record_and_handle(at(5), Input::Command(Command::Reconfigure { config: Box::new(config) }));
    record_and_handle(
        at(6),
        Input::Command(Command::Send { to: 2, payload: Bytes::from_static(b"data") }),
    );

    let options = QueryOptions { receipts: true, ..QueryOptions::default() };
    let query = Command::StartQuery {
        payload: Bytes::from_static(b"query"),
        deadline: Duration::from_secs(1),
        options,
    };
    record_and_handle(at(7), Input::Command(query.clone()));

    let Outcome::Started(id) = peer.handle(at(7), Input::Command(query)).unwrap() else {
        panic!("a query")
    };
    peer.handle(
        at(8),
        Input::Command(Command::Send { to: 1, payload: Bytes::from_static(b"data") }),
    )
    .unwrap();
    while let Some(transmit) = peer.poll_transmit(at(8), &mut buffer) {
        record_and_handle(at(8), Input::Datagram { from: 2, bytes: &buffer[..transmit.len] });
    }
    record_and_handle(
        at(9),
        Input::Command(Command::Respond { id, payload: Bytes::from_static(b"answer") }),
    );

    record_and_handle(at(2_000), Input::Timeout);
    record_and_handle(at(2_001), Input::Command(Command::Leave));
    assert!(!sent.is_empty());

    let mut replayed = new_node(1);
    let mut resent = Vec::new();
    for (now, input) in &recording {
        replayed.handle(*now, typed::decode(input).unwrap()).unwrap();
        drain(&mut replayed, *now, &mut resent);
    }
    assert_eq!(resent, sent);
}
