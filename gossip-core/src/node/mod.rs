//! The `Node` state machine, which connects the mechanisms of the protocol. This file has its state, its inputs and
//! outputs, and the dispatch of timers. The submodules add the methods for one topic each.
//!
//! Data flows through the submodules as follows:
//!
//! ```text
//!  bytes ─▶ wire::decode ─▶ receive ─┬─▶ membership ─▶ members · detector · updates
//!                                    ├─▶ rumors ─▶ events ─▶ poll_event
//!  time ──▶ one match over Timer ────┼─▶ probing · gossip · anti_entropy ─▶ outbox
//!  application ─▶ command ───────────┘                                        │
//!                                                                             └─▶ transmit ─▶ wire::Encoder ─▶ bytes
//! ```

mod anti_entropy;
mod builder;
mod command;
mod deliver;
mod direct;
mod extensions;
mod former;
mod forward;
mod gossip;
mod hello;
mod indirect;
#[cfg(any(test, fuzzing, feature = "check"))]
mod invariants;
mod killed;
mod membership;
mod methods;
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

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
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
use crate::delivery::log::EventLog;
use crate::delivery::polls::DeliveryPolls;
use crate::detection::FailureDetector;
use crate::members::{Members, Slot};
use crate::model::address::Address;
use crate::queries::Queries;
use crate::rumors::Rumors;
use crate::wire::{Header, Message};
use anti_entropy::AntiEntropy;
pub use builder::NodeBuilder;
pub use direct::ADDRESSEES_MAX;
use former::FormerMembers;
use gossip::GossipRound;
pub use hello::{HELLO_QUESTION, NOT_AN_AGENT};
use outbox::Outbox;
pub use read::{ChangedMember, Member};
pub use setup::Setup;
use strangers::Proofs;
use timers::{Timer, Timers};
use transmit::{MessageContent, OutgoingMessage};

/// The maximum length of a *short* datagram, which a node uses on a path that may lose long ones. Every IPv4 host
/// accepts this length (RFC 791). It excludes the IP and UDP headers.
pub const SHORT_LEN: usize = 548;

/// The maximum number of seeds that a node remembers.
pub const SEEDS_MAX: usize = 64;

/// Relation of a node to its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NodePhase {
    /// The node knows nobody yet.
    Alone,
    /// The node has met another member.
    Member,
    /// The node is announcing that it leaves, for this many more gossip rounds.
    Leaving(u8),
    /// The node has left and is silent.
    Left,
}

/// One member of a cluster.
///
/// # How to drive it
/// Create it with [`builder`](Self::builder). Then repeat these steps, as on [the crate's first page](crate):
///
/// 1. Send each datagram from [`poll_transmit`](Self::poll_transmit).
/// 2. Take each event from [`poll_event`](Self::poll_event).
/// 3. Wait for a datagram, at most until [`poll_timeout`](Self::poll_timeout). That time may change with every call.
/// 4. Call [`handle_datagram`](Self::handle_datagram) if one came, and then [`handle_timeout`](Self::handle_timeout).
///
/// In between, the application calls methods such as [`join`](Self::join) and [`broadcast`](Self::broadcast).
///
/// Time must not run backwards, but several calls may pass the same time. A datagram is encoded only when it is pulled,
/// so it carries the node's newest knowledge.
///
/// # Bounds
/// The [`Config`] or constants limit the number of members, events, event identities, waiting messages, indirect probes
/// and seeds. A counter records what happens at each limit. Only the driver limits the waiting [`Event`]s, by draining
/// them: one input produces at most as many as a datagram has items, plus the events of due timers.
#[derive(Debug)]
pub struct Node<A: Address> {
    config: Arc<Config>,
    phase: NodePhase,
    /// True until this life meets a member for the first time.
    awaits_first_contact: bool,
    /// True once this life has answered a non-member with a `Prove` or an `Ack`, so that others may know this node from
    /// its present life.
    has_answered_stranger: bool,
    rng: Rng,
    /// All deadlines except those of events, queries and the rate limit.
    timers: Timers,
    members: Members<A>,
    detector: FailureDetector<A>,
    /// The slots of the members about which updates are still to be sent.
    updates: Backlog,
    /// The gossip store: the events and queries that are spreading.
    rumors: Rumors<A>,
    /// True if the driver is an agent, which responds to the calls of other agents (`Request::ServeCalls`).
    driver_serves_calls: bool,
    /// The datagram header for this node's wire version and cluster.
    header: Header,
    /// The events that this node started, kept for resending.
    log: EventLog,
    /// Which of the events in `log` each member has confirmed.
    polls: DeliveryPolls,
    /// Which events of other nodes this node has delivered or reported as missed.
    ledgers: Ledgers<A>,
    /// The stamp (`Request::Stamp`) for the event or query that the next command starts, or 0.
    next_stamp: u64,
    /// The receivers (`Request::Address`) of the query that the next command starts, if it is a direct query.
    next_addressees: Option<Vec<A>>,
    /// The open queries of this node, and the queries of other members that it may answer.
    queries: Queries<A>,
    /// The direct queries of this node that are still being repeated, by sequence number.
    direct_queries: BTreeMap<u64, direct::PendingDirectQuery<A>>,
    /// The routes through a third member to members that do not respond directly.
    routes: BTreeMap<Slot, relay::RelayRoute>,
    round: GossipRound<A>,
    /// The forwarded events that this node's successor has not acknowledged.
    unconfirmed_forwards: Option<Box<successor::UnconfirmedEvents<A>>>,
    anti_entropy: AntiEntropy<A>,
    seeds: Vec<A>,
    /// The secret behind the numbers with which non-members validate their address.
    proofs: Proofs,
    /// Members that died or left. The node keeps contacting them, because they may lead back to the cluster.
    former_members: FormerMembers<A>,
    coordinates: Option<Coordinates<A>>,
    /// Limits how often this node restates its metadata, which a second node with the same address would provoke for
    /// ever.
    ///
    /// The parameter of `Backoff` is the number of times that its wait can double.
    metadata_backoff: Backoff<12>,
    /// Limits how often this node refutes claims that it is dead or has left, in case members keep making them.
    return_backoff: Backoff<5>,
    /// The sequence number of the next event that this node starts.
    next_event_sequence: u64,
    /// The sequence number of the next query that this node starts.
    next_query_sequence: u64,
    /// The random number of this life (`Setup::life`), which is part of every nonce.
    #[cfg(feature = "keyring")]
    life: u64,
    /// The keyring, and the state for encrypting and decrypting datagrams.
    #[cfg(feature = "keyring")]
    sealing: sealing::Sealing<A>,
    outbox: Outbox<A>,
    /// True while the node answers a datagram that asks for short responses, or queues or encodes a short datagram (see
    /// `SHORT_LEN`).
    sends_short_datagrams: bool,
    /// Events for the application.
    events: VecDeque<Event<A>>,
    counters: Counters,
    /// The members that were last drawn at random. This is a field only so that its allocation is reused.
    drawn_slots: Vec<Slot>,
}

impl<A: Address> Node<A> {
    /// Processes an input that is given as a value, as in a recording or a simulator. Other programs call
    /// [`handle_datagram`](Self::handle_datagram), [`join`](Self::join) and the like.
    ///
    /// # Errors
    /// Returns the reason why the input was refused. A driver may ignore the error for a datagram, because the node
    /// counts it.
    #[cfg_attr(debug_assertions, inline(never))] // See the module `precompiled`.
    pub fn handle(&mut self, now: Instant, input: Input<'_, A>) -> Result<Outcome<A>, InputError> {
        self.check_for_stall(now, matches!(input, Input::Timeout));
        self.sends_short_datagrams = false;

        // Excess queries are dropped at the next input instead of on receipt, so that the application can first close
        // the queries that are not meant for it.
        self.counters.queries_dropped += self.queries.shrink(self.config.queries_max);

        match input {
            Input::Datagram { from, bytes } => self.on_datagram(now, from, bytes).map(|()| Outcome::Done),
            Input::Timeout => {
                self.on_timeout(now);
                Ok(Outcome::Done)
            }
            Input::Command(command) => {
                let result = self.on_command(now, command);
                // A stamp and addressees apply to one command only, even if it fails.
                self.next_stamp = 0;
                self.next_addressees = None;
                result.map_err(InputError::from)
            }
        }
    }

    /// Writes the next datagram into `buffer`, which should hold [`datagram_max`](Config::datagram_max) bytes. A
    /// shorter buffer results in shorter datagrams. Returns `None` if there is nothing to send, or if the rate limit
    /// delays the next datagram: see [`datagrams_per_second_max`](Config::datagrams_per_second_max).
    #[cfg_attr(debug_assertions, inline(never))] // See the module `precompiled`.
    pub fn poll_transmit(&mut self, now: Instant, buffer: &mut [u8]) -> Option<Transmit<A>> {
        self.encode_next(now, buffer)
    }

    /// Returns the next event for the application.
    pub fn poll_event(&mut self) -> Option<Event<A>> {
        self.events.pop_front()
    }

    /// Returns the time at which to call [`handle_timeout`](Self::handle_timeout), unless another input comes first.
    /// Returns `None` once the node has left and no datagram waits for the rate limit.
    #[must_use]
    #[cfg_attr(debug_assertions, inline(never))] // See the module `precompiled`.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let transmit = self.outbox.next_send_time(self.config.datagrams_per_second_max);
        if self.phase == NodePhase::Left {
            return transmit;
        }

        [
            transmit,
            self.timers.next_deadline(),
            self.rumors.next_expiry(),
            self.queries.next_wake(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Serves all timers that are due, then expires events and serves queries.
    #[inline(never)]
    fn on_timeout(&mut self, now: Instant) {
        if self.phase == NodePhase::Left {
            return;
        }

        // The loop is bounded because time saturates: at the maximum `Instant`, a timer that is set again is due at
        // once.
        for _ in 0..self.timers.len() {
            let Some((timer, deadline)) = self.timers.take_due(now) else {
                break;
            };
            match timer {
                Timer::ProbeRetry => self.on_probe_retry(now),
                Timer::ProbeTimeout => self.on_probe_timeout(now, deadline),
                Timer::Probe => self.on_protocol_period(now, deadline),
                Timer::Gossip => self.on_gossip_round(now, deadline),
                Timer::Suspicion(slot) => self.on_suspicion_timeout(now, slot),
                Timer::IndirectProbe(seq) => self.on_indirect_probe_timeout(now, seq),
                Timer::Tombstone(slot) => self.forget_member(slot),
                Timer::Inquiry(slot) => self.continue_inquiry(now, slot),
                Timer::Successor => self.on_successor_timeout(now),
                Timer::DirectQuery(sequence) => self.on_direct_query_timeout(now, sequence),
            }
        }

        self.rumors.expire(now, &self.config);
        self.serve_queries(now);
    }

    /// Queues a message that has no borrowed data.
    #[inline(always)]
    fn send(&mut self, to: A, message: Message<'static, A>) {
        self.enqueue(to, MessageContent::Plain(message));
    }

    /// Queues a message whose earlier copy got no answer. The path may lose long datagrams, so this message and its
    /// answers use short ones.
    fn enqueue_short(&mut self, to: A, content: MessageContent<A>) {
        let was_short = core::mem::replace(&mut self.sends_short_datagrams, true);
        self.enqueue(to, content);
        self.sends_short_datagrams = was_short;
    }

    /// Adds a message to the outbox. If the outbox is full, the message is dropped and counted.
    #[inline(always)]
    fn enqueue(&mut self, to: A, content: MessageContent<A>) {
        if self.outbox.len() >= self.config.outbox_max {
            self.counters.transmits_refused += 1;
        } else {
            let outgoing = OutgoingMessage { to, content, is_short: self.sends_short_datagrams };
            // The result is false if the oldest failure detection message was dropped to make room.
            let keeps_all = self.outbox.push_back(outgoing, self.config.datagrams_per_second_max);
            self.counters.transmits_refused += u64::from(!keeps_all);
        }
    }
}

/// Returns the next deadline of a periodic timer. If the driver is a whole interval late, the missed ticks are skipped
/// instead of being served in a burst.
fn next_tick(now: Instant, deadline: Instant, interval: core::time::Duration) -> Instant {
    let next = deadline + interval;
    if next <= now { now + interval } else { next }
}

#[cfg(test)]
mod tests;
