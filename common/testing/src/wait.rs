//! Lets a test poll for a condition that other threads or processes bring about.
//!
//! Each function checks at least once, and panics with the description `what` when its timeout expires. The `_async`
//! functions use tokio's clock, so they also work while that clock is paused.

use std::fmt::Debug;
use std::time::{Duration, Instant};

/// The timeout for anything that should happen at once. It is long enough for a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until a condition holds.
#[track_caller]
pub fn until(what: &str, is_so: impl FnMut() -> bool) {
    until_seen(what, is_so, |&is_so| is_so);
}

/// Calls `observe` until `accept` accepts its result, and returns that result. On a timeout, the panic shows the last
/// result.
#[track_caller]
pub fn until_seen<T: Debug>(what: &str, observe: impl FnMut() -> T, accept: impl Fn(&T) -> bool) -> T {
    within(TIMEOUT, what, observe, accept)
}

/// Like [`until_seen`], but with the given timeout.
#[track_caller]
pub fn within<T: Debug>(
    timeout: Duration,
    what: &str,
    mut observe: impl FnMut() -> T,
    accept: impl Fn(&T) -> bool,
) -> T {
    let start = Instant::now();
    loop {
        let seen = observe();
        if accept(&seen) {
            return seen;
        }
        std::thread::sleep(next_pause(start.elapsed(), timeout, what, &seen));
    }
}

/// The asynchronous version of [`until`].
pub async fn until_async(what: &str, is_so: impl AsyncFnMut() -> bool) {
    until_seen_async(what, is_so, |&is_so| is_so).await;
}

/// The asynchronous version of [`until_seen`].
pub async fn until_seen_async<T: Debug>(what: &str, observe: impl AsyncFnMut() -> T, accept: impl Fn(&T) -> bool) -> T {
    within_async(TIMEOUT, what, observe, accept).await
}

/// The asynchronous version of [`within`]. It also panics if a single observation takes longer than the timeout.
pub async fn within_async<T: Debug>(
    timeout: Duration,
    what: &str,
    mut observe: impl AsyncFnMut() -> T,
    accept: impl Fn(&T) -> bool,
) -> T {
    let start = tokio::time::Instant::now();
    loop {
        let seen = tokio::time::timeout(timeout, observe()).await;
        let seen = seen.unwrap_or_else(|_| panic!("not within {timeout:?}: {what}; the observation hangs"));
        if accept(&seen) {
            return seen;
        }
        tokio::time::sleep(next_pause(start.elapsed(), timeout, what, &seen)).await;
    }
}

/// Returns the pause before the next observation, or panics if the timeout has expired.
///
/// The pause grows with the time waited, because an observation may be as expensive as starting a process.
#[track_caller]
fn next_pause(waited: Duration, timeout: Duration, what: &str, seen: &dyn Debug) -> Duration {
    assert!(
        waited < timeout,
        "not within {timeout:?}: {what}; last seen: {:.3000}",
        format!("{seen:?}")
    );
    (waited / 10).clamp(Duration::from_millis(5), Duration::from_millis(100))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_accepted_result_is_returned() {
        let mut numbers = 1..;
        assert_eq!(
            until_seen("three", || numbers.next(), |&number| number >= Some(3)),
            Some(3)
        );
    }

    #[test]
    #[should_panic(expected = "not within 20ms: eight; last seen: 7")]
    fn a_timeout_shows_the_last_result() {
        within(Duration::from_millis(20), "eight", || 7, |&number| number == 8);
    }

    #[tokio::test]
    #[should_panic(expected = "not within 20ms: an answer; the observation hangs")]
    async fn an_observation_that_hangs_is_a_timeout() {
        within_async(
            Duration::from_millis(20),
            "an answer",
            std::future::pending::<()>,
            |()| true,
        )
        .await;
    }
}
