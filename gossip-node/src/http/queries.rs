//! Queries and their answers.

use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use futures_util::stream::{iter, unfold};
use serde::{Deserialize, Serialize};

use super::json::{Body, Payload, Segment, payload};
use super::stream::{message, number, wants_stream};
use super::{App, Problem};
use crate::{Answer, Member, Query, Tags};

/// Longest time for an answer in one piece. Until then no byte moves, and an idle connection ends.
const SILENCE_MAX: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewQuery {
    name: String,
    payload: Option<String>,
    payload_base64: Option<String>,
    #[serde(default)]
    to: Vec<String>,
    #[serde(default)]
    tags: Tags,
    timeout: Option<String>,
}

#[derive(Serialize)]
struct Answered<'a> {
    members: usize,
    answers: Vec<Row<'a>>,
}

#[derive(Serialize)]
struct Row<'a> {
    who: &'a str,
    #[serde(flatten)]
    payload: Payload<'a>,
}

impl<'a> From<&'a Answer> for Row<'a> {
    fn from(answer: &'a Answer) -> Self {
        Self { who: &answer.who, payload: Payload::new(&answer.payload) }
    }
}

/// `POST /api/queries`. A stream begins with the number of members that were asked.
pub(super) async fn ask(
    State(app): State<App>,
    headers: HeaderMap,
    Body(new): Body<NewQuery>,
) -> Result<Response, Problem> {
    let mut query = Query::new(new.name);
    query.payload = payload(new.payload, new.payload_base64)?;
    query.to = new.to;
    if let Some(text) = new.timeout {
        let timeout = humantime::parse_duration(&text);
        query.timeout = timeout.map_err(|error| Problem::wrong("timeout", format!("{text:?}: {error}, as in 5s")))?;
    }
    let permit = if wants_stream(&headers) { Some(app.permit()?) } else { None };
    if permit.is_none() && query.timeout > SILENCE_MAX {
        let detail = format!("at most {SILENCE_MAX:?}, or ask for a stream: Accept: text/event-stream");
        return Err(Problem::wrong("timeout", detail));
    }
    let answers = if new.tags.is_empty() {
        app.agent.query(query).await
    } else {
        let matches = move |member: &Member| new.tags.iter().all(|(key, value)| member.tags.get(key) == Some(value));
        app.agent.query_matching(query, matches).await
    };
    let mut answers = answers.map_err(|error| Problem::from(error).at_member("to"))?;
    let members = answers.members();
    if let Some(permit) = permit {
        let first = message(&serde_json::json!({ "members": members }));
        let rest = unfold(answers, async |mut answers| {
            let answer = answers.next().await?;
            Some((message(&Row::from(&answer)), answers))
        });
        return Ok(app.stream(permit, iter([first]).chain(rest)));
    }
    let mut list = Vec::new();
    while let Some(answer) = answers.next().await {
        list.push(answer);
    }
    Ok(Json(Answered { members, answers: list.iter().map(Row::from).collect() }).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Reply {
    payload: Option<String>,
    payload_base64: Option<String>,
}

/// `POST /api/queries/{id}/answer`
pub(super) async fn answer(
    State(app): State<App>,
    Segment(id): Segment,
    Body(reply): Body<Reply>,
) -> Result<StatusCode, Problem> {
    let payload = payload(reply.payload, reply.payload_base64)?;
    app.agent.answer(number("id", &id)?, payload).await?;
    Ok(StatusCode::NO_CONTENT)
}
