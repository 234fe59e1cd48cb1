//! Draws from the occupancy distribution: the number of `bins` that are hit when `balls` fall into them uniformly. In
//! the Markov chains of rumor spreading, this is the number of distinct nodes that a round of pushes reaches.
//!
//! The number of empty bins is a sum of independent Bernoulli variables (Vatutin and Mikhailov, *Theory Probab. Appl.*
//! 27, 1982). Where an exact draw is too expensive, a binomial of the same mean and variance is therefore a close
//! approximation.

use super::binomial::binomial;
use crate::kernel::random::{GeometricGaps, Stream};

/// Balls that fall into bins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Occupancy {
    /// The number of balls.
    pub balls: u128,
    /// The number of bins. Each ball is equally likely to fall into each bin.
    pub bins: u64,
}

/// A method of drawing from the distribution.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// Throws the balls one by one. This is exact.
    Thrown,
    /// Fills the bins one by one, and draws the geometric number of balls between two newly hit bins. This is exact.
    Collected,
    /// Approximates the number of collisions, or of empty bins, by a binomial of the same mean and variance.
    Matched,
}

/// Up to this many balls are thrown one by one.
const THROWN_BALLS_MAX: u128 = 1 << 17;

/// Up to this many bins are collected one by one.
const COLLECTED_BINS_MAX: u64 = 1 << 14;

impl Occupancy {
    /// Draws the number of bins that are hit.
    pub fn sample(self, stream: &mut Stream) -> u64 {
        self.sample_by(self.method(), stream)
    }

    /// Returns the cheapest exact method if one is affordable, and otherwise the approximation.
    #[must_use]
    pub fn method(self) -> Method {
        if self.balls <= THROWN_BALLS_MAX {
            Method::Thrown
        } else if self.bins <= COLLECTED_BINS_MAX {
            Method::Collected
        } else {
            Method::Matched
        }
    }

    /// Works like [`sample`](Self::sample), but uses the given method. [`Method::Matched`] is meant for thousands of
    /// balls and bins.
    pub fn sample_by(self, method: Method, stream: &mut Stream) -> u64 {
        if self.bins <= 1 || self.balls <= 1 {
            return u64::try_from(self.balls).map_or(self.bins, |balls| balls.min(self.bins));
        }
        match method {
            Method::Thrown => self.sample_thrown(stream),
            Method::Collected => self.sample_collected(stream),
            Method::Matched => self.sample_matched(stream),
        }
    }

    fn sample_thrown(self, stream: &mut Stream) -> u64 {
        // Only the number of hit bins matters, so they can be taken to be the bins `0..hit`.
        let mut hit = 0;
        for _ in 0..self.balls {
            hit += u64::from(stream.below(self.bins) >= hit);
        }
        hit
    }

    fn sample_collected(self, stream: &mut Stream) -> u64 {
        let mut hit = 0;
        let mut balls = self.balls;
        while hit < self.bins {
            let empty_share = (self.bins - hit) as f64 / self.bins as f64;
            let wasted = u128::from(GeometricGaps::new(empty_share).draw(stream));
            if wasted >= balls {
                break;
            }
            hit += 1;
            balls -= wasted + 1;
        }
        hit
    }

    /// Returns the mean number of collisions (balls minus bins hit) if `collisions` is true, and otherwise the mean
    /// number of empty bins.
    fn mean(self, collisions: bool) -> f64 {
        let m = self.balls as f64;
        let u = self.bins as f64;
        let load = -m * libm::log1p(-1.0 / u);
        if !collisions {
            return u * libm::exp(-load);
        }

        if m / u < SERIES_LOAD_MAX {
            // The series M·(M−1)/2U − M·(M−1)·(M−2)/6U² + … for M balls and U bins avoids the rounding error of the
            // difference below.
            let pairs = m * (m - 1.0) / (2.0 * u);
            let next = (m - 2.0) / (3.0 * u);
            return pairs * (1.0 - next * (1.0 - (m - 3.0) / (4.0 * u) * (1.0 - (m - 4.0) / (5.0 * u))));
        }
        m + u * libm::expm1(-load)
    }

    /// Returns the variance U·e^−c·(1 − (1+c)·e^−c) for M balls, U bins and c = M/U. It is correct up to terms of
    /// relative order 1/U.
    fn variance(self) -> f64 {
        let u = self.bins as f64;
        let c = self.balls as f64 / u;
        if c < SERIES_LOAD_MAX {
            return u * c * c * (0.5 - c * (5.0 / 6.0 - c * (17.0 / 24.0 - c * 49.0 / 120.0)));
        }
        let empty = libm::exp(-c);
        u * empty * (1.0 - (1.0 + c) * empty)
    }

    fn sample_matched(self, stream: &mut Stream) -> u64 {
        let collisions = self.balls < u128::from(self.bins / 2);
        let mean = self.mean(collisions);
        let variance = self.variance();

        // Choose the trials and the probability of the binomial. If the variance is not below the mean, use a Poisson
        // distribution, which is a binomial with a tiny probability.
        let probability = (1.0 - variance / mean).max(1e-9);
        let trials = (mean / probability).round().max(1.0);
        let count = binomial(trials as u128, (mean / trials).min(1.0), stream);

        let whole = if collisions { self.balls } else { u128::from(self.bins) };
        whole
            .saturating_sub(count)
            .clamp(1, self.balls.min(u128::from(self.bins))) as u64
    }
}

/// Below this number of balls per bin, the mean and the variance are computed from series.
const SERIES_LOAD_MAX: f64 = 1e-2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mean_and_variance_are_continuous_where_the_series_take_over() {
        let [low, high] = [9_999_999, 10_000_001].map(|balls| Occupancy { balls, bins: 1_000_000_000 });
        assert!((high.mean(true) / low.mean(true) - 1.0 - 4e-7).abs() < 1e-8);
        assert!((high.variance() / low.variance() - 1.0 - 4e-7).abs() < 1e-8);
    }

    #[test]
    fn the_mean_is_exact_for_few_balls() {
        // Two balls have 1/U collisions on average, and three balls have 3/U − 1/U².
        let mean = |balls, bins| Occupancy { balls, bins }.mean(true);
        assert!((mean(2, 1000) - 1e-3).abs() < 1e-15);
        assert!((mean(3, 1000) - (3e-3 - 1e-6)).abs() < 1e-15);
    }

    #[test]
    fn the_extremes_need_no_chance() {
        let mut stream = Stream::new(1);
        for (balls, bins, hit) in [
            (0, 5, 0),
            (1, 5, 1),
            (5, 1, 1),
            (5, 0, 0),
            (1 << 80, 3, 3),
            (1 << 80, 1 << 20, 1 << 20),
        ] {
            assert_eq!(
                Occupancy { balls, bins }.sample(&mut stream),
                hit,
                "{balls} balls, {bins} bins"
            );
        }
    }
}
