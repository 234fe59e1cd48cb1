//! Deliveries in time: those that were made within the plan's `limit` after their own event's start.
//!
//! The log also has later deliveries, but only by luck: they are seen if more events or runs follow. So the headline
//! and the statistics over clusters take an event as unfinished if a node lacked it at that deadline.

use crate::curves::Curve;
use crate::load::{Experiment, Run};

/// The deliveries of one run to nodes that were awake throughout, including the origins.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Timely {
    /// One curve per event, up to its deadline.
    pub curves: Vec<Curve>,
    /// Deliveries that were due.
    pub due: u64,
    /// Number of these that were made in time.
    pub in_time: u64,
    /// Number of these that were made later.
    pub late: u64,
}

impl Timely {
    /// Measures `run`.
    pub(crate) fn of(experiment: &Experiment, run: &Run) -> Self {
        let curves: Vec<Curve> = run.events.iter().map(|event| Curve::in_time(experiment, run, event)).collect();
        let in_time = curves.iter().map(|curve| curve.reached_ms.len() as u64).sum();
        let made: u64 = run.events.iter().map(|event| Curve::of(experiment, run, event).reached_ms.len() as u64).sum();
        Self { due: curves.iter().map(|curve| curve.expected as u64).sum(), in_time, late: made - in_time, curves }
    }

    /// Returns each event's time until all knew, milliseconds. It is infinite for an unfinished event.
    pub(crate) fn all_know_ms(&self) -> Vec<f64> {
        self.curves.iter().map(|curve| curve.time_to(1.0)).collect()
    }
}
