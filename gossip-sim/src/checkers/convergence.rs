//! Checks that all nodes agree after the faults have ended, and that the agreement lasts.
//!
//! *Promised* once there are no more faults, arrivals and departures: each node's live members become exactly the real
//! members, with the incarnations and metadata that those members state themselves. The digests are equal, and so are
//! the stored events. This takes at most M, the time bound for two members to meet ([`bounds`](super::bounds)), plus
//! twice the longest lifetime of an event. Until the next fault, every member then stays alive for all others. A member
//! may be suspected only under permanent loss.
//!
//! *Not promised*: that two groups meet which know no address of each other. An application has to join them.

use core::time::Duration;

use super::world::World;
use super::{Checker, Nodes, Verdict};
use crate::addresses::{Addresses, NodeId};
use gossip_core::{MemberState, Node};

/// Checks that the nodes reach agreement and keep it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Convergence {
    /// True if the network loses datagrams even without faults.
    pub lossy: bool,
}

impl<A: Addresses> Checker<A> for Convergence {
    fn name(&self) -> &'static str {
        "convergence"
    }

    fn on_tick(&mut self, world: &World, nodes: &Nodes<'_, A>) -> Verdict {
        let Some(calm_since) = world.calm_since() else {
            return Ok(());
        };
        let difference = if world.settled_since().is_some() {
            broken_agreement(world, nodes, self.lossy).map(|what| format!("no longer agreed: {what}"))
        } else {
            let bound = agreement_bound(world);
            let late = world.now() > calm_since + bound;
            late.then(|| difference(world, nodes))
                .flatten()
                .map(|what| format!("after {bound:?}: {what}"))
        };
        difference.map_or(Ok(()), Err)
    }
}

/// Returns the time allowed for agreement: the members' longest M, plus twice their longest event lifetime.
fn agreement_bound(world: &World) -> Duration {
    let meeting = world.members().filter_map(|id| Some(world.bounds(id)?.meeting())).max();
    let lifetime = world
        .members()
        .filter_map(|id| Some(world.bounds(id)?.config.event_lifetime))
        .max();
    meeting.unwrap_or_default() + lifetime.unwrap_or_default() * 2
}

/// Describes the first difference between a node's view and the true state of the cluster, or returns `None` if all
/// nodes agree.
pub(crate) fn difference<A: Addresses>(world: &World, nodes: &Nodes<'_, A>) -> Option<String> {
    let members: Vec<(NodeId, &Node<A>)> = world.members().filter_map(|id| Some((id, nodes(id)?))).collect();
    let (first, reference) = *members.first()?;

    for &(id, node) in &members {
        for other in node.members().filter(|other| other.state.is_live()) {
            if !other.addr.id().is_some_and(|other| world.is_member(other)) {
                return Some(format!(
                    "node {id} considers {:?} {:?}, which is gone",
                    other.addr, other.state
                ));
            }
        }

        for &(about, other) in &members {
            let own_entry = other.member(&other.local()).expect("a node is in its own table");
            let Some(held) = node.member(&own_entry.addr).filter(|held| held.state.is_live()) else {
                let held = node.member(&own_entry.addr).map(|held| held.state);
                return Some(format!("node {id} considers node {about} {held:?}, which is up"));
            };
            if held.state != MemberState::Alive {
                return Some(format!("node {id} suspects node {about}"));
            }
            if (held.incarnation, held.metadata_version, held.metadata)
                != (own_entry.incarnation, own_entry.metadata_version, own_entry.metadata)
            {
                return Some(format!(
                    "node {id} knows node {about} with incarnation {} and metadata version {}, but these are {} and {}",
                    held.incarnation, held.metadata_version, own_entry.incarnation, own_entry.metadata_version
                ));
            }
        }

        if node.digest() != reference.digest() {
            return Some(format!(
                "nodes {first} and {id} have the same members and different events"
            ));
        }
    }

    None
}

/// Checks a cluster that had already agreed. Describes the first member that a node no longer considers alive, or a
/// wrong count of members. Returns `None` if the agreement holds.
fn broken_agreement<A: Addresses>(world: &World, nodes: &Nodes<'_, A>, lossy: bool) -> Option<String> {
    for id in world.members() {
        let Some(node) = nodes(id) else { continue };
        for about in world.members() {
            let Some(address) = nodes(about).map(Node::local) else {
                continue;
            };
            let held = node.member(&address).map(|held| held.state);
            let is_acceptable = held == Some(MemberState::Alive) || (lossy && held == Some(MemberState::Suspect));
            if !is_acceptable {
                return Some(format!("node {id} considers node {about} {held:?}"));
            }
        }

        if node.live_members() as usize != world.members().count() {
            return Some(format!("node {id} counts {} members", node.live_members()));
        }
    }
    None
}
