//! Computes the buckets of a history chart: the minimum, mean and maximum of a point's readings in each step. A
//! *point* is one value of a device, and the *step* is the length of a bucket in milliseconds.
//!
//! Hourly summaries are used where possible. The caller adds the individual readings for the remaining times, such as
//! an hour that the edge of a bucket divides.

use std::ops::Range;

use super::{HOUR, HourSummary, Summaries, Totals, day_of};
use crate::model::history::{DiscardedRun, History};

/// The maximum number of separate ranges in which readings are fetched. One further range covers all later readings.
const RANGES_MAX: usize = 400;

/// The buckets of a chart that is being computed for a validated query.
pub struct Chart {
    pub range: Range<i64>,
    pub step: i64,
    buckets: Vec<Totals>,
    /// The readings that the owner has discarded, in order of time.
    discarded: Vec<DiscardedRun>,
}

impl Chart {
    pub fn new(range: Range<i64>, step: i64) -> Self {
        let count = (range.end - range.start).max(0) / step + 1;
        Self {
            range,
            step,
            buckets: vec![Totals::EMPTY; count as usize],
            discarded: Vec::new(),
        }
    }

    /// Leaves readings out of the chart.
    pub fn without(self, mut discarded: Vec<DiscardedRun>) -> Self {
        discarded.sort_by_key(|run| run.times.start);
        Self { discarded, ..self }
    }

    /// Returns the parts of `ranges` that have no discarded readings.
    pub fn readable_parts(&self, ranges: Vec<Range<i64>>) -> Vec<Range<i64>> {
        let mut parts = Vec::new();
        for mut rest in ranges {
            for run in &self.discarded {
                push_range(&mut parts, rest.start..run.times.start.min(rest.end));
                rest.start = rest.start.max(run.times.end);
            }
            push_range(&mut parts, rest);
        }
        parts
    }

    /// Returns the days whose summaries the chart needs, or `None` if its step is shorter than an hour.
    pub fn days(&self) -> Option<Range<i64>> {
        (self.step >= HOUR).then(|| day_of(self.range.start)..self.range.end)
    }

    /// Returns the index of the bucket that contains `at`, or `None` outside the chart's range.
    fn bucket_index(&self, at: i64) -> Option<usize> {
        self.range
            .contains(&at)
            .then(|| ((at - self.range.start) / self.step) as usize)
    }

    pub fn add(&mut self, at: i64, totals: Totals) {
        if let Some(index) = self.bucket_index(at) {
            self.buckets[index].add(totals);
        }
    }

    /// Adds hourly summaries to the buckets. `oldest` is the time of the point's oldest stored reading. Returns the
    /// ranges of time whose readings the caller must still add.
    pub fn add_summaries(&mut self, summaries: &Summaries, oldest: Option<i64>) -> Vec<Range<i64>> {
        let oldest = oldest.unwrap_or(i64::MAX);
        let Range { start: from, end: to } = self.range.clone();
        let (Some(first_hour), Some(last_hour)) = (summaries.hours().next(), summaries.hours().next_back()) else {
            return vec![self.range.clone()];
        };

        // Summaries expire by whole hours, so the oldest readings may be in no summary. In that case, the summaries are
        // used only from their second hour on.
        let has_expired = summaries
            .progress
            .oldest
            .is_none_or(|oldest_summarised| oldest < oldest_summarised && first_hour.first_at <= oldest_summarised);
        let start = if has_expired {
            first_hour.start() + HOUR
        } else {
            i64::MIN
        };

        let mut ranges = Vec::new();
        let mut end = last_hour.last_at + 1;
        push_range(&mut ranges, from..start.min(to));
        for hour in summaries
            .hours()
            .filter(|hour| hour.first_at >= start && hour.last_at >= from && hour.first_at < to)
        {
            if ranges.len() >= RANGES_MAX {
                end = hour.start();
                break;
            }

            // A summary includes the discarded readings, so their hour is read again. Once its readings are deleted,
            // the summary is all there is, and serves unless it would show a discarded value as an extreme.
            let has_readings = hour.first_at >= oldest;
            let is_spoilt = self.discarded.iter().any(|run| {
                let is_extreme = run.value == hour.totals.min || run.value == hour.totals.max;
                (has_readings || is_extreme) && run.times.start <= hour.last_at && hour.first_at < run.times.end
            });

            // An hour whose readings have all been deleted counts as a whole, even if it does not fit one bucket.
            if !is_spoilt && (hour.last_at < oldest || self.fits_one_bucket(hour)) {
                self.add(hour.first_at.midpoint(hour.last_at), hour.totals);
            } else {
                push_range(&mut ranges, hour.start().max(from)..(hour.start() + HOUR).min(to));
            }
        }

        push_range(&mut ranges, end.max(from)..to);
        ranges
    }

    /// Returns whether all readings of `hour` fall into the same bucket.
    fn fits_one_bucket(&self, hour: &HourSummary) -> bool {
        self.bucket_index(hour.first_at)
            .is_some_and(|index| self.bucket_index(hour.last_at) == Some(index))
    }

    pub fn finish(self) -> History {
        let bucket = |(index, Totals { count, min, max, sum }): (usize, Totals)| {
            // The mean is clamped, because rounding can put it outside the minimum and maximum.
            let mean = (sum / count as f64).max(min).min(max);
            (self.range.start + index as i64 * self.step, min, mean, max)
        };
        let filled = self
            .buckets
            .iter()
            .copied()
            .enumerate()
            .filter(|(_, totals)| totals.count > 0);
        History::Buckets { buckets: filled.map(bucket).collect() }
    }
}

/// Appends `next` to `ranges`, or merges it into the last range if the two touch. An empty range is ignored.
fn push_range(ranges: &mut Vec<Range<i64>>, next: Range<i64>) {
    match ranges.last_mut() {
        _ if next.is_empty() => {}
        Some(last) if next.start <= last.end => last.end = last.end.max(next.end),
        _ => ranges.push(next),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_discarded_reading_between_the_extremes_of_its_hour_is_not_in_the_mean() {
        let readings = [(1_000, 10.0), (2_000, 12.0), (3_000, 20.0)];
        let mut summaries = Summaries::default();
        for (at, number) in readings {
            summaries.add(at, number);
        }

        let discarded = DiscardedRun { times: 2_000..2_001, value: 12.0 };
        let mut chart = Chart::new(0..HOUR, HOUR).without(vec![discarded]);
        let oldest = Some(1_000);
        let ranges = chart.add_summaries(&summaries, oldest);
        for range in chart.readable_parts(ranges) {
            for (at, number) in readings.into_iter().filter(|(at, _)| range.contains(at)) {
                chart.add(at, Totals::from_reading(number));
            }
        }

        assert_eq!(
            chart.finish(),
            History::Buckets { buckets: vec![(0, 10.0, 15.0, 20.0)] }
        );
    }
}
