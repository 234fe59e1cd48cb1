//! Maintains the hourly summaries in one history store of the provider, and holds the locks under which a home's
//! history changes. Each point has a row of summaries per day, and a `SummaryProgress`.
//!
//! A periodic pass adds each point's readings in order of time, whichever process saved them. Readings that arrive out
//! of order are added by the process that receives them: see [`super::late`].

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_home_core::model::DAY;
use hearsay_home_core::model::point::Value;
use hearsay_home_core::model::summary::{BATCH_DAYS_MAX, Summaries, SummaryProgress, covering_ranges};
use tokio::sync::Mutex;
use tracing::warn;

use super::locks::NamedLocks;
use super::reader::{ALL_DAYS, SeriesReader};
use super::{HistoryStore, SeriesName, initial_cursor};
use crate::problem::Problem;
use crate::provider::database::notes::{DamagedSummaries, Resync, put_note};
use crate::provider::database::{Database, Home};
use crate::provider::sql::LockMode;

/// The maximum number of points whose summaries change in one transaction.
pub(super) const POINTS_PER_COMMIT_MAX: usize = 100;

/// The maximum number of damaged rows that are kept for one home after they have been replaced.
const DAMAGED_ROWS_MAX: usize = 20;

/// A change of the summaries of a point.
#[derive(Default)]
pub(in crate::provider) struct SummaryUpdate {
    pub(super) name: SeriesName,
    /// The stored progress from which the update was computed.
    pub(super) previous_progress: SummaryProgress,
    /// The progress after the update.
    pub(super) progress: SummaryProgress,
    /// The start of each changed day, with its row in Base64. An empty row deletes the day.
    pub(super) days: Vec<(i64, String)>,
    /// Readings that are saved together with their summaries.
    pub(super) readings: Vec<(i64, Value)>,
    /// The damaged rows that the update replaces, each with its day. The day is `None` for a damaged progress.
    pub(super) damaged: Vec<(Option<i64>, String)>,
}

impl SummaryUpdate {
    pub(super) fn new(
        name: &SeriesName,
        previous_progress: SummaryProgress,
        summaries: Summaries,
        readings: Vec<(i64, Value)>,
    ) -> Self {
        let days = summaries.rows().map(|(day, row)| (day, STANDARD.encode(row))).collect();
        Self {
            name: name.clone(),
            previous_progress,
            progress: summaries.progress,
            days,
            readings,
            damaged: summaries.damaged,
        }
    }
}

/// A history store, with the locks that keep changes to a home's history apart.
#[derive(Clone)]
pub(in crate::provider) struct HistoryKeeper {
    pub(in crate::provider) store: Arc<dyn HistoryStore>,
    pub(super) database: Database,
    /// One lock for each home. It is held from the check that the home's history may change until its batch or its
    /// summaries are saved.
    pub(super) locks: Arc<NamedLocks>,
    /// Allows only one change at a time, apart from the saving of batches, because each change holds a database
    /// connection for its lock.
    change_lock: Arc<Mutex<()>>,
}

impl HistoryKeeper {
    pub(in crate::provider) fn new(store: Arc<dyn HistoryStore>, database: &Database) -> Self {
        Self {
            store,
            database: database.clone(),
            locks: Arc::default(),
            change_lock: Arc::default(),
        }
    }

    pub(in crate::provider) fn reader<'a>(&'a self, home: &'a Home, name: &'a SeriesName) -> SeriesReader<'a> {
        SeriesReader { store: &*self.store, home: &home.id, name }
    }

    /// Adds the readings before `until` to the summaries of the points in `ends`, which holds for each point the time
    /// just after its newest reading, as [`HistoryStore::series_ends`] returns it.
    pub(super) async fn summarise(
        &self,
        home: &Home,
        ends: &BTreeMap<SeriesName, i64>,
        until: i64,
    ) -> Result<(), Problem> {
        // This empty change waits for batches that are being written, because InfluxDB can show the end of a batch
        // before its start.
        self.change_history(home, async { Ok(()) }).await?;

        loop {
            // `None` asks for the progress of all points.
            let mut progress = self.store.progress(&home.id, None).await?;
            let mut updates = Vec::new();
            for (name, &end) in ends {
                let reader = self.reader(home, name);
                let stored_progress = progress.remove(name).unwrap_or_default();
                let mut unsummarised = stored_progress.until..end.min(until);
                if unsummarised.is_empty() {
                    continue;
                }

                // This reads one page of numeric readings, and moves the start of `unsummarised` past it.
                let samples = reader.next_samples(&mut unsummarised).await?;
                let days = covering_ranges(samples.iter().map(|&(at, _)| at), DAY);
                let mut summaries = reader.load_summaries(stored_progress.clone(), days, ALL_DAYS).await?;
                for (at, sample) in samples {
                    summaries.append(at, &sample);
                }
                reader.amend_earlier_days(&mut summaries).await?;
                summaries.progress.until = unsummarised.start;

                updates.push(SummaryUpdate::new(name, stored_progress, summaries, Vec::new()));
                let changed_days: usize = updates.iter().map(|update| update.days.len()).sum();
                if updates.len() == POINTS_PER_COMMIT_MAX || changed_days >= BATCH_DAYS_MAX {
                    break;
                }
            }

            if updates.is_empty() {
                return Ok(());
            }
            self.commit_updates(home, &updates).await?;
        }
    }

    /// Saves updates. Fails if the home is being deleted or moved, or if another task has changed one of the points
    /// since the update was computed.
    pub(super) async fn commit_updates(&self, home: &Home, updates: &[SummaryUpdate]) -> Result<(), Problem> {
        let commit = async {
            let mut progress = self.store.progress(&home.id, None).await?;
            let mut is_stale = updates
                .iter()
                .any(|update| progress.remove(&update.name).unwrap_or_default() != update.previous_progress);

            // The progress cannot reveal that a device was deleted meanwhile if it was still empty. In that case, check
            // that the point still exists.
            let is_first = |update: &SummaryUpdate| {
                update.previous_progress == SummaryProgress::default() && update.readings.is_empty()
            };
            if updates.iter().any(is_first) {
                let names = self.store.series_names(&home.id).await?;
                is_stale |= updates
                    .iter()
                    .any(|update| is_first(update) && !update.days.is_empty() && !names.contains(&update.name));
            }
            if is_stale {
                return Err(Problem::new(
                    503,
                    "busy",
                    "another task changed the hourly summaries at the same time",
                ));
            }

            self.set_damaged_aside(home, updates).await?;
            self.store.update_summaries(&home.id, updates).await
        };

        self.change_history(home, commit).await
    }

    /// Resets the home's cursor, so that its module sends all readings again from the first.
    pub(in crate::provider) async fn rewind_cursor(&self, home: &Home) -> Result<(), Problem> {
        let Self { store, database, .. } = self;
        let rewind = async {
            let Some(cursor) = store.cursor(&home.id).await?.filter(|it| *it != initial_cursor()) else {
                return Ok(());
            };

            // The note `Resync` records up to which cursor the readings are resent. An earlier resynchronisation may
            // still be under way, so a note that reaches further is kept.
            let earlier = database.note::<Resync>(home).await?;
            if earlier.is_none_or(|Resync((journal, last))| journal != cursor.0 || last < cursor.1) {
                database.commit(vec![put_note(home, &Resync(cursor))]).await?;
            }

            let mut points: BTreeMap<_, _> = store
                .series_ends(&home.id)
                .await?
                .into_keys()
                .map(|name| (name, SummaryProgress::default()))
                .collect();
            points.extend(store.progress(&home.id, None).await?);
            points.retain(|_, progress| progress.damaged.is_none());
            points.values_mut().for_each(SummaryProgress::begin_resync);
            let updates =
                points
                    .into_iter()
                    .map(|(name, progress)| SummaryUpdate { name, progress, ..SummaryUpdate::default() });
            store.update_summaries(&home.id, &Vec::from_iter(updates)).await?;

            store.set_cursor(&home.id, &initial_cursor()).await
        };

        self.change_history(home, rewind).await
    }

    /// Saves the damaged rows that the updates replace in the provider's database, and logs a warning.
    async fn set_damaged_aside(&self, home: &Home, updates: &[SummaryUpdate]) -> Result<(), Problem> {
        for SummaryUpdate { name, damaged, .. } in updates.iter().filter(|update| !update.damaged.is_empty()) {
            let DamagedSummaries(earlier) = self.database.note(home).await?.unwrap_or_default();
            let rows = damaged
                .iter()
                .map(|(day, row)| (name.clone(), *day, row.clone()))
                .chain(earlier);
            let note = put_note(home, &DamagedSummaries(rows.take(DAMAGED_ROWS_MAX).collect()));
            self.database.commit(vec![note]).await?;
            warn!(
                "set a damaged hourly summary of {name:?} aside, as damaged/{} in the table home_secrets",
                home.id
            );
        }
        Ok(())
    }

    /// Runs `work` while no other task or process writes to the history of a home. Fails if the home is being deleted
    /// or moved.
    pub(in crate::provider) async fn change_history<T>(
        &self,
        home: &Home,
        work: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let _turn = self.change_lock.lock().await;
        let checked = async {
            let active = self.database.active_homes(&[&home.name]).await?;
            super::check_changeable(&active, &home.id, &home.region)?;
            work.await
        };
        self.with_lock(&home.id, checked).await
    }

    /// Runs `work` under the lock called `name`, which excludes both the other tasks of this keeper and other
    /// processes.
    pub(in crate::provider) async fn with_lock<T>(
        &self,
        name: &str,
        work: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let _guard = self.locks.acquire(name).await;
        self.database.0.with_locks(LockMode::Exclusive, &[name], work).await
    }

    /// Waits for the batches and summaries that any process is saving for a home.
    pub(in crate::provider) async fn await_writers(&self, id: &str) -> Result<(), Problem> {
        drop(self.locks.acquire(id).await);
        self.database.0.wait_until_unlocked(id).await
    }

    /// Deletes the history of a home, once the writes in progress have finished. The caller must ensure that this store
    /// accepts no further batches of the home.
    pub(in crate::provider) async fn erase(&self, id: &str) -> Result<(), Problem> {
        self.await_writers(id).await?;
        self.store.erase(id).await
    }
}
