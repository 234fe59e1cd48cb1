//! Seeded random numbers and choices, from which the chaos tests generate their plans and pick nodes during a run.

use core::time::Duration;

use netem::seed::child;
use rand_core::{Rng as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus;

/// A stream of random numbers. It uses integer arithmetic only, so it is the same on every machine.
#[derive(Debug, Clone)]
pub struct RandomStream(Xoshiro256PlusPlus);

impl RandomStream {
    /// Creates the stream that is derived from `seed` and `label`. Each label has a stream of its own.
    #[must_use]
    pub fn new(seed: u64, label: &str) -> Self {
        Self(Xoshiro256PlusPlus::seed_from_u64(child(seed, label)))
    }

    /// Draws a number from `0..bound`. Returns 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        // This is Lemire's multiplication without the rejection step. A bias of 2^-40 does not matter here.
        ((u128::from(self.0.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// Draws from `min..=max`.
    pub fn between(&mut self, min: u64, max: u64) -> u64 {
        min + self.below(max.saturating_sub(min) + 1)
    }

    /// Draws whole milliseconds from `min..=max`.
    pub fn duration_between(&mut self, min: Duration, max: Duration) -> Duration {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        Duration::from_millis(self.between(millis(min), millis(max)))
    }

    /// Returns true with a probability of `percent` per cent.
    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Draws one of the values.
    pub fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.below(values.len() as u64) as usize]
    }

    /// Draws at most `count` of the values, without replacement and in random order.
    pub fn sample<T: Copy>(&mut self, count: usize, values: &[T]) -> Vec<T> {
        let mut values = values.to_vec();
        // A Fisher-Yates shuffle that stops after the first `count` positions.
        for index in 0..count.min(values.len()) {
            let other = index + self.below((values.len() - index) as u64) as usize;
            values.swap(index, other);
        }
        values.truncate(count);
        values
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn draws_cover_their_range() {
        let mut draw = RandomStream::new(1, "test");
        let drawn: Vec<u64> = (0..1_000).map(|_| draw.between(3, 6)).collect();
        assert!((3..=6).all(|value| drawn.contains(&value)) && drawn.iter().all(|value| (3..=6).contains(value)));
        assert_eq!(draw.below(0), 0);

        let mut sample = draw.sample(4, &[1, 2, 3, 4, 5]);
        sample.sort_unstable();
        sample.dedup();
        assert_eq!(sample.len(), 4);
        assert_eq!(draw.sample(9, &[7]), [7]);
    }

    #[test]
    fn each_label_has_its_own_stream() {
        let first = |label| RandomStream::new(1, label).below(1 << 40);
        assert_ne!(first("a"), first("b"));
        assert_eq!(first("a"), first("a"));
    }
}
