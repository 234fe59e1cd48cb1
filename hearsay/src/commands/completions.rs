//! Implements `hearsay completions`, which prints a completion script for a shell.

use clap::CommandFactory as _;
use clap_complete::Shell;

use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct CompletionsArguments {
    /// The shell.
    shell: Shell,
}

impl CompletionsArguments {
    pub(crate) fn run(&self) -> Result<(), Error> {
        let mut script = Vec::new();
        clap_complete::generate(
            self.shell,
            &mut crate::FullCommandLine::command(),
            "hearsay",
            &mut script,
        );
        output::print(String::from_utf8_lossy(&script).trim_end())
    }
}
