//! Anti-entropy for state. Two members compare digests to find the owners of which one of them has a newer state.
//!
//! A digest covers the heads of the live members' states. To narrow down a difference, the owners are hashed into
//! buckets. The members A and B exchange these messages:
//!
//! ```text
//!   A: Digest    B: Buckets, if its digest differs    A: Have for those that differ, List    B: Have
//! ```

use std::net::SocketAddr;

use gossip_core::Instant;
use rand::Rng as _;

use super::transfer::FAILURES_MAX;
use super::{NodeView, Replicator};
use crate::state::store::bucket_and_fingerprint;
use crate::state::wire::{BUCKET_BITS_MAX, StateHead, StateMessage};

/// The maximum number of heads that one list announces.
const HEADS_MAX: usize = 1024;

/// The maximum number of departed members whose state is requested along with one digest.
const DEPARTED_MAX: usize = 4;

/// The expected number of members that send a digest to a new member that they have only heard of through others.
const EXPECTED_GREETERS: u32 = 3;

impl Replicator {
    /// Once per probe interval, drops obsolete data and starts a comparison with a random member. Returns the time of
    /// the next comparison, or `None` if no state is known.
    pub(super) fn advance_digests(&mut self, view: NodeView<'_>) -> Option<Instant> {
        let next = view.now + view.node.config().probe_interval;
        if self.is_unused() {
            self.next_digest = None;
            // The cached next member on the ring of addresses is not kept up to date while no state is known.
            self.successor = None;
        } else if *self.next_digest.get_or_insert(next) <= view.now {
            self.next_digest = Some(next);
            self.store.sweep(view.now, view.node);
            // A pin lasts one gossip interval for each of the `FAILURES_MAX` fruitless requests after which a transfer
            // is abandoned.
            let pin_lifetime = view.node.config().gossip_interval * u32::from(FAILURES_MAX);
            self.pins.expire(view.now - pin_lifetime);

            if let Some(peer) = self.random_peers(view).next() {
                self.send_digest(view, peer);
                self.ask_for_departed(view, peer);
                // The peer is asked to confirm this agent's own state, so that a later leave need not wait for that.
                self.seek_confirmation(view, peer);
            }
        }

        self.next_digest
    }

    /// Sends a digest to a member that is new or back, so that it need not wait for a comparison. `has_met` is true if
    /// this agent noticed the member itself. Otherwise the digest is sent only by chance, so that few members send one.
    pub(super) fn greet_with_digest(&mut self, view: NodeView<'_>, member: SocketAddr, has_met: bool) {
        if has_met || self.rng.next_u32() % view.node.live_members().max(1) < EXPECTED_GREETERS {
            self.send_digest(view, member);
        }
    }

    /// Asks a peer for newer states of some departed members, if this agent keeps such states. Digests omit them,
    /// because members that joined later do not know the departed ones.
    fn ask_for_departed(&mut self, view: NodeView<'_>, peer: SocketAddr) {
        let departed = self.store.departed_ranks(view.node);
        if !departed.is_empty() {
            let first = self.rng.next_u32() as usize % departed.len();
            let count = DEPARTED_MAX.min(departed.len());
            for &(owner, after) in departed.iter().cycle().skip(first).take(count) {
                self.send(view, peer, &StateMessage::Want { owner, after });
            }
        }
    }

    /// Sends the digest of all heads, if there are any. With 0 bits, a single bucket holds them all.
    fn send_digest(&mut self, view: NodeView<'_>, to: SocketAddr) {
        if self.digest_heads(view).next().is_some() {
            self.send(view, to, &StateMessage::Digest(self.bucket_digests(view, 0)[0]));
        }
    }

    /// Responds to a digest that differs from this agent's with the digests of its buckets.
    pub(super) fn on_digest(&mut self, view: NodeView<'_>, from: SocketAddr, digest: u64) {
        if self.bucket_digests(view, 0) != [digest] {
            // The number of buckets is chosen so that each has about four owners.
            let bits = (self.digest_heads(view).count() / 4)
                .max(1)
                .ilog2()
                .min(BUCKET_BITS_MAX.into()) as u8;
            let digests = self.bucket_digests(view, bits).into_iter().map(|digest| digest as u32);
            self.send(view, from, &StateMessage::Buckets(digests.collect()));
        }
    }

    /// Compares another member's bucket digests with this agent's, and exchanges the heads in the buckets that differ.
    pub(super) fn on_buckets(&mut self, view: NodeView<'_>, from: SocketAddr, theirs: &[u32]) {
        let bits = theirs.len().trailing_zeros() as u8;
        let pairs = self.bucket_digests(view, bits).into_iter().zip(theirs).enumerate();
        let buckets: u64 = pairs
            .map(|(bucket, (own, &theirs))| u64::from(own as u32 != theirs) << bucket)
            .sum();

        if buckets != 0 {
            self.send(view, from, &StateMessage::List { bits, buckets });
            self.announce_buckets(view, from, bits, buckets);
        }
    }

    /// Announces the states in the buckets whose bit is set in `buckets`, out of 2^`bits` buckets. A state that did not
    /// fit into memory is announced only to its owner, which may have to replace it with a whole new state.
    pub(super) fn announce_buckets(&mut self, view: NodeView<'_>, to: SocketAddr, bits: u8, buckets: u64) {
        let held = self
            .live_states(view.node)
            .filter(|(head, entries)| entries.is_some() || head.owner == to);
        let with_buckets = held.map(|(head, _)| {
            let (bucket, _) = bucket_and_fingerprint(&head, bits);
            (bucket, head)
        });
        let mut heads: Vec<_> = with_buckets.filter(|&(bucket, _)| buckets >> bucket & 1 == 1).collect();

        if heads.len() > HEADS_MAX {
            // Whole buckets are sent, so that the next comparison finds fewer that differ.
            heads.sort_by_key(|&(bucket, _)| bucket);
            let first = self.rng.next_u32() as usize % heads.len();
            heads.rotate_left(first);
        }

        // The heads are not marked as news, so the receiver does not forward these states to other members.
        for (_, head) in heads.into_iter().take(HEADS_MAX) {
            self.send(view, to, &StateMessage::Have { head, is_news: false });
        }
    }

    fn digest_heads(&self, view: NodeView<'_>) -> impl Iterator<Item = StateHead> {
        self.own
            .iter()
            .map(|own| own.head)
            .chain(self.store.digest_heads(view.node))
    }

    /// Returns the digest of each of the 2^`bits` buckets.
    fn bucket_digests(&self, view: NodeView<'_>, bits: u8) -> Vec<u64> {
        let mut digests = vec![0; 1 << bits];
        for (bucket, fingerprint) in self.digest_heads(view).map(|head| bucket_and_fingerprint(&head, bits)) {
            digests[bucket] ^= fingerprint;
        }
        digests
    }
}
