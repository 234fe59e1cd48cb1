//! Reacts to the events of the core, which is the protocol's state machine.
//!
//! Most events become lines (entries) of the history that applications read. Others are passed to the open queries and
//! calls, or cause warnings.

mod members;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Event, EventId, Instant, event_payload_max};
use tracing::warn;

use crate::driver::Phase;
use crate::history::{Change, Details, EventKind};
use crate::members::label;
use crate::warnings::Trouble;
use crate::{Driver, Stamp, frame};
use members::Arrivals;
pub(crate) use members::{INTRODUCTION_MAX, SUCCESSION_MAX};

/// The minimum interval between two warnings about missed events.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// The driver's record of what it still has to report in the history or the log.
#[derive(Debug, Default)]
pub(crate) struct Shown {
    arrivals: Arrivals,
    /// The number of events and queries that were dropped because their payload was not in the format that agents
    /// write.
    pub(crate) refused: u64,
    /// The number of missed events from each origin since the last warning.
    missed: BTreeMap<SocketAddr, u64>,
    /// The time of the last warning about missed events.
    warned: Option<Instant>,
    /// The number of lines appended since the driver last yielded to their readers.
    pub(crate) lines_since_yield: usize,
}

impl Driver {
    pub(crate) fn on_event(&mut self, at: Instant, event: Event<SocketAddr>) {
        // If the previous event reported a member's return, a restart of that member needs no line of its own.
        let returned = self.shown.arrivals.returned.take();

        match event {
            Event::MemberChanged { addr, state, .. } => self.on_state(at, addr, state),
            Event::MemberRestarted { addr } if returned != Some(addr) => self.on_restart(at, addr),
            Event::MetadataChanged { addr } => self.on_metadata(at, addr),
            Event::MemberForgotten { addr } => {
                self.tell_member(addr, Change::Forgotten);
                self.long_tags.forget(addr);
            }
            Event::Stamp { stamp, .. } => self.clock.announced = Some(stamp),
            Event::UserEvent { id, payload, .. } => {
                self.check_length(id.origin, &payload);
                let stamp = self.clock.receive(self.wall.now_ms());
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
            Event::Query { id, payload, respond_within, .. } => {
                self.check_length(id.origin, &payload);
                self.on_query(at, id, payload, respond_within);
            }
            Event::QueryReceipt { id, from, .. } => self.queries.on_receipt(id.sequence, from, self.who(from)),
            // State replication handles its own service messages. All others are calls between agents.
            Event::ServiceMessage { from, payload, .. } if payload.first() != Some(&crate::state::SERVICE) => {
                self.calls.receive(from, payload);
            }
            Event::Rtt { addr, .. } => self.warn_of_hidden_tags(addr),
            Event::Message { from, payload } => drop(self.tell(from, EventKind::Message { payload })),
            Event::QueryAnswer { id: EventId { sequence, .. }, from, payload } => {
                self.on_answer(sequence, from, Ok(payload));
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

    /// Warns if a received event or query is longer than this agent's own `datagram_max` allows.
    fn check_length(&self, origin: SocketAddr, payload: &[u8]) {
        if payload.len() > event_payload_max::<SocketAddr>(self.node.config()) {
            self.warnings.note(Trouble::EventTooLong(self.who(origin)));
        }
    }

    /// Appends a line that comes from a member to the history, and returns the line's number.
    pub(crate) fn tell(&mut self, from: SocketAddr, what: EventKind) -> u64 {
        self.tell_stamped(from, what, Stamp::default())
    }

    /// Like `tell`, with the Lamport stamp of an event or query.
    pub(crate) fn tell_stamped(&mut self, from: SocketAddr, what: EventKind, stamp: Stamp) -> u64 {
        self.introduce_sender(from);
        self.shown.lines_since_yield += 1;
        let details = Details { stamp, origin: Some(self.origin(from)) };
        self.history.push(self.who(from), what, details)
    }

    /// Returns the name of a member, or its address if it has no name.
    pub(crate) fn who(&self, address: SocketAddr) -> String {
        let metadata = self.node.member(&address).map(|member| member.metadata);
        label(address, metadata.unwrap_or_default())
    }

    /// Logs how many events were missed since the last warning, at most once per `WARNING_INTERVAL`.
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
