//! Seeded models of network faults for datagrams: loss, delay, limited bandwidth and partitions. Hearsay's laboratory
//! uses them in its experiments.
//!
//! [`Netem::judge`] decides whether a datagram is dropped or delivered, and after what delay. It returns that decision
//! as a [`Fate`], and the caller carries it out. The fault shim of a real node (the layer around its socket) and the
//! simulated network use the same models, so a fault means the same in both. netem sees the length, the link and the
//! time of a datagram, but never its contents.
//!
//! # How to drive it
//! ```
//! use core::time::Duration;
//! use netem::{Endpoint, Fate, Impairment, Netem, Shaper, spec};
//!
//! let mut netem = Netem::new(1, Endpoint(0));
//! let mut held = Shaper::new(1024);
//! let now = Duration::ZERO; // time since an origin that the caller chooses; it must not go back
//! let delay = spec::Delay {
//!     mean: spec::Span::from_millis(20),
//!     jitter: spec::Span::default(),
//!     distribution: spec::Distribution::Fixed,
//!     direction: spec::Direction::Out,
//! };
//! netem.impair(now, 0, Impairment::Delay(delay));
//! match netem.judge(now, spec::Direction::Out, Endpoint(7), 120) {
//!     Fate::Deliver { delay } if delay.is_zero() => { /* send it */ }
//!     Fate::Deliver { delay } => held.push(now, now + delay, "datagram").expect("there is room"),
//!     Fate::Queue { .. } => { /* hold it too, and then ask `Netem::release` */ }
//!     Fate::Drop(_) => {}
//! }
//! assert_eq!(held.next_due(), Some(Duration::from_millis(20)));
//! ```
//!
//! # Guarantees
//! The fates depend only on the seed and the calls, on every machine: this crate has no clock, no global random
//! number generator and no dependence on hash order. Each directed link and each model has a random stream of its
//! own (see [`LINKS_MAX`] for the bound). So traffic on one link does not change the fates on another, and a delay
//! does not change which datagrams are lost.

#![forbid(unsafe_code)]

pub mod delay;
pub mod latency;
pub mod seed;
pub mod spec;
pub mod stream;

mod bandwidth;
mod burst;
mod counts;
mod fate;
mod fault;
mod loss;
mod outages;
mod schedule;
mod shaper;
mod streams;

use core::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

pub use crate::bandwidth::{Bandwidth, BandwidthCounts, Rate};
pub use crate::burst::{Burst, BurstError};
pub use crate::counts::Counts;
pub use crate::fate::{Cause, Endpoint, Fate};
pub use crate::fault::{Effect, Fault};
pub use crate::outages::Passage;
pub use crate::schedule::Impairment;
pub use crate::shaper::Shaper;
pub use crate::streams::LINKS_MAX;

use crate::bandwidth::BandwidthQueue;
use crate::outages::{Outage, OutageKind};
use crate::schedule::{FaultModel, FaultSchedule};
use crate::spec::Direction;
use crate::streams::LinkStreams;

/// The number of datagrams that can wait for a paused process. Later datagrams are lost. The default receive buffer of
/// a Linux socket holds about as many small datagrams (212,992 bytes, at 768 for each).
pub const PAUSED_DATAGRAMS_MAX: usize = 277;

/// The time for which a node that has left goes on sending the datagrams that it still holds.
pub const LEAVE_LINGER: Duration = Duration::from_secs(10);

/// The fault models of one node.
///
/// Every call takes the time since an origin that the caller chooses. The time must not go back. The models are applied
/// in this order, and no further model sees a datagram once one has dropped it: sleep, partition, "drop the next",
/// loss. A datagram that survives then waits for any link of limited bandwidth, and the delays come last.
#[derive(Debug, Clone)]
pub struct Netem {
    /// The seed from which the seed of the next loss in bursts is derived.
    burst_seed: u64,
    /// The active faults, with their ends.
    schedule: FaultSchedule,
    /// The random streams for losses, one for each directed link.
    loss_streams: LinkStreams,
    /// The random streams for delays, one for each directed link.
    delay_streams: LinkStreams,
    /// The time by which all queued datagrams will have left their links.
    links_busy_until: Duration,
    /// The outages that began while the links were busy. Only the caller's faults add to them.
    outages: Vec<Outage>,
    counts: Counts,
    bandwidth_counts: BandwidthCounts,
}

impl Netem {
    /// Creates the models of the node `local` in the experiment with this master seed, without any fault.
    #[must_use]
    pub fn new(seed: u64, local: Endpoint) -> Self {
        Self {
            burst_seed: seed::child(seed, &format!("bursts/{}", local.0)),
            schedule: FaultSchedule::default(),
            loss_streams: LinkStreams::new(seed, local, "loss"),
            delay_streams: LinkStreams::new(seed, local, "delay"),
            links_busy_until: Duration::ZERO,
            outages: Vec::new(),
            counts: Counts::default(),
            bandwidth_counts: BandwidthCounts::default(),
        }
    }

    /// Starts a fault. Several can be active at once: losses of one direction are independent, and delays add up. A
    /// fault with the same id is replaced.
    pub fn impair(&mut self, now: Duration, id: u32, impairment: Impairment) {
        match &impairment {
            Impairment::Sleep(sleep) => self.note_outage(OutageKind::Sleep, now, sleep.duration.get()),
            Impairment::Block { peers, duration } => {
                self.note_outage(OutageKind::Partition(None, Some(peers.clone())), now, *duration);
            }
            Impairment::Loss(_) | Impairment::Delay(_) | Impairment::DropNext(_) => {}
        }
        self.schedule.start(now, id, impairment);
    }

    /// Starts a fault, as [`Netem::impair`] does. Unlike an impairment, a `Fault` of any kind can have a duration. It
    /// can also be limited to the links to certain peers, except that a sleep always affects all links.
    pub fn start(&mut self, now: Duration, id: u32, fault: &Fault<Endpoint>) {
        self.interrupt_links(now, fault);

        let model = match fault.effect {
            Effect::Loss(loss, burst) => FaultModel::Loss(loss, burst.map(|burst| self.new_burst_chain(loss, burst))),
            Effect::Delay(delay) => FaultModel::Delay(delay),
            Effect::ExponentialDelay(mean, direction) => FaultModel::ExponentialDelay(mean.get(), direction),
            Effect::Pause => FaultModel::Pause,
            Effect::DropNext(next) => FaultModel::DropNext(next),
            Effect::Sleep => FaultModel::Sleep,
            Effect::Block(direction) => FaultModel::Block(direction),
            Effect::Bandwidth(bandwidth) => FaultModel::Bandwidth(BandwidthQueue::new(bandwidth)),
        };

        let peers = fault.peers.as_ref().map(|peers| peers.iter().copied().collect());
        self.schedule
            .start_model(now, id, model, peers, fault.duration.map(spec::Span::get));
    }

    /// Lets a sleep, a partition or a pause strike the queued datagrams, without starting the fault. This is for a
    /// fault that is carried out in another place than the bandwidth limit. Other faults have no effect.
    pub fn interrupt_links(&mut self, now: Duration, fault: &Fault<Endpoint>) {
        match (fault.effect, fault.duration.map(spec::Span::get)) {
            (Effect::Sleep, duration) => self.note_outage(OutageKind::Sleep, now, duration.unwrap_or(Duration::MAX)),
            (Effect::Block(direction), duration) => {
                let peers = fault.peers.as_ref().map(|peers| peers.iter().copied().collect());
                let kind = OutageKind::Partition(direction, peers);
                self.note_outage(kind, now, duration.unwrap_or(Duration::MAX));
            }
            (Effect::Pause, Some(duration)) if now < self.links_busy_until => {
                self.note_outage(OutageKind::Pause, now, duration);
                self.links_busy_until += duration;

                let links = self.schedule.all_bandwidth_queues();
                for link in links.filter(|link| link.bandwidth.direction == Direction::Out) {
                    link.pause(now, duration);
                }
            }
            _ => {}
        }
    }

    /// Loses the queued datagrams that will not have left their links at the time `at`, when the node's process ends.
    /// The faults continue for the next process, with empty queues.
    pub fn end_process(&mut self, at: Duration) {
        self.note_outage(OutageKind::ProcessEnd, at, Duration::ZERO);
        self.schedule.all_bandwidth_queues().for_each(BandwidthQueue::clear);
    }

    fn note_outage(&mut self, kind: OutageKind, start: Duration, duration: Duration) {
        if start < self.links_busy_until {
            self.outages.push(Outage { kind, start, duration });
        }
    }

    /// Creates the Markov chain that decides about a loss in bursts.
    fn new_burst_chain(&mut self, loss: spec::Loss, burst: Burst) -> burst::GilbertChain {
        // The seed changes each time, so that a later fault with the same id does not repeat the draws.
        self.burst_seed = seed::child(self.burst_seed, "next");
        burst::GilbertChain::new(self.burst_seed, loss.probability, burst)
    }

    /// Makes the fault `id` end at `end`, unless it ends earlier. [`Netem::poll_ended`] reports the end.
    pub fn end_at(&mut self, id: u32, end: Duration) {
        self.schedule.end_at(id, end);
    }

    /// Ends all faults. [`Netem::poll_ended`] does not report these ends, because the caller knows of them.
    pub fn heal(&mut self) {
        self.schedule.heal();
    }

    /// Decides the fate of a datagram of `len` bytes that is sent to (`Out`) or received from (`In`) `peer` now.
    ///
    /// A datagram is judged once on each side, when it is sent or read. After a delay it is not judged again, but
    /// after a queue it is [released](Self::release).
    pub fn judge(&mut self, now: Duration, direction: Direction, peer: Endpoint, len: usize) -> Fate {
        self.schedule.expire(now);
        self.counts.on_judged(direction);

        if let Some(cause) = self.decide_drop(direction, peer) {
            self.counts.on_dropped(cause, direction, len);
            return Fate::Drop(cause);
        }

        if self.schedule.bandwidth_queues(direction, peer).next().is_none() {
            return Fate::Deliver { delay: self.draw_delay(direction, peer) };
        }
        let Some(passage) = self.enqueue_on_links(now, direction, peer, len) else {
            self.bandwidth_counts.dropped += 1;
            self.counts.on_unsent(Cause::Loss, direction, len);
            return Fate::Drop(Cause::Loss);
        };

        let wait = passage.end.saturating_sub(now);
        self.bandwidth_counts.passed += 1;
        self.bandwidth_counts.wait_ns = self.bandwidth_counts.wait_ns.saturating_add(wait.as_nanos() as u64);
        Fate::Queue {
            delay: wait + self.draw_delay(direction, peer),
            passage,
        }
    }

    /// Decides the further fate of a datagram whose [`Fate::Queue`] has run out. It is delivered at once, unless an
    /// outage has lost it or has stopped its link.
    pub fn release(&mut self, passage: Passage) -> Fate {
        let fate = passage.meet(&self.outages);
        if let Fate::Drop(cause @ (Cause::Asleep | Cause::Partitioned)) = fate {
            self.counts.on_dropped(cause, passage.direction, passage.len);
        }
        fate
    }

    /// Queues a datagram on its links of limited bandwidth. Returns `None` if a queue is full.
    fn enqueue_on_links(&mut self, now: Duration, direction: Direction, peer: Endpoint, len: usize) -> Option<Passage> {
        // Each link limits the rate, so the latest departure counts.
        let mut slowest = now..now;
        for link in self.schedule.bandwidth_queues(direction, peer) {
            slowest = core::cmp::max_by_key(slowest, link.enqueue(now, len)?, |time| time.end);
        }

        self.links_busy_until = self.links_busy_until.max(slowest.end);
        Some(Passage {
            direction,
            peer,
            len,
            start: slowest.start,
            end: slowest.end,
            next_outage: self.outages.len(),
        })
    }

    /// Returns the cause if a fault drops the datagram, and `None` if the datagram survives.
    fn decide_drop(&mut self, direction: Direction, peer: Endpoint) -> Option<Cause> {
        if self.schedule.is_asleep() {
            return Some(Cause::Asleep);
        }
        if self.schedule.blocks(direction, peer) {
            return Some(Cause::Partitioned);
        }
        if self.schedule.consume_drop_next(direction, peer) {
            return Some(Cause::DropNext);
        }

        let probability = loss::combined_probability(
            self.schedule
                .losses(direction, peer)
                .map(|(probability, _)| probability),
        );
        if probability <= 0.0 {
            return None;
        }

        self.counts.on_loss_trial(probability);
        // Each loss in bursts advances its Markov chain by one datagram. The result is true if any of them loses it.
        let in_burst = self.schedule.step_chains(direction, peer);
        let independent_losses = self
            .schedule
            .losses(direction, peer)
            .filter(|(_, has_bursts)| !has_bursts);
        let independent_probability =
            loss::combined_probability(independent_losses.map(|(probability, _)| probability));
        let is_lost = independent_probability > 0.0
            && loss::draw_loss(independent_probability, self.loss_streams.for_link(peer, direction));
        (in_burst || is_lost).then_some(Cause::Loss)
    }

    /// Draws a delay from each delay fault that applies to the datagram, and returns their sum.
    fn draw_delay(&mut self, direction: Direction, peer: Endpoint) -> Duration {
        if self.schedule.delays(direction, peer).next().is_none() {
            return Duration::ZERO;
        }

        // One value from the link's stream seeds all draws for this datagram. The number of draws therefore does not
        // affect the next datagram, and adding a second delay fault does not change the delays of the first.
        let datagram_seed = self.delay_streams.for_link(peer, direction).next_u64();
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(datagram_seed);
        let sum = self
            .schedule
            .delays(direction, peer)
            .map(|delay| delay.sample(&mut rng))
            .sum();

        self.counts.on_delayed(sum);
        sum
    }

    /// Returns the id of a fault that has ended by itself, because its time is over or it has dropped all the datagrams
    /// that it was to drop. Each id is returned once, in the order of the ends. Call this method until it returns
    /// `None`.
    pub fn poll_ended(&mut self, now: Duration) -> Option<u32> {
        self.schedule.expire(now);
        self.schedule.poll_ended()
    }

    /// Returns the earliest time at which a fault with a duration ends.
    #[must_use]
    pub fn next_end(&self) -> Option<Duration> {
        self.schedule.next_end()
    }

    /// Returns true if the node sleeps now.
    pub fn is_asleep(&mut self, now: Duration) -> bool {
        self.schedule.expire(now);
        self.schedule.is_asleep()
    }

    /// Returns true if the node is asleep or paused now, or if a partition blocks a direction of its link to `peer`.
    pub fn cuts_off(&mut self, now: Duration, peer: Endpoint) -> bool {
        self.is_paused(now)
            || self.schedule.is_asleep()
            || self.schedule.blocks(Direction::In, peer)
            || self.schedule.blocks(Direction::Out, peer)
    }

    /// Returns true if the node is paused now.
    pub fn is_paused(&mut self, now: Duration) -> bool {
        self.schedule.expire(now);
        self.schedule.is_paused()
    }

    /// Returns the counts so far.
    #[must_use]
    pub fn counts(&self) -> &Counts {
        &self.counts
    }

    /// Returns the counts of the links of limited bandwidth so far.
    #[must_use]
    pub fn bandwidth_counts(&self) -> BandwidthCounts {
        self.bandwidth_counts
    }
}
