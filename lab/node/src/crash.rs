//! Ends the process of a node that was ordered to crash.
//!
//! A node holds the datagrams that it has sent for as long as a delay or the emulated network keeps them *on the wire*.
//! A crash cannot call them back, so the silent node sends each at its time before it exits.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use bytes::Bytes;
use gossip_core::Instant;
use gossip_records::control::Report;
use tokio::time::sleep;

use crate::laboratory::Laboratory;
use crate::node::{NodeError, now};
use crate::records::Reports;

/// The exit code of a node that was ordered to crash. Shells report the same code for a process killed by SIGKILL.
const EXIT_CODE: i32 = 137;

/// The time limit for the node's address to become free.
const BIND_TIMEOUT: Duration = Duration::from_secs(1);

/// A datagram that had left the node's link when the node crashed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DatagramOnWire {
    /// The time from the crash until the datagram arrives.
    pub(crate) remaining: Duration,
    pub(crate) to: SocketAddr,
    pub(crate) bytes: Bytes,
}

/// A crash, with the datagrams that it has left on the wire.
#[derive(Debug)]
pub(crate) struct Crash {
    /// The real time of the crash.
    at: Instant,
    /// The datagrams, in the order of their arrival.
    on_wire: Vec<DatagramOnWire>,
}

impl Crash {
    pub(crate) fn new(at: Instant, on_wire: Vec<DatagramOnWire>) -> Self {
        Self { at, on_wire }
    }
}

/// Exits if the node has crashed with nothing on the wire.
pub(crate) fn exit_if_finished(laboratory: &Laboratory) {
    if laboratory
        .lock()
        .crash
        .as_ref()
        .is_some_and(|crash| crash.on_wire.is_empty())
    {
        exit();
    }
}

/// Reports the crash to the master, sends what is on the wire from `address`, and exits. The caller has given up its
/// socket. Returns only if the address cannot be bound again.
pub(crate) async fn finish(laboratory: &Laboratory, address: SocketAddr, reports: &Reports) -> NodeError {
    let (at, on_wire) = {
        let mut state = laboratory.lock();
        let crash = state.crash.as_mut().expect("the node has crashed");
        (crash.at, std::mem::take(&mut crash.on_wire))
    };
    let longest = on_wire.last().map_or(Duration::ZERO, |datagram| datagram.remaining);
    reports.send(Report::Crashed { on_wire_ns: longest.as_nanos() as u64 });

    let socket = loop {
        match UdpSocket::bind(address) {
            Ok(socket) => break socket,
            Err(cause) if now().since(at) > BIND_TIMEOUT => return NodeError::Rebind { address, cause },
            // An agent's address becomes free once its task has dropped the socket.
            Err(_) => sleep(Duration::from_millis(1)).await,
        }
    };

    for DatagramOnWire { remaining, to, bytes } in on_wire {
        let wait = remaining.saturating_sub(now().since(at));
        if !wait.is_zero() {
            sleep(wait).await;
        }
        let _ = socket.send_to(&bytes, to);
    }
    exit()
}

/// The node exits instead of killing itself, because process 1 of a container cannot send SIGKILL to itself.
fn exit() -> ! {
    std::process::exit(EXIT_CODE)
}
