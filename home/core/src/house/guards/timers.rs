//! Sets the timers that some devices have of their own, so that a longest time ends even if the module is dead.

use std::collections::BTreeMap;

use super::Since;
use crate::devices::DeviceTimer;
use crate::house::{House, OutgoingMessage};
use crate::model::Now;
use crate::model::point::Value;
use crate::model::rule::PointTarget;

/// The difference between two ends of a timer that is not worth a message, in milliseconds.
const END_TOLERANCE: i64 = 2000;

/// What is known of the timer of each point whose device may have one set, by device id and point id.
#[derive(Default)]
pub(super) struct DeviceTimers(BTreeMap<(String, String), Option<TimerSetting>>);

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

        // Each command for on starts the device's timer anew, or clears it.
        let mut known = self.guards.timers.0.get(ids).copied().flatten();
        if let Some(messages) = self.unpublished_messages(&on).filter(|_| is_on) {
            timer.add_to(messages, wanted.seconds(now));
            known = Some(wanted);
        } else if self.unreachable_reason(device, point, now).is_some() {
            // The device may lose its timer while it is away.
            known = None;
        } else if !known.is_some_and(|known| known.is_close_to(wanted)) {
            let mut messages = Vec::new();
            if timer == DeviceTimer::ToggleAfter && is_on {
                // This message would also turn the point on, so nothing else may have a say.
                let is_certain = self.certainly_has_value(&on, now) && !self.has_open_command(device, point);
                if !is_certain || self.is_demanded(&PointTarget { value: Value::Bool(false), ..on.clone() }) {
                    self.guards.timers.0.insert(ids.clone(), None);
                    return;
                }
                messages = self
                    .translator
                    .encode(handle, &on.value)
                    .map_or(messages, |it| it.messages);
            }

            timer.add_to(&mut messages, wanted.seconds(now));
            let deadline = Some(now.after(END_TOLERANCE));
            let outgoing = messages
                .into_iter()
                .map(|message| OutgoingMessage { message, retain: false, deadline });
            self.outbox.extend(outgoing);
            known = Some(wanted);
        }

        if known == Some(TimerSetting::Cleared) {
            self.guards.timers.0.remove(ids);
        } else {
            self.guards.timers.0.insert(ids.clone(), known);
        }
    }
}
