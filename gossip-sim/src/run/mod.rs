//! The simulator as a backend of experiments: runs a plan and writes a result folder like a master's.
//!
//! The runs of a plan share nothing, so they go in parallel. A finished log has them in the order of the plan, so it
//! depends neither on the number of threads nor on interruptions.
//!
//! # Time in the log
//! Each run begins at virtual time zero. In the log each run has its own interval, as long as the longest possible
//! run, so that runs do not overlap. Differences of stamps have a meaning only within one run.

mod conductor;
pub mod measure;
pub mod memory;
mod network;
mod pool;
mod progress;
mod recorder;
pub mod rerun;
mod store;
mod sweep;
pub mod verify;

use std::path::{Path, PathBuf};
use std::time::Duration;

use event_log::circumstances::Build;
use event_log::folder::StoreError;
use event_log::manifest::Manifest;
use event_log::plan::{ExtendedPlan, Plan, RunKey};
use thiserror::Error;

pub use conductor::{RunDone, RunError};
pub use network::network;
pub use progress::{Gauge, Show};
pub use recorder::FORMATION_RECORDED_MAX;
pub use sweep::{ResumeError, Sweep};

#[allow(deprecated)]
pub use crate::compat::aliases::FORMATION_TOLD_MAX;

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

/// Runs a plan. [`Sweep`] runs extended plans, and parts of them.
///
/// # Errors
/// [`SimError`].
pub fn run(request: &Request<'_>) -> Result<Finished, SimError> {
    let plan = ExtendedPlan::from(request.plan.clone());
    let sweep = Sweep { threads: request.threads, show: request.show, ..Sweep::new(&plan, request.build.clone()) };
    sweep.start(request.out, request.plan_text)
}
