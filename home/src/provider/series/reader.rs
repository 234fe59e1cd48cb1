//! Reads the history of one point from any of the provider's history stores. It answers users' queries for readings,
//! charts and consumption, and loads hourly summaries for the code that maintains them.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_home_core::model::DAY;
use hearsay_home_core::model::energy::plan::CorrectionPlan;
use hearsay_home_core::model::history::{DiscardedRun, History, HistoryPeriod, PAGE_ITEMS_MAX};
use hearsay_home_core::model::summary::{Chart, Sample, Summaries, SummaryProgress};
use tracing::warn;

use super::{HistoryStore, SeriesName};
use crate::clock;
use crate::problem::Problem;

/// A limit on loaded days that is higher than any store can reach.
pub(super) const ALL_DAYS: usize = 1 << 20;

#[derive(Clone, Copy)]
pub(in crate::provider) struct SeriesReader<'a> {
    pub(in crate::provider) store: &'a dyn HistoryStore,
    /// The home's id.
    pub(in crate::provider) home: &'a str,
    /// The ids of the device and the point.
    pub(in crate::provider) name: &'a SeriesName,
}

impl SeriesReader<'_> {
    /// Returns whether the store has ever had a reading of the point.
    pub(in crate::provider) async fn exists(self) -> Result<bool, Problem> {
        Ok(self.progress().await?.is_some() || self.oldest_time().await?.is_some())
    }

    /// Returns a page of raw readings or, if the period has a step, a chart. The chart is built from the summaries
    /// where possible, and from readings elsewhere.
    pub(in crate::provider) async fn history(
        self,
        HistoryPeriod { from, to, step }: HistoryPeriod,
        discarded: Vec<DiscardedRun>,
    ) -> Result<History, Problem> {
        let Self { store, home, name } = self;
        let Some(step) = step else {
            return store
                .readings(home, name, from..to, PAGE_ITEMS_MAX + 1)
                .await
                .map(|readings| History::page(readings, &discarded));
        };

        let mut chart = Chart::new(from..to, step).without(discarded);
        let progress = self.progress().await?.unwrap_or_default();
        let summaries = self.load_summaries(progress, vec![chart.days()], ALL_DAYS).await?;

        let unsummarised = chart.add_summaries(&summaries, self.oldest_time().await?);
        for mut unread in chart.readable_parts(unsummarised) {
            while !unread.is_empty() {
                let samples = self.next_samples(&mut unread).await?;
                for (at, number) in samples.iter().filter_map(|(at, sample)| Some((*at, sample.number()?))) {
                    chart.add_reading(at, number);
                }
            }
        }

        Ok(chart.finish(clock::now().wall + 1))
    }

    /// Loads the summaries of some days, and adds the readings that are not summarised yet. Those of later days are
    /// added too, because they can show that an earlier reading was false, or change the unit.
    pub(in crate::provider) async fn current_summaries(self, days: Range<i64>) -> Result<Summaries, Problem> {
        let progress = self.progress().await?.unwrap_or_default();
        let mut unread = progress.until..i64::MAX;
        let mut summaries = self.load_summaries(progress, vec![days], ALL_DAYS).await?;

        while !unread.is_empty() {
            for (at, sample) in self.next_samples(&mut unread).await? {
                summaries.append(at, &sample);
            }
        }
        Ok(summaries)
    }

    /// Returns the readings of a meter for a correction. It stops once it has more than a correction takes.
    pub(in crate::provider) async fn meter_readings(
        self,
        mut times: Range<i64>,
    ) -> Result<Vec<(i64, Sample)>, Problem> {
        let mut readings = Vec::new();
        while !times.is_empty() && readings.len() <= CorrectionPlan::READINGS_MAX {
            readings.extend(self.next_samples(&mut times).await?);
        }
        Ok(readings)
    }

    async fn progress(self) -> Result<Option<SummaryProgress>, Problem> {
        Ok(self.store.progress(self.home, Some(self.name)).await?.remove(self.name))
    }

    /// Returns the time of the oldest stored reading.
    async fn oldest_time(self) -> Result<Option<i64>, Problem> {
        let readings = self.store.readings(self.home, self.name, 0..i64::MAX, 1).await?;
        Ok(readings.first().map(|&(at, _)| at))
    }

    /// Reads one page from the start of `range`, and returns those of its readings that summaries use. Moves the start
    /// of `range` past that page.
    pub(super) async fn next_samples(self, range: &mut Range<i64>) -> Result<Vec<(i64, Sample)>, Problem> {
        let page = self
            .store
            .readings(self.home, self.name, range.clone(), PAGE_ITEMS_MAX)
            .await?;
        range.start = page.get(PAGE_ITEMS_MAX - 1).map_or(range.end, |(at, _)| at + 1);
        Ok(page
            .iter()
            .filter_map(|(at, value)| Some((*at, Sample::from_value(value)?)))
            .collect())
    }

    /// Loads the summaries of the first `limit` stored days in each range of `days`. A damaged day is recomputed from
    /// its remaining readings.
    pub(super) async fn load_summaries(
        self,
        progress: SummaryProgress,
        days: Vec<Range<i64>>,
        limit: usize,
    ) -> Result<Summaries, Problem> {
        let mut summaries = Summaries::new(progress);
        // If the progress is damaged, the first stored day is loaded too, which restores the time of the oldest
        // reading.
        if summaries.progress.damaged.is_some() {
            self.load_days(&mut summaries, 0..i64::MAX, 1).await?;
        }
        for range in days {
            self.load_days(&mut summaries, range, limit).await?;
        }
        Ok(summaries)
    }

    /// Loads and amends the earlier days in which readings have turned out to be false.
    pub(super) async fn amend_earlier_days(self, summaries: &mut Summaries) -> Result<(), Problem> {
        for days in summaries.days_to_amend() {
            self.load_days(summaries, days, ALL_DAYS).await?;
        }
        Ok(())
    }

    /// Adds the first `limit` stored days of a range to the loaded summaries.
    async fn load_days(self, summaries: &mut Summaries, range: Range<i64>, limit: usize) -> Result<(), Problem> {
        for (day, row) in self.store.summary_days(self.home, self.name, range, limit).await? {
            let is_loaded = STANDARD
                .decode(&row)
                .is_ok_and(|bytes| summaries.load_day(day, &bytes).is_ok());
            if !is_loaded {
                let recomputed = self.recompute_day(day, summaries.progress.until).await?;
                summaries.rebuild_day(day, row, recomputed);
            }
        }
        Ok(())
    }

    /// Recomputes the summaries of a day from its readings. The previous day is read too, because a meter's consumption
    /// needs the value that it started from.
    async fn recompute_day(self, day: i64, until: i64) -> Result<Summaries, Problem> {
        let Self { home, name, .. } = self;
        warn!(
            home,
            ?name,
            day,
            "the hourly summaries of a day are damaged: its remaining readings take their place"
        );
        let mut summaries = Summaries::default();
        let mut unread = day - DAY..until.min(day + DAY);
        while !unread.is_empty() {
            for (at, sample) in self.next_samples(&mut unread).await? {
                summaries.add_sample(at, &sample);
            }
        }
        Ok(summaries)
    }

    /// Returns the summaries of the first `limit` stored days, starting at the time `from`.
    pub(in crate::provider) async fn summaries(self, from: i64, limit: usize) -> Result<Summaries, Problem> {
        let progress = self.progress().await?.filter(|it| it.damaged.is_none());
        let days = from..i64::MAX;
        self.load_summaries(progress.unwrap_or_default(), vec![days], limit)
            .await
    }
}
