//! The HTTP routes that report whether the agent is ready, and wait until it is synced or its writes are seen.

use std::time::Duration;

use axum::Json;
use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use hearsay_web::Parameters;
use serde::{Deserialize, Serialize};

use super::json::parse_short_timeout;
use super::{AppState, Problem};
use crate::Error;

/// Handles `GET /readyz`: checks that the agent has joined or, with `?synced=true`, that it is synced.
///
/// The command line's spelling `sync` is accepted too, because it would otherwise be ignored like any unknown
/// parameter.
pub(super) async fn ready(State(app): State<AppState>, RawQuery(query): RawQuery) -> Result<&'static str, Problem> {
    let parameters = query.iter().flat_map(|query| query.split('&'));
    let mut pairs = parameters.map(|parameter| parameter.split_once('=').unwrap_or((parameter, "true")));
    let synced = pairs.find_map(|(name, value)| ["synced", "sync"].contains(&name).then_some(value));

    let checked = match synced {
        None | Some("false") => app.agent.check_joined().await,
        Some("true") => app.agent.check_synced().await,
        Some(other) => {
            return Err(Problem::invalid_field(
                "synced",
                format!("{other:?} is neither true nor false"),
            ));
        }
    };
    checked
        .map(|()| "ok\n")
        .map_err(|error| Problem::new(503, "not ready", error))
}

/// The query string of a route that waits.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct WaitParameters {
    /// The longest time to wait, at most `55s`. Then the status 409 names the members or what else is lacking. A change
    /// stays in effect.
    #[cfg_attr(test, schemars(extend("default" = "30s")))]
    timeout: Option<String>,
}

impl WaitParameters {
    /// Returns the timeout. It must stay below a minute, after which the server closes an idle connection.
    pub(super) fn timeout(&self) -> Result<Duration, Problem> {
        parse_short_timeout(self.timeout.as_deref().unwrap_or("30s"))
    }
}

/// Handles `POST /api/sync`: waits until the agent is synced.
pub(super) async fn sync(
    State(app): State<AppState>,
    Parameters(parameters): Parameters<WaitParameters>,
) -> Result<StatusCode, Problem> {
    app.agent.wait_until_synced(parameters.timeout()?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The response to `POST /api/seen`.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Seen"))]
pub(super) struct SeenResponse {
    /// The number of other members that have confirmed.
    members: usize,
}

/// Handles `POST /api/seen`: waits until the live members have seen this agent's state and tags.
pub(super) async fn seen(
    State(app): State<AppState>,
    Parameters(parameters): Parameters<WaitParameters>,
) -> Result<Json<SeenResponse>, Problem> {
    let members = app.agent.wait_until_seen(parameters.timeout()?).await;
    Ok(Json(SeenResponse { members: members.map_err(wait_problem)? }))
}

/// Converts the error of a wait for the other members. An agent that has not joined is no fault of any parameter.
pub(super) fn wait_problem(error: Error) -> Problem {
    match error {
        Error::NotJoined(_) => Problem::new(409, "not joined", error),
        error => error.into(),
    }
}
