//! The simulator as a backend of experiments: runs a plan and writes a result folder like a master's.
//!
//! The runs of a plan share nothing, so they go in parallel. Their records are written to separate files and joined
//! in the order of the plan. So the log does not depend on the number of threads.
//!
//! # Time in the log
//! Each run begins at virtual time zero. In the log each run has its own interval, as long as the longest possible
//! run, so that runs do not overlap. Differences of stamps have a meaning only within one run.

mod conductor;
mod network;
mod progress;
mod recorder;
pub mod rerun;
pub mod verify;

use std::fs::File;
use std::io::{self, Seek as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant, SystemTime};

use event_log::circumstances::{Build, describe, stamp};
use event_log::folder::{self, RECORDS, StoreError};
use event_log::manifest::{Manifest, Simulation};
use event_log::plan::{Action, Backend, Plan, RunKey};
use event_log::trace::Assembly;
use thiserror::Error;

pub use conductor::{RunDone, RunError};
pub use network::network;
pub use progress::{Gauge, Show};
pub use recorder::FORMATION_RECORDED_MAX;

#[allow(deprecated)]
pub use crate::compat::aliases::FORMATION_TOLD_MAX;
use conductor::Conductor;
use progress::Display;

/// A plan to run, and its options.
#[derive(Debug, Clone)]
pub struct Request<'a> {
    /// The plan.
    pub plan: &'a Plan,
    /// Text of the plan, which the result keeps.
    pub plan_text: &'a str,
    /// Folder for results.
    pub out: &'a Path,
    /// Origin of the program.
    pub build: Build,
    /// Number of parallel runs.
    pub threads: usize,
    /// Says if progress is shown.
    pub show: Show,
}

/// A result.
#[derive(Debug, Clone)]
pub struct Finished {
    /// Its folder.
    pub folder: PathBuf,
    /// Its manifest.
    pub manifest: Manifest,
}

/// Reason why a result is not complete.
#[derive(Debug, Error)]
pub enum SimError {
    /// The result cannot be written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A run failed. The folder has all records up to then.
    #[error("N = {} · {}: {error} (its records are in {})", key.size, key.setting, folder.display())]
    Run {
        /// The run.
        key: RunKey,
        /// The reason.
        error: RunError,
        /// Folder of the result.
        folder: PathBuf,
    },
    /// The stamps would be too large.
    #[error("a run may take {0:?} of virtual time, more than a log can stamp: lower count or limit")]
    TooLong(Duration),
}

/// Runs a plan.
///
/// # Errors
/// [`SimError`].
#[expect(clippy::disallowed_methods, reason = "the result has the date and the duration")]
pub fn run(request: &Request<'_>) -> Result<Finished, SimError> {
    let started = SystemTime::now();
    let plan = request.plan;
    let stretch = longest_run(plan)?;
    let (folder, mut manifest) = begin(request, started)?;
    let wrong = |path: &Path| {
        let path = path.to_owned();
        move |source| StoreError { path, source }
    };
    let records = folder.join(RECORDS);
    let mut log = Assembly::create(&records, &manifest).map_err(wrong(&records))?;
    let wall = Instant::now();
    let runs = plan.runs();
    let threads = request.threads.clamp(1, runs.len());
    let parts = parts(&folder, runs.len()).map_err(wrong(&folder))?;
    let outcomes = conduct_all(plan, &runs, stretch, &parts, threads, request.show);
    let mut simulation = Simulation { records: 0, virtual_ns: 0, steps: 0, wall_ns: 0, threads: threads as u32 };
    let mut first_error = None;
    for ((key, outcome), mut part) in runs.into_iter().zip(outcomes).zip(parts) {
        part.rewind().map_err(wrong(&folder))?;
        log.append(part).map_err(wrong(&records))?;
        match outcome {
            Ok(done) => {
                simulation.virtual_ns += done.virtual_time.as_nanos() as u64;
                simulation.steps += done.steps;
            }
            Err(error) => drop(first_error.get_or_insert((key, error))),
        }
    }
    if let Some((key, error)) = first_error {
        return Err(SimError::Run { key, error, folder });
    }
    simulation.records = log.records();
    simulation.wall_ns = wall.elapsed().as_nanos() as u64;
    manifest.trace_hash = Some(log.hash());
    manifest.simulation = Some(simulation);
    log.finish(&manifest).map_err(wrong(&records))?;
    Ok(Finished { folder, manifest })
}

/// Creates the folder. Two results of one plan within a second get different names.
fn begin(request: &Request<'_>, started: SystemTime) -> Result<(PathBuf, Manifest), StoreError> {
    let base = format!("{}-{}-{}", request.plan.name, Backend::Sim, stamp(started));
    let names = std::iter::once(base.clone()).chain((2..100).map(|number| format!("{base}-{number}")));
    let mut last = None;
    for name in names {
        match folder::create(request.out, &name, request.plan_text) {
            Ok(folder) => {
                let mut manifest = describe(name, request.plan, Backend::Sim, request.build.clone(), started);
                // Stamps are virtual times.
                manifest.started_ns = 0;
                return Ok((folder, manifest));
            }
            Err(error) if error.source.kind() == io::ErrorKind::AlreadyExists => last = Some(error),
            Err(error) => return Err(error),
        }
    }
    Err(last.expect("a hundred names were taken"))
}

/// Makes a file without a name for the records of each run. The system removes it at the end of the process.
fn parts(folder: &Path, runs: usize) -> io::Result<Vec<File>> {
    (0..runs).map(|_| tempfile::tempfile_in(folder)).collect()
}

fn conduct_all(
    plan: &Plan,
    runs: &[RunKey],
    stretch: u64,
    parts: &[File],
    threads: usize,
    show: Show,
) -> Vec<Result<RunDone, RunError>> {
    let gauges: Vec<Gauge> = runs.iter().map(|_| Gauge::default()).collect();
    // The largest runs begin first, so that the last one to end is short.
    let mut order: Vec<usize> = (0..runs.len()).collect();
    order.sort_by_key(|&index| (std::cmp::Reverse(runs[index].size), index));
    let next = AtomicUsize::new(0);
    let (send, receive) = mpsc::channel();
    let conduct = |index: usize| -> Result<RunDone, RunError> {
        let out = parts[index].try_clone()?;
        let base_ns = index as u64 * stretch;
        Conductor::new(plan, &runs[index], index as u32, base_ns, out, &gauges[index])?.run()
    };
    let mut outcomes: Vec<Option<Result<RunDone, RunError>>> = runs.iter().map(|_| None).collect();
    std::thread::scope(|scope| {
        for _ in 0..threads {
            let (send, next, order, conduct) = (send.clone(), &next, &order, &conduct);
            scope.spawn(move || {
                while let Some(&index) = order.get(next.fetch_add(1, Ordering::Relaxed)) {
                    if send.send((index, conduct(index))).is_err() {
                        return;
                    }
                }
            });
        }
        drop(send);
        let display = Display::new(show);
        loop {
            match receive.recv_timeout(Duration::from_millis(200)) {
                Ok((index, outcome)) => {
                    display.note(&said(&runs[index], &outcome));
                    outcomes[index] = Some(outcome);
                }
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
            }
            display.draw(&shown(runs, &gauges, &outcomes));
        }
        display.finish();
    });
    outcomes.into_iter().map(|outcome| outcome.expect("every run has an outcome")).collect()
}

fn said(key: &RunKey, outcome: &Result<RunDone, RunError>) -> String {
    let name = format!("N = {} · {}", key.size, key.setting);
    match outcome {
        Ok(done) => {
            format!("{name}: {:.1} s of virtual time, {} steps", done.virtual_time.as_secs_f64(), done.steps)
        }
        Err(error) => format!("{name}: failed: {error}"),
    }
}

fn shown<'a>(
    runs: &[RunKey],
    gauges: &'a [Gauge],
    outcomes: &[Option<Result<RunDone, RunError>>],
) -> Vec<(String, f64, &'a Gauge, bool)> {
    let each = runs.iter().zip(gauges).zip(outcomes);
    each.map(|((key, gauge), outcome)| {
        (format!("N = {} · {}", key.size, key.setting), f64::from(key.size), gauge, outcome.is_some())
    })
    .collect()
}

/// Returns the longest possible duration of a run in nanoseconds.
fn longest_run(plan: &Plan) -> Result<u64, SimError> {
    let limit = plan.events.limit.get();
    let fault = |fault: &event_log::plan::Fault| {
        fault.at.get()
            + match fault.action() {
                Ok(Action::Sleep(sleep)) => sleep.duration.get(),
                Ok(Action::Partition(partition)) => partition.duration.get(),
                Ok(Action::Churn(churn)) => churn.duration.get(),
                Ok(Action::Crash(crash)) => crash.restart.unwrap_or_default().get(),
                _ => Duration::ZERO,
            }
    };
    let faults = plan.settings.iter().flat_map(|setting| &setting.faults).map(fault).max().unwrap_or_default();
    // Each event may need the pause, the wait for a node that is awake, and the wait for the last node.
    let pause = plan.protocol.config().map_or(Duration::ZERO, |config| config.gossip_interval);
    let events = (pause + 2 * limit).saturating_mul(plan.events.count);
    let ends = faults + limit + limit.max(Duration::from_secs(60));
    let forming = plan.cluster.convergence_limit.get() + Duration::from_secs(20);
    let all = forming.saturating_add(events).saturating_add(ends) + Duration::from_secs(60);
    let seconds = all.as_secs() + 1;
    // The analysis refuses greater stamps.
    let most = (i64::MAX / 4) as u64 / 1_000_000_000;
    match seconds.checked_mul(plan.runs().len() as u64).filter(|whole| *whole < most) {
        Some(_) => Ok(seconds * 1_000_000_000),
        None => Err(SimError::TooLong(all)),
    }
}
