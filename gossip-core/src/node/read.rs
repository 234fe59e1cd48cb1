//! The read-only methods with which an application inspects its node: members, membership changes, counters, round-trip
//! times and coordinates.

use core::time::Duration;

use super::Node;
use crate::config::Config;
use crate::coordinates::Coordinates;
use crate::counters::Counters;
use crate::members::Slot;
use crate::members::names::split_name;
use crate::model::address::Address;
use crate::model::member::{MemberState, Metadata, life_of};
use crate::wire::Coordinate;

/// A member as a node knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Member<'a, A> {
    /// Its address.
    pub addr: A,
    /// Its state.
    pub state: MemberState,
    /// Its incarnation.
    pub incarnation: u32,
    /// Its metadata.
    pub metadata: &'a [u8],
    /// The version of the metadata, which each change raises. It is 0 if the member has never published metadata.
    pub metadata_version: u32,
}

/// A member that changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangedMember<'a, A> {
    /// Its address.
    pub addr: A,
    /// The member as it is now. `None` if it is no longer remembered.
    pub member: Option<Member<'a, A>>,
}

impl<'a, A> Member<'a, A> {
    /// Returns the number of the member's *life*, which is one run of its process. A restart raises the number, and so
    /// do 256 refutations of claims that the member is suspect, dead or has left.
    #[must_use]
    pub fn life(&self) -> u32 {
        life_of(self.incarnation)
    }

    /// Returns the name that the member was [given](crate::NodeBuilder::name), or `None` if it has none or its
    /// metadata have not arrived yet. The name stands at the front of the metadata (see [`names`](crate::names)).
    #[must_use]
    pub fn name(&self) -> Option<&'a str> {
        split_name(self.metadata).map(|(name, _)| name)
    }
}

impl<A: Address> Node<A> {
    /// Returns the address of this node.
    #[must_use]
    pub fn local(&self) -> A {
        self.members.local()
    }

    /// Returns the current configuration.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the number of live members, this node included: the size of the cluster.
    #[must_use]
    pub fn live_members(&self) -> u32 {
        self.members.live_count()
    }

    /// Returns all remembered members, this node included. The order is stable: a member keeps its position as long as
    /// it is remembered. A new member takes the position of a forgotten one, or else comes last. The order depends only
    /// on the node's inputs.
    pub fn members(&self) -> impl Iterator<Item = Member<'_, A>> {
        self.members.slots().map(|slot| self.member_at(slot))
    }

    /// Returns the member at an address.
    #[must_use]
    pub fn member(&self, addr: &A) -> Option<Member<'_, A>> {
        self.members.find(&addr.canonical()).map(|slot| self.member_at(slot))
    }

    /// Returns the number of members about which this node still gossips an update. It is 0 once all joins, suspicions
    /// and departures have been sent often enough.
    #[must_use]
    pub fn member_updates_pending(&self) -> usize {
        self.updates.len()
    }

    /// Returns the counts of everything that was dropped, refused, limited or repaired.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Returns Lifeguard's local health score. 0 is healthy.
    #[must_use]
    pub fn health_score(&self) -> u8 {
        self.detector.awareness.score()
    }

    /// Returns the smoothed round-trip time to a member (SRTT of RFC 6298). Returns `None` if none was measured since
    /// the member last failed to answer, or if the configuration disables measurements ([`Config::probe_timeout_min`]).
    #[must_use]
    pub fn round_trip(&self, addr: &A) -> Option<Duration> {
        self.members
            .find(&addr.canonical())
            .and_then(|slot| self.detector.round_trips.smoothed(slot))
    }

    /// Returns the network coordinate of this node, or `None` if coordinates are switched off
    /// ([`Config::coordinates_max`]).
    #[must_use]
    pub fn coordinate(&self) -> Option<Coordinate> {
        self.coordinates.as_ref().map(Coordinates::own)
    }

    /// Returns the network coordinate of a live member, if it is known.
    #[must_use]
    pub fn coordinate_of(&self, addr: &A) -> Option<Coordinate> {
        let coordinates = self.coordinates.as_ref()?;
        let addr = addr.canonical();
        self.members
            .find(&addr)
            .filter(|&slot| self.members.row(slot).state.is_live())?;
        if addr == self.local() {
            Some(coordinates.own())
        } else {
            coordinates.get(&addr)
        }
    }

    /// Returns the digest, a hash of the live members and the kept events. Two nodes with equal digests know the same
    /// members and events, except with probability 2⁻³².
    #[must_use]
    pub fn digest(&self) -> u32 {
        self.members.digests().total() ^ self.rumors.digests().total()
    }

    pub(super) fn member_at(&self, slot: Slot) -> Member<'_, A> {
        let row = self.members.row(slot);
        let Metadata { version, bytes } = self.members.metadata(slot);
        Member {
            addr: row.addr,
            state: row.state,
            incarnation: row.incarnation,
            metadata: bytes,
            metadata_version: version,
        }
    }

    /// Returns the live members other than this node, each once, in a random order. So the first k results are k
    /// distinct random members. The cost grows with the number of members taken from the iterator, not with the size of
    /// the cluster.
    ///
    /// `random` is a random number from the caller. Equal numbers give the same order as long as the membership is the
    /// same. This method does not advance the protocol's own random number generator.
    pub fn random_members(&self, random: u64) -> impl Iterator<Item = Member<'_, A>> {
        self.members.shuffled_peers(random).map(|slot| self.member_at(slot))
    }

    /// Returns the remembered members that have this name, in any state (see [`names`](crate::names)). There is at most
    /// one, unless several members took the same name. Without [`Config::name_index`], the result is empty.
    pub fn members_named<'n>(&'n self, name: &'n str) -> impl Iterator<Item = Member<'n, A>> {
        self.members.named(name).map(|slot| self.member_at(slot))
    }

    /// Returns the number of membership changes so far. A change is a new or forgotten member, or a member's new state,
    /// incarnation or metadata. Changes to this node itself count too.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.members.changes().version()
    }

    /// Returns the members that changed after an earlier [`version`](Self::version), in the order of the changes, each
    /// as it is now. A member that changed several times may appear several times. The cost grows with the number of
    /// changes.
    ///
    /// Returns `None` if there were more changes than [`changes_max`](crate::Config::changes_max). In that case, read
    /// all [`members`](Self::members).
    pub fn changes_since(&self, version: u64) -> Option<impl Iterator<Item = ChangedMember<'_, A>>> {
        let changed = self.members.changes().since(version)?;
        Some(changed.map(|addr| ChangedMember { addr, member: self.member(&addr) }))
    }
}
