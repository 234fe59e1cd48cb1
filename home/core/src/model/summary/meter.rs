//! Turns the successive readings of a counter, such as an energy meter, into the consumption for hourly summaries.
//!
//! A *net* counter can count in both directions. An *increasing* counter only rises, except when it is reset. This
//! file has its *plain* counting, which takes every reading as true, and `checked` has the other.

use serde::{Deserialize, Serialize};

use super::HOUR;
use super::checked::{CheckedChange, RecentSteps};

/// An increasing counter that falls below this fraction of its value has been reset. Home Assistant has the same limit.
pub(super) const RESET_FRACTION: f64 = 0.9;

/// A counter that returns from 0 to within this fraction of its former total has not been reset.
const RETURN_TOLERANCE: f64 = 0.1;

/// An amount of consumption. It is computed for both kinds of counter, because a point can change its kind.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct MeterChange {
    pub(super) net: f64,
    pub(super) increase: f64,
}

/// A reading, with the state of an increasing counter after it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
struct MeterReading {
    at: i64,
    number: f64,
    /// The last number that was not negative. An increasing counter ignores negative numbers.
    level: Option<f64>,
    /// While the level is 0, the total before it fell to 0. Many meters report 0 while they start or sleep.
    former: Option<f64>,
    /// The first level after the last reset to 0. If a counter falls to 0 from this level, as one that counts 1 a day
    /// does, the fall is a real reset.
    first_step: Option<f64>,
}

impl MeterReading {
    fn convert(&mut self, factor: f64) {
        self.number *= factor;
        for level in [&mut self.level, &mut self.former, &mut self.first_step] {
            *level = level.map(|level| level * factor);
        }
    }

    /// Moves an increasing counter to `level`. Returns its increase, which is negative after a small fall.
    fn rise_to(&mut self, level: f64) -> f64 {
        let Some(before) = self.level.replace(level).filter(|&before| before != level) else {
            return 0.0;
        };

        if level == 0.0 {
            self.former = Some(before).filter(|&before| Some(before) != self.first_step);
        } else if let Some(former) = self
            .former
            .take()
            .filter(|former| (level - former).abs() <= RETURN_TOLERANCE * former)
        {
            return level - former;
        } else if before == 0.0 {
            self.first_step = Some(level);
        }

        // After a reset, the counter has counted up from 0.
        if level < RESET_FRACTION * before {
            level
        } else {
            level - before
        }
    }
}

/// The state that is needed to compute the consumption from one reading of a point to the next.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Meter {
    last: Option<MeterReading>,
    /// The last reading before both the time and the number fell, as they do when old history arrives late.
    interrupted: Option<MeterReading>,
    /// Release 0.1.3 drops this field. The checked counting then goes on from `last`.
    #[serde(default)]
    pub(super) recent: RecentSteps,
}

impl Meter {
    /// Records a reading, and returns the plain and the checked consumption since the reading that it continues.
    pub(super) fn add_reading(&mut self, at: i64, number: f64) -> (MeterChange, CheckedChange) {
        let previous = self.continued_reading(at, number);
        let previous_at = previous.map_or(at, |previous| previous.at);
        self.recent
            .continue_from(previous_at, previous.and_then(|previous| previous.level));

        let last = self
            .last
            .insert(MeterReading { at, number, ..previous.unwrap_or_default() });
        let net = previous.map_or(0.0, |previous| number - previous.number);
        if number < 0.0 {
            return (MeterChange { net, increase: 0.0 }, CheckedChange::default());
        }

        let plain = MeterChange { net, increase: last.rise_to(number) };
        (plain, self.recent.add_level(at, at - previous_at, number))
    }

    /// Notes that the counter has started again from 0, whatever its next number is.
    pub(super) fn begin_cycle(&mut self) {
        if let Some(last) = &mut self.last {
            *last = MeterReading {
                at: last.at,
                level: Some(0.0),
                ..MeterReading::default()
            };
            self.recent.begin_cycle(last.at);
        }
    }

    /// Converts the state to another unit, in which consumption is booked from the quarter hour `since` on.
    pub(super) fn convert(&mut self, factor: f64, since: i64) {
        for reading in self.last.iter_mut().chain(&mut self.interrupted) {
            reading.convert(factor);
        }
        self.recent.convert(factor, since);
    }

    /// Returns the reading that a new reading continues, or `None` if counting starts afresh. That happens if the value
    /// falls just as the clock steps back, so that this difference counts as 0 and not as a reset.
    fn continued_reading(&mut self, at: i64, number: f64) -> Option<MeterReading> {
        let last = self.last?;
        if at < last.at && number < last.number {
            self.interrupted.get_or_insert(last);
            return None;
        }

        // When the readings pass the time of the interruption, there are two cases. After a clock was set back, they
        // get there without a gap, and the last reading is continued. Old history ends over an hour earlier, and the
        // interrupted reading is continued.
        let passed = self.interrupted.take_if(|mark| at > mark.at);
        passed.filter(|mark| mark.at - last.at > HOUR).or(Some(last))
    }
}

#[test]
fn increases_follow_the_order_of_arrival() {
    // Each reading is a pair of its hour and its number.
    let increases = |readings: &[(i64, i32)]| {
        let mut meter = Meter::default();
        Vec::from_iter(
            readings
                .iter()
                .map(|&(hour, number)| meter.add_reading(hour * HOUR, number.into()).0.increase as i32),
        )
    };

    assert_eq!(
        increases(&[(1, 100), (2, 90), (3, 100), (4, 89), (5, -1), (6, 91)]),
        [0, -10, 10, 89, 0, 2]
    );
    assert_eq!(
        increases(&[(1, 500), (2, 0), (3, 0), (4, 502), (5, 0), (6, 501)]),
        [0, 0, 0, 2, 0, -1],
        "false zeros"
    );
    assert_eq!(
        increases(&[(1, 10), (2, 0), (3, 4), (4, 10), (5, 0), (6, 12)]),
        [0, 0, 4, 6, 0, 12],
        "true zeros"
    );
    assert_eq!(
        increases(&[(1, 0), (2, 1), (3, 1), (4, 0), (5, 1)]),
        [0, 1, 0, 0, 1],
        "one step between resets"
    );
    assert_eq!(
        increases(&[(8, 1), (9, 2), (3, 4), (10, 8)]),
        [0, 1, 2, 4],
        "a step of the clock"
    );
    assert_eq!(
        increases(&[(9, 500), (8, 0), (9, 2), (10, 3)]),
        [0, 0, 2, 1],
        "a step together with a reset"
    );
    assert_eq!(
        increases(&[(9, 500), (1, 100), (2, 101), (10, 502)]),
        [0, 0, 1, 2],
        "old history"
    );
}
