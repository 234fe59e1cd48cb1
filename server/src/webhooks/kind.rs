//! The kinds of events that webhooks report.

use serde::{Deserialize, Serialize};

/// The kinds of events to which a webhook can subscribe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum WebhookEventKind {
    #[serde(rename = "job.failed")]
    JobFailed,
    /// A batch, which runs one command for each of many items, has failed. The jobs of its items cause no `JobFailed`.
    #[serde(rename = "batch.failed")]
    BatchFailed,
    #[serde(rename = "update.rollback")]
    Rollback,
    #[serde(rename = "component.unhealthy")]
    Unhealthy,
    #[serde(rename = "host.lost")]
    HostLost,
    #[serde(rename = "schedule.skipped")]
    Skipped,
}

impl WebhookEventKind {
    pub(super) const ALL: [Self; 6] = [
        Self::JobFailed,
        Self::BatchFailed,
        Self::Rollback,
        Self::Unhealthy,
        Self::HostLost,
        Self::Skipped,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::JobFailed => "job.failed",
            Self::BatchFailed => "batch.failed",
            Self::Rollback => "update.rollback",
            Self::Unhealthy => "component.unhealthy",
            Self::HostLost => "host.lost",
            Self::Skipped => "schedule.skipped",
        }
    }
}
