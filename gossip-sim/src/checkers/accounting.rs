//! Each accepted event is delivered or reported missing.
//!
//! *Promised*: if an origin accepts an event while a receiver runs, and both keep running, then the receiver delivers
//! it or counts it in [`Event::EventsMissed`]. That takes at most R ([`bounds`](super::bounds)) after the event has
//! expired and both are healthy and consider each other live. A receiver never reports more events than it lacks.
//!
//! *Not promised*: a report of events that were accepted around the receiver's start, which the origin knows only
//! approximately, and anything for an address that two processes used.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use gossip_core::{Command, Event, InputError, Outcome};

use super::spread::connected_since;
use super::world::World;
use super::{Checker, Nodes, Start, Verdict};
use crate::addresses::{Addresses, NodeId};

/// The checker.
#[derive(Debug, Default)]
pub(super) struct Accounting {
    births: BTreeMap<NodeId, Duration>,
    /// Time and life of the origin for each accepted event, by origin and sequence number.
    accepted: BTreeMap<NodeId, BTreeMap<u64, (Duration, u32)>>,
    /// By receiver and origin, for the present life of the receiver.
    accounts: BTreeMap<(NodeId, NodeId), Account>,
    /// Accounts that may have events which are neither delivered nor reported.
    open: BTreeSet<(NodeId, NodeId)>,
}

#[derive(Debug, Default)]
struct Account {
    delivered: BTreeSet<u64>,
    reported: u64,
}

impl Accounting {
    /// Returns the events of an origin that a receiver has not delivered.
    fn lacking(&self, pair: (NodeId, NodeId)) -> impl Iterator<Item = (Duration, u32)> {
        let account = self.accounts.get(&pair);
        let all = self.accepted.get(&pair.1).into_iter().flatten();
        all.filter(move |(sequence, _)| account.is_none_or(|account| !account.delivered.contains(sequence)))
            .map(|(_, &at)| at)
    }

    /// Returns the earliest and the latest time that the origin may take for the receiver's start. The error comes from
    /// the origin's timeline, clocks that drift or stood still, and delayed datagrams.
    fn birth(&self, world: &World, (receiver, origin): (NodeId, NodeId)) -> [Duration; 2] {
        let birth = self.births.get(&receiver).copied().unwrap_or_default();
        let period = world.bounds(receiver).map(|bounds| bounds.config.probe_interval).unwrap_or_default();
        let error = (world.now() - birth) / 48 + 2 * period;
        // The age of a forwarded event omits the time that it spent at a suspended or paused member.
        let held = world.ids().map(|id| world.suspended(id)).sum::<Duration>() + world.paused();
        [birth.saturating_sub(error + held), birth + error + world.suspended(receiver) + world.suspended(origin)]
    }

    /// Returns true if an account is balanced, and an error if that is overdue.
    fn check(&self, world: &World, pair @ (receiver, origin): (NodeId, NodeId)) -> Result<bool, String> {
        let (Some(host), Some((since, _))) = (world.node(origin), connected_since(world, receiver, origin)) else {
            return Ok(false);
        };
        let [_, born] = self.birth(world, pair);
        let owed: Vec<Duration> =
            self.lacking(pair).filter(|&(at, life)| at >= born && life == host.life).map(|(at, _)| at).collect();
        let reported = self.accounts.get(&pair).map_or(0, |account| account.reported);
        let Some(&accepted) = owed.get(reported as usize).filter(|_| !has_twin(world, pair)) else { return Ok(true) };
        let Some(bounds) = world.bounds(origin) else { return Ok(false) };
        let expired = accepted + bounds.config.event_lifetime + world.suspended(origin);
        if world.now() <= since.max(expired) + bounds.refuting() {
            return Ok(false);
        }
        Err(format!(
            "node {receiver} lacks {} events of node {origin}, one of them from {accepted:?}, and reported {reported}",
            owed.len()
        ))
    }
}

fn has_twin(world: &World, (a, b): (NodeId, NodeId)) -> bool {
    let addresses = world.ids().filter_map(|id| Some((id, world.node(id)?.address)));
    addresses.filter(|(id, address)| id != address).any(|(id, address)| [a, b].iter().any(|&x| x == id || x == address))
}

impl<A: Addresses> Checker<A> for Accounting {
    fn name(&self) -> &'static str {
        "accounting"
    }

    fn on_command(
        &mut self,
        world: &World,
        node: NodeId,
        command: &Command<A>,
        outcome: &Result<Outcome<A>, InputError>,
    ) -> Verdict {
        if let (Command::StartEvent { .. }, Ok(Outcome::Started(id)), Some(host)) = (command, outcome, world.node(node))
        {
            self.accepted.entry(node).or_default().insert(id.sequence, (world.now(), host.life));
            self.open.extend(self.births.keys().filter(|&&other| other != node).map(|&other| (other, node)));
        }
        Ok(())
    }

    fn on_started(&mut self, world: &World, node: NodeId, _start: Start) -> Verdict {
        self.births.insert(node, world.now());
        self.accounts.retain(|&(receiver, _), _| receiver != node);
        Ok(())
    }

    fn on_event(&mut self, world: &World, node: NodeId, event: &Event<A>) -> Verdict {
        match *event {
            Event::UserEvent { id, .. } if let Some(origin) = id.origin.id() => {
                self.accounts.entry((node, origin)).or_default().delivered.insert(id.sequence);
            }
            Event::EventsMissed { origin, count, .. } if let Some(origin) = origin.id() => {
                let pair = (node, origin);
                let [born, _] = self.birth(world, pair);
                let lacking = self.lacking(pair).filter(|&(at, _)| at >= born).count() as u64;
                let reported = &mut self.accounts.entry(pair).or_default().reported;
                *reported += count;
                if *reported > lacking && !has_twin(world, pair) {
                    return Err(format!(
                        "node {node} reported {reported} missed events of node {origin}, and lacks {lacking}"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn on_tick(&mut self, world: &World, _nodes: &Nodes<'_, A>) -> Verdict {
        for pair in self.open.clone() {
            if self.check(world, pair)? {
                self.open.remove(&pair);
            }
        }
        Ok(())
    }

    fn is_waiting(&self, world: &World) -> bool {
        self.open.iter().any(|&(receiver, origin)| connected_since(world, receiver, origin).is_some())
    }
}
