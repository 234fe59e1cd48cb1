//! A fault with its links and its end: what the simulator, a node and the reflector are told to start.

use serde::{Deserialize, Serialize};

use crate::spec::{Delay, Direction, DropNext, Loss, Span};
use crate::{Bandwidth, Burst};

/// The effect of a fault on a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Effect {
    /// It may be lost: independently of the others, or in bursts.
    Loss(Loss, Option<Burst>),
    /// It is delayed.
    Delay(Delay),
    /// The next ones are dropped.
    DropNext(DropNext),
    /// It is dropped because the node sleeps. This affects all links.
    Sleep,
    /// It is dropped because of a partition, in one direction or in both.
    Block(Option<Direction>),
    /// It waits for a link of limited bandwidth.
    Bandwidth(Bandwidth),
}

/// A fault of one node. `P` identifies its peers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Fault<P> {
    /// Its effect.
    pub effect: Effect,
    /// The peers whose links it affects. `None` means all.
    pub peers: Option<Vec<P>>,
    /// Time after which it ends. `None` means that it lasts until it is healed or used up.
    pub duration: Option<Span>,
}

impl<P> Fault<P> {
    /// Makes a fault of all links that has no end.
    #[must_use]
    pub fn new(effect: Effect) -> Self {
        Self { effect, peers: None, duration: None }
    }

    /// Returns the same fault with other identities of the peers.
    #[must_use]
    pub fn map<Q>(&self, convert: impl FnMut(&P) -> Q) -> Fault<Q> {
        let peers = self.peers.as_ref().map(|peers| peers.iter().map(convert).collect());
        Fault { effect: self.effect, peers, duration: self.duration }
    }
}
