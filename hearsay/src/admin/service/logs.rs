//! Implements `hearsay service logs`. It starts a job that prints the latest output of a service's members, and follows
//! that job.

use serde_json::json;

use super::ServiceSelector;
use super::request::expand_hosts;
use crate::admin::follow::{self, Interrupts, OutputStyle};
use crate::admin::submit;
use crate::client::{Client, parse};
use crate::error::Error;

#[derive(Debug, clap::Args)]
pub(crate) struct ServiceLogsArguments {
    #[command(flatten)]
    service: ServiceSelector,
    /// Only the members on these hosts.
    #[arg(long, value_name = "HOSTS")]
    on: Option<String>,
    /// Number of lines of each member.
    #[arg(long, short = 'n', default_value_t = 100)]
    lines: u32,
    /// Print new output too, until Ctrl-C.
    #[arg(long, short)]
    follow: bool,
}

impl ServiceLogsArguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        // `expand_hosts` replaces each `@FILE` by the hosts that the file lists.
        let body = json!({ "on": expand_hosts(self.on)?, "lines": self.lines, "follow": self.follow }).to_string();
        let path = format!("{}/logs", self.service.resolve_path(client).await?);

        let interrupts = Interrupts::catch()?;
        // This command has no flag with which the user could choose the request's idempotency key.
        let user_key = None;
        let job = parse(&submit::post_idempotent(client, &path, &body, user_key).await?)?;
        follow::run(client, &job, OutputStyle::live(), json, Some(interrupts)).await
    }
}
