//! Distinguishes the changes of a point (one value of a device) that commands cause from those that happen at the
//! device.
//!
//! Rules use this to leave manual changes alone, and to detect that they trigger each other in a loop. Times are ticks,
//! which are milliseconds on the monotonic clock.

use super::House;
use crate::devices::{Encoded, Handle};
use crate::model::Now;
use crate::model::command::Command;
use crate::model::point::Value;

/// The maximum number of commanded values that are awaited for one point.
const AWAITED_MAX: usize = 8;

/// The time after a commanded change in which changes of the device's other points count as its effects, in
/// milliseconds.
const FOLLOW_TIME: i64 = 3000;

/// The names of the rules that have led to a command, in the order in which they ran.
pub(super) type Chain = Vec<String>;

/// The origin of a changed value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Command,
    /// A person at the device, or another controller.
    Device,
    /// The value changed while the device was away, or it changed to the value of a command that has already ended.
    Unknown,
}

/// A command whose value the point is expected to report.
struct Awaited {
    command: Encoded,
    chain: Chain,
    /// The time from which a report of another value shows that the command had no effect.
    until: i64,
}

/// The effects of commands on a point.
#[derive(Default)]
pub(super) struct Causes {
    /// True if the point has reported since it last became reachable.
    pub(super) is_current: bool,
    awaited: Vec<Awaited>,
    /// The time and the chain of the point's last change, if a command caused that change.
    last: Option<(i64, Chain)>,
}

impl Causes {
    /// Starts to await a command's value, in place of any earlier command for the same value.
    fn expect(&mut self, command: Encoded, chain: Chain, deadline: i64) {
        self.awaited
            .retain(|awaited| awaited.command.expected != command.expected);
        if self.awaited.len() == AWAITED_MAX {
            self.awaited.remove(0);
        }
        self.awaited.push(Awaited { command, chain, until: deadline });
    }

    /// Records a fresh report. Returns the source of the change, or `None` if the value has not changed.
    pub(super) fn on_report(&mut self, previous: Option<&Value>, value: &Value, now: Now) -> Option<Source> {
        let was_current = std::mem::replace(&mut self.is_current, true);
        let is_change = previous != Some(value);

        // Devices carry out commands in order, so a change also settles the commands that were sent before its own.
        let index = self
            .awaited
            .iter()
            .position(|awaited| awaited.command.is_reached_by(value));
        let cause = index.and_then(|index| {
            let first = if is_change { 0 } else { index };
            self.awaited.drain(first..=index).next_back()
        });
        self.awaited.retain(|awaited| now.ticks < awaited.until);

        let source = match &cause {
            _ if !is_change => return None,
            Some(cause) if now.ticks < cause.until => Source::Command,
            None if was_current && previous.is_some() => Source::Device,
            _ => Source::Unknown,
        };
        self.last = cause.map(|cause| (now.ticks, cause.chain));
        Some(source)
    }

    /// Returns whether no awaited command would give the point a value other than `value`.
    pub(super) fn awaits_only(&self, value: &Value) -> bool {
        self.awaited.iter().all(|awaited| awaited.command.is_reached_by(value))
    }
}

impl House {
    /// Records the values that a new command should cause: that of its own point, and `true` for a lamp that it also
    /// turns on.
    pub(super) fn expect(&mut self, command: &Command, encoded: &Encoded, chain: &[String], now: Now) {
        let deadline = now.ticks + command.confirm_by.unwrap_or(command.expires_at) - now.wall;
        let lamp = encoded.turns_on.as_ref().map(|lamp| (lamp, Value::Bool(true)));

        for (id, value) in lamp.into_iter().chain([(&command.point, encoded.expected.clone())]) {
            let handle = self.find(&command.device, id).map(|(handle, _)| handle);
            let Some(point) = handle.ok().and_then(|handle| self.points[handle.0].as_mut()) else {
                continue;
            };

            let mut awaited = encoded.clone();
            awaited.expected = value;
            awaited.messages = Vec::new();
            let is_change = point
                .series
                .value
                .as_ref()
                .is_none_or(|present| !awaited.is_reached_by(present));
            let chain = if is_change { chain.to_vec() } else { Chain::new() };
            point.causes.expect(awaited, chain, deadline);
        }
    }

    /// Returns the chain of a command that has just changed any point of a device.
    pub(super) fn recent_cause(&self, device: &str, now: Now) -> Option<&Chain> {
        let causes = self
            .devices
            .get(device)?
            .points
            .values()
            .filter_map(|&handle| self.point(handle)?.causes.last.as_ref());
        let (ticks, chain) = causes.max_by_key(|(ticks, _)| *ticks)?;
        (now.ticks - ticks < FOLLOW_TIME).then_some(chain)
    }

    /// Returns the rules that have just changed a point.
    ///
    /// The power and current of a plug follow its relay, so for those points a recent command to any point of the
    /// device counts.
    pub(super) fn chain_of(&self, handle: Handle, now: Now) -> Option<&Chain> {
        let point = self.point(handle)?;
        match point.description.traits.class.as_deref() {
            Some("power" | "current") => self.recent_cause(&point.description.device, now),
            _ => point
                .causes
                .last
                .as_ref()
                .filter(|(ticks, _)| *ticks == now.ticks)
                .map(|(_, chain)| chain),
        }
    }
}
