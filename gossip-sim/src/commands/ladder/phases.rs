//! Step 2 of `gossip-sim ladder` runs the library's real code in simulated clusters whose gossip rounds have random
//! phases, and compares the spreading with a growth equation.
//!
//! While few nodes know an event, their number grows like e^(x·t), with t in rounds. A cluster that is ten times as
//! large therefore takes ln 10 / x more rounds until half of its nodes know the event.

use gossip_core::{Config, Fanout, Strategy};

use super::Comparison;
use super::spread::{Case, LATENCY, mean_rounds};
use crate::commands::estimate::{Estimate, Z_95};
use crate::jobs::Batch;

/// The fraction by which the measured growth may differ from that of the equation.
const TOLERANCE: f64 = 0.1;

/// Measures a small and a large cluster size, and compares the rounds that each factor of ten adds with the equation.
pub(super) fn compare(quick: bool, seed: u64, batch: Batch<'_>) -> anyhow::Result<Comparison> {
    let (small, large, losses): (u32, u32, &[f64]) = if quick {
        (100, 1_000, &[0.0])
    } else {
        (100, 4_000, &[0.0, 0.2])
    };
    // A case simulates `clusters` clusters, each until `informed` of its nodes know the event.
    let case = |nodes, clusters, loss| Case {
        strategy: Strategy::PushPull,
        fanout: Fanout::Fixed(1),
        synchronous: false,
        nodes,
        loss,
        informed: nodes / 2,
        clusters,
    };
    let cases: Vec<Case> = losses
        .iter()
        .flat_map(|&loss| [case(small, 2_000, loss), case(large, 300, loss)])
        .collect();
    let means = mean_rounds(&cases, seed, batch)?;

    let decades = libm::log10(f64::from(large) / f64::from(small));
    // Returns the cells for one loss, and whether the ratio is within the tolerance.
    let row = |(&loss, [small_mean, large_mean]): (&f64, &[Estimate; 2])| {
        let measured = Estimate::weighted_sum([(1.0 / decades, large_mean.minus(*small_mean))]);
        let latency = LATENCY.div_duration_f64(Config::lab().gossip_interval);
        let predicted = std::f64::consts::LN_10 / growth_rate(1.0, loss, latency);
        let ratio = measured.value / predicted;
        let (low, high) = measured.interval(Z_95);
        let values =
            [predicted, measured.value, ratio, low / predicted, high / predicted].map(|value| format!("{value:.3}"));
        let cells = ["push-pull 1".to_owned(), loss.to_string()]
            .into_iter()
            .chain(values)
            .collect();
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

/// Solves the growth equation of push-pull for the rate x. `calls` is the fan-out. `latency` is the one-way latency in
/// rounds, and must be below one half.
///
/// There are two kinds of informed nodes. A node that was informed by a push makes its next call at a random phase. A
/// node that was informed by a pull has just called, and waits a whole round. Both kinds receive calls at a constant
/// rate. The matrix holds the discounted numbers of nodes of each kind that a node of each kind informs, and x is the
/// discount rate at which its spectral radius is 1.
fn growth_rate(calls: f64, loss: f64, latency: f64) -> f64 {
    let pushes = calls * (1.0 - loss);
    let pulls = calls * (1.0 - loss) * (1.0 - loss);
    let radius = |x: f64| {
        let steady = libm::exp(-x * latency) / x;
        let periodic = libm::exp(x * latency) / libm::expm1(x);
        let [[a, b], [c, d]] = [[pushes * steady, pulls * steady], [pushes * periodic, pulls * steady]];
        (a + d) / 2.0 + ((a - d) * (a - d) / 4.0 + b * c).sqrt()
    };

    // The radius falls as x grows, so bisection finds x.
    let mut low = 0.0;
    let mut high = 2.0 * calls;
    for _ in 0..60 {
        let middle = (low + high) / 2.0;
        if radius(middle) > 1.0 {
            low = middle;
        } else {
            high = middle;
        }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values were computed with another program.
    #[test]
    fn the_equation_gives_the_known_rounds_per_decade() {
        for (calls, loss, latency, rounds) in [
            (1.0, 0.0, 0.0, 1.41),
            (1.0, 0.0, 0.25, 1.66),
            (1.0, 0.05, 0.05, 1.563),
            (3.0, 0.0, 0.05, 0.657),
        ] {
            let found = std::f64::consts::LN_10 / growth_rate(calls, loss, latency);
            assert!((found - rounds).abs() < 0.005, "{found} instead of {rounds}");
        }
    }
}
