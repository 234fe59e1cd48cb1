//! Anti-entropy: two nodes find and exchange what only one of them knows, at a cost in proportion to that.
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
//! In small clusters, or if the sets have little in common, a list of all items in those buckets is shorter than a sketch. Then lists are
//! sent instead (`SyncList`). B keeps no state between two messages.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::transmit::{Content, Cursor, List, MissingItems, SketchBatch};
use super::{Node, Phase};
use crate::base::time::Instant;
use crate::config::Config;
use crate::members::Slot;
use crate::model::address::Address;
use crate::reconcile::digest::{bucket_bits, estimate, identity, is_in};
use crate::reconcile::sketch::{self, Difference, Item, Symbol};
use crate::wire::{Message, Reader, SEALED_HEADER_LEN, SYMBOL_LEN, SYMBOLS_MAX, TAG_LEN, message_max};

/// Datagrams that others may request from one gossip round to the next: more than the longest exchange takes. The requests may be forged. A
/// refused node finds another member, or asks again.
const GRANTS_MAX: u8 = 32;

/// Grants that a list takes, however long it is.
const LIST_GRANTS: u8 = 4;

/// Doublings of the time between exchanges that bring nothing: 64 times `gossip_interval` in a quiet cluster.
const DOUBLINGS_MAX: u8 = 6;

/// Most late sketches that count. Each doubles the time for which a response is awaited.
const LATE_MAX: u8 = 3;

/// Most datagrams of symbols that are requested at once.
const DATAGRAMS_MAX: u8 = 8;

/// Most symbols in a datagram of any length.
const SYMBOLS_PER_DATAGRAM_MAX: u32 = 128;

/// Approximate length of a member in a list: a tag, and the part of the address that differs from the previous one.
const MEMBER_BYTES: usize = 6;

/// Approximate length of an event in a list, without its payload.
const EVENT_BYTES: usize = 20;

/// Returns true if the next exchange uses short datagrams: every second one after those that brought nothing, because long datagrams may get
/// lost.
const fn is_short(fruitless: u8, unanswered: u8) -> bool {
    (fruitless ^ unanswered) & 1 == 1
}

/// State of anti-entropy at one node.
#[derive(Debug)]
pub(super) struct AntiEntropy<A> {
    /// Start of the last exchange that this node opened.
    opened: Option<Instant>,
    /// Number of things that this node had learnt by then.
    learnt: u64,
    /// True if the last exchange was answered.
    answered: bool,
    /// Exchanges in a row that brought nothing.
    fruitless: u8,
    /// The differences of digests that these exchanges tried to repair, as one bit each.
    tried: u64,
    /// Exchanges in a row without an answer.
    unanswered: u8,
    /// Short datagrams that brought something since the last exchange began.
    short_news: u8,
    /// Sketches that came too late since the last exchange that was answered.
    late: u8,
    running: Option<Exchange<A>>,
    /// Datagrams granted to others since the last gossip round.
    granted: u8,
}

/// An exchange that this node opened.
#[derive(Debug)]
struct Exchange<A> {
    peer: A,
    bits: u8,
    buckets: u64,
    symbols: Vec<Symbol>,
    /// Digest of the peer when it computed the symbols. Later symbols do not fit if the peer has learnt something.
    digest: u32,
    /// Symbols that overtook those in front of them, with the number of the first: at most seven datagrams.
    early: Vec<(u32, Vec<Symbol>)>,
    /// Datagrams of symbols that arrived, and that are still expected.
    received: u8,
    expected: u8,
    /// Time of the last of them.
    heard: Option<Instant>,
}

impl<A> AntiEntropy<A> {
    pub(super) const fn new() -> Self {
        Self {
            opened: None,
            learnt: 0,
            answered: false,
            fruitless: 0,
            tried: 0,
            unanswered: 0,
            short_news: 0,
            late: 0,
            running: None,
            granted: 0,
        }
    }

    pub(super) fn on_gossip_round(&mut self) {
        self.granted = 0;
    }

    /// Returns true if the running exchange is likely to go on: symbols have just come, or responses tend to be late.
    fn awaits_response(&self, now: Instant, config: &Config) -> bool {
        let Some(Exchange { heard, .. }) = self.running else { return false };
        let is_recent = |at: Option<Instant>, span| at.is_some_and(|at| now.since(at) < span);
        let is_slow = self.late > 0 && !self.answered;
        is_recent(heard, config.probe_timeout)
            || (is_slow && is_recent(heard.or(self.opened), config.gossip_interval * (1 << self.late)))
    }
}

impl<A: Address> Node<A> {
    /// Opens an exchange with a peer that knows something else.
    ///
    /// While this node has news, digests differ everywhere, and the difference is likely to disappear by itself. So the exchange waits. An
    /// exchange without an answer is repeated sooner than one with an answer. Each exchange that brings nothing new doubles the time to the
    /// next, because it cannot repair the difference: this node may be at a bound. But a `difference` of the digests that was not tried
    /// yet waits for at most `sync_interval`, so that peers at a bound do not keep this node from the others.
    pub(super) fn maybe_open_exchange(&mut self, now: Instant, peer: A, difference: u32) {
        if self.config.sync_interval.is_zero() {
            return;
        }
        // A large difference takes several round trips. On a slow path a new exchange would always cut them short.
        if self.has_extensions() && self.anti_entropy.awaits_response(now, &self.config) {
            return;
        }
        let learnt = self.learnt();
        let quiet = !self.has_news();
        let state = &mut self.anti_entropy;
        let (fruitless, unanswered) = match (state.answered, learnt == state.learnt) {
            (true, false) => (0, 0),
            (true, true) => (state.fruitless.saturating_add(1), 0),
            (false, true) => (state.fruitless, state.unanswered.saturating_add(1)),
            (false, false) => (0, state.unanswered.saturating_add(1)),
        };
        let (least, doublings) = match (quiet, state.answered) {
            (true, _) => (self.config.gossip_interval, fruitless),
            (false, true) => (self.config.sync_interval, fruitless),
            (false, false) => (self.config.gossip_interval, unanswered),
        };
        let mut gap = least.saturating_mul(1 << doublings.min(DOUBLINGS_MAX));
        let (tried, bit) = (if fruitless == 0 { 0 } else { state.tried }, 1 << (difference % u64::BITS));
        if fruitless > 0 && tried & bit == 0 {
            gap = gap.min(self.config.sync_interval);
        }
        if self.phase != Phase::Member || state.opened.is_some_and(|opened| now.since(opened) < gap) {
            return;
        }
        let exchange = Exchange {
            peer,
            bits: 0,
            buckets: 0,
            symbols: Vec::new(),
            digest: 0,
            early: Vec::new(),
            received: 0,
            expected: 1,
            heard: None,
        };
        *state = AntiEntropy {
            opened: Some(now),
            learnt,
            answered: false,
            fruitless,
            tried: tried | bit,
            unanswered,
            short_news: 0,
            late: if state.answered { 0 } else { state.late },
            running: Some(exchange),
            granted: state.granted,
        };
        self.counters.syncs_opened += 1;
        if is_short(fruitless, unanswered) {
            self.enqueue_short(peer, Content::Digests);
        } else {
            self.enqueue(peer, Content::Digests);
        }
    }

    /// Returns the number of updates and events that were new to this node.
    pub(super) fn learnt(&self) -> u64 {
        self.counters.updates_applied + self.counters.events_received
    }

    /// A short datagram of an exchange brought something. Only a second one suggests that the exchange before lost a long datagram.
    pub(super) fn on_short_news(&mut self) {
        let state = &mut self.anti_entropy;
        state.short_news = state.short_news.saturating_add(u8::from(is_short(state.fruitless, state.unanswered)));
        self.counters.syncs_shortened += u64::from(state.short_news == 2);
    }

    /// Returns the log2 of the number of buckets with which this node compares.
    pub(super) fn bucket_bits(&self) -> u8 {
        bucket_bits(self.members.len() + self.rumors.len())
    }

    /// Returns the digest of one of 2^`bits` buckets.
    pub(super) fn bucket_digest(&self, number: usize, bits: u8) -> u32 {
        self.members.digests().bucket(number, bits) ^ self.rumors.digests().bucket(number, bits)
    }

    pub(super) fn on_sync_open(&mut self, from: A, bits: u8, digests: &[u8]) {
        let mut reader = Reader::new(digests);
        let buckets = (0..1_usize << bits).fold(0, |buckets, number| {
            let same = reader.u32() == Some(self.bucket_digest(number, bits));
            buckets | u64::from(!same) << number
        });
        if buckets == 0 {
            return;
        }
        let room = self.symbols_per_datagram();
        let symbols = match estimate(bits, buckets.count_ones()) {
            // Somewhat more than the 1.7 per item that a small difference takes, and more for news that arrives meanwhile.
            Some(items) if self.has_news() => (3 * items + 16).min(room),
            Some(items) => (2 * items + 6).min(room),
            None => room,
        };
        let by_list = self.list_bytes(bits, buckets) <= symbols as usize * SYMBOL_LEN;
        if !self.grant(if by_list { LIST_GRANTS } else { 1 }) {
            return;
        }
        self.counters.syncs_answered += 1;
        if by_list {
            self.send_list(from, bits, buckets, true);
        } else {
            self.send_sketch(
                from,
                SketchBatch { bits, buckets, first: 0, symbols, datagrams: 1, computed: Vec::new() },
            );
        }
    }

    /// Symbols of the requested sketch arrived. `digest` is the digest of the peer.
    pub(super) fn on_sync_sketch(
        &mut self,
        now: Instant,
        from: A,
        digest: u32,
        (bits, buckets): (u8, u64),
        first: u32,
        symbols: &[u8],
    ) {
        // Symbols that nobody requested leave the running exchange as it is.
        let few = symbols.len() <= SYMBOLS_PER_DATAGRAM_MAX as usize * SYMBOL_LEN;
        let requested = self.anti_entropy.running.take_if(|exchange| {
            let (held, same) = (exchange.symbols.len(), (exchange.bits, exchange.buckets) == (bits, buckets));
            let next = first == 0 || (same && first as usize == held);
            // After a new start, symbols of the earlier sketch fit nowhere.
            let early = same && held > 0 && first as usize > held && !symbols.is_empty();
            let repeated = exchange.early.iter().any(|&(other, _)| other == first);
            exchange.peer == from && exchange.expected > 0 && (next || (early && !repeated)) && few
        });
        let Some(mut exchange) = requested else {
            self.anti_entropy.late = LATE_MAX.min(self.anti_entropy.late + 1);
            self.counters.syncs_refused += 1;
            return;
        };
        exchange.received = exchange.received.saturating_add(1);
        exchange.expected -= 1;
        exchange.heard = Some(now);
        if first == 0 {
            exchange.symbols.clear();
            exchange.early.clear();
            (exchange.bits, exchange.buckets, exchange.digest) = (bits, buckets, digest);
        } else if exchange.digest != digest {
            // The peer has learnt something between two datagrams: start anew.
            exchange.symbols.clear();
            self.ask_for_more(exchange);
            return;
        }
        let held = exchange.symbols.len();
        exchange.early.push((first, symbols.as_chunks().0.iter().map(Symbol::from_bytes).collect()));
        while let Some(next) = exchange.early.iter().position(|&(first, _)| first as usize == exchange.symbols.len()) {
            let (_, symbols) = exchange.early.swap_remove(next);
            exchange.symbols.extend(symbols);
        }
        // Each attempt takes a look at everything known. Some come before the last datagram, which may be lost.
        let grew = exchange.symbols.len() > held && exchange.expected.is_power_of_two();
        let more_expected = exchange.expected > 0 && !symbols.is_empty();
        if more_expected && !grew {
            self.anti_entropy.running = Some(exchange);
            return;
        }
        let mut difference = exchange.symbols.clone();
        self.items_in(bits, buckets).for_each(|item| sketch::take(&mut difference, 0, item));
        if let Some(difference) = sketch::peel(difference) {
            self.exchange(from, &difference);
        } else if more_expected {
            self.anti_entropy.running = Some(exchange);
        } else {
            self.ask_for_more(exchange);
        }
    }

    /// Requests as many symbols again as there were, unless lists of everything would be shorter.
    fn ask_for_more(&mut self, mut exchange: Exchange<A>) {
        let Exchange { peer, bits, buckets, received, .. } = exchange;
        let first = exchange.symbols.len() as u32;
        exchange.early.clear();
        let datagrams = received.clamp(1, DATAGRAMS_MAX);
        let all = u32::from(received.saturating_add(datagrams)) * self.symbols_per_datagram();
        if all > SYMBOLS_MAX || self.list_bytes(bits, buckets) < all as usize * SYMBOL_LEN {
            self.counters.syncs_by_list += 1;
            // The peer's list will end the exchange.
            exchange.expected = 0;
            self.anti_entropy.running = Some(exchange);
            self.send_list(peer, bits, buckets, true);
            return;
        }
        exchange.expected = datagrams;
        self.anti_entropy.running = Some(exchange);
        self.send(peer, Message::SyncMore { bits, buckets, first, datagrams });
    }

    /// Sends what the peer lacks, and requests what this node lacks.
    fn exchange(&mut self, peer: A, difference: &Difference) {
        self.anti_entropy.answered = true;
        let mut wanted: Vec<u32> = difference.added.iter().map(|&item| identity(item)).collect();
        wanted.sort_unstable();
        wanted.dedup();
        let mut ours = difference.taken.clone();
        ours.sort_unstable();
        let (members, events) = self.select(|item| ours.binary_search(&item).is_ok());
        self.send_missing(peer, MissingItems { wanted, members, events, event_datagrams: 0 });
    }

    pub(super) fn on_sync_more(&mut self, from: A, bits: u8, buckets: u64, first: u32, datagrams: u8) {
        let datagrams = datagrams.min(DATAGRAMS_MAX);
        if datagrams > 0 && self.grant(datagrams) {
            let symbols = self.symbols_per_datagram();
            self.send_sketch(from, SketchBatch { bits, buckets, first, symbols, datagrams, computed: Vec::new() });
        }
    }

    /// The peer knows the difference. Its items for this node were on the same datagram. `corrections` are members that it considers alive
    /// and that are dead or left: these are in no digest.
    pub(super) fn on_sync_want(&mut self, from: A, identities: &[u8], corrections: Vec<Slot>) {
        let mut reader = Reader::new(identities);
        let mut wanted: Vec<u32> = core::iter::from_fn(|| reader.u32()).collect();
        wanted.sort_unstable();
        let (mut members, mut events) = (corrections, Vec::new());
        if !wanted.is_empty() && self.grant(LIST_GRANTS) {
            let (known, kept) = self.select(|item| wanted.binary_search(&identity(item)).is_ok());
            members.extend(known);
            events = kept;
        }
        self.send_missing(from, MissingItems { wanted: Vec::new(), members, events, event_datagrams: 0 });
    }

    pub(super) fn on_sync_list(&mut self, from: A, bits: u8, want: bool, buckets: u64) {
        let requested = self.anti_entropy.running.take_if(|exchange| exchange.peer == from).is_some();
        self.anti_entropy.answered |= requested;
        if want && (requested || self.grant(LIST_GRANTS)) {
            self.send_list(from, bits, buckets, false);
        }
    }

    /// Returns the slots of the members and of the events that a condition selects.
    fn select(&self, condition: impl Fn(Item) -> bool) -> (Vec<Slot>, Vec<u32>) {
        let selected = |(slot, item)| condition(item).then_some(slot);
        (self.members.items().filter_map(selected).collect(), self.rumors.items().filter_map(selected).collect())
    }

    fn send_missing(&mut self, to: A, missing: MissingItems) {
        if !(missing.wanted.is_empty() && missing.members.is_empty() && missing.events.is_empty()) {
            self.enqueue(to, Content::Missing(Box::new(missing)));
        }
    }

    fn send_list(&mut self, to: A, bits: u8, buckets: u64, want: bool) {
        self.enqueue(to, Content::List { list: List::Buckets { bits, want, buckets }, cursor: Cursor::default() });
    }

    fn send_sketch(&mut self, to: A, batch: SketchBatch) {
        self.enqueue(to, Content::Sketch(Box::new(batch)));
    }

    /// Returns true if others may request so many more datagrams before the next gossip round.
    fn grant(&mut self, datagrams: u8) -> bool {
        let granted = self.anti_entropy.granted.saturating_add(datagrams);
        if granted > GRANTS_MAX {
            self.counters.syncs_refused += 1;
            return false;
        }
        self.anti_entropy.granted = granted;
        true
    }

    /// Returns the items that this node has in some buckets.
    fn items_in(&self, bits: u8, buckets: u64) -> impl Iterator<Item = Item> + '_ {
        let items = self.members.items().chain(self.rumors.items()).map(|(_, item)| item);
        items.filter(move |&item| is_in(identity(item), bits, buckets))
    }

    /// Computes `count` symbols from number `first` on.
    pub(super) fn symbols(&self, bits: u8, buckets: u64, first: u32, count: u32) -> Vec<u8> {
        let mut symbols = alloc::vec![Symbol::default(); count.min(SYMBOLS_MAX.saturating_sub(first)) as usize];
        self.items_in(bits, buckets).for_each(|item| sketch::add(&mut symbols, first, item));
        symbols.into_iter().flat_map(Symbol::to_bytes).collect()
    }

    fn symbols_per_datagram(&self) -> u32 {
        self.symbols_in(self.config.datagram_max)
    }

    /// Returns the number of symbols that fit into a datagram of so many bytes, sealed or not.
    pub(super) fn symbols_in(&self, len: usize) -> u32 {
        // Beside the message: the buckets, the number of the first symbol, and the length.
        let taken = SEALED_HEADER_LEN + TAG_LEN + message_max::<A>() + 8;
        ((len.saturating_sub(taken) / SYMBOL_LEN) as u32).clamp(1, SYMBOLS_PER_DATAGRAM_MAX)
    }

    /// Returns the approximate length of the lists that two nodes would send each other of these buckets.
    fn list_bytes(&self, bits: u8, buckets: u64) -> usize {
        let all = self.members.len() * MEMBER_BYTES + self.rumors.len() * EVENT_BYTES + self.rumors.bytes();
        2 * ((all * buckets.count_ones() as usize) >> bits)
    }
}
