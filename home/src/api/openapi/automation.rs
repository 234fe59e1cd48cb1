//! Describes the routes for rules, scenes, virtual points and the place.

use std::collections::BTreeMap;

use hearsay_home_core::model::Named;
use hearsay_home_core::model::place::Place;
use hearsay_home_core::model::rule::{Rule, Scene};
use hearsay_home_core::model::schema::Id;
use hearsay_home_core::model::status::RuleStatus;
use hearsay_home_core::model::virtual_point::VirtualPoint;
use hearsay_web::openapi::Api;

use super::route;
use crate::api::automation::{SceneRun, SceneRunRequest};

pub(super) fn describe(api: &mut Api) {
    describe_rules(api);
    describe_scenes(api);
    describe_virtual_points(api);
}

fn describe_rules(api: &mut Api) {
    route(api, "GET /api/rules", "All rules")
        .with("operationId", "listRules")
        .returns::<Vec<Named<Rule>>>(200, "The rules.");

    route(api, "PUT /api/rules/{name}", "Create or replace a rule")
        .with("operationId", "putRule")
        .with(
            "description",
            "A rule runs on an event, at a time, or when its condition becomes true; at most once a second.",
        )
        .segment::<Id>("name", "The rule's name.")
        .body::<Rule>()
        .returns::<Named<Rule>>(200, "Replaced.")
        .returns::<Named<Rule>>(201, "Created.")
        .fails(&["Invalid", "Managed", "TooLarge", "NoResponse"]);

    route(api, "DELETE /api/rules/{name}", "Delete a rule")
        .with("operationId", "deleteRule")
        .segment::<Id>("name", "The rule's name.")
        .returns_nothing(204, "Deleted.")
        .fails(&["Invalid", "NotFound", "Managed", "NoResponse"]);

    route(api, "GET /api/place", "The home's time zone and coordinates")
        .with("operationId", "getPlace")
        .returns::<Place>(200, "The place.");

    route(api, "PUT /api/place", "Replace them")
        .with("operationId", "putPlace")
        .with(
            "description",
            "409 if the change removes a part of the place that a rule needs.",
        )
        .body::<Place>()
        .returns::<Place>(200, "The place.")
        .fails(&["Invalid", "Managed", "TooLarge", "NoResponse"]);

    route(
        api,
        "GET /api/status/rules",
        "The status of each rule, with its last run",
    )
    .with("operationId", "listRuleStatuses")
    .returns::<BTreeMap<String, RuleStatus>>(200, "The statuses, by name.")
    .fails(&["NoAnswerFromModule"]);

    route(
        api,
        "GET /api/status/rules/{name}",
        "The status of a rule, with its last 10 runs",
    )
    .with("operationId", "getRuleStatus")
    .segment::<Id>("name", "The rule's name.")
    .returns::<RuleStatus>(200, "The status.")
    .fails(&["Invalid", "NotFound", "NoAnswerFromModule"]);

    route(
        api,
        "POST /api/status/rules/{name}/resume",
        "Resume the rules of a loop that was stopped, or a rule whose point has another unit",
    )
    .with("operationId", "resumeRule")
    .segment::<Id>("name", "The rule's name.")
    .returns::<RuleStatus>(200, "The status.")
    .fails(&["Invalid", "NotFound", "NoAnswerFromModule", "NoResponse"]);
}

fn describe_scenes(api: &mut Api) {
    route(api, "GET /api/scenes", "All scenes")
        .with("operationId", "listScenes")
        .returns::<Vec<Named<Scene>>>(200, "The scenes.");

    route(api, "PUT /api/scenes/{name}", "Create or replace a scene")
        .with("operationId", "putScene")
        .segment::<Id>("name", "The scene's name.")
        .body::<Scene>()
        .returns::<Named<Scene>>(200, "Replaced.")
        .returns::<Named<Scene>>(201, "Created.")
        .fails(&["Invalid", "Managed", "TooLarge", "NoResponse"]);

    route(api, "DELETE /api/scenes/{name}", "Delete a scene")
        .with("operationId", "deleteScene")
        .with("description", "409 while a rule needs the scene.")
        .segment::<Id>("name", "The scene's name.")
        .returns_nothing(204, "Deleted.")
        .fails(&["Invalid", "NotFound", "Managed", "NoResponse"]);

    route(
        api,
        "PUT /api/scenes/{name}/runs/{id}",
        "Issue a scene's commands, once for each id; the id has up to 48 characters",
    )
    .with("operationId", "runScene")
    .segment::<Id>("name", "The scene's name.")
    .segment::<Id>("id", "The run's id, which the caller chooses.")
    .body::<SceneRunRequest>()
    .returns::<SceneRun>(200, "A repeat.")
    .returns::<SceneRun>(201, "Issued.")
    .fails(&["Invalid", "NotFound", "Conflict", "TooLarge", "TooMany", "NoResponse"]);
}

fn describe_virtual_points(api: &mut Api) {
    route(api, "GET /api/virtual", "All virtual points")
        .with("operationId", "listVirtualPoints")
        .returns::<Vec<Named<VirtualPoint>>>(200, "Their definitions. Their values are in /api/devices.");

    route(api, "PUT /api/virtual/{name}", "Create or replace a virtual point")
        .with("operationId", "putVirtualPoint")
        .with(
            "description",
            "400 if the point would be computed from itself. 409 if something that uses the point could no longer use \
             it, a thermostat contradicts a guard, or the home would have more than 200 virtual points.",
        )
        .segment::<Id>("name", "The point's name.")
        .body::<VirtualPoint>()
        .returns::<Named<VirtualPoint>>(200, "Replaced.")
        .returns::<Named<VirtualPoint>>(201, "Created.")
        .fails(&["Invalid", "Managed", "TooLarge", "NoResponse"]);

    route(api, "DELETE /api/virtual/{name}", "Delete a virtual point")
        .with("operationId", "deleteVirtualPoint")
        .with("description", "409 while something else uses the point.")
        .segment::<Id>("name", "The point's name.")
        .returns_nothing(204, "Deleted.")
        .fails(&["Invalid", "NotFound", "Managed", "NoResponse"]);
}
