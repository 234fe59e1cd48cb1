//! Convenience methods with which scenario tests start events in a simulated cluster, inspect it, and assert on it.
//!
//! A node is *live* while its host is up and it has not left the cluster.

use std::collections::BTreeSet;

use gossip_core::raw::{Command, Outcome};
use gossip_core::{Bytes, EventId, EventOptions, Node};

use super::Cluster;
use crate::addresses::{Addresses, NodeId};
use crate::observe::{Captured, HostJournal, Journal, Observer};

/// A view of one host, for tests.
#[derive(Debug, Clone, Copy)]
pub struct Host<'a, A: Addresses> {
    /// Its node.
    pub node: &'a Node<A>,
    /// The record of what its node has reported.
    pub journal: &'a HostJournal<A>,
}

impl<A: Addresses, O: Observer<A>> Cluster<A, O> {
    /// Returns whether the live members of every live node are exactly the live nodes.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        if !self.is_full() {
            return false;
        }

        let live: BTreeSet<A> = self.live().map(|id| self.node(id).local()).collect();
        self.live().all(|id| {
            let mut members = self.node(id).members().filter(|member| member.state.is_live());
            members.all(|member| live.contains(&member.addr))
        })
    }

    /// Returns whether every live node has as many live members as there are live nodes. Unlike `is_complete`, this
    /// compares only counts, so it is fast at any size.
    #[must_use]
    pub fn is_full(&self) -> bool {
        let count = self.live().count();
        self.live().all(|id| self.node(id).live_members() as usize == count)
    }

    /// Returns the number of live members of each live node.
    #[must_use]
    pub fn sizes(&self) -> Vec<u32> {
        self.live().map(|id| self.node(id).live_members()).collect()
    }

    /// Starts an event with default options.
    ///
    /// # Panics
    /// If the node refuses.
    pub fn start_event(&mut self, id: NodeId, payload: &[u8]) -> EventId<A> {
        self.start_event_with(id, payload, EventOptions::default())
    }

    /// Starts an event.
    ///
    /// # Panics
    /// If the node refuses.
    pub fn start_event_with(&mut self, id: NodeId, payload: &[u8], options: EventOptions) -> EventId<A> {
        let command = Command::StartEvent { payload: Bytes::copy_from_slice(payload), options };
        match self.command(id, command) {
            Ok(Outcome::Started(event)) => event,
            other => panic!("host {id} starts no event: {other:?}"),
        }
    }
}

impl<A: Addresses> Cluster<A, Journal<A>> {
    /// Returns the record of what a host's node has reported.
    #[must_use]
    pub fn journal(&self, id: NodeId) -> &HostJournal<A> {
        self.observer.of(id)
    }

    /// Runs `work`, and returns all datagrams that were sent meanwhile, including lost ones.
    pub fn capture(&mut self, work: impl FnOnce(&mut Self)) -> Vec<Captured<A>> {
        let before = self.observer.capture.replace(Vec::new());
        work(self);
        std::mem::replace(&mut self.observer.capture, before).unwrap_or_default()
    }

    /// Clears the journal of a host.
    pub fn clear_journal(&mut self, id: NodeId) {
        *self.observer.of_mut(id) = HostJournal::default();
    }

    /// Returns the hosts that are up, including hosts whose node has left.
    pub fn up(&self) -> impl Iterator<Item = (NodeId, Host<'_, A>)> {
        self.ids_up()
            .map(|id| (id, Host { node: self.node(id), journal: self.journal(id) }))
    }

    /// Returns the number of hosts that are up and know the event, including its origin.
    #[must_use]
    pub fn informed(&self, event: EventId<A>) -> usize {
        let is_informed = |&id: &NodeId| Some(id) == event.origin.id() || self.observer.times_delivered(event, id) > 0;
        self.ids_up().filter(is_informed).count()
    }

    /// Asserts that every host that is up has received the event exactly once, and that its origin has not received it.
    ///
    /// # Panics
    /// If a host received the event another number of times.
    pub fn assert_delivered_once(&self, event: EventId<A>) {
        for id in self.ids_up() {
            let times = self.observer.times_delivered(event, id);
            assert_eq!(
                times,
                usize::from(Some(id) != event.origin.id()),
                "host {id} got {event:?} {times} times"
            );
        }
    }

    /// Returns all deaths that nodes have reported, as pairs of the reporting node and the dead member.
    #[must_use]
    pub fn deaths(&self) -> BTreeSet<(NodeId, NodeId)> {
        let deaths = self.observer.deaths();
        deaths
            .into_iter()
            .filter_map(|(reporter, dead)| Some((reporter, dead.id()?)))
            .collect()
    }
}
