//! Exponential backoff for an action that another node could provoke indefinitely, such as refuting a claim that this
//! node is dead.

use core::time::Duration;

use crate::base::time::Instant;

/// The number of actions that are allowed without any wait between them.
const FREE_ACTIONS: u8 = 3;

/// Allows an action three times at once, and then only after waits that double each time, up to 2^`DOUBLINGS` units.
/// The backoff resets when no attempt was made for longer than both the last wait and 64 units.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Backoff<const DOUBLINGS: u8> {
    /// The number of actions allowed since the last reset, capped at `FREE_ACTIONS` + `DOUBLINGS`.
    action_count: u8,
    /// The earliest time of the next action.
    not_before: Instant,
    /// The time of the last attempt, whether it was allowed or not.
    last_attempt: Instant,
}

impl<const DOUBLINGS: u8> Backoff<DOUBLINGS> {
    /// Records an attempt, and returns true if the action may happen now. `unit` is the shortest wait.
    pub(crate) fn try_acquire(&mut self, now: Instant, unit: Duration) -> bool {
        let idle_time = now.since(self.last_attempt);
        self.last_attempt = now;
        if idle_time > self.current_wait(unit).max(unit.saturating_mul(64)) {
            self.action_count = 0;
        } else if now < self.not_before {
            return false;
        }

        self.action_count = (self.action_count + 1).min(FREE_ACTIONS + DOUBLINGS);
        self.not_before = now + self.current_wait(unit);
        true
    }

    /// Returns the wait that follows the last allowed action.
    fn current_wait(&self, unit: Duration) -> Duration {
        if self.action_count < FREE_ACTIONS {
            Duration::ZERO
        } else {
            unit.saturating_mul(1 << (self.action_count - FREE_ACTIONS))
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn three_actions_pass_at_once_and_later_ones_wait_twice_as_long_each_time() {
        let unit = Duration::from_secs(1);
        let at = |second| Instant::from_millis(second * 1_000);
        let mut backoff = Backoff::<12>::default();

        let allowed: Vec<u64> = (0..100)
            .filter(|&second| backoff.try_acquire(at(1_000 + second), unit))
            .collect();
        assert_eq!(allowed, [0, 1, 2, 3, 5, 9, 17, 33, 65]);
        assert!(
            backoff.try_acquire(at(2_000), unit) && backoff.try_acquire(at(2_000), unit),
            "a quiet time resets it"
        );
    }
}
