//! Finds out which members take part in a set of shards, and in which role.
//!
//! The machine *asks* each member when that appears or restarts, and all of them when its own role changes. Both the
//! question and the answer carry the sender's status. Only an answer can tell which process is at an address, because a
//! question may be a late one of a former process.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use gossip_core::Instant;

use super::lane::{Lane, Pause};
use super::transfer::{Incoming, Outgoing};
use super::{Machine, Output, Response, Ticket};
use crate::shards::wire::{Message, Receipt, Status};

/// What the agent knows about a member that has not left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::shards) enum Sighting {
    Alive { generation: u32 },
    Dead,
}

#[derive(Debug, Default)]
pub(super) enum Identity {
    /// It has not answered yet, so it may hold any slot.
    #[default]
    Unknown,
    /// It does not take part. If it begins to, it will ask this member.
    Absent,
    Known(Status),
}

#[derive(Debug, Default)]
pub(super) struct Peer {
    /// The member's generation, or `None` if it is dead.
    generation: Option<u32>,
    pub(super) identity: Identity,
    /// True if another process may be at the address by now.
    pub(super) is_in_doubt: bool,
    pub(super) asking: Lane,
    /// The version of this member's role in the last question, and in the last one that was answered.
    version_sent: u64,
    version_told: u64,
    /// The clock in the member's last report.
    clock: u64,
    pub(super) giving: Lane,
    pub(super) outgoing: Option<Outgoing>,
    pub(super) incoming: Option<Incoming>,
    /// The fate of the member's last parcel. It outlasts a death, from which the member may return.
    pub(super) receipt: Option<Receipt>,
}

impl Peer {
    pub(super) fn is_alive(&self) -> bool {
        self.generation.is_some()
    }

    /// Returns the member's last status, even if it is dead.
    pub(super) fn status(&self) -> Option<&Status> {
        match &self.identity {
            Identity::Known(status) => Some(status),
            Identity::Unknown | Identity::Absent => None,
        }
    }

    /// Returns true if the member has to be asked, so that both know of each other.
    pub(super) fn is_out_of_touch(&self, own_version: u64) -> bool {
        self.is_alive() && (self.is_in_doubt || self.version_told < own_version)
    }
}

impl<C> Machine<C> {
    /// Takes the other members, without those that have left.
    pub(in crate::shards) fn handle_members(&mut self, now: Instant, members: &BTreeMap<SocketAddr, Sighting>) {
        let is_gone = |address: &SocketAddr| members.get(address).is_none_or(|&seen| seen == Sighting::Dead);
        let live = self.peers.iter().filter(|(_, peer)| peer.is_alive());
        let gone: Vec<SocketAddr> = live.map(|(&address, _)| address).filter(is_gone).collect();
        for address in gone {
            self.on_process_gone(address);
            let peer = self.peer(address);
            peer.generation = None;
            peer.asking = Lane::default();
        }
        self.peers.retain(|address, _| members.contains_key(address));

        for (&address, &sighting) in members {
            let Sighting::Alive { generation } = sighting else {
                continue;
            };
            let peer = self.peers.entry(address).or_default();
            if !peer.is_alive() {
                *peer = Peer { receipt: peer.receipt, ..Peer::default() };
            }
            peer.is_in_doubt |= peer.generation.replace(generation) != Some(generation);
        }
        self.review(now);
    }

    /// Notes that a caller has found no set of shards at a host.
    pub(in crate::shards) fn handle_doubt(&mut self, now: Instant, address: SocketAddr) {
        if let Some(peer) = self.peers.get_mut(&address) {
            peer.is_in_doubt = true;
        }
        self.review(now);
    }

    /// Returns true if a member is known to take part, and has answered its last question.
    pub(in crate::shards) fn is_familiar(&self, address: SocketAddr) -> bool {
        let peer = self.peers.get(&address);
        peer.is_some_and(|peer| peer.status().is_some() && peer.asking.pause.length.is_zero())
    }

    pub(super) fn peer(&mut self, address: SocketAddr) -> &mut Peer {
        self.peers.get_mut(&address).expect("the member is listed")
    }

    pub(super) fn live_statuses(&self) -> impl Iterator<Item = (SocketAddr, &Status)> {
        let live = self.peers.iter().filter(|(_, peer)| peer.is_alive());
        live.filter_map(|(&address, peer)| Some((address, peer.status()?)))
    }

    pub(super) fn status_for(&self, address: SocketAddr) -> Status {
        Status {
            process: self.process,
            version: self.version,
            role: self.role,
            name: self.name.clone(),
            receipt: self.peers.get(&address).and_then(|peer| peer.receipt),
        }
    }

    pub(super) fn ask_peers(&mut self, now: Instant) {
        let mut due = Vec::new();
        for (&address, peer) in &mut self.peers {
            if peer.asking.is_free(now) && (peer.is_out_of_touch(self.version) || self.census.awaits(address)) {
                due.push(address);
            }
        }

        for to in due {
            let ticket = Ticket { to, number: self.next_number() };
            let status = self.status_for(to);
            let peer = self.peer(to);
            peer.asking.under_way = Some(ticket);
            peer.is_in_doubt = false;
            peer.version_sent = status.version;
            // Until the answer is there, the member counts as not told.
            peer.version_told = 0;

            let since = peer.clock;
            self.outputs
                .push_back(Output::Send(ticket, Message::Ask { status, since }));
        }
    }

    pub(super) fn on_answer(&mut self, now: Instant, ticket: Ticket, response: Response) {
        let from = ticket.to;
        let answer = match response {
            Response::Message(Message::Report(status, report)) => Some((status, report)),
            Response::Absent => None,
            Response::Message(_) | Response::Failed => return self.peer(from).asking.pause.begin(now),
        };

        let process = answer.as_ref().map(|(status, _)| status.process);
        if self.peer(from).status().map(|known| known.process) != process || process.is_none() {
            self.on_process_gone(from);
            let identity = answer.as_ref().map(|(status, _)| Identity::Known(status.clone()));
            self.have_hosts_changed |= identity.is_some();
            let peer = self.peer(from);
            peer.identity = identity.unwrap_or(Identity::Absent);
            // The question had the clock of another process, so the report may lack slots.
            peer.clock = 0;
        } else if let Some((status, report)) = answer {
            self.on_status(now, from, &status);
            self.peer(from).clock = report.clock;
            self.on_report(ticket, &report);
        }

        let is_awaited = self.census.has_asked(ticket);
        let peer = self.peer(from);
        peer.version_told = peer.version_sent;
        if is_awaited {
            peer.asking.pause.begin(now);
        } else {
            peer.asking.pause = Pause::default();
        }
    }

    /// Takes note of a member's status. Returns false if it is not from the live process that is known there.
    pub(super) fn on_status(&mut self, now: Instant, from: SocketAddr, status: &Status) -> bool {
        let Some(peer) = self.peers.get_mut(&from).filter(|peer| peer.is_alive()) else {
            return false;
        };
        let known = match &mut peer.identity {
            Identity::Known(known) if known.process == status.process => known,
            _ => {
                peer.is_in_doubt = true;
                return false;
            }
        };

        if status.version > known.version {
            known.clone_from(status);
            self.have_hosts_changed = true;
        }
        self.settle_parcel(now, from, status);
        true
    }

    /// Handles the end of the process that was known at an address.
    fn on_process_gone(&mut self, address: SocketAddr) {
        self.take_parcel_back(address);
        let peer = self.peer(address);
        peer.incoming = None;
        peer.giving = Lane::default();
        self.have_hosts_changed |= self.peer(address).status().is_some();
    }
}
