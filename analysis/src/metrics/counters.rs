//! The named counters of the nodes and of the reflector, summed over one run.

use std::collections::BTreeMap;

use crate::load::{Experiment, Extras, Run};

/// Returns what the counter `name` of all nodes added in `run`, with the reflector's counts for them. `None` if no
/// record of the run has it. Counters are cumulative over a node's life, and a record may omit those that are 0.
pub(crate) fn sum(experiment: &Experiment, extras: &Extras, run: &Run, name: &str) -> Option<u64> {
    let added = |last: &BTreeMap<String, u64>, base: Option<&BTreeMap<String, u64>>| {
        Some(last.get(name)?.saturating_sub(base.and_then(|base| base.get(name)).copied().unwrap_or(0)))
    };
    let at_nodes = experiment.stays.iter().filter_map(|stay| {
        let last = stay.counters.iter().rfind(|snapshot| snapshot.run == run.index)?;
        let base = stay.counters.iter().rfind(|snapshot| snapshot.run < run.index && snapshot.life == last.life);
        added(&last.counts, base.map(|base| &base.counts))
    });
    let reflected = extras.reflected.get(&run.index).into_iter().flat_map(|reflected| reflected.nodes.values());
    at_nodes.chain(reflected.filter_map(|counts| added(counts, None))).reduce(u64::saturating_add)
}

/// What the queues of limited bandwidth did in one run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Queued {
    /// Datagrams that passed a queue.
    pub passed: u64,
    /// Datagrams that found it full.
    pub dropped: u64,
    /// Sum of the waits of those that passed, nanoseconds.
    pub wait_ns: u64,
}

impl Queued {
    /// Sums up the counters of `run`. `None` if no datagram met a queue.
    pub(crate) fn of(experiment: &Experiment, extras: &Extras, run: &Run) -> Option<Self> {
        let [passed, dropped, wait_ns] = ["bandwidth_passed", "bandwidth_dropped", "bandwidth_wait_ns"]
            .map(|name| sum(experiment, extras, run, name).unwrap_or(0));
        (passed > 0 || dropped > 0).then_some(Self { passed, dropped, wait_ns })
    }

    /// Returns the mean wait of the datagrams that passed, milliseconds.
    pub(crate) fn wait_ms(&self) -> Option<f64> {
        (self.passed > 0).then(|| self.wait_ns as f64 / 1e6 / self.passed as f64)
    }
}
