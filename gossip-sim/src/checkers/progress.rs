//! One broken link does not stop the events of a busy origin.
//!
//! *Promised* while a broken link is the only fault, and a third member reaches both of its ends: the other end
//! delivers each event of the origin within E ([`bounds`](super::bounds)) of its start, however many follow.

use core::time::Duration;
use std::collections::BTreeMap;

use gossip_core::{Command, Event, InputError, Outcome};

use super::world::World;
use super::{Checker, Nodes, Verdict};
use crate::addresses::{Addresses, NodeId};

/// The checker.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Starts of the events that have not crossed the link, by their numbers.
    waiting: BTreeMap<u64, Duration>,
}

impl<A: Addresses> Checker<A> for Progress {
    fn name(&self) -> &'static str {
        "progress"
    }

    fn on_command(
        &mut self,
        world: &World,
        node: NodeId,
        command: &Command<A>,
        outcome: &Result<Outcome<A>, InputError>,
    ) -> Verdict {
        if let (Command::StartEvent { .. }, Ok(Outcome::Started(id))) = (command, outcome)
            && world.broken_link().is_some_and(|(origin, _)| origin == node)
        {
            self.waiting.insert(id.sequence, world.now());
        }
        Ok(())
    }

    fn on_event(&mut self, world: &World, node: NodeId, event: &Event<A>) -> Verdict {
        if let Event::UserEvent { id, .. } = event
            && world.broken_link() == id.origin.id().map(|origin| (origin, node))
        {
            self.waiting.remove(&id.sequence);
        }
        Ok(())
    }

    fn on_tick(&mut self, world: &World, _nodes: &Nodes<'_, A>) -> Verdict {
        let Some((origin, receiver)) = world.broken_link() else { return Ok(()) };
        let bound = world.bounds(receiver).map(|bounds| bounds.spreading()).unwrap_or_default();
        match self.waiting.first_key_value() {
            Some((number, &started)) if world.now() > started + bound => {
                Err(format!("event {number} of node {origin} has not reached node {receiver} after {bound:?}"))
            }
            _ => Ok(()),
        }
    }

    fn is_waiting(&self, _world: &World) -> bool {
        !self.waiting.is_empty()
    }
}
