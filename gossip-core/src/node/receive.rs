//! Processes received datagrams: first the header, which describes the sender, then the piggybacked items, and then the
//! message itself.
//!
//! A sender that is not a live member is asked for a proof of its address. Until it sends one, nothing that it reports
//! is believed.

use alloc::vec::Vec;

use bytes::Bytes;

use super::deliver::RumorArrival;
use super::extensions::ExtensionItems;
use super::membership::ClaimSource;
use super::successor::is_repetition;
use super::transmit::MessageContent;
use super::{Node, NodePhase};
use crate::api::{Event, InputError};
use crate::base::time::Instant;
use crate::members::Slot;
use crate::members::names::{TAKEOVER_STEP, split_name};
use crate::model::address::Address;
use crate::model::event::Via;
use crate::model::member::{Claim, INCARNATION_MAX, MemberState, Metadata, life_of};
use crate::wire::extension::{KIND_ASK, KIND_REPAIR};
use crate::wire::{self, Datagram, DecodeError, Item, Items, Message, Sender, Update};

impl<A: Address> Node<A> {
    #[inline]
    pub(super) fn on_datagram(&mut self, now: Instant, from: A, bytes: &[u8]) -> Result<(), InputError> {
        let from = from.canonical();
        #[cfg(feature = "keyring")]
        if self.sealing.has_keyring() {
            return self.on_datagram_with_keyring(now, from, bytes);
        }
        self.on_plain_datagram(now, from, bytes)
    }

    #[inline]
    pub(super) fn on_plain_datagram(&mut self, now: Instant, from: A, bytes: &[u8]) -> Result<(), InputError> {
        let (version, body) = match self.header.check(bytes) {
            Ok(parts) => parts,
            Err(error) => return self.refuse_datagram(error),
        };
        if let Err(error) = wire::refuse_older(version) {
            return self.refuse_datagram(error);
        }

        match wire::decode_body::<A>(version, body) {
            Ok(ref mut datagram) => {
                let is_other_life = false;
                self.on_decoded(now, from, datagram, is_other_life);
                Ok(())
            }
            Err(error) => self.refuse_datagram(error),
        }
    }

    /// Counts a refused datagram under its reason, and returns the error.
    pub(super) fn refuse_datagram(&mut self, error: DecodeError) -> Result<(), InputError> {
        let counters = &mut self.counters;
        let counter = match error {
            DecodeError::Foreign => &mut counters.datagrams_foreign,
            DecodeError::Version(_) => &mut counters.datagrams_other_version,
            DecodeError::Cluster(_) => &mut counters.datagrams_other_cluster,
            DecodeError::Checksum => &mut counters.datagrams_damaged,
            DecodeError::Malformed => &mut counters.datagrams_malformed,
            DecodeError::Sealed => &mut counters.datagrams_sealed,
            DecodeError::Plain => &mut counters.datagrams_plain,
            DecodeError::UnknownKey(_) => &mut counters.datagrams_unknown_key,
            DecodeError::Forged => &mut counters.datagrams_forged,
            DecodeError::Replayed => &mut counters.datagrams_replayed,
            DecodeError::SendersFull => &mut counters.senders_refused,
        };
        *counter += 1;
        Err(error.into())
    }

    /// Processes a decoded datagram. `is_other_life` says that the datagram was encrypted by another life of the sender
    /// than the known one. Returns true if the datagram contains a valid proof of the sender's address.
    #[inline]
    pub(super) fn on_decoded(
        &mut self,
        now: Instant,
        from: A,
        datagram: &mut Datagram<'_, A>,
        is_other_life: bool,
    ) -> bool {
        let slot = self.members.find_sender(&from);
        if slot == Some(self.members.me()) || self.phase == NodePhase::Left {
            self.counters.datagrams_ignored += 1;
            return false;
        }

        self.sends_short_datagrams = datagram.wants_short;
        self.counters.datagrams_accepted += 1;
        self.counters.datagrams_newer_version += u64::from(datagram.version > wire::VERSION);

        // This is the fast path for the most common datagram, a ping in a quiet cluster.
        if let Message::Ping { seq } = datagram.message
            && !is_other_life
            && slot.is_some_and(|slot| self.is_routine(slot, datagram))
        {
            self.on_datagram_accepted(now);
            self.on_equal_digest(now);
            if self.sends_short_datagrams || !self.outbox.push_ack(from, seq, self.config.datagrams_per_second_max) {
                self.send(from, Message::Ack { seq });
            }
            return false;
        }

        self.on_decoded_slow_path(now, (from, slot), datagram, is_other_life)
    }

    /// Returns true if neither the sender nor this node has anything new for the other, as in a quiet cluster.
    #[inline]
    fn is_routine(&self, sender: Slot, datagram: &Datagram<'_, A>) -> bool {
        let Sender { incarnation, digest } = datagram.sender;
        datagram.items.is_empty()
            && self.members.row(sender).claim() == Claim { incarnation, state: MemberState::Alive }
            && digest == self.digest()
            && self.updates.is_empty()
            && self.phase == NodePhase::Member
            && !self.awaits_first_contact
    }

    /// Processes a datagram that does not take the fast path of `on_decoded`, and returns the same result.
    #[inline(never)]
    fn on_decoded_slow_path(
        &mut self,
        now: Instant,
        (from, slot): (A, Option<Slot>),
        datagram: &mut Datagram<'_, A>,
        is_other_life: bool,
    ) -> bool {
        let Datagram {
            sender, wants_short, ref message, ref mut items, ..
        } = *datagram;
        let proof = self.echoed_proof(now, &from, message);
        // `to` is this node's address as the sender sees it.
        if let Message::Prove { to, .. } = *message
            && to != self.local()
        {
            self.on_other_address(from, to, proof.is_some());
            return false;
        }

        let is_live = slot.is_some_and(|slot| self.members.row(slot).state.is_live());
        let is_trusted = proof.is_some() || (!is_other_life && is_live);
        if !is_trusted || matches!(message, Message::Join { .. }) {
            self.counters.datagrams_of_strangers += 1;
            self.answer_stranger(now, from, message, items.next().is_some());
            return false;
        }

        self.on_datagram_accepted(now);
        let is_leaving = matches!(message, Message::Leave);
        let is_proven = proof.is_some() || self.answers_probe(from, message);
        let metadata = slot.and_then(|slot| self.metadata_of_new_life(slot, sender.incarnation, items));
        let sender_is_live = is_leaving || self.on_sender(now, (from, slot), (sender.incarnation, metadata), is_proven);

        if let Some(slot) = slot.filter(|_| !self.routes.is_empty()) {
            self.on_direct_message(slot, message);
        }
        if sender_is_live && !is_leaving && self.phase == NodePhase::Alone {
            self.phase = NodePhase::Member;
            self.events.push_back(Event::Joined { through: from });
            self.gossip_own_metadata();
        }

        // A claim about this node is taken to be about an earlier life only if it comes with the `Prove` of the first
        // member that answers. Later claims may be about the present life.
        let is_first_contact = self.awaits_first_contact && self.phase != NodePhase::Alone;
        if is_first_contact {
            self.awaits_first_contact = false;
        }
        let begins_life = is_first_contact && matches!(message, Message::Prove { .. });

        let learnt_before = self.items_learnt();
        let (corrections, extensions) = if items.is_empty() {
            (Vec::new(), ExtensionItems::default())
        } else {
            self.on_items(now, from, message, items, sender_is_live, begins_life)
        };
        if wants_short && via_for(message) == Via::Sync && self.items_learnt() > learnt_before {
            self.on_useful_short_datagram();
        }

        if let Some(number) = proof {
            self.on_proof(now, from, number, message);
        }

        let is_handled = sender_is_live && self.on_extensions(now, from, message, &extensions);
        if !is_handled {
            self.on_message(now, from, message, &sender, sender_is_live, corrections);
        }
        proof.is_some()
    }

    /// Queues this node's metadata for gossip, so that its name travels with its first events. Anti-entropy alone would
    /// spread the name more slowly than those events.
    fn gossip_own_metadata(&mut self) {
        let me = self.members.me();
        if self.members.metadata(me).version > 0 {
            self.updates.insert(me);
        }
    }

    /// Processes the items of a datagram. `begins_life` says that a claim about this node refers to an earlier life.
    ///
    /// Returns the *corrections* and the extension items. The corrections are members that the sender considers live
    /// but that are dead or have left.
    #[inline(never)]
    pub(super) fn on_items<'a>(
        &mut self,
        now: Instant,
        from: A,
        message: &Message<'_, A>,
        items: &mut Items<'a, A>,
        sender_is_live: bool,
        begins_life: bool,
    ) -> (Vec<Slot>, ExtensionItems<'a>) {
        let is_repair = matches!(message, Message::Extension { kind: KIND_REPAIR, .. });
        let is_direct = matches!(message, Message::Extension { kind: KIND_ASK, .. });
        let arrival = RumorArrival {
            from,
            via: if is_repair { Via::Sync } else { via_for(message) },
            is_repair,
            is_direct,
        };
        let mut extensions = ExtensionItems::default();

        // No digest covers members that are dead or have left. So an anti-entropy exchange corrects a sender that still
        // considers them live.
        let collects_corrections = matches!(message, Message::SyncWant { .. });
        let mut corrections = Vec::new();
        // This is the least number of hops among the new events, if there are any.
        let mut new_event_hops: Option<u8> = None;

        while let (stamp, Some(item)) = (extensions.collect(items), items.next()) {
            match item {
                Item::Update(update) if begins_life && update.addr == self.local() => {
                    self.begin_life(update.claim.incarnation);
                }
                Item::Update(ref update) => {
                    let from_member_list = matches!(message, Message::Members);
                    self.on_update(now, from, update, from_member_list);
                    if collects_corrections && update.claim.state.is_live() {
                        let is_gone = |slot: &Slot| !self.members.row(*slot).state.is_live();
                        corrections.extend(self.members.find(&update.addr).filter(is_gone));
                    }
                }
                Item::Removal { addr, incarnation } => self.on_removal(now, from, addr, incarnation),
                Item::Rumor(rumor) => {
                    if self.on_rumor(now, arrival, (rumor, stamp)) {
                        new_event_hops = Some(new_event_hops.map_or(rumor.hops, |hops| hops.min(rumor.hops)));
                    }
                }
                Item::Coordinate(coordinate) => {
                    if let Some(coordinates) = self.coordinates.as_mut().filter(|_| sender_is_live) {
                        self.counters.coordinates_evicted += u64::from(coordinates.on_received(from, coordinate));
                    }
                }
            }
        }

        if let Some(hops) = new_event_hops.filter(|_| !is_repair) {
            self.forward_events(now, Some(from), hops);
        }
        (corrections, extensions)
    }

    /// Returns the sender's metadata from among the items, if the header is the first sign that the sender has
    /// restarted. The new metadata can then replace the old ones in the same step as the new incarnation.
    #[inline]
    fn metadata_of_new_life<'a>(&self, sender: Slot, incarnation: u32, items: &Items<'a, A>) -> Option<Metadata<'a>> {
        let addr = self.members.row(sender).addr;
        if !self.is_new_life(sender, incarnation) {
            return None;
        }

        let sender_metadata = items.clone().find_map(|item| match item {
            Item::Update(update) if update.addr == addr && update.claim.incarnation == incarnation => update.metadata,
            _ => None,
        });
        sender_metadata.filter(|metadata| metadata.bytes.len() <= self.config.metadata_max)
    }

    /// Treats a datagram as a claim that its sender is alive. `is_proven` says that the datagram responds to a message
    /// of this node.
    ///
    /// Returns false if the sender does not count as a member. That is the case if it was declared dead or has left in
    /// this incarnation, or if the table is full.
    #[inline]
    pub(super) fn on_sender(
        &mut self,
        now: Instant,
        (from, slot): (A, Option<Slot>),
        (incarnation, metadata): (u32, Option<Metadata<'_>>),
        is_proven: bool,
    ) -> bool {
        let claim = Claim { incarnation, state: MemberState::Alive };
        let source = ClaimSource {
            reported_by: None,
            accuser: from,
            from_member_list: false,
        };
        let Some(slot) = slot else {
            return self.admit_member(now, from, claim, None, source);
        };

        let known = self.members.row(slot).claim();
        // A member at the highest incarnation cannot refute a claim, so its response counts as a refutation.
        let cannot_refute = is_proven && incarnation == INCARNATION_MAX && known.state != MemberState::Alive;
        if claim.supersedes(known) || cannot_refute {
            self.apply_claim(now, slot, claim, metadata, source);
        } else if known.state == MemberState::Suspect {
            self.on_suspect_heard(slot);
        }

        self.members.row(slot).state.is_live()
    }

    /// Handles an update about a member. `from_member_list` says that it comes from the member list that a joining node
    /// receives.
    #[inline]
    pub(super) fn on_update(&mut self, now: Instant, from: A, update: &Update<'_, A>, from_member_list: bool) {
        let slot = self.members.find(&update.addr);
        // Most updates only repeat that another member is alive, so they take a fast path.
        let is_repeated = |slot| slot != self.members.me() && self.members.row(slot).claim() == update.claim;
        if update.claim.state == MemberState::Alive && update.metadata.is_none() && slot.is_some_and(is_repeated) {
            self.counters.updates_stale += 1;
        } else {
            self.on_update_slow_path(now, from, (update, slot), from_member_list);
        }
    }

    /// Compares an update with what this node knows about the member, and applies, refutes or ignores it.
    fn on_update_slow_path(
        &mut self,
        now: Instant,
        from: A,
        (update, slot): (&Update<'_, A>, Option<Slot>),
        from_member_list: bool,
    ) {
        let Update { addr, claim, accuser, mut metadata } = *update;
        let source = ClaimSource {
            reported_by: Some(from),
            accuser: accuser.unwrap_or(from),
            from_member_list,
        };

        if slot == Some(self.members.me()) {
            self.on_claim_about_self(now, claim, from);
            if let Some(metadata) = metadata {
                self.restate_metadata(now, metadata);
            }
            return;
        }

        if metadata.is_some_and(|metadata| metadata.bytes.len() > self.config.metadata_max) {
            self.counters.metadata_refused += 1;
            metadata = None;
        }

        let Some(slot) = slot else {
            let is_outdated = self
                .former_members
                .claim(&addr)
                .is_some_and(|known| !claim.supersedes(known));
            if claim.state == MemberState::Alive && !is_outdated {
                self.admit_member(now, addr, claim, metadata, source);
            } else {
                if claim.state.is_live() && is_outdated {
                    self.verify_alive_report(now, from, addr);
                } else if from_member_list
                    && !claim.state.is_live()
                    && !is_outdated
                    && now < self.former_members.inherits_until
                {
                    // A node that has just asked to join adopts the list's dead and departed members as former members.
                    // It stops calling a former member that the list shows as having left.
                    self.former_members.inherit(addr, claim);
                }
                // Only a claim that an unknown member is alive adds it to the table.
                self.counters.updates_stale += 1;
            }
            return;
        };

        let known = self.members.row(slot).claim();
        if from_member_list && !claim.state.is_live() && known.state.is_live() {
            // A member list never ends a live member: a sender that was cut off lists all others as dead, and its
            // records of members that left may be outdated.
            self.counters.updates_stale += 1;
            return;
        }

        if claim.incarnation == INCARNATION_MAX && claim.state != MemberState::Alive && known.state.is_live() {
            // The member cannot refute a claim at the highest incarnation. So only this node's own suspicion counts,
            // and it probes the member out of turn.
            self.detector.accused = Some(slot);
            self.counters.updates_stale += 1;
            self.confirm_suspicion(slot, source.accuser, Some(from));
            return;
        }

        if claim.state == MemberState::Dead && known.state.is_live() && claim.supersedes(known) {
            self.on_reported_death(now, slot, claim.incarnation, from);
            return;
        }

        if claim.supersedes(known) {
            self.apply_claim(now, slot, claim, metadata, source);
            return;
        }

        if claim.state.is_live() && !known.state.is_live() {
            self.verify_alive_report(now, from, addr);
        }
        if claim == known && claim.state == MemberState::Suspect {
            self.confirm_suspicion(slot, source.accuser, Some(from));
        }

        let is_of_former_life =
            known.incarnation < INCARNATION_MAX && life_of(claim.incarnation) < life_of(known.incarnation);
        match metadata.filter(|metadata| !is_of_former_life && *metadata > self.members.metadata(slot)) {
            Some(newer) => self.apply_newer_metadata(slot, newer),
            None => self.counters.updates_stale += 1,
        }
    }

    /// Stores newer metadata of a member, and leaves its incarnation and state unchanged.
    fn apply_newer_metadata(&mut self, slot: Slot, metadata: Metadata<'_>) {
        let addr = self.members.row(slot).addr;
        let claim = self.members.row(slot).claim();
        let changed = metadata.bytes != self.members.metadata(slot).bytes;
        self.members.set(slot, claim, Some(metadata));
        self.counters.updates_applied += 1;

        if claim.state == MemberState::Alive {
            self.updates.insert(slot);
        }

        if changed {
            self.events.push_back(Event::MetadataChanged { addr });
            self.report_name_conflict(slot);
        }
    }

    /// Republishes this node's metadata with a higher version if `theirs` would win over them. Other members can hold
    /// such metadata from an earlier life of this node, or from another node with the same address.
    fn restate_metadata(&mut self, now: Instant, theirs: Metadata<'_>) {
        let me = self.members.me();
        let ours = self.members.metadata(me);

        let name = |metadata: Metadata<'_>| split_name(metadata.bytes).map(|(name, _)| Vec::from(name));
        let step = if name(theirs) != name(ours) { TAKEOVER_STEP } else { 1 };
        let version = if theirs.bytes == ours.bytes {
            theirs.version
        } else {
            theirs.version.saturating_add(step)
        };

        if matches!(self.phase, NodePhase::Leaving(_) | NodePhase::Left) || theirs <= ours || version == ours.version {
            return;
        }

        if !self.metadata_backoff.try_acquire(now, self.config.probe_interval) {
            self.counters.metadata_deferred += 1;
            return;
        }

        let bytes = Vec::from(ours.bytes);
        self.members.set(
            me,
            self.members.row(me).claim(),
            Some(Metadata { version, bytes: &bytes }),
        );
        self.counters.metadata_restated += 1;
        self.updates.insert(me);
    }

    /// Acts on the message of a datagram whose items have been processed. May open an anti-entropy exchange if the
    /// sender's digest of what it knows differs from this node's.
    fn on_message(
        &mut self,
        now: Instant,
        from: A,
        message: &Message<'_, A>,
        sender: &Sender,
        sender_is_live: bool,
        corrections: Vec<Slot>,
    ) {
        let digest = self.digest();
        let differs = sender.digest != digest;

        if sender_is_live && !differs {
            self.on_equal_digest(now);
        }
        if sender_is_live && !self.updates.is_empty() {
            // Enough equal digests in a row show that the waiting updates about alive members need not be sent.
            self.on_feedback(from, digest, differs, message);
        }

        match *message {
            // A *repetition* is a `Ping` with which a node forwards or resends events to its successor on the ring.
            Message::Ping { seq } if is_repetition(seq) => {
                self.enqueue(from, MessageContent::Confirmation { seq });
            }
            Message::Ping { seq } => self.send(from, Message::Ack { seq }),
            Message::Ack { seq } if is_repetition(seq) => self.on_successor_ack(now, from, seq),
            Message::Ack { seq } => self.on_ack(now, from, seq),
            Message::PingReq { seq, target } => self.on_ping_req(now, from, seq, target),
            Message::Nack { seq } => self.on_nack(from, seq),
            Message::Gossip { answer } if !sender_is_live || (answer && differs) => {
                // The answer carries the newest events. If the digests still differ afterwards, the sender sees that
                // and opens an exchange itself.
                self.send(from, Message::Answer);
                return;
            }
            Message::Gossip { .. } | Message::Answer | Message::Extension { .. } => {}
            Message::Response(ref response) => self.on_response(now, from, response, sender_is_live),
            Message::App { payload } => {
                self.events
                    .push_back(Event::Message { from, payload: Bytes::copy_from_slice(payload) });
            }
            // `seq` is the number that this node has to repeat, and `echo` is the number from the message of this node
            // that the `Prove` answers.
            Message::Prove { seq, echo, .. } => {
                self.send(from, Message::Ack { seq });
                self.on_ack(now, from, echo);
            }
            Message::Join { .. } | Message::Members | Message::Leave => return,
            Message::SyncOpen { .. }
            | Message::SyncList { .. }
            | Message::SyncSketch { .. }
            | Message::SyncMore { .. }
            | Message::SyncWant { .. } => {
                self.on_sync_message(now, from, message, sender, sender_is_live, corrections);
                return;
            }
        }

        if differs && sender_is_live {
            self.maybe_open_exchange(now, from, sender.digest ^ digest);
        }
    }

    /// Dispatches an anti-entropy message.
    fn on_sync_message(
        &mut self,
        now: Instant,
        from: A,
        message: &Message<'_, A>,
        sender: &Sender,
        sender_is_live: bool,
        corrections: Vec<Slot>,
    ) {
        match *message {
            Message::SyncOpen { bits, digests } if sender_is_live => self.on_sync_open(from, bits, digests),
            Message::SyncList { bits, want, buckets } => self.on_sync_list(from, bits, want, buckets),
            Message::SyncSketch { bits, buckets, first, symbols } => {
                self.on_sync_sketch(now, from, sender.digest, (bits, buckets), first, symbols);
            }
            Message::SyncMore { bits, buckets, first, datagrams } => {
                self.on_sync_more(from, bits, buckets, first, datagrams);
            }
            Message::SyncWant { identities } => self.on_sync_want(from, identities, corrections),
            _ => self.counters.syncs_refused += 1,
        }
    }
}

/// Returns how an event that arrives in this message is reported to the application.
fn via_for<A>(message: &Message<'_, A>) -> Via {
    match message {
        Message::Ping { seq } if is_repetition(*seq) => Via::Push,
        Message::Ping { .. }
        | Message::Ack { .. }
        | Message::PingReq { .. }
        | Message::Nack { .. }
        | Message::Prove { .. } => Via::Probe,
        Message::Gossip { .. } | Message::Leave => Via::Push,
        Message::Answer => Via::Pull,
        Message::Join { .. }
        | Message::Members
        | Message::SyncOpen { .. }
        | Message::SyncList { .. }
        | Message::SyncSketch { .. }
        | Message::SyncMore { .. }
        | Message::SyncWant { .. } => Via::Sync,
        Message::App { .. } | Message::Response(_) | Message::Extension { .. } => Via::Message,
    }
}
