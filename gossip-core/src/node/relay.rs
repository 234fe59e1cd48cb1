//! The way around a broken link. Polls, repairs, direct queries, responses and calls can pass a third member.
//!
//! ```text
//!   sender                         helper                          receiver
//!     the repeated message  ─────────────────────────────────╳
//!     Relay{to, its copy}   ──▶    Relayed{from, its copy}   ──▶
//!                           ◀──    Relayed{from, response}   ◀──   Relay{to, response}
//! ```
//! A message without a response is repeated on both ways. The receiver of the copy responds through the same helper,
//! and then both keep to that route for a few protocol periods. Each of the three checks that the other two are live
//! members, so their addresses are validated.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::Node;
use super::transmit::Content;
use crate::base::time::Instant;
use crate::members::Slot;
use crate::model::address::Address;
use crate::wire::extension::{KIND_ASK, KIND_OWED, KIND_RECEIPT, KIND_RELAY, KIND_RELAYED, KIND_REPAIR, Relay};
use crate::wire::{self, HEADER_LEN, Message};

/// Protocol periods after which the direct way is tried again.
const ROUTE_PERIODS: u32 = 4;

/// The way to a member that does not respond directly.
#[derive(Debug, Clone, Copy)]
pub(super) struct Route {
    /// `None` while this node waits for a response on either way.
    helper: Option<Slot>,
    until: Instant,
}

impl<A: Address> Node<A> {
    /// Queues a message that expects a response. If it is repeated, or if probes did not reach the member directly, a
    /// copy goes through a helper.
    pub(super) fn enqueue_request(&mut self, now: Instant, to: A, is_repeated: bool, content: impl Fn() -> Content<A>) {
        self.enqueue(to, content());
        let Some(slot) = self.live_peer(&to).filter(|slot| self.is_current && !self.old_members.contains(slot)) else {
            return;
        };
        let has_route = self.routes.get(&slot).is_some_and(|route| route.until > now);
        let detour = self.detector.detours.get(&slot).copied().filter(|_| !has_route);
        if !is_repeated && detour.is_none() {
            return;
        }
        let known = detour.flatten().filter(|&helper| self.can_relay(helper));
        // A member that helps with probes may be too old or too busy to relay.
        let known = known.filter(|_| !is_repeated || self.rng.below(2) == 0);
        let Some(helper) = known.or_else(|| self.draw_relay(slot)) else { return };
        self.routes.insert(slot, Route { helper: None, until: now + self.config.probe_interval * ROUTE_PERIODS });
        self.enqueue(to, Content::Detour { helper: self.members.row(helper).addr, content: Box::new(content()) });
    }

    fn draw_relay(&mut self, receiver: Slot) -> Option<Slot> {
        let order = self.rng.next_u64();
        self.members.shuffled_peers(order).find(|&helper| helper != receiver && self.can_relay(helper))
    }

    fn can_relay(&self, helper: Slot) -> bool {
        self.members.get(helper).is_some_and(|row| row.state.is_live()) && !self.old_members.contains(&helper)
    }

    /// Returns the slot of a live member other than this node.
    pub(super) fn live_peer(&self, addr: &A) -> Option<Slot> {
        self.members.find(addr).filter(|&slot| slot != self.members.me() && self.members.row(slot).state.is_live())
    }

    /// Returns the receiver and the content of the next datagram, which may wrap a message for a helper. `len` is the
    /// length of the datagram.
    #[cold]
    pub(super) fn route(&mut self, now: Instant, len: usize, to: A, content: Content<A>) -> Option<(A, Content<A>)> {
        let (helper, opens_route, content) = match content {
            Content::Detour { helper, content } => (helper, true, *content),
            content => match self.helper_for(now, &to).filter(|_| content.can_be_relayed()) {
                Some(helper) => (helper, false, content),
                None => return Some((to, content)),
            },
        };
        let len = if let Content::Repair(repair) = &content { self.relayed_len(now, repair, len) } else { len };
        // A plain header is written and dropped. A seal surrounds only the outer datagram.
        let start = if self.seal_len() == 0 { HEADER_LEN } else { 0 };
        let mut inner: Vec<u8> = alloc::vec![0; len.checked_sub(self.seal_len() + Relay::<A>::OVERHEAD_MAX)?];
        let end = self.encode(now, &mut inner, to, content)?;
        let body = Relay { opens_route, peer: to, body: &inner[start..end] }.to_bytes();
        self.counters.datagrams_detoured += 1;
        Some((helper, Content::Extension { kind: KIND_RELAY, body }))
    }

    fn helper_for(&self, now: Instant, to: &A) -> Option<A> {
        let route = self.routes.get(&self.members.find(to)?).filter(|route| route.until > now)?;
        Some(self.members.row(route.helper.filter(|&helper| self.can_relay(helper))?).addr)
    }

    /// A live member asks this node to pass a message on.
    pub(super) fn on_relay(&mut self, from: A, relay: Relay<'_, A>) {
        // The ages and uptimes in a message that has waited here would be wrong.
        let is_able = !self.is_rate_limited() && self.detector.stall.input_delayed_since().is_none();
        #[cfg(feature = "keyring")]
        let is_able = is_able && !self.sealing.is_mixed();
        let is_able =
            is_able && relay.body.len() + self.seal_len() + Relay::<A>::OVERHEAD_MAX <= self.config.datagram_max;
        if !is_able || relay.peer == from || self.live_peer(&relay.peer).is_none() {
            self.counters.detours_refused += 1;
            return;
        }
        self.counters.datagrams_relayed += 1;
        self.enqueue(
            relay.peer,
            Content::Extension { kind: KIND_RELAYED, body: Relay { peer: from, ..relay }.to_bytes() },
        );
    }

    /// A live member passes on the message of another.
    pub(super) fn on_relayed(&mut self, now: Instant, helper: A, Relay { opens_route, peer, body }: Relay<'_, A>) {
        let datagram = wire::decode_body::<A>(wire::VERSION, body).ok().filter(|it| is_relayed_kind(&it.message));
        let (Some(mut datagram), Some(slot)) = (datagram, self.live_peer(&peer).filter(|_| peer != helper)) else {
            self.counters.detours_refused += 1;
            return;
        };
        let helper = self.members.find(&helper);
        if opens_route {
            self.routes.insert(slot, Route { helper, until: now + self.config.probe_interval * ROUTE_PERIODS });
        } else if let Some(route) = self.routes.get_mut(&slot) {
            route.helper = helper;
        }
        let (_, extras) = self.on_items(now, peer, &datagram.message, &mut datagram.items, true, false);
        match datagram.message {
            Message::Response(ref response) => self.on_response(now, peer, response, true),
            ref message => _ = self.on_extensions(now, peer, message, &extras),
        }
    }

    /// Keeps to the direct way if the response came on it first.
    pub(super) fn on_direct_message(&mut self, slot: Slot, message: &Message<'_, A>) {
        let is_response = matches!(
            message,
            Message::Ack { .. } | Message::Response(_) | Message::Extension { kind: KIND_RECEIPT, .. }
        );
        if is_response && self.routes.get(&slot).is_some_and(|route| route.helper.is_none()) {
            self.routes.remove(&slot);
        }
    }

    pub(super) fn sweep_routes(&mut self, now: Instant) {
        if !self.routes.is_empty() {
            self.routes.retain(|_, route| route.until > now);
        }
    }
}

impl<A> Content<A> {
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

/// No message of address validation is among them, and a relayed `Ping` gets no `Ack`.
const fn is_relayed_kind<A>(message: &Message<'_, A>) -> bool {
    matches!(
        message,
        Message::Ping { .. }
            | Message::Response(_)
            | Message::Extension { kind: KIND_REPAIR | KIND_RECEIPT | KIND_OWED | KIND_ASK, .. }
    )
}
