//! An observer that records everything that happens in a simulated cluster, host by host. The scenario tests in
//! `tests/stories` use it. Its memory grows for as long as the run lasts.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_core::{Event, EventId, MemberState, Via};

use super::{Handled, Lifecycle, Observer};
use crate::addresses::{Addresses, NodeId};
use crate::network::{Cause, Fate};

/// Delivery of an event to an application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delivery<A> {
    /// The virtual time of the delivery.
    pub at: Duration,
    /// The event.
    pub id: EventId<A>,
    /// The number of hops from the member that started the event.
    pub hops: u8,
    /// The member from which the event arrived.
    pub from: A,
    /// The mechanism by which the event arrived.
    pub via: Via,
}

/// A datagram that was sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Captured<A> {
    /// The virtual time of sending.
    pub at: Duration,
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: A,
    /// The datagram.
    pub bytes: Vec<u8>,
}

/// Everything that was recorded about one host.
#[derive(Debug, Clone)]
pub struct HostJournal<A> {
    /// The events that the host's application received.
    pub delivered: Vec<Delivery<A>>,
    /// The changes of members' states that the host's node reported, as (time, member, new state).
    pub changes: Vec<(Duration, A, MemberState)>,
    /// The direct messages that the host's application received, as (sender, payload).
    pub messages: Vec<(A, Vec<u8>)>,
    /// The answers to the host's queries, as (time, query, answering member, payload).
    pub answers: Vec<(Duration, EventId<A>, A, Vec<u8>)>,
    /// The queries that the host's application received.
    pub asked: Vec<EventId<A>>,
    /// All events that the host's node reported.
    pub events: Vec<Event<A>>,
    /// The changes in the state of the host's process, each with its time.
    pub lifecycle: Vec<(Duration, Lifecycle)>,
    /// The number of bytes that the host sent.
    pub bytes: u64,
    /// The number of datagrams that the host's node rejected.
    pub refused: u64,
}

impl<A> Default for HostJournal<A> {
    fn default() -> Self {
        Self {
            delivered: Vec::new(),
            changes: Vec::new(),
            messages: Vec::new(),
            answers: Vec::new(),
            asked: Vec::new(),
            events: Vec::new(),
            lifecycle: Vec::new(),
            bytes: 0,
            refused: 0,
        }
    }
}

/// Records of all hosts.
#[derive(Debug, Clone)]
pub struct Journal<A> {
    hosts: Vec<HostJournal<A>>,
    /// An empty record, which `of` returns for a host that has none.
    empty: HostJournal<A>,
    /// The captured datagrams. Set this to `Some` to capture every datagram that is sent from then on.
    pub capture: Option<Vec<Captured<A>>>,
    /// Number of lost datagrams, by cause.
    pub lost: [u64; Cause::COUNT],
}

impl<A> Default for Journal<A> {
    fn default() -> Self {
        Self {
            hosts: Vec::new(),
            empty: HostJournal::default(),
            capture: None,
            lost: [0; Cause::COUNT],
        }
    }
}

impl<A: Addresses> Journal<A> {
    /// Returns the record of a host.
    #[must_use]
    pub fn of(&self, id: NodeId) -> &HostJournal<A> {
        self.hosts.get(id as usize).unwrap_or(&self.empty)
    }

    /// Returns the record of a host for modification, and creates it if necessary.
    pub(crate) fn of_mut(&mut self, id: NodeId) -> &mut HostJournal<A> {
        let index = id as usize;
        if index >= self.hosts.len() {
            self.hosts.resize_with(index + 1, HostJournal::default);
        }
        &mut self.hosts[index]
    }

    /// Returns all hosts that have a record.
    pub fn hosts(&self) -> impl Iterator<Item = (NodeId, &HostJournal<A>)> {
        (0..).zip(&self.hosts)
    }

    /// Returns how often the application of a host received an event.
    #[must_use]
    pub fn times_delivered(&self, id: EventId<A>, to: NodeId) -> usize {
        self.of(to)
            .delivered
            .iter()
            .filter(|delivery| delivery.id == id)
            .count()
    }

    /// Returns all deaths that nodes reported, as (reporting node, dead member).
    #[must_use]
    pub fn deaths(&self) -> BTreeSet<(NodeId, A)> {
        let reported_deaths = |(reporter, host): (NodeId, &HostJournal<A>)| -> Vec<(NodeId, A)> {
            let dead = host.changes.iter().filter(|(.., state)| *state == MemberState::Dead);
            dead.map(|&(_, member, _)| (reporter, member)).collect()
        };
        self.hosts().flat_map(reported_deaths).collect()
    }

    /// Resets every host's count of sent bytes to zero.
    pub fn clear_bytes(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.bytes = 0);
    }
}

impl<A: Addresses> Observer<A> for Journal<A> {
    fn on_event(&mut self, now: Duration, node: NodeId, event: &Event<A>) {
        let host = self.of_mut(node);

        match event {
            Event::UserEvent { id, hops, from, via, .. } => {
                host.delivered.push(Delivery {
                    at: now,
                    id: *id,
                    hops: *hops,
                    from: *from,
                    via: *via,
                });
            }
            Event::MemberChanged { addr, state, .. } => host.changes.push((now, *addr, *state)),
            Event::Query { id, .. } => host.asked.push(*id),
            Event::QueryAnswer { id, from, payload } => host.answers.push((now, *id, *from, payload.to_vec())),
            Event::Message { from, payload } => host.messages.push((*from, payload.to_vec())),
            _ => {}
        }

        host.events.push(event.clone());
    }

    fn on_sent(&mut self, now: Duration, from: NodeId, to: A, bytes: &[u8], fate: Fate) {
        if let Fate::Dropped(cause) = fate {
            self.lost[cause as usize] += 1;
        }
        self.of_mut(from).bytes += bytes.len() as u64;
        if let Some(capture) = &mut self.capture {
            capture.push(Captured { at: now, from, to, bytes: bytes.to_vec() });
        }
    }

    fn on_delivered(&mut self, _: Duration, _: A, to: NodeId, _: &[u8], result: &Handled<A>) {
        if result.is_err() {
            self.of_mut(to).refused += 1;
        }
    }

    fn on_lost(&mut self, _: Duration, _: A, _: NodeId, _: &[u8], cause: Cause) {
        self.lost[cause as usize] += 1;
    }

    fn on_lifecycle(&mut self, now: Duration, node: NodeId, lifecycle: Lifecycle) {
        self.of_mut(node).lifecycle.push((now, lifecycle));
    }
}
