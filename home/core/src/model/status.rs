//! The API's types for the run-time status of rules and notification channels.
//!
//! Only the module has this status, so a provider forwards requests for it to the module.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::command::Automation;
use super::logbook::LogQuery;
use super::rule::PointIds;
#[cfg(feature = "schema")]
use super::schema;
use super::settings::Role;

/// A request that only the module can answer, and that a provider therefore forwards to it.
///
/// `Skipped` lists the device messages that the module has ignored. `Rules`, `Rule`, `Channels`, `Alarms` and
/// `Heartbeat` get a status. `Resume` resumes a stopped rule, and `Test` sends a test notification to a channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "about", rename_all = "lowercase")]
pub enum Inquiry {
    Skipped,
    Rules,
    Rule {
        name: String,
    },
    Resume {
        name: String,
    },
    Channels,
    Test {
        name: String,
    },
    Alarms,
    /// Ends the reminders of an alarm. `by` is the name of the caller's key.
    Acknowledge {
        device: String,
        point: String,
        by: String,
    },
    Heartbeat,
    Guards,
    /// Lifts a guard for some milliseconds. With 0, it ends the lift.
    Lift {
        name: String,
        duration: i64,
    },
    /// Lists what is not protected.
    Safety,
    /// Reads a page of the logbook.
    Log {
        query: LogQuery,
    },
    /// An inquiry that only a later release knows.
    #[serde(other)]
    Unknown,
}

impl Inquiry {
    /// Returns the lowest role that may make this inquiry.
    pub fn required_role(&self) -> Role {
        if matches!(
            self,
            Self::Skipped | Self::Log { .. } | Self::Guards | Self::Safety | Self::Alarms | Self::Acknowledge { .. }
        ) {
            Role::Member
        } else {
            Role::Owner
        }
    }
}

/// The present state of a rule, and its latest runs.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = schema::omit_nulls))]
pub struct RuleStatus {
    pub(crate) state: RuleState,
    /// An explanation of the state, for people.
    pub(crate) detail: String,
    /// The time of the rule's next run or attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) next: Option<i64>,
    /// The rule's latest runs, newest first.
    pub(crate) runs: Vec<RuleRun>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline))]
pub(crate) enum RuleState {
    Idle,
    Waiting,
    Acting,
    Done,
    Failing,
    Stopped,
    Paused,
}

/// An entry in the history of a rule: what happened when the rule was triggered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::omit_nulls))]
pub(crate) struct RuleRun {
    pub(crate) at: i64,
    pub(crate) result: RunOutcome,
    /// Explains the result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) detail: Option<String>,
    /// The number of consecutive triggers that this entry stands for, because they did nothing for the same reason.
    pub(crate) times: u32,
}

/// The result of a rule's run.
// The order of the variants matters: a run has the greatest outcome among its actions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::plain_enum))]
pub(crate) enum RunOutcome {
    /// A command is not confirmed yet.
    Running,
    /// All commands are confirmed, or an earlier value was restored.
    Done,
    /// A further condition did not hold, the trigger came too soon, the conditions ended first, or a guard or another
    /// rule refused the command.
    Skipped,
    /// A later change replaced the value that the rule was trying to set.
    Overridden,
    /// A command was refused, expired or stayed unconfirmed, or a condition could not be tested.
    Failed,
    /// The rule's time passed while the module was down, or the clock jumped over it.
    Missed,
    /// The rule was stopped because it was part of a loop.
    Stopped,
}

/// The present state of a guard.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = schema::omit_nulls))]
pub struct GuardStatus {
    pub(crate) state: GuardState,
    /// An explanation of the state, for people.
    pub(crate) detail: String,
    /// The time at which the lift, the pause or the longest time ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) until: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline))]
pub(crate) enum GuardState {
    Watching,
    Holding,
    Failing,
    Lifted,
}

/// A gap in the protection of a home.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct SafetyFinding {
    pub(crate) kind: FindingKind,
    pub(crate) text: String,
    #[serde(flatten)]
    pub(crate) point: Option<PointIds>,
    /// The rule, guard or thermostat that fails.
    #[serde(flatten)]
    #[cfg_attr(feature = "schema", schemars(schema_with = "schema::automation"))]
    pub(crate) automation: Option<Automation>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::plain_enum))]
pub(crate) enum FindingKind {
    /// An automation that protects something does not work.
    Failing,
    /// An alarm would reach nobody.
    Unheard,
    /// A valve, a point that a rule heats or waters with, or a switch with an English name such as "heater" has no
    /// guard that turns it off.
    Unguarded,
    /// Nobody would notice the death of a detector, or of a sensor that an automation needs. Or a guard waits for an
    /// alarm that no detector signals.
    Unwatched,
}

/// The delivery status of a notification channel, which is a topic of ntfy or a webhook.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = schema::omit_nulls))]
pub struct ChannelStatus {
    pub(crate) queued: usize,
    pub(crate) dropped: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) delivered_at: Option<i64>,
    /// The error of the last attempt at a delivery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}

/// The notices that a provider sends when the home's module goes offline.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = schema::omit_nulls))]
pub struct OfflineNotices {
    /// The milliseconds of silence after which a module is offline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<i64>,
    /// The channels with the option `offline`, by name.
    pub channels: BTreeMap<String, OfflineChannelStatus>,
    /// True if the provider's operator has enabled the notices.
    pub offered: bool,
}

/// The delivery status of the notices at one channel.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::omit_nulls))]
pub struct OfflineChannelStatus {
    /// The time of the last delivery, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delivered_at: Option<i64>,
    /// The reason for the refusal, or else the error of the last attempt at a delivery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The number of notices that wait for delivery.
    pub queued: usize,
    /// True if the provider finds no address for the channel that it may connect to.
    pub refused: bool,
}

/// An alarm that is on.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = schema::omit_nulls))]
pub struct AlarmStatus {
    pub(crate) device: String,
    pub(crate) point: String,
    pub(crate) since: i64,
    /// True if a channel will be reminded of the alarm.
    pub(crate) repeats: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) acknowledged: Option<Acknowledgement>,
}

/// The statement of a person that they know of an alarm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline))]
pub(crate) struct Acknowledgement {
    /// The name of the person's key.
    pub(crate) by: String,
    pub(crate) at: i64,
}

/// The outcome of the calls of the heartbeat's URL, since the module started or the heartbeat was changed.
#[derive(Debug, Clone, Default, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = schema::omit_nulls))]
pub struct HeartbeatStatus {
    /// The time of the last call that succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) delivered_at: Option<i64>,
    /// The reason why the last call failed, or was not made.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
}
