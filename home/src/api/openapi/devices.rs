//! Describes the routes for sessions, devices and commands.

use hearsay_home_core::model::command::{Command, Order};
use hearsay_home_core::model::point::TEXT_BYTES_MAX;
use hearsay_home_core::model::schema::Id;
use hearsay_home_core::model::settings::DevicePatch;
use hearsay_home_core::model::view::{DeviceList, DeviceView, Session, SkippedMessage};
use hearsay_web::openapi::Api;
use schemars::JsonSchema;

use super::route;

/// The id of a device.
#[derive(JsonSchema)]
#[schemars(inline, with = "String", extend("minLength" = 1, "maxLength" = TEXT_BYTES_MAX))]
struct DeviceId;

pub(super) fn describe(api: &mut Api) {
    route(api, "GET /api/session", "The caller's key and the home's state")
        .with("operationId", "getSession")
        .returns::<Session>(200, "The session.");

    route(api, "GET /api/devices", "All devices that the key may see")
        .with("operationId", "listDevices")
        .returns::<DeviceList>(200, "The devices.");

    route(api, "GET /api/devices/{device}", "One device")
        .with("operationId", "getDevice")
        .segment::<DeviceId>("device", "The device's id, percent-encoded.")
        .returns::<DeviceView>(200, "The device.")
        .fails(&["Invalid", "NotFound"]);

    route(
        api,
        "PATCH /api/devices/{device}",
        "Rename a device or move it to a room",
    )
    .with("operationId", "labelDevice")
    .segment::<DeviceId>("device", "The device's id, percent-encoded.")
    .body::<DevicePatch>()
    .returns::<DeviceView>(200, "The device.")
    .fails(&["Invalid", "NotFound", "Managed", "TooLarge", "NoResponse"]);

    route(api, "DELETE /api/devices/{device}", "Delete a device")
        .with("operationId", "deleteDevice")
        .with(
            "description",
            "Also clears its retained descriptions on the broker. Its history stays. A device that describes itself \
             again returns. 409 also for the device of a virtual point.",
        )
        .segment::<DeviceId>("device", "The device's id, percent-encoded.")
        .returns_nothing(204, "Deleted.")
        .fails(&["Invalid", "NotFound", "OnlyAtModule", "NoResponse"]);

    route(
        api,
        "GET /api/commands",
        "The latest 100 commands, newest first. A guest gets only its own",
    )
    .with("operationId", "listCommands")
    .returns::<Vec<Command>>(200, "The commands.");

    route(api, "GET /api/commands/{id}", "One command")
        .with("operationId", "getCommand")
        .segment::<Id>("id", "The command's id, which the caller chooses.")
        .returns::<Command>(200, "The command.")
        .fails(&["Invalid", "NotFound"]);

    route(api, "PUT /api/commands/{id}", "Set a point")
        .with("operationId", "putCommand")
        .with(
            "description",
            "The caller chooses the id, and may safely repeat the request. Ids are kept for 30 days. 409 if the id is \
             known with another device, point or value. At a provider, 503 when the module has been silent for 30 s: \
             the command is not saved.",
        )
        .segment::<Id>("id", "The command's id, which the caller chooses.")
        .body::<Order>()
        .returns::<Command>(
            200,
            "The id is known with the same device, point and value. Nothing is published.",
        )
        .returns::<Command>(201, "The command is new. Its state says what happened.")
        .fails(&["Invalid", "NotFound", "Conflict", "TooLarge", "TooMany", "NoResponse"]);

    route(api, "GET /api/stream", "Server-sent events")
        .with("operationId", "watch")
        .with(
            "description",
            "A reverse proxy must not buffer it. 429 while the home has 32 streams, or a provider's process has \
             reached `--max-streams`.",
        )
        .returns_as::<String>(
            200,
            "text/event-stream",
            "The event device has a Device: first all, then each one that changes, at most every 50 ms (100 ms at \
             a provider). A removed device has no points. The event command has a Command in each new state. The \
             stream ends when the key becomes invalid or the reader falls behind.",
        )
        .fails(&["TooMany"]);

    route(api, "GET /api/skipped", "What the module ignores")
        .with("operationId", "listSkipped")
        .returns::<Vec<SkippedMessage>>(200, "Topics and reasons.")
        .fails(&["NoAnswerFromModule"]);
}
