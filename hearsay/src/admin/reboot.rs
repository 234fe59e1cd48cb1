//! Implements `hearsay reboot`. It submits a job that reboots the chosen hosts, or with `--rolling` a patch that
//! changes no package and reboots them, because patches know how to respect services.
//!
//! A *member* is one role of a service on one host.

use std::collections::BTreeSet;
use std::time::Duration;

use control::model::action::{Action, Reboot};
use control::model::duration;
use control::model::job::NewJob;
use control::model::options::HostOptions;
use control::model::spec::Parallel;
use serde::Deserialize;
use serde_json::{Value, json};

use super::submit::{self, SubmitFlags};
use super::target::TargetFlags;
use super::update::UpdateFamily;
use super::update::rollout::RolloutFlags;
use super::update::show::abbreviate_hosts;
use crate::client::Client;
use crate::error::Error;
use crate::output::{self, escape};

#[derive(Debug, clap::Args)]
pub(crate) struct RebootArguments {
    /// Only print the hosts, and what the job would wait for.
    #[arg(long)]
    dry_run: bool,
    /// Reboot the hosts of a service one at a time, when it can spare them, and wait for their units and members. One
    /// host goes first, and then a tenth at a time, unless --parallel names another number.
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
    /// With --rolling: reboot hosts although their services cannot spare them. A quorum may be lost.
    #[arg(long, requires = "rolling")]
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
        let spec = target.into_job("reboot", Action::Reboot(Reboot {}), HostOptions::default())?;

        if rolling {
            let (key, detach) = submit.into_key_and_detach();
            let mut body = rolling_patch(&spec, ready, soak);
            body["force"] = force.into();
            body["ignore_services"] = ignore_services.into();
            let flags = RolloutFlags::without_hosts(key, dry_run, detach);
            return flags.run(client, UpdateFamily::Patches, &body.to_string(), json).await;
        }

        // The warning is only advice, so a server that cannot give it must not prevent the reboot.
        for warning in member_warnings(client, &spec).await.unwrap_or_default() {
            output::warn(warning);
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

/// Returns a warning for each running service that has a member on one of the job's hosts.
async fn member_warnings(client: &Client, spec: &NewJob) -> Result<Vec<String>, Error> {
    #[derive(Deserialize)]
    struct ListedService {
        name: String,
        wanted: String,
        members: Vec<ListedMember>,
    }

    #[derive(Deserialize)]
    struct ListedMember {
        host: String,
        #[serde(default)]
        kept_down: bool,
    }

    let mut services: Vec<ListedService> = client.get_json("/api/services").await?;
    services.retain(|service| service.wanted == "running");
    if services.is_empty() {
        return Ok(Vec::new());
    }

    let chosen = submit::planned_hosts(client, spec).await?;
    let warning = |service: &ListedService| {
        let running = service.members.iter().filter(|member| !member.kept_down);
        let hosts = running.map(|member| &member.host);
        let hosts = Vec::from_iter(hosts.filter(|host| chosen.contains(*host)).collect::<BTreeSet<_>>());
        (!hosts.is_empty()).then(|| {
            format!(
                "warning: the service {} has members on {}, and is not asked whether it can spare them: --rolling asks",
                escape(&service.name),
                abbreviate_hosts(&hosts)
            )
        })
    };
    Ok(services.iter().filter_map(warning).collect())
}
