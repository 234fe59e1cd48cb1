//! Tests how `gossip-core` uses the heap: a node allocates nothing in its steady state, and needs little memory per
//! member.
//!
//! The measured node has `address(0)`.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::net::SocketAddr;

use benches::{address, datagram, drain, introduce, rumor, sealed, settled_node, update};
use gossip_core::raw::{Command, Input, MemberTable, Setup};
use gossip_core::wire::sealed::{Seal, SenderKey};
use gossip_core::wire::{Encoder, Message, SEALED_HEADER_LEN, Sender, decode, decode_body};
use gossip_core::{ClusterTag, Config, Event, Instant, Key, Keyring, MemberState, Node};

/// An allocator that counts allocations and live bytes per thread, and passes each call on to the system's allocator.
struct CountingAllocator;

thread_local! {
    /// Allocations of this thread. Other threads, such as the test runner's, allocate as well.
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
    // The bytes that this thread has allocated and not freed.
    static LIVE_BYTES: Cell<i64> = const { Cell::new(0) };
}

// SAFETY: every call goes to the system's allocator unchanged.
#[allow(unsafe_code, reason = "an allocator cannot be counted otherwise")]
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        LIVE_BYTES.set(LIVE_BYTES.get() + layout.size() as i64);
        // SAFETY: the caller guarantees the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        LIVE_BYTES.set(LIVE_BYTES.get() - layout.size() as i64);
        // SAFETY: the caller guarantees the contract of `dealloc`.
        unsafe { System.dealloc(block, layout) };
    }
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// Returns the number of allocations that this thread makes during `work`.
fn count_allocations(work: impl FnOnce()) -> u64 {
    let before = ALLOCATIONS.get();
    work();
    ALLOCATIONS.get() - before
}

/// Takes all output of a node, and answers its probes. Without answers the node would suspect members, and so leave its
/// steady state.
fn answer_pings(node: &mut Node<SocketAddr>, now: Instant, sender: Sender) {
    let mut buffer = [0; 1400];
    let mut answer = [0; 64];
    while let Some(transmit) = node.poll_transmit(now, &mut buffer) {
        let sent = decode::<SocketAddr>(&buffer[..transmit.len], ClusterTag::default()).unwrap();
        if let Message::Ping { seq } = sent.message {
            let ack: Message<'_, SocketAddr> = Message::Ack { seq };
            let len = Encoder::new(&mut answer, ClusterTag::default(), sender, &ack)
                .unwrap()
                .finish();
            node.handle(now, Input::Datagram { from: transmit.to, bytes: &answer[..len] })
                .unwrap();
        }
    }
    drain(node, now);
}

#[test]
fn a_settled_node_serves_messages_and_timers_without_allocating() {
    let mut node = settled_node(1_000);
    let mut now = node.poll_timeout().unwrap();
    let sender = Sender { incarnation: 0, digest: node.digest() };

    let ping = datagram(sender, &Message::Ping { seq: 9 }, []).0;
    let known_updates = datagram(
        sender,
        &Message::Gossip { answer: false },
        (1..1_000).map(|index| update(index, 0)),
    )
    .0;
    let fresh_updates: Vec<_> = (1..=30)
        .map(|incarnation| {
            let updates = (1..140).map(|index| update(index, incarnation));
            datagram(sender, &Message::Gossip { answer: false }, updates).0
        })
        .collect();
    let known_rumors = datagram(sender, &Message::Gossip { answer: true }, (0..10).map(rumor)).0;

    let mut run_round = |node: &mut Node<_>, fresh_updates: &[Vec<u8>]| {
        for bytes in fresh_updates.iter().chain([&ping, &known_updates, &known_rumors]) {
            node.handle(now, Input::Datagram { from: address(1), bytes }).unwrap();
            drain(node, now);
        }

        // Run the timers for only a few seconds, because the list of free slots begins to grow when the first events
        // expire, after a minute.
        for _ in 0..8 {
            now = node.poll_timeout().unwrap().max(now);
            node.handle(now, Input::Timeout).unwrap();
            answer_pings(node, now, sender);
        }
    };

    // The first two rounds fill the structures that grow only once: the queues, the list of drawn members and the store
    // of events.
    run_round(&mut node, &fresh_updates[..10]);
    run_round(&mut node, &fresh_updates[10..20]);
    assert_eq!(count_allocations(|| run_round(&mut node, &fresh_updates[20..])), 0);
}

/// Lets one probe fail, so that the node asks helpers, suspects the target and gossips about it. Then refutes the
/// suspicion with `incarnation`, and runs 40 more timers.
fn fail_a_probe(node: &mut Node<SocketAddr>, now: &mut Instant, sender: Sender, incarnation: u32) {
    let before = node.counters();
    let mut buffer = [0; 1400];
    let mut suspect = None;

    while suspect.is_none() {
        *now = node.poll_timeout().unwrap().max(*now);
        node.handle(*now, Input::Timeout).unwrap();
        while node.poll_transmit(*now, &mut buffer).is_some() {}
        while let Some(event) = node.poll_event() {
            if let Event::MemberChanged { addr, state: MemberState::Suspect, .. } = event {
                suspect = Some(addr);
            }
        }
    }

    let after = node.counters();
    assert!(after.probes_indirect > before.probes_indirect && after.suspicions == before.suspicions + 1);

    let SocketAddr::V4(suspect) = suspect.unwrap() else {
        panic!("all are of version 4")
    };
    // The addresses of the members count up from 10.0.0.0.
    let index = suspect.ip().to_bits() - 0x0a00_0000;
    let gossip: Message<'_, SocketAddr> = Message::Gossip { answer: false };
    let mut encoder = Encoder::new(&mut buffer, ClusterTag::default(), sender, &gossip).unwrap();
    assert!(encoder.push(&update(index, incarnation)));
    let len = encoder.finish();
    node.handle(*now, Input::Datagram { from: address(1), bytes: &buffer[..len] })
        .unwrap();

    for _ in 0..40 {
        *now = node.poll_timeout().unwrap().max(*now);
        node.handle(*now, Input::Timeout).unwrap();
        answer_pings(node, *now, sender);
    }
}

#[test]
fn failed_probes_and_gossip_rounds_allocate_almost_nothing() {
    let mut node = settled_node(1_000);
    let mut now = node.poll_timeout().unwrap();
    let sender = Sender { incarnation: 0, digest: node.digest() };
    let mut fail_probes = |incarnations: std::ops::Range<u32>| {
        for incarnation in incarnations {
            fail_a_probe(&mut node, &mut now, sender, incarnation);
        }
    };

    fail_probes(1..40);
    // Two allocations are allowed, because the list of round-trip times grows until every member has been probed once.
    let allocations = count_allocations(|| fail_probes(40..80));
    assert!(allocations <= 2, "{allocations} allocations in 40 failed probes");
}

#[test]
fn a_member_costs_at_most_64_bytes_of_heap() {
    let start = Instant::from_millis(1);
    let mut node = Node::new(start, Config::lan(), &Setup { seed: 1, ..Setup::zeroed(address(0)) }).unwrap();
    let sender = Sender { incarnation: 0, digest: 0 };

    let before = LIVE_BYTES.get();
    // Member 1 joins the node, and then sends it the list of all members.
    introduce(&mut node, start, address(1));
    let mut index = 1;
    while index < 10_000 {
        let (bytes, count) = datagram(sender, &Message::Members, (index..10_000).map(|index| update(index, 0)));
        node.handle(start, Input::Datagram { from: address(1), bytes: &bytes })
            .unwrap();
        while node.poll_event().is_some() {}
        index += count as u32;
    }

    // Run until every member has been probed once, so that the memory for its round-trip times is included.
    let sender = Sender { digest: node.digest(), ..sender };
    while node.counters().probes < 10_000 {
        let now = node.poll_timeout().unwrap();
        node.handle(now, Input::Timeout).unwrap();
        answer_pings(&mut node, now, sender);
    }

    assert!(
        node.members()
            .skip(1)
            .all(|member| node.round_trip(&member.addr).is_some())
    );
    let per_member = (LIVE_BYTES.get() - before) as f64 / 10_000.0;
    assert!(per_member <= 64.0, "{per_member:.1} bytes per member");
    println!("{per_member:.1} bytes of heap per member at 10,000");
}

#[test]
fn nodes_that_share_a_table_cost_little_until_they_learn_something_else() {
    let nodes = 1_000;
    let members = 10_000;
    let start = Instant::from_millis(1);
    // Each member has incarnation 0 and no metadata.
    let table = MemberTable::new((0..members).map(|index| (address(index), 0, &[][..])));

    let before = LIVE_BYTES.get();
    let mut cluster = Vec::with_capacity(nodes);
    for index in 0..nodes as u32 {
        let setup = Setup {
            seed: u64::from(index),
            ..Setup::zeroed(address(index))
        };
        cluster.push(Node::with_members(start, Config::lan(), &setup, &table).unwrap());
    }

    let per_node = (LIVE_BYTES.get() - before) / nodes as i64;
    println!("{per_node} bytes per node with a shared table");
    assert!(per_node <= 4 * 1024, "{per_node} bytes per node");
    assert!(cluster.iter().all(|node| node.live_members() == members));
}

const KEY: Key = Key::new(1, [7; 32]);

/// The number of each node's life, from which the key for its datagrams is derived.
const SESSION: u64 = 1;

/// Takes all output of a node with a keyring, and answers its probes with encrypted datagrams. `counter` is the counter
/// of the last answer's nonce.
fn answer_sealed_pings(node: &mut Node<SocketAddr>, now: Instant, sender: Sender, counter: &mut u64) {
    let mut buffer = [0; 1400];
    let mut opened = [0; 1400];
    let mut answer = [0; 128];
    let node_key = SenderKey::new(&KEY, &address(0), SESSION);

    while let Some(transmit) = node.poll_transmit(now, &mut buffer) {
        let bytes = &buffer[..transmit.len];
        let seal = Seal::read(bytes, ClusterTag::default()).unwrap();
        let len = node_key.open(bytes, &seal, &transmit.to, &mut opened).unwrap();
        let Message::Ping { seq } = decode_body::<SocketAddr>(seal.version, &opened[..len]).unwrap().message else {
            continue;
        };

        let ack: Message<'_, SocketAddr> = Message::Ack { seq };
        let len = Encoder::body(&mut answer[SEALED_HEADER_LEN..], sender, &ack)
            .unwrap()
            .finish();
        *counter += 1;
        let seal = Seal::new(KEY.id(), SESSION, *counter);
        let peer_key = SenderKey::new(&KEY, &transmit.to, SESSION);
        let len = peer_key
            .seal(&mut answer, len, &seal, ClusterTag::default(), &address(0))
            .unwrap();
        node.handle(now, Input::Datagram { from: transmit.to, bytes: &answer[..len] })
            .unwrap();
    }
    drain(node, now);
}

#[test]
fn a_settled_node_with_a_keyring_does_not_allocate_either() {
    let mut node = settled_node(50);
    let mut now = node.poll_timeout().unwrap();
    let keyring = Keyring::new(&[KEY]).unwrap();
    node.handle(now, Input::Command(Command::SetKeyring { keyring: Some(keyring) }))
        .unwrap();
    let sender = Sender { incarnation: 0, digest: node.digest() };

    let pings = |counter| -> Vec<_> {
        (1..50)
            .map(|from| sealed(&KEY, address(from), counter, sender, &Message::Ping { seq: 9 }))
            .collect()
    };

    let mut run_round = |node: &mut Node<_>, mut counter: u64, pings: &[Vec<u8>]| {
        for (from, bytes) in (1..).zip(pings) {
            node.handle(now, Input::Datagram { from: address(from), bytes })
                .unwrap();
            assert!(
                node.handle(now, Input::Datagram { from: address(from), bytes })
                    .is_err(),
                "a replay"
            );
            drain(node, now);
        }
        for _ in 0..600 {
            now = node.poll_timeout().unwrap().max(now);
            node.handle(now, Input::Timeout).unwrap();
            answer_sealed_pings(node, now, sender, &mut counter);
        }
    };

    // The first two rounds fill the structures that grow only once. They also end the earlier probes, which got no
    // answer.
    run_round(&mut node, 0, &pings(0));
    run_round(&mut node, 10_000, &pings(10_000));

    let before = node.counters();
    let third_pings = pings(20_000);
    assert_eq!(count_allocations(|| run_round(&mut node, 20_000, &third_pings)), 0);

    let after = node.counters();
    assert_eq!(after.datagrams_replayed - before.datagrams_replayed, 49);
    assert_eq!(after.probes_failed, before.probes_failed, "the answers were understood");
    assert!(after.probes > before.probes + 50);
}

#[test]
fn a_sender_of_sealed_datagrams_costs_at_most_160_bytes_of_heap() {
    let mut node = settled_node(10_000);
    let now = node.poll_timeout().unwrap();
    let keyring = Keyring::new(&[KEY]).unwrap();
    node.handle(now, Input::Command(Command::SetKeyring { keyring: Some(keyring) }))
        .unwrap();
    let sender = Sender { incarnation: 0, digest: node.digest() };

    let before = LIVE_BYTES.get();
    for from in 1..10_000 {
        let bytes = sealed(&KEY, address(from), 0, sender, &Message::Nack { seq: 9 });
        node.handle(now, Input::Datagram { from: address(from), bytes: &bytes })
            .unwrap();
        drain(&mut node, now);
    }

    let per_sender = (LIVE_BYTES.get() - before) as f64 / 10_000.0;
    assert!(per_sender <= 160.0, "{per_sender:.1} bytes per sender");
    println!("{per_sender:.1} bytes of heap per sender at 10,000");
}
