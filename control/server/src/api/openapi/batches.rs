//! Describes the routes for batches.

use hearsay_control::model::batch::{Item, NewBatch};
use hearsay_web::openapi::Api;

use super::{COMMON_FAILURES, RequestKey};
use crate::api::batches::output::{OutputPage, OutputPosition};
use crate::api::batches::{BatchListQuery, BatchView};
use crate::store::batches::ItemFilter;

pub(super) fn describe(api: &mut Api) {
    api.route("GET /api/batches", "Batches, the newest first")
        .query::<BatchListQuery>()
        .returns::<Vec<BatchView>>(200, "Batches")
        .fails(&["NotValid", "NoToken", "NotNow"]);

    api.route(
        "POST /api/batches",
        "Start a batch: one command for each item, on whichever host is free",
    )
    .with(
        "description",
        "409 if the `Idempotency-Key` was used with another body, a host's agent is too old, or a host cannot get a \
         named secret. 429 while 100 batches are open.",
    )
    .header::<RequestKey>(
        "Idempotency-Key",
        "The same key and body give the same batch, also when the request is sent again.",
    )
    .body::<NewBatch>()
    .returns::<BatchView>(202, "The batch")
    .fails(COMMON_FAILURES)
    .fails(&["Conflict", "TooLong", "TooMany"]);

    api.route("GET /api/batches/{id}", "A batch")
        .segment::<u64>("id", "Number of the batch")
        .returns::<BatchView>(200, "The batch")
        .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    api.route(
        "DELETE /api/batches/{id}",
        "Delete an ended batch with its items, their jobs and their output",
    )
    .with("description", "It needs the role admin. 409 if the batch is open.")
    .segment::<u64>("id", "Number of the batch")
    .returns_nothing(204, "It is removed")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict"]);

    api.route("POST /api/batches/{id}/cancel", "Cancel the items that have not ended")
        .with("description", "409 if the batch has ended.")
        .segment::<u64>("id", "Number of the batch")
        .returns::<BatchView>(202, "The batch")
        .fails(COMMON_FAILURES)
        .fails(&["NotFound", "Conflict"]);

    api.route("GET /api/batches/{id}/items", "The items that have started, in order")
        .segment::<u64>("id", "Number of the batch")
        .query::<ItemFilter>()
        .returns::<Vec<Item>>(200, "Items")
        .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    api.route(
        "GET /api/batches/{id}/output",
        "A page of the output, in the order of the items",
    )
    .segment::<u64>("id", "Number of the batch")
    .query::<OutputPosition>()
    .returns::<OutputPage>(200, "The page")
    .fails(&["NotValid", "NoToken", "NotFound", "NotNow"]);

    api.route(
        "POST /api/batches/{id}/retry",
        "Open an ended batch again for the items that did not succeed",
    )
    .with(
        "description",
        "409 if the batch is open, all its items succeeded, all its hosts were removed, a host's agent is too old, or \
         a host cannot get a named secret. 429 while 100 batches are open.",
    )
    .segment::<u64>("id", "Number of the batch")
    .returns::<BatchView>(202, "The batch")
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "Conflict", "TooMany"]);
}
