//! The HTTP routes that send a request, and that take one for a worker.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use hearsay_web::{Body, Parameters, Segment};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use super::json::{Payload, decode_payload, line_json, parse_short_timeout};
use super::listener::CONNECTIONS_MAX;
use super::problem::member_problem;
use super::stream::parse_number;
use super::{AppState, Problem};
use crate::requests::TakeError;
use crate::{CallError, Error};

/// The time for which a worker waits for a request.
const TAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A member counts as stalled if requests to it are open, and none has had a response for this long.
const STALL_TIME: Duration = Duration::from_millis(500);

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct NewRequest {
    /// The member's name or address.
    to: String,
    #[cfg_attr(test, schemars(length(min = 1, max = 255)))]
    name: String,
    /// Text for the application, of up to 1 MiB.
    payload: Option<String>,
    /// The same in Base64, for bytes that are no text. Only one of the two is present.
    #[cfg_attr(test, schemars(extend("format" = "byte")))]
    payload_base64: Option<String>,
    /// The longest time to wait, at most `55s`.
    #[cfg_attr(test, schemars(extend("default" = "5s")))]
    timeout: Option<String>,
    /// Has no effect, since every request may be long.
    #[serde(default, rename = "long")]
    _long: bool,
    /// Has no effect, since every request waits for room.
    #[serde(default, rename = "wait")]
    _wait: bool,
}

/// A request that has no response.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct RequestProblem {
    #[serde(flatten)]
    problem: Problem,
    outcome: RequestOutcome,
}

/// What has become of a request. Only after `not_run` is it always safe to send it again.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(inline))]
#[serde(rename_all = "snake_case")]
enum RequestOutcome {
    NotRun,
    Refused,
    MayHaveRun,
}

impl From<Problem> for RequestProblem {
    fn from(problem: Problem) -> Self {
        Self { problem, outcome: RequestOutcome::NotRun }
    }
}

impl From<CallError> for RequestProblem {
    fn from(error: CallError) -> Self {
        let outcome = match error {
            CallError::NotRun(_) => RequestOutcome::NotRun,
            CallError::Refused { .. } => RequestOutcome::Refused,
            CallError::MayHaveRun(_) => RequestOutcome::MayHaveRun,
        };
        Self {
            problem: member_problem(error.into(), "to"),
            outcome,
        }
    }
}

impl axum::response::IntoResponse for RequestProblem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.problem.status).unwrap_or(StatusCode::CONFLICT);
        (status, [(CONTENT_TYPE, "application/problem+json")], Json(self)).into_response()
    }
}

/// Handles `POST /api/requests`: sends a request to one member, and waits for its response.
pub(super) async fn send(
    State(app): State<AppState>,
    body: Result<Body<NewRequest>, Problem>,
) -> Result<Response, RequestProblem> {
    let Body(body) = body?;
    let payload = decode_payload(body.payload, body.payload_base64)?;
    let timeout = parse_short_timeout(body.timeout.as_deref().unwrap_or("5s"))?;

    let connection = app.open_requests.admit(&body.to)?;
    let response = app
        .agent
        .call_bytes(body.to.into(), &body.name, payload, timeout)
        .await?;
    connection.on_response();
    Ok(Json(Payload::new(&response)).into_response())
}

/// The requests that hold a connection of the API, by the member as the clients have named it.
#[derive(Debug, Clone, Default)]
pub(super) struct OpenRequests(Arc<Mutex<BTreeMap<String, MemberLoad>>>);

#[derive(Debug)]
struct MemberLoad {
    count: usize,
    last_progress: Instant,
}

/// The place of one request among the [`OpenRequests`].
struct HeldConnection<'a> {
    open: &'a OpenRequests,
    member: String,
}

impl OpenRequests {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, MemberLoad>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Refuses a request to a stalled member that holds more connections than remain free. Otherwise one member could
    /// take all of them, and with them the whole API.
    fn admit(&self, member: &str) -> Result<HeldConnection<'_>, Problem> {
        let mut loads = self.lock();
        let free = CONNECTIONS_MAX.saturating_sub(loads.values().map(|load| load.count).sum());

        let idle = || MemberLoad { count: 0, last_progress: Instant::now() };
        let load = loads.entry(member.to_owned()).or_insert_with(idle);
        if load.count > free && load.last_progress.elapsed() > STALL_TIME {
            let reason = format!(
                "{} requests to it are open, and it responds to none: try again later",
                load.count
            );
            return Err(Error::NotDelivered { member: member.to_owned(), reason }.into());
        }

        load.count += 1;
        Ok(HeldConnection { open: self, member: member.to_owned() })
    }
}

impl HeldConnection<'_> {
    fn on_response(&self) {
        if let Some(load) = self.open.lock().get_mut(&self.member) {
            load.last_progress = Instant::now();
        }
    }
}

impl Drop for HeldConnection<'_> {
    fn drop(&mut self) {
        let mut loads = self.open.lock();
        if let Some(load) = loads.get_mut(&self.member) {
            load.count -= 1;
            if load.count == 0 {
                loads.remove(&self.member);
            }
        }
    }
}

/// The query string of `POST /api/requests/take`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct TakeParameters {
    /// The name of the requests to take. By default, it is any for which no other worker waits.
    name: Option<String>,
}

/// Handles `POST /api/requests/take`: returns the next request, or status 204 if none arrives in time.
pub(super) async fn take_next(
    State(app): State<AppState>,
    Parameters(TakeParameters { name }): Parameters<TakeParameters>,
) -> Result<Response, Problem> {
    if let Some(name) = &name {
        crate::requests::check_unreserved(name)?;
    }

    let listener = app.agent.inbox.listen(name.as_deref());
    let entry = tokio::select! {
        entry = timeout(TAKE_TIMEOUT, listener.next_entry()) => entry.ok(),
        () = app.shutdown_signal() => None,
    };
    match entry {
        Some(entry) => Ok(Json(line_json(&entry.ok_or(Error::Ended)?)).into_response()),
        None => Ok(StatusCode::NO_CONTENT.into_response()),
    }
}

/// The query string of `POST /api/requests/{id}/take`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct TakeOneParameters {
    /// True for a handler of all queries, which may only be logging them. One such handler succeeds, and the request
    /// can still be taken by a worker.
    #[serde(default)]
    shared: bool,
}

/// Handles `POST /api/requests/{id}/take`: takes a request that the client has observed in the history.
pub(super) async fn take_one(
    State(app): State<AppState>,
    Segment(id): Segment,
    Parameters(TakeOneParameters { shared }): Parameters<TakeOneParameters>,
) -> Result<StatusCode, Problem> {
    let reason = match app.agent.inbox.take_number(parse_number("id", &id)?, shared) {
        Ok(()) => return Ok(StatusCode::NO_CONTENT),
        Err(TakeError::Taken) => "another worker has taken the request",
        Err(TakeError::Over) => "the request is answered, or its caller no longer waits",
    };
    Err(Problem::new(409, "not available", reason))
}
