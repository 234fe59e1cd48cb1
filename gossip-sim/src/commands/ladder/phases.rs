//! Step 2: real code at random phases against the growth equation.
//!
//! While few know, their number grows like e^(x·t), with t in rounds. So a tenfold cluster takes ln 10 / x rounds more
//! until half of it knows.

use gossip_core::{Config, Fanout, Strategy};
use gossip_sim::jobs::Batch;

use super::Comparison;
use super::spread::{Case, LATENCY, mean_rounds};
use crate::commands::estimate::{Estimate, Z_95};

/// The measured growth may differ from the equation's by this share.
const TOLERANCE: f64 = 0.1;

pub(super) fn compare(quick: bool, seed: u64, batch: Batch<'_>) -> Result<Comparison, String> {
    let (small, large, losses): (u32, u32, &[f64]) =
        if quick { (100, 1_000, &[0.0]) } else { (100, 4_000, &[0.0, 0.2]) };
    let case = |nodes, clusters, loss| Case {
        strategy: Strategy::PushPull,
        fanout: Fanout::Fixed(1),
        synchronous: false,
        nodes,
        loss,
        informed: nodes / 2,
        clusters,
    };
    let cases: Vec<Case> = losses.iter().flat_map(|&loss| [case(small, 2_000, loss), case(large, 300, loss)]).collect();
    let means = mean_rounds(&cases, seed, batch)?;
    let decades = libm::log10(f64::from(large) / f64::from(small));
    let row = |(&loss, [few, many]): (&f64, &[Estimate; 2])| {
        let code = Estimate::sum([(1.0 / decades, many.minus(*few))]);
        let latency = LATENCY.div_duration_f64(Config::lab().gossip_interval);
        let equation = std::f64::consts::LN_10 / growth_rate(1.0, loss, latency);
        let (ratio, (low, high)) = (code.value / equation, code.limits(Z_95));
        let values = [equation, code.value, ratio, low / equation, high / equation].map(|value| format!("{value:.3}"));
        let cells = ["push-pull 1".to_owned(), loss.to_string()].into_iter().chain(values).collect();
        (cells, (ratio - 1.0).abs() <= TOLERANCE)
    };
    Ok(Comparison {
        title: format!(
            "Rounds that a tenfold cluster adds until half know, from {small} to {large} nodes, with the 95 % interval \
             of the ratio.\nThe ratio must be within {} % of 1.",
            TOLERANCE * 100.0
        ),
        header: "strategy,loss,equation,code,ratio,low,high",
        rows: losses.iter().zip(means.as_chunks().0).map(row).collect(),
    })
}

/// Solves the growth equation of push-pull for x. `latency` is one way, in rounds, and below a half.
///
/// Informed nodes are of two kinds. One that was pushed to makes its next call at a random phase. One that pulled has
/// just called, and waits a whole round. Both are asked at a constant rate. The matrix has the discounted numbers of
/// nodes of each kind that a node of each kind informs, and x is the discount at which its spectral radius is 1.
fn growth_rate(calls: f64, loss: f64, latency: f64) -> f64 {
    let (pushes, pulls) = (calls * (1.0 - loss), calls * (1.0 - loss) * (1.0 - loss));
    let radius = |x: f64| {
        let (steady, periodic) = (libm::exp(-x * latency) / x, libm::exp(x * latency) / libm::expm1(x));
        let [[a, b], [c, d]] = [[pushes * steady, pulls * steady], [pushes * periodic, pulls * steady]];
        (a + d) / 2.0 + ((a - d) * (a - d) / 4.0 + b * c).sqrt()
    };
    let (mut low, mut high) = (0.0, 2.0 * calls);
    for _ in 0..60 {
        let middle = (low + high) / 2.0;
        if radius(middle) > 1.0 { low = middle } else { high = middle }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values were computed with another program.
    #[test]
    fn the_equation_gives_the_known_rounds_per_decade() {
        for (calls, loss, latency, rounds) in
            [(1.0, 0.0, 0.0, 1.41), (1.0, 0.0, 0.25, 1.66), (1.0, 0.05, 0.05, 1.563), (3.0, 0.0, 0.05, 0.657)]
        {
            let found = std::f64::consts::LN_10 / growth_rate(calls, loss, latency);
            assert!((found - rounds).abs() < 0.005, "{found} instead of {rounds}");
        }
    }
}
