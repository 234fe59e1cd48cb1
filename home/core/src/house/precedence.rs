//! Prevents a command that was delayed on its way from the provider to the module from undoing a later command.

use std::collections::BTreeMap;

use crate::model::command::{Command, LIFETIME_MAX};
use crate::model::point::Value;

/// The time for which the latest command of a point is remembered, in milliseconds. After it, no earlier command can
/// still arrive before its deadline. It includes a margin for the error in the provider's estimate of the time.
const LATEST_COMMAND_TTL: i64 = 2 * LIFETIME_MAX;

/// The moment at which somebody asked for a command.
#[derive(Clone, Copy)]
pub(super) struct IssueTime {
    /// The time on the module's monotonic clock. For a command from the provider this is the provider's estimate, which
    /// the delay of the connection makes too early.
    pub(super) ticks: i64,
    /// The time on the provider's clock, if the command came from the provider.
    pub(super) provider_time: Option<i64>,
}

impl IssueTime {
    pub(super) fn local(ticks: i64) -> Self {
        Self { ticks, provider_time: None }
    }

    /// Returns whether this command was requested before the other.
    ///
    /// The estimates for two quick commands from the provider may be in the wrong order, and the provider's clock may
    /// step back. So for two such commands, both the estimates and the provider's times must say so.
    fn is_before(self, other: Self) -> bool {
        self.ticks < other.ticks
            && self
                .provider_time
                .zip(other.provider_time)
                .is_none_or(|(own, other)| own < other)
    }
}

struct LatestCommand {
    time: IssueTime,
    value: Value,
    sender: String,
}

/// The latest command for each point that has had one recently, by device and point.
#[derive(Default)]
pub(super) struct CommandPrecedence(BTreeMap<(String, String), LatestCommand>);

impl CommandPrecedence {
    /// Returns the sender of a contrary command that was requested after `time`, if there is one. `turns_on` is the id
    /// of a lamp's point that `command` also turns on.
    pub(super) fn overruled_by(&self, command: &Command, turns_on: Option<&str>, time: IssueTime) -> Option<&str> {
        affected_points(command, turns_on).find_map(|(point, value)| {
            let latest = self.0.get(&point)?;
            (time.is_before(latest.time) && !value.matches(&latest.value)).then_some(latest.sender.as_str())
        })
    }

    /// Remembers a command as the latest for the points that it sets, unless a later command is already known.
    pub(super) fn record_command(&mut self, command: &Command, turns_on: Option<&str>, time: IssueTime) {
        self.0
            .retain(|_, latest| time.ticks.saturating_sub(latest.time.ticks) < LATEST_COMMAND_TTL);

        for (point, value) in affected_points(command, turns_on) {
            if self.0.get(&point).is_none_or(|latest| !time.is_before(latest.time)) {
                self.0
                    .insert(point, LatestCommand { time, value, sender: command.by.clone() });
            }
        }
    }
}

/// Returns the points that a command sets, each with its value.
fn affected_points(command: &Command, turns_on: Option<&str>) -> impl Iterator<Item = ((String, String), Value)> {
    let own = (command.point.clone(), command.value.clone());
    let lamp = turns_on.map(|lamp| (lamp.to_owned(), Value::Bool(true)));

    [own]
        .into_iter()
        .chain(lamp)
        .map(|(point, value)| ((command.device.clone(), point), value))
}
