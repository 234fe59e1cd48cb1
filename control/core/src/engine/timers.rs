//! The engine's timers: the deadlines of tasks, and the times at which silent hosts count as dead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::TaskPlace;

/// Purpose of a deadline.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// A task whose turn has come stops waiting for its host to connect, or a running task is given up.
    Task(TaskPlace),
    /// A host that gossip membership considers dead has had no session for long enough.
    DeadHost(String),
}

/// All deadlines, as times on the steady (monotonic) clock. Each timer has at most one deadline.
#[derive(Debug, Default)]
pub(super) struct Timers {
    /// The timers, sorted by deadline.
    by_deadline: BTreeSet<(Duration, Timer)>,
    deadlines: BTreeMap<Timer, Duration>,
}

impl Timers {
    pub(super) fn set(&mut self, timer: Timer, at: Duration) {
        self.stop(&timer);
        self.by_deadline.insert((at, timer.clone()));
        self.deadlines.insert(timer, at);
    }

    pub(super) fn stop(&mut self, timer: &Timer) {
        if let Some(at) = self.deadlines.remove(timer) {
            self.by_deadline.remove(&(at, timer.clone()));
        }
    }

    /// Moves the deadline of a timer to `at`, if the timer is set to a later time.
    pub(super) fn bring_forward(&mut self, timer: &Timer, at: Duration) {
        if self.deadlines.get(timer).is_some_and(|&time| time > at) {
            self.set(timer.clone(), at);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Duration> {
        self.by_deadline.first().map(|&(at, _)| at)
    }

    /// Removes and returns the next timer whose time has come.
    pub(super) fn take_due(&mut self, now: Duration) -> Option<Timer> {
        if self.next_deadline()? > now {
            return None;
        }

        let (_, timer) = self.by_deadline.pop_first()?;
        self.deadlines.remove(&timer);
        Some(timer)
    }
}
