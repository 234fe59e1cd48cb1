//! Sets the timers that some devices have of their own, so that a longest time ends even if the module is dead.

use std::collections::BTreeMap;

use super::Since;
use crate::devices::{DeviceTimer, EncodedCommand};
use crate::house::{House, OutgoingMessage};
use crate::model::Now;
use crate::model::point::Value;
use crate::model::rule::PointTarget;

/// The difference between two ends of a timer that is not worth a message, in milliseconds.
const END_TOLERANCE: i64 = 2000;

/// The pauses before the repeats of a timer that its device has not confirmed, in milliseconds. Any message may be
/// lost, since it has QoS 0 and a deadline.
const REPEAT_PAUSES: [i64; 3] = [10_000, 60_000, 300_000];

/// The timer of each point whose device may have one set, by device id and point id. `None` is an unknown setting.
#[derive(Default)]
pub(super) struct DeviceTimers(BTreeMap<(String, String), Option<SentTimer>>);

/// The setting that was last sent to a device.
#[derive(Clone, Copy)]
struct SentTimer {
    setting: TimerSetting,
    /// The id by which a Shelly's answer names the message. Tasmota's answers are not read.
    call_id: Option<u32>,
    /// The number of times that the setting was sent before.
    repeats: usize,
    /// The time of the next repeat on the monotonic clock, if there is one.
    repeat_at: Option<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TimerSetting {
    /// The point is on, and goes off at this time on the monotonic clock.
    Running(i64),
    /// The point is off, and would stay on for this many milliseconds.
    Ready(i64),
    Cleared,
}

impl DeviceTimers {
    pub(super) fn load(points: Vec<(String, String)>) -> Self {
        Self(points.into_iter().map(|ids| (ids, None)).collect())
    }

    pub(super) fn points(&self) -> Vec<(String, String)> {
        self.0.keys().cloned().collect()
    }
}

impl SentTimer {
    /// Adds a setting to the messages of a command, and returns the record of that.
    fn add_to(
        command: &mut EncodedCommand,
        timer: &DeviceTimer,
        setting: TimerSetting,
        repeats: usize,
        now: Now,
    ) -> Self {
        timer.add_to(&mut command.messages, setting.seconds(now));

        // A Shelly that is off has no timer, and so gets no message.
        let pause = REPEAT_PAUSES.get(repeats).filter(|_| !command.messages.is_empty());
        Self {
            setting,
            call_id: command.call_id,
            repeats,
            repeat_at: pause.map(|pause| now.ticks + pause),
        }
    }
}

impl TimerSetting {
    fn is_close_to(self, other: Self) -> bool {
        match (self, other) {
            (Self::Running(one), Self::Running(other)) => (one - other).abs() < END_TOLERANCE,
            _ => self == other,
        }
    }

    /// Returns the whole seconds to send. With 0, a device clears its timer.
    fn seconds(self, now: Now) -> u32 {
        let milliseconds = match self {
            Self::Running(end) => end - now.ticks,
            Self::Ready(longest) => longest,
            Self::Cleared => return 0,
        };
        u32::try_from(milliseconds.max(1)).map_or(u32::MAX, |it| it.div_ceil(1000))
    }
}

impl House {
    /// Brings the timers of the devices in line with the longest times of their guards.
    pub(super) fn set_device_timers(&mut self, now: Now) {
        // These are the longest time of each point, and the milliseconds left of it.
        let mut limits = BTreeMap::<(String, String), (i64, i64)>::new();
        for watch in self.guards.watches.iter().filter(|watch| watch.state.lift.is_none()) {
            let PointTarget { device, point, value } = &watch.plan.target;
            if let Some(longest) = watch.plan.longest.filter(|_| *value == Value::Bool(false)) {
                let left = watch
                    .state
                    .unsafe_since
                    .unwrap_or(Since::new(now))
                    .left_of(longest, now);
                let limit = limits.entry((device.clone(), point.clone())).or_insert((longest, left));
                *limit = (limit.0.min(longest), limit.1.min(left));
            }
        }

        let former = self.guards.timers.points();
        for ids in former.iter().chain(limits.keys().filter(|ids| !former.contains(ids))) {
            self.set_device_timer(ids, limits.get(ids).copied(), now);
        }
        self.guards.is_dirty |= !self.guards.timers.0.keys().eq(&former);
    }

    /// Ends the repeats of the timer in a call that its device has answered.
    pub(in crate::house) fn settle_device_timer(&mut self, device: &str, call: u32) {
        let of_device = self.guards.timers.0.iter_mut().filter(|((id, _), _)| id == device);
        for sent in of_device.filter_map(|(_, sent)| sent.as_mut()) {
            if sent.call_id == Some(call) {
                sent.repeat_at = None;
                self.guards.are_others_awake = true;
            }
        }
    }

    fn set_device_timer(&mut self, ids @ (device, point): &(String, String), limit: Option<(i64, i64)>, now: Now) {
        let found = self.find_point(device, point).ok();
        let Some((handle, timer)) = found.and_then(|(handle, _)| Some((handle, self.translator.timer(handle)?))) else {
            self.guards.timers.0.remove(ids);
            return;
        };

        let on = PointTarget {
            device: device.clone(),
            point: point.clone(),
            value: Value::Bool(true),
        };
        let is_on = self.intended_value(device, point) == Some(&on.value);
        let wanted = match limit {
            Some((_, left)) if is_on => TimerSetting::Running(now.ticks + left),
            Some((longest, _)) => TimerSetting::Ready(longest),
            None => TimerSetting::Cleared,
        };

        let last_sent = self.guards.timers.0.get(ids).copied().flatten();
        let mut sent = last_sent.filter(|sent| sent.setting.is_close_to(wanted));
        let is_due = sent.is_none_or(|sent| sent.repeat_at.is_some_and(|due| due <= now.ticks));

        if let Some(command) = self.unpublished_command(&on).filter(|_| is_on) {
            // Each command for on starts the device's timer anew, or clears it.
            sent = Some(SentTimer::add_to(command, &timer, wanted, 0, now));
        } else if self.unreachable_reason(device, point, now).is_some() {
            // The device may lose its timer while it is away.
            sent = None;
        } else if is_due {
            let mut command = EncodedCommand::without_messages(on.value.clone());
            if timer == DeviceTimer::ToggleAfter && is_on {
                // This message would also turn the point on, so nothing else may have a say.
                let is_certain = self.certainly_has_value(&on, now) && !self.has_open_command(device, point);
                if !is_certain || self.is_demanded(&PointTarget { value: Value::Bool(false), ..on.clone() }) {
                    self.guards.timers.0.insert(ids.clone(), None);
                    return;
                }
                command = self.translator.encode(handle, &on.value).unwrap_or(command);
            }

            let repeats = sent.map_or(0, |sent| sent.repeats + 1);
            sent = Some(SentTimer::add_to(&mut command, &timer, wanted, repeats, now));
            let deadline = Some(now.after(END_TOLERANCE));
            let messages = command.messages.into_iter();
            self.outbox
                .extend(messages.map(|message| OutgoingMessage { message, retain: false, deadline }));
        }

        if let Some(due) = sent.and_then(|sent| sent.repeat_at) {
            self.guards.wake_at(due);
        }
        if sent.is_some_and(|sent| sent.setting == TimerSetting::Cleared && sent.repeat_at.is_none()) {
            self.guards.timers.0.remove(ids);
        } else {
            self.guards.timers.0.insert(ids.clone(), sent);
        }
    }
}
