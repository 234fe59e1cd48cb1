//! Implements `hearsay apply`, which starts the update that makes hosts match a folder, and follows it.

use std::time::Duration;

use hearsay_control::model::duration;
use hearsay_control::model::spec::Parallel;
use serde_json::json;

use super::folder::FolderArguments;
use crate::admin::submit;
use crate::admin::update::rollout::{RolloutFlags, ServicesFlag};
use crate::client::Client;
use crate::error::Error;

const EXAMPLES: &str = "\
Examples:
  hearsay apply fleet
  hearsay apply fleet --on env=test
  hearsay update rollback 12
  hearsay update sync fleet --on all";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ApplyArguments {
    #[command(flatten)]
    folder: FolderArguments,
    /// Number of hosts that try each change before the others get it. Default: 1.
    #[arg(long, value_name = "NUMBER", help_heading = "Rollout")]
    canary: Option<u32>,
    /// Number of hosts that change at once, also in a rollback, or a percentage such as 25%. 0: all. Default: a tenth,
    /// rounded up.
    #[arg(long, value_name = "NUMBER", help_heading = "Rollout")]
    parallel: Option<Parallel>,
    /// Time within which a changed host must be healthy. Default: 1m.
    #[arg(long, value_parser = duration::parse, value_name = "TIME", help_heading = "Rollout")]
    ready: Option<Duration>,
    /// Time for which a canary must then stay healthy. For the other hosts it is at most a second. Default: 5s.
    #[arg(long, value_parser = duration::parse, value_name = "TIME", help_heading = "Rollout")]
    soak: Option<Duration>,
    /// Interval at which the hosts later check their health and search for drift. Default: 1m.
    #[arg(long, value_parser = duration::parse, value_name = "TIME", help_heading = "Rollout")]
    every: Option<Duration>,
    /// Time for each of preparing, changing and restoring a host, beside --ready and --soak. Default: 10m.
    #[arg(long, value_parser = duration::parse, value_name = "TIME", help_heading = "Rollout")]
    timeout: Option<Duration>,
    /// Apply the folder although a host is inconsistent. All files count as changed, so all their units are reloaded.
    #[arg(long, help_heading = "Rollout")]
    force: bool,
    /// Key of the request. A repeated command with the same key starts nothing twice.
    #[arg(long, value_parser = submit::key, help_heading = "Rollout")]
    key: Option<String>,
    /// Print the number, and do not wait. `hearsay update show --follow` waits later.
    #[arg(long, help_heading = "Rollout")]
    detach: bool,
    #[command(flatten, next_help_heading = "Rollout")]
    services: ServicesFlag,
}

impl ApplyArguments {
    pub(in crate::admin) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let mut request = self.folder.read()?;
        let body = &mut request.body;
        body["canary"] = json!(self.canary);
        body["parallel"] = json!(self.parallel);
        body["force"] = json!(self.force);
        body["ignore_services"] = json!(self.services.ignore_services);
        for (key, time) in [
            ("ready", self.ready),
            ("soak", self.soak),
            ("every", self.every),
            ("timeout", self.timeout),
        ] {
            body[key] = json!(time.map(duration::format));
        }

        let dry_run = false;
        let flags = RolloutFlags::without_hosts(self.key, dry_run, self.detach);
        flags
            .run_at(client, &request.route("apply"), &request.body.to_string(), json)
            .await
    }
}
