//! Models rumor spreading by push-pull with skewed partners. In each round, each of the N nodes makes one call, to the
//! node of rank ⌊N·U⁵⌋, where U is uniform in [0, 1). Rank 0 therefore gets N^0.8 of the N calls.
//!
//! The node that starts the rumor is uniformly random. A node that draws itself wastes its call.

use super::chain::ranks::RankChain;
use super::chain::{NODES_MAX, run_chain};
use super::error::KernelError;
use super::outcome::{Outcome, ROUNDS_MAX};
use super::random::{Stream, StreamKey};
use super::strategy::{Spec, Strategy};

/// The exponent of the uniform number U in the choice of a rank.
const SKEW_EXPONENT: u32 = 5;

/// A cluster with skewed partners.
#[derive(Debug, Clone, Copy)]
pub struct Skewed {
    pub(super) nodes: u64,
    pub(super) loss: f64,
    seed: u64,
}

/// Draws the rank that a call goes to.
pub(super) fn draw_partner(nodes: u64, stream: &mut Stream) -> u64 {
    let unit = stream.unit();
    let rank = (0..SKEW_EXPONENT).fold(nodes as f64, |rank, _| rank * unit);
    (rank as u64).min(nodes - 1)
}

/// Returns the probability that a call goes to a rank below `rank`.
pub(super) fn share_below(rank: u64, nodes: u64) -> f64 {
    libm::pow(rank as f64 / nodes as f64, 1.0 / f64::from(SKEW_EXPONENT))
}

impl Skewed {
    /// Creates a cluster from values that have the same meaning as in a [`Spec`].
    ///
    /// # Errors
    /// Fails if the values are invalid, or if there are too many nodes for a Markov chain.
    pub fn new(nodes: u64, loss: f64, seed: u64) -> Result<Self, KernelError> {
        let strategy = Strategy::PushPull { fanout: 1 };
        Spec { strategy, nodes, loss, seed }.check()?;
        if nodes > NODES_MAX {
            return Err(KernelError::TooMany {
                nodes,
                max: NODES_MAX,
                method: "the chain of ranks",
                strategy,
            });
        }
        Ok(Self { nodes, loss, seed })
    }

    /// Draws run number `run` from an approximate Markov chain that groups the ranks into classes. The outcome has no
    /// traffic.
    #[must_use]
    pub fn chain(&self, run: u64) -> Outcome {
        // The child's number only keeps this random stream apart from that of `node_by_node`.
        let mut stream = StreamKey::for_run(self.seed, run).child(0).stream();
        let mut chain = RankChain::new(self);
        chain.inform(stream.below(self.nodes), &mut stream);
        run_chain(self.nodes, chain, &mut stream)
    }

    /// Simulates every call of run number `run`, with six bytes of memory per node. Of the traffic, it counts only the
    /// most datagrams that one node sends of its own accord (`out_max`) and receives (`in_max`) in one round.
    #[must_use]
    pub fn node_by_node(&self, run: u64) -> Outcome {
        let mut stream = StreamKey::for_run(self.seed, run).child(1).stream();
        let mut knows = vec![false; self.nodes as usize];
        knows[stream.below(self.nodes) as usize] = true;

        let mut outcome = Outcome::default();
        outcome.traffic.out_max = 1;

        for round in 0..=ROUNDS_MAX {
            let informed = knows.iter().filter(|&&knows| knows).count() as u64;
            outcome.record_round(round.into(), informed, self.nodes);
            if outcome.reached.all.is_some() {
                break;
            }

            let knew = knows.clone();
            let mut received = vec![0_u32; knows.len()];
            for caller in 0..knows.len() {
                let called = draw_partner(self.nodes, &mut stream) as usize;
                if called == caller || stream.chance(self.loss) {
                    continue;
                }

                received[called] += 1;
                if knew[caller] {
                    knows[called] = true;
                } else if knew[called] && !stream.chance(self.loss) {
                    knows[caller] = true;
                    received[caller] += 1;
                }
            }

            let received_max = received.into_iter().max().map(u64::from);
            outcome.traffic.in_max = outcome.traffic.in_max.max(received_max);
        }

        outcome
    }
}
