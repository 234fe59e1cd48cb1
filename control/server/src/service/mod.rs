//! The server's operations, which the API, the schedules and the integrations share. Nothing here handles HTTP.
//!
//! Operations read the database directly, and send changes to the driver. A refusal is a [`Problem`], whose status
//! also tells other callers than the API what kind of refusal it is.

pub(crate) mod access;
mod accounts;
pub(crate) mod advice;
#[cfg(feature = "advice")]
pub(crate) mod adviser;
pub(crate) mod artifacts;
mod batches;
pub(crate) mod components;
pub(crate) mod configurations;
pub(crate) mod fetched;
mod files;
pub(crate) mod history;
pub(crate) mod hosts;
mod job_effect;
pub(crate) mod job_search;
pub(crate) mod job_view;
pub(crate) mod jobs;
pub(crate) mod patches;
pub(crate) mod resolved;
pub(crate) mod schedules;
mod secrets;
pub(crate) mod services;
pub(crate) mod stacks;
pub(crate) mod sync;
mod tested;
pub(crate) mod updates;
pub(crate) mod webhooks;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use gossip_node::reply::wait_for_reply;
use hearsay_control::engine::{Problem as RefusalKind, Refusal};
use hearsay_control::model::field::FieldError;
use hearsay_web::Problem;
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::driver::{DriverMessage, Reply, SharedState};
use crate::files::ArtifactFolder;
use crate::health::HealthRegistry;
use crate::store::readers::{ReadKind, ReaderPool};
use crate::store::{self, Store};
use schedules::runs::Scheduler;

/// The largest number of elements that a request may ask for in a list.
pub(crate) const LIST_LENGTH_MAX: u64 = 1000;

/// The number of elements in a list if the request gives no `limit`.
const LIST_LENGTH_DEFAULT: u64 = 100;

/// The state that all operations share.
pub(crate) struct App {
    pub(crate) driver: mpsc::Sender<DriverMessage>,
    /// The connections with which operations read the database.
    pub(crate) readers: ReaderPool,
    /// Limits the number of streaming responses, each of which holds one permit.
    pub(crate) stream_permits: Arc<Semaphore>,
    /// The state in memory that is shared with the driver, such as which hosts are connected.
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
    pub(crate) scheduler: Scheduler,
    /// The names of jobs, for searches.
    pub(crate) job_names: job_search::JobNameIndex,
    /// The health of the sources of jobs: Kafka, Redis and the drop folder.
    pub(crate) source_health: HealthRegistry,
    /// The health of the webhooks.
    pub(crate) webhook_health: HealthRegistry,
    #[cfg(feature = "advice")]
    pub(crate) adviser: Option<adviser::Adviser>,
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
pub(crate) fn check_error_to_problem(error: &anyhow::Error) -> Problem {
    let field = FieldError::field_of(error).unwrap_or_default();
    Problem::new(400, "not valid", format_args!("{error:#}")).at(field)
}

/// Converts a refusal into an error response.
pub(crate) fn refusal_to_problem(refusal: Refusal) -> Problem {
    let (status, title) = match refusal.problem {
        RefusalKind::Invalid => (400, "not valid"),
        RefusalKind::Missing => (404, "not found"),
        RefusalKind::Conflict | RefusalKind::OldAgent => (409, "conflict"),
        RefusalKind::Full => (429, "too many tasks"),
    };
    let mut problem = Problem::new(status, title, refusal.detail);
    problem.field = refusal.field;
    problem
}

/// Returns the number of elements in a list, given the request's `limit`.
pub(crate) fn list_limit(wanted: Option<u64>) -> u64 {
    wanted.unwrap_or(LIST_LENGTH_DEFAULT).min(LIST_LENGTH_MAX)
}
