//! Counts the deliveries of a run that were made in time, that is, within the plan's `limit` after the start of their
//! event.
//!
//! The log also has later deliveries, but only by luck: they are recorded only if more events or runs follow. The
//! report's first screen and the statistics over clusters therefore treat an event as unfinished if any node lacked it
//! at that deadline.

use crate::curves::Curve;
use crate::load::{Experiment, Run};

/// The deliveries of one run to nodes that were awake throughout, including the nodes that started the events.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TimelyDeliveries {
    /// One spread curve per event, with only the deliveries up to the event's deadline.
    pub curves: Vec<Curve>,
    /// Deliveries that were due.
    pub due: u64,
    /// The number of due deliveries that were made in time.
    pub in_time: u64,
    /// The number of due deliveries that were made after the deadline.
    pub late: u64,
}

impl TimelyDeliveries {
    /// Measures `run`.
    pub(crate) fn from_run(experiment: &Experiment, run: &Run) -> Self {
        let curves: Vec<Curve> = run
            .events
            .iter()
            .map(|event| Curve::until_deadline(experiment, run, event))
            .collect();
        // `reached_ms` has one time for each delivery. `Curve::of` builds a curve with the late deliveries too.
        let in_time = curves.iter().map(|curve| curve.reached_ms.len() as u64).sum();
        let delivered: u64 = run
            .events
            .iter()
            .map(|event| Curve::of(experiment, run, event).reached_ms.len() as u64)
            .sum();
        Self {
            due: curves.iter().map(|curve| curve.expected as u64).sum(),
            in_time,
            late: delivered - in_time,
            curves,
        }
    }

    /// Measures each run of `experiment`.
    pub(crate) fn of_all_runs(experiment: &Experiment) -> Vec<Self> {
        experiment
            .runs
            .iter()
            .map(|run| Self::from_run(experiment, run))
            .collect()
    }

    /// Returns each event's time until all nodes knew it, in milliseconds. The time is infinite for an unfinished
    /// event.
    pub(crate) fn all_know_ms(&self) -> Vec<f64> {
        self.curves.iter().map(|curve| curve.time_to(1.0)).collect()
    }
}
