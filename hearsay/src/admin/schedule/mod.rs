//! Implements `hearsay schedule`. A schedule is a job, a patch or an `update sync` that is saved at the server, which
//! runs it on request or at set times.

mod add;
mod edit;
mod show;

use hearsay_control::model::job::JobId;
use serde::Deserialize;
use serde_json::json;

use super::follow::{self, Interrupts, OutputStyle};
use super::job_file::parse_values;
use super::submit;
use super::update::{self, UpdateFamily};
use super::view::Job;
use crate::client::{Client, encode, parse};
use crate::error::Error;
use crate::output;

pub(super) const EXAMPLES: &str = "\
Examples:
  hearsay schedule add backup --job backup.toml --cron '30 2 * * *' --zone Europe/Berlin
  hearsay schedule add security --patch --security --on all --cron '0 4 * * sun' --zone UTC
  hearsay schedule add new-hosts --sync web --on role=front --cron @hourly --zone UTC
  hearsay schedule add flush --job flush.toml
  hearsay schedule run flush --param cache=pages
  hearsay schedule allow flush helpdesk
  hearsay schedule edit backup --cron '0 3 * * *' --catch-up 2h";

/// The API route of the schedules.
const SCHEDULES_PATH: &str = "/api/schedules";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ScheduleCommand {
    /// Save a job, a patch or an `update sync`. It runs with your rights, on the hosts that fit at each run.
    ///
    /// Work that is invalid or selects no host is refused. An obstacle that may pass, such as an absent host, is a
    /// warning. A server may have 1,000 schedules.
    Add(Box<add::ScheduleAddArguments>),
    /// Change the times, the owner, the hosts, a parameter or the job, and keep the rest.
    Edit(Box<edit::ScheduleEditArguments>),
    /// Print the job file of a schedule, without secret values.
    ///
    /// Markers stand for the values of `env` and `secret_env`, standard input and the content of files. `edit --job`
    /// keeps the saved value at each, whereas `add` and `job submit` refuse them. A patch or a sync has no job file,
    /// and needs --json.
    Export(edit::ScheduleExportArguments),
    /// Let an account run a schedule and read the output of its runs. The account needs no role.
    ///
    /// It needs an admin of the schedule's clusters who has logged in with a password. The account cannot see the
    /// commands, or cancel or retry a run. The grant stays when the schedule is edited or replaced.
    Allow(GranteeArguments),
    /// Take away the right that `allow` has given.
    Deny(GranteeArguments),
    /// List the schedules with their next and last runs.
    Ls,
    /// Print a schedule with its work, its next runs and its last events.
    Show {
        /// Name of the schedule.
        name: String,
    },
    /// Start a run now, and follow it to its end. Ctrl-C cancels it.
    ///
    /// A paused schedule can be run too. A job waits its turn behind earlier runs, of which 20 may be open. A patch or
    /// a sync is refused until its last run has ended.
    Run(ScheduleRunArguments),
    /// Pass over the due times until `resume`. A run that has started continues.
    Pause {
        /// Name of the schedule.
        name: String,
    },
    /// Continue with the next due time.
    Resume {
        /// Name of the schedule.
        name: String,
    },
    /// Remove a schedule. A run that has started continues.
    Rm {
        /// Name of the schedule.
        name: String,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct GranteeArguments {
    /// Name of the schedule.
    name: String,
    /// Name of the account.
    account: String,
}

impl GranteeArguments {
    async fn send(self, client: &Client, method: &str) -> Result<(), Error> {
        hearsay_control::model::text::check_name("the account", &self.account).map_err(Error::usage)?;
        let path = format!("{}/grants/{}", schedule_path(&self.name)?, self.account);
        client.send(method, &path, "").await.map(drop)
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct ScheduleRunArguments {
    /// Name of the schedule.
    name: String,
    /// Value of a parameter for this run. `schedule show` lists the parameters. May be repeated.
    ///
    /// A value is inserted unchanged, or the run is refused. One that is not among the choices may have 4,096 bytes. It
    /// may not be empty, begin with -, have a control character, or be . or .. between slashes. Without a pattern, it
    /// may also not have /, or begin with +, @ or ~. Only `secret_env` and the whole of `stdin` take any text.
    ///
    /// In a shell's line, a script or a path, it may have only letters, digits and `_-.,:=@%+/`. In `on`, it may only
    /// narrow the default. A program, the name of an option, the start of a path, and keys such as `user` need choices.
    #[arg(long, value_name = "NAME=VALUE")]
    param: Vec<String>,
    /// Key of the request. The same key means the same run, so a repeated command starts nothing twice.
    #[arg(long, value_parser = submit::key)]
    key: Option<String>,
    /// Print the number of the job, patch or update, and do not wait.
    #[arg(long, conflicts_with_all = ["group", "quiet"])]
    detach: bool,
    #[command(flatten)]
    style: OutputStyle,
}

/// The server's response to a request that runs a schedule now.
#[derive(Deserialize)]
struct StartedRun {
    /// The kind of the schedule's work: `patch`, `sync`, or otherwise a job.
    kind: String,
    /// The number of the job, patch or update. It is `None` if a sync found no host that lacks the latest release.
    job: Option<JobId>,
    /// True if the idempotency key had been used before, so that nothing new was started.
    replayed: bool,
}

impl ScheduleCommand {
    pub(crate) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        match self {
            Self::Add(arguments) => arguments.run(client, json).await,
            Self::Edit(arguments) => arguments.run(client, json).await,
            Self::Export(arguments) => arguments.run(client, json).await,
            Self::Allow(arguments) => arguments.send(client, "PUT").await,
            Self::Deny(arguments) => arguments.send(client, "DELETE").await,
            Self::Ls => show::print_list(&client.get(&format!("{SCHEDULES_PATH}?obstacles=true")).await?, json),
            Self::Show { name } => show::print_details(&client.get(&schedule_path(&name)?).await?, json),
            Self::Run(arguments) => arguments.run(client, json).await,
            Self::Pause { name } => show::print_state(
                &client.send("POST", &(schedule_path(&name)? + "/pause"), "").await?,
                json,
            ),
            Self::Resume { name } => show::print_state(
                &client.send("POST", &(schedule_path(&name)? + "/resume"), "").await?,
                json,
            ),
            Self::Rm { name } => client.send("DELETE", &schedule_path(&name)?, "").await.map(drop),
        }
    }
}

/// Validates the name of a schedule, and returns the schedule's path in the API.
fn schedule_path(name: &str) -> Result<String, Error> {
    hearsay_control::model::text::check_name("the schedule", name).map_err(Error::usage)?;
    Ok(format!("{SCHEDULES_PATH}/{}", encode(name)))
}

impl ScheduleRunArguments {
    async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let Self { name, param, key, detach, style } = self;
        let path = schedule_path(&name)?;
        let body = if param.is_empty() {
            String::new()
        } else {
            let values = parse_values(&param)?;
            if values.len() < param.len() {
                return Err(Error::Usage(
                    "--param names a parameter twice: give each one value".to_owned(),
                ));
            }

            json!({ "values": values }).to_string()
        };

        let has_key = key.is_some();
        let interrupts = (!detach).then(Interrupts::catch).transpose()?;

        let text = submit::post_idempotent(client, &(path + "/run"), &body, key).await?;
        let StartedRun { kind, job, replayed } = parse(&text)?;

        let (noun, family) = match kind.as_str() {
            "patch" => ("patch", Some(UpdateFamily::Patches)),
            "sync" => ("update", Some(UpdateFamily::Updates)),
            _ => ("job", None),
        };
        if let Some(id) = job.filter(|_| has_key && replayed) {
            output::warn(format_args!("the key belongs to {noun} {id}: nothing new starts"));
        }

        // `interrupts` is `None` with `--detach`, and `family` is `None` for a plain job.
        match (job, interrupts, family) {
            (None, ..) | (_, None, _) if json => output::print_json(&text),
            (None, ..) => output::print("no host is lagging"),
            (Some(id), None, _) => output::print(format_args!("{noun} {id}")),
            (Some(id), Some(interrupts), Some(family)) => {
                update::follow_new(client, family, id, json, interrupts).await
            }
            (Some(id), interrupts, None) => {
                follow::run(client, &Job::fetch(client, id).await?, style, json, interrupts).await
            }
        }
    }
}
