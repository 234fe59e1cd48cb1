//! Describes the routes for jobs and their output.

use hearsay_control::engine::Plan;
use hearsay_control::model::command::Command;
use hearsay_control::model::job::NewJob;
use hearsay_control::schema::AnyOf;
use hearsay_web::openapi::Api;

use super::{Binary, COMMON_FAILURES, RequestKey};
use crate::api::jobs::DryRunQuery;
use crate::api::output::{JobStreamQuery, TaskLogQuery};
use crate::service::fetched::FetchedFileQuery;
use crate::service::job_view::{JobListRow, JobView};
use crate::store::JobFilter;
use crate::store::artifacts::Artifact;

pub(super) fn describe(api: &mut Api) {
    describe_output(api);
    describe_jobs(api);
}

fn describe_output(api: &mut Api) {
    api.route(
        "GET /api/jobs/{id}/artifacts",
        "The stored artifacts that a job uses. They stay when the job is erased",
    )
    .segment::<u64>("id", "Number of the job")
    .returns::<Vec<Artifact>>(200, "The artifacts")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound"]);

    api.route("GET /api/jobs/{id}/file", "The file that a host sent in a `get` stage")
        .with(
            "description",
            "For operators of all hosts of the job. The server keeps it until a day after the job's end.",
        )
        .segment::<u64>("id", "Number of the job")
        .query::<FetchedFileQuery>()
        .returns_as::<Binary>(200, "application/octet-stream", "The file")
        .response_header::<String>("file-sha256", "Checksum of the whole file")
        .response_header::<u64>("file-size", "Size of the whole file")
        .response_header::<String>("file-mode", "Its mode at the host, as octal digits")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound"]);

    api.route("DELETE /api/jobs/{id}/file", "Delete the server's copy of that file")
        .segment::<u64>("id", "Number of the job")
        .query::<FetchedFileQuery>()
        .returns_nothing(204, "It is deleted")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound"]);

    api.route("GET /api/jobs/{id}/log", "Output of a task")
        .with(
            "description",
            "403 if a viewer asks for the log of a dry run, which shows the content of files.",
        )
        .segment::<u64>("id", "Number of the job")
        .query::<TaskLogQuery>()
        .returns_as::<String>(200, "text/plain", "The output")
        .response_header::<u64>("log-offset", "Offset of its first byte")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound"]);

    api.route("GET /api/jobs/{id}/stream", "The states and the output of a whole job")
        .with(
            "description",
            "Stages come in order, and a task's final state follows all its output. A response without `end` was cut \
             off: repeat the request with `from_stage`. 503 while 1,536 streams are open.",
        )
        .segment::<u64>("id", "Number of the job")
        .query::<JobStreamQuery>()
        .returns_as::<String>(
            200,
            "application/x-ndjson",
            "One JSON object per line, with one key: job, stage, task, output, gap or end. Empty lines are \
             heartbeats.",
        )
        .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);
}

fn describe_jobs(api: &mut Api) {
    api.route("GET /api/jobs", "Jobs without their stages, the newest first")
        .query::<JobFilter>()
        .returns::<Vec<JobListRow>>(200, "Jobs")
        .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    api.route("POST /api/jobs", "Start a job")
        .with(
            "description",
            "409 if the `Idempotency-Key` was used with another body or its job was erased, a host's agent is too \
             old, a host cannot get a named secret, or the action needs an agent on a host that has only SSH. 429 if \
             more than 100,000 tasks would be open. After 503, repeat the request with the same key.",
        )
        .query::<DryRunQuery>()
        .header::<RequestKey>(
            "Idempotency-Key",
            "The same key and body give the same job, also when the request is sent again.",
        )
        .body::<AnyOf<NewJob, Command>>()
        .returns::<Plan>(200, "With `dry_run`: what the job would do")
        .returns::<JobView>(202, "The job")
        .fails(COMMON_FAILURES)
        .fails(&["Conflict", "TooLong", "TooMany"]);

    api.route("GET /api/jobs/{id}", "A job with its stages and tasks")
        .segment::<u64>("id", "Number of the job")
        .returns::<JobView>(200, "The job")
        .fails(&["NotValid", "NoToken", "NotFound", "Conflict", "NotNow"]);

    api.route(
        "DELETE /api/jobs/{id}",
        "Erase an ended job with its logs. The key of its request stays in use",
    )
    .with(
        "description",
        "409 if the job is open, ran an item of a batch, belongs to an open change of a service, or belongs to an \
         update or patch that is open or can still be rolled back. Later requests with the `Idempotency-Key` of an \
         erased job get 409.",
    )
    .segment::<u64>("id", "Number of the job")
    .returns_nothing(204, "It is erased")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);

    api.route(
        "POST /api/jobs/{id}/cancel",
        "Cancel a job. Its commands end within some seconds",
    )
    .with("description", "409 if the job has ended.")
    .segment::<u64>("id", "Number of the job")
    .returns::<JobView>(202, "The job")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);

    api.route(
        "POST /api/jobs/{id}/retry",
        "Start a new job for what an ended one did not do",
    )
    .with(
        "description",
        "409 if the job is open, was retried before, has nothing to retry, or belongs to an update, a patch, a \
         service or a batch. Also 409 if a host was removed or cannot get a named secret, or another run of the job's \
         schedule is open.",
    )
    .segment::<u64>("id", "Number of the job")
    .returns::<JobView>(202, "The new job")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict", "TooMany"]);
}
