//! Describes the operator's routes for `openapi.json`.

use hearsay_home_core::model::schema::Id;
use hearsay_web::openapi::{Api, Operation};
use schemars::JsonSchema;
use serde_json::json;

use super::history::{EraseDeviceQuery, ExportQuery, MoveProgress};
use super::list::ListedHome;
use super::{Credentials, DeleteHomeQuery, NewHome};
use crate::api::openapi;
use crate::provider::moving::MoveRequest;

/// The name of a home, or the id of its history.
#[derive(JsonSchema)]
#[schemars(inline, with = "String", extend("pattern" = "^[a-z0-9_-]{1,64}([.][0-9a-f]{12})?$"))]
struct HomeOrHistory;

pub(crate) fn describe(api: &mut Api) {
    describe_homes(api);
    describe_history(api);
}

fn describe_homes(api: &mut Api) {
    operator_route(api, "GET /api/regions", "The regions of a provider")
        .with("operationId", "listRegions")
        .returns::<Vec<String>>(200, "Their names.");

    operator_route(api, "GET /api/homes", "All homes of a provider")
        .with("operationId", "listHomes")
        .returns::<Vec<ListedHome>>(200, "The homes.");

    operator_route(api, "POST /api/homes", "Create a home and its token")
        .with("operationId", "addHome")
        .with(
            "description",
            "409 if the name is taken. If the home exists after 502, request a new token for it.",
        )
        .body::<NewHome>()
        .returns::<Credentials>(201, "Created.")
        .fails(&["Invalid", "Conflict", "TooLarge", "NoResponse"]);

    operator_route(api, "DELETE /api/homes/{name}", "Delete a home with its history")
        .with("operationId", "deleteHome")
        .with(
            "description",
            "Voids the token first. After 503 some data remain: repeat it until the status is 204. 503 while a site, \
             store or cache that the provider has used cannot be reached: see `retire`. After 204, nothing of the \
             home is left in the database, the history store or any cache.",
        )
        .segment::<HomeOrHistory>(
            "name",
            "A home, or the id of a history without a home, as the log names it.",
        )
        .query::<DeleteHomeQuery>()
        .returns_nothing(204, "Deleted.")
        .fails(&["Invalid", "NotFound", "NoResponse"]);

    operator_route(api, "POST /api/homes/{name}/suspend", "Suspend a home")
        .with("operationId", "suspendHome")
        .with(
            "description",
            "Its keys get 403, and the messages of its module are refused. Nothing is deleted. An owner can still \
             list and revoke keys.",
        )
        .segment::<Id>("name", "The home's name.")
        .returns_nothing(204, "Suspended.")
        .fails(&["Invalid", "NotFound", "NoResponse"]);

    operator_route(api, "POST /api/homes/{name}/resume", "End the suspension of a home")
        .with("operationId", "resumeHome")
        .segment::<Id>("name", "The home's name.")
        .returns_nothing(204, "Resumed.")
        .fails(&["Invalid", "NotFound", "NoResponse"]);

    operator_route(api, "POST /api/homes/{name}/token", "Replace the token of a home")
        .with("operationId", "renewToken")
        .with(
            "description",
            "The earlier token becomes void. With --broker, change the password at that broker too.",
        )
        .segment::<Id>("name", "The home's name.")
        .returns::<Credentials>(201, "Replaced.")
        .fails(&["Invalid", "NotFound", "NoResponse"]);
}

fn describe_history(api: &mut Api) {
    operator_route(api, "GET /api/homes/{name}/export", "Download the data of a home")
        .with("operationId", "exportHome")
        .with(
            "description",
            "Settings without secrets, descriptions, commands, readings and hourly summaries. It is not a snapshot of \
             one moment. 409 if the home is being deleted, or, without `partial`, if a former store may hold part of \
             the history.",
        )
        .segment::<Id>("name", "The home's name.")
        .query::<ExportQuery>()
        .returns_as::<String>(
            200,
            "application/x-ndjson",
            "One JSON object per line. It is complete only if the last has the `type` end.",
        )
        .fails(&["Invalid", "NotFound", "Conflict"]);

    operator_route(
        api,
        "POST /api/homes/{name}/resync",
        "Ask the module for all its readings, descriptions and values",
    )
    .with("operationId", "resyncHome")
    .with(
        "description",
        "A module that is cut off starts when it returns. Repeats count once. 204 means only that the request is \
         saved. 409 while the home is being moved or deleted.",
    )
    .segment::<Id>("name", "The home's name.")
    .returns_nothing(204, "Requested.")
    .fails(&["Invalid", "NotFound", "Conflict", "NoResponse"]);

    operator_route(
        api,
        "POST /api/homes/{name}/move",
        "Move the history of a home to another region",
    )
    .with("operationId", "moveHome")
    .with(
        "description",
        "Waits for up to 5 s. A move goes on without requests; one to the present region cancels it. 409 if the new \
         region has earlier history of the home (see `overwrite`), a former store may hold part of the history (see \
         `partial`), or `--series` lacks the present region (see `without_history`). Also 409 during a deletion or \
         another move, or if the move is cancelled. If a store fails during the move, the status is 503, and the move \
         goes on when the store returns.",
    )
    .segment::<Id>("name", "The home's name.")
    .body::<MoveRequest>()
    .returns::<MoveProgress>(202, "Under way: repeat the request until the status is 204.")
    .returns_nothing(204, "The home is in the region.")
    .fails(&["Invalid", "NotFound", "Conflict", "TooLarge", "NoResponse"]);

    operator_route(
        api,
        "DELETE /api/homes/{name}/history",
        "Delete the readings and summaries of one device",
    )
    .with("operationId", "deleteDeviceHistory")
    .with(
        "description",
        "The module keeps its own history. After 502 or 503, repeat the request. 409 while the home is being moved or \
         deleted.",
    )
    .segment::<Id>("name", "The home's name.")
    .query::<EraseDeviceQuery>()
    .returns_nothing(204, "Deleted.")
    .fails(&["Invalid", "NotFound", "Conflict", "NoResponse"]);
}

fn operator_route<'a>(api: &'a mut Api, route: &str, summary: &str) -> Operation<'a> {
    let mut operation = openapi::route(api, route, summary);
    operation
        .with("tags", ["operator"])
        .with("security", json!([{ "operator": [] }]));
    operation
}
