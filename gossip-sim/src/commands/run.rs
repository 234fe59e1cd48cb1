//! `gossip-sim run`: runs a plan in virtual time.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use event_log::circumstances::Build;
use event_log::plan::{Backend, Plan};
use gossip_sim::run::{Request, Show, run as simulate};

/// Runs a plan and writes a result folder, as gossip-master does with real nodes.
#[derive(Debug, Args)]
pub(crate) struct Run {
    /// File of the plan.
    plan: PathBuf,
    /// Folder for results.
    #[arg(long, default_value = "experiments/results")]
    out: PathBuf,
    /// Master seed instead of the plan's.
    #[arg(long)]
    seed: Option<u64>,
    /// Number of parallel runs, by default one per processor. The records do not depend on it.
    #[arg(long)]
    threads: Option<usize>,
}

pub(crate) fn run(arguments: &Run) -> Result<ExitCode, String> {
    let mut plan = Plan::load(&arguments.plan).map_err(|error| error.to_string())?;
    event_log::compat::plan::warn(&arguments.plan);
    plan.check_backend(&arguments.plan, Backend::Sim).map_err(|error| error.to_string())?;
    plan.seed = arguments.seed.unwrap_or(plan.seed);
    let text = event_log::file::read_to_string(&arguments.plan).map_err(|error| error.to_string())?;
    let request = Request {
        plan: &plan,
        plan_text: &text,
        out: &arguments.out,
        build: built(&arguments.plan),
        threads: threads(arguments.threads),
        show: Show::Yes,
    };
    let finished = simulate(&request).map_err(|error| error.to_string())?;
    let mut out = std::io::stdout().lock();
    // The result is written, so an error here does not matter.
    if let Some(simulation) = finished.manifest.simulation {
        let wall = simulation.wall_ns as f64 / 1e9;
        let _ = writeln!(
            out,
            "{:.1} s of virtual time in {wall:.1} s: {:.2} M steps/s, {} records, hash {}",
            simulation.virtual_ns as f64 / 1e9,
            simulation.steps as f64 / wall / 1e6,
            simulation.records,
            finished.manifest.trace_hash.as_deref().unwrap_or_default()
        );
    }
    let _ = writeln!(out, "result: {}", finished.folder.display());
    Ok(ExitCode::SUCCESS)
}

/// Finds the commit of this program: from the checkout that contains it, or else from that of the plan.
pub(crate) fn built(plan: &Path) -> Build {
    Build::find(&[&std::env::current_exe().unwrap_or_default(), plan])
}

pub(crate) fn threads(wanted: Option<usize>) -> usize {
    wanted.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, std::num::NonZero::get))
}
