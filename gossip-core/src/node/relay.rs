//! Routes messages around a broken link. Delivery polls, repairs, direct queries, responses and service messages
//! (`Request::SendService`) can pass through a third member, the *helper*.
//!
//! ```text
//!   sender                         helper                          receiver
//!     the repeated message  ─────────────────────────────────╳
//!     Relay{to, its copy}   ──▶    Relayed{from, its copy}   ──▶
//!                           ◀──    Relayed{from, response}   ◀──   Relay{to, response}
//! ```
//! A message that gets no response is repeated both directly and through a helper. The receiver of the copy responds
//! through the same helper, and then sender and receiver keep to that route for a few protocol periods. Each of the
//! three nodes checks that the other two are live members, so all addresses are validated.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::Node;
use super::transmit::MessageContent;
use crate::base::time::Instant;
use crate::members::Slot;
use crate::model::address::Address;
use crate::wire::extension::{KIND_ASK, KIND_OWED, KIND_RECEIPT, KIND_RELAY, KIND_RELAYED, KIND_REPAIR, Relay};
use crate::wire::{self, HEADER_LEN, Message};

/// The number of protocol periods for which a route lasts. After that, the direct path is tried again.
const ROUTE_PERIODS: u32 = 4;

/// The route to a member that does not respond directly.
#[derive(Debug, Clone, Copy)]
pub(super) struct RelayRoute {
    /// The member that relays the messages, or `None` while this node waits for a response on either path.
    helper: Option<Slot>,
    expires_at: Instant,
}

impl<A: Address> Node<A> {
    /// Queues a message that expects a response. If earlier copies got none (`is_overdue`), or if probes did not reach
    /// the member directly, a copy goes through a helper.
    pub(super) fn enqueue_request(
        &mut self,
        now: Instant,
        to: A,
        is_overdue: bool,
        content: impl Fn() -> MessageContent<A>,
    ) {
        self.enqueue(to, content());

        let Some(slot) = self.live_peer(&to) else {
            return;
        };

        let has_route = self.routes.get(&slot).is_some_and(|route| route.expires_at > now);
        let detour = self.detector.detours.get(&slot).copied().filter(|_| !has_route);
        if !is_overdue && detour.is_none() {
            return;
        }

        let known_helper = detour.flatten().filter(|&helper| self.can_relay(helper));
        // A member that helps with probes may be too busy to relay. Half of the repetitions
        // therefore use a random helper.
        let known_helper = known_helper.filter(|_| !is_overdue || self.rng.below(2) == 0);
        let Some(helper) = known_helper.or_else(|| self.draw_relay_helper(slot)) else {
            return;
        };

        self.routes.insert(
            slot,
            RelayRoute {
                helper: None,
                expires_at: now + self.config.probe_interval * ROUTE_PERIODS,
            },
        );
        self.enqueue(
            to,
            MessageContent::Detour {
                helper: self.members.row(helper).addr,
                content: Box::new(content()),
            },
        );
    }

    /// Returns true if messages to a member go through a helper at present, or if probes reach it only that way.
    #[doc(hidden)]
    #[must_use]
    pub fn needs_detour(&self, now: Instant, member: &A) -> bool {
        let has_any = !self.routes.is_empty() || !self.detector.detours.is_empty();
        has_any
            && self.members.find(member).is_some_and(|slot| {
                self.routes.get(&slot).is_some_and(|route| route.expires_at > now)
                    || self.detector.detours.contains_key(&slot)
            })
    }

    /// Picks a random member that can relay messages to `receiver`.
    fn draw_relay_helper(&mut self, receiver: Slot) -> Option<Slot> {
        let order = self.rng.next_u64();
        self.members
            .shuffled_peers(order)
            .find(|&helper| helper != receiver && self.can_relay(helper))
    }

    /// Returns true if the member is live.
    fn can_relay(&self, helper: Slot) -> bool {
        self.members.get(helper).is_some_and(|row| row.state.is_live())
    }

    /// Returns the member table slot for `addr`, or `None` unless it is a live member other than this node.
    pub(super) fn live_peer(&self, addr: &A) -> Option<Slot> {
        self.members
            .find(addr)
            .filter(|&slot| slot != self.members.me() && self.members.row(slot).state.is_live())
    }

    /// Returns the actual receiver and content of the next datagram. If the message is to go through a helper, these
    /// are the helper and a `Relay` that wraps the message.
    ///
    /// `len` is the maximum length of the datagram. Returns `None` if the wrapped message cannot be encoded.
    #[cold]
    pub(super) fn route_message(
        &mut self,
        now: Instant,
        len: usize,
        to: A,
        content: MessageContent<A>,
    ) -> Option<(A, MessageContent<A>)> {
        // `Detour` is the copy that `enqueue_request` has queued for a helper. Other messages follow an existing route.
        let (helper, opens_route, content) = match content {
            MessageContent::Detour { helper, content } => (helper, true, *content),
            content => match self.helper_for(now, &to).filter(|_| content.can_be_relayed()) {
                Some(helper) => (helper, false, content),
                None => return Some((to, content)),
            },
        };

        let len = if let MessageContent::Repair(repair) = &content {
            self.relayed_len(now, repair, len)
        } else {
            len
        };
        // Only the body is relayed. Without encryption, `encode` also writes a header, which is cut off here. With
        // encryption it writes none, and only the outer datagram is encrypted.
        let start = if self.encryption_overhead() == 0 { HEADER_LEN } else { 0 };
        let mut inner: Vec<u8> =
            alloc::vec![0; len.checked_sub(self.encryption_overhead() + Relay::<A>::OVERHEAD_MAX)?];
        let end = self.encode(now, &mut inner, to, content)?;

        let body = Relay { opens_route, peer: to, body: &inner[start..end] }.to_bytes();
        self.counters.datagrams_detoured += 1;
        Some((helper, MessageContent::Extension { kind: KIND_RELAY, body }))
    }

    /// Returns the helper's address if there is an unexpired route to `to` whose helper can still relay.
    fn helper_for(&self, now: Instant, to: &A) -> Option<A> {
        let route = self
            .routes
            .get(&self.members.find(to)?)
            .filter(|route| route.expires_at > now)?;
        let helper = route.helper.filter(|&helper| self.can_relay(helper))?;
        Some(self.members.row(helper).addr)
    }

    /// Handles a live member's request to pass a message on to another member.
    pub(super) fn on_relay(&mut self, from: A, relay: Relay<'_, A>) {
        // A message must not wait at this node, because the ages of events and the uptimes in it would become wrong. It
        // would wait under the rate limit, and it may have waited unread if this node's process has just stalled.
        let can_forward = !self.is_rate_limited() && self.detector.stall.input_delayed_since().is_none();
        // A node that allows both encrypted and plain datagrams could reveal secrets, or vouch for a forgery.
        #[cfg(feature = "keyring")]
        let can_forward = can_forward && !self.sealing.allows_plain();
        let can_forward = can_forward
            && relay.body.len() + self.encryption_overhead() + Relay::<A>::OVERHEAD_MAX <= self.config.datagram_max;
        if !can_forward || relay.peer == from || self.live_peer(&relay.peer).is_none() {
            self.counters.detours_refused += 1;
            return;
        }

        self.counters.datagrams_relayed += 1;
        self.enqueue(
            relay.peer,
            MessageContent::Extension {
                kind: KIND_RELAYED,
                body: Relay { peer: from, ..relay }.to_bytes(),
            },
        );
    }

    /// Handles a message from `peer` that the live member `helper` has passed on.
    pub(super) fn on_relayed(&mut self, now: Instant, helper: A, Relay { opens_route, peer, body }: Relay<'_, A>) {
        let datagram = wire::decode_body::<A>(wire::VERSION, body)
            .ok()
            .filter(|decoded| is_relayed_kind(&decoded.message));
        let (Some(mut datagram), Some(slot)) = (datagram, self.live_peer(&peer).filter(|_| peer != helper)) else {
            self.counters.detours_refused += 1;
            return;
        };

        let helper = self.members.find(&helper);
        if opens_route {
            self.routes.insert(
                slot,
                RelayRoute {
                    helper,
                    expires_at: now + self.config.probe_interval * ROUTE_PERIODS,
                },
            );
        } else if let Some(route) = self.routes.get_mut(&slot) {
            route.helper = helper;
        }

        let sender_is_live = true;
        // A claim about this node in a relayed message is not taken to be about an earlier run of this node.
        let begins_life = false;
        let (_, extensions) = self.on_items(
            now,
            peer,
            &datagram.message,
            &mut datagram.items,
            sender_is_live,
            begins_life,
        );
        match datagram.message {
            Message::Response(ref response) => self.on_response(now, peer, response, sender_is_live),
            ref message => _ = self.on_extensions(now, peer, message, &extensions),
        }
    }

    /// Drops the tentative route to a member if its response arrives on the direct path first.
    pub(super) fn on_direct_message(&mut self, slot: Slot, message: &Message<'_, A>) {
        let is_response = matches!(
            message,
            Message::Ack { .. } | Message::Response(_) | Message::Extension { kind: KIND_RECEIPT, .. }
        );
        if is_response && self.routes.get(&slot).is_some_and(|route| route.helper.is_none()) {
            self.routes.remove(&slot);
        }
    }

    /// Removes the routes that have expired.
    pub(super) fn sweep_routes(&mut self, now: Instant) {
        if !self.routes.is_empty() {
            self.routes.retain(|_, route| route.expires_at > now);
        }
    }
}

impl<A> MessageContent<A> {
    const fn can_be_relayed(&self) -> bool {
        matches!(
            self,
            Self::Poll
                | Self::Repair(_)
                | Self::Ask(_)
                | Self::Service(_)
                | Self::Response { .. }
                | Self::Plain(Message::Response(_))
                | Self::Extension { kind: KIND_RECEIPT | KIND_OWED, .. }
        )
    }
}

/// Returns true for the messages that are accepted through a helper. The messages of address validation are not among
/// them, and a relayed `Ping` gets no `Ack`.
const fn is_relayed_kind<A>(message: &Message<'_, A>) -> bool {
    matches!(
        message,
        Message::Ping { .. }
            | Message::Response(_)
            | Message::Extension {
                kind: KIND_REPAIR | KIND_RECEIPT | KIND_OWED | KIND_ASK,
                ..
            }
    )
}
