//! Measures how many rounds one event needs to spread in a fresh simulated cluster, whose nodes run the real library
//! without anti-entropy. Steps 1 and 2 of `gossip-sim ladder` compare these rounds with mathematical models.

use std::time::Duration;

use anyhow::Context as _;
use gossip_core::raw::Command;
use gossip_core::{Config, Event, Fanout, Strategy};

use crate::commands::estimate::Estimate;
use crate::jobs::Batch;
use crate::{Cluster, Latency, Network, NodeId, Observer};

/// The gossip interval of the preset `lab`.
const ROUND_INTERVAL: Duration = Config::lab().gossip_interval;
/// One-way time of a datagram.
pub(super) const LATENCY: Duration = Duration::from_millis(1);
/// The latency per byte. It lets a pull request, which is short, arrive before an event that was sent at the same time.
/// As in the Markov chain, no node then responds with an event that it learnt in the current round.
const TIME_PER_BYTE: Duration = Duration::from_nanos(100);
/// Rounds after which an event counts as stuck.
const ROUNDS_MAX: u32 = 200;
/// The number of parallel jobs over which the clusters of a case are distributed.
const JOBS_PER_CASE: u32 = 50;

/// The parameters of a cluster, and how many such clusters to simulate.
#[derive(Debug, Clone, Copy)]
pub(super) struct Case {
    pub(super) strategy: Strategy,
    pub(super) fanout: Fanout,
    /// True if the gossip rounds of all nodes begin together.
    pub(super) synchronous: bool,
    pub(super) nodes: u32,
    pub(super) loss: f64,
    /// The number of nodes, including the origin, that must know the event.
    pub(super) informed: u32,
    pub(super) clusters: u32,
}

/// The times at which nodes received the event.
struct ReceiptTimes(Vec<Duration>);

impl Observer<u16> for ReceiptTimes {
    fn on_event(&mut self, now: Duration, _: NodeId, event: &Event<u16>) {
        if matches!(event, Event::UserEvent { .. }) {
            self.0.push(now);
        }
    }
}

impl Case {
    /// Simulates the cluster with the given `number`, and returns how many rounds the event takes. With synchronous
    /// rounds, the result is rounded up to whole rounds.
    fn simulate_rounds(&self, seed: u64, number: u32) -> anyhow::Result<f64> {
        let Self { strategy, fanout, synchronous, nodes, loss, .. } = *self;
        let seed = netem::seed::child(
            seed,
            &format!("ladder/{strategy:?}/{synchronous}/{nodes}/{loss}/{number}"),
        );
        let config = Config {
            strategy,
            fanout,
            synchronous_rounds: synchronous,
            sync_interval: Duration::ZERO,
            ..Config::lab()
        };

        let mut cluster = Cluster::with_members(seed, &config, nodes, ReceiptTimes(Vec::new()));
        cluster.set_network(Network {
            loss,
            ..Network::with_latency(Latency::Constant(LATENCY))
        });
        cluster.set_time_per_byte(TIME_PER_BYTE);

        // The event starts midway between two synchronous rounds.
        let start = ROUND_INTERVAL / 2;
        cluster.run_to(start);
        cluster.command(0, Command::raw_event(b"news"))?;

        let others = self.informed as usize - 1;
        let is_done = |cluster: &Cluster<u16, ReceiptTimes>| cluster.observer().0.len() >= others;
        cluster
            .run_until_every(ROUND_INTERVAL / 4, ROUND_INTERVAL * ROUNDS_MAX, is_done)
            .with_context(|| format!("{self:?}: the event is stuck after {ROUNDS_MAX} rounds in cluster {number}"))?;

        let last_receipt = cluster.observer().0[others - 1];
        let rounds = (last_receipt - start).div_duration_f64(ROUND_INTERVAL);
        Ok(if synchronous { rounds.ceil() } else { rounds })
    }
}

/// Returns the mean rounds of each case. Every cluster has one event and its own seed, so the samples are independent.
pub(super) fn mean_rounds(cases: &[Case], seed: u64, batch: Batch<'_>) -> anyhow::Result<Vec<Estimate>> {
    let jobs: Vec<(&Case, u32)> = (0..JOBS_PER_CASE)
        .flat_map(|job| cases.iter().map(move |case| (case, job)))
        .collect();
    let cost = |(case, _): &(&Case, u32)| f64::from(case.nodes) * f64::from(case.clusters);
    let samples: Vec<Vec<f64>> = batch.map(&jobs, cost, |&(case, job)| {
        (job..case.clusters)
            .step_by(JOBS_PER_CASE as usize)
            .map(|number| case.simulate_rounds(seed, number))
            .collect()
    })?;

    // The jobs cycle through the cases, so the samples of one case are `cases.len()` apart.
    let samples_of = |index: usize| {
        samples[index..]
            .iter()
            .step_by(cases.len())
            .flatten()
            .copied()
            .collect::<Vec<f64>>()
    };
    Ok((0..cases.len())
        .map(|index| Estimate::mean(&samples_of(index)))
        .collect())
}
