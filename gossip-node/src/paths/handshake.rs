//! The handshake that finds out which agent is at an address, and whether the path to it translates addresses. To
//! *greet* an address is to start a handshake with it.
//!
//! The caller sends a `Hello`. The called agent responds with a `Welcome` to the caller's advertised address and, if an
//! address was rewritten, with a `Seen` to the packet's source. The `Welcome` has a ticket, with which the caller can
//! later prove its address. On a translated path, the caller returns a ticket of its own in a `Grant`.
//!
//! Nonces and tickets are keyed hashes of an address. So nothing is stored, and nothing is repeated, for an address
//! that has not responded. Once an address has responded, `Paths::identities` maps it to the advertised address of the
//! agent there.
//!
//! An agent greets in four cases:
//!
//! - A seed is still no member after half a second.
//! - A member is new, and the agent does not advertise its socket's address.
//! - A datagram suggests translation: a `Prove` names another address, decryption fails, or a ticket is out of date.
//! - An unencrypted `Prove` is about to make an unknown address a member; see `admission`.

use std::hash::{Hash as _, Hasher as _};
use std::net::SocketAddr;

use gossip_core::{Instant, Plain};
use siphasher::sip::SipHasher24;

use super::wire::{FLAG_INDIRECT, FLAG_REDIRECTED, FLAG_TRANSLATED, Handshake, HandshakeKind, Packet};
use super::{AgentView, PathOutput, Paths, REORDERING_WINDOW};
use crate::socket::SendRoute;
use crate::warnings::Diagnosis;

/// The maximum number of bytes that are sent for each byte received from an address that has not been validated.
const AMPLIFICATION_MAX: usize = 3;

/// Returns the number of the current epoch, which lasts 4.3 s. A nonce is valid in its own epoch and in the next.
const fn epoch(now: Instant) -> u64 {
    now.as_nanos() >> 32
}

/// Chooses the source of a handshake message. A translated path uses a second port of the agent, to which nobody sends,
/// so that a NAT never mistakes the message for a response.
const fn route_for(flags: u8) -> SendRoute {
    if flags & FLAG_TRANSLATED == 0 {
        SendRoute::Advertised
    } else {
        SendRoute::SecondPort
    }
}

impl Paths {
    /// Returns the keyed hash of an address: a nonce if `epoch` is given, and a ticket otherwise.
    fn keyed_hash(&self, address: SocketAddr, epoch: Option<u64>) -> u64 {
        let mut hasher = SipHasher24::new_with_keys(self.secret[0], self.secret[1]);
        (epoch, address.ip(), address.port()).hash(&mut hasher);
        hasher.finish()
    }

    /// Returns the ticket with which an agent may claim an address. It is sent to that address only.
    pub(super) fn ticket_for(&self, address: SocketAddr) -> u64 {
        self.keyed_hash(address, None)
    }

    /// Returns true if a message repeats the nonce of a `Hello` that this agent sent recently.
    fn has_own_nonce(&self, now: Instant, message: &Handshake) -> bool {
        let epochs = [epoch(now), epoch(now).saturating_sub(1)];
        epochs
            .into_iter()
            .any(|epoch| self.keyed_hash(message.called, Some(epoch)) == message.nonce)
    }

    /// Sends a `Hello` to ask which agent is at an address.
    pub(crate) fn greet(&mut self, view: AgentView<'_>, to: SocketAddr, route: SendRoute) {
        let flags = 0;
        let len_max = usize::MAX;
        self.send_hello(view, to, flags, route, len_max);
    }

    /// Sends a `Hello` in reaction to a datagram of `received_len` bytes. Because that datagram may be spoofed, nothing
    /// is sent if the `Hello` would exceed the amplification limit.
    pub(super) fn greet_in_response(&mut self, view: AgentView<'_>, to: SocketAddr, flags: u8, received_len: usize) {
        self.send_hello(view, to, flags, route_for(flags), AMPLIFICATION_MAX * received_len);
    }

    /// Sends a `Hello`, unless it is longer than `len_max` or `called` is this agent's own address.
    pub(super) fn send_hello(
        &mut self,
        view: AgentView<'_>,
        called: SocketAddr,
        flags: u8,
        route: SendRoute,
        len_max: usize,
    ) {
        let from = view.node.local();
        let cluster = view.node.config().cluster;
        let route_flags = if route == SendRoute::Advertised {
            0
        } else {
            FLAG_INDIRECT
        };
        let flags = flags | self.flags_for(called) | route_flags;
        let nonce = self.keyed_hash(called, Some(epoch(view.now)));
        let hello = Handshake {
            kind: HandshakeKind::Hello,
            flags,
            cluster,
            from,
            called,
            seen: from,
            nonce,
            ticket: 0,
        };

        if called != from {
            self.send_handshake(view, route, called, hello, len_max);
        }
    }

    /// Returns `FLAG_TRANSLATED` if the path to `peer` is already known to be translated, and otherwise no flags.
    fn flags_for(&self, peer: SocketAddr) -> u8 {
        if self.is_mapped || self.tickets.get(peer).is_some() {
            FLAG_TRANSLATED
        } else {
            0
        }
    }

    /// Encodes a message and queues it, unless it is longer than `len_max`. If this agent encrypts, every message but a
    /// refusal gets an authentication code.
    fn send_handshake(
        &mut self,
        view: AgentView<'_>,
        route: SendRoute,
        to: SocketAddr,
        message: Handshake,
        len_max: usize,
    ) {
        let mut bytes = Vec::new();
        // The message is written with an empty authentication code, because the code covers these bytes. A keyring with
        // `Plain::Sent` has keys, but does not send with them yet.
        Packet::Handshake(message, &[]).write(&mut bytes);
        if let Some(keyring) = view
            .keyring
            .filter(|keys| keys.plain() != Plain::Sent && !message.kind.is_refusal())
        {
            bytes.extend(keyring.authenticate(&bytes));
        }

        if bytes.len() <= len_max {
            self.counts.handshakes_sent += 1;
            self.outputs.push_back(PathOutput::Send(route, to, bytes));
        }
    }

    /// Handles a received handshake message. `code` is its authentication code, and `bytes` is the packet without that
    /// code.
    pub(super) fn on_handshake(
        &mut self,
        view: AgentView<'_>,
        source: SocketAddr,
        message: Handshake,
        bytes: &[u8],
        code: &[u8],
    ) {
        let now = view.now;
        let called = message.called;
        let has_own_nonce = self.has_own_nonce(now, &message);

        match (message.kind, refusal_reason(view, &message, bytes, code)) {
            (HandshakeKind::Hello, Some(HandshakeKind::SameAddress)) if has_own_nonce => {
                // This agent has received its own `Hello`. A load-balanced address also leads to other agents, so this
                // does not replace another agent that is known to be there.
                if [called, message.from].contains(&self.target(view, called)) {
                    self.identities.insert(now, called, message.from);
                }
            }
            (HandshakeKind::Hello, Some(kind)) => self.send_refusal(view, source, Handshake { kind, ..message }),
            (HandshakeKind::Hello, None) => self.on_hello(view, source, message, bytes.len() + code.len()),
            (HandshakeKind::Welcome | HandshakeKind::Seen, None) if has_own_nonce => {
                self.on_response(view, source, message);
            }
            // This happens after a key rotation, for example: the peer accepts this agent's key, but responds with a
            // newer one.
            (HandshakeKind::Welcome | HandshakeKind::Seen, Some(reason)) if has_own_nonce => {
                self.counts.handshakes_refused += 1;
                if let Some(trouble) = refusal_warning(reason, called) {
                    self.record_failure(now, called, trouble);
                }
            }
            (HandshakeKind::Grant, None) if message.nonce == self.ticket_for(message.from) => {
                self.store_ticket(view, &message);
            }
            // Anything else is a refusal of this agent's own `Hello`, or is invalid.
            (kind, _) => match refusal_warning(kind, called).filter(|_| has_own_nonce) {
                Some(trouble) => self.record_failure(now, called, trouble),
                None => self.counts.handshakes_refused += 1,
            },
        }
    }

    /// Sends a refusal. It only repeats the fields of the `Hello`, so it reveals nothing else to a caller without the
    /// key.
    fn send_refusal(&mut self, view: AgentView<'_>, source: SocketAddr, refusal: Handshake) {
        self.counts.handshakes_refused += 1;
        self.send_handshake(view, SendRoute::Routed, source, refusal, usize::MAX);
        if refusal.flags & FLAG_INDIRECT == 0 {
            self.outputs
                .extend(refusal_warning(refusal.kind, source).map(PathOutput::Warn));
        }
    }

    /// Responds to an acceptable `Hello` of `received_len` bytes.
    fn on_hello(&mut self, view: AgentView<'_>, source: SocketAddr, hello: Handshake, received_len: usize) {
        let local = view.node.local();
        let is_rewritten = source != hello.from || hello.called != local;
        let detected_flags = if is_rewritten && hello.flags & FLAG_INDIRECT == 0 {
            FLAG_TRANSLATED
        } else {
            0
        };
        let flags = hello.flags | detected_flags | self.flags_for(hello.from);

        let seen = Handshake {
            kind: HandshakeKind::Seen,
            flags,
            from: local,
            seen: source,
            ticket: 0,
            ..hello
        };
        let welcome = Handshake {
            kind: HandshakeKind::Welcome,
            ticket: self.ticket_for(hello.from),
            ..seen
        };

        // The two responses share the amplification limit.
        let len_max = AMPLIFICATION_MAX * received_len / 2;
        self.send_handshake(view, route_for(flags), hello.from, welcome, len_max);
        if is_rewritten {
            self.send_handshake(view, SendRoute::Routed, source, seen, len_max);
        }
    }

    /// Handles the `Welcome` or `Seen` that responds to a `Hello` of this agent.
    fn on_response(&mut self, view: AgentView<'_>, source: SocketAddr, response: Handshake) {
        let now = view.now;
        let local = view.node.local();
        let Handshake { kind, flags, from, called, seen, ticket, .. } = response;
        let is_repeated = self.identities.recent(now, called, REORDERING_WINDOW) == Some(&from);

        // A `Seen` without the `Welcome` suggests that the peer cannot reach this agent's advertised address.
        if kind == HandshakeKind::Seen && from == called {
            if !is_repeated {
                self.record_failure(
                    now,
                    called,
                    Diagnosis::NotReached { by: called, advertised: local, seen },
                );
            }
            return;
        }

        self.failures.remove(called);
        let held = self.held_proves.remove(called);
        if from != called {
            // The agent advertises a different address than the called one. That address has to respond to a `Hello`
            // too.
            if !is_repeated {
                self.identities.insert(now, called, from);
                if flags & FLAG_REDIRECTED == 0 {
                    let hello_flags = (flags & FLAG_TRANSLATED) | FLAG_REDIRECTED;
                    self.send_hello(view, from, hello_flags, route_for(flags), usize::MAX);
                }
            }
            return;
        }

        self.identities.insert(now, called, from);
        if flags & FLAG_TRANSLATED != 0 || source != from {
            let grant = Handshake {
                kind: HandshakeKind::Grant,
                from: local,
                nonce: ticket,
                ticket: self.ticket_for(from),
                ..response
            };
            self.send_handshake(view, SendRoute::SecondPort, from, grant, usize::MAX);
            self.store_ticket(view, &response);
        }

        if let Some(held) = held {
            self.outputs.push_back(PathOutput::Deliver(called, held.prove));
        }
    }

    /// Stores the ticket that the sender of a message has issued to this agent.
    fn store_ticket(&mut self, view: AgentView<'_>, message: &Handshake) {
        if self.tickets.get(message.from) != Some(&message.ticket) && !view.is_live(message.from) {
            // This non-member can be reached now, so a `Join` that failed before may succeed.
            self.outputs.push_back(PathOutput::Opened(message.from));
        }
        self.tickets.insert(view.now, message.from, message.ticket);
    }
}

/// Returns the reason why the sender of a message cannot be in a cluster with this agent, or `None` if it can.
fn refusal_reason(view: AgentView<'_>, message: &Handshake, bytes: &[u8], code: &[u8]) -> Option<HandshakeKind> {
    let is_authentic = match code {
        [] => view.accepts_plain(),
        _ => view.keyring.is_some_and(|keyring| keyring.is_authentic(bytes, code)),
    };

    let reasons = [
        (
            message.cluster != view.node.config().cluster,
            HandshakeKind::OtherNetwork,
        ),
        (!is_authentic, HandshakeKind::OtherKeys),
        (
            message.from.is_ipv4() != view.node.local().is_ipv4(),
            HandshakeKind::OtherFamily,
        ),
        (message.from == view.node.local(), HandshakeKind::SameAddress),
    ];
    reasons.into_iter().find_map(|(applies, kind)| applies.then_some(kind))
}

/// Converts a kind of refusal into the warning for the user. Returns `None` for the kinds that are no refusals.
fn refusal_warning(refusal: HandshakeKind, peer: SocketAddr) -> Option<Diagnosis> {
    match refusal {
        HandshakeKind::OtherNetwork => Some(Diagnosis::OtherNetwork(peer)),
        HandshakeKind::OtherKeys => Some(Diagnosis::OtherKeys(peer)),
        HandshakeKind::OtherFamily => Some(Diagnosis::OtherAddressFamily(peer.to_string())),
        HandshakeKind::SameAddress => Some(Diagnosis::SameAddress(peer)),
        HandshakeKind::Hello | HandshakeKind::Welcome | HandshakeKind::Seen | HandshakeKind::Grant => None,
    }
}
