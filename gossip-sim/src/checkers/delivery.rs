//! Checks that an application receives each event at most once, and never an event that nobody started.
//!
//! *Promised* at all times: in one life of a node, each event and query is delivered at most once, with its original
//! bytes, and never to the life that started it. A life that is restored from a snapshot continues the previous life,
//! so events that were delivered before the snapshot are not delivered again. A fresh process receives all unexpired
//! events again, even its own former events.
//!
//! *Not promised*: that an event arrives (see [`Spread`](super::Spread)). If datagrams take longer than a gossip
//! interval, nothing is promised about events that a node forgot because of `event_ids_max`.

use std::collections::{BTreeMap, BTreeSet};

use gossip_core::raw::{Command, InputError, Outcome};
use gossip_core::{Bytes, Event, EventId};

use super::world::World;
use super::{Checker, Start, Verdict, describe_event};
use crate::addresses::{Addresses, NodeId};

/// Checks that events are delivered unchanged and at most once.
#[derive(Debug)]
pub(crate) struct Delivery<A> {
    /// The payload of each event and query that was started.
    started: BTreeMap<EventId<A>, Bytes>,
    /// The events that each node has started or received in its current life.
    known: BTreeMap<NodeId, BTreeSet<EventId<A>>>,
}

impl<A> Default for Delivery<A> {
    fn default() -> Self {
        Self { started: BTreeMap::new(), known: BTreeMap::new() }
    }
}

impl<A: Addresses> Delivery<A> {
    /// Records a delivery. Fails if nobody started the event, its payload has changed, or the node already has it.
    fn record_delivery(&mut self, node: NodeId, id: &EventId<A>, payload: &[u8]) -> Verdict {
        match self.started.get(id) {
            None => {
                return Err(format!(
                    "node {node} received {}, which nobody started",
                    describe_event(id)
                ));
            }
            Some(started) if **started != *payload => {
                return Err(format!(
                    "node {node} received {} with other bytes than its origin sent",
                    describe_event(id)
                ));
            }
            Some(_) => {}
        }

        if !self.known.entry(node).or_default().insert(*id) {
            return Err(format!("node {node} received {} again", describe_event(id)));
        }
        Ok(())
    }
}

impl<A: Addresses> Checker<A> for Delivery<A> {
    fn name(&self) -> &'static str {
        "delivery"
    }

    fn on_command(
        &mut self,
        _world: &World,
        node: NodeId,
        command: &Command<A>,
        outcome: &Result<Outcome<A>, InputError>,
    ) -> Verdict {
        let (Command::StartEvent { payload, .. } | Command::StartQuery { payload, .. }) = command else {
            return Ok(());
        };
        let Ok(Outcome::Started(id)) = outcome else {
            return Ok(());
        };

        self.known.entry(node).or_default().insert(*id);
        match self.started.insert(*id, payload.clone()) {
            None => Ok(()),
            Some(_) => Err(format!("node {node} started {} twice", describe_event(id))),
        }
    }

    fn on_started(&mut self, _world: &World, node: NodeId, start: Start) -> Verdict {
        if start != Start::FromSnapshot {
            self.known.remove(&node);
        }
        Ok(())
    }

    fn on_event(&mut self, _world: &World, node: NodeId, event: &Event<A>) -> Verdict {
        match event {
            Event::UserEvent { id, payload, .. } | Event::Query { id, payload, .. } => {
                self.record_delivery(node, id, payload)
            }
            _ => Ok(()),
        }
    }
}
