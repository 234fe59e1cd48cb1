//! The plan of a chaos test: its nodes, their configuration, and its acts with their times.
//!
//! A run depends only on its plan. The plan has a readable form in TOML, so that a failing plan can be stored, reduced
//! and edited.

mod kinds;

use core::time::Duration;
use std::collections::BTreeSet;

use anyhow::{anyhow, bail};
use gossip_core::protocol::Protocol;
use gossip_plan::retired;
use netem::spec::Span;
use serde::{Deserialize, Serialize};

use crate::addresses::NodeId;

/// An `Events` act with at least this many events is reported as an overload.
pub(super) const OVERLOAD_EVENTS_MIN: u32 = 200;

/// The complete description of one chaos run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// Seed for all randomness of the run.
    pub seed: u64,
    /// The length of the fault phase. At its end, all faults that can be undone are undone.
    pub span: Span,
    /// Number of nodes at the beginning.
    pub nodes: u32,
    /// Least and greatest one-way latency. Latencies are uniform between them.
    pub latency: [Span; 2],
    /// The packet loss that lasts for the whole run, per mille.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub loss_per_mille: u32,
    /// The number of the first encryption key, or 0 if the cluster does not encrypt.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub key: u32,
    /// The drift of each node's clock in parts per million, in the order of the nodes. The list repeats if there are
    /// more nodes than entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drift_ppm: Vec<i32>,
    /// The length of each node's initial metadata. The list repeats like `drift_ppm`. If `protocol` enables the index
    /// of names (`name_index`) and the length is not 0, the node's name is put in front of these bytes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub metadata: Vec<u8>,
    /// True if every node is told to join again after the faults. Otherwise the nodes have to find each other.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub rejoin: bool,
    /// True if the clocks of a restarted process show an arbitrary time, so that it misjudges the age of its snapshot.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub any_clock: bool,
    /// The configuration with which all nodes start.
    #[serde(default)]
    pub protocol: Protocol,
    /// Faults, and commands of applications, in any order.
    #[serde(default)]
    pub acts: Vec<Act>,
}

/// An act: a fault, or a command of an application.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Act {
    /// The start of the act, measured from the beginning of the run.
    pub at: Span,
    /// The duration of the act, or 0 if it has none. The act ends with the fault phase at the latest.
    #[serde(default, skip_serializing_if = "is_zero_span")]
    pub lasts: Span,
    /// The kind of the act, with its parameters.
    #[serde(flatten)]
    pub what: ActKind,
}

/// Kind of an act.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "kebab-case", deny_unknown_fields)]
pub enum ActKind {
    /// A process crashes, and may restart when the act ends.
    Crash {
        /// The node.
        node: NodeId,
        /// Whether and how the process restarts.
        back: AfterCrash,
    },
    /// A node leaves, and may join again when the act ends.
    Leave {
        /// The node.
        node: NodeId,
        /// True if it joins again.
        back: bool,
    },
    /// A new node starts and joins.
    Arrive {
        /// The id of the new node, which is higher than all other ids.
        node: NodeId,
    },
    /// A process is paused. Datagrams wait for it, and its timers are late.
    Pause {
        /// The node.
        node: NodeId,
    },
    /// A machine is suspended: it sends and receives nothing, and its clock stands still.
    Suspend {
        /// The node.
        node: NodeId,
    },
    /// A node receives forged datagrams. In them, non-members announce events and members that do not exist. One more
    /// datagram claims, in the name of a real member, that another member is dead.
    Forge {
        /// The node.
        node: NodeId,
        /// The number of datagrams from non-members.
        count: u16,
    },
    /// A process is starved of processor time: after each time it has run, it pauses for up to `most`.
    Starve {
        /// The node.
        node: NodeId,
        /// Longest pause.
        most: Span,
    },
    /// A process needs time for each datagram.
    Slow {
        /// The node.
        node: NodeId,
        /// The time it takes to process one datagram.
        service: Span,
        /// The number of datagrams that can be queued. Further datagrams are lost.
        waiting: u32,
    },
    /// Links between two groups are cut.
    Block {
        /// One group.
        from: Vec<NodeId>,
        /// The other group.
        to: Vec<NodeId>,
        /// True if only the direction from `from` to `to` is cut.
        one_way: bool,
    },
    /// A group is cut off from all other nodes.
    Partition {
        /// The group.
        side: Vec<NodeId>,
    },
    /// Nodes are cut off one after the other, and then reconnected one after the other.
    Swizzle {
        /// The nodes.
        nodes: Vec<NodeId>,
    },
    /// Datagrams are lost.
    Loss {
        /// Probability, per mille.
        per_mille: u32,
    },
    /// Datagrams of one node are lost and delayed by the fault models of a real agent.
    Impair {
        /// The node.
        node: NodeId,
        /// Probability of loss, per mille.
        per_mille: u32,
        /// Greatest delay.
        delay: Span,
    },
    /// Datagrams take longer.
    Delay {
        /// Greatest additional latency.
        most: Span,
    },
    /// Datagrams are duplicated.
    Duplicate {
        /// Probability, per mille.
        per_mille: u32,
    },
    /// Datagrams overtake each other.
    Reorder {
        /// Greatest additional latency of each datagram.
        by: Span,
    },
    /// Bits of datagrams are flipped.
    Corrupt {
        /// Probability, per mille.
        per_mille: u32,
    },
    /// Datagrams are truncated.
    Truncate {
        /// Probability, per mille.
        per_mille: u32,
    },
    /// Long datagrams are lost.
    Mtu {
        /// Greatest length in bytes.
        bytes: u32,
    },
    /// Running nodes are given another configuration. They keep it after the act ends.
    Reconfigure {
        /// The nodes.
        nodes: Vec<NodeId>,
        /// The whole configuration.
        protocol: Box<Protocol>,
    },
    /// All nodes replace their key in three steps: they add the new key, encrypt with it, and remove the old key.
    Rotate {
        /// Number of the new key.
        key: u32,
    },
    /// A second process, the twin, uses the address of a node.
    Twin {
        /// The node.
        node: NodeId,
    },
    /// A node changes its metadata.
    Metadata {
        /// The node.
        node: NodeId,
        /// Length in bytes.
        len: u8,
    },
    /// A node starts events at equal intervals.
    Events {
        /// The node.
        node: NodeId,
        /// Number of events.
        count: u32,
        /// Length of a payload in bytes.
        len: u32,
        /// Priority: 0 low, 1 normal, 2 high, 3 urgent.
        #[serde(default)]
        priority: u8,
        /// The lifetime of the events, or 0 for the configured `event_lifetime`.
        #[serde(default)]
        lifetime: Span,
    },
    /// A node starts a query. All applications answer at once.
    Query {
        /// The node.
        node: NodeId,
        /// The deadline.
        deadline: Span,
        /// True if the query asks members to confirm that they received it.
        receipts: bool,
    },
    /// A node sends messages to another one at equal intervals.
    Messages {
        /// The sender.
        node: NodeId,
        /// The receiver.
        to: NodeId,
        /// Number of messages.
        count: u32,
    },
}

/// Whether and how a process restarts after a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AfterCrash {
    /// The process does not restart.
    Never,
    /// A new process starts without a snapshot, and is told to join.
    Fresh,
    /// A new process starts without a snapshot, and is not told to join. The other nodes have to find it.
    Alone,
    /// The process is restored from a snapshot taken at the moment of the crash, and is not told to join.
    Snapshot,
    /// Like `Snapshot`, but the snapshot is old: it is taken when the act begins, and the process crashes in the middle
    /// of the act.
    OldSnapshot,
}

/// The nodes that an act disturbs. While the act lasts, the checks of the protocol's properties do not count these
/// nodes as healthy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Disturbed {
    /// No node is disturbed, so all properties must hold.
    Nobody,
    /// These nodes.
    Nodes(Vec<NodeId>),
    /// All nodes.
    All,
}

impl Plan {
    /// Parses a plan from TOML and checks it.
    ///
    /// # Errors
    /// Returns the first problem and where it is.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        if let Some((line, key)) = retired::find(text).first() {
            bail!("line {line}: {}", key.message());
        }

        let plan: Self = toml::from_str(text)?;
        plan.check()?;
        Ok(plan)
    }

    /// Returns the text that [`parse`](Self::parse) reads.
    ///
    /// # Panics
    /// Never panics, because every plan can be written as TOML.
    #[must_use]
    pub fn to_text(&self) -> String {
        toml::to_string(self).expect("every value has a form in TOML")
    }

    /// Checks whether the plan can be run.
    ///
    /// # Errors
    /// Returns a description of the first problem.
    pub fn check(&self) -> anyhow::Result<()> {
        let config = self.protocol.config().map_err(anyhow::Error::msg)?;
        let [latency_min, latency_max] = self.latency.map(Span::get);
        if !(1..=10_000).contains(&self.nodes) || latency_min > latency_max || self.loss_per_mille > 1000 {
            bail!("needs 1 to 10,000 nodes, a least latency below the greatest, and a loss of at most 1,000 per mille");
        }

        let hosts = self.hosts();
        for (index, act) in self.acts.iter().enumerate() {
            let refuse = |reason: &str| Err(anyhow!("act {index} ({}): {reason}", act.what.name()));
            if act.what.nodes().iter().any(|node| !hosts.contains(node)) {
                return refuse("this node does not exist");
            }
            if act.at > self.span {
                return refuse("it begins after the time of faults");
            }
            if let ActKind::Reconfigure { protocol, .. } = &act.what
                && protocol.config().map_err(anyhow::Error::msg)?.cluster != config.cluster
            {
                return refuse("another cluster");
            }
        }

        Ok(())
    }

    /// Returns all nodes that ever exist: the initial nodes, and those that arrive later.
    #[must_use]
    pub fn hosts(&self) -> BTreeSet<NodeId> {
        let arrivals = self.acts.iter().filter_map(|act| match act.what {
            ActKind::Arrive { node } => Some(node),
            _ => None,
        });
        (0..self.nodes).chain(arrivals).collect()
    }

    /// Returns the time at which an act ends, which is at the latest the end of the fault phase.
    #[must_use]
    pub(crate) fn end_of(&self, act: &Act) -> Duration {
        (act.at.get() + act.lasts.get()).min(self.span.get())
    }

    /// Returns the drift of a node's clock in parts per million.
    #[must_use]
    pub(crate) fn drift_of(&self, node: NodeId) -> i32 {
        repeating_entry(&self.drift_ppm, node).unwrap_or(0)
    }

    /// Returns the length of a node's initial metadata.
    #[must_use]
    pub(crate) fn metadata_of(&self, node: NodeId) -> usize {
        repeating_entry(&self.metadata, node).map_or(0, usize::from)
    }
}

/// Converts a duration to a `Span`. Rounds down to whole milliseconds, which keeps the text of a plan short.
#[must_use]
pub fn span(time: Duration) -> Span {
    Span::from_millis(u32::try_from(time.as_millis()).unwrap_or(u32::MAX))
}

/// Returns a node's entry in a list that repeats, or `None` if the list is empty.
fn repeating_entry<T: Copy>(list: &[T], node: NodeId) -> Option<T> {
    list.get((node as usize).checked_rem(list.len())?).copied()
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde asks so")]
fn is_zero(value: &u32) -> bool {
    *value == 0
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde asks so")]
fn is_zero_span(span: &Span) -> bool {
    span.get().is_zero()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn act(at: u32, what: ActKind) -> Act {
        Act {
            at: Span::from_millis(at),
            lasts: Span::from_millis(500),
            what,
        }
    }

    fn plan(acts: Vec<Act>) -> Plan {
        Plan {
            seed: 1,
            span: Span::from_millis(60_000),
            nodes: 4,
            latency: [Span::from_millis(1), Span::from_millis(5)],
            loss_per_mille: 0,
            key: 0,
            drift_ppm: vec![100, -100, 0],
            metadata: Vec::new(),
            rejoin: false,
            any_clock: false,
            protocol: Protocol::default(),
            acts,
        }
    }

    #[test]
    fn a_plan_survives_its_text() {
        let plan = plan(vec![
            act(1, ActKind::Crash { node: 1, back: AfterCrash::Snapshot }),
            act(2, ActKind::Block { from: vec![0], to: vec![1, 2], one_way: true }),
            act(3, ActKind::Loss { per_mille: 300 }),
            act(4, ActKind::Reconfigure { nodes: vec![3], protocol: Box::default() }),
        ]);

        let text = plan.to_text();
        assert_eq!(Plan::parse(&text).unwrap(), plan, "{text}");
        assert!(
            text.contains("what = \"crash\"\nnode = 1\nback = \"snapshot\""),
            "{text}"
        );
    }

    #[test]
    fn an_act_on_a_node_that_does_not_exist_is_refused() {
        let error = plan(vec![act(1, ActKind::Pause { node: 4 })]).check().unwrap_err();
        assert_eq!(format!("{error:#}"), "act 0 (pause): this node does not exist");
        plan(vec![
            act(1, ActKind::Pause { node: 4 }),
            act(0, ActKind::Arrive { node: 4 }),
        ])
        .check()
        .unwrap();
        assert!(plan(vec![act(60_001, ActKind::Loss { per_mille: 1 })]).check().is_err());
    }

    #[test]
    fn an_act_without_its_node_vanishes() {
        let block = ActKind::Block { from: vec![0, 1], to: vec![2], one_way: false };
        assert_eq!(
            block.without(0),
            Some(ActKind::Block { from: vec![1], to: vec![2], one_way: false })
        );
        assert_eq!(block.without(2), None);
        assert_eq!(ActKind::Pause { node: 1 }.without(1), None);
        assert_eq!(ActKind::Pause { node: 1 }.without(2), Some(ActKind::Pause { node: 1 }));
    }

    #[test]
    fn the_list_of_drifts_repeats() {
        let plan = plan(Vec::new());
        assert_eq!([0, 1, 2, 3].map(|node| plan.drift_of(node)), [100, -100, 0, 100]);
    }
}
