//! The API routes that submit, cancel, retry and remove jobs.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use hearsay_control::engine::{Answer, Request};
use hearsay_control::model::account::Role;
use hearsay_control::model::job::{JobId, NewJob};
use hearsay_web::{Body, Parameters, Problem, Segment};
use serde::Deserialize;

use super::AppState;
use crate::driver::DriverMessage;
use crate::service::access::{Account, Visibility};
use crate::service::job_view::JobView;
use crate::service::jobs::parse_job_id;
use crate::service::{App, refusal_to_problem};

type JobResponse = Result<(StatusCode, Json<JobView>), Problem>;

/// Responds with status 202 and the job that the driver's answer names, or with the job `asked` if the answer names
/// none.
async fn accepted_response(app: &Arc<App>, answer: Answer, asked: JobId) -> JobResponse {
    let id = if let Answer::Job(id) = answer { id } else { asked };
    Ok((
        StatusCode::ACCEPTED,
        Json(app.job_view(id, Visibility::Operator).await?),
    ))
}

/// The query parameters of a route that supports a dry run.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct DryRunQuery {
    /// The response tells what the request would do, and nothing changes.
    #[serde(default)]
    pub(super) dry_run: bool,
}

/// Returns the request's header `Idempotency-Key`, which makes the request safe to repeat.
pub(super) fn idempotency_key(headers: &HeaderMap) -> Result<Option<&str>, Problem> {
    let key = headers.get("idempotency-key").map(|key| key.to_str());
    match key.transpose() {
        Ok(Some("")) | Err(_) => {
            let detail = "the key is empty, or has characters other than printable ASCII";
            Err(Problem::new(400, "not valid", detail).at("Idempotency-Key"))
        }
        Ok(key) => Ok(key),
    }
}

/// `POST /api/jobs`
pub(super) async fn submit(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Parameters(DryRunQuery { dry_run }): Parameters<DryRunQuery>,
    headers: HeaderMap,
    Body(job): Body<NewJob>,
) -> Result<Response, Problem> {
    match app
        .submit_job(account, job, idempotency_key(&headers)?, Vec::new(), dry_run)
        .await?
    {
        (Answer::Plan(plan), _) => Ok(Json(plan).into_response()),
        (answer, replayed) => {
            // The answer to a submission always names its job, so the fallback number 0 is not used.
            let (status, mut job) = accepted_response(&app, answer, 0).await?;
            job.replayed = replayed;
            Ok((status, job).into_response())
        }
    }
}

/// `POST /api/jobs/{id}/cancel`
pub(super) async fn cancel(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> JobResponse {
    let job = parse_job_id(&id)?;
    app.check_job(&account, job, Role::Operator).await?;
    let answer = app
        .ask_driver(|reply| DriverMessage::Request(Request::Cancel { who: account.name, job }, reply))
        .await?;
    accepted_response(&app, answer, job).await
}

/// `POST /api/jobs/{id}/retry`
pub(super) async fn retry(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> JobResponse {
    let job = parse_job_id(&id)?;
    app.check_job(&account, job, Role::Operator).await?;

    // Read the job first, so that a missing encryption key is reported as such.
    app.read(move |store| store.job(job)).await?;

    let answer = app.retry_job(account, job).await?;
    accepted_response(&app, answer, job).await
}

/// `DELETE /api/jobs/{id}`
pub(super) async fn remove(
    State(app): AppState,
    Extension(account): Extension<Account>,
    Segment(id): Segment,
) -> Result<StatusCode, Problem> {
    let job = parse_job_id(&id)?;
    app.check_job(&account, job, Role::Operator).await?;
    if let Some(refusal) = app.read(move |store| store.removal_refusal(job)).await? {
        return Err(refusal_to_problem(refusal));
    }

    // The files are deleted before the job, so that the request can be repeated after a failure. They are deleted again
    // afterwards, because more output may have arrived in between.
    app.remove_job_files(job).await?;
    app.ask_driver(|reply| DriverMessage::RemoveJob(account.name, job, reply))
        .await?;
    app.remove_job_files(job).await.map(|()| StatusCode::NO_CONTENT)
}
