//! Lets a member take part in only one change of encryption keys at a time.
//!
//! Otherwise two agents could start a `use` and a `remove` of the same key, and both changes could pass their checks
//! and split the cluster.

use std::time::{Duration, Instant};

/// The time after which another change may take over, if the agent that coordinates the current one has fallen silent.
const LEASE_DURATION: Duration = Duration::from_secs(10);

/// The last change that this member admitted, identified by its random ticket.
#[derive(Debug, Default)]
pub(crate) struct Reservation {
    ticket: Option<u64>,
    /// The end of the lease, or `None` once the reservation is released.
    lease_end: Option<Instant>,
}

impl Reservation {
    /// Tries to reserve the member for the change with this ticket, and returns true on success. A repeated request
    /// does not renew the lease.
    pub(super) fn reserve(&mut self, now: Instant, ticket: u64) -> bool {
        if !self.admits(ticket) && self.lease_end.is_none_or(|until| until <= now) {
            *self = Self {
                ticket: Some(ticket),
                lease_end: Some(now + LEASE_DURATION),
            };
        }
        self.admits(ticket)
    }

    /// Returns true if this ticket belongs to the change that was admitted last, even if its lease is over.
    pub(super) fn admits(&self, ticket: u64) -> bool {
        self.ticket == Some(ticket)
    }

    /// Ends the lease. The ticket stays admitted until another change takes over, so that a repeated request still
    /// succeeds.
    pub(super) fn release(&mut self, ticket: u64) {
        if self.admits(ticket) {
            self.lease_end = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_change_waits_for_the_release_or_the_end_of_the_lease() {
        let mut member = Reservation::default();
        let now = Instant::now();
        assert!(member.reserve(now, 1));

        member.release(2);
        assert!(!member.reserve(now + LEASE_DURATION / 2, 2));

        member.release(1);
        assert!(member.reserve(now, 1), "a late duplicate");

        assert!(member.reserve(now, 2) && !member.admits(1));
        assert!(member.reserve(now + LEASE_DURATION, 3) && !member.admits(2));
    }
}
