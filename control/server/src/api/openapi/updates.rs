//! Describes the routes for updates and components.

use hearsay_control::fleet::HostComponent;
use hearsay_control::model::update::{NewUpdate, Preview};
use hearsay_web::openapi::Api;

use super::{COMMON_FAILURES, RequestKey};
use crate::api::components::ComponentListQuery;
use crate::api::jobs::DryRunQuery;
use crate::service::sync::{SyncRequest, SyncResponse};
use crate::service::updates::{RollbackQuery, UpdateView};
use crate::store::updates::UpdateFilter;

pub(super) fn describe(api: &mut Api) {
    api.route("GET /api/components", "The components of hosts and their health")
        .query::<ComponentListQuery>()
        .returns::<Vec<HostComponent>>(200, "Components")
        .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    api.route("GET /api/updates", "Updates with their hosts, the newest first")
        .query::<UpdateFilter>()
        .returns::<Vec<UpdateView>>(200, "Updates")
        .fails(&["NotValid", "NoToken", "NotNow"]);

    api.route(
        "POST /api/updates",
        "Start an update. If it fails on one host, all hosts are rolled back",
    )
    .with(
        "description",
        "400 for an unknown artifact. 409 if the `Idempotency-Key` was used with another body, or a host is not \
         connected, has just enrolled, has only SSH or too old an agent, is busy with a conflicting update or patch, \
         or has the component in an inconsistent state.",
    )
    .query::<DryRunQuery>()
    .header::<RequestKey>(
        "Idempotency-Key",
        "The same key and body give the same update, also when the request is sent again.",
    )
    .body::<NewUpdate>()
    .returns::<Preview>(200, "With `dry_run`: what the update would do")
    .returns::<UpdateView>(202, "The update")
    .fails(COMMON_FAILURES)
    .fails(&["Conflict", "TooLong", "TooMany"]);

    api.route("GET /api/updates/{id}", "An update with its hosts")
        .segment::<u64>("id", "Number of the update")
        .returns::<UpdateView>(200, "The update")
        .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    api.route(
        "POST /api/updates/{id}/cancel",
        "Stop a running update, and roll it back. Running installations are not interrupted",
    )
    .with("description", "409 if the update has ended or is rolling back.")
    .segment::<u64>("id", "Number of the update")
    .returns::<UpdateView>(202, "The update")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);

    api.route(
        "POST /api/updates/{id}/rollback",
        "Roll back the latest SUCCESSFUL or INCONSISTENT update of a component",
    )
    .with(
        "description",
        "409 if the update is running, is rolled back already, changed no host or has `no_rollback`, or if another \
         update or patch is in the way. A repeat during the rollback succeeds.",
    )
    .segment::<u64>("id", "Number of the update")
    .query::<RollbackQuery>()
    .returns::<UpdateView>(202, "The update")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);

    api.route(
        "POST /api/components/{name}/sync",
        "Bring new or lagging hosts to the latest successful release among some hosts",
    )
    .with(
        "description",
        "404 if no update of the component has succeeded on these hosts. 409 if their only release was rolled back, a \
         new host would lack inherited options, or the state of the hosts prevents the update.",
    )
    .segment::<String>("name", "Name of the component")
    .query::<DryRunQuery>()
    .header::<RequestKey>(
        "Idempotency-Key",
        "The same key and body give the same update, also when the request is sent again.",
    )
    .body::<SyncRequest>()
    .returns::<SyncResponse>(200, "No host is lagging, or with `dry_run`: what the update would do")
    .returns::<SyncResponse>(202, "The plan and its update")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict", "TooLong", "TooMany"]);
}
