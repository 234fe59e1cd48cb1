//! Answers queries about one point from any store.

use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use gossip_node::http::Problem;
use tracing::warn;

use super::{Name, Store};
use crate::model::DAY;
use crate::model::history::{History, PAGE_MAX, Period};
use crate::model::point::Value;
use crate::model::summary::consumption::Consumption;
use crate::model::summary::{Chart, Progress, Summaries};

/// More days than a store can have.
pub(super) const ALL_DAYS: usize = 1 << 20;

#[derive(Clone, Copy)]
pub(in crate::provider) struct Reader<'a> {
    pub(in crate::provider) store: &'a dyn Store,
    /// The home's id.
    pub(in crate::provider) home: &'a str,
    pub(in crate::provider) name: &'a Name,
}

impl Reader<'_> {
    /// Returns whether the store has ever had a reading of the point.
    pub(in crate::provider) async fn exists(self) -> Result<bool, Problem> {
        Ok(self.progress().await?.is_some() || self.oldest().await?.is_some())
    }

    pub(in crate::provider) async fn history(self, Period { from, to, step }: Period) -> Result<History, Problem> {
        let Self { store, home, name } = self;
        let Some(step) = step else {
            return store.readings(home, name, from..to, PAGE_MAX + 1).await.map(History::page);
        };
        let mut chart = Chart::new(from..to, step);
        let mut ranges = vec![chart.range.clone()];
        if let Some(days) = chart.days() {
            let summaries = self.load(self.progress().await?.unwrap_or_default(), vec![days], ALL_DAYS).await?;
            ranges = chart.add_summaries(&summaries, self.oldest().await?);
        }
        for range in ranges {
            for (start, totals) in store.buckets(home, name, range, &chart).await? {
                chart.add(start, totals);
            }
        }
        Ok(chart.finish())
    }

    pub(in crate::provider) async fn consumption(self, periods: Consumption) -> Result<Consumption, Problem> {
        let progress = self.progress().await?.unwrap_or_default();
        let mut rest = progress.until..periods.days().end;
        let mut summaries = self.load(progress, vec![periods.days()], ALL_DAYS).await?;
        while !rest.is_empty() {
            self.numbers(&mut rest).await?.into_iter().for_each(|(at, number)| summaries.append(at, number));
        }
        Ok(periods.fill(&summaries))
    }

    async fn progress(self) -> Result<Option<Progress>, Problem> {
        Ok(self.store.progress(self.home, Some(self.name)).await?.remove(self.name))
    }

    async fn oldest(self) -> Result<Option<i64>, Problem> {
        Ok(self.store.readings(self.home, self.name, 0..i64::MAX, 1).await?.first().map(|&(at, _)| at))
    }

    /// Returns the numbers among the first readings of a range, and takes those readings off the range.
    pub(super) async fn numbers(self, range: &mut Range<i64>) -> Result<Vec<(i64, f64)>, Problem> {
        let page = self.store.readings(self.home, self.name, range.clone(), PAGE_MAX).await?;
        range.start = page.get(PAGE_MAX - 1).map_or(range.end, |(at, _)| at + 1);
        Ok(page.iter().filter_map(|(at, value)| Some((*at, number(value)?))).collect())
    }

    /// Returns summaries with the first days of each range.
    pub(super) async fn load(
        self,
        progress: Progress,
        days: Vec<Range<i64>>,
        most: usize,
    ) -> Result<Summaries, Problem> {
        let mut summaries = Summaries::new(progress);
        let first = summaries.progress.damaged.as_ref().map(|_| (0..i64::MAX, 1));
        for (range, most) in first.into_iter().chain(days.into_iter().zip(std::iter::repeat(most))) {
            for (day, row) in self.store.days(self.home, self.name, range, most).await? {
                if !STANDARD.decode(&row).is_ok_and(|bytes| summaries.load(day, &bytes).is_ok()) {
                    let new = self.recompute(day, summaries.progress.until).await?;
                    summaries.rebuild(day, row, new);
                }
            }
        }
        Ok(summaries)
    }

    /// Summarises a day again. The day before gives the meter its start.
    async fn recompute(self, day: i64, until: i64) -> Result<Summaries, Problem> {
        let Self { home, name, .. } = self;
        warn!(home, ?name, day, "the hourly summaries of a day are damaged: its remaining readings take their place");
        let (mut new, mut rest) = (Summaries::default(), day - DAY..until.min(day + DAY));
        while !rest.is_empty() {
            self.numbers(&mut rest).await?.into_iter().for_each(|(at, number)| new.add(at, number));
        }
        Ok(new)
    }

    /// Returns the first stored summaries from a day on.
    pub(in crate::provider) async fn summaries(self, from: i64, most: usize) -> Result<Summaries, Problem> {
        let (progress, days) = (self.progress().await?.filter(|it| it.damaged.is_none()), from..i64::MAX);
        self.load(progress.unwrap_or_default(), vec![days], most).await
    }
}

/// Returns a number, or a bool as 0 or 1.
pub(super) fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Bool(flag) => Some(f64::from(*flag)),
        Value::Number(number) => Some(*number),
        Value::Text(_) => None,
    }
}
