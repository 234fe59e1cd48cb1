//! Quantiles of many times, in bounded memory.

use std::collections::BTreeMap;
use std::time::Duration;

/// Number of leading bits that are kept of each time, so that a quantile is at most 1/128 too high.
const BITS: u32 = 8;

#[derive(Debug, Default)]
pub(super) struct Lateness {
    /// Number of times by the upper end of their bucket, nanoseconds.
    buckets: BTreeMap<u64, u64>,
    count: u64,
}

impl Lateness {
    pub(super) fn add(&mut self, time: Duration) {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let dropped = (u64::BITS - nanos.leading_zeros()).saturating_sub(BITS);
        *self.buckets.entry(nanos | ((1 << dropped) - 1)).or_default() += 1;
        self.count += 1;
    }

    /// Returns the time that `percent` of all times do not exceed, nanoseconds. 0 if there are none.
    pub(super) fn quantile_ns(&self, percent: u64) -> u64 {
        let (rank, mut seen) = ((self.count * percent).div_ceil(100), 0);
        let reached = self.buckets.iter().find(|(_, count)| {
            seen += **count;
            seen >= rank
        });
        reached.map_or(0, |(nanos, _)| *nanos)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_never_too_low_and_within_one_percent() {
        let mut lateness = Lateness::default();
        assert_eq!(lateness.quantile_ns(50), 0);
        (1..=10_000).for_each(|micros| lateness.add(Duration::from_micros(micros)));
        assert!((5_000_000..5_050_000).contains(&lateness.quantile_ns(50)));
        assert!((9_900_000..9_999_000).contains(&lateness.quantile_ns(99)));
        assert!(lateness.buckets.len() < 2_000);
    }
}
