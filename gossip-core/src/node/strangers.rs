//! Handles datagrams from *strangers*: senders that are not live members.
//!
//! A stranger's messages count only after it has shown that it receives datagrams at its address (address validation as
//! in RFC 9000, section 8). It does so by echoing a number that was sent there. The echoed number is called a *proof*.
//!
//! ```text
//!   newcomer                          member
//!     Join{seq: a}             ──▶              a: the newcomer's number for this member
//!                              ◀──  Prove{seq: b, echo: a}, with what the member holds of the newcomer
//!     Ack{seq: b}              ──▶              b: the member's number for the newcomer, which is admitted
//!                              ◀──  Members     if b answered a Join
//! ```
//! Each number is computed from the address and a secret, so nothing is stored for a stranger. A stranger gets one
//! short datagram for each datagram that it sends, so a forged sender address draws little traffic to that address.

use core::hash::Hasher;
use core::time::Duration;

use siphasher::sip::SipHasher24;

use super::Node;
use super::transmit::{ListCursor, ListScope, MessageContent};
use crate::api::Event;
use crate::base::rng::Rng;
use crate::base::time::Instant;
use crate::model::address::Address;
use crate::model::member::{life_of, next_life};
use crate::wire::Message;

/// The time for which the same number is handed out, about 4.3 s. The number stays valid for one more period. That is
/// longer than any round trip, but short enough that a recorded answer soon becomes worthless.
const PROOF_PERIOD: Duration = Duration::from_nanos(1 << 32);

/// The bit that is set in every validation number. The sequence numbers of pings are lower.
const PROOF_BIT: u32 = 1 << 31;

/// The bit that marks a number as the answer to a `Join`. A sender that echoes such a number gets the member list.
const MEMBER_LIST_BIT: u32 = 1;

/// Computes and verifies the numbers by which a sender shows that it receives datagrams at its address.
#[derive(Debug)]
pub(super) struct Proofs {
    secret: [u64; 2],
}

impl Proofs {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        Self { secret: [rng.next_u64(), rng.next_u64()] }
    }

    /// Returns the validation number for an address in the current period. `flags` is [`MEMBER_LIST_BIT`] or 0.
    fn validation_number<A: Address>(&self, now: Instant, addr: &A, flags: u32) -> u32 {
        let mut bytes = [0; 64];
        let len = addr.encode(&mut bytes).unwrap_or(0);

        let mut hasher = SipHasher24::new_with_keys(self.secret[0], self.secret[1]);
        hasher.write(&(now.as_nanos() / PROOF_PERIOD.as_nanos() as u64).to_be_bytes());
        hasher.write(&bytes[..len]);
        hasher.write_u32(flags);

        PROOF_BIT | (hasher.finish() as u32 & !MEMBER_LIST_BIT) | flags
    }

    /// Returns true if `number` is the validation number for this address in the current or the previous period.
    fn is_valid<A: Address>(&self, now: Instant, addr: &A, number: u32) -> bool {
        let flags = number & MEMBER_LIST_BIT;
        number & PROOF_BIT != 0
            && [now, now - PROOF_PERIOD]
                .iter()
                .any(|&then| self.validation_number(then, addr, flags) == number)
    }
}

impl<A: Address> Node<A> {
    /// Returns true if this node may have contacted `addr` on its own initiative, because it is a member, a former
    /// member or a seed. A seed may answer from another address, and is then recognised by the number `echo`.
    fn may_have_called(&self, now: Instant, addr: &A, echo: u32) -> bool {
        let is_sender = |seed| seed == addr || self.proofs.is_valid(now, seed, echo);
        self.members.find(addr).is_some() || self.seeds.iter().any(is_sender) || self.former_members.get(addr).is_some()
    }

    /// Returns the validation number that a message echoes, or `None` if it echoes no valid number for `from`.
    #[inline]
    pub(super) fn echoed_proof(&self, now: Instant, from: &A, message: &Message<'_, A>) -> Option<u32> {
        let (Message::Ack { seq: number } | Message::Prove { echo: number, .. }) = *message else {
            return None;
        };
        self.proofs.is_valid(now, from, number).then_some(number)
    }

    /// Returns true if a message responds to one that this node recently sent to `from`, so that it would make `from` a
    /// member. A driver on a network with virtual addresses can check the sender's own address first.
    #[must_use]
    pub fn is_proof(&self, now: Instant, from: &A, message: &Message<'_, A>) -> bool {
        self.echoed_proof(now, &from.canonical(), message).is_some()
    }

    /// Sends `Join` to an address.
    pub(super) fn send_join(&mut self, now: Instant, to: A) {
        let seq = self.proofs.validation_number(now, &to, 0);
        self.send_bare(to, Message::Join { seq });
    }

    /// Sends a message to a node that need not be a member. The only item in the datagram is this node's claim about
    /// the receiver, if it has one.
    fn send_bare(&mut self, to: A, message: Message<'static, A>) {
        self.enqueue(to, MessageContent::Bare { message, about: to });
    }

    /// Answers a sender that is not a live member, usually by asking it to validate its address. `has_claim` is true if
    /// the sender holds a claim about this node.
    pub(super) fn answer_stranger(&mut self, now: Instant, from: A, message: &Message<'_, A>, has_claim: bool) {
        let (flags, echo) = match *message {
            // The sender knows this node from before a restart, so this node is the one that joins. The two cannot
            // exchange `Join`s forever, because a new node holds no claims.
            Message::Join { .. } if has_claim && self.awaits_first_contact && self.members.len() == 1 => {
                self.send_join(now, from);
                return;
            }
            Message::Join { seq } => (MEMBER_LIST_BIT, seq),

            // This node has not contacted the sender, so somebody forged this node's address. An answer would make this
            // node a member of the sender's cluster.
            Message::Prove { echo, .. } if !self.may_have_called(now, &from, echo) => return,
            Message::Prove { seq, .. } => {
                // After this `Ack`, the sender may treat this node as a member and tell others about it.
                self.has_answered_stranger = true;
                self.send_bare(from, Message::Ack { seq });
                return;
            }

            // An expired proof needs no answer, and neither does a `Leave`.
            Message::Ack { seq } if seq & PROOF_BIT != 0 => return,
            Message::Leave => return,

            // This is the response to a `Join`, from a member that this node considers dead and that cannot refute that
            // yet. Another `Join` would only bring another list.
            Message::Members if self.members.peer_count() == 0 => return,
            _ if self.members.peer_count() == 0 => {
                self.send_join(now, from);
                return;
            }

            Message::Ping { seq } | Message::Ack { seq } => (0, seq),
            _ => (0, 0),
        };

        self.has_answered_stranger = true;
        let seq = self.proofs.validation_number(now, &from, flags);
        self.send_bare(from, Message::Prove { seq, echo, to: from });
    }

    /// Handles a `Prove` from a node that sees this node at another address than its own. The `Prove` gets no answer,
    /// because this node would be admitted at an address at which it does not know itself. The application is notified
    /// only if the sender has validated its address (`is_proven`).
    pub(super) fn on_other_address(&mut self, seen_by: A, addr: A, is_proven: bool) {
        self.counters.datagrams_to_other_address += 1;
        if is_proven {
            self.events.push_back(Event::OtherAddress { addr, seen_by });
        }
    }

    /// Handles the case that the first member this node meets already knows it, in `known_incarnation`. Unless that
    /// knowledge can stem from the present life, it is about a former life, and the node raises its incarnation to the
    /// start of the next life.
    pub(super) fn begin_life(&mut self, known_incarnation: u32) {
        let me = self.members.me();
        let own_incarnation = self.members.row(me).incarnation;
        let is_this_life = self.has_answered_stranger && known_incarnation <= own_incarnation;
        if !is_this_life && life_of(known_incarnation) >= life_of(own_incarnation) {
            self.raise_incarnation(next_life(known_incarnation));
        }
    }

    /// Handles a sender that has validated its address with `number`. The proof also counts as the answer to a running
    /// probe of that sender.
    pub(super) fn on_proof(&mut self, now: Instant, from: A, number: u32, message: &Message<'_, A>) {
        // The sender has answered this node's `Join`, so a member list is expected. Former members in a list are
        // accepted only for a short time after that.
        if matches!(message, Message::Prove { seq, .. } if seq & MEMBER_LIST_BIT != 0) {
            self.former_members.inherits_until = now + PROOF_PERIOD;
        }

        if let Some(probe) = &mut self.detector.probe
            && probe.addr == from
            && !probe.acked
        {
            probe.acked = true;
            self.detector.awareness.on_probe_success();
            self.clear_probe_timers();
        }

        if number & MEMBER_LIST_BIT != 0 {
            self.enqueue(
                from,
                MessageContent::List {
                    list: ListScope::Members,
                    cursor: ListCursor::default(),
                },
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_counts_for_its_address_and_for_a_few_seconds() {
        let proofs = Proofs::new(1);
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let number = proofs.validation_number(at(100), &7_u16, MEMBER_LIST_BIT);

        assert!(proofs.is_valid(at(100), &7_u16, number) && proofs.is_valid(at(103), &7_u16, number));
        assert!(!proofs.is_valid(at(110), &7_u16, number), "outdated");
        assert!(!proofs.is_valid(at(100), &8_u16, number), "of another address");
        assert!(
            !proofs.is_valid(at(100), &7_u16, number ^ MEMBER_LIST_BIT),
            "the flag is part of it"
        );
        assert!(!Proofs::new(2).is_valid(at(100), &7_u16, number), "of another node");
    }
}
