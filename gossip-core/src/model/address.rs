//! The addresses that identify members: the `Address` trait, and its implementations for socket addresses and for
//! `u16`.

use core::fmt::Debug;
use core::hash::{Hash, Hasher};
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::base::hash::Fnv;

/// The address of a node in the network that carries its datagrams, such as UDP, a radio or a CAN bus.
///
/// The address is the identity of a member. A node that moves to another address is another member.
pub trait Address: Copy + Eq + Ord + Hash + Debug + 'static {
    /// The maximum number of bytes that [`encode`](Self::encode) writes.
    const ENCODED_MAX: usize;

    /// Writes the address to the front of `out` and returns its length, or `None` if it does not fit.
    ///
    /// Equal addresses have equal encodings.
    fn encode(&self, out: &mut [u8]) -> Option<usize>;

    /// Reads an address from the front of `bytes`. Returns the address and its encoded length, or `None` if the bytes
    /// are not a valid address. The bytes come from the network and may hold anything.
    fn decode(bytes: &[u8]) -> Option<(Self, usize)>;

    /// Returns the address without the parts that its encoding leaves out. A node applies this once to each address
    /// that is passed to it.
    #[must_use]
    fn canonical(self) -> Self {
        self
    }

    /// Feeds the address to the hasher of the member table, in as few words as possible.
    #[doc(hidden)]
    #[inline]
    fn hash_for_table<H: Hasher>(&self, hasher: &mut H) {
        self.hash(hasher);
    }
}

/// The encoding is one byte for the family (4 or 6), the IP address, and the port in network order: 7 or 19 bytes.
///
/// The flow label and the scope of an IPv6 address are meaningful only on one host. They are neither kept nor sent, so
/// link-local addresses do not work.
///
/// An IPv4-mapped IPv6 address (`::ffff:10.0.0.1`, as dual-stack sockets report it) is treated as the IPv4 address. A
/// driver with such a socket maps the address back when it sends.
impl Address for SocketAddr {
    const ENCODED_MAX: usize = 19;

    #[inline]
    fn encode(&self, out: &mut [u8]) -> Option<usize> {
        let len = match self.ip().to_canonical() {
            IpAddr::V4(ip) => {
                *out.first_mut()? = 4;
                out.get_mut(1..5)?.copy_from_slice(&ip.octets());
                5
            }
            IpAddr::V6(ip) => {
                *out.first_mut()? = 6;
                out.get_mut(1..17)?.copy_from_slice(&ip.octets());
                17
            }
        };

        out.get_mut(len..len + 2)?.copy_from_slice(&self.port().to_be_bytes());
        Some(len + 2)
    }

    #[inline]
    fn decode(bytes: &[u8]) -> Option<(Self, usize)> {
        let (&family, rest) = bytes.split_first()?;
        let (ip, rest): (IpAddr, &[u8]) = match family {
            4 => {
                let (octets, rest) = rest.split_first_chunk::<4>()?;
                (Ipv4Addr::from(*octets).into(), rest)
            }
            6 => {
                let (octets, rest) = rest.split_first_chunk::<16>()?;
                let ip = Ipv6Addr::from(*octets);
                // An IPv4-mapped address is rejected, so that each address has only one encoding.
                if ip.to_ipv4_mapped().is_some() {
                    return None;
                }
                (ip.into(), rest)
            }
            _ => return None,
        };

        let (port, rest) = rest.split_first_chunk::<2>()?;
        Some((Self::new(ip, u16::from_be_bytes(*port)), bytes.len() - rest.len()))
    }

    #[inline]
    fn canonical(self) -> Self {
        if self.is_ipv4() {
            self
        } else {
            Self::new(self.ip().to_canonical(), self.port())
        }
    }

    #[inline]
    fn hash_for_table<H: Hasher>(&self, hasher: &mut H) {
        match self {
            Self::V4(addr) => hasher.write_u64(u64::from(addr.ip().to_bits()) << 16 | u64::from(addr.port())),
            Self::V6(addr) => addr.hash(hasher),
        }
    }
}

/// The encoding is two bytes in network order. Such an address is the short address of a radio, or the number of a node
/// in a simulation.
impl Address for u16 {
    const ENCODED_MAX: usize = 2;

    #[inline]
    fn encode(&self, out: &mut [u8]) -> Option<usize> {
        out.get_mut(..2)?.copy_from_slice(&self.to_be_bytes());
        Some(2)
    }

    #[inline]
    fn decode(bytes: &[u8]) -> Option<(Self, usize)> {
        Some((Self::from_be_bytes(*bytes.first_chunk()?), 2))
    }
}

/// Hashes the encoding of an address. The hash is part of the protocol, so it must never change.
pub(crate) fn protocol_hash<A: Address>(addr: &A) -> Fnv {
    let mut buffer = [0; 64];
    // All addresses that do not fit into the buffer get the same hash. Digests then detect fewer differences, but never
    // report a false one.
    let len = addr.encode(&mut buffer).unwrap_or(0);
    Fnv::NEW.update(&buffer[..len])
}

#[cfg(test)]
mod tests {
    use core::net::SocketAddrV6;

    use super::*;

    #[test]
    fn socket_addresses_are_read_as_they_were_written() {
        for text in ["127.0.0.1:7000", "[2001:db8::1]:65535", "0.0.0.0:0"] {
            let address: SocketAddr = text.parse().unwrap();
            let mut bytes = [0; 19];
            let len = address.encode(&mut bytes).unwrap();
            assert_eq!(SocketAddr::decode(&bytes[..len]), Some((address, len)));

            for short in 0..len {
                assert_eq!(SocketAddr::decode(&bytes[..short]), None);
                assert_eq!(address.encode(&mut [0; 19][..short]), None);
            }
        }

        assert_eq!(SocketAddr::decode(&[5, 1, 2, 3, 4, 5, 6]), None);
    }

    #[test]
    fn the_canonical_form_has_neither_scope_nor_flow_label() {
        let scoped = SocketAddrV6::new(Ipv6Addr::LOCALHOST, 7, 8, 9);
        assert_eq!(SocketAddr::from(scoped).canonical(), "[::1]:7".parse().unwrap());
    }

    #[test]
    fn an_ipv4_address_has_one_form() {
        let [mapped, plain]: [SocketAddr; 2] = ["[::ffff:10.0.0.1]:7", "10.0.0.1:7"].map(|text| text.parse().unwrap());
        assert_eq!(mapped.canonical(), plain);

        let mut bytes = [0; 19];
        assert_eq!(mapped.encode(&mut bytes), Some(7));
        assert_eq!(SocketAddr::decode(&bytes), Some((plain, 7)));

        bytes = [0; 19];
        bytes[0] = 6;
        bytes[11..17].copy_from_slice(&[0xff, 0xff, 10, 0, 0, 1]);
        assert_eq!(SocketAddr::decode(&bytes), None);
    }
}
