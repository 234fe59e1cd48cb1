//! Spaces the batches of one home to a rate. It has no IO and reads no clock: times are microseconds.

use crate::uplink::Readings;

const SECOND: i64 = 1_000_000;

/// Seconds of the rate that one batch may use. A module shrinks its batches when a response takes over two.
const SLICE: i64 = 3;

/// Unused time that a home can save up. It covers the pause after a refusal.
const BURST: i64 = 5 * SECOND;

/// Longest delay of a batch. A module repeats it after five seconds.
const DELAY_MAX: i64 = 4 * SECOND;

/// The time up to which a home has used its rate.
#[derive(Clone, Copy)]
pub(super) struct Pace(i64);

impl Pace {
    pub(super) const RESTED: Self = Self(i64::MIN);

    pub(super) fn is_rested(self, now: i64) -> bool {
        self.0 <= now - BURST
    }

    /// Shortens a batch to its share, and returns its delay. Without one, the module must send it again.
    pub(super) fn admit(&mut self, rate: i64, batch: &mut Readings, now: i64) -> Option<i64> {
        let mut count = batch.readings.len() as i64;
        // The numbers of the readings are known only if none is missing. Otherwise the home goes into debt.
        if batch.last - batch.after == count {
            count = count.min(SLICE * rate);
            batch.readings.truncate(count as usize);
            batch.last = batch.after + count;
        }
        let (start, cost) = (self.0.max(now - BURST), count * SECOND / rate);
        let delay = (start + cost.min(SLICE * SECOND) - now).max(0);
        (delay <= DELAY_MAX).then(|| {
            self.0 = start + cost;
            delay
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::point::Value;

    /// Returns how many readings a module with an endless backlog gets through in 1,000 s.
    fn taken(rate: i64, gap: i64) -> i64 {
        let (mut pace, mut now, mut taken) = (Pace::RESTED, 0, 0);
        let readings = vec![(String::new(), String::new(), 0, Value::Bool(true)); 500];
        loop {
            let mut batch = Readings { journal: String::new(), after: 7, last: 507 + gap, readings: readings.clone() };
            let delay = pace.admit(rate, &mut batch, now);
            assert_eq!(batch.last, 7 + gap + batch.readings.len() as i64);
            now += delay.unwrap_or(5 * SECOND);
            if now > 1000 * SECOND {
                return taken;
            }
            taken += delay.map_or(0, |_| batch.readings.len() as i64);
        }
    }

    #[test]
    fn a_flood_gets_its_rate_and_one_burst() {
        assert_eq!([1, 10, 1000].map(|rate| taken(rate, 0)), [1005, 10_050, 1_005_000]);
    }

    #[test]
    fn batches_with_gaps_are_taken_whole_and_paid_for_later() {
        assert_eq!([1, 10, 1000].map(|rate| taken(rate, 9)), [1500, 10_500, 1_005_000]);
    }
}
