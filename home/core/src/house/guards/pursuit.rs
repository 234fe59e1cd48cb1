//! Sends a value to a point until the device confirms it.

use std::mem;

use crate::house::House;
use crate::house::rules::{SILENT_TRIES_MAX, retry_delay};
use crate::model::Now;
use crate::model::command::{Automation, DEFAULT_LIFETIME};
use crate::model::rule::PointTarget;

/// The shortest time between two tries, in milliseconds. Another controller may undo each of them at once.
const TRY_INTERVAL_MIN: i64 = 1000;

/// The progress towards one value. Times are on the monotonic clock.
#[derive(Clone, Default)]
pub(super) struct Pursuit {
    /// The number of tries that have ended without success.
    tries: u32,
    /// True if a command for the value was awaiting its result when the pursuit last looked.
    was_open: bool,
    sent_at: Option<i64>,
    retry_at: Option<i64>,
    /// True if the value counts as reached although the device has not confirmed it.
    is_assumed: bool,
    /// The reason why the point still lacks the value.
    pub(super) problem: Option<&'static str>,
}

pub(super) enum Progress {
    Reached,
    /// Nothing can be done until the point or one of its commands changes, or until this time.
    Waiting(i64),
}

/// Says how soon a failed try is repeated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// As soon as its deadline has passed.
    Urgent,
    /// After a pause that grows with each try.
    Patient,
}

impl Pursuit {
    /// Has the next try made at once, because the device has shown that it is there.
    pub(super) fn hurry(&mut self) {
        self.retry_at = None;
        self.was_open = false;
        self.is_assumed = false;
    }

    /// Returns whether the pursuit has sent a command since the point last had the value.
    pub(super) fn has_sent(&self) -> bool {
        self.sent_at.is_some() && (self.was_open || self.tries > 0)
    }

    /// Takes the next step, and sends a command in the name of `owner` if one is due.
    pub(super) fn advance(
        &mut self,
        house: &mut House,
        target: &PointTarget,
        owner: &Automation,
        pace: Pace,
        now: Now,
    ) -> Progress {
        let PointTarget { device, point, .. } = target;
        let has_value = house.has_value(target);
        if let Some(reason) = house.unreachable_reason(device, point, now) {
            // A device that was off when it became unreachable is taken to be off. One that must run may have lost its
            // power.
            *self = Self {
                problem: (!has_value || house.is_on_value(target)).then_some(reason),
                ..Self::default()
            };
            return Progress::Waiting(i64::MAX);
        }

        let is_on_its_way = house
            .open_value(device, point)
            .map(|value| value.matches(&target.value));
        let can_report = house.find_state_point(device, point).is_some();
        if is_on_its_way == Some(false) {
            self.hurry();
        } else if is_on_its_way.is_none() && mem::take(&mut self.was_open) {
            self.count_failed_try(has_value, can_report, pace, now);
        }

        self.is_assumed &= has_value || !can_report;
        if self.is_assumed || (is_on_its_way != Some(false) && house.certainly_has_value(target, now)) {
            *self = Self {
                is_assumed: self.is_assumed,
                sent_at: self.sent_at,
                ..Self::default()
            };
            return Progress::Reached;
        }
        if is_on_its_way == Some(true) {
            self.was_open = true;
            return Progress::Waiting(i64::MAX);
        }

        // A device that has just returned usually reports by itself that it still has the value.
        let first_report = house.first_report_deadline(device, point, now).filter(|_| has_value);
        let earliest = self.sent_at.map(|sent| sent + TRY_INTERVAL_MIN);
        if let Some(later) = self
            .retry_at
            .max(first_report)
            .max(earliest)
            .filter(|&time| time > now.ticks)
        {
            return Progress::Waiting(later);
        }

        self.sent_at = Some(now.ticks);
        self.was_open = true;
        house.issue_guard_command(target.clone(), owner, now);
        Progress::Waiting(i64::MAX)
    }

    fn count_failed_try(&mut self, has_value: bool, can_report: bool, pace: Pace, now: Now) {
        self.tries += 1;
        // Many devices report only changes, and so never confirm a value that they already have.
        self.is_assumed = !can_report || (has_value && self.tries >= SILENT_TRIES_MAX);
        self.problem = (!has_value).then_some("the device does not confirm it");
        self.retry_at = match pace {
            Pace::Urgent => self.sent_at.map(|sent| sent + DEFAULT_LIFETIME),
            Pace::Patient => Some(now.ticks + retry_delay(self.tries)),
        };
    }
}
