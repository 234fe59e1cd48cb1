//! Helpers for the benchmarks: they build `gossip-core` nodes that know many members, and datagrams for those nodes.

pub mod sim;
pub mod watch;

use std::net::{Ipv4Addr, SocketAddr};

use gossip_core::raw::{Input, Setup};
use gossip_core::wire::sealed::{Seal, SenderKey};
use gossip_core::wire::{
    Encoder, Item, Message, Rumor, RumorAttributes, SEALED_HEADER_LEN, Sender, TAG_LEN, Update, decode,
};
use gossip_core::{Claim, ClusterTag, Config, Instant, Key, MemberState, Node};
// With this dependency, shared packages have the same features as in `experiments/run.sh` and are compiled once.
use hearsay_node as _;

/// The cluster sizes at which a node's steps are measured. A step must cost the same at each size.
pub const SIZES: [u32; 4] = [16, 128, 1_000, 10_000];

/// Returns the address of a member. Index 0 is the measured node.
#[must_use]
pub fn address(index: u32) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::from(0x0a00_0000 + index), 7400))
}

/// Returns an update which says that a member is alive in this incarnation.
#[must_use]
pub fn update(index: u32, incarnation: u32) -> Item<'static, SocketAddr> {
    let claim = Claim { incarnation, state: MemberState::Alive };
    Item::Update(Update {
        addr: address(index),
        claim,
        accuser: None,
        metadata: None,
    })
}

/// Returns a rumor with a payload of 64 bytes.
#[must_use]
pub fn rumor(sequence: u64) -> Item<'static, SocketAddr> {
    Item::Rumor(Rumor {
        origin: address(1),
        sequence,
        age_ms: 100,
        hops: 2,
        attributes: RumorAttributes::default(),
        payload: &[7; 64],
    })
}

/// Encodes a datagram with as many of the items as fit. Returns its bytes and the number of items in it.
pub fn datagram(
    sender: Sender,
    message: &Message<'_, SocketAddr>,
    items: impl IntoIterator<Item = Item<'static, SocketAddr>>,
) -> (Vec<u8>, usize) {
    let mut buffer = vec![0; 1400];
    let mut encoder = Encoder::new(&mut buffer, ClusterTag::default(), sender, message).expect("any message fits");

    let mut count = 0;
    for item in items {
        if !encoder.push(&item) {
            break;
        }
        count += 1;
    }

    let len = encoder.finish();
    buffer.truncate(len);
    (buffer, count)
}

/// Builds a sealed datagram to the measured node, as `from` would send it with this counter in session 1.
#[must_use]
pub fn sealed(key: &Key, from: SocketAddr, counter: u64, sender: Sender, message: &Message<'_, SocketAddr>) -> Vec<u8> {
    let mut buffer = vec![0; 1400];
    let body = &mut buffer[SEALED_HEADER_LEN..1400 - TAG_LEN];
    let len = Encoder::body(body, sender, message).expect("any message fits").finish();

    let seal = Seal::new(key.id(), 1, counter);
    let sender_key = SenderKey::new(key, &from, seal.session);
    let len = sender_key
        .seal(&mut buffer, len, &seal, ClusterTag::default(), &address(0))
        .expect("room was left");

    buffer.truncate(len);
    buffer
}

/// Makes `from` a member of the node's cluster. It sends a `Join`, and answers the node's challenge to prove that it
/// receives datagrams at its address.
pub fn introduce(node: &mut Node<SocketAddr>, now: Instant, from: SocketAddr) {
    let sender = Sender { incarnation: 0, digest: 0 };
    // Delivers a message, and returns the sequence number of the challenge with which the node responds, if any.
    let mut deliver = |message: &Message<'_, SocketAddr>| {
        let (bytes, _) = datagram(sender, message, []);
        node.handle(now, Input::Datagram { from, bytes: &bytes })
            .expect("a valid datagram");

        let mut buffer = [0; 1400];
        let mut challenge = None;
        while let Some(transmit) = node.poll_transmit(now, &mut buffer) {
            let sent = decode::<SocketAddr>(&buffer[..transmit.len], ClusterTag::default());
            if let Message::Prove { seq, .. } = sent.expect("its own datagram").message {
                challenge = Some(seq);
            }
        }
        challenge
    };

    let seq = deliver(&Message::Join { seq: 0 }).expect("a stranger is asked");
    deliver(&Message::Ack { seq });
}

/// Creates a node that knows `size` members and has finished gossiping about them.
#[must_use]
pub fn settled_node(size: u32) -> Node<SocketAddr> {
    let start = Instant::from_millis(1);
    let mut node = Node::new(
        start,
        Config::lan(),
        &Setup { seed: 1, life: 1, ..Setup::zeroed(address(0)) },
    )
    .expect("a preset");
    introduce(&mut node, start, address(1));

    let mut index = 1;
    while index < size {
        let sender = Sender { incarnation: 0, digest: 0 };
        let (bytes, count) = datagram(sender, &Message::Members, (index..size).map(|index| update(index, 0)));
        node.handle(start, Input::Datagram { from: address(1), bytes: &bytes })
            .expect("a valid datagram");
        index += count as u32;
    }
    assert_eq!(node.live_members(), size);

    let mut now = start;
    let mut buffer = [0; 1400];
    let mut quiet_timers = 0;
    // The node runs until it has no updates left, which shows as 50 timers in a row without a long datagram. One such
    // timer is not enough: each of the `size` updates is sent a dozen times, and a timer in between may do nothing.
    while quiet_timers < 50 {
        now = node.poll_timeout().expect("a living node has timers").max(now);
        let _ = node.handle(now, Input::Timeout);
        quiet_timers += 1;

        while let Some(transmit) = node.poll_transmit(now, &mut buffer) {
            if transmit.len > 60 {
                quiet_timers = 0;
            }
        }
        drain(&mut node, now);
    }

    node
}

/// Takes and discards all datagrams and events of a node.
pub fn drain(node: &mut Node<SocketAddr>, now: Instant) {
    let mut buffer = [0; 1400];
    while node.poll_transmit(now, &mut buffer).is_some() {}
    while node.poll_event().is_some() {}
}
