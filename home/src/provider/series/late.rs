//! Handles *late* readings at the provider: readings that are not the newest of their point. They occur when a home's
//! module repeats readings, or after its clock has stepped back.
//!
//! The consumption of a meter depends on the order in which its readings arrived, and a store does not record that
//! order. Late readings that are not repeats are therefore added to the hourly summaries as soon as they arrive.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

use hearsay_home_core::model::DAY;
use hearsay_home_core::model::point::Value;
use hearsay_home_core::model::summary::{HOUR, Sample, covering_ranges};
use parking_lot::Mutex;

use super::keeper::{HistoryKeeper, POINTS_PER_COMMIT_MAX, SummaryUpdate};
use super::reader::{ALL_DAYS, SeriesReader};
use super::{CACHED_HOMES_MAX, CACHED_SERIES_MAX, HistoryStore, JournalCursor, SeriesName};
use crate::problem::Problem;
use crate::provider::database::Home;
use crate::provider::database::notes::Resync;
use crate::uplink::ReadingsBatch;

/// The time for which a home's `CachedEnds` stay in use, even if other collectors have saved some of that home's
/// batches.
const SHARED_ENDS_LIFETIME: Duration = Duration::from_secs(60);

/// The cached time just after the newest reading of each point of a home.
struct CachedEnds {
    /// The times, keyed by the hash of device and point.
    times: HashMap<u64, i64>,
    /// The moment at which the times were read from the store.
    loaded_at: Instant,
    /// The journal and the number of the last reading that the times include.
    cursor: JournalCursor,
}

/// Finds late readings with the help of a cache, so that most batches need no query of the store.
#[derive(Default)]
pub(super) struct LateDetector {
    homes: Mutex<HashMap<String, CachedEnds>>,
    hasher: RandomState,
}

impl LateDetector {
    /// Returns the points that may have late readings in a batch.
    pub(super) async fn find_late_points(
        &self,
        store: &dyn HistoryStore,
        home: &str,
        batch: &ReadingsBatch,
    ) -> Result<BTreeSet<SeriesName>, Problem> {
        let is_usable = |CachedEnds { cursor: (journal, last), loaded_at, .. }: &CachedEnds| {
            let follows = *last == batch.after || (*last < batch.after && loaded_at.elapsed() < SHARED_ENDS_LIFETIME);
            *journal == batch.journal && follows
        };
        let cached = self.homes.lock().remove(home).filter(is_usable);
        let (mut times, loaded_at) = match cached {
            Some(ends) => (ends.times, ends.loaded_at),
            None => {
                let ends = ends_with_summaries(store, home).await?;
                let times = ends.iter().map(|(name, &end)| (self.hasher.hash_one(name), end));
                (times.collect(), Instant::now())
            }
        };

        let mut late = BTreeSet::new();
        for (device, point, at, value) in &batch.readings {
            let end = times.entry(self.hasher.hash_one((device, point))).or_default();
            if at < end && !matches!(value, Value::Text(_)) {
                late.insert((device.clone(), point.clone()));
            }
            *end = (at + 1).max(*end);
        }

        let mut homes = self.homes.lock();
        if homes.len() > CACHED_HOMES_MAX {
            homes.clear();
        }
        if times.len() <= CACHED_SERIES_MAX {
            let cursor = (batch.journal.clone(), batch.last);
            homes.insert(home.to_owned(), CachedEnds { times, loaded_at, cursor });
        }
        Ok(late)
    }
}

/// Like [`HistoryStore::series_ends`], but also considers readings that have been deleted and survive only in the
/// summaries.
async fn ends_with_summaries(store: &dyn HistoryStore, home: &str) -> Result<BTreeMap<SeriesName, i64>, Problem> {
    let mut ends = store.series_ends(home).await?;
    // `None` selects all points.
    for (name, progress) in store.progress(home, None).await? {
        let end = ends.entry(name).or_default();
        *end = progress.until.max(*end);
    }
    Ok(ends)
}

/// Saves the readings that a batch has for the points in `names`, except for repeats. Their numeric values are added to
/// the summaries after all readings that arrived earlier.
pub(super) async fn save(
    keeper: &HistoryKeeper,
    home: &Home,
    batch: &ReadingsBatch,
    names: BTreeSet<SeriesName>,
) -> Result<(), Problem> {
    // The readings that are already stored must enter the summaries first, up to any time (`i64::MAX`).
    let mut ends = keeper.store.series_ends(&home.id).await?;
    ends.retain(|name, _| names.contains(name));
    keeper.summarise(home, &ends, i64::MAX).await?;

    // The batch is part of a resynchronisation if the operator has requested its readings again.
    let resync = keeper.database.note(home).await?;
    let is_resync = resync.is_some_and(|Resync((journal, last))| journal == batch.journal && batch.after < last);

    let mut points: BTreeMap<_, Vec<(i64, &Value)>> = BTreeMap::new();
    for (device, point, at, value) in &batch.readings {
        points.entry((device, point)).or_default().push((*at, value));
    }

    let mut progress = keeper.store.progress(&home.id, None).await?;
    let mut updates = Vec::new();
    for name in &names {
        let reader = keeper.reader(home, name);
        let stored_progress = progress.remove(name).unwrap_or_default();
        let (device, point) = name;
        let readings = points.remove(&(device, point)).unwrap_or_default();

        let times = Vec::from_iter(readings.iter().map(|&(at, _)| at));
        let stored = stored_times(reader, &times).await?;
        let mut summaries = reader
            .load_summaries(
                stored_progress.clone(),
                covering_ranges(times.iter().copied(), DAY),
                ALL_DAYS,
            )
            .await?;
        let repeats: BTreeSet<_> = times
            .into_iter()
            .filter(|&at| summaries.is_repeat(at, &stored))
            .collect();

        let mut seen = BTreeSet::new();
        let mut new_readings = Vec::new();
        for (at, value) in readings {
            let is_repeat = repeats.contains(&at) || !seen.insert(at);
            match Sample::from_value(value) {
                Some(sample) if is_resync => summaries.add_resent(at, &sample, is_repeat),
                Some(sample) if !is_repeat => summaries.add_sample(at, &sample),
                _ => {}
            }
            if !is_repeat {
                new_readings.push((at, value.clone()));
            }
        }

        reader.amend_earlier_days(&mut summaries).await?;

        let has_unreadable_rows = !summaries.damaged.is_empty();
        if !new_readings.is_empty() || summaries.progress != stored_progress || has_unreadable_rows {
            updates.push(SummaryUpdate::new(name, stored_progress, summaries, new_readings));
        }
    }

    for group in updates.chunks(POINTS_PER_COMMIT_MAX) {
        keeper.commit_updates(home, group).await?;
    }
    Ok(())
}

/// Returns the times of all stored numeric readings in the hours that contain any of `times`.
async fn stored_times(reader: SeriesReader<'_>, times: &[i64]) -> Result<Vec<i64>, Problem> {
    let mut stored = Vec::new();
    for mut rest in covering_ranges(times.iter().copied(), HOUR) {
        while !rest.is_empty() {
            let samples = reader.next_samples(&mut rest).await?;
            stored.extend(samples.iter().filter_map(|(at, sample)| sample.number().and(Some(*at))));
        }
    }
    Ok(stored)
}
