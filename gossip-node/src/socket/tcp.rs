//! Opens the TCP port at which an agent takes watchers and long messages, or all its traffic if it gossips over TLS.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;

/// The number of connections that may wait in the kernel to be accepted.
const BACKLOG: i32 = 1024;

pub(crate) fn listen_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    // This lets a restarted agent bind while old connections linger. On Windows, the option would let other programs
    // take the port.
    socket.set_reuse_address(cfg!(unix))?;
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        socket.set_only_v6(false)?;
    }

    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Returns the index of the oldest handshake of the source that has the most. A flood from one address thus displaces
/// only itself.
pub(crate) fn handshake_to_displace(sources: &[IpAddr]) -> usize {
    let mut counts = BTreeMap::<IpAddr, usize>::new();
    for &source in sources {
        *counts.entry(source).or_default() += 1;
    }

    let most = counts.values().max();
    sources
        .iter()
        .position(|source| counts.get(source) == most)
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_handshake_of_the_busiest_source_gives_way() {
        let displaced = |hosts: &[u8]| {
            let sources: Vec<IpAddr> = hosts.iter().map(|&host| [10, 0, 0, host].into()).collect();
            handshake_to_displace(&sources)
        };

        assert_eq!(displaced(&[3, 2, 1]), 0);
        assert_eq!(displaced(&[1, 2, 9, 2, 9, 9]), 2);
        assert_eq!(displaced(&[1, 9, 2, 2, 9]), 1);
    }
}
