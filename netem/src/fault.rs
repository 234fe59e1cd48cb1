//! Describes a network fault: its effect, the links that it affects, and its duration.
//!
//! In the laboratory's experiments, faults are started in this form in the simulator, in a real node, and in the
//! reflector, which injects faults in the network outside the nodes.

use serde::{Deserialize, Serialize};

use crate::spec::{Delay, Direction, DropNext, Loss, Span};
use crate::{Bandwidth, Burst};

/// The effect of a fault on a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// The datagram may be lost. Losses come in bursts if a `Burst` is given, and are independent of each other
    /// otherwise.
    Loss(Loss, Option<Burst>),
    /// The datagram is delayed.
    Delay(Delay),
    /// The next few datagrams are dropped.
    DropNext(DropNext),
    /// The datagram is dropped because the node sleeps. A sleep affects all links.
    Sleep,
    /// The datagram is dropped because of a partition. The partition blocks the given direction, or both directions if
    /// it is `None`.
    Block(Option<Direction>),
    /// The datagram waits in the queue of a link with limited bandwidth.
    Bandwidth(Bandwidth),
    /// A datagram in this direction is delayed by an exponentially distributed time with this mean.
    ExponentialDelay(Span, Direction),
    /// The datagram waits because the node is stopped. The models only keep the time of such a fault: the caller asks
    /// [`Netem::is_paused`](crate::Netem::is_paused), and queues the datagrams itself.
    Pause,
}

/// A fault of one node. `P` is the type that identifies the node's peers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Fault<P> {
    /// The effect of the fault on datagrams.
    pub effect: Effect,
    /// The peers whose links the fault affects. `None` means all peers.
    pub peers: Option<Vec<P>>,
    /// The time after which the fault ends. `None` means that it lasts until it is healed or, for `DropNext`, until it
    /// has dropped all its datagrams.
    pub duration: Option<Span>,
}

impl<P> Fault<P> {
    /// Creates a fault that affects all links and has no time limit.
    #[must_use]
    pub fn new(effect: Effect) -> Self {
        Self { effect, peers: None, duration: None }
    }

    /// Returns a copy of the fault in which `convert` has translated the identity of each peer.
    #[must_use]
    pub fn map<Q>(&self, convert: impl FnMut(&P) -> Q) -> Fault<Q> {
        let peers = self.peers.as_ref().map(|peers| peers.iter().map(convert).collect());
        Fault {
            effect: self.effect,
            peers,
            duration: self.duration,
        }
    }
}
