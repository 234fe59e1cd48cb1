//! The HTTP routes that start queries, and answer the queries and requests of other members.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use futures_util::stream::iter;
use hearsay_web::{Body, Segment};
use serde::{Deserialize, Serialize};

use super::json::{Payload, decode_payload, parse_timeout};
use super::stream::{parse_number, sse_event, wants_stream};
use super::{AppState, Problem};
use crate::queries::WantedReplies;
use crate::{Answer, Member, Query, RESPONSE_MAX, Tags};

/// The size limit for the body of a request or an answer. It fits the longest payload even if JSON escapes every byte
/// as six.
pub(super) const BODY_MAX: usize = 6 * RESPONSE_MAX + 1024;

/// The longest timeout of a query whose answers are not streamed. The connection is idle until the query ends, and the
/// server closes idle connections.
const UNSTREAMED_TIMEOUT_MAX: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct NewQuery {
    #[cfg_attr(test, schemars(length(min = 1, max = 255)))]
    name: String,
    /// Text for the application.
    payload: Option<String>,
    /// The same in Base64, for bytes that are no text. Only one of the two is present.
    #[cfg_attr(test, schemars(extend("format" = "byte")))]
    payload_base64: Option<String>,
    /// The names or addresses of the members to ask. If it is empty, all are asked.
    #[serde(default)]
    to: Vec<String>,
    /// Only members that have all these tags are asked.
    #[serde(default)]
    tags: Tags,
    /// The longest time to wait for answers, as in `5s`. More than `30s` needs a stream.
    #[cfg_attr(test, schemars(extend("default" = "5s")))]
    timeout: Option<String>,
    /// If false, a member of `to` or `tags` without an answer makes the status 409. That body has `members` and
    /// `answers` too. A stream has the status 200 instead.
    ///
    /// If false, a member of `to` that is dead or has left makes the status 404, and nobody is asked.
    #[serde(default)]
    partial: bool,
}

/// The response to a query whose answers are not streamed.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Answers"))]
pub(super) struct QueryResponse<'a> {
    /// The failure, if a selected member has not answered.
    #[serde(flatten)]
    #[cfg_attr(test, schemars(skip))]
    problem: Option<Problem>,
    #[serde(flatten)]
    started: QueryStarted,
    answers: Vec<AnswerRow<'a>>,
}

/// What is known of a query at its start. It is the first message of a stream.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct QueryStarted {
    /// The number of members that were asked.
    members: usize,
    /// The members of `to` that a `partial` query did not ask, because they are dead or have left. The field is absent
    /// if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    not_alive: Vec<String>,
}

/// One member's answer.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(inline))]
struct AnswerRow<'a> {
    who: &'a str,
    /// The member's address.
    from: SocketAddr,
    /// A number that rises with each restart of the member that the cluster notices.
    generation: u32,
    #[serde(flatten)]
    payload: Payload<'a>,
}

impl<'a> From<&'a Answer> for AnswerRow<'a> {
    fn from(reply: &'a Answer) -> Self {
        Self {
            who: &reply.who,
            from: reply.sender.address,
            generation: reply.sender.generation,
            payload: Payload::new(&reply.payload),
        }
    }
}

/// Handles `POST /api/queries`: starts a query, and returns the answers as one list or as a stream. A stream begins
/// with the number of members that were asked.
pub(super) async fn start_query(
    State(app): State<AppState>,
    headers: HeaderMap,
    Body(body): Body<NewQuery>,
) -> Result<Response, Problem> {
    // Among all members, it is normal that some have no handler for a query.
    let needs_all = !(body.partial || (body.to.is_empty() && body.tags.is_empty()));

    let mut query = Query::new(body.name);
    query.payload = decode_payload(body.payload, body.payload_base64)?;
    query.to = body.to;
    if let Some(text) = body.timeout {
        query.timeout = parse_timeout(&text)?;
    }

    let permit = if wants_stream(&headers) {
        Some(app.reserve_stream()?)
    } else {
        None
    };
    if permit.is_none() && query.timeout > UNSTREAMED_TIMEOUT_MAX {
        let detail = format!("at most {UNSTREAMED_TIMEOUT_MAX:?}, or ask for a stream: Accept: text/event-stream");
        return Err(Problem::invalid_field("timeout", detail));
    }

    let wanted = if body.partial {
        WantedReplies::AnswersOfLive
    } else {
        WantedReplies::Answers
    };
    let has_tags = !body.tags.is_empty();
    let matches = move |member: &Member| body.tags.iter().all(|(key, value)| member.tags.get(key) == Some(value));
    let filter = has_tags.then(|| Arc::new(matches) as _);
    let answers = app.agent.start_query(query, filter, wanted).await;
    // If a member is unknown, not alive or ambiguous, the error names `to` as the wrong field.
    let answers = answers.map_err(|error| super::problem::member_problem(error, "to"))?;
    let members = answers.members();
    let started = QueryStarted { members, not_alive: answers.not_alive().to_vec() };

    if let Some(permit) = permit {
        let first = sse_event(&started);
        let rest = answers.map(|reply| sse_event(&AnswerRow::from(&reply)));
        return Ok(app.stream_response(permit, iter([first]).chain(rest)));
    }

    let list: Vec<Answer> = answers.collect().await;
    let rows = list.iter().map(AnswerRow::from).collect();
    let mut response = QueryResponse { problem: None, started, answers: rows };
    if !needs_all || list.len() >= members {
        return Ok(Json(response).into_response());
    }

    let detail = format!(
        "{} of {members} members answered: check the handlers of the others, or set partial",
        list.len()
    );
    response.problem = Some(Problem::new(409, "not answered", detail));
    Ok((
        StatusCode::CONFLICT,
        [(CONTENT_TYPE, "application/problem+json")],
        Json(response),
    )
        .into_response())
}

/// An answer: either a payload or, for a request, an error.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, schemars(rename = "Reply"))]
pub(super) struct AnswerBody {
    /// Text for the application.
    payload: Option<String>,
    /// The same in Base64, for bytes that are no text. Only one of the two is present.
    #[cfg_attr(test, schemars(extend("format" = "byte")))]
    payload_base64: Option<String>,
    /// Lets a request fail with this text.
    error: Option<String>,
}

/// Handles `POST /api/queries/{id}/answer`. The id is that of the query's entry in the agent's history.
pub(super) async fn answer(
    State(app): State<AppState>,
    Segment(id): Segment,
    Body(reply): Body<AnswerBody>,
) -> Result<StatusCode, Problem> {
    let id = parse_number("id", &id)?;
    match reply {
        AnswerBody {
            error: Some(reason),
            payload: None,
            payload_base64: None,
        } => app.agent.with(move |driver| driver.answer(id, Err(reason))).await??,
        AnswerBody { error: Some(_), .. } => {
            return Err(Problem::invalid_field(
                "error",
                "there is a payload as well: send one of them",
            ));
        }
        AnswerBody { payload: text, payload_base64, .. } => {
            app.agent.answer(id, decode_payload(text, payload_base64)?).await?;
        }
    }

    Ok(StatusCode::NO_CONTENT)
}
