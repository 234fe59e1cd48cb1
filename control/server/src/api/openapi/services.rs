//! Describes the routes for services and stacks.

use hearsay_control::services::Kind;
use hearsay_web::openapi::{Api, Operation};
use schemars::JsonSchema;

use super::{Binary, COMMON_FAILURES, Details as _, RequestKey};
use crate::api::services::change::{OperationBody, OperationPreview};
use crate::api::services::client::{ClientFiles, Password};
use crate::api::services::logs::ServiceLogsRequest;
use crate::api::services::stacks::NewStack;
use crate::api::services::view::{HistoryQuery, ServiceStatus, SettingsVersionQuery, SettingsView};
use crate::service::job_view::JobView;
use crate::service::services::OperationView;
use crate::service::stacks::StackView;

/// Defines the schema `$name` of the body for a kind of operation.
macro_rules! operation_form {
    ($name:ident, $kind:expr, $required:expr) => {
        form!($name, OperationBody, $required, |name| {
            OperationBody::allowed_fields($kind).contains(&name)
        });
    };
}

operation_form!(NewService, Kind::Add, ["name", "stack"]);
operation_form!(ServiceChange, Kind::Set, []);
operation_form!(ServiceGrowth, Kind::Grow, ["roles"]);
operation_form!(ServiceOptions, Kind::Remove, []);
operation_form!(ServicePromotion, Kind::Promote, ["host"]);
operation_form!(ServiceReplacement, Kind::Replace, ["old", "new"]);
operation_form!(ServiceRestart, Kind::Restart, []);
operation_form!(ServiceRevert, Kind::Revert, ["version"]);
operation_form!(ServiceShrinking, Kind::Shrink, []);
operation_form!(ServiceStart, Kind::Start, []);

pub(super) fn describe(api: &mut Api) {
    describe_reads(api);
    describe_operations(api);
    describe_stacks(api);
}

/// Adds a route of one service. `route` is the method and the end of the path, such as `POST /grow`.
fn service_route<'a>(api: &'a mut Api, route: &str, summary: &str) -> Operation<'a> {
    let (method, end) = route.split_once(' ').unwrap_or((route, ""));
    let mut operation = api.route(&format!("{method} /api/services/{{cluster}}/{{name}}{end}"), summary);
    operation
        .segment::<String>("cluster", "Cluster of the service")
        .segment::<String>("name", "Name of the service");
    operation
}

/// The causes of errors that all routes share that begin an operation.
const REFUSALS: &str = "400 for an unknown setting, a wrong type, a broken template or a wrong number of hosts. \
    409 if a busy service, an absent host, a host that has only SSH or a dependency prevents the operation, or the \
    `Idempotency-Key` was used with another body.";

/// Adds what all routes share that begin an operation.
fn begins_operation(route: &mut Operation<'_>) {
    route
        .with("description", REFUSALS)
        .dry_run("The response tells how the members' files would change, and nothing starts.")
        .header::<RequestKey>("Idempotency-Key", "The same key and body give the same operation.")
        .returns::<OperationPreview>(200, "With `dry_run`: the changes")
        .returns::<OperationView>(202, "The operation, whose `id` is that of its job")
        .fails(COMMON_FAILURES)
        .fails(&["Conflict", "TooLong", "TooMany", "NoRoom"]);
}

/// Adds a route that begins an operation on an existing service, with the body `T`.
fn operation_route<'a, T: JsonSchema>(api: &'a mut Api, route: &str, summary: &str) -> Operation<'a> {
    let mut operation = service_route(api, route, summary);
    begins_operation(operation.body::<T>().fails(&["NotFound"]));
    operation
}

fn describe_reads(api: &mut Api) {
    api.route("GET /api/service-operations/{id}", "An operation")
        .segment::<u64>("id", "Number of its job")
        .returns::<OperationView>(200, "An operation")
        .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    api.route("GET /api/services", "Services with their members")
        .returns::<Vec<ServiceStatus>>(200, "Services with their members")
        .fails(&["NoToken", "NotNow"]);

    service_route(api, "GET", "A service with its members")
        .returns::<ServiceStatus>(200, "A service with its members")
        .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    service_route(api, "GET /client", "The files with which clients reach a service")
        .returns::<ClientFiles>(200, "The files with which clients reach a service")
        .fails(&["NoToken", "NotFound", "Conflict", "NotNow"]);

    service_route(api, "GET /history", "The operations of a service, the newest first")
        .query::<HistoryQuery>()
        .returns::<Vec<OperationView>>(200, "The operations of a service, the newest first")
        .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    service_route(api, "POST /logs", "Start a job that prints the members' last output")
        .header::<RequestKey>("Idempotency-Key", "The same key and body give the same job.")
        .body::<ServiceLogsRequest>()
        .returns::<JobView>(202, "The job")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound", "Conflict", "TooLong", "TooMany", "NoRoom"]);

    service_route(api, "GET /password", "The password that was generated for a service")
        .with(
            "description",
            "404 if the service has none. 409 if its secret is missing, unreadable or for other clusters.",
        )
        .returns::<Password>(200, "The password that was generated for a service")
        .fails(&["NoToken", "NotAllowed", "NotFound", "Conflict", "NotNow"]);

    service_route(api, "GET /settings", "A settings version")
        .query::<SettingsVersionQuery>()
        .returns::<SettingsView>(200, "A settings version")
        .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);
}

fn describe_operations(api: &mut Api) {
    let summary = "Install and start a service, or continue one that was not added completely";
    begins_operation(api.route("POST /api/services", summary).body::<NewService>());

    operation_route::<ServiceGrowth>(api, "POST /grow", "Add members");
    operation_route::<ServiceShrinking>(api, "POST /shrink", "Take members out");
    operation_route::<ServiceReplacement>(api, "POST /replace", "Move a host's members to another host");
    operation_route::<ServicePromotion>(api, "POST /promote", "Make a replica the primary");

    let summary = "Change settings, one member at a time, with rollback. Those that are not named stay";
    operation_route::<ServiceChange>(api, "PUT /settings", summary);

    let summary = "Bring back the content of an earlier settings version";
    operation_route::<ServiceRevert>(api, "POST /revert", summary);

    let description = "A member that is kept down starts only if `on` names it.";
    operation_route::<ServiceStart>(api, "POST /start", "Start the members that do not run")
        .with("description", format!("{description} {REFUSALS}"))
        .body_is_optional();

    let description =
        "With `on`, each member stops only when safe.sh allows it, and stays down until a start with `on` names it.";
    operation_route::<ServiceRestart>(api, "POST /stop", "Stop all members, or keep some down")
        .with("description", format!("{description} {REFUSALS}"))
        .body_is_optional();

    operation_route::<ServiceRestart>(api, "POST /restart", "Restart members, one at a time").body_is_optional();

    let summary = "Stop and remove a service. Its storage stays";
    operation_route::<ServiceOptions>(api, "POST /remove", summary).body_is_optional();
}

fn describe_stacks(api: &mut Api) {
    api.route("GET /api/stacks", "All versions of all stacks")
        .returns::<Vec<StackView>>(200, "All versions of all stacks")
        .fails(&["NoToken", "NotNow"]);

    api.route(
        "POST /api/stacks",
        "Add a stack from an artifact with its folder. It needs an admin of all clusters",
    )
    .with(
        "description",
        "409 if this version of the stack exists with other content.",
    )
    .body::<NewStack>()
    .returns::<StackView>(200, "The server had it already")
    .returns::<StackView>(201, "The stack")
    .fails(COMMON_FAILURES)
    .fails(&["Conflict", "TooLong"]);

    api.route("GET /api/stacks/{stack}/archive", "The files of a stack")
        .segment::<String>("stack", "NAME, or NAME=VERSION")
        .returns_as::<Binary>(200, "application/x-tar", "A tar archive")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound"]);
}
