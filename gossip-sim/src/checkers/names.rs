//! Checks that a member's name is attached only to the lives of the process that announced the name.
//!
//! *Promised*: after a process with another name has taken over an address, no node holds the former name for a life
//! that the former process did not have. This is checked at each tick.
//!
//! *Not promised*: anything in the highest incarnation, which only forged claims reach, and anything for an address
//! that two processes used at once.

use gossip_core::INCARNATION_MAX;

use super::world::World;
use super::{Checker, Nodes, Verdict};
use crate::addresses::Addresses;

/// Checks that a former name is not attached to a later process at the same address.
#[derive(Debug)]
pub(super) struct Names;

impl<A: Addresses> Checker<A> for Names {
    fn name(&self) -> &'static str {
        "names"
    }

    fn on_tick(&mut self, world: &World, nodes: &Nodes<'_, A>) -> Verdict {
        for (host, name, last_life) in world.former_names() {
            // Nothing is promised for an address that two processes used at once.
            let has_twin = world
                .ids()
                .any(|id| id != *host && world.node(id).is_some_and(|twin| twin.address == *host));
            if has_twin {
                continue;
            }

            for observer in world.ids() {
                let Some(member) = nodes(observer).and_then(|node| node.member(&A::of(*host))) else {
                    continue;
                };
                if member.name() == Some(name) && member.life() > *last_life && member.incarnation < INCARNATION_MAX {
                    let life = member.life();
                    return Err(format!(
                        "node {observer} calls life {life} of node {host} {name}, a former name"
                    ));
                }
            }
        }
        Ok(())
    }
}
