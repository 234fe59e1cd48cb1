//! Senders that are no live members. What they say counts only after they have shown that they receive datagrams at their address (address
//! validation as in RFC 9000, section 8).
//!
//! ```text
//!   newcomer                          member
//!     Join{seq: a}             ──▶              a: the newcomer's number for this member
//!                              ◀──  Prove{seq: b, echo: a}, with what the member holds of the newcomer
//!     Ack{seq: b}              ──▶              b: the member's number for the newcomer, which is admitted
//!                              ◀──  Members     if b answered a Join
//! ```
//! A number is computed from the address and a secret, so nothing is stored for a stranger. A stranger gets one short datagram for each of
//! its own. So a datagram with a forged sender draws little to that address.

use core::hash::Hasher;
use core::time::Duration;

use siphasher::sip::SipHasher24;

use super::Node;
use super::transmit::{Content, Cursor, List};
use crate::api::Event;
use crate::base::rng::Rng;
use crate::base::time::Instant;
use crate::model::address::Address;
use crate::model::member::{life_of, next_life};
use crate::wire::Message;

/// Time for which a number is given out. It counts for as long again. That is longer than any round trip, and a recorded answer is soon
/// worthless.
const PERIOD: Duration = Duration::from_nanos(1 << 32);

/// Bit of all these numbers. Pings have lower ones.
const MARK: u32 = 1 << 31;

/// Bit of a number that answers a `Join`: the sender gets the list of members.
const LIST: u32 = 1;

/// Secret of the numbers by which a sender shows that it receives datagrams at its address.
#[derive(Debug)]
pub(super) struct Proofs {
    secret: [u64; 2],
}

impl Proofs {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        Self { secret: [rng.next_u64(), rng.next_u64()] }
    }

    /// Returns the number for an address. `flags` is [`LIST`] or 0.
    fn number<A: Address>(&self, now: Instant, addr: &A, flags: u32) -> u32 {
        let mut bytes = [0; 64];
        let len = addr.encode(&mut bytes).unwrap_or(0);
        let mut hasher = SipHasher24::new_with_keys(self.secret[0], self.secret[1]);
        hasher.write(&(now.as_nanos() / PERIOD.as_nanos() as u64).to_be_bytes());
        hasher.write(&bytes[..len]);
        hasher.write_u32(flags);
        MARK | (hasher.finish() as u32 & !LIST) | flags
    }

    fn is_valid<A: Address>(&self, now: Instant, addr: &A, number: u32) -> bool {
        let flags = number & LIST;
        number & MARK != 0 && [now, now - PERIOD].iter().any(|&then| self.number(then, addr, flags) == number)
    }
}

impl<A: Address> Node<A> {
    /// Returns true if an address is one of those to which this node sends of its own accord. A seed may answer from another address.
    fn may_have_called(&self, now: Instant, addr: &A, echo: u32) -> bool {
        let is_sender = |seed| seed == addr || self.proofs.is_valid(now, seed, echo);
        self.members.find(addr).is_some() || self.seeds.iter().any(is_sender) || self.former.get(addr).is_some()
    }

    /// Returns the number with which a sender shows that it received a datagram from this node.
    #[inline]
    pub(super) fn proof(&self, now: Instant, from: &A, message: &Message<'_, A>) -> Option<u32> {
        let (Message::Ack { seq: number } | Message::Prove { echo: number, .. }) = *message else { return None };
        Some(number).filter(|&number| self.proofs.is_valid(now, from, number))
    }

    /// Returns true if a message responds to one that this node recently sent to `from`, so that it would make `from` a
    /// member. A driver on a network with virtual addresses can check the sender's own address first.
    #[must_use]
    pub fn is_proof(&self, now: Instant, from: &A, message: &Message<'_, A>) -> bool {
        self.proof(now, &from.canonical(), message).is_some()
    }

    /// Asks an address to let this node join.
    pub(super) fn ask_to_join(&mut self, now: Instant, to: A) {
        let seq = self.proofs.number(now, &to, 0);
        self.say(to, Message::Join { seq });
    }

    /// Sends a message to somebody who need not be a member, with what this node holds of the receiver.
    fn say(&mut self, to: A, message: Message<'static, A>) {
        self.enqueue(to, Content::Bare { message, about: to });
    }

    /// Answers a sender that is no live member. `has_claim` says that it holds a claim about this node.
    pub(super) fn answer_stranger(&mut self, now: Instant, from: A, message: &Message<'_, A>, has_claim: bool) {
        let (flags, echo) = match *message {
            // The caller knows a former life, so this node is the one that joins. A new node holds no claims, so that cannot repeat.
            Message::Join { .. } if has_claim && self.is_newborn && self.members.len() == 1 => {
                self.ask_to_join(now, from);
                return;
            }
            Message::Join { seq } => (LIST, seq),
            // Somebody forged the address of this node. An answer would make it a member of the sender's cluster.
            Message::Prove { echo, .. } if !self.may_have_called(now, &from, echo) => return,
            Message::Prove { seq, .. } => {
                // With this the sender can take this node for a member, and tell others.
                self.has_greeted = true;
                self.say(from, Message::Ack { seq });
                return;
            }
            // An outdated proof, or a goodbye.
            Message::Ack { seq } if seq & MARK != 0 => return,
            Message::Leave => return,
            // The response to a `Join`, from a member that this node holds dead and that cannot refute yet.
            // Another `Join` would bring another list.
            Message::Members if self.members.peers() == 0 && self.has_extensions() => return,
            _ if self.members.peers() == 0 => {
                self.ask_to_join(now, from);
                return;
            }
            Message::Ping { seq } | Message::Ack { seq } => (0, seq),
            _ => (0, 0),
        };
        self.has_greeted = true;
        let seq = self.proofs.number(now, &from, flags);
        self.say(from, Message::Prove { seq, echo, to: from });
    }

    /// A node sees this one at another address than its own. That gets no answer, because it would make a member of an address at which this
    /// node does not know itself.
    pub(super) fn on_other_address(&mut self, seen_by: A, addr: A, is_proven: bool) {
        self.counters.datagrams_to_other_address += 1;
        if is_proven {
            self.events.push_back(Event::OtherAddress { addr, seen_by });
        }
    }

    /// The first member that this node meets knows it already. If it cannot be from this life, it is from a former one, and the new one is
    /// above that.
    pub(super) fn begin_life(&mut self, former: u32) {
        let me = self.members.me();
        let own = self.members.row(me).incarnation;
        let is_this_life = self.has_greeted && former <= own;
        if !is_this_life && life_of(former) >= life_of(own) {
            self.raise_incarnation(next_life(former));
        }
    }

    /// A sender has shown that it is there. That answers a running probe as well.
    pub(super) fn on_proof(&mut self, now: Instant, from: A, number: u32, message: &Message<'_, A>) {
        if matches!(message, Message::Prove { seq, .. } if seq & LIST != 0) {
            self.former.inherits_until = now + PERIOD;
        }
        if let Some(probe) = self.detector.probe.as_mut().filter(|probe| probe.addr == from && !probe.acked) {
            probe.acked = true;
            self.detector.awareness.on_probe_success();
            self.clear_probe_timers();
        }
        if number & LIST != 0 {
            self.enqueue(from, Content::List { list: List::Members, cursor: Cursor::default() });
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
        let number = proofs.number(at(100), &7_u16, LIST);
        assert!(proofs.is_valid(at(100), &7_u16, number) && proofs.is_valid(at(103), &7_u16, number));
        assert!(!proofs.is_valid(at(110), &7_u16, number), "outdated");
        assert!(!proofs.is_valid(at(100), &8_u16, number), "of another address");
        assert!(!proofs.is_valid(at(100), &7_u16, number ^ LIST), "the flag is part of it");
        assert!(!Proofs::new(2).is_valid(at(100), &7_u16, number), "of another node");
    }
}
