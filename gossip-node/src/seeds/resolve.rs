//! Resolves a seed (`HOST`, `HOST:PORT` or `dnssrv+NAME`) to the IP addresses through which an agent can join a
//! cluster.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use tokio::time::timeout;

/// The timeout of one DNS lookup.
pub(super) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// The address that Debian gives to the machine's own name in `/etc/hosts`.
const DEBIAN_HOSTNAME_IP: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 1);

/// An address of a seed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ResolvedAddress {
    pub(crate) ip: IpAddr,
    /// The port that the seed or its SRV record names, if any.
    pub(crate) port: Option<u16>,
    /// True if the seed is this machine's own name and resolved to a loopback address. Other machines resolve that name
    /// to a different address.
    pub(crate) is_own_name: bool,
}

/// Splits `HOST` or `HOST:PORT` into host and port. An IPv6 address with a port must be in brackets.
pub(crate) fn split_port(text: &str) -> (&str, Option<u16>) {
    let is_ipv6 = |host: &str| host.matches(':').count() > 1 || host.ends_with(':');
    let parts = text
        .rsplit_once(':')
        .filter(|(host, _)| host.ends_with(']') || !is_ipv6(host));
    let (host, port) = parts
        .and_then(|(host, port)| Some((host, Some(port.parse().ok()?))))
        .unwrap_or((text, None));
    (host.trim_matches(['[', ']']), port)
}

/// Parses a seed that is an IP address, with or without a port. Returns `None` if the seed needs a lookup.
pub(crate) fn parse_ip_seed(seed: &str) -> Option<ResolvedAddress> {
    let (host, port) = split_port(seed);
    Some(ResolvedAddress {
        ip: host.parse::<IpAddr>().ok()?.to_canonical(),
        port,
        is_own_name: false,
    })
}

/// Returns the addresses of a seed of the form `HOST`, `HOST:PORT` or `dnssrv+NAME`.
pub(crate) async fn resolve(seed: &str) -> io::Result<Vec<ResolvedAddress>> {
    if let Some(found) = parse_ip_seed(seed) {
        return Ok(vec![found]);
    }

    match seed.strip_prefix("dnssrv+") {
        #[cfg(feature = "dns-srv")]
        Some(name) => Box::pin(super::srv::resolve(name)).await,
        #[cfg(not(feature = "dns-srv"))]
        Some(_) => Err(io::Error::other(
            "this program was built without the feature dns-srv of gossip-node",
        )),
        None => {
            let (host, port) = split_port(seed);
            // The system's resolver would take a bare number for an IPv4 address, and would report the other malformed
            // seeds only as unknown names.
            if host.bytes().all(|byte| byte.is_ascii_digit()) || (host.contains([':', '/']) && !host.contains('%')) {
                return Err(io::Error::other("a seed is HOST or HOST:PORT, with a port up to 65535"));
            }

            resolve_host(host, port).await
        }
    }
}

pub(super) async fn resolve_host(host: &str, port: Option<u16>) -> io::Result<Vec<ResolvedAddress>> {
    let addresses = timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((host, 0))).await??;
    let machine = crate::os::host_name();
    let found = |ip| ResolvedAddress {
        ip,
        port,
        is_own_name: is_own_name(host, ip, &machine),
    };
    Ok(addresses.map(|address| found(address.ip().to_canonical())).collect())
}

/// Returns true if `host`, which resolved to `ip`, is a loopback name for the machine called `machine`.
fn is_own_name(host: &str, ip: IpAddr, machine: &str) -> bool {
    let [host, machine] = [host, machine].map(|name| name.split('.').next().unwrap_or(name).to_ascii_lowercase());
    ip == DEBIAN_HOSTNAME_IP || (ip.is_loopback() && host == machine && host != "localhost")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_told_from_the_end_of_an_ipv6_address() {
        for whole in [
            "h1",
            "::1",
            "::",
            "fd00::1",
            "fd00::1:7",
            "fd00::/64",
            "10.0.0.0/8",
            "h1:70000",
        ] {
            assert_eq!(split_port(whole), (whole, None));
        }

        for (text, host) in [(":7", ""), ("h1:7", "h1"), ("[::1]:7", "::1"), ("eth0:1:7", "eth0:1")] {
            assert_eq!(split_port(text), (host, Some(7)));
        }
    }

    #[test]
    fn the_name_of_the_machine_is_recognised_on_loopback() {
        let is_own = |host, ip: &str| is_own_name(host, ip.parse().unwrap(), "h1");
        assert!(is_own("alias", "127.0.1.1") && is_own("H1.example", "127.0.0.1") && is_own("h1", "::1"));
        assert!(!is_own("localhost", "127.0.0.1") && !is_own("h1", "10.0.0.1"));
    }
}
