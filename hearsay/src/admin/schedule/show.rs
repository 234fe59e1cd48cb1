//! Prints the server's responses for `hearsay schedule`, as text or as JSON.

use hearsay_control::model::event::Event;
use hearsay_control::model::job::JobId;
use hearsay_control::model::time::Time;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::admin::job_show::print_stage;
use crate::admin::update::show::abbreviate_hosts;
use crate::admin::view::shell_quote;
use crate::client::parse;
use crate::error::Error;
use crate::output::{self, escape};

/// The number of upcoming due times that are printed. A dry run prints all that the server returns.
const DUE_TIMES_SHOWN: usize = 3;

/// A schedule as the API reports it.
#[derive(Deserialize)]
struct Schedule {
    name: String,
    /// The kind of work that the schedule runs.
    kind: String,
    owner: String,
    cron: Option<String>,
    zone: Option<String>,
    /// The maximum delay with which a missed run starts.
    catch_up: Option<String>,
    paused: bool,
    /// The upcoming due times.
    next: Vec<DueTime>,
    last_run: Option<ScheduleRun>,
    last_skip: Option<SkippedRun>,
    job: Option<SavedJob>,
    /// The request fields of a patch or of a sync. Both are printed in the same way.
    #[serde(alias = "sync")]
    patch: Option<Map<String, Value>>,
    #[serde(default)]
    events: Vec<Event>,
    #[serde(default)]
    description: String,
    /// The hosts on which a run could work now.
    #[serde(default)]
    hosts: Vec<String>,
    #[serde(default)]
    parameters: Vec<Parameter>,
    /// The accounts that may run the schedule without a role.
    #[serde(default)]
    grantees: Vec<String>,
    /// The reason why no run could start now.
    obstacle: Option<String>,
    /// The reason why a run would be refused now. Only the response to a change has it, and it knows more reasons.
    warning: Option<String>,
}

/// A parameter of a saved job.
#[derive(Deserialize)]
struct Parameter {
    name: String,
    description: Option<String>,
    /// The value of a run that gives none, if it may be shown.
    default: Option<String>,
    choices: Option<Vec<String>>,
    pattern: Option<String>,
    required: bool,
    /// True if a run cannot give a value, or only that of an operator.
    fixed: bool,
}

impl Parameter {
    /// Describes the parameter in one line, such as `service=nginx, one of nginx redis`.
    fn label(&self) -> String {
        let mut parts = vec![match &self.default {
            Some(value) => format!("{}={}", self.name, shell_quote(value)),
            None if self.required => format!("{}, required", self.name),
            None => format!("{}=***", self.name),
        }];

        let quoted = |choices: &Vec<String>| Vec::from_iter(choices.iter().map(|choice| shell_quote(choice))).join(" ");
        parts.extend(
            self.choices
                .as_ref()
                .map(|choices| format!("one of {}", quoted(choices))),
        );
        parts.extend(self.pattern.as_ref().map(|pattern| format!("like {pattern}")));
        parts.extend(self.fixed.then(|| "fixed".to_owned()));

        let description = self.description.as_ref().map(|text| format!(": {text}"));
        parts.join(", ") + &description.unwrap_or_default()
    }
}

/// A time at which a schedule is due.
#[derive(Deserialize)]
struct DueTime {
    /// The time as text, in the schedule's time zone.
    local: String,
}

/// One run of a schedule.
#[derive(Deserialize)]
struct ScheduleRun {
    at: Time,
    /// The number of the run's job, or `None` if a sync found no host to update.
    job: Option<JobId>,
    /// The state of that job, or `None` if the job has been deleted.
    state: Option<String>,
    ended_at: Option<Time>,
}

impl ScheduleRun {
    /// Returns the time at which the run ended, or at which it started if it has not ended.
    ///
    /// The end is preferred because a run that has caused later due times to be skipped ends after those skips.
    fn changed_at(&self) -> Time {
        self.ended_at.unwrap_or(self.at)
    }
}

/// A due time at which no run was started.
#[derive(Deserialize)]
struct SkippedRun {
    at: Time,
}

#[derive(Deserialize)]
struct SavedJob {
    keep_going: bool,
    stages: Vec<Value>,
}

impl Schedule {
    /// Returns the cron expression with its time zone, or "on request".
    fn timing_label(&self) -> String {
        self.cron
            .as_ref()
            .zip(self.zone.as_ref())
            .map_or("on request".to_owned(), |(cron, zone)| format!("{cron} {zone}"))
    }

    /// Describes the latest run or the latest skip, whichever is more recent.
    fn last_run_label(&self) -> String {
        match (&self.last_run, &self.last_skip) {
            (run, Some(skip)) if run.as_ref().is_none_or(|run| run.changed_at() < skip.at) => "skipped".to_owned(),
            (Some(ScheduleRun { job: Some(job), state, .. }), _) => {
                format!("job {job} {}", state.as_deref().unwrap_or("deleted"))
            }
            (Some(_), _) => "no host was lagging".to_owned(),
            (None, _) => "-".to_owned(),
        }
    }

    /// Prints the schedule's summary line and at most `due_times_max` upcoming due times.
    fn print_summary(&self, due_times_max: usize) -> Result<(), Error> {
        let Self { name, kind, owner, .. } = self;
        let paused = if self.paused { ", paused" } else { "" };
        let catch_up = self.catch_up.as_ref().map(|delay| format!(", up to {delay} late"));
        output::print(escape(&format!(
            "schedule {name}: {kind} as {owner}, {}{}{paused}",
            self.timing_label(),
            catch_up.unwrap_or_default()
        )))?;

        for (index, due) in self.next.iter().take(due_times_max).enumerate() {
            print_field(if index == 0 { "next" } else { "" }, &due.local)?;
        }
        Ok(())
    }
}

/// Prints one indented line with a label and its value.
fn print_field(label: &str, value: &str) -> Result<(), Error> {
    output::print(format_args!("  {label:9} {}", escape(value)))
}

/// Prints the response to `schedule ls`.
pub(super) fn print_list(text: &str, json: bool) -> Result<(), Error> {
    if json {
        return output::print_json(text);
    }

    let row = |schedule: &Schedule| {
        let next = schedule
            .next
            .first()
            .map_or(if schedule.paused { "paused" } else { "-" }, |due| &due.local);
        let next = if schedule.obstacle.is_some() { "broken" } else { next };
        [
            &schedule.name,
            &schedule.kind,
            &schedule.owner,
            &schedule.timing_label(),
            next,
            &schedule.last_run_label(),
        ]
        .map(escape)
    };
    let head = ["NAME", "WORK", "OWNER", "WHEN", "NEXT", "LAST"].map(str::to_owned);
    let schedules: Vec<Schedule> = parse(text)?;
    let rows: Vec<_> = std::iter::once(head).chain(schedules.iter().map(row)).collect();
    output::print(output::table(&rows))?;

    if schedules.iter().any(|schedule| schedule.obstacle.is_some()) {
        output::warn(format_args!(
            "`hearsay schedule show NAME` says why a schedule is broken"
        ));
    }
    Ok(())
}

/// Prints the response to `schedule pause` or `schedule resume`.
pub(super) fn print_state(text: &str, json: bool) -> Result<(), Error> {
    if json {
        output::print_json(text)
    } else {
        parse::<Schedule>(text)?.print_summary(DUE_TIMES_SHOWN)
    }
}

/// Prints the response to `schedule add` or `schedule edit`.
pub(super) fn print_saved(text: &str, dry_run: bool, json: bool) -> Result<(), Error> {
    let schedule: Schedule = parse(text)?;
    if let Some(warning) = schedule.warning.as_ref().or(schedule.obstacle.as_ref()) {
        output::warn(format_args!("warning: a run would be refused now: {}", escape(warning)));
    }

    if json {
        return output::print_json(text);
    }

    schedule.print_summary(if dry_run { usize::MAX } else { DUE_TIMES_SHOWN })?;
    if dry_run {
        output::print("dry run: nothing was saved")
    } else {
        Ok(())
    }
}

/// Prints the hosts and the parameters in the response to an edit of the work.
pub(super) fn print_edited_work(text: &str) -> Result<(), Error> {
    let schedule: Schedule = parse(text)?;
    let of_stages = schedule
        .job
        .iter()
        .flat_map(|job| &job.stages)
        .map(|stage| &stage["on"]);
    let of_patch = schedule.patch.iter().filter_map(|patch| patch.get("on"));

    let mut choices = Vec::from_iter(of_stages.chain(of_patch).filter_map(Value::as_str));
    choices.dedup();
    print_field("on", &choices.join(", then "))?;

    schedule
        .parameters
        .iter()
        .try_for_each(|parameter| print_field("parameter", &parameter.label()))
}

/// Prints the response to `schedule show`: the schedule, its work and its events.
pub(super) fn print_details(text: &str, json: bool) -> Result<(), Error> {
    if json {
        return output::print_json(text);
    }

    let schedule: Schedule = parse(text)?;
    schedule.print_summary(DUE_TIMES_SHOWN)?;
    for (index, line) in schedule.description.lines().enumerate() {
        print_field(if index == 0 { "about" } else { "" }, line)?;
    }
    if !schedule.hosts.is_empty() {
        print_field("hosts", &abbreviate_hosts(&schedule.hosts))?;
    }
    print_field("last", &schedule.last_run_label())?;
    if let Some(obstacle) = &schedule.obstacle {
        print_field("broken", obstacle)?;
    }
    if !schedule.grantees.is_empty() {
        print_field("grantees", &schedule.grantees.join(" "))?;
    }
    for parameter in &schedule.parameters {
        print_field("parameter", &parameter.label())?;
    }

    for (key, value) in schedule.patch.iter().flatten() {
        let plain_text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        match value {
            Value::Null | Value::Bool(false) => {}
            Value::Array(list) if list.is_empty() => {}
            Value::Array(list) => print_field(key, &Vec::from_iter(list.iter().map(plain_text)).join(" "))?,
            value => print_field(key, &plain_text(value))?,
        }
    }
    if let Some(job) = schedule.job {
        print_job(job)?;
    }

    let row = |event: &Event| {
        // The detail begins with a prefix that names the schedule, which the table leaves out.
        let detail = event
            .detail
            .split_once(": ")
            .map_or(&*event.detail, |(_, detail)| detail);
        [&event.at.to_string(), &event.who, detail].map(escape)
    };
    let head = ["TIME", "WHO", "EVENT"].map(str::to_owned);
    let rows = Vec::from_iter(std::iter::once(head).chain(schedule.events.iter().rev().map(row)));
    output::print(format_args!("\n{}", output::table(&rows)))
}

fn print_job(job: SavedJob) -> Result<(), Error> {
    if job.keep_going {
        print_field("failures", "it keeps going")?;
    }

    for mut stage in job.stages {
        // A saved stage has no state, so it is printed like the stage of a job that has not started.
        stage["state"] = "PENDING".into();
        print_stage(&parse(&stage.to_string())?)?;

        if let Some(percent) = stage["parallel_percent"].as_u64() {
            print_field("parallel", &format!("{percent}%"))?;
        }
        print_field("on", stage["on"].as_str().unwrap_or_default())?;
    }
    Ok(())
}
