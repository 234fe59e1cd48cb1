//! Simulates rumor spreading by push-pull node by node, with a fan-out that grows with the rumor's age. Informed nodes
//! make more calls in each round, and uninformed nodes always make one.

use super::Protocol;
use super::fanout::Fanout;
use super::uniform::UniformCalls;
use super::world::{RoundResult, World};
use crate::kernel::strategy::aged_fanout;

pub(super) struct AgingProtocol {
    nodes: u64,
    uniform: UniformCalls,
}

impl AgingProtocol {
    pub(super) fn new(nodes: u64) -> Self {
        Self {
            nodes,
            uniform: UniformCalls {
                fanout: Fanout::Same(1),
                pull_fanout: Some(Fanout::Same(1)),
                push: true,
                pull: true,
            },
        }
    }
}

impl Protocol for AgingProtocol {
    fn round(&mut self, world: &World) -> RoundResult {
        self.uniform.fanout = Fanout::Same(aged_fanout(self.nodes, world.round).into());
        self.uniform.round(world)
    }
}
