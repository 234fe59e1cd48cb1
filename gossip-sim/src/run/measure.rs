//! Runs a plan for its times and its traffic alone, without records.

use std::time::Duration;

use event_log::plan::{ExtendedPlan, Run};
use thiserror::Error;

use super::conductor::{Conductor, Prelude};
use super::recorder::Recorder;
use super::{Gauge, RunError, Show, pool};

/// The measurements of one cluster.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Measured {
    /// For each event, the sorted times in milliseconds after which its origin and the awake nodes knew it.
    /// The time of a node that did not know it within the plan's `limit` is infinite.
    pub events: Vec<Vec<f64>>,
    /// The traffic before the first event. `None` without idle time.
    pub idle: Option<Rates>,
    /// The traffic from the start of the run until its last event is complete.
    pub busy: Rates,
}

/// Traffic per second, without IP and UDP headers.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Rates {
    /// Datagrams that a node sends on average.
    pub datagrams: f64,
    /// Their bytes.
    pub bytes: f64,
    /// Datagrams that the busiest node sends and receives.
    pub busiest_datagrams: f64,
}

/// A run failed.
#[derive(Debug, Error)]
#[error("{run}: {error}")]
#[non_exhaustive]
pub struct MeasureError {
    /// Name of the run.
    pub run: String,
    /// The reason.
    pub error: RunError,
}

impl Measured {
    /// Returns the time until all know of each event.
    #[must_use]
    pub fn all_know_ms(&self) -> Vec<f64> {
        self.events.iter().filter_map(|times| times.last().copied()).collect()
    }
}

/// Runs all runs of a plan, and returns what `reduce` keeps of each, in the order of the plan.
///
/// # Errors
/// The first run that fails.
pub fn measure<R: Send>(
    plan: &ExtendedPlan,
    threads: usize,
    show: Show,
    reduce: impl Fn(Measured) -> R + Sync,
) -> Result<Vec<(Run, R)>, MeasureError> {
    let prelude = Prelude::Idle(plan.extensions.idle.get());
    let work = |run: &Run, gauge: &Gauge| {
        Conductor::new(plan, run, prelude, Recorder::measuring(), gauge)?.measure().map(&reduce)
    };
    let mut results = Vec::new();
    pool::conduct_all(&plan.runs(), threads, show, work, |run, outcome| {
        results.push((run.clone(), outcome.map_err(|error| MeasureError { run: pool::name(run), error })?));
        Ok(None)
    })?;
    results.sort_by_key(|(run, _)| run.index);
    Ok(results)
}

/// The cumulative traffic of every node at one time.
#[derive(Debug, Clone)]
pub(super) struct Reading {
    pub(super) at: Duration,
    pub(super) nodes: Vec<Wire>,
}

/// Traffic of one node, measured between its fault models and the network.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Wire {
    pub(super) datagrams_sent: u64,
    pub(super) bytes_sent: u64,
    pub(super) datagrams_received: u64,
    pub(super) bytes_received: u64,
    pub(super) overflows: u64,
}

impl Reading {
    /// Returns the rates since an earlier reading, per node that the cluster had then.
    pub(super) fn since(&self, earlier: &Self) -> Rates {
        let seconds = (self.at - earlier.at).as_secs_f64().max(f64::MIN_POSITIVE);
        let each = |count: fn(&Wire) -> u64| {
            let before = earlier.nodes.iter().map(count).chain(std::iter::repeat(0));
            // A run with records counts from zero after a restart. It makes no use of these rates.
            self.nodes.iter().map(count).zip(before).map(|(now, before)| now.saturating_sub(before))
        };
        let mean = |count| each(count).sum::<u64>() as f64 / earlier.nodes.len() as f64 / seconds;
        let busiest = each(|wire| wire.datagrams_sent + wire.datagrams_received).max().unwrap_or(0);
        Rates {
            datagrams: mean(|wire| wire.datagrams_sent),
            bytes: mean(|wire| wire.bytes_sent),
            busiest_datagrams: busiest as f64 / seconds,
        }
    }
}
