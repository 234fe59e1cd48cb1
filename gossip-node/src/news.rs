//! Reacts to the events of the core.
//!
//! Most events become lines of the history that applications read. Others are passed to the open queries and calls, or
//! cause warnings. `members` handles the events about members.

mod members;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Event, EventId, Instant, event_payload_max};
use tracing::warn;

use crate::driver::AgentPhase;
use crate::history::{Change, EventKind};
use crate::members::name_or_address;
use crate::requests::REQUESTS_SERVICE;
use crate::state::STATE_SERVICE;
use crate::warnings::Diagnosis;
use crate::{Driver, Stamp, frame};
use members::Arrivals;
pub(crate) use members::{INTRODUCTION_TIMEOUT, SUCCESSION_TIMEOUT};

/// The minimum interval between two warnings about missed events.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// The driver's record of what it still has to report in the history or the log.
#[derive(Debug, Default)]
pub(crate) struct ReportingState {
    /// The state that is needed to report new and returning members.
    arrivals: Arrivals,
    /// The number of events and queries that were dropped because their payload was not in the format that agents
    /// write.
    pub(crate) frames_refused: u64,
    /// The number of missed events from each origin since the last warning.
    missed_events: BTreeMap<SocketAddr, u64>,
    /// The time of the last warning about missed events.
    last_warned_at: Option<Instant>,
    /// The number of lines appended since the driver last yielded to their readers.
    pub(crate) lines_since_yield: usize,
}

impl Driver {
    pub(crate) fn on_event(&mut self, at: Instant, event: Event<SocketAddr>) {
        // If the previous event reported a member's return, a restart of that member needs no line of its own.
        let returned = self.reporting.arrivals.returned.take();

        match event {
            Event::MemberChanged { addr, state, .. } => self.on_member_state(at, addr, state),
            Event::MemberRestarted { addr } if returned != Some(addr) => self.on_restart(at, addr),
            Event::MetadataChanged { addr } => self.on_metadata(at, addr),
            Event::MemberForgotten { addr } => {
                self.report_member_change(addr, Change::Forgotten);
                self.long_tags.forget(addr);
            }
            // This is the Lamport stamp of the event or query that the core reports next.
            Event::Stamp { stamp, .. } => self.lamport_clock.announced_stamp = Some(stamp),
            Event::UserEvent { id, payload, .. } => {
                self.warn_if_too_long(id.origin, &payload);
                let stamp = self.lamport_clock.receive(self.wall_clock.now_ms());
                match frame::read_event(&payload) {
                    Some((name, payload)) => {
                        self.append_stamped_line(id.origin, EventKind::Event { name, payload }, stamp);
                    }
                    None => self.refuse_frame(id.origin),
                }
            }
            Event::EventsMissed { origin, count, .. } => {
                self.append_line(origin, EventKind::Gap { missed: Some(count) });
                let sum = self.reporting.missed_events.entry(origin).or_default();
                *sum = sum.saturating_add(count);
            }
            Event::Query { id, payload, respond_within, .. } => {
                self.warn_if_too_long(id.origin, &payload);
                self.on_query(at, id, &payload, respond_within);
            }
            Event::QueryReceipt { id, from, .. } => self.queries.on_receipt(id.sequence, from, self.member_name(from)),
            Event::ServiceMessage { from, payload, .. } if payload.first() == Some(&crate::watch::WATCH_SERVICE) => {
                self.watch.receive(from, &payload);
            }
            // State and requests handle their own service messages. All others are internal calls between agents.
            Event::ServiceMessage { from, payload, .. }
                if !matches!(payload[..], [STATE_SERVICE | REQUESTS_SERVICE, ..]) =>
            {
                self.calls.receive(from, payload);
            }
            Event::Message { from, payload } => drop(self.append_line(from, EventKind::Message { payload })),
            Event::QueryAnswer { id: EventId { sequence, .. }, from, payload } => {
                self.on_answer(sequence, from, payload);
            }
            Event::QueryClosed { id, .. } => self.queries.on_closed(id.sequence),
            Event::NameConflict { addr, other } => {
                let name = self.member_name(addr);
                self.warnings
                    .report(Diagnosis::SameName { name, members: [other, addr] });
            }
            Event::Left => self.phase = AgentPhase::Left,
            _ => {}
        }
    }

    /// Counts an event or query that does not have the layout that agents write, and warns of it.
    pub(crate) fn refuse_frame(&mut self, origin: SocketAddr) {
        self.reporting.frames_refused += 1;
        self.warnings.report(Diagnosis::UnnamedEvent(self.member_name(origin)));
    }

    /// Warns if a received event or query is longer than this agent's own `datagram_max` allows.
    fn warn_if_too_long(&self, origin: SocketAddr, payload: &[u8]) {
        if payload.len() > event_payload_max::<SocketAddr>(self.node.config()) {
            self.warnings.report(Diagnosis::EventTooLong(self.member_name(origin)));
        }
    }

    /// Appends a line that comes from a member to the history, and returns the line's number.
    pub(crate) fn append_line(&mut self, from: SocketAddr, what: EventKind) -> u64 {
        self.append_stamped_line(from, what, Stamp::default())
    }

    /// Like `append_line`, with the Lamport stamp of an event or query.
    pub(crate) fn append_stamped_line(&mut self, from: SocketAddr, what: EventKind, stamp: Stamp) -> u64 {
        // If the line that announces this member was held back, it comes first.
        self.introduce_sender(from);
        self.reporting.lines_since_yield += 1;
        let sender = self.origin(from);
        self.history.push(self.member_name(from), sender, stamp, what)
    }

    /// Returns the name of a member, or its address if it has no name.
    pub(crate) fn member_name(&self, address: SocketAddr) -> String {
        let metadata = self.node.member(&address).map(|member| member.metadata);
        name_or_address(address, metadata.unwrap_or_default())
    }

    /// Logs how many events were missed since the last warning, at most once per `WARNING_INTERVAL`.
    pub(crate) fn warn_of_missed_events(&mut self, now: Instant) {
        if self.reporting.missed_events.is_empty()
            || self
                .reporting
                .last_warned_at
                .is_some_and(|at| now.since(at) < WARNING_INTERVAL)
        {
            return;
        }

        self.reporting.last_warned_at = Some(now);
        for (origin, count) in std::mem::take(&mut self.reporting.missed_events) {
            warn!(
                "missed {count} events from {}: they were gone before this agent could receive them. If it was away, \
                 raise events_max and event_lifetime under [protocol] on all hosts; if not, check the path between the \
                 two, also for datagrams of datagram_max bytes",
                self.member_name(origin).escape_debug()
            );
        }
    }
}
