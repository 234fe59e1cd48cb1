//! Quantile functions for the latency of a network. Each turns a random number `u`, with 0 ≤ u < 1, into a time. The
//! simulator and real nodes share them, so that a network means the same in both.
//!
//! The same random number gives the same latency on every machine, because arithmetic and square roots are rounded
//! identically everywhere, and the logarithm and the exponential function come from the `libm` crate.

use core::time::Duration;

/// Returns `floor` + `median`·exp(`sigma`·z), where z is the quantile `u` of the standard normal distribution.
#[must_use]
pub fn lognormal(floor: Duration, median: Duration, sigma: f64, u: f64) -> Duration {
    let factor = libm::exp(sigma * normal_quantile(u));
    floor + Duration::from_nanos((median.as_nanos() as f64 * factor) as u64)
}

/// Interpolates in a table of `len` evenly spaced quantiles. `quantile` returns the entry at an index.
#[inline]
#[must_use]
pub fn from_table(len: usize, quantile: impl Fn(usize) -> Duration, u: f64) -> Duration {
    let Some(last) = len.checked_sub(1) else {
        return Duration::ZERO;
    };

    let position = u * last as f64;
    let low = quantile(position as usize);
    let high = quantile((position as usize + 1).min(last));
    interpolate(low, high, position - position.floor())
}

/// Interpolates linearly between `low` and `high`. `fraction` is from 0 to 1.
#[inline]
#[must_use]
pub fn interpolate(low: Duration, high: Duration, fraction: f64) -> Duration {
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
}
