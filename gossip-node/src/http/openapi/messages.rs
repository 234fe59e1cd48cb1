//! Describes the routes for events, queries, requests and messages.

use hearsay_web::openapi::Api;
use schemars::JsonSchema;

use super::{OperationExt as _, route};
use crate::http::json::{LineJson, Payload};
use crate::http::long::SendParameters;
use crate::http::queries::{AnswerBody, NewQuery, QueryResponse};
use crate::http::requests::{NewRequest, RequestProblem, TakeOneParameters, TakeParameters};
use crate::http::routes::{EventResponse, NewEvent, NewMessage};
use crate::http::stream::EventsParameters;

#[derive(JsonSchema)]
#[schemars(inline, with = "String", extend("format" = "binary"))]
struct Binary;

pub(super) fn describe(api: &mut Api) {
    describe_events_and_queries(api);
    describe_messages(api);
}

fn describe_events_and_queries(api: &mut Api) {
    route(
        api,
        "GET /api/events",
        "What happened: a list, or with `Accept: text/event-stream` what happens from now on",
    )
    .query::<EventsParameters>()
    .header::<u64>(
        "Last-Event-ID",
        "As `after`, for streams. Browsers send it when they return.",
    )
    .returns::<Vec<LineJson<'_>>>(200, "Events, oldest first")
    .streams(
        "Messages whose `data` is an Event and whose `id` is its number. Where events are missing, a gap \
             stands in their place.",
    )
    .fails(&["NotValid"]);

    route(api, "POST /api/events", "Start an event, which all members receive")
        .body::<NewEvent>()
        .returns::<EventResponse>(202, "Started")
        .fails_without_room()
        .fails(&["NotValid", "TooLong"]);

    route(api, "POST /api/queries", "Ask members")
        .body::<NewQuery>()
        .returns::<QueryResponse<'_>>(200, "The answers when all have answered or the time is over")
        .streams(
            "Messages whose `data` is `{\"members\": …}` first, with `not_alive` as in Answers, then each answer \
             at once.",
        )
        .fails_without_room()
        .fails(&["NotValid", "NotFound", "Conflict", "TooLong"]);

    route(api, "POST /api/queries/{id}/answer", "Answer a query")
        .segment::<u64>("id", "Number of the event with the query")
        .body::<AnswerBody>()
        .returns_nothing(204, "On its way")
        .fails_without_room()
        .fails(&["NotValid", "NotFound", "Conflict", "TooLong"]);

    route(
        api,
        "POST /api/requests",
        "Ask one member, and get a response of up to 1 MiB or an error",
    )
    .with(
        "description",
        "Each error has the field `outcome`: `not_run`, `refused` by the handler, or `may_have_run`.",
    )
    .body::<NewRequest>()
    .returns::<Payload<'_>>(200, "The response")
    .returns_as::<RequestProblem>(409, "application/problem+json", "There is no response.")
    .fails(&["NotValid", "NotFound", "TooLong"]);

    route(
        api,
        "POST /api/requests/take",
        "Take the next request, which no other worker then gets",
    )
    .with("description", "Respond with `POST /api/queries/{id}/answer`.")
    .query::<TakeParameters>()
    .returns::<LineJson<'_>>(200, "The request, as an entry of the history")
    .returns_nothing(204, "None came within 10 s")
    .fails(&["NotValid"]);

    route(
        api,
        "POST /api/requests/{id}/take",
        "Take a request that a stream with `observe` has shown",
    )
    .segment::<u64>("id", "Number of the event with the request")
    .query::<TakeOneParameters>()
    .returns_nothing(204, "Taken")
    .fails(&["NotValid", "Conflict"]);
}

fn describe_messages(api: &mut Api) {
    route(api, "POST /api/messages", "Send a message to one member")
        .body::<NewMessage>()
        .returns_nothing(202, "The member has confirmed it, unless `relay` is false.")
        .fails_without_room()
        .fails(&["NotValid", "NotFound", "Conflict", "TooLong", "Unconfirmed"]);

    route(
        api,
        "POST /api/long-messages",
        "Send up to 16 MiB to one member, and wait until a program there has taken them",
    )
    .with("description", "After any error but 504 the message was not delivered.")
    .query::<SendParameters>()
    .body_as::<Binary>("application/octet-stream")
    .returns_nothing(204, "Delivered")
    .fails(&["NotValid", "NotFound", "Conflict", "TooLong", "Unconfirmed"]);

    route(
        api,
        "POST /api/long-messages/take",
        "Take the next long message, which acknowledges it to its sender",
    )
    .returns_as::<Binary>(200, "application/octet-stream", "The message")
    .returns_header("Hearsay-Who", "string", "Name of the sender, percent-encoded")
    .returns_header("Hearsay-Address", "string", "Address of the sender")
    .returns_nothing(204, "None came within 10 s")
    .fails(&["NotValid"]);
}
