//! Implements `hearsay reboot`. It submits a job that reboots the chosen hosts. With `--rolling` it starts a patch that
//! changes no package instead, because a patch begins with one host, and checks the daemons after the boot.

use std::time::Duration;

use hearsay_control::model::action::{Action, Reboot};
use hearsay_control::model::duration;
use hearsay_control::model::job::NewJob;
use hearsay_control::model::options::HostOptions;
use hearsay_control::model::spec::Parallel;
use serde_json::{Value, json};

use super::submit::{self, SubmitFlags};
use super::target::TargetFlags;
use super::update::UpdateFamily;
use super::update::rollout::RolloutFlags;
use crate::client::Client;
use crate::error::Error;

#[derive(Debug, clap::Args)]
pub(crate) struct RebootArguments {
    /// Only print the hosts, and what the job would wait for.
    #[arg(long)]
    dry_run: bool,
    /// Also wait for each host's daemons, and reboot the leaders of services last. One host goes first, and then a
    /// tenth at a time, unless --parallel names another number.
    #[arg(long, conflicts_with_all = ["tolerate", "keep_going", "wait", "cancel_on_close", "group", "quiet"])]
    rolling: bool,
    /// With --rolling: time within which units and members must be back after the boot. Default: 1m.
    #[arg(long, requires = "rolling", value_parser = duration::parse, value_name = "TIME")]
    ready: Option<Duration>,
    /// With --rolling: time for which the members must then stay healthy. Default: 10s.
    #[arg(long, requires = "rolling", value_parser = duration::parse, value_name = "TIME")]
    soak: Option<Duration>,
    /// With --rolling: reboot a host although one of its components is inconsistent.
    #[arg(long, requires = "rolling")]
    force: bool,
    /// Reboot hosts without turns, and although their services cannot spare them. A quorum may be lost.
    #[arg(long)]
    ignore_services: bool,
    #[command(flatten)]
    target: TargetFlags,
    #[command(flatten)]
    submit: SubmitFlags,
}

impl RebootArguments {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let Self {
            dry_run,
            rolling,
            ready,
            soak,
            force,
            ignore_services,
            target,
            submit,
        } = self;
        let reboot = Reboot { ignore_services, ..Reboot::default() };
        let spec = target.into_job("reboot", Action::Reboot(reboot), HostOptions::default())?;

        if rolling {
            let (key, detach) = submit.into_key_and_detach();
            let mut body = rolling_patch(&spec, ready, soak);
            body["force"] = force.into();
            body["ignore_services"] = ignore_services.into();
            let flags = RolloutFlags::without_hosts(key, dry_run, detach);
            return flags.run(client, UpdateFamily::Patches, &body.to_string(), json).await;
        }

        if dry_run {
            submit::print_plan(client, &spec, json).await
        } else {
            submit.run(client, &spec, json).await
        }
    }
}

/// Returns the request for a patch that reboots the hosts of this job, and does nothing else.
fn rolling_patch(spec: &NewJob, ready: Option<Duration>, soak: Option<Duration>) -> Value {
    let stage = &spec.stage[0];
    // The job's default is 0, for all hosts at once, so 0 stands for the patch's own default here.
    let parallel = Some(stage.parallel).filter(|&parallel| parallel != Parallel::Hosts(0));

    json!({
        "on": stage.on,
        "parallel": parallel,
        "exclude": ["*"],
        "no_refresh": true,
        "reboot": "always",
        "timeout": duration::format(stage.timeout),
        "ready": ready.map(duration::format),
        "soak": soak.map(duration::format),
    })
}
