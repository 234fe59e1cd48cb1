//! The HTTP routes that tell which members own a key, and that make this agent give up its keys or take them back.

use std::net::SocketAddr;

use axum::Json;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use hearsay_web::{Parameters, parameter_text, raw_parameters};
use serde::Serialize;

use super::ready::{WaitParameters, wait_problem};
use super::stream::{parse_number, sse_event, wants_stream};
use super::{AppState, Problem};
use crate::sync::SyncScope;
use crate::{Member, Owners, Tags};

/// The question of `GET /api/owners`.
struct OwnerQuestion {
    /// Without a key, the response lists all members that can own keys.
    key: Option<Vec<u8>>,
    count: usize,
    tags: Tags,
    /// True if the response waits until the agent knows its cluster.
    waits_for_sync: bool,
}

/// The owners of a key.
#[derive(Clone, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Owners"))]
pub(super) struct OwnersResponse {
    /// The first owner comes first. The list is empty if no member can own keys.
    owners: Vec<OwnerRow>,
}

#[derive(Clone, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(inline))]
struct OwnerRow {
    name: String,
    address: SocketAddr,
    /// True for this agent.
    local: bool,
}

/// Parses a parameter that is `true` or `false`.
fn parse_switch(name: &'static str, value: Vec<u8>) -> Result<bool, Problem> {
    let is_on = parameter_text(name, value)?.parse();
    is_on.map_err(|_| Problem::invalid_field(name, "it is neither true nor false"))
}

impl OwnerQuestion {
    /// Reads the parameters of the query string, among which `tag` may be repeated.
    fn parse(query: &str) -> Result<Self, Problem> {
        let mut key = None;
        let mut count = None;
        let mut tags = Tags::new();
        let mut sync = None;
        let mut literal = None;

        for (name, value) in raw_parameters(query) {
            let is_repeated = match name.as_str() {
                "key" => key.replace(value).is_some(),
                "count" => count
                    .replace(parse_number("count", &parameter_text("count", value)?)?)
                    .is_some(),
                "sync" => sync.replace(parse_switch("sync", value)?).is_some(),
                "literal" => literal.replace(parse_switch("literal", value)?).is_some(),
                "tag" => {
                    let value = parameter_text("tag", value)?;
                    let pair = value.split_once('=').filter(|(key, _)| !key.is_empty());
                    let (key, value) =
                        pair.ok_or_else(|| Problem::invalid_field("tag", format!("{value:?} is not KEY=VALUE")))?;
                    tags.insert(key.to_owned(), value.to_owned()).is_some()
                }
                _ => {
                    return Err(Problem::invalid_field(
                        name,
                        "it is none of key, count, tag, literal, sync",
                    ));
                }
            };
            if is_repeated {
                return Err(Problem::invalid_field(name, "it is given twice: leave one out"));
            }
        }

        let mut pairs = tags.iter().map(|(key, value)| format!("{key}={value}"));
        if literal != Some(true)
            && let Some(list) = pairs.find(|pair| crate::looks_like_tag_list(pair))
        {
            let detail = format!("{list:?} may be one tag or a list: repeat tag for each, or set literal=true for one");
            return Err(Problem::invalid_field("tag", detail));
        }

        match count {
            Some(0) => Err(Problem::invalid_field("count", "it must be at least 1")),
            Some(_) if key.is_none() => Err(Problem::invalid_field("count", "it needs a key")),
            _ => Ok(Self {
                key,
                count: usize::try_from(count.unwrap_or(1)).unwrap_or(usize::MAX),
                tags,
                waits_for_sync: sync.unwrap_or(true),
            }),
        }
    }

    /// Returns the response, given the owners and this agent's address.
    fn answer(&self, owners: &Owners, local: SocketAddr) -> OwnersResponse {
        let members: Vec<&Member> = match &self.key {
            Some(key) => owners.first(key, self.count),
            None => owners.members().collect(),
        };

        let row = |member: &Member| OwnerRow {
            name: member.name.clone(),
            address: member.address,
            local: member.address == local,
        };
        OwnersResponse { owners: members.into_iter().map(row).collect() }
    }
}

/// Handles `GET /api/owners`: returns the owners of a key, or streams them now and after each change.
pub(super) async fn list(
    State(app): State<AppState>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let question = OwnerQuestion::parse(&query.unwrap_or_default())?;
    // A stream need not wait: it has no owners at first, and then reports them as a change.
    if question.waits_for_sync && !wants_stream(&headers) {
        app.agent.wait_until_readable(SyncScope::Members).await?;
    }
    let local = app.agent.address();

    let mut watch = app.agent.watch_owners();
    for (key, value) in &question.tags {
        watch = watch.with_tag(key, value);
    }

    if !wants_stream(&headers) {
        return Ok(Json(question.answer(&watch.current(), local)).into_response());
    }

    // Most changes of the members do not concern one key. Without a key each one is reported, including a restart.
    let mut last_sent = None;
    let changes = watch.filter_map(move |owners| {
        let response = question.answer(&owners, local);
        let is_news = last_sent.replace(response.clone()).as_ref() != Some(&response) || question.key.is_none();
        std::future::ready(is_news.then(|| sse_event(&response)))
    });
    Ok(app.stream_response(app.reserve_stream()?, changes))
}

/// Handles `POST /api/drain`: gives up this agent's keys, and waits until the live members know that.
pub(super) async fn drain(
    State(app): State<AppState>,
    Parameters(parameters): Parameters<WaitParameters>,
) -> Result<StatusCode, Problem> {
    app.agent.drain(parameters.timeout()?).await.map_err(wait_problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Handles `DELETE /api/drain`: takes this agent's keys back, and waits until the live members know that.
pub(super) async fn undrain(
    State(app): State<AppState>,
    Parameters(parameters): Parameters<WaitParameters>,
) -> Result<StatusCode, Problem> {
    app.agent.undrain(parameters.timeout()?).await.map_err(wait_problem)?;
    Ok(StatusCode::NO_CONTENT)
}
