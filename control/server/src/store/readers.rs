//! The pool of read-only database connections that the API uses. Each kind of read has its own share of the pool, so
//! that slow reads delay only reads of the same kind.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::{DatabaseLocation, Result, Store, StoreError};

/// A kind of read, which has its own share of the connections.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ReadKind {
    /// A read by key, such as checking a token or fetching one job.
    Lookup,
    /// A read of one page of a list, whose filter may scan many rows.
    List,
    /// A read of the whole history, such as for statistics.
    Report,
}

/// The maximum number of connections for each [`ReadKind`], in the order of the variants.
const LANE_CONNECTIONS_MAX: [usize; 3] = [2, 2, 1];

pub(crate) struct ReaderPool {
    cache: Arc<ConnectionCache>,
    lanes: [Arc<Semaphore>; 3],
}

struct ConnectionCache {
    place: DatabaseLocation,
    idle: Mutex<Vec<Store>>,
}

impl ReaderPool {
    /// Creates a pool with the connection `first`. Further connections are opened on demand.
    pub(crate) fn new(place: DatabaseLocation, first: Store) -> Self {
        Self {
            cache: Arc::new(ConnectionCache { place, idle: Mutex::new(vec![first]) }),
            lanes: LANE_CONNECTIONS_MAX.map(|count| Arc::new(Semaphore::new(count))),
        }
    }

    /// Waits for a free slot in `lane`, and runs `query` with a connection on a blocking thread.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        lane: ReadKind,
        query: impl FnOnce(&Store) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let permit = Arc::clone(&self.lanes[lane as usize]).acquire_owned().await;
        let cache = Arc::clone(&self.cache);
        let read = spawn_blocking(move || {
            // The query keeps running if the caller is cancelled, so this thread holds the permit.
            let _permit = permit;

            let idle = || cache.idle.lock().unwrap_or_else(PoisonError::into_inner);
            let store = idle().pop();
            let store = store.filter(|store| store.check_connection().is_ok());
            let store = store.map_or_else(|| Store::open_reader(&cache.place), Ok)?;

            let result = query(&store);
            idle().push(store);
            result
        });
        read.await.map_err(|error| StoreError::Other(error.into()))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_report_that_hangs_delays_no_other_read() {
        let folder = tempfile::tempdir().unwrap();
        let place = DatabaseLocation::new(None, folder.path()).unwrap();
        let _writer = Store::open(&place).unwrap();
        let readers = Arc::new(ReaderPool::new(place.clone(), Store::open_reader(&place).unwrap()));

        let (release, released) = std::sync::mpsc::channel::<()>();
        let released = Arc::new(Mutex::new(released));
        let (started, mut has_started) = tokio::sync::mpsc::unbounded_channel();
        let mut reports = tokio::task::JoinSet::new();
        for _ in 0..10 {
            let readers = Arc::clone(&readers);
            let released = Arc::clone(&released);
            let started = started.clone();
            let hang = move |_: &Store| Ok((started.send(()), released.lock().unwrap().recv()));
            reports.spawn(async move { readers.read(ReadKind::Report, hang).await });
        }
        has_started.recv().await;

        for lane in [ReadKind::Lookup, ReadKind::List] {
            assert_eq!(readers.read(lane, Store::hosts).await.unwrap(), []);
        }

        drop(release);
        assert!(reports.join_all().await.iter().all(Result::is_ok));
    }
}
