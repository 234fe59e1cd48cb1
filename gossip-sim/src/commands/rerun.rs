//! `gossip-sim rerun` runs a simulated experiment again from its result folder, and checks that it produces the same
//! records.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::bail;
use clap::Args;
use gossip_records::folder::RECORDS;
use gossip_records::read::manifest_of;

use crate::run::Show;
use crate::run::rerun::rerun;

/// Runs a simulated result again, from its folder alone, and compares the records. Exits with 1 if one differs.
#[derive(Debug, Args)]
pub(crate) struct RerunArguments {
    /// A result folder or its log.
    result: PathBuf,
    /// Folder for the new result. By default it is only compared.
    #[arg(long)]
    out: Option<PathBuf>,
    /// Number of parallel runs, by default one per processor.
    #[arg(long)]
    threads: Option<usize>,
    /// Folder with the files of the plan's programs, if its nodes ran any.
    #[arg(long, value_name = "FOLDER")]
    programs: Option<PathBuf>,
}

pub(crate) fn run(arguments: &RerunArguments) -> anyhow::Result<ExitCode> {
    let scratch = tempfile::tempdir()?;
    let out = arguments.out.as_deref().unwrap_or(scratch.path());
    // This is the commit from which this program was built. The path only helps to find a checkout.
    let build = super::run::find_build(&arguments.result);
    let log = if arguments.result.is_dir() {
        arguments.result.join(RECORDS)
    } else {
        arguments.result.clone()
    };
    let manifest = manifest_of(&log)?;
    let programs = arguments.programs.as_deref();
    if manifest.plan.has_programs() && programs.is_none() {
        let result = arguments.result.display();
        bail!("{result}: its nodes ran a program: name the folder of its files with --programs");
    }
    let threads = super::plans::threads_for(&manifest.plan, &manifest.runs(), arguments.threads)?;

    let show_progress = Show::Yes;
    let outcome = rerun(&arguments.result, programs, out, build, threads, show_progress)?;

    let mut stdout = std::io::stdout().lock();
    for warning in &outcome.warnings {
        let _ = writeln!(stdout, "note: {warning}");
    }
    if arguments.out.is_some() {
        let _ = writeln!(stdout, "result: {}", outcome.finished.folder.display());
    }

    if outcome.is_same() {
        let _ = writeln!(stdout, "the same: {}", outcome.expected);
        return Ok(ExitCode::SUCCESS);
    }

    // `trace_hash` is the hash of the new records, and `expected` that of the old ones.
    let hash = outcome.finished.manifest.trace_hash.as_deref().unwrap_or_default();
    let _ = writeln!(stdout, "DIFFERENT: {hash}, it was {}", outcome.expected);
    if let Some((line, old, new)) = &outcome.difference {
        let _ = writeln!(stdout, "line {line} was {old}\nline {line} is  {new}");
    }
    if outcome.is_of_other_release {
        let _ = writeln!(
            stdout,
            "another release made this result, and releases can differ in their protocol: to get the same records, \
             rerun it with the gossip-sim that made it; `gossip-sim verify` checks that it is unmodified"
        );
    }
    Ok(ExitCode::FAILURE)
}
