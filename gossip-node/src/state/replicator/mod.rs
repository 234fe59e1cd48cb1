//! Replication of state: a state machine without IO beside the core, from which it reads the members.
//!
//! `news` forwards changes at once, `compare` finds what that missed, and `transfer` fetches it.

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

use super::SERVICE;
use super::fetch::{Fetch, Offer};
use super::log::{Entries, Log};
use super::own::{Changes, Own};
use super::pins::Pins;
use super::queue::Queue;
use super::store::{Store, is_current};
use super::wire::{Epoch, Head, Message, Rank};
use crate::Error;
use handover::Handover;
use news::News;

/// The time of an input, and the members then.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) now: Instant,
    pub(super) node: &'a Node<SocketAddr>,
}

impl View<'_> {
    /// Returns the bytes that a datagram has for messages.
    fn room(self) -> usize {
        event_payload_max::<SocketAddr>(self.node.config()) - 1
    }

    /// Returns true for a live member that is not known to ignore state.
    fn replicates(self, member: SocketAddr) -> bool {
        self.node.member(&member).is_some_and(|it| it.state.is_live()) && !self.node.lacks_extensions(&member)
    }

    fn own_life(self) -> u32 {
        self.node.member(&self.node.local()).map_or(0, |me| me.life())
    }
}

/// Most bytes of this agent's keys and values, and most memory for those of others.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) own: usize,
    pub(super) others: usize,
    /// The states of members that are dead or have left stay readable, and count like the others.
    pub(super) keeps_departed: bool,
}

#[derive(Debug)]
pub(super) struct Replicator {
    /// `None` until there is something to state.
    own: Option<Own>,
    own_max: usize,
    /// Time of the last change, and the last head that another member was seen to hold.
    written: Instant,
    confirmed: Option<Head>,
    handover: Option<Handover>,
    /// The highest epoch that this address is known to have had. Its number begins at the wall clock.
    epoch: Epoch,
    /// Earliest time at which this agent outbids the state of a former life again.
    next_outbid: Instant,
    store: Store,
    rng: Xoshiro256PlusPlus,
    news: Queue<News>,
    /// Time at which the flushes of news so far are paid for.
    paid: Instant,
    /// `None` if it is to be searched.
    successor: Option<SocketAddr>,
    next_digest: Option<Instant>,
    offers: Queue<Offer>,
    fetches: BTreeMap<SocketAddr, Fetch>,
    /// End of the running interval, and the datagrams in its responses.
    responses: (Instant, usize),
    /// Requests that wait for the next interval, by reader and owner.
    wants: Queue<Rank, (SocketAddr, SocketAddr)>,
    pins: Pins,
    outbox: VecDeque<(SocketAddr, Vec<u8>)>,
    invalid: u64,
    deferred: u64,
    abandoned: u64,
}

impl Replicator {
    pub(super) fn new(limits: Limits, unix_ns: u64, seed: u64) -> Self {
        Self {
            own: None,
            own_max: limits.own,
            written: Instant::ZERO,
            confirmed: None,
            handover: None,
            epoch: Epoch { life: 0, number: unix_ns },
            next_outbid: Instant::ZERO,
            store: Store::new(limits.others, limits.keeps_departed),
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
            news: Queue::new(),
            paid: Instant::ZERO,
            successor: None,
            next_digest: None,
            offers: Queue::new(),
            fetches: BTreeMap::new(),
            responses: (Instant::ZERO, 0),
            wants: Queue::new(),
            pins: Pins::default(),
            outbox: VecDeque::new(),
            invalid: 0,
            deferred: 0,
            abandoned: 0,
        }
    }

    /// Changes this agent's keys. Returns the number of those that had another value.
    pub(super) fn update(&mut self, view: View<'_>, changes: Changes) -> Result<usize, Error> {
        let was_stated = self.own.is_some();
        let mut own = self.own.take().unwrap_or_else(|| Own::new(view.node.local(), self.new_epoch(view)));
        let before = own.head;
        let result = own.update(changes, self.own_max);
        let (has_changed, needs_compaction) = (own.head != before, own.needs_compaction());
        self.own = (was_stated || has_changed).then_some(own);
        if has_changed {
            self.written = view.now;
            self.store.changed.insert(before.owner);
            self.announce(before.owner, before.rank(), before.owner);
        }
        if needs_compaction {
            self.restate(view);
        }
        result
    }

    /// Checks that these could be the first changes.
    pub(super) fn check_first(&self, changes: Changes) -> Result<(), Error> {
        Own::new(([0; 4], 0).into(), self.epoch).update(changes, self.own_max).map(drop)
    }

    /// Takes the messages in a datagram of a live member.
    fn receive(&mut self, view: View<'_>, from: SocketAddr, bytes: &[u8]) {
        let mut reader = Reader::new(bytes);
        while !reader.rest().is_empty() {
            let Some(message) = Message::read(&mut reader) else {
                self.invalid += 1;
                return;
            };
            match message {
                Message::Have { head, .. } if head.owner == view.node.local() => self.on_own_head(view, head),
                Message::Have { head, is_news } => self.on_offer(view, Offer { head, source: from, is_news }),
                Message::Segment(segment) if segment.head.owner == view.node.local() => {
                    self.on_confirmation(from, segment.head);
                    self.on_own_head(view, segment.head);
                }
                Message::Segment(segment) => self.on_segment(view, from, segment),
                request => self.respond(view, from, request),
            }
        }
    }

    /// Takes an event of the core.
    pub(super) fn on_event(&mut self, view: View<'_>, event: &Event<SocketAddr>) {
        let owner = match *event {
            Event::ServiceMessage { from, ref payload, .. } if let [SERVICE, messages @ ..] = &payload[..] => {
                return self.receive(view, from, messages);
            }
            _ if self.is_unused() => return,
            Event::MemberChanged { addr, state, reported_by, .. } => {
                self.successor = None;
                if state == MemberState::Alive {
                    self.greet(view, addr, reported_by.is_none());
                }
                addr
            }
            Event::MemberRestarted { addr } => {
                self.greet(view, addr, false);
                addr
            }
            Event::MemberForgotten { addr } => {
                self.store.forget(addr);
                self.fetches.remove(&addr);
                addr
            }
            // Readers see names.
            Event::MetadataChanged { addr } => addr,
            _ => return,
        };
        self.store.changed.insert(owner);
    }

    /// Does what is due, and returns the time at which something else is. Call it after all other inputs, and then take
    /// the datagrams.
    pub(super) fn advance(&mut self, view: View<'_>) -> Option<Instant> {
        if self.own.as_ref().is_some_and(|own| own.head.epoch.life < view.own_life()) {
            self.restate(view);
        }
        let steps = [Self::advance_responses, Self::advance_fetches, Self::advance_news, Self::advance_handover];
        steps.map(|step| step(self, view)).into_iter().chain([self.advance_digests(view)]).flatten().min()
    }

    /// Returns the payload of the next service message, and its receiver.
    pub(super) fn poll_transmit(&mut self) -> Option<(SocketAddr, Vec<u8>)> {
        self.outbox.pop_front()
    }

    /// Returns the owners of which readers may see something else than at the last call.
    pub(super) fn take_changed(&mut self) -> BTreeSet<SocketAddr> {
        std::mem::take(&mut self.store.changed)
    }

    /// Returns the members whose [`state`](Self::state) readers may see.
    pub(super) fn owners(&self) -> impl Iterator<Item = SocketAddr> {
        self.own.iter().map(|own| own.head.owner).chain(self.store.owners())
    }

    /// Returns a state as readers see it. One that found no room has no entries.
    pub(super) fn state(&self, node: &Node<SocketAddr>, owner: SocketAddr) -> Option<(Head, Option<&Arc<Entries>>)> {
        let own = self.own.as_ref().filter(|own| own.head.owner == owner);
        own.map(|own| (own.head, Some(own.log.entries()))).or_else(|| self.store.readable(node, owner))
    }

    /// Returns true for the state of another member that readers would see, if only an older one is known.
    pub(super) fn lacks(&self, node: &Node<SocketAddr>, head: &Head) -> bool {
        head.owner != node.local() && self.store.lacks(node, head)
    }

    /// Returns the live owners of which a newer state is known, and the time since which it is.
    pub(super) fn lags(&self, node: &Node<SocketAddr>) -> impl Iterator<Item = (SocketAddr, Instant)> {
        self.store.lags(node)
    }

    /// Returns the states of the live members. Those that found no room have no entries.
    pub(super) fn states(&self, node: &Node<SocketAddr>) -> impl Iterator<Item = (Head, Option<&Arc<Entries>>)> {
        self.own.iter().map(|own| (own.head, Some(own.log.entries()))).chain(self.store.visible(node))
    }

    pub(super) const fn refused(&self) -> u64 {
        self.store.refused
    }

    pub(super) const fn counters(&self) -> [(&'static str, u64); 4] {
        [
            ("states_refused", self.store.refused),
            ("state_messages_invalid", self.invalid + self.store.damaged),
            ("state_requests_deferred", self.deferred),
            ("state_transfers_abandoned", self.abandoned),
        ]
    }

    #[cfg(test)]
    pub(super) fn memory(&self) -> usize {
        self.store.used()
    }

    /// A planted bug: transfers chase the newest state.
    #[cfg(test)]
    pub(super) fn lose_pins(&mut self) {
        self.pins = Pins::default();
    }

    fn is_unused(&self) -> bool {
        self.own.is_none() && self.store.is_empty()
    }

    fn state_of(&self, owner: SocketAddr) -> Option<(Head, &Log)> {
        let own = self.own.as_ref().filter(|own| own.head.owner == owner);
        own.map(|own| (own.head, &own.log)).or_else(|| self.store.get(owner))
    }

    /// Another member holds a state of this address. If that of a former life wins, this agent's has to replace it.
    fn on_own_head(&mut self, view: View<'_>, head: Head) {
        let wins = self.own.as_ref().is_none_or(|own| head.rank() > own.head.rank());
        // Two agents at one address would outbid each other for ever.
        if wins && is_current(view.node, &head) && view.now >= self.next_outbid {
            self.next_outbid = view.now + view.node.config().probe_interval;
            self.epoch = self.epoch.max(head.epoch);
            self.restate(view);
        }
    }

    /// Begins a new epoch with the same keys.
    fn restate(&mut self, view: View<'_>) {
        let (local, epoch) = (view.node.local(), self.new_epoch(view));
        self.own.get_or_insert_with(|| Own::new(local, epoch)).rewrite(epoch);
        self.written = view.now;
        self.announce(local, Default::default(), local);
    }

    /// The random step keeps two processes apart whose clocks start at the same time.
    fn new_epoch(&mut self, view: View<'_>) -> Epoch {
        let number = self.epoch.number.saturating_add(1 + (self.rng.next_u64() >> 44));
        self.epoch = Epoch { life: self.epoch.life.max(view.own_life()), number };
        self.epoch
    }

    fn send(&mut self, view: View<'_>, to: SocketAddr, message: &Message) {
        self.send_bytes(view, to, &message.to_bytes());
    }

    /// Adds a message to the last datagram, or begins another.
    fn send_bytes(&mut self, view: View<'_>, to: SocketAddr, message: &[u8]) {
        match self.outbox.back_mut() {
            Some((last, bytes)) if *last == to && bytes.len() + message.len() <= 1 + view.room() => {
                bytes.extend_from_slice(message);
            }
            _ => self.outbox.push_back((to, [&[SERVICE], message].concat())),
        }
    }

    /// Returns the live members that replicate state, in a random order.
    fn peers<'a>(&mut self, view: View<'a>) -> impl Iterator<Item = SocketAddr> + use<'a> {
        let members = view.node.random_members(self.rng.next_u64()).map(|member| member.addr);
        members.filter(move |member| !view.node.lacks_extensions(member))
    }
}
