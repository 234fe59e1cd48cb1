//! Checks that each query is closed, and that its counts agree with the answers that arrived.
//!
//! *Promised* to the process that asks: it receives the answer of each member at most once, and with its original
//! bytes. The query is closed exactly once, at the deadline or when the node leaves. Its counts match the answers that
//! arrived. There are no more receipts than other nodes, and if no receipts were requested, only answers count as
//! received. If there are no faults, no loss and no exhausted limits, all members receive and answer a query.
//!
//! *Not promised*: that answers arrive under faults, and anything to a process that has stopped.

use core::time::Duration;
use std::collections::BTreeMap;

use gossip_core::raw::{Command, InputError, Outcome};
use gossip_core::{Bytes, Event, EventId};

use super::world::World;
use super::{Checker, Nodes, Start, Verdict, describe_event};
use crate::addresses::{Addresses, NodeId};

/// Checks the answers and the final counts of queries.
#[derive(Debug)]
pub(crate) struct Queries<A> {
    open: BTreeMap<EventId<A>, OpenQuery<A>>,
    /// The answers that were sent, by query and by the member's address.
    sent_answers: BTreeMap<(EventId<A>, A), Answers>,
    lossy: bool,
}

/// The answers sent from one address. There can be several, because two processes at one address may both answer.
type Answers = Vec<Bytes>;

/// A query that has not been closed yet.
#[derive(Debug)]
struct OpenQuery<A> {
    /// The node that started the query.
    node: NodeId,
    /// The time at which the query was started.
    started_at: Duration,
    deadline: Duration,
    receipts: bool,
    /// The members whose answers have arrived.
    answered_by: Vec<A>,
    /// True if all members are expected to answer: the deadline is long enough, the cluster had agreed, and no fault or
    /// exhausted limit has interfered.
    expects_all_answers: bool,
}

impl<A> Queries<A> {
    /// Creates the checker. `lossy` is true if the network loses datagrams even without faults.
    #[must_use]
    pub(crate) fn new(lossy: bool) -> Self {
        Self {
            open: BTreeMap::new(),
            sent_answers: BTreeMap::new(),
            lossy,
        }
    }
}

impl<A: Addresses> Queries<A> {
    fn on_answer(&mut self, node: NodeId, id: &EventId<A>, from: A, payload: &[u8]) -> Verdict {
        let Some(open) = self.open.get_mut(id).filter(|open| open.node == node) else {
            return Err(format!(
                "node {node} received an answer to {}, which is not open there",
                describe_event(id)
            ));
        };
        if open.answered_by.contains(&from) {
            return Err(format!(
                "node {node} received two answers of {from:?} to {}",
                describe_event(id)
            ));
        }

        open.answered_by.push(from);
        match self.sent_answers.get(&(*id, from)) {
            Some(sent) if sent.iter().any(|answer| **answer == *payload) => Ok(()),
            _ => Err(format!(
                "node {node} received an answer to {} that {from:?} did not send",
                describe_event(id)
            )),
        }
    }

    fn on_closed(&mut self, world: &World, node: NodeId, id: &EventId<A>, received: u32, answered: u32) -> Verdict {
        let Some(open) = self.open.remove(id).filter(|open| open.node == node) else {
            return Err(format!("node {node} closed {}, which was not open", describe_event(id)));
        };

        let arrived = open.answered_by.len();
        let others = world.ids().count().saturating_sub(1);
        let counts = format!(
            "{} closed with {received} received and {answered} answered",
            describe_event(id)
        );
        if answered as usize != arrived {
            return Err(format!("{counts}, but {arrived} answers arrived"));
        }
        if received < answered || received as usize > others || (!open.receipts && received != answered) {
            return Err(format!("{counts}, but there are {others} other nodes"));
        }

        let members = world.members().count().saturating_sub(1);
        if open.expects_all_answers && !self.lossy && world.is_member(node) && answered as usize != members {
            return Err(format!("{counts}, but all {members} other members were healthy"));
        }

        Ok(())
    }
}

impl<A: Addresses> Checker<A> for Queries<A> {
    fn name(&self) -> &'static str {
        "queries"
    }

    fn on_command(
        &mut self,
        world: &World,
        node: NodeId,
        command: &Command<A>,
        outcome: &Result<Outcome<A>, InputError>,
    ) -> Verdict {
        match (command, outcome) {
            (Command::StartQuery { deadline, options, .. }, Ok(Outcome::Started(id))) => {
                let is_long_enough = world
                    .bounds(node)
                    .is_some_and(|bounds| *deadline >= bounds.spreading() * 2);
                let open = OpenQuery {
                    node,
                    started_at: world.now(),
                    deadline: *deadline,
                    receipts: options.receipts,
                    answered_by: Vec::new(),
                    expects_all_answers: is_long_enough && world.settled_since().is_some(),
                };
                self.open.insert(*id, open);
            }
            (Command::Respond { id, payload }, Ok(_)) => {
                let address = world.node(node).map_or(node, |host| host.address);
                // A twin (a second process at a node's address) answers under the address of that node.
                self.sent_answers
                    .entry((*id, A::of(address)))
                    .or_default()
                    .push(payload.clone());
            }
            _ => {}
        }
        Ok(())
    }

    fn on_started(&mut self, _world: &World, node: NodeId, _start: Start) -> Verdict {
        self.open.retain(|_, open| open.node != node);
        Ok(())
    }

    fn on_event(&mut self, world: &World, node: NodeId, event: &Event<A>) -> Verdict {
        match event {
            Event::QueryAnswer { id, from, payload } => self.on_answer(node, id, *from, payload),
            Event::QueryClosed { id, received, answered, .. } => self.on_closed(world, node, id, *received, *answered),
            _ => Ok(()),
        }
    }

    fn on_tick(&mut self, world: &World, nodes: &Nodes<'_, A>) -> Verdict {
        let hit_limit =
            |id| nodes(id).is_some_and(|node| node.counters().events_evicted + node.counters().queries_dropped > 0);
        if world.calm_since().is_none() || world.ids().any(hit_limit) {
            self.open.values_mut().for_each(|open| open.expects_all_answers = false);
        }

        for (id, open) in &self.open {
            // The clock may be slow, and a tick may be late.
            let due = open.started_at + open.deadline + open.deadline / 16 + Duration::from_secs(1);
            let stayed_healthy = world
                .healthy_since(open.node)
                .is_some_and(|since| since <= open.started_at);
            if stayed_healthy && world.now() > due {
                return Err(format!(
                    "{} with deadline {:?} was not closed at node {}",
                    describe_event(id),
                    open.deadline,
                    open.node
                ));
            }
        }
        Ok(())
    }
}
