//! Forwards changes of state in the same way as events: at once, to random members and to the successor on the ring of
//! addresses.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Fanout, Instant, MemberState};

use super::{NodeView, Replicator};
use crate::state::wire::{Segment, StateMessage, StateRank};

/// The average time between two flushes, each of which sends waiting changes. Changes in between travel together.
const FLUSH_INTERVAL: Duration = Duration::from_millis(20);
/// The number of flushes that may follow each other without a pause.
const FLUSH_BURST: u32 = 8;

/// The number of datagrams per receiver that a flush fills with the changes themselves. Further changes are only
/// announced.
const CHANGE_DATAGRAMS_MAX: usize = 2;
/// The number of datagrams per receiver that a flush fills in total.
const FLUSH_DATAGRAMS_MAX: usize = 4;

/// A change that is to be forwarded.
#[derive(Debug, Clone, Copy)]
pub(super) struct QueuedChange {
    /// The epoch and version of the state before the change.
    before: StateRank,
    /// The member that the change came from, which need not be sent it again.
    source: SocketAddr,
}

impl Replicator {
    /// Queues a change of `owner`'s state for forwarding. It is merged with a change of that owner that is still
    /// waiting.
    pub(super) fn queue_news(&mut self, owner: SocketAddr, before: StateRank, source: SocketAddr) {
        self.news
            .push(owner, QueuedChange { before, source }, |waiting, later| {
                waiting.source = later.source;
            });
    }

    /// Flushes the waiting changes as far as the rate limit allows. Returns the time of the next flush, if one has to
    /// wait.
    pub(super) fn advance_news(&mut self, view: NodeView<'_>) -> Option<Instant> {
        while !self.news.is_empty() && view.node.live_members() > 1 {
            // Each flush advances `flush_clock` by one interval. It may run ahead of the present by one burst.
            let due = self.flush_clock - FLUSH_INTERVAL * (FLUSH_BURST - 1);
            if due > view.now {
                return Some(due);
            }

            self.flush_clock = self.flush_clock.max(view.now) + FLUSH_INTERVAL;
            self.flush_news(view);
        }
        None
    }

    /// Sends one batch of waiting changes to the successor and to random members.
    fn flush_news(&mut self, view: NodeView<'_>) {
        let mut messages = Vec::new();
        let mut len = 0;
        while len < FLUSH_DATAGRAMS_MAX * view.message_room()
            && let Some((owner, QueuedChange { before: (epoch, version), source })) = self.news.pop()
        {
            let Some((head, log)) = self.held_state(owner) else {
                continue;
            };

            let from = if epoch == head.epoch { version } else { 0 };
            let has_room = len < CHANGE_DATAGRAMS_MAX * view.message_room();
            let segment = has_room.then(|| log.segment_after(head, from, view.message_room()));
            // A segment is sent only if it holds the whole change.
            let message = match segment.filter(|segment| segment.to == head.version) {
                Some(segment) => StateMessage::Segment(Segment { is_news: true, ..segment }),
                None => StateMessage::Have { head, is_news: true },
            };

            let bytes = message.to_bytes();
            len += bytes.len();
            // The owner and the source already know the change, so it is not sent to them.
            messages.push(([owner, source], bytes));
        }

        let successor = self.successor(view);
        let fanout = Fanout::Logarithmic.calls(&view.node.local(), view.node.live_members()) as usize;
        let others = self.random_peers(view).filter(|&peer| Some(peer) != successor);
        for to in successor.into_iter().chain(others).take(fanout) {
            for (_, bytes) in messages.iter().filter(|(informed, _)| !informed.contains(&to)) {
                self.send_bytes(view, to, bytes);
            }
        }
    }

    /// Returns the next alive member on the ring.
    fn successor(&mut self, NodeView { node, .. }: NodeView<'_>) -> Option<SocketAddr> {
        if self.successor.is_none() {
            let alive = node
                .members()
                .filter(|member| member.state == MemberState::Alive)
                .map(|member| member.addr);
            let others = alive.filter(|member| *member != node.local());
            self.successor = others.min_by_key(|&member| (member < node.local(), member));
        }
        self.successor
    }
}
