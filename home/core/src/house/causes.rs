//! Distinguishes the changes of a point that commands cause from those that happen at the device.
//!
//! Rules use this to leave manual changes alone, and to detect that they trigger each other in a loop.

use super::House;
use crate::devices::{EncodedCommand, PointHandle};
use crate::model::Now;
use crate::model::command::Command;
use crate::model::point::Value;
use crate::model::settings::CONFIRM_WITHIN_MAX;

/// The maximum number of commanded values that are awaited for one point.
const AWAITED_MAX: usize = 8;

/// The time after a commanded change in which changes of the device's other points count as its effects, in
/// milliseconds.
const SIDE_EFFECT_WINDOW: i64 = 3000;

/// The names of the rules that have led to a command, in the order in which they ran.
pub(super) type RuleChain = Vec<String>;

/// The origin of a changed value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ChangeSource {
    Command,
    /// A person at the device, or another controller.
    Device,
    /// The value changed while the device was away, or it changed to the value of a command that has already ended.
    Unknown,
}

/// A command whose value the point is expected to report.
struct AwaitedValue {
    command: EncodedCommand,
    chain: RuleChain,
    /// The time from which a report of another value shows that the command had no effect.
    deadline: i64,
}

/// The effects of commands on a point.
#[derive(Default)]
pub(super) struct CauseTracker {
    /// True if the point has reported since it last became reachable.
    pub(super) reported_since_reachable: bool,
    /// The time at which the point last came online, if it is online.
    pub(super) returned_at: i64,
    /// The commands whose values the point has not reported yet, oldest first.
    awaited: Vec<AwaitedValue>,
    /// The time and the chain of the point's last change, if a command caused that change.
    last_commanded: Option<(i64, RuleChain)>,
}

impl CauseTracker {
    /// Starts to await a command's value, in place of any earlier command for the same value.
    fn await_value(&mut self, command: EncodedCommand, chain: RuleChain, deadline: i64) {
        self.awaited
            .retain(|awaited| awaited.command.expected != command.expected);
        if self.awaited.len() == AWAITED_MAX {
            self.awaited.remove(0);
        }
        self.awaited.push(AwaitedValue { command, chain, deadline });
    }

    /// Records a fresh report, one that is no replay of an earlier message. Returns the source of the change, or `None`
    /// if the value has not changed.
    pub(super) fn on_report(&mut self, previous: Option<&Value>, value: &Value, now: Now) -> Option<ChangeSource> {
        let was_current = std::mem::replace(&mut self.reported_since_reachable, true);
        let is_change = previous != Some(value);

        // No device is that slow, so a change to the value of such a command is a person's.
        self.awaited
            .retain(|awaited| now.ticks - awaited.deadline < CONFIRM_WITHIN_MAX);

        // Devices carry out commands in order, so a change also settles the commands that were sent before its own.
        let index = self
            .awaited
            .iter()
            .position(|awaited| awaited.command.is_reached_by(value));
        let cause = index.and_then(|index| {
            let first = if is_change { 0 } else { index };
            self.awaited.drain(first..=index).next_back()
        });
        self.awaited.retain(|awaited| now.ticks < awaited.deadline);

        let source = match &cause {
            _ if !is_change => return None,
            Some(cause) if now.ticks < cause.deadline => ChangeSource::Command,
            None if was_current && previous.is_some() => ChangeSource::Device,
            _ => ChangeSource::Unknown,
        };
        self.last_commanded = cause.map(|cause| (now.ticks, cause.chain));
        Some(source)
    }

    /// Records that the rules of `chain` have caused the point's present value through another point.
    pub(super) fn follow_chain(&mut self, chain: Option<RuleChain>, now: Now) {
        self.last_commanded = chain.map(|chain| (now.ticks, chain));
    }

    /// Returns whether no awaited command would give the point a value other than `value`.
    pub(super) fn awaits_only(&self, value: &Value) -> bool {
        self.awaited.iter().all(|awaited| awaited.command.is_reached_by(value))
    }
}

impl House {
    /// Records the values that a new command should cause: that of its own point, and `true` for a lamp that it also
    /// turns on.
    pub(super) fn expect_command_effects(
        &mut self,
        command: &Command,
        encoded: &EncodedCommand,
        chain: &[String],
        now: Now,
    ) {
        // A slow device has until `confirm_by` to report. The command's Unix time is converted to ticks.
        let deadline = now.ticks + command.confirm_by.unwrap_or(command.expires_at) - now.wall;
        let lamp = encoded.turns_on.as_ref().map(|lamp| (lamp, Value::Bool(true)));

        for (id, value) in lamp.into_iter().chain([(&command.point, encoded.expected.clone())]) {
            let handle = self.find_point(&command.device, id).map(|(handle, _)| handle);
            let Some(point) = handle.ok().and_then(|handle| self.points[handle.0].as_mut()) else {
                continue;
            };

            let mut awaited = encoded.clone();
            awaited.expected = value;
            awaited.messages = Vec::new();
            // A command for the value that the point has already changes nothing, so it passes on no chain of rules.
            // It does change something if another command is about to take that value away.
            let is_change = point
                .series
                .value
                .as_ref()
                .is_none_or(|present| !awaited.is_reached_by(present) || !point.causes.awaits_only(present));
            let chain = if is_change { chain.to_vec() } else { RuleChain::new() };
            point.causes.await_value(awaited, chain, deadline);
        }
    }

    /// Returns the chain of a command that has just changed any point of a device.
    pub(super) fn recent_device_chain(&self, device: &str, now: Now) -> Option<&RuleChain> {
        let causes = self
            .devices
            .get(device)?
            .points
            .values()
            .filter_map(|&handle| self.point(handle)?.causes.last_commanded.as_ref());
        let (ticks, chain) = causes.max_by_key(|(ticks, _)| *ticks)?;
        (now.ticks - ticks < SIDE_EFFECT_WINDOW).then_some(chain)
    }

    /// Returns the rules that have just changed a point.
    ///
    /// The power and current of a plug follow its relay, so for those points a recent command to any point of the
    /// device counts.
    pub(super) fn chain_of(&self, handle: PointHandle, now: Now) -> Option<&RuleChain> {
        let point = self.point(handle)?;
        match point.description.traits.class.as_deref() {
            Some("power" | "current") => self.recent_device_chain(&point.description.device, now),
            _ => point
                .causes
                .last_commanded
                .as_ref()
                .filter(|(ticks, _)| *ticks == now.ticks)
                .map(|(_, chain)| chain),
        }
    }
}
