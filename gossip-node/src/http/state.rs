//! The HTTP routes for the key-value state that each member publishes. They list the state of all members, stream its
//! changes, and write this agent's own keys.

use std::net::SocketAddr;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use futures_util::StreamExt as _;
use hearsay_web::{Body, Parameters, Segment};
use serde::{Deserialize, Serialize};

use super::stream::{sse_event, wants_stream};
use super::{AppState, Problem};
use crate::sync::SyncScope;
use crate::{Driver, Error, StateList};

/// The size limit for a request body. It fits the largest allowed state even if JSON escapes every byte as six.
pub(super) const BODY_MAX: usize = 6 * crate::state::OWN_STATE_BYTES_MAX + 1024;

/// One entry of a member's state. It has `value` if that is UTF-8, and `value_base64` otherwise. In a stream, an entry
/// with neither stands for a deletion.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "StateEntry"))]
struct StateRow<'a> {
    /// The name of the member that owns the entry.
    who: &'a str,
    address: SocketAddr,
    key: &'a str,
    #[serde(flatten)]
    value: StateValue,
    /// In a list, true if the entry's owner is dead or has left. Otherwise it is absent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    departed: bool,
}

/// The entries of the members' state.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "StateList"))]
pub(super) struct ListResponse<'a> {
    entries: Vec<StateRow<'a>>,
    /// The members whose entries are left out, because `state_memory` has no room for them.
    missing: &'a [String],
}

/// A value, in exactly one of two forms.
#[derive(Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct StateValue {
    /// The value as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    /// The value in Base64, for bytes that are no text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("format" = "byte")))]
    value_base64: Option<String>,
}

impl StateValue {
    fn new(bytes: &Bytes) -> Self {
        let value = str::from_utf8(bytes).ok().map(str::to_owned);
        Self {
            value_base64: value.is_none().then(|| BASE64_STANDARD.encode(bytes)),
            value,
        }
    }

    fn into_bytes(self) -> Result<Vec<u8>, Problem> {
        match (self.value, self.value_base64) {
            (Some(text), None) => Ok(text.into()),
            (None, Some(encoded)) => BASE64_STANDARD
                .decode(encoded)
                .map_err(|error| Problem::invalid_field("value_base64", error)),
            _ => Err(Problem::invalid_field("value", "send either value or value_base64")),
        }
    }
}

/// The query string of `GET /api/state`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ListParameters {
    /// The name or address of one member. By default, all are read.
    member: Option<String>,
    /// The beginning of the keys.
    #[serde(default)]
    prefix: String,
    /// If false, the read does not wait until a new agent has caught up with its cluster.
    #[cfg_attr(test, schemars(extend("default" = true)))]
    sync: Option<bool>,
}

/// The query string that restricts a lookup to one member's state.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct GetParameters {
    /// The name or address of one member. By default, all are read.
    member: Option<String>,
    /// If false, the read does not wait until a new agent has caught up with its cluster.
    #[cfg_attr(test, schemars(extend("default" = true)))]
    sync: Option<bool>,
}

/// An empty query string, which rejects all parameters. A write always goes to this agent's own state, so a parameter
/// that names another member must not be silently ignored.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NoParameters {}

/// Handles `GET /api/state`: lists the entries whose keys have a prefix, or streams their changes.
pub(super) async fn list(
    State(app): State<AppState>,
    Parameters(ListParameters { member, prefix, sync }): Parameters<ListParameters>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    if !wants_stream(&headers) {
        return Ok(list_response(&read_state(&app, member, &prefix, sync).await?));
    }

    if member.is_some() {
        return Err(Problem::invalid_field(
            "member",
            "a stream has the changes of all members: leave it out",
        ));
    }

    let changes = app.agent.watch_state(prefix).map(|change| {
        let value = change.value.as_ref().map_or_default(StateValue::new);
        sse_event(&StateRow {
            who: &change.who,
            address: change.address,
            key: &change.key,
            value,
            departed: false,
        })
    });
    Ok(app.stream_response(app.reserve_stream()?, changes))
}

/// Handles `GET /api/state/{key}`: lists the entries with exactly this key, from one member or from all.
pub(super) async fn get(
    State(app): State<AppState>,
    Segment(key): Segment,
    Parameters(GetParameters { member, sync }): Parameters<GetParameters>,
) -> Result<Response, Problem> {
    let not_found_prefix = member
        .as_ref()
        .map_or("no live member has the".to_owned(), |member| format!("{member} has no"));
    let mut list = read_state(&app, member, &key, sync).await?;
    list.entries.retain(|entry| entry.key == key);

    // `missing` names the members for whose state this agent has no room.
    match (list.entries.is_empty(), list.missing.first()) {
        (true, Some(member)) => Err(Error::StateMissing(member.clone()).into()),
        (true, None) => Err(Problem::new(404, "no such key", format!("{not_found_prefix} key {key:?}")).at("key")),
        (false, _) => Ok(list_response(&list)),
    }
}

/// Handles `PUT /api/state/{key}`: sets a key in this agent's own state.
pub(super) async fn set(
    State(app): State<AppState>,
    Segment(key): Segment,
    _: Parameters<NoParameters>,
    Body(value): Body<StateValue>,
) -> Result<StatusCode, Problem> {
    app.agent.set_state(key, value.into_bytes()?).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Handles `DELETE /api/state/{key}`: deletes a key from this agent's own state.
pub(super) async fn remove(
    State(app): State<AppState>,
    Segment(key): Segment,
    _: Parameters<NoParameters>,
) -> Result<StatusCode, Problem> {
    if app.agent.remove_state(&key).await? {
        return Ok(StatusCode::NO_CONTENT);
    }

    let detail = format!("this agent has no key {key:?}, and only its owner can delete a key");
    Err(Problem::new(404, "no such key", detail).at("key"))
}

/// Reads the entries whose keys begin with `prefix`, from one member or from all. If the member is unknown, not alive
/// or ambiguous, the error names the parameter `member` as the wrong one.
async fn read_state(
    app: &AppState,
    member: Option<String>,
    prefix: &str,
    sync: Option<bool>,
) -> Result<StateList, Problem> {
    if sync != Some(false) && !is_this_agent(app, member.clone()).await? {
        app.agent.wait_until_readable(SyncScope::All).await?;
    }

    app.agent
        .state_of(member.as_deref(), prefix)
        .await
        .map_err(|error| super::problem::member_problem(error, "member"))
}

/// Returns true if `member` is given, and is the name or address of this agent.
async fn is_this_agent(app: &AppState, member: Option<String>) -> Result<bool, Error> {
    let Some(member) = member else { return Ok(false) };
    let is_local = move |driver: &mut Driver| {
        driver
            .find_live(&member.as_str().into())
            .is_ok_and(|found| found == driver.node.local())
    };
    app.agent.with(is_local).await
}

/// Renders a list of entries as JSON, with the names of the members whose state is missing.
fn list_response(list: &StateList) -> Response {
    let rows = list.entries.iter().map(|entry| StateRow {
        who: &entry.who,
        address: entry.address,
        key: &entry.key,
        value: StateValue::new(&entry.value),
        departed: entry.departed,
    });
    Json(ListResponse { entries: rows.collect(), missing: &list.missing }).into_response()
}
