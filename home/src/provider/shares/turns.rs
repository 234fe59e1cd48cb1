//! Homes take turns at the queries of one region.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use gossip_node::http::Problem;
use tokio::sync::{Mutex as Line, Semaphore};
use tokio::time::{Instant, sleep};

use super::company::{Company, pause_after};
use crate::{clock, lock};

/// Most queries at a time. The other connections stay free for readings and keys.
const QUERIES_MAX: usize = 3;

/// Most queries of one home that run or wait. Each holds a connection of the listener.
const WAITING_MAX: usize = 128;

/// After a query of this length, its home pauses.
const HEAVY: Duration = Duration::from_millis(100);

pub(in crate::provider) struct Turns {
    lines: Mutex<HashMap<String, Weak<Line<()>>>>,
    room: Semaphore,
    /// The room for homes that send several queries at once. It leaves one place for the others.
    eager: Semaphore,
}

impl Default for Turns {
    fn default() -> Self {
        Self { lines: Mutex::default(), room: Semaphore::new(QUERIES_MAX), eager: Semaphore::new(QUERIES_MAX - 1) }
    }
}

impl Turns {
    /// Runs a query after the earlier ones of its home, and after at most one of each other home.
    pub(in crate::provider) async fn take<T>(
        &self,
        home: &str,
        company: &Company,
        query: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let line = self.line(home);
        let length = Arc::strong_count(&line);
        if length > WAITING_MAX {
            let detail = format!("this home has {WAITING_MAX} queries of history in progress: wait for them");
            return Err(Problem::new(429, "too many queries", detail));
        }
        let first = line.lock_owned().await;
        let _eager = if length > 1 { self.eager.acquire().await.ok() } else { None };
        let _place = self.room.acquire().await;
        let (start, result) = (Instant::now(), query.await);
        if start.elapsed() >= HEAVY && company.has_others(home, clock::now().ticks) {
            let pause = sleep(pause_after(start.elapsed()));
            tokio::spawn(async move { (pause.await, first).0 });
        }
        result
    }

    fn line(&self, home: &str) -> Arc<Line<()>> {
        let mut lines = lock(&self.lines);
        lines.get(home).and_then(Weak::upgrade).unwrap_or_else(|| {
            let line = Arc::default();
            lines.retain(|_, line| line.strong_count() > 0);
            lines.insert(home.to_owned(), Arc::downgrade(&line));
            line
        })
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt as _;

    use super::*;

    fn endless<'a>(turns: &'a Turns, home: &'a str) -> impl Future + Unpin + 'a {
        let mut query = Box::pin(async move { turns.take::<()>(home, &Company::default(), pending()).await });
        assert!((&mut query).now_or_never().is_none());
        query
    }

    fn at_once(turns: &Turns, home: &str) -> Option<u16> {
        turns
            .take(home, &Company::default(), ready(Ok(200)))
            .now_or_never()
            .map(|result| result.unwrap_or_else(|problem| problem.status))
    }

    #[test]
    fn a_flood_delays_only_its_own_home() {
        let turns = Turns::default();
        let flood: Vec<_> = (0..WAITING_MAX).map(|_| endless(&turns, "noisy")).collect();
        assert_eq!(["quiet", "noisy"].map(|home| at_once(&turns, home)), [Some(200), Some(429)]);
        drop(flood);
        assert_eq!(at_once(&turns, "noisy"), Some(200));
    }

    #[tokio::test]
    async fn a_heavy_query_is_followed_by_a_pause_only_in_company() {
        let (turns, company) = (Turns::default(), Company::default());
        for (visitor, next) in [("noisy", Some(200)), ("quiet", None)] {
            company.note(visitor, clock::now().ticks);
            turns.take("noisy", &company, async { sleep(HEAVY).map(Ok).await }).await.unwrap();
            assert_eq!(at_once(&turns, "noisy"), next);
        }
    }

    #[test]
    fn many_floods_leave_a_place() {
        let turns = Turns::default();
        let [first, mut second] = [0; 2].map(|_| ["a", "b", "c", "d"].map(|home| endless(&turns, home)));
        assert_eq!(at_once(&turns, "quiet"), None);
        drop(first);
        second.iter_mut().for_each(|query| assert!(query.now_or_never().is_none()));
        assert_eq!(at_once(&turns, "quiet"), Some(200));
    }
}
