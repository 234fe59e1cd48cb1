//! The history of the homes of one region. A reading is durable here before its cursor is.

mod influx;
mod sql;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use async_trait::async_trait;
use gossip_node::http::Problem;
use tokio::sync::{Mutex, Semaphore, mpsc, oneshot};

use super::database::{Database, Home};
use super::place::Place;
use crate::model::history::{History, Period};
use crate::uplink::{Readings, Stored};
pub(super) use influx::Influx;
pub(super) use sql::SqlStore;

/// Readings from which a transaction takes no further batch. With SQLite, commands wait for it.
const GROUP_READINGS: usize = 5000;

/// Most batches in a transaction.
const GROUP_BATCHES: usize = 200;

/// Most bytes of messages that are decoded and wait for a store.
const ROOM: usize = 4 << 20;

/// Journal, and number of the last reading.
pub(super) type Cursor = (String, i64);

/// A database for readings. Homes are named by their ids.
#[async_trait]
pub(super) trait Store: Send + Sync {
    async fn cursors(&self, homes: &[&str]) -> Result<Vec<Option<Cursor>>, Problem>;
    /// Saves batches of different homes, and moves their cursors on from the given ones. A repeat changes nothing.
    async fn save(&self, batches: &[(&str, Option<Cursor>, &Readings)]) -> Result<(), Problem>;
    /// Returns nothing if the point has no readings at any time.
    async fn history(&self, home: &str, device: &str, point: &str, period: Period) -> Result<Option<History>, Problem>;
    async fn erase(&self, home: &str) -> Result<(), Problem>;
    /// Deletes readings before a time, but at most a day of the oldest, in case the clock has jumped.
    async fn prune(&self, before: i64, spared: &BTreeSet<String>) -> Result<(), Problem>;
    /// Returns the homes that have anything here.
    async fn homes(&self) -> Result<BTreeSet<String>, Problem>;
    /// Deletes the rows that no home can reach.
    async fn sweep(&self) -> Result<(), Problem> {
        Ok(())
    }
}

struct Job {
    name: String,
    /// The home's id.
    home: String,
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
    database: Database,
    /// Held from the check of the homes until their batches are saved.
    writing: Arc<Mutex<()>>,
}

impl Shard {
    pub(super) fn start(store: Arc<dyn Store>, place: Option<Place>, database: &Database) -> Self {
        let (jobs, queue) = mpsc::channel(GROUP_BATCHES);
        let (writing, place) = (Arc::default(), place.map(Arc::new));
        tokio::spawn(write(Arc::clone(&store), place.clone(), database.clone(), Arc::clone(&writing), queue));
        Self { store, place, room: Semaphore::new(ROOM), jobs, database: database.clone(), writing }
    }

    /// Deletes the history of a home whose token is void, after the batches that any process is saving for it.
    pub(super) async fn erase(&self, id: &str) -> Result<(), Problem> {
        drop(self.writing.lock().await);
        self.database.0.await_sharers(id).await?;
        self.store.erase(id).await
    }

    /// Saves a batch unless it is beyond the home's cursor.
    pub(super) async fn save(&self, home: Home, batch: Readings) -> Result<Stored, Problem> {
        let (done, result) = oneshot::channel();
        let _ = self.jobs.send(Job { name: home.name, home: home.id, batch, done }).await;
        result.await.map_err(|_| Problem::new(503, "stopping", "the provider is stopping"))?
    }
}

async fn write(
    store: Arc<dyn Store>,
    place: Option<Arc<Place>>,
    database: Database,
    writing: Arc<Mutex<()>>,
    mut queue: mpsc::Receiver<Job>,
) {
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
            let _writing = writing.lock().await;
            let ids: Vec<_> = group.iter().map(|job| job.home.as_str()).collect();
            let work = write_group(&*store, place.as_deref(), &database, &group, &mut suspects);
            let result = database.0.sharing(&ids, work).await;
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
    for (Job { home, batch, .. }, cursor) in group.iter().zip(store.cursors(&homes).await?) {
        if !active.contains(home) {
            responses.push(Err(Problem::new(404, "no such home", "it has no such home")));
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
