//! Simulates rumor spreading node by node, by push-pull with one call per round. A node takes only one of the calls
//! that reach it in a round, chosen uniformly, and ignores the others. A call may go to any node, including the caller;
//! see [`Strategy::OneAnswer`](crate::kernel::Strategy::OneAnswer).

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::Protocol;
use super::uniform::sent_traffic;
use super::world::{RoundResult, World};

/// The call that each node takes.
pub(super) struct OneAnswerProtocol {
    /// For each node, the best call so far, or 0 if there is none. The upper 32 bits are a random rank, and the lower
    /// 32 bits are the caller. The greatest value wins, which is a uniform choice except for ties of ranks (probability
    /// 2⁻³²).
    taken_calls: Vec<AtomicU64>,
}

impl OneAnswerProtocol {
    pub(super) fn new(nodes: u64) -> Self {
        Self {
            taken_calls: (0..nodes).map(|_| AtomicU64::new(0)).collect(),
        }
    }
}

impl Protocol for OneAnswerProtocol {
    fn round(&mut self, world: &World) -> RoundResult {
        // In phase 1 all nodes call, and in phase 2 each handles the call that it took.
        world.map_chunks(1, |words, mut stream| {
            for node in words.start * 64..(words.end * 64).min(world.nodes) {
                let called = stream.below(world.nodes);
                if world.draw_arrival(&mut stream) {
                    world.count_arrival(called);
                    // The rank is never 0, so that a call from node 0 differs from no call.
                    let rank = stream.bits() >> 32 | 1;
                    self.taken_calls[called as usize].fetch_max(rank << 32 | node, Relaxed);
                }
            }
        });

        let mut result = RoundResult::sum(world.map_chunks(2, |words, mut stream| {
            let mut answers = 0;
            let mut learnt = 0;
            for node in words.start * 64..(words.end * 64).min(world.nodes) {
                let call = self.taken_calls[node as usize].swap(0, Relaxed);
                if call == 0 {
                    continue;
                }

                let caller = call & u64::from(u32::MAX);
                match (
                    world.informed_before.contains(caller),
                    world.informed_before.contains(node),
                ) {
                    (true, false) => learnt += u64::from(world.informed_after.insert(node)),
                    (false, true) => {
                        answers += 1;
                        world.count_answer(node);
                        if world.draw_arrival(&mut stream) {
                            world.count_arrival(caller);
                            learnt += u64::from(world.informed_after.insert(caller));
                        }
                    }
                    (true, true) | (false, false) => {}
                }
            }
            RoundResult { traffic: sent_traffic(answers, answers, 1), learnt }
        }));

        // Every node makes one call, and the calls of informed nodes carry the rumor.
        result.traffic.add(sent_traffic(world.informed(), world.nodes, 1));
        result
    }
}
