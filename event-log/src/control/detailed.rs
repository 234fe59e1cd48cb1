//! The orders of schema 1.5. They have lists, so [`ExtendedOrder`], which is `Copy`, cannot have them. A master sends
//! them only to a node whose Hello is extended and has this schema.

use std::net::SocketAddr;

use netem::spec::Sleep;
use netem::{Effect, Fault};
use serde::{Deserialize, Serialize};

use super::extended::{Any, ExtendedOrder};
use super::{Impairment, Order};
use crate::plan::{Topology, Traffic};

/// First minor version of the schema with these orders.
pub const SINCE_MINOR: u32 = 5;

/// An order that [`Order`] has no variant for.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "order", rename_all = "snake_case")]
#[non_exhaustive]
pub enum DetailedOrder {
    /// Starts a fault, as [`Order::Impair`] does.
    StartFault {
        /// Index of the fault within the setting.
        fault: u32,
        /// The fault.
        model: Fault<SocketAddr>,
    },
    /// Starts the requests and responses of an application, for the rest of the node's life.
    StartTraffic {
        /// The traffic.
        traffic: Traffic,
        /// Seed of the requests.
        seed: u64,
        /// Addresses of all nodes, by index.
        nodes: Vec<SocketAddr>,
    },
    /// Tells the node of a program its cluster. It takes the place of [`Order::Join`].
    Init {
        /// Addresses of all nodes, by index.
        nodes: Vec<SocketAddr>,
        /// Their neighbours.
        topology: Topology,
    },
    /// An order of schema 1.4.
    #[serde(untagged)]
    Extended(ExtendedOrder),
}

/// Returns the order of the oldest schema that starts this fault.
#[must_use]
pub fn order_for(fault: u32, model: &Fault<SocketAddr>) -> Any<Order, DetailedOrder> {
    let impairment = match (model.effect, model.peers.clone(), model.duration) {
        (Effect::Loss(loss, None), None, None) => Impairment::Loss(loss),
        (Effect::Delay(delay), None, None) => Impairment::Delay(delay),
        (Effect::DropNext(next), None, None) => Impairment::DropNext(next),
        (Effect::Sleep, None, Some(duration)) => Impairment::Sleep(Sleep { duration }),
        (Effect::Block(None), Some(peers), Some(duration)) => Impairment::Block { peers, duration },
        (Effect::Loss(loss, Some(burst)), None, None) => {
            return Any::Extended(DetailedOrder::Extended(ExtendedOrder::LoseInBursts { fault, loss, burst }));
        }
        _ => return Any::Extended(DetailedOrder::StartFault { fault, model: model.clone() }),
    };
    Any::Basic(Order::Impair { fault, impairment })
}
