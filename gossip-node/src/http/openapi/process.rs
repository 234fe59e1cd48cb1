//! Describes the routes for counters, metrics, health and this description.

use hearsay_web::openapi::Api;
use serde_json::{Map, Value, json};

use super::route;
use crate::Counters;

pub(super) fn describe(api: &mut Api) {
    route(api, "GET /api/counters", "Counts since the start").returns::<Counters>(200, "Counts by name");

    route(api, "GET /api/openapi.json", "This document").returns::<Map<String, Value>>(200, "OpenAPI 3.0.3");

    api.route("GET /metrics", "Metrics for Prometheus. Other machines may read them.")
        .with("security", json!([]))
        .returns_as::<String>(200, "text/plain", "Text format")
        .fails(&["NotNow"]);

    api.route(
        "GET /readyz",
        "Whether the agent has joined, or has no seed other than itself. Other machines may ask.",
    )
    .with("security", json!([]))
    .with("parameters", ready_parameters())
    .returns_as::<String>(200, "text/plain", "`ok`")
    .fails(&["NotValid", "NotNow"]);

    api.route("GET /healthz", "Sign of life. Other machines may ask.")
        .with("security", json!([]))
        .returns_as::<String>(200, "text/plain", "`ok`");
}

/// The handler parses this without a type, because it needs no value.
fn ready_parameters() -> Value {
    json!([
        {
            "name": "synced",
            "in": "query",
            "description": "If true, it must also have received the members, tags and state since it joined.",
            "schema": { "type": "boolean" },
        },
    ])
}
