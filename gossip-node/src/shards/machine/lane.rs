//! Paces the requests of the machine.

use std::time::Duration;

use gossip_core::Instant;

use super::Ticket;

/// A wait before the next attempt, which doubles each time.
#[derive(Debug, Default)]
pub(super) struct Pause {
    pub(super) until: Option<Instant>,
    pub(super) length: Duration,
}

impl Pause {
    const MIN: Duration = Duration::from_millis(5);
    const MAX: Duration = Duration::from_millis(500);

    pub(super) fn begin(&mut self, now: Instant) {
        self.length = (self.length * 2).clamp(Self::MIN, Self::MAX);
        self.until = Some(now + self.length);
    }

    /// Ends the pause if its time has come, and returns true if there is none now.
    pub(super) fn is_over(&mut self, now: Instant) -> bool {
        self.until.take_if(|until| *until <= now);
        self.until.is_none()
    }
}

/// Requests to one member, of which one at a time is under way. So their responses come in order.
#[derive(Debug, Default)]
pub(super) struct Lane {
    pub(super) under_way: Option<Ticket>,
    pub(super) pause: Pause,
}

impl Lane {
    pub(super) fn is_free(&mut self, now: Instant) -> bool {
        self.pause.is_over(now) && self.under_way.is_none()
    }

    /// Returns true if the request was this lane's.
    pub(super) fn finish(&mut self, ticket: Ticket) -> bool {
        self.under_way.take_if(|own| *own == ticket).is_some()
    }
}
