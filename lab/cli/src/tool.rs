//! Starts the laboratory's other programs, which this executable contains.
//!
//! Each runs as a process of its own. So a simulation that runs out of memory still gets its report, and the page can
//! have a low priority.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use gossip_records::circumstances::{COMMIT_VARIABLE, DIRTY_VARIABLE};
use hearsay_base::terminal::program_name;
use tokio::process::Command;

/// A program that this executable becomes if it is started under that name.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Tool {
    Master,
    Simulator,
    Analysis,
    Page,
}

impl Tool {
    /// The master's container starts a copy of this executable, whose file is called `gossip-master`.
    pub(crate) fn of_this_process() -> Option<Self> {
        let name = program_name();
        let tools = [Self::Master, Self::Simulator, Self::Analysis, Self::Page];
        tools.into_iter().find(|tool| tool.name() == name)
    }

    pub(crate) fn main(self) -> ExitCode {
        match self {
            Self::Master => master::cli::main(),
            Self::Simulator => gossip_sim::cli::main(),
            Self::Analysis => analysis::cli::main(),
            Self::Page => gossip_page::cli::main(),
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Master => "gossip-master",
            Self::Simulator => "gossip-sim",
            Self::Analysis => "gossip-analysis",
            Self::Page => "gossip-page",
        }
    }

    pub(crate) fn command(self) -> anyhow::Result<Command> {
        let mut command = Command::new(own_path()?);
        command.arg0(self.name());

        // Otherwise a result would name the commit of whichever checkout holds the plan.
        if std::env::var_os(COMMIT_VARIABLE).is_none_or(|commit| commit.is_empty()) {
            command.env(COMMIT_VARIABLE, env!("BUILD_COMMIT"));
            command.env(DIRTY_VARIABLE, env!("BUILD_DIRTY"));
        }
        Ok(command)
    }
}

/// Returns the path of the nodes' program, which is installed beside this one.
pub(crate) fn node_program() -> anyhow::Result<PathBuf> {
    Ok(own_path()?.with_file_name("hearsay-lab-node"))
}

pub(crate) fn own_path() -> anyhow::Result<PathBuf> {
    std::env::current_exe().context("cannot find this program's own file")
}
