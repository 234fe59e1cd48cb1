//! Tests that forged members cannot flood the log of an agent. The test itself acts as a member, and sends the
//! forgeries.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Instant;

use gossip_core::raw::{Command, Input, Setup};
use gossip_core::wire::{Encoder, Item, Message, Sender, Update};
use gossip_core::{Bytes, Claim, ClusterTag, MemberState};

use crate::played::{Agent, InProcessMember};

/// Encodes a datagram that is full of updates about members that do not exist. Their addresses begin at 10.0.0.0 plus
/// `first`. Returns the datagram and the number of these members.
fn forge_datagram(first: u32) -> (Vec<u8>, u32) {
    let message: Message<'_, SocketAddr> = Message::Nack { seq: 1 };
    let mut buffer = [0; 1400];
    let mut count = 0;
    let sender = Sender { incarnation: 0, digest: 0 };
    let mut encoder = Encoder::new(&mut buffer, ClusterTag::default(), sender, &message).unwrap();

    let claim = Claim { incarnation: 0, state: MemberState::Alive };
    let addr = |index| SocketAddr::from((Ipv4Addr::from(0x0a00_0000 + first + index), 7400));
    while encoder.push(&Item::Update(Update {
        addr: addr(count),
        claim,
        accuser: None,
        metadata: None,
    })) {
        count += 1;
    }

    let len = encoder.finish();
    (buffer[..len].to_vec(), count)
}

#[test]
fn forged_members_cause_a_bounded_number_of_lines() {
    let ip = |last| Ipv4Addr::new(127, 82, (std::process::id() % 251) as u8, last);
    let [member_addr, agent_addr] = [1, 2].map(|last| SocketAddr::from((ip(last), 7400)));
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("log");

    let mut member = InProcessMember::new(&Setup::zeroed(member_addr));
    // The agent is a separate process, which joins through the test's member as its seed.
    let _agent = Agent::start(agent_addr, Some(member_addr), |command| {
        command.env("HEARSAY_LOG", "info").stderr(File::create(&log).unwrap());
    });
    member.run_until("they join", |node| node.round_trip(&agent_addr).is_some());

    let mut forged = 0;
    while forged < 5_000 {
        let (bytes, count) = forge_datagram(forged);
        member.socket.send_to(&bytes, agent_addr).unwrap();
        forged += count;
    }

    // The agent spreads the members that it has accepted, so the test waits until its own node has learned of them. It
    // sends messages to the agent, because among so many members the two would rarely gossip with each other by chance.
    let start = Instant::now();
    while member.node.live_members() <= 4_000 {
        assert!(start.elapsed().as_secs() < 60, "the agent does not believe it");
        let message = Command::Send { to: agent_addr, payload: Bytes::new() };
        let sent = Instant::now();
        member.node.handle(member.now(), Input::Command(message)).unwrap();
        member.run_until("a pause", |_| sent.elapsed().as_millis() > 200);
    }

    let text = std::fs::read_to_string(&log).unwrap();
    let lines = text.lines().count();
    // The agent's limit on its log allows a burst of 1,000 lines, and then ten lines per second.
    assert!((1_000..1_500).contains(&lines), "{lines} lines");
}
