//! Hides network address translation from the core. `Paths` sits between the socket and the core, and does no IO
//! itself.
//!
//! The core identifies a sender by its address. Where the network rewrites addresses, an agent therefore wraps each
//! datagram in an *envelope* that states its advertised address. The envelope also has a *ticket*, a keyed hash of that
//! address, which proves that the sender receives datagrams there. Agents exchange tickets in `handshake`.
//!
//! A *called* address is one that this agent contacts, such as a seed. It may be a virtual address that leads to an
//! agent with another address, and `admission` keeps such an address from becoming a member.
//!
//! Envelopes leave from a *second port* that nobody sends to, so that a NAT never mistakes them for responses.

mod admission;
mod handshake;
mod table;
#[cfg(test)]
mod tests;
mod wire;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::wire::{DecodeError, MAGIC, MAGIC_SEALED, VERSION};
use gossip_core::{Event, Instant, Keyring, MemberState, Node, Plain};

use crate::socket::SendRoute;
use crate::warnings::Diagnosis;
use admission::HeldProve;
use table::AddressTable;
use wire::{FLAG_TRANSLATED, Packet};

/// The maximum number of entries in each table of called addresses.
const CALLED_ADDRESSES_MAX: usize = 256;

/// Time for which a called address is assumed to lead to the same agent.
const IDENTITY_LIFETIME: Duration = Duration::from_secs(70);

/// Time for which a failure explains why an address does not respond.
const FAILURE_LIFETIME: Duration = Duration::from_secs(10);

/// The time after a handshake during which datagrams that were sent before it may still arrive.
const REORDERING_WINDOW: Duration = Duration::from_secs(2);

/// A read-only view of the agent at the time of an input.
#[derive(Clone, Copy)]
pub(crate) struct AgentView<'a> {
    pub(crate) now: Instant,
    pub(crate) node: &'a Node<SocketAddr>,
    pub(crate) keyring: Option<&'a Keyring>,
}

impl AgentView<'_> {
    pub(crate) fn is_live(self, address: SocketAddr) -> bool {
        self.node.member(&address).is_some_and(|member| member.state.is_live())
    }

    /// Returns true if this agent accepts unencrypted datagrams.
    fn accepts_plain(self) -> bool {
        self.keyring.is_none_or(|keyring| keyring.plain() != Plain::Refused)
    }
}

/// Work that `Paths` asks the agent's event loop to do.
#[derive(Debug)]
pub(crate) enum PathOutput {
    Send(SendRoute, SocketAddr, Vec<u8>),
    /// Gives the core a datagram that was held back.
    Deliver(SocketAddr, Vec<u8>),
    /// This non-member can now be reached with envelopes, so a `Join` that failed before may succeed.
    Opened(SocketAddr),
    Warn(Diagnosis),
}

/// A received datagram to pass to the core, without its envelope.
pub(crate) struct InboundDatagram<'b> {
    pub(crate) from: SocketAddr,
    pub(crate) bytes: &'b [u8],
    /// True if the tickets for this sender seem out of date. The caller then calls [`Paths::renew_tickets`], but only
    /// if the core can decrypt the datagram.
    pub(crate) is_stale: bool,
}

#[derive(Debug, Default)]
struct PathCounters {
    envelopes_sent: u64,
    envelopes_refused: u64,
    handshakes_sent: u64,
    handshakes_refused: u64,
}

/// What this agent knows about the paths to other agents.
pub(crate) struct Paths {
    /// The random key from which tickets and nonces are derived.
    secret: [u64; 2],
    /// True if the advertised address is not that of the socket.
    is_mapped: bool,
    /// The tickets that other agents have issued to this one. Datagrams to these agents travel in envelopes.
    tickets: AddressTable<u64>,
    /// For each called address, the advertised address of the agent that responded there.
    identities: AddressTable<SocketAddr>,
    /// For each called address, the last reason why it could not be joined.
    failures: AddressTable<Diagnosis>,
    /// The `Prove` messages that `admission` holds back from the core, by their source address.
    held_proves: AddressTable<HeldProve>,
    outputs: VecDeque<PathOutput>,
    /// The reusable buffer for an outgoing envelope.
    envelope_buffer: Vec<u8>,
    counts: PathCounters,
}

impl Paths {
    pub(crate) fn new(secret: [u64; 2], is_mapped: bool, members_max: usize) -> Self {
        Self {
            secret,
            is_mapped,
            tickets: AddressTable::new(members_max),
            identities: AddressTable::new(CALLED_ADDRESSES_MAX),
            failures: AddressTable::new(CALLED_ADDRESSES_MAX),
            held_proves: AddressTable::new(CALLED_ADDRESSES_MAX),
            outputs: VecDeque::new(),
            envelope_buffer: Vec::new(),
            counts: PathCounters::default(),
        }
    }

    pub(crate) fn poll_output(&mut self) -> Option<PathOutput> {
        self.outputs.pop_front()
    }

    /// Returns the route and the bytes with which to send a datagram of the core. The datagram is wrapped in an
    /// envelope if this agent holds a ticket from the receiver.
    pub(crate) fn wrap<'b>(
        &'b mut self,
        from: SocketAddr,
        to: SocketAddr,
        datagram: &'b [u8],
    ) -> (SendRoute, &'b [u8]) {
        let Some(&ticket) = self.tickets.get(to) else {
            return (SendRoute::Advertised, datagram);
        };
        self.counts.envelopes_sent += 1;
        Packet::Envelope { from, ticket, datagram }.write(&mut self.envelope_buffer);
        (SendRoute::SecondPort, &self.envelope_buffer)
    }

    /// Processes a packet from the socket. Returns the datagram for the core, or `None` if the packet is a handshake
    /// message, is refused or is held back.
    pub(crate) fn receive<'b>(
        &mut self,
        view: AgentView<'_>,
        source: SocketAddr,
        bytes: &'b [u8],
    ) -> Option<InboundDatagram<'b>> {
        match Packet::read(bytes) {
            None => self.on_bare_datagram(view, source, bytes),
            Some(Packet::Envelope { from, ticket, datagram }) => {
                let is_valid = ticket == self.ticket_for(from);
                let is_stale = !is_valid || self.tickets.get(from).is_none();

                // Encryption binds a datagram to its sender's address, so it needs no ticket.
                if view.keyring.is_some() && datagram.first() == Some(&MAGIC_SEALED) {
                    return Some(InboundDatagram { from, bytes: datagram, is_stale });
                }

                if is_stale && view.accepts_plain() && admission::decode(view, datagram).is_some() {
                    self.greet_in_response(view, from, FLAG_TRANSLATED, bytes.len());
                }
                self.counts.envelopes_refused += u64::from(!is_valid);
                is_valid.then_some(InboundDatagram { from, bytes: datagram, is_stale: false })
            }

            Some(Packet::Handshake(message, code)) => {
                let without_code = &bytes[..bytes.len() - code.len()];
                self.on_handshake(view, source, message, without_code, code);
                None
            }
        }
    }

    /// Processes a datagram that came without an envelope.
    ///
    /// If its sender used envelopes before, it has been restarted, perhaps with a release that cannot read them. Its
    /// ticket is then out of date.
    fn on_bare_datagram<'b>(
        &mut self,
        view: AgentView<'_>,
        from: SocketAddr,
        bytes: &'b [u8],
    ) -> Option<InboundDatagram<'b>> {
        let is_stale =
            self.tickets.get(from).is_some() && self.tickets.recent(view.now, from, REORDERING_WINDOW).is_none();
        if bytes.first() != Some(&MAGIC) || !view.accepts_plain() {
            return Some(InboundDatagram { from, bytes, is_stale });
        }

        if is_stale {
            self.tickets.remove(from);
        }

        self.admits(view, from, bytes)
            .then_some(InboundDatagram { from, bytes, is_stale: false })
    }

    /// Drops the ticket from `peer`, and starts a handshake to exchange new tickets.
    pub(crate) fn renew_tickets(&mut self, view: AgentView<'_>, peer: SocketAddr) {
        self.tickets.remove(peer);
        let len_max = usize::MAX;
        self.send_hello(view, peer, FLAG_TRANSLATED, SendRoute::SecondPort, len_max);
    }

    /// Diagnoses a datagram that the core refused. Decryption fails both with a different secret and with a rewritten
    /// address, so a handshake is started to tell these causes apart.
    pub(crate) fn on_refused(&mut self, view: AgentView<'_>, from: SocketAddr, bytes: &[u8], error: DecodeError) {
        let trouble = match error {
            DecodeError::Cluster(_) => Diagnosis::OtherNetwork(from),
            // This agent has no keys at all, refuses unencrypted datagrams, or lacks the datagram's key.
            DecodeError::Sealed | DecodeError::Plain | DecodeError::UnknownKey(_) => Diagnosis::OtherKeys(from),
            DecodeError::Version(version) if version < VERSION => Diagnosis::OldPeer(from),
            DecodeError::Forged => {
                let flags = 0;
                return self.greet_in_response(view, from, flags, bytes.len());
            }
            _ => return,
        };
        self.outputs.push_back(PathOutput::Warn(trouble));
    }

    /// Starts a handshake with a member that has become alive or has restarted, if this agent is behind a port mapping
    /// or already holds a ticket from it. The agent thus has a ticket before it needs one.
    pub(crate) fn on_event(&mut self, view: AgentView<'_>, event: &Event<SocketAddr>) {
        if let Event::MemberChanged { addr, state: MemberState::Alive, .. } | Event::MemberRestarted { addr } = *event
            && (self.is_mapped || self.tickets.get(addr).is_some())
        {
            self.greet(view, addr, SendRoute::SecondPort);
        }
    }

    /// Notes why an address cannot be joined.
    pub(crate) fn record_failure(&mut self, now: Instant, called: SocketAddr, trouble: Diagnosis) {
        self.failures.insert(now, called, trouble);
    }

    /// Forgets that no TLS connection to an address was possible. Other reasons why it cannot be joined remain.
    #[cfg(feature = "tls")]
    pub(crate) fn forget_connection_failure(&mut self, called: SocketAddr) {
        if matches!(self.failures.get(called), Some(Diagnosis::Tls(_))) {
            self.failures.remove(called);
        }
    }

    /// Returns the reason why a called address could not be joined, if it is recent.
    pub(crate) fn recent_failure(&self, now: Instant, called: SocketAddr) -> Option<&Diagnosis> {
        self.failures.recent(now, called, FAILURE_LIFETIME)
    }

    /// Returns the advertised address of the agent at a called address. Returns the called address itself if it is a
    /// live member, or if nothing recent is known about it.
    pub(crate) fn target(&self, view: AgentView<'_>, called: SocketAddr) -> SocketAddr {
        let identity = self.identities.recent(view.now, called, IDENTITY_LIFETIME);
        identity.copied().filter(|_| !view.is_live(called)).unwrap_or(called)
    }

    pub(crate) fn counters(&self) -> [(&'static str, u64); 5] {
        let evicted = self.tickets.evicted + self.identities.evicted + self.failures.evicted + self.held_proves.evicted;
        [
            ("envelopes_sent", self.counts.envelopes_sent),
            ("envelopes_refused", self.counts.envelopes_refused),
            ("handshakes_sent", self.counts.handshakes_sent),
            ("handshakes_refused", self.counts.handshakes_refused),
            ("paths_evicted", evicted),
        ]
    }
}
