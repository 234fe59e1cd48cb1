//! Implements `hearsay schedule add`, which saves a job, a patch or an `update sync` at the server, to be run on
//! request or at set times. A *patch* upgrades the hosts' packages, and a *sync* installs the latest release of a
//! component (a named piece of software) on the hosts that lack it.

use std::path::PathBuf;

use clap::{Arg, ArgGroup};
use serde_json::{Value, json};

use super::{SCHEDULES_PATH, show};
use crate::admin::exposure::PrivateFile;
use crate::admin::job_file;
use crate::admin::patch::apply;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(group = ArgGroup::new("work").required(true).args(["job", "patch", "sync"]), mut_args = adapt_patch_flag)]
pub(crate) struct ScheduleAddArguments {
    /// Name of the schedule.
    name: String,
    /// Its times: minute, hour, day, month and weekday, or a word such as @daily. Default: only on request.
    #[arg(long, value_name = "EXPR", requires = "zone")]
    cron: Option<String>,
    /// Time zone of --cron, such as Europe/Berlin or UTC.
    #[arg(long, requires = "cron")]
    zone: Option<String>,
    /// Replace the schedule of this name, if there is one, and become its owner.
    #[arg(long)]
    replace: bool,
    /// Save the job of this file. It and the files that it names are read now.
    #[arg(long, value_name = "FILE")]
    job: Option<PathBuf>,
    /// Value of a parameter that the job file declares. May be repeated.
    #[arg(long, value_name = "NAME=VALUE", conflicts_with_all = ["patch", "sync"])]
    param: Vec<String>,
    /// Save an `update sync` of this component, with the flags under Rollout.
    #[arg(long, value_name = "COMPONENT", requires = "on")]
    sync: Option<String>,
    /// With --sync: skip a host on which somebody has installed a newer version by hand.
    #[arg(long, conflicts_with_all = ["job", "patch"])]
    skip_newer: bool,
    /// Save a patch, with the packages and flags of `hearsay patch apply`.
    #[arg(long, requires = "on")]
    patch: bool,
    #[command(flatten)]
    apply: apply::PatchApplyArguments,
}

/// Adapts a flag of `patch apply` to this command, so that it is accepted only with the kinds of work that it applies
/// to. The command's own flags are returned unchanged.
fn adapt_patch_flag(flag: Arg) -> Arg {
    match flag.get_id().as_str() {
        "name" | "cron" | "zone" | "replace" | "job" | "param" | "sync" | "skip_newer" | "patch" => flag,
        "dry_run" => flag
            .help("Check the schedule and print its next runs, but do not save it")
            .help_heading(None),
        "key" | "detach" => flag.hide(true).conflicts_with_all(["job", "patch", "sync"]),
        "on" | "canary" | "parallel" | "skip_absent" | "ignore_services" => flag.required(false).conflicts_with("job"),
        _ if flag.is_positional() => flag.conflicts_with_all(["job", "sync"]),
        _ => flag.conflicts_with_all(["job", "sync"]).help_heading("Patch"),
    }
}

impl ScheduleAddArguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let Self {
            name,
            cron,
            zone,
            replace,
            job,
            param,
            sync,
            skip_newer,
            patch: _,
            apply,
        } = self;
        let mut body = json!({ "name": name, "cron": cron, "zone": zone });
        let dry_run = apply.rollout.dry_run;
        let path = |dry_run| format!("{SCHEDULES_PATH}?replace={replace}&dry_run={dry_run}");

        // The old schedule is read only for the warning below, so a failure to read it is ignored.
        let old = if replace && cron.is_none() {
            client.get(&format!("{SCHEDULES_PATH}/{}", encode(&name))).await.ok()
        } else {
            None
        };
        let old_cron = old.and_then(|old| parse::<Value>(&old).ok()?["cron"].as_str().map(output::escape));
        if let Some(old) = old_cron {
            output::warn(format_args!(
                "warning: {name} is due at `{old}`. Without --cron and --zone its replacement runs only on request"
            ));
        }

        if let Some(file) = job {
            let (mut spec, mut local_files) = job_file::read(&file, &param)?;
            if !dry_run {
                // A dry run comes first, so that a mistake in the name or the time is found before the upload.
                body["job"] = json!(spec);
                client.send("POST", &path(true), &body.to_string()).await?;
                local_files.upload(client, &mut spec).await?;
            }

            // The user is warned of local files that not everybody may read, because the job could expose them.
            local_files.private.iter().for_each(PrivateFile::warn_in_advance);
            body["job"] = json!(spec);
        } else if let Some(component) = sync {
            body["sync"] = json!({ "component": component });
            apply.rollout.add_to_body(&mut body["sync"])?;
            if skip_newer {
                body["sync"]["skip_newer"] = true.into();
            }
        } else {
            body["patch"] = apply.prepare_body(client).await?;
        }

        let response = client.send("POST", &path(dry_run), &body.to_string()).await?;
        show::print_saved(&response, dry_run, json)
    }
}
