//! Computes the buckets of a history chart: the minimum, mean and maximum of a point's number in each step.
//!
//! A number holds from its reading until the next one, except across an outage, and the mean is weighted by that time.
//!
//! Hourly summaries are used where possible. The caller adds the individual readings for the remaining times, such as
//! an hour that the edge of a bucket divides. Both become *stretches*: summaries of up to an hour within one bucket.

use std::ops::Range;

use super::outage::{RHYTHM_SPAN, is_outage};
use super::{HOUR, HourSummary, Summaries, Totals, day_of, hour_of};
use crate::model::history::{DiscardedRun, History};

/// The maximum number of separate ranges in which readings are fetched. One further range covers all later readings.
const RANGES_MAX: usize = 400;

/// A chart that is being computed for a validated query.
pub struct Chart {
    range: Range<i64>,
    /// The length of a bucket in milliseconds.
    step: i64,
    stretches: Vec<HourSummary>,
    /// The readings that the owner has discarded, in order of time.
    discarded: Vec<DiscardedRun>,
}

/// The sums of one step.
#[derive(Clone, Copy)]
struct Bucket {
    totals: Totals,
    /// The sum of each number times the milliseconds for which it held.
    area: f64,
    /// The milliseconds for which the number is known.
    duration: i64,
    /// False if the course of a stretch is unknown. The bucket then has only the statistics of its readings.
    is_weighted: bool,
    /// The lowest and the highest number that held between the stretches.
    held: (f64, f64),
}

impl Chart {
    pub fn new(range: Range<i64>, step: i64) -> Self {
        Self {
            range,
            step,
            stretches: Vec::new(),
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

    /// Returns the times on which the chart depends. The history before it gives its first number and the point's
    /// rhythm.
    fn wanted_times(&self) -> Range<i64> {
        (self.range.start - RHYTHM_SPAN).max(0)..self.range.end
    }

    /// Returns the times whose summaries the chart needs, from the start of a day. Summaries cannot fill a step that is
    /// shorter than an hour.
    pub fn days(&self) -> Range<i64> {
        let end = if self.step >= HOUR {
            self.range.end
        } else {
            self.range.start
        };
        day_of(self.wanted_times().start)..end
    }

    /// Returns the index of the bucket that contains `at`, or `None` outside the chart's range.
    fn bucket_index(&self, at: i64) -> Option<usize> {
        self.range
            .contains(&at)
            .then(|| ((at - self.range.start) / self.step) as usize)
    }

    /// Adds a reading. Those of one range must come in order of time.
    pub fn add_reading(&mut self, at: i64, number: f64) {
        let is_continued = |last: &HourSummary| {
            last.start() == hour_of(at) && self.bucket_index(last.first_at) == self.bucket_index(at)
        };
        if !self.stretches.last().is_some_and(is_continued) {
            self.stretches.push(HourSummary::new(at));
        }

        let last = self.stretches.len() - 1;
        self.stretches[last].add(at, number);
    }

    /// Adds hourly summaries. `oldest` is the time of the point's oldest stored reading. Returns the ranges of time
    /// whose readings the caller must still add.
    pub fn add_summaries(&mut self, summaries: &Summaries, oldest: Option<i64>) -> Vec<Range<i64>> {
        let oldest = oldest.unwrap_or(i64::MAX);
        let Range { start: from, end: to } = self.wanted_times();
        let usable_until = if self.step >= HOUR { i64::MAX } else { self.range.start };
        let hours = Vec::from_iter(summaries.hours().filter(|hour| hour.last_at < usable_until));
        let (Some(first_hour), Some(last_hour)) = (hours.first(), hours.last()) else {
            return vec![self.wanted_times()];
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
        for hour in hours
            .into_iter()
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
                self.stretches.push(hour.clone());
            } else {
                push_range(&mut ranges, hour.start().max(from)..(hour.start() + HOUR).min(to));
            }
        }

        push_range(&mut ranges, end.max(from)..to);
        ranges
    }

    /// Returns whether all readings of `hour` fall into the same bucket, or precede the chart.
    fn fits_one_bucket(&self, hour: &HourSummary) -> bool {
        let first_index = self.bucket_index(hour.first_at);
        hour.last_at < self.range.start || (first_index.is_some() && first_index == self.bucket_index(hour.last_at))
    }

    /// Returns the buckets that have readings, and the outages. The last number holds until `now` at most.
    pub fn finish(mut self, now: i64) -> History {
        self.stretches.sort_by_key(|stretch| stretch.first_at);
        let count = (self.range.end - self.range.start).max(0) / self.step + 1;
        let mut buckets = vec![Bucket::EMPTY; count as usize];
        let mut gaps = Vec::new();

        let mut first_since_outage = 0;
        for (index, stretch) in self.stretches.iter().enumerate() {
            if let Some(bucket) = self.bucket_index(stretch.first_at.midpoint(stretch.last_at)) {
                buckets[bucket].add_stretch(stretch);
            }

            let next = self.stretches.get(index + 1);
            let silence_end = next.map_or(now.min(self.range.end), |next| next.first_at);
            let silence = stretch.last_at.max(self.range.start)..silence_end;
            if is_outage(&self.stretches[first_since_outage..=index], silence_end) {
                first_since_outage = index + 1;
                gaps.extend((!silence.is_empty()).then_some((silence.start, silence.end)));
            } else if let Some(course) = stretch.course() {
                self.hold(&mut buckets, course.last_number, silence);
            }
        }

        let starts = (0..).map(|index| self.range.start + index * self.step);
        let filled = buckets
            .into_iter()
            .zip(starts)
            .filter(|(bucket, _)| bucket.totals.count > 0);
        let buckets = filled.map(|(bucket, start)| bucket.finish(start)).collect();
        History::Buckets { buckets, gaps }
    }

    /// Adds a number to the buckets for the `times` during which it held.
    fn hold(&self, buckets: &mut [Bucket], number: f64, mut times: Range<i64>) {
        while let Some(index) = self.bucket_index(times.start).filter(|_| !times.is_empty()) {
            let rest_of_bucket = self.step - (times.start - self.range.start) % self.step;
            let duration = rest_of_bucket.min(times.end - times.start);

            let bucket = &mut buckets[index];
            bucket.area += number * duration as f64;
            bucket.duration += duration;
            bucket.held = (bucket.held.0.min(number), bucket.held.1.max(number));
            times.start += duration;
        }
    }
}

impl Bucket {
    const EMPTY: Self = Self {
        totals: Totals::EMPTY,
        area: 0.0,
        duration: 0,
        is_weighted: true,
        held: (f64::INFINITY, f64::NEG_INFINITY),
    };

    fn add_stretch(&mut self, stretch: &HourSummary) {
        self.totals.add(stretch.totals);
        self.duration += stretch.last_at - stretch.first_at;
        match stretch.course() {
            Some(course) => self.area += course.area,
            None => self.is_weighted = false,
        }
    }

    /// Returns the start, minimum, mean and maximum.
    fn finish(self, start: i64) -> (i64, f64, f64, f64) {
        let Totals { count, mut min, mut max, sum } = self.totals;
        let mut mean = sum / count as f64;
        if self.is_weighted && self.duration > 0 {
            mean = self.area / self.duration as f64;
            min = min.min(self.held.0);
            max = max.max(self.held.1);
        }

        // Rounding can put the mean outside the minimum and maximum.
        (start, min, mean.max(min).min(max), max)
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

    const MINUTE: i64 = 60_000;

    fn chart_of(mut chart: Chart, readings: &[(i64, f64)], now: i64) -> History {
        let mut summaries = Summaries::default();
        for &(at, number) in readings {
            summaries.add(at, number);
        }

        let ranges = chart.add_summaries(&summaries, Some(readings[0].0));
        for range in chart.readable_parts(ranges) {
            for &(at, number) in readings.iter().filter(|(at, _)| range.contains(at)) {
                chart.add_reading(at, number);
            }
        }
        chart.finish(now)
    }

    #[test]
    fn a_discarded_reading_between_the_extremes_of_its_hour_is_not_in_the_mean() {
        let readings = [(1_000, 10.0), (2_000, 12.0), (3_000, 20.0)];
        let discarded = DiscardedRun { times: 2_000..2_001, value: 12.0 };
        let chart = Chart::new(0..HOUR, HOUR).without(vec![discarded]);

        let buckets = vec![(0, 10.0, 15.0, 20.0)];
        assert_eq!(
            chart_of(chart, &readings, 5_000),
            History::Buckets { buckets, gaps: Vec::new() }
        );
    }

    #[test]
    fn only_the_silence_of_a_steady_point_is_a_gap() {
        // A point reports `number` for some minutes, then `last_number`, and then nothing.
        for (point, interval, minutes, number, last_number, is_gap) in [
            ("a thermometer", 5, 120, 20.0, 21.0, true),
            ("an hourly thermometer", 60, 360, 20.0, 21.0, true),
            ("an idle plug that repeats itself", 15, 180, 0.0, 0.0, true),
            ("a washer that has ended", 1, 120, 500.0, 0.0, false),
            ("a kettle with a standby", 1, 3, 2000.0, 0.4, false),
            ("a dimmer", 40, 120, 80.0, 30.0, false),
        ] {
            let end = minutes * MINUTE;
            let times = (0..end).step_by(interval * MINUTE as usize);
            let readings = Vec::from_iter(times.map(|at| (at, number)).chain([(end, last_number)]));

            for step in [MINUTE, HOUR, 24 * HOUR] {
                let History::Buckets { gaps, .. } = chart_of(Chart::new(0..24 * HOUR, step), &readings, 12 * HOUR)
                else {
                    panic!("a chart has buckets");
                };
                assert_eq!(
                    gaps,
                    Vec::from_iter(is_gap.then_some((end, 12 * HOUR))),
                    "{point}, step {step}"
                );
            }
        }
    }
}
