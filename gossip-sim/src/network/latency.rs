//! Defines the distributions from which the simulated network draws the latency of each datagram.
//!
//! The same random number gives the same latency on every machine, because arithmetic and square roots are rounded
//! identically everywhere, and the logarithm and the exponential function come from the `libm` crate.

use std::sync::Arc;
use std::time::Duration;

use crate::addresses::NodeId;

/// Distribution of one-way latencies. Each datagram has its own draw, so datagrams may overtake each other.
#[derive(Debug, Clone)]
pub enum Latency {
    /// The same time for all datagrams.
    Constant(Duration),
    /// A uniform distribution.
    Uniform {
        /// Minimum latency.
        min: Duration,
        /// Maximum latency.
        max: Duration,
    },
    /// A log-normal distribution: `floor` + `median`·exp(`sigma`·z) with a standard normal z. Most latencies are short,
    /// and a few are very long.
    Lognormal {
        /// Minimum latency.
        floor: Duration,
        /// Median of the part above `floor`.
        median: Duration,
        /// The spread of the part above `floor`. With 0.5, its 99th percentile is 3.2 times its median.
        sigma: f64,
    },
    /// A table of evenly spaced quantiles of measured latencies, from the minimum to the maximum. Draws interpolate
    /// linearly between them.
    Table(Arc<[Duration]>),
    /// A separate distribution for each pair of regions.
    Regions(Arc<Regions>),
    /// A latency that a function computes from the sender and the receiver. This is meant for tests.
    Between(fn(NodeId, NodeId) -> Duration),
}

/// Regions of the hosts, and the latencies between them.
#[derive(Debug, Clone)]
pub struct Regions {
    /// The number of regions.
    count: usize,
    /// The region of each host, indexed by node id.
    of: Vec<u16>,
    /// The matrix of latencies, row by row: the index is `from * count + to`.
    between: Vec<Latency>,
}

impl Regions {
    /// Creates regions with the latencies `between[from][to]`. Host `id` is in the region `of[id]`. Hosts beyond the
    /// end of that list are assigned to the regions round-robin.
    ///
    /// # Errors
    /// Returns a description of the problem if there is no region, the matrix is not square, a host is in a region that
    /// the matrix lacks, or regions are nested.
    pub fn new(of: Vec<u16>, between: Vec<Vec<Latency>>) -> Result<Self, &'static str> {
        let count = between.len();
        if count == 0 || between.iter().any(|row| row.len() != count) {
            return Err("the matrix of regions must be square and not empty");
        }
        if of.iter().any(|&region| usize::from(region) >= count) {
            return Err("a host is in a region that the matrix does not have");
        }

        let between: Vec<Latency> = between.into_iter().flatten().collect();
        if between.iter().any(|latency| matches!(latency, Latency::Regions(_))) {
            return Err("a region has no regions within");
        }

        Ok(Self { count, of, between })
    }

    /// Returns the region of a host.
    #[must_use]
    pub fn of(&self, id: NodeId) -> usize {
        self.of
            .get(id as usize)
            .map_or(id as usize % self.count, |&region| region.into())
    }
}

impl Latency {
    /// Creates a table of `quantiles` quantiles from measured latencies, which may be in any order.
    ///
    /// # Panics
    /// Panics if `times` is empty or `quantiles` is less than two.
    #[must_use]
    pub fn measured(mut times: Vec<Duration>, quantiles: usize) -> Self {
        assert!(
            !times.is_empty() && quantiles >= 2,
            "a distribution needs times and two quantiles"
        );
        times.sort_unstable();
        Self::Table(
            (0..quantiles)
                .map(|k| times[k * (times.len() - 1) / (quantiles - 1)])
                .collect(),
        )
    }

    /// Draws the time for one datagram. `u` is a random number from 0 to 1.
    pub(crate) fn draw(&self, from: NodeId, to: NodeId, u: f64) -> Duration {
        match self {
            Self::Constant(time) => *time,
            Self::Uniform { min, max } => interpolate(*min, *max, u),
            Self::Lognormal { floor, median, sigma } => {
                let factor = libm::exp(sigma * normal_quantile(u));
                *floor + Duration::from_nanos((median.as_nanos() as f64 * factor) as u64)
            }
            Self::Table(quantiles) => {
                let Some(last) = quantiles.len().checked_sub(1) else {
                    return Duration::ZERO;
                };
                let position = u * last as f64;
                let low = quantiles[position as usize];
                let high = quantiles[(position as usize + 1).min(last)];
                interpolate(low, high, position - position.floor())
            }
            Self::Regions(regions) => {
                let index = regions.of(from) * regions.count + regions.of(to);
                regions.between[index].draw(from, to, u)
            }
            Self::Between(latency) => latency(from, to),
        }
    }
}

/// Interpolates linearly between `low` and `high`. `fraction` is from 0 to 1.
fn interpolate(low: Duration, high: Duration, fraction: f64) -> Duration {
    low + high.saturating_sub(low).mul_f64(fraction)
}

/// Returns the quantile of the standard normal distribution for the probability `p`. A probability of 0 is treated as
/// 2⁻⁵⁴.
///
/// The algorithm is Wichura's PPND16 (AS 241, Applied Statistics 37, 1988), whose relative error is below 10⁻¹⁵.
fn normal_quantile(p: f64) -> f64 {
    let q = p - 0.5;
    if q.abs() <= 0.425 {
        let r = 0.180_625 - q * q;
        return q * polynomial_ratio(r, &CENTRE_COEFFICIENTS);
    }

    let tail = if q < 0.0 { p } else { 1.0 - p };
    let r = libm::sqrt(-libm::log(tail.max(f64::EPSILON / 4.0)));
    let value = if r <= 5.0 {
        polynomial_ratio(r - 1.6, &NEAR_TAIL_COEFFICIENTS)
    } else {
        polynomial_ratio(r - 5.0, &FAR_TAIL_COEFFICIENTS)
    };
    if q < 0.0 { -value } else { value }
}

/// Evaluates the quotient of two polynomials at `x`. Their coefficients are in ascending order of degree.
fn polynomial_ratio(x: f64, [numerator, denominator]: &[[f64; 8]; 2]) -> f64 {
    let evaluate = |coefficients: &[f64; 8]| coefficients.iter().rev().fold(0.0, |sum, c| sum * x + c);
    evaluate(numerator) / evaluate(denominator)
}

/// The coefficients of PPND16 (numerator, denominator) for the centre of the distribution, where |p − 0.5| ≤ 0.425.
#[allow(clippy::unreadable_literal, clippy::excessive_precision, reason = "as published")]
const CENTRE_COEFFICIENTS: [[f64; 8]; 2] = [
    [
        3.3871328727963666080e0,
        1.3314166789178437745e2,
        1.9715909503065514427e3,
        1.3731693765509461125e4,
        4.5921953931549871457e4,
        6.7265770927008700853e4,
        3.3430575583588128105e4,
        2.5090809287301226727e3,
    ],
    [
        1.0,
        4.2313330701600911252e1,
        6.8718700749205790830e2,
        5.3941960214247511077e3,
        2.1213794301586595867e4,
        3.9307895800092710610e4,
        2.8729085735721942674e4,
        5.2264952788528545610e3,
    ],
];

/// The coefficients of PPND16 for the near tails, down to a tail probability of exp(−25).
#[allow(clippy::unreadable_literal, clippy::excessive_precision, reason = "as published")]
const NEAR_TAIL_COEFFICIENTS: [[f64; 8]; 2] = [
    [
        1.42343711074968357734e0,
        4.63033784615654529590e0,
        5.76949722146069140550e0,
        3.64784832476320460504e0,
        1.27045825245236838258e0,
        2.41780725177450611770e-1,
        2.27238449892691845833e-2,
        7.74545014278341407640e-4,
    ],
    [
        1.0,
        2.05319162663775882187e0,
        1.67638483018380384940e0,
        6.89767334985100004550e-1,
        1.48103976427480074590e-1,
        1.51986665636164571966e-2,
        5.47593808499534494600e-4,
        1.05075007164441684324e-9,
    ],
];

/// The coefficients of PPND16 for the far tails, below a tail probability of exp(−25).
#[allow(clippy::unreadable_literal, clippy::excessive_precision, reason = "as published")]
const FAR_TAIL_COEFFICIENTS: [[f64; 8]; 2] = [
    [
        6.65790464350110377720e0,
        5.46378491116411436990e0,
        1.78482653991729133580e0,
        2.96560571828504891230e-1,
        2.65321895265761230930e-2,
        1.24266094738807843860e-3,
        2.71155556874348757815e-5,
        2.01033439929228813265e-7,
    ],
    [
        1.0,
        5.99832206555887937690e-1,
        1.36929880922735805310e-1,
        1.48753612908506148525e-2,
        7.86869131145613259100e-4,
        1.84631831751005468180e-5,
        1.42151175831644588870e-7,
        2.04426310338993978564e-15,
    ],
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::{mix, unit_from_bits};

    const MS: fn(u64) -> Duration = Duration::from_millis;

    /// Returns 40,000 draws from the distribution, sorted.
    fn sorted_draws(latency: &Latency) -> Vec<Duration> {
        let draw = |n| latency.draw(1, 2, unit_from_bits(mix(n)));
        let mut all: Vec<Duration> = (0..40_000).map(draw).collect();
        all.sort_unstable();
        all
    }

    #[test]
    fn the_normal_quantile_has_the_published_values() {
        // These are the check values of AS 241, and well-known quantiles of the tails.
        for (p, z) in [
            (0.25, -0.674_489_750_196_081_7),
            (0.001, -3.090_232_306_167_814),
            (0.5, 0.0),
            (0.975, 1.959_963_984_540_054),
        ] {
            assert!((normal_quantile(p) - z).abs() < 1e-13, "{p}: {}", normal_quantile(p));
            assert!((normal_quantile(1.0 - p) + z).abs() < 1e-13, "{p}");
        }

        assert!(
            (normal_quantile(1e-13) + 7.348_796_102_800).abs() < 1e-9,
            "{}",
            normal_quantile(1e-13)
        );
        assert!(normal_quantile(0.0).is_finite());
    }

    #[test]
    fn a_uniform_distribution_fills_its_interval() {
        let all = sorted_draws(&Latency::Uniform { min: MS(10), max: MS(30) });
        assert!(all[0] >= MS(10) && all[all.len() - 1] <= MS(30));
        for (share, expected) in [(4, 15), (2, 20)] {
            // The tolerance is four standard errors of a quantile: 4·20·√(0.25/40,000) = 0.2 ms.
            assert!(all[all.len() / share].abs_diff(MS(expected)) < Duration::from_micros(200));
        }
    }

    #[test]
    fn a_lognormal_distribution_has_its_floor_median_and_spread() {
        let all = sorted_draws(&Latency::Lognormal { floor: MS(5), median: MS(20), sigma: 0.5 });
        assert!(all[0] > MS(5));
        assert!(
            all[20_000].abs_diff(MS(25)) < Duration::from_micros(300),
            "{:?}",
            all[20_000]
        );
        // The 99th percentile lies exp(0.5·2.3263) = 3.2 medians above the floor. Its standard error is 0.6 ms, so the
        // tolerance of 1.9 ms is about three standard errors.
        assert!(
            all[39_600].abs_diff(MS(5 + 64)) < Duration::from_micros(1_900),
            "{:?}",
            all[39_600]
        );
    }

    #[test]
    fn a_table_is_interpolated_linearly() {
        let all = sorted_draws(&Latency::Table([MS(1), MS(2), MS(10)].into()));
        assert!(all[0] >= MS(1) && all[39_999] <= MS(10));
        for (place, expected) in [(10_000, MS(1) + MS(1) / 2), (20_000, MS(2)), (30_000, MS(6))] {
            assert!(
                all[place].abs_diff(expected) < Duration::from_micros(90),
                "{:?}",
                all[place]
            );
        }

        let again = Latency::measured(all, 3);
        let Latency::Table(quantiles) = &again else {
            panic!("{again:?}")
        };
        assert!(
            quantiles[1].abs_diff(MS(2)) < Duration::from_micros(90),
            "{quantiles:?}"
        );
    }

    #[test]
    fn regions_have_their_own_latencies() {
        let near = || Latency::Constant(MS(1));
        let regions = Regions::new(
            vec![1, 0],
            vec![
                vec![near(), Latency::Constant(MS(40))],
                vec![Latency::Constant(MS(60)), near()],
            ],
        )
        .unwrap();
        let latency = Latency::Regions(Arc::new(regions));
        let time = |from, to| latency.draw(from, to, 0.0);

        assert_eq!(
            [time(0, 1), time(1, 0), time(0, 3), time(1, 2)],
            [MS(60), MS(40), MS(1), MS(1)]
        );

        assert!(Regions::new(vec![2], vec![vec![near(), near()], vec![near(), near()]]).is_err());
        assert!(Regions::new(vec![], vec![vec![near(), near()]]).is_err());
        assert!(Regions::new(vec![], vec![]).is_err());
    }
}
