//! The UDP socket.

use std::io::{self, IoSlice};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};

use gossip_core::Address as _;
use socket2::{Domain, MsgHdr, Protocol, SockRef, Socket as NewSocket, Type};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Requested receive buffer, bytes. The kernel's default holds some 270 small datagrams, too few for a burst.
const RECEIVE_BUFFER: usize = 4 << 20;

/// Largest datagram of the transport, bytes.
pub(crate) const DATAGRAM_MAX: usize = 65_535;

/// A socket that the runtime watches only for datagrams to read. The kernel takes a datagram at once or not at all, so
/// nothing waits to send.
#[derive(Debug)]
pub(crate) struct Socket {
    socket: AsyncFd<UdpSocket>,
    ip: IpAddr,
    /// For [`Route::SecondPort`], from its first use on. It is never read.
    second: Option<UdpSocket>,
    /// Control message that sets the source address of a socket at all addresses.
    source: Option<Vec<u8>>,
    pub(crate) traffic: Traffic,
}

/// Source of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    /// The advertised address, if this machine has it.
    Advertised,
    /// The address that the kernel chooses.
    Routed,
    /// The advertised IP address and a port that nobody calls, so a NAT takes no datagram from it for a response.
    SecondPort,
    /// A port that is used once.
    NewPort,
}

/// Traffic since the socket was bound.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Traffic {
    pub(crate) datagrams_sent: u64,
    pub(crate) bytes_sent: u64,
    pub(crate) send_errors: u64,
    pub(crate) datagrams_received: u64,
    pub(crate) bytes_received: u64,
}

impl Socket {
    pub(crate) fn bind(address: SocketAddr, source: Option<IpAddr>) -> io::Result<Self> {
        let (socket, ip) = (open(address, RECEIVE_BUFFER)?, address.ip());
        #[allow(
            deprecated,
            reason = "its successor is unsafe, since a type could close its descriptor. A socket of std does not"
        )]
        let socket = AsyncFd::with_interest(socket, Interest::READABLE)?;
        let source = source.filter(|_| ip.is_unspecified()).map(|source| packet_info(in_family_of(ip, source)));
        Ok(Self { socket, ip, second: None, source, traffic: Traffic::default() })
    }

    pub(crate) fn address(&self) -> io::Result<SocketAddr> {
        self.socket.get_ref().local_addr()
    }

    /// Returns the size of the receive buffer that the kernel granted, in bytes. It includes the kernel's own overhead.
    pub(crate) fn receive_buffer(&self) -> u64 {
        SockRef::from(&self.socket).recv_buffer_size().map_or(0, |bytes| bytes as u64)
    }

    /// Waits until there may be a datagram.
    pub(crate) async fn readable(&self) {
        match self.socket.readable().await {
            Ok(mut guard) => guard.retain_ready(),
            // The runtime ends, and the driver with it.
            Err(_) => std::future::pending().await,
        }
    }

    /// Reads a datagram, if there is one.
    pub(crate) fn receive(&mut self, buffer: &mut [u8]) -> Option<(usize, SocketAddr)> {
        // An error is one of the socket, not of a datagram. The next datagram shows whether it has passed.
        let read = |socket: &UdpSocket| socket.recv_from(buffer).map_err(|_| io::ErrorKind::WouldBlock.into());
        let (len, from) = self.socket.try_io(Interest::READABLE, read).ok()?;
        self.traffic.datagrams_received += 1;
        self.traffic.bytes_received += len as u64;
        Some((len, from.canonical()))
    }

    /// Sends a datagram. If the send buffer is full or the network unreachable, it is lost, as on the way.
    pub(crate) fn send(&mut self, route: Route, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        let to = SocketAddr::new(in_family_of(self.ip, to.ip()), to.port());
        self.transmit(route, to, bytes).inspect_err(|_| self.traffic.send_errors += 1)?;
        self.traffic.datagrams_sent += 1;
        self.traffic.bytes_sent += bytes.len() as u64;
        Ok(())
    }

    fn transmit(&mut self, route: Route, to: SocketAddr, bytes: &[u8]) -> io::Result<usize> {
        let socket = match (route, &mut self.second) {
            (Route::Routed, _) => return self.socket.get_ref().send_to(bytes, to),
            (Route::NewPort, _) => return open(SocketAddr::new(self.ip, 0), 0)?.send_to(bytes, to),
            (Route::Advertised, _) => self.socket.get_ref(),
            (Route::SecondPort, Some(second)) => second,
            (Route::SecondPort, none) => none.insert(open(SocketAddr::new(self.ip, 0), 0)?),
        };
        let Some(source) = &self.source else { return socket.send_to(bytes, to) };
        let (to, buffers) = (to.into(), [IoSlice::new(bytes)]);
        SockRef::from(socket).sendmsg(&MsgHdr::new().with_addr(&to).with_buffers(&buffers).with_control(source), 0)
    }
}

fn open(address: SocketAddr, receive_buffer: usize) -> io::Result<UdpSocket> {
    let socket = NewSocket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_nonblocking(true)?;
    // The kernel may grant less.
    let _ = socket.set_recv_buffer_size(receive_buffer);
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        socket.set_only_v6(false)?;
    }
    socket.bind(&address.into())?;
    Ok(socket.into())
}

/// An IPv6 socket takes IPv4 addresses in their mapped form.
fn in_family_of(socket: IpAddr, ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(ip) if socket.is_ipv6() => ip.to_ipv6_mapped().into(),
        _ => ip,
    }
}

/// Returns Linux's control message with a source address and no interface: see cmsg(3), ip(7) and RFC 3542.
fn packet_info(source: IpAddr) -> Vec<u8> {
    // Level and type.
    const IP_PKTINFO: [i32; 2] = [0, 8];
    const IPV6_PKTINFO: [i32; 2] = [41, 50];
    let (kind, data) = match source {
        IpAddr::V4(ip) => (IP_PKTINFO, [[0; 4], ip.octets(), [0; 4]].concat()),
        IpAddr::V6(ip) => (IPV6_PKTINFO, [&ip.octets()[..], &[0; 4]].concat()),
    };
    let len = size_of::<usize>() + size_of_val(&kind) + data.len();
    [&len.to_ne_bytes()[..], kind.map(i32::to_ne_bytes).as_flattened(), &data].concat()
}

/// Returns the number of datagrams that the kernel dropped because the receive buffer of a socket was full, from its
/// table of sockets.
pub(crate) fn receive_buffer_overflows(bound: SocketAddr) -> u64 {
    let table = if bound.is_ipv4() { "/proc/self/net/udp" } else { "/proc/self/net/udp6" };
    std::fs::read_to_string(table).ok().and_then(|table| drops(&table, bound)).unwrap_or(0)
}

/// Returns the last column of the line for `local` in the kernel's table of UDP sockets.
fn drops(table: &str, local: SocketAddr) -> Option<u64> {
    let address: String = match local {
        // The kernel prints 32-bit words in the machine's byte order.
        SocketAddr::V4(addr) => format!("{:08X}", u32::from_ne_bytes(addr.ip().octets())),
        SocketAddr::V6(addr) => {
            let words = addr.ip().octets();
            words.as_chunks().0.iter().map(|word| format!("{:08X}", u32::from_ne_bytes(*word))).collect()
        }
    };
    let key = format!("{address}:{:04X}", local.port());
    let line = table.lines().find(|line| line.split_whitespace().nth(1) == Some(key.as_str()))?;
    line.split_whitespace().last()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_kernels_table_knows_the_socket() {
        for any in ["127.0.0.1:0", "[::1]:0"] {
            let Ok(socket) = Socket::bind(any.parse().unwrap(), None) else { continue };
            let local = socket.address().unwrap();
            let table = if local.is_ipv4() { "/proc/self/net/udp" } else { "/proc/self/net/udp6" };
            let table = std::fs::read_to_string(table).unwrap();
            assert_eq!(drops(&table, local), Some(0));
            assert_eq!(drops(&table, "127.0.0.9:9".parse().unwrap()), None);
            assert!(socket.receive_buffer() >= 100_000);
        }
    }

    #[tokio::test]
    async fn datagrams_are_sent_read_and_counted() {
        let any = "127.0.0.1:0".parse().unwrap();
        let (mut one, mut two) = (Socket::bind(any, None).unwrap(), Socket::bind(any, None).unwrap());
        let to = two.address().unwrap();
        let mut buffer = [0; 8];
        for byte in 0..3 {
            one.send(Route::Advertised, to, &[byte; 2]).unwrap();
            two.readable().await;
            assert_eq!(two.receive(&mut buffer), Some((2, one.address().unwrap())));
            assert_eq!((buffer[0], two.receive(&mut buffer)), (byte, None));
        }
        one.send(Route::Advertised, "[::1]:1".parse().unwrap(), &[0]).unwrap_err();
        assert_eq!((one.traffic.datagrams_sent, one.traffic.bytes_sent, one.traffic.send_errors), (3, 6, 1));
        assert_eq!((two.traffic.datagrams_received, two.traffic.bytes_received), (3, 6));
    }
}
