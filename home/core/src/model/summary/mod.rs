//! Hourly summaries of the numeric readings of a point (one value of a device, such as a temperature).
//!
//! Summaries are kept longer than readings, and supply long charts and consumption. The module (the process in a
//! household) and the provider (the service for many homes) both use this code, and their stores keep one row for each
//! point and UTC day. All times are Unix milliseconds.
//!
//! `meter` turns the readings of a counter into consumption, `replay` updates the summaries while a module sends all
//! its readings again, and `ahead` tracks the age of history that is dated far in the future.

pub mod ahead;
mod chart;
pub mod consumption;
mod hour;
mod meter;
mod replay;

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::DAY;
pub use chart::Chart;
pub use hour::Totals;
use hour::{DamagedRow, HourSummary};
use meter::Meter;

/// One hour in milliseconds.
pub const HOUR: i64 = 3_600_000;

/// The maximum number of days that are loaded or changed at a time, in operations that may cover any number of days.
pub const BATCH_DAYS_MAX: usize = 500;

/// Returns the start of the UTC day that contains `at`.
pub fn day_of(at: i64) -> i64 {
    at - at.rem_euclid(DAY)
}

/// Returns the start of the hour that contains `at`.
pub(crate) fn hour_of(at: i64) -> i64 {
    at - at.rem_euclid(HOUR)
}

/// Returns the ranges of the whole hours or days (according to `length`) that contain `times`. Adjacent ranges are
/// merged.
pub fn covering_ranges(times: impl IntoIterator<Item = i64>, length: i64) -> Vec<Range<i64>> {
    let mut starts: Vec<_> = times.into_iter().map(|at| at - at.rem_euclid(length)).collect();
    starts.sort_unstable();
    starts
        .chunk_by(|one, next| next - one <= length)
        .map(|run| run[0]..run[run.len() - 1] + length)
        .collect()
}

/// The state from which the summaries of a point continue. It is stored as JSON.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct SummaryProgress {
    /// The time of the oldest reading in the summaries.
    pub oldest: Option<i64>,
    /// The exclusive end of the summarised time: no reading at or after it is in the summaries.
    pub until: i64,
    meter: Meter,
    /// True if hours before `oldest` have expired, so that `oldest` is not the point's first reading.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_cut: bool,
    /// The state of a resynchronisation, in which a module sends all its readings to the provider again.
    #[serde(skip_serializing_if = "Option::is_none")]
    replay: Option<replay::ResyncState>,
    /// The stored text, if it could not be parsed. The progress then starts afresh, and the stored days are kept.
    #[serde(skip)]
    pub damaged: Option<String>,
}

impl SummaryProgress {
    /// Parses a stored progress. Invalid JSON gives a fresh progress that has the text in `damaged`.
    pub fn parse(json: &str) -> Self {
        serde_json::from_str(json).unwrap_or_else(|_| Self { damaged: Some(json.to_owned()), ..Self::default() })
    }

    pub fn to_json(&self) -> String {
        serde_json::json!(self).to_string()
    }
}

/// The progress of a point's summaries, and the days that have been loaded. If the result will be stored, a day must be
/// loaded before readings are added to it.
#[derive(Debug, Default)]
pub struct Summaries {
    pub progress: SummaryProgress,
    /// The hours of each day in order of time, by the start of the day.
    days: BTreeMap<i64, Vec<HourSummary>>,
    /// The stored rows that could not be read, each with its day. A damaged progress is listed without a day.
    pub damaged: Vec<(Option<i64>, String)>,
}

impl Summaries {
    pub fn new(progress: SummaryProgress) -> Self {
        let damaged = progress.damaged.iter().map(|text| (None, text.clone())).collect();
        Self { progress, days: BTreeMap::new(), damaged }
    }

    /// Decodes the stored row of a day, and adds it to the loaded days.
    pub fn load_day(&mut self, day: i64, row: &[u8]) -> Result<(), DamagedRow> {
        self.days.insert(day, hour::decode_row(day, row)?);

        // A damaged progress has lost the time of the oldest reading, so it is recovered from the hours.
        if self.progress.damaged.is_some() {
            let oldest = self.hours().next().map(|hour| hour.first_at);
            self.progress.oldest = oldest;
        }

        Ok(())
    }

    /// Replaces the damaged `row` of `day` with that day from `new`, which the caller has computed from the remaining
    /// readings.
    pub fn rebuild_day(&mut self, day: i64, row: String, mut new: Self) {
        self.days.insert(day, new.days.remove(&day).unwrap_or_default());
        self.damaged.push((Some(day), row));
    }

    pub fn last_day(&self) -> Option<i64> {
        self.days.keys().next_back().copied()
    }

    /// Returns the loaded hours as JSON, in the format of a home's export.
    pub fn export(&self) -> Vec<serde_json::Value> {
        let hour_json = |hour: &HourSummary| {
            let Totals { count, min, max, sum } = hour.totals;
            // Each quarter of an hour has its consumption twice: as the `increase` of a counter that only rises, and as
            // the `net` change of one that counts in both directions.
            let quarters = Vec::from_iter(hour.quarters().map(|(at, change)| (at, change.increase, change.net)));
            serde_json::json!({
                "at": hour.start(), "count": count, "min": min, "max": max, "sum": sum, "quarters": quarters,
            })
        };
        self.hours().map(hour_json).collect()
    }

    /// Returns each loaded day with its encoded row. The row is empty if the day has no summary left.
    pub fn rows(&self) -> impl Iterator<Item = (i64, Vec<u8>)> {
        self.days
            .iter()
            .map(|(&day, hours)| (day, hour::encode_row(day, hours)))
    }

    fn hours(&self) -> impl DoubleEndedIterator<Item = &HourSummary> {
        self.days.values().flatten()
    }

    /// Returns the summary of the hour that contains `at`, if there is one among the loaded days.
    fn hour(&self, at: i64) -> Option<&HourSummary> {
        self.days
            .get(&day_of(at))?
            .iter()
            .rfind(|hour| hour.start() == hour_of(at))
    }

    /// Adds a reading. Each reading must be added once, in the order in which the device reported them.
    pub fn add(&mut self, at: i64, number: f64) {
        let change = self.advance(at, number);
        self.hour_mut(at).add(at, number, change);
    }

    /// Returns the summary of the hour that contains `at`, and creates it if it is missing.
    fn hour_mut(&mut self, at: i64) -> &mut HourSummary {
        let hours = self.days.entry(day_of(at)).or_default();
        let start = hour_of(at);
        let index = hours.partition_point(|hour| hour.first_at < start);
        if hours.get(index).is_none_or(|hour| hour.start() != start) {
            hours.insert(index, HourSummary::new(at));
        }
        &mut hours[index]
    }

    /// Adds the next reading in order of time. If the stored days are ahead of the progress, the reading's hour may
    /// include it already, and then only the progress advances.
    pub fn append(&mut self, at: i64, number: f64) {
        if self.hour(at).is_some_and(|hour| at <= hour.last_at) {
            self.advance(at, number);
        } else {
            self.add(at, number);
        }
    }

    /// Advances the progress past a reading. Returns the consumption since the previous reading.
    fn advance(&mut self, at: i64, number: f64) -> meter::MeterChange {
        let SummaryProgress { oldest, until, meter, .. } = &mut self.progress;
        *oldest = Some(oldest.map_or(at, |oldest| oldest.min(at)));
        *until = (*until).max(at + 1);
        meter.add_reading(at, number)
    }

    /// Returns whether the reading at `at` is a repeat. `stored` has the sorted times of the numeric readings that are
    /// still stored for its hour.
    ///
    /// If some readings of that hour have been deleted, every time between its first and last reading counts as a
    /// repeat.
    pub fn is_repeat(&self, at: i64, stored: &[i64]) -> bool {
        let count_before = |time| stored.partition_point(|&stored_at| stored_at < time);
        let is_pruned = |hour: &HourSummary| {
            ((count_before(hour.last_at + 1) - count_before(hour.first_at)) as u64) < hour.totals.count
        };
        stored.binary_search(&at).is_ok()
            || self
                .hour(at)
                .is_some_and(|hour| (hour.first_at..=hour.last_at).contains(&at) && is_pruned(hour))
    }

    /// Deletes the hours that have a reading earlier than `before`.
    ///
    /// The caller must have loaded the first two stored days from the day of `before` on, and must delete the earlier
    /// days from the store itself.
    pub fn expire(&mut self, before: i64) {
        self.days
            .values_mut()
            .for_each(|hours| hours.retain(|hour| hour.first_at >= before));

        let oldest = self.hours().next().map(|hour| hour.first_at);
        self.progress.oldest = oldest;
        self.progress.is_cut = oldest.is_some();
        if oldest.is_none() {
            self.progress.meter = Meter::default();
        }

        // Later days are unchanged, and need not be saved again.
        self.days.retain(|&day, _| day < before);
    }

    /// Deletes the hours within `range`, which must begin at the start of a day. The first [`BATCH_DAYS_MAX`] stored
    /// days of the range must be loaded. Returns false if the range may have further days, which need another call.
    pub fn discard(&mut self, range: &Range<i64>) -> bool {
        self.days
            .values_mut()
            .for_each(|hours| hours.retain(|hour| !range.contains(&hour.last_at)));
        if self.days.len() >= BATCH_DAYS_MAX {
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
