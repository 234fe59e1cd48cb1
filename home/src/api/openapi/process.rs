//! Describes the routes that need no key: descriptions, health and metrics.

use hearsay_web::openapi::{Api, Operation};
use serde_json::{Map, Value, json};

use crate::api::web::Health;

pub(super) fn describe(api: &mut Api) {
    open_route(api, "GET /api/openapi.json", "This description")
        .with("operationId", "getOpenApi")
        .returns::<Map<String, Value>>(200, "OpenAPI 3.0.");

    open_route(
        api,
        "GET /api/asyncapi.json",
        "The description of a provider's MQTT topics and NATS subjects",
    )
    .with("operationId", "getAsyncApi")
    .returns::<Map<String, Value>>(200, "AsyncAPI 3.0.");

    open_route(api, "GET /health", "Whether this process can serve commands")
        .with("operationId", "getHealth")
        .with(
            "description",
            "A module checks its database. A provider checks what its roles need, except for history.",
        )
        .returns::<Health>(200, "It can.")
        .fails(&["Unavailable"]);

    open_route(
        api,
        "GET /ready",
        "Whether this process of a provider should get requests",
    )
    .with("operationId", "getReadiness")
    .with(
        "description",
        "It fails only while the process starts or drains, whatever the shared engines do.",
    )
    .with("tags", ["operator"])
    .returns::<Health>(200, "It should.")
    .fails(&["Unavailable"]);

    open_route(api, "GET /metrics", "Totals for Prometheus")
        .with("operationId", "getMetrics")
        .returns_as::<String>(200, "text/plain", "The text format of Prometheus.")
        .fails(&["Unavailable"]);
}

fn open_route<'a>(api: &'a mut Api, route: &str, summary: &str) -> Operation<'a> {
    let mut operation = api.route(route, summary);
    operation.with("security", json!([]));
    operation
}
