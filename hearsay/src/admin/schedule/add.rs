//! Implements `hearsay schedule add`, which saves a job, a patch or an `update sync` at the server, to be run on
//! request or at set times.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgGroup};
use hearsay_control::model::duration;
use serde_json::{Value, json};

use super::{SCHEDULES_PATH, show};
use crate::admin::job_file::parse_values;
use crate::admin::job_file::saved::SavedJobFile;
use crate::admin::patch::apply;
use crate::client::Client;
use crate::error::Error;

#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(group = ArgGroup::new("work").required(true).args(["job", "patch", "sync"]), mut_args = adapt_patch_flag)]
pub(crate) struct ScheduleAddArguments {
    /// Name of the schedule.
    name: String,
    /// Its times: minute, hour, day, month and weekday, or a word such as @daily. Default: those of the schedule
    /// that it replaces, or else only on request.
    ///
    /// The rules are those of Debian's cron: if neither the day nor the weekday begins with *, either may match.
    /// `tue#2` is the second Tuesday, and `L` the last day of the month. With six fields, the first is the second. The
    /// words are @hourly, @daily, @weekly, @monthly and @yearly.
    ///
    /// When the clocks change, a fixed time runs once: after a skipped hour, or in the first of a repeated one. If the
    /// minute or the hour begins with *, it follows the clock.
    #[arg(long, value_name = "EXPR", requires = "zone")]
    cron: Option<String>,
    /// With --replace: remove the times, so that it runs only on request.
    #[arg(long, conflicts_with = "cron", requires = "replace")]
    no_cron: bool,
    /// Time zone of --cron, such as Europe/Berlin or UTC.
    #[arg(long, requires = "cron")]
    zone: Option<String>,
    /// Start a run that was missed, for example during a restart of the server, at most this late, such as 2h.
    ///
    /// Only the latest missed time starts, and the delay may be 31 days. A time from before `server restore` never
    /// starts. A time that the server has refused starts when an edit within the delay changes the owner, the work or
    /// the hosts.
    #[arg(long, value_name = "DELAY", requires = "cron", value_parser = duration::parse)]
    catch_up: Option<Duration>,
    /// Replace the schedule of this name, if there is one, and become its owner.
    ///
    /// It keeps its events, its grants and its pause. Repeat the --param of its saved values.
    #[arg(long)]
    replace: bool,
    /// Save the job of this file. It and the files that it names are read now.
    #[arg(long, value_name = "FILE")]
    job: Option<PathBuf>,
    /// Saved value of a parameter that the job file declares. May be repeated.
    ///
    /// With --cron, each parameter needs a saved value or a default. Only an operator can override the saved value of a
    /// parameter that has neither choices nor a pattern. A parameter in the name of a local file is replaced for good.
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
        "name" | "cron" | "no_cron" | "zone" | "catch_up" | "replace" | "job" | "param" | "sync" | "skip_newer"
        | "patch" => flag,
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
            no_cron,
            zone,
            catch_up,
            replace,
            job,
            param,
            sync,
            skip_newer,
            patch: _,
            apply,
        } = self;
        let mut body = json!({ "name": name, "zone": zone });
        if cron.is_some() || no_cron {
            body["cron"] = cron.into();
        }
        if let Some(delay) = catch_up {
            body["catch_up"] = duration::format(delay).into();
        }
        let dry_run = apply.rollout.dry_run;
        let path = |dry_run| format!("{SCHEDULES_PATH}?replace={replace}&dry_run={dry_run}");

        if let Some(file) = job {
            let mut file = SavedJobFile::read(&file, parse_values(&param)?)?;
            if !dry_run && file.needs_upload() {
                // A dry run comes first, so that a mistake in the name or the time is found before the upload.
                save_job(client, &path(true), body.clone(), &file).await?;
                file.upload(client).await?;
            }

            file.print_warnings();
            let response = save_job(client, &path(dry_run), body, &file).await?;
            return show::print_saved(&response, dry_run, json);
        } else if let Some(component) = sync {
            body["sync"] = json!({ "component": component });
            apply.rollout.add_to_body(&mut body["sync"])?;
            body["sync"]["skip_newer"] = skip_newer.into();
        } else {
            body["patch"] = apply.prepare_body(client).await?;
        }

        let response = client.send("POST", &path(dry_run), &body.to_string()).await?;
        show::print_saved(&response, dry_run, json)
    }
}

/// Sends the request that saves a job, and returns the response. `request` has the schedule's name and times.
async fn save_job(client: &Client, path: &str, mut request: Value, file: &SavedJobFile) -> Result<String, Error> {
    let (job, values) = file.job_and_values()?;
    request["job"] = job;
    if !values.is_empty() {
        request["values"] = json!(values);
    }

    client.send("POST", path, &request.to_string()).await
}
