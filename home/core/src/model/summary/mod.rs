//! Hourly summaries of the numeric readings of a point.
//!
//! Summaries are kept longer than readings, and supply long charts and consumption. The module and the provider both
//! use this code, and their stores keep one row for each point and UTC day. All times are Unix milliseconds.

pub mod ahead;
mod chart;
pub(crate) mod checked;
pub mod consumption;
mod hour;
mod meter;
mod outage;
pub mod periods;
mod replay;
#[cfg(test)]
pub(crate) mod tests;
pub mod units;

use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::DAY;
pub use chart::Chart;
use checked::Step;
use hour::{DamagedRow, HourSummary, Totals};
use meter::Meter;
pub use units::Sample;
use units::UnitChanges;

/// One hour in milliseconds.
pub const HOUR: i64 = 3_600_000;

/// A quarter of an hour in milliseconds. Consumption is kept per quarter, because in every time zone a day starts at a
/// multiple of this.
pub(crate) const QUARTER_HOUR: i64 = HOUR / 4;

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

/// Returns the start of the quarter hour that contains `at`.
pub(crate) fn quarter_of(at: i64) -> i64 {
    at - at.rem_euclid(QUARTER_HOUR)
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

/// The consumption of a quarter hour, in each way of counting.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Amounts {
    /// The change of a counter that counts in both directions.
    pub(crate) net: f64,
    /// The increase of a counter that only rises, if every reading is taken as true.
    pub(crate) plain: f64,
    /// That increase without false readings.
    pub(crate) checked: f64,
}

impl Amounts {
    pub(crate) fn scaled(self, factor: f64) -> Self {
        Self {
            net: self.net * factor,
            plain: self.plain * factor,
            checked: self.checked * factor,
        }
    }
}

/// The state from which the summaries of a point continue. It is stored as JSON.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct SummaryProgress {
    /// The time of the oldest reading in the summaries.
    pub oldest: Option<i64>,
    /// The exclusive end of the summarised time: no reading at or after it is in the summaries.
    pub until: i64,
    meter: Meter,
    #[serde(default, skip_serializing_if = "UnitChanges::is_empty")]
    pub(crate) units: UnitChanges,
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
        // Writing this type to memory cannot fail.
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// The progress of a point's summaries, and the days that have been loaded. If the result will be stored, a day must be
/// loaded before readings are added to it, and afterwards the days of [`Self::days_to_amend`].
#[derive(Debug, Default)]
pub struct Summaries {
    pub progress: SummaryProgress,
    /// The hours of each day in order of time, by the start of the day.
    days: BTreeMap<i64, Vec<HourSummary>>,
    /// The stored rows that could not be read, each with its day. A damaged progress is listed without a day.
    pub damaged: Vec<(Option<i64>, String)>,
    /// The false steps whose consumption is booked in days that are not loaded, in the order of their withdrawal.
    unwithdrawn: Vec<Step>,
}

impl Summaries {
    pub fn new(progress: SummaryProgress) -> Self {
        let damaged = progress.damaged.iter().map(|text| (None, text.clone())).collect();
        Self { progress, damaged, ..Self::default() }
    }

    /// Decodes the stored row of a day, and adds it to the loaded days.
    pub fn load_day(&mut self, day: i64, row: &[u8]) -> Result<(), DamagedRow> {
        self.days.insert(day, hour::decode_row(day, row)?);
        self.withdraw_waiting_steps();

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
        self.withdraw_waiting_steps();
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
            let quarters = Vec::from_iter(hour.quarters().map(|(at, amounts)| (at, amounts.plain, amounts.net)));
            let mut json = serde_json::json!({
                "at": hour.start(), "count": count, "min": min, "max": max, "sum": sum, "quarters": quarters,
            });

            if hour.quarters().any(|(_, amounts)| amounts.checked != amounts.plain) {
                json["checked"] = hour.quarters().map(|(_, amounts)| amounts.checked).collect();
            }
            json
        };
        self.hours().map(hour_json).collect()
    }

    /// Returns each loaded day with its encoded row. The row is empty if the day has no summary left.
    pub fn rows(&self) -> impl Iterator<Item = (i64, Vec<u8>)> {
        self.days
            .iter()
            .map(|(&day, hours)| (day, hour::encode_row(day, hours)))
    }

    /// Returns the start and the consumption of each loaded quarter hour that has readings, in the present unit.
    pub(crate) fn quarters(&self) -> impl Iterator<Item = (i64, Amounts)> {
        let units = &self.progress.units;
        self.hours()
            .flat_map(HourSummary::quarters)
            .map(|(start, amounts)| (start, amounts.scaled(units.factor_of_quarter(start))))
    }

    /// Returns what the latest quarter hour, which starts at `quarter` and has `amounts`, would have without each jump
    /// that can still be withdrawn. Returns `None` if a withdrawal would be so small that later consumption in the same
    /// quarter could hide it.
    pub(crate) fn amounts_before_open_jumps(&self, quarter: i64, amounts: Amounts) -> Option<Vec<Amounts>> {
        let mut alternatives = Vec::new();
        for jump in self.progress.meter.recent.open_jumps(quarter) {
            if jump.at_stake > 0.0 && jump.at_stake < jump.absurd_amount {
                return None;
            }

            let mut before = amounts;
            before.checked -= jump.at_stake;
            if quarter_of(jump.at) == quarter && jump.net_change.abs() >= jump.absurd_amount {
                before.net -= jump.net_change;
            }
            if before != amounts {
                alternatives.push(before);
            }
        }
        Some(alternatives)
    }

    /// Returns the first quarter hour in which the point's number has changed, if that is among the loaded days, which
    /// begin at `loaded_from`.
    pub(crate) fn first_change(&self, loaded_from: i64) -> Option<(i64, Amounts)> {
        let has_start = !self.progress.is_cut && self.progress.oldest? >= loaded_from;
        self.quarters().find(|(_, amounts)| has_start && amounts.net != 0.0)
    }

    /// Returns the start of each loaded hour, and the least by which the number must have fallen within it.
    pub(crate) fn hourly_falls(&self) -> impl Iterator<Item = (i64, f64)> {
        self.hours().map(|hour| {
            let net: f64 = hour.quarters().map(|(_, amounts)| amounts.net).sum();
            let swing = hour.totals.max - hour.totals.min;
            (hour.start(), (swing - net.max(0.0)).max(-net).max(0.0))
        })
    }

    /// Returns the time of the earliest jump that can still be withdrawn.
    pub(crate) fn first_open_jump(&self) -> Option<i64> {
        // The quarter hour only decides what is at stake, which does not matter here.
        let jumps = self.progress.meter.recent.open_jumps(0);
        jumps.first().map(|jump| jump.at)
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
        self.advance(at);
        self.hour_mut(at).add(at, number);

        let mut meter = mem::take(&mut self.progress.meter);
        self.book_consumption(&mut meter, at, number);
        self.progress.meter = meter;
    }

    /// Works like [`Self::add`], for a reading that may be a mark.
    pub fn add_sample(&mut self, at: i64, sample: &Sample) {
        match sample {
            Sample::Number(number) => self.add(at, *number),
            Sample::UnitMark { factor, unit } => self.progress.units.add_mark(at, *factor, unit),
            Sample::CycleMark => self.progress.meter.begin_cycle(),
        }
    }

    /// Passes a reading to `meter`, and books the consumption that follows from it.
    fn book_consumption(&mut self, meter: &mut Meter, at: i64, number: f64) {
        if let Some(factor) = self.progress.units.settle(meter, quarter_of(at), number) {
            self.hour_mut(at).convert_quarter(at, factor);
        }

        let (plain, checked) = meter.add_reading(at, number);
        for step in checked.withdrawn.into_iter().rev() {
            self.withdraw(step);
        }

        let hour = self.hour_mut(at);
        hour.add_consumption(at, plain);
        if let Some(amount) = checked.amount {
            meter.recent.set_booked_before(*hour.checked_mut(at));
            *hour.checked_mut(at) += amount;
        }
    }

    /// Takes back the checked consumption of a false step, or keeps the step until its day is loaded.
    fn withdraw(&mut self, step: Step) {
        let Some(hours) = self.days.get_mut(&day_of(step.at)) else {
            self.unwithdrawn.push(step);
            return;
        };

        if let Some(hour) = hours.iter_mut().find(|hour| hour.start() == hour_of(step.at)) {
            let checked = hour.checked_mut(step.at);
            *checked = step.booked_before.unwrap_or(*checked - step.amount);
        }
    }

    fn withdraw_waiting_steps(&mut self) {
        for step in mem::take(&mut self.unwithdrawn) {
            self.withdraw(step);
        }
    }

    /// Returns the days that are not loaded, but in which readings have turned out to be false. Loading amends them.
    pub fn days_to_amend(&self) -> Vec<Range<i64>> {
        covering_ranges(self.unwithdrawn.iter().map(|step| step.at), DAY)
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
    pub fn append(&mut self, at: i64, sample: &Sample) {
        let is_included = self.hour(at).is_some_and(|hour| at <= hour.last_at);
        let Some(number) = sample.number().filter(|_| is_included) else {
            return self.add_sample(at, sample);
        };

        self.advance(at);
        let SummaryProgress { meter, units, .. } = &mut self.progress;
        units.settle(meter, quarter_of(at), number);
        meter.add_reading(at, number);
    }

    /// Extends the summarised time to a reading.
    fn advance(&mut self, at: i64) {
        let SummaryProgress { oldest, until, .. } = &mut self.progress;
        *oldest = Some(oldest.map_or(at, |oldest| oldest.min(at)));
        *until = (*until).max(at + 1);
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
