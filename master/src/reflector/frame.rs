//! Parses and builds Ethernet frames for the reflector.

use std::net::{IpAddr, SocketAddr};

use etherparse::{IpNumber, Ipv6ExtensionSlice, LaxNetSlice, LaxSlicedPacket, PacketBuilder, UdpHeaderSlice};

/// A hardware address.
pub(super) type Mac = [u8; 6];

/// The properties of an IP packet that the fault models need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct IpPacket {
    pub(super) from: IpAddr,
    pub(super) to: IpAddr,
    pub(super) kind: PacketKind,
    /// The length without the IP and UDP headers. For a first fragment, it is the length of the whole datagram.
    pub(super) len: usize,
    /// Set if the packet is one of several fragments.
    pub(super) fragment: Option<Fragment>,
}

/// The kind of an IP packet, which decides whether faults apply to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PacketKind {
    Udp,
    /// An ICMP message other than an echo, such as an error or neighbour discovery. The kernel sends these by itself.
    Control,
    /// Any other packet, such as TCP or an ICMP echo.
    Other,
}

/// The length of a UDP header in bytes.
const UDP_HEADER_BYTES: usize = 8;

/// The fields of an IP fragment that tie it to its datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Fragment {
    /// The identification, which is the same in all fragments of one datagram.
    pub(super) id: u32,
    pub(super) is_last: bool,
}

/// Returns the destination and the source address of a frame, or `None` if the frame is too short.
pub(super) fn mac_addresses(frame: &[u8]) -> Option<(Mac, Mac)> {
    let (to, rest) = frame.split_first_chunk()?;
    Some((*to, *rest.first_chunk()?))
}

/// Returns the IP packet in a frame, if there is one.
pub(super) fn parse_packet(frame: &[u8]) -> Option<IpPacket> {
    let (from, to, payload, fragment) = match LaxSlicedPacket::from_ethernet(frame).ok()?.net? {
        LaxNetSlice::Ipv4(ip) => {
            let header = ip.header();
            let fragment = Fragment {
                id: header.identification().into(),
                is_last: !header.more_fragments(),
            };
            let fragment = header.is_fragmenting_payload().then_some(fragment);
            (
                header.source_addr().into(),
                header.destination_addr().into(),
                ip.payload().clone(),
                fragment,
            )
        }
        LaxNetSlice::Ipv6(ip) => {
            let fragment = ip
                .extensions()
                .clone()
                .into_iter()
                .find_map(|extension| match extension {
                    Ipv6ExtensionSlice::Fragment(fragment_header) => {
                        // The "more fragments" flag is the lowest bit (RFC 8200, 4.5). It is read directly, because
                        // `more_fragments` of etherparse 0.19 reads the highest bit.
                        Some(Fragment {
                            id: fragment_header.identification(),
                            is_last: fragment_header.slice()[3] & 1 == 0,
                        })
                    }
                    _ => None,
                });
            (
                ip.header().source_addr().into(),
                ip.header().destination_addr().into(),
                ip.payload().clone(),
                fragment,
            )
        }
        LaxNetSlice::Arp(_) => return None,
    };

    let kind = match (payload.ip_number, payload.payload.first()) {
        (IpNumber::UDP, _) => PacketKind::Udp,
        _ if fragment.is_some() => PacketKind::Other,
        // These ICMP types are echo request and echo reply.
        (IpNumber::ICMP, Some(0 | 8)) | (IpNumber::IPV6_ICMP, Some(128 | 129)) => PacketKind::Other,
        (IpNumber::ICMP | IpNumber::IPV6_ICMP, _) => PacketKind::Control,
        _ => PacketKind::Other,
    };

    let udp_header = UdpHeaderSlice::from_slice(payload.payload)
        .ok()
        .filter(|_| kind == PacketKind::Udp);
    let len = udp_header
        .map_or(payload.payload.len(), |udp| udp.length().into())
        .saturating_sub(UDP_HEADER_BYTES);
    Some(IpPacket { from, to, kind, len, fragment })
}

/// Builds a frame with one UDP datagram. Returns `None` if the addresses are of different families or the payload is
/// too long.
pub(super) fn build_udp(from: (Mac, SocketAddr), to: (Mac, SocketAddr), payload: &[u8]) -> Option<Vec<u8>> {
    const HOP_LIMIT: u8 = 64;
    let (from_mac, from_addr) = from;
    let (to_mac, to_addr) = to;

    let ethernet = PacketBuilder::ethernet2(from_mac, to_mac);
    let ip = match (from_addr.ip(), to_addr.ip()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => ethernet.ipv4(from.octets(), to.octets(), HOP_LIMIT),
        (IpAddr::V6(from), IpAddr::V6(to)) => ethernet.ipv6(from.octets(), to.octets(), HOP_LIMIT),
        _ => return None,
    };

    let mut frame = Vec::new();
    ip.udp(from_addr.port(), to_addr.port())
        .write(&mut frame, payload)
        .ok()?;
    Some(frame)
}
