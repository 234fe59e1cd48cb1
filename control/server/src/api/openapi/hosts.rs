//! Describes the routes for hosts and their join tokens.

use hearsay_control::schema::Object;
use hearsay_web::openapi::Api;

use super::{COMMON_FAILURES, Segment};
use crate::api::hosts::{HostListQuery, LabelsRequest, MoveRequest, NewJoinToken};
use crate::api::login::NewToken;
use crate::api::variables::{NewVariables, VariablesQuery};
use crate::service::hosts::HostView;

pub(super) fn describe(api: &mut Api) {
    api.route("GET /api/hosts", "Hosts by name")
        .query::<HostListQuery>()
        .returns::<Vec<HostView>>(200, "Hosts")
        .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    api.route("GET /api/hosts/{name}", "A host")
        .segment::<Segment>("name", "Its name")
        .returns::<HostView>(200, "The host")
        .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    api.route("PATCH /api/hosts/{name}", "Replace or change its labels")
        .segment::<Segment>("name", "Its name")
        .body::<LabelsRequest>()
        .returns::<HostView>(200, "The host")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound", "TooLong"]);

    api.route(
        "DELETE /api/hosts/{name}",
        "Remove a host. Its session and its tasks end",
    )
    .segment::<Segment>("name", "Its name")
    .returns_nothing(204, "It is gone")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound"]);

    api.route(
        "POST /api/hosts/{name}/move",
        "Move a host to another cluster. It keeps its labels and its session",
    )
    .with(
        "description",
        "409 while the host has an open job or batch, or a member of a service.",
    )
    .segment::<Segment>("name", "Its name")
    .body::<MoveRequest>()
    .returns::<HostView>(200, "The host")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict", "TooLong"]);

    api.route(
        "PUT /api/hosts/{name}/variables",
        "Replace the variables that its templates see",
    )
    .segment::<Segment>("name", "Its name")
    .body::<NewVariables>()
    .returns_nothing(204, "They are stored")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict", "TooLong"]);

    api.route(
        "GET /api/variables",
        "The variables of each host of which you are an operator",
    )
    .query::<VariablesQuery>()
    .returns::<Object>(
        200,
        "The variables by host. null if the key that encrypted them is missing",
    )
    .fails(&["NotValid", "NoToken", "NotNow"]);

    api.route("POST /api/join-tokens", "Make a token with which machines become hosts")
        .with("description", "409 if `host` names a host of another cluster.")
        .body::<NewJoinToken>()
        .returns::<NewToken>(201, "The token")
        .fails(COMMON_FAILURES)
        .fails(&["Conflict", "TooLong"]);
}
