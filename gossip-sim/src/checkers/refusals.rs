//! Checks that nodes accept each other's datagrams.
//!
//! *Promised*: no datagram of a node is ever `Malformed`. No datagram is refused as foreign, damaged, forged, or of
//! another version or cluster, unless the network damages datagrams. Without faults, no datagram is refused at all.
//!
//! *Not promised* under faults: that an encrypted datagram is accepted while keys are being replaced, if it arrives
//! twice, or after its sender has restarted. Even without faults, an encrypted datagram may be refused if more than 192
//! later datagrams of a burst have overtaken it.

use core::time::Duration;
use std::collections::BTreeMap;

use gossip_core::raw::InputError;
use gossip_core::wire::DecodeError;
use gossip_core::wire::sealed::Seal;

use super::world::World;
use super::{Checker, Verdict};
use crate::addresses::{Addresses, NodeId};
use crate::observe::Handled;

/// Checks that a node refuses a datagram only for a reason that the faults explain.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Refusals {
    /// True if the network damages datagrams.
    pub damaged: bool,
}

/// A datagram that was sent during the faults may still arrive up to this long after they have ended.
const IN_FLIGHT_TIME_MAX: Duration = Duration::from_secs(30);

impl<A: Addresses> Checker<A> for Refusals {
    fn name(&self) -> &'static str {
        "refusals"
    }

    fn on_delivered(&mut self, world: &World, _from: A, to: NodeId, _bytes: &[u8], result: &Handled<A>) -> Verdict {
        let Err(InputError::Datagram(error)) = result else {
            return Ok(());
        };

        let calm = world
            .calm_since()
            .is_some_and(|since| world.now() > since + IN_FLIGHT_TIME_MAX);
        let allowed = match error {
            DecodeError::Malformed => false,
            DecodeError::Foreign
            | DecodeError::Version(_)
            | DecodeError::Cluster(_)
            | DecodeError::Checksum
            | DecodeError::Forged => self.damaged,
            // These concern encryption. `Sealed` and `Plain` mean that the node does not accept an encrypted or an
            // unencrypted datagram. `SendersFull` means that it has no room to track a new sender against replays.
            DecodeError::Sealed
            | DecodeError::Plain
            | DecodeError::UnknownKey(_)
            | DecodeError::Replayed
            | DecodeError::SendersFull => true,
        };

        if allowed && !calm {
            return Ok(());
        }
        Err(format!("node {to} refused a datagram: {error}"))
    }
}

/// The replay protection always accepts a new datagram whose counter is at most this far behind the highest counter.
const REPLAY_WINDOW: u64 = 192;

/// Wraps [`Refusals`], and additionally lets nodes refuse encrypted datagrams that are older than the replay window.
#[derive(Debug)]
pub(super) struct WindowedRefusals {
    refusals: Refusals,
    /// Highest accepted counter, by receiver and session.
    highest_counters: BTreeMap<(NodeId, u64), u64>,
}

impl WindowedRefusals {
    pub(super) const fn new(refusals: Refusals) -> Self {
        Self { refusals, highest_counters: BTreeMap::new() }
    }
}

impl<A: Addresses> Checker<A> for WindowedRefusals {
    fn name(&self) -> &'static str {
        Checker::<A>::name(&self.refusals)
    }

    fn on_delivered(&mut self, world: &World, from: A, to: NodeId, bytes: &[u8], result: &Handled<A>) -> Verdict {
        // `bounds` gives access to the receiver's configuration, once that is known.
        if let Some(seal) = world
            .bounds(to)
            .and_then(|bounds| Seal::read(bytes, bounds.config.cluster).ok())
        {
            let highest = self.highest_counters.entry((to, seal.session)).or_default();
            match result {
                Ok(_) => *highest = seal.counter.max(*highest),
                Err(InputError::Datagram(DecodeError::Replayed)) if seal.counter + REPLAY_WINDOW < *highest => {
                    return Ok(());
                }
                Err(_) => {}
            }
        }

        self.refusals.on_delivered(world, from, to, bytes, result)
    }
}
