//! A schedule as the API shows it. Its job is hidden exactly as a submitted one is.

use std::collections::BTreeSet;
use std::sync::Arc;

use control::fleet::Event;
use control::model::account::Role;
use control::model::job::{JobId, NewStage, Stage, State};
use control::model::spec::JobSpec;
use control::model::time::Time;
use gossip_node::http::Problem;
use serde::Serialize;
use serde_json::{Value, json};

use super::need;
use crate::api::App;
use crate::api::access::{Account, Sight};
use crate::api::job_view::StageView;
use crate::driver::wall;
use crate::schedules::{Kind, Schedule, Work};
use crate::store::{self, Store};

/// Numbers of due times and of events in the details.
const NEXT: usize = 10;
const EVENTS: u64 = 20;

#[derive(Serialize)]
pub(super) struct View {
    name: String,
    kind: Kind,
    owner: String,
    clusters: BTreeSet<String>,
    cron: Option<String>,
    zone: Option<String>,
    paused: bool,
    saved_at: Time,
    next: Vec<Due>,
    last_run: Option<Run>,
    last_skip: Option<Skip>,
}

#[derive(Serialize)]
struct Due {
    at: Time,
    local: String,
}

#[derive(Serialize)]
struct Run {
    at: Time,
    job: Option<JobId>,
    state: Option<String>,
    ended_at: Option<Time>,
}

impl Run {
    /// `job` is the one that the schedule has started. A later retry of any run takes its place.
    fn read(store: &Store, schedule: &Schedule, at: Time, job: Option<JobId>) -> store::Result<Self> {
        let job = job.map(|job| store.retry_after(schedule, job)).transpose()?.flatten().or(job);
        let state = job.map(|job| store.state_of_run(job)).transpose()?.flatten();

        let ended_at = state.as_ref().and_then(|state| state.ended_at);
        Ok(Self { at, job, state: state.map(|state| state.name), ended_at })
    }
}

#[derive(Serialize)]
struct Skip {
    at: Time,
    detail: String,
}

#[derive(Serialize)]
pub(super) struct Details {
    #[serde(flatten)]
    view: View,
    /// Has one key, which is the kind.
    #[serde(flatten)]
    work: Value,
    events: Vec<Event>,
    /// In the response to saving: why a run would be refused now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) warning: Option<String>,
}

impl View {
    /// `count` is the number of due times that it shows.
    pub(super) fn read(store: &Store, schedule: Schedule, count: usize) -> store::Result<Self> {
        let calendar = schedule.calendar().ok().flatten();
        let last_run = schedule.progress.last_run();
        let last_run = last_run.map(|run| Run::read(store, &schedule, run.at, run.job)).transpose()?;

        let Schedule { name, kind, owner, clusters, timing, paused, saved_at, progress, .. } = schedule;
        let next = calendar.iter().flat_map(|calendar| {
            progress.upcoming(wall(), calendar).take(count).map(|at| Due { at, local: calendar.local(at) })
        });
        let last_skip = progress.last_skip().map(|skip| Skip { at: skip.at, detail: skip.to_string() });
        let (cron, zone) = timing.map(|timing| (timing.cron, timing.zone)).unzip();
        Ok(Self {
            name,
            kind,
            owner,
            clusters,
            cron,
            zone,
            paused,
            saved_at,
            next: next.collect(),
            last_run,
            last_skip,
        })
    }
}

impl Details {
    pub(super) async fn read(
        app: &Arc<App>,
        account: &Account,
        schedule: Schedule,
        work: Work,
    ) -> Result<Self, Problem> {
        let sight = if need(account, Role::Operator, &schedule).is_ok() { Sight::Operator } else { Sight::Viewer };
        let work = match work {
            Work::Job(spec) => json!({ "job": job(spec, sight) }),
            Work::Patch(_) | Work::Sync(_) => json!(work),
        };
        let reader = account.name.clone();
        app.read(move |store| {
            let events = store.schedule_events(&schedule.id, EVENTS, &reader)?;
            Ok(Self { view: View::read(store, schedule, NEXT)?, work, events, warning: None })
        })
        .await
    }
}

/// Returns a job whose stages have their choice of hosts in place of a state and tasks.
fn job(JobSpec { job, options, .. }: JobSpec, sight: Sight) -> Value {
    let stages = job.stage.into_iter().enumerate().map(|(index, stage)| {
        let NewStage { on, parallel, tolerate, wait, timeout, action } = stage;
        let stage = Stage {
            job: 0,
            number: index as u32 + 1,
            state: State::Pending,
            action,
            parallel,
            tolerate,
            wait,
            timeout,
        };
        let mut view = json!(StageView::new(stage, &options, sight));
        view.as_object_mut().into_iter().for_each(|view| view.retain(|key, _| key != "job" && key != "state"));
        (view["on"], view["parallel_percent"]) = (json!(on), json!(options.stage(index).parallel_percent));
        view
    });
    json!({ "name": job.name, "keep_going": options.keep_going, "stages": Vec::from_iter(stages) })
}
