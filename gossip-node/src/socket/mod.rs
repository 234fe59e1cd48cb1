//! The socket through which an agent sends and receives datagrams. It hides whether this is a UDP socket, TLS, or a
//! transport that the application has supplied, and it counts the traffic.

mod custom;
mod open;
mod overflows;
pub(crate) mod table;
mod tcp;
mod train;
mod udp;

use std::io;
use std::net::{IpAddr, SocketAddr};

use gossip_core::Address as _;

use crate::Transport;
use custom::CustomSocket;
pub(crate) use open::OpenedSocket;
pub use overflows::receive_buffer_overflows;
pub(crate) use tcp::{handshake_to_displace, listen_tcp};
use udp::Udp;

/// The size of the largest datagram that a transport can carry, in bytes.
pub(crate) const DATAGRAM_MAX: usize = 65_535;

pub(crate) struct Socket {
    backend: SocketBackend,
    pub(crate) traffic: Traffic,
    /// The state of the TLS connections, if the backend is the TLS transport.
    #[cfg(feature = "tls")]
    pub(crate) tls: Option<std::sync::Arc<crate::tls::TlsEndpoint>>,
}

enum SocketBackend {
    Udp(Udp),
    Custom(CustomSocket),
}

/// The source address and port from which a datagram is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SendRoute {
    /// The advertised address, if this machine has it.
    Advertised,
    /// The address that the kernel chooses.
    Routed,
    /// The advertised IP address with a second port that nobody sends to, so that a NAT never mistakes a datagram from
    /// it for a response.
    SecondPort,
    /// A new port that is used for this datagram only.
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
    /// Binds a UDP socket. `source` is the IP address from which to send, which matters only on Linux and only if the
    /// socket is bound to all addresses.
    pub(crate) fn bind(address: SocketAddr, source: Option<IpAddr>) -> io::Result<Self> {
        Ok(Self {
            backend: SocketBackend::Udp(Udp::bind(address, source)?),
            traffic: Traffic::default(),
            #[cfg(feature = "tls")]
            tls: None,
        })
    }

    pub(crate) fn from_transport(transport: Box<dyn Transport>) -> Self {
        Self {
            backend: SocketBackend::Custom(CustomSocket::new(transport)),
            traffic: Traffic::default(),
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    /// Returns the address to which the UDP socket is bound, or `None` if there is no UDP socket.
    pub(crate) fn bound_address(&self) -> Option<SocketAddr> {
        if let SocketBackend::Udp(udp) = &self.backend {
            Some(udp.address)
        } else {
            None
        }
    }

    /// Returns a future that ends when this socket is dropped, has sent its last datagrams, and has freed its port.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        #[cfg(feature = "tls")]
        let tls = self.tls.clone();
        async move {
            #[cfg(feature = "tls")]
            if let Some(tls) = tls {
                tls.stopped().await;
            }
        }
    }

    /// Returns the size of the receive buffer that the kernel granted, in bytes. It includes the kernel's own overhead.
    pub(crate) fn receive_buffer_size(&self) -> u64 {
        if let SocketBackend::Udp(udp) = &self.backend {
            udp.receive_buffer_size()
        } else {
            0
        }
    }

    /// Waits until a datagram may be available. Only an application's transport can return an error.
    pub(crate) async fn readable(&mut self) -> io::Result<()> {
        match &mut self.backend {
            SocketBackend::Udp(udp) => udp.readable().await,
            SocketBackend::Custom(custom) => custom.readable().await?,
        }
        Ok(())
    }

    /// Reads a datagram into `buffer` without waiting. Returns its length and its sender, or `None` if there is none.
    pub(crate) fn receive(&mut self, buffer: &mut [u8]) -> Option<(usize, SocketAddr)> {
        let (len, from) = match &mut self.backend {
            SocketBackend::Udp(udp) => udp.receive(buffer)?,
            SocketBackend::Custom(custom) => custom.receive(buffer)?,
        };

        self.traffic.datagrams_received += 1;
        self.traffic.bytes_received += len as u64;
        Some((len, from.canonical()))
    }

    /// While a UDP socket is corked, it collects long datagrams to one receiver, and then sends them in one call.
    pub(crate) fn set_corked(&mut self, is_corked: bool) {
        if let SocketBackend::Udp(udp) = &mut self.backend {
            udp.set_corked(is_corked);
        }
    }

    /// Sends a datagram. If the send buffer is full or the network is unreachable, the datagram is lost, as it could be
    /// in transit.
    pub(crate) fn send(&mut self, route: SendRoute, to: SocketAddr, bytes: &[u8]) -> io::Result<()> {
        let result = match &mut self.backend {
            SocketBackend::Udp(udp) => udp.send(route, to, bytes).map(drop),
            SocketBackend::Custom(custom) => custom.transport.send(to, bytes),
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
    async fn corked_datagrams_arrive_apart_and_in_order() {
        let loopback = IpAddr::from([127, 0, 0, 1]);
        let lens: Vec<usize> = [vec![900; 66], vec![600, 600, 700, 20, 700, 1]].concat();

        // A socket that is bound to all addresses also states its source address.
        for ip in [loopback, IpAddr::from([0; 4])] {
            let mut sender = Socket::bind((ip, 0).into(), Some(loopback)).unwrap();
            let mut receiver = Socket::bind((loopback, 0).into(), None).unwrap();
            let to = receiver.bound_address().unwrap();

            sender.set_corked(true);
            for (number, &len) in (0..).zip(&lens) {
                sender.send(SendRoute::Advertised, to, &vec![number; len]).unwrap();
            }
            sender.set_corked(false);

            let mut buffer = [0; 2_000];
            for (number, &len) in (0..).zip(&lens) {
                receiver.readable().await.unwrap();
                let (received_len, _) = receiver.receive(&mut buffer).unwrap();
                assert_eq!(buffer[..received_len], vec![number; len]);
            }
        }
    }

    #[tokio::test]
    async fn datagrams_are_sent_read_and_counted() {
        let any = "127.0.0.1:0".parse().unwrap();
        let mut one = Socket::bind(any, None).unwrap();
        let mut two = Socket::bind(any, None).unwrap();
        let to = two.bound_address().unwrap();
        let mut buffer = [0; 8];

        for byte in 0..3 {
            one.send(SendRoute::Advertised, to, &[byte; 2]).unwrap();
            two.readable().await.unwrap();
            assert_eq!(two.receive(&mut buffer), Some((2, one.bound_address().unwrap())));
            assert_eq!((buffer[0], two.receive(&mut buffer)), (byte, None));
        }

        // An IPv4 socket cannot send to an IPv6 address.
        one.send(SendRoute::Advertised, "[::1]:1".parse().unwrap(), &[0])
            .unwrap_err();
        assert_eq!(
            (
                one.traffic.datagrams_sent,
                one.traffic.bytes_sent,
                one.traffic.send_errors
            ),
            (3, 6, 1)
        );
        assert_eq!((two.traffic.datagrams_received, two.traffic.bytes_received), (3, 6));
    }
}
