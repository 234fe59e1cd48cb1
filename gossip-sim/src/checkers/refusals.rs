//! Nodes accept each other's datagrams.
//!
//! *Promised*: no datagram of a node is ever `Malformed`. None is refused as foreign, damaged, forged, or of another
//! version or cluster, unless the network damages datagrams. Without faults none is refused at all. *Not promised*
//! under faults: that a sealed datagram is accepted while keys are replaced, if it arrives twice, or after its sender
//! began another life.

use core::time::Duration;

use gossip_core::InputError;
use gossip_core::wire::DecodeError;

use super::world::World;
use super::{Checker, Verdict};
use crate::addresses::{Addresses, NodeId};
use crate::observe::Handled;

/// The checker.
#[derive(Debug, Clone, Copy, Default)]
pub struct Refusals {
    /// True if the network damages datagrams.
    pub damaged: bool,
}

/// Time in which datagrams of the faulty time arrive.
const UNDER_WAY: Duration = Duration::from_secs(30);

impl<A: Addresses> Checker<A> for Refusals {
    fn name(&self) -> &'static str {
        "refusals"
    }

    fn on_delivered(&mut self, world: &World, _from: A, to: NodeId, _bytes: &[u8], result: &Handled<A>) -> Verdict {
        let Err(InputError::Datagram(error)) = result else { return Ok(()) };
        let calm = world.calm_since().is_some_and(|since| world.now() > since + UNDER_WAY);
        let allowed = match error {
            DecodeError::Malformed => false,
            DecodeError::Foreign
            | DecodeError::Version(_)
            | DecodeError::Cluster(_)
            | DecodeError::Checksum
            | DecodeError::Forged => self.damaged,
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
