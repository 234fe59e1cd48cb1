//! Keeps the timers of a node. The driver sees only the earliest deadline.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use crate::base::time::Instant;
use crate::members::Slot;

/// Purpose of a timer. Timers with equal deadlines are served in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// The running probe repeats its ping.
    ProbeRetry,
    /// The direct answer to the running probe is overdue.
    ProbeTimeout,
    /// The next protocol period begins, and the running probe ends.
    Probe,
    /// The next gossip round begins.
    Gossip,
    /// A suspect is declared dead.
    Suspicion(Slot),
    /// A probe on behalf of another member takes its next step. The value is the sequence number of its pings.
    IndirectProbe(u32),
    /// A *tombstone*, the row of a member that is dead or has left, is removed.
    Tombstone(Slot),
    /// Events are repeated to the successor on the ring.
    Successor,
    /// The direct query with this number is repeated.
    DirectQuery(u64),
    /// The inquiry about a member takes its next step.
    Inquiry(Slot),
}

/// The timers of probes and gossip rounds, in the order in which they are served.
const PERIODIC_TIMERS: [Timer; 4] = [Timer::ProbeRetry, Timer::ProbeTimeout, Timer::Probe, Timer::Gossip];

impl Timer {
    /// Returns the timer's index in [`PERIODIC_TIMERS`], or `None` if it is not a periodic timer.
    #[inline]
    fn periodic_index(self) -> Option<usize> {
        PERIODIC_TIMERS.iter().position(|&timer| timer == self)
    }
}

/// An optional deadline in one word, so that the earliest of several is found without branches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Deadline(u64);

impl Deadline {
    const NONE: Self = Self(u64::MAX);

    #[inline]
    fn at(time: Instant) -> Self {
        Self(time.as_nanos().min(Self::NONE.0 - 1))
    }

    #[inline]
    fn get(self) -> Option<Instant> {
        (self != Self::NONE).then(|| Instant::from_nanos(self.0))
    }
}

impl Default for Deadline {
    fn default() -> Self {
        Self::NONE
    }
}

/// One deadline for each timer that is set.
#[derive(Debug, Clone, Default)]
pub(crate) struct Timers {
    /// Deadlines of [`PERIODIC_TIMERS`], which change with almost every probe.
    periodic: [Deadline; PERIODIC_TIMERS.len()],
    /// All other timers, ordered by deadline.
    by_deadline: BTreeSet<(Instant, Timer)>,
    /// The same timers as in `by_deadline`, for looking up a deadline by its timer.
    by_timer: BTreeMap<Timer, Instant>,
    /// The earliest deadline in `by_deadline`. It is cached because it is read for every input.
    earliest_other: Deadline,
    /// The earliest deadline in `periodic`, cached for the same reason.
    earliest_periodic: Deadline,
}

impl Timers {
    /// Sets a timer, replacing any deadline that it had.
    #[inline]
    pub(crate) fn set(&mut self, timer: Timer, deadline: Instant) {
        match timer.periodic_index() {
            Some(index) => self.set_periodic(index, Deadline::at(deadline)),
            None => self.set_other(timer, Some(deadline)),
        }
    }

    #[inline]
    pub(crate) fn clear(&mut self, timer: Timer) {
        match timer.periodic_index() {
            Some(index) => self.set_periodic(index, Deadline::NONE),
            None => self.set_other(timer, None),
        }
    }

    #[inline]
    fn set_periodic(&mut self, index: usize, deadline: Deadline) {
        self.periodic[index] = deadline;
        self.earliest_periodic = self.periodic.into_iter().fold(Deadline::NONE, Deadline::min);
    }

    fn set_other(&mut self, timer: Timer, deadline: Option<Instant>) {
        if let Some(old) = self.by_timer.remove(&timer) {
            self.by_deadline.remove(&(old, timer));
        }
        if let Some(deadline) = deadline {
            self.by_timer.insert(timer, deadline);
            self.by_deadline.insert((deadline, timer));
        }
        self.earliest_other = self
            .by_deadline
            .first()
            .map_or_default(|&(deadline, _)| Deadline::at(deadline));
    }

    /// Returns the deadline of a timer that is set.
    pub(crate) fn get(&self, timer: Timer) -> Option<Instant> {
        timer.periodic_index().map_or_else(
            || self.by_timer.get(&timer).copied(),
            |index| self.periodic[index].get(),
        )
    }

    /// Returns the earliest deadline.
    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.earliest_periodic.min(self.earliest_other).get()
    }

    /// Returns the earliest deadline of a probe or a gossip round.
    #[inline]
    pub(crate) fn next_periodic_deadline(&self) -> Option<Instant> {
        self.earliest_periodic.get()
    }

    /// Removes the earliest timer that is due, and returns it with its deadline.
    #[inline]
    pub(crate) fn take_due(&mut self, now: Instant) -> Option<(Timer, Instant)> {
        let deadline = self.next_deadline().filter(|first| *first <= now)?;
        let timer = match self.periodic.iter().position(|&due| due == Deadline::at(deadline)) {
            Some(index) => PERIODIC_TIMERS[index],
            None => self.by_deadline.first()?.1,
        };
        self.clear(timer);
        Some((timer, deadline))
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.periodic.iter().filter(|&&due| due != Deadline::NONE).count() + self.by_deadline.len()
    }

    /// Returns the members that are dead or left, with the times at which they are forgotten.
    pub(crate) fn tombstones(&self) -> impl Iterator<Item = (Slot, Instant)> + '_ {
        let all = self.by_timer.range(Timer::Tombstone(0)..=Timer::Tombstone(Slot::MAX));
        all.filter_map(|(timer, deadline)| {
            if let Timer::Tombstone(slot) = timer {
                Some((*slot, *deadline))
            } else {
                None
            }
        })
    }

    /// Scales the remaining time of a running timer by `new / old`, after its interval has changed from `old` to `new`.
    pub(crate) fn rescale(&mut self, timer: Timer, now: Instant, [old, new]: [Duration; 2]) {
        if let Some(deadline) = self.get(timer) {
            let remaining = deadline.since(now).as_nanos() * new.as_nanos() / old.as_nanos().max(1);
            let remaining = Duration::from_nanos(u64::try_from(remaining).unwrap_or(u64::MAX));
            self.set(timer, now.min(deadline) + remaining);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn due_timers_come_once_by_deadline_and_then_by_purpose() {
        let at = Instant::from_millis;
        let mut timers = Timers::default();
        for (timer, millis) in [
            (Timer::Probe, 10),
            (Timer::ProbeTimeout, 10),
            (Timer::Gossip, 99),
            (Timer::Gossip, 5),
        ] {
            timers.set(timer, at(millis));
        }

        assert_eq!((timers.next_deadline(), timers.len()), (Some(at(5)), 3));
        assert_eq!(timers.take_due(at(4)), None);

        let due: [_; 4] = core::array::from_fn(|_| timers.take_due(at(20)).map(|(timer, _)| timer));
        assert_eq!(
            due,
            [Some(Timer::Gossip), Some(Timer::ProbeTimeout), Some(Timer::Probe), None]
        );

        timers.set(Timer::Tombstone(3), at(30));
        timers.set(Timer::Suspicion(7), at(30));
        assert_eq!(timers.tombstones().collect::<alloc::vec::Vec<_>>(), [(3, at(30))]);
        timers.clear(Timer::Tombstone(3));
        assert_eq!(timers.len(), 1);
    }
}
