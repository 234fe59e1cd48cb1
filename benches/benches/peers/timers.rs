//! Compares the work that gossip-core and foca do when a timer is due: a probe with and without an answer, and a gossip
//! round. It also compares many joins at once, and prints one table of medians.
//!
//! The clock is read directly before and after the measured work, so that resetting the node does not count. The
//! row "clock" shows what these readings add to each figure.

use std::hint::black_box;
use std::net::{SocketAddr, SocketAddrV4};
use std::time::{Duration, Instant as Clock};

use benches::{SIZES, address, datagram, drain, introduce, settled_node, update};
use foca::{Message as FocaMessage, Notification, Runtime, Timer};
use gossip_core::raw::{Input, Setup};
use gossip_core::wire::{Encoder, Message, Sender, decode};
use gossip_core::{ClusterTag, Config, Event, Instant, Node};

use crate::{FocaNode, address_v4, alive_members, foca_datagram_from, settled_foca};

/// The number of repetitions of each measurement of gossip-core.
const CORE_REPETITIONS: usize = 4_000;
/// The number of repetitions for foca, which is lower because foca takes long to reset.
const FOCA_REPETITIONS: usize = 400;

/// Runs all measurements, and prints them as a Markdown table.
pub(crate) fn print_table() {
    println!("median ns; encoding apart for gossip-core, within for foca\n");
    println!("| N | | gossip-core | its encoding | foca | ratio |");
    println!("|---:|---|---:|---:|---:|---:|");

    let clock = median_nanos((0..CORE_REPETITIONS).map(|_| timed(|| ())).collect());
    println!("| | clock | {clock} | {clock} | {clock} | |");

    // Fewer members cannot fill a datagram with updates.
    for size in SIZES.into_iter().filter(|&size| size >= 128) {
        let mut ours = CoreHarness::new(size);
        let mut theirs = FocaHarness::new(size);
        let rows = [
            (
                "probe tick",
                CoreHarness::time_answered_probe as fn(&mut CoreHarness) -> _,
                FocaHarness::time_answered_probe as fn(&mut FocaHarness) -> _,
            ),
            (
                "failed probe: helpers asked",
                CoreHarness::time_indirect_probe,
                FocaHarness::time_indirect_probe,
            ),
            (
                "failed probe: period ends, suspicion raised",
                CoreHarness::time_failed_probe,
                FocaHarness::time_failed_probe,
            ),
            (
                "gossip round to 3, backlog full",
                CoreHarness::time_gossip_round,
                FocaHarness::time_gossip_round,
            ),
        ];

        for (name, measure_ours, measure_theirs) in rows {
            let (work, encoding): (Vec<_>, Vec<_>) = (0..CORE_REPETITIONS).map(|_| measure_ours(&mut ours)).unzip();
            let foca = median_nanos((0..FOCA_REPETITIONS).map(|_| measure_theirs(&mut theirs)).collect());
            let work = median_nanos(work);
            let encoding = median_nanos(encoding);
            let ratio = foca as f64 / (work + encoding).max(1) as f64;
            println!("| {size} | {name} | {work} | {encoding} | {foca} | {ratio:.1} |");
        }
    }

    let joins = join_datagrams();
    let ours = median_nanos((0..20).map(|_| time_core_joins(&joins)).collect());
    let foca = median_nanos((0..5).map(|_| time_foca_joins()).collect());
    println!(
        "| 10,000 | so many fresh members applied | {ours} | | {foca} | {:.1} |\n",
        foca as f64 / ours as f64
    );
}

pub(crate) fn timed(work: impl FnOnce()) -> Duration {
    let start = Clock::now();
    work();
    start.elapsed()
}

/// Returns the median in nanoseconds.
fn median_nanos(mut times: Vec<Duration>) -> u128 {
    times.sort_unstable();
    times[times.len() / 2].as_nanos()
}

/// A gossip-core node under measurement.
///
/// Each scenario returns two times: that of handling the timer, and that of encoding the resulting datagrams.
struct CoreHarness {
    node: Node<SocketAddr>,
    now: Instant,
    /// For each member, the latest incarnation that the benchmark has sent to the node.
    incarnations: Vec<u32>,
    buffer: [u8; 1400],
}

impl CoreHarness {
    fn new(size: u32) -> Self {
        let mut node = settled_node(size);
        let now = node.poll_timeout().expect("a living node has timers");
        drain(&mut node, now);
        let mut ours = Self {
            node,
            now,
            incarnations: vec![0; size as usize],
            buffer: [0; 1400],
        };

        // The pings of the set-up went unanswered. Answered probes bring the node's health score back to 0.
        while ours.node.health_score() > 0 {
            ours.time_answered_probe();
        }

        ours
    }

    fn sender(&self) -> Sender {
        Sender { incarnation: 0, digest: self.node.digest() }
    }

    /// Advances to the next timer, and returns the time that the node takes to handle it.
    fn fire_next_timer(&mut self) -> Duration {
        self.now = self
            .node
            .poll_timeout()
            .expect("a living node has timers")
            .max(self.now);
        let Self { node, now, .. } = self;
        timed(|| _ = black_box(node.handle(*now, Input::Timeout)))
    }

    /// Takes all outgoing datagrams, and returns the total time of their encoding. With `acknowledge`, it answers the
    /// pings among them.
    fn drain_output(&mut self, acknowledge: bool) -> Duration {
        let mut took = Duration::ZERO;
        loop {
            let mut transmit = None;
            let Self { node, now, buffer, .. } = self;
            let span = timed(|| transmit = node.poll_transmit(*now, buffer));
            let Some(transmit) = transmit else { break };
            took += span;

            let sent = decode::<SocketAddr>(&self.buffer[..transmit.len], ClusterTag::default()).expect("our own");
            if let (Message::Ping { seq }, true) = (sent.message, acknowledge) {
                self.receive(transmit.to, &Message::Ack { seq });
            }
        }

        while self.node.poll_event().is_some() {}
        took
    }

    fn receive(&mut self, from: SocketAddr, message: &Message<'_, SocketAddr>) {
        let mut bytes = [0; 64];
        let encoder = Encoder::new(&mut bytes, ClusterTag::default(), self.sender(), message);
        let len = encoder.expect("it fits").finish();
        self.node
            .handle(self.now, Input::Datagram { from, bytes: &bytes[..len] })
            .expect("valid");
    }

    /// Gives the node an update with a higher incarnation for every member in `members`.
    fn receive_updates(&mut self, members: impl Iterator<Item = u32>) {
        let members: Vec<u32> = members.collect();
        for index in &members {
            self.incarnations[*index as usize] += 1;
        }

        let updates = members
            .iter()
            .map(|&index| update(index, self.incarnations[index as usize]));
        let (bytes, _item_count) = datagram(self.sender(), &Message::Gossip { answer: false }, updates);
        self.node
            .handle(self.now, Input::Datagram { from: address(1), bytes: &bytes })
            .expect("valid");
        drain(&mut self.node, self.now);
    }

    /// Measures the start of a probe that is then answered.
    fn time_answered_probe(&mut self) -> (Duration, Duration) {
        loop {
            let before = self.node.counters().probes;
            let took = self.fire_next_timer();
            let encoding = self.drain_output(true);
            if self.node.counters().probes > before {
                return (took, encoding);
            }
        }
    }

    /// Measures the timer at which the node asks other members to probe a silent target.
    fn time_indirect_probe(&mut self) -> (Duration, Duration) {
        loop {
            let before = self.node.counters().probes_indirect;
            let took = self.fire_next_timer();
            let asked = self.node.counters().probes_indirect > before;
            let encoding = self.drain_output(asked);
            if asked {
                // The probe is left to fail. A refutation then ends the suspicion.
                self.fail_and_refute();
                return (took, encoding);
            }
        }
    }

    /// Measures the end of a protocol period whose probe went unanswered.
    fn time_failed_probe(&mut self) -> (Duration, Duration) {
        self.fail_and_refute()
    }

    /// Lets a protocol period end without an answer, and then refutes the resulting suspicion.
    fn fail_and_refute(&mut self) -> (Duration, Duration) {
        loop {
            let before = self.node.counters().suspicions;
            let took = self.fire_next_timer();
            if self.node.counters().suspicions == before {
                self.drain_output(false);
                continue;
            }

            let suspect = core::iter::from_fn(|| self.node.poll_event()).find_map(|event| match event {
                Event::MemberChanged { addr, .. } => Some(addr),
                _ => None,
            });
            let encoding = self.drain_output(true);

            let SocketAddr::V4(suspect) = suspect.expect("it was told of") else {
                unreachable!("all are of version 4")
            };
            let suspect_index = suspect.ip().to_bits() - address_v4(0).ip().to_bits();
            self.receive_updates(core::iter::once(suspect_index));

            // Further probes let the node send all its updates, and bring its health score back to 0.
            for _ in 0..8 {
                self.time_answered_probe();
            }

            return (took, encoding);
        }
    }

    /// Measures a gossip round with a full backlog of updates.
    fn time_gossip_round(&mut self) -> (Duration, Duration) {
        let size = self.incarnations.len() as u32;
        // These updates fill three datagrams, with 126 in each.
        for first in [2, 128, 254].into_iter().filter(|&first| first < size) {
            self.receive_updates(first..size.min(first + 126));
        }

        loop {
            let before = self.node.counters().probes + self.node.counters().probes_retried;
            let took = self.fire_next_timer();
            if self.node.counters().probes + self.node.counters().probes_retried > before {
                self.drain_output(true);
                continue;
            }

            let encoding = self.drain_output(true);
            if !encoding.is_zero() {
                return (took, encoding);
            }
        }
    }
}

/// The runtime of a foca node, which collects the datagrams and timers that the node produces.
#[derive(Default)]
struct RecordingRuntime {
    /// The receiver and the header (the first 16 bytes) of each datagram.
    sent: Vec<(SocketAddrV4, [u8; 16])>,
    timers: Vec<Timer<SocketAddrV4>>,
}

impl Runtime<SocketAddrV4> for &mut RecordingRuntime {
    fn notify(&mut self, _: Notification<'_, SocketAddrV4>) {}

    fn send_to(&mut self, to: SocketAddrV4, data: &[u8]) {
        let mut header = [0; 16];
        header.copy_from_slice(&data[..16]);
        self.sent.push((to, header));
    }

    fn submit_after(&mut self, event: Timer<SocketAddrV4>, _: Duration) {
        self.timers.push(event);
    }
}

/// A foca node under measurement, with the same scenarios as `CoreHarness`.
struct FocaHarness {
    foca: FocaNode,
    runtime: RecordingRuntime,
    incarnations: Vec<u16>,
}

impl FocaHarness {
    fn new(size: u32) -> Self {
        let mut runtime = RecordingRuntime::default();
        let foca = settled_foca(size, &mut runtime);
        let mut theirs = Self {
            foca,
            runtime,
            incarnations: vec![0; size as usize],
        };
        theirs.begin_period();
        theirs
    }

    /// Begins a protocol period.
    fn begin_period(&mut self) -> Duration {
        let timer = self.take_timer(|timer| matches!(timer, Timer::ProbeRandomMember(_)));
        self.runtime.sent.clear();
        self.fire_timer(timer)
    }

    /// Fires the timer at which foca asks other members to probe the target.
    fn probe_indirectly(&mut self) -> Duration {
        let timer = self.take_timer(|timer| matches!(timer, Timer::SendIndirectProbe { .. }));
        self.fire_timer(timer)
    }

    /// Removes and returns the first pending timer that `wanted` accepts.
    fn take_timer(&mut self, wanted: impl Fn(&Timer<SocketAddrV4>) -> bool) -> Timer<SocketAddrV4> {
        let index = self
            .runtime
            .timers
            .iter()
            .position(wanted)
            .expect("foca asked for this timer");
        self.runtime.timers.swap_remove(index)
    }

    /// Fires a timer, and returns the time that foca takes to handle it.
    fn fire_timer(&mut self, timer: Timer<SocketAddrV4>) -> Duration {
        let Self { foca, runtime, .. } = self;
        timed(|| foca.handle_timer(timer, runtime).expect("a timer that it asked for"))
    }

    /// Acknowledges the ping of the current protocol period.
    fn acknowledge_ping(&mut self) {
        let (to, header) = *self.runtime.sent.first().expect("a ping");
        // The last byte of the header is the number of the probe.
        let ack = foca_datagram_from(to, FocaMessage::Ack(header[15]), &[]);
        self.foca.handle_data(&ack, &mut self.runtime).expect("valid");
    }

    /// Gives the node an update with a higher incarnation for every member in `members`.
    fn receive_updates(&mut self, members: impl Iterator<Item = u32>) {
        let updates: Vec<_> = members
            .flat_map(|index| {
                let incarnation = &mut self.incarnations[index as usize];
                *incarnation = incarnation.wrapping_add(1);
                alive_members([index], *incarnation)
            })
            .collect();

        let bytes = foca_datagram_from(address_v4(1), FocaMessage::Gossip, &updates);
        self.foca.handle_data(&bytes, &mut self.runtime).expect("valid");
    }

    fn time_answered_probe(&mut self) -> Duration {
        self.acknowledge_ping();
        self.probe_indirectly();
        self.begin_period()
    }

    fn time_indirect_probe(&mut self) -> Duration {
        let took = self.probe_indirectly();
        self.acknowledge_ping();
        self.begin_period();
        took
    }

    fn time_failed_probe(&mut self) -> Duration {
        let (to, _) = *self.runtime.sent.first().expect("a ping");
        self.probe_indirectly();
        let took = self.begin_period();

        // The suspicion's timer is dropped and the suspicion refuted, so that it does not affect the next repetition.
        self.runtime
            .timers
            .retain(|timer| !matches!(timer, Timer::ChangeSuspectToDown { .. }));
        let suspect_index = to.ip().to_bits() - address_v4(0).ip().to_bits();
        self.receive_updates(core::iter::once(suspect_index));
        took
    }

    fn time_gossip_round(&mut self) -> Duration {
        let size = self.incarnations.len() as u32;
        for first in [2, 128, 254].into_iter().filter(|&first| first < size) {
            self.receive_updates(first..size.min(first + 126));
        }

        let Self { foca, runtime, .. } = self;
        // The first datagram is the ping of the current period, which must still be acknowledged.
        let ping = runtime.sent.first().copied();
        let took = timed(|| foca.gossip(&mut *runtime).expect("connected"));

        runtime.sent.clear();
        runtime.sent.extend(ping);
        took
    }
}

/// Builds datagrams with updates about all other members of a cluster of 10,000.
fn join_datagrams() -> Vec<Vec<u8>> {
    let mut datagrams = Vec::new();
    let mut index = 1;
    while index < 10_000 {
        let sender = Sender { incarnation: 0, digest: 0 };
        let (bytes, count) = datagram(sender, &Message::Members, (index..10_000).map(|index| update(index, 0)));
        datagrams.push(bytes);
        index += count as u32;
    }

    datagrams
}

/// Returns the time that a new gossip-core node takes to learn all members from `datagrams`.
fn time_core_joins(datagrams: &[Vec<u8>]) -> Duration {
    let start = Instant::from_millis(1);
    let mut node = Node::new(start, Config::lan(), &Setup { seed: 1, ..Setup::zeroed(address(0)) }).expect("a preset");
    // This makes the sender of the datagrams a member.
    introduce(&mut node, start, address(1));

    let took = timed(|| {
        for bytes in datagrams {
            node.handle(start, Input::Datagram { from: address(1), bytes })
                .expect("valid");
            while node.poll_event().is_some() {}
        }
    });

    assert_eq!(node.live_members(), 10_000);
    took
}

fn time_foca_joins() -> Duration {
    let mut runtime = RecordingRuntime::default();
    let mut foca = settled_foca(2, &mut runtime);
    let datagrams: Vec<_> = (2..10_000)
        .step_by(126)
        .map(|first| {
            foca_datagram_from(
                address_v4(1),
                FocaMessage::Gossip,
                &alive_members(first..10_000.min(first + 126), 0),
            )
        })
        .collect();

    timed(|| {
        datagrams
            .iter()
            .for_each(|bytes| foca.handle_data(bytes, &mut runtime).expect("valid"));
    })
}
