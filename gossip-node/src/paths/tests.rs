//! Tests how one agent's `Paths` handles spoofed and damaged datagrams and those of members without the handshake.
//! `tests/agents/addresses.rs` tests whole clusters.
//!
//! Agents of wire version 1 know neither envelopes nor tickets.

use gossip_core::raw::{Command, Input, InputError, MemberTable, Setup};
use gossip_core::wire::{Encoder, Item, Message, Sender, Update};
use gossip_core::{Claim, Config, Key};

use super::wire::{Handshake, HandshakeKind};
use super::*;

const NOW: Instant = Instant::from_millis(10_000);

fn v4(host: u16) -> SocketAddr {
    ([10, 0, (host >> 8) as u8, host as u8], 7400).into()
}

fn v6(host: u16) -> SocketAddr {
    ([0xfd00, 0, 0, 0, 0, 0, 0, host], 7400).into()
}

/// An agent without IO: a core, and the `Paths` in front of it.
struct Host {
    node: Node<SocketAddr>,
    keyring: Option<Keyring>,
    paths: Paths,
}

impl Host {
    /// Creates a host at `local` that knows one other member.
    fn new(local: SocketAddr, member: SocketAddr, is_encrypted: bool) -> Self {
        let keyring = is_encrypted.then(|| Keyring::new(&[Key::new(1, [1; 32])]).unwrap());
        let setup = Setup {
            life: 1, // A keyring needs a non-zero number for this run of the node.
            keyring: keyring.as_ref(),
            ..Setup::zeroed(local)
        };
        // Each entry is an address, an incarnation and metadata.
        let table = MemberTable::new([local, member].map(|address| (address, 0, &b""[..])));
        let node = Node::with_members(NOW, Config::lan(), &setup, &table).unwrap();
        let secret = [1, 2];
        let is_mapped = true;
        let members_max = 8;
        Self {
            node,
            keyring,
            paths: Paths::new(secret, is_mapped, members_max),
        }
    }

    /// Handles a packet from `source`. Returns all packets that the host sends as a result.
    fn receive(&mut self, now: Instant, source: SocketAddr, bytes: &[u8]) -> Vec<Vec<u8>> {
        let Self { node, keyring, paths } = self;
        let keyring = keyring.as_ref();
        if let Some(InboundDatagram { from, bytes, is_stale }) =
            paths.receive(AgentView { now, node, keyring }, source, bytes)
        {
            match node.handle(now, Input::Datagram { from, bytes }) {
                Err(InputError::Datagram(error)) => {
                    paths.on_refused(AgentView { now, node, keyring }, from, bytes, error);
                }
                Ok(_) if is_stale => paths.renew_tickets(AgentView { now, node, keyring }, from),
                _ => {}
            }
        }
        self.drain_sent(now)
    }

    /// Processes the pending outputs of `Paths` and of the core, and returns the packets that they send.
    fn drain_sent(&mut self, now: Instant) -> Vec<Vec<u8>> {
        let mut sent = Vec::new();
        let mut buffer = [0; 1400];
        while let Some(output) = self.paths.poll_output() {
            match output {
                PathOutput::Send(_, _, bytes) => sent.push(bytes),
                PathOutput::Deliver(from, bytes) => {
                    let _ = self.node.handle(now, Input::Datagram { from, bytes: &bytes });
                }
                PathOutput::Opened(_) | PathOutput::Warn(_) => {}
            }
        }

        while let Some(transmit) = self.node.poll_transmit(now, &mut buffer) {
            let (_, bytes) = self.paths.wrap(self.node.local(), transmit.to, &buffer[..transmit.len]);
            sent.push(bytes.to_vec());
        }
        sent
    }

    /// Starts to join through `seed`, and returns the first packet that the host sends.
    fn join(&mut self, seed: SocketAddr) -> Vec<u8> {
        self.node
            .handle(NOW, Input::Command(Command::Join { seeds: vec![seed] }))
            .unwrap();
        self.drain_sent(NOW).remove(0)
    }
}

/// Returns an unencrypted datagram in the given wire version. It says that the member `listed`, if any, is alive.
fn plain_datagram(version: u8, message: &Message<'_, SocketAddr>, listed: Option<SocketAddr>) -> Vec<u8> {
    let mut buffer = [0; 200];
    let sender = Sender { incarnation: 0, digest: 0 };
    let mut encoder = Encoder::new(&mut buffer, Config::lan().cluster, sender, message).unwrap();
    if let Some(addr) = listed {
        let claim = Claim { incarnation: 0, state: MemberState::Alive };
        encoder.push(&Item::Update(Update { addr, claim, accuser: None, metadata: None }));
    }
    let len = encoder.finish();

    // The checksum in bytes 4 to 7 covers the version, so it has to be computed again.
    buffer[1] = version;
    let checksum = crc32fast::hash(&[&buffer[..4], &buffer[8..len]].concat());
    [&buffer[..4], &checksum.to_be_bytes(), &buffer[8..len]].concat()
}

/// Returns the `Prove` with which a seed answers a `Join` from host 1.
fn prove_for(version: u8, join: &[u8]) -> Vec<u8> {
    let join = gossip_core::wire::decode::<SocketAddr>(join, Config::lan().cluster)
        .unwrap()
        .message;
    let Message::Join { seq: echo } = join else {
        panic!("{join:?}")
    };
    plain_datagram(version, &Message::Prove { seq: u32::MAX, echo, to: v4(1) }, None)
}

fn encode_packet(packet: Packet<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.write(&mut bytes);
    bytes
}

/// Returns a handshake packet without a valid nonce or ticket. `from` is the sender's advertised address, and `called`
/// is the address to which the `Hello` was sent.
fn handshake(kind: HandshakeKind, from: SocketAddr, called: SocketAddr) -> Vec<u8> {
    let cluster = Config::lan().cluster;
    let message = Handshake {
        kind,
        flags: FLAG_TRANSLATED,
        cluster,
        from,
        called,
        seen: called,
        nonce: 0,
        ticket: 0,
    };
    encode_packet(Packet::Handshake(message, &[]))
}

#[test]
fn spoofed_and_damaged_packets_draw_at_most_three_times_their_bytes_and_change_nothing() {
    for (address, is_encrypted) in [v4, v6]
        .into_iter()
        .flat_map(|address| [(address, false), (address, true)])
    {
        let mut host = Host::new(address(1), address(2), is_encrypted);
        let recorded = Host::new(address(3), address(4), is_encrypted).join(address(1));
        let list = plain_datagram(
            VERSION,
            &Message::SyncList { bits: 0, want: true, buckets: 1 },
            Some(address(7)),
        );
        let datagrams = [recorded, list, plain_datagram(VERSION, &Message::Answer, None)];

        let mut packets = datagrams.to_vec();
        for from in [address(1), address(2), address(3), v4(9)] {
            packets.extend(
                datagrams
                    .iter()
                    .map(|datagram| encode_packet(Packet::Envelope { from, ticket: 0, datagram })),
            );
            for kind in [
                HandshakeKind::Hello,
                HandshakeKind::Welcome,
                HandshakeKind::Seen,
                HandshakeKind::Grant,
                HandshakeKind::OtherKeys,
            ] {
                packets.extend([from, v4(1)].map(|called| handshake(kind, from, called)));
            }
        }

        for (packet, at) in packets
            .iter()
            .flat_map(|packet| (0..packet.len()).map(move |at| (packet, at)))
        {
            let mut damaged = packet.clone();
            damaged[at] ^= 2;
            for bytes in [&packet[..=at], &damaged] {
                wire::check(bytes);
                assert!(
                    host.receive(NOW, address(9), bytes).concat().len() <= 3 * bytes.len(),
                    "{bytes:?}"
                );
            }
        }

        assert_eq!(host.node.live_members(), 2);
        assert!((1..10).all(|peer| host.paths.tickets.get(address(peer)).is_none()));
        assert!((1..10).all(|peer| host.paths.recent_failure(NOW, address(peer)).is_none()));
    }
}

#[test]
fn only_the_advertised_address_gets_a_ticket_and_only_with_the_key() {
    let responses = |is_encrypted| {
        let sent =
            Host::new(v4(1), v4(2), is_encrypted).receive(NOW, v4(9), &handshake(HandshakeKind::Hello, v4(2), v4(1)));
        let read = |bytes: &Vec<u8>| match Packet::read(bytes) {
            Some(Packet::Handshake(message, _)) => (message.kind, message.ticket != 0),
            other => panic!("{other:?}"),
        };
        sent.iter().map(read).collect::<Vec<_>>()
    };

    assert_eq!(
        responses(false),
        [(HandshakeKind::Welcome, true), (HandshakeKind::Seen, false)]
    );
    assert_eq!(responses(true), [(HandshakeKind::OtherKeys, false)]);
}

#[test]
fn a_seed_without_the_handshake_is_admitted_only_at_an_address_that_it_lists() {
    let seed = v4(5);
    let later = NOW + Duration::from_secs(1);
    for member in [seed, v4(6)] {
        let mut host = Host::new(v4(1), v4(2), false);
        let prove = prove_for(VERSION, &host.join(seed));

        // `MAGIC` begins a datagram of the core, and `wire::MAGIC` begins a handshake or an envelope.
        assert_eq!(host.receive(NOW, seed, &prove)[0][0], wire::MAGIC);
        assert!(
            host.receive(later, seed, &prove).iter().any(|sent| sent[0] == MAGIC),
            "it asks for the list"
        );
        host.receive(later, seed, &plain_datagram(VERSION, &Message::Members, Some(member)));

        assert_eq!(host.node.member(&seed).is_some(), member == seed);
        assert_eq!(host.paths.recent_failure(later, seed), None);
    }
}

#[test]
fn a_seed_without_the_handshake_is_admitted_although_the_start_of_its_list_is_overtaken() {
    let mut host = Host::new(v4(1), v4(2), false);
    let seed = v4(5);
    let later = NOW + Duration::from_secs(1);
    let prove = prove_for(VERSION, &host.join(seed));
    host.receive(NOW, seed, &prove);
    host.receive(later, seed, &prove);

    for listed in [v4(6), seed] {
        host.receive(later, seed, &plain_datagram(VERSION, &Message::Members, Some(listed)));
    }
    assert!(host.node.member(&seed).is_some());
}

#[test]
fn a_member_that_returns_without_the_handshake_gets_no_envelopes() {
    let mut host = Host::new(v4(1), v4(2), false);
    host.paths.tickets.insert(NOW, v4(2), 7);
    let ping = plain_datagram(VERSION, &Message::Ping { seq: 1 }, None);
    assert_eq!(
        [NOW, NOW + REORDERING_WINDOW].map(|now| host.receive(now, v4(2), &ping)[0][0]),
        [wire::MAGIC, MAGIC]
    );
}

#[test]
fn a_full_table_evicts_the_oldest() {
    let mut table = AddressTable::new(8);
    (0..100).for_each(|host| table.insert(Instant::from_millis(host.into()), v4(100 - host), ()));
    assert!(table.evicted == 92 && (1..=100).all(|host| table.get(v4(host)).is_some() == (host <= 8)));
}

#[test]
fn the_packets_of_the_corpus_are_read() {
    let hello = Packet::read(include_bytes!("../../tests/fuzz/corpus/paths/hello"));
    let Some(Packet::Handshake(hello, [])) = hello else {
        panic!("{hello:?}")
    };
    assert_eq!(
        (hello.kind, hello.flags, hello.nonce),
        (HandshakeKind::Hello, FLAG_TRANSLATED, 0x0001_0203_0405_0607)
    );
    let envelope = Packet::read(include_bytes!("../../tests/fuzz/corpus/paths/envelope"));
    assert_eq!(
        envelope,
        Some(Packet::Envelope { from: v4(1), ticket: 0, datagram: b"h" })
    );
}
