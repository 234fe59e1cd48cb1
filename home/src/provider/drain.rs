//! Drains a provider process: stops it in phases, so that a rolling restart fails no request.

use std::time::Duration;

use axum::Router;
use axum::http::{HeaderValue, header};
use axum::middleware::map_response;
use axum::response::Response;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// The time that open requests get to finish in the phase `Closing`.
const REQUESTS_TIMEOUT: Duration = Duration::from_secs(14);
/// The time that messages in progress get to finish in the phase `Leaving`.
const MESSAGES_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DrainPhase {
    #[default]
    Serving,
    /// The process still serves everything, but load balancers and gateways turn to other processes.
    Announced,
    /// The process accepts no new connections, ends its event streams, and finishes the other requests.
    Closing,
    /// The process disconnects the modules of homes, and finishes the messages that it has taken from the bus.
    Leaving,
}

/// The phase of this process. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Drain(watch::Sender<DrainPhase>);

impl Drain {
    pub(super) fn has_begun(&self) -> bool {
        *self.0.borrow() > DrainPhase::Serving
    }

    /// Returns a future that completes once the process is in `phase` or a later one.
    pub(super) fn reached(&self, phase: DrainPhase) -> impl Future<Output = ()> + Send + use<> {
        let mut phases = self.0.subscribe();
        async move { drop(phases.wait_for(|current| *current >= phase).await) }
    }

    /// Adds `Connection: close` to each response while the process drains, so that clients open a new connection.
    /// Closing an idle connection later could race with a client's next request.
    pub(super) fn with_connection_close(&self, routes: Router) -> Router {
        let drain = self.clone();
        routes.layer(map_response(move |mut response: Response| {
            if drain.has_begun() {
                response
                    .headers_mut()
                    .insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            std::future::ready(response)
        }))
    }

    /// Goes through the phases, starting with `delay` in `Announced`. The listeners finish before the workers, because
    /// the commands in open requests need the workers.
    pub(super) async fn run(&self, delay: Duration, listeners: JoinSet<()>, workers: JoinSet<()>) {
        self.0.send_replace(DrainPhase::Announced);
        sleep(delay).await;

        let steps = [
            (DrainPhase::Closing, listeners, REQUESTS_TIMEOUT, "requests"),
            (
                DrainPhase::Leaving,
                workers,
                MESSAGES_TIMEOUT,
                "messages, which modules repeat,",
            ),
        ];
        for (phase, tasks, limit, work) in steps {
            self.0.send_replace(phase);
            if timeout(limit, tasks.join_all()).await.is_err() {
                warn!("some {work} did not finish within {} s", limit.as_secs());
            }
        }
    }
}
