//! The time that the machine added to the events of a real run.
//!
//! A busy machine delays each hop twice: the timer of a delay fires late, and a program waits for a processor before
//! it handles the message. The first is recorded directly. The second shows in the time that the adapter's reads take.

use std::collections::BTreeSet;

use event_log::plan::Topology;

use crate::load::{Experiment, Extras, Run};
use crate::metrics::RunMetrics;
use crate::metrics::counters::Messages;
use crate::stats::median;

/// Time per hop below which a machine counts as quiet, milliseconds.
const QUIET_HOP_MS: f64 = 3.0;

/// Share of the result from which on the machine's part distorts it. The estimate of that part is on the low side,
/// since nothing records how long a datagram waits for its adapter.
const DISTORTING_SHARE: f64 = 0.1;

/// Evidence that the machine, and not the protocol or the faults, caused much of a run's times.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Overload {
    /// Mean time until a program responded to a read, milliseconds. `None` for Hearsay's nodes.
    pub read_ms: Option<f64>,
    /// Mean lateness of the timers of delays, milliseconds. `None` without a delay.
    pub timer_late_ms: Option<f64>,
    /// Typical number of hops to the last node.
    pub hops: u32,
    /// Median time until all knew, milliseconds. It is the plan's limit if the median event never finished.
    pub all_know_ms: f64,
}

impl Overload {
    /// Returns the evidence if the machine's part of the median event is large.
    pub(crate) fn of(experiment: &Experiment, extras: &Extras, run: &Run, metrics: &RunMetrics) -> Option<Self> {
        let read_ms = Messages::of(experiment, extras, run).and_then(|messages| messages.read_ms);
        let timer_late_ms = metrics.faults.delay.map(|delay| delay.late_ms);
        let per_hop_ms = read_ms.unwrap_or(0.0) + timer_late_ms.unwrap_or(0.0);
        if per_hop_ms < QUIET_HOP_MS {
            return None;
        }

        let measured_ms = metrics.times.summary.last()?.median;
        let limit_ms = experiment.manifest.plan.events.limit.get().as_secs_f64() * 1e3;
        let all_know_ms = if measured_ms.is_finite() { measured_ms } else { limit_ms };

        let hops = match extras.plan.program(&run.key.setting) {
            Some(_) => depth(extras.plan.topology(&run.key.setting), run.key.size),
            None => recorded_hops(run),
        };
        let hops = hops.max(1);

        let is_distorted = per_hop_ms * f64::from(hops) >= DISTORTING_SHARE * all_know_ms;
        is_distorted.then_some(Self { read_ms, timer_late_ms, hops, all_know_ms })
    }
}

/// Returns the median, over the events, of the most hops that a receipt took.
fn recorded_hops(run: &Run) -> u32 {
    let longest = run.events.iter().filter_map(|event| event.learnt.values().map(|receipt| receipt.hops).max());
    let longest: Vec<f64> = longest.map(f64::from).collect();
    median(&longest).map_or(0, |hops| hops as u32)
}

/// Returns the number of edges from the first node to the farthest. Programs do not record their hops.
fn depth(topology: &Topology, size: u32) -> u32 {
    let neighbours = topology.neighbours(size);
    let mut reached = BTreeSet::from([0]);
    let mut frontier = vec![0];
    let mut depth = 0;

    loop {
        let adjacent = frontier.iter().filter_map(|node| neighbours.get(*node as usize)).flatten();
        frontier = adjacent.copied().filter(|node| reached.insert(*node)).collect();
        if frontier.is_empty() {
            return depth;
        }
        depth += 1;
    }
}
