//! Signs that this node itself was stalled or cut off. It must not blame others for that time. (Not in the papers.)

use core::time::Duration;

use crate::base::time::Instant;

/// Last contact with the others, and the last stall of this node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stall {
    /// Time of the last accepted datagram.
    heard: Instant,
    /// True if a member that is not suspected has owed an answer to a probe since then.
    unanswered: bool,
    /// After a stall: the time from which on datagrams may have waited unread, and the time when the stall was found.
    input_delayed: Option<(Instant, Instant)>,
}

impl Stall {
    pub(crate) const fn new(now: Instant) -> Self {
        Self { heard: now, unanswered: false, input_delayed: None }
    }

    /// A member that is not suspected did not answer a probe in time.
    pub(crate) fn on_unanswered(&mut self) {
        self.unanswered = true;
    }

    /// A datagram was accepted. Returns the length of the silence that it ended, if a member owed an answer meanwhile.
    #[inline]
    pub(crate) fn on_datagram(&mut self, now: Instant) -> Option<Duration> {
        let before = core::mem::replace(&mut self.heard, now);
        core::mem::take(&mut self.unanswered).then(|| now.since(before))
    }

    /// Returns the time since the last accepted datagram.
    pub(crate) fn silence(&self, now: Instant) -> Duration {
        now.since(self.heard)
    }

    /// Returns true if nobody was heard for `span`, not even a member that owes an answer and is not suspected. Then the fault is likely
    /// this node's own. Silent suspects are no sign of that: after many members crashed, the others hear little for a while.
    pub(crate) fn is_silent(&self, now: Instant, span: Duration) -> bool {
        self.unanswered && self.silence(now) > span
    }

    /// A timer was served far too late. Datagrams that are read from now on may have waited since `deadline`.
    ///
    /// An event in such a datagram may be older than it says, so it is refused if it may have ended. If it has not,
    /// it is received again from a member that knows its age.
    pub(crate) fn on_late_timer(&mut self, deadline: Instant, now: Instant) {
        self.input_delayed = Some((self.input_delayed.map_or(deadline, |(since, _)| since), now));
    }

    /// A timer was served in time. From now on, datagrams are read as they arrive, except at the very instant at which a stall was found.
    pub(crate) fn on_punctual_timer(&mut self, now: Instant) {
        self.input_delayed = self.input_delayed.filter(|(_, found)| *found >= now);
    }

    /// Returns the time since which the datagram at hand may have waited unread.
    pub(crate) fn input_delayed_since(&self) -> Option<Instant> {
        self.input_delayed.map(|(since, _)| since)
    }
}
