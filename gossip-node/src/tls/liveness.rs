//! Decides when a connection for datagrams is dead or no longer needed. It does no IO.
//!
//! If a peer's machine vanishes, TCP keeps retransmitting for many minutes, with ever longer pauses. So the sender adds
//! a `Check` to its datagrams from time to time, and gives the connection up if no `Confirm` returns. An idle
//! connection sends nothing.

use std::time::Duration;

use tokio::time::Instant;

/// The time after a confirmation from which the next datagram is followed by a `Check`.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The time that a peer has to confirm a `Check`, or to take a write.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The time without datagrams after which a sender closes a connection. Address translators and firewalls commonly
/// forget a silent connection after four minutes or more.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Debug)]
pub(super) struct ConnectionLiveness {
    confirmed_at: Instant,
    written_at: Instant,
    /// The time of the `Check` that has not been confirmed yet, if there is one.
    checked_at: Option<Instant>,
}

impl ConnectionLiveness {
    /// Begins with a connection whose peer has just responded.
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            confirmed_at: now,
            written_at: now,
            checked_at: None,
        }
    }

    /// Notes that datagrams are being written. Returns true if a `Check` must follow them.
    pub(super) fn on_write(&mut self, now: Instant) -> bool {
        self.written_at = now;

        let needs_check = self.checked_at.is_none() && now >= self.confirmed_at + CHECK_INTERVAL;
        if needs_check {
            self.checked_at = Some(now);
        }
        needs_check
    }

    pub(super) const fn on_confirm(&mut self, now: Instant) {
        self.confirmed_at = now;
        self.checked_at = None;
    }

    /// Returns the time at which the connection ends, unless something happens before.
    pub(super) fn deadline(&self) -> Instant {
        self.checked_at
            .map_or(self.written_at + IDLE_TIMEOUT, |checked_at| checked_at + STALL_TIMEOUT)
    }

    /// Returns true if reaching the deadline means that the peer has stalled, and false if the connection is idle.
    pub(super) const fn awaits_confirmation(&self) -> bool {
        self.checked_at.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_datagrams_do_not_postpone_the_deadline_of_a_check() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut liveness = ConnectionLiveness::new(start);

        assert!(!liveness.on_write(at(1)));
        assert_eq!((liveness.deadline(), liveness.awaits_confirmation()), (at(181), false));

        assert!(liveness.on_write(at(2)));
        assert!(!liveness.on_write(at(6)));
        assert_eq!((liveness.deadline(), liveness.awaits_confirmation()), (at(7), true));

        liveness.on_confirm(at(6));
        assert_eq!((liveness.deadline(), liveness.awaits_confirmation()), (at(186), false));
        assert!(!liveness.on_write(at(7)));
        assert!(liveness.on_write(at(8)));
    }
}
