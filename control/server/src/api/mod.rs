//! The server's HTTP API, which `openapi.json` describes, and its table of routes. A handler parses a request, calls
//! the operations of [`crate::service`], and builds the response.

pub(crate) mod access;
mod accounts;
mod advice;
mod artifacts;
mod batches;
pub(crate) mod components;
mod configurations;
mod dry_run;
mod events;
mod fetched;
pub(crate) mod hosts;
mod job_reads;
pub(crate) mod jobs;
mod login;
mod metrics;
#[cfg(test)]
mod openapi;
mod output;
mod patches;
pub(crate) mod schedules;
mod secrets;
mod services;
mod sources;
mod statistics;
mod streams;
pub(crate) mod sync;
pub(crate) mod updates;
mod upload;
mod variables;
mod warnings;
mod webhooks;

use std::sync::Arc;

use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, delete, get, patch, post, put};
use axum::{Json, Router, middleware};
use hearsay_web::Problem;
use serde::Serialize;

use super::service::App;
use crate::page;
pub(crate) use streams::stream_permits;

/// The description of this API, which the test in `openapi` generates.
const OPENAPI_DOCUMENT: &str = include_str!("openapi.json");

/// The extractor with which a handler gets the shared `App`.
type AppState = axum::extract::State<Arc<App>>;

/// Paths with their handlers.
type Routes = Vec<(&'static str, MethodRouter<Arc<App>>)>;

/// A response of JSON whose objects have their keys in alphabetical order, whatever the order of the fields.
struct SortedJson<T>(T);

impl<T: Serialize> IntoResponse for SortedJson<T> {
    fn into_response(self) -> Response {
        Json(serde_json::json!(self.0)).into_response()
    }
}

/// Returns the routes that need a token.
fn authenticated_routes() -> Routes {
    let document = async || ([(CONTENT_TYPE, "application/json")], OPENAPI_DOCUMENT);
    let routes = [
        ("/api/accounts", get(accounts::list).post(accounts::add)),
        ("/api/accounts/{name}", patch(accounts::change).delete(accounts::remove)),
        ("/api/accounts/{name}/confirm", post(accounts::confirm)),
        ("/api/artifacts", get(artifacts::list)),
        (
            "/api/artifacts/{sha256}",
            get(artifacts::show).put(upload::put).delete(artifacts::remove),
        ),
        ("/api/components", get(components::list)),
        ("/api/components/{name}/sync", post(sync::start)),
        ("/api/events", get(events::list)),
        ("/api/jobs/{id}/artifacts", get(artifacts::list_for_job)),
        ("/api/hosts", get(hosts::list)),
        (
            "/api/hosts/{name}",
            get(hosts::show).patch(hosts::set_labels).delete(hosts::remove),
        ),
        ("/api/hosts/{name}/move", post(hosts::move_to_cluster)),
        ("/api/jobs", get(job_reads::list).post(jobs::submit)),
        ("/api/jobs/{id}", get(job_reads::show).delete(jobs::remove)),
        ("/api/jobs/{id}/cancel", post(jobs::cancel)),
        ("/api/jobs/{id}/file", get(fetched::download).delete(fetched::remove)),
        ("/api/jobs/{id}/log", get(output::log)),
        ("/api/jobs/{id}/retry", post(jobs::retry)),
        ("/api/jobs/{id}/stream", get(output::stream)),
        ("/api/hosts/{name}/variables", put(variables::set)),
        ("/api/variables", get(variables::list)),
        ("/api/join-tokens", post(hosts::add_join_token)),
        ("/api/logout", post(accounts::logout)),
        ("/api/openapi.json", get(document)),
        ("/api/statistics", get(statistics::statistics)),
        ("/api/tokens", get(accounts::list_tokens).post(accounts::add_token)),
        ("/api/tokens/{id}", delete(accounts::remove_token)),
        ("/api/tokens/{id}/confirm", post(accounts::confirm_token)),
        ("/api/updates", get(updates::list).post(updates::start)),
        ("/api/updates/{id}", get(updates::show)),
        ("/api/updates/{id}/cancel", post(updates::cancel)),
        ("/api/updates/{id}/rollback", post(updates::roll_back)),
        ("/api/whoami", get(accounts::whoami)),
        ("/metrics", get(statistics::metrics)),
    ];

    let module_routes = [
        advice::routes(),
        batches::routes(),
        configurations::routes(),
        patches::routes(),
        schedules::routes(),
        secrets::routes(),
        services::routes(),
        sources::routes(),
        webhooks::routes(),
    ];
    routes.into_iter().chain(module_routes.into_iter().flatten()).collect()
}

/// Builds the router of the API and the web UI.
pub(crate) fn router(app: Arc<App>) -> Router {
    let guarded = authenticated_routes()
        .into_iter()
        .fold(Router::new(), |router, (path, methods)| router.route(path, methods));
    // A layer applies only to the routes above it, so the routes after `access::authenticate` need no token.
    guarded
        .fallback(async || Problem::new(404, "no such route", "GET /api/openapi.json lists them"))
        .layer(middleware::from_fn_with_state(
            Arc::clone(&app),
            schedules::warn_of_affected,
        ))
        .layer(middleware::from_fn(dry_run::refuse_unsupported))
        .layer(middleware::from_fn_with_state(Arc::clone(&app), access::authenticate))
        .route("/api/login", post(login::login))
        .route("/healthz", get(async || "ok\n"))
        .merge(page::router())
        .method_not_allowed_fallback(async || {
            Problem::new(405, "no such method", "the header Allow has those of this route")
        })
        .layer(middleware::from_fn(read_body))
        .with_state(app)
}

/// A middleware that reads the whole body of a request before its handler runs, except for an artifact or a folder.
async fn read_body(request: axum::extract::Request, next: middleware::Next) -> Response {
    let path = request.uri().path();
    let is_upload = request.method() == axum::http::Method::PUT && path.starts_with("/api/artifacts/");
    if is_upload || path.starts_with(configurations::FOLDER_ROUTES) {
        // These are large, so they are read only after the request's token has been checked.
        return next.run(request).await;
    }
    hearsay_service::listener::read_body(request, next).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_describes_all_routes() {
        let document: serde_json::Value = serde_json::from_str(OPENAPI_DOCUMENT).unwrap();
        let described = document["paths"].as_object().unwrap().keys().map(String::as_str);
        let mut routes: Vec<&str> = authenticated_routes()
            .iter()
            .map(|&(path, _)| path)
            .chain(["/api/login", "/healthz"])
            .collect();
        routes.sort_unstable();

        assert_eq!(described.collect::<Vec<_>>(), routes);
        assert_eq!(document["info"]["version"], env!("CARGO_PKG_VERSION"));
    }
}
