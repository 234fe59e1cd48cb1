//! The Markov chain of rumor spreading by push-pull, in which each node has a fixed fan-out from a heavy-tailed
//! distribution. Nodes with the same fan-out form a class, and the state is the number of uninformed nodes in each
//! class.
//!
//! The sizes of the classes are drawn once, from a multinomial distribution. There are n nodes, of which U are
//! uninformed. The class with fan-out c has N_c nodes, of which U_c are uninformed. A datagram is lost with probability
//! p, and a pull fails with probability f. Occ(M, U) is the number of bins that M random balls hit among U bins. One
//! round is:
//!
//! ```text
//! M ~ Bin(Σ c·(N_c − U_c), (1−p)·U/(n−1))        pushes that arrive at uninformed nodes
//! D ~ Occ(M, U); (D_c) ~ hypergeometric split of D over (U_c)
//! S_c ~ Bin(U_c − D_c, f^c)                       of the others, those whose pulls all fail
//! U_c ← S_c
//! ```
//!
//! The fan-outs are powers of two, so there are at most 62 classes. With a *budget*, they are rescaled to that mean
//! number of calls per node and round. A rescaled fan-out is rounded up or down, which splits each class in two.

use super::Chain;
use super::binomial::{binomial, hypergeometric};
use super::count::RoundProbabilities;
use super::occupancy::Occupancy;
use crate::kernel::outcome::Traffic;
use crate::kernel::random::Stream;
use crate::kernel::strategy::{HeavyTail, Spec};

/// The state of the chain, with one count for each class.
pub(super) struct HeavyTailChain {
    nodes: u64,
    loss: f64,
    classes: Vec<FanoutClass>,
}

/// The nodes that have the same fan-out.
#[derive(Debug, Clone, Copy)]
struct FanoutClass {
    fanout: u64,
    nodes: u64,
    uninformed: u64,
}

impl HeavyTailChain {
    /// Draws the size of each class, and the class of the node that starts the rumor.
    pub(super) fn new(spec: &Spec, tail: &HeavyTail, stream: &mut Stream) -> Self {
        let mut unassigned = spec.nodes;
        let mut remaining_share = 1.0_f64;
        let mut classes = Vec::new();
        let distribution = rescaled_classes(tail, spec.nodes);
        for (index, &(probability, fanout)) in distribution.iter().enumerate() {
            let is_last = index + 1 == distribution.len();
            let nodes = if is_last {
                unassigned
            } else {
                binomial(unassigned.into(), (probability / remaining_share).min(1.0), stream) as u64
            };
            classes.push(FanoutClass { fanout, nodes, uninformed: nodes });
            unassigned -= nodes;
            // Sum the remaining probabilities from the end, because a subtraction would lose the precision of the tail.
            remaining_share = distribution[index + 1..]
                .iter()
                .rev()
                .map(|&(probability, _)| probability)
                .sum();
        }
        classes.retain(|class| class.nodes > 0);

        let mut origin = stream.below(spec.nodes);
        for class in &mut classes {
            if origin < class.nodes {
                class.uninformed -= 1;
                break;
            }
            origin -= class.nodes;
        }

        Self { nodes: spec.nodes, loss: spec.loss, classes }
    }

    /// Distributes `hit` nodes over the classes, as a uniform choice among all uninformed nodes would. Returns the
    /// number for each class.
    fn split_hits(&self, mut hit: u64, stream: &mut Stream) -> Vec<u64> {
        let mut remaining = self.uninformed();
        let split = self.classes.iter().map(|class| {
            let class_hit = hypergeometric(remaining, class.uninformed, hit, stream);
            remaining -= class.uninformed;
            hit -= class_hit;
            class_hit
        });
        split.collect()
    }
}

/// Returns the probability and the fan-out of each class after rescaling. A fractional fan-out is split between the two
/// nearest whole numbers.
fn rescaled_classes(tail: &HeavyTail, nodes: u64) -> Vec<(f64, u64)> {
    let scale = tail.scale(nodes);
    let classes = tail.classes(nodes).into_iter().flat_map(|(probability, fanout)| {
        let fanout = fanout as f64 * scale;
        let whole = fanout.floor();
        let fraction = fanout - whole;
        [
            (probability * (1.0 - fraction), whole as u64),
            (probability * fraction, whole as u64 + 1),
        ]
    });
    classes.filter(|&(probability, _)| probability > 0.0).collect()
}

impl Chain for HeavyTailChain {
    fn uninformed(&self) -> u64 {
        self.classes.iter().map(|class| class.uninformed).sum()
    }

    fn round(&mut self, stream: &mut Stream) -> Traffic {
        let uninformed = self.uninformed();
        let probabilities = RoundProbabilities::new(self.nodes, uninformed, self.loss);
        let mut traffic = Traffic {
            // The last class has the largest fan-out.
            out_max: self.classes.last().map_or(0, |class| class.fanout),
            ..Traffic::default()
        };

        let calls = |nodes: u64, class: &FanoutClass| u128::from(nodes) * u128::from(class.fanout);
        let pushes = self
            .classes
            .iter()
            .map(|class| calls(class.nodes - class.uninformed, class))
            .sum();
        traffic.rumor = pushes;
        traffic.datagrams = pushes;
        let balls = binomial(pushes, probabilities.push, stream);
        let hit = self.split_hits(Occupancy { balls, bins: uninformed }.sample(stream), stream);

        for (class, hit) in self.classes.iter_mut().zip(hit) {
            let pulls = probabilities.draw_pulls(hit, class.uninformed - hit, class.fanout, stream);
            traffic.rumor += pulls.answers;
            traffic.datagrams += calls(class.uninformed, class) + pulls.answers;
            class.uninformed -= hit + pulls.learnt;
        }
        traffic
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::strategy::{Cap, Strategy};

    #[test]
    fn nodes_are_dealt_out_to_the_classes_and_one_of_them_starts() {
        for nodes in [2, 100, 1_000_000_000_000_000_000] {
            let tail = HeavyTail { beta: 2.5, cap: Cap::None, budget: None };
            let spec = Spec {
                strategy: Strategy::HeavyTail(tail),
                nodes,
                loss: 0.0,
                seed: 1,
            };
            let chain = HeavyTailChain::new(&spec, &tail, &mut Stream::new(1));
            assert_eq!(chain.classes.iter().map(|class| class.nodes).sum::<u64>(), nodes);
            assert_eq!(chain.uninformed(), nodes - 1);
            assert!(chain.classes.windows(2).all(|pair| pair[0].fanout < pair[1].fanout));
        }
    }

    #[test]
    fn a_rescaled_law_keeps_the_budget() {
        let tail = HeavyTail { beta: 2.5, cap: Cap::At(100), budget: Some(3.3) };
        let law = rescaled_classes(&tail, 1000);
        let (sum, mean) = law
            .iter()
            .fold((0.0, 0.0), |(sum, mean), &(p, c)| (sum + p, mean + p * c as f64));
        assert!((sum - 1.0).abs() < 1e-12 && (mean - 3.3).abs() < 1e-12, "{sum} {mean}");
    }
}
