//! The gossip store for events and queries while they spread (rumors). It holds the payloads that are *kept* for other
//! nodes, the identities that are *remembered* to detect duplicates, and the transmissions that are still due.
//!
//! An event is kept for its lifetime, counted from its start at the origin, so that a node that missed it can still
//! receive it. Its identity is remembered for half a lifetime longer than any copy can live, so that the event is
//! delivered only once. Each copy carries its age. The age excludes the time on the wire, so the lifetime has to be
//! long compared with the delays of the network.
//!
//! When the limit `event_ids_max` is reached, identities are forgotten while copies of their events still travel. Such
//! a copy must not count as new. Otherwise it would be sent to all members, which have forgotten it too, and would
//! circulate until the end of its lifetime. So the store accepts only events that are younger than the youngest event
//! that it forgot early.
//!
//! The limit applies to events and to queries separately, so that a flood of queries displaces no event's identity.
//!
//! Ages are only as good as the clocks. The clock of a suspended machine stands still, so that machine mistakes old
//! events for young ones. The store therefore also keeps the highest forgotten event number (the floor) for each life
//! of an origin. An event with a lower number is older than the forgotten event, and is refused.
//!
//! An event's `sequence` holds the origin's life in its upper 32 bits, and the event's number in the lower ones.

#[cfg(any(test, fuzzing, feature = "check"))]
mod check;
mod floors;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::base::backlog::{Backlog, OfferOutcome};
use crate::base::time::Instant;
use crate::config::{Config, event_payload_max};
use crate::delivery::QUERY_BIT;
use crate::model::address::Address;
use crate::model::event::{EventId, Priority};
use crate::reconcile::digest::{Digests, event_item};
use crate::reconcile::sketch::Item;
use crate::snapshot::RememberedId;
use crate::wire::{Rumor, RumorAttributes, StampedRumor};
use floors::SequenceFloors;

/// The events that a node keeps, and the identities of the events that it has received.
#[derive(Debug)]
pub(crate) struct Rumors<A> {
    /// All records. The index of a record is its *slot*.
    records: Vec<Option<RumorRecord<A>>>,
    /// The slots of `records` that are empty.
    free_slots: Vec<u32>,
    index: HashMap<EventId<A>, u32, FixedState>,
    /// The next deadline of each record, with its slot. First the event expires, and later its identity is forgotten.
    deadlines: BTreeSet<(Instant, u32)>,
    /// Kept events by priority, lowest first.
    classes: [PriorityClass; Priority::COUNT],
    /// The slots of the records that hold only an identity, keyed by pool and serial number.
    identity_slots: BTreeMap<(usize, u64), u32>,
    /// One pool for the identities of events, and one for the identities of queries. [`pool_of`] gives the index.
    pools: [IdentityPool; 2],
    /// Hashes of the set of kept events, for anti-entropy. `toggle` adds an event, or removes it if it is in the set.
    digests: Digests,
    next_serial: u64,
    floors: SequenceFloors<A>,
}

/// A group of identities that together may not exceed `event_ids_max`.
#[derive(Debug, Default)]
struct IdentityPool {
    /// The number of records in the pool, with or without an event.
    len: usize,
    /// Start of the youngest event whose identity was forgotten early.
    forgotten_before: Option<StartTime>,
}

const EVENT_POOL: usize = 0;
const QUERY_POOL: usize = 1;

/// Returns the index of the pool to which an identity belongs.
const fn pool_of<A>(id: &EventId<A>) -> usize {
    if id.sequence & QUERY_BIT == 0 {
        EVENT_POOL
    } else {
        QUERY_POOL
    }
}

/// Kept events of one priority.
#[derive(Debug, Default)]
struct PriorityClass {
    /// The slots of the events, keyed by serial number.
    slots: BTreeMap<u64, u32>,
    /// The events that are still to be gossiped.
    backlog: Backlog,
    /// The total length of the payloads.
    bytes: usize,
}

/// An event, or only its identity.
#[derive(Debug)]
struct RumorRecord<A> {
    id: EventId<A>,
    /// The position of the record in the order of receipt.
    serial: u64,
    started: StartTime,
    /// Time at which the identity is forgotten.
    forget_at: Instant,
    /// True if only the identity was ever stored, because it came from a snapshot or was only noted. The event is then
    /// kept when a copy arrives, but is not delivered again.
    is_identity_only: bool,
    event: Option<KeptEvent>,
}

/// The payload and the details of an event that is kept for other nodes.
#[derive(Debug)]
struct KeptEvent {
    payload: Bytes,
    attributes: RumorAttributes,
    /// A number that the application attached, such as a Lamport time, or 0 for none.
    stamp: u64,
    /// Hops from the origin.
    hops: u8,
    received_at: Instant,
    /// Age of the event when it was received.
    age_at_receipt: Duration,
    expires_at: Instant,
}

/// The start time of an event, in nanoseconds since the zero of the node's clock. It is negative for an event that
/// started before that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct StartTime(i64);

/// A position in the order in which a node has received its events.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReceiptMark(u64);

/// Result of receiving a copy of an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReceiveOutcome {
    /// The event is new and is to be delivered. `kept` is false if it is not stored, for example because events of
    /// higher priority take all the room.
    New { payload: Bytes, kept: bool },
    /// The event was received before.
    Duplicate,
    /// The copy has outlived its lifetime, or is so old that its identity may have been forgotten.
    Expired,
    /// The event is too long to forward.
    TooLong,
}

/// The numbers of events and of identities that were dropped early because of a limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct EvictionCounts {
    pub(crate) events: u64,
    pub(crate) ids: u64,
}

impl<A: Address> Rumors<A> {
    pub(crate) fn new(hash_seed: u64) -> Self {
        Self {
            records: Vec::new(),
            free_slots: Vec::new(),
            index: HashMap::with_hasher(FixedState::with_seed(hash_seed)),
            deadlines: BTreeSet::new(),
            classes: Default::default(),
            identity_slots: BTreeMap::new(),
            pools: Default::default(),
            digests: Digests::default(),
            next_serial: 0,
            floors: SequenceFloors { newer: BTreeMap::new(), older: BTreeMap::new() },
        }
    }

    /// Returns the number of kept events.
    pub(crate) fn len(&self) -> usize {
        self.index.len() - self.identity_slots.len()
    }

    /// Returns the number of bytes of the kept payloads.
    pub(crate) fn payload_bytes(&self) -> usize {
        self.classes.iter().map(|class| class.bytes).sum()
    }

    /// Returns the digests of the kept events.
    pub(crate) fn digests(&self) -> &Digests {
        &self.digests
    }

    /// Returns true if some event is still to be sent.
    pub(crate) fn has_news(&self) -> bool {
        self.classes.iter().any(|class| !class.backlog.is_empty())
    }

    /// Returns true if an [`offer`](Self::offer) would do nothing.
    pub(crate) fn is_settled(&self) -> bool {
        self.classes.iter().all(|class| class.backlog.is_settled())
    }

    /// Returns true if an event with this identity would be a duplicate.
    pub(crate) fn remembers(&self, id: &EventId<A>) -> bool {
        self.index.contains_key(id)
    }

    /// Returns the number of events that are still to be sent.
    pub(crate) fn backlog_len(&self) -> usize {
        self.classes.iter().map(|class| class.backlog.len()).sum()
    }

    /// Returns true if the event is kept.
    pub(crate) fn is_kept(&self, id: &EventId<A>) -> bool {
        self.index.get(id).is_some_and(|&slot| self.event(slot).is_some())
    }

    /// Takes an event out of the backlog. It is still kept for anti-entropy.
    pub(crate) fn stop_sending(&mut self, id: &EventId<A>) {
        if let Some(&slot) = self.index.get(id) {
            self.classes.iter_mut().for_each(|class| class.backlog.remove(slot));
        }
    }

    /// Returns the mark that separates the events received so far from later ones.
    pub(crate) const fn receipt_mark(&self) -> ReceiptMark {
        ReceiptMark(self.next_serial)
    }

    /// Takes the events that were received up to `mark` out of the backlog. They are still kept for anti-entropy.
    pub(crate) fn stop_sending_until(&mut self, mark: ReceiptMark) {
        let records = &self.records;
        let is_later = |slot: u32| {
            records[slot as usize]
                .as_ref()
                .is_some_and(|record| record.serial > mark.0)
        };
        for class in &mut self.classes {
            class.backlog.retain(is_later);
        }
    }

    /// Attaches a stamp (0: none) to a kept event.
    pub(crate) fn set_stamp(&mut self, id: &EventId<A>, stamp: u64) {
        if stamp != 0
            && let Some(&slot) = self.index.get(id)
            && let Some(RumorRecord { event: Some(event), .. }) = &mut self.records[slot as usize]
        {
            event.stamp = stamp;
        }
    }

    /// Returns true if an event with this identity would be refused, because the identity of that event or of a later
    /// event from the same origin was forgotten.
    pub(crate) fn is_old(&self, id: &EventId<A>) -> bool {
        self.floors.is_old(id)
    }

    /// Returns true if the kept events of higher priority leave room for an event with a payload of `len` bytes.
    pub(crate) fn has_room(&self, len: usize, priority: Priority, config: &Config) -> bool {
        let higher = &self.classes[priority as usize + 1..];
        let events: usize = higher.iter().map(|class| class.slots.len()).sum();
        let bytes: usize = higher.iter().map(|class| class.bytes).sum();
        events == 0 || (events < config.events_max && bytes + len <= config.event_bytes_max)
    }

    /// Adds an event that starts at this node.
    pub(crate) fn start(
        &mut self,
        now: Instant,
        id: EventId<A>,
        attributes: RumorAttributes,
        payload: Bytes,
        config: &Config,
    ) -> EvictionCounts {
        let hops = 0;
        let age = Duration::ZERO;
        let is_identity_only = false;
        let slot = self.remember(
            id,
            StartTime::new(now, age),
            now + identity_lifetime(config),
            is_identity_only,
        );
        let event = KeptEvent::new(now, payload, attributes, hops, age, config);
        let (_, evicted) = self.keep(slot, event, config);
        evicted
    }

    /// Handles a received copy of an event, which may have waited unread since `delayed_since`. Returns what became of
    /// the copy, and what was evicted for it.
    pub(crate) fn receive(
        &mut self,
        now: Instant,
        rumor: &Rumor<'_, A>,
        delayed_since: Option<Instant>,
        config: &Config,
    ) -> (ReceiveOutcome, EvictionCounts) {
        let id = EventId { origin: rumor.origin, sequence: rumor.sequence };
        let stated_age = Duration::from_millis(u64::from(rumor.age_ms));
        let age = age_at_most(now, stated_age, delayed_since);
        let is_expired = age >= lifetime(&rumor.attributes, config);
        let is_too_long = rumor.payload.len() > event_payload_max::<A>(config);

        let copy_event = || {
            let payload = Bytes::copy_from_slice(rumor.payload);
            // The stated age is stored, because the copy may not have waited at all. A higher age would make the event
            // expire early at each node that learns it from this node.
            KeptEvent::new(now, payload, rumor.attributes, rumor.hops, stated_age, config)
        };

        if let Some(&slot) = self.index.get(&id) {
            let record = self.records[slot as usize].as_mut().expect("an indexed record");
            if is_expired || is_too_long || !record.is_identity_only {
                return (ReceiveOutcome::Duplicate, EvictionCounts::default());
            }
            record.is_identity_only = false;

            // Only the identity was known. The event is now kept for nodes that missed it, and so that digests agree.
            // It is not gossiped from here, because other nodes already do that.
            let (is_kept, evicted) = self.keep(slot, copy_event(), config);
            if is_kept {
                self.classes[rumor.attributes.priority as usize].backlog.remove(slot);
            }
            return (ReceiveOutcome::Duplicate, evicted);
        }

        if is_expired || self.may_have_forgotten(&id, StartTime::new(now, age), config) {
            return (ReceiveOutcome::Expired, EvictionCounts::default());
        }
        if is_too_long {
            return (ReceiveOutcome::TooLong, EvictionCounts::default());
        }

        let is_identity_only = false;
        let slot = self.remember(
            id,
            StartTime::new(now, stated_age),
            now + identity_lifetime(config),
            is_identity_only,
        );
        let event = copy_event();
        let payload = event.payload.clone();
        let (kept, evicted) = self.keep(slot, event, config);
        (ReceiveOutcome::New { payload, kept }, evicted)
    }

    /// Works like [`receive`](Self::receive), but stores only the identity. This is for an event that this node
    /// delivers but does not pass on.
    pub(crate) fn receive_identity(
        &mut self,
        now: Instant,
        rumor: &Rumor<'_, A>,
        delayed_since: Option<Instant>,
        config: &Config,
    ) -> (ReceiveOutcome, EvictionCounts) {
        let id = EventId { origin: rumor.origin, sequence: rumor.sequence };
        let stated_age = Duration::from_millis(u64::from(rumor.age_ms));
        let age = age_at_most(now, stated_age, delayed_since);

        if self.remembers(&id) {
            return (ReceiveOutcome::Duplicate, EvictionCounts::default());
        }
        if age >= lifetime(&rumor.attributes, config) || self.may_have_forgotten(&id, StartTime::new(now, age), config)
        {
            return (ReceiveOutcome::Expired, EvictionCounts::default());
        }

        let ids = self.note_identity(now, id, stated_age, config);
        let payload = Bytes::copy_from_slice(rumor.payload);
        (
            ReceiveOutcome::New { payload, kept: false },
            EvictionCounts { events: 0, ids },
        )
    }

    /// Adds the identity of an event that is not known. Returns the number of identities that this displaces.
    pub(crate) fn note_identity(&mut self, now: Instant, id: EventId<A>, age: Duration, config: &Config) -> u64 {
        // `true` marks the record as one that has only ever held the identity.
        self.remember(id, StartTime::new(now, age), now + identity_lifetime(config), true);
        self.forget_excess(config)
    }

    /// Returns true if this node may have received the event before and forgotten its identity.
    fn may_have_forgotten(&self, id: &EventId<A>, started: StartTime, config: &Config) -> bool {
        // The margin is needed because ages do not count the time on the wire.
        let margin = i64::try_from(config.gossip_interval.as_nanos()).unwrap_or(i64::MAX);
        let forgotten_before = self.pools[pool_of(id)].forgotten_before;
        self.floors.is_old(id) || forgotten_before.is_some_and(|before| started.0 <= before.0.saturating_add(margin))
    }

    /// Adds a record for an identity that is not known, and returns its slot.
    fn remember(&mut self, id: EventId<A>, started: StartTime, forget_at: Instant, is_identity_only: bool) -> u32 {
        let serial = self.next_serial();
        let record = RumorRecord {
            id,
            serial,
            started,
            forget_at,
            is_identity_only,
            event: None,
        };
        let slot = self.free_slots.pop().unwrap_or_else(|| {
            self.records.push(None);
            self.records.len() as u32 - 1
        });

        self.records[slot as usize] = Some(record);
        self.index.insert(id, slot);
        self.pools[pool_of(&id)].len += 1;
        self.identity_slots.insert((pool_of(&id), serial), slot);
        self.deadlines.insert((forget_at, slot));
        slot
    }

    fn next_serial(&mut self) -> u64 {
        self.next_serial += 1;
        self.next_serial
    }

    /// Stores the event in a record that holds only its identity, and evicts other events if necessary. Returns whether
    /// the event was stored, and what was evicted. It is not stored if events of higher priority take all the room.
    fn keep(&mut self, slot: u32, event: KeptEvent, config: &Config) -> (bool, EvictionCounts) {
        let priority = event.attributes.priority;
        let len = event.payload.len();
        let mut evicted = EvictionCounts::default();

        let is_kept = self.has_room(len, priority, config);
        if is_kept {
            while self.len() >= config.events_max
                || (self.len() > 0 && self.payload_bytes() + len > config.event_bytes_max)
            {
                self.evict_oldest();
                evicted.events += 1;
            }

            let serial = self.next_serial();
            let record = self.records[slot as usize]
                .as_mut()
                .expect("a record that was just found");
            self.identity_slots.remove(&(pool_of(&record.id), record.serial));
            self.deadlines.remove(&(record.forget_at, slot));
            self.deadlines.insert((event.expires_at, slot));
            self.digests.toggle(event_item(&record.id));
            record.serial = serial;
            record.event = Some(event);

            let class = &mut self.classes[priority as usize];
            class.slots.insert(serial, slot);
            class.backlog.insert(slot);
            class.bytes += len;
        } else {
            evicted.events += 1;
        }

        evicted.ids = self.forget_excess(config);
        (is_kept, evicted)
    }

    /// Drops the oldest event of the lowest priority. Its identity stays.
    fn evict_oldest(&mut self) {
        let oldest = self
            .classes
            .iter()
            .find_map(|class| class.slots.first_key_value().map(|(_, &slot)| slot));
        if let Some(slot) = oldest {
            self.drop_event(slot);
        }
    }

    /// Drops the event of a record. Its identity stays.
    fn drop_event(&mut self, slot: u32) {
        let record = self.records[slot as usize].as_mut().expect("a record with an event");
        let Some(event) = record.event.take() else { return };

        let class = &mut self.classes[event.attributes.priority as usize];
        class.slots.remove(&record.serial);
        class.backlog.remove(slot);
        class.bytes -= event.payload.len();

        self.digests.toggle(event_item(&record.id));
        self.identity_slots.insert((pool_of(&record.id), record.serial), slot);
        self.deadlines.remove(&(event.expires_at, slot));
        self.deadlines.insert((record.forget_at, slot));
    }

    /// Forgets a record without an event. Returns the start of its event.
    fn forget(&mut self, slot: u32, config: &Config) -> Option<StartTime> {
        let record = self.records[slot as usize].take()?;
        self.floors.raise(&record.id, config.event_ids_max);
        self.free_slots.push(slot);
        self.index.remove(&record.id);
        self.pools[pool_of(&record.id)].len -= 1;
        self.identity_slots.remove(&(pool_of(&record.id), record.serial));
        self.deadlines.remove(&(record.forget_at, slot));
        Some(record.started)
    }

    /// Forgets the oldest identities while a pool exceeds `event_ids_max`, and returns how many it forgot. The
    /// identities of kept events are never forgotten here.
    fn forget_excess(&mut self, config: &Config) -> u64 {
        let mut forgotten = 0;
        for pool in [EVENT_POOL, QUERY_POOL] {
            while self.pools[pool].len > config.event_ids_max
                && let Some((_, &slot)) = self.identity_slots.range((pool, 0)..(pool + 1, 0)).next()
            {
                let started = self.forget(slot, config);
                self.pools[pool].forgotten_before = self.pools[pool].forgotten_before.max(started);
                forgotten += 1;
            }
        }
        forgotten
    }

    /// Applies a new configuration to the kept events and the remembered identities.
    pub(crate) fn reconfigure(&mut self, now: Instant, old: &Config, new: &Config) -> EvictionCounts {
        let mut evicted = EvictionCounts::default();
        if new.event_lifetime != old.event_lifetime {
            if new.event_lifetime > old.event_lifetime {
                // Events older than the old lifetime were either refused, or delivered and forgotten. The store cannot
                // tell which, so it must go on refusing them.
                for pool in &mut self.pools {
                    pool.forgotten_before = pool.forgotten_before.max(Some(StartTime::new(now, old.event_lifetime)));
                }
            }

            self.deadlines.clear();
            for (slot, record) in (0..).zip(&mut self.records) {
                let Some(record) = record else { continue };
                record.forget_at = record.forget_at - identity_lifetime(old) + identity_lifetime(new);
                if let Some(event) = &mut record.event {
                    event.expires_at =
                        event.received_at + lifetime(&event.attributes, new).saturating_sub(event.age_at_receipt);
                }
                self.deadlines.insert((record.deadline(), slot));
            }
            self.expire(now, new);
        }

        let payload_max = event_payload_max::<A>(new);
        let is_too_long = |event: &KeptEvent| event.payload.len() > payload_max;
        for slot in 0..self.records.len() as u32 {
            if self.event(slot).is_some_and(|(_, event)| is_too_long(event)) {
                self.drop_event(slot);
                evicted.events += 1;
            }
        }

        while self.len() > new.events_max || (self.len() > 1 && self.payload_bytes() > new.event_bytes_max) {
            self.evict_oldest();
            evicted.events += 1;
        }
        evicted.ids = self.forget_excess(new);
        evicted
    }

    /// Returns two things for a snapshot: the age of the youngest event that was forgotten early, if any, and the
    /// remembered identities in the order of receipt.
    pub(crate) fn snapshot_identities(
        &self,
        now: Instant,
    ) -> (Option<Duration>, impl Iterator<Item = RememberedId<A>>) {
        let mut records: Vec<&RumorRecord<A>> = self.records.iter().flatten().collect();
        records.sort_unstable_by_key(|record| record.forget_at);
        let ids = records.into_iter().map(move |record| RememberedId {
            id: record.id,
            // This rounds up, because a snapshot counts in whole milliseconds.
            remaining: record.forget_at.since(now) + Duration::from_millis(1),
            age: record.started.age(now),
        });
        (self.pools[EVENT_POOL].forgotten_before.map(|start| start.age(now)), ids)
    }

    /// Returns the floors for a snapshot: the highest forgotten event of each life of an origin. A remaining time of
    /// zero distinguishes them from remembered identities.
    pub(crate) fn snapshot_floors(&self) -> impl Iterator<Item = RememberedId<A>> {
        let SequenceFloors { newer, older } = &self.floors;
        older
            .iter()
            .chain(newer)
            .map(|(&(origin, life), &number)| RememberedId {
                id: EventId {
                    origin,
                    sequence: u64::from(life) << 32 | u64::from(number),
                },
                remaining: Duration::ZERO,
                age: Duration::ZERO,
            })
    }

    /// Restores the identities from a snapshot of the age `taken_ago`. Returns the number of identities for which there
    /// was no room.
    pub(crate) fn restore(
        &mut self,
        now: Instant,
        forgotten_before: Option<Duration>,
        ids: impl Iterator<Item = RememberedId<A>>,
        taken_ago: Duration,
        config: &Config,
    ) -> u64 {
        for pool in &mut self.pools {
            pool.forgotten_before = forgotten_before.map(|age| StartTime::new(now, age.saturating_add(taken_ago)));
        }

        for RememberedId { id, remaining, age } in ids {
            if remaining.is_zero() {
                self.floors.raise(&id, config.event_ids_max);
            } else if !self.remembers(&id) {
                // Copies may now live longer than the former configuration allowed, hence the lower limit. No honest
                // snapshot states more than the upper limit.
                let remaining_max = identity_lifetime(config);
                let remaining = remaining.clamp(remaining_max.saturating_sub(age), remaining_max);
                // `taken_ago` comes from a wall clock, so it is not subtracted from `remaining`. An identity that is
                // forgotten too early would make this node refuse the earlier events of that origin that it missed.
                let started = StartTime::new(now, age.saturating_add(taken_ago));
                self.remember(id, started, now + remaining, true);
            }
        }

        self.forget_excess(config)
    }

    /// Drops events and forgets identities whose time is over.
    pub(crate) fn expire(&mut self, now: Instant, config: &Config) {
        while let Some(&(_, slot)) = self.deadlines.first().filter(|(deadline, _)| *deadline <= now) {
            if self.event(slot).is_some() {
                self.drop_event(slot);
            } else {
                self.forget(slot, config);
            }
        }
    }

    /// Returns the time at which [`expire`](Self::expire) has something to do.
    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(deadline, _)| deadline)
    }

    /// Offers the events that are still to be sent to `send`: first the highest priority, and within a priority the
    /// events that were sent least often. `send` gets the event, its number of transmissions, and the time since its
    /// receipt.
    pub(crate) fn offer(
        &mut self,
        now: Instant,
        mut send: impl FnMut(StampedRumor<'_, A>, u8, Duration) -> OfferOutcome,
    ) {
        let records = &self.records;
        let mut is_full = false;
        for class in self.classes.iter_mut().rev() {
            class.backlog.offer(|slot, transmissions| {
                let record = records[slot as usize].as_ref().filter(|_| !is_full);
                let Some((record, event)) = record.and_then(|record| Some((record, record.event.as_ref()?))) else {
                    return OfferOutcome::Full;
                };
                let offer = send(
                    event.to_rumor(record.id, now),
                    transmissions,
                    now.since(event.received_at),
                );
                is_full = offer == OfferOutcome::Full;
                offer
            });
        }
    }

    /// Returns the events that were received at `since` or later and were not in the last [`offer`](Self::offer). The
    /// highest priority comes first, and within a priority the newest event.
    pub(crate) fn recent(&self, now: Instant, since: Instant) -> impl Iterator<Item = StampedRumor<'_, A>> {
        self.classes.iter().rev().flat_map(move |class| {
            let events = class
                .slots
                .values()
                .rev()
                .filter_map(|&slot| Some((slot, self.event(slot)?)));
            events
                .take_while(move |(_, (_, event))| event.received_at >= since)
                .filter(|&(slot, _)| !class.backlog.is_queued_or_finished(slot))
                .map(move |(_, (id, event))| event.to_rumor(id, now))
        })
    }

    /// Returns the slot of each kept event, and the item that stands for the event in anti-entropy.
    pub(crate) fn items(&self) -> impl Iterator<Item = (u32, Item)> + '_ {
        self.items_from(0)
    }

    /// Works like `items`, but begins at slot `start`.
    pub(crate) fn items_from(&self, start: u32) -> impl Iterator<Item = (u32, Item)> + '_ {
        (start..self.records.len() as u32).filter_map(|slot| Some((slot, event_item(&self.event(slot)?.0))))
    }

    /// Returns the event in a slot, as this node sends it.
    pub(crate) fn get(&self, now: Instant, slot: u32) -> Option<StampedRumor<'_, A>> {
        self.event(slot).map(|(id, event)| event.to_rumor(id, now))
    }

    fn event(&self, slot: u32) -> Option<(EventId<A>, &KeptEvent)> {
        let record = self.records.get(slot as usize)?.as_ref()?;
        Some((record.id, record.event.as_ref()?))
    }
}

impl<A> RumorRecord<A> {
    /// Returns the time at which the event expires, or at which the identity is forgotten.
    fn deadline(&self) -> Instant {
        self.event.as_ref().map_or(self.forget_at, |event| event.expires_at)
    }
}

impl KeptEvent {
    fn new(
        now: Instant,
        payload: Bytes,
        attributes: RumorAttributes,
        hops: u8,
        age: Duration,
        config: &Config,
    ) -> Self {
        let expires = now + lifetime(&attributes, config).saturating_sub(age);
        Self {
            payload,
            attributes,
            stamp: 0,
            hops,
            received_at: now,
            age_at_receipt: age,
            expires_at: expires,
        }
    }

    /// Returns the event as this node sends it.
    fn to_rumor<A>(&self, id: EventId<A>, now: Instant) -> StampedRumor<'_, A> {
        let age = self.age_at_receipt + now.since(self.received_at);
        let rumor = Rumor {
            origin: id.origin,
            sequence: id.sequence,
            age_ms: u32::try_from(age.as_millis()).unwrap_or(u32::MAX),
            hops: self.hops.saturating_add(1),
            attributes: self.attributes,
            payload: &self.payload,
        };
        (rumor, self.stamp)
    }
}

impl StartTime {
    /// Returns the start of an event that has this age now.
    fn new(now: Instant, age: Duration) -> Self {
        let nanos = |nanos: u128| i64::try_from(nanos).unwrap_or(i64::MAX);
        Self(nanos(now.as_nanos().into()) - nanos(age.as_nanos()))
    }

    fn age(self, now: Instant) -> Duration {
        Duration::from_nanos(u64::try_from(i128::from(now.as_nanos()) - i128::from(self.0)).unwrap_or(0))
    }
}

/// Returns the highest age that a copy can have, given that it may have waited unread since `delayed_since`.
fn age_at_most(now: Instant, stated_age: Duration, delayed_since: Option<Instant>) -> Duration {
    stated_age + delayed_since.map_or(Duration::ZERO, |since| now.since(since))
}

/// Returns the time for which an event is sent, from its start on.
pub(crate) fn lifetime(attributes: &RumorAttributes, config: &Config) -> Duration {
    let requested = attributes
        .lifetime_ms
        .map_or(Duration::MAX, |lifetime| Duration::from_millis(u64::from(lifetime)));
    requested.min(config.event_lifetime)
}

/// Returns the time for which an identity is remembered after its receipt: one lifetime, until all copies have expired,
/// and half a lifetime more for the delays that ages do not count.
fn identity_lifetime(config: &Config) -> Duration {
    config.event_lifetime + config.event_lifetime / 2
}

#[cfg(test)]
mod tests;
