//! Forwarding of changes, like that of events: at once, to the successor on the ring and to random members.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Fanout, Instant, MemberState};

use super::{Replicator, View};
use crate::state::wire::{Message, Rank, Segment};

/// Time between two flushes in the long run, and those that may come at once. Changes in between travel together.
const FLUSH_INTERVAL: Duration = Duration::from_millis(20);
const FLUSH_BURST: u32 = 8;

/// Datagrams per receiver in a flush: those with changes, and all. The others only announce changes.
const CHANGES_MAX: usize = 2;
const DATAGRAMS_MAX: usize = 4;

/// A change that is to be forwarded.
#[derive(Debug, Clone, Copy)]
pub(super) struct News {
    before: Rank,
    source: SocketAddr,
}

impl Replicator {
    pub(super) fn announce(&mut self, owner: SocketAddr, before: Rank, source: SocketAddr) {
        self.news.push(owner, News { before, source }, |waiting, later| waiting.source = later.source);
    }

    pub(super) fn advance_news(&mut self, view: View<'_>) -> Option<Instant> {
        while !self.news.is_empty() && view.node.live_members() > 1 {
            let due = self.paid - FLUSH_INTERVAL * (FLUSH_BURST - 1);
            if due > view.now {
                return Some(due);
            }
            self.paid = self.paid.max(view.now) + FLUSH_INTERVAL;
            self.flush(view);
        }
        None
    }

    fn flush(&mut self, view: View<'_>) {
        let (mut messages, mut len) = (Vec::new(), 0);
        while len < DATAGRAMS_MAX * view.room()
            && let Some((owner, News { before: (epoch, version), source })) = self.news.pop()
        {
            let Some((head, log)) = self.state_of(owner) else { continue };
            let segment = (len < CHANGES_MAX * view.room())
                .then(|| log.segment(head, if epoch == head.epoch { version } else { 0 }, view.room()));
            let message = match segment.filter(|segment| segment.to == head.version) {
                Some(segment) => Message::Segment(Segment { is_news: true, ..segment }),
                None => Message::Have { head, is_news: true },
            };
            let bytes = message.to_bytes();
            len += bytes.len();
            messages.push(([owner, source], bytes));
        }
        let successor = self.successor(view);
        let count = Fanout::Logarithmic.calls(&view.node.local(), view.node.live_members()) as usize;
        let others = self.peers(view).filter(|&peer| Some(peer) != successor);
        for to in successor.into_iter().chain(others).take(count) {
            for (_, bytes) in messages.iter().filter(|(informed, _)| !informed.contains(&to)) {
                self.send_bytes(view, to, bytes);
            }
        }
    }

    /// Unlike the core's ring, this one skips members that do not replicate state.
    fn successor(&mut self, View { node, .. }: View<'_>) -> Option<SocketAddr> {
        if self.successor.is_none_or(|member| node.lacks_extensions(&member)) {
            let alive = node.members().filter(|member| member.state == MemberState::Alive).map(|member| member.addr);
            let able = alive.filter(|member| *member != node.local() && !node.lacks_extensions(member));
            self.successor = able.min_by_key(|&member| (member < node.local(), member));
        }
        self.successor
    }
}
