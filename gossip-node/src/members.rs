//! Members as applications see them.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::MemberState;
use serde::{Deserialize, Serialize};

use crate::config::parse_address;
use crate::frame::Metadata;
use crate::{Driver, Error, Tags};

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its name, or its address if it has none.
    pub name: String,
    /// Its address.
    pub address: SocketAddr,
    /// Its state.
    pub state: State,
    /// Its tags.
    pub tags: Tags,
    /// Round trip to it, if it was measured.
    pub rtt: Option<Duration>,
}

/// State of a member. A suspect counts as alive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// It answers.
    Alive,
    /// It was declared dead.
    Dead,
    /// It said goodbye, or was dead and has been removed.
    Left,
}

/// The member behind a line or an answer, as this agent knew it when that arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Origin {
    /// Its address. Unlike a name, it is unique.
    pub address: SocketAddr,
    /// Its [generation](crate::Agent::generation).
    pub generation: u32,
}

impl State {
    pub(crate) const fn of(state: MemberState) -> Self {
        match state {
            MemberState::Alive | MemberState::Suspect => Self::Alive,
            MemberState::Dead => Self::Dead,
            MemberState::Left => Self::Left,
        }
    }
}

/// A member as it is copied from the driver, which has better things to do than to read its metadata.
#[derive(Debug)]
pub(crate) struct Row {
    address: SocketAddr,
    state: State,
    generation: u32,
    metadata: Box<[u8]>,
    long_tags: Tags,
    rtt: Option<Duration>,
}

impl Driver {
    pub(crate) fn rows(&self) -> Vec<Row> {
        let row = |member: gossip_core::Member<'_, SocketAddr>| Row {
            address: member.addr,
            state: State::of(member.state),
            generation: member.life(),
            metadata: member.metadata.into(),
            long_tags: self.long_tags.of(member.addr),
            rtt: self.node().round_trip(&member.addr),
        };
        self.node().members().map(row).collect()
    }

    pub(crate) fn origin(&self, address: SocketAddr) -> Origin {
        Origin { address, generation: self.node.member(&address).map_or(0, |member| member.life()) }
    }

    /// Returns the address of the member with this name or address. Of several with the name, those that are live or
    /// not, as asked, go first.
    pub(crate) fn find(&self, member: &str, live: bool) -> Result<SocketAddr, Error> {
        let mut named: Vec<_> = self.node().members_named(member).collect();
        if named.iter().any(|member| member.state.is_live() == live) {
            named.retain(|member| member.state.is_live() == live);
        }
        match named[..] {
            [one] => Ok(one.addr),
            [] => parse_address(member)
                .filter(|address| self.node().member(address).is_some())
                .ok_or_else(|| Error::NoMember(member.to_owned())),
            _ => Err(Error::SeveralMembers(member.to_owned())),
        }
    }

    /// Like [`find`](Self::find), but only for a live member.
    pub(crate) fn find_live(&self, member: &str) -> Result<SocketAddr, Error> {
        let address = self.find(member, true)?;
        let is_live = self.node().member(&address).is_some_and(|member| member.state.is_live());
        if is_live { Ok(address) } else { Err(Error::NotAlive(member.to_owned())) }
    }
}

/// Returns the members by name, then address, each with its generation.
pub(crate) fn list(rows: Vec<Row>) -> Vec<(Member, u32)> {
    let read = |Row { address, state, generation, metadata, long_tags, rtt }: Row| {
        let Metadata { name, tags } = Metadata::read(&metadata).with(long_tags);
        (Member { name: name.unwrap_or_else(|| address.to_string()), address, state, tags, rtt }, generation)
    };
    let mut members: Vec<_> = rows.into_iter().map(read).collect();
    members.sort_by(|(a, _), (b, _)| (&a.name, a.address).cmp(&(&b.name, b.address)));
    members
}

/// Returns the name of a member, or its address if it has none.
pub(crate) fn label(address: SocketAddr, metadata: &[u8]) -> String {
    gossip_core::names::split_name(metadata).map_or_else(|| address.to_string(), |(name, _)| name.to_owned())
}
