//! A timeline's view of the cluster of its run.

use std::time::Duration;

use gossip_plan::schedule::Strike;

use crate::record::EventKey;

/// The index of a node, from which [`gossip_plan::node_name`] gives its name.
pub type NodeIndex = u32;

/// The way in which a node went away for good.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DepartureKind {
    /// It was ordered to leave.
    Leave,
    /// It was killed, and will not restart.
    Crash,
}

/// A node that went away for good.
#[derive(Debug, Clone, Copy)]
pub struct Departure {
    /// The node.
    pub node: NodeIndex,
    /// Nodes that were started later than this may never have known the node, and need not hear of its departure.
    pub since: Duration,
}

/// The driver's knowledge of the nodes. For real nodes it is as recent as the last collection of records.
pub trait ClusterView {
    /// Returns the name of a node.
    fn name(&self, node: NodeIndex) -> &str;

    /// Returns true unless the node has left or crashed.
    fn is_living(&self, node: NodeIndex) -> bool;

    /// Returns the living nodes that have joined, except those that were started after `time`, in ascending order.
    fn members_since(&self, time: Duration) -> Vec<NodeIndex>;

    /// Returns the members that can start an event now.
    fn awake(&self) -> Vec<NodeIndex>;

    /// Returns the restarted nodes whose join the run awaits.
    fn rejoining(&self) -> Vec<NodeIndex>;

    /// Returns the identity of the event with this index, once its origin has reported it.
    fn event_key(&self, event: u32) -> Option<&EventKey>;

    /// Removes the nodes that have an event from `nodes`.
    fn retain_uninformed(&self, event: u32, nodes: &mut Vec<NodeIndex>);

    /// Returns the departures of this kind so far.
    fn departures(&self, kind: DepartureKind) -> Vec<Departure>;

    /// Removes the nodes that know of a departure from `observers`.
    fn retain_unaware(&self, departed: NodeIndex, kind: DepartureKind, observers: &mut Vec<NodeIndex>);

    /// Returns all faults of the run, past and future.
    fn strikes(&self) -> &[Strike];

    /// Returns a time until which faults still begin or end, or `None` if all of that is over.
    fn faults_pending_until(&self) -> Option<Duration>;
}
