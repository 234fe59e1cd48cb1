//! The kinds of events that webhooks report.

#[cfg(test)]
use hearsay_control::schema::plain_enum;
use serde::{Deserialize, Serialize};

/// The kinds of events to which a webhook can subscribe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline, transform = plain_enum))]
pub(crate) enum WebhookEventKind {
    #[serde(rename = "job.failed")]
    JobFailed,
    /// A batch, which runs one command for each of many items, has failed. The jobs of its items cause no `job.failed`.
    #[serde(rename = "batch.failed")]
    BatchFailed,
    #[serde(rename = "update.rollback")]
    Rollback,
    /// A patch or a rollback has ended without a part of its work.
    #[serde(rename = "update.incomplete")]
    Incomplete,
    #[serde(rename = "component.unhealthy")]
    Unhealthy,
    /// A thing that a configuration manages has changed.
    #[serde(rename = "component.drifted")]
    Drifted,
    #[serde(rename = "host.lost")]
    HostLost,
    /// Two machines have used the key of a host.
    #[serde(rename = "host.cloned")]
    HostCloned,
    #[serde(rename = "schedule.skipped")]
    Skipped,
    /// A job has succeeded that is no part of a batch, an update, a patch or a service's change.
    #[serde(rename = "job.succeeded")]
    JobSucceeded,
    #[serde(rename = "batch.succeeded")]
    BatchSucceeded,
    /// An update, a patch or a service's change has succeeded as a whole.
    #[serde(rename = "update.succeeded")]
    UpdateSucceeded,
    #[serde(rename = "backup.succeeded")]
    BackupSucceeded,
    /// A host that was lost has connected again.
    #[serde(rename = "host.returned")]
    HostReturned,
}

impl WebhookEventKind {
    /// The kinds that a webhook gets if it names none. Receivers treat them as alerts, so good news is not among them.
    pub(super) const DEFAULTS: [Self; 9] = [
        Self::JobFailed,
        Self::BatchFailed,
        Self::Rollback,
        Self::Incomplete,
        Self::Unhealthy,
        Self::Drifted,
        Self::HostLost,
        Self::HostCloned,
        Self::Skipped,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::JobFailed => "job.failed",
            Self::BatchFailed => "batch.failed",
            Self::Rollback => "update.rollback",
            Self::Incomplete => "update.incomplete",
            Self::Unhealthy => "component.unhealthy",
            Self::Drifted => "component.drifted",
            Self::HostLost => "host.lost",
            Self::HostCloned => "host.cloned",
            Self::Skipped => "schedule.skipped",
            Self::JobSucceeded => "job.succeeded",
            Self::BatchSucceeded => "batch.succeeded",
            Self::UpdateSucceeded => "update.succeeded",
            Self::BackupSucceeded => "backup.succeeded",
            Self::HostReturned => "host.returned",
        }
    }

    /// Returns whether an event of this kind can come from a schedule.
    pub(crate) fn can_have_schedule(self) -> bool {
        matches!(
            self,
            Self::JobFailed
                | Self::JobSucceeded
                | Self::Rollback
                | Self::Incomplete
                | Self::UpdateSucceeded
                | Self::Skipped
        )
    }
}
