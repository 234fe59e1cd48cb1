//! Copies the history of a home from one store to another, when the provider's operator moves the home to another
//! region. The copy proceeds in steps, each of which can safely be repeated.

use home_core::model::summary::DAYS_MAX;
use serde::{Deserialize, Serialize};

use super::keeper::{POINTS_MAX, Update};
use super::{GROUP_READINGS, Name, Store, no_cursor};
use crate::folder::random_text;
use crate::problem::Problem;

/// The progress of a copy.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::provider) struct Position {
    /// The device and point being copied. All points that sort before it are complete.
    point: Name,
    /// The time from which this point's readings remain to be copied.
    next_reading: i64,
    /// The time from which this point's days of summaries remain to be copied.
    next_day: i64,
    /// The number of readings that have been copied.
    pub(in crate::provider) readings: i64,
    /// The number of rows of summaries that have been copied. A row covers one day of one point.
    days: i64,
}

impl Position {
    /// Copies the next rows, and advances the position. Returns whether the copy is complete.
    pub(in crate::provider) async fn advance(
        &mut self,
        home: &str,
        from: &dyn Store,
        to: &dyn Store,
    ) -> Result<bool, Problem> {
        let mut names = from.names(home).await?.split_off(&self.point);
        let mut updates = Vec::new();
        // These limit how many more readings and days this step may copy.
        let mut readings_left = GROUP_READINGS;
        let mut days_left = DAYS_MAX;
        while let Some(name) = names.first().cloned() {
            if name != self.point {
                self.point = name.clone();
                self.next_reading = 0;
                self.next_day = 0;
            }
            if readings_left == 0 || days_left == 0 || updates.len() == POINTS_MAX {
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
            let days = from.days(home, &name, self.next_day..i64::MAX, days_left).await?;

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
                updates.push(Update {
                    name,
                    progress,
                    days,
                    readings,
                    ..Update::default()
                });
            }
        }

        to.update(home, &updates).await?;
        Ok(names.is_empty())
    }

    /// Returns whether a store has at least as many readings and days of the home as were copied.
    pub(in crate::provider) async fn is_in(&self, home: &str, store: &dyn Store) -> Result<bool, Problem> {
        let count = store.count(home, 0..i64::MAX).await?;
        Ok(count.readings >= self.readings && count.days >= self.days)
    }
}

/// Returns whether two stores are the same database, which their addresses cannot show reliably.
///
/// It writes a random cursor for the home into `one`, looks for that cursor in `other`, and restores the original.
pub(in crate::provider) async fn is_same(home: &str, one: &dyn Store, other: &dyn Store) -> Result<bool, Problem> {
    let original = one.cursor(home).await?;
    let mark = (random_text()?, 0);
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

    one.set_cursor(home, &original.unwrap_or_else(no_cursor)).await?;
    Ok(in_other == in_one)
}
