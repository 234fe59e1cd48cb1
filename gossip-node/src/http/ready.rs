//! The HTTP routes that report whether the agent is ready, and wait until it is synced. An agent is synced once it has
//! caught up with the cluster's members, tags and state.

use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use serde::Deserialize;

use super::json::{Parameters, parse_short_timeout};
use super::{AppState, Problem};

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

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SyncParameters {
    timeout: Option<String>,
}

/// Handles `POST /api/sync`: waits until the agent is synced.
pub(super) async fn sync(
    State(app): State<AppState>,
    Parameters(parameters): Parameters<SyncParameters>,
) -> Result<StatusCode, Problem> {
    // The timeout must stay below a minute, after which the server closes an idle connection.
    let timeout = parse_short_timeout(parameters.timeout.as_deref().unwrap_or("30s"))?;
    app.agent.wait_until_synced(timeout).await?;
    Ok(StatusCode::NO_CONTENT)
}
