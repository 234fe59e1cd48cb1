//! Determines the address at which hosts reach the control server, from `--advertise` or from the address at which the
//! server listens. The server puts this address into the join tokens with which hosts enrol.

use std::fmt::{self, Display, Formatter};
use std::net::{IpAddr, SocketAddr, UdpSocket};

use anyhow::{Result, anyhow};
use tokio_rustls::rustls::pki_types::DnsName;
use tracing::warn;

/// The value of `--advertise`, which has the form `NAME[:PORT]`.
#[derive(Debug)]
pub(crate) struct AdvertisedAddress {
    /// A DNS name, or an IP address without brackets.
    pub(crate) host: String,
    port: Option<u16>,
}

impl AdvertisedAddress {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let invalid = |problem: &str| {
            anyhow!(
                "cannot advertise {text:?}: {problem}. Write NAME or NAME:PORT, such as h1.example.org or 10.0.0.1:7481"
            )
        };

        if text.contains('/') {
            return Err(invalid("it is the address for agents, not a URL"));
        }

        // In an IPv6 address without brackets, the last colon does not begin a port.
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if host.ends_with(']') || !host.contains(':') => {
                let port = port.parse().ok().filter(|&port| port > 0);
                let port = port.ok_or_else(|| invalid("its port is not a number from 1 to 65535"))?;
                (host, Some(port))
            }
            _ => (text, None),
        };

        let bare = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'))
            .unwrap_or(host);
        match bare.parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() || ip.is_multicast() => Err(invalid("hosts cannot connect to it")),
            Err(_) if DnsName::try_from(host).is_err() => Err(invalid("it is neither a DNS name nor an IP address")),
            _ => Ok(Self { host: bare.to_owned(), port }),
        }
    }

    pub(crate) fn is_ip(&self) -> bool {
        self.host.parse::<IpAddr>().is_ok()
    }
}

impl Display for AdvertisedAddress {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]", self.host)?;
        } else {
            f.write_str(&self.host)?;
        }
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

/// Returns the `HOST:PORT` for the join tokens of a server that listens at `listen`. Logs a warning if nothing is
/// advertised and only this machine can reach the address.
pub(crate) fn for_join_tokens(listen: SocketAddr, advertised: Option<&AdvertisedAddress>) -> String {
    if let Some(AdvertisedAddress { host, port }) = advertised {
        return AdvertisedAddress {
            host: host.clone(),
            port: port.or(Some(listen.port())),
        }
        .to_string();
    }

    let address = reachable_address(listen);
    if address.ip().is_loopback() {
        let remedy = if listen.ip().is_loopback() {
            "change --listen"
        } else {
            "add --advertise NAME"
        };
        warn!("join tokens name {address}, which only this machine can reach. For other hosts, {remedy}");
    }
    address.to_string()
}

/// Returns an address at which other machines can reach a listening socket. An unspecified IP address such as `0.0.0.0`
/// is replaced by the address of the default route, or by loopback if there is no route.
pub(crate) fn reachable_address(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        let unspecified = address.ip();
        // These addresses are reserved for documentation, and serve only to select the default route.
        let remote = if address.is_ipv4() {
            "192.0.2.1:9"
        } else {
            "[2001:db8::1]:9"
        };
        // Connecting a UDP socket sends nothing.
        let default_route_address = || {
            let socket = UdpSocket::bind((unspecified, 0))?;
            socket.connect(remote)?;
            socket.local_addr()
        };

        let loopback = if address.is_ipv4() {
            IpAddr::from([127, 0, 0, 1])
        } else {
            IpAddr::from([0, 0, 0, 0, 0, 0, 0, 1])
        };
        address.set_ip(default_route_address().map_or(loopback, |local| local.ip()));
    }
    address
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_port_defaults_to_that_of_the_listener() {
        for (text, expected) in [
            ("hearsay.example.org", "hearsay.example.org:7481"),
            ("h1:17481", "h1:17481"),
            ("10.0.0.1", "10.0.0.1:7481"),
            ("fd00::1", "[fd00::1]:7481"),
            ("[fd00::1]", "[fd00::1]:7481"),
            ("[fd00::1]:7", "[fd00::1]:7"),
        ] {
            let advertised = AdvertisedAddress::parse(text).unwrap();
            assert_eq!(
                for_join_tokens(([0, 0, 0, 0], 7481).into(), Some(&advertised)),
                expected
            );
        }
    }

    #[test]
    fn what_no_host_can_dial_is_refused() {
        for text in [
            "",
            ":7481",
            "7481",
            "h1:",
            "h1:0",
            "h1:70000",
            "https://h1",
            "a b",
            "a'b",
            "0.0.0.0",
            "::",
            "[h1]",
        ] {
            assert!(AdvertisedAddress::parse(text).is_err(), "{text}");
        }
    }
}
