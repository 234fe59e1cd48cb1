//! Defines the messages between the master of an experiment and a node that schema 1.4 added.
//!
//! [`Order`] and [`Report`] are exhaustive public enums, so a new variant would break their users. The messages of this
//! module travel on the same connection. A master sends these orders only to a node whose `Hello` is an
//! [`ExtendedHello`].

use netem::Burst;
use netem::spec::{Loss, Span};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Order, Report};

/// A [`Report::Hello`] with a flag that says whether the node understands [`ExtendedOrder`]. Older masters ignore the
/// flag.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExtendedHello {
    /// The Hello.
    #[serde(flatten)]
    pub hello: Report,
    /// True if the node understands the orders of this module.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub extended: bool,
}

impl ExtendedHello {
    /// Wraps a Hello.
    #[must_use]
    pub fn new(hello: Report, extended: bool) -> Self {
        Self { hello, extended }
    }
}

/// A message from the master to a node that `Order` has no variant for.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(tag = "order", rename_all = "snake_case")]
#[non_exhaustive]
pub enum ExtendedOrder {
    /// Starts a loss in bursts, as [`Order::Impair`] starts other faults.
    LoseInBursts {
        /// The index of the fault within its setting (a named set of faults in the plan).
        fault: u32,
        /// Share and direction of the lost datagrams.
        loss: Loss,
        /// Mean length of a burst.
        burst: Burst,
    },
    /// Asks for [`ExtendedReport::Backlog`].
    Backlog,
}

/// A message from a node to the master that `Report` has no variant for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "report", rename_all = "snake_case")]
#[non_exhaustive]
pub enum ExtendedReport {
    /// Response to [`ExtendedOrder::Backlog`].
    Backlog {
        /// Number of membership updates that the node still spreads.
        updates: u64,
    },
    /// The application beside the node asks for an outage of that node. The master then orders the outage like a fault
    /// of the plan, so that it has the node's last records and expects the node's exit.
    Request {
        /// The outage.
        outage: Outage,
    },
}

/// A fault that takes a whole node out of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Outage {
    /// The node sends and receives nothing for this time.
    Sleep(Span),
    /// The node leaves gracefully and exits.
    Leave,
    /// The node exits at once.
    Crash,
}

/// Either a basic message (`B`) or an extended message (`E`).
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(untagged)]
#[non_exhaustive]
pub enum Any<B, E> {
    /// A message that exists in every version of the schema.
    Basic(B),
    /// A message of schema 1.4 or later.
    Extended(E),
}

/// Any message from the master to a node.
pub type AnyOrder = Any<Order, ExtendedOrder>;

/// Any message from a node to the master.
pub type AnyReport = Any<Report, ExtendedReport>;

impl<B: DeserializeOwned, E: DeserializeOwned> Any<B, E> {
    /// Parses one line, first as a basic message and then as an extended one.
    ///
    /// # Errors
    /// If both attempts fail, returns the error of the attempt to parse a basic message.
    pub fn parse(line: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(line)
            .map(Self::Basic)
            .or_else(|error| serde_json::from_slice(line).map(Self::Extended).map_err(|_| error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sets_share_one_connection() {
        let request = ExtendedReport::Request { outage: Outage::Sleep(Span::from_millis(3_000)) };
        for (report, line) in [
            (
                Any::Basic(Report::Collected { next: 3 }),
                r#"{"report":"collected","next":3}"#,
            ),
            (
                Any::Extended(request),
                r#"{"report":"request","outage":{"sleep":"3s"}}"#,
            ),
        ] {
            assert_eq!(serde_json::to_string(&report).unwrap(), line);
            assert_eq!(AnyReport::parse(line.as_bytes()).unwrap(), report);
        }

        assert_eq!(
            AnyOrder::parse(br#"{"order":"backlog"}"#).unwrap(),
            Any::Extended(ExtendedOrder::Backlog)
        );
        assert!(
            AnyOrder::parse(br#"{"order":"dance"}"#)
                .unwrap_err()
                .to_string()
                .contains("dance")
        );
    }
}
