//! Checks that the state of each node is valid, and that the events it has reported agree with its member table.
//!
//! At each tick `Node::check_invariants` checks each node and panics if a table exceeds its bound, an index is wrong,
//! or a suspect has no timer. The state of each member in the table must be the last one that the node reported to its
//! application. So an application that follows the events knows the same as one that reads the table.

use super::world::{ObservedState, World};
use super::{Checker, Nodes, Verdict};
use crate::addresses::Addresses;

/// Checks each node's internal invariants, and compares its member table with its events.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Invariants;

impl<A: Addresses> Checker<A> for Invariants {
    fn name(&self) -> &'static str {
        "invariants"
    }

    fn on_tick(&mut self, world: &World, nodes: &Nodes<'_, A>) -> Verdict {
        for observer in world.ids() {
            // A node is missing here while its host is down.
            let Some(node) = nodes(observer) else { continue };
            node.check_invariants();

            let reported = world
                .ids()
                .filter(|&about| world.observed(observer, about).is_some_and(ObservedState::is_live))
                .count();
            let others = node.members().filter(|member| member.addr != node.local());
            let in_table = others.filter(|member| member.state.is_live()).count();
            if in_table != reported {
                return Err(format!(
                    "node {observer} has {in_table} other live members and reported {reported}"
                ));
            }

            for member in node.members().filter(|member| member.addr != node.local()) {
                let Some(about) = member.addr.id() else { continue };
                let reported = world.observed(observer, about).and_then(|observed| observed.state);
                if reported != Some(member.state) {
                    let state = member.state;
                    return Err(format!(
                        "node {observer} has node {about} as {state:?} and reported {reported:?}"
                    ));
                }
            }
        }
        Ok(())
    }
}
