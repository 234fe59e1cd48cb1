//! The random numbers of the round kernel: a separate stream for each purpose, and the basic draws from which all other
//! distributions are built.
//!
//! A stream is identified by numbers (run, round, purpose, chunk), so that a chunk of nodes draws the same values
//! whichever thread simulates it. Logarithms come from the `libm` crate, because the platform's logarithms differ in
//! the last bit between machines.

use rand_core::{Rng as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus;

/// A generator of random numbers: xoshiro256++, seeded from a key or a number.
#[derive(Debug, Clone)]
pub struct Stream(Xoshiro256PlusPlus);

/// A key that identifies a random stream, and from which the keys of further streams are derived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StreamKey(u64);

impl StreamKey {
    /// Returns the root key of one run of an experiment with this master seed.
    pub(crate) fn for_run(seed: u64, run: u64) -> Self {
        Self(netem::seed::child(seed, &format!("kernel/run/{run}")))
    }

    /// Derives the key with the number `part` from this key.
    pub(crate) fn child(self, part: u64) -> Self {
        Self(mix(self.0.wrapping_add(mix(part))))
    }

    /// Creates the stream of this key.
    pub(crate) fn stream(self) -> Stream {
        Stream::new(self.0)
    }

    /// Returns a pseudorandom number that depends only on the key and `index`. It serves for the fixed properties of a
    /// node, such as its fan-out.
    pub(crate) fn hash(self, index: u64) -> u64 {
        mix(self.0 ^ mix(index))
    }
}

/// Applies the increment and then the finaliser of SplitMix64 (Steele, Lea, Flood, OOPSLA 2014, fig. 11).
fn mix(value: u64) -> u64 {
    let mut z = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

impl Stream {
    /// Creates the stream of a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(Xoshiro256PlusPlus::seed_from_u64(seed))
    }

    /// Draws 64 random bits.
    #[inline]
    pub fn bits(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Draws uniformly from 0..`bound`, without bias (Lemire, ACM TOMACS 29(1), 2019).
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        loop {
            let wide = u128::from(self.bits()) * u128::from(bound);
            let low = wide as u64;
            // The first comparison accepts most draws, which avoids the division.
            if low >= bound || low >= bound.wrapping_neg() % bound {
                return (wide >> 64) as u64;
            }
        }
    }

    /// Draws uniformly from 0..`nodes`, excluding `excluded`.
    #[inline]
    pub(crate) fn other_node(&mut self, excluded: u64, nodes: u64) -> u64 {
        let draw = self.below(nodes - 1);
        draw + u64::from(draw >= excluded)
    }

    /// Draws uniformly from [0, 1), with 53 random bits.
    #[inline]
    pub fn unit(&mut self) -> f64 {
        unit_from_bits(self.bits())
    }

    /// Draws uniformly from (0, 1].
    #[inline]
    pub(crate) fn positive_unit(&mut self) -> f64 {
        ((self.bits() >> 11) + 1) as f64 * (1.0 / (1_u64 << 53) as f64)
    }

    /// Returns true with this probability.
    #[inline]
    pub(crate) fn chance(&mut self, probability: f64) -> bool {
        self.unit() < probability
    }

    /// Draws a standard normal variate by Marsaglia's polar method. The second variate is discarded, so that the stream
    /// needs no further state.
    pub(crate) fn normal(&mut self) -> f64 {
        loop {
            let x = 2.0 * self.unit() - 1.0;
            let y = 2.0 * self.unit() - 1.0;
            let square = x * x + y * y;
            if square > 0.0 && square < 1.0 {
                return x * (-2.0 * libm::log(square) / square).sqrt();
            }
        }
    }

    /// Draws an exponential variate with a mean of 1.
    pub(crate) fn exponential(&mut self) -> f64 {
        -libm::log(self.positive_unit())
    }
}

/// Converts random bits to a number in [0, 1).
pub(crate) fn unit_from_bits(bits: u64) -> f64 {
    (bits >> 11) as f64 * (1.0 / (1_u64 << 53) as f64)
}

/// A sequence of Bernoulli trials with the same probability p. It draws the geometric gaps between successes, so that
/// failures cost no time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GeometricGaps {
    /// 1 / ln(1−p).
    scale: f64,
}

impl GeometricGaps {
    pub(crate) fn new(probability: f64) -> Self {
        Self { scale: 1.0 / libm::log1p(-probability) }
    }

    /// Draws the number of failures before the next success. Returns `u64::MAX` if the gap is infinite or does not fit.
    #[inline]
    pub(crate) fn draw(self, stream: &mut Stream) -> u64 {
        // The scale is −∞ for p = 0, where the cast saturates at `u64::MAX`, and −0 for p = 1, where the gap is 0.
        let gap = libm::log(stream.positive_unit()) * self.scale;
        if gap.is_nan() { u64::MAX } else { gap as u64 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_draw_below_a_bound_is_uniform() {
        let mut stream = Stream::new(1);
        let mut counts = [0_u32; 7];
        (0..70_000).for_each(|_| counts[stream.below(7) as usize] += 1);
        let chi: f64 = counts.iter().map(|&count| (f64::from(count) - 1e4).powi(2) / 1e4).sum();
        assert!(chi < 27.9, "χ² = {chi} on 6 degrees of freedom has p < 1e-4");
    }

    #[test]
    fn nobody_calls_itself_and_everybody_else_is_called() {
        let mut stream = Stream::new(2);
        let mut seen = [false; 5];
        (0..1000).for_each(|_| seen[stream.other_node(3, 5) as usize] = true);
        assert_eq!(seen, [true, true, true, false, true]);
    }

    #[test]
    fn gaps_leave_out_as_many_as_trials_would() {
        for probability in [1e-4, 0.03, 0.5, 0.95] {
            let gaps = GeometricGaps::new(probability);
            let mut stream = Stream::new(3);
            let trials = 4_000_000_u64;
            let mut at = 0_u64;
            let mut successes = 0_u64;
            loop {
                at = at.saturating_add(gaps.draw(&mut stream));
                if at >= trials {
                    break;
                }
                successes += 1;
                at += 1;
            }

            let mean = trials as f64 * probability;
            let sd = (trials as f64 * probability * (1.0 - probability)).sqrt();
            assert!(
                (successes as f64 - mean).abs() < 4.0 * sd,
                "{successes} successes, not {mean} ± {sd}"
            );
        }
    }

    #[test]
    fn what_is_certain_comes_at_once_and_what_is_impossible_never() {
        let mut stream = Stream::new(4);
        assert!((0..1000).all(|_| GeometricGaps::new(1.0).draw(&mut stream) == 0));
        assert!((0..1000).all(|_| GeometricGaps::new(0.0).draw(&mut stream) == u64::MAX));
    }

    #[test]
    fn families_of_streams_differ_by_every_part_of_their_name() {
        let key = StreamKey::for_run(1, 1);
        let names = [
            key,
            StreamKey::for_run(1, 2),
            StreamKey::for_run(2, 1),
            key.child(0),
            key.child(1),
            key.child(0).child(0),
        ];
        for (i, a) in names.iter().enumerate() {
            assert!(names[i + 1..].iter().all(|b| (a.0 ^ b.0).count_ones() > 10));
        }
    }
}
