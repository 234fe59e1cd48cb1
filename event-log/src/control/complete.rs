//! Defines every message between the master of an experiment and a node, in one enum for each direction.
//!
//! The master and `hearsay-node` work with these types, and a new message is added only here. The released types
//! [`Order`], [`Report`] and those of [`super::extended`] cannot grow. Each has the same JSON as a subset of the
//! variants below, and documents their fields. A *life* is one start of a node's process.

#![allow(
    missing_docs,
    reason = "the released types document the variants that they share with these"
)]

use std::net::SocketAddr;

use netem::spec::{Loss, Sleep, Span};
use netem::{Burst, Effect, Fault};
use serde::{Deserialize, Serialize};

use super::extended::Outage;
use super::{Impairment, Order, Report};
use crate::Version;
use crate::plan::{NodeNetwork, Topology, Traffic};
use crate::record::Record;
use crate::token::{Challenge, Proof};

/// A message from the master to a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "order", rename_all = "snake_case")]
pub enum NodeOrder {
    // Every node understands these orders. See `Order`.
    Challenge {
        challenge: Challenge,
    },
    Proof {
        proof: Proof,
    },
    Welcome,
    Reject {
        reason: String,
    },
    Join {
        seeds: Vec<SocketAddr>,
    },
    StartEvent {
        index: u32,
        payload_bytes: u32,
    },
    Impair {
        fault: u32,
        impairment: Impairment,
    },
    Heal,
    Leave,
    /// Asks for the node's new records. It may delete those with numbers below `acknowledged`.
    Collect {
        acknowledged: u64,
    },
    /// Asks for the number of live members that the node sees, or for the list of them.
    View {
        list: bool,
    },
    ReadClock {
        sent_ns: u64,
    },
    /// Stops the clock that the node's gossip protocol reads, as on a suspended machine.
    HoldClock {
        duration: Span,
    },
    Stop,

    // These orders are of schema 1.4. See `ExtendedOrder`.
    LoseInBursts {
        fault: u32,
        loss: Loss,
        burst: Burst,
    },
    /// Asks for the number of membership updates that the node still spreads.
    Backlog,

    // These orders are of schema 1.5.
    /// Starts the fault that has the index `fault` within its setting (a named set of faults in the plan).
    StartFault {
        fault: u32,
        model: Fault<SocketAddr>,
    },
    /// Starts simulated application traffic (requests and responses), which continues until the node exits. `seed`
    /// decides the times and receivers of the requests, and `nodes` has the addresses of all nodes, by index.
    StartTraffic {
        traffic: Traffic,
        seed: u64,
        nodes: Vec<SocketAddr>,
    },
    /// Describes the cluster to a node that runs a Maelstrom program instead of Hearsay. For such a node it replaces
    /// `Join`. `nodes` has the addresses of all nodes, by index.
    Init {
        nodes: Vec<SocketAddr>,
        topology: Topology,
        /// True if the run has a bandwidth limit that cannot see the size which a message declares.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        refuses_declared_sizes: bool,
    },

    // This order is of schema 1.6.
    /// Makes the node emulate a network until it exits. `nodes` has the addresses of all nodes, by index.
    EmulateNetwork {
        nodes: Vec<SocketAddr>,
        network: NodeNetwork,
    },
}

impl NodeOrder {
    /// Returns an order that starts the fault `model`, whose index is `fault`. It uses the oldest schema that can
    /// express the fault, so that older nodes understand it.
    #[must_use]
    pub fn for_fault(fault: u32, model: &Fault<SocketAddr>) -> Self {
        let impairment = match (model.effect, model.peers.clone(), model.duration) {
            (Effect::Loss(loss, None), None, None) => Impairment::Loss(loss),
            (Effect::Delay(delay), None, None) => Impairment::Delay(delay),
            (Effect::DropNext(next), None, None) => Impairment::DropNext(next),
            (Effect::Sleep, None, Some(duration)) => Impairment::Sleep(Sleep { duration }),
            (Effect::Block(None), Some(peers), Some(duration)) => Impairment::Block { peers, duration },
            (Effect::Loss(loss, Some(burst)), None, None) => return Self::LoseInBursts { fault, loss, burst },
            _ => return Self::StartFault { fault, model: model.clone() },
        };

        Self::Impair { fault, impairment }
    }

    /// Returns true if a node understands this order. `is_extended` and `schema_minor` are what the node stated in its
    /// Hello. The version alone does not tell: a node program that was only rebuilt has the new version, but no code
    /// for the new orders.
    #[must_use]
    pub fn is_understood_by(&self, is_extended: bool, schema_minor: u32) -> bool {
        match self {
            Self::Challenge { .. }
            | Self::Proof { .. }
            | Self::Welcome
            | Self::Reject { .. }
            | Self::Join { .. }
            | Self::StartEvent { .. }
            | Self::Impair { .. }
            | Self::Heal
            | Self::Leave
            | Self::Collect { .. }
            | Self::View { .. }
            | Self::ReadClock { .. }
            | Self::HoldClock { .. }
            | Self::Stop => true,
            Self::LoseInBursts { .. } | Self::Backlog => is_extended,
            Self::StartFault { model, .. } if matches!(model.effect, Effect::Pause | Effect::ExponentialDelay(..)) => {
                is_extended && schema_minor >= 6
            }
            Self::Init {
                topology: Topology::Tree3 | Topology::Tree4 | Topology::Random(_),
                ..
            }
            | Self::EmulateNetwork { .. } => is_extended && schema_minor >= 6,
            Self::StartFault { .. } | Self::StartTraffic { .. } | Self::Init { .. } => is_extended && schema_minor >= 5,
        }
    }

    /// Converts to the released type, or returns `None` if that type has no such order.
    #[must_use]
    pub fn into_released(self) -> Option<Order> {
        let order = match self {
            Self::Challenge { challenge } => Order::Challenge { challenge },
            Self::Proof { proof } => Order::Proof { proof },
            Self::Welcome => Order::Welcome,
            Self::Reject { reason } => Order::Reject { reason },
            Self::Join { seeds } => Order::Join { seeds },
            Self::StartEvent { index, payload_bytes } => Order::StartEvent { index, payload_bytes },
            Self::Impair { fault, impairment } => Order::Impair { fault, impairment },
            Self::Heal => Order::Heal,
            Self::Leave => Order::Leave,
            Self::Collect { acknowledged } => Order::Collect { acknowledged },
            Self::View { list } => Order::View { list },
            Self::ReadClock { sent_ns } => Order::ReadClock { sent_ns },
            Self::HoldClock { duration } => Order::HoldClock { duration },
            Self::Stop => Order::Stop,
            _ => return None,
        };
        Some(order)
    }
}

impl From<Order> for NodeOrder {
    fn from(order: Order) -> Self {
        match order {
            Order::Challenge { challenge } => Self::Challenge { challenge },
            Order::Proof { proof } => Self::Proof { proof },
            Order::Welcome => Self::Welcome,
            Order::Reject { reason } => Self::Reject { reason },
            Order::Join { seeds } => Self::Join { seeds },
            Order::StartEvent { index, payload_bytes } => Self::StartEvent { index, payload_bytes },
            Order::Impair { fault, impairment } => Self::Impair { fault, impairment },
            Order::Heal => Self::Heal,
            Order::Leave => Self::Leave,
            Order::Collect { acknowledged } => Self::Collect { acknowledged },
            Order::View { list } => Self::View { list },
            Order::ReadClock { sent_ns } => Self::ReadClock { sent_ns },
            Order::HoldClock { duration } => Self::HoldClock { duration },
            Order::Stop => Self::Stop,
        }
    }
}

/// A message from a node to the master.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "report", rename_all = "snake_case")]
pub enum NodeReport {
    // Every master understands these reports. See `Report`.
    Hello {
        schema: Version,
        name: String,
        addr: SocketAddr,
        pid: u32,
        boot_id: String,
        life: u64,
    },
    Proof {
        challenge: Challenge,
        proof: Proof,
    },
    Record {
        record: Record,
    },
    Collected {
        next: u64,
    },
    View {
        alive: u32,
        members: Vec<SocketAddr>,
    },
    Clock {
        sent_ns: u64,
        clock_ns: u64,
    },
    Refused {
        reason: String,
    },

    // These reports are of schema 1.4. See `ExtendedReport`.
    Backlog {
        updates: u64,
    },
    /// The application beside the node asks the master to order an outage of that node.
    Request {
        outage: Outage,
    },
}

impl NodeReport {
    /// Converts to the released type, or returns `None` if that type has no such report.
    #[must_use]
    pub fn into_released(self) -> Option<Report> {
        let report = match self {
            Self::Hello { schema, name, addr, pid, boot_id, life } => {
                Report::Hello { schema, name, addr, pid, boot_id, life }
            }
            Self::Proof { challenge, proof } => Report::Proof { challenge, proof },
            Self::Record { record } => Report::Record { record },
            Self::Collected { next } => Report::Collected { next },
            Self::View { alive, members } => Report::View { alive, members },
            Self::Clock { sent_ns, clock_ns } => Report::Clock { sent_ns, clock_ns },
            Self::Refused { reason } => Report::Refused { reason },
            _ => return None,
        };
        Some(report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::extended::{AnyOrder, AnyReport};

    #[test]
    fn an_order_has_the_same_line_as_in_the_released_types() {
        // Each line comes with whether `Order` has it. `ExtendedOrder` has the others.
        for (line, is_basic) in [
            (r#"{"order":"welcome"}"#, true),
            (r#"{"order":"join","seeds":["10.0.0.1:7400"]}"#, true),
            (r#"{"order":"start_event","index":1,"payload_bytes":64}"#, true),
            (r#"{"order":"hold_clock","duration":"3s"}"#, true),
            (r#"{"order":"backlog"}"#, false),
        ] {
            let order: NodeOrder = serde_json::from_str(line).unwrap();
            let released = AnyOrder::parse(line.as_bytes()).unwrap();

            assert_eq!(serde_json::to_string(&order).unwrap(), line);
            assert_eq!(serde_json::to_string(&released).unwrap(), line);
            let is_extended = false;
            let schema_minor = 3;
            assert_eq!(order.is_understood_by(is_extended, schema_minor), is_basic, "{line}");
            assert_eq!(
                order.clone().into_released().map(NodeOrder::from),
                is_basic.then_some(order)
            );
        }
    }

    #[test]
    fn a_report_has_the_same_line_as_in_the_released_types() {
        for (line, is_basic) in [
            (r#"{"report":"collected","next":3}"#, true),
            (r#"{"report":"clock","sent_ns":1,"clock_ns":2}"#, true),
            (r#"{"report":"backlog","updates":7}"#, false),
            (r#"{"report":"request","outage":{"sleep":"3s"}}"#, false),
        ] {
            let report: NodeReport = serde_json::from_str(line).unwrap();
            let released = AnyReport::parse(line.as_bytes()).unwrap();

            assert_eq!(serde_json::to_string(&report).unwrap(), line);
            assert_eq!(serde_json::to_string(&released).unwrap(), line);
            assert_eq!(report.into_released().is_some(), is_basic, "{line}");
        }
    }

    #[test]
    fn an_order_of_schema_1_5_needs_both_the_flag_and_the_version() {
        let order = NodeOrder::Init {
            nodes: Vec::new(),
            topology: Topology::Total,
            refuses_declared_sizes: false,
        };

        assert!(order.is_understood_by(true, 5));
        assert!(!order.is_understood_by(true, 4));
        assert!(!order.is_understood_by(false, 5));
    }
}
