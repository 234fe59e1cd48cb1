//! `gossip-sim gate` is a regression check. It simulates a plan, and fails if the spreading of events, the traffic or
//! failure detection is worse than in a stored table of earlier measurements.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, anyhow, bail};
use clap::Args;
use gossip_plan::Plan;

use super::{output, plans};
use crate::gate::{Measurement, SEEDS, Table, check_rows, keys_of, table_of};
use crate::run::Show;

/// Compares spreading, cost and failure detection with a stored table: ends with 0 if all are as good, 1 if one is
/// worse, 2 if that cannot be told.
///
/// The plan runs with 40 seeds. A value is worse if it exceeds its tolerance, and the difference is more than 3.5
/// standard errors. A quantile is judged by the share of the events that took longer than the stored value. If the
/// table has no lost events, they fail the gate once five clusters have one.
///
/// Nothing can be told if a file cannot be read, a value is not a finite number, a row is missing, repeated or not in
/// the plan, or only one of plan and table has crashes.
#[derive(Debug, Args)]
pub(crate) struct GateArguments {
    /// File of the plan.
    plan: PathBuf,
    /// File of the table. Default: the plan's, with the ending .csv.
    ///
    /// It must not be the plan or one of its files of latencies. A spreadsheet may have saved it: UTF-16 with its byte
    /// order mark, semicolons, tabs, decimal commas, titles, empty rows and further columns are accepted. A number such
    /// as `1,235` is refused unless the other numbers show what its comma means. Only the columns that the table has
    /// are judged. With only the first six, the tolerances alone decide.
    #[arg(long, value_name = "FILE")]
    table: Option<PathBuf>,
    /// Replace the table by what is measured.
    #[arg(long)]
    store: bool,
    /// Runs at a time; all processors if not given.
    #[arg(long)]
    threads: Option<usize>,
}

pub(crate) fn run(arguments: &GateArguments) -> ExitCode {
    match find_regressions(arguments) {
        Ok(regressions) if regressions.is_empty() => ExitCode::SUCCESS,
        Ok(regressions) => {
            let _ = writeln!(
                std::io::stderr(),
                "these values are worse than the table says:\n{}",
                regressions.join("\n")
            );
            ExitCode::from(1)
        }
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "gossip-sim gate: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Measures the plan, and returns a description of each value that is worse than in the stored table. With `--store`,
/// replaces the table instead and returns an empty list.
fn find_regressions(arguments: &GateArguments) -> anyhow::Result<Vec<String>> {
    let plan = plans::load(&arguments.plan)?;
    let path = arguments.table.clone().unwrap_or_else(|| table_of(&arguments.plan));
    output::check_not_input(&path, &Plan::inputs(&arguments.plan)?, "--table")?;
    let name = || path.display().to_string();

    // The table is checked first, so that a problem with it shows before the simulation runs.
    let stored = if arguments.store {
        if path.metadata().is_ok_and(|file| !file.is_file()) {
            bail!("{}: this is not a regular file: name another one with --table", name());
        }
        output::check_writable(&path)?;
        None
    } else {
        let bytes = gossip_plan::file::read(&path).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => anyhow!("{}: {error} (make the first table with --store)", name()),
            _ => anyhow::Error::from(error).context(name()),
        })?;
        let stored = Table::read(&bytes).with_context(name)?;
        // The table must have a row for each size and setting of the plan, and no other rows.
        check_rows(&stored.cells, &keys_of(&plan)).with_context(name)?;
        let missing_columns = stored.lacks();
        if !missing_columns.is_empty() {
            let columns = missing_columns.join(", ");
            output::note(&format!(
                "{}: not judged, because the table lacks them: {columns}. --store writes all",
                name()
            ));
        }
        Some(stored)
    };

    let threads = plans::threads_for(&plan, &plan.runs(), arguments.threads)?;
    let show_progress = Show::Yes;
    // The plan is run `SEEDS` times, with consecutive seeds.
    let measured = Measurement::of(&plan, SEEDS, threads, show_progress)?;
    let table = measured.table.to_csv();
    let _ = write!(std::io::stdout(), "{table}");

    if let Some(stored) = stored {
        let verdict = measured.judge(&stored).with_context(name)?;
        // These values look worse, but not by enough to rule out chance.
        for text in &verdict.chance {
            output::warn(&format!(
                "{text}, which may be chance: more events or `repeat` would decide"
            ));
        }
        return Ok(verdict.worse);
    }

    if path.exists() && !gossip_plan::file::read(&path).is_ok_and(|bytes| Table::read(&bytes).is_ok()) {
        let backup = hearsay_base::aside::set_aside(&path).with_context(name)?;
        output::warn(&format!(
            "the old table is unreadable: set aside as {}",
            backup.display()
        ));
    }
    std::fs::write(&path, table).with_context(name)?;
    Ok(Vec::new())
}
