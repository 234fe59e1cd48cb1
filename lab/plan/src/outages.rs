//! Tracks the *outages* of the nodes that a plan names: the periods in which a sleep, a partition, a crash or a leave
//! makes a node unreachable. A node can have several outages, but they must not overlap.

use std::collections::BTreeMap;
use std::time::Duration;

/// The outages of each node, by node name. The inner map leads from the start of an outage to its end.
#[derive(Debug, Default)]
pub(super) struct Outages<'a>(BTreeMap<&'a str, BTreeMap<Duration, Duration>>);

impl<'a> Outages<'a> {
    /// Adds an outage of the node `name`. Returns false if it overlaps or touches another outage of that node.
    pub(super) fn add(&mut self, name: &'a str, at: Duration, length: Duration) -> bool {
        let periods = self.0.entry(name).or_default();
        let end = at.saturating_add(length);
        let is_free = periods.range(..=end).next_back().is_none_or(|(_, until)| *until < at);
        periods.insert(at, end);
        is_free
    }

    /// Returns the nodes that have an outage.
    pub(super) fn nodes(&self) -> impl ExactSizeIterator<Item = &'a str> {
        self.0.keys().copied()
    }
}
