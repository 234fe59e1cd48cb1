//! The spread of a run's last event.

use std::collections::{BTreeMap, BTreeSet};

use event_log::record::EventKey;
use serde::Serialize;

/// Most points of a curve in a view, beside the last.
const POINTS_MAX: usize = 256;

/// The receipts of the last event. The records of different nodes have no order, so receipts may precede their start.
#[derive(Debug, Default)]
pub(crate) struct Curves {
    last: Option<Started>,
    /// Events that started before the last one. Their receipts are not kept.
    earlier: BTreeSet<EventKey>,
    /// Time of the first receipt by event and node.
    receipts: BTreeMap<EventKey, BTreeMap<String, i64>>,
}

#[derive(Debug)]
struct Started {
    key: EventKey,
    index: u32,
    origin: String,
    at: i64,
    nodes: usize,
}

/// An event as the page shows it.
#[derive(Debug, Serialize)]
pub(crate) struct Curve {
    /// Index within its run, from 0.
    pub index: u32,
    /// The node that started it.
    pub origin: String,
    /// Number of nodes that ran at its start.
    pub nodes: usize,
    /// Milliseconds since the start, each with the number of informed nodes from then on.
    pub points: Vec<(f64, usize)>,
}

impl Curves {
    /// Notes that `origin` started an event among `nodes` nodes.
    pub(crate) fn started(&mut self, key: EventKey, index: u32, origin: &str, at: i64, nodes: usize) {
        self.received(key.clone(), origin, at);
        let started = Started { key, index, origin: origin.to_owned(), at, nodes };
        let is_older = self.last.as_ref().is_some_and(|last| last.at > at);
        if let Some(older) = if is_older { Some(started) } else { self.last.replace(started) } {
            self.receipts.remove(&older.key);
            self.earlier.insert(older.key);
        }
    }

    /// Notes that `node` received an event.
    pub(crate) fn received(&mut self, key: EventKey, node: &str, at: i64) {
        if !self.earlier.contains(&key) {
            self.receipts.entry(key).or_default().entry(node.to_owned()).or_insert(at);
        }
    }

    /// Returns the curve of the event that started last.
    pub(crate) fn last(&self) -> Option<Curve> {
        let Started { key, index, origin, at, nodes } = self.last.as_ref()?;
        let mut times: Vec<i64> =
            self.receipts.get(key)?.values().map(|time| time.saturating_sub(*at).max(0)).collect();
        times.sort_unstable();
        let counts = (1..times.len()).step_by(times.len().div_ceil(POINTS_MAX)).chain([times.len()]);
        let points = counts.map(|count| (times[count - 1] as f64 / 1e6, count)).collect();
        Some(Curve { index: *index, origin: origin.clone(), nodes: *nodes, points })
    }
}
