//! The bytes with which a watcher gets its connection.
//!
//! ```text
//!   watcher                               watched member
//!     32, 0                     ──▶                                  as a service message
//!                               ◀──     32, 1, ticket: 16 bytes      as a service message
//!     'W', 1, mac("hello")      ──▶                                  on a new TCP connection
//!                               ◀──     'W', mac("welcome"), mac(source, destination)
//!                               ◀──     'G'                          the goodbye, at any time
//! ```
//! `mac` is SipHash-2-4 with the ticket as its key, in network order. The ticket travels like all gossip, so whatever
//! keeps strangers out of the cluster keeps them from this port too. A member that has no port grants no ticket, so
//! nobody connects to another program or to an older release.

use std::net::SocketAddr;

use bytes::Bytes;
use siphasher::sip::SipHasher24;

/// The first byte of the service messages about tickets.
pub(crate) const WATCH_SERVICE: u8 = 32;

/// The first byte of a hello and of a welcome. TLS begins with 22, and a long message with 0 or 1.
pub(super) const MAGIC: u8 = b'W';
const VERSION: u8 = 1;

/// Says that the member's process is alive, although it closes the connection.
pub(super) const GOODBYE: u8 = b'G';

pub(super) const HELLO_LEN: usize = 10;
pub(super) const WELCOME_LEN: usize = 17;

/// The secret that admits one connection of one watcher.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Ticket(pub(super) [u8; 16]);

/// The two ends of a connection, as one of them sees it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ends {
    pub(super) watcher: SocketAddr,
    pub(super) watched: SocketAddr,
}

/// The way of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Path {
    /// Both ends see the same addresses and ports.
    Direct,
    /// A proxy or address translation is in between, which can close the connection by itself.
    Indirect,
}

impl Ticket {
    pub(super) fn hello(self) -> [u8; HELLO_LEN] {
        let mut hello = [MAGIC; HELLO_LEN];
        hello[1] = VERSION;
        hello[2..].copy_from_slice(&self.mac(b"hello"));
        hello
    }

    pub(super) fn welcome(self, ends: Ends) -> [u8; WELCOME_LEN] {
        let mut path = Vec::new();
        for end in [ends.watcher, ends.watched] {
            // A socket for both families shows IPv4 addresses in this form.
            let ip = match end {
                SocketAddr::V4(end) => end.ip().to_ipv6_mapped(),
                SocketAddr::V6(end) => *end.ip(),
            };
            path.extend(ip.octets());
            path.extend(end.port().to_be_bytes());
        }

        let mut welcome = [MAGIC; WELCOME_LEN];
        welcome[1..9].copy_from_slice(&self.mac(b"welcome"));
        welcome[9..].copy_from_slice(&self.mac(&path));
        welcome
    }

    /// Returns `None` unless the welcome comes from the member that granted this ticket.
    pub(super) fn read_welcome(self, welcome: [u8; WELCOME_LEN], ends: Ends) -> Option<Path> {
        let expected = self.welcome(ends);
        let path = if welcome == expected {
            Path::Direct
        } else {
            Path::Indirect
        };
        (welcome[..9] == expected[..9]).then_some(path)
    }

    fn mac(self, message: &[u8]) -> [u8; 8] {
        SipHasher24::new_with_key(&self.0).hash(message).to_be_bytes()
    }
}

impl std::fmt::Debug for Ticket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Ticket")
    }
}

/// A service message about a ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TicketMessage {
    Ask,
    Grant(Ticket),
}

impl TicketMessage {
    pub(super) fn encode(self) -> Bytes {
        match self {
            Self::Ask => Bytes::from_static(&[WATCH_SERVICE, 0]),
            Self::Grant(ticket) => [&[WATCH_SERVICE, 1][..], &ticket.0].concat().into(),
        }
    }

    pub(super) fn decode(payload: &[u8]) -> Option<Self> {
        match payload {
            [WATCH_SERVICE, 0] => Some(Self::Ask),
            [WATCH_SERVICE, 1, ticket @ ..] => Some(Self::Grant(Ticket(ticket.try_into().ok()?))),
            _ => None,
        }
    }
}
