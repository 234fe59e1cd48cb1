//! Defines the `Observer` trait, through which tests and experiments watch a simulated cluster.

mod journal;

use std::time::Duration;

use gossip_core::raw::{Input, InputError, Outcome};
use gossip_core::{Address, Event, Instant};

use crate::addresses::NodeId;
use crate::network::{Cause, Fate};

pub use journal::{Captured, Delivery, HostJournal, Journal};

/// The result with which a node has handled an input.
pub type Handled<A> = Result<Outcome<A>, InputError>;

/// A change in the state of a simulated process. The node inside the process reports its own [`Event`]s separately.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lifecycle {
    /// The process started for the first time.
    Started,
    /// The process was restarted.
    Restarted,
    /// The node gets the command to join.
    Joining,
    /// The node gets the command to leave. It reports [`Event::Left`] once it has left.
    Leaving,
    /// The process crashed.
    Crashed,
    /// The process is paused.
    Paused,
    /// The process continues after a pause.
    Resumed,
    /// Datagrams from and to the host are lost for a time.
    Disconnected,
    /// The process lacks processor time from now on.
    Starved,
    /// From now on, the process takes some time to handle each datagram.
    Slowed,
    /// The process is neither starved nor slow any more.
    StarvingEnded,
    /// The fault models began to apply a fault to the host.
    Impaired {
        /// The number that identifies the fault.
        fault: u32,
    },
    /// A fault that the fault models applied has ended by itself.
    FaultEnded {
        /// The number that identifies the fault.
        fault: u32,
    },
    /// All faults that the fault models applied to the host were removed.
    Healed,
}

/// Observes a simulated cluster. Calls are dispatched statically, so methods that do nothing cost nothing.
///
/// `now` is the virtual time since the beginning of the run.
pub trait Observer<A: Address> {
    /// Called when a node reports an event to its application.
    fn on_event(&mut self, now: Duration, node: NodeId, event: &Event<A>) {
        let _ = (now, node, event);
    }

    /// Called when a node gets an input. `local` is the time on the node's own clock. A node's behaviour is determined
    /// by the sequence of its inputs.
    fn on_input(&mut self, now: Duration, local: Instant, node: NodeId, input: &Input<'_, A>) {
        let _ = (now, local, node, input);
    }

    /// Called when a node has sent a datagram. `fate` says whether the datagram is on its way or was dropped at once.
    fn on_sent(&mut self, now: Duration, from: NodeId, to: A, bytes: &[u8], fate: Fate) {
        let _ = (now, from, to, bytes, fate);
    }

    /// Called when a node has received a datagram and handled it with `result`.
    fn on_delivered(&mut self, now: Duration, from: A, to: NodeId, bytes: &[u8], result: &Handled<A>) {
        let _ = (now, from, to, bytes, result);
    }

    /// Called when a datagram that was already on its way is lost.
    fn on_lost(&mut self, now: Duration, from: A, to: NodeId, bytes: &[u8], cause: Cause) {
        let _ = (now, from, to, bytes, cause);
    }

    /// Called when the state of a process changes.
    fn on_lifecycle(&mut self, now: Duration, node: NodeId, lifecycle: Lifecycle) {
        let _ = (now, node, lifecycle);
    }
}

/// An observer that does nothing.
impl<A: Address> Observer<A> for () {}

/// Two observers, called one after the other.
impl<A: Address, O: Observer<A>, P: Observer<A>> Observer<A> for (O, P) {
    fn on_event(&mut self, now: Duration, node: NodeId, event: &Event<A>) {
        self.0.on_event(now, node, event);
        self.1.on_event(now, node, event);
    }

    fn on_input(&mut self, now: Duration, local: Instant, node: NodeId, input: &Input<'_, A>) {
        self.0.on_input(now, local, node, input);
        self.1.on_input(now, local, node, input);
    }

    fn on_sent(&mut self, now: Duration, from: NodeId, to: A, bytes: &[u8], fate: Fate) {
        self.0.on_sent(now, from, to, bytes, fate);
        self.1.on_sent(now, from, to, bytes, fate);
    }

    fn on_delivered(&mut self, now: Duration, from: A, to: NodeId, bytes: &[u8], result: &Handled<A>) {
        self.0.on_delivered(now, from, to, bytes, result);
        self.1.on_delivered(now, from, to, bytes, result);
    }

    fn on_lost(&mut self, now: Duration, from: A, to: NodeId, bytes: &[u8], cause: Cause) {
        self.0.on_lost(now, from, to, bytes, cause);
        self.1.on_lost(now, from, to, bytes, cause);
    }

    fn on_lifecycle(&mut self, now: Duration, node: NodeId, lifecycle: Lifecycle) {
        self.0.on_lifecycle(now, node, lifecycle);
        self.1.on_lifecycle(now, node, lifecycle);
    }
}
