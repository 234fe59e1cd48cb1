//! Measures the cost of anti-entropy: the bytes and datagrams that two nodes of an N-member cluster exchange until they
//! agree again, when their tables differ in d members. It compares them with the full state that HashiCorp's memberlist
//! exchanges. The printed table is the same on every machine.
//!
//! ```sh
//! cargo run --release -p benches --bin sync-bytes [-- --figure FOLDER]
//! ```
//! Half of the d members are known only to one node, and half only to the other. Byte counts are the UDP payload in
//! both directions, from the datagram that reveals the difference to the last datagram. The nodes have the preset
//! `lan`, IPv4 addresses with one port, no metadata and no loss.
//!
//! memberlist's bytes are computed, not measured. It sends its full state over TCP at each `PushPullInterval`, whatever
//! the difference.

mod draw;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use benches::{address, datagram, drain, introduce, update};
use gossip_core::raw::{Input, Setup};
use gossip_core::wire::{Message, Sender};
use gossip_core::{Config, Instant, Node};

/// The maximum number of exchanges after which the two nodes must agree.
const EXCHANGES_MAX: u32 = 10;

const SIZES: [u32; 3] = [100, 1_000, 10_000];

fn main() {
    let mut arguments = std::env::args().skip(1);
    let folder = match (arguments.next().as_deref(), arguments.next()) {
        (None, _) => None,
        (Some("--figure"), Some(folder)) => Some(folder),
        _ => {
            eprintln!("usage: sync-bytes [--figure FOLDER]");
            std::process::exit(2);
        }
    };

    let mut curves = Vec::new();
    println!(
        "| N | d | bytes, both directions | datagrams | round trips | bytes per item of d | memberlist's full state \
         | ratio |"
    );
    println!("|---:|---:|---:|---:|---:|---:|---:|---:|");

    for size in SIZES {
        let differences: BTreeSet<u32> = [0, 1, 3, 10, 30, 100, 300, 1_000, 3_000, size]
            .into_iter()
            .filter(|&d| d <= size)
            .collect();
        let mut points = Vec::new();
        for difference in differences {
            let cost = SyncCost::measure(size, difference);
            let full_bytes = 2 * full_state_bytes(size - difference / 2);
            let bytes_per_item = if difference == 0 {
                "–".to_owned()
            } else {
                format!("{:.1}", cost.bytes as f64 / f64::from(difference))
            };

            println!(
                "| {size} | {difference} | {} | {} | {} | {bytes_per_item} | {full_bytes} | {:.4} |",
                cost.bytes,
                cost.datagrams,
                cost.round_trips,
                cost.bytes as f64 / full_bytes as f64
            );
            points.push((difference, cost.bytes, full_bytes));
        }
        curves.push((size, points));
    }

    if let Some(folder) = folder {
        let written = draw::draw_figure(&curves).and_then(|figure| figure.write(folder.as_ref()));
        if let Err(error) = written {
            eprintln!("{error}");
            std::process::exit(1);
        }
    }
}

/// The traffic that two nodes need until they agree.
struct SyncCost {
    bytes: usize,
    datagrams: u32,
    round_trips: u32,
}

impl SyncCost {
    /// Measures two nodes of a cluster of `size` whose tables differ in `difference` members.
    fn measure(size: u32, difference: u32) -> Self {
        // The two nodes are members 0 and 1. The differing members come next, and then those that both know.
        let common: Vec<u32> = (2 + difference..size.max(2 + difference)).collect();
        let half = difference / 2;
        let mut one = quiet_node(0, 1, (2..2 + half).chain(common.iter().copied()));
        let mut other = quiet_node(1, 0, (2 + half..2 + difference).chain(common.iter().copied()));

        let mut now = Instant::from_millis(3_600_000);
        let mut cost = Self { bytes: 0, datagrams: 0, round_trips: 0 };
        // One exchange may leave work for the next, because a node limits how much others may ask of it at a time.
        for _ in 0..EXCHANGES_MAX {
            now += Duration::from_secs(60);
            for node in [&mut one, &mut other] {
                let _ = node.handle(now, Input::Timeout);
                drain(node, now);
            }

            cost.exchange(now, &mut one, &mut other);
            if one.digest() == other.digest() {
                break;
            }
        }

        assert_eq!(
            one.digest(),
            other.digest(),
            "N = {size}, d = {difference}: they do not agree"
        );
        assert_eq!(one.live_members(), other.live_members());
        cost
    }

    /// Starts an exchange by giving `one` a datagram from `other`, and passes datagrams back and forth until both are
    /// silent.
    fn exchange(&mut self, now: Instant, one: &mut Node<SocketAddr>, other: &mut Node<SocketAddr>) {
        // Any datagram would do, because each contains its sender's digest.
        let sender = Sender { incarnation: 0, digest: other.digest() };
        let (first_datagram, _) = datagram(sender, &Message::Gossip { answer: false }, []);
        self.count_datagram(&first_datagram);

        let mut to_one = vec![first_datagram];
        loop {
            let to_other = deliver(one, now, address(1), &to_one);
            to_one = deliver(other, now, address(0), &to_other);
            if to_one.is_empty() && to_other.is_empty() {
                break;
            }

            self.round_trips += 1;
            to_other
                .iter()
                .chain(&to_one)
                .for_each(|bytes| self.count_datagram(bytes));
        }
    }

    fn count_datagram(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len();
        self.datagrams += 1;
    }
}

/// Creates a node that knows `peer` and `members`, and has no updates left to send.
fn quiet_node(local: u32, peer: u32, members: impl Iterator<Item = u32>) -> Node<SocketAddr> {
    let start = Instant::from_millis(1);
    // With these settings the node sends all its updates long before the measurement, and none during it.
    let config = Config {
        retransmit_multiplier: 1,
        probe_interval: Duration::from_secs(86_400),
        ..Config::lan()
    };
    let setup = Setup {
        seed: u64::from(local),
        ..Setup::zeroed(address(local))
    };
    let mut node = Node::new(start, config, &setup).expect("a valid configuration");
    introduce(&mut node, start, address(peer));

    let members: Vec<u32> = members.collect();
    let mut rest = &members[..];
    loop {
        // `count` is how many of them fit into the datagram.
        let sender = Sender { incarnation: 0, digest: 0 };
        let (bytes, count) = datagram(sender, &Message::Members, rest.iter().map(|&index| update(index, 0)));
        node.handle(start, Input::Datagram { from: address(peer), bytes: &bytes })
            .expect("a valid datagram");
        rest = &rest[count..];
        if rest.is_empty() {
            break;
        }
    }

    // The node runs until it has sent nothing for 50 steps in a row.
    let mut buffer = [0; 1400];
    let mut now = start;
    let mut silent_steps = 0;
    while silent_steps < 50 {
        now += Duration::from_millis(200);
        let _ = node.handle(now, Input::Timeout);
        silent_steps += 1;
        while node.poll_transmit(now, &mut buffer).is_some() {
            silent_steps = 0;
        }
        while node.poll_event().is_some() {}
    }

    node
}

/// Delivers datagrams from `from` to a node, and returns the datagrams that the node sends back.
fn deliver(node: &mut Node<SocketAddr>, now: Instant, from: SocketAddr, datagrams: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let mut buffer = [0; 1400];
    let mut sent = Vec::new();
    for bytes in datagrams {
        node.handle(now, Input::Datagram { from, bytes })
            .expect("a valid datagram");
        while let Some(transmit) = node.poll_transmit(now, &mut buffer) {
            if transmit.to == from {
                sent.push(buffer[..transmit.len].to_vec());
            }
        }
        while node.poll_event().is_some() {}
    }
    sent
}

/// Returns the bytes that memberlist 0.5 sends for the state of `members` nodes in one direction. Each node is a
/// MessagePack map with the names of its fields (`pushNodeState` in net.go: Name, Addr, Port, Meta, Incarnation,
/// State, Vsn), a name of ten letters and no metadata, in the smallest possible encoding.
fn full_state_bytes(members: u32) -> usize {
    let names: usize = ["Name", "Addr", "Port", "Meta", "Incarnation", "State", "Vsn"]
        .iter()
        .map(|name| 1 + name.len())
        .sum();
    // The sizes of the values, in the same order. A string or a byte array has a prefix of one or two bytes.
    let values = (1 + 10) + (2 + 4) + 3 + 1 + 1 + 1 + (2 + 6);

    // The header comes once: the type of the message, and a map of three fields.
    let header_names: usize = ["Nodes", "UserStateLen", "Join"]
        .iter()
        .map(|name| 1 + name.len())
        .sum();
    let header_values = 3 + 1 + 1;
    let header = 1 + 1 + header_names + header_values;

    // Each node is a map of seven fields.
    header + members as usize * (1 + names + values)
}
