//! Computes quantiles of many durations in bounded memory. The reflector uses it to report how much later than intended
//! it sent delayed datagrams.

use std::collections::BTreeMap;
use std::time::Duration;

/// The number of leading bits that are kept of each duration, so that a quantile is at most 1/128 too high.
const SIGNIFICANT_BITS: u32 = 8;

/// A histogram of durations, whose buckets grow wider as the durations grow.
#[derive(Debug, Default)]
pub(super) struct LatenessHistogram {
    /// The number of durations in each bucket. The key is the bucket's upper end in nanoseconds.
    buckets: BTreeMap<u64, u64>,
    count: u64,
}

impl LatenessHistogram {
    pub(super) fn add(&mut self, time: Duration) {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let dropped_bits = (u64::BITS - nanos.leading_zeros()).saturating_sub(SIGNIFICANT_BITS);
        // Setting the dropped bits rounds up, so that a quantile is never too low.
        *self.buckets.entry(nanos | ((1 << dropped_bits) - 1)).or_default() += 1;
        self.count += 1;
    }

    /// Returns the duration in nanoseconds that `percent` per cent of all durations do not exceed. Returns 0 if there
    /// are no durations.
    pub(super) fn quantile_ns(&self, percent: u64) -> u64 {
        let rank = (self.count * percent).div_ceil(100);
        let mut seen = 0;
        for (&upper_ns, &count) in &self.buckets {
            seen += count;
            if seen >= rank {
                return upper_ns;
            }
        }
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_never_too_low_and_within_one_percent() {
        let mut lateness = LatenessHistogram::default();
        assert_eq!(lateness.quantile_ns(50), 0);

        (1..=10_000).for_each(|micros| lateness.add(Duration::from_micros(micros)));
        assert!((5_000_000..5_050_000).contains(&lateness.quantile_ns(50)));
        assert!((9_900_000..9_999_000).contains(&lateness.quantile_ns(99)));
        assert!(lateness.buckets.len() < 2_000);
    }
}
