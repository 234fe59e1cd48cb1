//! Every healthy member learns of each crash and departure within SWIM's bound.
//!
//! *Promised* for each healthy member o and each node m that crashed or left: o considers m live for at most D
//! ([`bounds`](super::bounds)). The time begins when m is gone, o is healthy, and o heard the last good news of m. A
//! goodbye spreads faster but may be lost, so it has the same bound. Loss, delay and faults elsewhere do not matter,
//! because o probes m by itself. *Not promised*: a least time, and anything about nodes that are stopped or cut off.

use super::world::World;
use super::{Checker, Nodes, Verdict};
use crate::addresses::{Addresses, NodeId};

/// The checker.
#[derive(Debug, Clone, Copy, Default)]
pub struct Completeness;

impl<A: Addresses> Checker<A> for Completeness {
    fn name(&self) -> &'static str {
        "completeness"
    }

    fn on_tick(&mut self, world: &World, _nodes: &Nodes<'_, A>) -> Verdict {
        for observer in world.members() {
            for gone in world.ids().filter(|&id| !world.is_member(id)) {
                check(world, observer, gone)?;
            }
        }
        Ok(())
    }
}

fn check(world: &World, observer: NodeId, gone: NodeId) -> Verdict {
    let (Some(well), Some(bounds)) = (world.healthy_since(observer), world.bounds(observer)) else { return Ok(()) };
    let (Some(observed), Some(host)) = (world.observed(observer, gone), world.node(gone)) else { return Ok(()) };
    // While another process has its address, that one answers for it.
    let Some(undisturbed) = world.undisturbed_since(gone) else { return Ok(()) };
    if !observed.is_live() || host.life == 0 {
        return Ok(());
    }
    let bound = bounds.detection();
    let since = well.max(host.gone_since).max(observed.since).max(undisturbed);
    if world.now() <= since + bound {
        return Ok(());
    }
    Err(format!(
        "node {observer} still considers node {gone} {:?}, which is gone since {:.3} s, and D is {bound:?}",
        observed.state,
        host.gone_since.as_secs_f64()
    ))
}
