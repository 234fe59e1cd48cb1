//! The `Hook` trait, through which a program observes an agent or injects faults such as loss and delay.
//!
//! A hook sits between the node and the socket. The driver calls it. The project's laboratory attaches to agents in
//! this way.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::Instant;
use gossip_core::raw::{Input, InputError, Outcome, Request, Setup};

use crate::Counters;

/// An observer between a node and its socket. The agent's event loop calls it synchronously, so it must be quick.
///
/// All methods have a default that changes nothing. With a UDP socket on Linux, times are readings of `CLOCK_BOOTTIME`,
/// so the times of several processes on one machine can be compared. Otherwise times count from the agent's start.
/// [`clock`](Self::clock) can change them.
pub trait Hook: Send {
    /// Observes every input and output of the node, in order.
    fn observe(&mut self, _at: Instant, _step: Step<'_>) {}

    /// Sees each datagram before the socket (`Out`) or the node (`In`) does. Returns true to take the
    /// datagram, which is then lost unless [`release`](Self::release) returns it later.
    fn intercept(&mut self, _at: Instant, _way: DatagramDirection, _peer: SocketAddr, _bytes: &[u8]) -> bool {
        false
    }

    /// Returns an intercepted datagram that is now due, with its direction and peer. Each time the driver wakes up, it
    /// calls this method until the result is `None`.
    fn release(&mut self, _at: Instant) -> Option<(DatagramDirection, SocketAddr, Bytes)> {
        None
    }

    /// Returns the latest time at which the driver is to call [`release`](Self::release) again, or `None` if there is
    /// no such deadline.
    fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    /// Returns true while the hook lets nothing pass between this agent and `peer`. The agent then keeps no idle
    /// connection with that member, so that neither learns across the cut that the other was killed.
    fn cuts_off(&mut self, _at: Instant, _peer: SocketAddr) -> bool {
        false
    }

    /// Maps the real time `now` to the time that the agent uses. The result must never run backwards.
    fn clock(&mut self, now: Instant) -> Instant {
        now
    }
}

/// The hook that does nothing, for an agent that nobody observes.
impl Hook for () {}

/// Direction of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DatagramDirection {
    /// To this agent.
    In,
    /// From this agent.
    Out,
}

/// One step in the interaction between the driver and the node, as a hook observes it.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Step<'a> {
    /// The node is created. This is always the first step. Its values suffice to recreate the node for a replay.
    Start {
        /// Configuration of the protocol.
        config: &'a gossip_core::Config,
        /// Everything that distinguishes this node from others.
        setup: &'a Setup<'a, SocketAddr>,
        /// Snapshot and its age, if the node was restored from one.
        snapshot: Option<(&'a [u8], Duration)>,
        /// The size of the socket's receive buffer that the kernel granted, in bytes.
        receive_buffer: u64,
    },
    /// The node is about to get an input.
    Input(&'a Input<'a, SocketAddr>),
    /// The result of the preceding input. If the input started an event, the result has that event's id.
    Result(&'a Result<Outcome<SocketAddr>, InputError>),
    /// The node reports an event. If a datagram caused it, the step's time is when that datagram was read.
    Event(&'a gossip_core::Event<SocketAddr>),
    /// The driver has taken all events and datagrams that followed from an input. Each datagram has passed
    /// [`Hook::intercept`].
    Drained,
    /// The agent ends. This is always the last step.
    End {
        /// The final values of the counters.
        counters: &'a Counters,
    },
    /// The node is about to get a request, a kind of command that is not an [`Input`]. No result follows.
    Request(&'a Request<SocketAddr>),
}
