//! The route table of the agent's HTTP API, and the handlers that have no module of their own.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use axum::extract::{DefaultBodyLimit, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, delete, get, post};
use axum::{Json, Router};
use gossip_core::{Keyring, SEEDS_MAX};
use hearsay_web::{Body, Parameters, Segment};
use serde::{Deserialize, Serialize};

use super::json::{MemberRow, STATE_LABELS, decode_payload, state_label};
use super::{AppState, Problem, metrics, owners, page, queries, ready, requests, state, stream, versions};
use crate::State::{Alive, Dead, Left};
use crate::{CommandError, Counters, Driver, Error, LeaveOptions, SendOptions, Tags};

/// The default size limit for a request body. In JSON, a payload of control characters takes six times its length.
const BODY_MAX: usize = 64 << 10;

/// Returns the routes that every agent has. `openapi.json` describes them.
fn route_table() -> Vec<(&'static str, MethodRouter<AppState>)> {
    let document = async || ([(CONTENT_TYPE, "application/json")], include_str!("openapi.json"));
    let limit = DefaultBodyLimit::max;
    vec![
        ("/api/self", get(get_self).patch(patch_self)),
        ("/api/members", get(list_members)),
        ("/api/members/{member}", delete(remove_member)),
        ("/api/events", get(stream::events).post(start_event)),
        ("/api/queries", post(queries::start_query)),
        (
            "/api/queries/{id}/answer",
            post(queries::answer).layer(limit(queries::BODY_MAX)),
        ),
        ("/api/requests", post(requests::send).layer(limit(queries::BODY_MAX))),
        ("/api/requests/take", post(requests::take_next)),
        ("/api/requests/{id}/take", post(requests::take_one)),
        ("/api/messages", post(send_message)),
        #[cfg(feature = "long-messages")]
        (
            "/api/long-messages",
            post(super::long::send).layer(limit(crate::LONG_MESSAGE_MAX)),
        ),
        #[cfg(feature = "long-messages")]
        ("/api/long-messages/take", post(super::long::take)),
        ("/api/state", get(state::list)),
        (
            "/api/state/{*key}",
            get(state::get)
                .put(state::set)
                .delete(state::remove)
                .layer(limit(state::BODY_MAX)),
        ),
        ("/api/owners", get(owners::list)),
        ("/api/drain", post(owners::drain).delete(owners::undrain)),
        ("/api/seen", post(ready::seen)),
        ("/api/join", post(join)),
        ("/api/sync", post(ready::sync)),
        ("/api/leave", post(leave)),
        ("/api/counters", get(counters)),
        ("/api/openapi.json", get(document)),
        ("/metrics", get(metrics::metrics)),
        ("/healthz", get(async || "ok\n")),
        ("/readyz", get(ready::ready)),
    ]
}

/// Builds the router from the API's routes, the web page, and the routes `program_routes` that the program adds.
pub(super) fn router(app: AppState, program_routes: Router) -> Router {
    let routes = route_table().into_iter().chain(page::routes());
    let router = routes.fold(Router::new(), |router, (path, methods)| router.route(path, methods));

    let no_route = async || Problem::new(404, "no such route", "GET /api/openapi.json lists them");
    let no_method = async || Problem::new(405, "no such method", "the header Allow has those of this route");
    let router = router
        .with_state(app)
        .merge(program_routes)
        .fallback(no_route)
        .method_not_allowed_fallback(no_method);
    router.layer(DefaultBodyLimit::max(BODY_MAX))
}

/// This agent.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Self"))]
pub(super) struct SelfResponse {
    name: String,
    address: SocketAddr,
    version: &'static str,
    network: String,
    tags: Tags,
    members: MemberCounts,
    /// Lifeguard's local health score. 0 is healthy.
    health_score: u8,
    key_ids: Vec<u8>,
    /// The URL of the agent's web page, including the token.
    page: Option<String>,
}

/// The number of members in each state.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(inline))]
struct MemberCounts {
    alive: usize,
    dead: usize,
    left: usize,
}

/// Handles `GET /api/self`: describes this agent.
async fn get_self(State(app): State<AppState>) -> Result<Json<SelfResponse>, Problem> {
    let read = |driver: &mut Driver| {
        let keys = driver.keyring.iter().flat_map(Keyring::ids).collect();
        let network = driver.config.network.clone().unwrap_or_default();
        (driver.node().health_score(), network, keys)
    };
    let (health_score, network, key_ids) = app.agent.with(read).await?;

    let address = app.agent.address();
    let list = app.agent.members().await?;
    let count = |state| list.iter().filter(|member| member.state == state).count();
    let members = MemberCounts {
        alive: count(Alive),
        dead: count(Dead),
        left: count(Left),
    };

    let me = list.into_iter().find(|member| member.address == address);
    let (name, tags) = me.map_or_else(|| (address.to_string(), Tags::new()), |me| (me.name, me.tags));
    Ok(Json(SelfResponse {
        name,
        address,
        version: env!("CARGO_PKG_VERSION"),
        network,
        tags,
        members,
        health_score,
        key_ids,
        page: app.page_url.as_deref().map(str::to_owned),
    }))
}

/// The changes to this agent.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, schemars(rename = "Changes"))]
pub(super) struct SelfPatch {
    /// The tags to set. Null deletes a tag.
    tags: BTreeMap<String, Option<String>>,
}

/// Handles `PATCH /api/self`: sets the given tags, deletes those whose value is null, and keeps all others.
async fn patch_self(
    app: State<AppState>,
    Body(SelfPatch { tags }): Body<SelfPatch>,
) -> Result<Json<SelfResponse>, Problem> {
    app.agent.change_tags(tags.into_iter().collect()).await?;
    get_self(app).await
}

/// The query string of `GET /api/members`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct MemberListParameters {
    /// The states to include. By default, all members are listed.
    #[cfg_attr(test, schemars(with = "Option<Vec<String>>"))]
    #[cfg_attr(test, schemars(extend("items" = { "type": "string", "enum": STATE_LABELS })))]
    state: Option<String>,
    /// If true, the agent asks each live member for its release, for at most 10 s in all.
    #[serde(default)]
    versions: bool,
}

/// Handles `GET /api/members`. The header `last-event-id` tells the client where to start following the changes.
async fn list_members(
    State(app): State<AppState>,
    Parameters(MemberListParameters { state, versions: wants_versions }): Parameters<MemberListParameters>,
) -> Result<impl IntoResponse, Problem> {
    let wanted_states: Vec<&str> = state
        .iter()
        .flat_map(|state| state.split(','))
        .filter(|state| !state.is_empty())
        .collect();
    if let Some(unknown) = wanted_states.iter().find(|state| !STATE_LABELS.contains(state)) {
        return Err(Problem::invalid_field(
            "state",
            format!("{unknown:?} is none of alive, dead, left"),
        ));
    }

    // The id is read before the list, so that a stream which starts after this id misses no change.
    let last_event_id = app.agent.last_event_id();
    let mut members = app.agent.members_with_generations().await?;
    members.retain(|(member, _)| wanted_states.is_empty() || wanted_states.contains(&state_label(member.state)));

    let mut known_versions = BTreeMap::new();
    if wants_versions {
        let alive = members.iter().filter(|(member, _)| member.state == Alive);
        known_versions = versions::fetch_versions(&app.agent, alive.map(|(member, _)| member.address).collect()).await;
    }

    let mut rows = Vec::new();
    for (member, generation) in members {
        let version = known_versions.remove(&member.address);
        rows.push(MemberRow::from((member, generation)).with_version(version));
    }
    Ok(([("last-event-id", last_event_id.to_string())], Json(rows)))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct NewEvent {
    #[cfg_attr(test, schemars(length(min = 1, max = 255)))]
    name: String,
    /// Text for the application.
    payload: Option<String>,
    /// The same in Base64, for bytes that are no text. Only one of the two is present.
    #[cfg_attr(test, schemars(extend("format" = "byte")))]
    payload_base64: Option<String>,
    /// True if Serf's handlers may skip this event for a later one of the same name.
    #[serde(default)]
    coalesce: bool,
}

/// The response to a new event.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Started"))]
pub(super) struct EventResponse {
    /// The event's number in the agent's history.
    id: u64,
}

/// Handles `POST /api/events`: starts an event for all members.
async fn start_event(State(app): State<AppState>, Body(event): Body<NewEvent>) -> Result<impl IntoResponse, Problem> {
    let payload = decode_payload(event.payload, event.payload_base64)?;
    let id = app.agent.offer_event(&event.name, payload, event.coalesce).await?;
    Ok((StatusCode::ACCEPTED, Json(EventResponse { id })))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, schemars(rename = "Message"))]
pub(super) struct NewMessage {
    /// The member's name or address.
    to: String,
    /// Text for the application.
    payload: Option<String>,
    /// The same in Base64, for bytes that are no text. Only one of the two is present.
    #[cfg_attr(test, schemars(extend("format" = "byte")))]
    payload_base64: Option<String>,
    /// If false, the message is one datagram on the direct link, which nobody confirms and which may be lost.
    #[cfg_attr(test, schemars(extend("default" = true)))]
    relay: Option<bool>,
}

/// Handles `POST /api/messages`: sends a message to one member.
async fn send_message(State(app): State<AppState>, Body(message): Body<NewMessage>) -> Result<StatusCode, Problem> {
    let payload = decode_payload(message.payload, message.payload_base64)?;
    app.agent
        .send_with(&message.to, payload, SendOptions { relay: message.relay })
        .await
        .map_err(|error| super::problem::member_problem(error, "to"))?;
    Ok(StatusCode::ACCEPTED)
}

/// Handles `DELETE /api/members/{member}`.
async fn remove_member(State(app): State<AppState>, Segment(member): Segment) -> Result<StatusCode, Problem> {
    app.agent.remove(&member).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, schemars(rename = "Seeds"))]
pub(super) struct JoinRequest {
    /// The members to join through, each as HOST, HOST:PORT or dnssrv+NAME.
    #[cfg_attr(test, schemars(length(min = 1, max = SEEDS_MAX)))]
    seeds: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Joined"))]
pub(super) struct JoinResponse {
    /// The cause and the remedy for each seed that did not respond as a member.
    not_joined: Vec<String>,
}

/// Handles `POST /api/join`. With `Prefer: return=representation`, it waits for all seeds and reports those that
/// failed.
async fn join(
    State(app): State<AppState>,
    headers: HeaderMap,
    Body(JoinRequest { seeds }): Body<JoinRequest>,
) -> Result<Response, Problem> {
    if seeds.is_empty() {
        return Err(Problem::invalid_field(
            "seeds",
            "name at least one member, as in [\"h1:7400\"]",
        ));
    }
    if seeds.len() > SEEDS_MAX {
        return Err(Error::Refused(CommandError::TooManySeeds { count: seeds.len(), max: SEEDS_MAX }).into());
    }

    // The option is a `Prefer` header (RFC 7240).
    let preferences = headers.get_all("prefer").into_iter().flat_map(HeaderValue::to_str);
    let wants_report = preferences
        .flat_map(|list| list.split(','))
        .any(|preference| preference.trim() == "return=representation");
    if wants_report {
        let not_joined = app.agent.join_all(&seeds).await?;
        return Ok(Json(JoinResponse { not_joined }).into_response());
    }

    app.agent.join_through(&seeds).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// The query string of `POST /api/leave`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct LeaveParameters {
    /// If true, a last state that no member has confirmed does not cause the status 409.
    #[serde(default)]
    allow_unconfirmed_state: bool,
}

async fn leave(
    State(app): State<AppState>,
    Parameters(query): Parameters<LeaveParameters>,
) -> Result<StatusCode, Problem> {
    let options = LeaveOptions::default().allow_unconfirmed_state(query.allow_unconfirmed_state);
    app.agent.leave_with(options).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn counters(State(app): State<AppState>) -> Result<Json<Counters>, Problem> {
    Ok(Json(app.agent.counters().await?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `openapi.json` also describes `/api/reload`, which the program adds. Another test compares the methods.
    #[test]
    fn the_document_describes_all_routes() {
        let document: serde_json::Value = serde_json::from_str(include_str!("openapi.json")).unwrap();
        let described = document["paths"].as_object().unwrap().keys().map(String::as_str);
        let described = described.filter(|path| cfg!(feature = "long-messages") || !path.contains("long-messages"));

        let routes = route_table().into_iter().map(|(path, _)| path).chain(["/api/reload"]);
        let mut routes: Vec<String> = routes.map(|path| path.replace('*', "")).collect();
        routes.sort_unstable();

        assert_eq!(described.collect::<Vec<_>>(), routes);
        assert_eq!(document["info"]["version"], env!("CARGO_PKG_VERSION"));
    }
}
