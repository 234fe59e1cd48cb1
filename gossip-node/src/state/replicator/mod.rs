//! Replicates each member's state to all other members. The replicator is a state machine without IO, which runs beside
//! the core and reads the core's member table.
//!
//! `news` forwards changes at once, `compare` finds the changes that forwarding has missed, and `transfer` fetches them
//! from `serve`. `handover` confirms that others hold the state of an agent that leaves.

mod compare;
mod handover;
mod news;
mod serve;
mod transfer;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use gossip_core::wire::Reader;
use gossip_core::{Event, Instant, MemberState, Node, event_payload_max};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng as _, SeedableRng as _};

use super::STATE_SERVICE;
use super::fetch::{StateFetch, StateOffer};
use super::log::{StateLog, StateLogEntries};
use super::own::{OwnState, StateUpdates};
use super::pins::PinnedStates;
use super::queue::KeyedQueue;
use super::store::{ReplicaStore, is_of_current_life};
use super::wire::{Epoch, StateHead, StateMessage, StateRank};
use crate::Error;
use handover::StateHandover;
use news::QueuedChange;

/// The time of an input, and the core's node with the members at that time.
#[derive(Clone, Copy)]
pub(super) struct NodeView<'a> {
    pub(super) now: Instant,
    pub(super) node: &'a Node<SocketAddr>,
}

impl NodeView<'_> {
    /// Returns the number of bytes that a datagram has for messages, after the leading `STATE_SERVICE` byte.
    fn message_room(self) -> usize {
        event_payload_max::<SocketAddr>(self.node.config()) - 1
    }

    /// Returns true for a live member.
    fn is_live(self, member: SocketAddr) -> bool {
        self.node.member(&member).is_some_and(|known| known.state.is_live())
    }

    fn own_life(self) -> u32 {
        self.node.member(&self.node.local()).map_or(0, |me| me.life())
    }
}

/// The limits of the replication, from the agent's configuration.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReplicationLimits {
    /// The maximum bytes of this agent's own keys and values.
    pub(super) own_bytes_max: usize,
    /// The maximum memory for the states of all other members, in bytes.
    pub(super) others_memory_max: usize,
    /// True if the states of members that are dead or have left stay readable. They then count towards
    /// `others_memory_max` like the states of live members.
    pub(super) keeps_departed: bool,
}

#[derive(Debug)]
pub(super) struct Replicator {
    /// This agent's own state. It is `None` until a key is set, or until the state of a former life must be replaced.
    own: Option<OwnState>,
    own_bytes_max: usize,
    /// The time of the last change of this agent's own state.
    written_at: Instant,
    /// The last head of this agent's state that another member was seen to hold.
    confirmed_head: Option<StateHead>,
    handover: Option<StateHandover>,
    /// The highest epoch that this address is known to have had. Its number starts from the wall clock's time.
    epoch: Epoch,
    /// The earliest time at which this agent may again replace the state of a former life with a higher epoch.
    next_outbid: Instant,
    store: ReplicaStore,
    rng: Xoshiro256PlusPlus,
    /// The changes that wait to be forwarded, by owner.
    news: KeyedQueue<QueuedChange>,
    /// The clock that limits the rate of forwarding. Each flush of `news` advances it by one flush interval, and it may
    /// run only a few intervals ahead of the present.
    flush_clock: Instant,
    /// The cached next member on the ring of addresses, or `None` if it has to be looked up again.
    successor: Option<SocketAddr>,
    next_digest: Option<Instant>,
    /// The announced states whose transfer has not begun yet, by owner.
    offers: KeyedQueue<StateOffer>,
    /// The transfers in progress, by owner.
    fetches: BTreeMap<SocketAddr, StateFetch>,
    /// The end of the current interval for limiting responses.
    response_interval_end: Instant,
    /// The number of datagrams sent as responses in that interval.
    responses_sent: usize,
    /// The requests for a state's records (`Want`) that wait for the next interval, by requester and owner.
    deferred_wants: KeyedQueue<StateRank, (SocketAddr, SocketAddr)>,
    /// The copies of states that other members are fetching from this agent.
    pins: PinnedStates,
    outbox: VecDeque<(SocketAddr, Vec<u8>)>,
    /// The number of datagrams with an invalid message.
    invalid_datagrams: u64,
    /// The number of requests that exceeded the limit of responses.
    deferred_requests: u64,
    /// The number of transfers that were given up.
    abandoned_transfers: u64,
}

impl Replicator {
    pub(super) fn new(limits: ReplicationLimits, unix_ns: u64, seed: u64) -> Self {
        Self {
            own: None,
            own_bytes_max: limits.own_bytes_max,
            written_at: Instant::ZERO,
            confirmed_head: None,
            handover: None,
            epoch: Epoch { life: 0, number: unix_ns },
            next_outbid: Instant::ZERO,
            store: ReplicaStore::new(limits.others_memory_max, limits.keeps_departed),
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
            news: KeyedQueue::new(),
            flush_clock: Instant::ZERO,
            successor: None,
            next_digest: None,
            offers: KeyedQueue::new(),
            fetches: BTreeMap::new(),
            response_interval_end: Instant::ZERO,
            responses_sent: 0,
            deferred_wants: KeyedQueue::new(),
            pins: PinnedStates::default(),
            outbox: VecDeque::new(),
            invalid_datagrams: 0,
            deferred_requests: 0,
            abandoned_transfers: 0,
        }
    }

    /// Changes this agent's keys. Returns the number of keys whose value has changed.
    pub(super) fn update(&mut self, view: NodeView<'_>, changes: StateUpdates) -> Result<usize, Error> {
        let had_state = self.own.is_some();
        let mut own = self
            .own
            .take()
            .unwrap_or_else(|| OwnState::new(view.node.local(), self.new_epoch(view)));
        let before = own.head;
        let result = own.update(changes, self.own_bytes_max);
        let has_changed = own.head != before;
        let needs_compaction = own.needs_compaction();
        self.own = (had_state || has_changed).then_some(own);

        if has_changed {
            self.written_at = view.now;
            self.store.changed.insert(before.owner);
            // The last argument is the source of the change, which here is the owner itself.
            self.queue_news(before.owner, before.rank(), before.owner);
        }
        if needs_compaction {
            self.rewrite_own_state(view);
        }

        result
    }

    /// Checks that these changes would be accepted as the agent's initial state, without applying them.
    pub(super) fn check_initial(&self, changes: StateUpdates) -> Result<(), Error> {
        OwnState::new(([0; 4], 0).into(), self.epoch)
            .update(changes, self.own_bytes_max)
            .map(drop)
    }

    /// Handles the messages in a datagram from a live member.
    fn receive(&mut self, view: NodeView<'_>, from: SocketAddr, bytes: &[u8]) {
        let mut reader = Reader::new(bytes);
        while !reader.rest().is_empty() {
            let Some(message) = StateMessage::read(&mut reader) else {
                self.invalid_datagrams += 1;
                return;
            };

            match message {
                StateMessage::Have { head, .. } if head.owner == view.node.local() => self.on_own_head(view, head),
                StateMessage::Have { head, is_news } => self.on_offer(view, StateOffer { head, source: from, is_news }),
                StateMessage::Segment(segment) if segment.head.owner == view.node.local() => {
                    self.on_confirmation(from, segment.head);
                    self.on_own_head(view, segment.head);
                }
                StateMessage::Segment(segment) => self.on_segment(view, from, segment),
                request => self.on_request(view, from, request),
            }
        }
    }

    /// Handles an event of the core: a datagram about state, or a change of a member.
    pub(super) fn on_event(&mut self, view: NodeView<'_>, event: &Event<SocketAddr>) {
        let owner = match *event {
            Event::ServiceMessage { from, ref payload, .. } if let [STATE_SERVICE, messages @ ..] = &payload[..] => {
                return self.receive(view, from, messages);
            }
            _ if self.is_unused() => return,
            Event::MemberChanged { addr, state, reported_by, .. } => {
                self.successor = None;
                // Without `reported_by`, this agent has noticed the member itself, so it does not leave the greeting to
                // chance.
                if state == MemberState::Alive {
                    self.greet_with_digest(view, addr, reported_by.is_none());
                }
                addr
            }
            Event::MemberRestarted { addr } => {
                let has_met = false;
                self.greet_with_digest(view, addr, has_met);
                addr
            }
            Event::MemberForgotten { addr } => {
                self.store.forget(addr);
                self.fetches.remove(&addr);
                addr
            }
            // Readers see the owner's name with each entry, so new metadata count as a change.
            Event::MetadataChanged { addr } => addr,
            _ => return,
        };

        self.store.changed.insert(owner);
    }

    /// Does the work that is due, and returns the time at which it must be called again, if any. Call it after all
    /// other inputs, and then take the datagrams with `poll_transmit`.
    pub(super) fn advance(&mut self, view: NodeView<'_>) -> Option<Instant> {
        let is_of_former_life = self
            .own
            .as_ref()
            .is_some_and(|own| own.head.epoch.life < view.own_life());
        if is_of_former_life {
            self.rewrite_own_state(view);
        }

        let deadlines = [
            self.advance_responses(view),
            self.advance_fetches(view),
            self.advance_news(view),
            self.advance_handover(view),
            self.advance_digests(view),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Returns the receiver and the payload of the next service message to send.
    pub(super) fn poll_transmit(&mut self) -> Option<(SocketAddr, Vec<u8>)> {
        self.outbox.pop_front()
    }

    /// Returns the owners whose state may look different to readers since the last call.
    pub(super) fn take_changed(&mut self) -> BTreeSet<SocketAddr> {
        std::mem::take(&mut self.store.changed)
    }

    /// Returns the members for which [`readable_state`](Self::readable_state) may return a state.
    pub(super) fn owners(&self) -> impl Iterator<Item = SocketAddr> {
        self.own.iter().map(|own| own.head.owner).chain(self.store.owners())
    }

    /// Returns an owner's state as readers see it. A state that did not fit into memory has a head but no entries.
    pub(super) fn readable_state(
        &self,
        node: &Node<SocketAddr>,
        owner: SocketAddr,
    ) -> Option<(StateHead, Option<&Arc<StateLogEntries>>)> {
        let own = self.own.as_ref().filter(|own| own.head.owner == owner);
        own.map(|own| (own.head, Some(own.log.entries())))
            .or_else(|| self.store.readable_state(node, owner))
    }

    /// Returns true if readers would see the state `head` of another member, but this agent knows only an older state
    /// or none.
    pub(super) fn lacks(&self, node: &Node<SocketAddr>, head: &StateHead) -> bool {
        head.owner != node.local() && self.store.lacks(node, head)
    }

    /// Returns the live owners whose newest known state has not arrived, each with the time at which the lag began.
    pub(super) fn lags(&self, node: &Node<SocketAddr>) -> impl Iterator<Item = (SocketAddr, Instant)> {
        self.store.lags(node)
    }

    /// Returns the states of the live members. A state that did not fit into memory has no entries.
    pub(super) fn live_states(
        &self,
        node: &Node<SocketAddr>,
    ) -> impl Iterator<Item = (StateHead, Option<&Arc<StateLogEntries>>)> {
        self.own
            .iter()
            .map(|own| (own.head, Some(own.log.entries())))
            .chain(self.store.live_states(node))
    }

    /// Returns the number of states that were refused for lack of memory.
    pub(super) const fn refused_states(&self) -> u64 {
        self.store.refused_states
    }

    pub(super) const fn counters(&self) -> [(&'static str, u64); 4] {
        [
            ("states_refused", self.store.refused_states),
            (
                "state_messages_invalid",
                self.invalid_datagrams + self.store.damaged_states,
            ),
            ("state_requests_deferred", self.deferred_requests),
            ("state_transfers_abandoned", self.abandoned_transfers),
        ]
    }

    #[cfg(test)]
    pub(super) fn memory(&self) -> usize {
        self.store.measure_memory()
    }

    /// Plants a bug for the tests: without pins, transfers chase the newest state.
    #[cfg(test)]
    pub(super) fn lose_pins(&mut self) {
        self.pins = PinnedStates::default();
    }

    /// Returns true if this agent knows of no state at all, neither its own nor another member's.
    fn is_unused(&self) -> bool {
        self.own.is_none() && self.store.is_empty()
    }

    /// Returns the state of any owner that this agent holds, whether or not readers see it.
    fn held_state(&self, owner: SocketAddr) -> Option<(StateHead, &StateLog)> {
        let own = self.own.as_ref().filter(|own| own.head.owner == owner);
        own.map(|own| (own.head, &own.log)).or_else(|| self.store.get(owner))
    }

    /// Handles the news that another member holds a state of this agent's address. If that state is from a former life
    /// and outranks the present one, this agent outbids it by beginning a higher epoch.
    fn on_own_head(&mut self, view: NodeView<'_>, head: StateHead) {
        let outranks_own = self.own.as_ref().is_none_or(|own| head.rank() > own.head.rank());
        // The rate is limited, because two agents at one address would outbid each other for ever.
        if outranks_own && is_of_current_life(view.node, &head) && view.now >= self.next_outbid {
            self.next_outbid = view.now + view.node.config().probe_interval;
            self.epoch = self.epoch.max(head.epoch);
            self.rewrite_own_state(view);
        }
    }

    /// Begins a new epoch with the same keys, and announces it.
    fn rewrite_own_state(&mut self, view: NodeView<'_>) {
        let local = view.node.local();
        let epoch = self.new_epoch(view);
        self.own
            .get_or_insert_with(|| OwnState::new(local, epoch))
            .rewrite(epoch);
        self.written_at = view.now;
        // The lowest rank is passed as the previous one, so that the whole state counts as changed.
        self.queue_news(local, StateRank::default(), local);
    }

    /// Advances to a new, higher epoch. The step is random, so that two processes whose clocks start at the same time
    /// get different epochs.
    fn new_epoch(&mut self, view: NodeView<'_>) -> Epoch {
        // The shift leaves 20 random bits, which is up to about a millisecond of the clock's nanoseconds.
        let number = self.epoch.number.saturating_add(1 + (self.rng.next_u64() >> 44));
        self.epoch = Epoch { life: self.epoch.life.max(view.own_life()), number };
        self.epoch
    }

    fn send(&mut self, view: NodeView<'_>, to: SocketAddr, message: &StateMessage) {
        self.send_bytes(view, to, &message.to_bytes());
    }

    /// Appends a message to the last queued datagram if that has the same receiver and enough room, and otherwise
    /// begins a new datagram.
    fn send_bytes(&mut self, view: NodeView<'_>, to: SocketAddr, message: &[u8]) {
        match self.outbox.back_mut() {
            Some((last, bytes)) if *last == to && bytes.len() + message.len() <= 1 + view.message_room() => {
                bytes.extend_from_slice(message);
            }
            _ => self.outbox.push_back((to, [&[STATE_SERVICE], message].concat())),
        }
    }

    /// Returns the live members, in a random order.
    fn random_peers<'a>(&mut self, view: NodeView<'a>) -> impl Iterator<Item = SocketAddr> + use<'a> {
        view.node.random_members(self.rng.next_u64()).map(|member| member.addr)
    }
}
