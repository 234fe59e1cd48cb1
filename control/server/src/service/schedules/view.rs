//! The JSON views of a schedule in the API.
//!
//! The saved job is redacted in the same way as a submitted job.

use std::collections::BTreeSet;
use std::sync::Arc;

use hearsay_control::model::duration;
use hearsay_control::model::event::Event;
use hearsay_control::model::job::{JobId, NewJob};
use hearsay_control::model::patch::NewPatch;
use hearsay_control::model::select::Select;
use hearsay_control::model::time::Time;
#[cfg(test)]
use hearsay_control::schema::{Base, extend_base, merge_variants, omit_none, retain_fields};
use hearsay_control::template::{JobTemplate, Parameter, Values};
use hearsay_web::Problem;
use serde::Serialize;
use serde_json::{Value, json};

use super::rights::ScheduleRights;
use super::targets::Inventory;
use super::values::is_fixed_for_grantees;
use crate::clock::wall_time;
use crate::schedules::{SavedWork, Schedule, ScheduledWork, SyncOptions, WorkKind};
use crate::service::App;
use crate::service::access::{Account, Visibility};
use crate::service::job_view::StageView;
use crate::store::{self, Store};

/// The number of upcoming due times in the summary of a schedule.
pub(crate) const SUMMARY_DUE_TIMES: usize = 1;
/// The number of upcoming due times that the details of a schedule show.
const SHOWN_DUE_TIMES: usize = 10;
/// The maximum number of events that the details of a schedule show.
const SHOWN_EVENTS_MAX: u64 = 20;

/// The summary of a schedule.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Schedule", transform = omit_none))]
pub(crate) struct ScheduleView {
    name: String,
    kind: WorkKind,
    owner: String,
    /// Those of its hosts, when they were last selected. Empty for an account that may only run it.
    clusters: BTreeSet<String>,
    cron: Option<String>,
    zone: Option<String>,
    /// A missed run still starts if it is at most this late. At most 31 days.
    catch_up: Option<String>,
    paused: bool,
    saved_at: Time,
    /// Empty while it is paused.
    next: Vec<DueTimeView>,
    last_run: Option<RunView>,
    last_skip: Option<SkipView>,
    /// True if the saved job declares parameters.
    takes_parameters: bool,
    /// The accounts that may run the schedule without a role. One of those does not see the others.
    #[serde(skip_serializing_if = "Option::is_none")]
    grantees: Option<BTreeSet<String>>,
    /// Your rights.
    may: ScheduleRights,
    /// The reason why no run could start now, such as a removed owner, host or secret. A list has it only with
    /// `obstacles`.
    pub(crate) obstacle: Option<String>,
}

/// A parameter of a saved job, as the form of a run needs it.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ScheduleParameter"))]
#[expect(clippy::struct_excessive_bools, reason = "the API shows each property by its name")]
struct ParameterView {
    name: String,
    description: Option<String>,
    /// The value of a run that gives none. Null if there is none, or it may not be shown.
    default: Option<String>,
    choices: Option<Vec<String>>,
    pattern: Option<String>,
    secret: bool,
    /// True if a run must give a value.
    required: bool,
    /// True if a run cannot give a value, or only that of an operator.
    fixed: bool,
    /// True if its value decides on which of the schedule's `hosts` a run works.
    chooses_hosts: bool,
}

impl ParameterView {
    fn list(template: &JobTemplate, saved: &Values, rights: ScheduleRights) -> Vec<Self> {
        let view = |(name, parameter): (&String, &Parameter)| {
            let own_value = template.own_value(name, saved);
            let fixed = is_fixed_for_grantees(template, saved, name) || !template.accepts_requests(name, saved);
            let is_hidden = if saved.contains_key(name) {
                template.is_hidden(name)
            } else {
                template.hides_default(name)
            };
            // A fixed value is a part of the work, which a grantee does not see.
            let is_shown = !is_hidden && (rights.view || !fixed);
            Self {
                name: name.clone(),
                description: parameter.description.clone(),
                default: own_value.filter(|_| is_shown).cloned(),
                choices: Some(parameter.choices.clone()).filter(|choices| !choices.is_empty()),
                pattern: parameter.pattern.clone(),
                secret: template.is_secret(name),
                required: own_value.is_none(),
                fixed,
                chooses_hosts: template.chooses_hosts(name),
            }
        };
        template.ordered_parameters().into_iter().map(view).collect()
    }
}

/// A time at which a schedule is due.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct DueTimeView {
    at: Time,
    /// The same time as text, in the schedule's time zone.
    #[cfg_attr(test, schemars(example = &"Sun 2027-03-28 03:00:00 CEST"))]
    local: String,
}

/// A run of a schedule, with the current state of its job.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct RunView {
    at: Time,
    /// Its job, or a later retry of any run. Null if no host of a sync was lagging.
    job: Option<JobId>,
    /// That of its job, patch or update, until that is deleted.
    state: Option<String>,
    /// The time at which it ended. Null while it is open, and without a state.
    ended_at: Option<Time>,
}

impl RunView {
    /// Reads the state of the run in which the schedule started `job`. If any run of the schedule has been retried
    /// since, the newest retry is shown instead.
    fn read(store: &Store, schedule: &Schedule, at: Time, job: Option<JobId>) -> store::Result<Self> {
        let retry = job.map(|job| store.retry_after(schedule, job)).transpose()?.flatten();
        let job = retry.or(job);
        let state = job.map(|job| store.state_of_run(job)).transpose()?.flatten();

        let ended_at = state.as_ref().and_then(|state| state.ended_at);
        Ok(Self {
            at,
            job,
            state: state.map(|state| state.name),
            ended_at,
        })
    }
}

/// The last time that a schedule skipped a run, and the reason.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct SkipView {
    at: Time,
    detail: String,
}

/// The summary of a schedule together with its saved work and its events.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(transform = omit_none, transform = extend_base))]
pub(crate) struct ScheduleDetails {
    #[serde(flatten)]
    #[cfg_attr(test, schemars(with = "Base<ScheduleView>"))]
    view: ScheduleView,
    /// The saved work, as an object whose only key is the kind of the schedule.
    #[serde(flatten)]
    #[cfg_attr(test, schemars(with = "WorkView"))]
    work: Value,
    /// What the job does, in its author's words. May be empty.
    description: String,
    /// The hosts on which a run could work now. Empty if there is an obstacle.
    hosts: BTreeSet<String>,
    /// In the order of the job's `parameter_order`.
    parameters: Vec<ParameterView>,
    /// The last 20, the newest first.
    events: Vec<Event>,
    /// The reason why a run would be refused now. It is set only in the response to saving a schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warning: Option<String>,
}

/// The saved work of a schedule.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(transform = merge_variants))]
#[serde(rename_all = "lowercase")]
enum WorkView {
    Job(SavedJobView),
    Patch(Box<NewPatch>),
    Sync(SyncOptions),
}

/// A saved job, without what may be secret.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct SavedJobView {
    name: String,
    keep_going: bool,
    #[cfg_attr(test, schemars(with = "Vec<SavedStageView>"))]
    stages: Vec<Value>,
}

/// A stage of a saved job. It has not been submitted, so it shows its choice of hosts instead of a state and tasks.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline, transform = omit_submitted_fields))]
struct SavedStageView {
    #[serde(flatten)]
    stage: StageView,
    /// The choice of hosts.
    on: Select,
    /// The percentage of the hosts that may be at work at once. If it is set, `parallel` is 0.
    parallel_percent: Option<u32>,
}

/// Returns false for the fields of a stage that only a submitted job has.
fn is_field_of_saved_stage(name: &str) -> bool {
    !matches!(name, "job" | "state")
}

#[cfg(test)]
fn omit_submitted_fields(schema: &mut schemars::Schema) {
    retain_fields(schema, is_field_of_saved_stage);
}

impl ScheduleView {
    /// Builds the summary of a schedule, with at most `count` upcoming due times.
    pub(crate) fn read(store: &Store, schedule: Schedule, rights: ScheduleRights, count: usize) -> store::Result<Self> {
        // A schedule that is paused or runs only on request has no calendar. Its `progress` records the handled due
        // times and the latest runs.
        let calendar = schedule.calendar().ok().flatten();
        let last_run = schedule.progress.last_run();
        let last_run = last_run
            .map(|run| RunView::read(store, &schedule, run.at, run.job))
            .transpose()?;

        let grantees = rights
            .view
            .then(|| store.grantees_of_schedule(&schedule.name))
            .transpose()?;
        let Schedule {
            name,
            kind,
            owner,
            clusters,
            timing,
            catch_up,
            takes_parameters,
            paused,
            saved_at,
            progress,
            ..
        } = schedule;
        let next = calendar.iter().flat_map(|calendar| {
            progress
                .upcoming(wall_time(), calendar)
                .take(count)
                .map(|at| DueTimeView { at, local: calendar.format_local(at) })
        });
        let last_skip = progress
            .last_skip()
            .map(|skip| SkipView { at: skip.at, detail: skip.to_string() });
        let (cron, zone) = timing.map(|timing| (timing.cron, timing.zone)).unzip();

        Ok(Self {
            name,
            kind,
            owner,
            clusters: if rights.view { clusters } else { BTreeSet::new() },
            cron,
            zone,
            catch_up: catch_up.map(duration::format),
            paused,
            saved_at,
            next: next.collect(),
            last_run,
            last_skip,
            takes_parameters,
            grantees,
            may: rights,
            obstacle: None,
        })
    }
}

impl ScheduleDetails {
    /// Builds the details of a schedule, limited to what `account` may see.
    pub(crate) async fn read(
        app: &Arc<App>,
        account: &Account,
        schedule: Schedule,
        work: SavedWork,
    ) -> Result<Self, Problem> {
        let is_grantee = app.is_grantee(account, &schedule).await?;
        let rights = ScheduleRights::new(account, &schedule, is_grantee);
        let parameters = work
            .template()
            .map(|(template, saved)| ParameterView::list(template, saved, rights));
        let work_view = match (rights.edit, rights.view) {
            (true, _) => work_json(&work, Visibility::Operator)?,
            (false, true) => work_json(&work, Visibility::Viewer)?,
            (false, false) => json!({}),
        };

        let account = account.clone();
        app.read(move |store| {
            let events = store.schedule_events(&schedule.id, SHOWN_EVENTS_MAX, &account.name)?;
            let inventory = Inventory::read(store)?;
            let (mut hosts, obstacle) = match inventory.hosts_of_next_run(store, &schedule, &work)? {
                Ok(hosts) => (hosts, None),
                Err(error) => (BTreeSet::new(), Some(format!("{error:#}"))),
            };
            // The choice may reach further clusters by now. A grantee reads their hosts' names in the output anyway.
            if !is_grantee {
                hosts = &hosts & &inventory.visible_hosts(&account);
            }

            Ok(Self {
                view: ScheduleView {
                    obstacle,
                    ..ScheduleView::read(store, schedule, rights, SHOWN_DUE_TIMES)?
                },
                work: work_view,
                description: work.description(),
                hosts,
                parameters: parameters.unwrap_or_default(),
                events,
                warning: None,
            })
        })
        .await
    }
}

/// Returns an object whose only key is the kind of the work.
fn work_json(work: &SavedWork, visibility: Visibility) -> Result<Value, Problem> {
    let outline = work.template().map(|(template, saved)| template.render_outline(saved));
    let outline = outline.and_then(|job| serde_json::from_value(job).ok());

    let view = match outline.map_or_else(|| work.sample(), |spec| Ok(ScheduledWork::Job(spec)))? {
        ScheduledWork::Job(spec) => WorkView::Job(saved_job_view(spec, visibility)),
        ScheduledWork::Patch(patch) => WorkView::Patch(patch),
        ScheduledWork::Sync(sync) => WorkView::Sync(sync),
    };
    Ok(json!(view))
}

fn saved_job_view(job: NewJob, visibility: Visibility) -> SavedJobView {
    let stages = job.stage.into_iter().enumerate().map(|(index, stage)| {
        let on = stage.on.clone();
        // `StageView` needs the stage of a submitted job. The placeholders `job` and `state` are removed below.
        let mut stage = stage.into_stage(0);
        stage.number = index as u32 + 1;
        let parallel_percent = stage.parallel_percent;
        // A percentage becomes a number only when a run has chosen its hosts.
        if parallel_percent.is_some() {
            stage.parallel = 0;
        }

        let stage = StageView::new(stage, visibility);
        let mut view = json!(SavedStageView { stage, on, parallel_percent });
        if let Some(fields) = view.as_object_mut() {
            fields.retain(|name, _| is_field_of_saved_stage(name));
        }
        view
    });

    SavedJobView {
        name: job.name,
        keep_going: job.keep_going,
        stages: stages.collect(),
    }
}
