//! The history of the homes of one region. A reading is durable here before its cursor is.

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
use gossip_node::http::Problem;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::database::{Database, Home};
use super::place::Place;
use super::sql::Lock;
use crate::model::point::Value;
use crate::model::summary::{Chart, Progress, Totals};
use crate::uplink::{Readings, Stored};
pub(super) use copy::{Position, is_same};
pub(super) use expiry::Pass;
pub(super) use influx::Influx;
pub(super) use keeper::Keeper;
use keeper::Update;
pub(super) use reader::Reader;
pub(super) use sql::SqlStore;

/// Readings from which a transaction takes no further batch. With SQLite, commands wait for it.
const GROUP_READINGS: usize = 5000;

/// Most batches in a transaction.
const GROUP_BATCHES: usize = 200;

/// Most bytes of messages that are decoded and wait for a store.
const ROOM: usize = 4 << 20;

/// Most homes whose series a process remembers.
const HOMES_MAX: usize = 20_000;

/// Most series that it remembers of one home. A module has at most half as many points at a time.
const SERIES_MAX: usize = 20_000;

/// Device and point.
pub(super) type Name = (String, String);

/// Rows with their times, oldest first.
type Timed<T> = Result<Vec<(i64, T)>, Problem>;

/// Journal, and number of the last reading.
pub(super) type Cursor = (String, i64);

/// Returns the cursor that makes any module start from its first reading.
pub(super) fn no_cursor() -> Cursor {
    ("0".to_owned(), 0)
}

/// The amount of some history.
#[derive(Default)]
pub(super) struct Count {
    pub(super) readings: i64,
    /// Rows of summaries.
    days: i64,
    /// An estimate, if the store allows one.
    pub(super) bytes: Option<i64>,
}

/// A database for readings. Homes are named by their ids.
#[async_trait]
pub(super) trait Store: Send + Sync {
    async fn cursors(&self, homes: &[&str]) -> Result<Vec<Option<Cursor>>, Problem>;
    async fn cursor(&self, home: &str) -> Result<Option<Cursor>, Problem> {
        Ok(self.cursors(&[home]).await?.pop().flatten())
    }
    async fn set_cursor(&self, home: &str, cursor: &Cursor) -> Result<(), Problem>;
    /// Saves batches of different homes, and moves their cursors on from the given ones. A repeat changes nothing.
    async fn save(&self, batches: &[(&str, Option<Cursor>, &Readings)]) -> Result<(), Problem>;
    async fn readings(&self, home: &str, name: &Name, range: Range<i64>, most: usize) -> Timed<Value>;
    /// Returns what the readings of a range add to the buckets of a chart.
    async fn buckets(&self, home: &str, name: &Name, range: Range<i64>, chart: &Chart) -> Timed<Totals>;
    /// Returns the points that have readings or summaries.
    async fn names(&self, home: &str) -> Result<BTreeSet<Name>, Problem>;
    /// Returns the time after the newest reading of each point. A store may ignore texts.
    async fn ends(&self, home: &str) -> Result<BTreeMap<Name, i64>, Problem>;
    /// Returns the time after the newest reading of any type, if there is one from a time on.
    async fn end(&self, home: &str, from: i64) -> Result<Option<i64>, Problem>;
    async fn count(&self, home: &str, range: Range<i64>) -> Result<Count, Problem>;
    /// Returns the progress of the summaries of one point, or of all.
    async fn progress(&self, home: &str, name: Option<&Name>) -> Result<BTreeMap<Name, Progress>, Problem>;
    /// Returns the rows of summaries whose days start in a range.
    async fn days(&self, home: &str, name: &Name, range: Range<i64>, most: usize) -> Timed<String>;
    /// After a failure, days may be ahead of their progress, but not behind it.
    async fn update(&self, home: &str, updates: &[Update]) -> Result<(), Problem>;
    async fn delete_days(&self, home: &str, before: i64) -> Result<(), Problem>;
    async fn delete_readings(&self, home: &str, range: Range<i64>) -> Result<(), Problem>;
    async fn erase_device(&self, home: &str, device: &str) -> Result<(), Problem>;
    async fn erase(&self, home: &str) -> Result<(), Problem>;
    /// Deletes readings before a time, but at most a day of the oldest, in case the clock has jumped.
    async fn prune(&self, before: i64, spared: &BTreeSet<String>) -> Result<(), Problem>;
    /// Returns the homes that have anything here.
    async fn homes(&self) -> Result<BTreeSet<String>, Problem>;
    /// Deletes the rows that no home can reach.
    async fn sweep(&self) -> Result<(), Problem>;
}

struct Job {
    name: String,
    /// The home's id.
    home: String,
    region: String,
    /// Taken before the queue, so that a home whose history is busy holds up no other.
    _guard: locks::Guard,
    batch: Readings,
    done: oneshot::Sender<Result<Stored, Problem>>,
}

/// A store, with the task that saves the batches of many homes in one transaction.
pub(super) struct Shard {
    pub(super) store: Arc<dyn Store>,
    /// Absent if the store is the database.
    pub(super) place: Option<Arc<Place>>,
    /// Has a permit for each byte.
    pub(super) room: Semaphore,
    jobs: mpsc::Sender<Job>,
    pub(super) keeper: Keeper,
    late: late::Detector,
}

impl Shard {
    pub(super) fn start(store: Arc<dyn Store>, place: Option<Place>, database: &Database) -> Self {
        let (jobs, queue) = mpsc::channel(GROUP_BATCHES);
        let (keeper, place) = (Keeper::new(Arc::clone(&store), database), place.map(Arc::new));
        tokio::spawn(write(keeper.clone(), place.clone(), queue));
        Self { store, place, room: Semaphore::new(ROOM), jobs, keeper, late: late::Detector::default() }
    }

    /// Returns the bytes of the batches in progress.
    pub(super) fn waiting(&self) -> usize {
        ROOM - self.room.available_permits()
    }

    /// Saves a batch unless it is beyond the home's cursor.
    pub(super) async fn save(&self, home: Home, batch: Readings) -> Result<Stored, Problem> {
        let late = self.late.check(&*self.store, &home.id, &batch).await?;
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

    async fn enqueue(&self, home: Home, batch: Readings) -> Result<Stored, Problem> {
        let (done, result) = oneshot::channel();
        let guard = self.keeper.locks.take(&home.id).await;
        let job = Job { name: home.name, home: home.id, region: home.region, _guard: guard, batch, done };
        let _ = self.jobs.send(job).await;
        result.await.map_err(|_| Problem::new(503, "stopping", "the provider is stopping"))?
    }
}

/// Fails unless the history of a home may change, given [`Database::active`] and the region that the caller knows.
fn admit(active: &HashMap<String, Option<String>>, id: &str, region: &str) -> Result<(), Problem> {
    match active.get(id) {
        None => Err(Problem::new(404, "no such home", "it has no such home")),
        Some(Some(current)) if current == region => Ok(()),
        Some(_) => Err(Problem::new(503, "moving", "the history is moving to another region: readings wait meanwhile")),
    }
}

async fn write(Keeper { store, database, .. }: Keeper, place: Option<Arc<Place>>, mut queue: mpsc::Receiver<Job>) {
    // The homes of a transaction that the store rejected. Each gets one of its own next, so that only the cause fails.
    let mut suspects = HashSet::new();
    while let Some(first) = queue.recv().await {
        let (mut readings, mut group) = (first.batch.readings.len(), vec![first]);
        while readings < GROUP_READINGS
            && group.len() < GROUP_BATCHES
            && let Ok(job) = queue.try_recv()
        {
            readings += job.batch.readings.len();
            group.push(job);
        }
        let (alone, together): (Vec<_>, Vec<_>) = group.into_iter().partition(|job| suspects.remove(&job.home));
        let groups = std::iter::once(together).chain(alone.into_iter().map(|job| vec![job]));
        for group in groups.filter(|group| !group.is_empty()) {
            let ids: Vec<_> = group.iter().map(|job| job.home.as_str()).collect();
            let work = write_group(&*store, place.as_deref(), &database, &group, &mut suspects);
            let result = database.0.locking(Lock::Shared, &ids, work).await;
            for (index, job) in group.into_iter().enumerate() {
                let _ = job.done.send(result.as_ref().map_err(Problem::clone).and_then(|all| all[index].clone()));
            }
        }
    }
}

async fn write_group(
    store: &dyn Store,
    place: Option<&Place>,
    database: &Database,
    group: &[Job],
    suspects: &mut HashSet<String>,
) -> Result<Vec<Result<Stored, Problem>>, Problem> {
    let names: Vec<_> = group.iter().map(|job| job.name.as_str()).collect();
    let active = database.active(&names).await?;
    let homes: Vec<_> = group.iter().map(|job| job.home.as_str()).collect();
    let (mut responses, mut batches) = (Vec::new(), Vec::new());
    for (Job { home, region, batch, .. }, cursor) in group.iter().zip(store.cursors(&homes).await?) {
        if let Err(problem) = admit(&active, home, region) {
            responses.push(Err(problem));
            continue;
        }
        let response = batch.response(cursor.as_ref());
        if response.last > batch.after {
            batches.push((home.as_str(), cursor, batch));
        }
        responses.push(Ok(response));
    }
    if !batches.is_empty() {
        if let Some(place) = place {
            place.record(database).await?;
        }
        store.save(&batches).await.inspect_err(|_| suspects.extend(group.iter().map(|job| job.home.clone())))?;
    }
    Ok(responses)
}
