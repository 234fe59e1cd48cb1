//! The forms in which a method takes a member.

use std::fmt::Display;
use std::net::SocketAddr;

use crate::config::parse_address;
use crate::{Driver, Error, Member, Origin};

/// The member that a method is about. Each of these converts into a `Target`:
///
/// | form | means |
/// |---|---|
/// | a name, such as `"web-1"` | the member with this name |
/// | a `SocketAddr`, or its text | whoever is at this address |
/// | a [`Member`] or a reference to one | the member with this address, as long as it has this name |
/// | an [`Origin`], the sender of an event or a request | that very process, and not its successor after a restart |
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    name_or_address: String,
    condition: Option<Condition>,
}

/// What the member at an address must satisfy to be the one that is meant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Condition {
    Name(String),
    Generation(u32),
}

impl<T: Display> From<T> for Target {
    fn from(name_or_address: T) -> Self {
        Self {
            name_or_address: name_or_address.to_string(),
            condition: None,
        }
    }
}

impl From<&Member> for Target {
    fn from(member: &Member) -> Self {
        // A member whose name has not arrived yet is listed under its address.
        let has_name = parse_address(&member.name) != Some(member.address);
        let condition = has_name.then(|| Condition::Name(member.name.clone()));
        Self { condition, ..member.address.into() }
    }
}

impl From<Member> for Target {
    fn from(member: Member) -> Self {
        Self::from(&member)
    }
}

impl From<Origin> for Target {
    fn from(origin: Origin) -> Self {
        Self {
            condition: Some(Condition::Generation(origin.generation)),
            ..origin.address.into()
        }
    }
}

impl Target {
    /// Returns the member as an error names it.
    pub(crate) fn label(&self) -> &str {
        self.name().unwrap_or(&self.name_or_address)
    }

    /// Returns the name that the member must have, if any.
    pub(crate) fn name(&self) -> Option<&str> {
        match &self.condition {
            Some(Condition::Name(name)) => Some(name),
            Some(Condition::Generation(_)) => None,
            None => Some(&*self.name_or_address).filter(|text| parse_address(text).is_none()),
        }
    }

    /// Returns the generation that the member must have, if any.
    pub(crate) const fn generation(&self) -> Option<u32> {
        match self.condition {
            Some(Condition::Generation(generation)) => Some(generation),
            _ => None,
        }
    }
}

impl Driver {
    /// Returns the address of a member.
    ///
    /// If several members have the name, `prefer_live` chooses between the live ones and those that are dead or have
    /// left. Fails if more than one candidate remains.
    pub(crate) fn find_member(&self, target: &Target, prefer_live: bool) -> Result<SocketAddr, Error> {
        let text = &target.name_or_address;
        let mut named: Vec<_> = self.node().members_named(text).collect();
        if named.iter().any(|member| member.state.is_live() == prefer_live) {
            named.retain(|member| member.state.is_live() == prefer_live);
        }

        let address = match named[..] {
            [one] => one.addr,
            [] => parse_address(text)
                .filter(|address| self.node().member(address).is_some())
                .ok_or_else(|| Error::NoMember(target.label().to_owned()))?,
            _ => return Err(Error::SeveralMembers(text.clone())),
        };

        let is_replaced = match &target.condition {
            Some(Condition::Name(name)) => self.member_name(address) != *name,
            Some(Condition::Generation(generation)) => self.origin(address).generation != *generation,
            None => false,
        };
        if is_replaced {
            return Err(Error::NotAlive(target.label().to_owned()));
        }
        Ok(address)
    }

    /// Like [`find_member`](Self::find_member), but fails unless the member is live.
    pub(crate) fn find_live(&self, target: &Target) -> Result<SocketAddr, Error> {
        let is_live = |member: gossip_core::Member<'_, SocketAddr>| member.state.is_live();

        match self.find_member(target, true) {
            Ok(address) if self.node().member(&address).is_some_and(is_live) => Ok(address),
            Ok(_) => Err(Error::NotAlive(target.label().to_owned())),
            Err(Error::SeveralMembers(name)) if !self.node().members_named(&name).any(is_live) => {
                Err(Error::NotAlive(name))
            }
            Err(error) => Err(error),
        }
    }
}
