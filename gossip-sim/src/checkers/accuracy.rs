//! Checks that no healthy member is considered dead, left or unknown for longer than a time bound.
//!
//! *Promised* for each pair of healthy members, an observer and a member: the observer considers the member live,
//! except for a limited time ([`bounds`](super::bounds)). While the member considers the observer live, the limit is R,
//! the bound for a refutation, because the member then probes the observer and learns of the claim. Otherwise the limit
//! is M, the bound for two members to meet.
//!
//! *Not promised*: that there is never a false accusation. That holds only without loss and faults; see
//! [`Convergence`](super::Convergence).

use super::world::World;
use super::{Checker, Nodes, Verdict};
use crate::addresses::{Addresses, NodeId};

/// Checks that healthy members consider each other live.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Accuracy;

impl<A: Addresses> Checker<A> for Accuracy {
    fn name(&self) -> &'static str {
        "accuracy"
    }

    fn on_tick(&mut self, world: &World, _nodes: &Nodes<'_, A>) -> Verdict {
        for observer in world.members() {
            for member in world.members().filter(|&member| member != observer) {
                check_pair(world, observer, member)?;
            }
        }
        Ok(())
    }
}

/// Fails if both nodes are healthy, and `observer` has considered `member` not live for too long.
fn check_pair(world: &World, observer: NodeId, member: NodeId) -> Verdict {
    let (Some(observer_since), Some(member_since)) = (world.healthy_since(observer), world.healthy_since(member))
    else {
        return Ok(());
    };
    let (Some(observed), Some(reverse)) = (world.observed(observer, member), world.observed(member, observer)) else {
        return Ok(());
    };
    if observed.is_live() {
        return Ok(());
    }

    let (Some(observer_bounds), Some(member_bounds)) = (world.bounds(observer), world.bounds(member)) else {
        return Ok(());
    };
    // `live_since` is the time of the last change between live and not live, in either direction.
    let since = observer_since.max(member_since).max(observed.live_since);
    let is_overdue = |since, bound| world.now() > since + bound;
    let refuting = observer_bounds.refuting().max(member_bounds.refuting());
    let meeting = observer_bounds.meeting().max(member_bounds.meeting());

    let reason = if reverse.is_live() && is_overdue(since.max(reverse.live_since), refuting) {
        format!("although that one considers it live, and R is {refuting:?}")
    } else if is_overdue(since, meeting) {
        format!("and that one considers it so as well, and M is {meeting:?}")
    } else {
        return Ok(());
    };

    let state = observed
        .state
        .map_or_else(|| "unknown".to_owned(), |state| format!("{state:?}"));
    Err(format!(
        "node {observer} considers the healthy node {member} {state} since {:.3} s, {reason}",
        observed.live_since.as_secs_f64()
    ))
}
