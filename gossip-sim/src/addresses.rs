//! Converts between the numbers of simulated hosts and the network addresses that their nodes use.

use std::net::{Ipv4Addr, SocketAddr};

use gossip_core::Address;

/// The number of a simulated host. It stays the same when the host restarts.
pub type NodeId = u32;

/// The maximum number of hosts in a cluster, which is the number of addresses in 10.0.0.0/8.
pub const HOSTS_MAX: u32 = 1 << 24;

/// An address type that can be converted to and from the number of a simulated host.
pub trait Addresses: Address {
    /// Returns the address of a host.
    fn of(id: NodeId) -> Self;

    /// Returns the number of the host at this address, or `None` if no host can have the address.
    fn id(self) -> Option<NodeId>;
}

/// Host `id` has the address 10.0.0.0 + `id` and port 7400.
impl Addresses for SocketAddr {
    #[inline]
    fn of(id: NodeId) -> Self {
        assert!(id < HOSTS_MAX, "the network has 2^24 addresses");
        Self::from((Ipv4Addr::from_bits(FIRST_HOST_IP + id), PORT))
    }

    #[inline]
    fn id(self) -> Option<NodeId> {
        let Self::V4(addr) = self else { return None };
        let id = addr.ip().to_bits().checked_sub(FIRST_HOST_IP)?;
        (id < HOSTS_MAX && addr.port() == PORT).then_some(id)
    }
}

/// The address is the number of the host.
impl Addresses for u16 {
    #[inline]
    fn of(id: NodeId) -> Self {
        Self::try_from(id).expect("hosts with short addresses have numbers below 2^16")
    }

    #[inline]
    fn id(self) -> Option<NodeId> {
        Some(Self::into(self))
    }
}

/// The IPv4 address of host 0, which is 10.0.0.0.
const FIRST_HOST_IP: u32 = 0x0a00_0000;
const PORT: u16 = 7400;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_the_hosts_and_nobody_elses() {
        for id in [0, 1, 255, 65_535, HOSTS_MAX - 1] {
            assert_eq!(SocketAddr::of(id).id(), Some(id));
        }

        assert_eq!(SocketAddr::of(258), "10.0.1.2:7400".parse().unwrap());
        for other in ["10.0.0.1:7401", "9.255.255.255:7400", "11.0.0.0:7400", "[::1]:7400"] {
            assert_eq!(other.parse::<SocketAddr>().unwrap().id(), None, "{other}");
        }

        assert_eq!(u16::of(7).id(), Some(7));
    }
}
