//! A bit set with one bit per node, in which many threads can set bits at once.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A set of nodes.
///
/// Relaxed ordering is enough, because a phase of a round only sets bits, which commutes, and these bits are read after
/// the phase's threads have been joined.
#[derive(Debug)]
pub(super) struct AtomicBitSet {
    words: Vec<AtomicU64>,
    nodes: u64,
}

impl AtomicBitSet {
    /// Creates an empty set for the nodes `0..nodes`.
    pub(super) fn new(nodes: u64) -> Self {
        Self {
            words: (0..nodes.div_ceil(64)).map(|_| AtomicU64::new(0)).collect(),
            nodes,
        }
    }

    #[inline]
    pub(super) fn contains(&self, node: u64) -> bool {
        self.words[(node >> 6) as usize].load(Relaxed) >> (node & 63) & 1 == 1
    }

    /// Adds a node. Returns true if it was not in the set.
    #[inline]
    pub(super) fn insert(&self, node: u64) -> bool {
        let word = &self.words[(node >> 6) as usize];
        let bit = 1 << (node & 63);
        // Read first, because a load is much cheaper than an atomic write, and most nodes are already in the set.
        word.load(Relaxed) & bit == 0 && word.fetch_or(bit, Relaxed) & bit == 0
    }

    /// Returns a mask of the members among the 64 nodes from 64·`word` on. With `absent`, returns a mask of the
    /// existing nodes that are not members.
    #[inline]
    pub(super) fn mask(&self, word: u64, absent: bool) -> u64 {
        let mask = self.words[word as usize].load(Relaxed);
        if !absent {
            return mask;
        }

        let remaining = self.nodes - word * 64;
        let existing = if remaining >= 64 {
            u64::MAX
        } else {
            (1 << remaining) - 1
        };
        !mask & existing
    }

    /// Loads the word that contains a node's bit, so that it is in the cache when it is needed.
    #[inline]
    pub(super) fn prefetch(&self, node: u64) -> u64 {
        self.words[(node >> 6) as usize].load(Relaxed)
    }

    /// Overwrites these words with the same words of `other`.
    pub(super) fn copy_from(&self, other: &Self, words: std::ops::Range<u64>) {
        let range = words.start as usize..words.end as usize;
        for (to, from) in self.words[range.clone()].iter().zip(&other.words[range]) {
            to.store(from.load(Relaxed), Relaxed);
        }
    }
}

/// Returns the positions of the set bits of a mask, lowest first.
#[inline]
pub(super) fn set_bits(mut mask: u64) -> impl Iterator<Item = u64> {
    std::iter::from_fn(move || {
        let lowest = u64::from(mask.trailing_zeros());
        (mask != 0).then(|| {
            mask &= mask - 1;
            lowest
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_nodes_end_where_the_cluster_ends() {
        let bits = AtomicBitSet::new(70);
        assert!(bits.insert(3) && bits.insert(69) && !bits.insert(69));
        assert_eq!(set_bits(bits.mask(1, true)).collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
        assert_eq!(set_bits(bits.mask(0, false)).collect::<Vec<_>>(), [3]);
        assert_eq!((bits.contains(3), bits.contains(4)), (true, false));
    }
}
