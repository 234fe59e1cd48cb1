//! Hourly summaries of the numbers of a point, which outlive its readings. Stores keep one row for each UTC day.

pub(crate) mod ahead;
mod chart;
pub(crate) mod consumption;
mod hour;
mod meter;
mod replay;

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::DAY;
pub(crate) use chart::Chart;
pub(crate) use hour::Totals;
use hour::{Damaged, Hour};
use meter::Meter;

/// One hour in milliseconds.
pub(crate) const HOUR: i64 = 3_600_000;

/// Most days that are loaded or changed at a time, where a point may have any number.
pub(crate) const DAYS_MAX: usize = 500;

/// Returns the start of the UTC day that has a time.
pub(crate) fn day_of(at: i64) -> i64 {
    at - at.rem_euclid(DAY)
}

pub(crate) fn hour_of(at: i64) -> i64 {
    at - at.rem_euclid(HOUR)
}

/// Returns the whole hours or days that have some times, with neighbours joined.
pub(crate) fn spans(times: impl IntoIterator<Item = i64>, length: i64) -> Vec<Range<i64>> {
    let mut starts: Vec<_> = times.into_iter().map(|at| at - at.rem_euclid(length)).collect();
    starts.sort_unstable();
    starts.chunk_by(|one, next| next - one <= length).map(|run| run[0]..run[run.len() - 1] + length).collect()
}

/// The state from which the summaries of a point continue. It is stored as JSON.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// Time of the oldest reading in the summaries.
    pub(crate) oldest: Option<i64>,
    /// No reading from this time on is in the summaries.
    pub(crate) until: i64,
    meter: Meter,
    /// True if hours before the oldest have expired.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_cut: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    replay: Option<replay::Replay>,
    /// The stored text, if it cannot be read. The point then starts again, and keeps its days.
    #[serde(skip)]
    pub(crate) damaged: Option<String>,
}

impl Progress {
    pub(crate) fn parse(json: &str) -> Self {
        serde_json::from_str(json).unwrap_or_else(|_| Self { damaged: Some(json.to_owned()), ..Self::default() })
    }

    pub(crate) fn json(&self) -> String {
        serde_json::json!(self).to_string()
    }
}

/// Some days of the summaries of a point. A day that will be stored must be loaded before it gets readings.
#[derive(Debug, Default)]
pub(crate) struct Summaries {
    pub(crate) progress: Progress,
    /// The hours of each day, in order.
    days: BTreeMap<i64, Vec<Hour>>,
    /// The rows that could not be read, with their days; that of the progress has none.
    pub(crate) damaged: Vec<(Option<i64>, String)>,
}

impl Summaries {
    pub(crate) fn new(progress: Progress) -> Self {
        let damaged = progress.damaged.iter().map(|text| (None, text.clone())).collect();
        Self { progress, days: BTreeMap::new(), damaged }
    }

    pub(crate) fn load(&mut self, day: i64, row: &[u8]) -> Result<(), Damaged> {
        self.days.insert(day, hour::decode(day, row)?);
        if self.progress.damaged.is_some() {
            let oldest = self.hours().next().map(|hour| hour.first);
            self.progress.oldest = oldest;
        }
        Ok(())
    }

    /// Replaces a damaged row by the same day of summaries that were made from the remaining readings.
    pub(crate) fn rebuild(&mut self, day: i64, row: String, mut new: Self) {
        self.days.insert(day, new.days.remove(&day).unwrap_or_default());
        self.damaged.push((Some(day), row));
    }

    pub(crate) fn last_day(&self) -> Option<i64> {
        self.days.keys().next_back().copied()
    }

    /// Returns the hours in the form of an export.
    pub(crate) fn export(&self) -> Vec<serde_json::Value> {
        let show = |hour: &Hour| {
            let Totals { count, min, max, sum } = hour.totals;
            let quarters = Vec::from_iter(hour.quarters().map(|(at, change)| (at, change.increase, change.net)));
            serde_json::json!({
                "at": hour.start(), "count": count, "min": min, "max": max, "sum": sum, "quarters": quarters,
            })
        };
        self.hours().map(show).collect()
    }

    /// Returns each day with its row, which is empty if the day has no summary left.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (i64, Vec<u8>)> {
        self.days.iter().map(|(&day, hours)| (day, hour::encode(day, hours)))
    }

    fn hours(&self) -> impl DoubleEndedIterator<Item = &Hour> {
        self.days.values().flatten()
    }

    fn hour(&self, at: i64) -> Option<&Hour> {
        self.days.get(&day_of(at))?.iter().rfind(|hour| hour.start() == hour_of(at))
    }

    /// Adds a reading. Readings must come once each, in the order in which the device reported them.
    pub(crate) fn add(&mut self, at: i64, number: f64) {
        let change = self.advance(at, number);
        self.hour_mut(at).add(at, number, change);
    }

    fn hour_mut(&mut self, at: i64) -> &mut Hour {
        let (hours, start) = (self.days.entry(day_of(at)).or_default(), hour_of(at));
        let index = hours.partition_point(|hour| hour.first < start);
        if hours.get(index).is_none_or(|hour| hour.start() != start) {
            hours.insert(index, Hour::new(at));
        }
        &mut hours[index]
    }

    /// Adds the next reading in the order of time. Its hour may have it already, if the days are ahead of the progress.
    pub(crate) fn append(&mut self, at: i64, number: f64) {
        if self.hour(at).is_some_and(|hour| at <= hour.last) {
            self.advance(at, number);
        } else {
            self.add(at, number);
        }
    }

    fn advance(&mut self, at: i64, number: f64) -> meter::Change {
        let Progress { oldest, until, meter, .. } = &mut self.progress;
        (*oldest, *until) = (Some(oldest.map_or(at, |oldest| oldest.min(at))), (*until).max(at + 1));
        meter.read(at, number)
    }

    /// Returns whether a reading is a repeat, given the sorted times of the numbers that are still stored for its hour.
    pub(crate) fn has(&self, at: i64, stored: &[i64]) -> bool {
        let before = |time| stored.partition_point(|&it| it < time);
        let is_pruned = |hour: &Hour| ((before(hour.last + 1) - before(hour.first)) as u64) < hour.totals.count;
        stored.binary_search(&at).is_ok()
            || self.hour(at).is_some_and(|hour| (hour.first..=hour.last).contains(&at) && is_pruned(hour))
    }

    /// Deletes the hours that have a reading before a time. The first two stored days from its day on must be loaded,
    /// and the store deletes the earlier ones.
    pub(crate) fn expire(&mut self, before: i64) {
        self.days.values_mut().for_each(|hours| hours.retain(|hour| hour.first >= before));
        let oldest = self.hours().next().map(|hour| hour.first);
        (self.progress.oldest, self.progress.is_cut) = (oldest, oldest.is_some());
        if oldest.is_none() {
            self.progress.meter = Meter::default();
        }
        self.days.retain(|&day, _| day < before);
    }

    /// Deletes the hours within a range that starts with a day. Its first [`DAYS_MAX`] days must be loaded. Returns
    /// whether that was all.
    pub(crate) fn discard(&mut self, range: &Range<i64>) -> bool {
        self.days.values_mut().for_each(|hours| hours.retain(|hour| !range.contains(&hour.last)));
        if self.days.len() >= DAYS_MAX {
            return false;
        }
        let progress = &mut self.progress;
        if progress.until <= range.end {
            progress.until = progress.until.min(range.start);
            progress.oldest.take_if(|oldest| range.contains(oldest));
        }
        true
    }
}
