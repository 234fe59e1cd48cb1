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

/// One deadline for each timer that is set.
#[derive(Debug, Clone, Default)]
pub(crate) struct Timers {
    /// Deadlines of [`PERIODIC_TIMERS`], which change with almost every probe.
    periodic: [Option<Instant>; PERIODIC_TIMERS.len()],
    /// All other timers, ordered by deadline.
    by_deadline: BTreeSet<(Instant, Timer)>,
    /// The same timers as in `by_deadline`, for looking up a deadline by its timer.
    by_timer: BTreeMap<Timer, Instant>,
    /// The earliest deadline. It is cached because it is read for every input.
    earliest: Option<Instant>,
    /// The earliest deadline in `periodic`, cached for the same reason.
    earliest_periodic: Option<Instant>,
}

impl Timers {
    /// Sets a timer, replacing any deadline that it had.
    pub(crate) fn set(&mut self, timer: Timer, deadline: Instant) {
        if let Some(index) = timer.periodic_index() {
            self.periodic[index] = Some(deadline);
        } else {
            if let Some(old) = self.by_timer.insert(timer, deadline) {
                self.by_deadline.remove(&(old, timer));
            }
            self.by_deadline.insert((deadline, timer));
        }
        self.update_earliest();
    }

    pub(crate) fn clear(&mut self, timer: Timer) {
        let was_set = match timer.periodic_index() {
            Some(index) => self.periodic[index].take().is_some(),
            None => self
                .by_timer
                .remove(&timer)
                .is_some_and(|old| self.by_deadline.remove(&(old, timer))),
        };
        if was_set {
            self.update_earliest();
        }
    }

    /// Recomputes the cached earliest deadlines.
    fn update_earliest(&mut self) {
        self.earliest_periodic = self.periodic.into_iter().flatten().min();
        self.earliest = self
            .earliest_periodic
            .into_iter()
            .chain(self.by_deadline.first().map(|&(deadline, _)| deadline))
            .min();
    }

    /// Returns the deadline of a timer that is set.
    pub(crate) fn get(&self, timer: Timer) -> Option<Instant> {
        timer
            .periodic_index()
            .map_or_else(|| self.by_timer.get(&timer).copied(), |index| self.periodic[index])
    }

    /// Returns the earliest deadline.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.earliest
    }

    /// Returns the earliest deadline of a probe or a gossip round.
    pub(crate) fn next_periodic_deadline(&self) -> Option<Instant> {
        self.earliest_periodic
    }

    /// Removes the earliest timer that is due, and returns it with its deadline.
    pub(crate) fn take_due(&mut self, now: Instant) -> Option<(Timer, Instant)> {
        let deadline = self.earliest.filter(|first| *first <= now)?;
        let timer = match self.periodic.iter().position(|&due| due == Some(deadline)) {
            Some(index) => PERIODIC_TIMERS[index],
            None => self.by_deadline.first()?.1,
        };
        self.clear(timer);
        Some((timer, deadline))
    }

    pub(crate) fn len(&self) -> usize {
        self.periodic.iter().flatten().count() + self.by_deadline.len()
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
