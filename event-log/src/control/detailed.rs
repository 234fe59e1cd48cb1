//! Defines the orders (messages from the master of an experiment to a node) that schema 1.5 added.
//!
//! They contain lists, so they cannot be variants of [`ExtendedOrder`], which is `Copy`. A master sends them only to a
//! node whose `Hello` has the flag `extended` and states at least this schema version.

use std::net::SocketAddr;

use netem::spec::Sleep;
use netem::{Effect, Fault};
use serde::{Deserialize, Serialize};

use super::extended::{Any, ExtendedOrder};
use super::{Impairment, Order};
use crate::plan::{Topology, Traffic};

/// The first minor version of the schema that has these orders.
pub const SINCE_MINOR: u32 = 5;

/// An order that [`Order`] has no variant for.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "order", rename_all = "snake_case")]
#[non_exhaustive]
pub enum DetailedOrder {
    /// Starts a fault, as [`Order::Impair`] does.
    StartFault {
        /// The index of the fault within its setting (a named set of faults in the plan).
        fault: u32,
        /// The fault.
        model: Fault<SocketAddr>,
    },
    /// Starts simulated application traffic (requests and responses), which continues until the node exits.
    StartTraffic {
        /// The traffic.
        traffic: Traffic,
        /// The random seed for the times and receivers of the requests.
        seed: u64,
        /// Addresses of all nodes, by index.
        nodes: Vec<SocketAddr>,
    },
    /// Describes the cluster to a node that runs a Maelstrom program instead of Hearsay. For such a node it replaces
    /// [`Order::Join`].
    Init {
        /// Addresses of all nodes, by index.
        nodes: Vec<SocketAddr>,
        /// The graph that says which nodes are neighbours.
        topology: Topology,
    },
    /// An order of schema 1.4.
    #[serde(untagged)]
    Extended(ExtendedOrder),
}

/// Returns an order that starts the fault `model`, whose index is `fault`. It uses the oldest schema that can express
/// the fault, so that older nodes understand it.
#[must_use]
pub fn order_for(fault: u32, model: &Fault<SocketAddr>) -> Any<Order, DetailedOrder> {
    let impairment = match (model.effect, model.peers.clone(), model.duration) {
        (Effect::Loss(loss, None), None, None) => Impairment::Loss(loss),
        (Effect::Delay(delay), None, None) => Impairment::Delay(delay),
        (Effect::DropNext(next), None, None) => Impairment::DropNext(next),
        (Effect::Sleep, None, Some(duration)) => Impairment::Sleep(Sleep { duration }),
        (Effect::Block(None), Some(peers), Some(duration)) => Impairment::Block { peers, duration },
        (Effect::Loss(loss, Some(burst)), None, None) => {
            return Any::Extended(DetailedOrder::Extended(ExtendedOrder::LoseInBursts {
                fault,
                loss,
                burst,
            }));
        }
        _ => return Any::Extended(DetailedOrder::StartFault { fault, model: model.clone() }),
    };

    Any::Basic(Order::Impair { fault, impairment })
}
