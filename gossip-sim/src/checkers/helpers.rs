//! A node remembers the helper through which it reaches a member.
//!
//! *Promised*: if only helpers answered the last probe of a member, the next indirect probe does not fail without a request to
//! one of them. *Not promised*: anything after the member or a helper was declared dead, and anything for a node that dropped
//! probes or delays datagrams. Sealed datagrams are not checked.

use std::collections::BTreeMap;

use gossip_core::Event;
use gossip_core::wire::{self, Message};

use super::world::World;
use super::{Checker, Nodes, Start, Verdict};
use crate::addresses::{Addresses, NodeId};
use crate::observe::Handled;

/// The checker.
#[derive(Debug)]
pub struct Helpers<A> {
    nodes: BTreeMap<NodeId, Probes<A>>,
}

/// Indirect probes of a node.
#[derive(Debug)]
struct Probes<A> {
    /// Number, target and helpers of the last one.
    seq: u32,
    target: A,
    asked: Vec<A>,
    /// Helpers that reached each member.
    reached: BTreeMap<A, Vec<A>>,
    /// A violation, unless the counters of the node excuse it at the next tick.
    violation: Option<String>,
}

impl<A> Default for Helpers<A> {
    fn default() -> Self {
        Self { nodes: BTreeMap::new() }
    }
}

impl<A: Addresses> Probes<A> {
    fn forget(&mut self, member: A) {
        self.reached.remove(&member);
        if self.target == member {
            self.asked.clear();
        }
    }
}

fn message<'a, A: Addresses>(world: &World, node: NodeId, bytes: &'a [u8]) -> Option<Message<'a, A>> {
    Some(wire::decode(bytes, world.node(node)?.config.as_ref()?.cluster).ok()?.message)
}

impl<A: Addresses> Checker<A> for Helpers<A> {
    fn name(&self) -> &'static str {
        "helpers"
    }

    fn on_sent(&mut self, world: &World, from: NodeId, to: A, bytes: &[u8]) -> Verdict {
        // Only cut links need helpers for long, and decoding all datagrams would slow a run down.
        if world.undisturbed_since(from).is_some() {
            self.nodes.remove(&from);
        } else if let Some(Message::PingReq { seq, target }) = message(world, from, bytes) {
            let first = || Probes { seq, target, asked: Vec::new(), reached: BTreeMap::new(), violation: None };
            let probes = self.nodes.entry(from).or_insert_with(first);
            if probes.seq != seq {
                (probes.seq, probes.target, probes.asked) = (seq, target, Vec::new());
            }
            probes.asked.push(to);
        }
        Ok(())
    }

    fn on_delivered(&mut self, world: &World, from: A, to: NodeId, bytes: &[u8], _: &Handled<A>) -> Verdict {
        let Some(probes) = self.nodes.get_mut(&to) else { return Ok(()) };
        let Some(Message::Ack { seq } | Message::Prove { echo: seq, .. }) = message::<A>(world, to, bytes) else {
            return Ok(());
        };
        if seq == probes.seq && probes.asked.contains(&from) {
            probes.reached.entry(probes.target).or_default().push(from);
        }
        probes.forget(from);
        Ok(())
    }

    fn on_event(&mut self, _world: &World, node: NodeId, event: &Event<A>) -> Verdict {
        let Some(probes) = self.nodes.get_mut(&node) else { return Ok(()) };
        match *event {
            Event::ProbeFailed { addr, helpers, .. } => {
                let asked = &probes.asked;
                if let Some(known) = probes.reached.get(&addr).filter(|_| helpers > 0 && probes.target == addr)
                    && !known.iter().any(|helper| asked.contains(helper))
                {
                    let what = format!("node {node} asked {asked:?} to probe {addr:?}, which {known:?} had reached");
                    probes.violation = Some(what);
                }
                probes.forget(addr);
            }
            Event::MemberChanged { state, .. } if !state.is_live() => _ = self.nodes.remove(&node),
            Event::Left => _ = self.nodes.remove(&node),
            _ => {}
        }
        Ok(())
    }

    fn on_started(&mut self, _world: &World, node: NodeId, _start: Start) -> Verdict {
        self.nodes.remove(&node);
        Ok(())
    }

    fn on_tick(&mut self, _world: &World, nodes: &Nodes<'_, A>) -> Verdict {
        self.nodes.retain(|&id, _| {
            nodes(id).is_some_and(|node| node.counters().stalls == 0 && node.config().datagrams_per_second_max == 0)
        });
        self.nodes.values_mut().find_map(|probes| probes.violation.take()).map_or(Ok(()), Err)
    }
}
