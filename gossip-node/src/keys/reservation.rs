//! Admits one key change at a time. Otherwise `use` and `remove` of one key, started at two agents, could both pass
//! their checks and split the cluster.

use std::time::{Duration, Instant};

/// Time after which another change may take over from a coordinator that fell silent.
const LEASE: Duration = Duration::from_secs(10);

/// The last change that a member admitted, by its random ticket.
#[derive(Debug, Default)]
pub(crate) struct Reservation {
    ticket: Option<u64>,
    /// `None` once it is released.
    until: Option<Instant>,
}

impl Reservation {
    /// Returns whether the change is admitted. A repeated request does not renew the lease.
    pub(super) fn reserve(&mut self, now: Instant, ticket: u64) -> bool {
        if !self.admits(ticket) && self.until.is_none_or(|until| until <= now) {
            *self = Self { ticket: Some(ticket), until: Some(now + LEASE) };
        }
        self.admits(ticket)
    }

    /// Returns whether no other change was admitted since this one.
    pub(super) fn admits(&self, ticket: u64) -> bool {
        self.ticket == Some(ticket)
    }

    pub(super) fn release(&mut self, ticket: u64) {
        if self.admits(ticket) {
            self.until = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_change_waits_for_the_release_or_the_end_of_the_lease() {
        let (mut member, now) = (Reservation::default(), Instant::now());
        assert!(member.reserve(now, 1));
        member.release(2);
        assert!(!member.reserve(now + LEASE / 2, 2));
        member.release(1);
        assert!(member.reserve(now, 1), "a late duplicate");
        assert!(member.reserve(now, 2) && !member.admits(1));
        assert!(member.reserve(now + LEASE, 3) && !member.admits(2));
    }
}
