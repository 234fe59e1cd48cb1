//! Describes the routes for configurations and their drift.

use hearsay_web::openapi::Api;

use super::{COMMON_FAILURES, RequestKey};
use crate::api::configurations::{DriftHosts, StartedSearch};
use crate::service::configurations::drift::DriftReport;
use crate::service::configurations::{FolderRequest, StartedPlan};
use crate::service::updates::UpdateView;

const REFUSALS: &str = "400 for a mistake in the folder, such as an undefined variable or a missing secret. 409 if a \
    host is not connected, or has only SSH or too old an agent.";

pub(super) fn describe(api: &mut Api) {
    api.route(
        "POST /api/configurations/{name}/plan",
        "Start a job in which hosts print how they differ from a folder. It changes nothing",
    )
    .with("description", REFUSALS)
    .segment::<String>("name", "Name of the configuration")
    .body::<FolderRequest>()
    .returns::<StartedPlan>(202, "The job")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict", "TooLong", "TooMany"]);

    api.route(
        "POST /api/configurations/{name}/apply",
        "Start the update that makes hosts match a folder. If it fails on one host, all hosts are rolled back",
    )
    .with("description", REFUSALS)
    .segment::<String>("name", "Name of the configuration")
    .header::<RequestKey>(
        "Idempotency-Key",
        "The same key and body give the same update, also when the request is sent again.",
    )
    .body::<FolderRequest>()
    .returns::<UpdateView>(202, "The update")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict", "TooLong", "TooMany"]);

    api.route(
        "GET /api/drift",
        "The things that have changed on hosts, and the hosts that are behind their folder",
    )
    .query::<DriftHosts>()
    .returns::<DriftReport>(200, "The drift")
    .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    api.route(
        "POST /api/drift/check",
        "Let hosts search for drift now, instead of at their next check",
    )
    .body::<DriftHosts>()
    .returns::<StartedSearch>(200, "There is no host to ask")
    .returns::<StartedSearch>(202, "The job")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict", "TooLong", "TooMany"]);
}
