//! Implements `hearsay reboot`, which submits a job that reboots the chosen hosts.

use control::model::action::{Action, Reboot};
use control::model::options::HostOptions;

use super::submit::{self, Submit};
use super::target::Target;
use crate::client::Client;
use crate::error::Error;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Only print the hosts, and what the job would wait for.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    submit: Submit,
}

impl Arguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let spec = self
            .target
            .job("reboot", Action::Reboot(Reboot {}), HostOptions::default())?;
        if self.dry_run {
            submit::plan(client, &spec, json).await
        } else {
            self.submit.run(client, &spec, &[], json).await
        }
    }
}
