//! The agent's non-blocking UDP socket. It can send from the different source addresses and ports that `SendRoute`
//! names, which the agent needs in networks with address translation.

use std::io::{self, IoSlice};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, UdpSocket};

use socket2::{Domain, MsgHdr, Protocol, SockRef, Socket as NewSocket, Type};
use tokio::io::Interest;

use super::SendRoute;
use super::train::{self, Train};

/// The size of the receive buffer to request, in bytes. The kernel's default holds some 270 small datagrams, which is
/// too few for a burst.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;

/// A socket that is registered with the runtime. On Linux the runtime watches it only for readability, which saves a
/// wakeup for each datagram that is sent.
#[cfg(target_os = "linux")]
type RegisteredSocket = tokio::io::unix::AsyncFd<UdpSocket>;
#[cfg(not(target_os = "linux"))]
type RegisteredSocket = tokio::net::UdpSocket;

/// A bound UDP socket. Sending never waits, because the kernel takes a datagram at once or not at all.
#[derive(Debug)]
pub(super) struct Udp {
    socket: RegisteredSocket,
    pub(super) address: SocketAddr,
    /// The socket for [`SendRoute::SecondPort`], which is opened at its first use. It is never read.
    second_socket: Option<UdpSocket>,
    /// The control message that sets the source address if the socket is bound to all addresses. Only Linux uses it;
    /// other systems choose the source address themselves.
    source_control: Option<Vec<u8>>,
    /// The datagrams that wait while the socket is corked. It is `None` if the kernel or a device takes no trains.
    train: Option<Train>,
    is_corked: bool,
}

impl Udp {
    pub(super) fn bind(address: SocketAddr, source: Option<IpAddr>) -> io::Result<Self> {
        let socket = open_socket(address, RECEIVE_BUFFER_BYTES)?;
        let ip = address.ip();
        let address = socket.local_addr()?;

        #[cfg(target_os = "linux")]
        #[allow(
            deprecated,
            reason = "its successor is unsafe, since a type could close its descriptor. A socket of std does not"
        )]
        let socket = RegisteredSocket::with_interest(socket, Interest::READABLE)?;
        #[cfg(not(target_os = "linux"))]
        let socket = RegisteredSocket::from_std(socket)?;

        let source = source.filter(|_| ip.is_unspecified() && cfg!(target_os = "linux"));
        Ok(Self {
            socket,
            address,
            second_socket: None,
            source_control: source.map(|source| packet_info(in_family_of(ip, source))),
            train: train::is_supported().then(Train::default),
            is_corked: false,
        })
    }

    pub(super) fn receive_buffer_size(&self) -> u64 {
        SockRef::from(&self.socket)
            .recv_buffer_size()
            .map_or(0, |bytes| bytes as u64)
    }

    pub(super) async fn readable(&self) {
        #[cfg(target_os = "linux")]
        let ready = std::future::poll_fn(|context| self.socket.poll_read_ready(context));
        #[cfg(not(target_os = "linux"))]
        let ready = self.socket.readable();
        // An error means that the runtime is shutting down, which also stops the agent's task.
        if ready.await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    #[cfg(target_os = "linux")]
    pub(super) fn receive(&self, buffer: &mut [u8]) -> Option<(usize, SocketAddr)> {
        // An error concerns the socket, not a datagram, so it is treated as "nothing to read". The next datagram shows
        // whether the error has passed.
        let read = |socket: &UdpSocket| socket.recv_from(buffer).map_err(|_| io::ErrorKind::WouldBlock.into());
        self.socket.try_io(Interest::READABLE, read).ok()
    }

    #[cfg(not(target_os = "linux"))]
    pub(super) fn receive(&self, buffer: &mut [u8]) -> Option<(usize, SocketAddr)> {
        match self.socket.try_recv_from(buffer) {
            Ok(received) => Some(received),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
            // This is how Windows reports that an earlier datagram reached a closed port. More datagrams may be
            // waiting, so the readiness is kept.
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => None,
            // This clears the readiness, so that a lasting error causes no busy loop.
            Err(_) => self
                .socket
                .try_io(Interest::READABLE, || Err(io::ErrorKind::WouldBlock.into()))
                .ok(),
        }
    }

    /// Sends a datagram. With `Routed`, the kernel chooses the source address. `NewPort` opens a port for this datagram
    /// only.
    pub(super) fn send(&mut self, route: SendRoute, to: SocketAddr, bytes: &[u8]) -> io::Result<usize> {
        if self.is_corked && route == SendRoute::Advertised {
            let joins_train = |udp: &mut Self| udp.train.as_mut().is_some_and(|train| train.push(to, bytes));
            if joins_train(self) || (self.send_train() && joins_train(self)) {
                return Ok(bytes.len());
            }
        }
        self.send_now(route, to, bytes)
    }

    /// Lets long datagrams wait for others, or sends those that wait.
    pub(super) fn set_corked(&mut self, is_corked: bool) {
        self.is_corked = is_corked;
        self.send_train();
    }

    /// Sends the datagrams that wait. Returns false if there are none. Any error makes them lost datagrams.
    fn send_train(&mut self) -> bool {
        const UDP_SEGMENT: [i32; 2] = [17, 103];

        let Some(to) = self.train.as_ref().and_then(Train::receiver) else {
            return false;
        };
        let mut train = self.train.take().expect("it has a receiver");

        let mut control = self.source_control.clone().unwrap_or_default();
        control.resize(control.len().next_multiple_of(size_of::<usize>()), 0);
        control.extend(control_message(UDP_SEGMENT, &(train.segment_len as u16).to_ne_bytes()));
        let receiver = SocketAddr::new(in_family_of(self.address.ip(), to.ip()), to.port()).into();
        let buffers = [IoSlice::new(&train.bytes)];
        let header = MsgHdr::new()
            .with_addr(&receiver)
            .with_buffers(&buffers)
            .with_control(&control);

        // A device without checksum offload, or with a shorter MTU, refuses a train but takes its datagrams.
        let mut is_refused = false;
        if SockRef::from(&self.socket)
            .sendmsg(&header, 0)
            .is_err_and(|error| error.kind() != io::ErrorKind::WouldBlock)
        {
            for datagram in train.bytes.chunks(train.segment_len) {
                is_refused |= self.send_now(SendRoute::Advertised, to, datagram).is_ok();
            }
        }

        train.clear();
        self.train = (!is_refused).then_some(train);
        true
    }

    fn send_now(&mut self, route: SendRoute, to: SocketAddr, bytes: &[u8]) -> io::Result<usize> {
        let ip = self.address.ip();
        let main = SockRef::from(&self.socket);
        let to = SocketAddr::new(in_family_of(ip, to.ip()), to.port());

        let socket = match (route, &mut self.second_socket) {
            (SendRoute::Routed, _) => return main.send_to(bytes, &to.into()),
            (SendRoute::NewPort, _) => return open_socket(SocketAddr::new(ip, 0), 0)?.send_to(bytes, to),
            (SendRoute::Advertised, _) => main,
            (SendRoute::SecondPort, Some(second)) => SockRef::from(&*second),
            (SendRoute::SecondPort, vacant) => SockRef::from(&*vacant.insert(open_socket(SocketAddr::new(ip, 0), 0)?)),
        };

        let to = to.into();
        let buffers = [IoSlice::new(bytes)];
        let Some(source) = &self.source_control else {
            return socket.send_to(bytes, &to);
        };
        let header = MsgHdr::new().with_addr(&to).with_buffers(&buffers).with_control(source);
        socket.sendmsg(&header, 0)
    }
}

fn open_socket(address: SocketAddr, receive_buffer: usize) -> io::Result<UdpSocket> {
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

/// Converts an IPv4 address to its IPv4-mapped form if the socket is an IPv6 socket, which takes only that form.
fn in_family_of(socket: IpAddr, ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(ip) if socket.is_ipv6() => ip.to_ipv6_mapped().into(),
        _ => ip,
    }
}

/// Builds Linux's control message that sets the source address and no interface. See cmsg(3), ip(7) and RFC 3542.
fn packet_info(source: IpAddr) -> Vec<u8> {
    // These are the values of `cmsg_level` and `cmsg_type`.
    const IP_PKTINFO: [i32; 2] = [0, 8];
    const IPV6_PKTINFO: [i32; 2] = [41, 50];

    let (kind, data) = match source {
        IpAddr::V4(ip) => (IP_PKTINFO, [[0; 4], ip.octets(), [0; 4]].concat()),
        IpAddr::V6(ip) => (IPV6_PKTINFO, [&ip.octets()[..], &[0; 4]].concat()),
    };
    control_message(kind, &data)
}

fn control_message(kind: [i32; 2], data: &[u8]) -> Vec<u8> {
    let len = size_of::<usize>() + size_of_val(&kind) + data.len();
    [&len.to_ne_bytes()[..], kind.map(i32::to_ne_bytes).as_flattened(), data].concat()
}
