//! Checks that a member's own evidence counts more than the claims of other members.
//!
//! *Promised*: if two members have been healthy for longer than any suspicion lasts, neither declares the other dead. A
//! third member that was cut off may accuse one of them when it returns, but the accused member hears of that and
//! refutes it.

use gossip_core::{Event, MemberState};

use super::world::World;
use super::{Checker, Verdict};
use crate::addresses::{Addresses, NodeId};

/// Checks that members which have long been healthy do not declare each other dead.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Evidence;

impl<A: Addresses> Checker<A> for Evidence {
    fn name(&self) -> &'static str {
        "evidence"
    }

    fn on_event(&mut self, world: &World, node: NodeId, event: &Event<A>) -> Verdict {
        let Event::MemberChanged { addr, state: MemberState::Dead, reported_by, .. } = event else {
            return Ok(());
        };
        let Some(member) = addr.id() else { return Ok(()) };
        let (Some(node_since), Some(member_since)) = (world.healthy_since(node), world.healthy_since(member)) else {
            return Ok(());
        };
        let Some(bounds) = world.bounds(node) else {
            return Ok(());
        };

        let since = node_since.max(member_since);
        // This is the longest suspicion, with a margin of three of the longest protocol periods.
        let suspicion_bound = bounds.suspicion() + bounds.period() * 3;
        if world.now() <= since + suspicion_bound {
            return Ok(());
        }

        let reporter_note = reported_by
            .as_ref()
            .map_or(String::new(), |by| format!(", which {by:?} had reported"));
        Err(format!(
            "node {node} declared node {member} dead{reporter_note}, although both are healthy since {:.3} s and no \
             suspicion lasts longer than {suspicion_bound:?}",
            since.as_secs_f64()
        ))
    }
}
