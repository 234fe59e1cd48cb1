//! Checks that a node remembers the helper through which it reaches a member.
//!
//! *Promised*: if the last probe of a member was answered only through helpers, the next indirect probe does not fail
//! without having asked one of those helpers.
//!
//! *Not promised*: anything after the member or a helper was declared dead, and anything for a node that dropped probes
//! or delays datagrams. Encrypted datagrams are not checked.

use std::collections::BTreeMap;

use gossip_core::Event;
use gossip_core::wire::{self, Message};

use super::world::World;
use super::{Checker, Nodes, Start, Verdict};
use crate::addresses::{Addresses, NodeId};
use crate::observe::Handled;

/// Checks that an indirect probe asks the helper that last reached its target.
#[derive(Debug)]
pub(crate) struct Helpers<A> {
    nodes: BTreeMap<NodeId, IndirectProbes<A>>,
}

/// Indirect probes of a node.
#[derive(Debug)]
struct IndirectProbes<A> {
    /// The sequence number of the latest indirect probe.
    seq: u32,
    /// The member that the latest indirect probe was for.
    target: A,
    /// The helpers that the latest indirect probe has asked.
    asked: Vec<A>,
    /// For each member, the helpers that have reached it.
    reached_by: BTreeMap<A, Vec<A>>,
    /// A pending violation. The next tick reports it, unless the node has stalled or has a rate limit.
    violation: Option<String>,
}

impl<A> Default for Helpers<A> {
    fn default() -> Self {
        Self { nodes: BTreeMap::new() }
    }
}

impl<A: Addresses> IndirectProbes<A> {
    /// Forgets which helpers have reached `member`, and which have been asked to probe it.
    fn forget(&mut self, member: A) {
        self.reached_by.remove(&member);
        if self.target == member {
            self.asked.clear();
        }
    }
}

/// Decodes the message of a datagram with the cluster tag of `node`. Returns `None` if that fails, as it does for an
/// encrypted datagram.
fn decode_message<'a, A: Addresses>(world: &World, node: NodeId, bytes: &'a [u8]) -> Option<Message<'a, A>> {
    let cluster = world.node(node)?.config.as_ref()?.cluster;
    let datagram = wire::decode(bytes, cluster).ok()?;
    Some(datagram.message)
}

impl<A: Addresses> Checker<A> for Helpers<A> {
    fn name(&self) -> &'static str {
        "helpers"
    }

    fn on_sent(&mut self, world: &World, from: NodeId, to: A, bytes: &[u8]) -> Verdict {
        // Only nodes with a fault are tracked, because only cut links need helpers for long, and decoding all datagrams
        // would slow the run down.
        if world.undisturbed_since(from).is_some() {
            self.nodes.remove(&from);
        } else if let Some(Message::PingReq { seq, target }) = decode_message(world, from, bytes) {
            let probes = self.nodes.entry(from).or_insert_with(|| IndirectProbes {
                seq,
                target,
                asked: Vec::new(),
                reached_by: BTreeMap::new(),
                violation: None,
            });
            if probes.seq != seq {
                probes.seq = seq;
                probes.target = target;
                probes.asked = Vec::new();
            }
            probes.asked.push(to);
        }
        Ok(())
    }

    fn on_delivered(&mut self, world: &World, from: A, to: NodeId, bytes: &[u8], _: &Handled<A>) -> Verdict {
        let Some(probes) = self.nodes.get_mut(&to) else {
            return Ok(());
        };
        // A `Prove` asks a node that the sender does not consider live to show that it receives datagrams. It also
        // answers a probe, and echoes its sequence number.
        let Some(Message::Ack { seq } | Message::Prove { echo: seq, .. }) = decode_message::<A>(world, to, bytes)
        else {
            return Ok(());
        };

        if seq == probes.seq && probes.asked.contains(&from) {
            probes.reached_by.entry(probes.target).or_default().push(from);
        }
        // The sender has answered directly, so it needs no helper.
        probes.forget(from);
        Ok(())
    }

    fn on_event(&mut self, _world: &World, node: NodeId, event: &Event<A>) -> Verdict {
        let Some(probes) = self.nodes.get_mut(&node) else {
            return Ok(());
        };
        match *event {
            Event::ProbeFailed { addr, helpers, .. } => {
                let asked = &probes.asked;
                if helpers > 0
                    && probes.target == addr
                    && let Some(known_helpers) = probes.reached_by.get(&addr)
                    && !known_helpers.iter().any(|helper| asked.contains(helper))
                {
                    let violation =
                        format!("node {node} asked {asked:?} to probe {addr:?}, which {known_helpers:?} had reached");
                    probes.violation = Some(violation);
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
        self.nodes
            .values_mut()
            .find_map(|probes| probes.violation.take())
            .map_or(Ok(()), Err)
    }
}
