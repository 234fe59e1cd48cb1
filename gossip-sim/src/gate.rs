//! The propagation gate: fails when spreading, cost or failure detection is worse than a stored table says.
//!
//! A plan runs under several seeds in virtual time, so the same build measures the same numbers on every machine.
//! A change that does not touch the protocol changes none of them.

mod metrics;
mod records;
mod table;

use std::path::Path;

use event_log::circumstances::Build;
use event_log::folder::RECORDS;
use event_log::plan::{ExtendedPlan, Plan, RunKey};
use event_log::read::{ReadError, Visit, visit};
use event_log::record::Line;
use thiserror::Error;

use self::metrics::{DETECTION, METRICS, REQUIRED, Sample};
use self::records::Run;
use self::table::HEADER;
#[doc(hidden)]
pub use self::table::Table;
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

impl Cell {
    fn new(nodes: u32, setting: String, [half_know_ms, all_know_ms, bytes, incomplete]: [f64; REQUIRED]) -> Self {
        Self { nodes, setting, half_know_ms, all_know_ms, bytes, incomplete: incomplete as u64 }
    }

    /// Returns the values of the metrics that every table has.
    fn values(&self) -> [f64; REQUIRED] {
        [self.half_know_ms, self.all_know_ms, self.bytes, self.incomplete as f64]
    }

    fn name(&self) -> String {
        format!("{} nodes, setting {}", self.nodes, self.setting)
    }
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
    Ok(Measurement::of(plan, seeds, threads, show)?.table.cells)
}

/// All metrics of a plan, with their scatter between clusters.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct Measurement {
    /// The values.
    pub table: Table,
    /// For each row of the table, the sample of each metric.
    samples: Vec<[Sample; METRICS.len()]>,
}

/// The values that exceed the stored ones by more than their tolerance, in words.
#[doc(hidden)]
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Verdict {
    /// Those that fail the gate.
    pub worse: Vec<String>,
    /// Those that other seeds alone could cause.
    pub chance: Vec<String>,
}

struct Reading(Vec<Run>);

impl Visit for Reading {
    fn line(&mut self, line: Line) {
        self.0[line.run as usize].read(line);
    }
}

impl Measurement {
    /// Measures as [`measure_extended`] does.
    ///
    /// # Errors
    /// [`GateError`].
    pub fn of(plan: &ExtendedPlan, seeds: u64, threads: usize, show: Show) -> Result<Self, GateError> {
        let (mut plan, keys) = (plan.clone(), keys_of(plan));
        plan.extensions.idle = netem::spec::Span::default();
        let (planned, limit_ns) = (plan.plan.events.count, plan.plan.events.limit.get().as_nanos() as u64);
        let mut samples: Vec<[Sample; METRICS.len()]> = vec![Default::default(); keys.len()];
        let mut meter = Meter::new(show);
        for done in 0..seeds {
            meter.update(done as f64 / seeds as f64, &format!("{done} of {seeds} seeds"));
            let out = tempfile::tempdir()?;
            let mut sweep = Sweep::new(&plan, Build { commit: String::new(), dirty: false });
            sweep.threads = threads;
            let mut log = Reading(sweep.runs().iter().map(|run| Run::new(&plan, &run.key.setting)).collect());
            visit(&sweep.start(out.path(), "")?.folder.join(RECORDS), &mut log)?;
            for (index, run) in log.0.iter().enumerate() {
                metrics::add(&mut samples[index % keys.len()], run, planned, limit_ns);
            }
            plan.plan.seed = plan.plan.seed.wrapping_add(1);
        }
        let mut table = Table::with_columns((0..METRICS.len()).collect());
        for (key, samples) in keys.into_iter().zip(&samples) {
            let values: [Option<f64>; METRICS.len()] = std::array::from_fn(|at| METRICS[at].value(&samples[at]));
            values[0].ok_or(GateError::NoEvent(key.size))?;
            table.push(key.size, key.setting, values);
        }
        Ok(Self { table, samples })
    }

    /// Judges the columns that `stored` has. A table that has only the required ones is judged by [`compare`].
    ///
    /// # Errors
    /// Only one side has a time for the detection of crashes.
    pub fn judge(&self, stored: &Table) -> Result<Verdict, String> {
        if stored.columns.len() == REQUIRED {
            return Ok(Verdict { worse: compare(&stored.cells, &self.table.cells), chance: Vec::new() });
        }
        let (mut worse, mut chance) = (Vec::new(), Vec::new());
        for ((cell, values), samples) in self.table.cells.iter().zip(&self.table.values).zip(&self.samples) {
            let name = cell.name();
            let Some(row) = table::row_of(&stored.cells, cell.nodes, &cell.setting) else {
                worse.push(format!("{name}: not in the table"));
                continue;
            };
            for &at in &stored.columns {
                let (was, now) = match (stored.values[row][at], values[at]) {
                    (Some(was), Some(now)) => (was, now),
                    (None, None) => continue,
                    (was, _) => {
                        let (cell, crashes) =
                            if was.is_some() { ("has a value", "no node") } else { ("is empty", "a node") };
                        let column = METRICS[DETECTION].column;
                        return Err(format!(
                            "{name}: {column} {cell}, but {crashes} crashes. Restore the table, or store a new one \
                             if the plan's faults have changed"
                        ));
                    }
                };
                let list = if METRICS[at].may_be_chance(was, &samples[at]) { &mut chance } else { &mut worse };
                list.extend(METRICS[at].excess(was, now).map(|text| format!("{name}: {text}")));
            }
        }
        Ok(Verdict { worse, chance })
    }
}

/// Returns the sizes and settings of a plan, each once.
#[must_use]
pub fn keys_of(plan: &ExtendedPlan) -> Vec<RunKey> {
    plan.runs().into_iter().filter(|run| run.repetition == 0).map(|run| run.key).collect()
}

/// Names every metric that is worse than the stored one by more than its tolerance.
#[must_use]
pub fn compare(stored: &[Cell], measured: &[Cell]) -> Vec<String> {
    let mut worse = Vec::new();
    for now in measured {
        let name = now.name();
        let Some(was) = table::row_of(stored, now.nodes, &now.setting) else {
            worse.push(format!("{name}: not in the table"));
            continue;
        };
        let values = stored[was].values().into_iter().zip(now.values());
        let excesses = METRICS.iter().zip(values).filter_map(|(metric, (was, now))| metric.excess(was, now));
        worse.extend(excesses.map(|text| format!("{name}: {text}")));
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
