//! Compares gossip-core ("ours") with the SWIM library foca 2.0 ("theirs"), by giving both the same work in one run.
//! Quote the ratios, not the times.
//!
//! foca gets a binary codec written for this purpose (6 bytes of address, 2 of incarnation, 1 of state), so that the
//! protocols are compared and not the codecs. That codec has no checksum, while gossip-core also checks a CRC.
//!
//! The sender of a `Ping` has no news, as in a quiet cluster. A datagram of updates has 126 of them, or 14 in the
//! cluster of 16 members.

mod codec;
mod timers;

use std::hint::black_box;
use std::net::{SocketAddr, SocketAddrV4};
use std::num::NonZeroU32;
use std::time::Duration;

use benches::{SIZES, address, datagram, settled_node, update};
use bytes::BufMut;
use codec::BinaryCodec;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group};
use foca::{
    Codec, Foca, Header, Member, Message as FocaMessage, NoCustomBroadcast, Notification, Runtime, State, Timer,
};
use gossip_core::raw::Input;
use gossip_core::wire::{Message, Sender};
use gossip_core::{Instant, Node};
use rand_xoshiro::Xoshiro256PlusPlus;
use timers::timed;

/// The number of datagrams that are prepared at a time, outside the measured time.
const DATAGRAMS_PER_BATCH: u16 = 256;

/// A foca node.
type FocaNode = Foca<SocketAddrV4, BinaryCodec, Xoshiro256PlusPlus, NoCustomBroadcast>;

fn bench_peers(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("peers");
    for size in SIZES {
        let mut ours = settled_node(size);
        assert_eq!(ours.live_members(), size);
        let mut theirs = settled_foca(size, NullRuntime);
        let now = ours.poll_timeout().expect("a living node has timers");
        let sender = Sender { incarnation: 0, digest: ours.digest() };
        let mut buffer = [0; 1400];

        let (ping, _item_count) = datagram(sender, &Message::Ping { seq: 9 }, []);
        group.bench_function(BenchmarkId::new("ping in, ack out: gossip-core", size), |bencher| {
            bencher.iter(|| {
                let _ = ours.handle(now, Input::Datagram { from: address(1), bytes: black_box(&ping) });
                ours.poll_transmit(now, &mut buffer)
            });
        });

        let ping = foca_datagram(FocaMessage::Ping(9), &[]);
        group.bench_function(BenchmarkId::new("ping in, ack out: foca", size), |bencher| {
            bencher.iter(|| theirs.handle_data(black_box(&ping), NullRuntime).is_ok());
        });

        let chosen = members_to_update(size);
        group.throughput(Throughput::Elements(chosen.len() as u64));
        let updates = chosen.iter().map(|&index| update(index, 0));
        let (known_updates, _) = datagram(sender, &Message::Gossip { answer: false }, updates);
        group.bench_function(BenchmarkId::new("known updates: gossip-core", size), |bencher| {
            bencher.iter(|| {
                ours.handle(
                    now,
                    Input::Datagram { from: address(1), bytes: black_box(&known_updates) },
                )
                .is_ok()
            });
        });

        let known_updates = foca_datagram(FocaMessage::Gossip, &alive_members(chosen.iter().copied(), 0));
        group.bench_function(BenchmarkId::new("known updates: foca", size), |bencher| {
            bencher.iter(|| theirs.handle_data(black_box(&known_updates), NullRuntime).is_ok());
        });

        group.bench_function(BenchmarkId::new("fresh updates: gossip-core", size), |bencher| {
            bencher.iter_custom(|rounds| time_core_updates(&mut ours, now, &chosen, rounds));
        });
        group.bench_function(BenchmarkId::new("fresh updates: foca", size), |bencher| {
            bencher.iter_custom(|rounds| time_foca_updates(size, &chosen, rounds));
        });
    }
    group.finish();
}

/// Returns the time that the node takes to process `rounds` datagrams, each of which raises the incarnations of the
/// chosen members.
fn time_core_updates(node: &mut Node<SocketAddr>, now: Instant, chosen: &[u32], rounds: u64) -> Duration {
    let sender = Sender { incarnation: 0, digest: node.digest() };
    let incarnation = |node: &Node<SocketAddr>| node.member(&address(chosen[0])).expect("a member").incarnation;

    let mut took = Duration::ZERO;
    for first in (0..rounds).step_by(DATAGRAMS_PER_BATCH.into()) {
        let base_incarnation = incarnation(node);
        let count = (rounds - first).min(DATAGRAMS_PER_BATCH.into()) as u32;
        let fresh_datagram = |step| {
            let updates = chosen.iter().map(|&index| update(index, base_incarnation + step));
            let (bytes, _item_count) = datagram(sender, &Message::Gossip { answer: false }, updates);
            bytes
        };
        let datagrams: Vec<_> = (1..=count).map(fresh_datagram).collect();

        took += timed(|| {
            for bytes in &datagrams {
                let _ = node.handle(now, Input::Datagram { from: address(1), bytes });
                while node.poll_event().is_some() {}
            }
        });
        assert_eq!(incarnation(node), base_incarnation + count, "the updates were fresh");
    }

    took
}

/// Does the same as `time_core_updates` for foca. foca's incarnations have 16 bits, so the node is replaced before they
/// overflow.
fn time_foca_updates(size: u32, chosen: &[u32], rounds: u64) -> Duration {
    let incarnation = |foca: &FocaNode| {
        foca.iter_members()
            .find(|member| *member.id() == address_v4(chosen[0]))
            .expect("a member")
            .incarnation()
    };

    let mut foca = settled_foca(size, NullRuntime);
    let mut took = Duration::ZERO;
    for first in (0..rounds).step_by(DATAGRAMS_PER_BATCH.into()) {
        if incarnation(&foca) > u16::MAX - DATAGRAMS_PER_BATCH {
            foca = settled_foca(size, NullRuntime);
        }

        let base_incarnation = incarnation(&foca);
        let count = (rounds - first).min(DATAGRAMS_PER_BATCH.into()) as u16;
        let fresh_datagram = |step| {
            foca_datagram(
                FocaMessage::Gossip,
                &alive_members(chosen.iter().copied(), base_incarnation + step),
            )
        };
        let datagrams: Vec<_> = (1..=count).map(fresh_datagram).collect();

        took += timed(|| {
            datagrams
                .iter()
                .for_each(|bytes| _ = black_box(foca.handle_data(bytes, NullRuntime)));
        });
        assert_eq!(incarnation(&foca), base_incarnation + count, "the updates were fresh");
    }

    took
}

/// Chooses the members that the updates are about. They are spread over the whole table, so that a search through the
/// table takes the average time.
fn members_to_update(size: u32) -> Vec<u32> {
    // 126 updates fill a datagram. Members 0 and 1 are left out, because they are its receiver and its sender.
    let count = 126.min(size - 2);
    (0..count).map(|i| 2 + i * (size - 2) / count).collect()
}

/// Returns the address of a member as the type that the foca nodes use.
fn address_v4(index: u32) -> SocketAddrV4 {
    match address(index) {
        SocketAddr::V4(addr) => addr,
        SocketAddr::V6(addr) => unreachable!("{addr} is no address of these benches"),
    }
}

fn alive_members(members: impl IntoIterator<Item = u32>, incarnation: u16) -> Vec<Member<SocketAddrV4>> {
    members
        .into_iter()
        .map(|index| Member::new(address_v4(index), incarnation, State::Alive))
        .collect()
}

/// Creates a foca node in a cluster of `size` members, all of which it knows.
fn settled_foca(size: u32, runtime: impl Runtime<SocketAddrV4>) -> FocaNode {
    let config = foca::Config::new_lan(NonZeroU32::new(size).expect("a size above 0"));
    let rng = rand::SeedableRng::seed_from_u64(1);
    let mut foca = Foca::new(address_v4(0), config, rng, BinaryCodec);
    let do_broadcast = false;
    foca.apply_many(alive_members(1..size, 0).into_iter(), do_broadcast, runtime)
        .expect("fresh members");
    assert_eq!(foca.num_members(), size as usize - 1);
    foca
}

/// Builds a datagram from member 1 to member 0 in the format of foca's own encoder: the header, the number of updates,
/// and the updates.
fn foca_datagram(message: FocaMessage<SocketAddrV4>, updates: &[Member<SocketAddrV4>]) -> Vec<u8> {
    foca_datagram_from(address_v4(1), message, updates)
}

fn foca_datagram_from(
    src: SocketAddrV4,
    message: FocaMessage<SocketAddrV4>,
    updates: &[Member<SocketAddrV4>],
) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(1400);
    let header = Header {
        src,
        src_incarnation: 0,
        dst: address_v4(0),
        message,
    };
    BinaryCodec.encode_header(&header, &mut bytes).expect("memory takes it");

    if !updates.is_empty() {
        bytes.put_u16(updates.len() as u16);
        for member in updates {
            BinaryCodec.encode_member(member, &mut bytes).expect("memory takes it");
        }
    }

    assert!(bytes.len() <= 1400, "{} bytes", bytes.len());
    bytes
}

/// A runtime for foca that ignores everything.
struct NullRuntime;

impl Runtime<SocketAddrV4> for NullRuntime {
    fn notify(&mut self, notification: Notification<'_, SocketAddrV4>) {
        black_box(notification);
    }

    fn send_to(&mut self, to: SocketAddrV4, data: &[u8]) {
        black_box((to, data));
    }

    fn submit_after(&mut self, event: Timer<SocketAddrV4>, after: Duration) {
        black_box((event, after));
    }
}

criterion_group!(benches, bench_peers);

fn main() {
    // The table compares the work for due timers and for joins. It is skipped if there is any argument other than
    // `--bench`, such as a filter that selects one of the Criterion benchmarks.
    if std::env::args().skip(1).all(|argument| argument == "--bench") {
        timers::print_table();
    }

    benches();
    Criterion::default().configure_from_args().final_summary();
}
