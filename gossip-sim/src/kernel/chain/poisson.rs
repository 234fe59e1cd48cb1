//! The Markov chain of rumor spreading by push-pull without rounds, in which each node calls at the ticks of its own
//! Poisson clock. It is a pure birth chain in continuous time.
//!
//! With I of n nodes informed and a loss probability of p, the next node learns at the rate g·I·(n−I)/(n−1). In g =
//! (1−p) + (1−p)², the first term is for informed nodes that push, and the second for uninformed nodes that pull. The
//! time until all are informed is therefore Σ (n−1)/(g·I·(n−I))·E_I, with independent exponentials E_I. At p = 0, its
//! mean is ((n−1)/n)·H(n−1), where H is the harmonic number.
//!
//! The first and the last [`EXACT_WAITS`] waiting times are drawn one by one. The time in between is a sum of very many
//! small terms, and is drawn from a normal distribution of the same mean and variance. Its standard deviation (below
//! 0.01 of a round) is under a hundredth of the standard deviation of the whole time.
//!
//! The numbers of datagrams are their expected values given the times. The true numbers fluctuate by a fraction of
//! 1/√n.

use crate::kernel::outcome::Outcome;
use crate::kernel::random::Stream;
use crate::kernel::strategy::Spec;

/// The number of waiting times that are drawn one by one, at the start and again at the end of a run.
const EXACT_WAITS: u64 = 10_000;

/// Simulates one run. The unit of time is the mean interval between two calls of a node.
pub(super) fn simulate(spec: &Spec, stream: &mut Stream) -> Outcome {
    let mut outcome = Outcome::default();
    let nodes = spec.nodes;
    let n = nodes as f64;
    let arrive = 1.0 - spec.loss;
    let time_scale = (n - 1.0) / (arrive + arrive * arrive);

    let mut time = 0.0_f64;
    let mut pushes = 0.0_f64;
    let mut informed = 1_u64;
    outcome.reached.record(time, informed, nodes);

    // Split the middle part at 50, 90 and 99 % of the nodes, because the outcome records the times at which these
    // shares are reached.
    let milestones = [50_u128, 90, 99].map(|percent| (u128::from(nodes) * percent).div_ceil(100) as u64);
    while informed < nodes {
        let next_informed = if informed < EXACT_WAITS || nodes - informed <= EXACT_WAITS {
            let uninformed = (nodes - informed) as f64;
            let wait = time_scale / (informed as f64 * uninformed) * stream.exponential();
            time += wait;
            pushes += wait * informed as f64;
            informed + 1
        } else {
            let cuts = milestones.into_iter().chain([nodes - EXACT_WAITS]);
            let next_informed = cuts.filter(|&cut| cut > informed).min().expect("the last cut is ahead");
            let (mean, variance, area) = interval_sums(n, informed as f64, next_informed as f64);
            time += (time_scale * mean + time_scale * variance.sqrt() * stream.normal()).max(0.0);
            pushes += time_scale * area;
            next_informed
        };
        informed = next_informed;
        outcome.reached.record(time, informed, nodes);
    }

    let answers = (n - 1.0) / (1.0 + arrive);
    outcome.traffic.rumor = (pushes + answers).round() as u128;
    outcome.traffic.datagrams = (n * time + answers).round() as u128;
    outcome.traffic.out_max = 1;
    outcome
}

/// Returns the sums of 1/(I·(n−I)), of its square, and of 1/(n−I), over I in `from..to`.
fn interval_sums(n: f64, from: f64, to: f64) -> (f64, f64, f64) {
    let early = harmonic(to - 1.0) - harmonic(from - 1.0);
    let late = harmonic(n - from) - harmonic(n - to);
    let squares = square_tail(from - 1.0) - square_tail(to - 1.0) + square_tail(n - to) - square_tail(n - from);
    let sum = (early + late) / n;
    (sum, (squares + 2.0 * sum) / (n * n), late)
}

/// Approximates the harmonic number H(m) minus Euler's constant, for m in the thousands or more.
fn harmonic(m: f64) -> f64 {
    libm::log(m) + 0.5 / m - 1.0 / (12.0 * m * m)
}

/// Approximates Σ 1/j² over j > m, for m in the thousands or more.
fn square_tail(m: f64) -> f64 {
    1.0 / m - 0.5 / (m * m) + 1.0 / (6.0 * m * m * m)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stretch_of_the_middle_is_the_sum_over_it() {
        let n = 100_000.0;
        let from = 10_000_u32;
        let to = 60_000_u32;
        let (sum, squares, late) = interval_sums(n, from.into(), to.into());
        let terms = || (from..to).map(|i| 1.0 / (f64::from(i) * (n - f64::from(i))));
        assert!((sum / terms().sum::<f64>() - 1.0).abs() < 1e-9);
        assert!((squares / terms().map(|term| term * term).sum::<f64>() - 1.0).abs() < 1e-6);
        assert!((late / (from..to).map(|i| 1.0 / (n - f64::from(i))).sum::<f64>() - 1.0).abs() < 1e-9);
    }
}
