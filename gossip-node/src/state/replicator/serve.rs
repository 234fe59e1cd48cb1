//! Responds to other members' requests for digests, lists and records of state, at a bounded rate.

use std::net::SocketAddr;

use gossip_core::Instant;

use super::{Replicator, View};
use crate::state::fetch::BURST;
use crate::state::log::Log;
use crate::state::wire::{Head, Message, Rank, Segment};

/// The maximum number of datagrams that are sent as responses in one gossip interval.
const RESPONSES_MAX: usize = 1024;

impl Replicator {
    /// Serves a request if the rate limit allows it. Otherwise a `Want` waits for the next interval, and any other
    /// request is dropped.
    pub(super) fn respond(&mut self, view: View<'_>, to: SocketAddr, request: Message) {
        self.advance_responses(view);
        if self.responses_sent < RESPONSES_MAX {
            return self.serve(view, to, request);
        }

        self.deferred += 1;
        // Without this queue, a member that repeats its request once per interval could always arrive too late.
        if let Message::Want { owner, after } = request {
            self.wants.push((to, owner), after, |waiting, later| *waiting = later);
        }
    }

    /// Serves the queued requests as far as the rate limit allows. Returns the start of the next interval if some still
    /// wait.
    pub(super) fn advance_responses(&mut self, view: View<'_>) -> Option<Instant> {
        if view.now >= self.response_interval_end {
            self.responses_sent = 0;
        }

        while self.responses_sent < RESPONSES_MAX {
            let ((to, owner), after) = self.wants.pop()?;
            self.serve(view, to, Message::Want { owner, after });
        }

        (!self.wants.is_empty()).then_some(self.response_interval_end)
    }

    fn serve(&mut self, view: View<'_>, to: SocketAddr, request: Message) {
        if view.now >= self.response_interval_end {
            self.response_interval_end = view.now + view.node.config().gossip_interval;
        }

        let before = self.outbox.len();
        match request {
            Message::Digest(digest) => self.on_digest(view, to, digest),
            Message::Buckets(digests) => self.on_buckets(view, to, &digests),
            Message::List { bits, buckets } => self.list(view, to, bits, buckets),
            Message::Want { owner, after } => self.on_want(view, to, owner, after),
            Message::Have { .. } | Message::Segment(_) => {}
        }
        self.responses_sent += self.outbox.len() - before;
    }

    /// Sends `to` the next burst of segments of `owner`'s state, with the records that follow `after`.
    fn on_want(&mut self, view: View<'_>, to: SocketAddr, owner: SocketAddr, after: Rank) {
        let Some((head, log)) = self.state_of(owner).map(|(head, log)| (head, log.clone())) else {
            return;
        };
        let (after_epoch, after_version) = after;
        let from = if head.epoch == after_epoch { after_version } else { 0 };

        let segments = if let Some(pin) = self.pins.get(view.now, to, owner, after) {
            let segments = burst(view, (pin.head, &pin.log), after_version);
            pin.is_sent = is_whole(&segments);
            segments
        } else if head.epoch < after_epoch || (from >= head.version && from > 0) {
            // The requester has this state or a newer one. The test `from > 0` lets a state without records be sent.
            return;
        } else {
            self.begin(view, to, (head, &log), from)
        };

        let is_outdated = is_whole(&segments) && segments[0].head != head;
        for segment in segments {
            self.send(view, to, &Message::Segment(segment));
        }

        // If the pinned copy that was just completed is outdated, the newer state is announced. A busy agent skips
        // this, and leaves it to the changes that other members forward.
        if is_outdated && self.responses_sent < RESPONSES_MAX / 2 {
            self.send(view, to, &Message::Have { head, is_news: true });
        }
    }

    /// Returns the first burst of a transfer. Unless one datagram holds everything, it also pins the state, that is,
    /// keeps this copy for the rest of the transfer.
    fn begin(&mut self, view: View<'_>, to: SocketAddr, (head, log): (Head, &Log), from: u64) -> Vec<Segment> {
        let mut segments = burst(view, (head, log), from);
        if segments.len() > 1
            && let Some(pin) = self.pins.begin(view.now, to, (head, log.clone()), from)
        {
            // If there was no room for another pin, the requester shares an older copy.
            if pin.head != head {
                segments = burst(view, (pin.head, &pin.log), from);
            }
            pin.is_sent = is_whole(&segments);
        }

        segments
    }
}

/// Returns up to `BURST` consecutive segments that begin after the version `from`. The last one is marked as such.
fn burst(view: View<'_>, (head, log): (Head, &Log), mut from: u64) -> Vec<Segment> {
    let mut segments = Vec::new();
    while segments.last().is_none_or(|last: &Segment| !last.is_last) {
        let segment = log.segment(head, from, view.room());
        from = segment.to;
        segments.push(Segment {
            is_last: from == head.version || segments.len() + 1 == BURST,
            ..segment
        });
    }
    segments
}

/// Returns true if a burst reaches the end of its state.
fn is_whole(burst: &[Segment]) -> bool {
    burst.last().is_some_and(|last| last.to == last.head.version)
}
