//! A middleware of the control server's API that refuses `dry_run` on a route that does not support it. Such a route
//! would otherwise ignore the parameter, and really act.

use std::sync::LazyLock;

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use hearsay_web::Problem;
use serde_json::Value;

use super::OPENAPI_DOCUMENT;

/// The method and path of each route that has the parameter `dry_run`, according to the OpenAPI document.
static DRY_RUN_ROUTES: LazyLock<Vec<(String, String)>> = LazyLock::new(|| {
    let document: Value = serde_json::from_str(OPENAPI_DOCUMENT).expect("a test generates this file");
    let mut routes = Vec::new();
    for (path, methods) in document["paths"].as_object().into_iter().flatten() {
        for (method, operation) in methods.as_object().into_iter().flatten() {
            let mut parameters = operation["parameters"].as_array().into_iter().flatten();
            if parameters.any(|parameter| parameter["name"] == "dry_run") {
                routes.push((method.to_uppercase(), path.clone()));
            }
        }
    }
    routes
});

/// Responds with status 400 if a request that may change something asks for a dry run that its route lacks.
pub(super) async fn refuse_unsupported(request: Request, next: Next) -> Response {
    let method = request.method();
    let uri = request.uri();
    let mut parameters = uri.query().unwrap_or_default().split('&');
    let wants_dry_run = parameters.any(|parameter| parameter.starts_with("dry_run") && parameter != "dry_run=false");

    let matches_request = |(route_method, path): &(String, String)| {
        let pattern = path.split('/');
        let given = uri.path().split('/');
        // A segment in braces, such as `{id}`, matches anything.
        let fits = |(pattern, given): (&str, &str)| pattern == given || pattern.starts_with('{');
        route_method == method.as_str()
            && pattern.clone().count() == given.clone().count()
            && pattern.zip(given).all(fits)
    };

    if wants_dry_run && !method.is_safe() && !DRY_RUN_ROUTES.iter().any(matches_request) {
        let detail = "this route has no dry run, and nothing was done: leave the parameter out to act";
        return Problem::new(400, "not valid", detail).at("dry_run").into_response();
    }
    next.run(request).await
}
