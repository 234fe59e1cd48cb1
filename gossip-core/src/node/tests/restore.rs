//! Tests of a node that is restored from a snapshot. The incarnations of each life begin at a multiple of 256.

use core::net::SocketAddr;

use super::*;
use crate::snapshot::{RestoreError, Snapshot, SnapshotError};

/// The time of the restart. It is less than `NOW`, which is possible because every life has its own clock.
const RESTART_TIME: Instant = Instant::from_millis(500);

/// Takes a snapshot of the node and returns its bytes.
fn snapshot_bytes(node: &Node<u16>) -> Vec<u8> {
    let mut bytes = Vec::new();
    node.snapshot(NOW, &mut bytes);
    bytes
}

fn restore(bytes: &[u8], setup: &Setup<'_, u16>) -> Node<u16> {
    let snapshot = Snapshot::parse(bytes).unwrap();
    Node::restore(RESTART_TIME, Config::lan(), setup, &snapshot, Duration::ZERO).unwrap()
}

/// Drains the node's datagrams and returns their receivers.
fn drain_receivers(node: &mut Node<u16>, now: Instant) -> Vec<u16> {
    core::iter::from_fn(|| node.poll_transmit(now, &mut [0; 1400]))
        .map(|transmit| transmit.to)
        .collect()
}

/// Starts an event and returns its sequence number.
fn start_event(node: &mut Node<u16>, now: Instant) -> u64 {
    match node.handle(now, Input::Command(Command::raw_event(b"event"))).unwrap() {
        Outcome::Started(id) => id.sequence,
        Outcome::Done => panic!("an event was asked for"),
    }
}

#[test]
fn a_restored_node_has_a_higher_incarnation_and_the_event_numbers_of_its_life() {
    let mut node = node_with_members(3);
    // Node 2 claims that the node under test is dead in incarnation 4.
    receive(&mut node, NOW, 2, &claims_datagram(1, [dead(4)].into_iter())).unwrap();
    assert_eq!(
        node.member(&1).unwrap().incarnation,
        256,
        "so young a node was not declared dead"
    );
    assert_eq!(start_event(&mut node, NOW), 0);
    let bytes = snapshot_bytes(&node);

    let restored = restore(&bytes, &Setup::zeroed(1));
    assert_eq!(restored.member(&1).unwrap().incarnation, 512, "another life");

    let setup = Setup { incarnation: 900, life: 7, ..Setup::zeroed(1) };
    let mut restored = restore(&bytes, &setup);
    assert_eq!(restored.member(&1).unwrap().incarnation, 900, "the caller knows better");
    assert_eq!(start_event(&mut restored, RESTART_TIME), 7 << 32);

    let setup = Setup {
        incarnation: INCARNATION_MAX,
        life: u64::MAX,
        ..Setup::zeroed(1)
    };
    let bytes_at_limit = snapshot_bytes(&Node::new(NOW, Config::lan(), &setup).unwrap());
    let restored = restore(&bytes_at_limit, &Setup::zeroed(1));
    assert_eq!(restored.member(&1).unwrap().incarnation, INCARNATION_MAX, "no overflow");
}

fn dead(incarnation: u32) -> Claim {
    Claim { incarnation, state: MemberState::Dead }
}

#[test]
fn metadata_keep_their_version_if_they_are_the_same_and_exceed_it_if_not() {
    let mut node = node_with_members(2);
    for metadata in ["a", "b", "c"] {
        node.handle(NOW, Input::Command(Command::SetMetadata { metadata: metadata.into() }))
            .unwrap();
    }

    let bytes = snapshot_bytes(&node);
    for (metadata, version) in [(&b"c"[..], 3), (b"d", 4), (b"", 4)] {
        let node = restore(&bytes, &Setup { metadata, ..Setup::zeroed(1) });
        let own = node.member(&1).unwrap();
        assert_eq!((own.metadata, own.metadata_version), (metadata, version));
    }
}

#[test]
fn a_snapshot_of_another_node_or_cluster_is_refused() {
    let bytes = snapshot_bytes(&node_with_members(3));
    let snapshot = Snapshot::<u16>::parse(&bytes).unwrap();
    let restore = |config, local| Node::restore(RESTART_TIME, config, &Setup::zeroed(local), &snapshot, Duration::ZERO);

    assert_eq!(
        restore(Config::lan(), 2).unwrap_err(),
        RestoreError::Snapshot(SnapshotError::Address)
    );
    let other = Config { cluster: crate::ClusterTag(7), ..Config::lan() };
    let error = restore(other, 1).unwrap_err();
    assert_eq!(
        error,
        RestoreError::Snapshot(SnapshotError::Cluster(Config::lan().cluster))
    );
    let wrong = Config { event_ids_max: 0, ..Config::lan() };
    assert!(matches!(restore(wrong, 1), Err(RestoreError::Config(error)) if error.name == "event_ids_max"));
}

#[test]
fn a_restored_node_calls_a_few_members_of_its_snapshot_in_each_period() {
    let bytes = snapshot_bytes(&node_with_members(100));
    let mut node = restore(&bytes, &Setup::zeroed(1));
    assert_eq!(node.live_members(), 1, "nobody is believed to be there");

    let mut now = RESTART_TIME;
    let mut asked = drain_receivers(&mut node, now);
    assert_eq!(asked.len(), 3, "at once");

    for _ in 0..400 {
        now += node.config().probe_interval / 10;
        node.handle(now, Input::Timeout).unwrap();
        let calls = drain_receivers(&mut node, now);
        assert!(calls.len() <= 3, "{calls:?}");
        asked.extend(calls);
    }

    asked.truncate(99);
    asked.sort_unstable();
    assert_eq!(asked, (2..=100).collect::<Vec<_>>(), "each once before any comes again");

    // The node has not found any member yet, so its next snapshot lists the same members as the first.
    let mut members: Vec<u16> = Snapshot::parse(&snapshot_bytes(&node)).unwrap().members().collect();
    members.sort_unstable();
    assert_eq!(members, (2..=100).collect::<Vec<_>>());
}

#[test]
fn a_restored_node_in_a_cluster_calls_each_missing_member() {
    let bytes = snapshot_bytes(&node_with_members(20));
    // No member answers probes in this test. These settings delay the end of the resulting suspicions.
    let config = Config {
        awareness_max: 0,
        suspicion_multiplier: 64,
        ..Config::lan()
    };
    let snapshot = Snapshot::parse(&bytes).unwrap();
    let mut node = Node::restore(RESTART_TIME, config, &Setup::zeroed(1), &snapshot, Duration::ZERO).unwrap();
    drain_receivers(&mut node, RESTART_TIME);

    let members: Vec<u16> = (2..=10).collect();
    let found = updates_datagram(members.iter().map(|&addr| Update {
        addr,
        claim: Claim { incarnation: 0, state: MemberState::Alive },
        accuser: None,
        metadata: None,
    }));

    let mut now = RESTART_TIME;
    let mut strangers = Vec::new();
    for _ in 0..100 {
        now += node.config().probe_interval;
        receive(&mut node, now, 2, &found).unwrap();
        node.handle(now, Input::Timeout).unwrap();
        let others: Vec<u16> = drain_receivers(&mut node, now)
            .into_iter()
            .filter(|to| *to > 10)
            .collect();
        assert!(others.len() <= 1, "{others:?}");
        strangers.extend(others);
    }

    strangers.sort_unstable();
    strangers.dedup();
    assert_eq!(strangers, (11..=20).collect::<Vec<_>>());
}

/// Returns a datagram that carries one event of node 7.
fn rumor_datagram(sequence: u64, age_ms: u32) -> Vec<u8> {
    let mut buffer = [0; 1400];
    let message: Message<'_, u16> = Message::Nack { seq: 0 };
    let sender = Sender { incarnation: 0, digest: 0 };
    let mut encoder = Encoder::new(&mut buffer, Config::lan().cluster, sender, &message).unwrap();

    let rumor = crate::wire::Rumor {
        origin: 7,
        sequence,
        age_ms,
        hops: 1,
        attributes: crate::wire::RumorAttributes::default(),
        payload: b"x",
    };

    assert!(encoder.push(&Item::Rumor(rumor)));
    let len = encoder.finish();
    buffer[..len].to_vec()
}

/// Gives the node an event of node 7. Returns true if the node delivers it to the application.
fn delivers_event(node: &mut Node<u16>, now: Instant, sequence: u64, age_ms: u32) -> bool {
    receive(node, now, 7, &rumor_datagram(sequence, age_ms)).unwrap();
    let events: Vec<_> = core::iter::from_fn(|| node.poll_event()).collect();
    events.iter().any(|event| matches!(event, Event::UserEvent { .. }))
}

#[test]
fn an_event_is_not_delivered_again_but_kept_again_and_forgotten_in_time() {
    let mut node = node_with_members(2);
    assert!(delivers_event(&mut node, NOW, 1, 0));
    let bytes = snapshot_bytes(&node);

    let mut restored = restore(&bytes, &Setup::zeroed(1));
    assert_eq!(restored.rumors.len(), 0);
    assert!(!delivers_event(&mut restored, RESTART_TIME, 1, 1_000));
    assert_eq!(
        restored.rumors.digests(),
        node.rumors.digests(),
        "they know the same events"
    );
    assert!(!restored.rumors.has_news(), "others tell it on");

    assert!(!delivers_event(&mut restored, RESTART_TIME, 1, 1_000));
    assert_eq!(restored.rumors.len(), 1);

    let unheard = restore(&bytes, &Setup::zeroed(1));
    assert_eq!(
        unheard.rumors.next_expiry(),
        Some(RESTART_TIME + Duration::from_secs(90)),
        "one and a half lifetimes"
    );
}

#[test]
fn a_wrong_age_of_the_snapshot_neither_repeats_nor_loses_an_event() {
    let mut node = node_with_members(2);
    assert!(delivers_event(&mut node, NOW, 2, 0));
    let bytes = snapshot_bytes(&node);
    let snapshot = Snapshot::parse(&bytes).unwrap();

    for taken_ago in [Duration::ZERO, Duration::from_secs(3_600), Duration::MAX] {
        let mut restored = Node::restore(RESTART_TIME, Config::lan(), &Setup::zeroed(1), &snapshot, taken_ago).unwrap();
        assert_eq!(
            [1, 2, 3].map(|number| delivers_event(&mut restored, RESTART_TIME, number, 1_000)),
            [true, false, true]
        );
    }
}

#[test]
fn events_that_the_application_did_not_receive_are_delivered_after_a_restart() {
    let mut node = node_with_members(2);
    while node.poll_event().is_some() {}
    receive(&mut node, NOW, 7, &rumor_datagram(1, 0)).unwrap();

    let mut restored = restore(&snapshot_bytes(&node), &Setup::zeroed(1));
    assert!(delivers_event(&mut restored, RESTART_TIME, 1, 1_000));
}

#[test]
fn identities_that_were_forgotten_early_are_refused_after_a_restart() {
    let config = Config { event_ids_max: 4, events_max: 4, ..Config::lan() };
    let mut node = Node::new(NOW, config.clone(), &Setup::zeroed(1_u16)).unwrap();
    // Only four identities fit, so the four oldest are forgotten. The youngest of these events started ten seconds ago.
    for (sequence, age) in [30_000, 20_000, 40_000, 10_000, 8_000, 7_000, 6_000, 5_000]
        .into_iter()
        .enumerate()
    {
        assert!(delivers_event(&mut node, NOW, sequence as u64, age));
    }

    let bytes = snapshot_bytes(&node);
    let snapshot = Snapshot::parse(&bytes).unwrap();
    // The new clock shows only half a second, so all these events started before its zero.
    let mut restored = Node::restore(RESTART_TIME, config, &Setup::zeroed(1), &snapshot, Duration::ZERO).unwrap();

    assert!(
        !delivers_event(&mut restored, RESTART_TIME, 3, 10_000),
        "delivered and forgotten in the former life"
    );
    assert!(
        !delivers_event(&mut restored, RESTART_TIME, 20, 10_001),
        "it may have been"
    );
    assert!(delivers_event(&mut restored, RESTART_TIME, 21, 9_000), "it was not");
}

#[test]
fn ten_thousand_members_take_less_than_four_bytes_each() {
    let addr = |index: u32| SocketAddr::from(([10, 0, (index >> 8) as u8, index as u8], 7400));
    let mut node = Node::new(NOW, Config::lan(), &Setup::zeroed(addr(0))).unwrap();
    for index in 1..=10_000 {
        let claim = Claim { incarnation: 0, state: MemberState::Alive };
        node.members.insert(addr(index), claim, None);
    }

    let mut bytes = Vec::new();
    node.snapshot(NOW, &mut bytes);
    assert_eq!(Snapshot::<SocketAddr>::parse(&bytes).unwrap().members().count(), 10_000);
    assert!(bytes.len() < 40_000, "{} bytes", bytes.len());
}
