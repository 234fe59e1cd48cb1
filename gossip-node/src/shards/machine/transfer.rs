//! Moves slots to their owners, so that exactly one of the two members ends up with each.
//!
//! The giver stops serving some slots, packs them into a numbered *parcel*, and sends that in parts. The receiver
//! decides once whether it takes the parcel, and repeats that decision as a *receipt* in every message to the giver.
//! Until the giver has the receipt, it keeps the parcel and sends no other. It guesses only if the receiver's process
//! is gone. It then takes the parcel back, because a second copy can be merged, and a lost one cannot.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use bytes::Bytes;
use gossip_core::Instant;
use tracing::warn;

use super::lane::{Lane, Pause};
use super::{Machine, Output, Response, Ticket};
use crate::shards::wire::{Message, Parcel, Part, ProcessId, Receipt, Role, Slot, Status};

/// A parcel without a receipt.
#[derive(Debug)]
pub(super) struct Outgoing {
    number: u64,
    slots: Vec<Slot>,
    pub(super) key_count: usize,
    bytes: Bytes,
    /// The number of bytes that the receiver has.
    offset: usize,
}

impl Outgoing {
    pub(super) fn unpack(&self) -> Parcel {
        Parcel::read(self.bytes.clone()).expect("this member has written it")
    }
}

/// The beginning of a parcel.
#[derive(Debug)]
pub(super) struct Incoming {
    number: u64,
    bytes: Vec<u8>,
}

impl<C> Machine<C> {
    pub(super) fn slots_in_transit(&self) -> BTreeSet<Slot> {
        let parcels = self.peers.values().filter_map(|peer| peer.outgoing.as_ref());
        parcels.flat_map(|parcel| &parcel.slots).copied().collect()
    }

    pub(super) fn continue_transfers(&mut self, now: Instant) {
        if std::mem::take(&mut self.should_plan) {
            self.plan();
        }

        let mut due = Vec::new();
        for (&address, peer) in &mut self.peers {
            if peer.giving.is_free(now) && (peer.outgoing.is_some() || self.to_give.contains_key(&address)) {
                due.push(address);
            }
        }

        for to in due {
            if self.peer(to).outgoing.is_none() {
                self.peer(to).outgoing = self.pack(to);
            }
            self.send_part(to);
        }
    }

    /// Lists the held slots that belong to other members.
    fn plan(&mut self) {
        self.to_give.clear();
        for slot in 0..self.sizes.slot_count {
            if !self.store.holds(slot) {
                continue;
            }
            match self.placement.owner(slot).filter(|&owner| owner != self.address) {
                Some(owner) => _ = self.to_give.entry(owner).or_default().insert(slot),
                None => self.store.open(slot),
            }
        }
    }

    /// Takes the next slots for a member out of the store. One with a running call goes into a later parcel.
    fn pack(&mut self, to: SocketAddr) -> Option<Outgoing> {
        let mut slots = self.to_give.remove(&to)?;
        let mut parcel = Parcel::default();
        let mut len = 0;
        let keys_before = self.store.key_count();

        slots.retain(|&slot| {
            if len >= self.sizes.parcel_len || !self.store.close(slot) {
                return true;
            }

            let states = self.store.export(slot);
            let slot_len: usize = states.iter().map(Parcel::state_len).sum();
            if slot_len > self.sizes.slot_len_max {
                warn!(
                    "{slot_len} bytes of state are too many to move at once, so they stay: use more and smaller keys"
                );
                self.slots_too_large += 1;
                self.store.open(slot);
            } else {
                len += slot_len;
                parcel.slots.push(slot);
                parcel.states.extend(states);
                self.store.remove(slot);
            }
            false
        });
        if !slots.is_empty() {
            self.to_give.insert(to, slots);
        }

        (!parcel.slots.is_empty()).then(|| Outgoing {
            number: self.next_number(),
            key_count: keys_before - self.store.key_count(),
            bytes: parcel.write(),
            slots: parcel.slots,
            offset: 0,
        })
    }

    fn send_part(&mut self, to: SocketAddr) {
        let ticket = Ticket { to, number: self.next_number() };
        let status = self.status_for(to);
        let part_len = self.sizes.part_len;
        let peer = self.peer(to);
        let Some(Outgoing { number, bytes, offset, .. }) = &peer.outgoing else {
            return;
        };

        let part = Part {
            receiver: peer.status().expect("an owner is known").process,
            number: *number,
            total: bytes.len() as u32,
            offset: *offset as u32,
            bytes: bytes.slice(*offset..bytes.len().min(offset + part_len)),
        };
        peer.giving.under_way = Some(ticket);
        self.outputs
            .push_back(Output::Send(ticket, Message::Give(status, part)));
    }

    pub(super) fn on_part_answered(&mut self, now: Instant, from: SocketAddr, response: Response) {
        let len = match response {
            Response::Message(Message::Got(status, len)) if self.on_status(now, from, &status) => Some(len as usize),
            Response::Absent => {
                self.peer(from).is_in_doubt = true;
                None
            }
            Response::Message(_) | Response::Failed => None,
        };

        let peer = self.peer(from);
        let Some(parcel) = &mut peer.outgoing else { return };
        let former_offset = parcel.offset;
        parcel.offset = len.filter(|&len| len < parcel.bytes.len()).unwrap_or(former_offset);
        if parcel.offset > former_offset {
            peer.giving.pause = Pause::default();
            self.on_progress(now);
        } else {
            peer.giving.pause.begin(now);
        }
    }

    /// Ends the transfer to a member if its status tells the parcel's fate.
    pub(super) fn settle_parcel(&mut self, now: Instant, from: SocketAddr, status: &Status) {
        let giver = self.process;
        let peer = self.peer(from);
        let Some(number) = peer.outgoing.as_ref().map(|parcel| parcel.number) else {
            return;
        };
        let receipt = status
            .receipt
            .filter(|receipt| (receipt.giver, receipt.number) == (giver, number));
        // A late message from before the member was a host says nothing.
        let has_let_go =
            status.role == Role::Caller && peer.status().is_some_and(|last| last.version == status.version);

        if receipt.is_some_and(|receipt| receipt.is_taken) {
            let parcel = peer.outgoing.take().expect("it was there a moment ago");
            peer.giving = Lane::default();
            self.census.on_slots_left(&parcel.slots);
            self.keys_given += parcel.key_count as u64;
            self.on_progress(now);
        } else if receipt.is_some() || has_let_go {
            peer.giving.under_way = None;
            peer.giving.pause.begin(now);
            self.take_parcel_back(from);
        }
    }

    pub(super) fn take_parcel_back(&mut self, receiver: SocketAddr) {
        if let Some(parcel) = self.peer(receiver).outgoing.take() {
            self.store.import(parcel.unpack());
            self.should_plan = true;
        }
    }

    /// Takes a part from a known member, and returns the number of bytes that this member has of its parcel.
    pub(super) fn on_part(&mut self, from: SocketAddr, giver: ProcessId, part: &Part) -> u32 {
        let total = part.total as usize;
        let total_max = self.sizes.slot_len_max + self.sizes.parcel_len + 2 * (usize::from(self.sizes.slot_count) + 1);
        let is_wanted = self.role == Role::Owner && total <= total_max;
        let is_for_this_process = part.receiver == self.process;

        let peer = self.peer(from);
        let is_decided = peer
            .receipt
            .is_some_and(|last| last.giver == giver && last.number >= part.number);
        let is_overtaken = peer.incoming.as_ref().is_some_and(|newer| newer.number > part.number);
        if is_decided || is_overtaken || !is_for_this_process {
            return 0;
        }

        let begun = peer.incoming.take().filter(|begun| begun.number == part.number);
        let mut bytes = begun.map_or_default(|begun| begun.bytes);
        if part.offset as usize == bytes.len() {
            bytes.extend_from_slice(&part.bytes);
        }
        if is_wanted && bytes.len() < total {
            let len = bytes.len() as u32;
            peer.incoming = Some(Incoming { number: part.number, bytes });
            return len;
        }

        let parcel = Parcel::read(bytes.into()).filter(|parcel| is_wanted && self.store.can_import(parcel));
        self.peer(from).receipt = Some(Receipt {
            giver,
            number: part.number,
            is_taken: parcel.is_some(),
        });
        if let Some(parcel) = parcel {
            self.store.import(parcel);
            self.should_plan = true;
        }
        0
    }
}
