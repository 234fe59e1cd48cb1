//! Copies the history of a home from one store to another, when the provider's operator moves the home to another
//! region. The copy proceeds in steps, each of which can safely be repeated.

use hearsay_home_core::model::summary::BATCH_DAYS_MAX;
use serde::{Deserialize, Serialize};

use super::keeper::{POINTS_PER_COMMIT_MAX, SummaryUpdate};
use super::{GROUP_READINGS_MAX, HistoryStore, SeriesName, initial_cursor};
use crate::folder::random_hex;
use crate::problem::Problem;

/// The progress of a copy.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::provider) struct CopyPosition {
    /// The device and point being copied. All points that sort before it are complete.
    point: SeriesName,
    /// The time from which this point's readings remain to be copied.
    next_reading: i64,
    /// The time from which this point's days of summaries remain to be copied.
    next_day: i64,
    /// The number of readings that have been copied.
    pub(in crate::provider) readings: i64,
    /// The number of rows of summaries that have been copied. A row covers one day of one point.
    days: i64,
}

impl CopyPosition {
    /// Copies the next rows, and advances the position. Returns whether the copy is complete.
    pub(in crate::provider) async fn copy_next(
        &mut self,
        home: &str,
        from: &dyn HistoryStore,
        to: &dyn HistoryStore,
    ) -> Result<bool, Problem> {
        let mut names = from.series_names(home).await?.split_off(&self.point);
        let mut updates = Vec::new();
        // These limit how many more readings and days this step may copy.
        let mut readings_left = GROUP_READINGS_MAX;
        let mut days_left = BATCH_DAYS_MAX;
        while let Some(name) = names.first().cloned() {
            if name != self.point {
                self.point = name.clone();
                self.next_reading = 0;
                self.next_day = 0;
            }
            if readings_left == 0 || days_left == 0 || updates.len() == POINTS_PER_COMMIT_MAX {
                break;
            }

            let progress = from
                .progress(home, Some(&name))
                .await?
                .remove(&name)
                .unwrap_or_default();
            let readings = from
                .readings(home, &name, self.next_reading..i64::MAX, readings_left)
                .await?;
            let days = from
                .summary_days(home, &name, self.next_day..i64::MAX, days_left)
                .await?;

            self.next_reading = readings.last().map_or(self.next_reading, |(at, _)| at + 1);
            self.next_day = days.last().map_or(self.next_day, |(day, _)| day + 1);
            self.readings += readings.len() as i64;
            self.days += days.iter().filter(|(_, row)| !row.is_empty()).count() as i64;
            readings_left = readings_left.saturating_sub(readings.len());
            days_left = days_left.saturating_sub(days.len());

            // If neither query has reached its limit, the point is complete.
            if readings_left > 0 && days_left > 0 {
                names.pop_first();
            }
            if !readings.is_empty() || !days.is_empty() {
                updates.push(SummaryUpdate {
                    name,
                    progress,
                    days,
                    readings,
                    ..SummaryUpdate::default()
                });
            }
        }

        to.update_summaries(home, &updates).await?;
        Ok(names.is_empty())
    }

    /// Returns whether a store has at least as many readings and days of the home as were copied.
    pub(in crate::provider) async fn is_complete_in(
        &self,
        home: &str,
        store: &dyn HistoryStore,
    ) -> Result<bool, Problem> {
        let count = store.count(home, 0..i64::MAX).await?;
        Ok(count.readings >= self.readings && count.days >= self.days)
    }
}

/// Returns whether two stores are the same database, which their addresses cannot show reliably.
///
/// It writes a random cursor into `one`, looks for that cursor in `other`, and restores the original.
pub(in crate::provider) async fn is_same_store(
    home: &str,
    one: &dyn HistoryStore,
    other: &dyn HistoryStore,
) -> Result<bool, Problem> {
    let original = one.cursor(home).await?;
    let mark = (random_hex()?, 0);
    one.set_cursor(home, &mark).await?;

    let in_other = other.cursor(home).await?;
    let in_one = one.cursor(home).await?;
    if in_one != Some(mark) {
        return Err(Problem::new(
            503,
            "busy",
            "another task changed the history at the same time",
        ));
    }

    one.set_cursor(home, &original.unwrap_or_else(initial_cursor)).await?;
    Ok(in_other == in_one)
}
