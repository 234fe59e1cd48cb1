//! The node: everything that has an effect outside of a part.
//!
//! ```text
//!  bytes ─▶ wire::decode ─▶ receive ─┬─▶ membership ─▶ members · detector · updates
//!                                    ├─▶ rumors ─▶ events ─▶ poll_event
//!  time ──▶ one match over Timer ────┼─▶ probing · gossip · anti_entropy ─▶ outbox ─▶ transmit ─▶ wire::Encoder ─▶ bytes
//!  application ─▶ command ───────────┘
//! ```

mod anti_entropy;
mod command;
mod deliver;
mod direct;
mod extensions;
mod former;
mod gossip;
mod indirect;
#[cfg(any(test, fuzzing, feature = "check"))]
mod invariants;
mod membership;
mod outbox;
#[cfg(all(debug_assertions, feature = "check", not(test)))]
mod precompiled;
mod probing;
mod publish;
mod query;
mod read;
mod receive;
mod reconfigure;
mod relay;
mod removal;
mod repair;
#[cfg(feature = "keyring")]
mod replay;
mod restore;
#[cfg(feature = "keyring")]
mod sealing;
mod setup;
mod strangers;
mod successor;
mod timers;
mod transmit;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::api::{Event, Input, InputError, Outcome, Transmit};
use crate::base::backlog::Backlog;
use crate::base::backoff::Backoff;
use crate::base::rng::Rng;
use crate::base::time::Instant;
use crate::config::Config;
use crate::coordinates::Coordinates;
use crate::counters::Counters;
use crate::delivery::ledger::Ledgers;
use crate::delivery::log::Log;
use crate::delivery::polls::Polls;
use crate::detection::Detector;
use crate::members::{Members, Slot};
use crate::model::address::Address;
use crate::queries::Queries;
use crate::rumors::Rumors;
use crate::wire::{Header, Message};
use anti_entropy::AntiEntropy;
pub use direct::ADDRESSEES_MAX;
use former::Former;
use gossip::GossipRound;
use outbox::Outbox;
pub use read::{Change, Member};
pub use setup::Setup;
use strangers::Proofs;
use timers::{Timer, Timers};
use transmit::{Content, Outgoing};

/// Longest datagram on a path that loses long ones: what each host accepts by IPv4 (RFC 791), without the headers of IP and UDP.
pub const SHORT_LEN: usize = 548;

/// Most seeds that a node remembers.
pub const SEEDS_MAX: usize = 64;

/// Relation of a node to its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The node knows nobody yet.
    Alone,
    /// The node has met another member.
    Member,
    /// The node announces for so many more rounds that it leaves.
    Leaving(u8),
    /// The node is silent.
    Left,
}

/// One member of a cluster.
///
/// # How to drive it
/// Call [`handle`](Self::handle) with everything that happens. After each call, pull until they are empty: first
/// [`poll_transmit`](Self::poll_transmit) (send each datagram), then [`poll_event`](Self::poll_event). Then wait for a datagram, a command,
/// or the time that [`poll_timeout`](Self::poll_timeout) returns. That time may change with every call. Times must not run backwards.
/// Several calls may share a time. A datagram is encoded when it is pulled, so it carries the newest knowledge.
///
/// # Bounds
/// The [`Config`] or constants bound the members, events, identities of events, waiting messages, probes for others, and seeds. What
/// happens at each bound is counted. The driver bounds the waiting [`Event`]s: one input makes at most as many as a datagram has items, and
/// those of timers.
#[derive(Debug)]
pub struct Node<A: Address> {
    config: Arc<Config>,
    phase: Phase,
    /// True until this life meets a member for the first time.
    is_newborn: bool,
    /// True if this life has shown itself to somebody, who may know this node from then on.
    has_greeted: bool,
    rng: Rng,
    /// All deadlines but those of events, queries and the rate limit.
    timers: Timers,
    members: Members<A>,
    detector: Detector<A>,
    /// Members about which updates are still to be sent.
    updates: Backlog,
    /// Events and queries on their way.
    rumors: Rumors<A>,
    /// Wire version that this node speaks.
    version: u8,
    /// False if the node emulates release 0.1.2 or an earlier one.
    is_current: bool,
    header: Header,
    log: Log,
    polls: Polls,
    ledgers: Ledgers<A>,
    /// Stamp for the next command, or 0.
    stamp: u64,
    /// The only receivers of the query that the next command starts.
    addressees: Option<Vec<A>>,
    /// Members whose last datagram had wire version 1.
    old_members: BTreeSet<Slot>,
    /// Queries of this node, and those that it may answer.
    queries: Queries<A>,
    /// Queries of this node that go directly, by their numbers.
    asking: BTreeMap<u64, direct::Asking<A>>,
    routes: BTreeMap<Slot, relay::Route>,
    round: GossipRound<A>,
    unconfirmed: successor::Unconfirmed<A>,
    anti_entropy: AntiEntropy<A>,
    seeds: Vec<A>,
    proofs: Proofs,
    /// Addresses outside of the cluster that may lead back to it.
    former: Former<A>,
    coordinates: Option<Coordinates<A>>,
    /// Against a second node with the same address.
    metadata_backoff: Backoff<12>,
    /// Against members that declare this node dead again and again.
    return_backoff: Backoff<5>,
    next_sequence: u64,
    next_query: u64,
    #[cfg(feature = "keyring")]
    life: u64,
    #[cfg(feature = "keyring")]
    sealing: sealing::Sealing<A>,
    outbox: Outbox<A>,
    /// True while the node answers a datagram that asks for short ones, or writes a short one.
    is_short: bool,
    /// Events for the application.
    events: VecDeque<Event<A>>,
    counters: Counters,
    /// Members drawn at random. Kept to reuse its memory.
    drawn: Vec<Slot>,
}

impl<A: Address> Node<A> {
    /// Processes something that happened at `now`.
    ///
    /// # Errors
    /// The reason why the input was refused. A driver may ignore the error of a datagram, which is counted.
    #[cfg_attr(debug_assertions, inline(never))] // See the module `precompiled`.
    pub fn handle(&mut self, now: Instant, input: Input<'_, A>) -> Result<Outcome<A>, InputError> {
        self.check_for_stall(now, matches!(input, Input::Timeout));
        self.is_short = false;
        // Not on receipt: the application has first declined the queries that are not for it.
        self.counters.queries_dropped += self.queries.shrink(self.config.queries_max);
        match input {
            Input::Datagram { from, bytes } => self.on_datagram(now, from, bytes).map(|()| Outcome::Done),
            Input::Timeout => {
                self.on_timeout(now);
                Ok(Outcome::Done)
            }
            Input::Command(command) => {
                let result = self.on_command(now, command);
                (self.stamp, self.addressees) = (0, None);
                result.map_err(InputError::from)
            }
        }
    }

    /// Writes the next datagram into `buffer`, which should hold [`datagram_max`](Config::datagram_max) bytes. A shorter buffer makes
    /// shorter datagrams. Returns `None` if there is nothing to send, or not yet: see
    /// [`datagrams_per_second_max`](Config::datagrams_per_second_max).
    #[cfg_attr(debug_assertions, inline(never))] // See the module `precompiled`.
    pub fn poll_transmit(&mut self, now: Instant, buffer: &mut [u8]) -> Option<Transmit<A>> {
        self.encode_next(now, buffer)
    }

    /// Returns the next event for the application.
    pub fn poll_event(&mut self) -> Option<Event<A>> {
        self.events.pop_front()
    }

    /// Returns the time at which to call [`handle`](Self::handle) with [`Input::Timeout`], unless something else happens before. Returns
    /// `None` if time changes nothing: the node has left.
    #[must_use]
    #[cfg_attr(debug_assertions, inline(never))] // See the module `precompiled`.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let transmit = self.outbox.due(self.config.datagrams_per_second_max);
        if self.phase == Phase::Left {
            return transmit;
        }
        [transmit, self.timers.first(), self.rumors.next_expiry(), self.queries.next_wake()].into_iter().flatten().min()
    }

    #[inline(never)]
    fn on_timeout(&mut self, now: Instant) {
        if self.phase == Phase::Left {
            return;
        }
        // Each timer at most once: at the end of all time, a timer that is set again is due at once.
        for _ in 0..self.timers.len() {
            let Some((timer, deadline)) = self.timers.take_due(now) else { break };
            match timer {
                Timer::ProbeRetry => self.on_probe_retry(now),
                Timer::ProbeTimeout => self.on_probe_timeout(now, deadline),
                Timer::Probe => self.on_protocol_period(now, deadline),
                Timer::Gossip => self.on_gossip_round(now, deadline),
                Timer::Suspicion(slot) => self.on_suspicion_timeout(now, slot),
                Timer::IndirectProbe(seq) => self.on_indirect_probe(now, seq),
                Timer::Tombstone(slot) => self.forget(slot),
                Timer::Successor => self.on_successor_timeout(now),
                Timer::Ask(sequence) => self.on_ask_timeout(now, sequence),
            }
        }
        self.rumors.expire(now, &self.config);
        self.serve_queries(now);
    }

    /// Queues a message that borrows nothing.
    #[inline(always)]
    fn send(&mut self, to: A, message: Message<'static, A>) {
        self.enqueue(to, Content::Plain(message));
    }

    /// Queues a message that is repeated because it had no answer. The path may lose long datagrams, so this one and its answers are short.
    fn enqueue_short(&mut self, to: A, content: Content<A>) {
        let before = core::mem::replace(&mut self.is_short, true);
        self.enqueue(to, content);
        self.is_short = before;
    }

    #[inline(always)]
    fn enqueue(&mut self, to: A, content: Content<A>) {
        if self.outbox.len() >= self.config.outbox_max {
            self.counters.transmits_refused += 1;
        } else {
            let outgoing = Outgoing { to, content, is_short: self.is_short };
            let keeps_all = self.outbox.push_back(outgoing, self.config.datagrams_per_second_max);
            self.counters.transmits_refused += u64::from(!keeps_all);
        }
    }
}

/// Returns the next time of a periodic timer. A driver that is a whole interval late skips times rather than serve them in a burst.
fn next_tick(now: Instant, deadline: Instant, interval: core::time::Duration) -> Instant {
    let next = deadline + interval;
    if next <= now { now + interval } else { next }
}

#[cfg(test)]
mod tests;
