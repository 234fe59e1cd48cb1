//! Loss in bursts (Gilbert's model). A chain of two states, which takes one step per datagram, loses all datagrams in
//! one state and none in the other.

use rand_core::SeedableRng;
use rand_xoshiro::Xoshiro256PlusPlus;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::spec::Probability;
use crate::streams::unit;

/// Longest mean burst, datagrams.
const LENGTH_MAX: f64 = 1e6;

/// Mean number of consecutive datagrams that are lost, at least 1.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "f64", into = "f64")]
pub struct Burst(f64);

/// Reason why a burst length is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Error)]
#[non_exhaustive]
pub enum BurstError {
    /// The value is out of range.
    #[error("burst = {0} is not a mean number of datagrams (1 to {LENGTH_MAX})")]
    Length(f64),
    /// Even bursts with one datagram between them would lose too few.
    #[error("bursts of {length} cannot lose {probability} of all datagrams: raise burst to {least} or more")]
    TooShort {
        /// The mean length.
        length: f64,
        /// The share of lost datagrams.
        probability: f64,
        /// The shortest possible mean length.
        least: f64,
    },
    /// All datagrams are lost.
    #[error("with probability = 1 a burst never ends: remove burst")]
    Endless,
}

impl Burst {
    /// Checks a mean length.
    ///
    /// # Errors
    /// [`BurstError::Length`].
    pub fn new(length: f64) -> Result<Self, BurstError> {
        if (1.0..=LENGTH_MAX).contains(&length) { Ok(Self(length)) } else { Err(BurstError::Length(length)) }
    }

    /// Returns the mean length.
    #[must_use]
    pub fn length(self) -> f64 {
        self.0
    }

    /// Checks that bursts of this length can lose this share of all datagrams.
    ///
    /// # Errors
    /// [`BurstError`].
    pub fn check(self, probability: Probability) -> Result<(), BurstError> {
        let probability = probability.value();
        if probability >= 1.0 {
            return Err(BurstError::Endless);
        }
        // Rounding must not refuse the limit itself, such as 0.8 with bursts of 4.
        let least = probability / (1.0 - probability) - 1e-9;
        if self.0 < least {
            return Err(BurstError::TooShort { length: self.0, probability, least: (least * 100.0).ceil() / 100.0 });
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

/// The chain of one fault.
#[derive(Debug, Clone)]
pub(crate) struct Chain {
    /// Probability that a burst begins after a delivered datagram.
    begin: f64,
    /// Probability that a burst ends after a lost datagram.
    end: f64,
    losing: bool,
    rng: Xoshiro256PlusPlus,
}

impl Chain {
    /// Starts in the stationary distribution, so that the first datagram is lost with `probability` too.
    pub(crate) fn new(seed: u64, probability: Probability, burst: Burst) -> Self {
        let (p, end) = (probability.value(), 1.0 / burst.0);
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        Self { begin: p * end / (1.0 - p), end, losing: unit(&mut rng) < p, rng }
    }

    /// Returns true if the next datagram is lost.
    pub(crate) fn step(&mut self) -> bool {
        let lost = self.losing;
        let change = if lost { self.end } else { self.begin };
        self.losing ^= unit(&mut self.rng) < change;
        lost
    }
}
