//! Measures the longest time and the shortest pause of a guard.

use super::Watch;
use crate::house::House;
use crate::house::guards::{Firmness, Plan, Since};
use crate::model::Now;
use crate::model::rule::PointTarget;

/// The time for which rules and thermostats wait after a longest time was cut, in milliseconds. They would otherwise
/// turn the point on again at once.
const REST_TIME: i64 = 300_000;

/// The part of a longest time by which a device's own timer may run fast, as a divisor.
const TIMER_DRIFT_DIVISOR: i64 = 100;

/// The time by which a device's own timer may start before the watch learns that the device is on, in milliseconds.
const TIMER_LEAD: i64 = 2000;

impl Watch {
    /// Measures the longest time and the pause. Returns the firmness and the reason if one of them makes a hold.
    pub(super) fn review_times(&mut self, house: &House, is_safe: bool, now: Now) -> Option<(Firmness, String)> {
        let Plan { longest, shortest_pause, .. } = self.plan;
        let state = &mut self.state;
        if longest.is_none() && shortest_pause.is_none() {
            (state.unsafe_since, state.safe_since, state.was_cut) = (None, None, false);
            return None;
        }

        let pause = shortest_pause.unwrap_or(REST_TIME);
        if state
            .safe_since
            .take_if(|since| since.left_of(pause, now) <= 0)
            .is_some()
        {
            state.was_cut = false;
        }

        // A press of the button during the pause is undone, and so begins no other pause.
        let is_pausing = shortest_pause.is_some() && state.safe_since.is_some() && state.lift.is_none();
        if let Some(since) = state.unsafe_since.take_if(|_| is_safe)
            && !is_pausing
        {
            let is_used_up = |longest: i64| since.left_of(longest, now) <= TIMER_LEAD + longest / TIMER_DRIFT_DIVISOR;
            state.was_cut = longest.is_some_and(is_used_up);
            state.safe_since = (state.was_cut || shortest_pause.is_some()).then(|| Since::new(now));
        }

        let PointTarget { device, point, .. } = &self.plan.target;
        if !is_safe && house.reported_value(device, point).is_some() {
            state.unsafe_since.get_or_insert(Since::new(now));
            if !is_pausing {
                (state.safe_since, state.was_cut) = (None, false);
            }
        }

        let left = self.time_left(now)?;
        self.wake_in(left, now);
        match (self.state.safe_since, shortest_pause) {
            (Some(_), Some(_)) => Some((Firmness::Absolute, "its shortest pause is not over".to_owned())),
            (Some(_), None) => Some((Firmness::Resting, "it rests after its longest time".to_owned())),
            (None, _) => (left <= 0).then(|| (Firmness::Absolute, "its longest time is over".to_owned())),
        }
    }

    /// Returns the milliseconds until the pause or the longest time ends, if one of them is running.
    pub(in crate::house::guards) fn time_left(&self, now: Now) -> Option<i64> {
        match (self.state.safe_since, self.state.unsafe_since) {
            (Some(since), _) => Some(since.left_of(self.plan.shortest_pause.unwrap_or(REST_TIME), now)),
            (_, since) => Some(since?.left_of(self.plan.longest?, now)),
        }
    }
}
