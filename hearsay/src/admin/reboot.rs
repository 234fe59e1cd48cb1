//! Implements `hearsay reboot`, which submits a job that reboots the chosen hosts.

use control::model::action::{Action, Reboot};
use control::model::options::HostOptions;

use super::submit::{self, SubmitFlags};
use super::target::TargetFlags;
use crate::client::Client;
use crate::error::Error;

#[derive(Debug, clap::Args)]
pub(crate) struct RebootArguments {
    /// Only print the hosts, and what the job would wait for.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    target: TargetFlags,
    #[command(flatten)]
    submit: SubmitFlags,
}

impl RebootArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let spec = self
            .target
            .into_job("reboot", Action::Reboot(Reboot {}), HostOptions::default())?;
        if self.dry_run {
            submit::print_plan(client, &spec, json).await
        } else {
            let private_files = &[];
            self.submit.run(client, &spec, private_files, json).await
        }
    }
}
