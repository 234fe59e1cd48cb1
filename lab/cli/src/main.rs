//! `hearsay-lab`, the laboratory as one command.

#![forbid(unsafe_code)]

mod new;
mod plans;
mod results;
mod run;
mod tool;

use std::path::PathBuf;
use std::process::ExitCode;

use analysis::cli::{CompareArguments, MergeArguments, ReportArguments};
use clap::{Parser, Subcommand};
use gossip_page::cli::PageArguments;
use hearsay_base::terminal::print_error;
use master::cli::{InstanceArguments, StandbyArguments};

use crate::plans::ShippedPlans;
use crate::tool::Tool;

/// Measures how fast gossip spreads, on real nodes or in virtual time, with and without faults.
///
/// Begin with `hearsay-lab run`, or with `hearsay-lab new NAME` for a protocol of your own.
#[derive(Debug, Parser)]
#[command(name = "hearsay-lab", version)]
struct Cli {
    #[command(subcommand)]
    command: LabCommand,
}

#[derive(Debug, Subcommand)]
enum LabCommand {
    /// Runs a plan, and writes a result folder with a report.
    Run(Box<run::RunArguments>),
    /// Checks a plan, and prints its runs and the backends that can run it.
    Check {
        /// A plan's file, or the name of a shipped plan.
        plan: PathBuf,
    },
    /// Writes the report of a result again.
    Report(ReportArguments),
    /// Compares results run by run.
    Compare(CompareArguments),
    /// Lists the shipped plans, or prints one.
    Plans {
        /// The plan to print, or a program that a plan names, such as papers/plumtree.py.
        name: Option<String>,
    },
    /// Writes a plan and a Python program to start from.
    New {
        /// The folder to create. Its name becomes that of the plan.
        folder: PathBuf,
    },
    /// Joins the results of `run --part`, and writes their report.
    Merge(MergeArguments),
    /// Shows a running or finished experiment in a browser.
    Page(PageArguments),
    /// Runs one node on this machine for `run --await-nodes` on another.
    Standby(StandbyArguments),
    /// Removes what a killed run left behind: processes, namespaces, containers, networks.
    Clean(InstanceArguments),
}

fn main() -> ExitCode {
    if let Some(tool) = Tool::of_this_process() {
        return tool.main();
    }

    execute(Cli::parse().command).unwrap_or_else(|error| {
        print_error(&error);
        ExitCode::FAILURE
    })
}

#[tokio::main(flavor = "current_thread")]
async fn execute(command: LabCommand) -> anyhow::Result<ExitCode> {
    match command {
        LabCommand::Run(arguments) => return run::run(&arguments).await,
        LabCommand::Check { plan } => master::cli::check_plan(&ShippedPlans::unpack()?.find(&plan)?)?,
        LabCommand::Report(arguments) => arguments.run()?,
        LabCommand::Compare(arguments) => return Ok(arguments.run()),
        LabCommand::Plans { name } => plans::print(name.as_deref())?,
        LabCommand::New { folder } => new::create(&folder)?,
        LabCommand::Merge(arguments) => arguments.run()?,
        LabCommand::Page(arguments) => gossip_page::cli::serve(arguments).await?,
        LabCommand::Standby(arguments) => arguments.run(tool::node_program()?).await?,
        LabCommand::Clean(arguments) => master::cli::clean_up(&arguments).await?,
    }
    Ok(ExitCode::SUCCESS)
}
