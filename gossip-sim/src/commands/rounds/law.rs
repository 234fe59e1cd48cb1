//! The rule by which `gossip-sim rounds` distinguishes growth like log N from growth like log log N.
//!
//! The number of nodes is squared three times, and the *additions* A₁, A₂ and A₃ are the rounds that each squaring
//! adds. Under log N each addition is twice the previous one, and under log log N the additions stay the same.

use std::fmt;

use crate::commands::estimate::{Estimate, Z_95};

/// The minimum of A₃ for a logarithmic law, in rounds.
const LOG_ADDITION_MIN: f64 = 8.0;
/// The minimum of A₃/A₂ for a logarithmic law. An exactly logarithmic law has a ratio of 2.
const LOG_RATIO_MIN: f64 = 1.8;
/// The maximum of A₃ − A₂ for a doubly logarithmic law, in rounds.
const LOG_LOG_EXCESS_MAX: f64 = 0.5;

/// The verdict on how the rounds grow with the number of nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GrowthLaw {
    Log,
    LogLogOrLess,
    /// Neither of the other two laws is established.
    Between,
}

impl fmt::Display for GrowthLaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Log => "log N",
            Self::LogLogOrLess => "log log N or less",
            Self::Between => "between",
        })
    }
}

/// The rounds that each of three squarings adds, and the two confidence limits that the rule uses.
#[derive(Debug, Clone, Copy)]
pub(super) struct Growth {
    pub(super) additions: [f64; 3],
    /// Lower 95 % limit of A₃/A₂.
    pub(super) ratio_low: f64,
    /// Upper 95 % limit of A₃ − A₂.
    pub(super) excess_high: f64,
}

impl Growth {
    /// Computes the growth from independent estimates of the rounds at N, N², N⁴ and N⁸ nodes.
    pub(super) fn from_rounds([first, second, third, last]: [Estimate; 4]) -> Self {
        let additions = [
            second.value - first.value,
            third.value - second.value,
            last.value - third.value,
        ];
        let ratio = additions[2] / additions[1];

        // The variance of the ratio comes from the delta method. Both additions contain `third` and so are not
        // independent, which is why the errors are propagated from the rounds themselves.
        let slopes = [(1.0, last), (-1.0 - ratio, third), (ratio, second)];
        let variance = Estimate::weighted_sum(slopes).variance / (additions[1] * additions[1]);
        let excess = Estimate::weighted_sum([(1.0, last), (-2.0, third), (1.0, second)]);

        Self {
            additions,
            ratio_low: Estimate { value: ratio, variance }.interval(Z_95).0,
            excess_high: excess.interval(Z_95).1,
        }
    }

    pub(super) fn law(&self) -> GrowthLaw {
        if self.additions[2] >= LOG_ADDITION_MIN && self.ratio_low >= LOG_RATIO_MIN {
            GrowthLaw::Log
        } else if self.excess_high <= LOG_LOG_EXCESS_MAX {
            GrowthLaw::LogLogOrLess
        } else {
            GrowthLaw::Between
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies the rule to a function of log₂ N.
    fn law(rounds: fn(f64) -> f64, error: f64) -> GrowthLaw {
        let at = |decades: f64| Estimate {
            value: rounds(decades * 10_f64.log2()),
            variance: error * error,
        };
        Growth::from_rounds([2.0, 4.0, 8.0, 16.0].map(at)).law()
    }

    #[test]
    fn known_laws_are_recognised() {
        assert_eq!(law(|log| 0.63 * log + 5.0, 0.02), GrowthLaw::Log);
        assert_eq!(law(|log| 3.0 * log.log2(), 0.02), GrowthLaw::LogLogOrLess);
        assert_eq!(law(|_| 4.0, 0.0), GrowthLaw::LogLogOrLess);
        assert_eq!(law(|log| 2.0 * log.sqrt(), 0.02), GrowthLaw::Between);
        assert_eq!(law(|log| log / log.log2(), 0.02), GrowthLaw::Between);
    }

    #[test]
    fn wide_limits_decide_nothing() {
        assert_eq!(law(|log| 0.63 * log, 1.0), GrowthLaw::Between);
        assert_eq!(law(f64::log2, 1.0), GrowthLaw::Between);
    }

    /// This is a known blind spot of the rule, which the command's output mentions.
    #[test]
    fn a_small_logarithmic_term_is_not_seen() {
        assert_eq!(law(|log| 0.02 * log + log.log2(), 0.02), GrowthLaw::LogLogOrLess);
        assert_eq!(law(|log| 0.04 * log + log.log2(), 0.02), GrowthLaw::Between);
    }
}
