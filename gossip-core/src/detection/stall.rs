//! Tracks signs that this node itself was stalled (its process did not run) or cut off from the network.
//!
//! Failure detection must not blame other members for such a time. This mechanism is not in the SWIM and Lifeguard
//! papers.

use core::time::Duration;

use crate::base::time::Instant;

/// Last contact with the others, and the last stall of this node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StallTracker {
    /// Time of the last accepted datagram.
    last_received: Instant,
    /// True if a member that is not suspected has left a probe unanswered since `last_received`.
    has_unanswered_probe: bool,
    /// After a stall: the time since which datagrams may have waited unread, and the time at which the stall was
    /// detected.
    input_delayed: Option<(Instant, Instant)>,
}

impl StallTracker {
    pub(crate) const fn new(now: Instant) -> Self {
        Self {
            last_received: now,
            has_unanswered_probe: false,
            input_delayed: None,
        }
    }

    /// Records that a member which is not suspected did not answer a probe in time.
    pub(crate) fn on_unanswered_probe(&mut self) {
        self.has_unanswered_probe = true;
    }

    /// Records that a datagram was accepted. Returns the length of the silence before it, but only if a probe went
    /// unanswered during that silence.
    #[inline]
    pub(crate) fn on_datagram(&mut self, now: Instant) -> Option<Duration> {
        let before = core::mem::replace(&mut self.last_received, now);
        core::mem::take(&mut self.has_unanswered_probe).then(|| now.since(before))
    }

    /// Returns the time since the last accepted datagram.
    pub(crate) fn silence(&self, now: Instant) -> Duration {
        now.since(self.last_received)
    }

    /// Returns true if no datagram has arrived for `span`, although a member that is not suspected was probed. The
    /// fault is then likely this node's own. Silent suspects do not count as such a sign, because after many members
    /// have crashed, the survivors hear little for a while.
    pub(crate) fn is_silent(&self, now: Instant, span: Duration) -> bool {
        self.has_unanswered_probe && self.silence(now) > span
    }

    /// Records that a timer was served far too late. Datagrams that are read from now on may have waited since
    /// `deadline`.
    ///
    /// An event in such a datagram may be older than its stated age, so the node refuses it if it may have expired. If
    /// the event has not expired, the node receives it again from a member that knows its true age.
    pub(crate) fn on_late_timer(&mut self, deadline: Instant, now: Instant) {
        self.input_delayed = Some((self.input_delayed.map_or(deadline, |(since, _)| since), now));
    }

    /// Records that a timer was served in time, so datagrams are again read as they arrive. This has no effect at the
    /// very instant at which a stall was detected.
    pub(crate) fn on_punctual_timer(&mut self, now: Instant) {
        self.input_delayed = self.input_delayed.filter(|(_, detected_at)| *detected_at >= now);
    }

    /// Returns the time since which the current datagram may have waited unread, or `None` if the node is not
    /// recovering from a stall.
    pub(crate) fn input_delayed_since(&self) -> Option<Instant> {
        self.input_delayed.map(|(since, _)| since)
    }
}
