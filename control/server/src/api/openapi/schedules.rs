//! Describes the routes for schedules.

use hearsay_web::openapi::Api;

use super::{COMMON_FAILURES, Details as _, Segment};
use crate::api::jobs::DryRunQuery;
use crate::api::schedules::RunOptions;
use crate::api::schedules::edit::{ExportQuery, ScheduleExport};
use crate::api::schedules::lists::{PastRun, RunListQuery, ScheduleListQuery};
use crate::api::schedules::save::{NewSchedule, SaveScheduleQuery};
use crate::service::schedules::edit::{EditedSchedule, ScheduleEdit};
use crate::service::schedules::runs::StartedRun;
use crate::service::schedules::view::{ScheduleDetails, ScheduleView};

pub(super) fn describe(api: &mut Api) {
    describe_schedules(api);
    describe_runs(api);
}

fn describe_schedules(api: &mut Api) {
    api.route("GET /api/schedules", "The schedules that you may view or run, by name")
        .query::<ScheduleListQuery>()
        .returns::<Vec<ScheduleView>>(200, "Each has only its next due time")
        .fails(&["NotValid", "NoToken", "NotNow"]);

    api.route(
        "POST /api/schedules",
        "Save a job, a patch or a sync. The account becomes its owner",
    )
    .with(
        "description",
        "409 if the name is taken and `replace` is not set, or the server has 1,000 schedules. A replacement without \
         the key `cron` keeps the times.",
    )
    .query::<SaveScheduleQuery>()
    .body::<NewSchedule>()
    .returns::<ScheduleDetails>(200, "It has replaced another, or it is a dry run")
    .returns::<ScheduleDetails>(201, "The new schedule")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict", "TooLong"]);

    api.route(
        "GET /api/schedules/{name}",
        "A schedule with its work, ten due times and its last events",
    )
    .segment::<Segment>("name", "Name of the schedule")
    .returns::<ScheduleDetails>(200, "The schedule")
    .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    api.route(
        "DELETE /api/schedules/{name}",
        "Remove a schedule. A run that has started continues",
    )
    .segment::<Segment>("name", "Name of the schedule")
    .returns_nothing(204, "It is gone")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound"]);

    api.route(
        "PATCH /api/schedules/{name}",
        "Change parts of a schedule. Whoever changes its work or hosts becomes its owner",
    )
    .with(
        "description",
        "An edit that changes nothing is not saved. 409 if the same choice of hosts would reach further hosts with the \
         rights of a new owner.",
    )
    .segment::<Segment>("name", "Name of the schedule")
    .query::<DryRunQuery>()
    .body::<ScheduleEdit>()
    .returns::<EditedSchedule>(200, "The schedule")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict", "TooLong"]);

    api.route(
        "GET /api/schedules/{name}/export",
        "The work of a schedule as a request writes it, without secret values",
    )
    .segment::<Segment>("name", "Name of the schedule")
    .query::<ExportQuery>()
    .returns::<ScheduleExport>(200, "The work and the times")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);
}

fn describe_runs(api: &mut Api) {
    api.route(
        "POST /api/schedules/{name}/pause",
        "Pass over the due times, without events",
    )
    .with("description", "409 if the schedule has no `cron`.")
    .segment::<Segment>("name", "Name of the schedule")
    .returns::<ScheduleView>(200, "The schedule")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);

    api.route("POST /api/schedules/{name}/resume", "Continue with the next due time")
        .with("description", "409 if the schedule has no `cron`.")
        .segment::<Segment>("name", "Name of the schedule")
        .returns::<ScheduleView>(200, "The schedule")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound", "Conflict"]);

    api.route(
        "POST /api/schedules/{name}/run",
        "Start a run now, as a request of the owner",
    )
    .with(
        "description",
        "A job waits for the schedule's open runs. 409 if there are 20 of them, or one for a patch or a sync. Also 409 \
         if the `Idempotency-Key` was used with other values, or if the owner was removed. \
         The work can also be refused as on its own route, such as for a missing secret.",
    )
    .segment::<Segment>("name", "Name of the schedule")
    .header::<String>(
        "Idempotency-Key",
        "The same key gives the same run, also when the request is sent again.",
    )
    .body::<Option<RunOptions>>()
    .body_is_optional()
    .returns::<StartedRun>(202, "The run")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict", "TooLong", "TooMany"]);

    api.route(
        "PUT /api/schedules/{name}/grants/{account}",
        "Let an account run the schedule and read the output of its runs, whatever its roles",
    )
    .segment::<Segment>("name", "Name of the schedule")
    .segment::<Segment>("account", "Name of the account")
    .returns_nothing(204, "It may")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound"]);

    api.route("DELETE /api/schedules/{name}/grants/{account}", "Take that right away")
        .segment::<Segment>("name", "Name of the schedule")
        .segment::<Segment>("account", "Name of the account")
        .returns_nothing(204, "The grant is gone")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound"]);

    api.route(
        "GET /api/schedules/{name}/runs",
        "The runs of a schedule and their retries, the newest first",
    )
    .segment::<Segment>("name", "Name of the schedule")
    .query::<RunListQuery>()
    .returns::<Vec<PastRun>>(200, "The runs")
    .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);
}
