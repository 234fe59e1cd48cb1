//! Builds the curve that `gossip-page` shows for the latest event of an experiment's run: the number of nodes that know
//! the event, against the time since its start.

use std::collections::{BTreeMap, BTreeSet};

use event_log::record::EventKey;
use serde::Serialize;

/// The maximum number of points in a curve, not counting its final point.
const POINTS_MAX: usize = 256;

/// Collects the receipts of the latest event. The log does not order the records of different nodes, so a receipt may
/// appear before the start of its event.
#[derive(Debug, Default)]
pub(crate) struct CurveTracker {
    latest: Option<EventStart>,
    /// The events that started before the latest one. Their receipts are not kept.
    earlier: BTreeSet<EventKey>,
    /// The time at which each node first received each event, by event and node name.
    receipts: BTreeMap<EventKey, BTreeMap<String, i64>>,
}

/// The start of an event.
#[derive(Debug)]
struct EventStart {
    key: EventKey,
    index: u32,
    origin: String,
    /// The time of the start, in nanoseconds.
    at: i64,
    /// The number of nodes that were running at the start.
    nodes: usize,
}

/// An event as the page shows it.
#[derive(Debug, Serialize)]
pub(crate) struct Curve {
    /// The index of the event within its run, from 0.
    pub index: u32,
    /// The node that started the event.
    pub origin: String,
    /// The number of nodes that were running when the event started.
    pub nodes: usize,
    /// The points of the curve, as (milliseconds since the start, number of nodes that know the event from then on).
    pub points: Vec<(f64, usize)>,
}

impl CurveTracker {
    /// Notes that `origin` started an event among `nodes` nodes.
    pub(crate) fn on_started(&mut self, key: EventKey, index: u32, origin: &str, at: i64, nodes: usize) {
        self.on_received(key.clone(), origin, at);

        let started = EventStart { key, index, origin: origin.to_owned(), at, nodes };
        // Starts may appear out of order too. Only the later event is kept.
        let is_older = self.latest.as_ref().is_some_and(|last| last.at > at);
        let older = if is_older {
            Some(started)
        } else {
            self.latest.replace(started)
        };
        if let Some(older) = older {
            self.receipts.remove(&older.key);
            self.earlier.insert(older.key);
        }
    }

    /// Notes that `node` received an event.
    pub(crate) fn on_received(&mut self, key: EventKey, node: &str, at: i64) {
        if !self.earlier.contains(&key) {
            self.receipts
                .entry(key)
                .or_default()
                .entry(node.to_owned())
                .or_insert(at);
        }
    }

    /// Returns the curve of the event that started last.
    pub(crate) fn latest_curve(&self) -> Option<Curve> {
        let EventStart { key, index, origin, at, nodes } = self.latest.as_ref()?;
        let mut times: Vec<i64> = self
            .receipts
            .get(key)?
            .values()
            .map(|time| time.saturating_sub(*at).max(0))
            .collect();
        times.sort_unstable();

        // The numbers of informed nodes are thinned out to `POINTS_MAX` points, and the total is always included.
        let counts = (1..times.len())
            .step_by(times.len().div_ceil(POINTS_MAX))
            .chain([times.len()]);
        let points = counts.map(|count| (times[count - 1] as f64 / 1e6, count)).collect();
        Some(Curve {
            index: *index,
            origin: origin.clone(),
            nodes: *nodes,
            points,
        })
    }
}
