//! Measures the runs of a log. Each file answers one question.

pub(crate) mod cost;
pub(crate) mod counters;
pub mod delivery;
pub(crate) mod departures;
pub mod detection;
pub(crate) mod exposure;
pub mod faults;
pub(crate) mod overload;
pub mod paths;
pub(crate) mod timely;
pub mod times;
pub mod traffic;

use crate::curves::Curve;
use crate::load::{Experiment, Extras, Run};

/// All metrics of one run.
#[derive(Debug, Clone)]
pub struct RunMetrics {
    /// One curve per event, in the order of the events.
    pub curves: Vec<Curve>,
    /// Which nodes the events reached, and how often.
    pub delivery: delivery::Delivery,
    /// Times to inform shares of the nodes.
    pub times: times::Times,
    /// Datagrams, bytes, processor time, memory.
    pub traffic: Option<traffic::TrafficSummary>,
    /// Crashes, goodbyes, suspicions, false alarms.
    pub detection: detection::Detection,
    /// Ordered faults, and what the fault shim did.
    pub faults: faults::FaultEvidence,
    /// Paths of the events.
    pub paths: paths::Paths,
}

impl RunMetrics {
    /// Measures `run`. The log's seed and the run's index seed the bootstrap.
    #[must_use]
    pub fn of(experiment: &Experiment, run: &Run) -> Self {
        Self::with(experiment, &Extras::plain(&experiment.manifest), run)
    }

    /// Same as [`of`](Self::of), with the rest of the log.
    pub(crate) fn with(experiment: &Experiment, extras: &Extras, run: &Run) -> Self {
        let curves: Vec<Curve> = run.events.iter().map(|event| Curve::of(experiment, run, event)).collect();
        Self {
            delivery: delivery::Delivery::of(experiment, run),
            times: times::Times::of(&curves, experiment.manifest.seed, run.index),
            traffic: traffic::TrafficSummary::of(experiment, run),
            detection: detection::Detection::of(experiment, run),
            faults: faults::FaultEvidence::with(experiment, extras, run),
            paths: paths::Paths::of(experiment, run),
            curves,
        }
    }
}
