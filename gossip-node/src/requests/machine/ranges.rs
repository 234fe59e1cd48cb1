//! A set of numbers that is stored as ranges, since most of its numbers are consecutive.

use std::ops::Range;

/// Ranges in ascending order, none of which touch.
#[derive(Debug, Default)]
pub(super) struct Ranges(Vec<Range<u64>>);

impl Ranges {
    pub(super) fn insert(&mut self, new: Range<u64>) {
        let first = self.0.partition_point(|range| range.end < new.start);
        let end = self.0.partition_point(|range| range.start <= new.end);

        if first >= end {
            return self.0.insert(first, new);
        }
        self.0[first] = self.0[first].start.min(new.start)..self.0[end - 1].end.max(new.end);
        self.0.drain(first + 1..end);
    }

    pub(super) fn contains(&self, number: u64) -> bool {
        let index = self.0.partition_point(|range| range.end <= number);
        self.0.get(index).is_some_and(|range| range.start <= number)
    }

    pub(super) fn as_slice(&self) -> &[Range<u64>] {
        &self.0
    }

    /// Returns the number after the highest one, or 0 if the set is empty.
    pub(super) fn end(&self) -> u64 {
        self.0.last().map_or(0, |range| range.end)
    }

    pub(super) fn pop(&mut self) -> Option<Range<u64>> {
        self.0.pop()
    }

    /// Keeps at most the `count` highest ranges, and none that ends before `floor`.
    pub(super) fn keep_highest(&mut self, count: usize, floor: u64) {
        let below_floor = self.0.partition_point(|range| range.end < floor);
        self.0.drain(..below_floor.max(self.0.len().saturating_sub(count)));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    #[test]
    fn ranges_hold_what_a_plain_set_holds() {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
        for _ in 0..50 {
            let (mut ranges, mut plain) = (Ranges::default(), BTreeSet::new());
            for _ in 0..12 {
                let start = rng.random_range(0..40);
                let range = start..start + rng.random_range(1..6);
                plain.extend(range.clone());
                ranges.insert(range);

                assert!((0..50).all(|number| ranges.contains(number) == plain.contains(&number)));
                assert!(ranges.as_slice().is_sorted_by(|one, next| one.end < next.start));
            }
        }
    }
}
