//! Tells what kind of program a member runs, and refuses work with an agent that is too old.
//!
//! A member describes itself in its response to a *hello*:
//!
//! ```text
//!   capabilities u8 | length u8 | the version number as text
//! ```

use std::net::SocketAddr;

use bytes::Bytes;
use gossip_core::{EventId, HELLO_QUESTION, NOT_AN_AGENT};

use crate::calls::Service;
use crate::handle::WeakHandle;
use crate::requests::Cause;
use crate::{Driver, Error};

/// The oldest release with whose agents this one works.
pub(crate) const RELEASE_MIN: &str = "0.1.4";

/// The capability bits that every agent from [`RELEASE_MIN`] on sets, and tests before it calls a service. They stand
/// for queries by address (1), the inventory and long responses (2), and uploads and the service `Seen` (4).
const CAPABILITIES: u8 = 0b111;

/// The capability bit of the agents whose requests travel on links, which began with release 0.2.0.
const HAS_REQUESTS: u8 = 0b1000;

/// The kind of program that a member runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerKind {
    /// An agent, which offers all services.
    Agent,
    /// A program on `gossip-core` alone, which offers none.
    CoreOnly,
}

impl PeerKind {
    /// Reads the response to a hello. Returns `None` for an agent that is too old.
    fn from_hello(response: &[u8]) -> Option<Self> {
        let capabilities = *response.first()?;
        if capabilities & NOT_AN_AGENT != 0 {
            return Some(Self::CoreOnly);
        }
        (capabilities & CAPABILITIES == CAPABILITIES).then_some(Self::Agent)
    }
}

impl WeakHandle {
    /// Sends a hello to a member, and returns the response.
    pub(crate) async fn hello(&self, member: SocketAddr) -> Result<Bytes, Error> {
        self.call(member, Service::Hello, Bytes::from_static(HELLO_QUESTION))
            .await
    }

    /// Asks a member what it runs. Fails with [`Error::OldMember`] if that is an agent before [`RELEASE_MIN`].
    pub(crate) async fn peer_kind(&self, member: SocketAddr) -> Result<PeerKind, Error> {
        match PeerKind::from_hello(&self.hello(member).await?) {
            Some(kind) => Ok(kind),
            None => Err(Error::OldMember(
                self.with(move |driver| driver.member_name(member)).await?,
            )),
        }
    }

    /// Asks a member what it runs, and returns the reason why it takes no requests, if there is one.
    pub(crate) async fn obstacle_to_requests(&self, member: SocketAddr) -> Result<Option<Cause>, Error> {
        Ok(match self.hello(member).await?.first().copied().unwrap_or(0) {
            capabilities if capabilities & NOT_AN_AGENT != 0 => Some(Cause::CoreOnly),
            capabilities if capabilities & HAS_REQUESTS == 0 => Some(Cause::OldAgent),
            _ => None,
        })
    }
}

impl Driver {
    /// Makes a request of an agent of release 0.1.4 fail at once, with the remedy. It has arrived as this query.
    pub(crate) fn refuse_older_request(&mut self, query: EventId<SocketAddr>) {
        const KIND_ERROR: u8 = 1;
        const REASON: &[u8] = b"not run, because it takes requests only from release 0.2.0 on: upgrade this agent";

        let part = crate::parts::encode_part((query.sequence, KIND_ERROR), REASON, 0..REASON.len());
        let agent = self.network.agent.clone();
        tokio::spawn(async move { agent.call(query.origin, Service::OlderRequestError, part).await });
    }
}

/// Returns this agent's response to a hello.
pub(crate) fn hello_response() -> Bytes {
    let version = env!("CARGO_PKG_VERSION").as_bytes();
    let length = u8::try_from(version.len()).expect("a version number is short");

    [&[CAPABILITIES | HAS_REQUESTS, length][..], version].concat().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_agents_with_all_capabilities_are_accepted() {
        assert_eq!(PeerKind::from_hello(&hello_response()), Some(PeerKind::Agent));
        assert_eq!(PeerKind::from_hello(b"\x07\x050.1.4"), Some(PeerKind::Agent));
        assert_eq!(PeerKind::from_hello(b"\x0f\x050.3.0"), Some(PeerKind::Agent));
        assert_eq!(PeerKind::from_hello(b"\x80\x050.1.4"), Some(PeerKind::CoreOnly));

        // These are the responses of releases 0.1.2 and 0.1.3.
        assert_eq!(PeerKind::from_hello(b""), None);
        assert_eq!(PeerKind::from_hello(b"\x03"), None);
    }
}
