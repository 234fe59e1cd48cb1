//! Describes the routes for the server's history, figures, health and advice.

use hearsay_control::schema::Object;
use hearsay_web::Problem;
use hearsay_web::openapi::Api;
use serde_json::json;

use super::{COMMON_FAILURES, Details as _};
use crate::api::advice::Question;
use crate::api::statistics::StatisticsQuery;
use crate::health::HealthReport;
use crate::service::advice::AdviceResponse;
use crate::service::history::HistoryLine;
use crate::store::EventFilter;
use crate::store::statistics::TaskStatistics;

pub(super) fn describe(api: &mut Api) {
    api.route("GET /api/events", "History, the oldest line first")
        .with("description", "With `follow`, 503 while 1,536 streams are open.")
        .query::<EventFilter>()
        .returns::<Vec<HistoryLine>>(200, "Lines of history")
        .returns_as::<String>(200, "application/x-ndjson", "Lines of history")
        .fails(&["NotValid", "NoToken", "NotNow"]);

    api.route("GET /api/openapi.json", "This document")
        .returns::<Object>(200, "OpenAPI 3.0.3")
        .fails(&["NoToken", "NotNow"]);

    api.route("GET /api/statistics", "Numbers of tasks that succeeded or failed")
        .query::<StatisticsQuery>()
        .returns::<Vec<TaskStatistics>>(200, "A row for each host, author or action")
        .fails(&["NotValid", "NoToken", "NotNow"]);

    api.route("GET /healthz", "Sign of life")
        .with("security", json!([]))
        .returns_as::<String>(200, "text/plain", "`ok`");

    api.route(
        "GET /metrics",
        "Metrics for Prometheus. They need a role in all clusters",
    )
    .returns_as::<String>(200, "text/plain", "Text format")
    .fails(&["NoToken", "NotAllowed", "NotNow"]);

    api.route(
        "POST /api/advice",
        "Ask the language model. A job that it proposes is not started",
    )
    .with(
        "description",
        "502 also if the model's answer is cut off. The request to the model is not repeated.",
    )
    .dry_run("The response has the request to the model, which is not sent.")
    .body::<Question>()
    .returns::<AdviceResponse>(200, "The advice, or with `dry_run` the request")
    .returns_as::<Problem>(
        429,
        "application/problem+json",
        "Four questions wait for the model already",
    )
    .returns_as::<Problem>(501, "application/problem+json", "The server has no model")
    .returns_as::<Problem>(
        502,
        "application/problem+json",
        "The model cannot be reached, refuses, or takes more than two minutes",
    )
    .fails(COMMON_FAILURES)
    .fails(&["NotFound", "TooLong"]);

    api.route(
        "GET /api/sources",
        "The health of the configured sources of jobs: the drop folder, Kafka and Redis",
    )
    .returns::<Vec<HealthReport>>(200, "The sources, by name")
    .fails(&["NoToken", "NotNow"]);
}
