//! Paths with address translation: a state machine without IO between the socket and the core.
//!
//! The core identifies a sender by its address. Where the network rewrites addresses, agents exchange tickets
//! (`handshake`) and put each datagram into an envelope with their advertised address. `admission` keeps a virtual
//! address from becoming a member. So the core sees a network without translation.

mod admission;
mod handshake;
mod table;
#[cfg(test)]
mod tests;
mod wire;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::wire::{DecodeError, MAGIC, MAGIC_SEALED};
use gossip_core::{Event, Instant, Keyring, MemberState, Node, Plain};

use crate::socket::Route;
use crate::warnings::Trouble;
use admission::Held;
use table::Table;
use wire::{Packet, TRANSLATED};

/// First wire version whose agents know the handshake.
const VERSION_MIN: u8 = 2;

/// Most called addresses about which something is remembered.
const CALLED_MAX: usize = 256;

/// Time for which a called address is assumed to lead to the same agent.
const IDENTITY_LIFETIME: Duration = Duration::from_secs(70);

/// Time for which a failure explains why an address does not respond.
const FAILURE_LIFETIME: Duration = Duration::from_secs(10);

/// Time after a handshake in which datagrams from before it may still arrive.
const REORDERING: Duration = Duration::from_secs(2);

/// State of the agent at the time of an input.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub(crate) now: Instant,
    pub(crate) node: &'a Node<SocketAddr>,
    pub(crate) keyring: Option<&'a Keyring>,
}

impl View<'_> {
    pub(crate) fn is_live(self, address: SocketAddr) -> bool {
        self.node.member(&address).is_some_and(|member| member.state.is_live())
    }

    fn accepts_plain(self) -> bool {
        self.keyring.is_none_or(|keyring| keyring.plain() != Plain::Refused)
    }
}

/// Work for the driver.
#[derive(Debug)]
pub(crate) enum Output {
    Send(Route, SocketAddr, Vec<u8>),
    /// Gives the core a datagram that was held back.
    Deliver(SocketAddr, Vec<u8>),
    /// Envelopes now reach this non-member, so a `Join` that failed may succeed.
    Opened(SocketAddr),
    Warn(Trouble),
}

/// A datagram for the core.
pub(crate) struct Inbound<'b> {
    pub(crate) from: SocketAddr,
    pub(crate) bytes: &'b [u8],
    /// The tickets are out of date, provided that the core can decrypt the datagram: call [`Paths::renew`] then.
    pub(crate) is_stale: bool,
}

#[derive(Debug, Default)]
struct Counts {
    envelopes_sent: u64,
    envelopes_refused: u64,
    handshakes_sent: u64,
    handshakes_refused: u64,
}

pub(crate) struct Paths {
    secret: [u64; 2],
    /// True if the advertised address is not that of the socket.
    is_mapped: bool,
    /// Tickets that others gave this agent. Datagrams to them travel in envelopes.
    tickets: Table<u64>,
    /// Advertised address of the agent that responded at a called address.
    identities: Table<SocketAddr>,
    failures: Table<Trouble>,
    held: Table<Held>,
    outputs: VecDeque<Output>,
    envelope: Vec<u8>,
    counts: Counts,
}

impl Paths {
    pub(crate) fn new(secret: [u64; 2], is_mapped: bool, members_max: usize) -> Self {
        Self {
            secret,
            is_mapped,
            tickets: Table::new(members_max),
            identities: Table::new(CALLED_MAX),
            failures: Table::new(CALLED_MAX),
            held: Table::new(CALLED_MAX),
            outputs: VecDeque::new(),
            envelope: Vec::new(),
            counts: Counts::default(),
        }
    }

    pub(crate) fn poll(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns the bytes to send for a datagram of the core.
    pub(crate) fn wrap<'b>(&'b mut self, from: SocketAddr, to: SocketAddr, datagram: &'b [u8]) -> (Route, &'b [u8]) {
        let Some(&ticket) = self.tickets.get(to) else { return (Route::Advertised, datagram) };
        self.counts.envelopes_sent += 1;
        Packet::Envelope { from, ticket, datagram }.write(&mut self.envelope);
        (Route::SecondPort, &self.envelope)
    }

    /// Takes bytes from the socket. Returns what the core is to see of them.
    pub(crate) fn receive<'b>(&mut self, view: View<'_>, source: SocketAddr, bytes: &'b [u8]) -> Option<Inbound<'b>> {
        match Packet::read(bytes) {
            None => self.on_bare(view, source, bytes),
            Some(Packet::Envelope { from, ticket, datagram }) => {
                let is_valid = ticket == self.ticket_for(from);
                let is_stale = !is_valid || self.tickets.get(from).is_none();
                // Encryption binds a datagram to its sender's address, so it needs no ticket.
                if view.keyring.is_some() && datagram.first() == Some(&MAGIC_SEALED) {
                    return Some(Inbound { from, bytes: datagram, is_stale });
                }
                if is_stale && view.accepts_plain() && admission::decode(view, datagram).is_some() {
                    self.greet_in_response(view, from, TRANSLATED, bytes.len());
                }
                self.counts.envelopes_refused += u64::from(!is_valid);
                is_valid.then_some(Inbound { from, bytes: datagram, is_stale: false })
            }
            Some(Packet::Handshake(message, code)) => {
                self.on_handshake(view, source, message, &bytes[..bytes.len() - code.len()], code);
                None
            }
        }
    }

    /// A sender that stops using envelopes was restarted, perhaps as a release that cannot read them.
    fn on_bare<'b>(&mut self, view: View<'_>, from: SocketAddr, bytes: &'b [u8]) -> Option<Inbound<'b>> {
        let is_stale = self.tickets.get(from).is_some() && self.tickets.recent(view.now, from, REORDERING).is_none();
        if bytes.first() != Some(&MAGIC) || !view.accepts_plain() {
            return Some(Inbound { from, bytes, is_stale });
        }
        if is_stale {
            self.tickets.remove(from);
        }
        self.admits(view, from, bytes).then_some(Inbound { from, bytes, is_stale: false })
    }

    /// Replaces the tickets for an agent.
    pub(crate) fn renew(&mut self, view: View<'_>, peer: SocketAddr) {
        self.tickets.remove(peer);
        self.hello(view, peer, TRANSLATED, Route::SecondPort, usize::MAX);
    }

    /// Takes a datagram that the core refused. Another secret and a rewritten address both make decryption fail, and
    /// the handshake tells them apart.
    pub(crate) fn on_refused(&mut self, view: View<'_>, from: SocketAddr, bytes: &[u8], error: DecodeError) {
        let trouble = match error {
            DecodeError::Cluster(_) => Trouble::OtherNetwork(from),
            DecodeError::Sealed | DecodeError::Plain | DecodeError::UnknownKey(_) => Trouble::OtherKeys(from),
            DecodeError::Forged if bytes.get(1) < Some(&VERSION_MIN) => Trouble::OldUndecryptable(from),
            DecodeError::Forged => return self.greet_in_response(view, from, 0, bytes.len()),
            _ => return,
        };
        self.outputs.push_back(Output::Warn(trouble));
    }

    /// An agent behind a port mapping gets a ticket from each member before it needs one.
    pub(crate) fn on_event(&mut self, view: View<'_>, event: &Event<SocketAddr>) {
        if let Event::MemberChanged { addr, state: MemberState::Alive, .. } | Event::MemberRestarted { addr } = *event
            && (self.is_mapped || self.tickets.get(addr).is_some())
        {
            self.greet(view, addr, Route::SecondPort);
        }
    }

    /// Notes why an address cannot be joined.
    pub(crate) fn fail(&mut self, now: Instant, called: SocketAddr, trouble: Trouble) {
        self.failures.insert(now, called, trouble);
    }

    pub(crate) fn failure(&self, now: Instant, called: SocketAddr) -> Option<&Trouble> {
        self.failures.recent(now, called, FAILURE_LIFETIME)
    }

    /// Returns the advertised address of the agent at a called address, as far as it is known.
    pub(crate) fn target(&self, view: View<'_>, called: SocketAddr) -> SocketAddr {
        let identity = self.identities.recent(view.now, called, IDENTITY_LIFETIME);
        identity.copied().filter(|_| !view.is_live(called)).unwrap_or(called)
    }

    pub(crate) fn counters(&self) -> [(&'static str, u64); 5] {
        let evicted = self.tickets.evicted + self.identities.evicted + self.failures.evicted + self.held.evicted;
        [
            ("envelopes_sent", self.counts.envelopes_sent),
            ("envelopes_refused", self.counts.envelopes_refused),
            ("handshakes_sent", self.counts.handshakes_sent),
            ("handshakes_refused", self.counts.handshakes_refused),
            ("paths_evicted", evicted),
        ]
    }
}
