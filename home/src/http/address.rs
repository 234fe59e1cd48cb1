//! Decides to which addresses a provider may send a request whose URL a household chose.
//!
//! The provider runs next to its databases, so such a request must not reach its own machine or network. The decision
//! is made for the addresses to which a name resolves, and the request then goes to exactly those. A second lookup
//! could give another answer.

use std::fmt::{self, Display, Formatter};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;
use std::time::Duration;

use axum::http::Uri;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use url::Url;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(8);

/// A lookup blocks a thread until the name server answers, so slow names must not take all threads.
static LOOKUP_PERMITS: Semaphore = Semaphore::const_new(64);

/// The IPv4 ranges that do not lead to a host on the internet, after IANA's registry of special-purpose addresses.
const SPECIAL_V4: [(Ipv4Addr, u32); 14] = [
    (Ipv4Addr::UNSPECIFIED, 8),
    (Ipv4Addr::new(10, 0, 0, 0), 8),
    // Carrier-grade NAT, which some VPNs use too.
    (Ipv4Addr::new(100, 64, 0, 0), 10),
    (Ipv4Addr::new(127, 0, 0, 0), 8),
    // Link-local addresses, which include the metadata services of clouds.
    (Ipv4Addr::new(169, 254, 0, 0), 16),
    (Ipv4Addr::new(172, 16, 0, 0), 12),
    (Ipv4Addr::new(192, 0, 0, 0), 24),
    (Ipv4Addr::new(192, 0, 2, 0), 24),
    (Ipv4Addr::new(192, 88, 99, 0), 24),
    (Ipv4Addr::new(192, 168, 0, 0), 16),
    (Ipv4Addr::new(198, 18, 0, 0), 15),
    (Ipv4Addr::new(198, 51, 100, 0), 24),
    (Ipv4Addr::new(203, 0, 113, 0), 24),
    // Multicast, reserved addresses and the broadcast.
    (Ipv4Addr::new(224, 0, 0, 0), 3),
];

/// The only IPv6 range from which hosts on the internet get their addresses.
const GLOBAL_UNICAST: (Ipv6Addr, u32) = (Ipv6Addr::new(0x2000, 0, 0, 0, 0, 0, 0, 0), 3);

/// The exceptions within `GLOBAL_UNICAST`. The first and the third include tunnels to any IPv4 address.
const SPECIAL_V6: [(Ipv6Addr, u32); 4] = [
    (Ipv6Addr::new(0x2001, 0, 0, 0, 0, 0, 0, 0), 23),
    (Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 0), 32),
    (Ipv6Addr::new(0x2002, 0, 0, 0, 0, 0, 0, 0), 16),
    (Ipv6Addr::new(0x3fff, 0, 0, 0, 0, 0, 0, 0), 20),
];

/// The range through which a network without IPv4 reaches the IPv4 address in the last 32 bits.
const NAT64: (Ipv6Addr, u32) = (Ipv6Addr::new(0x64, 0xff9b, 0, 0, 0, 0, 0, 0), 96);

/// Addresses that the operator allows although they are not public.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) enum AllowedRange {
    /// One port of one address.
    Socket(SocketAddr),
    /// All ports of a network, which is an address and the length of its prefix.
    Network(IpAddr, u32),
}

/// Returns those addresses of a URL's host that are public or in one of the ranges `allowed`.
///
/// A name that does not resolve gives no addresses either. A household thus cannot tell which internal names exist.
pub(crate) async fn resolve_permitted(url: &Uri, allowed: &[AllowedRange]) -> Vec<SocketAddr> {
    // The client asks no resolver for a host that it reads as an IP address, such as `0x7f.1`. So the check must read
    // the URL with the same parser.
    let Ok(url) = Url::parse(&url.to_string()) else {
        return Vec::new();
    };

    let lookup = async {
        let permit = LOOKUP_PERMITS.acquire().await;
        let found = spawn_blocking(move || {
            let _permit = permit;
            url.socket_addrs(|| None)
        });
        found.await.ok()?.ok()
    };
    let addresses = timeout(LOOKUP_TIMEOUT, lookup).await.ok().flatten();

    let addresses = addresses.into_iter().flatten();
    addresses.filter(|&address| is_permitted(address, allowed)).collect()
}

fn is_permitted(address: SocketAddr, allowed: &[AllowedRange]) -> bool {
    is_public(address.ip()) || allowed.iter().any(|range| range.contains(address))
}

/// Returns whether an address belongs to a host on the internet.
fn is_public(address: IpAddr) -> bool {
    // This turns an IPv4-mapped address into the IPv4 address that a connection would reach.
    match address.to_canonical() {
        IpAddr::V4(address) => !SPECIAL_V4.iter().any(|&network| is_in(address, network)),
        IpAddr::V6(address) if is_in(address, NAT64) => is_public(Ipv4Addr::from_bits(address.to_bits() as u32).into()),
        IpAddr::V6(address) => {
            is_in(address, GLOBAL_UNICAST) && !SPECIAL_V6.iter().any(|&network| is_in(address, network))
        }
    }
}

/// Returns whether an address shares the first `prefix` bits with that of a network.
fn is_in<A: Into<IpAddr>>(address: A, (network, prefix): (A, u32)) -> bool {
    match (address.into(), network.into()) {
        (IpAddr::V4(address), IpAddr::V4(network)) => (address.to_bits() ^ network.to_bits()).leading_zeros() >= prefix,
        (IpAddr::V6(address), IpAddr::V6(network)) => (address.to_bits() ^ network.to_bits()).leading_zeros() >= prefix,
        _ => false,
    }
}

impl AllowedRange {
    fn contains(self, address: SocketAddr) -> bool {
        let ip = address.ip().to_canonical();
        match self {
            Self::Socket(socket) => (socket.ip().to_canonical(), socket.port()) == (ip, address.port()),
            Self::Network(network, prefix) => is_in(ip, (network, prefix)),
        }
    }
}

impl FromStr for AllowedRange {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        let network = || {
            let (address, prefix) = text.split_once('/')?;
            let address: IpAddr = address.parse().ok()?;
            let prefix_max = if address.is_ipv4() { 32 } else { 128 };
            let prefix = prefix.parse().ok().filter(|&prefix| prefix <= prefix_max)?;
            Some(Self::Network(address, prefix))
        };

        let socket = text.parse().ok().map(Self::Socket);
        socket
            .or_else(network)
            .ok_or("write IP:PORT for one server, such as 10.0.0.5:443, or IP/BITS for a network, such as 10.0.8.0/24")
    }
}

impl TryFrom<String> for AllowedRange {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl Display for AllowedRange {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(socket) => write!(f, "{socket}"),
            Self::Network(address, prefix) => write!(f, "{address}/{prefix}"),
        }
    }
}

impl From<AllowedRange> for String {
    fn from(range: AllowedRange) -> Self {
        range.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hosts_on_the_internet_are_public() {
        let special = "0.0.0.0 0.1.2.3 10.0.0.0 10.255.255.255 100.64.0.0 100.127.255.255 127.0.0.1 127.255.0.3
            169.254.0.1 172.16.0.0 172.31.255.255 192.0.0.8 192.0.2.1 192.168.1.1 198.19.255.255 203.0.113.9 224.0.0.1
            240.0.0.1 255.255.255.255 :: ::1 ::10.0.0.1 ::ffff:127.0.0.1 ::ffff:10.0.0.1 64:ff9b::10.0.0.1
            64:ff9b:1::1 100::1 2001::1 2001:db8::1 2002:a00:1::1 3fff::1 fc00::1 fd12::1 fe80::1 fec0::1 ff02::1";
        for address in special.split_whitespace() {
            assert!(!is_public(address.parse().unwrap()), "{address}");
        }

        let public = "1.0.0.0 9.255.255.255 11.0.0.0 100.63.255.255 100.128.0.0 128.0.0.0 169.253.255.255
            172.15.255.255 172.32.0.0 192.167.255.255 192.169.0.0 198.20.0.0 223.255.255.255 ::ffff:11.0.0.1
            64:ff9b::11.0.0.1 2001:200::1 2003::1 2a00::1";
        for address in public.split_whitespace() {
            assert!(is_public(address.parse().unwrap()), "{address}");
        }
    }

    #[tokio::test]
    async fn an_address_is_judged_in_each_of_its_spellings() {
        let socket = SocketAddr::from((Ipv4Addr::LOCALHOST, 80));
        for host in ["127.0.0.1", "127.0.0.1.", "0x7f.1", "0177.0.0.1", "2130706433"] {
            let url = format!("http://{host}/").parse().unwrap();
            assert_eq!(resolve_permitted(&url, &[]).await, [], "{host}");
            assert_eq!(
                resolve_permitted(&url, &[AllowedRange::Socket(socket)]).await,
                [socket],
                "{host}"
            );
        }
    }

    #[test]
    fn the_operator_allows_one_port_or_a_whole_network() {
        let allowed = ["10.0.0.5:443", "192.168.8.0/22", "fd00:1::/32"].map(|text| text.parse().unwrap());
        for (address, expected) in [
            ("10.0.0.5:443", true),
            ("[::ffff:10.0.0.5]:443", true),
            ("10.0.0.5:8086", false),
            ("10.0.0.6:443", false),
            ("192.168.11.255:1", true),
            ("192.168.12.0:1", false),
            ("[fd00:1:ffff::1]:80", true),
            ("[fd00:2::1]:80", false),
        ] {
            assert_eq!(is_permitted(address.parse().unwrap(), &allowed), expected, "{address}");
        }

        for text in [
            "",
            "10.0.0.5",
            "10.0.0.0/33",
            "fd00::/129",
            "ntfy.internal:80",
            "10.0.0.0/",
        ] {
            assert!(text.parse::<AllowedRange>().is_err(), "{text}");
        }
    }
}
