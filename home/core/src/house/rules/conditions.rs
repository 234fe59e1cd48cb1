//! Evaluates the conditions of rules, and finds the times at which they change without a report.

use crate::house::House;
use crate::model::Now;
use crate::model::point::PointKind;
use crate::model::rule::{Comparison, Condition, PointTest};

/// The start of the year 2024 in Unix milliseconds. An earlier time means that the clock is not set: a machine without
/// a clock battery starts earlier, until NTP corrects it.
pub(in crate::house) const VALID_CLOCK_MIN: i64 = 1_704_067_200_000;

/// The time after a start of the module in which a point does not count as lost merely because its device has not
/// reconnected yet, in milliseconds.
const LOSS_GRACE_PERIOD: i64 = 60_000;

/// The result of a condition. The variants are ordered so that the minimum is the result of several conditions
/// together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::house) enum Truth {
    False,
    /// The point has no value or is unavailable, or the clock is not set.
    Unknown,
    True,
}

impl From<bool> for Truth {
    fn from(holds: bool) -> Self {
        if holds { Self::True } else { Self::False }
    }
}

impl House {
    /// Evaluates a condition at the present time.
    pub(in crate::house) fn evaluate_condition(&self, condition: &Condition, now: Now) -> Truth {
        match condition {
            Condition::Point(test) => self.evaluate_test(test, now),
            Condition::Any(any) => self.evaluate_alternatives(&any.alternatives, now),
            _ if now.wall < VALID_CLOCK_MIN || self.calendar.is_none() => Truth::Unknown,
            Condition::Window(_) => Truth::from(self.window_start(condition, now).is_some()),
            Condition::Moment(_) => Truth::True,
        }
    }

    pub(in crate::house) fn evaluate_test(&self, test: &PointTest, now: Now) -> Truth {
        let found = self.find_point(&test.device, &test.point).ok();
        let is_current = || found.is_some_and(|(handle, _)| self.current_value(handle, now).is_some());

        if let Comparison::Lost(wanted) = test.comparison {
            let is_lost = !is_current();
            let may_reconnect = now.ticks < self.started_at + LOSS_GRACE_PERIOD
                && !found.is_some_and(|(_, point)| point.has_fresh_report || point.exceeds_silence_max(now));
            return if is_lost && may_reconnect {
                Truth::Unknown
            } else {
                Truth::from(is_lost == wanted)
            };
        }

        match found.and_then(|(_, point)| point.series.value.as_ref()) {
            Some(value) if !test.holds(value) => Truth::False,
            Some(_) if is_current() => Truth::True,
            _ => Truth::Unknown,
        }
    }

    /// Evaluates "any of".
    ///
    /// An alternative whose point has no value at all is left out. Otherwise, one contact that has never reported would
    /// keep "any window is open" from ever ending.
    fn evaluate_alternatives(&self, alternatives: &[Condition], now: Now) -> Truth {
        let has_no_value = |alternative: &Condition| match alternative {
            Condition::Point(test) => !test.is_loss() && self.last_value(&test.device, &test.point).is_none(),
            _ => false,
        };

        let known = alternatives.iter().filter(|alternative| !has_no_value(alternative));
        let truths = known.map(|alternative| self.evaluate_condition(alternative, now));
        truths.max().unwrap_or(Truth::Unknown)
    }

    /// Returns whether a condition holds because a point is lost.
    pub(super) fn holds_by_loss(&self, condition: &Condition, now: Now) -> bool {
        condition
            .point_tests()
            .any(|test| test.comparison == Comparison::Lost(true) && self.evaluate_test(test, now) == Truth::True)
    }

    pub(super) fn is_event(&self, test: &PointTest) -> bool {
        self.find_point(&test.device, &test.point)
            .is_ok_and(|(_, point)| point.description.kind == PointKind::Event)
    }

    /// Returns the class, such as `motion`, of the point that a condition tests, or that all its alternatives share.
    pub(in crate::house) fn class_of(&self, condition: &Condition) -> Option<&str> {
        let mut classes = condition.point_tests().map(|test| {
            let (_, point) = self.find_point(&test.device, &test.point).ok()?;
            point.description.traits.class.as_deref()
        });
        let first = classes.next()??;
        classes.all(|class| class == Some(first)).then_some(first)
    }

    /// Returns the time at which a condition's time window began, or `None` if the window is closed or the condition is
    /// not a window.
    pub(super) fn window_start(&self, condition: &Condition, now: Now) -> Option<i64> {
        let Condition::Window(window) = condition else {
            return None;
        };
        self.calendar.as_ref()?.window_start_at(window, now.wall)
    }

    /// Returns the first time after `after` at which a time window begins or a moment occurs.
    pub(super) fn next_time_true(&self, condition: &Condition, after: i64) -> Option<i64> {
        match condition {
            Condition::Point(_) | Condition::Any(_) => None,
            Condition::Window(window) => self.calendar.as_ref()?.next_window(window, after),
            Condition::Moment(moment) => self.calendar.as_ref()?.next_moment(moment, after),
        }
    }

    /// Returns the next Unix time at which a condition may change although no device reports: a time window begins or
    /// ends, or a point becomes lost.
    pub(in crate::house) fn next_silent_change(&self, condition: &Condition, now: Now) -> Option<i64> {
        match condition {
            Condition::Any(any) => {
                let alternatives = any.alternatives.iter();
                alternatives.filter_map(|it| self.next_silent_change(it, now)).min()
            }
            Condition::Window(window) => {
                let calendar = self.calendar.as_ref()?;
                let end = calendar.window_end_at(window, now.wall);
                end.or_else(|| calendar.next_window(window, now.wall))
            }
            Condition::Point(test) if test.is_loss() => self.next_loss(test, now),
            Condition::Point(_) | Condition::Moment(_) => None,
        }
    }

    /// Returns the next Unix time at which the point of a test may become lost, if its device stays silent.
    pub(in crate::house) fn next_loss(&self, test: &PointTest, now: Now) -> Option<i64> {
        let grace_end = now.wall + self.started_at + LOSS_GRACE_PERIOD - now.ticks;
        let found = self.find_point(&test.device, &test.point).ok();
        let silence_ends = found
            .into_iter()
            .flat_map(|(_, point)| self.silence_deadlines(point, now));
        silence_ends.chain([grace_end]).filter(|&time| time > now.wall).min()
    }
}
