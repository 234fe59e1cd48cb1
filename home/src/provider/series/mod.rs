//! Stores the history of homes at the provider. Each region has one `HistoryStore`, and a `Shard` that saves the
//! batches of readings which the homes' modules send.
//!
//! A *series* is the history of one point. A reading is always durable before the cursor that covers it.

mod copy;
mod expiry;
mod influx;
mod keeper;
mod late;
mod locks;
mod reader;
mod sql;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use hearsay_home_core::model::point::Value;
use hearsay_home_core::model::summary::SummaryProgress;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::database::{Database, Home};
use super::place::DataPlace;
use super::shares::QueryScheduler;
use super::sql::LockMode;
use crate::problem::Problem;
use crate::uplink::{BatchAck, ReadingsBatch};
pub(super) use copy::{CopyPosition, is_same_store};
pub(super) use expiry::RetentionPass;
pub(super) use influx::InfluxStore;
pub(super) use keeper::HistoryKeeper;
use keeper::SummaryUpdate;
pub(super) use reader::SeriesReader;
pub(super) use sql::SqlStore;

/// The number of readings at which a transaction takes no further batch. With SQLite, commands wait for the
/// transaction.
const GROUP_READINGS_MAX: usize = 5000;

/// The maximum number of batches in one transaction.
const GROUP_BATCHES_MAX: usize = 200;

/// The maximum total size, in bytes, of the messages that have been decoded and are waiting for one store.
const WAITING_BYTES_MAX: usize = 4 << 20;

/// The maximum number of homes whose series a process caches.
const CACHED_HOMES_MAX: usize = 20_000;

/// The maximum number of series that a process caches for one home. A module has at most half as many points at a time.
const CACHED_SERIES_MAX: usize = 20_000;

/// The name of a series: the ids of its device and its point.
pub(super) type SeriesName = (String, String);

/// The result of a query: rows with their times in Unix milliseconds, oldest first.
type TimedRows<T> = Result<Vec<(i64, T)>, Problem>;

/// The id of a module's journal, and the number of the last reading that is stored.
pub(super) type JournalCursor = (String, i64);

/// Returns the cursor that makes any module start from its first reading.
pub(super) fn initial_cursor() -> JournalCursor {
    ("0".to_owned(), 0)
}

/// The size of a home's history, or of a part of it.
#[derive(Default)]
pub(super) struct HistoryCount {
    pub(super) readings: i64,
    /// The number of rows of summaries. A row covers one day of one point.
    days: i64,
    /// An estimate of the space used, if the store can give one.
    pub(super) bytes: Option<i64>,
}

/// A database for readings and their hourly summaries. A `home` argument is always the home's id, not its name.
#[async_trait]
pub(super) trait HistoryStore: Send + Sync {
    /// Returns the cursor of each home, in the same order, or `None` for a home that has no cursor.
    async fn cursors(&self, homes: &[&str]) -> Result<Vec<Option<JournalCursor>>, Problem>;

    async fn cursor(&self, home: &str) -> Result<Option<JournalCursor>, Problem> {
        Ok(self.cursors(&[home]).await?.pop().flatten())
    }

    async fn set_cursor(&self, home: &str, cursor: &JournalCursor) -> Result<(), Problem>;

    /// Saves batches of different homes, and advances each home's cursor. Each batch comes with the home's current
    /// cursor. Saving a batch again changes nothing.
    async fn save(&self, batches: &[(&str, Option<JournalCursor>, &ReadingsBatch)]) -> Result<(), Problem>;

    /// Returns the first `limit` readings of a point within a range of time.
    async fn readings(&self, home: &str, name: &SeriesName, range: Range<i64>, limit: usize) -> TimedRows<Value>;

    /// Returns the points that have readings or summaries.
    async fn series_names(&self, home: &str) -> Result<BTreeSet<SeriesName>, Problem>;

    /// Returns for each point the time just after its newest reading. A store may ignore readings that are texts.
    async fn series_ends(&self, home: &str) -> Result<BTreeMap<SeriesName, i64>, Problem>;

    /// Returns the time just after the home's newest reading of any type, or `None` if it has no reading from `from`
    /// on.
    async fn history_end(&self, home: &str, from: i64) -> Result<Option<i64>, Problem>;

    /// Counts the home's readings and rows of summaries within a range of time.
    async fn count(&self, home: &str, range: Range<i64>) -> Result<HistoryCount, Problem>;

    /// Returns how far the summaries have got, for the point `name` or, with `None`, for all points.
    async fn progress(
        &self,
        home: &str,
        name: Option<&SeriesName>,
    ) -> Result<BTreeMap<SeriesName, SummaryProgress>, Problem>;

    /// Returns the first `limit` rows of a point's summaries whose days start within a range, in Base64.
    async fn summary_days(&self, home: &str, name: &SeriesName, range: Range<i64>, limit: usize) -> TimedRows<String>;

    /// Saves changes to the summaries. After a failure, the stored days may be ahead of the stored progress, but never
    /// behind it.
    async fn update_summaries(&self, home: &str, updates: &[SummaryUpdate]) -> Result<(), Problem>;

    /// Deletes the rows of summaries whose days start before a time.
    async fn delete_days(&self, home: &str, before: i64) -> Result<(), Problem>;

    async fn delete_readings(&self, home: &str, range: Range<i64>) -> Result<(), Problem>;

    /// Deletes the readings and summaries of one device.
    async fn erase_device(&self, home: &str, device: &str) -> Result<(), Problem>;

    /// Deletes all history of a home, and its cursor.
    async fn erase(&self, home: &str) -> Result<(), Problem>;

    /// Deletes the readings before a time, except those of the `spared` homes. One call deletes at most the oldest day
    /// of readings, in case the clock has jumped ahead.
    async fn prune(&self, before: i64, spared: &BTreeSet<String>) -> Result<(), Problem>;

    /// Returns the ids of all homes that have any data in this store.
    async fn homes(&self) -> Result<BTreeSet<String>, Problem>;

    /// Deletes leftover rows that no longer belong to any home.
    async fn delete_orphans(&self) -> Result<(), Problem>;
}

/// A batch that waits for the writing task.
struct QueuedBatch {
    /// The home's name.
    home_name: String,
    /// The home's id.
    home_id: String,
    region: String,
    /// The home's lock. It is taken before the job is queued, so that a home whose history is busy delays no other
    /// home.
    _guard: locks::NamedLockGuard,
    batch: ReadingsBatch,
    result_sender: oneshot::Sender<Result<BatchAck, Problem>>,
}

/// The store of one region, with the task that saves the batches of many homes in one transaction.
pub(super) struct Shard {
    pub(super) store: Arc<dyn HistoryStore>,
    /// The store's address, or `None` if the store is the provider's own database. It is noted in that database before
    /// the first write to the store, so that the deletion of a home knows that it must reach this store.
    pub(super) place: Option<Arc<DataPlace>>,
    /// Limits the memory of the batches in progress. It has one permit for each byte.
    pub(super) byte_permits: Semaphore,
    write_queue: mpsc::Sender<QueuedBatch>,
    pub(super) keeper: HistoryKeeper,
    pub(super) scheduler: QueryScheduler,
    late_detector: late::LateDetector,
}

impl Shard {
    pub(super) fn start(store: Arc<dyn HistoryStore>, place: Option<DataPlace>, database: &Database) -> Self {
        let (jobs, queue) = mpsc::channel(GROUP_BATCHES_MAX);
        let keeper = HistoryKeeper::new(Arc::clone(&store), database);
        let place = place.map(Arc::new);
        tokio::spawn(run_writer(keeper.clone(), place.clone(), queue));
        Self {
            store,
            place,
            byte_permits: Semaphore::new(WAITING_BYTES_MAX),
            write_queue: jobs,
            keeper,
            scheduler: QueryScheduler::default(),
            late_detector: late::LateDetector::default(),
        }
    }

    /// Returns the total size in bytes of the batches in progress.
    pub(super) fn waiting_bytes(&self) -> usize {
        WAITING_BYTES_MAX - self.byte_permits.available_permits()
    }

    /// Saves a batch, unless there is a gap between the home's cursor and the batch. Returns the response for the
    /// module.
    pub(super) async fn save(&self, home: Home, batch: ReadingsBatch) -> Result<BatchAck, Problem> {
        // Readings that are not the newest of their point must be added to the summaries as they arrive.
        let late = self
            .late_detector
            .find_late_points(&*self.store, &home.id, &batch)
            .await?;
        if !late.is_empty() {
            let response = batch.response(self.store.cursor(&home.id).await?.as_ref());
            if response.last <= batch.after {
                return Ok(response);
            }

            if let Some(place) = &self.place {
                place.record(&self.keeper.database).await?;
            }
            late::save(&self.keeper, &home, &batch, late).await?;
        }

        self.enqueue(home, batch).await
    }

    /// Hands a batch to the writing task, and waits for the result.
    async fn enqueue(&self, home: Home, batch: ReadingsBatch) -> Result<BatchAck, Problem> {
        let (result_sender, result) = oneshot::channel();
        let guard = self.keeper.locks.acquire(&home.id).await;
        let job = QueuedBatch {
            home_name: home.name,
            home_id: home.id,
            region: home.region,
            _guard: guard,
            batch,
            result_sender,
        };
        let _ = self.write_queue.send(job).await;
        result
            .await
            .map_err(|_| Problem::new(503, "stopping", "the provider is stopping"))?
    }
}

/// Fails if a home is being deleted or moved, or is no longer in `region`, because its history must not change then.
/// `active` is the result of [`Database::active_homes`].
fn check_changeable(active: &HashMap<String, Option<String>>, id: &str, region: &str) -> Result<(), Problem> {
    match active.get(id) {
        None => Err(Problem::new(404, "no such home", "it has no such home")),
        Some(Some(current)) if current == region => Ok(()),
        Some(_) => Err(Problem::new(
            503,
            "moving",
            "the history is moving to another region: readings wait meanwhile",
        )),
    }
}

/// Runs the writing task of a shard, which saves the queued batches in groups, one transaction per group.
async fn run_writer(
    HistoryKeeper { store, database, .. }: HistoryKeeper,
    place: Option<Arc<DataPlace>>,
    mut queue: mpsc::Receiver<QueuedBatch>,
) {
    // These are the homes whose last transaction the store rejected. The next batch of each gets a transaction of its
    // own, so that only the home that caused the failure fails again.
    let mut suspects = HashSet::new();
    while let Some(first) = queue.recv().await {
        let mut readings = first.batch.readings.len();
        let mut group = vec![first];
        while readings < GROUP_READINGS_MAX
            && group.len() < GROUP_BATCHES_MAX
            && let Ok(job) = queue.try_recv()
        {
            readings += job.batch.readings.len();
            group.push(job);
        }

        let (alone, together): (Vec<_>, Vec<_>) = group.into_iter().partition(|job| suspects.remove(&job.home_id));
        let groups = std::iter::once(together).chain(alone.into_iter().map(|job| vec![job]));
        for group in groups.filter(|group| !group.is_empty()) {
            let ids: Vec<_> = group.iter().map(|job| job.home_id.as_str()).collect();
            let work = write_group(&*store, place.as_deref(), &database, &group, &mut suspects);
            let result = database.0.with_locks(LockMode::Shared, &ids, work).await;

            for (index, job) in group.into_iter().enumerate() {
                let response = match &result {
                    Ok(responses) => responses[index].clone(),
                    Err(problem) => Err(problem.clone()),
                };
                let _ = job.result_sender.send(response);
            }
        }
    }
}

/// Saves a group of batches together, and returns one result for each job. If the store fails, all homes of the group
/// are added to `suspects`.
async fn write_group(
    store: &dyn HistoryStore,
    place: Option<&DataPlace>,
    database: &Database,
    group: &[QueuedBatch],
    suspects: &mut HashSet<String>,
) -> Result<Vec<Result<BatchAck, Problem>>, Problem> {
    let names: Vec<_> = group.iter().map(|job| job.home_name.as_str()).collect();
    let active = database.active_homes(&names).await?;

    let homes: Vec<_> = group.iter().map(|job| job.home_id.as_str()).collect();
    let mut responses = Vec::new();
    let mut batches = Vec::new();
    for (QueuedBatch { home_id, region, batch, .. }, cursor) in group.iter().zip(store.cursors(&homes).await?) {
        if let Err(problem) = check_changeable(&active, home_id, region) {
            responses.push(Err(problem));
            continue;
        }

        let response = batch.response(cursor.as_ref());
        // A batch that is empty or follows a gap is not saved. Its response tells the module where to continue.
        if response.last > batch.after {
            batches.push((home_id.as_str(), cursor, batch));
        }
        responses.push(Ok(response));
    }

    if !batches.is_empty() {
        if let Some(place) = place {
            place.record(database).await?;
        }
        store
            .save(&batches)
            .await
            .inspect_err(|_| suspects.extend(group.iter().map(|job| job.home_id.clone())))?;
    }

    Ok(responses)
}
