//! Consequences of the events of the core: lines of the history, answers, warnings.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Event, EventId, Instant, MemberState};
use tracing::warn;

use crate::departed::Departed;
use crate::driver::Phase;
use crate::frame::{self, Metadata};
use crate::history::{Change, EventKind, now_ms};
use crate::members::label;
use crate::warnings::Trouble;
use crate::{Driver, Stamp};

/// Time for which the line about a new member waits for its name and tags. They come with one of its first datagrams.
pub(crate) const INTRODUCTION_MAX: Duration = Duration::from_secs(1);

/// Least time between two warnings about missed events.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// Members as the last lines showed them. The core says that a member changed; this tells what the change is for a
/// reader.
#[derive(Debug, Default)]
pub(crate) struct Shown {
    members: BTreeMap<SocketAddr, Member>,
    /// New members without a line, each with the time at which it gets one without a name.
    newcomers: VecDeque<(Instant, SocketAddr)>,
    /// The member that the last event brought back.
    returned: Option<SocketAddr>,
    departed: Departed,
    /// Events and queries that no agent has written.
    pub(crate) refused: u64,
    /// Missed events by origin since the last warning, and its time.
    missed: BTreeMap<SocketAddr, u64>,
    warned: Option<Instant>,
    pub(crate) lines_since_yield: usize,
}

#[derive(Debug)]
struct Member {
    is_live: bool,
    metadata: Box<[u8]>,
}

impl Driver {
    pub(crate) fn on_event(&mut self, at: Instant, event: Event<SocketAddr>) {
        let returned = self.shown.returned.take();
        match event {
            Event::MemberChanged { addr, state, .. } => self.on_state(at, addr, state),
            Event::MemberRestarted { addr } if returned != Some(addr) => {
                let is_announced_later = self.refresh_tags(addr) && self.is_newcomer(addr);
                if !is_announced_later {
                    self.tell_member(addr, Change::Restarted);
                }
            }
            Event::MetadataChanged { addr } => self.on_metadata(addr),
            Event::MemberForgotten { addr } => {
                self.tell_member(addr, Change::Forgotten);
                self.shown.members.remove(&addr);
                self.long_tags.forget(addr);
            }
            Event::Stamp { stamp, .. } => self.clock.announced = Some(stamp),
            Event::UserEvent { id, payload, .. } => {
                let stamp = self.clock.receive(now_ms());
                match frame::read_event(payload) {
                    Some((name, payload)) => {
                        self.tell_stamped(id.origin, EventKind::Event { name, payload }, stamp);
                    }
                    None => self.shown.refused += 1,
                }
            }
            Event::EventsMissed { origin, count, .. } => {
                self.tell(origin, EventKind::Gap { missed: Some(count) });
                let sum = self.shown.missed.entry(origin).or_default();
                *sum = sum.saturating_add(count);
            }
            Event::Query { id, payload, respond_within, .. } => self.on_query(at, id, payload, respond_within),
            Event::QueryReceipt { id, from, .. } => self.queries.on_receipt(id.sequence, from, self.who(from)),
            Event::ServiceMessage { from, payload, .. } if payload.first() != Some(&crate::state::SERVICE) => {
                self.calls.receive(from, payload);
            }
            Event::Rtt { addr, .. } => self.warn_of_hidden_tags(addr),
            Event::Message { from, payload } => drop(self.tell(from, EventKind::Message { payload })),
            Event::QueryAnswer { id: EventId { sequence, .. }, from, payload } => {
                let who = self.who(from);
                self.queries.on_answer(sequence, from, who, payload);
            }
            Event::QueryClosed { id, .. } => self.queries.on_closed(id.sequence),
            Event::NameConflict { addr, other } => {
                let name = self.who(addr);
                self.warnings.note(Trouble::SameName { name, members: [other, addr] });
            }
            Event::Left => self.phase = Phase::Left,
            _ => {}
        }
    }

    /// A suspect counts as alive, so only some changes of the state have a line.
    fn on_state(&mut self, at: Instant, address: SocketAddr, state: MemberState) {
        let was_live = self.shown.members.get(&address).is_some_and(|member| member.is_live);
        let change = match state {
            // The core reports no change of the metadata that comes with a change of the state.
            MemberState::Alive if was_live && !self.is_newcomer(address) => return self.on_metadata(address),
            MemberState::Alive | MemberState::Suspect if was_live => {
                self.refresh_tags(address);
                return;
            }
            MemberState::Alive | MemberState::Suspect => Change::Alive,
            MemberState::Dead => Change::Dead,
            MemberState::Left => Change::Left,
        };
        if change == Change::Alive {
            self.shown.returned = Some(address);
            if self.refresh_tags(address)
                || self.node.member(&address).is_some_and(|member| member.metadata_version == 0)
            {
                self.shown.members.insert(address, Member { is_live: true, metadata: Box::default() });
                self.shown.newcomers.push_back((at + INTRODUCTION_MAX, address));
                return;
            }
        }
        self.tell_member(address, change);
    }

    /// Returns the time at which to call [`introduce_late`](Self::introduce_late).
    pub(crate) fn introduction_due(&self) -> Option<Instant> {
        self.shown.newcomers.front().map(|&(due, _)| due)
    }

    /// Appends the lines about new members that turned out to have no name.
    pub(crate) fn introduce_late(&mut self, now: Instant) {
        while let Some(&(due, address)) = self.shown.newcomers.front()
            && due <= now
        {
            self.introduce(address);
        }
    }

    /// Appends the line about a new member, if it is still to be written.
    fn introduce(&mut self, address: SocketAddr) {
        if let Some(place) = self.shown.newcomers.iter().position(|&(_, newcomer)| newcomer == address) {
            self.shown.newcomers.remove(place);
            self.tell_member(address, Change::Alive);
        }
    }

    fn is_newcomer(&self, address: SocketAddr) -> bool {
        self.shown.newcomers.iter().any(|&(_, newcomer)| newcomer == address)
    }

    /// Returns true if a member has just appeared, and its long tags are on their way.
    pub(crate) fn awaits_tags(&self) -> bool {
        self.shown.newcomers.iter().any(|&(_, newcomer)| self.missing_tags(newcomer).is_some())
    }

    pub(crate) fn on_tags_fetched(&mut self, address: SocketAddr) {
        if self.is_newcomer(address) { self.introduce(address) } else { self.tell_member(address, Change::Tags) }
    }

    fn on_metadata(&mut self, address: SocketAddr) {
        if self.refresh_tags(address) {
            return;
        }
        self.introduce(address);
        let now = self.node.member(&address).map(|member| member.metadata);
        if now != self.shown.members.get(&address).map(|member| &*member.metadata) {
            self.tell_member(address, Change::Tags);
        }
    }

    /// Appends a line about a member.
    pub(crate) fn tell_member(&mut self, address: SocketAddr, change: Change) {
        self.introduce(address);
        if let Some(member) = self.node.member(&address) {
            let shown = Member { is_live: member.state.is_live(), metadata: member.metadata.into() };
            self.shown.members.insert(address, shown);
        }
        let metadata = self.shown.members.get(&address).map(|member| &*member.metadata).unwrap_or_default();
        let Metadata { name, tags } = Metadata::read(metadata).with(self.long_tags.of(address));
        self.history.push(label(address, metadata), EventKind::Member { change, address, tags }, Stamp::default());
        if let Some(name) = &name {
            self.warn_of_reuse(address, change, name);
        }
        // A name that has moved to another address: for readers that go by names, its last line must say alive.
        if let (Change::Dead | Change::Left | Change::Forgotten, Some(name)) = (change, name) {
            let is_heir = |member: &gossip_core::Member<'_, SocketAddr>| {
                member.addr != address && member.state.is_live() && !self.is_newcomer(member.addr)
            };
            let heir = self.node.members_named(&name).find(is_heir).map(|member| member.addr);
            if let Some(heir) = heir {
                self.tell_member(heir, Change::Alive);
            }
        }
    }

    /// Keys or a network name keep other clusters out, so only an agent without both warns.
    fn warn_of_reuse(&mut self, address: SocketAddr, change: Change, name: &str) {
        match change {
            _ if self.keyring.is_some() || self.config.network.is_some() => {}
            Change::Dead | Change::Left => self.shown.departed.on_departure(address, name),
            Change::Alive => {
                if let Some(old) = self.shown.departed.take(address).filter(|old| old != name) {
                    self.warnings.note(Trouble::AddressReused { address, names: [old, name.to_owned()] });
                }
            }
            _ => {}
        }
    }

    /// Appends a line that comes from a member, and returns its number.
    pub(crate) fn tell(&mut self, from: SocketAddr, what: EventKind) -> u64 {
        self.tell_stamped(from, what, Stamp::default())
    }

    pub(crate) fn tell_stamped(&mut self, from: SocketAddr, what: EventKind, stamp: Stamp) -> u64 {
        if self.is_newcomer(from) && self.missing_tags(from).is_none() {
            self.introduce(from);
        }
        self.shown.lines_since_yield += 1;
        self.history.push(self.who(from), what, stamp)
    }

    /// Returns the name of a member, or its address.
    pub(crate) fn who(&self, address: SocketAddr) -> String {
        label(address, self.node.member(&address).map(|member| member.metadata).unwrap_or_default())
    }

    /// Logs the events that were missed since the last warning.
    pub(crate) fn warn_of_missed(&mut self, now: Instant) {
        if self.shown.missed.is_empty() || self.shown.warned.is_some_and(|at| now.since(at) < WARNING_INTERVAL) {
            return;
        }
        self.shown.warned = Some(now);
        for (origin, count) in std::mem::take(&mut self.shown.missed) {
            warn!(
                "missed {count} events from {}: they were gone before this agent could receive them. If it was away, \
                 raise events_max and event_lifetime under [protocol] on all hosts; if not, check the path between the \
                 two, also for datagrams of datagram_max bytes",
                self.who(origin).escape_debug()
            );
        }
    }
}
