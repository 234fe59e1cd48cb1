//! Measures how much a member amplifies one datagram with a forged sender address: the payload bytes that the member
//! sends to that address within a minute, per byte of the forged datagram. The printed table is the same on every
//! machine.
//!
//! ```sh
//! cargo run --release -p benches --bin reflection
//! ```

use std::net::SocketAddr;
use std::time::Duration;

use benches::{address, datagram};
use gossip_core::raw::{Command, Input, MemberTable, Setup};
use gossip_core::wire::{Item, Message, Part, Response, Sender, Update};
use gossip_core::{Claim, Config, Instant, MemberState, Node};

/// The index of the forged address. Depending on the case, it was never a member's, or belongs to a member that has
/// left.
const VICTIM_INDEX: u32 = 100_000;

/// The body of a `Relay` or `Relayed` message: its flags, the address of member 1, and an inner `Join`.
const RELAY_BODY: &[u8] = &[1, 4, 10, 0, 0, 1, 0x1c, 0xe8, 7, 0, 0, 0, 0, 0, 1];

/// Returns the messages to forge, each with its name in the table.
fn forged_messages() -> Vec<(&'static str, Message<'static, SocketAddr>)> {
    let bits = 0;
    let buckets = 1;
    let first = 0;
    vec![
        ("Ping", Message::Ping { seq: 1 }),
        ("Ack", Message::Ack { seq: 1 }),
        ("PingReq", Message::PingReq { seq: 1, target: address(1) }),
        ("Nack", Message::Nack { seq: 1 }),
        ("Gossip", Message::Gossip { answer: true }),
        ("Answer", Message::Answer),
        ("Join", Message::Join { seq: 1 }),
        ("Prove", Message::Prove { seq: 1, echo: 1, to: address(0) }),
        ("Members", Message::Members),
        ("Leave", Message::Leave),
        ("SyncOpen", Message::SyncOpen { bits, digests: &[7; 4] }),
        ("SyncList", Message::SyncList { bits, want: true, buckets }),
        ("SyncSketch", Message::SyncSketch { bits, buckets, first, symbols: &[] }),
        ("SyncMore", Message::SyncMore { bits, buckets, first, datagrams: 255 }),
        ("SyncWant", Message::SyncWant { identities: &[] }),
        ("App", Message::App { payload: b"" }),
        (
            "Response",
            Message::Response(Response { sequence: 1, part: Part::Received }),
        ),
        // Both carry a `Join`: `Relay` for member 1, and `Relayed` from member 1.
        ("Relay", Message::Extension { kind: 132, body: RELAY_BODY }),
        ("Relayed", Message::Extension { kind: 133, body: RELAY_BODY }),
        ("Ask", Message::Extension { kind: 134, body: &[] }),
    ]
}

/// Returns the number of bytes that a node sends to the forged address within a minute of receiving `forged`.
/// `has_left` says whether the address belongs to a former member.
fn bytes_to_victim(members: u32, forged: Option<&[u8]>, has_left: bool) -> i32 {
    let mut now = Instant::from_millis(1);
    let victim = address(VICTIM_INDEX);
    let addresses = (0..members).map(address).chain(has_left.then_some(victim));
    // Each member is given as address, incarnation and metadata.
    let table = MemberTable::new(addresses.map(|addr| (addr, 0, &b""[..])));
    let config = Config { members_max: 100_000, ..Config::lan() };
    let mut node = Node::with_members(now, config, &Setup::zeroed(address(0)), &table).expect("a preset");

    let sender = Sender { incarnation: 0, digest: 0 };
    if has_left {
        let left_claim = Claim { incarnation: 0, state: MemberState::Left };
        let update = Update {
            addr: victim,
            claim: left_claim,
            accuser: None,
            metadata: None,
        };
        let (bytes, _) = datagram(sender, &Message::Leave, [Item::Update(update)]);
        node.handle(now, Input::Datagram { from: victim, bytes: &bytes })
            .expect("a valid datagram");
    }

    node.handle(now, Input::Command(Command::raw_event(&[7; 1_000])))
        .expect("it fits");
    if let Some(bytes) = forged {
        node.handle(now, Input::Datagram { from: victim, bytes })
            .expect("a valid datagram");
    }

    let end = now + Duration::from_secs(60);
    let mut buffer = [0; 1400];
    let mut bytes = 0;
    while now < end {
        while let Some(transmit) = node.poll_transmit(now, &mut buffer) {
            bytes += if transmit.to == victim { transmit.len as i32 } else { 0 };
        }
        while node.poll_event().is_some() {}
        now = node.poll_timeout().unwrap_or(end).max(now);
        node.handle(now, Input::Timeout).expect("always");
    }

    bytes
}

/// Returns the bytes that a forged message provokes, per byte of its datagram.
///
/// The result is the maximum over two incarnations of the sender, of which the second is above the known one. A node
/// contacts former members now and then in any case, and that traffic is subtracted.
fn amplification(members: u32, message: &Message<'static, SocketAddr>, has_left: bool) -> f64 {
    let baseline_bytes = bytes_to_victim(members, None, has_left);
    let ratios = [0, 1].map(|incarnation| {
        let (forged, _) = datagram(Sender { incarnation, digest: 0 }, message, []);
        f64::from(bytes_to_victim(members, Some(&forged), has_left) - baseline_bytes) / forged.len() as f64
    });
    ratios[0].max(ratios[1])
}

fn main() {
    println!("| one forged datagram | 10 members | 1,000 | 65,000 | of a former member, 1,000 |");
    println!("|---|---:|---:|---:|---:|");

    let mut worst_ratio: f64 = 0.0;
    for (name, message) in forged_messages() {
        let ratios = [(10, false), (1_000, false), (65_000, false), (1_000, true)]
            .map(|(size, has_left)| amplification(size, &message, has_left));
        println!("| {name} | {} |", ratios.map(|ratio| format!("{ratio:.1}")).join(" | "));
        worst_ratio = ratios.into_iter().fold(worst_ratio, f64::max);
    }

    assert!(
        worst_ratio <= 3.0,
        "a forged datagram draws {worst_ratio:.1} times its length"
    );
}
