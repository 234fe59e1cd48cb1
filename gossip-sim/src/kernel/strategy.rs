//! Defines the gossip strategies of the simulator's kernel, their parameters, and the specification of a run.

use std::fmt;

use super::error::KernelError;

/// A rule that says which nodes call which others, how often, and what a call carries. Each call goes to a uniformly
/// random other node, drawn anew each time and with replacement.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Strategy {
    /// In each round, every informed node sends the rumor to `fanout` others (Frieze and Grimmett 1985; Pittel 1987).
    Push {
        /// Calls per informed node and round.
        fanout: u32,
    },
    /// In each round, every uninformed node asks `fanout` others for the rumor.
    Pull {
        /// Calls per uninformed node and round.
        fanout: u32,
    },
    /// Every node calls. An informed caller sends the rumor, and an informed callee responds with it (Karp,
    /// Schindelhauer, Shenker, Vöcking, FOCS 2000).
    PushPull {
        /// Calls per node and round.
        fanout: u32,
    },
    /// Push-pull whose fan-out grows with the cluster: k(N) = ⌈(N^(1/log₂ log₂ N) − 1)/2⌉, see [`grown_fanout`].
    PushPullGrow,
    /// Push-pull in which informed nodes make more calls as the rumor gets older; see [`aged_fanout`]. Uninformed nodes
    /// make one call.
    PushPullAging,
    /// Push-pull in which each node draws its fan-out once, from a power law (Panagiotou, Pourmiri, Sauerwald, EJC
    /// 22(1), 2015).
    HeavyTail(HeavyTail),
    /// Push-pull with fan-out 1, in which each node keeps a counter that tells it when to stop sending the rumor (Karp
    /// et al. 2000, §3).
    MedianCounter,
    /// Push-pull with fan-out 1, in which a node accepts only one of its incoming calls, chosen uniformly.
    ///
    /// Only in this strategy may a node call itself, which wastes the call. This makes the number of informed nodes an
    /// exact description of the state. It differs from the other strategies by the probability 1/N of such a call.
    OneAnswer,
    /// Push-pull with one Poisson clock of rate 1 per node in place of rounds.
    Poisson,
    /// A tree over the hashed identities of the nodes: the head of a range of m nodes splits it into ⌈√m⌉ parts, and
    /// sends each part directly to a new head. Push-pull with fan-out 1 can run beside the tree to make up for loss.
    SqrtTree {
        /// The maximum number of parts into which a node splits its range of m nodes. With `None` there are ⌈√m⌉.
        split_max: Option<u32>,
        /// True if every node also runs push-pull with fan-out 1.
        repair: bool,
    },
    /// The nodes form clusters that merge, and thereby square their size. Each run starts without any clusters (after
    /// Haeupler and Malkhi, PODC 2014, arXiv 1402.2701).
    Cluster,
}

/// The distribution of the fan-outs of [`Strategy::HeavyTail`]. A node's fan-out C is 2^j with probability (1−r)·r^j,
/// where r = 2^−(β−1), so that P(C ≥ x) ≈ x^−(β−1). The nodes with the same j form a *class*.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct HeavyTail {
    /// The exponent β, which is greater than 1. For 2 < β < 3 the rumor needs Θ(log log N) rounds.
    pub beta: f64,
    /// The upper limit on the fan-out.
    pub cap: Cap,
    /// The mean number of calls per node and round to which the fan-outs are rescaled. Each node rounds its rescaled
    /// fan-out at random, once for the whole run. With `None` the fan-outs remain powers of two.
    pub budget: Option<f64>,
}

/// The upper limit on the fan-outs of a heavy-tailed distribution.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cap {
    /// Fan-outs are used as they are drawn, which is always below 2⁶².
    None,
    /// The limit is N^(1/(β−1)), which is about the greatest of N draws.
    Natural,
    /// The limit is this number of calls.
    At(u64),
}

/// The specification of a simulation: its strategy, cluster size, loss and seed.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Spec {
    /// The strategy by which nodes spread the rumor.
    pub strategy: Strategy,
    /// The number of nodes N, at least 2. One node knows the rumor at the start.
    pub nodes: u64,
    /// The probability that a datagram is lost, independently of all others. It must be below 1.
    pub loss: f64,
    /// The seed from which all random numbers are derived.
    pub seed: u64,
}

impl Spec {
    /// Checks that all values are within their ranges.
    ///
    /// # Errors
    /// Returns an error that names the first invalid value.
    pub fn check(&self) -> Result<(), KernelError> {
        if !(0.0..1.0).contains(&self.loss) {
            return Err(KernelError::Loss(self.loss));
        }
        if self.nodes < 2 {
            return Err(KernelError::TooFew(self.nodes));
        }

        let out_of_range = |what, value, range| Err(KernelError::Parameter { what, value, range });
        match self.strategy {
            Strategy::Push { fanout } | Strategy::Pull { fanout } | Strategy::PushPull { fanout } => match fanout {
                0 => out_of_range("fanout", 0.0, "at least one call a round"),
                1..=FANOUT_MAX => Ok(()),
                _ => out_of_range("fanout", f64::from(fanout), "at most 65536 calls a round"),
            },
            Strategy::HeavyTail(tail) => tail.check(),
            Strategy::SqrtTree { split_max: Some(split @ 0..=1), .. } => {
                out_of_range("smax", f64::from(split), "a range is split into at least 2")
            }
            Strategy::PushPullGrow
            | Strategy::PushPullAging
            | Strategy::MedianCounter
            | Strategy::OneAnswer
            | Strategy::Poisson
            | Strategy::SqrtTree { .. }
            | Strategy::Cluster => Ok(()),
        }
    }
}

/// The largest accepted fan-out. It only serves to reject absurd input: even with 10¹⁸ nodes, the 128-bit counts of
/// calls would overflow only after about 2⁵² rounds.
const FANOUT_MAX: u32 = 1 << 16;

impl HeavyTail {
    /// Creates a distribution with the exponent `beta`, and with neither a cap nor rescaling.
    #[must_use]
    pub const fn new(beta: f64) -> Self {
        Self { beta, cap: Cap::None, budget: None }
    }

    fn check(&self) -> Result<(), KernelError> {
        let out_of_range = |what, value, range| Err(KernelError::Parameter { what, value, range });

        // This test also rejects NaN.
        if !(1.1..=10.0).contains(&self.beta) {
            return out_of_range("beta", self.beta, "an exponent from 1.1 to 10");
        }

        match self.budget {
            Some(budget) if !(1.0..=1e6).contains(&budget) => {
                return out_of_range("budget", budget, "from 1 to 1000000 calls per node and round");
            }
            Some(_) if self.beta <= 2.0 && self.cap == Cap::None => {
                return out_of_range(
                    "beta",
                    self.beta,
                    "above 2, or with a cap: else there is no mean to rescale",
                );
            }
            _ => {}
        }

        if self.cap == Cap::At(0) {
            out_of_range("cap", 0.0, "at least one call a round")
        } else {
            Ok(())
        }
    }

    /// Returns r = 2^−(β−1), the factor by which a fan-out's probability shrinks when the fan-out doubles.
    #[must_use]
    pub fn ratio(&self) -> f64 {
        libm::exp2(1.0 - self.beta)
    }

    /// Returns the greatest fan-out in a cluster of `nodes` nodes, before rescaling.
    #[must_use]
    pub fn cap(&self, nodes: u64) -> u64 {
        match self.cap {
            Cap::None => 1 << CLASS_LAST,
            Cap::Natural => (libm::pow(nodes as f64, 1.0 / (self.beta - 1.0)) as u64).clamp(1, 1 << CLASS_LAST),
            Cap::At(max) => max.min(1 << CLASS_LAST),
        }
    }

    /// Returns the probability and the fan-out (before rescaling) of each class j. The last class gets all the
    /// remaining probability.
    #[must_use]
    pub(crate) fn classes(&self, nodes: u64) -> Vec<(f64, u64)> {
        let ratio = self.ratio();
        let cap = self.cap(nodes);
        let mut classes = Vec::with_capacity(CLASS_LAST as usize + 1);
        let mut tail = 1.0;

        for class in 0..=CLASS_LAST {
            if 1 << class >= cap || class == CLASS_LAST {
                classes.push((tail, cap.min(1 << class)));
                break;
            }
            classes.push((tail * (1.0 - ratio), 1 << class));
            tail *= ratio;
        }

        classes
    }

    /// Returns the factor by which fan-outs are multiplied so that their mean equals the budget, or 1 without a budget.
    #[must_use]
    pub fn scale(&self, nodes: u64) -> f64 {
        let Some(budget) = self.budget else { return 1.0 };
        let mean: f64 = self
            .classes(nodes)
            .iter()
            .map(|&(probability, fanout)| probability * fanout as f64)
            .sum();
        budget / mean
    }
}

/// The index of the last of the 62 classes. Its fan-out of 2⁶¹ calls already exceeds 10¹⁸ nodes.
const CLASS_LAST: u32 = 61;

/// Returns k(N) = ⌈(N^(1/log₂ log₂ N) − 1)/2⌉, the fan-out with which push-pull could inform all nodes in log₂ log₂ N
/// rounds.
///
/// The number of informed nodes grows by the factor 1 + 2k per round, and this factor must be N^(1/log₂ log₂ N). For N
/// ≤ 4 the formula has no meaning, and the result is 1.
#[must_use]
pub fn grown_fanout(nodes: u64) -> u32 {
    if nodes <= 4 {
        return 1;
    }

    let log = libm::log2(nodes as f64);
    let growth = libm::exp2(log / libm::log2(log));
    (libm::ceil((growth - 1.0) / 2.0) as u32).max(1)
}

/// Returns the number of calls that an informed node makes in round `age`, counted from 0.
///
/// The fan-out k is 2^age, but at most √N and at most 64. It returns to 1 after twice the number of rounds in which
/// growth by the factor 1 + 2k per round would inform all nodes.
#[must_use]
pub fn aged_fanout(nodes: u64, age: u64) -> u32 {
    let fanout_max = u32::try_from(nodes.isqrt().min(64)).expect("at most 64").max(1);
    let fanout_at = |age: u64| {
        if age < 6 {
            (1 << age).min(fanout_max)
        } else {
            fanout_max
        }
    };

    let mut informed = 1_u128;
    let mut rounds = 0;
    while informed < nodes.into() {
        informed *= u128::from(1 + 2 * fanout_at(rounds));
        rounds += 1;
    }

    if age < 2 * rounds { fanout_at(age) } else { 1 }
}

impl fmt::Display for Strategy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Push { fanout } => write!(f, "push, k={fanout}"),
            Self::Pull { fanout } => write!(f, "pull, k={fanout}"),
            Self::PushPull { fanout } => write!(f, "push-pull, k={fanout}"),
            Self::PushPullGrow => f.write_str("push-pull, growing k"),
            Self::PushPullAging => f.write_str("push-pull, aging k"),
            Self::HeavyTail(tail) => {
                write!(f, "heavy tail, β={}", tail.beta)?;
                match tail.cap {
                    Cap::None => {}
                    Cap::Natural => f.write_str(", capped")?,
                    Cap::At(most) => write!(f, ", at most {most}")?,
                }
                tail.budget.map_or(Ok(()), |budget| write!(f, ", mean {budget}"))
            }
            Self::MedianCounter => f.write_str("median counter"),
            Self::OneAnswer => f.write_str("push-pull, one answer"),
            Self::Poisson => f.write_str("push-pull, Poisson clocks"),
            Self::SqrtTree { split_max, repair } => {
                f.write_str("√-tree")?;
                split_max.map_or(Ok(()), |split| write!(f, ", smax={split}"))?;
                if *repair { f.write_str(" + push-pull") } else { Ok(()) }
            }
            Self::Cluster => f.write_str("Haeupler-Malkhi clusters"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values were worked out from the formula, not taken from the code. The sizes are those at which the
    /// growth of the rounds is compared with the literature.
    #[test]
    fn the_growing_fanout_is_that_of_the_formula() {
        for (nodes, fanout) in [
            (2, 1),
            (64, 2),
            (256, 3),
            (512, 4),
            (1024, 4),
            (10_000, 6),
            (1_000_000, 12),
        ] {
            assert_eq!(grown_fanout(nodes), fanout, "{nodes} nodes");
        }
        assert_eq!(grown_fanout(1_000_000_000_000_000_000), 561);
    }

    #[test]
    fn the_aging_fanout_doubles_up_to_its_bounds() {
        let fanouts = |nodes| (0..11).map(|age| aged_fanout(nodes, age)).collect::<Vec<_>>();
        assert_eq!(fanouts(2), [1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1]);
        assert_eq!(fanouts(1_000), [1, 2, 4, 8, 16, 31, 31, 31, 1, 1, 1]);
        assert_eq!(fanouts(10_000), [1, 2, 4, 8, 16, 32, 64, 64, 64, 64, 1]);

        // 3·5·9·17·33·65 is 4.9·10⁶, and 129⁶ times that is 2.3·10¹⁹. Informing 10¹⁸ nodes thus takes 12 rounds, and
        // the fan-out returns to 1 after 24.
        assert_eq!([23, 24].map(|age| aged_fanout(1_000_000_000_000_000_000, age)), [64, 1]);
    }

    #[test]
    fn classes_of_a_heavy_tail_are_a_probability_law_up_to_the_cap() {
        for cap in [Cap::None, Cap::Natural, Cap::At(64), Cap::At(100), Cap::At(1)] {
            let tail = HeavyTail { beta: 2.5, cap, budget: None };
            let classes = tail.classes(1_000_000);
            let sum: f64 = classes.iter().map(|&(probability, _)| probability).sum();
            assert!((sum - 1.0).abs() < 1e-12, "{sum}");
            assert!(classes.iter().all(|&(_, fanout)| fanout <= tail.cap(1_000_000)));
            assert!(classes.windows(2).all(|pair| pair[0].1 < pair[1].1));
        }

        assert_eq!(
            HeavyTail { beta: 2.5, cap: Cap::Natural, budget: None }.cap(1_000_000),
            9_999
        );
        assert_eq!(HeavyTail::new(2.5).classes(10).len(), 62);
    }

    #[test]
    fn a_budget_scales_the_mean_to_it() {
        let tail = HeavyTail { beta: 2.5, cap: Cap::Natural, budget: Some(3.0) };
        let mean: f64 = tail.classes(1000).iter().map(|&(p, c)| p * c as f64).sum();
        assert!((mean * tail.scale(1000) - 3.0).abs() < 1e-12);
    }

    #[test]
    fn nonsense_is_refused_in_words() {
        let spec = Spec {
            strategy: Strategy::Push { fanout: 1 },
            nodes: 10,
            loss: 0.0,
            seed: 1,
        };
        let refused = |spec: Spec| spec.check().expect_err("nonsense").to_string();

        assert!(refused(Spec { loss: 1.0, ..spec }).contains("loss = 1 is not"));
        assert!(refused(Spec { loss: f64::NAN, ..spec }).contains("loss"));
        assert!(refused(Spec { nodes: 1, ..spec }).contains("at least 2"));
        assert!(refused(Spec { strategy: Strategy::Pull { fanout: 0 }, ..spec }).contains("at least one call"));

        let tail = |beta, budget| Strategy::HeavyTail(HeavyTail { beta, cap: Cap::None, budget });
        assert!(refused(Spec { strategy: tail(1.0, None), ..spec }).contains("beta"));
        assert!(refused(Spec { strategy: tail(2.0, Some(3.0)), ..spec }).contains("no mean"));

        assert_eq!(spec.check(), Ok(()));
    }
}
