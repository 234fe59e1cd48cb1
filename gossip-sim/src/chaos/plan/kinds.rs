//! Methods of `ActKind`. They name an act for reports, list the nodes that it concerns or disturbs, and remove or
//! renumber nodes when a failing plan is reduced.

use super::{ActKind, AfterCrash, Disturbed, OVERLOAD_EVENTS_MIN};
use crate::addresses::NodeId;

impl ActKind {
    /// Returns the name of the kind for reports.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Crash { back: AfterCrash::Never, .. } => "crash",
            Self::Crash { back: AfterCrash::Fresh, .. } => "crash, restart fresh",
            Self::Crash { back: AfterCrash::Alone, .. } => "crash, restart alone",
            Self::Crash { back: AfterCrash::Snapshot, .. } => "crash, restart from snapshot",
            Self::Crash { back: AfterCrash::OldSnapshot, .. } => "crash, restart from old snapshot",
            Self::Leave { back: false, .. } => "leave",
            Self::Leave { back: true, .. } => "leave and rejoin",
            Self::Arrive { .. } => "arrive",
            Self::Pause { .. } => "pause",
            Self::Suspend { .. } => "suspend",
            Self::Forge { .. } => "forge",
            Self::Starve { .. } => "starve",
            Self::Slow { .. } => "slow",
            Self::Block { one_way: false, .. } => "block",
            Self::Block { one_way: true, .. } => "block one way",
            Self::Partition { .. } => "partition",
            Self::Swizzle { .. } => "swizzle",
            Self::Loss { .. } => "loss",
            Self::Impair { .. } => "impair",
            Self::Delay { .. } => "delay",
            Self::Duplicate { .. } => "duplicate",
            Self::Reorder { .. } => "reorder",
            Self::Corrupt { .. } => "corrupt",
            Self::Truncate { .. } => "truncate",
            Self::Mtu { .. } => "mtu",
            Self::Reconfigure { .. } => "reconfigure",
            Self::Rotate { .. } => "rotate keys",
            Self::Twin { .. } => "twin",
            Self::Metadata { .. } => "metadata",
            Self::Events { count: OVERLOAD_EVENTS_MIN.., .. } => "overload",
            Self::Events { .. } => "events",
            Self::Query { .. } => "query",
            Self::Messages { .. } => "messages",
        }
    }

    /// Returns the nodes that the act concerns.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeId> {
        match self {
            Self::Crash { node, .. }
            | Self::Leave { node, .. }
            | Self::Arrive { node }
            | Self::Pause { node }
            | Self::Suspend { node }
            | Self::Forge { node, .. }
            | Self::Starve { node, .. }
            | Self::Slow { node, .. }
            | Self::Impair { node, .. }
            | Self::Twin { node }
            | Self::Metadata { node, .. }
            | Self::Events { node, .. }
            | Self::Query { node, .. } => vec![*node],
            Self::Messages { node, to, .. } => vec![*node, *to],
            Self::Block { from, to, .. } => from.iter().chain(to).copied().collect(),
            Self::Partition { side: nodes } | Self::Swizzle { nodes } | Self::Reconfigure { nodes, .. } => {
                nodes.clone()
            }
            Self::Loss { .. }
            | Self::Delay { .. }
            | Self::Duplicate { .. }
            | Self::Reorder { .. }
            | Self::Corrupt { .. }
            | Self::Truncate { .. }
            | Self::Mtu { .. }
            | Self::Rotate { .. } => Vec::new(),
        }
    }

    /// Returns the act without the node `gone`, or `None` if the act is pointless without that node.
    #[must_use]
    pub fn without(&self, gone: NodeId) -> Option<Self> {
        let remaining =
            |nodes: &[NodeId]| -> Vec<NodeId> { nodes.iter().copied().filter(|&node| node != gone).collect() };
        let reduced = match self {
            Self::Block { from, to, one_way } => Self::Block {
                from: remaining(from),
                to: remaining(to),
                one_way: *one_way,
            },
            Self::Partition { side } => Self::Partition { side: remaining(side) },
            Self::Swizzle { nodes } => Self::Swizzle { nodes: remaining(nodes) },
            Self::Reconfigure { nodes, protocol } => Self::Reconfigure {
                nodes: remaining(nodes),
                protocol: protocol.clone(),
            },
            other if other.nodes().contains(&gone) => return None,
            other => other.clone(),
        };

        let has_empty_group = match &reduced {
            Self::Block { from, to, .. } => from.is_empty() || to.is_empty(),
            Self::Partition { side: nodes } | Self::Swizzle { nodes } | Self::Reconfigure { nodes, .. } => {
                nodes.is_empty()
            }
            _ => false,
        };
        (!has_empty_group).then_some(reduced)
    }

    /// Returns the act with each node id mapped through `new_id`.
    #[must_use]
    pub(crate) fn renumbered(mut self, new_id: impl Fn(NodeId) -> NodeId) -> Self {
        match &mut self {
            Self::Crash { node, .. }
            | Self::Leave { node, .. }
            | Self::Arrive { node }
            | Self::Pause { node }
            | Self::Suspend { node }
            | Self::Forge { node, .. }
            | Self::Starve { node, .. }
            | Self::Slow { node, .. }
            | Self::Impair { node, .. }
            | Self::Twin { node }
            | Self::Metadata { node, .. }
            | Self::Events { node, .. }
            | Self::Query { node, .. } => *node = new_id(*node),
            Self::Messages { node, to, .. } => {
                *node = new_id(*node);
                *to = new_id(*to);
            }
            Self::Block { from, to, .. } => from.iter_mut().chain(to).for_each(|node| *node = new_id(*node)),
            Self::Partition { side: nodes } | Self::Swizzle { nodes } | Self::Reconfigure { nodes, .. } => {
                nodes.iter_mut().for_each(|node| *node = new_id(*node));
            }
            Self::Loss { .. }
            | Self::Delay { .. }
            | Self::Duplicate { .. }
            | Self::Reorder { .. }
            | Self::Corrupt { .. }
            | Self::Truncate { .. }
            | Self::Mtu { .. }
            | Self::Rotate { .. } => {}
        }
        self
    }

    /// Returns the nodes that the checkers do not count as healthy while the act lasts.
    #[must_use]
    pub(crate) fn disturbs(&self) -> Disturbed {
        match self {
            Self::Loss { .. }
            | Self::Delay { .. }
            | Self::Corrupt { .. }
            | Self::Truncate { .. }
            | Self::Mtu { .. } => Disturbed::All,
            // A partition disturbs both sides.
            Self::Partition { .. } | Self::Rotate { .. } => Disturbed::All,
            // Other nodes must notice arrivals and departures, so these disturb nobody else.
            Self::Duplicate { .. }
            | Self::Reorder { .. }
            | Self::Metadata { .. }
            | Self::Events { .. }
            | Self::Query { .. }
            | Self::Messages { .. }
            | Self::Forge { .. }
            | Self::Crash { .. }
            | Self::Leave { .. }
            | Self::Arrive { .. } => Disturbed::Nobody,
            Self::Pause { .. }
            | Self::Suspend { .. }
            | Self::Starve { .. }
            | Self::Slow { .. }
            | Self::Impair { .. }
            | Self::Block { .. }
            | Self::Swizzle { .. }
            | Self::Reconfigure { .. }
            | Self::Twin { .. } => Disturbed::Nodes(self.nodes()),
        }
    }
}
