//! The state that all parts of a control plane simulation share: the clock, the random numbers, the checkers and the
//! statistics.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::time::Duration;

use hearsay_control::model::time::{Now, Time};
use hearsay_seeds::RandomStream;

use super::checkers::Checkers;

/// A callback that receives one line of text for each event of a run.
pub type Trace = Box<dyn FnMut(&str)>;

/// The clock, random numbers, checkers and statistics of one run.
pub(super) struct SimContext {
    /// The current virtual time. Its wall clock is the server's wall clock.
    pub(super) now: Now,
    /// The stream of random numbers, derived from the run's seed.
    pub(super) draw: RandomStream,
    /// The checks that watch the run for violations, and the first violation that they have found.
    pub(super) checkers: Checkers,
    pub(super) tally: Tally,
    /// True while faults are injected. It is false in the last phase of a run, in which the system recovers.
    pub(super) has_faults: bool,
    trace: Option<Trace>,
}

impl SimContext {
    pub(super) fn new(seed: u64, trace: Option<Trace>) -> Self {
        Self {
            now: Now {
                wall: Time(1_797_590_527_000),
                steady: Duration::from_secs(5),
            },
            draw: RandomStream::new(seed, "control"),
            checkers: Checkers::default(),
            tally: Tally { runs: 1, ..Tally::default() },
            has_faults: true,
            trace,
        }
    }

    /// Decides whether a fault happens. Returns true with a probability of `per_mille` in 1000, and never once the
    /// faults have ended.
    pub(super) fn fault_per_mille(&mut self, per_mille: u64) -> bool {
        self.has_faults && self.draw.below(1000) < per_mille
    }

    /// Writes a line to the trace. Without a trace, `message` is not called.
    pub(super) fn log(&mut self, message: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace(&format!("{:>9.2}  {}", self.now.steady.as_secs_f64(), message()));
        }
    }

    /// Counts one event of this `kind`, and writes it to the trace. `subject` names the affected host, task or job.
    pub(super) fn count_event(&mut self, kind: &'static str, subject: &str) {
        *self.tally.counts.entry(kind).or_default() += 1;
        self.log(|| format!("{kind}: {subject}"));
    }
}

/// The statistics of one run, or their sums over many runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tally {
    /// Number of runs.
    pub runs: u64,
    /// Number of tasks that ended.
    pub tasks: u64,
    /// Number of messages between server and hosts.
    pub messages: u64,
    /// The virtual time that has passed.
    pub virtual_time: Duration,
    /// The number of faults and other events of each kind.
    pub counts: BTreeMap<&'static str, u64>,
}

impl Tally {
    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        self.runs += other.runs;
        self.tasks += other.tasks;
        self.messages += other.messages;
        self.virtual_time += other.virtual_time;
        for (kind, count) in &other.counts {
            *self.counts.entry(kind).or_default() += count;
        }
    }

    /// Formats `counts` as a table with one line for each kind.
    #[must_use]
    pub fn report(&self) -> String {
        let mut out = String::new();
        for (kind, count) in &self.counts {
            let _ = writeln!(out, "  {kind:<44}{count:>10}");
        }
        out
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { tasks, messages, virtual_time, .. } = self;
        write!(
            f,
            "{tasks} tasks, {messages} messages, {} virtual seconds",
            virtual_time.as_secs()
        )
    }
}
