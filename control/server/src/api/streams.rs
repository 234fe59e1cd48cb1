//! The limits and headers that all streaming responses of the API share, such as those that follow a job or events.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderName, header};
use axum::response::{IntoResponse as _, Response};
use futures_util::Stream;
use hearsay_web::Problem;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::service::App;

/// The maximum number of concurrent streams. It keeps the listener's remaining connections free for short requests.
const STREAMS_MAX: usize = 1536;

/// The longest time for which a stream with heartbeats stays silent. Proxies close idle responses, nginx after 60 s. It
/// is also the longest interval between two checks of the reader's token.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

pub(super) const NDJSON: &str = "application/x-ndjson";

pub(crate) fn stream_permits() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(STREAMS_MAX))
}

/// Returns a permit to hold for the life of a stream, or a 503 error if too many streams are open.
pub(super) fn admit_stream(app: &App) -> Result<OwnedSemaphorePermit, Problem> {
    let detail = || format!("{STREAMS_MAX} clients follow jobs or events already: try again later");
    Arc::clone(&app.stream_permits)
        .try_acquire_owned()
        .map_err(|_| Problem::new(503, "too many streams", detail()))
}

/// Returns a streaming response, with headers that keep proxies from buffering or caching it.
pub(super) fn streaming_response(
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

/// Converts an API error into an IO error, which aborts a response whose status has already been sent.
pub(super) fn abort_error(problem: Problem) -> io::Error {
    io::Error::other(problem.detail)
}
