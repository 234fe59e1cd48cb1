//! Simulates rumor spreading by push-pull node by node, with a fan-out that grows with the rumor's age. Informed nodes
//! make more calls in each round, and uninformed nodes always make one.

use super::Protocol;
use super::fanout::Fanout;
use super::uniform::Uniform;
use super::world::{Done, World};
use crate::kernel::strategy::aged_fanout;

pub(super) struct Aging {
    nodes: u64,
    uniform: Uniform,
}

impl Aging {
    pub(super) fn new(nodes: u64) -> Self {
        Self {
            nodes,
            uniform: Uniform {
                fanout: Fanout::Same(1),
                asks: Some(Fanout::Same(1)),
                push: true,
                pull: true,
            },
        }
    }
}

impl Protocol for Aging {
    fn round(&mut self, world: &World) -> Done {
        self.uniform.fanout = Fanout::Same(aged_fanout(self.nodes, world.round).into());
        self.uniform.round(world)
    }
}
