//! Names the kinds of faults that take nodes out of the cluster.

use std::fmt;

/// A kind of fault that takes nodes out of the cluster, for a while or for good.
///
/// The record `FaultOrdered` has no field for the kind of its fault, but its
/// text begins with the kind's name. So these names are a stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutageKind {
    /// Nodes neither send nor receive for a while.
    Sleep,
    /// Nodes are stopped for a while, and their datagrams queue.
    Pause,
    /// Nodes say goodbye and exit.
    Leave,
    /// The hosts of nodes fall silent.
    Crash,
    /// The processes of nodes are killed.
    Kill,
    /// Nodes join, leave and crash at random.
    Churn,
}

impl OutageKind {
    /// Returns the kind of the fault that `text` describes, or `None` for a fault of another kind.
    #[must_use]
    pub fn of_fault_text(text: &str) -> Option<Self> {
        [
            Self::Sleep,
            Self::Pause,
            Self::Leave,
            Self::Crash,
            Self::Kill,
            Self::Churn,
        ]
        .into_iter()
        .find(|kind| text.starts_with(kind.name()))
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Sleep => "sleep",
            Self::Pause => "pause",
            Self::Leave => "leave",
            Self::Crash => "crash",
            Self::Kill => "kill",
            Self::Churn => "churn",
        }
    }
}

impl fmt::Display for OutageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
