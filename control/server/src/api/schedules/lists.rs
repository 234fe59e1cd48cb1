//! The API routes that list the schedules, and the past runs of one schedule.

use axum::extract::State;
use axum::{Extension, Json};
use hearsay_control::model::job::JobId;
use hearsay_control::model::text;
use hearsay_control::model::time::Time;
use hearsay_web::{Parameters, Problem, Segment};
use serde::{Deserialize, Serialize};

use crate::api::AppState;
use crate::schedules::{Schedule, ScheduleNote};
use crate::service::access::Account;
use crate::service::list_limit;
use crate::service::schedules::rights::ScheduleRights;
use crate::service::schedules::targets::Inventory;
use crate::service::schedules::view::{SUMMARY_DUE_TIMES, ScheduleView};
use crate::store::readers::ReadKind;
use crate::store::{self, Store};

/// The number of rows that one query reads for a list.
const ROWS_PER_QUERY: u64 = 64;

/// The query parameters that select a page of schedules.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ScheduleListQuery {
    /// Name of the last schedule of the page before.
    after: String,
    /// A part of the name, in any letter case.
    search: String,
    /// Fill in `obstacle`, which takes longer.
    obstacles: bool,
    /// Longest list. Default: all.
    limit: Option<u64>,
}

/// `GET /api/schedules`
pub(super) async fn schedules(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(query): Parameters<ScheduleListQuery>,
) -> Result<Json<Vec<ScheduleView>>, Problem> {
    let limit = query.limit.map_or(usize::MAX, |limit| limit as usize);
    let search = text::clean(query.search.trim(), text::NAME_MAX + 1);
    let mut after = text::clean(&query.after, text::NAME_MAX + 1);

    let read = move |store: &Store| {
        let granted = store.schedules_of_grantee(&account.name)?;
        let inventory = query.obstacles.then(|| Inventory::read(store)).transpose()?;
        let mut views = Vec::new();

        while views.len() < limit {
            let schedules = store.schedules_after(&after, &search, ROWS_PER_QUERY)?;
            let Some(last) = schedules.last() else { break };
            after.clone_from(&last.name);

            for schedule in schedules {
                let rights = ScheduleRights::new(&account, &schedule, granted.contains(&schedule.name));
                if rights.reveal_schedule() && views.len() < limit {
                    let hosts = inventory
                        .as_ref()
                        .map(|inventory| inventory.read_hosts_of_next_run(store, &schedule));
                    let obstacle = hosts.transpose()?.and_then(Result::err);

                    let mut view = ScheduleView::read(store, schedule, rights, SUMMARY_DUE_TIMES)?;
                    view.obstacle = obstacle.map(|error| format!("{error:#}"));
                    views.push(view);
                }
            }
        }
        Ok(views)
    };
    app.read_in(ReadKind::List, read).await.map(Json)
}

/// The query parameters that select a page of runs.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct RunListQuery {
    /// Job of the last run of the page before.
    after: Option<JobId>,
    /// Longest list. Default: 100, at most 1000.
    limit: Option<u64>,
}

/// A run of a schedule, or the retry of a run.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ScheduleRun"))]
pub(crate) struct PastRun {
    /// Also the number of its patch or update.
    job: JobId,
    /// The state of the job, patch or update.
    state: String,
    started_at: Time,
    /// The time at which it ended. Null while it is open.
    ended_at: Option<Time>,
    /// The account that asked for the run, or `server` for a due time.
    started_by: String,
    /// What the history says about the start, such as the values of parameters.
    #[cfg_attr(test, schemars(example = &"started job 7 with service=nginx"))]
    detail: String,
}

/// `GET /api/schedules/{name}/runs`
pub(super) async fn runs(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    Parameters(query): Parameters<RunListQuery>,
) -> Result<Json<Vec<PastRun>>, Problem> {
    let (schedule, _) = app.find_schedule(&account, &name).await?;
    let read = move |store: &Store| read_runs(store, &schedule, &account, &query);
    app.read_in(ReadKind::List, read).await.map(Json)
}

fn read_runs(
    store: &Store,
    schedule: &Schedule,
    account: &Account,
    query: &RunListQuery,
) -> store::Result<Vec<PastRun>> {
    let limit = list_limit(query.limit) as usize;
    let mut below = query.after.unwrap_or(JobId::MAX);
    let mut runs = Vec::new();

    while runs.len() < limit {
        let jobs = store.jobs_of_schedule(&schedule.id, below, ROWS_PER_QUERY)?;
        let Some(&oldest) = jobs.last() else { break };
        below = oldest;

        for job in jobs {
            let (Some(start), Some(state)) = (store.start_of_run(job, &account.name)?, store.state_of_run(job)?) else {
                continue;
            };
            // The event is saved after the job, so a quick job may have ended before it.
            let created_at = store.job_created_at(job)?;
            runs.push(PastRun {
                job,
                state: state.name,
                started_at: created_at.unwrap_or(start.at),
                ended_at: state.ended_at,
                started_by: start.who,
                detail: ScheduleNote::without_name(&start.detail).to_owned(),
            });
        }
    }

    runs.truncate(limit);
    Ok(runs)
}
