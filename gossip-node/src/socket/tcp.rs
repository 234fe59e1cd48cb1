//! Opens the TCP port at which an agent takes long messages, or all its traffic if it gossips over TLS.

use std::io;
use std::net::{Ipv6Addr, SocketAddr};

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
