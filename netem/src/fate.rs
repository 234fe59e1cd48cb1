//! The result of judging a datagram, and the identity of its sender or receiver.

use core::time::Duration;

/// Index of a node in the fault models. The caller maps addresses to indices and keeps the mapping for the whole
/// run, because the random streams of a link are derived from the indices of its two ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint(pub u64);

/// The fate of a datagram. It is a value, and the caller carries it out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// The datagram is delivered after a delay.
    Deliver {
        /// Extra one-way delay; zero means at once.
        delay: Duration,
    },
    /// The datagram is dropped.
    Drop(Cause),
}

impl Fate {
    /// Delivery without a delay.
    pub const AT_ONCE: Self = Self::Deliver { delay: Duration::ZERO };
}

/// Reason why a datagram is dropped. If several faults would drop it, the first in this list is the reason. The
/// later models do not see the datagram, and it does not count for "drop the next".
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Cause {
    /// The node sleeps: [`crate::spec::Sleep`].
    Asleep,
    /// The peer is on the other side of a partition: [`crate::Impairment::Block`].
    Partitioned,
    /// [`crate::spec::DropNext`].
    DropNext,
    /// [`crate::spec::Loss`], or the full queue of a [`crate::Bandwidth`].
    Loss,
}
