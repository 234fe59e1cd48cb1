//! Anti-entropy: two nodes find and exchange the *items* (members and events) that only one of them knows, at a cost
//! proportional to the difference.
//!
//! Items are divided into 2^`bits` *buckets* by their hash, and `buckets` is a bit mask that selects some of them. One
//! *exchange* runs as follows:
//!
//! ```text
//!   A (its digest differs)                      B
//!     SyncOpen: digests of A's buckets ──────▶
//!                                     ◀─────── SyncSketch: symbols of what B has in the buckets that differ
//!     [SyncMore: they were too few    ───────▶
//!                                     ◀─────── SyncSketch: the next ones]
//!     SyncWant: what A lacks; with it what B lacks ─▶
//!                                     ◀─────── SyncWant: nothing; with it what A lacks
//! ```
//! In small clusters, or if the two nodes have little in common, a list of all items in the differing buckets is
//! shorter than a sketch. Then the nodes send lists instead (`SyncList`). B keeps no state between two messages.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::transmit::{ListCursor, ListScope, MessageContent, MissingItems, SketchBatch};
use super::{Node, NodePhase};
use crate::base::time::Instant;
use crate::config::Config;
use crate::members::Slot;
use crate::model::address::Address;
use crate::reconcile::digest::{bucket_bits, estimate_difference, identity, is_in_buckets};
use crate::reconcile::sketch::{self, Item, SetDifference, Symbol};
use crate::wire::{Message, Reader, SEALED_HEADER_LEN, SYMBOL_LEN, SYMBOLS_MAX, TAG_LEN, message_max};

/// The maximum number of datagrams that other nodes may request between two gossip rounds. It is more than the longest
/// exchange takes, and is limited because the requests may be forged. A refused node finds another member, or asks
/// again.
const GRANTED_DATAGRAMS_MAX: u8 = 32;

/// The number of datagrams that a list counts as against `GRANTED_DATAGRAMS_MAX`, however long it is.
const LIST_COST: u8 = 4;

/// The maximum number of times that the pause between fruitless exchanges doubles. In a quiet cluster, the pause grows
/// to 64 times `gossip_interval`.
const PAUSE_DOUBLINGS_MAX: u8 = 6;

/// The maximum number of late sketches that are counted. Each one doubles the time for which a response is awaited.
const LATE_SKETCHES_MAX: u8 = 3;

/// The maximum number of datagrams of symbols that one `SyncMore` requests.
const SKETCH_DATAGRAMS_MAX: u8 = 8;

/// The maximum number of symbols in one datagram, however long it may be.
const SYMBOLS_PER_DATAGRAM_MAX: u32 = 128;

/// The approximate length of a member in a list: a tag, and the part of its address that differs from the previous
/// address.
const MEMBER_BYTES: usize = 6;

/// Approximate length of an event in a list, without its payload.
const EVENT_BYTES: usize = 20;

/// Returns true if an exchange is to use short datagrams, given the number of fruitless and unanswered exchanges before
/// it. After a failure every second exchange is short, because the path may lose long datagrams.
const fn uses_short_datagrams(fruitless: u8, unanswered: u8) -> bool {
    (fruitless ^ unanswered) & 1 == 1
}

/// State of anti-entropy at one node.
#[derive(Debug)]
pub(super) struct AntiEntropy<A> {
    /// Start of the last exchange that this node opened.
    opened_at: Option<Instant>,
    /// The value of `Node::items_learnt` when that exchange was opened.
    learnt_at_open: u64,
    /// True if the last exchange was answered.
    answered: bool,
    /// The number of exchanges in a row that were answered but brought nothing new.
    fruitless_streak: u8,
    /// The digest differences that the fruitless exchanges tried to repair, as a bit set indexed by the difference
    /// modulo 64.
    tried_differences: u64,
    /// The number of exchanges in a row that got no answer.
    unanswered_streak: u8,
    /// The number of short datagrams that brought new items since the last exchange began.
    useful_short_datagrams: u8,
    /// The number of sketches that came too late, or unrequested, since the last answered exchange.
    late_sketches: u8,
    running: Option<SyncExchange<A>>,
    /// The number of datagrams that other nodes were allowed to request since the last gossip round.
    granted_datagrams: u8,
}

/// An exchange that this node opened.
#[derive(Debug)]
struct SyncExchange<A> {
    peer: A,
    /// The base-2 logarithm of the number of buckets.
    bits: u8,
    /// The bit mask of the buckets that the sketch covers.
    buckets: u64,
    /// The symbols received so far, from the first one on and without gaps.
    symbols: Vec<Symbol>,
    /// The peer's digest when it computed the symbols. If the digest changes, later symbols do not match the earlier
    /// ones.
    peer_digest: u32,
    /// Symbols that arrived out of order, with the index of each datagram's first symbol. There are at most seven such
    /// datagrams.
    early_symbols: Vec<(u32, Vec<Symbol>)>,
    /// The number of datagrams of symbols that have arrived.
    datagrams_received: u8,
    /// The number of datagrams of symbols that are still expected.
    datagrams_expected: u8,
    /// The time at which the last datagram of symbols arrived.
    last_received_at: Option<Instant>,
}

impl<A> AntiEntropy<A> {
    pub(super) const fn new() -> Self {
        Self {
            opened_at: None,
            learnt_at_open: 0,
            answered: false,
            fruitless_streak: 0,
            tried_differences: 0,
            unanswered_streak: 0,
            useful_short_datagrams: 0,
            late_sketches: 0,
            running: None,
            granted_datagrams: 0,
        }
    }

    pub(super) fn on_gossip_round(&mut self) {
        self.granted_datagrams = 0;
    }

    /// Returns true if the running exchange is likely to continue, because symbols have just arrived or responses tend
    /// to be late.
    fn awaits_response(&self, now: Instant, config: &Config) -> bool {
        let Some(SyncExchange { last_received_at: heard, .. }) = self.running else {
            return false;
        };

        let is_recent = |at: Option<Instant>, span| at.is_some_and(|at| now.since(at) < span);
        let is_slow = self.late_sketches > 0 && !self.answered;
        is_recent(heard, config.probe_timeout)
            || (is_slow
                && is_recent(
                    heard.or(self.opened_at),
                    config.gossip_interval * (1 << self.late_sketches),
                ))
    }
}

impl<A: Address> Node<A> {
    /// Opens an exchange with a peer whose digest differs, unless the last exchange is too recent. `difference` is the
    /// xor of the two digests.
    ///
    /// The minimum pause since the last exchange follows these rules:
    /// - While this node has news to gossip, digests differ everywhere and the difference is likely to disappear by
    ///   itself, so the pause is longer. The same holds just after its successor has confirmed an event.
    /// - An unanswered exchange is repeated sooner than an answered one.
    /// - Each exchange that brings nothing new doubles the pause, because the difference may be impossible to repair,
    ///   for example if this node's store is full.
    /// - A `difference` that was not tried yet waits for at most `sync_interval`, so that peers with full stores do not
    ///   keep this node from exchanging with others.
    pub(super) fn maybe_open_exchange(&mut self, now: Instant, peer: A, difference: u32) {
        if self.config.sync_interval.is_zero() {
            return;
        }

        // A large difference takes several round trips. On a slow path, each new exchange would otherwise interrupt the
        // previous one.
        if self.anti_entropy.awaits_response(now, &self.config) {
            return;
        }

        let learnt = self.items_learnt();
        let quiet = !self.has_news() && !self.has_just_ended_gossip(now);
        let state = &mut self.anti_entropy;
        let nothing_learnt = learnt == state.learnt_at_open;
        let (fruitless, unanswered) = match (state.answered, nothing_learnt) {
            (true, false) => (0, 0),
            (true, true) => (state.fruitless_streak.saturating_add(1), 0),
            (false, true) => (state.fruitless_streak, state.unanswered_streak.saturating_add(1)),
            (false, false) => (0, state.unanswered_streak.saturating_add(1)),
        };

        let (base_pause, doublings) = match (quiet, state.answered) {
            (true, _) => (self.config.gossip_interval, fruitless),
            (false, true) => (self.config.sync_interval, fruitless),
            (false, false) => (self.config.gossip_interval, unanswered),
        };
        let mut pause = base_pause.saturating_mul(1 << doublings.min(PAUSE_DOUBLINGS_MAX));

        let tried = if fruitless == 0 { 0 } else { state.tried_differences };
        let difference_bit = 1 << (difference % u64::BITS);
        if fruitless > 0 && tried & difference_bit == 0 {
            pause = pause.min(self.config.sync_interval);
        }

        if self.phase != NodePhase::Member || state.opened_at.is_some_and(|opened| now.since(opened) < pause) {
            return;
        }

        let exchange = SyncExchange {
            peer,
            bits: 0,
            buckets: 0,
            symbols: Vec::new(),
            peer_digest: 0,
            early_symbols: Vec::new(),
            datagrams_received: 0,
            datagrams_expected: 1,
            last_received_at: None,
        };
        *state = AntiEntropy {
            opened_at: Some(now),
            learnt_at_open: learnt,
            answered: false,
            fruitless_streak: fruitless,
            tried_differences: tried | difference_bit,
            unanswered_streak: unanswered,
            useful_short_datagrams: 0,
            late_sketches: if state.answered { 0 } else { state.late_sketches },
            running: Some(exchange),
            granted_datagrams: state.granted_datagrams,
        };

        self.counters.syncs_opened += 1;
        if uses_short_datagrams(fruitless, unanswered) {
            self.enqueue_short(peer, MessageContent::Digests);
        } else {
            self.enqueue(peer, MessageContent::Digests);
        }
    }

    /// Returns the total number of membership updates and events that were new to this node.
    pub(super) fn items_learnt(&self) -> u64 {
        self.counters.updates_applied + self.counters.events_received
    }

    /// Records that a short datagram of an exchange brought new items. The exchange is counted in `syncs_shortened`
    /// only at the second such datagram, because only then is it likely that the previous exchange lost a long
    /// datagram.
    pub(super) fn on_useful_short_datagram(&mut self) {
        let state = &mut self.anti_entropy;
        if uses_short_datagrams(state.fruitless_streak, state.unanswered_streak) {
            state.useful_short_datagrams = state.useful_short_datagrams.saturating_add(1);
        }
        self.counters.syncs_shortened += u64::from(state.useful_short_datagrams == 2);
    }

    /// Returns the base-2 logarithm of the number of buckets that this node uses when it opens an exchange.
    pub(super) fn bucket_bits(&self) -> u8 {
        bucket_bits(self.members.len() + self.rumors.len())
    }

    /// Returns the digest of one of 2^`bits` buckets.
    pub(super) fn bucket_digest(&self, number: usize, bits: u8) -> u32 {
        self.members.digests().bucket(number, bits) ^ self.rumors.digests().bucket(number, bits)
    }

    /// Answers a `SyncOpen` with a sketch of the buckets whose digests differ, or with a list if that is shorter.
    pub(super) fn on_sync_open(&mut self, from: A, bits: u8, digests: &[u8]) {
        let mut reader = Reader::new(digests);
        let mut buckets = 0_u64;
        for number in 0..1_usize << bits {
            let differs = reader.u32() != Some(self.bucket_digest(number, bits));
            buckets |= u64::from(differs) << number;
        }
        if buckets == 0 {
            return;
        }

        let symbols_max = self.symbols_per_datagram();
        let symbols = match estimate_difference(bits, buckets.count_ones()) {
            // A small difference takes about 1.7 symbols per item. Both formulas add a margin, which is larger while
            // news may arrive during the exchange.
            Some(items) if self.has_news() => (3 * items + 16).min(symbols_max),
            Some(items) => (2 * items + 6).min(symbols_max),
            None => symbols_max,
        };

        let by_list = self.list_bytes(bits, buckets) <= symbols as usize * SYMBOL_LEN;
        if !self.try_grant(if by_list { LIST_COST } else { 1 }) {
            return;
        }

        self.counters.syncs_answered += 1;
        if by_list {
            self.send_list(from, bits, buckets, true);
        } else {
            self.send_sketch(
                from,
                SketchBatch {
                    bits,
                    buckets,
                    next_symbol: 0,
                    symbols_per_datagram: symbols,
                    datagrams_left: 1,
                    symbol_bytes: Vec::new(),
                },
            );
        }
    }

    /// Handles symbols of the requested sketch. Decodes the difference if possible, and otherwise waits or asks for
    /// more. `digest` is the peer's digest, and `first` is the index of the first symbol.
    pub(super) fn on_sync_sketch(
        &mut self,
        now: Instant,
        from: A,
        digest: u32,
        (bits, buckets): (u8, u64),
        first: u32,
        symbols: &[u8],
    ) {
        // Symbols that this node did not request leave the running exchange unchanged.
        let is_within_limit = symbols.len() <= SYMBOLS_PER_DATAGRAM_MAX as usize * SYMBOL_LEN;
        let requested = self.anti_entropy.running.take_if(|exchange| {
            let held = exchange.symbols.len();
            let same_buckets = (exchange.bits, exchange.buckets) == (bits, buckets);
            let is_next = first == 0 || (same_buckets && first as usize == held);
            // Symbols can be early only if some are held already. After the sketch was restarted, symbols of the
            // earlier sketch are useless.
            let is_early = same_buckets && held > 0 && first as usize > held && !symbols.is_empty();
            let is_repeated = exchange.early_symbols.iter().any(|&(other, _)| other == first);
            exchange.peer == from
                && exchange.datagrams_expected > 0
                && (is_next || (is_early && !is_repeated))
                && is_within_limit
        });
        let Some(mut exchange) = requested else {
            self.anti_entropy.late_sketches = LATE_SKETCHES_MAX.min(self.anti_entropy.late_sketches + 1);
            self.counters.syncs_refused += 1;
            return;
        };

        exchange.datagrams_received = exchange.datagrams_received.saturating_add(1);
        exchange.datagrams_expected -= 1;
        exchange.last_received_at = Some(now);

        if first == 0 {
            exchange.symbols.clear();
            exchange.early_symbols.clear();
            exchange.bits = bits;
            exchange.buckets = buckets;
            exchange.peer_digest = digest;
        } else if exchange.peer_digest != digest {
            // The peer's items changed between two datagrams, so the sketch has to start again.
            exchange.symbols.clear();
            self.request_more_symbols(exchange);
            return;
        }

        // The new symbols join the early ones, and all that continue the sketch without a gap are appended to it.
        let held = exchange.symbols.len();
        let decoded: Vec<Symbol> = symbols.as_chunks().0.iter().map(Symbol::from_bytes).collect();
        exchange.early_symbols.push((first, decoded));
        while let Some(next) = exchange
            .early_symbols
            .iter()
            .position(|&(first, _)| first as usize == exchange.symbols.len())
        {
            let (_, symbols) = exchange.early_symbols.swap_remove(next);
            exchange.symbols.extend(symbols);
        }

        // Each attempt to decode scans all known items, so it is not made for every datagram. But some attempts come
        // before the last datagram, because that one may be lost.
        let is_worth_decoding = exchange.symbols.len() > held && exchange.datagrams_expected.is_power_of_two();
        let more_expected = exchange.datagrams_expected > 0 && !symbols.is_empty();
        if more_expected && !is_worth_decoding {
            self.anti_entropy.running = Some(exchange);
            return;
        }

        // Subtracting this node's items leaves a sketch of the difference. `peel` decodes it, if it has enough symbols.
        let mut difference = exchange.symbols.clone();
        self.items_in(bits, buckets)
            .for_each(|item| sketch::subtract(&mut difference, 0, item));
        if let Some(difference) = sketch::peel(difference) {
            self.repair_difference(from, &difference);
        } else if more_expected {
            self.anti_entropy.running = Some(exchange);
        } else {
            self.request_more_symbols(exchange);
        }
    }

    /// Requests as many datagrams of symbols again as have arrived, or switches to lists if they would be shorter.
    fn request_more_symbols(&mut self, mut exchange: SyncExchange<A>) {
        let SyncExchange {
            peer, bits, buckets, datagrams_received: received, ..
        } = exchange;
        let first = exchange.symbols.len() as u32;
        exchange.early_symbols.clear();

        let datagrams = received.clamp(1, SKETCH_DATAGRAMS_MAX);
        let total_symbols = u32::from(received.saturating_add(datagrams)) * self.symbols_per_datagram();
        if total_symbols > SYMBOLS_MAX || self.list_bytes(bits, buckets) < total_symbols as usize * SYMBOL_LEN {
            self.counters.syncs_by_list += 1;
            // The peer's list will end the exchange.
            exchange.datagrams_expected = 0;
            self.anti_entropy.running = Some(exchange);
            self.send_list(peer, bits, buckets, true);
            return;
        }

        exchange.datagrams_expected = datagrams;
        self.anti_entropy.running = Some(exchange);
        self.send(peer, Message::SyncMore { bits, buckets, first, datagrams });
    }

    /// Sends the items that the peer lacks (`difference.subtracted`), and requests the items that this node lacks
    /// (`difference.added`).
    fn repair_difference(&mut self, peer: A, difference: &SetDifference) {
        self.anti_entropy.answered = true;

        // An item is requested by a hash of its identity: a member's address, or an event's origin and sequence number.
        let mut wanted: Vec<u32> = difference.added.iter().map(|&item| identity(item)).collect();
        wanted.sort_unstable();
        wanted.dedup();

        let mut ours = difference.subtracted.clone();
        ours.sort_unstable();
        let (members, events) = self.select_slots(|item| ours.binary_search(&item).is_ok());

        self.send_missing(peer, MissingItems { wanted, members, events, event_datagrams: 0 });
    }

    /// Answers a `SyncMore` with further symbols, starting at index `first`.
    pub(super) fn on_sync_more(&mut self, from: A, bits: u8, buckets: u64, first: u32, datagrams: u8) {
        let datagrams = datagrams.min(SKETCH_DATAGRAMS_MAX);
        if datagrams > 0 && self.try_grant(datagrams) {
            let symbols = self.symbols_per_datagram();
            self.send_sketch(
                from,
                SketchBatch {
                    bits,
                    buckets,
                    next_symbol: first,
                    symbols_per_datagram: symbols,
                    datagrams_left: datagrams,
                    symbol_bytes: Vec::new(),
                },
            );
        }
    }

    /// Answers a `SyncWant` with the items whose `identities` the peer requests. The items that the peer sent in the
    /// same datagram have already been processed.
    ///
    /// `corrections` are members that the peer considers live but that are dead or have left. They are sent too,
    /// because no digest covers such members.
    pub(super) fn on_sync_want(&mut self, from: A, identities: &[u8], corrections: Vec<Slot>) {
        let mut reader = Reader::new(identities);
        let mut wanted: Vec<u32> = core::iter::from_fn(|| reader.u32()).collect();
        wanted.sort_unstable();

        let mut members = corrections;
        let mut events = Vec::new();
        if !wanted.is_empty() && self.try_grant(LIST_COST) {
            let (wanted_members, wanted_events) =
                self.select_slots(|item| wanted.binary_search(&identity(item)).is_ok());
            members.extend(wanted_members);
            events = wanted_events;
        }

        self.send_missing(
            from,
            MissingItems {
                wanted: Vec::new(),
                members,
                events,
                event_datagrams: 0,
            },
        );
    }

    /// Handles a `SyncList`, which ends a running exchange with its sender. Replies with this node's own list if `want`
    /// is set.
    pub(super) fn on_sync_list(&mut self, from: A, bits: u8, want: bool, buckets: u64) {
        let requested = self
            .anti_entropy
            .running
            .take_if(|exchange| exchange.peer == from)
            .is_some();
        self.anti_entropy.answered |= requested;
        if want && (requested || self.try_grant(LIST_COST)) {
            self.send_list(from, bits, buckets, false);
        }
    }

    /// Returns the slots of the members and the slots of the events whose items satisfy `condition`.
    fn select_slots(&self, condition: impl Fn(Item) -> bool) -> (Vec<Slot>, Vec<u32>) {
        let selected = |(slot, item)| condition(item).then_some(slot);
        (
            self.members.items().filter_map(selected).collect(),
            self.rumors.items().filter_map(selected).collect(),
        )
    }

    fn send_missing(&mut self, to: A, missing: MissingItems) {
        if !(missing.wanted.is_empty() && missing.members.is_empty() && missing.events.is_empty()) {
            self.enqueue(to, MessageContent::Missing(Box::new(missing)));
        }
    }

    /// Sends the list of all items in the selected buckets. `want` asks the receiver for its own list in return.
    fn send_list(&mut self, to: A, bits: u8, buckets: u64, want: bool) {
        self.enqueue(
            to,
            MessageContent::List {
                list: ListScope::Buckets { bits, want, buckets },
                cursor: ListCursor::default(),
            },
        );
    }

    fn send_sketch(&mut self, to: A, batch: SketchBatch) {
        self.enqueue(to, MessageContent::Sketch(Box::new(batch)));
    }

    /// Charges `datagrams` to the allowance that other nodes may request before the next gossip round. Returns false,
    /// and counts a refusal, if that would exceed `GRANTED_DATAGRAMS_MAX`.
    fn try_grant(&mut self, datagrams: u8) -> bool {
        let granted = self.anti_entropy.granted_datagrams.saturating_add(datagrams);
        if granted > GRANTED_DATAGRAMS_MAX {
            self.counters.syncs_refused += 1;
            return false;
        }

        self.anti_entropy.granted_datagrams = granted;
        true
    }

    /// Returns this node's items in the selected buckets.
    fn items_in(&self, bits: u8, buckets: u64) -> impl Iterator<Item = Item> + '_ {
        let items = self.members.items().chain(self.rumors.items()).map(|(_, item)| item);
        items.filter(move |&item| is_in_buckets(identity(item), bits, buckets))
    }

    /// Computes and encodes `count` symbols of the sketch of the selected buckets, starting at index `first`.
    pub(super) fn encode_symbols(&self, bits: u8, buckets: u64, first: u32, count: u32) -> Vec<u8> {
        let count = count.min(SYMBOLS_MAX.saturating_sub(first));
        let mut symbols = alloc::vec![Symbol::default(); count as usize];
        self.items_in(bits, buckets)
            .for_each(|item| sketch::add(&mut symbols, first, item));
        symbols.into_iter().flat_map(Symbol::to_bytes).collect()
    }

    fn symbols_per_datagram(&self) -> u32 {
        self.symbols_that_fit(self.config.datagram_max)
    }

    /// Returns the number of symbols that fit into a datagram of `len` bytes, whether it is encrypted or not.
    pub(super) fn symbols_that_fit(&self, len: usize) -> u32 {
        // The 8 further bytes are for the message's other fields: the buckets, the index of the first symbol, and the
        // length.
        let overhead = SEALED_HEADER_LEN + TAG_LEN + message_max::<A>() + 8;
        ((len.saturating_sub(overhead) / SYMBOL_LEN) as u32).clamp(1, SYMBOLS_PER_DATAGRAM_MAX)
    }

    /// Returns the approximate total length of the two lists that the nodes would exchange for the selected buckets.
    fn list_bytes(&self, bits: u8, buckets: u64) -> usize {
        let full_list_bytes =
            self.members.len() * MEMBER_BYTES + self.rumors.len() * EVENT_BYTES + self.rumors.payload_bytes();
        2 * ((full_list_bytes * buckets.count_ones() as usize) >> bits)
    }
}
