//! Computes binomial and hypergeometric probabilities that are accurate to the last digits at any size, and draws from
//! them by rejection sampling. "Law" means probability distribution.
//!
//! A float cannot hold the factorial of a number such as 10¹⁸ precisely enough, even as a logarithm. The probabilities
//! are therefore computed from deviations from the mean (Loader, *Fast and accurate computation of binomial
//! probabilities*, 2000).

use std::f64::consts::TAU;

use crate::kernel::random::Stream;

/// Returns the error of Stirling's formula, ln n! − ln(√(2πn)·(n/e)ⁿ), for n ≥ 1.
fn stirling_error(n: f64) -> f64 {
    if n < 16.0 {
        return STIRLING_ERRORS[n as usize];
    }
    let square = 1.0 / (n * n);
    (1.0 / 12.0 - (1.0 / 360.0 - (1.0 / 1260.0 - (1.0 / 1680.0) * square) * square) * square) / n
}

/// The error of Stirling's formula for small n, where the series is not accurate: ln n! − (n + ½)·ln n + n − ½·ln 2π.
/// The entry for 0 is a placeholder.
#[allow(clippy::excessive_precision, reason = "as published")]
const STIRLING_ERRORS: [f64; 16] = [
    0.0,
    0.081_061_466_795_327_26,
    0.041_340_695_955_409_29,
    0.027_677_925_684_998_34,
    0.020_790_672_103_765_093,
    0.016_644_691_189_821_193,
    0.013_876_128_823_070_748,
    0.011_896_709_945_891_77,
    0.010_411_265_261_972_096,
    0.009_255_462_182_712_733,
    0.008_330_563_433_362_871,
    0.007_573_675_487_951_841,
    0.006_942_840_107_209_53,
    0.006_408_994_188_004_207,
    0.005_951_370_112_758_848,
    0.005_554_733_551_962_801,
];

/// Returns x·ln(x/m) + m − x, the deviance of x from its mean m. `deviation` is x − m, which the caller knows more
/// accurately than a subtraction would give it.
fn deviance(x: f64, mean: f64, deviation: f64) -> f64 {
    if deviation.abs() >= 0.1 * (x + mean) {
        return x * libm::log(x / mean) - deviation;
    }

    // Near the mean, the two terms above almost cancel, so a series is summed instead.
    let v = deviation / (x + mean);
    let mut sum = deviation * v;
    let mut term = 2.0 * x * v;
    let square = v * v;
    for odd in (3..).step_by(2) {
        term *= square;
        let next = sum + term / f64::from(odd);
        if next == sum {
            break;
        }
        sum = next;
    }
    sum
}

/// Returns ln P(X = k) for X ~ Bin(n, p). `n` and `k` are whole numbers, k ≤ n, and 0 < p < 1.
pub(super) fn ln_binomial(k: f64, n: f64, p: f64) -> f64 {
    if k == 0.0 {
        return n * libm::log1p(-p);
    }
    let failures = n - k;
    if failures == 0.0 {
        return n * libm::log(p);
    }

    let deviation = k - n * p;
    stirling_error(n)
        - stirling_error(k)
        - stirling_error(failures)
        - deviance(k, n * p, deviation)
        - deviance(failures, n * (1.0 - p), -deviation)
        + 0.5 * libm::log(n / (TAU * k) / failures)
}

/// Returns ln P(X = k), where X is the number of good items among `draws` items that are taken without replacement from
/// `total` items, of which `good` are good. All arguments are whole numbers.
pub(super) fn ln_hypergeometric(k: f64, total: f64, good: f64, draws: f64) -> f64 {
    let p = draws / total;
    ln_binomial(k, good, p) + ln_binomial(draws - k, total - good, p) - ln_binomial(draws, total, p)
}

/// The parameters that rejection sampling needs of a distribution on whole numbers that has one peak.
pub(super) struct Unimodal {
    pub(super) mean: f64,
    pub(super) variance: f64,
    pub(super) mode: f64,
    /// Greatest value.
    pub(super) max: f64,
}

impl Unimodal {
    /// Draws one value by the ratio of uniforms, with the universal hat of Stadlober (*The ratio of uniforms approach
    /// for generating discrete random variates*, J. Comput. Appl. Math. 31, 1990). This works for binomial,
    /// hypergeometric and Poisson distributions with a mean of at least 10.
    pub(super) fn sample(&self, stream: &mut Stream, ln_probability: impl Fn(f64) -> f64) -> f64 {
        // 2·√(2/e) and 3 − 2·√(3/e).
        const D1: f64 = 1.715_527_769_921_413_5;
        const D2: f64 = 0.898_916_162_058_898_8;

        let center = self.mean + 0.5;
        let width = D1 * (self.variance + 0.5).sqrt() + D2;
        let peak = ln_probability(self.mode);

        loop {
            // x is uniform in (0, 1], and y in [0, 1).
            let (x, y) = (stream.positive_unit(), stream.unit());
            let k = (center + width * (y - 0.5) / x).floor();
            if (0.0..=self.max).contains(&k) && 2.0 * libm::log(x) <= ln_probability(k) - peak {
                return k;
            }
        }
    }
}

/// Draws from a normal distribution with the first correction term for skewness (Cornish and Fisher), rounded and
/// clamped to 0..=`max`. This is meant for distributions whose standard deviation is in the hundreds of thousands,
/// since the omitted terms are of the order of 1/variance.
pub(super) fn skewed_normal(mean: f64, variance: f64, skewness: f64, max: f64, stream: &mut Stream) -> f64 {
    let z = stream.normal();
    (mean + variance.sqrt() * (z + (z * z - 1.0) * skewness / 6.0))
        .round()
        .clamp(0.0, max)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the binomial coefficient as a float, which is exact to about 1e-15 at these sizes.
    fn choose(n: u32, k: u32) -> f64 {
        (0..k).fold(1.0, |product, i| product * f64::from(n - i) / f64::from(i + 1))
    }

    #[test]
    fn the_binomial_law_is_that_of_pascals_triangle() {
        for (n, p) in [(1, 0.3), (7, 0.5), (40, 0.01), (60, 0.97)] {
            for k in 0..=n {
                let exact = choose(n, k) * power(p, k) * power(1.0 - p, n - k);
                let ours = ln_binomial(f64::from(k), f64::from(n), p).exp();
                assert!((ours / exact - 1.0).abs() < 1e-11, "{k} of {n} at {p}: {ours}, {exact}");
            }
        }
    }

    fn power(p: f64, k: u32) -> f64 {
        p.powi(i32::try_from(k).expect("small"))
    }

    #[test]
    fn the_hypergeometric_law_is_that_of_pascals_triangle() {
        let total = 50;
        let good = 17;
        let draws = 20;
        for k in 0..=good {
            let exact = choose(good, k) * choose(total - good, draws - k) / choose(total, draws);
            let ours = ln_hypergeometric(f64::from(k), 50.0, 17.0, 20.0).exp();
            assert!((ours / exact - 1.0).abs() < 1e-11, "{k}: {ours}, {exact}");
        }
    }

    /// Even where a float cannot represent n!, the distribution must fall off from its peak as a normal distribution
    /// does.
    #[test]
    fn the_law_is_smooth_at_sizes_that_floats_cannot_count() {
        let n = 1e18_f64;
        let p = 1e-6;
        let mean = n * p;
        let sd = (n * p * (1.0 - p)).sqrt();
        let peak = ln_binomial(mean, n, p);
        for sigmas in [-3.0_f64, -1.0, 0.5, 2.0] {
            let fall = ln_binomial((mean + sigmas * sd).round(), n, p) - peak;
            let normal = -sigmas * sigmas / 2.0;
            // The skewness of 1e-6 changes the fall by (σ³ − 3σ)/6 times that skewness.
            assert!((fall - normal).abs() < 1e-5, "{sigmas}: {fall}, {normal}");
        }
    }
}
