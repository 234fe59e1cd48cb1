//! Describes the routes for this agent and its membership.

use hearsay_web::openapi::Api;
use schemars::JsonSchema;

use super::{OperationExt as _, route};
use crate::Reloaded;
use crate::http::Problem;
use crate::http::json::MemberRow;
use crate::http::ready::WaitParameters;
use crate::http::routes::{JoinRequest, JoinResponse, LeaveParameters, MemberListParameters, SelfPatch, SelfResponse};

#[derive(JsonSchema)]
#[schemars(inline, with = "String", extend("minLength" = 1))]
struct MemberName;

pub(super) fn describe(api: &mut Api) {
    route(api, "GET /api/self", "This agent").returns::<SelfResponse>(200, "The agent");

    route(api, "PATCH /api/self", "Change tags")
        .with("description", "Tags that are not named stay.")
        .body::<SelfPatch>()
        .returns::<SelfResponse>(200, "The agent")
        .fails(&["NotValid", "TooLong"]);

    route(api, "GET /api/members", "All members, this agent included")
        .query::<MemberListParameters>()
        .returns::<Vec<MemberRow>>(200, "Members by name, then address")
        .returns_header(
            "last-event-id",
            "integer",
            "Number of the last event before this list. A stream after it misses nothing.",
        )
        .fails(&["NotValid"]);

    route(api, "DELETE /api/members/{member}", "Remove a dead member")
        .segment::<MemberName>("member", "Name or address")
        .returns_nothing(204, "All members list it as one that has left")
        .fails(&["NotValid", "NotFound", "Conflict"]);

    route(api, "POST /api/join", "Join through other members as well")
        .with(
            "description",
            "404 after 5 s without an answer. The agent goes on trying.",
        )
        .header::<String>(
            "Prefer",
            "With return=representation, waits up to 5 s for all seeds, and reports on them.",
        )
        .body::<JoinRequest>()
        .returns::<JoinResponse>(200, "At least one of them has answered")
        .returns_nothing(204, "One of them has answered")
        .fails(&["NotValid", "NotFound", "TooLong"]);

    route(
        api,
        "POST /api/sync",
        "Wait until the agent knows all members, tags and state that another member knows now",
    )
    .query::<WaitParameters>()
    .returns_nothing(204, "It knows them")
    .fails(&["NotValid", "Conflict"]);

    route(api, "POST /api/leave", "Say goodbye and end the agent")
        .query::<LeaveParameters>()
        .returns_nothing(204, "The agent has handed its events and state over and left")
        .returns_as::<Problem>(
            409,
            "application/problem+json",
            "The agent has left, but no member confirmed some of its events, or its state",
        )
        .fails(&["NotValid"]);

    route(api, "POST /api/reload", "Read the configuration again")
        .with(
            "description",
            "404 if the program that runs the agent has no file to read.",
        )
        .returns::<Reloaded>(200, "Names of keys")
        .fails(&["NotValid", "NotFound"]);
}
