//! The entries of a home's logbook, and their division into pages. Times are Unix milliseconds.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use super::command::Command;
use super::point::Value;
use super::settings::Settings;
use super::status::RunOutcome;
use super::{Error, check_text};
#[cfg(feature = "schema")]
use super::{point::TEXT_BYTES_MAX, schema};

/// The maximum number of entries in an ordinary page.
const PAGE_ENTRIES_MAX: usize = 100;

/// The maximum number of entries in a page whose entries all have one time. Further entries of that time are left out.
const CROWDED_PAGE_ENTRIES_MAX: usize = 500;

/// A request for a page of the logbook.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LogQuery {
    /// Only entries about the devices of this room are wanted.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub(crate) room: Option<String>,
    /// Only entries about the device with this id are wanted.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub(crate) device: Option<String>,
    /// Only entries before this time are wanted.
    pub before: Option<i64>,
}

/// The part of a home that a query is limited to.
pub struct LogScope {
    pub devices: Vec<String>,
    /// The subjects of those devices, and of the rules that use them.
    pub subjects: Vec<String>,
}

/// One thing that has happened. Later releases may add kinds.
///
/// A `change` has `device`, `point` and `value`. An `alarm` has `device`, `point` and a `state`, which is `began`,
/// `acknowledged` or `ended`. A `run` has `rule` and `result`. A `command` has all fields of a [`Command`].
// All kinds but commands are stored in this form, as JSON.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(transform = schema::merge_log_entries))]
pub enum LogEntry {
    Change(LoggedChange),
    Alarm(LoggedAlarm),
    Run(LoggedRun),
    Command(Box<Command>),
}

/// A point has taken another state, or has reported an event.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline))]
pub struct LoggedChange {
    pub(crate) at: i64,
    pub(crate) device: String,
    pub(crate) point: String,
    pub(crate) value: Value,
    /// True if the point can be set, but has changed without a command.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) at_device: bool,
}

/// An alarm has begun, been acknowledged, or ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::omit_nulls))]
pub struct LoggedAlarm {
    pub(crate) at: i64,
    pub(crate) device: String,
    pub(crate) point: String,
    pub(crate) state: AlarmStep,
    /// The name of the key that has acknowledged the alarm.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) by: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline))]
pub(crate) enum AlarmStep {
    Began,
    Acknowledged,
    Ended,
}

/// A rule was triggered, whether or not it acted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::omit_nulls))]
pub struct LoggedRun {
    pub(crate) at: i64,
    pub(crate) rule: String,
    /// The rule's present title, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) title: Option<String>,
    /// Tells the run from the rule's other runs of the same time.
    #[serde(skip)]
    pub(crate) serial: u64,
    pub(crate) result: RunOutcome,
    /// Explains the result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) detail: Option<String>,
}

/// Successive entries, newest first.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LogPage {
    pub entries: Vec<LogEntry>,
    /// The value of `before` that requests the next page, if there is one.
    pub next: Option<i64>,
}

impl LogQuery {
    pub fn check(&self) -> Result<(), Error> {
        self.room.iter().try_for_each(|room| check_text("room", room))?;
        self.device.iter().try_for_each(|device| check_text("device", device))
    }
}

/// Returns the subject of a rule's entries. That of a device's entries is its id.
pub(crate) fn rule_subject(rule: &str) -> String {
    format!("rule:{rule}")
}

impl LogEntry {
    pub fn at(&self) -> i64 {
        match self {
            Self::Change(change) => change.at,
            Self::Alarm(alarm) => alarm.at,
            Self::Run(run) => run.at,
            Self::Command(command) => command.at,
        }
    }

    /// Returns the text under which filters find the entry.
    pub fn subject(&self) -> String {
        match self {
            Self::Change(change) => change.device.clone(),
            Self::Alarm(alarm) => alarm.device.clone(),
            Self::Run(run) => rule_subject(&run.rule),
            Self::Command(command) => command.device.clone(),
        }
    }

    /// Returns a number if the entry replaces an earlier one with the same subject, time and number. A run does so
    /// when its result arrives.
    pub fn serial(&self) -> Option<i64> {
        if let Self::Run(run) = self {
            Some(run.serial.cast_signed())
        } else {
            None
        }
    }

    /// Orders the entries of one millisecond as cause and effect: a change triggers a run, which sends commands.
    fn causal_rank(&self) -> u8 {
        match self {
            Self::Change(_) | Self::Alarm(_) => 0,
            Self::Run(_) => 1,
            Self::Command(_) => 2,
        }
    }

    /// Sets the fields that follow from the settings.
    fn completed(self, settings: &Settings) -> Self {
        match self {
            Self::Run(run) => {
                let title = settings.rules.get(&run.rule).and_then(|rule| rule.title.clone());
                Self::Run(LoggedRun { title, ..run })
            }
            Self::Command(command) => Self::Command(Box::new(settings.complete_command(*command))),
            Self::Change(_) | Self::Alarm(_) => self,
        }
    }
}

impl LogPage {
    /// Builds a page. `read` returns the latest entries of each source, up to the given number from each.
    ///
    /// The entries of one millisecond stay together, because the next page is requested by a time.
    pub fn read<E>(settings: &Settings, read: impl Fn(usize) -> Result<Vec<LogEntry>, E>) -> Result<Self, E> {
        let read_sorted = |count: usize| {
            let mut entries = read(count + 1)?;
            entries.sort_by_key(|entry| Reverse((entry.at(), entry.causal_rank())));
            Ok(entries)
        };

        let mut entries = read_sorted(PAGE_ENTRIES_MAX)?;
        let mut next = None;
        if let Some(boundary) = entries.get(PAGE_ENTRIES_MAX).map(LogEntry::at) {
            entries.retain(|entry| entry.at() > boundary);
            if entries.is_empty() {
                entries = read_sorted(CROWDED_PAGE_ENTRIES_MAX)?;
                entries.retain(|entry| entry.at() >= boundary);
                entries.truncate(CROWDED_PAGE_ENTRIES_MAX);
            }
            next = entries.last().map(LogEntry::at);
        }

        let entries = entries.into_iter().map(|entry| entry.completed(settings)).collect();
        Ok(Self { entries, next })
    }
}
