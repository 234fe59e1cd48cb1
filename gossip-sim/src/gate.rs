//! The propagation gate: fails when events spread slower than a stored table says.
//!
//! A plan runs under several seeds in virtual time, so the same build measures the same numbers on every machine. A change that does
//! not touch the spreading of events changes none of them.

mod table;

use std::collections::BTreeMap;
use std::path::Path;

use event_log::circumstances::Build;
use event_log::folder::RECORDS;
use event_log::plan::{ExtendedPlan, Plan, RunKey};
use event_log::read::{ReadError, Visit, visit};
use event_log::record::{EventKey, Line, RecordBody};
use thiserror::Error;

use self::table::HEADER;
pub use self::table::{TableError, check_rows, from_csv, read_table, to_csv};
use crate::meter::Meter;
use crate::run::{Show, SimError, Sweep};

/// Runs of the plan, each with a seed of its own: the plan's seed and those that follow it.
pub const SEEDS: u64 = 40;

/// Speed at which events spread, for one size and setting.
#[derive(Debug, Clone, PartialEq)]
pub struct Cell {
    /// Size of the cluster.
    pub nodes: u32,
    /// Name of the setting.
    pub setting: String,
    /// Median time until half of the nodes know an event, in milliseconds.
    pub half_know_ms: f64,
    /// Mean time until all nodes know an event, in milliseconds.
    pub all_know_ms: f64,
    /// Bytes that a node sends for each event, everything else that it sends included.
    pub bytes: f64,
    /// Events that did not reach every node within the plan's limit.
    pub incomplete: u64,
}

/// Reason why the gate has no result.
#[derive(Debug, Error)]
pub enum GateError {
    /// The simulation failed.
    #[error(transparent)]
    Run(#[from] SimError),
    /// The records cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A temporary folder cannot be made.
    #[error("no temporary folder: {0}")]
    Io(#[from] std::io::Error),
    /// The stored table does not have this form.
    #[error("line {line} of the table is not `{HEADER}`: correct it, or restore the table")]
    Table {
        /// Number of the line, from 1.
        line: usize,
    },
    /// No event was started.
    #[error("the plan starts no event at {0} nodes")]
    NoEvent(u32),
}

/// Runs `plan` under `seeds` seeds and measures each size and setting.
///
/// # Errors
/// [`GateError`].
pub fn measure(plan: &Plan, seeds: u64, threads: usize) -> Result<Vec<Cell>, GateError> {
    measure_extended(&plan.clone().into(), seeds, threads, Show::No)
}

/// Same as [`measure`] for an extended plan. Its repetitions are further samples, and it has no idle time.
///
/// # Errors
/// [`GateError`].
pub fn measure_extended(plan: &ExtendedPlan, seeds: u64, threads: usize, show: Show) -> Result<Vec<Cell>, GateError> {
    let (mut plan, keys) = (plan.clone(), keys_of(plan));
    plan.extensions.idle = netem::spec::Span::default();
    let mut samples = vec![Samples::default(); keys.len()];
    let mut meter = Meter::new(show);
    for done in 0..seeds {
        meter.update(done as f64 / seeds as f64, &format!("{done} of {seeds} seeds"));
        let out = tempfile::tempdir()?;
        let mut sweep = Sweep::new(&plan, Build { commit: String::new(), dirty: false });
        sweep.threads = threads;
        let mut log = Reading { runs: vec![Run::default(); sweep.runs().len()] };
        visit(&sweep.start(out.path(), "")?.folder.join(RECORDS), &mut log)?;
        log.runs.iter().enumerate().for_each(|(index, run)| samples[index % keys.len()].add(run));
        plan.plan.seed = plan.plan.seed.wrapping_add(1);
    }
    keys.into_iter().zip(samples).map(|(key, samples)| samples.cell(key.size, key.setting)).collect()
}

/// Returns the sizes and settings of a plan, each once.
#[must_use]
pub fn keys_of(plan: &ExtendedPlan) -> Vec<RunKey> {
    plan.runs().into_iter().filter(|run| run.repetition == 0).map(|run| run.key).collect()
}

/// The records of one run that the gate needs.
#[derive(Debug, Clone, Default)]
struct Run {
    /// For each event the times at which nodes learnt of it, its start first.
    events: BTreeMap<EventKey, Vec<u64>>,
    incomplete: u64,
    /// For each node the bytes that it had sent at the first and at the last count.
    bytes: BTreeMap<String, (u64, u64)>,
}

struct Reading {
    runs: Vec<Run>,
}

impl Visit for Reading {
    fn line(&mut self, line: Line) {
        let run = &mut self.runs[line.run as usize];
        match line.record.what {
            RecordBody::EventStarted { event, .. } | RecordBody::EventReceived { event, .. } => {
                run.events.entry(event).or_default().push(line.record.at_ns);
            }
            RecordBody::EventCompleted { expected, informed, .. } => run.incomplete += u64::from(informed < expected),
            RecordBody::Traffic { bytes_sent, .. } => {
                run.bytes.entry(line.node).or_insert((bytes_sent, bytes_sent)).1 = bytes_sent;
            }
            _ => {}
        }
    }
}

/// Measurements of one size and setting under all seeds.
#[derive(Debug, Clone, Default)]
struct Samples {
    half_know_ms: Vec<f64>,
    all_know_ms: f64,
    bytes: f64,
    incomplete: u64,
}

impl Samples {
    fn add(&mut self, run: &Run) {
        let nodes = run.bytes.len().max(1);
        for times in run.events.values() {
            let after_ms = |place: usize| (times[place.min(times.len() - 1)] - times[0]) as f64 / 1e6;
            self.half_know_ms.push(after_ms(nodes.div_ceil(2) - 1));
            self.all_know_ms += after_ms(nodes - 1);
        }
        self.bytes += run.bytes.values().map(|(first, last)| (last - first) as f64).sum::<f64>() / nodes as f64;
        self.incomplete += run.incomplete;
    }

    fn cell(mut self, nodes: u32, setting: String) -> Result<Cell, GateError> {
        self.half_know_ms.sort_by(f64::total_cmp);
        let events = self.half_know_ms.len();
        let &half_know_ms = self.half_know_ms.get(events / 2).ok_or(GateError::NoEvent(nodes))?;
        // As they are stored, so that a table that was just stored is met exactly.
        let rounded = |value: f64, digits: f64| (value * digits).round() / digits;
        Ok(Cell {
            nodes,
            setting,
            half_know_ms: rounded(half_know_ms, 1e3),
            all_know_ms: rounded(self.all_know_ms / events as f64, 1e3),
            bytes: rounded(self.bytes / events as f64, 10.0),
            incomplete: self.incomplete,
        })
    }
}

/// Names every metric that is worse than the stored one by more than its tolerance.
///
/// The tolerances are several times the scatter between sets of seeds, which differs by metric.
#[must_use]
pub fn compare(stored: &[Cell], measured: &[Cell]) -> Vec<String> {
    let mut worse = Vec::new();
    for now in measured {
        let name = format!("{} nodes, setting {}", now.nodes, now.setting);
        let Some(was) = table::row_of(stored, now.nodes, &now.setting) else {
            worse.push(format!("{name}: not in the table"));
            continue;
        };
        let mut check = |metric: &str, was: f64, now: f64, tolerance: f64| {
            if now > was * (1.0 + tolerance) {
                let percent = (now / was - 1.0) * 100.0;
                worse.push(format!("{name}: {metric} {now}, stored {was} ({percent:+.0} %)"));
            }
        };
        check("half know after ms", was.half_know_ms, now.half_know_ms, 0.05);
        check("all know after ms", was.all_know_ms, now.all_know_ms, 0.3);
        check("bytes per node and event", was.bytes, now.bytes, 0.05);
        check("incomplete events", was.incomplete as f64, now.incomplete as f64, 0.0);
    }
    worse
}

/// Name of the table that belongs to a plan: the same with the ending `csv`.
#[must_use]
pub fn table_of(plan: &Path) -> std::path::PathBuf {
    plan.with_extension("csv")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAN: &str = include_str!("../../experiments/gate.toml");

    fn measured(fanout: &str) -> Vec<Cell> {
        let text = PLAN.replace("sizes = [50, 150]", "sizes = [50]").replace("\"logarithmic\"", fanout);
        measure(&Plan::parse("gate.toml", &text).expect("a valid plan"), 4, 2).expect("it runs")
    }

    #[test]
    fn the_same_settings_pass_and_a_smaller_fanout_fails_in_every_cell() {
        let stored = measured("\"logarithmic\"");
        let read = from_csv(&to_csv(&stored)).expect("a table");
        assert_eq!(read, stored);
        assert_eq!(compare(&read, &measured("\"logarithmic\"")), Vec::<String>::new());
        let worse = compare(&read, &measured("2"));
        let slower = worse.iter().filter(|text| text.contains("half know")).count();
        assert_eq!(slower, stored.len(), "{worse:#?}");
    }

    #[test]
    fn a_table_of_another_form_is_refused_with_its_line() {
        assert!(matches!(from_csv("nodes\n"), Err(GateError::Table { line: 1 })));
        assert!(matches!(from_csv(&format!("{HEADER}\n50,p0,1,2,x,0\n")), Err(GateError::Table { line: 2 })));
        let now = Cell {
            nodes: 5,
            setting: "new".to_owned(),
            half_know_ms: 1.0,
            all_know_ms: 1.0,
            bytes: 1.0,
            incomplete: 0,
        };
        assert!(compare(&[], &[now])[0].contains("not in the table"));
    }
}
