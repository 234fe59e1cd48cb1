//! Schedules the history queries on one store of the smart home's provider, so that homes take turns and a flood of
//! queries from one home does not delay the others.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::{Mutex as AsyncMutex, Semaphore};
use tokio::time::{Instant, sleep};

use super::company::{Company, pause_after};
use crate::clock;
use crate::mutex::lock;
use crate::problem::Problem;

/// The maximum number of queries that run at a time. The other database connections stay free for readings and keys.
const QUERIES_MAX: usize = 3;

/// The maximum number of running and waiting queries of one home. Each holds a connection of the HTTP listener.
const WAITING_MAX: usize = 128;

/// The duration from which a query counts as heavy. After a heavy query, its home pauses if other homes are active.
const HEAVY: Duration = Duration::from_millis(100);

pub(in crate::provider) struct Turns {
    /// A mutex for each home, at which the home's queries queue up.
    lines: Mutex<HashMap<String, Weak<AsyncMutex<()>>>>,
    /// One permit for each query that may run.
    room: Semaphore,
    /// The permits for homes that send several queries at once. There is one fewer than in `permits`, which leaves a
    /// slot for the other homes.
    eager: Semaphore,
}

impl Default for Turns {
    fn default() -> Self {
        Self {
            lines: Mutex::default(),
            room: Semaphore::new(QUERIES_MAX),
            eager: Semaphore::new(QUERIES_MAX - 1),
        }
    }
}

impl Turns {
    /// Runs a query after the earlier queries of its home, and after at most one query of each other home.
    pub(in crate::provider) async fn take<T>(
        &self,
        home: &str,
        active_homes: &Company,
        query: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let queue = self.line(home);
        // Each running or waiting query of the home holds one reference.
        let queue_length = Arc::strong_count(&queue);
        if queue_length > WAITING_MAX {
            let detail = format!("this home has {WAITING_MAX} queries of history in progress: wait for them");
            return Err(Problem::new(429, "too many queries", detail));
        }

        let queue_guard = queue.lock_owned().await;
        let _busy_home_permit = if queue_length > 1 {
            self.eager.acquire().await.ok()
        } else {
            None
        };
        let _permit = self.room.acquire().await;

        let start = Instant::now();
        let result = query.await;
        if start.elapsed() >= HEAVY && active_homes.has_others(home, clock::now().ticks) {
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
    fn line(&self, home: &str) -> Arc<AsyncMutex<()>> {
        let mut queues = lock(&self.lines);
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
    fn endless<'a>(scheduler: &'a Turns, home: &'a str) -> impl Future + Unpin + 'a {
        let mut query = Box::pin(async move { scheduler.take::<()>(home, &Company::default(), pending()).await });
        assert!((&mut query).now_or_never().is_none());
        query
    }

    /// Tries an instant query. Returns its HTTP status, or `None` if it would have to wait.
    fn at_once(scheduler: &Turns, home: &str) -> Option<u16> {
        scheduler
            .take(home, &Company::default(), ready(Ok(200)))
            .now_or_never()
            .map(|result| result.unwrap_or_else(|problem| problem.status))
    }

    #[test]
    fn a_flood_delays_only_its_own_home() {
        let scheduler = Turns::default();
        let flood: Vec<_> = (0..WAITING_MAX).map(|_| endless(&scheduler, "noisy")).collect();
        assert_eq!(
            ["quiet", "noisy"].map(|home| at_once(&scheduler, home)),
            [Some(200), Some(429)]
        );

        drop(flood);
        assert_eq!(at_once(&scheduler, "noisy"), Some(200));
    }

    #[tokio::test]
    async fn a_heavy_query_is_followed_by_a_pause_only_in_company() {
        let scheduler = Turns::default();
        let active_homes = Company::default();
        for (active_home, expected) in [("noisy", Some(200)), ("quiet", None)] {
            active_homes.note(active_home, clock::now().ticks);
            scheduler
                .take("noisy", &active_homes, async { sleep(HEAVY).map(Ok).await })
                .await
                .unwrap();
            assert_eq!(at_once(&scheduler, "noisy"), expected);
        }
    }

    #[test]
    fn many_floods_leave_a_place() {
        let scheduler = Turns::default();
        let [first, mut second] = [0; 2].map(|_| ["a", "b", "c", "d"].map(|home| endless(&scheduler, home)));
        assert_eq!(at_once(&scheduler, "quiet"), None);

        drop(first);
        second
            .iter_mut()
            .for_each(|query| assert!(query.now_or_never().is_none()));
        assert_eq!(at_once(&scheduler, "quiet"), Some(200));
    }
}
