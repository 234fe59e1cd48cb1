//! Serf's coalescing of user events: of a burst with one name, only those with the highest Lamport time remain.

use std::time::Duration;

/// A burst ends after this time without an event, or this long after its start. Milliseconds.
const QUIET_MS: u64 = 1_000;
const BURST_MS_MAX: u64 = 3_000;

/// A burst also ends when it holds this many events.
const HELD_MAX: usize = 1024;

/// Holds events until their burst ends. Times are those of the history, so a slow reader sees the same bursts.
#[derive(Debug)]
pub struct Coalescer<T> {
    /// Name, Lamport time and event.
    held: Vec<(String, u64, T)>,
    began_ms: u64,
    ends_ms: u64,
}

impl<T> Default for Coalescer<T> {
    fn default() -> Self {
        Self { held: Vec::new(), began_ms: 0, ends_ms: 0 }
    }
}

impl<T> Coalescer<T> {
    /// Takes the time of the next entry of any kind, and returns the events whose burst ended before it.
    pub fn advance(&mut self, at_ms: u64) -> Vec<T> {
        let continues = (self.began_ms..self.ends_ms).contains(&at_ms) && self.held.len() < HELD_MAX;
        if continues { Vec::new() } else { self.flush() }
    }

    /// Takes an event whose sender asked for coalescing, after [`advance`](Self::advance).
    pub fn hold(&mut self, at_ms: u64, name: String, time: u64, event: T) {
        if self.held.is_empty() {
            self.began_ms = at_ms;
        }
        self.ends_ms = (at_ms + QUIET_MS).min(self.began_ms + BURST_MS_MAX);
        self.held.retain(|(other, older, _)| *other != name || *older >= time);
        if !self.held.iter().any(|(other, newer, _)| *other == name && *newer > time) {
            self.held.push((name, time, event));
        }
    }

    /// Returns the time without entries after which to call [`flush`](Self::flush).
    #[must_use]
    pub fn flush_after(&self, now_ms: u64) -> Option<Duration> {
        (!self.held.is_empty()).then(|| Duration::from_millis(self.ends_ms.saturating_sub(now_ms).min(QUIET_MS)))
    }

    /// Ends the burst, and returns its events in the order of their arrival.
    pub fn flush(&mut self) -> Vec<T> {
        self.held.drain(..).map(|(.., event)| event).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes arrival, name and Lamport time of each event. Returns the arrivals of those that remain.
    fn remaining(events: &[(u64, &str, u64)]) -> Vec<u64> {
        let (mut coalescer, mut told) = (Coalescer::default(), Vec::new());
        for &(at, name, time) in events {
            told.extend(coalescer.advance(at));
            coalescer.hold(at, name.to_owned(), time, at);
            assert!(coalescer.held.len() <= HELD_MAX);
        }
        [told, coalescer.flush()].concat()
    }

    #[test]
    fn the_newest_events_of_each_name_and_burst_remain() {
        assert_eq!(remaining(&[(0, "a", 1), (1, "b", 1), (2, "a", 3), (3, "a", 2), (4, "a", 3)]), [1, 2, 4]);
        assert_eq!(remaining(&[(0, "a", 1), (999, "a", 2), (1999, "a", 3)]), [999, 1999]);
        assert_eq!(remaining(&[0, 900, 1800, 2700, 3000].map(|at| (at, "a", at))), [2700, 3000]);
        assert_eq!(remaining(&[(5000, "a", 1), (0, "a", 2)]), [5000, 0], "the clock was set back");
        assert_eq!(remaining(&[(0, "a", 1); HELD_MAX + 1]).len(), HELD_MAX + 1);
    }
}
