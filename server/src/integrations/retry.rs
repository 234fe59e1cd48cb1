//! Keeps the work with an outside service going through its failures.

use std::pin::pin;
use std::time::Duration;

use gossip_node::http::Problem;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

/// Pause after a failure.
pub(super) const PAUSE: Duration = Duration::from_secs(1);

/// Time without a failure after which a service counts as working again. Every call has a shorter limit.
const STEADY: Duration = Duration::from_secs(45);

/// Time between two warnings about the same work.
const REMINDER: Duration = Duration::from_secs(60);

/// A failure that may pass, for the log.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Trouble(pub(super) String);

impl From<Problem> for Trouble {
    fn from(problem: Problem) -> Self {
        Self(problem.detail)
    }
}

impl From<std::io::Error> for Trouble {
    fn from(error: std::io::Error) -> Self {
        Self(error.to_string())
    }
}

impl From<tokio::task::JoinError> for Trouble {
    fn from(error: tokio::task::JoinError) -> Self {
        Self(error.to_string())
    }
}

/// Repeats some work until it succeeds. `what` completes "cannot …".
pub(super) async fn retry<T, F: Future<Output = Result<T, Trouble>>>(what: &str, mut work: impl FnMut() -> F) -> T {
    let mut warned_at: Option<Instant> = None;
    loop {
        let mut attempt = pin!(work());
        let result = match timeout(STEADY, &mut attempt).await {
            Ok(result) => result,
            Err(_) => {
                if warned_at.take().is_some() {
                    info!("can {what} again");
                }
                attempt.await
            }
        };
        match result {
            Ok(value) => return value,
            Err(trouble) if warned_at.is_none_or(|at| at.elapsed() >= REMINDER) => {
                warn!("cannot {what}, and keeps trying: {trouble}");
                warned_at = Some(Instant::now());
            }
            Err(_) => {}
        }
        sleep(PAUSE).await;
    }
}
