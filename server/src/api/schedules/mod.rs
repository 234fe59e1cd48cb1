//! The API routes for schedules. A schedule is a saved job, patch or sync, which the control server runs on request or
//! at the times of a cron expression. The module `save` adds and replaces schedules, `view` builds the responses,
//! `runs` starts the runs, and `work` submits the job, patch or sync of a run.
//!
//! A patch upgrades installed packages, and a sync installs the latest version of some software on the hosts that lag.

mod affected;
mod rights;
mod runs;
mod save;
mod targets;
mod view;
mod work;

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Extension, Json};
use control::model::account::Role;
use gossip_node::http::{Problem, Segment};

use super::access::Account;
use super::jobs::idempotency_key;
use super::{App, AppState, Routes, internal_error};
use crate::clock::wall_time;
use crate::schedules::ScheduleNote;
use crate::secret;
use crate::store::Store;
use crate::store::readers::ReadKind;
use crate::store::schedules::ScheduleChange;
pub(super) use affected::warn_of_affected;
use rights::require_schedule_role;
use runs::StartedRun;
pub(crate) use runs::{Scheduler, run_due};
use view::{ScheduleDetails, ScheduleView};

/// The number of upcoming due times in the summary of a schedule.
const SUMMARY_DUE_TIMES: usize = 1;

pub(super) fn routes() -> Routes {
    vec![
        ("/api/schedules", get(list).post(save::add)),
        ("/api/schedules/{name}", get(show).delete(remove)),
        (
            "/api/schedules/{name}/pause",
            post(async |app, account, name| set_paused(app, account, name, true).await),
        ),
        (
            "/api/schedules/{name}/resume",
            post(async |app, account, name| set_paused(app, account, name, false).await),
        ),
        ("/api/schedules/{name}/run", post(run_on_request)),
    ]
}

impl App {
    /// Runs `change` while holding the scheduler's lock, and then wakes the scheduler. It runs as a task of its own,
    /// which continues if the client disconnects, so that the lock is never released during a write.
    async fn change_schedules<T: Send + 'static>(
        self: Arc<Self>,
        change: impl Future<Output = Result<T, Problem>> + Send + 'static,
    ) -> Result<T, Problem> {
        let locked = async move {
            let _guard = self.scheduler.lock.lock().await;
            let result = change.await;
            self.scheduler.changed.notify_one();
            result
        };
        tokio::spawn(locked).await.map_err(internal_error)?
    }
}

/// `GET /api/schedules`
async fn list(
    State(app): AppState,
    Extension(account): Extension<Account>,
) -> Result<Json<Vec<ScheduleView>>, Problem> {
    let read = move |store: &Store| {
        let visible = store
            .schedules()?
            .into_iter()
            .filter(|schedule| require_schedule_role(&account, Role::Viewer, schedule).is_ok());
        visible
            .map(|schedule| ScheduleView::read(store, schedule, SUMMARY_DUE_TIMES))
            .collect()
    };
    app.read_in(ReadKind::List, read).await.map(Json)
}

/// `GET /api/schedules/{name}`
async fn show(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<Json<ScheduleDetails>, Problem> {
    let schedule = app.check_schedule(&account, &name, Role::Viewer).await?;
    let work = app.read_schedule_work(&schedule).await?;
    ScheduleDetails::read(&app, &account, schedule, work).await.map(Json)
}

/// `DELETE /api/schedules/{name}`
async fn remove(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<StatusCode, Problem> {
    let change = Arc::clone(&app).change_schedules(async move {
        let schedule = app.check_schedule(&account, &name, Role::Operator).await?;
        let note = ScheduleNote::new(&account.name, "schedule.removed", "removed");
        app.save_schedule(&schedule, ScheduleChange::Remove, vec![note]).await
    });
    change.await.map(|()| StatusCode::NO_CONTENT)
}

/// `POST /api/schedules/{name}/pause` and `POST /api/schedules/{name}/resume`
async fn set_paused(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    paused: bool,
) -> Result<Json<ScheduleView>, Problem> {
    let change = Arc::clone(&app).change_schedules(async move {
        let mut schedule = app.check_schedule(&account, &name, Role::Operator).await?;
        if schedule.timing.is_none() {
            return Err(Problem::new(
                409,
                "conflict",
                format!("{name} has no cron expression, so it runs only on request"),
            ));
        }

        if schedule.paused != paused {
            schedule.paused = paused;
            // Due times before this moment are skipped without being reported.
            schedule.progress.begin(wall_time());
            let (what, detail) = if paused {
                ("schedule.paused", "paused")
            } else {
                ("schedule.resumed", "resumed")
            };
            // The note becomes an event in the history. `Progress` saves the schedule, and leaves its work unchanged.
            let note = ScheduleNote::new(&account.name, what, detail);
            app.save_schedule(&schedule, ScheduleChange::Progress, vec![note])
                .await?;
        }

        app.read(move |store| ScheduleView::read(store, schedule, SUMMARY_DUE_TIMES))
            .await
    });
    change.await.map(Json)
}

/// `POST /api/schedules/{name}/run`
async fn run_on_request(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    headers: HeaderMap,
) -> Result<(StatusCode, Json<StartedRun>), Problem> {
    // A run always needs an idempotency key, so a request without one gets a random key.
    let key = match idempotency_key(&headers)? {
        Some(key) => secret::hash_request(&(&account.name, key)),
        None => secret::encode(&secret::generate().map_err(internal_error)?),
    };

    let change = Arc::clone(&app).change_schedules(async move {
        let schedule = app.check_schedule(&account, &name, Role::Operator).await?;
        let key = format!("schedule-{}-run-{key}", schedule.id);
        app.run_now(schedule, &account, key).await
    });
    change.await.map(|started| (StatusCode::ACCEPTED, Json(started)))
}
