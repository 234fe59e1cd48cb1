//! The fault model for loss in bursts (Gilbert's model). A Markov chain with two states takes one step for each
//! datagram. It loses all datagrams in one state, and none in the other.

use rand_core::SeedableRng;
use rand_xoshiro::Xoshiro256PlusPlus;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::spec::Probability;
use crate::streams::draw_unit;

/// The largest allowed mean length of a burst, in datagrams.
const BURST_LENGTH_MAX: f64 = 1e6;

/// The mean length of a burst: the number of consecutive datagrams that are lost. It is at least 1.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "f64", into = "f64")]
pub struct Burst(f64);

/// Reason why a burst length is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Error)]
pub enum BurstError {
    /// The value is out of range.
    #[error("burst = {0} is not a mean number of datagrams (1 to {BURST_LENGTH_MAX})")]
    Length(f64),
    /// The bursts are too short for the probability: even with only one delivered datagram between two bursts, too few
    /// datagrams would be lost.
    #[error("bursts of {length} cannot lose {probability} of all datagrams: raise burst to {least} or more")]
    TooShort {
        /// The mean length.
        length: f64,
        /// The share of lost datagrams.
        probability: f64,
        /// The shortest possible mean length.
        least: f64,
    },
    /// The probability is 1, so a burst would never end.
    #[error("with probability = 1 a burst never ends: remove burst")]
    Endless,
}

impl Burst {
    /// Creates a burst length from a mean number of datagrams.
    ///
    /// # Errors
    /// [`BurstError::Length`] if the length is not between 1 and one million.
    pub fn new(length: f64) -> Result<Self, BurstError> {
        if (1.0..=BURST_LENGTH_MAX).contains(&length) {
            Ok(Self(length))
        } else {
            Err(BurstError::Length(length))
        }
    }

    /// Returns the mean length.
    #[must_use]
    pub fn length(self) -> f64 {
        self.0
    }

    /// Checks that bursts of this length can lose this share of all datagrams.
    ///
    /// # Errors
    /// [`BurstError`] if the bursts are too short, or if the probability is 1.
    pub fn check(self, probability: Probability) -> Result<(), BurstError> {
        let probability = probability.value();
        if probability >= 1.0 {
            return Err(BurstError::Endless);
        }

        // The small margin keeps a rounding error from refusing the exact limit, such as 0.8 with bursts of 4.
        let least = probability / (1.0 - probability) - 1e-9;
        if self.0 < least {
            return Err(BurstError::TooShort {
                length: self.0,
                probability,
                least: (least * 100.0).ceil() / 100.0,
            });
        }
        Ok(())
    }
}

impl TryFrom<f64> for Burst {
    type Error = BurstError;

    fn try_from(length: f64) -> Result<Self, BurstError> {
        Self::new(length)
    }
}

impl From<Burst> for f64 {
    fn from(burst: Burst) -> Self {
        burst.0
    }
}

/// The Markov chain of one fault.
#[derive(Debug, Clone)]
pub(crate) struct GilbertChain {
    /// Probability that a burst begins after a delivered datagram.
    begin_probability: f64,
    /// Probability that a burst ends after a lost datagram.
    end_probability: f64,
    /// True during a burst.
    is_in_burst: bool,
    rng: Xoshiro256PlusPlus,
}

impl GilbertChain {
    /// Creates a chain in its stationary distribution, so that even the first datagram is lost with `probability`.
    pub(crate) fn new(seed: u64, probability: Probability, burst: Burst) -> Self {
        let p = probability.value();
        let end = 1.0 / burst.0;
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        Self {
            begin_probability: p * end / (1.0 - p),
            end_probability: end,
            is_in_burst: draw_unit(&mut rng) < p,
            rng,
        }
    }

    /// Advances the chain by one datagram, and returns true if that datagram is lost.
    pub(crate) fn step(&mut self) -> bool {
        let lost = self.is_in_burst;
        let flip_probability = if lost {
            self.end_probability
        } else {
            self.begin_probability
        };
        if draw_unit(&mut self.rng) < flip_probability {
            self.is_in_burst = !lost;
        }
        lost
    }
}
