//! The wire format of the packets with which agents cross address translation. `docs/dev/agent.md` shows the layout.

use std::net::SocketAddr;

use gossip_core::wire::Reader;
use gossip_core::{Address, ClusterTag};

/// The first byte of these packets. No datagram of `gossip-core` begins with it.
pub(crate) const MAGIC: u8 = b'p';

const KIND_ENVELOPE: u8 = 0;

/// Flag: addresses are translated between the two agents, so they use envelopes.
pub(crate) const FLAG_TRANSLATED: u8 = 1;
/// Flag: the `Hello` was deliberately not sent from the advertised address, so its source shows no translation.
pub(crate) const FLAG_INDIRECT: u8 = 2;
/// Flag: the `Hello` goes to an address that an earlier response named. Its own response causes no further redirection.
pub(crate) const FLAG_REDIRECTED: u8 = 4;

/// Kind of a handshake message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HandshakeKind {
    /// Asks who is at the called address.
    Hello = 1,
    /// The response that goes to the caller's advertised address. It has a ticket.
    Welcome,
    /// The response that goes to the source address of the `Hello`. It has no ticket.
    Seen,
    /// Gives the called agent a ticket. Its nonce is the ticket from that agent's `Welcome`.
    Grant,
    /// Refusal: the agents have different network names.
    OtherNetwork,
    /// Refusal: the agents have different encryption keys.
    OtherKeys,
    /// Refusal: one agent uses IPv4, and the other IPv6.
    OtherFamily,
    /// Refusal: both agents advertise the same address.
    SameAddress,
}

impl HandshakeKind {
    fn from_byte(byte: u8) -> Option<Self> {
        use HandshakeKind::{Grant, Hello, OtherFamily, OtherKeys, OtherNetwork, SameAddress, Seen, Welcome};
        let all = [
            Hello,
            Welcome,
            Seen,
            Grant,
            OtherNetwork,
            OtherKeys,
            OtherFamily,
            SameAddress,
        ];
        all.into_iter().find(|&kind| kind as u8 == byte)
    }

    pub(crate) fn is_refusal(self) -> bool {
        self as u8 > Self::Grant as u8
    }
}

/// A handshake message. All kinds have all fields, so a response is as long as its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Handshake {
    pub(crate) kind: HandshakeKind,
    pub(crate) flags: u8,
    /// The tag that tells the sender's cluster from others on the same network.
    pub(crate) cluster: ClusterTag,
    /// Advertised address of the sender.
    pub(crate) from: SocketAddr,
    /// Address to which the `Hello` was sent.
    pub(crate) called: SocketAddr,
    /// Source address with which the `Hello` arrived.
    pub(crate) seen: SocketAddr,
    /// The value that a response repeats, to show which message it answers.
    pub(crate) nonce: u64,
    /// The ticket that a `Welcome` or `Grant` issues to its receiver. It is 0 in the other kinds.
    pub(crate) ticket: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Packet<'a> {
    /// A datagram of `gossip-core`, with the advertised address of its sender.
    Envelope {
        from: SocketAddr,
        ticket: u64,
        datagram: &'a [u8],
    },
    /// A message and its authentication code, which is empty without encryption.
    Handshake(Handshake, &'a [u8]),
}

impl<'a> Packet<'a> {
    /// Decodes a packet. Returns `None` for anything else, such as a datagram without an envelope.
    pub(crate) fn read(bytes: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes.strip_prefix(&[MAGIC])?);
        let kind = reader.u8()?;
        let from = reader.address()?;
        let ticket = reader.u64()?;
        if kind == KIND_ENVELOPE {
            return Some(Self::Envelope { from, ticket, datagram: reader.rest() });
        }

        // The fields are read in the order in which they are listed.
        let message = Handshake {
            kind: HandshakeKind::from_byte(kind)?,
            flags: reader.u8()?,
            cluster: ClusterTag(u16::from_be_bytes([reader.u8()?, reader.u8()?])),
            from,
            called: reader.address()?,
            seen: reader.address()?,
            nonce: reader.u64()?,
            ticket,
        };
        Some(Self::Handshake(message, reader.rest()))
    }

    /// Encodes the packet into `out`, replacing its contents.
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let (kind, from, ticket, rest) = match *self {
            Self::Envelope { from, ticket, datagram } => (KIND_ENVELOPE, from, ticket, datagram),
            Self::Handshake(message, code) => (message.kind as u8, message.from, message.ticket, code),
        };

        out.clear();
        out.extend([MAGIC, kind]);
        write_address(from, out);
        out.extend(ticket.to_be_bytes());

        if let Self::Handshake(message, _) = self {
            out.push(message.flags);
            out.extend(message.cluster.0.to_be_bytes());
            write_address(message.called, out);
            write_address(message.seen, out);
            out.extend(message.nonce.to_be_bytes());
        }

        out.extend_from_slice(rest);
    }
}

fn write_address(address: SocketAddr, out: &mut Vec<u8>) {
    let mut bytes = [0; SocketAddr::ENCODED_MAX];
    let len = address.encode(&mut bytes).unwrap_or(0);
    out.extend_from_slice(&bytes[..len]);
}

/// Checks that reading accepts only what writing produces.
#[cfg(any(test, fuzzing))]
pub(crate) fn check(bytes: &[u8]) {
    if let Some(packet) = Packet::read(bytes) {
        let mut written = Vec::new();
        packet.write(&mut written);
        assert_eq!(written, bytes);
    }
}
