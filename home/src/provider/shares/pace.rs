//! The rate limiter behind the provider's `--quota-rate`. It shortens and delays the batches of readings that one
//! home's module sends. It does no IO and reads no clock, and all times are in microseconds.

use crate::uplink::ReadingsBatch;

const SECOND: i64 = 1_000_000;

/// The seconds' worth of the rate that one batch may use. A module shrinks its batches when a response takes over two
/// seconds.
const BATCH_SECONDS_MAX: i64 = 3;

/// The unused time that a home can save up for a burst. It covers the module's pause after a refused batch.
const BURST_MAX: i64 = 5 * SECOND;

/// The longest delay of a batch. It stays below the five seconds after which a module repeats the batch.
const DELAY_MAX: i64 = 4 * SECOND;

/// The time up to which a home has used up its allowance of readings.
#[derive(Clone, Copy)]
pub(super) struct RateLimiter(i64);

impl RateLimiter {
    /// The state of a home that has its whole burst available.
    pub(super) const IDLE: Self = Self(i64::MIN);

    pub(super) fn is_idle(self, now: i64) -> bool {
        self.0 <= now - BURST_MAX
    }

    /// Shortens a batch to what `rate` (readings per second) allows, and returns how long the batch must wait. Returns
    /// `None` if the wait would be too long, in which case the module must send the batch again.
    pub(super) fn admit(&mut self, rate: i64, batch: &mut ReadingsBatch, now: i64) -> Option<i64> {
        let mut count = batch.readings.len() as i64;
        // A batch can be cut only if its readings are numbered without gaps, because otherwise the number of the last
        // reading kept is unknown. A batch with gaps is taken whole, and later batches wait longer to make up for it.
        if batch.last - batch.after == count {
            count = count.min(BATCH_SECONDS_MAX * rate);
            batch.readings.truncate(count as usize);
            batch.last = batch.after + count;
        }

        let start = self.0.max(now - BURST_MAX);
        let cost = count * SECOND / rate;
        let delay = (start + cost.min(BATCH_SECONDS_MAX * SECOND) - now).max(0);
        if delay > DELAY_MAX {
            return None;
        }

        self.0 = start + cost;
        Some(delay)
    }
}

#[cfg(test)]
mod tests {
    use hearsay_home_core::model::point::Value;

    use super::*;

    /// Returns how many readings a module with an endless backlog gets accepted in 1,000 s. `gap` is how many reading
    /// numbers are missing in each batch.
    fn accepted_readings(rate: i64, gap: i64) -> i64 {
        let mut limiter = RateLimiter::IDLE;
        let mut now = 0;
        let mut accepted = 0;
        let readings = vec![(String::new(), String::new(), 0, Value::Bool(true)); 500];
        loop {
            let mut batch = ReadingsBatch {
                journal: String::new(),
                after: 7,
                last: 507 + gap,
                readings: readings.clone(),
            };
            let delay = limiter.admit(rate, &mut batch, now);
            assert_eq!(batch.last, 7 + gap + batch.readings.len() as i64);

            now += delay.unwrap_or(5 * SECOND);
            if now > 1000 * SECOND {
                return accepted;
            }
            accepted += delay.map_or(0, |_| batch.readings.len() as i64);
        }
    }

    #[test]
    fn a_flood_gets_its_rate_and_one_burst() {
        assert_eq!(
            [1, 10, 1000].map(|rate| accepted_readings(rate, 0)),
            [1005, 10_050, 1_005_000]
        );
    }

    #[test]
    fn batches_with_gaps_are_taken_whole_and_paid_for_later() {
        assert_eq!(
            [1, 10, 1000].map(|rate| accepted_readings(rate, 9)),
            [1500, 10_500, 1_005_000]
        );
    }
}
