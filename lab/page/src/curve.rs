//! Thins out the curve of the latest event for the browser.

use analysis::curves::Curve;
use serde::Serialize;

/// The maximum number of points in a curve, not counting its final point.
const POINTS_MAX: usize = 256;

/// An event as the page shows it.
#[derive(Debug, Serialize)]
pub(crate) struct EventView {
    /// The index of the event within its run, from 0.
    pub index: u32,
    /// The node that started the event.
    pub origin: String,
    /// The number of nodes that count for the event, as in the report.
    pub nodes: usize,
    /// The points of the curve, as (milliseconds since the start, number of nodes that know the event from then on).
    pub points: Vec<(f64, usize)>,
}

impl EventView {
    pub(crate) fn new(origin: &str, curve: &Curve) -> Self {
        let times = &curve.reached_ms;
        let counts = (1..times.len())
            .step_by(times.len().div_ceil(POINTS_MAX))
            .chain([times.len()]);
        Self {
            index: curve.event,
            origin: origin.to_owned(),
            nodes: curve.expected,
            points: counts.map(|count| (times[count - 1].max(0.0), count)).collect(),
        }
    }
}
