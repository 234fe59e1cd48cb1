//! The control server's HTTP API for people and programs, which `openapi.json` describes. This file has the table of
//! routes, and the state that all handlers share.
//!
//! Handlers read the database directly, and send changes to the *driver*, the one thread that decides about jobs and
//! writes to the database.
//!
//! Among the modules, `advice` is the route of `hearsay ask`, and `adviser` puts its questions to a language model.
//! `fetched` serves the files that hosts have sent to the server, and `output` the output of jobs. `sync` installs the
//! latest release of a component on the hosts that lack it.

pub(crate) mod access;
mod accounts;
mod advice;
#[cfg(feature = "advice")]
pub(crate) mod adviser;
mod artifacts;
mod batches;
pub(crate) mod components;
mod dry_run;
mod events;
mod fetched;
mod files;
pub(crate) mod hosts;
mod job_reads;
pub(crate) mod job_search;
mod job_view;
pub(crate) mod jobs;
mod login;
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
mod tested;
pub(crate) mod updates;
mod upload;
mod warnings;
mod webhooks;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use axum::http::header::CONTENT_TYPE;
use axum::routing::{MethodRouter, delete, get, patch, post};
use axum::{Router, middleware};
use gossip_node::reply::wait_for_reply;
use hearsay_control::engine::{Problem as RefusalKind, Refusal};
use hearsay_web::Problem;
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::driver::{DriverMessage, Reply, SharedState};
use crate::files::ArtifactFolder;
use crate::health::HealthRegistry;
use crate::page;
use crate::store::readers::{ReadKind, ReaderPool};
use crate::store::{self, Store};
pub(crate) use streams::stream_permits;

/// The largest number of elements that a request may ask for in a list.
const LIST_LENGTH_MAX: u64 = 1000;

/// The number of elements in a list if the request gives no `limit`.
const LIST_LENGTH_DEFAULT: u64 = 100;

/// The state that all handlers share.
pub(crate) struct App {
    pub(crate) driver: mpsc::Sender<DriverMessage>,
    /// The connections with which handlers read the database.
    pub(crate) readers: ReaderPool,
    /// Limits the number of streaming responses, each of which holds one permit.
    pub(crate) stream_permits: Arc<Semaphore>,
    /// The state in memory that the API shares with the driver, such as which hosts are connected.
    pub(crate) shared: Arc<SharedState>,
    /// The server's data folder.
    pub(crate) data_folder: PathBuf,
    pub(crate) artifacts: ArtifactFolder,
    /// The address at which agents reach the server, for join tokens.
    pub(crate) address_for_agents: String,
    /// Port of the server in the gossip network.
    pub(crate) gossip_port: u16,
    /// The certificate that agents trust, as DER.
    pub(crate) certificate: Vec<u8>,
    /// The times of recent wrong passwords, by the hash of the name that was given, whether or not such an account
    /// exists.
    pub(crate) login_failures: Mutex<HashMap<String, Vec<Instant>>>,
    pub(crate) scheduler: schedules::Scheduler,
    /// The names of jobs, for searches.
    pub(crate) job_names: job_search::JobNameIndex,
    /// The health of the sources of jobs: Kafka, Redis and the drop folder.
    pub(crate) source_health: HealthRegistry,
    /// The health of the webhooks.
    pub(crate) webhook_health: HealthRegistry,
    #[cfg(feature = "advice")]
    pub(crate) adviser: Option<adviser::Adviser>,
}

/// The extractor with which a handler gets the shared `App`.
type AppState = axum::extract::State<Arc<App>>;

/// Paths with their handlers.
type Routes = Vec<(&'static str, MethodRouter<Arc<App>>)>;

/// Returns the routes that need a token.
fn authenticated_routes() -> Routes {
    let document = async || ([(CONTENT_TYPE, "application/json")], openapi::document().to_string());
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

impl App {
    /// Runs a short query, such as a lookup by key, on a read connection to the database.
    pub(crate) async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        query: impl FnOnce(&Store) -> store::Result<T> + Send + 'static,
    ) -> Result<T, Problem> {
        self.read_in(ReadKind::Lookup, query).await
    }

    /// Runs a query on one of the connections for its `kind` (lookups, lists or reports). Each kind has its own
    /// connections, so that slow queries do not delay lookups. A row whose encryption key is missing causes status 409.
    pub(crate) async fn read_in<T: Send + 'static>(
        &self,
        kind: ReadKind,
        query: impl FnOnce(&Store) -> store::Result<T> + Send + 'static,
    ) -> Result<T, Problem> {
        self.readers.read(kind, query).await.map_err(|error| {
            if error.is_missing_key() {
                Problem::new(409, "no key", error.to_string())
            } else {
                database_error(error)
            }
        })
    }

    /// Sends a request to the driver, and waits for its answer.
    pub(crate) async fn ask_driver<T>(&self, message: impl FnOnce(Reply<T>) -> DriverMessage) -> Result<T, Problem> {
        let (reply, answer) = oneshot::channel();
        // If the driver has stopped, waiting for the reply fails below.
        let _ = self.driver.send(message(reply)).await;
        let unsaved = || {
            Problem::new(
                503,
                "not saved",
                "the server cannot save, or ends: see its log, and try again",
            )
        };
        wait_for_reply(&self.driver, answer)
            .await
            .ok_or_else(unsaved)?
            .map_err(refusal_to_problem)
    }
}

/// Returns the response with status 503 for a failure of the server that has nothing to do with its database.
pub(crate) fn internal_error(error: impl std::fmt::Display) -> Problem {
    Problem::new(
        503,
        "internal error",
        format!("the server has an internal error: {error}"),
    )
}

/// Returns the response with status 503 for a failure to read the database.
fn database_error(error: impl std::fmt::Display) -> Problem {
    Problem::new(
        503,
        "no database",
        format!("the server cannot read its database: {error}"),
    )
}

/// Converts an error of the check of a release or a batch into a response with status 400, which points to the field
/// that is wrong.
fn check_error_to_problem(error: &str) -> Problem {
    let field = hearsay_control::model::field::of_check_error(error).unwrap_or_default();
    Problem::new(400, "not valid", error).at(field)
}

/// Converts a refusal by the driver into an error response.
pub(crate) fn refusal_to_problem(refusal: Refusal) -> Problem {
    let (status, title) = match refusal.problem {
        RefusalKind::Invalid => (400, "not valid"),
        RefusalKind::Missing => (404, "not found"),
        RefusalKind::Conflict | RefusalKind::OldAgent => (409, "conflict"),
        RefusalKind::Full => (429, "too many tasks"),
    };
    Problem::new(status, title, refusal.detail)
}

/// Returns the number of elements in a list, given the request's `limit`.
fn list_limit(wanted: Option<u64>) -> u64 {
    wanted.unwrap_or(LIST_LENGTH_DEFAULT).min(LIST_LENGTH_MAX)
}

/// A middleware that reads the whole body of a request before its handler runs, except for the upload of an artifact.
async fn read_body(request: axum::extract::Request, next: middleware::Next) -> axum::response::Response {
    if request.method() == axum::http::Method::PUT && request.uri().path().starts_with("/api/artifacts/") {
        // An artifact is streamed instead, and only after the request's token has been checked.
        return next.run(request).await;
    }
    hearsay_service::listener::read_body(request, next).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_document_describes_all_routes() {
        let document = openapi::document();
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
