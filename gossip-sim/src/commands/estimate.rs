//! Statistics for the commands that print tables: means with their standard errors, confidence intervals, and medians.

/// Quantile of the normal distribution for a two-sided interval of 95 %.
pub(crate) const Z_95: f64 = 1.959_964;
/// Quantile of the normal distribution for a two-sided interval of 99 %.
pub(crate) const Z_99: f64 = 2.575_829;

/// An estimated value with its uncertainty.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Estimate {
    pub(crate) value: f64,
    /// The square of the standard error.
    pub(crate) variance: f64,
}

impl Estimate {
    /// Returns the mean of at least two independent samples.
    pub(crate) fn mean(samples: &[f64]) -> Self {
        let count = samples.len() as f64;
        let value = samples.iter().sum::<f64>() / count;
        let squares: f64 = samples.iter().map(|sample| (sample - value) * (sample - value)).sum();
        Self { value, variance: squares / (count - 1.0) / count }
    }

    /// Returns a weighted sum of independent estimates. Each term is a weight and an estimate.
    pub(crate) fn weighted_sum(terms: impl IntoIterator<Item = (f64, Self)>) -> Self {
        terms
            .into_iter()
            .fold(Self { value: 0.0, variance: 0.0 }, |sum, (weight, term)| Self {
                value: sum.value + weight * term.value,
                variance: sum.variance + weight * weight * term.variance,
            })
    }

    /// Returns the difference from an independent estimate.
    pub(crate) fn minus(self, other: Self) -> Self {
        Self::weighted_sum([(1.0, self), (-1.0, other)])
    }

    /// Returns the lower and upper limit of the interval that extends `quantile` standard errors to each side of the
    /// value.
    pub(crate) fn interval(self, quantile: f64) -> (f64, f64) {
        let half = quantile * self.variance.sqrt();
        (self.value - half, self.value + half)
    }
}

/// Returns the median of the times, some of which may be infinite. The median of an empty list is infinite.
pub(crate) fn median(mut times: Vec<f64>) -> f64 {
    times.sort_unstable_by(f64::total_cmp);
    times
        .get(times.len() / 2)
        .map_or(f64::INFINITY, |upper| (times[(times.len() - 1) / 2] + upper) / 2.0)
}

/// Returns the quantile of Student's t-distribution for a two-sided interval of 95 %. `degrees` is the number of
/// degrees of freedom, and must be at least 1.
pub(crate) fn t_95(degrees: usize) -> f64 {
    const T_TABLE: [f64; 9] = [12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262];

    // Beyond the table, two terms of the Cornish-Fisher expansion are accurate to within 0.003.
    let z = Z_95;
    let n = degrees as f64;
    let expansion = z + (z.powi(3) + z) / (4.0 * n) + (5.0 * z.powi(5) + 16.0 * z.powi(3) + 3.0 * z) / (96.0 * n * n);
    T_TABLE.get(degrees - 1).copied().unwrap_or(expansion)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn means_and_differences_have_the_textbook_errors() {
        let mean = Estimate::mean(&[1.0, 2.0, 3.0, 6.0]);
        assert_eq!(mean, Estimate { value: 3.0, variance: 14.0 / 12.0 });

        let difference = Estimate { value: 5.0, variance: 9.0 }.minus(Estimate { value: 1.0, variance: 16.0 });
        assert_eq!(difference.interval(2.0), (-6.0, 14.0));

        for (freedom, quantile) in [(4, 2.776), (10, 2.228), (39, 2.023)] {
            assert!((t_95(freedom) - quantile).abs() < 0.003, "{freedom}");
        }
    }
}
