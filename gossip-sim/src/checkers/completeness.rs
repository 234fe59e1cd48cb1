//! Checks that every healthy member learns of each crash and departure within SWIM's bound.
//!
//! *Promised* for each healthy observer and each node that crashed or left: the observer considers the node live for at
//! most D, the time bound for detection ([`bounds`](super::bounds)). The time begins once the node is gone, the
//! observer is healthy, and the observer has heard the last claim that the node is live. A graceful leave spreads
//! faster, but its announcement may be lost, so it has the same bound. Loss, delay and faults elsewhere do not matter,
//! because the observer probes the node itself.
//!
//! *Not promised*: a minimum time, and anything about nodes that are paused or cut off.

use super::world::World;
use super::{Checker, Nodes, Verdict};
use crate::addresses::{Addresses, NodeId};

/// Checks that healthy members detect each crash and departure.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Completeness;

impl<A: Addresses> Checker<A> for Completeness {
    fn name(&self) -> &'static str {
        "completeness"
    }

    fn on_tick(&mut self, world: &World, _nodes: &Nodes<'_, A>) -> Verdict {
        for observer in world.members() {
            for gone in world.ids().filter(|&id| !world.is_member(id)) {
                check_detected(world, observer, gone)?;
            }
        }
        Ok(())
    }
}

/// Fails if the healthy `observer` has considered the departed node `gone` live for too long.
fn check_detected(world: &World, observer: NodeId, gone: NodeId) -> Verdict {
    let (Some(healthy_since), Some(bounds)) = (world.healthy_since(observer), world.bounds(observer)) else {
        return Ok(());
    };
    let (Some(observed), Some(host)) = (world.observed(observer, gone), world.node(gone)) else {
        return Ok(());
    };
    // While a second process uses the address of the departed node, that process answers the probes.
    let Some(undisturbed_since) = world.undisturbed_since(gone) else {
        return Ok(());
    };
    let has_never_started = host.life == 0;
    if !observed.is_live() || has_never_started {
        return Ok(());
    }

    let bound = bounds.detection();
    let since = healthy_since
        .max(host.gone_since)
        .max(observed.since)
        .max(undisturbed_since);
    if world.now() <= since + bound {
        return Ok(());
    }

    Err(format!(
        "node {observer} still considers node {gone} {:?}, which is gone since {:.3} s, and D is {bound:?}",
        observed.state,
        host.gone_since.as_secs_f64()
    ))
}
