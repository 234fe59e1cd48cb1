//! The API routes for schedules.

mod affected;
pub(super) mod edit;
mod grants;
pub(super) mod lists;
pub(super) mod save;

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post, put};
use axum::{Extension, Json};
use hearsay_control::model::account::Role;
#[cfg(test)]
use hearsay_control::schema::{ParameterValues, no_default};
use hearsay_control::template::Values;
use hearsay_web::{Problem, Segment};
use serde::Deserialize;

use super::jobs::idempotency_key;
use super::{AppState, Routes};
use crate::clock::wall_time;
use crate::schedules::ScheduleNote;
use crate::secret;
use crate::service::access::Account;
use crate::service::internal_error;
use crate::service::schedules::rights::{ScheduleRights, require_schedule_role};
use crate::service::schedules::runs::StartedRun;
use crate::service::schedules::view::{SUMMARY_DUE_TIMES, ScheduleDetails, ScheduleView};
use crate::store::schedules::ScheduleChange;
pub(super) use affected::warn_of_affected;

pub(super) fn routes() -> Routes {
    vec![
        ("/api/schedules", get(lists::schedules).post(save::add)),
        ("/api/schedules/{name}", get(show).patch(edit::edit).delete(remove)),
        ("/api/schedules/{name}/export", get(edit::export)),
        (
            "/api/schedules/{name}/pause",
            post(async |app, account, name| set_paused(app, account, name, true).await),
        ),
        (
            "/api/schedules/{name}/resume",
            post(async |app, account, name| set_paused(app, account, name, false).await),
        ),
        ("/api/schedules/{name}/run", post(run_on_request)),
        (
            "/api/schedules/{name}/grants/{account}",
            put(async |app, account, path| grants::set(app, account, path, true).await)
                .delete(async |app, account, path| grants::set(app, account, path, false).await),
        ),
        ("/api/schedules/{name}/runs", get(lists::runs)),
    ]
}

/// `GET /api/schedules/{name}`
async fn show(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
) -> Result<Json<ScheduleDetails>, Problem> {
    let (schedule, _) = app.find_schedule(&account, &name).await?;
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

        let rights = ScheduleRights::new(&account, &schedule, false);
        app.read(move |store| ScheduleView::read(store, schedule, rights, SUMMARY_DUE_TIMES))
            .await
    });
    change.await.map(Json)
}

/// The body of a request for a run.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RunOptions {
    /// The values of the job's parameters.
    #[cfg_attr(test, schemars(with = "ParameterValues", transform = no_default))]
    values: Values,
}

/// Parses the body of a request for a run, which may be empty or `null`.
fn parse_run_options(body: &[u8]) -> Result<RunOptions, Problem> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    if body.trim_ascii().is_empty() {
        return Ok(RunOptions::default());
    }

    // The parser's own message may quote a value, which may be secret.
    let detail = r#"the body of a run is empty, or has texts for parameters, as in {"values":{"service":"nginx"}}"#;
    let options: Option<RunOptions> =
        serde_json::from_slice(body).map_err(|_| Problem::new(400, "not valid", detail).at("values"))?;
    Ok(options.unwrap_or_default())
}

/// `POST /api/schedules/{name}/run`
async fn run_on_request(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(name): Segment,
    headers: HeaderMap,
    body: Bytes,
) -> Result<(StatusCode, Json<StartedRun>), Problem> {
    let RunOptions { values } = parse_run_options(&body)?;

    // A run always needs an idempotency key, so a request without one gets a random key.
    let key = match idempotency_key(&headers)? {
        Some(key) => secret::hash_request(&(&account.name, key)),
        None => secret::encode(&secret::generate().map_err(internal_error)?),
    };

    let change = Arc::clone(&app).change_schedules(async move {
        let (schedule, rights) = app.find_schedule(&account, &name).await?;
        if !rights.run {
            require_schedule_role(&account, Role::Operator, &schedule)?;
        }

        let key = format!("schedule-{}-run-{key}", schedule.id);
        app.run_now(schedule, &account, &values, key).await
    });
    change.await.map(|started| (StatusCode::ACCEPTED, Json(started)))
}
