//! Describes the routes for patches.

use hearsay_control::engine::Plan;
use hearsay_control::model::patch::NewPatch;
use hearsay_web::openapi::Api;

use super::{COMMON_FAILURES, RequestKey};
use crate::api::jobs::DryRunQuery;
use crate::api::patches::{
    PatchListQuery, PatchPreview, PatchView, PendingUpgrades, PendingUpgradesQuery, ScanRequest,
};
use crate::service::job_view::JobView;
use crate::service::updates::RollbackQuery;

pub(super) fn describe(api: &mut Api) {
    api.route("GET /api/patches", "Patches with their hosts, the newest first")
        .query::<PatchListQuery>()
        .returns::<Vec<PatchView>>(200, "Patches")
        .fails(&["NotValid", "NoToken", "NotNow"]);

    api.route(
        "POST /api/patches",
        "Start a patch. If it fails on one host, all hosts are rolled back",
    )
    .with(
        "description",
        "409 if the state of the hosts prevents it, as for an update, or if the patch that `like` names has tested \
         nothing.",
    )
    .query::<DryRunQuery>()
    .header::<RequestKey>(
        "Idempotency-Key",
        "The same key and body give the same patch, also when the request is sent again.",
    )
    .body::<NewPatch>()
    .returns::<PatchPreview>(200, "With `dry_run`: what the patch would do")
    .returns::<PatchView>(202, "The patch")
    .fails(COMMON_FAILURES)
    .fails(&["Conflict", "TooLong", "TooMany"]);

    api.route("GET /api/patches/{id}", "A patch with its hosts")
        .segment::<u64>("id", "Number of the patch")
        .returns::<PatchView>(200, "The patch")
        .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    api.route(
        "POST /api/patches/{id}/cancel",
        "Stop a running patch, and roll it back. Running installations are not interrupted",
    )
    .with("description", "409 if the patch has ended or is rolling back.")
    .segment::<u64>("id", "Number of the patch")
    .returns::<PatchView>(202, "The patch")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);

    api.route(
        "POST /api/patches/{id}/rollback",
        "Roll back the latest SUCCESSFUL or INCONSISTENT patch of its hosts",
    )
    .with(
        "description",
        "409 if the patch is running, is rolled back already, changed no host or has `no_rollback`, or if another \
         update or patch is in the way. A repeat during the rollback succeeds.",
    )
    .segment::<u64>("id", "Number of the patch")
    .query::<RollbackQuery>()
    .returns::<PatchView>(202, "The patch")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);

    api.route(
        "GET /api/patches/pending",
        "The updates that hosts had pending at their last search",
    )
    .query::<PendingUpgradesQuery>()
    .returns::<PendingUpgrades>(200, "Packages and hosts")
    .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    api.route(
        "POST /api/patches/pending",
        "Start a job in which hosts search for updates",
    )
    .query::<DryRunQuery>()
    .header::<RequestKey>(
        "Idempotency-Key",
        "The same key and body give the same job, also when the request is sent again.",
    )
    .body::<ScanRequest>()
    .returns::<Plan>(200, "With `dry_run`: what the job would do")
    .returns::<JobView>(202, "The job")
    .fails(COMMON_FAILURES)
    .fails(&["Conflict", "TooLong", "TooMany"]);
}
