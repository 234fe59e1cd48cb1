//! The order in which a process stops, so that a rolling restart fails no request.

use std::time::Duration;

use axum::Router;
use axum::http::{HeaderValue, header};
use axum::middleware::map_response;
use axum::response::Response;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::warn;

const REQUESTS_TIMEOUT: Duration = Duration::from_secs(14);
const MESSAGES_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    #[default]
    Serving,
    /// It still serves everything, but balancers and gateways turn to other processes.
    Announced,
    /// It accepts no connection, ends its streams, and finishes the other requests.
    Closing,
    /// It disconnects its modules, and finishes the messages that it has taken from the bus.
    Leaving,
}

/// The phase of this process. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Drain(watch::Sender<Phase>);

impl Drain {
    pub(super) fn has_begun(&self) -> bool {
        *self.0.borrow() > Phase::Serving
    }

    pub(super) fn reached(&self, phase: Phase) -> impl Future<Output = ()> + Send + use<> {
        let mut phases = self.0.subscribe();
        async move { drop(phases.wait_for(|now| *now >= phase).await) }
    }

    /// Makes clients open a new connection after each response of a draining process. Closing an idle connection
    /// later could cross their next request.
    pub(super) fn release_clients(&self, routes: Router) -> Router {
        let drain = self.clone();
        routes.layer(map_response(move |mut response: Response| {
            if drain.has_begun() {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            std::future::ready(response)
        }))
    }

    /// Goes through the phases. Requests come first, since their commands need the workers.
    pub(super) async fn run(&self, delay: Duration, listeners: JoinSet<()>, workers: JoinSet<()>) {
        self.0.send_replace(Phase::Announced);
        sleep(delay).await;
        let steps = [
            (Phase::Closing, listeners, REQUESTS_TIMEOUT, "requests"),
            (Phase::Leaving, workers, MESSAGES_TIMEOUT, "messages, which modules repeat,"),
        ];
        for (phase, tasks, limit, work) in steps {
            self.0.send_replace(phase);
            if timeout(limit, tasks.join_all()).await.is_err() {
                warn!("some {work} did not finish within {} s", limit.as_secs());
            }
        }
    }
}
