//! Defines the faults of a plan: what happens, to which nodes, and when.
//!
//! The description of a fault goes into the records of a run, so its wording is a stored format.

use std::fmt;
use std::time::Duration;

use netem::spec::{Delay, Direction, DropNext, Loss, Sleep, Span};
use netem::{Bandwidth, Burst};
use serde::{Deserialize, Serialize};

use super::{OutageKind, SessionTrace, Sessions, round_for_display};

/// One fault with its nodes and its time.
#[derive(Debug, Clone, PartialEq)]
pub struct Fault {
    /// The effect of the fault.
    pub action: Action,
    /// The nodes that suffer the fault.
    pub nodes: Nodes,
    /// If set, the fault affects only the links between its nodes and these peers.
    pub peers: Option<Nodes>,
    /// The start of the fault, measured from the start of the run's first event.
    pub at: Span,
    /// The time after which a loss, a delay or a bandwidth limit ends. Without it, they last until the end of the run.
    pub duration: Option<Span>,
    /// The repetitions of the fault.
    pub repeat: Option<Repeat>,
    /// The place of the fault. `None` means [`Plan::place`](super::Plan::place).
    pub place: Option<Place>,
    /// The sessions of an [`Action::Sessions`] that does not draw them.
    pub trace: Option<SessionTrace>,
}

/// The effect of a fault.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Action {
    /// Datagrams are lost: in bursts if their mean length is given, and otherwise independently.
    Loss(Loss, Option<Burst>),
    /// Datagrams are delayed.
    Delay(Delay),
    /// Datagrams in this direction are delayed by an exponentially distributed time with this mean.
    ExponentialDelay(Span, Direction),
    /// The rate of the node's link is limited.
    Bandwidth(Bandwidth),
    /// The next datagrams are dropped.
    DropNext(DropNext),
    /// The node sends and receives nothing for a while.
    Sleep(Sleep),
    /// The node is stopped for a while, and its datagrams queue.
    Pause(Sleep),
    /// The chosen nodes and all others cannot reach each other for a while.
    Partition(Partition),
    /// A partition with [`Fault::peers`]. It cuts only the links to these peers, and so makes no node unreachable.
    CutLinks(Partition),
    /// The node leaves gracefully and exits.
    Leave,
    /// The node ends without a goodbye: its host falls silent, or its process is killed.
    Crash(Crash),
    /// Nodes join, leave and crash at random.
    Churn(Churn),
    /// Nodes crash at the end of each session, and return without state. No [`Strike`](super::schedule::Strike) has
    /// this action, because each end of a session is a strike with [`Action::Crash`].
    Sessions(Sessions),
}

/// A choice of nodes.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Nodes {
    /// All nodes.
    #[default]
    All,
    /// This many nodes, drawn from the seed. For an outage, the draw excludes the `origin` and the nodes of other
    /// outages.
    Random(u32),
    /// The nodes with these names, such as `["n001", "n007"]`. They must exist at every size.
    Named(Vec<String>),
    /// This share of each cluster, above 0 and at most 1. It is rounded, but is at least one node. The nodes are drawn
    /// as for `random`.
    Share(f64),
}

/// A partition of the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Partition {
    /// The time after which the partition ends. It must be above 0.
    pub duration: Span,
    /// The only direction that is cut: `"out"` keeps the nodes from sending, and `"in"` from receiving. By default both
    /// are cut.
    pub direction: Option<Direction>,
}

/// A crash or a kill, with or without a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Crash {
    /// The time after which the node starts again at its old address, and joins. Its other faults continue. A real node
    /// is late by the time that its start takes. By default it does not restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart: Option<Span>,
    /// If true, the node restarts with the state that it had at the crash. This needs `restart`, Hearsay's nodes and
    /// the simulator. The default is false.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub snapshot: bool,
    /// A plan states the kind by the key of the fault.
    #[serde(skip)]
    pub kind: CrashKind,
}

/// What ends in a [`Crash`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CrashKind {
    /// The fault `crash`: nothing comes from the node's host any more.
    #[default]
    SilentHost,
    /// The fault `kill`: the node's host stays up, and closes the connections of the process.
    KilledProcess,
}

impl Crash {
    /// Returns the kind of outage, whose name is also the fault's key in a plan.
    #[must_use]
    pub const fn outage_kind(self) -> OutageKind {
        match self.kind {
            CrashKind::SilentHost => OutageKind::Crash,
            CrashKind::KilledProcess => OutageKind::Kill,
        }
    }
}

/// Nodes join, leave and crash, each as an independent Poisson process. The nodes are drawn from those without another
/// fault.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Churn {
    /// The mean number of new nodes per second.
    #[serde(default)]
    pub joins: f64,
    /// The mean number of graceful leaves per second.
    #[serde(default)]
    pub leaves: f64,
    /// The mean number of crashes per second.
    #[serde(default)]
    pub crashes: f64,
    /// The time after which the churn ends.
    pub duration: Span,
}

/// The repetitions of a fault, which all affect the same nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, expecting = "{ every = \"10s\", count = 3 }")]
pub struct Repeat {
    /// The time from the start of one occurrence to the start of the next. It must be longer than the fault lasts.
    pub every: Span,
    /// The number of occurrences, including the first, from 1 to 1,000.
    #[cfg_attr(test, schemars(range(min = 1, max = 1_000)))]
    pub count: u32,
}

/// The part of the system that carries out a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Place {
    /// The node itself carries it out. This works on every backend, and without root.
    #[default]
    Node,
    /// The reflector carries it out, a component outside the nodes. The packets of all settings then pass through it.
    /// It needs root and one machine, and the backend `local` does not have it. The simulator applies the same models
    /// itself.
    Network,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Node => "node",
            Self::Network => "network",
        })
    }
}

impl std::str::FromStr for Place {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = [Self::Node, Self::Network]
            .into_iter()
            .find(|place| place.to_string().eq_ignore_ascii_case(text));
        found.ok_or_else(|| format!("{text:?} is not a place of faults: expected node or network"))
    }
}

/// The kind of packets between nodes to which the reflector applies faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Judge {
    /// Only UDP datagrams. Other packets pass unchanged, and are counted.
    Udp,
    /// All IP packets, such as those of TCP.
    #[default]
    Ip,
}

impl Fault {
    /// Creates a fault that affects all nodes from the first event on.
    #[must_use]
    pub fn new(action: Action) -> Self {
        Self {
            action,
            nodes: Nodes::All,
            peers: None,
            at: Span::default(),
            duration: None,
            repeat: None,
            place: None,
            trace: None,
        }
    }

    /// Returns the start times of all occurrences of the fault.
    pub fn beginnings(&self) -> impl DoubleEndedIterator<Item = Duration> + use<> {
        let first = self.at.get();
        let (every, count) = self
            .repeat
            .map_or((Duration::ZERO, 1), |repeat| (repeat.every.get(), repeat.count));
        (0..count).map(move |number| first + every * number)
    }

    /// Returns true if the fault happens once, to all links of a fixed number of nodes, and has neither an optional end
    /// nor an action with a queue, a single direction of a partition, or exponential times.
    #[must_use]
    pub fn is_simple(&self) -> bool {
        let has_simple_action = match self.action {
            Action::ExponentialDelay(..)
            | Action::Bandwidth(_)
            | Action::Pause(_)
            | Action::CutLinks(_)
            | Action::Sessions(_) => false,
            Action::Partition(partition) => partition.direction.is_none(),
            Action::Loss(..)
            | Action::Delay(_)
            | Action::DropNext(_)
            | Action::Sleep(_)
            | Action::Leave
            | Action::Crash(_)
            | Action::Churn(_) => true,
        };
        let has_share = matches!(self.nodes, Nodes::Share(_));

        has_simple_action && !has_share && self.peers.is_none() && self.duration.is_none() && self.repeat.is_none()
    }

    /// Describes the links that the fault affects, as in ` from n002`. The text is empty for the default.
    fn describe_links(&self) -> String {
        let is_partition = matches!(self.action, Action::Partition(_));
        match (self.action.direction(), &self.peers) {
            (Some(Direction::Out), Some(peers)) => format!(" to {peers}"),
            (Some(Direction::In), Some(peers)) => format!(" from {peers}"),
            (None, Some(peers)) => format!(" to and from {peers}"),
            (Some(Direction::In), None) => ", incoming".to_owned(),
            (Some(Direction::Out), None) if is_partition => ", outgoing".to_owned(),
            (Some(Direction::Out) | None, None) => String::new(),
        }
    }
}

impl fmt::Display for Fault {
    /// Formats the fault as in reports: `loss 10 % for 3s at 25 % of the nodes after 1s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.action)?;
        if let Some(trace) = &self.trace {
            write!(f, " with the sessions of {}", trace.file)?;
        }
        if let Some(duration) = self.duration {
            write!(f, " for {duration}")?;
        }

        match (self.action, &self.nodes) {
            (_, nodes) if !self.is_simple() => write!(f, " at {nodes}{}", self.describe_links())?,
            // A churn has no fixed nodes.
            (Action::Churn(_), _) => {}
            (_, Nodes::All) => f.write_str(" at all nodes")?,
            (_, nodes) => write!(f, " of {nodes}")?,
        }

        if !self.at.get().is_zero() {
            write!(f, " after {}", self.at)?;
        }
        if let Some(Repeat { every, count }) = self.repeat {
            write!(f, ", {count} times, every {every}")?;
        }
        Ok(())
    }
}

impl Action {
    /// Returns true if the fault acts on a node's links, and not on the node itself.
    #[must_use]
    pub fn affects_links(&self) -> bool {
        match self {
            Self::Loss(..)
            | Self::Delay(_)
            | Self::ExponentialDelay(..)
            | Self::Bandwidth(_)
            | Self::DropNext(_)
            | Self::Partition(_)
            | Self::CutLinks(_) => true,
            Self::Sleep(_) | Self::Pause(_) | Self::Leave | Self::Crash(_) | Self::Churn(_) | Self::Sessions(_) => {
                false
            }
        }
    }

    /// Returns how long the action makes its nodes unreachable, which is `Duration::MAX` if they never return. Returns
    /// `None` for an action that causes no such *outage*. A node suffers at most one outage at a time.
    #[must_use]
    pub fn outage(&self) -> Option<Duration> {
        match self {
            Self::Sleep(sleep) | Self::Pause(sleep) => Some(sleep.duration.get()),
            Self::Partition(partition) => Some(partition.duration.get()),
            Self::Crash(crash) => Some(crash.restart.map_or(Duration::MAX, Span::get)),
            Self::Leave => Some(Duration::MAX),
            Self::Loss(..)
            | Self::Delay(_)
            | Self::ExponentialDelay(..)
            | Self::Bandwidth(_)
            | Self::DropNext(_)
            | Self::CutLinks(_)
            | Self::Churn(_)
            | Self::Sessions(_) => None,
        }
    }

    /// Returns the direction of the affected datagrams, or `None` if the action affects both.
    fn direction(&self) -> Option<Direction> {
        match *self {
            Self::Loss(Loss { direction, .. }, _)
            | Self::Delay(Delay { direction, .. })
            | Self::ExponentialDelay(_, direction)
            | Self::Bandwidth(Bandwidth { direction, .. })
            | Self::DropNext(DropNext { direction, .. }) => Some(direction),
            Self::Partition(partition) | Self::CutLinks(partition) => partition.direction,
            Self::Sleep(_) | Self::Pause(_) | Self::Leave | Self::Crash(_) | Self::Churn(_) | Self::Sessions(_) => None,
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Loss(loss, _) => write!(f, "loss {} %", round_for_display(loss.probability.value() * 100.0)),
            Self::Delay(delay) if delay.jitter.get().is_zero() => write!(f, "delay {}", delay.mean),
            Self::Delay(delay) => write!(f, "delay {} ± {}", delay.mean, delay.jitter),
            Self::ExponentialDelay(mean, _) => write!(f, "exponential delay {mean}"),
            Self::Bandwidth(Bandwidth { rate, queue, .. }) => write!(f, "bandwidth {rate} with a queue of {queue}"),
            Self::DropNext(next) => write!(f, "drop the next {} datagrams", next.count),
            Self::Sleep(sleep) => write!(f, "{} {}", OutageKind::Sleep, sleep.duration),
            Self::Pause(pause) => write!(f, "{} {}", OutageKind::Pause, pause.duration),
            Self::Partition(partition) | Self::CutLinks(partition) => write!(f, "partition for {}", partition.duration),
            Self::Leave => write!(f, "{}", OutageKind::Leave),
            Self::Crash(crash) => crash.fmt(f),
            Self::Churn(churn) => churn.fmt(f),
            Self::Sessions(sessions) => sessions.fmt(f),
        }
    }
}

impl fmt::Display for Crash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.outage_kind())?;
        match self.restart {
            None => Ok(()),
            Some(after) if self.snapshot => write!(f, " and restart from a snapshot {after} later"),
            Some(after) => write!(f, " and restart {after} later"),
        }
    }
}

impl fmt::Display for Churn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} for {}", OutageKind::Churn, self.duration)?;

        let kinds = [
            (self.joins, "joins"),
            (self.leaves, "leaves"),
            (self.crashes, "crashes"),
        ];
        let rates: Vec<String> = kinds
            .iter()
            .filter(|(rate, _)| *rate > 0.0)
            .map(|(rate, kind)| format!("{rate} {kind}/s"))
            .collect();
        if !rates.is_empty() {
            write!(f, ": {}", rates.join(", "))?;
        }
        Ok(())
    }
}

impl Nodes {
    /// Returns the number of nodes to draw in a cluster of `size`, or `None` if the nodes are not drawn. A share is
    /// rounded to the nearest number, but is at least one node.
    pub(super) fn drawn_count(&self, size: u32) -> Option<u32> {
        match *self {
            Self::Random(count) => Some(count),
            Self::Share(share) => Some(((share * f64::from(size)).round() as u32).max(1)),
            Self::All | Self::Named(_) => None,
        }
    }
}

impl fmt::Display for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("all nodes"),
            Self::Random(1) => f.write_str("1 node"),
            Self::Random(count) => write!(f, "{count} nodes"),
            Self::Named(names) => f.write_str(&names.join(", ")),
            Self::Share(share) => write!(f, "{} % of the nodes", round_for_display(share * 100.0)),
        }
    }
}
