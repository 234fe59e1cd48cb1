//! The public view of the cluster's members.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::MemberState;
use serde::{Deserialize, Serialize};

use crate::frame::Metadata;
use crate::{Driver, Tags};

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The member's name, or its address if it has no name.
    pub name: String,
    /// The address that the member advertises.
    pub address: SocketAddr,
    /// Whether the member is alive, dead or has left.
    pub state: State,
    /// The member's tags.
    pub tags: Tags,
    /// The round-trip time to the member, if it has been measured.
    pub rtt: Option<Duration>,
}

/// The liveness of a member. A suspect counts as alive.
///
/// For the keys and values that a member publishes, see [`StateEntry`](crate::StateEntry).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// The member is alive, or is suspected but has not been declared dead.
    Alive,
    /// The member was declared dead.
    Dead,
    /// The member left gracefully, or was dead and has been removed.
    Left,
}

/// The member that a history entry or an answer comes from or is about, as this agent knew it at that time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Origin {
    /// The member's address. Unlike a name, it is unique.
    pub address: SocketAddr,
    /// The member's [generation](crate::Agent::generation), which rises with each restart that the cluster notices.
    pub generation: u32,
}

impl Member {
    /// Returns true unless the member is dead or has left.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.state == State::Alive
    }
}

impl State {
    pub(crate) const fn from_core(state: MemberState) -> Self {
        match state {
            MemberState::Alive | MemberState::Suspect => Self::Alive,
            MemberState::Dead => Self::Dead,
            MemberState::Left => Self::Left,
        }
    }
}

/// A raw copy of a member's data. The caller decodes the metadata, so that the agent's event loop spends no time on it.
#[derive(Debug)]
pub(crate) struct RawMember {
    address: SocketAddr,
    state: State,
    generation: u32,
    metadata: Box<[u8]>,
    /// The tags that did not fit into the metadata.
    long_tags: Tags,
    rtt: Option<Duration>,
}

impl Driver {
    /// Copies the data of all members, for `decode_members` to decode.
    pub(crate) fn raw_members(&self) -> Vec<RawMember> {
        let row = |member: gossip_core::Member<'_, SocketAddr>| RawMember {
            address: member.addr,
            state: State::from_core(member.state),
            // The core calls the generation a life.
            generation: member.life(),
            metadata: member.metadata.into(),
            long_tags: self.long_tags.tags_of(member.addr),
            rtt: self.node().round_trip(&member.addr),
        };
        self.node().members().map(row).collect()
    }

    /// Returns the address with the current generation of its member, or with generation 0 if the member is unknown.
    pub(crate) fn origin(&self, address: SocketAddr) -> Origin {
        Origin {
            address,
            generation: self.node.member(&address).map_or(0, |member| member.life()),
        }
    }
}

/// Decodes the rows into members, each with its generation. They are sorted by name, and then by address.
pub(crate) fn decode_members(rows: Vec<RawMember>) -> Vec<(Member, u32)> {
    let decode = |row: RawMember| {
        let Metadata { name, tags } = Metadata::read(&row.metadata).with_long_tags(row.long_tags);
        let member = Member {
            name: name.unwrap_or_else(|| row.address.to_string()),
            address: row.address,
            state: row.state,
            tags,
            rtt: row.rtt,
        };
        (member, row.generation)
    };

    let mut members: Vec<_> = rows.into_iter().map(decode).collect();
    members.sort_by(|(a, _), (b, _)| (&a.name, a.address).cmp(&(&b.name, b.address)));
    members
}

/// Returns the name of a member, or its address if it has none.
pub(crate) fn name_or_address(address: SocketAddr, metadata: &[u8]) -> String {
    gossip_core::names::split_name(metadata).map_or_else(|| address.to_string(), |(name, _)| name.to_owned())
}
