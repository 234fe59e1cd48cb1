//! Transfers of states. The receiver asks for each burst of segments, and the sender remembers nothing.

use std::net::SocketAddr;

use gossip_core::Instant;

use super::{Replicator, View};
use crate::state::fetch::{BURST, Fetch, Offer};
use crate::state::wire::{Message, Rank, Segment};

/// Most datagrams that are asked for at a time. They fit into Linux's default receive buffer.
const WINDOW: usize = 64;

/// Requests without progress after which other members are asked, and after which a transfer is abandoned.
const FAILURES_PER_SOURCE: u8 = 2;
const FAILURES_MAX: u8 = 16;

/// Most memory for unfinished transfers, bytes.
const UNFINISHED_MAX: usize = 16 << 20;

impl Replicator {
    pub(super) fn on_offer(&mut self, view: View<'_>, offer: Offer) {
        if self.store.admit(view.now, view.node, offer.head).is_none() {
            return;
        }
        match self.fetches.get_mut(&offer.head.owner) {
            Some(fetch) => merge(fetch.next.get_or_insert(offer), offer),
            None => self.offers.push(offer.head.owner, offer, merge),
        }
    }

    pub(super) fn on_segment(&mut self, view: View<'_>, source: SocketAddr, segment: Segment) {
        let offer = Offer { head: segment.head, source, is_news: segment.is_news };
        let Some(base) = self.store.admit(view.now, view.node, offer.head) else { return };
        let (owner, epoch) = (offer.head.owner, offer.head.epoch);
        let running = self.fetches.remove(&owner);
        let was_running = running.is_some();
        let mut fetch = running.filter(|it| it.offer.head.epoch >= epoch).unwrap_or(Fetch::new(offer, base, view.now));
        let progress = if fetch.offer.head.epoch == epoch { fetch.receive(segment) } else { None };
        fetch.offer.is_news |= offer.is_news;
        if fetch.is_complete() {
            return self.finish(view, fetch);
        }
        if !was_running {
            return self.on_offer(view, offer);
        }
        if fetch.size() + self.fetches.values().map(Fetch::size).sum::<usize>() > UNFINISHED_MAX {
            self.abandoned += 1;
            return;
        }
        if let Some(has_ended) = progress {
            (fetch.offer.source, fetch.failures) = (source, 0);
            fetch.due = view.now + view.node.config().gossip_interval;
            if has_ended {
                self.send(view, source, &fetch.want());
            }
        } else if offer.is_news {
            merge(fetch.next.get_or_insert(offer), offer);
        }
        self.fetches.insert(owner, fetch);
    }

    fn finish(&mut self, view: View<'_>, fetch: Fetch) {
        let (Offer { head, source, is_news }, next) = (fetch.offer, fetch.next);
        let before = self.store.get(head.owner).map(|(head, _)| head.rank()).unwrap_or_default();
        let is_applied = fetch.finish().is_some_and(|patch| self.store.apply(view.now, view.node, patch));
        // What comes from its owner may be known to nobody else yet.
        if is_applied && (is_news || source == head.owner || next.is_some_and(|next| next.is_news)) {
            self.announce(head.owner, before, source);
        }
        if let Some(next) = next {
            self.on_offer(view, next);
        }
    }

    pub(super) fn advance_fetches(&mut self, view: View<'_>) -> Option<Instant> {
        let due = view.now + view.node.config().gossip_interval;
        let overdue: Vec<_> = self.fetches.extract_if(.., |_, fetch| fetch.due <= view.now).collect();
        for (owner, mut fetch) in overdue {
            fetch.failures += 1;
            if fetch.failures > FAILURES_MAX {
                self.abandoned += 1;
                continue;
            }
            let to = match (fetch.failures / FAILURES_PER_SOURCE, fetch.failures % 2) {
                (0, _) => fetch.offer.source,
                (_, 0) => fetch.next.unwrap_or(fetch.offer).source,
                _ => self.peers(view).next().unwrap_or(owner),
            };
            self.send(view, to, &fetch.want());
            fetch.due = due;
            self.fetches.insert(owner, fetch);
        }
        let mut weight: usize = self.fetches.values().map(Fetch::weight).sum();
        while weight + BURST <= WINDOW
            && let Some((owner, offer)) = self.offers.pop()
        {
            let Some(base) = self.store.admit(view.now, view.node, offer.head) else { continue };
            let fetch = Fetch::new(offer, base, due);
            weight += fetch.weight();
            self.send(view, offer.source, &fetch.want());
            self.fetches.insert(owner, fetch);
        }
        self.fetches.values().map(|fetch| fetch.due).min()
    }

    pub(super) fn on_want(&mut self, view: View<'_>, to: SocketAddr, owner: SocketAddr, (epoch, version): Rank) {
        let Some((head, log)) = self.state_of(owner) else { return };
        let mut from = if head.epoch == epoch { version } else { 0 };
        // A state without any record is sent too.
        if head.epoch < epoch || (from >= head.version && from > 0) {
            return;
        }
        let mut segments = Vec::new();
        while segments.last().is_none_or(|last: &Segment| !last.is_last) {
            let segment = log.segment(head, from, view.room());
            from = segment.to;
            segments.push(Segment { is_last: from == head.version || segments.len() + 1 == BURST, ..segment });
        }
        segments.into_iter().for_each(|segment| self.send(view, to, &Message::Segment(segment)));
    }
}

/// Keeps the offer of the newer state. It is news if either is.
fn merge(waiting: &mut Offer, later: Offer) {
    let is_news = waiting.is_news || later.is_news;
    *waiting = Offer { is_news, ..if later.head.rank() >= waiting.head.rank() { later } else { *waiting } };
}
