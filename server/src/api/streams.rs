//! Limits and headers of all streaming responses.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderName, header};
use axum::response::{IntoResponse as _, Response};
use futures_util::Stream;
use gossip_node::http::Problem;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::App;

/// Most responses that follow something. The listener's other connections stay free for short requests.
const STREAMS_MAX: usize = 1536;

/// Longest silence of a stream with heartbeats. Proxies close idle responses, nginx after 60 s. It is also the longest
/// time between two checks of the reader's token.
pub(super) const HEARTBEAT: Duration = Duration::from_secs(10);

pub(super) const NDJSON: &str = "application/x-ndjson";

pub(crate) fn stream_permits() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(STREAMS_MAX))
}

impl App {
    pub(super) fn admit_stream(&self) -> Result<OwnedSemaphorePermit, Problem> {
        let detail = || format!("{STREAMS_MAX} clients follow jobs or events already: try again later");
        Arc::clone(&self.streams).try_acquire_owned().map_err(|_| Problem::new(503, "too many streams", detail()))
    }
}

/// Returns a response that proxies pass on as it comes.
pub(super) fn respond(
    content_type: &'static str,
    body: impl Stream<Item = io::Result<Vec<u8>>> + Send + 'static,
) -> Response {
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-store, no-transform"),
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    (headers, Body::from_stream(body)).into_response()
}

/// Breaks off a response whose status has been sent.
pub(super) fn abort(problem: Problem) -> io::Error {
    io::Error::other(problem.detail)
}
