//! An event reaches every healthy member.
//!
//! *Promised*: let h be a member that keeps an event in its present life, and r one that lacks it. If both are
//! healthy and consider each other live, r receives the event within E ([`bounds`](super::bounds)), unless the event
//! ends before. So members that join late, return or were cut off receive everything that is still alive, except
//! their own queries. An event is lost if its origin crashes before it told anybody.
//!
//! *Not promised*: anything from or to a node that evicted events in its present life (`events_max`,
//! `event_bytes_max`). Its digest differs from the others', and it asks ever more rarely for events that it cannot
//! keep. Nor events that do not fit into a datagram of r, and those that r may have forgotten (`event_ids_max`, a
//! longer `event_lifetime`, or the memory of its last life). Nor those that r has reported missing because their
//! origin, with a smaller store or a shorter lifetime than h, no longer held them.

use core::time::Duration;
use std::collections::BTreeMap;

use gossip_core::{Command, Event, EventId, InputError, Outcome, event_payload_max};

use super::world::World;
use super::{Checker, Nodes, Start, Verdict, describe};
use crate::addresses::{Addresses, NodeId};

/// The checker.
#[derive(Debug)]
pub struct Spread<A> {
    events: BTreeMap<EventId<A>, Record>,
    /// A node may have forgotten events that started before this time.
    horizons: BTreeMap<NodeId, Duration>,
    /// Numbers of events and identities that the present life of a node evicted.
    evicted: BTreeMap<NodeId, (u64, u64)>,
    lifetimes: BTreeMap<NodeId, Duration>,
}

#[derive(Debug)]
struct Record {
    started: Duration,
    lifetime: Option<Duration>,
    query: bool,
    len: usize,
    /// Nodes that have it in their present life: since when, and whether they still keep it.
    has: BTreeMap<NodeId, (Duration, bool)>,
}

impl<A> Default for Spread<A> {
    fn default() -> Self {
        Self {
            events: BTreeMap::new(),
            horizons: BTreeMap::new(),
            evicted: BTreeMap::new(),
            lifetimes: BTreeMap::new(),
        }
    }
}

impl<A: Addresses> Spread<A> {
    fn keeps_nothing(&mut self, node: NodeId) {
        self.events.values_mut().filter_map(|record| record.has.get_mut(&node)).for_each(|(_, keeps)| *keeps = false);
    }

    fn may_have_forgotten(&mut self, node: NodeId, before: Duration) {
        let horizon = self.horizons.entry(node).or_default();
        *horizon = before.max(*horizon);
    }

    /// Notes what nodes have evicted since the last tick.
    fn note_evictions(&mut self, world: &World, nodes: &Nodes<'_, A>) {
        for id in world.ids() {
            let Some(node) = nodes(id) else { continue };
            let counters = node.counters();
            let evicted = (counters.events_evicted, counters.event_ids_evicted);
            let before = self.evicted.insert(id, evicted).unwrap_or_default();
            if evicted.1 > before.1 {
                self.may_have_forgotten(id, world.now());
            }
            let lifetime = node.config().event_lifetime;
            let former = self.lifetimes.insert(id, lifetime).unwrap_or(lifetime);
            if lifetime != former {
                self.keeps_nothing(id);
                let margin = node.config().gossip_interval * 2 + node.config().probe_interval;
                self.may_have_forgotten(id, (world.now() + margin).saturating_sub(former.min(lifetime)));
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
            let query = matches!(command, Command::StartQuery { .. });
            let has = BTreeMap::from([(node, (world.now(), true))]);
            self.events.insert(*id, Record { started: world.now(), lifetime, query, len, has });
        }
        Ok(())
    }

    fn on_started(&mut self, world: &World, node: NodeId, start: Start) -> Verdict {
        // A snapshot has the identities of events and not their payloads.
        match start {
            Start::Fresh => self.events.values_mut().for_each(|record| {
                record.has.remove(&node);
            }),
            Start::FromSnapshot | Start::FromOldSnapshot => {
                self.keeps_nothing(node);
                // Events as old as a lifetime may be forgotten. They have ended, unless lifetimes differ, or up to a
                // round later.
                let lifetime = self.lifetimes.get(&node).copied().unwrap_or_default();
                let gone = world.node(node).map_or(world.now(), |host| host.gone_since);
                self.may_have_forgotten(node, (gone + lifetime / 8).saturating_sub(lifetime));
            }
        }
        self.evicted.remove(&node);
        Ok(())
    }

    fn on_event(&mut self, world: &World, node: NodeId, event: &Event<A>) -> Verdict {
        if let Event::EventsMissed { origin, count, .. } = *event {
            let lacking = self
                .events
                .iter_mut()
                .filter(|(id, record)| id.origin == origin && !record.query && !record.has.contains_key(&node));
            for (_, record) in lacking.take(count as usize) {
                record.has.insert(node, (world.now(), false));
            }
        }
        if let Event::UserEvent { id, .. } | Event::Query { id, .. } = event
            && let Some(record) = self.events.get_mut(id)
        {
            record.has.insert(node, (world.now(), true));
        }
        Ok(())
    }

    fn on_tick(&mut self, world: &World, nodes: &Nodes<'_, A>) -> Verdict {
        self.note_evictions(world, nodes);
        let configs = world.members().filter_map(|id| world.node(id)?.config.as_ref());
        let least = configs.map(|config| config.event_lifetime).min().unwrap_or_default();
        // The event has ended at nodes with a fast clock, so nobody needs it any more.
        self.events.retain(|_, record| {
            let lifetime = record.lifetime.unwrap_or(least).min(least);
            world.now() < record.started + lifetime - lifetime / 16
        });
        for (id, record) in &self.events {
            for lacking in world.members().filter(|id| !record.has.contains_key(id)) {
                let full = |id: NodeId| self.evicted.get(&id).is_some_and(|&(events, _)| events > 0);
                let forgotten =
                    full(lacking) || self.horizons.get(&lacking).is_some_and(|&horizon| record.started <= horizon);
                let fits = world
                    .node(lacking)
                    .and_then(|host| host.config.as_ref())
                    .is_some_and(|config| record.len <= event_payload_max::<A>(config));
                // The answers to a query of a former life would reach nobody.
                let own_query = record.query && id.origin.id() == Some(lacking);
                if !forgotten && fits && !own_query {
                    check(world, id, record, lacking, full)?;
                }
            }
        }
        Ok(())
    }
}

fn check<A: Addresses>(
    world: &World,
    id: &EventId<A>,
    record: &Record,
    lacking: NodeId,
    full: impl Fn(NodeId) -> bool,
) -> Verdict {
    for (&holder, _) in record.has.iter().filter(|&(&holder, &(_, keeps))| keeps && !full(holder)) {
        let Some((since, bound)) = connected_since(world, holder, lacking) else { continue };
        let since = since.max(record.has[&holder].0);
        if world.now() > since + bound {
            return Err(format!(
                "node {lacking} lacks {}, started at {:.3} s, which node {holder} has; they know each other and are well since \
                 {:.3} s, and E is {bound:?}",
                describe(id),
                record.started.as_secs_f64(),
                since.as_secs_f64()
            ));
        }
    }
    Ok(())
}

/// Returns the time since which two members are healthy and consider each other live, and E.
pub(super) fn connected_since(world: &World, a: NodeId, b: NodeId) -> Option<(Duration, Duration)> {
    let (there, back) = (world.observed(a, b)?, world.observed(b, a)?);
    let live = there.is_live() && back.is_live();
    let since = world.healthy_since(a)?.max(world.healthy_since(b)?).max(there.live_since).max(back.live_since);
    let bound = world.bounds(a)?.spreading().max(world.bounds(b)?.spreading());
    live.then_some((since, bound))
}
