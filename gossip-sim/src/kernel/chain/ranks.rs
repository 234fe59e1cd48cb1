//! The Markov chain of rumor spreading by push-pull with one call per round to skewed partners: the lower a node's
//! rank, the more often it is called. Neighbouring ranks form a class, and the state is the number of uninformed nodes
//! in each class.
//!
//! A node of class c is called with probability w_c, and a datagram is lost with probability p. With I informed nodes,
//! which together are called with probability W, each uninformed node of that class stays uninformed with probability
//!
//! ```text
//! (1 − (1−p)·w_c)^I · (1 − (1−p)²·W)      no push arrives, and its pull fails
//! ```
//!
//! This chain is not exact, for two reasons. The nodes of a class share their mean probability. And beyond
//! [`EXACT_PUSHES_MAX`] informed nodes, pushes hit the nodes independently, although their number is fixed.

use super::Chain;
use super::binomial::binomial;
use crate::kernel::outcome::Traffic;
use crate::kernel::random::Stream;
use crate::kernel::skewed::{Skewed, draw_partner, share_below};

/// Up to this many informed nodes, each push is drawn individually.
const EXACT_PUSHES_MAX: u64 = 64;
/// Each rank below this limit has a class of its own. Above the limit, a class is at most half as wide as its first
/// rank.
const SINGLETON_CLASSES: u64 = 16;
/// No class has more nodes than the cluster's size divided by this number. With loss, the last nodes to learn are the
/// least called ones, so the end of a run depends on small differences between them.
const CLASS_WIDTH_DIVISOR: u64 = 32;

/// The state of the chain, with one count for each class.
#[derive(Debug, Clone)]
pub(in crate::kernel) struct RankChain {
    nodes: u64,
    loss: f64,
    classes: Vec<RankClass>,
}

/// The nodes of consecutive ranks, from `first_rank` on.
#[derive(Debug, Clone, Copy)]
struct RankClass {
    first_rank: u64,
    nodes: u64,
    uninformed: u64,
    /// Probability that a call goes to one given node.
    call_probability: f64,
    /// Logarithm of the probability that one push does not inform that node.
    log_missed: f64,
}

impl RankChain {
    /// Creates the classes. No node is informed yet.
    pub(in crate::kernel) fn new(&Skewed { nodes, loss, .. }: &Skewed) -> Self {
        let mut classes = Vec::new();
        let mut first_rank = 0;
        while first_rank < nodes {
            let width = if first_rank < SINGLETON_CLASSES {
                1
            } else {
                (first_rank / 2)
                    .min(nodes / CLASS_WIDTH_DIVISOR)
                    .clamp(1, nodes - first_rank)
            };
            // `share_below` is the probability that a call goes to a rank below the given one.
            let call_probability =
                (share_below(first_rank + width, nodes) - share_below(first_rank, nodes)) / width as f64;
            let log_missed = libm::log1p(-(1.0 - loss) * call_probability);
            classes.push(RankClass {
                first_rank,
                nodes: width,
                uninformed: width,
                call_probability,
                log_missed,
            });
            first_rank += width;
        }
        Self { nodes, loss, classes }
    }

    /// Informs the node of a rank, unless it is informed already. The chain has only counts, so it assumes that the
    /// informed nodes of a class are a uniform choice.
    pub(in crate::kernel) fn inform(&mut self, rank: u64, stream: &mut Stream) {
        let index = self.classes.partition_point(|class| class.first_rank <= rank) - 1;
        let class = &mut self.classes[index];
        class.uninformed -= u64::from(stream.below(class.nodes) < class.uninformed);
    }

    /// Returns the probability that a call goes to one of the nodes that `count` counts.
    fn call_probability(&self, count: impl Fn(&RankClass) -> u64) -> f64 {
        self.classes
            .iter()
            .map(|class| class.call_probability * count(class) as f64)
            .sum()
    }
}

impl Chain for RankChain {
    fn uninformed(&self) -> u64 {
        self.classes.iter().map(|class| class.uninformed).sum()
    }

    fn round(&mut self, stream: &mut Stream) -> Traffic {
        let both_arrive = (1.0 - self.loss) * (1.0 - self.loss);
        // The probability and its complement are summed separately, because a subtraction would lose all precision
        // near 1.
        let answered = both_arrive * self.call_probability(|class| class.nodes - class.uninformed);
        let unanswered = (1.0 - both_arrive) + both_arrive * self.call_probability(|class| class.uninformed);

        let mut pushes = self.nodes - self.uninformed();
        if pushes <= EXACT_PUSHES_MAX {
            for _ in 0..std::mem::take(&mut pushes) {
                if !stream.chance(self.loss) {
                    self.inform(draw_partner(self.nodes, stream), stream);
                }
            }
        }

        for class in self.classes.iter_mut().filter(|class| class.uninformed > 0) {
            let log_missed = class.log_missed * pushes as f64;
            let missed = libm::exp(log_missed);
            let trials = u128::from(class.uninformed);
            let still_uninformed = if missed * unanswered < 0.5 {
                binomial(trials, missed * unanswered, stream)
            } else {
                trials - binomial(trials, missed * answered - libm::expm1(log_missed), stream)
            };
            class.uninformed = still_uninformed as u64;
        }

        // This chain does not count traffic.
        Traffic::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_classes_have_every_node_and_every_call() {
        for nodes in [2, 17, 100, 12_345, 1_000_000_000_000_000_000] {
            // The cluster has no loss, and the seed 1.
            let chain = RankChain::new(&Skewed::new(nodes, 0.0, 1).unwrap());
            assert_eq!(chain.uninformed(), nodes);
            assert!((chain.call_probability(|class| class.nodes) - 1.0).abs() < 1e-12);
            assert!(chain.classes.len() < 150, "{}", chain.classes.len());
        }
    }
}
