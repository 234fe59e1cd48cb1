//! Coalesces user events as Serf does: among the events of a burst that have the same name, only those with the highest
//! Lamport time are delivered. The streams of Serf's RPC and the event handlers of the program `hearsay` use it.

use std::time::Duration;

/// A burst ends after this many milliseconds without an event.
const QUIET_MS: u64 = 1_000;
/// A burst ends at the latest this many milliseconds after its start.
const BURST_MS_MAX: u64 = 3_000;

/// A burst also ends when it holds this many events.
const HELD_EVENTS_MAX: usize = 1024;

/// Holds events back until their *burst*, a series of user events in quick succession, ends. It uses the timestamps of
/// the agent's history, not the time of reading, so a slow reader sees the same bursts as a fast one.
#[derive(Debug)]
pub struct Coalescer<T> {
    /// The held events, each as a tuple of its name, its Lamport time and the event itself.
    held: Vec<(String, u64, T)>,
    burst_start_ms: u64,
    burst_end_ms: u64,
}

impl<T> Default for Coalescer<T> {
    fn default() -> Self {
        Self {
            held: Vec::new(),
            burst_start_ms: 0,
            burst_end_ms: 0,
        }
    }
}

impl<T> Coalescer<T> {
    /// Advances to the time of the next history entry, of whatever kind. Returns the held events if their burst ended
    /// before that time.
    pub fn advance(&mut self, at_ms: u64) -> Vec<T> {
        let continues = (self.burst_start_ms..self.burst_end_ms).contains(&at_ms) && self.held.len() < HELD_EVENTS_MAX;
        if continues { Vec::new() } else { self.flush() }
    }

    /// Holds an event whose sender asked for coalescing. `time` is its Lamport time. Call [`advance`](Self::advance)
    /// first.
    pub fn hold(&mut self, at_ms: u64, name: String, time: u64, event: T) {
        if self.held.is_empty() {
            self.burst_start_ms = at_ms;
        }
        self.burst_end_ms = (at_ms + QUIET_MS).min(self.burst_start_ms + BURST_MS_MAX);

        self.held
            .retain(|(held_name, held_time, _)| *held_name != name || *held_time >= time);
        let is_superseded = self
            .held
            .iter()
            .any(|(held_name, held_time, _)| *held_name == name && *held_time > time);
        if !is_superseded {
            self.held.push((name, time, event));
        }
    }

    /// Returns how long to wait for a further entry before calling [`flush`](Self::flush), or `None` if no event is
    /// held.
    #[must_use]
    pub fn flush_after(&self, now_ms: u64) -> Option<Duration> {
        (!self.held.is_empty()).then(|| Duration::from_millis(self.burst_end_ms.saturating_sub(now_ms).min(QUIET_MS)))
    }

    /// Ends the burst, and returns its events in the order of their arrival.
    pub fn flush(&mut self) -> Vec<T> {
        self.held.drain(..).map(|(.., event)| event).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Coalesces events, each given as arrival time, name and Lamport time. Returns the arrival times of the events
    /// that are delivered.
    fn delivered_times(events: &[(u64, &str, u64)]) -> Vec<u64> {
        let mut coalescer = Coalescer::default();
        let mut delivered = Vec::new();
        for &(at, name, time) in events {
            delivered.extend(coalescer.advance(at));
            coalescer.hold(at, name.to_owned(), time, at);
            assert!(coalescer.held.len() <= HELD_EVENTS_MAX);
        }
        [delivered, coalescer.flush()].concat()
    }

    #[test]
    fn the_newest_events_of_each_name_and_burst_remain() {
        assert_eq!(
            delivered_times(&[(0, "a", 1), (1, "b", 1), (2, "a", 3), (3, "a", 2), (4, "a", 3)]),
            [1, 2, 4]
        );
        assert_eq!(
            delivered_times(&[(0, "a", 1), (999, "a", 2), (1999, "a", 3)]),
            [999, 1999]
        );
        assert_eq!(
            delivered_times(&[0, 900, 1800, 2700, 3000].map(|at| (at, "a", at))),
            [2700, 3000]
        );
        assert_eq!(
            delivered_times(&[(5000, "a", 1), (0, "a", 2)]),
            [5000, 0],
            "the clock was set back"
        );
        assert_eq!(
            delivered_times(&[(0, "a", 1); HELD_EVENTS_MAX + 1]).len(),
            HELD_EVENTS_MAX + 1
        );
    }
}
