//! The periodic pass over one history store of the provider. A pass updates the hourly summaries, and deletes readings
//! and summaries by age.
//!
//! History that a wrong clock has dated *far ahead* would not become old in time. It is therefore watched, and is
//! deleted once it has been seen for as long as history is kept.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use hearsay_home_core::model::DAY;
use hearsay_home_core::model::summary::ahead::{FutureHistory, future_horizon};
use hearsay_home_core::model::summary::{BATCH_DAYS_MAX, HOUR, SummaryProgress, day_of};
use tracing::{info, warn};

use super::keeper::{HistoryKeeper, POINTS_PER_COMMIT_MAX, SummaryUpdate};
use super::{GROUP_BATCHES_MAX, SeriesName};
use crate::problem::Problem;
use crate::provider::database::Home;
use crate::provider::database::notes::{AheadWatches, put_note};

/// The inputs of a pass.
#[derive(Clone, Copy)]
pub(in crate::provider) struct RetentionPass<'a> {
    /// The address of the store, or an empty string if the store is the provider's own database.
    pub(in crate::provider) store_address: &'a str,
    pub(in crate::provider) now: i64,
    /// Readings before this time are due for deletion.
    pub(in crate::provider) readings_cutoff: i64,
    /// Summaries before this time are due for deletion.
    pub(in crate::provider) summaries_cutoff: i64,
}

impl HistoryKeeper {
    /// Brings the summaries up to date, then deletes the history that is due. The history of homes that are not in the
    /// database is left alone.
    pub(in crate::provider) async fn run_pass(&self, pass: RetentionPass<'_>) -> Result<(), Problem> {
        let present = self.store.homes().await?;
        let mut homes = self.database.homes().await?;
        homes.retain(|home| present.contains(&home.id));

        // The old readings of the `prunable` homes may be deleted. The homes in `behind` have only readings that are
        // due.
        let mut prunable = BTreeSet::new();
        let mut behind = Vec::new();
        let mut failures = Vec::new();
        for home in &homes {
            let cursor = self.store.cursor(&home.id).await?;
            // `ends` has for each point the time just after its newest reading.
            let ends = self.store.series_ends(&home.id).await?;

            // The last hour is not summarised yet, so that a small backward step of the clock of a home's module does
            // no harm even if the collector misses it.
            let summarised = self
                .summarise(home, &ends, pass.readings_cutoff.max(pass.now - HOUR))
                .await;
            // The second attempt needs only the readings that are due. A full disk must not stop the deletion of
            // readings that earlier passes have already summarised.
            if summarised.is_err()
                && let Err(problem) = self.summarise(home, &ends, pass.readings_cutoff).await
            {
                failures.push((&home.name, problem));
                continue;
            }

            if let Err(problem) = self.expire_home(home, pass).await {
                failures.push((&home.name, problem));
            }
            if ends.values().any(|end| *end > pass.readings_cutoff) {
                prunable.insert(home.id.clone());
            } else {
                behind.push((home.id.as_str(), cursor));
            }
        }

        if let Some((home, Problem { detail, .. })) = failures.first() {
            warn!(
                "old history of {} homes stays until the next pass, such as of {home}: {detail}",
                failures.len()
            );
        }

        // A module that is catching up may meanwhile have sent more readings that are already due but not summarised.
        // Its home is therefore prunable only if its cursor has not moved.
        for group in behind.chunks(GROUP_BATCHES_MAX) {
            let ids: Vec<_> = group.iter().map(|(id, _)| *id).collect();
            let cursors = self.store.cursors(&ids).await?;
            for ((id, old_cursor), new_cursor) in group.iter().zip(cursors) {
                if *old_cursor == new_cursor {
                    prunable.insert((*id).to_owned());
                }
            }
        }

        let spared = &self.store.homes().await? - &prunable;
        self.store.prune(pass.readings_cutoff, &spared).await
    }

    /// Repairs the summaries of points whose progress is damaged, then deletes one home's old summaries and its expired
    /// history that is dated far ahead.
    async fn expire_home(&self, home: &Home, pass: RetentionPass<'_>) -> Result<(), Problem> {
        let all_points = None;
        let points = self.store.progress(&home.id, all_points).await?;
        for (name, stored_progress) in points.iter().filter(|(_, progress)| progress.damaged.is_some()) {
            let no_days = Vec::new();
            let days_max = 0;
            let summaries = self
                .reader(home, name)
                .load_summaries(stored_progress.clone(), no_days, days_max)
                .await?;
            // The last argument of `SummaryUpdate::new` lists readings to save as well. A pass never has any.
            self.commit_updates(
                home,
                &[SummaryUpdate::new(name, stored_progress.clone(), summaries, Vec::new())],
            )
            .await?;
        }

        let summarised_until = points.values().map(|progress| progress.until).max().unwrap_or(0);
        self.expire_summaries(home, points, pass.summaries_cutoff).await?;

        // The watches are saved in the provider's database as a note about the home, by the address of their store.
        let mut watches: AheadWatches = self.database.note(home).await?.unwrap_or_default();
        let ahead = watches.0.entry(pass.store_address.to_owned()).or_default();
        let before = ahead.clone();
        let readings_end = self
            .store
            .history_end(&home.id, future_horizon(pass.now))
            .await?
            .unwrap_or(0);
        ahead.update_watches(pass.now, readings_end, summarised_until);
        self.expire_ahead(home, ahead, pass).await?;

        if *ahead == before {
            Ok(())
        } else {
            self.database.commit(vec![put_note(home, &watches)]).await
        }
    }

    /// Deletes the summaries before a time. One call deletes at most the oldest day, in case the clock has jumped
    /// ahead.
    async fn expire_summaries(
        &self,
        home: &Home,
        points: BTreeMap<SeriesName, SummaryProgress>,
        before: i64,
    ) -> Result<(), Problem> {
        let Some(oldest) = points
            .values()
            .filter_map(|progress| progress.oldest)
            .min()
            .filter(|&oldest| oldest < before)
        else {
            return Ok(());
        };

        let before = before.min(oldest + DAY);
        if oldest < day_of(before) {
            // Summaries are stored in rows of one day. This deletes the rows of all earlier days.
            self.store.delete_days(&home.id, day_of(before)).await?;
        }

        let due = Vec::from_iter(
            points
                .into_iter()
                .filter(|(_, progress)| progress.oldest.is_some_and(|oldest| oldest < before)),
        );
        for group in due.chunks(POINTS_PER_COMMIT_MAX) {
            let mut updates = Vec::new();
            for (name, stored_progress) in group {
                let days = day_of(before)..i64::MAX;
                // Two days are loaded: the day that loses hours, and the next, which may hold the new oldest hour.
                let mut summaries = self
                    .reader(home, name)
                    .load_summaries(stored_progress.clone(), vec![days], 2)
                    .await?;
                summaries.expire(before);
                updates.push(SummaryUpdate::new(name, stored_progress.clone(), summaries, Vec::new()));
            }
            self.commit_updates(home, &updates).await?;
        }
        Ok(())
    }

    /// Deletes the readings and summaries that have been dated far ahead for as long as such history is kept.
    async fn expire_ahead(
        &self,
        home: &Home,
        ahead: &mut FutureHistory,
        pass: RetentionPass<'_>,
    ) -> Result<(), Problem> {
        if let Some(watch) = ahead.readings.as_mut().filter(|watch| watch.tally.is_none()) {
            watch.tally = Some(self.store.count(&home.id, watch.range.clone()).await?.readings);
        }

        if let Some(watch) = ahead
            .readings
            .take_if(|watch| watch.age >= pass.now - pass.readings_cutoff)
        {
            // If new readings have arrived in the range, nothing is deleted, and the next pass starts a new watch.
            let count = self.store.count(&home.id, watch.range.clone()).await?.readings;
            if Some(count) <= watch.tally {
                let mut ends = self.store.series_ends(&home.id).await?;
                ends.retain(|_, end| *end > watch.range.start);
                self.summarise(home, &ends, watch.range.end).await?;
                self.store.delete_readings(&home.id, watch.range).await?;
                info!(
                    "deleted {count} readings of the home {} that were dated far ahead",
                    home.name
                );
            }
        }

        if let Some(watch) = ahead
            .summaries
            .as_ref()
            .filter(|watch| watch.age >= pass.now - pass.summaries_cutoff)
            && self.store.count(&home.id, watch.range.clone()).await?.readings == 0
        {
            self.discard_summaries(home, &watch.range).await?;
            ahead.summaries = None;
        }
        Ok(())
    }

    /// Deletes the summaries of all points of a home within a range of time.
    async fn discard_summaries(&self, home: &Home, range: &Range<i64>) -> Result<(), Problem> {
        let all_points = None;
        for (name, stored_progress) in self.store.progress(&home.id, all_points).await? {
            let mut is_done = stored_progress.until <= range.start;
            while !is_done {
                let mut summaries = self
                    .reader(home, &name)
                    .load_summaries(stored_progress.clone(), vec![range.clone()], BATCH_DAYS_MAX)
                    .await?;
                is_done = summaries.discard(range);
                self.commit_updates(
                    home,
                    &[SummaryUpdate::new(
                        &name,
                        stored_progress.clone(),
                        summaries,
                        Vec::new(),
                    )],
                )
                .await?;
            }
        }
        Ok(())
    }
}
