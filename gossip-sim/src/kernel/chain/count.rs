//! The Markov chain of rumor spreading by push, pull or push-pull, in which all nodes have the same fan-out k. The
//! state is the number of informed nodes.
//!
//! Of n nodes, I are informed and U = n − I are not. A datagram is lost with probability p. Occ(M, U) is the number of
//! bins that M random balls hit among U bins. One round is:
//!
//! ```text
//! M ~ Bin(I·k, (1−p)·U/(n−1))       (1) pushes that arrive at uninformed nodes
//! D ~ Occ(M, U)                      (2) distinct nodes they hit
//! S ~ Bin(U−D, f^k)                  (3) of the others, those whose pulls all fail
//! f = 1 − (1−p)²·I/(n−1)             (4) a pull fails
//! U ← S                              (5)
//! ```
//!
//! If the fan-out grows with the rumor's age, k in (1) is the fan-out of the current round, and k in (3) is 1.
//!
//! Push leaves out (3), and pull leaves out (1) and (2). The sources are Frieze and Grimmett 1985 and Pittel 1987 for
//! push, and Karp, Schindelhauer, Shenker and Vöcking, FOCS 2000, for push-pull.

use super::Chain;
use super::binomial::binomial;
use super::occupancy::Occupancy;
use crate::kernel::outcome::Traffic;
use crate::kernel::random::Stream;
use crate::kernel::strategy::{Spec, aged_fanout};

/// The chain of equations (1) to (5).
pub(super) struct CountChain {
    nodes: u64,
    uninformed: u64,
    fanout: u64,
    loss: f64,
    push: bool,
    pull: bool,
    /// The rumor's age in rounds, if the fan-out of informed nodes grows with it.
    age: Option<u64>,
}

impl CountChain {
    pub(super) fn new(spec: &Spec, fanout: u32, push: bool, pull: bool) -> Self {
        Self {
            nodes: spec.nodes,
            uninformed: spec.nodes - 1,
            fanout: u64::from(fanout),
            loss: spec.loss,
            push,
            pull,
            age: None,
        }
    }

    /// Creates the chain of push-pull in which the fan-out of informed nodes grows with the rumor's age. Uninformed
    /// nodes make one call.
    pub(super) fn aging(spec: &Spec) -> Self {
        Self { age: Some(0), ..Self::new(spec, 1, true, true) }
    }
}

impl Chain for CountChain {
    fn uninformed(&self) -> u64 {
        self.uninformed
    }

    fn round(&mut self, stream: &mut Stream) -> Traffic {
        let probabilities = RoundProbabilities::new(self.nodes, self.uninformed, self.loss);
        let informed = self.nodes - self.uninformed;
        let calls = |nodes: u64, fanout: u64| u128::from(nodes) * u128::from(fanout);
        let push_fanout = self.age.map_or(self.fanout, |age| aged_fanout(self.nodes, age).into());
        let mut traffic = Traffic {
            out_max: push_fanout.max(self.fanout),
            ..Traffic::default()
        };

        let mut hit = 0;
        if self.push {
            let pushes = calls(informed, push_fanout);
            let balls = binomial(pushes, probabilities.push, stream);
            hit = Occupancy { balls, bins: self.uninformed }.sample(stream);
            traffic.rumor = pushes;
            traffic.datagrams = pushes;
        }

        let mut still_uninformed = self.uninformed - hit;
        if self.pull {
            let pulls = probabilities.draw_pulls(hit, still_uninformed, self.fanout, stream);
            still_uninformed -= pulls.learnt;
            traffic.rumor += pulls.answers;
            traffic.datagrams += calls(self.uninformed, self.fanout) + pulls.answers;
        }

        self.uninformed = still_uninformed;
        self.age = self.age.map(|age| age + 1);
        traffic
    }
}

/// Probabilities of one round.
pub(super) struct RoundProbabilities {
    /// The probability that a push arrives at an uninformed node.
    pub(super) push: f64,
    /// The probability that a pull fails, as in equation (4).
    pub(super) fail: f64,
    /// The probability that a pull succeeds. It is stored in addition to its complement, because near 0 and near 1 only
    /// one of the two is precise.
    success: f64,
    /// The natural logarithm of [`RoundProbabilities::fail`].
    ln_fail: f64,
    /// The probability that a request is answered.
    answered: f64,
    /// The probability that a failed pull was in fact answered, but the answer was lost.
    answer_lost: f64,
}

impl RoundProbabilities {
    pub(super) fn new(nodes: u64, uninformed: u64, loss: f64) -> Self {
        let others = (nodes - 1) as f64;
        let arrive = 1.0 - loss;
        let fail = loss * (2.0 - loss) + arrive * arrive * (uninformed as f64 - 1.0) / others;
        let answered = arrive * (nodes - uninformed) as f64 / others;
        let success = arrive * answered;
        let ln_fail = if success < 0.5 {
            libm::log1p(-success)
        } else {
            libm::log(fail)
        };
        let answer_lost = if fail > 0.0 { answered * loss / fail } else { 0.0 };
        Self {
            push: arrive * uninformed as f64 / others,
            fail,
            success,
            ln_fail,
            answered,
            answer_lost: answer_lost.min(1.0),
        }
    }

    /// Draws the result of the pulls of uninformed nodes with this fan-out. `hit` of these nodes receive a push in the
    /// same round, which they cannot know when they ask. The other `missed` nodes do not.
    pub(super) fn draw_pulls(&self, hit: u64, missed: u64, fanout: u64, stream: &mut Stream) -> PullResult {
        let calls = |nodes: u64| u128::from(nodes) * u128::from(fanout);
        let (all_fail, any_succeeds) = self.pull_probabilities(fanout);
        let learnt = if any_succeeds < 0.5 {
            binomial(u128::from(missed), any_succeeds, stream) as u64
        } else {
            missed - binomial(u128::from(missed), all_fail, stream) as u64
        };

        let received = self.draw_received_answers(learnt, fanout, stream);
        let lost = binomial(calls(missed).saturating_sub(received), self.answer_lost, stream);
        let answers = received + lost + binomial(calls(hit), self.answered, stream);
        PullResult { learnt, answers }
    }

    /// Returns the probability that all `fanout` pulls of a node fail, and the probability that at least one succeeds.
    /// See equation (3).
    fn pull_probabilities(&self, fanout: u64) -> (f64, f64) {
        let power = fanout as f64 * self.ln_fail;
        (libm::exp(power), -libm::expm1(power))
    }

    /// Draws the total number of answers that arrive at `nodes` nodes, given that each receives at least one. This is a
    /// sum of binomials that are conditioned on not being 0.
    fn draw_received_answers(&self, nodes: u64, fanout: u64, stream: &mut Stream) -> u128 {
        if fanout <= 1 {
            return u128::from(nodes) * u128::from(fanout);
        }

        let k = fanout as f64;
        let success = self.success;
        let (_, any_succeeds) = self.pull_probabilities(fanout);
        if nodes > EXACT_SUM_NODES_MAX {
            let n = nodes as f64;
            let node_mean = k * success / any_succeeds;
            let variance = (k * success * self.fail + k * success * k * success) / any_succeeds - node_mean * node_mean;
            let sum = n * node_mean + (n * variance.max(0.0)).sqrt() * stream.normal();
            let min = u128::from(nodes);
            let max = u128::from(nodes) * u128::from(fanout);
            return (sum.round().max(0.0) as u128).clamp(min, max);
        }

        // A node's first success is geometric, truncated at k calls. The calls after it are independent trials.
        (0..nodes)
            .map(|_| {
                let first_success = (libm::log1p(-stream.unit() * any_succeeds) / self.ln_fail) as u64;
                1 + binomial(u128::from(fanout - 1 - first_success.min(fanout - 1)), success, stream)
            })
            .sum()
    }
}

/// The result of one round of pulls.
pub(super) struct PullResult {
    /// The number of nodes that learnt the rumor by a pull alone.
    pub(super) learnt: u64,
    /// Answers sent, lost ones included.
    pub(super) answers: u128,
}

/// Up to this many nodes, the answers are drawn node by node. For more nodes, their sum is drawn from a normal
/// distribution. This affects the traffic of a run, but not when it ends.
const EXACT_SUM_NODES_MAX: u64 = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probabilities_keep_their_digits_at_the_start_and_at_the_end() {
        let nodes = 1_000_000_000_000_000_000;
        let (none, _) = RoundProbabilities::new(nodes, 2, 0.0).pull_probabilities(1);
        assert!((none / 1e-18 - 1.0).abs() < 1e-12, "{none}");
        let (_, some) = RoundProbabilities::new(nodes, nodes - 1, 0.0).pull_probabilities(3);
        assert!((some / 3e-18 - 1.0).abs() < 1e-12, "{some}");
    }

    /// Compares the number of answers, both received and lost, with calls that are drawn one by one.
    #[test]
    fn answers_are_as_many_as_calls_would_have_had() {
        let nodes = 1000;
        let uninformed = 600;
        let loss = 0.3;
        let fanout = 5;
        let odds = RoundProbabilities::new(nodes, uninformed, loss);
        let mut stream = Stream::new(5);

        let runs = 4000;
        let mut ours = [0.0_f64; 2];
        let mut drawn = [0.0_f64; 2];
        for _ in 0..runs {
            let pulls = odds.draw_pulls(100, 100, fanout, &mut stream);
            let answers = pulls.answers as f64;
            ours[0] += answers;
            ours[1] += answers * answers;
            let answers = (0..200 * fanout).filter(|_| stream.chance(odds.answered)).count() as f64;
            drawn[0] += answers;
            drawn[1] += answers * answers;
        }

        let runs = f64::from(runs);
        let moments = |sums: [f64; 2]| (sums[0] / runs, sums[1] / runs - (sums[0] / runs).powi(2));
        let (mean, variance) = moments(ours);
        let (mean_drawn, variance_drawn) = moments(drawn);
        assert!(
            (mean - mean_drawn).abs() < 4.0 * (2.0 * variance_drawn / runs).sqrt(),
            "{mean} {mean_drawn}"
        );
        assert!(
            (variance / variance_drawn - 1.0).abs() < 0.2,
            "{variance} {variance_drawn}"
        );
    }
}
