//! The identity of events and queries, and the options with which an application starts them.

use core::time::Duration;

/// Identifies an event or a query: its origin and a sequence number that the origin never reuses.
///
/// A restarted node must not reuse a number either: see [`Setup::life`](crate::Setup::life).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub struct EventId<A> {
    /// The node that started the event or query.
    pub origin: A,
    /// The sequence number among the events and queries of the origin.
    pub sequence: u64,
}

/// The priority of an event. In a datagram, events of a higher priority come first. When the event store is full,
/// events of a lower priority are forgotten first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub enum Priority {
    /// Below the usual priority.
    Low,
    /// The usual priority.
    #[default]
    Normal,
    /// Above the usual priority.
    High,
    /// Above all others.
    Urgent,
}

impl Priority {
    /// Number of priorities.
    pub(crate) const COUNT: usize = 4;

    /// All priorities in the order of their [`bits`](Self::bits).
    const BY_BITS: [Self; Self::COUNT] = [Self::Normal, Self::High, Self::Urgent, Self::Low];

    /// Returns the two bits that encode the priority on the wire. They are zero for `Normal`.
    pub(crate) const fn bits(self) -> u8 {
        match self {
            Self::Normal => 0,
            Self::High => 1,
            Self::Urgent => 2,
            Self::Low => 3,
        }
    }

    /// Returns the priority that the lowest two bits of `bits` encode.
    pub(crate) const fn from_bits(bits: u8) -> Self {
        Self::BY_BITS[(bits & 0b11) as usize]
    }
}

/// Options for starting an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub struct EventOptions {
    /// Priority of the event.
    pub priority: Priority,
    /// The time for which the event is kept and sent, counted from its start: 1 ms to
    /// [`event_lifetime`](crate::Config::event_lifetime), which is also the default. A shorter lifetime saves memory
    /// and traffic, but nodes that are away for longer miss the event. Setting it costs one to four bytes in each copy.
    pub lifetime: Option<Duration>,
}

/// Options for starting a query, in addition to its payload and its deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub struct QueryOptions {
    /// Priority of the query.
    pub priority: Priority,
    /// True if each member confirms the receipt of the query to the node that asked, whether its application answers or
    /// not. This costs two datagrams for each member.
    pub receipts: bool,
}

/// The kind of message in which an event reached a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Via {
    /// A gossip message from one of the sender's rounds, or from its immediate forwarding of the event.
    Push,
    /// The answer to a gossip message of this node.
    Pull,
    /// A failure detection message.
    Probe,
    /// An anti-entropy message, the member list that a joining node receives, or a retransmission by the event's
    /// origin.
    Sync,
    /// A message between applications, or an answer to a query.
    Message,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn priorities_are_read_from_their_bits_and_are_ordered() {
        use Priority::{High, Low, Normal, Urgent};
        for priority in [Low, Normal, High, Urgent] {
            assert_eq!(Priority::from_bits(0b1111_1100 | priority.bits()), priority);
        }

        assert!(Low < Normal && Normal < High && High < Urgent);
        assert_eq!(
            Priority::default().bits(),
            0,
            "an event without options has the shortest form"
        );
    }
}
