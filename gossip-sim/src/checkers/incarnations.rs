//! Incarnations never decrease, and only those of restarted members seem to begin another life.
//!
//! *Promised*: the own incarnation of a node never decreases in one life, and a life from a snapshot begins above the
//! incarnation of the snapshot. The incarnation that a node knows of a member never decreases while it remembers the
//! member. A member is reported as restarted only if another process was at its address before, or if it was declared
//! dead while its clock stood still just after its start. *Not promised*: anything about a fresh process, which begins
//! at 0 and learns from the others, and about forgotten members. Checked at each tick.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::{Event, INCARNATION_MAX};

use super::world::World;
use super::{Checker, Nodes, Start, Verdict};
use crate::addresses::{Addresses, NodeId};

/// The checker.
#[derive(Debug, Default)]
pub struct Incarnations {
    /// Last known incarnations, by observer and member.
    known: Vec<Vec<u32>>,
    /// Incarnations of nodes that were restored from a snapshot, which they must exceed.
    snapshots: BTreeMap<NodeId, u32>,
    started: Vec<Duration>,
    /// Nodes that were suspended, and heard of their death so soon by their clock that it seemed a former process's.
    misled: BTreeSet<NodeId>,
}

/// Returns the place of a node in a list, which grows as needed.
fn place<T: Default>(list: &mut Vec<T>, node: NodeId) -> &mut T {
    if list.len() <= node as usize {
        list.resize_with(node as usize + 1, T::default);
    }
    &mut list[node as usize]
}

impl Incarnations {
    fn known(&mut self, observer: NodeId, member: NodeId) -> &mut u32 {
        place(place(&mut self.known, observer), member)
    }

    fn see(&mut self, observer: NodeId, member: NodeId, incarnation: u32) -> Verdict {
        let last = core::mem::replace(self.known(observer, member), incarnation);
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
        *place(&mut self.started, node) = world.now();
        let own = *self.known(node, node);
        place(&mut self.known, node).clear();
        self.snapshots.remove(&node);
        if start == Start::FromSnapshot {
            self.snapshots.insert(node, own);
        }
        Ok(())
    }

    fn on_event(&mut self, world: &World, node: NodeId, event: &Event<A>) -> Verdict {
        match event {
            Event::MemberForgotten { addr } => {
                if let Some(member) = addr.id() {
                    *self.known(node, member) = 0;
                }
                Ok(())
            }
            Event::MemberChanged { addr, incarnation, .. } => match addr.id() {
                Some(member) => self.see(node, member, *incarnation),
                None => Ok(()),
            },
            Event::MemberRestarted { addr } => {
                let processes =
                    world.ids().filter_map(|id| world.node(id)).filter(|host| Some(host.address) == addr.id());
                match processes.map(|host| host.life).sum() {
                    1_u32 if !addr.id().is_some_and(|member| self.misled.contains(&member)) => {
                        Err(format!("node {node} reported a restart of {addr:?}, which runs since its first start"))
                    }
                    _ => Ok(()),
                }
            }
            Event::Refuted { incarnation, claim, .. } => {
                let (age, suspended) = (world.now() - *place(&mut self.started, node), world.suspended(node));
                let config = world.node(node).and_then(|host| host.config.as_ref());
                // One more period covers the drift of its clock.
                let youth = config.map(|it| it.probe_interval * (u32::from(it.suspicion_multiplier) + 1));
                if !claim.state.is_live() && !suspended.is_zero() && Some(age.saturating_sub(suspended)) < youth {
                    self.misled.insert(node);
                }
                self.see(node, node, *incarnation)
            }
            _ => Ok(()),
        }
    }

    fn on_tick(&mut self, world: &World, nodes: &Nodes<'_, A>) -> Verdict {
        for observer in world.ids() {
            let Some(node) = nodes(observer) else { continue };
            for member in node.members() {
                let Some(id) = member.addr.id() else { continue };
                // Two processes may share an address. Each observer has its own process in mind.
                let id = if member.addr == node.local() { observer } else { id };
                self.see(observer, id, member.incarnation)?;
            }
            if let Some(former) = self.snapshots.remove(&observer) {
                let own = *self.known(observer, observer);
                // A forged claim may have brought it to the highest one.
                if own <= former && own < INCARNATION_MAX {
                    return Err(format!("node {observer} restored a snapshot of incarnation {former} and has {own}"));
                }
            }
        }
        Ok(())
    }
}
