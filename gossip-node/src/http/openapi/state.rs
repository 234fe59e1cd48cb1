//! Describes the routes for the members' keys and values, and for the owners of keys.

use hearsay_web::openapi::Api;
use schemars::JsonSchema;
use serde_json::{Value, json};

use super::{OperationExt as _, route};
use crate::http::owners::OwnersResponse;
use crate::http::ready::{SeenResponse, WaitParameters};
use crate::http::state::{GetParameters, ListParameters, ListResponse, StateValue};

#[derive(JsonSchema)]
#[schemars(inline, with = "String", extend("minLength" = 1, "maxLength" = 255))]
struct Key;

pub(super) fn describe(api: &mut Api) {
    route(
        api,
        "GET /api/state",
        "The keys and values of the live members, or with `Accept: text/event-stream` their changes",
    )
    .query::<ListParameters>()
    .returns::<ListResponse<'_>>(200, "Entries by owner, then key")
    .streams("Messages whose `data` is a StateEntry: first the present ones, then changes.")
    .fails(&["NotValid", "NotFound", "Conflict"]);

    route(
        api,
        "GET /api/state/{key}",
        "The values of a key at the live members that have it",
    )
    .segment::<Key>("key", "The key")
    .query::<GetParameters>()
    .returns::<ListResponse<'_>>(200, "Entries by owner")
    .fails(&["NotValid", "NotFound", "Conflict"]);

    route(api, "PUT /api/state/{key}", "Set a key of this agent")
        .segment::<Key>("key", "The key")
        .body::<StateValue>()
        .returns_nothing(204, "Set. The other members receive it afterwards.")
        .fails(&["NotValid", "NotFound", "TooLong"]);

    route(api, "DELETE /api/state/{key}", "Delete a key of this agent")
        .segment::<Key>("key", "The key")
        .returns_nothing(204, "Deleted")
        .fails(&["NotValid", "NotFound"]);

    route(
        api,
        "GET /api/owners",
        "The members that own a key, or with `Accept: text/event-stream` their changes",
    )
    .with(
        "description",
        "During a partition, each side has an owner for every key. Ownership is no lock.",
    )
    .with("parameters", owner_parameters())
    .returns::<OwnersResponse>(200, "The owners")
    .streams("Messages whose `data` is Owners: now, and after each change.")
    .fails(&["NotValid", "Conflict"]);

    route(
        api,
        "POST /api/drain",
        "Give up this agent's keys, and wait until all live members know",
    )
    .query::<WaitParameters>()
    .returns_nothing(204, "All live members know")
    .fails(&["NotValid", "Conflict"]);

    route(
        api,
        "DELETE /api/drain",
        "Take this agent's keys back, and wait until all live members know",
    )
    .query::<WaitParameters>()
    .returns_nothing(204, "All live members know")
    .fails(&["NotValid", "Conflict"]);

    route(
        api,
        "POST /api/seen",
        "Wait until all live members have seen this agent's state and tags",
    )
    .query::<WaitParameters>()
    .returns::<SeenResponse>(200, "They have seen them")
    .fails(&["NotValid", "Conflict"]);
}

/// The handler parses these without a type, because `tag` may be repeated and `key` may be any bytes.
fn owner_parameters() -> Value {
    json!([
        {
            "name": "key",
            "in": "query",
            "description": "Any bytes, percent-encoded. Without a key, all members that can own keys are listed \
                by name.",
            "schema": { "type": "string" },
        },
        {
            "name": "count",
            "in": "query",
            "description": "The number of owners. It needs a key.",
            "schema": { "type": "integer", "minimum": 1 },
        },
        {
            "name": "tag",
            "in": "query",
            "description": "`KEY=VALUE`. Only members with all these tags own keys.",
            "schema": { "type": "array", "items": { "type": "string" } },
        },
        {
            "name": "literal",
            "in": "query",
            "description": "If true, a `tag` such as `a=b,c=d` is one tag. Otherwise it is refused, because it \
                may be meant as a list.",
            "schema": { "type": "boolean", "default": false },
        },
        {
            "name": "sync",
            "in": "query",
            "description": "If false, do not wait until a new agent has caught up.",
            "schema": { "type": "boolean", "default": true },
        },
    ])
}
