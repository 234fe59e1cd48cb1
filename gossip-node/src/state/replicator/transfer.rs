//! The receiver's side of a transfer of state: it requests one burst of segments after another, and repeats requests
//! that fail. The sender's side is in `serve`.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::Instant;

use super::{NodeView, Replicator};
use crate::state::fetch::{BURST_SEGMENTS_MAX, StateFetch, StateOffer};
use crate::state::wire::Segment;

/// The maximum number of datagrams that all transfers together request at a time. They fit into Linux's default receive
/// buffer.
const REQUESTED_DATAGRAMS_MAX: usize = 64;

/// The number of failed requests after which other members are asked, if nothing has arrived yet.
const FAILURES_PER_SOURCE: u8 = 2;
/// The number of failed requests after which other members are asked, once something has arrived. It is higher because
/// their state may be newer, which can make the received data worthless.
const FAILURES_AFTER_PROGRESS: u8 = 8;

/// The number of requests without progress after which a transfer is abandoned.
pub(super) const FAILURES_MAX: u8 = 16;

/// The time to wait for a missing segment after the last segment of its response has arrived.
const REORDER_WINDOW: Duration = Duration::from_millis(5);

/// The maximum memory for unfinished transfers, in bytes.
const UNFINISHED_BYTES_MAX: usize = 16 << 20;

impl Replicator {
    /// Handles a member's announcement of a state. If the state is wanted, its transfer is queued, or follows the
    /// running transfer of the same owner.
    pub(in crate::state) fn on_offer(&mut self, view: NodeView<'_>, offer: StateOffer) {
        if self.store.admit(view.now, view.node, offer.head).is_none() {
            return;
        }

        match self.fetches.get_mut(&offer.head.owner) {
            Some(fetch) => merge_offers(fetch.next_offer.get_or_insert(offer), offer),
            None => self.offers.push(offer.head.owner, offer, merge_offers),
        }
    }

    /// Adds a segment to the transfer of its owner's state. The segment may be a requested one or a forwarded change.
    pub(super) fn on_segment(&mut self, view: NodeView<'_>, source: SocketAddr, segment: Segment) {
        let offer = StateOffer {
            head: segment.head,
            source,
            is_news: segment.is_news,
        };
        let Some(base_version) = self.store.admit(view.now, view.node, offer.head) else {
            return;
        };
        let owner = offer.head.owner;
        let epoch = offer.head.epoch;

        let is_setback = self
            .fetches
            .get(&owner)
            .is_some_and(|fetch| sets_back(fetch, offer, &segment));
        if is_setback {
            return self.on_offer(view, offer);
        }

        let running = self.fetches.remove(&owner);
        let was_running = running.is_some();
        let mut fetch = running
            .filter(|fetch| fetch.offer.head.epoch >= epoch)
            .unwrap_or(StateFetch::new(offer, base_version, view.now));
        // This is `None` if the segment brings no progress. Otherwise it says whether the response has ended.
        let progress = if fetch.offer.head.epoch == epoch {
            fetch.receive(segment)
        } else {
            None
        };
        fetch.offer.is_news |= offer.is_news;

        if fetch.is_complete() {
            return self.finish_fetch(view, fetch);
        }

        // A segment that belongs to no transfer, and is not complete by itself, counts only as an announcement.
        if !was_running {
            return self.on_offer(view, offer);
        }

        let other_fetches_size: usize = self.fetches.values().map(StateFetch::size).sum();
        if fetch.size() + other_fetches_size > UNFINISHED_BYTES_MAX {
            self.abandoned_transfers += 1;
            return;
        }

        if let Some(has_ended) = progress {
            if fetch.newest_head == Some(offer.head) {
                fetch.offer.source = source;
            }
            fetch.retry_at = view.now + view.node.config().gossip_interval;
            fetch.failures = 0;
            if has_ended {
                self.send(view, fetch.offer.source, &fetch.next_request());
            }
        } else if offer.is_news {
            merge_offers(fetch.next_offer.get_or_insert(offer), offer);
        }

        if fetch.detect_new_gap() {
            fetch.retry_at = fetch.retry_at.min(view.now + REORDER_WINDOW);
        }

        self.fetches.insert(owner, fetch);
    }

    /// Stores the result of a complete transfer, forwards it if it is new, and takes up the next offer for that owner.
    fn finish_fetch(&mut self, view: NodeView<'_>, fetch: StateFetch) {
        let StateOffer { head, source, is_news } = fetch.offer;
        let next = fetch.next_offer;
        let before = self.store.get(head.owner).map_or_default(|(head, _)| head.rank());
        let is_applied = fetch
            .finish()
            .is_some_and(|patch| self.store.apply(view.now, view.node, patch));

        // A state that comes straight from its owner is forwarded too, because no other member may know it yet.
        if is_applied && (is_news || source == head.owner || next.is_some_and(|next| next.is_news)) {
            self.queue_news(head.owner, before, source);
        }

        if let Some(next) = next {
            self.on_offer(view, next);
        }
    }

    /// Repeats the requests that are overdue, and starts waiting transfers as far as `REQUESTED_DATAGRAMS_MAX` allows.
    /// Returns the next deadline.
    pub(super) fn advance_fetches(&mut self, view: NodeView<'_>) -> Option<Instant> {
        let retry_at = view.now + view.node.config().gossip_interval;
        let overdue: Vec<_> = self
            .fetches
            .extract_if(.., |_, fetch| fetch.retry_at <= view.now)
            .collect();
        for (owner, mut fetch) in overdue {
            fetch.failures += 1;
            if fetch.failures > FAILURES_MAX {
                self.abandoned_transfers += 1;
                continue;
            }

            // After too many failures, the requests alternate between the source of the latest offer and a random
            // member.
            let to = if fetch.failures < source_failures_max(&fetch) {
                fetch.offer.source
            } else if fetch.failures.is_multiple_of(2) {
                fetch.next_offer.unwrap_or(fetch.offer).source
            } else {
                self.random_peers(view).next().unwrap_or(owner)
            };
            self.send(view, to, &fetch.next_request());
            fetch.retry_at = retry_at;
            self.fetches.insert(owner, fetch);
        }

        let mut requested_datagrams: usize = self.fetches.values().map(StateFetch::expected_datagrams).sum();
        while requested_datagrams + BURST_SEGMENTS_MAX <= REQUESTED_DATAGRAMS_MAX
            && let Some((owner, offer)) = self.offers.pop()
        {
            let Some(base_version) = self.store.admit(view.now, view.node, offer.head) else {
                continue;
            };
            let fetch = StateFetch::new(offer, base_version, retry_at);
            requested_datagrams += fetch.expected_datagrams();
            self.send(view, offer.source, &fetch.next_request());
            self.fetches.insert(owner, fetch);
        }

        self.fetches.values().map(|fetch| fetch.retry_at).min()
    }
}

/// Returns the number of failed requests after which a transfer turns to other members. The transfer's `newest_head` is
/// `None` until a segment has been applied.
fn source_failures_max(fetch: &StateFetch) -> u8 {
    if fetch.newest_head.is_some() {
        FAILURES_AFTER_PROGRESS
    } else {
        FAILURES_PER_SOURCE
    }
}

/// Returns true if a segment would set a transfer back, because it belongs to a newer state and does not complete it. A
/// requested segment is accepted all the same if it comes from the transfer's source, or if the transfer is not making
/// progress.
fn sets_back(fetch: &StateFetch, offer: StateOffer, segment: &Segment) -> bool {
    let goal = fetch.newest_head.unwrap_or(fetch.offer.head);
    let is_later_epoch = offer.head.epoch > goal.epoch;
    // A segment covers the versions above `from` and up to `to`. In a later epoch, it has to cover all of them.
    let completes = if is_later_epoch {
        segment.from == 0 && segment.to == offer.head.version
    } else {
        fetch.is_completed_by(segment)
    };
    let is_asked = offer.source == fetch.offer.source
        || fetch.newest_head.is_none()
        || fetch.failures >= source_failures_max(fetch);

    offer.head.rank() > goal.rank() && !completes && (offer.is_news || !is_asked)
}

/// Keeps the offer of the newer state in `waiting`. The result is marked for forwarding (`is_news`) if either offer
/// was.
fn merge_offers(waiting: &mut StateOffer, later: StateOffer) {
    let is_news = waiting.is_news || later.is_news;
    if later.head.rank() >= waiting.head.rank() {
        *waiting = later;
    }
    waiting.is_news = is_news;
}
