//! Checks that incarnations never decrease, and that only members which have restarted are reported as restarted.
//!
//! *Promised*: a node's own incarnation never decreases while its process runs, and a process that is restored from a
//! snapshot begins above the incarnation of the snapshot. The incarnation that a node holds for a member never
//! decreases while the node remembers that member. A member is reported as restarted only if another process had its
//! address before, or if it was declared dead while its clock stood still just after its start. The member tables are
//! checked at each tick.
//!
//! *Not promised*: anything about a fresh process, which begins at 0 and learns from the others, and anything about
//! forgotten members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::{Event, INCARNATION_MAX};

use super::world::World;
use super::{Checker, Nodes, Start, Verdict};
use crate::addresses::{Addresses, NodeId};

/// Checks incarnations and reports of restarts.
#[derive(Debug, Default)]
pub(crate) struct Incarnations {
    /// Last known incarnations, by observer and member.
    known: Vec<Vec<u32>>,
    /// For each node that has just been restored, the incarnation of its snapshot, which the node must exceed.
    snapshot_incarnations: BTreeMap<NodeId, u32>,
    /// The time at which each node's current process started, by node id.
    start_times: Vec<Duration>,
    /// Nodes that were suspended and then heard of their own death. By their own clock, that was so soon after their
    /// start that they took the claim to be about a former process.
    misled: BTreeSet<NodeId>,
}

/// Returns the entry of a node in a list, and extends the list if necessary.
fn node_entry<T: Default>(list: &mut Vec<T>, node: NodeId) -> &mut T {
    if list.len() <= node as usize {
        list.resize_with(node as usize + 1, T::default);
    }
    &mut list[node as usize]
}

impl Incarnations {
    fn known_mut(&mut self, observer: NodeId, member: NodeId) -> &mut u32 {
        node_entry(node_entry(&mut self.known, observer), member)
    }

    /// Records the incarnation that `observer` holds for `member`. Fails if it is lower than before.
    fn record_incarnation(&mut self, observer: NodeId, member: NodeId, incarnation: u32) -> Verdict {
        let last = core::mem::replace(self.known_mut(observer, member), incarnation);
        if incarnation < last {
            return Err(format!(
                "node {observer} lowered the incarnation of node {member} from {last} to {incarnation}"
            ));
        }
        Ok(())
    }
}

impl<A: Addresses> Checker<A> for Incarnations {
    fn name(&self) -> &'static str {
        "incarnations"
    }

    fn on_started(&mut self, world: &World, node: NodeId, start: Start) -> Verdict {
        *node_entry(&mut self.start_times, node) = world.now();
        let own_incarnation = *self.known_mut(node, node);
        node_entry(&mut self.known, node).clear();

        self.snapshot_incarnations.remove(&node);
        if start == Start::FromSnapshot {
            self.snapshot_incarnations.insert(node, own_incarnation);
        }
        Ok(())
    }

    fn on_event(&mut self, world: &World, node: NodeId, event: &Event<A>) -> Verdict {
        match event {
            Event::MemberForgotten { addr } => {
                if let Some(member) = addr.id() {
                    *self.known_mut(node, member) = 0;
                }
                Ok(())
            }
            Event::MemberChanged { addr, incarnation, .. } => match addr.id() {
                Some(member) => self.record_incarnation(node, member, *incarnation),
                None => Ok(()),
            },
            Event::MemberRestarted { addr } => {
                let processes = world
                    .ids()
                    .filter_map(|id| world.node(id))
                    .filter(|host| Some(host.address) == addr.id());
                let starts: u32 = processes.map(|host| host.life).sum();
                if starts == 1 && !addr.id().is_some_and(|member| self.misled.contains(&member)) {
                    return Err(format!(
                        "node {node} reported a restart of {addr:?}, which runs since its first start"
                    ));
                }
                Ok(())
            }
            Event::Refuted { incarnation, claim, .. } => {
                let age = world.now() - *node_entry(&mut self.start_times, node);
                let suspended = world.time_suspended(node);
                let config = world.node(node).and_then(|host| host.config.as_ref());
                // The additional period allows for the drift of the node's clock.
                let startup_window =
                    config.map(|config| config.probe_interval * (u32::from(config.suspicion_multiplier) + 1));
                if !claim.state.is_live()
                    && !suspended.is_zero()
                    && Some(age.saturating_sub(suspended)) < startup_window
                {
                    self.misled.insert(node);
                }
                self.record_incarnation(node, node, *incarnation)
            }
            _ => Ok(()),
        }
    }

    fn on_tick(&mut self, world: &World, nodes: &Nodes<'_, A>) -> Verdict {
        for observer in world.ids() {
            let Some(node) = nodes(observer) else { continue };
            for member in node.members() {
                let Some(id) = member.addr.id() else { continue };
                // Two processes may share an address. A node's entry for its own address refers to its own process.
                let id = if member.addr == node.local() { observer } else { id };
                self.record_incarnation(observer, id, member.incarnation)?;
            }

            if let Some(in_snapshot) = self.snapshot_incarnations.remove(&observer) {
                let current = *self.known_mut(observer, observer);
                // A forged claim may have raised the incarnation to the maximum, which cannot be exceeded.
                if current <= in_snapshot && current < INCARNATION_MAX {
                    return Err(format!(
                        "node {observer} restored a snapshot of incarnation {in_snapshot} and has {current}"
                    ));
                }
            }
        }
        Ok(())
    }
}
