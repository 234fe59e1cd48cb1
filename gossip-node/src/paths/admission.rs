//! Keeps a virtual address, such as that of a load balancer, from becoming a member.
//!
//! An agent answers a `Join` with a `Prove`, and the core then admits the source address of that `Prove` as a member.
//! Without encryption, nothing in the datagram shows whether its source was rewritten. So the `Prove` is held back
//! until its sender has stated its own address, either in the handshake or, for a node without the handshake, in its
//! member list.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::Instant;
use gossip_core::wire::{self, Datagram, Encoder, Item, Message, Sender};

use super::wire::FLAG_TRANSLATED;
use super::{AgentView, IDENTITY_LIFETIME, PathOutput, Paths, REORDERING_WINDOW};
use crate::socket::SendRoute;

/// An upper bound on the length of a `Prove`. Longer datagrams skip the check here, so that they are not decoded twice.
const PROVE_LEN_MAX: usize = 128;

/// The time to wait for a `Welcome`, the response in the handshake. After that, the sender may be a program that uses
/// `gossip-core` without the handshake, so it is asked for its member list.
const WELCOME_TIMEOUT: Duration = Duration::from_millis(500);

/// A `Prove` that is held back until its sender has stated its own address.
#[derive(Debug)]
pub(super) struct HeldProve {
    pub(super) prove: Vec<u8>,
    /// The time at which the first `Prove` from this sender was held back.
    first_held_at: Instant,
}

/// Decodes an unencrypted datagram of this agent's cluster.
pub(super) fn decode<'b>(view: AgentView<'_>, bytes: &'b [u8]) -> Option<Datagram<'b, SocketAddr>> {
    wire::decode(bytes, view.node.config().cluster).ok()
}

impl Paths {
    /// Decides on an unencrypted datagram that came without an envelope. Returns true if the core may see it now.
    pub(super) fn admits(&mut self, view: AgentView<'_>, from: SocketAddr, bytes: &[u8]) -> bool {
        let is_held = self.held_proves.recent(view.now, from, 2 * REORDERING_WINDOW).is_some();
        if bytes.len() > PROVE_LEN_MAX && !is_held {
            return true;
        }

        // The core refuses what cannot be read and what is too old, and says why.
        let Some(datagram) = decode(view, bytes).filter(|datagram| datagram.version >= wire::VERSION) else {
            return true;
        };
        // A `Prove` is a proof if it repeats the number of this node's recent `Join`.
        let is_proof = || view.node.is_proof(view.now, &from, &datagram.message);

        match datagram.message {
            // `to` is this agent's address as the sender sees it.
            Message::Prove { to, .. } if to != view.node.local() => {
                if is_proof() || view.is_live(from) {
                    self.greet_in_response(view, from, FLAG_TRANSLATED, bytes.len());
                }
                true
            }

            Message::Prove { seq, .. } if view.node.member(&from).is_none() && is_proof() => {
                let is_checked = self.identities.recent(view.now, from, REORDERING_WINDOW) == Some(&from);
                if !is_checked {
                    self.hold_prove(view, from, seq, bytes);
                }
                is_checked
            }

            Message::Members if is_held && !view.is_live(from) => {
                self.on_member_list(view, from, datagram);
                false
            }
            _ => true,
        }
    }

    /// Holds a `Prove` back, and asks its sender for its address: by the handshake, or by requesting its member list.
    fn hold_prove(&mut self, view: AgentView<'_>, from: SocketAddr, seq: u32, prove: &[u8]) {
        let now = view.now;
        let first_held_at = self
            .held_proves
            .recent(now, from, IDENTITY_LIFETIME)
            .map_or(now, |held| held.first_held_at);
        self.held_proves
            .insert(now, from, HeldProve { prove: prove.to_vec(), first_held_at });

        self.greet(view, from, SendRoute::Advertised);
        if now.since(first_held_at) >= WELCOME_TIMEOUT {
            self.outputs
                .extend(encode_ack(view, seq).map(|ack| PathOutput::Send(SendRoute::Advertised, from, ack)));
        }
    }

    /// Looks for the sender's own address in its member list, and releases the held `Prove` if the address is there.
    ///
    /// A node lists itself first, but that datagram may be lost or overtaken. A list without the sender is therefore
    /// only a hint: the `Prove` stays held, and the next `Prove` starts another attempt.
    fn on_member_list(&mut self, view: AgentView<'_>, from: SocketAddr, list: Datagram<'_, SocketAddr>) {
        let mut live = list.items.filter_map(|item| match item {
            Item::Update(update) if update.claim.state.is_live() => Some(update.addr),
            _ => None,
        });
        let Some(member) = live.find(|&member| member != view.node.local()) else {
            return;
        };

        if member == from || live.any(|member| member == from) {
            self.failures.remove(from);
            self.outputs.extend(
                self.held_proves
                    .remove(from)
                    .map(|held| PathOutput::Deliver(from, held.prove)),
            );
        } else {
            self.identities.insert(view.now, from, member);
        }
    }
}

/// Encodes the `Ack` that makes the sender of a `Prove` send its member list. It asks for short datagrams, which pass
/// any path.
fn encode_ack(view: AgentView<'_>, seq: u32) -> Option<Vec<u8>> {
    let node = view.node;
    let sender = Sender {
        incarnation: node.member(&node.local())?.incarnation,
        digest: node.digest(),
    };

    let mut buffer = [0; PROVE_LEN_MAX];
    let mut encoder = Encoder::new::<SocketAddr>(&mut buffer, node.config().cluster, sender, &Message::Ack { seq })?;
    encoder.want_short();
    let len = encoder.finish();
    Some(buffer[..len].to_vec())
}
