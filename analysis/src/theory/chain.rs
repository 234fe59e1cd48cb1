//! Simulates gossip in synchronous rounds on the complete graph, as an exact Markov chain. Each call goes to a member
//! that is drawn at random for that call. The chain is a reference model, and is never compared with an unsynchronised
//! cluster.
//!
//! The state is the number I of informed nodes, which leaves U = n − I uninformed ones. With the fan-out k and the loss
//! probability p, one round is:
//!
//! ```text
//! M ~ Bin(I·k, (1−p)·U/(n−1))             (1) pushes that arrive at uninformed nodes
//! D = number of distinct nodes hit         (2) M balls into U bins
//! P ~ Bin(U−D, 1−(1−(1−p)²·I/(n−1))^k)    (3) pulls that succeed
//! I ← I + D + P                            (4)
//! ```
//!
//! Push leaves out (3), pull leaves out (1) and (2). References: Frieze and Grimmett 1985 and Pittel 1987 (push),
//! Karp, Schindelhauer, Shenker and Vöcking, FOCS 2000 (push-pull).

use rand_core::Rng;
use rand_distr::{Binomial, Distribution};

use crate::stats::below;

/// Direction in which a call spreads the rumor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// The caller informs the node that it calls.
    Push,
    /// The called node informs the caller.
    Pull,
    /// The rumor spreads in both directions.
    PushPull,
}

/// A round-based protocol on the complete graph.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Chain {
    /// Number of nodes, at least 2.
    pub nodes: u64,
    /// Calls per node and round.
    pub fanout: u32,
    /// Probability that one datagram is lost.
    pub loss: f64,
    /// Direction of the calls.
    pub direction: Direction,
}

/// The number of rounds after which a simulation gives up. Any chain that can end does so far earlier.
const ROUNDS_MAX: u32 = 100_000;

impl Chain {
    /// Simulates one round, equations (1) to (4). Returns the number of informed nodes after it.
    pub fn round(&self, informed: u64, rng: &mut impl Rng) -> u64 {
        let n = self.nodes as f64;
        let arrival_probability = 1.0 - self.loss;
        let uninformed = self.nodes - informed;

        let mut pushed = 0;
        if self.direction != Direction::Pull {
            let pushes = draw_binomial(
                informed * u64::from(self.fanout),
                arrival_probability * uninformed as f64 / (n - 1.0),
                rng,
            );
            pushed = occupied_bins(pushes, uninformed, rng);
        }

        let mut pulled = 0;
        if self.direction != Direction::Push {
            let pull_failure = 1.0 - arrival_probability * arrival_probability * informed as f64 / (n - 1.0);
            pulled = draw_binomial(
                uninformed - pushed,
                1.0 - pull_failure.powf(f64::from(self.fanout)),
                rng,
            );
        }

        informed + pushed + pulled
    }

    /// Returns the rounds until at least the share `q` of the nodes is informed, from one informed node. `None` if
    /// the chain does not end, as with a loss of 1.
    pub fn rounds_to(&self, q: f64, rng: &mut impl Rng) -> Option<u32> {
        // The tolerance keeps a rounding error in the product from raising the goal by one node.
        let goal = (q * self.nodes as f64 - 1e-9).ceil() as u64;

        let mut informed = 1;
        for round in 0..ROUNDS_MAX {
            if informed >= goal {
                return Some(round);
            }
            informed = self.round(informed, rng);
        }

        None
    }
}

fn draw_binomial(trials: u64, probability: f64, rng: &mut impl Rng) -> u64 {
    Binomial::new(trials, probability.clamp(0.0, 1.0))
        .expect("a probability was clamped to 0..=1")
        .sample(rng)
}

/// Throws `balls` into `bins` at random, and returns the number of distinct bins that were hit. The balls are thrown
/// one by one, so the result needs no approximation.
fn occupied_bins(balls: u64, bins: u64, rng: &mut impl Rng) -> u64 {
    let Ok(size) = usize::try_from(bins) else { return 0 };
    if size == 0 {
        return 0;
    }

    let mut hit = vec![false; size];
    let mut distinct = 0;
    for _ in 0..balls {
        let bin = below(rng, size);
        if !hit[bin] {
            hit[bin] = true;
            distinct += 1;
        }
    }
    distinct
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stats::rng;

    /// Returns the mean number of rounds until the share `q` of the nodes is informed, over `runs` simulations without
    /// loss.
    fn mean_rounds(direction: Direction, fanout: u32, nodes: u64, q: f64, runs: u32) -> f64 {
        let chain = Chain { nodes, fanout, loss: 0.0, direction };
        let mut rng = rng(7, &format!("{direction:?}/{fanout}/{nodes}/{q}"));
        let sum: u32 = (0..runs).map(|_| chain.rounds_to(q, &mut rng).expect("no loss")).sum();
        f64::from(sum) / f64::from(runs)
    }

    /// The table has the mean rounds at N = 10² and 10³, to all nodes and to 99 %, from an independent prototype in
    /// another language. Its values are rounded to 0.1. The standard error of a mean of 1,000 runs is below 0.06
    /// rounds.
    #[test]
    fn mean_rounds_agree_with_an_independent_implementation() {
        use Direction::{Pull, Push, PushPull};
        let table = [
            (Push, 1, 100, 1.0, 12.3),
            (Push, 1, 1000, 1.0, 18.0),
            (Push, 1, 100, 0.99, 11.3),
            (Pull, 1, 100, 1.0, 9.9),
            (Pull, 1, 1000, 0.99, 13.1),
            (PushPull, 1, 100, 1.0, 6.5),
            (PushPull, 1, 1000, 1.0, 9.1),
            (PushPull, 1, 1000, 0.99, 8.5),
            (Push, 3, 100, 1.0, 5.7),
            (PushPull, 3, 1000, 1.0, 5.1),
        ];

        for (direction, fanout, nodes, q, reference) in table {
            let mean = mean_rounds(direction, fanout, nodes, q, 1000);
            assert!(
                (mean - reference).abs() < 0.25,
                "{direction:?} k={fanout} N={nodes} q={q}: {mean}, {reference}"
            );
        }
    }

    #[test]
    fn two_nodes_need_one_round_of_push_and_a_share_already_reached_needs_none() {
        let chain = Chain {
            nodes: 2,
            fanout: 1,
            loss: 0.0,
            direction: Direction::Push,
        };
        assert_eq!(chain.rounds_to(1.0, &mut rng(1, "")), Some(1));
        assert_eq!(chain.rounds_to(0.5, &mut rng(1, "")), Some(0));
    }

    #[test]
    fn nothing_spreads_when_every_datagram_is_lost() {
        let chain = Chain {
            nodes: 10,
            fanout: 3,
            loss: 1.0,
            direction: Direction::PushPull,
        };
        assert_eq!(chain.round(1, &mut rng(1, "")), 1);
    }
}
