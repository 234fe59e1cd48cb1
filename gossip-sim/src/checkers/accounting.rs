//! Checks that each event which its origin accepted is delivered or reported missing.
//!
//! *Promised*: if an origin accepts an event while a receiver runs, and both keep running, then the receiver delivers
//! the event or counts it in [`Event::EventsMissed`]. This takes at most R, the time bound for a refutation
//! ([`bounds`](super::bounds)). The time begins once the event has expired, and both nodes are healthy and consider
//! each other live. A receiver never reports more events than it lacks.
//!
//! *Not promised*: a report of events that were accepted around the receiver's start, because the origin knows that
//! time only approximately. Nothing is promised for an address that two processes used.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use gossip_core::Event;
use gossip_core::raw::{Command, InputError, Outcome};

use super::spread::connected_since;
use super::world::World;
use super::{Checker, Nodes, Start, Verdict};
use crate::addresses::{Addresses, NodeId};

/// Checks that each accepted event is delivered or reported missing.
#[derive(Debug, Default)]
pub(super) struct Accounting {
    /// The time at which each node's current process started.
    start_times: BTreeMap<NodeId, Duration>,
    /// For each accepted event, the time of acceptance and the origin's life, by origin and sequence number.
    accepted: BTreeMap<NodeId, BTreeMap<u64, (Duration, u32)>>,
    /// The accounts by receiver and origin. They cover only the receiver's current process.
    accounts: BTreeMap<(NodeId, NodeId), EventAccount>,
    /// The pairs of receiver and origin that may still have events which are neither delivered nor reported.
    open_pairs: BTreeSet<(NodeId, NodeId)>,
}

/// The events of one origin that one receiver has delivered or reported missing.
#[derive(Debug, Default)]
struct EventAccount {
    /// The sequence numbers of the delivered events.
    delivered: BTreeSet<u64>,
    /// The number of events that were reported missing.
    reported_missing: u64,
}

impl Accounting {
    /// Returns the time and the origin's life for each event that the receiver has not delivered. `pair` is the
    /// receiver and the origin.
    fn undelivered_events(&self, pair: (NodeId, NodeId)) -> impl Iterator<Item = (Duration, u32)> {
        let account = self.accounts.get(&pair);
        let (_, origin) = pair;
        let accepted = self.accepted.get(&origin).into_iter().flatten();
        accepted
            .filter(move |(sequence, _)| account.is_none_or(|account| !account.delivered.contains(sequence)))
            .map(|(_, &time_and_life)| time_and_life)
    }

    /// Returns the earliest and the latest time at which the origin may believe that the receiver started. The
    /// uncertainty comes from the origin's timeline of its events, which is exact only to 1/64 of their age, from
    /// clocks that drift or stood still, and from delayed datagrams.
    fn start_time_range(&self, world: &World, (receiver, origin): (NodeId, NodeId)) -> [Duration; 2] {
        let started = self.start_times.get(&receiver).copied().unwrap_or_default();
        let period = world
            .bounds(receiver)
            .map_or_default(|bounds| bounds.config.probe_interval);
        let uncertainty = (world.now() - started) / 48 + 2 * period;
        // The age of a forwarded event omits the time that it spent at a suspended or paused member.
        let time_stalled = world.ids().map(|id| world.time_suspended(id)).sum::<Duration>() + world.time_paused();
        let earliest = started.saturating_sub(uncertainty + time_stalled);
        let latest = started + uncertainty + world.time_suspended(receiver) + world.time_suspended(origin);
        [earliest, latest]
    }

    /// Returns true if the receiver has delivered or reported all events that it must, and false if it still has time
    /// or the two nodes are not connected. Returns an error if a delivery or report is overdue.
    fn is_accounted_for(&self, world: &World, pair @ (receiver, origin): (NodeId, NodeId)) -> Result<bool, String> {
        let (Some(host), Some((since, _))) = (world.node(origin), connected_since(world, receiver, origin)) else {
            return Ok(false);
        };

        let [_, latest_start] = self.start_time_range(world, pair);
        let undelivered: Vec<Duration> = self
            .undelivered_events(pair)
            .filter(|&(at, life)| at >= latest_start && life == host.life)
            .map(|(at, _)| at)
            .collect();
        let reported = self.accounts.get(&pair).map_or(0, |account| account.reported_missing);
        // Reports carry only a count, so they are set against the oldest events. The next event is the first that is
        // neither delivered nor reported.
        let Some(&accepted) = undelivered.get(reported as usize).filter(|_| !has_twin(world, pair)) else {
            return Ok(true);
        };

        let Some(bounds) = world.bounds(origin) else {
            return Ok(false);
        };
        let expires_at = accepted + bounds.config.event_lifetime + world.time_suspended(origin);
        if world.now() <= since.max(expires_at) + bounds.refuting() {
            return Ok(false);
        }

        Err(format!(
            "node {receiver} lacks {} events of node {origin}, one of them from {accepted:?}, and reported {reported}",
            undelivered.len()
        ))
    }
}

/// Returns true if either node shares its address with another process.
fn has_twin(world: &World, (a, b): (NodeId, NodeId)) -> bool {
    // A host's `address` is the id of the host whose address it uses, which is normally its own id.
    let addresses = world.ids().filter_map(|id| Some((id, world.node(id)?.address)));
    addresses
        .filter(|(id, address)| id != address)
        .any(|(id, address)| [a, b].iter().any(|&x| x == id || x == address))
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
            self.accepted
                .entry(node)
                .or_default()
                .insert(id.sequence, (world.now(), host.life));
            let receivers = self.start_times.keys().filter(|&&other| other != node);
            self.open_pairs.extend(receivers.map(|&receiver| (receiver, node)));
        }
        Ok(())
    }

    fn on_started(&mut self, world: &World, node: NodeId, _start: Start) -> Verdict {
        self.start_times.insert(node, world.now());
        self.accounts.retain(|&(receiver, _), _| receiver != node);
        Ok(())
    }

    fn on_event(&mut self, world: &World, node: NodeId, event: &Event<A>) -> Verdict {
        match *event {
            Event::UserEvent { id, .. } if let Some(origin) = id.origin.id() => {
                self.accounts
                    .entry((node, origin))
                    .or_default()
                    .delivered
                    .insert(id.sequence);
            }
            Event::EventsMissed { origin, count, .. } if let Some(origin) = origin.id() => {
                let pair = (node, origin);
                let [earliest_start, _] = self.start_time_range(world, pair);
                let lacking = self
                    .undelivered_events(pair)
                    .filter(|&(at, _)| at >= earliest_start)
                    .count() as u64;

                let reported = &mut self.accounts.entry(pair).or_default().reported_missing;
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
        for pair in self.open_pairs.clone() {
            if self.is_accounted_for(world, pair)? {
                self.open_pairs.remove(&pair);
            }
        }
        Ok(())
    }

    fn is_waiting(&self, world: &World) -> bool {
        self.open_pairs
            .iter()
            .any(|&(receiver, origin)| connected_since(world, receiver, origin).is_some())
    }
}
