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
    .segment::<u64>("id", "Number of the update")
    .returns::<UpdateView>(202, "The update")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);

    api.route(
        "POST /api/updates/{id}/rollback",
        "Roll back the latest SUCCESSFUL or INCONSISTENT update of a component",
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
