//! The driver's end of the network: a UDP socket, or the transport of an application.

mod custom;
mod overflows;
mod udp;

use std::io;
use std::net::{IpAddr, SocketAddr};

use gossip_core::Address as _;

use crate::Transport;
use custom::Custom;
pub use overflows::receive_buffer_overflows;
use udp::Udp;

/// Largest datagram of the transport, bytes.
pub(crate) const DATAGRAM_MAX: usize = 65_535;

pub(crate) struct Socket {
    link: Link,
    pub(crate) traffic: Traffic,
}

enum Link {
    Udp(Udp),
    Custom(Custom),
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
        Ok(Self { link: Link::Udp(Udp::bind(address, source)?), traffic: Traffic::default() })
    }

    pub(crate) fn custom(transport: Box<dyn Transport>) -> Self {
        Self { link: Link::Custom(Custom::new(transport)), traffic: Traffic::default() }
    }

    /// Returns the address of a UDP socket.
    pub(crate) fn bound(&self) -> Option<SocketAddr> {
        if let Link::Udp(udp) = &self.link { Some(udp.address) } else { None }
    }

    /// Returns the size of the receive buffer that the kernel granted, in bytes. It includes the kernel's own overhead.
    pub(crate) fn receive_buffer(&self) -> u64 {
        if let Link::Udp(udp) = &self.link { udp.receive_buffer() } else { 0 }
    }

    /// Waits until there may be a datagram. Only an application's transport fails.
    pub(crate) async fn readable(&mut self) -> io::Result<()> {
        match &mut self.link {
            Link::Udp(udp) => udp.readable().await,
            Link::Custom(custom) => custom.readable().await?,
        }
        Ok(())
    }

    /// Reads a datagram, if there is one.
    pub(crate) fn receive(&mut self, buffer: &mut [u8]) -> Option<(usize, SocketAddr)> {
        let (len, from) = match &mut self.link {
            Link::Udp(udp) => udp.receive(buffer)?,
            Link::Custom(custom) => custom.receive(buffer)?,
        };
        self.traffic.datagrams_received += 1;
        self.traffic.bytes_received += len as u64;
        Some((len, from.canonical()))
    }

    /// Sends a datagram. If the send buffer is full or the network unreachable, it is lost, as on the way.
    pub(crate) fn send(&mut self, route: Route, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        let result = match &mut self.link {
            Link::Udp(udp) => udp.send(route, to, bytes).map(drop),
            Link::Custom(custom) => custom.transport.send(to, bytes),
        };
        result.inspect_err(|_| self.traffic.send_errors += 1)?;
        self.traffic.datagrams_sent += 1;
        self.traffic.bytes_sent += bytes.len() as u64;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn datagrams_are_sent_read_and_counted() {
        let any = "127.0.0.1:0".parse().unwrap();
        let (mut one, mut two) = (Socket::bind(any, None).unwrap(), Socket::bind(any, None).unwrap());
        let to = two.bound().unwrap();
        let mut buffer = [0; 8];
        for byte in 0..3 {
            one.send(Route::Advertised, to, &[byte; 2]).unwrap();
            two.readable().await.unwrap();
            assert_eq!(two.receive(&mut buffer), Some((2, one.bound().unwrap())));
            assert_eq!((buffer[0], two.receive(&mut buffer)), (byte, None));
        }
        one.send(Route::Advertised, "[::1]:1".parse().unwrap(), &[0]).unwrap_err();
        assert_eq!((one.traffic.datagrams_sent, one.traffic.bytes_sent, one.traffic.send_errors), (3, 6, 1));
        assert_eq!((two.traffic.datagrams_received, two.traffic.bytes_received), (3, 6));
    }
}
