//! Simulates rumor spreading by push-pull without rounds: each node calls one other node at the ticks of its own
//! Poisson clock of rate 1. The calls are simulated one by one, on one thread.

use super::bits::AtomicBitSet;
use crate::kernel::outcome::Outcome;
use crate::kernel::random::Stream;
use crate::kernel::strategy::Spec;

/// Simulates one run. The unit of time is the mean interval between two calls of a node.
pub(super) fn simulate(spec: &Spec, random: &mut Stream) -> Outcome {
    let nodes = spec.nodes;
    let knows = AtomicBitSet::new(spec.nodes);
    let mut outcome = Outcome::default();
    let mut time = 0.0;
    let mut informed = 1;
    knows.insert(0);
    outcome.reached.record(time, informed, nodes);
    outcome.traffic.out_max = 1;

    while informed < nodes {
        time += random.exponential() / nodes as f64;
        let caller = random.below(nodes);
        let called = random.other_node(caller, nodes);
        let caller_knows = knows.contains(caller);
        let called_knows = knows.contains(called);
        let arrives = !random.chance(spec.loss);

        outcome.traffic.datagrams += 1;
        outcome.traffic.rumor += u128::from(caller_knows);
        if caller_knows == called_knows || !arrives {
            continue;
        }

        if called_knows {
            outcome.traffic.datagrams += 1;
            outcome.traffic.rumor += 1;
            if random.chance(spec.loss) {
                continue;
            }
        }

        informed += u64::from(knows.insert(if called_knows { caller } else { called }));
        outcome.reached.record(time, informed, nodes);
    }

    outcome
}
