//! A queue of the items that a node still has to gossip, ordered so that the least often sent items go first.
//!
//! SWIM §4.1 piggybacks each update a limited number of times and prefers updates that were sent less often. An item is
//! a *slot*: an index into the caller's table of members or events. There is one queue for each number of
//! transmissions.
//!
//! Removal is lazy. Each insertion gets a unique number, its *ticket*, and only the entry with an item's newest ticket
//! is valid. Removing an item or queueing it again leaves an outdated entry behind, which is discarded later.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// The maximum number of items that are skipped in search of a smaller one for the last bytes of a datagram. Without a
/// limit, a datagram with a few bytes left would cost a scan of the whole backlog.
pub(crate) const SKIPS_MAX: usize = 8;

/// The value at which an item's transmission count saturates.
pub(crate) const TRANSMISSIONS_MAX: u8 = 254;

/// The queues are compacted when they hold more outdated entries than the number of items plus this margin.
const OUTDATED_MAX: usize = 64;

/// The capacity above which an empty backlog frees its memory.
const IDLE_CAPACITY_MAX: usize = 1024;

/// The slot of a queued item, and the ticket of this entry.
type BacklogEntry = (u32, u64);

/// Queue of slots with a limited number of transmissions each.
#[derive(Debug, Clone)]
pub(crate) struct Backlog {
    /// `queues[n]` holds the items that have been sent n times.
    queues: Vec<VecDeque<BacklogEntry>>,
    /// The newest ticket of each queued item.
    tickets: HashMap<u32, u64, FixedState>,
    next_ticket: u64,
    /// The number of entries in all queues, outdated ones included.
    entry_count: usize,
    /// Items that were sent for the last time in the most recent call of `offer`.
    finished: Vec<u32>,
    /// True if a call of `offer` would change nothing.
    is_settled: bool,
}

impl Default for Backlog {
    fn default() -> Self {
        Self {
            queues: Vec::new(),
            tickets: HashMap::with_hasher(FixedState::default()),
            next_ticket: 0,
            entry_count: 0,
            finished: Vec::new(),
            is_settled: true,
        }
    }
}

/// Result of offering an item to a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OfferOutcome {
    /// The item is in the datagram. `last` means that this was its last transmission, so it leaves the backlog.
    Sent { last: bool },
    /// The item does not fit. A smaller one may.
    Skip,
    /// Nothing more fits.
    Full,
}

impl Backlog {
    pub(crate) fn is_empty(&self) -> bool {
        self.tickets.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.tickets.len()
    }

    /// Returns true if `offer` would do nothing: its last call found the queues empty, and nothing was queued since.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_settled
    }

    /// Returns true if the item is queued, or was sent for the last time in the most recent call of `offer`.
    pub(crate) fn is_queued_or_finished(&self, slot: u32) -> bool {
        self.tickets.contains_key(&slot) || self.finished.contains(&slot)
    }

    /// Queues an item as never sent, replacing any earlier entry for it.
    pub(crate) fn insert(&mut self, slot: u32) {
        self.insert_sent(slot, 0);
    }

    /// Queues an item as already sent `transmissions` times, replacing any earlier entry for it.
    pub(crate) fn insert_sent(&mut self, slot: u32, transmissions: u8) {
        if self.entry_count > 2 * self.len() + OUTDATED_MAX {
            let tickets = &self.tickets;
            for queue in &mut self.queues {
                queue.retain(|(slot, ticket)| tickets.get(slot) == Some(ticket));
            }
            self.entry_count = self.len();
        }

        self.is_settled = false;
        self.next_ticket += 1;
        self.tickets.insert(slot, self.next_ticket);

        let queue = usize::from(transmissions.min(TRANSMISSIONS_MAX));
        if self.queues.len() <= queue {
            self.queues.resize_with(queue + 1, VecDeque::new);
        }
        self.queues[queue].push_back((slot, self.next_ticket));
        self.entry_count += 1;
    }

    /// Removes an item, if it is queued.
    pub(crate) fn remove(&mut self, slot: u32) {
        self.tickets.remove(&slot);
    }

    /// Removes the items for which `keeps` returns false.
    pub(crate) fn retain(&mut self, keeps: impl Fn(u32) -> bool) {
        self.tickets.retain(|&slot, _| keeps(slot));
    }

    /// Offers each item once to `send`, which tries to add it to a datagram. The least often sent items come first.
    /// `send` gets the slot and the number of transmissions, this one included. At most [`SKIPS_MAX`] items that do not
    /// fit are skipped, and the next such item ends the offer.
    #[inline]
    pub(crate) fn offer(&mut self, send: impl FnMut(u32, u8) -> OfferOutcome) {
        if !self.is_settled {
            self.offer_entries(send);
        }
    }

    /// Does the work of `offer` for a backlog that is not settled.
    #[inline(never)]
    fn offer_entries(&mut self, mut send: impl FnMut(u32, u8) -> OfferOutcome) {
        if self.is_empty() && self.tickets.capacity() > IDLE_CAPACITY_MAX {
            *self = Self { next_ticket: self.next_ticket, ..Self::default() };
        }

        self.finished.clear();
        self.is_settled = self.entry_count == 0;
        if self.is_settled {
            return;
        }

        let mut skipped = [(0, 0); SKIPS_MAX];
        let mut skip_count = 0;
        // A sent item moves to the end of the next queue, and must not be offered twice. So the length of each queue is
        // read before items move into it.
        let mut queue_len = self.queues.first().map_or(0, VecDeque::len);
        for times_sent in 0..self.queues.len() {
            let next_queue_len = self.queues.get(times_sent + 1).map_or(0, VecDeque::len);
            let first_skip = skip_count;
            let mut ended = false;

            for _ in 0..queue_len {
                let Some(entry) = self.queues[times_sent].pop_front() else {
                    break;
                };
                let (slot, ticket) = entry;
                if self.tickets.get(&slot) != Some(&ticket) {
                    self.entry_count -= 1;
                    continue;
                }

                let transmissions = times_sent as u8 + 1;
                match send(slot, transmissions) {
                    OfferOutcome::Sent { last: true } => {
                        self.tickets.remove(&slot);
                        self.entry_count -= 1;
                        self.finished.push(slot);
                    }
                    OfferOutcome::Sent { last: false } => {
                        let next_queue = usize::from(transmissions.min(TRANSMISSIONS_MAX));
                        if self.queues.len() <= next_queue {
                            self.queues.push(VecDeque::new());
                        }
                        self.queues[next_queue].push_back(entry);
                    }
                    OfferOutcome::Skip if skip_count < SKIPS_MAX => {
                        skipped[skip_count] = entry;
                        skip_count += 1;
                    }
                    OfferOutcome::Skip | OfferOutcome::Full => {
                        self.queues[times_sent].push_front(entry);
                        ended = true;
                        break;
                    }
                }
            }

            // Skipped items return to the front of their queue, in their original order.
            for &entry in skipped[first_skip..skip_count].iter().rev() {
                self.queues[times_sent].push_front(entry);
            }

            if ended {
                return;
            }
            queue_len = next_queue_len;
        }
    }

    /// Returns the queued items with their numbers of transmissions, in the order in which they would be offered.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, u8)> + '_ {
        self.queues.iter().zip(0..).flat_map(move |(queue, sent)| {
            queue
                .iter()
                .filter(|(slot, ticket)| self.tickets.get(slot) == Some(ticket))
                .map(move |&(slot, _)| (slot, sent))
        })
    }
}

#[cfg(test)]
mod tests;
