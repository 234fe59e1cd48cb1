//! Schedules the history queries on one store of the provider, so that homes take turns and a flood of queries from one
//! home does not delay the others.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Semaphore};
use tokio::time::{Instant, sleep};

use super::company::{ActiveHomes, pause_after};
use crate::clock;
use crate::problem::Problem;

/// The maximum number of queries that run at a time. The other database connections stay free for readings and keys.
const QUERIES_MAX: usize = 3;

/// The maximum number of running and waiting queries of one home. Each holds a connection of the HTTP listener.
const WAITING_MAX: usize = 128;

/// The duration from which a query counts as heavy. After a heavy query, its home pauses if other homes are active.
const HEAVY_QUERY_TIME: Duration = Duration::from_millis(100);

pub(in crate::provider) struct QueryScheduler {
    /// A mutex for each home, at which the home's queries queue up.
    home_queues: Mutex<HashMap<String, Weak<AsyncMutex<()>>>>,
    /// One permit for each query that may run.
    permits: Semaphore,
    /// The permits for homes that send several queries at once. There is one fewer than in `permits`, which leaves a
    /// slot for the other homes.
    busy_home_permits: Semaphore,
}

impl Default for QueryScheduler {
    fn default() -> Self {
        Self {
            home_queues: Mutex::default(),
            permits: Semaphore::new(QUERIES_MAX),
            busy_home_permits: Semaphore::new(QUERIES_MAX - 1),
        }
    }
}

impl QueryScheduler {
    /// Runs a query after the earlier queries of its home, and after at most one query of each other home.
    pub(in crate::provider) async fn run_query<T>(
        &self,
        home: &str,
        active_homes: &ActiveHomes,
        query: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let queue = self.home_queue(home);
        // Each running or waiting query of the home holds one reference.
        let queue_length = Arc::strong_count(&queue);
        if queue_length > WAITING_MAX {
            let detail = format!("this home has {WAITING_MAX} queries of history in progress: wait for them");
            return Err(Problem::new(429, "too many queries", detail));
        }

        let queue_guard = queue.lock_owned().await;
        let _busy_home_permit = if queue_length > 1 {
            self.busy_home_permits.acquire().await.ok()
        } else {
            None
        };
        let _permit = self.permits.acquire().await;

        let start = Instant::now();
        let result = query.await;
        if start.elapsed() >= HEAVY_QUERY_TIME && active_homes.has_others(home, clock::now().ticks) {
            let pause = sleep(pause_after(start.elapsed()));
            // The task holds the home's mutex during the pause, which delays the home's next query but not this
            // response.
            tokio::spawn(async move {
                pause.await;
                drop(queue_guard);
            });
        }

        result
    }

    /// Returns the mutex of a home, and creates it if needed.
    fn home_queue(&self, home: &str) -> Arc<AsyncMutex<()>> {
        let mut queues = self.home_queues.lock();
        queues.get(home).and_then(Weak::upgrade).unwrap_or_else(|| {
            let queue = Arc::default();
            queues.retain(|_, queue| queue.strong_count() > 0);
            queues.insert(home.to_owned(), Arc::downgrade(&queue));
            queue
        })
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt as _;

    use super::*;

    /// Starts a query that never finishes.
    fn start_endless_query<'a>(scheduler: &'a QueryScheduler, home: &'a str) -> impl Future + Unpin + 'a {
        let mut query = Box::pin(async move {
            scheduler
                .run_query::<()>(home, &ActiveHomes::default(), pending())
                .await
        });
        assert!((&mut query).now_or_never().is_none());
        query
    }

    /// Tries an instant query. Returns its HTTP status, or `None` if it would have to wait.
    fn try_instant_query(scheduler: &QueryScheduler, home: &str) -> Option<u16> {
        scheduler
            .run_query(home, &ActiveHomes::default(), ready(Ok(200)))
            .now_or_never()
            .map(|result| result.unwrap_or_else(|problem| problem.status))
    }

    #[test]
    fn a_flood_delays_only_its_own_home() {
        let scheduler = QueryScheduler::default();
        let flood: Vec<_> = (0..WAITING_MAX)
            .map(|_| start_endless_query(&scheduler, "noisy"))
            .collect();
        assert_eq!(
            ["quiet", "noisy"].map(|home| try_instant_query(&scheduler, home)),
            [Some(200), Some(429)]
        );

        drop(flood);
        assert_eq!(try_instant_query(&scheduler, "noisy"), Some(200));
    }

    #[tokio::test]
    async fn a_heavy_query_is_followed_by_a_pause_only_in_company() {
        let scheduler = QueryScheduler::default();
        let active_homes = ActiveHomes::default();
        for (active_home, expected) in [("noisy", Some(200)), ("quiet", None)] {
            active_homes.record_request(active_home, clock::now().ticks);
            scheduler
                .run_query("noisy", &active_homes, async { sleep(HEAVY_QUERY_TIME).map(Ok).await })
                .await
                .unwrap();
            assert_eq!(try_instant_query(&scheduler, "noisy"), expected);
        }
    }

    #[test]
    fn many_floods_leave_a_place() {
        let scheduler = QueryScheduler::default();
        let [first, mut second] =
            [0; 2].map(|_| ["a", "b", "c", "d"].map(|home| start_endless_query(&scheduler, home)));
        assert_eq!(try_instant_query(&scheduler, "quiet"), None);

        drop(first);
        second
            .iter_mut()
            .for_each(|query| assert!(query.now_or_never().is_none()));
        assert_eq!(try_instant_query(&scheduler, "quiet"), Some(200));
    }
}
