//! Statistics of chaos runs, which `gossip-sim seeds --report` prints. They show that the faults really happened.

use core::time::Duration;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;

use super::run::ChaosObserver;
use crate::{Cause, Cluster};

/// Counts of one run, or sums over many.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tally {
    /// Number of runs.
    pub runs: u64,
    /// The number of acts (faults and commands of applications), by the name of their kind.
    pub acts: BTreeMap<&'static str, u64>,
    /// The number of runs that had at least one such act, by the name of its kind.
    pub runs_with: BTreeMap<&'static str, u64>,
    /// The number of lost datagrams by cause. Refused and duplicated datagrams have an entry each as well.
    pub lost: BTreeMap<String, u64>,
    /// The sums of all nodes' counters, by name. The counts of a process that crashed and was restarted are lost.
    pub counted: BTreeMap<&'static str, u64>,
    /// Datagrams sent.
    pub datagrams: u64,
    /// The simulated time that has passed.
    pub virtual_time: Duration,
    /// Number of nodes.
    pub nodes: u64,
    /// The time from the end of the faults until all nodes agreed. For several runs, this is the maximum.
    pub settled_after: Duration,
    /// The time until all nodes agreed again after the crash that follows the fault phase. For several runs, this is
    /// the maximum.
    pub detected_after: Duration,
}

impl hearsay_seeds::RunStatistics for Tally {
    fn add(&mut self, other: &Self) {
        self.add(other);
    }

    fn runs(&self) -> u64 {
        self.runs
    }

    fn summary(&self) -> String {
        format!(
            "{} virtual seconds, {} datagrams",
            self.virtual_time.as_secs(),
            self.datagrams
        )
    }

    fn report(&self) -> String {
        self.report()
    }
}

impl Tally {
    /// Records the counts of the cluster at the end of a run.
    pub(super) fn record_cluster(&mut self, cluster: &Cluster<SocketAddr, ChaosObserver>) {
        let stats = cluster.stats();
        self.runs = 1;
        self.runs_with = self.acts.keys().map(|&name| (name, 1)).collect();
        self.datagrams = stats.datagrams;
        self.virtual_time = cluster.now();

        for cause in DROP_CAUSES {
            self.lost.insert(format!("{cause:?}"), stats.dropped_by(cause));
        }
        self.lost.insert("refused by the receiver".into(), stats.refused);
        self.lost.insert("duplicated".into(), stats.duplicated);

        for id in cluster.ids() {
            self.nodes += 1;
            for (name, count) in cluster.node(id).counters().iter() {
                *self.counted.entry(name).or_default() += count;
            }
        }
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        fn add_counts<K: Ord + Clone>(into: &mut BTreeMap<K, u64>, from: &BTreeMap<K, u64>) {
            for (key, count) in from {
                *into.entry(key.clone()).or_default() += count;
            }
        }

        add_counts(&mut self.acts, &other.acts);
        add_counts(&mut self.runs_with, &other.runs_with);
        add_counts(&mut self.lost, &other.lost);
        add_counts(&mut self.counted, &other.counted);

        self.runs += other.runs;
        self.datagrams += other.datagrams;
        self.virtual_time += other.virtual_time;
        self.nodes += other.nodes;

        self.settled_after = self.settled_after.max(other.settled_after);
        self.detected_after = self.detected_after.max(other.detected_after);
    }

    /// Formats the counts as a human-readable report.
    #[must_use]
    pub fn report(&self) -> String {
        let mut out = format!(
            "{} runs, {} nodes, {} datagrams, {} virtual seconds; agreement after {:.1} s at the latest, a crash detected \
             after {:.1} s\n",
            self.runs,
            self.nodes,
            self.datagrams,
            self.virtual_time.as_secs(),
            self.settled_after.as_secs_f64(),
            self.detected_after.as_secs_f64()
        );

        out.push_str("acts (number of runs with them):\n");
        for (name, count) in &self.acts {
            let _ = writeln!(
                out,
                "  {name:<32}{count:>10} ({})",
                self.runs_with.get(name).copied().unwrap_or(0)
            );
        }

        out.push_str("datagrams:\n");
        for (name, count) in self.lost.iter().filter(|(_, count)| **count > 0) {
            let _ = writeln!(out, "  {name:<32}{count:>10}");
        }

        out.push_str("counted by the nodes:\n");
        for (name, count) in self.counted.iter().filter(|(_, count)| **count > 0) {
            let _ = writeln!(out, "  {name:<32}{count:>10}");
        }

        out
    }
}

/// All causes for which the simulated network drops a datagram.
const DROP_CAUSES: [Cause; Cause::COUNT] = [
    Cause::Asleep,
    Cause::Partitioned,
    Cause::DropNext,
    Cause::Loss,
    Cause::Lost,
    Cause::Blocked,
    Cause::Disconnected,
    Cause::TooLong,
    Cause::Nobody,
    Cause::InboxFull,
];
