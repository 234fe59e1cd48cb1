//! Checks that an event reaches every healthy member.
//!
//! *Promised*: suppose that one member, the holder, stores an event in its current process, and another member, the
//! receiver, lacks it. If both are healthy and consider each other live, the receiver gets the event within E, the time
//! bound for spreading ([`bounds`](super::bounds)), unless the event expires first. So members that join late, return
//! or were cut off receive all unexpired events and queries, except their own queries. An event is lost if its origin
//! crashes before it has sent the event to anybody.
//!
//! *Not promised*:
//! - Anything from or to a node whose current process has evicted events (`events_max`, `event_bytes_max`). Its digest
//!   differs from those of the other nodes, and it asks less and less often for events that it cannot keep.
//! - Events that do not fit into a datagram of the receiver.
//! - Events that the receiver may have forgotten (because of `event_ids_max`, a longer `event_lifetime`, or the
//!   snapshot of its previous process).
//! - Events that the receiver has reported missing because their origin, with a smaller store or a shorter lifetime
//!   than the holder, no longer held them.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use gossip_core::raw::{Command, InputError, Outcome};
use gossip_core::{Event, EventId, event_payload_max};

use super::world::World;
use super::{Checker, Nodes, Start, Verdict, describe_event};
use crate::addresses::{Addresses, NodeId};

/// Checks that events spread to all healthy members in time.
#[derive(Debug)]
pub(crate) struct Spread<A> {
    events: BTreeMap<EventId<A>, TrackedEvent>,
    /// For each node, a time up to which it may have forgotten the events that were started.
    forgotten_until: BTreeMap<NodeId, Duration>,
    /// For each node, how many events and how many event identities its current process has evicted.
    evicted: BTreeMap<NodeId, (u64, u64)>,
    /// Each node's `event_lifetime` at the last tick.
    lifetimes: BTreeMap<NodeId, Duration>,
}

/// An event or query that has not expired yet.
#[derive(Debug)]
struct TrackedEvent {
    started_at: Duration,
    /// The event's own lifetime or the query's deadline, or `None` for the configured lifetime.
    lifetime: Option<Duration>,
    is_query: bool,
    /// The length of the payload in bytes.
    len: usize,
    /// The nodes that have received the event or reported it missing. Each has the time at which it did so, and whether
    /// it still stores the event.
    receipts: BTreeMap<NodeId, (Duration, bool)>,
    /// The nodes whose report of missed events was taken to include this event.
    presumed_missed_by: BTreeSet<NodeId>,
}

impl<A> Default for Spread<A> {
    fn default() -> Self {
        Self {
            events: BTreeMap::new(),
            forgotten_until: BTreeMap::new(),
            evicted: BTreeMap::new(),
            lifetimes: BTreeMap::new(),
        }
    }
}

impl<A: Addresses> Spread<A> {
    /// Records that a node no longer counts as a holder of any event.
    fn remove_as_holder(&mut self, node: NodeId) {
        self.events
            .values_mut()
            .filter_map(|record| record.receipts.get_mut(&node))
            .for_each(|(_, keeps)| *keeps = false);
    }

    /// Records a node's report of missed events. The report has only a count, so it is set against the first events of
    /// the origin that the node lacks.
    fn presume_missed(&mut self, world: &World, node: NodeId, origin: A, count: usize) {
        let lacking = self
            .events
            .iter_mut()
            .filter(|(id, record)| id.origin == origin && !record.is_query && !record.receipts.contains_key(&node));

        for (_, record) in lacking.take(count) {
            record.receipts.insert(node, (world.now(), false));
            record.presumed_missed_by.insert(node);
        }
    }

    /// Records that a node may have forgotten the events that were started up to the time `before`.
    fn mark_forgotten_until(&mut self, node: NodeId, before: Duration) {
        let horizon = self.forgotten_until.entry(node).or_default();
        *horizon = before.max(*horizon);
    }

    /// Records which nodes have evicted events or changed their `event_lifetime` since the last tick.
    fn record_evictions(&mut self, world: &World, nodes: &Nodes<'_, A>) {
        for id in world.ids() {
            let Some(node) = nodes(id) else { continue };

            let counters = node.counters();
            let evicted = (counters.events_evicted, counters.event_ids_evicted);
            let (_, ids_evicted_before) = self.evicted.insert(id, evicted).unwrap_or_default();
            if counters.event_ids_evicted > ids_evicted_before {
                self.mark_forgotten_until(id, world.now());
            }

            let lifetime = node.config().event_lifetime;
            let former = self.lifetimes.insert(id, lifetime).unwrap_or(lifetime);
            if lifetime != former {
                self.remove_as_holder(id);
                let margin = node.config().gossip_interval * 2 + node.config().probe_interval;
                self.mark_forgotten_until(id, (world.now() + margin).saturating_sub(former.min(lifetime)));
            }
        }
    }
}

impl<A: Addresses> Checker<A> for Spread<A> {
    fn name(&self) -> &'static str {
        "spread"
    }

    fn on_command(
        &mut self,
        world: &World,
        node: NodeId,
        command: &Command<A>,
        outcome: &Result<Outcome<A>, InputError>,
    ) -> Verdict {
        let (len, lifetime) = match command {
            Command::StartEvent { payload, options } => (payload.len(), options.lifetime),
            Command::StartQuery { payload, deadline, .. } => (payload.len(), Some(*deadline)),
            _ => return Ok(()),
        };

        if let Ok(Outcome::Started(id)) = outcome {
            let record = TrackedEvent {
                started_at: world.now(),
                lifetime,
                is_query: matches!(command, Command::StartQuery { .. }),
                len,
                receipts: BTreeMap::from([(node, (world.now(), true))]),
                presumed_missed_by: BTreeSet::new(),
            };
            self.events.insert(*id, record);
        }
        Ok(())
    }

    fn on_started(&mut self, world: &World, node: NodeId, start: Start) -> Verdict {
        // A snapshot contains the identities of events, but not their payloads.
        match start {
            Start::Fresh => self.events.values_mut().for_each(|record| {
                record.receipts.remove(&node);
                record.presumed_missed_by.remove(&node);
            }),
            Start::FromSnapshot | Start::FromOldSnapshot => {
                self.remove_as_holder(node);
                // The node may have forgotten events that were a lifetime old. Those events have expired elsewhere too,
                // or do so up to a round later, unless the members' lifetimes differ.
                let lifetime = self.lifetimes.get(&node).copied().unwrap_or_default();
                // `gone_since` is the time at which the previous process crashed or finished leaving.
                let gone_since = world.node(node).map_or(world.now(), |host| host.gone_since);
                self.mark_forgotten_until(node, (gone_since + lifetime / 8).saturating_sub(lifetime));
            }
        }

        self.evicted.remove(&node);
        Ok(())
    }

    fn on_event(&mut self, world: &World, node: NodeId, event: &Event<A>) -> Verdict {
        if let Event::EventsMissed { origin, count, .. } = *event {
            self.presume_missed(world, node, origin, count as usize);
        }

        if let Event::UserEvent { id, .. } | Event::Query { id, .. } = event
            && let Some(record) = self.events.get_mut(id)
        {
            record.receipts.insert(node, (world.now(), true));

            // The report was about a later event. A new member does not report the events from before its start.
            if record.presumed_missed_by.remove(&node) {
                self.presume_missed(world, node, id.origin, 1);
            }
        }
        Ok(())
    }

    fn on_tick(&mut self, world: &World, nodes: &Nodes<'_, A>) -> Verdict {
        self.record_evictions(world, nodes);

        let configs = world.members().filter_map(|id| world.node(id)?.config.as_ref());
        let shortest_lifetime = configs.map(|config| config.event_lifetime).min().unwrap_or_default();
        // An event is dropped slightly early, because it has then expired at nodes with a fast clock, and nobody needs
        // it any more.
        self.events.retain(|_, record| {
            let lifetime = record.lifetime.unwrap_or(shortest_lifetime).min(shortest_lifetime);
            world.now() < record.started_at + lifetime - lifetime / 16
        });

        for (id, record) in &self.events {
            for lacking in world.members().filter(|id| !record.receipts.contains_key(id)) {
                let has_evicted = |id: NodeId| self.evicted.get(&id).is_some_and(|&(events, _)| events > 0);
                let forgotten = has_evicted(lacking)
                    || self
                        .forgotten_until
                        .get(&lacking)
                        .is_some_and(|&horizon| record.started_at <= horizon);
                let fits = world
                    .node(lacking)
                    .and_then(|host| host.config.as_ref())
                    .is_some_and(|config| record.len <= event_payload_max::<A>(config));
                // A restarted node does not receive its own former query, because the answers would reach nobody.
                let own_query = record.is_query && id.origin.id() == Some(lacking);

                if !forgotten && fits && !own_query {
                    check_not_overdue(world, id, record, lacking, has_evicted)?;
                }
            }
        }
        Ok(())
    }
}

/// Fails if the node `lacking` has been connected to a holder of the event for longer than E. Holders for which
/// `has_evicted` returns true do not count.
fn check_not_overdue<A: Addresses>(
    world: &World,
    id: &EventId<A>,
    record: &TrackedEvent,
    lacking: NodeId,
    has_evicted: impl Fn(NodeId) -> bool,
) -> Verdict {
    for (&holder, &(received_at, keeps)) in &record.receipts {
        if !keeps || has_evicted(holder) {
            continue;
        }
        let Some((since, bound)) = connected_since(world, holder, lacking) else {
            continue;
        };
        let since = since.max(received_at);
        if world.now() > since + bound {
            return Err(format!(
                "node {lacking} lacks {}, started at {:.3} s, which node {holder} has; they know each other and are \
                 well since {:.3} s, and E is {bound:?}",
                describe_event(id),
                record.started_at.as_secs_f64(),
                since.as_secs_f64()
            ));
        }
    }
    Ok(())
}

/// Returns the time since which two members have been healthy and have considered each other live, and the larger of
/// their bounds E. Returns `None` if they are not connected in this way.
pub(super) fn connected_since(world: &World, a: NodeId, b: NodeId) -> Option<(Duration, Duration)> {
    let forward = world.observed(a, b)?;
    let reverse = world.observed(b, a)?;
    let live = forward.is_live() && reverse.is_live();
    let since = world
        .healthy_since(a)?
        .max(world.healthy_since(b)?)
        .max(forward.live_since)
        .max(reverse.live_since);
    let bound = world.bounds(a)?.spreading().max(world.bounds(b)?.spreading());
    live.then_some((since, bound))
}
