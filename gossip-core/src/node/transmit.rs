//! Encodes the messages of the outbox into datagrams.
//!
//! The contents of a datagram are decided only when the driver pulls it with `poll_transmit`, so it carries the newest
//! knowledge. Most messages are filled up with news.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use super::direct::DirectQuery;
use super::repair::Repair;
use super::{Node, SHORT_LEN};
use crate::api::Transmit;
use crate::base::backlog::{OfferOutcome, SKIPS_MAX, TRANSMISSIONS_MAX};
use crate::base::time::Instant;
use crate::detection::FailureDetector;
use crate::detection::suspicion::Suspicion;
use crate::members::{MemberRow, Members, Slot};
use crate::model::address::{Address, protocol_hash};
use crate::model::member::{Claim, MemberState, Metadata, life_of};
use crate::reconcile::digest::{identity, is_in_buckets};
use crate::wire::extension::Extension;
use crate::wire::{BUCKET_BITS_MAX, Encoder, Item, Message, Part, Response, SYMBOL_LEN, Update};
#[cfg(feature = "keyring")]
use crate::wire::{SEALED_HEADER_LEN, TAG_LEN};

/// A message that waits to be sent.
#[derive(Debug)]
pub(super) struct OutgoingMessage<A: 'static> {
    pub(super) to: A,
    pub(super) content: MessageContent<A>,
    /// True if the datagram is limited to `SHORT_LEN`, because the path may lose longer ones.
    pub(super) is_short: bool,
}

/// The content of a waiting message. It holds only the data that cannot be looked up when the message is encoded.
#[derive(Debug)]
pub(super) enum MessageContent<A: 'static> {
    /// A message that borrows nothing.
    Plain(Message<'static, A>),
    /// A message to a node that need not be a member. Its only item is this node's claim about the member `about`.
    Bare { message: Message<'static, A>, about: A },
    /// A message between applications.
    App(Bytes),
    /// A response to the origin of a query: the answer, or a receipt if `answer` is `None`.
    Response { sequence: u64, answer: Option<Bytes> },
    /// The digests of this node's buckets, which open an anti-entropy exchange.
    Digests,
    /// A list that may take several datagrams.
    List { list: ListScope, cursor: ListCursor },
    /// Symbols of a sketch, in one datagram or several.
    Sketch(Box<SketchBatch>),
    /// The items that the receiver lacks, and the identities of the items that this node lacks, in as many datagrams as
    /// necessary.
    Missing(Box<MissingItems>),
    /// The pending poll that asks the receiver which of this node's events it lacks.
    Poll,
    /// Events of this node that the receiver lacks.
    Repair(Box<Repair>),
    /// An extension message, without items.
    Extension { kind: u8, body: Vec<u8> },
    /// A message between drivers. It travels on a `Ping`, whose `Ack` shows the receiver's wire version.
    Service(Bytes),
    /// A direct query, which goes to a few chosen members instead of being gossiped.
    Ask(Box<DirectQuery>),
    /// A `Ping` to this node's successor on the ring of members, with the events received from `since` on.
    Repetition { seq: u32, since: Instant },
    /// The `Ack` for a `Repetition`. It has no items, because the predecessor already knows the news.
    Confirmation { seq: u32 },
    /// The copy of a message that goes through a third member.
    Detour { helper: A, content: Box<MessageContent<A>> },
}

/// The unsent part of a sketch, the summary from which an anti-entropy partner finds the items that differ.
#[derive(Debug)]
pub(super) struct SketchBatch {
    /// The items are divided into 2^`bits` buckets.
    pub(super) bits: u8,
    /// A bit mask of the buckets that the sketch covers.
    pub(super) buckets: u64,
    /// The index of the next symbol.
    pub(super) next_symbol: u32,
    /// The number of symbols in each datagram.
    pub(super) symbols_per_datagram: u32,
    /// The number of datagrams that are still to be sent.
    pub(super) datagrams_left: u8,
    /// Bytes of the remaining symbols, once they are computed.
    pub(super) symbol_bytes: Vec<u8>,
}

/// The unsent part of the difference that an anti-entropy exchange has found.
#[derive(Debug, Default)]
pub(super) struct MissingItems {
    /// Identities of the items that this node lacks.
    pub(super) wanted: Vec<u32>,
    /// The member table slots of the members that the receiver lacks.
    pub(super) members: Vec<Slot>,
    /// The store slots of the events that the receiver lacks.
    pub(super) events: Vec<u32>,
    /// The number of datagrams with events that were sent so far.
    pub(super) event_datagrams: usize,
}

/// Contents of a list.
#[derive(Debug, Clone, Copy)]
pub(super) enum ListScope {
    /// All members and some former ones, for a new member.
    Members,
    /// All members and events in some buckets: see [`Message::SyncList`].
    Buckets { bits: u8, want: bool, buckets: u64 },
}

/// The position at which a list continues in its next datagram. Members come first, then former members or events.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ListCursor {
    member_slot: Slot,
    former_index: usize,
    event_slot: u32,
    /// The number of datagrams with events that were sent so far.
    event_datagrams: usize,
}

/// The maximum number of wanted identities in one datagram.
const WANTED_IDENTITIES_MAX: usize = 256;

/// A lower bound on the length of an item, in bytes. A datagram with less room counts as full.
const ITEM_LEN_MIN: usize = 4;

impl<A: Address> Node<A> {
    /// Writes the next waiting datagram into `buffer`, or returns `None` if none can be sent now.
    pub(super) fn encode_next(&mut self, now: Instant, buffer: &mut [u8]) -> Option<Transmit<A>> {
        let len = buffer.len().min(self.config.datagram_max);
        // This is the fast path for the unencrypted `Ack` of a routine probe, which the outbox holds apart from its
        // queues.
        if self.encryption_overhead() == 0
            && let Some((to, seq)) = self.outbox.pop_ack()
        {
            self.sends_short_datagrams = false;
            match self.encode_message(now, &mut buffer[..len], to, &Message::Ack { seq }) {
                Some(len) => return Some(Transmit { to, len }),
                None => self.counters.transmits_unencodable += 1,
            }
        }

        self.encode_queued(now, &mut buffer[..len])
    }

    /// Takes messages from the outbox until one can be encoded. Messages that cannot be encoded are counted and
    /// dropped.
    #[inline(never)]
    fn encode_queued(&mut self, now: Instant, buffer: &mut [u8]) -> Option<Transmit<A>> {
        let len = buffer.len();
        let rate = self.config.datagrams_per_second_max;
        while let Some(outgoing) = self.outbox.pop(now, rate) {
            let OutgoingMessage { mut to, mut content, is_short } = outgoing;
            self.sends_short_datagrams = is_short;
            let len_max = if is_short { len.min(SHORT_LEN) } else { len };
            let buffer = &mut buffer[..len_max];

            #[cfg(feature = "keyring")]
            if self.sealing.is_counter_exhausted() {
                self.counters.transmits_unsealed += 1;
                continue;
            }

            if !self.routes.is_empty() || matches!(content, MessageContent::Detour { .. }) {
                let Some(routed) = self.route_message(now, buffer.len(), to, content) else {
                    self.counters.transmits_unencodable += 1;
                    continue;
                };
                (to, content) = routed;
            }

            let encoded = match content {
                #[cfg(feature = "keyring")]
                content if self.sealing.seals() => self.encode_sealed(now, buffer, to, content),
                MessageContent::Plain(ref message) => self.encode_message(now, buffer, to, message),
                content => self.encode(now, buffer, to, content),
            };

            if let Some(len) = encoded {
                self.outbox.charge_datagram(now, rate);
                return Some(Transmit { to, len });
            }
            self.counters.transmits_unencodable += 1;
        }
        None
    }

    /// Writes a datagram, or only its body if the datagram will be encrypted. Returns the length, or `None` if the
    /// content cannot be encoded.
    pub(super) fn encode(
        &mut self,
        now: Instant,
        buffer: &mut [u8],
        to: A,
        content: MessageContent<A>,
    ) -> Option<usize> {
        match content {
            MessageContent::Plain(message) => self.encode_message(now, buffer, to, &message),
            MessageContent::Bare { message, about } => {
                let mut encoder = self.encoder(buffer, &message)?;
                let slot = self.members.find(&about);
                let known = slot.map(|slot| update_about(&self.members, &self.detector, slot));
                let former = || {
                    Some(Update {
                        addr: about,
                        claim: self.former_members.claim(&about)?,
                        accuser: None,
                        metadata: None,
                    })
                };
                if let Some(update) = known.or_else(former) {
                    encoder.push(&Item::Update(Update { metadata: None, ..update }));
                }
                Some(encoder.finish())
            }
            MessageContent::App(payload) => self.encode_message(now, buffer, to, &Message::App { payload: &payload }),
            MessageContent::Response { sequence, answer } => {
                let part = answer.as_ref().map_or(Part::Received, |payload| Part::Answer(payload));
                self.encode_message(now, buffer, to, &Message::Response(Response { sequence, part }))
            }
            MessageContent::Digests => {
                let bits = self.bucket_bits();
                let mut digests = [0; 4 << BUCKET_BITS_MAX];
                for (number, digest) in digests.as_chunks_mut().0[..1 << bits].iter_mut().enumerate() {
                    *digest = self.bucket_digest(number, bits).to_be_bytes();
                }
                self.encode_message(
                    now,
                    buffer,
                    to,
                    &Message::SyncOpen { bits, digests: &digests[..4 << bits] },
                )
            }
            MessageContent::List { list, cursor } => self.encode_list(now, buffer, to, list, cursor),
            MessageContent::Sketch(batch) => self.encode_sketch(now, buffer, to, batch),
            MessageContent::Missing(missing) => self.encode_missing(now, buffer, to, missing),
            MessageContent::Poll => self.encode_poll(now, buffer, to),
            MessageContent::Repair(repair) => self.encode_repair(now, buffer, to, repair),
            MessageContent::Extension { kind, body } => self
                .encoder(buffer, &Message::Extension { kind, body: &body })
                .map(Encoder::finish),
            MessageContent::Service(payload) => {
                // The ping is not a probe, so it gets a random sequence number.
                let seq = self.ping_token();
                let mut encoder = self.encoder(buffer, &Message::Ping { seq })?;
                encoder
                    .push_extension(&Extension::Service(&payload))
                    .then(|| encoder.finish())
            }
            MessageContent::Ask(ask) => self.encode_ask(now, buffer, &ask),
            MessageContent::Repetition { seq, since } => self.encode_repetition(now, buffer, to, (seq, since)),
            MessageContent::Confirmation { seq } => self.encoder(buffer, &Message::Ack { seq }).map(Encoder::finish),
            MessageContent::Detour { .. } => unreachable!("a detour is wrapped before it is encoded"),
        }
    }

    /// Returns the number of bytes that encryption adds to each datagram, or 0 if this node does not encrypt.
    pub(super) fn encryption_overhead(&self) -> usize {
        #[cfg(feature = "keyring")]
        if self.sealing.seals() {
            return SEALED_HEADER_LEN + TAG_LEN;
        }
        0
    }

    /// Returns an encoder that has written `message` into `buffer` and is ready for items, or `None` if the message
    /// does not fit.
    pub(super) fn encoder<'b>(&self, buffer: &'b mut [u8], message: &Message<'_, A>) -> Option<Encoder<'b>> {
        let mut encoder = Encoder::empty(buffer);
        self.begin_datagram(&mut encoder, message).map(|()| encoder)
    }

    #[inline(always)]
    fn begin_datagram(&self, encoder: &mut Encoder<'_>, message: &Message<'_, A>) -> Option<()> {
        if self.encryption_overhead() == 0 {
            encoder.reserve_header(self.header)?;
        }
        encoder.begin(self.sender_fields(), message)?;
        if self.sends_short_datagrams {
            encoder.want_short();
        }
        Some(())
    }

    /// Writes a message and as much gossip as fits.
    fn encode_message(&mut self, now: Instant, buffer: &mut [u8], to: A, message: &Message<'_, A>) -> Option<usize> {
        let mut encoder = Encoder::empty(buffer);
        self.begin_datagram(&mut encoder, message)?;

        self.push_about_receiver(&mut encoder, to);
        if matches!(message, Message::Ping { .. } | Message::Ack { .. })
            && let Some(coordinates) = &self.coordinates
        {
            // The receiver needs this node's coordinate to make use of a measured round trip.
            encoder.push(&Item::<A>::Coordinate(coordinates.own()));
        }
        if matches!(message, Message::Ping { .. } | Message::Ack { .. }) && self.log.floor() > 0 {
            // The item tells the receiver the number below which this node no longer holds its own events.
            encoder.push_extension(&self.progress_item());
        }

        // A queue is settled if it is known to have nothing to offer.
        let may_have_news = !(self.updates.is_settled() && self.rumors.is_settled());
        if may_have_news {
            let is_call = matches!(message, Message::Gossip { .. });
            let with_events = !is_call || self.config.strategy.rules().calls_carry_events;
            self.push_news(now, &mut encoder, to, with_events);
        }
        if matches!(message, Message::Answer) {
            // The node that asked for this answer lacks something, probably one of the newest events. Anti-entropy
            // finds any older ones.
            self.push_recent(now, &mut encoder, now - self.config.recent_span());
        }
        Some(encoder.finish())
    }

    /// Adds as many as fit of the events that were received from `since` on and were not among the news.
    pub(super) fn push_recent(&self, now: Instant, encoder: &mut Encoder<'_>, since: Instant) {
        let mut skips = 0;
        for rumor in self.rumors.recent(now, since) {
            if encoder.room() < ITEM_LEN_MIN || skips > SKIPS_MAX {
                break;
            }
            if !encoder.push_rumor(rumor) {
                skips += 1;
            }
        }
    }

    /// Adds an update about the receiver if this node considers it suspect, dead or left, so that the receiver can
    /// refute the claim at once (Lifeguard's Buddy System).
    #[inline(always)]
    pub(super) fn push_about_receiver(&self, encoder: &mut Encoder<'_>, to: A) {
        let slot = self
            .members
            .find_receiver(&to)
            .filter(|&slot| self.members.row(slot).state != MemberState::Alive);
        if let Some(slot) = slot {
            encoder.push(&Item::Update(update_about(&self.members, &self.detector, slot)));
        }
    }

    /// Adds as many pending updates as fit, and also pending events if `with_events` is true. Returns the number of
    /// events that it added.
    ///
    /// Events go first, so that they spread quickly. While updates are waiting, events get at most half of the room, so
    /// that a flood of events does not stop failure detection.
    ///
    /// If more updates are waiting than a datagram holds, updates about new members are sent only
    /// `retransmit_multiplier` (λ) times. Most other nodes know these members by then, and the digests show which nodes
    /// do not.
    #[inline(never)]
    pub(super) fn push_news(&mut self, now: Instant, encoder: &mut Encoder<'_>, to: A, with_events: bool) -> usize {
        let limit = self.retransmit_limit();
        let is_crowded = self.updates_overflow_datagram();
        // A restarted node sends updates about itself more often, because a member that learns of the restart from a
        // header alone lacks the node's metadata.
        let restarted_slot = Some(self.members.me()).filter(|&me| life_of(self.members.row(me).incarnation) > 0);
        let Self { config, updates, rumors, members, detector, .. } = self;

        let mut events_sent = 0;
        if with_events {
            let reserved = if updates.is_empty() { 0 } else { encoder.room() / 2 };
            // `held` is the time since this node received the event.
            rumors.offer(now, |rumor, transmissions, held| {
                if encoder.room() < reserved + ITEM_LEN_MIN {
                    return OfferOutcome::Full;
                }
                let last = !config.keeps_sending(transmissions, held, limit);
                if encoder.push_rumor(rumor) {
                    events_sent += 1;
                    OfferOutcome::Sent { last }
                } else {
                    OfferOutcome::Skip
                }
            });
        }

        updates.offer(|slot, transmissions| {
            if encoder.room() < ITEM_LEN_MIN {
                return OfferOutcome::Full;
            }

            let &MemberRow { addr, incarnation, state, .. } = members.row(slot);
            // The datagram already begins with this update. A suspect is probably dead, so datagrams to it must not use
            // up the transmissions that are needed to reach the members who can confirm the suspicion.
            if state == MemberState::Suspect && addr == to {
                return OfferOutcome::Skip;
            }

            let is_written = if members.is_removed(slot) {
                encoder.push(&Item::Removal { addr, incarnation })
            } else {
                encoder.push_update(&update_about(members, detector, slot))
            };
            if !is_written {
                return OfferOutcome::Skip;
            }

            if let Some(suspicion) = detector.suspicions.get_mut(&slot) {
                suspicion.on_sent();
            }

            let is_initial = incarnation == 0 && state == MemberState::Alive;
            let limit = if is_crowded && is_initial && members.metadata(slot).version <= 1 {
                limit.min(config.retransmit_multiplier)
            } else {
                limit
            };
            let is_own_restart = restarted_slot == Some(slot) && members.metadata(slot).version > 0;
            let limit = if is_own_restart {
                limit.saturating_mul(4).min(TRANSMISSIONS_MAX)
            } else {
                limit
            };
            OfferOutcome::Sent { last: transmissions >= limit }
        });

        events_sent
    }

    /// Writes one datagram of a list. The rest returns to the front of the outbox.
    fn encode_list(
        &mut self,
        now: Instant,
        buffer: &mut [u8],
        to: A,
        list: ListScope,
        mut cursor: ListCursor,
    ) -> Option<usize> {
        let (message, rest) = match list {
            ListScope::Members => (Message::<A>::Members, list),
            ListScope::Buckets { bits, want, buckets } => {
                // Only the first datagram asks for the receiver's list.
                (
                    Message::SyncList { bits, want, buckets },
                    ListScope::Buckets { bits, want: false, buckets },
                )
            }
        };

        let mut encoder = self.encoder(buffer, &message)?;
        self.push_about_receiver(&mut encoder, to);
        let room_before = encoder.room();
        let has_more = self.push_list(now, &mut encoder, list, &mut cursor);
        cursor.event_datagrams += usize::from(cursor.event_slot > 0);

        // The list continues only if this datagram took an item, or a buffer too short for any item would be retried
        // forever. It also ends early if enough datagrams of events have been sent, as more would mostly be duplicates.
        if has_more && encoder.room() < room_before && !self.has_synced_enough(now, cursor.event_datagrams) {
            self.outbox.push_front(OutgoingMessage {
                to,
                content: MessageContent::List { list: rest, cursor },
                is_short: self.sends_short_datagrams,
            });
        }
        Some(encoder.finish())
    }

    /// Adds the items of a list from the cursor on. Returns true if some did not fit.
    fn push_list(&self, now: Instant, encoder: &mut Encoder<'_>, list: ListScope, cursor: &mut ListCursor) -> bool {
        let (bits, member_buckets, event_buckets) = match list {
            ListScope::Members => (0, u64::MAX, 0),
            ListScope::Buckets { bits, buckets, .. } => (bits, buckets, buckets),
        };

        for slot in self.members.slots_from(cursor.member_slot) {
            let mut update = update_about(&self.members, &self.detector, slot);
            // A newcomer would record a removed member as dead, and would try to contact it forever.
            let is_withheld = matches!(list, ListScope::Members) && self.members.is_removed(slot);
            if is_withheld || !is_in_buckets(protocol_hash(&update.addr).finish(), bits, member_buckets) {
                continue;
            }

            if update.claim.state.is_live() {
                update.metadata = stated_metadata(&self.members, slot);
            }
            if !encoder.push(&Item::Update(update)) {
                cursor.member_slot = slot;
                return true;
            }
        }
        cursor.member_slot = Slot::MAX;

        if matches!(list, ListScope::Members) {
            for (addr, claim) in self.former_members.claims_for_joiner().skip(cursor.former_index) {
                if !encoder.push(&Item::Update(Update { addr, claim, accuser: None, metadata: None })) {
                    return true;
                }
                cursor.former_index += 1;
            }
        }

        for (slot, item) in self.rumors.items_from(cursor.event_slot) {
            if is_in_buckets(identity(item), bits, event_buckets)
                && let Some(rumor) = self.rumors.get(now, slot)
                && !encoder.push_rumor(rumor)
            {
                cursor.event_slot = slot;
                return true;
            }
        }
        false
    }

    /// Writes one datagram of a sketch. The rest returns to the front of the outbox.
    fn encode_sketch(&mut self, now: Instant, buffer: &mut [u8], to: A, mut batch: Box<SketchBatch>) -> Option<usize> {
        let SketchBatch { bits, buckets, next_symbol: first, .. } = *batch;
        // The buffer may be shorter than the configuration says.
        batch.symbols_per_datagram = batch
            .symbols_per_datagram
            .min(self.symbols_that_fit(buffer.len() + self.encryption_overhead()));

        if batch.symbol_bytes.is_empty() {
            // All symbols are computed at once, because that takes a pass over all known items. If the items change
            // before the last datagram, the digest in its header shows that.
            let count = batch.symbols_per_datagram.saturating_mul(batch.datagrams_left.into());
            batch.symbol_bytes = self.encode_symbols(bits, buckets, first, count);
        }

        let symbols_len = batch
            .symbol_bytes
            .len()
            .min(batch.symbols_per_datagram as usize * SYMBOL_LEN);
        let remainder = batch.symbol_bytes.split_off(symbols_len);
        let symbols = core::mem::replace(&mut batch.symbol_bytes, remainder);

        batch.datagrams_left -= 1;
        batch.next_symbol += (symbols.len() / SYMBOL_LEN) as u32;
        if batch.datagrams_left > 0 && !symbols.is_empty() {
            self.outbox.push_front(OutgoingMessage {
                to,
                content: MessageContent::Sketch(batch),
                is_short: self.sends_short_datagrams,
            });
        }

        self.encode_message(
            now,
            buffer,
            to,
            &Message::SyncSketch { bits, buckets, first, symbols: &symbols },
        )
    }

    /// Writes one datagram of missing items. The rest returns to the front of the outbox.
    fn encode_missing(
        &mut self,
        now: Instant,
        buffer: &mut [u8],
        to: A,
        mut missing: Box<MissingItems>,
    ) -> Option<usize> {
        // An identity has four bytes, so the identities take at most half of the datagram.
        let wanted_count = missing.wanted.len().min(buffer.len() / 8).min(WANTED_IDENTITIES_MAX);
        let identities: Vec<u8> = missing
            .wanted
            .drain(..wanted_count)
            .flat_map(u32::to_be_bytes)
            .collect();

        let message: Message<'_, A> = Message::SyncWant { identities: &identities };
        let mut encoder = self.encoder(buffer, &message)?;
        self.push_about_receiver(&mut encoder, to);
        let room_before = encoder.room();

        // An item is skipped if it does not even fit into an otherwise empty datagram, or if it has been forgotten
        // meanwhile.
        let empty_room = if wanted_count == 0 { room_before } else { usize::MAX };
        let mut push =
            |item: Option<Item<'_, A>>| item.is_none_or(|item| encoder.push(&item) || encoder.room() >= empty_room);

        let update = |slot| {
            self.members
                .get(slot)
                .map(|_| Item::Update(update_about(&self.members, &self.detector, slot)))
        };
        let sent = missing.members.iter().take_while(|&&slot| push(update(slot))).count();
        missing.members.drain(..sent);

        if missing.members.is_empty() {
            let mut push = |rumor| encoder.push_rumor(rumor) || encoder.room() >= empty_room;
            let sent = missing
                .events
                .iter()
                .take_while(|&&slot| self.rumors.get(now, slot).is_none_or(&mut push))
                .count();
            missing.events.drain(..sent);
            missing.event_datagrams += 1;
            if self.has_synced_enough(now, missing.event_datagrams) {
                missing.events.clear();
            }
        }

        let has_more = !(missing.wanted.is_empty() && missing.members.is_empty() && missing.events.is_empty());
        // The rest is queued only after progress, or a buffer too short for any item would be retried forever.
        if has_more && (encoder.room() < room_before || wanted_count > 0) {
            self.outbox.push_front(OutgoingMessage {
                to,
                content: MessageContent::Missing(missing),
                is_short: self.sends_short_datagrams,
            });
        }
        Some(encoder.finish())
    }
}

impl<A> OutgoingMessage<A> {
    /// Returns true for a message of failure detection, without which this node or another would seem dead.
    pub(super) const fn is_failure_detection(&self) -> bool {
        use Message::{Ack, Nack, Ping, PingReq, Prove};
        matches!(
            self.content,
            MessageContent::Plain(Ping { .. } | Ack { .. } | PingReq { .. } | Nack { .. })
                | MessageContent::Bare {
                    message: Ping { .. } | Ack { .. } | Prove { .. },
                    ..
                }
        )
    }
}

/// Returns the update that this node sends about a member. A removed member is reported only as dead. An update about a
/// suspect is kept short: its metadata are left for the end of the suspicion, or for anti-entropy.
#[inline(always)]
fn update_about<'a, A: Address>(members: &'a Members<A>, detector: &FailureDetector<A>, slot: Slot) -> Update<'a, A> {
    let row = members.row(slot);
    Update {
        addr: row.addr,
        claim: if members.is_removed(slot) {
            Claim { state: MemberState::Dead, ..row.claim() }
        } else {
            row.claim()
        },
        accuser: detector.suspicions.get(&slot).map(Suspicion::next_accuser),
        metadata: stated_metadata(members, slot).filter(|_| row.state == MemberState::Alive),
    }
}

/// Returns the metadata of a member, if it ever stated any.
fn stated_metadata<A: Address>(members: &Members<A>, slot: Slot) -> Option<Metadata<'_>> {
    Some(members.metadata(slot)).filter(|metadata| metadata.version > 0)
}
