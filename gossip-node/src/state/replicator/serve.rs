//! Responds to other members' requests for digests, lists and records of state, at a bounded rate.

use std::net::SocketAddr;

use gossip_core::Instant;

use super::{NodeView, Replicator};
use crate::state::fetch::BURST_SEGMENTS_MAX;
use crate::state::log::StateLog;
use crate::state::wire::{Segment, StateHead, StateMessage, StateRank};

/// The maximum number of datagrams that are sent as responses in one gossip interval.
const RESPONSES_MAX: usize = 1024;

impl Replicator {
    /// Serves a request if the rate limit allows it. Otherwise a `Want` waits for the next interval, and any other
    /// request is dropped.
    pub(super) fn on_request(&mut self, view: NodeView<'_>, to: SocketAddr, request: StateMessage) {
        self.advance_responses(view);
        if self.responses_sent < RESPONSES_MAX {
            return self.serve_request(view, to, request);
        }

        self.deferred_requests += 1;
        // Without this queue, a member that repeats its request once per interval could always arrive too late.
        if let StateMessage::Want { owner, after } = request {
            // A later `Want` of the same member for the same state replaces the waiting one.
            self.deferred_wants
                .push((to, owner), after, |waiting, later| *waiting = later);
        }
    }

    /// Serves the queued requests as far as the rate limit allows. Returns the start of the next interval if some still
    /// wait.
    pub(super) fn advance_responses(&mut self, view: NodeView<'_>) -> Option<Instant> {
        if view.now >= self.response_interval_end {
            self.responses_sent = 0;
        }

        while self.responses_sent < RESPONSES_MAX {
            let ((to, owner), after) = self.deferred_wants.pop()?;
            self.serve_request(view, to, StateMessage::Want { owner, after });
        }

        (!self.deferred_wants.is_empty()).then_some(self.response_interval_end)
    }

    fn serve_request(&mut self, view: NodeView<'_>, to: SocketAddr, request: StateMessage) {
        if view.now >= self.response_interval_end {
            self.response_interval_end = view.now + view.node.config().gossip_interval;
        }

        let before = self.outbox.len();
        match request {
            StateMessage::Digest(digest) => self.on_digest(view, to, digest),
            StateMessage::Buckets(digests) => self.on_buckets(view, to, &digests),
            StateMessage::List { bits, buckets } => self.announce_buckets(view, to, bits, buckets),
            StateMessage::Want { owner, after } => self.on_want(view, to, owner, after),
            StateMessage::Have { .. } | StateMessage::Segment(_) => {}
        }
        self.responses_sent += self.outbox.len() - before;
    }

    /// Sends `to` the next burst of segments of `owner`'s state, with the records that follow `after`.
    fn on_want(&mut self, view: NodeView<'_>, to: SocketAddr, owner: SocketAddr, after: StateRank) {
        let Some((head, log)) = self.held_state(owner).map(|(head, log)| (head, log.clone())) else {
            return;
        };
        let (after_epoch, after_version) = after;
        let from = if head.epoch == after_epoch { after_version } else { 0 };

        let segments = if let Some(pin) = self.pins.resume_transfer(view.now, to, owner, after) {
            let segments = next_burst(view, (pin.head, &pin.log), after_version);
            pin.is_fully_sent = reaches_end(&segments);
            segments
        } else if head.epoch < after_epoch || (from >= head.version && from > 0) {
            // The requester has this state or a newer one. The test `from > 0` lets a state without records be sent.
            return;
        } else {
            self.begin_transfer(view, to, (head, &log), from)
        };

        let is_outdated = reaches_end(&segments) && segments[0].head != head;
        for segment in segments {
            self.send(view, to, &StateMessage::Segment(segment));
        }

        // If the pinned copy that was just completed is outdated, the newer state is announced. A busy agent skips
        // this, and leaves it to the changes that other members forward.
        if is_outdated && self.responses_sent < RESPONSES_MAX / 2 {
            self.send(view, to, &StateMessage::Have { head, is_news: true });
        }
    }

    /// Returns the first burst of a transfer. Unless one datagram holds everything, it also pins the state, that is,
    /// keeps this copy for the rest of the transfer.
    fn begin_transfer(
        &mut self,
        view: NodeView<'_>,
        to: SocketAddr,
        (head, log): (StateHead, &StateLog),
        from: u64,
    ) -> Vec<Segment> {
        let mut segments = next_burst(view, (head, log), from);
        if segments.len() > 1
            && let Some(pin) = self.pins.begin_transfer(view.now, to, (head, log.clone()), from)
        {
            // If there was no room for another pin, the requester shares an older copy.
            if pin.head != head {
                segments = next_burst(view, (pin.head, &pin.log), from);
            }
            pin.is_fully_sent = reaches_end(&segments);
        }

        segments
    }
}

/// Returns up to `BURST_SEGMENTS_MAX` consecutive segments that begin after the version `from`. The last one is marked
/// as such.
fn next_burst(view: NodeView<'_>, (head, log): (StateHead, &StateLog), mut from: u64) -> Vec<Segment> {
    let mut segments = Vec::new();
    while segments.last().is_none_or(|last: &Segment| !last.is_last) {
        let segment = log.segment_after(head, from, view.message_room());
        from = segment.to;
        segments.push(Segment {
            is_last: from == head.version || segments.len() + 1 == BURST_SEGMENTS_MAX,
            ..segment
        });
    }
    segments
}

/// Returns true if a burst reaches the end of its state.
fn reaches_end(burst: &[Segment]) -> bool {
    burst.last().is_some_and(|last| last.to == last.head.version)
}
