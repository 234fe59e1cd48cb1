//! A set of numbers, stored as ranges. A receiver uses it for the numbers of the events that it has seen, which are
//! mostly consecutive.

use alloc::vec::Vec;
use core::ops::Range;

/// Ascending ranges that do not touch each other.
#[derive(Debug, Default)]
pub(super) struct RangeSet(Vec<Range<u64>>);

impl RangeSet {
    /// Returns the number of ranges, not the number of elements.
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the highest number plus one, or 0 if the set is empty.
    pub(super) fn end(&self) -> u64 {
        self.0.last().map_or(0, |range| range.end)
    }

    /// Returns the hole between the first two ranges.
    pub(super) fn first_hole(&self) -> Option<Range<u64>> {
        Some(self.0.first()?.end..self.0.get(1)?.start)
    }

    /// Adds numbers, and returns how many of them are new.
    pub(super) fn insert(&mut self, new: Range<u64>) -> u64 {
        if new.is_empty() {
            return 0;
        }

        let first = self.0.partition_point(|range| range.end < new.start);
        let end = self.0.partition_point(|range| range.start <= new.end);
        let touched = &self.0[first..end];
        let known: u64 = touched.iter().map(|range| range.end - range.start).sum();
        let merged = touched.iter().fold(new, |union, range| {
            union.start.min(range.start)..union.end.max(range.end)
        });
        let added = merged.end - merged.start - known;

        self.0.splice(first..end, [merged]);
        if self.0.capacity() > 4 * self.0.len() + 16 {
            self.0.shrink_to_fit();
        }

        added
    }

    /// Returns the parts of a range that are not in the set.
    pub(super) fn holes(&self, Range { mut start, end }: Range<u64>) -> impl Iterator<Item = Range<u64>> + '_ {
        let first = self.0.partition_point(|range| range.end <= start);
        let inside = self.0[first..]
            .iter()
            .take_while(move |range| range.start < end)
            .cloned();
        inside
            // The empty range at the end produces the hole after the last stored range.
            .chain(core::iter::once(end..end))
            .map(move |range| core::mem::replace(&mut start, range.end)..range.start)
            .filter(|hole| !hole.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use super::*;
    use crate::base::rng::Rng;

    #[test]
    fn ranges_behave_like_a_set() {
        for seed in 0..100 {
            let mut rng = Rng::new(seed);
            let mut draw = |bound| u64::from(rng.below(bound));
            let mut ranges = RangeSet::default();
            let mut set = BTreeSet::new();

            for _ in 0..40 {
                let start = draw(100);
                let new = start..start + draw(6);
                assert_eq!(
                    ranges.insert(new.clone()),
                    new.filter(|&number| set.insert(number)).count() as u64
                );

                let asked = draw(110)..draw(110);
                assert!(
                    ranges
                        .holes(asked.clone())
                        .flatten()
                        .eq(asked.filter(|number| !set.contains(number)))
                );

                assert!(ranges.0.windows(2).all(|pair| pair[0].end < pair[1].start));
            }
        }
    }
}
