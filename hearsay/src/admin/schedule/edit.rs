//! Implements `hearsay schedule edit`, which changes single parts of a schedule, and `hearsay schedule export`, which
//! prints its job file. Neither needs the files from which the schedule was made.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ArgGroup;
use hearsay_control::model::duration;
use hearsay_control::template::{Values, withheld};
use serde::Deserialize;
use serde_json::{Value, json};
use similar::TextDiff;

use super::{schedule_path, show};
use crate::admin::job_file::saved::SavedJobFile;
use crate::admin::job_file::{parse_values, write};
use crate::admin::target;
use crate::admin::view::shell_quote;
use crate::client::{Client, parse};
use crate::error::Error;
use crate::output;

/// The flags of which `edit` needs at least one.
const CHANGES: [&str; 10] = [
    "cron",
    "zone",
    "no_cron",
    "catch_up",
    "no_catch_up",
    "owner",
    "on",
    "param",
    "no_param",
    "job",
];

#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(group = ArgGroup::new("change").required(true).multiple(true).args(CHANGES))]
pub(crate) struct ScheduleEditArguments {
    /// Name of the schedule.
    name: String,
    /// Its new times: minute, hour, day, month and weekday, or a word such as @daily.
    #[arg(long, value_name = "EXPR")]
    cron: Option<String>,
    /// Its new time zone, such as Europe/Berlin or UTC.
    #[arg(long)]
    zone: Option<String>,
    /// Run only on request.
    #[arg(long, conflicts_with_all = ["cron", "zone", "catch_up"])]
    no_cron: bool,
    /// Start a run that was missed, for example during a restart of the server, at most this late, such as 2h.
    #[arg(long, value_name = "DELAY", value_parser = duration::parse)]
    catch_up: Option<Duration>,
    /// Do not start a run that was missed.
    #[arg(long, conflicts_with = "catch_up")]
    no_catch_up: bool,
    /// The account whose rights the runs have. Another than your own needs an admin of all clusters.
    ///
    /// If the hosts would reach further clusters with its rights, the edit is refused until you state them with --on.
    #[arg(long, value_name = "ACCOUNT")]
    owner: Option<String>,
    /// Its new hosts, as for `hearsay exec`. You become the owner.
    #[arg(long, value_name = "HOSTS")]
    on: Option<String>,
    /// The stage that gets the hosts of --on, counted from 1. Default: all, if they have the same hosts.
    #[arg(long, value_name = "NUMBER", requires = "on")]
    stage: Option<usize>,
    /// New saved value of a parameter. May be repeated. You become the owner.
    #[arg(long, value_name = "NAME=VALUE")]
    param: Vec<String>,
    /// Remove the saved value of a parameter. May be repeated. You become the owner.
    #[arg(long, value_name = "NAME")]
    no_param: Vec<String>,
    /// Its new job, such as an edited export. Values that the export has withheld are kept. You become the owner.
    ///
    /// An identical job changes nothing, not even the owner. The saved values of the parameters that it still declares
    /// stay, and override its defaults. A parameter in the name of a local file needs its --param again.
    #[arg(long, value_name = "FILE")]
    job: Option<PathBuf>,
    /// Check the change, and print the next runs and how the job would differ, but do not save it.
    #[arg(long)]
    dry_run: bool,
}

/// The server's export of a schedule.
#[derive(Deserialize)]
struct Export {
    name: String,
    cron: Option<String>,
    zone: Option<String>,
    catch_up: Option<String>,
    /// It is `None` for a patch or a sync.
    job: Option<Value>,
    /// The saved values of parameters. Each is a text, or a marker that it is withheld.
    values: BTreeMap<String, Value>,
}

/// What the response to an edit has beside the schedule.
#[derive(Deserialize)]
#[serde(default)]
struct EditResult {
    changed: bool,
    export: EditedWork,
}

#[derive(Default, Deserialize)]
struct EditedWork {
    /// It is `None` for a patch or a sync.
    job: Option<Value>,
}

impl Default for EditResult {
    /// A server that does not compare has saved the edit.
    fn default() -> Self {
        Self { changed: true, export: EditedWork::default() }
    }
}

impl ScheduleEditArguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let path = schedule_path(&self.name)?;
        let mut values = parse_values(&self.param)?;
        let mut body = self.plain_changes()?;

        let mut old_job = None;
        if let Some(file) = &self.job {
            let export: Export = client.get_json(&format!("{path}/export")).await?;
            let mut file = self.read_job(&export, file, values.clone())?;
            old_job = export.job;
            // A dry run uploads too, because a large file is a part of the job only by its artifact.
            file.upload(client).await?;
            file.print_warnings();

            let (job, declared_values) = file.job_and_values()?;
            values.retain(|name, _| declared_values.contains_key(name));
            body["job"] = job;
        }

        let removed = self.no_param.iter().map(|name| (name.clone(), Value::Null));
        let set = values.into_iter().map(|(name, value)| (name, value.into()));
        body["values"] = Value::Object(removed.chain(set).collect());

        let path = format!("{path}?dry_run={}", self.dry_run);
        let response = client.send("PATCH", &path, &body.to_string()).await?;
        let EditResult { changed, export } = parse(&response)?;
        if !changed && !json {
            return output::print(format_args!("schedule {} is unchanged", self.name));
        }
        if let Some((old, new)) = old_job.zip(export.job).filter(|_| self.dry_run && !json) {
            print_difference(old, new)?;
        }
        show::print_saved(&response, self.dry_run, json)?;

        let changes_work =
            self.on.is_some() || self.job.is_some() || !self.param.is_empty() || !self.no_param.is_empty();
        if changes_work && !json {
            show::print_edited_work(&response)?;
        }
        Ok(())
    }

    /// Returns the body of the request with all changes but those of the job and its parameters.
    fn plain_changes(&self) -> Result<Value, Error> {
        let mut body = json!({ "zone": self.zone, "owner": self.owner, "stage": self.stage });
        if self.cron.is_some() || self.no_cron {
            body["cron"] = json!(self.cron);
        }
        if self.catch_up.is_some() || self.no_catch_up {
            body["catch_up"] = json!(self.catch_up.map(duration::format));
        }
        if let Some(on) = &self.on {
            body["on"] = target::expand_host_files(on, Path::new(""))?.into();
        }
        Ok(body)
    }

    /// Reads the new job file. The schedule's saved values in `export` still apply to it.
    fn read_job(&self, export: &Export, file: &Path, values: Values) -> Result<SavedJobFile, Error> {
        let kept = export.values.iter().filter(|(name, _)| !self.no_param.contains(name));
        let kept = kept.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())));
        let file = SavedJobFile::read_replacement(file, kept.collect(), values)?;

        for name in export.values.keys().filter(|name| !file.declares(name)) {
            output::warn(format_args!(
                "warning: the new job has no parameter {name}, so its saved value is dropped"
            ));
        }

        // Release 0.1.3 has inserted the values of --param into the job, so the server cannot keep them.
        let defaults = file.parameters_with_default();
        if !defaults.is_empty() && export.job.as_ref().is_some_and(|job| job.get("parameters").is_none()) {
            output::warn(format_args!(
                "warning: these parameters take their defaults: {}. If {} was saved with --param, repeat that",
                defaults.join(", "),
                self.name
            ));
        }
        Ok(file)
    }
}

/// Prints the lines in which the files of two exported jobs differ, if there are any.
fn print_difference(old: Value, new: Value) -> Result<(), Error> {
    let (old, new) = (write::to_toml(old)? + "\n", write::to_toml(new)? + "\n");
    let diff = TextDiff::from_lines(&old, &new);
    let diff = diff.unified_diff().header("saved", "new").to_string();
    diff.lines().try_for_each(|line| output::print(output::escape(line)))
}

#[derive(Debug, clap::Args)]
pub(crate) struct ScheduleExportArguments {
    /// Name of the schedule.
    name: String,
    /// Also write the values of `env`, standard input and the content of files. It needs the role admin.
    #[arg(long)]
    with_values: bool,
}

impl ScheduleExportArguments {
    pub(super) async fn run(self, client: &Client, json: bool) -> Result<(), Error> {
        let path = format!("{}/export?with_values={}", schedule_path(&self.name)?, self.with_values);
        let response = client.get(&path).await?;
        if json {
            return output::print_json(&response);
        }

        let mut export: Export = parse(&response)?;
        let job = export.job.take().ok_or_else(|| {
            Error::Failed(format!(
                "{} is a patch or a sync, which has no job file: --json prints its settings",
                self.name
            ))
        })?;

        let mut comments = vec![export.add_command()];
        if !withheld::markers(&job).is_empty() {
            comments.push(format!(
                "Write each withheld value, or keep it with: hearsay schedule edit {} --job FILE",
                export.name
            ));
        }
        for comment in comments {
            output::print(format_args!("# {}", output::escape(&comment)))?;
        }
        output::print(write::to_toml(job)?)
    }
}

impl Export {
    /// Returns the command that would add this schedule again, with what its job file does not say.
    fn add_command(&self) -> String {
        let mut words = vec![format!("hearsay schedule add {} --job FILE", self.name)];
        for (flag, value) in [("cron", &self.cron), ("zone", &self.zone), ("catch-up", &self.catch_up)] {
            words.extend(value.as_deref().map(|value| format!("--{flag} {}", shell_quote(value))));
        }
        for (name, value) in &self.values {
            // A shell refuses the brackets, so nobody saves this word as a password by mistake.
            let value = value.as_str().map_or("<VALUE>".into(), shell_quote);
            words.push(format!("--param {name}={value}"));
        }
        words.join(" ")
    }
}
