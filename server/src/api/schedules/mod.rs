//! The API routes for schedules. A schedule is a saved job, patch or sync, which the control server runs on request or
//! at the times of a cron expression. The module `save` adds and replaces schedules, `view` builds the responses, and
//! `runs` starts the runs.

mod runs;
mod save;
mod view;
mod work;

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Extension, Json};
use control::model::account::Role;
use control::model::text;
use gossip_node::http::{Problem, Segment};

use super::access::Account;
use super::jobs::request_key;
use super::{App, Routes, Shares, broken};
use crate::clock::wall;
use crate::schedules::{Note, Schedule};
use crate::secret;
use crate::store::Store;
use crate::store::readers::Lane;
use crate::store::schedules::Change;
use runs::Started;
pub(crate) use runs::{Scheduler, run_due};
use view::{Details, View};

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
        ("/api/schedules/{name}/run", post(run)),
    ]
}

/// Fails with status 403 unless the account has `role` in all clusters of the schedule.
fn need(account: &Account, role: Role, schedule: &Schedule) -> Result<(), Problem> {
    schedule
        .clusters
        .iter()
        .try_for_each(|cluster| account.need(role, cluster))
}

impl App {
    /// Returns the named schedule if the account has `role` in all its clusters. A schedule that the account may not
    /// view counts as missing.
    async fn check_schedule(self: &Arc<Self>, account: &Account, name: &str, role: Role) -> Result<Schedule, Problem> {
        let schedule = self
            .schedule(name)
            .await?
            .filter(|schedule| need(account, Role::Viewer, schedule).is_ok());
        let schedule = schedule.ok_or_else(|| {
            let name = text::clean(name, text::NAME_MAX);
            Problem::new(
                404,
                "not found",
                format!("there is no schedule {name}: `hearsay schedule ls` lists them"),
            )
        })?;
        need(account, role, &schedule)?;
        Ok(schedule)
    }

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
        tokio::spawn(locked).await.map_err(broken)?
    }
}

/// `GET /api/schedules`
async fn list(State(app): Shares, Extension(account): Extension<Account>) -> Result<Json<Vec<View>>, Problem> {
    let read = move |store: &Store| {
        let visible = store
            .schedules()?
            .into_iter()
            .filter(|schedule| need(&account, Role::Viewer, schedule).is_ok());
        visible.map(|schedule| View::read(store, schedule, 1)).collect()
    };
    app.read_in(Lane::List, read).await.map(Json)
}

/// `GET /api/schedules/{name}`
async fn show(
    State(app): Shares,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<Json<Details>, Problem> {
    let schedule = app.check_schedule(&account, &name, Role::Viewer).await?;
    let work = app.work(&schedule).await?;
    Details::read(&app, &account, schedule, work).await.map(Json)
}

/// `DELETE /api/schedules/{name}`
async fn remove(
    State(app): Shares,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<StatusCode, Problem> {
    let change = Arc::clone(&app).change_schedules(async move {
        let schedule = app.check_schedule(&account, &name, Role::Operator).await?;
        let note = Note::new(&account.name, "schedule.removed", "removed");
        app.save_schedule(&schedule, Change::Remove, vec![note]).await
    });
    change.await.map(|()| StatusCode::NO_CONTENT)
}

/// `POST /api/schedules/{name}/pause` and `POST /api/schedules/{name}/resume`
async fn set_paused(
    State(app): Shares,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    paused: bool,
) -> Result<Json<View>, Problem> {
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
            schedule.progress.begin(wall());
            let (what, detail) = if paused {
                ("schedule.paused", "paused")
            } else {
                ("schedule.resumed", "resumed")
            };
            let note = Note::new(&account.name, what, detail);
            app.save_schedule(&schedule, Change::Progress, vec![note]).await?;
        }

        app.read(move |store| View::read(store, schedule, 1)).await
    });
    change.await.map(Json)
}

/// `POST /api/schedules/{name}/run`
async fn run(
    State(app): Shares,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    headers: HeaderMap,
) -> Result<(StatusCode, Json<Started>), Problem> {
    // A run always needs an idempotency key, so a request without one gets a random key.
    let key = match request_key(&headers)? {
        Some(key) => secret::hash_request(&(&account.name, key)),
        None => secret::text(&secret::draw().map_err(broken)?),
    };

    let change = Arc::clone(&app).change_schedules(async move {
        let schedule = app.check_schedule(&account, &name, Role::Operator).await?;
        let key = format!("schedule-{}-run-{key}", schedule.id);
        app.run_now(schedule, &account, key).await
    });
    change.await.map(|started| (StatusCode::ACCEPTED, Json(started)))
}
