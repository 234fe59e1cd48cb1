//! The place between node and socket, for programs that measure or disturb an agent.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::{Input, InputError, Instant, Outcome, Request, Setup};

use crate::Counters;

/// Observer between a node and its socket. The driver calls it and waits, so it must be quick.
///
/// All methods have a default that changes nothing. With a UDP socket on Linux, times are readings of `CLOCK_BOOTTIME`,
/// so those of several processes on one machine can be compared. Otherwise they count from the agent's start.
/// [`clock`](Self::clock) can change them.
pub trait Hook: Send {
    /// Receives all that the node is given and gives back, in order.
    fn observe(&mut self, _at: Instant, _step: Step<'_>) {}

    /// Receives each datagram before the socket (`Way::Out`) or the node (`Way::In`) does. With true the hook takes it.
    /// Then it is lost, unless [`release`](Self::release) returns it.
    fn intercept(&mut self, _at: Instant, _way: Way, _peer: SocketAddr, _bytes: &[u8]) -> bool {
        false
    }

    /// Returns a datagram whose time has come. The driver asks again until it gets `None`, whenever it is awake.
    fn release(&mut self, _at: Instant) -> Option<(Way, SocketAddr, Bytes)> {
        None
    }

    /// Returns the time at which to call [`release`](Self::release), unless something else happens before.
    fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    /// Returns the time that the agent takes for `now`. It must not run backwards.
    fn clock(&mut self, now: Instant) -> Instant {
        now
    }
}

/// The hook of an agent that nobody observes.
impl Hook for () {}

/// Direction of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// To this agent.
    In,
    /// From this agent.
    Out,
}

/// Something between driver and node.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Step<'a> {
    /// The node is made: the first step. The values make it again, for a replay.
    Start {
        /// Configuration of the protocol.
        config: &'a gossip_core::Config,
        /// Everything that distinguishes this node from others.
        setup: &'a Setup<'a, SocketAddr>,
        /// Snapshot and its age, if the node was restored from one.
        snapshot: Option<(&'a [u8], Duration)>,
        /// Size of the socket's receive buffer that the kernel granted, bytes.
        receive_buffer: u64,
    },
    /// The node is about to get an input.
    Input(&'a Input<'a, SocketAddr>),
    /// Its result. For an event that was started here, it has the identity.
    Result(&'a Result<Outcome<SocketAddr>, InputError>),
    /// The node reports an event. The time is that at which the datagram was read that caused it.
    Event(&'a gossip_core::Event<SocketAddr>),
    /// The driver has taken all events and datagrams that followed from an input. Each datagram has passed
    /// [`Hook::intercept`].
    Drained,
    /// The agent ends: the last step.
    End {
        /// The last counts.
        counters: &'a Counters,
    },
    /// The node is about to get a request. No result follows.
    Request(&'a Request<SocketAddr>),
}
