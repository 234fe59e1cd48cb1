//! Retries the control server's work with a source of jobs after failures. The failures are logged, and recorded as the
//! source's health.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use hearsay_web::Problem;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::inbox::Inbox;
use crate::clock::wall_time;

/// The pause between a failure and the next attempt.
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The time for which an attempt must run without failing before the log reports a recovery. Every single call to a
/// service has a shorter timeout.
const RECOVERY_PERIOD: Duration = Duration::from_secs(45);

/// The minimum interval between two warnings about the same part.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A failure that may be temporary, so that the work is worth repeating.
#[derive(Debug, thiserror::Error)]
#[error("{0:#}")]
pub(super) struct TransientError(pub(super) anyhow::Error);

impl From<anyhow::Error> for TransientError {
    fn from(error: anyhow::Error) -> Self {
        Self(error)
    }
}

impl From<Problem> for TransientError {
    fn from(problem: Problem) -> Self {
        Self(anyhow!(problem.detail))
    }
}

impl From<std::io::Error> for TransientError {
    fn from(error: std::io::Error) -> Self {
        Self(error.into())
    }
}

impl From<tokio::task::JoinError> for TransientError {
    fn from(error: tokio::task::JoinError) -> Self {
        Self(error.into())
    }
}

/// One part of the work with a source, such as reading jobs or writing their status.
///
/// After a failure, the source counts as failing until this part succeeds or is dropped.
pub(super) struct SourcePart {
    /// The receiving side of the source, which has its name and leads to the server's state.
    inbox: Arc<Inbox>,
    what: String,
}

impl SourcePart {
    /// Creates a part. `what` completes the message "cannot …", and must be unique among the parts of the source.
    pub(super) fn new(inbox: &Arc<Inbox>, what: String) -> Self {
        Self { inbox: Arc::clone(inbox), what }
    }

    /// Records that this part has done all its current work, which clears its failure.
    pub(super) fn record_success(&self) {
        self.inbox
            .app
            .source_health
            .update(self.inbox.source, |source| source.on_success(&self.what));
    }

    /// Repeats `work` until it succeeds, and reports each failure.
    pub(super) async fn retry<T, F: Future<Output = Result<T, TransientError>>>(
        &self,
        mut work: impl FnMut() -> F,
    ) -> T {
        let Self { inbox, what } = self;
        let mut warned_at = None::<Instant>;
        loop {
            let mut attempt = pin!(work());
            let result = match timeout(RECOVERY_PERIOD, &mut attempt).await {
                Ok(result) => result,
                // The timeout does not cancel the attempt. It only shows that the work is running steadily.
                Err(_) => {
                    if warned_at.take().is_some() {
                        info!("can {what} again");
                    }
                    attempt.await
                }
            };

            let error = match result {
                Ok(value) => return value,
                Err(error) => error,
            };

            let detail = format!("cannot {what}: {error}");
            inbox
                .app
                .source_health
                .update(inbox.source, |source| source.on_failure(wall_time(), what, &detail));
            if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
                warn!("cannot {what}, and keeps trying: {error}");
                warned_at = Some(Instant::now());
            }

            sleep(RETRY_DELAY).await;
        }
    }
}

impl Drop for SourcePart {
    fn drop(&mut self) {
        self.inbox
            .app
            .source_health
            .update(self.inbox.source, |source| source.clear_failure(&self.what));
    }
}
