//! Implements set reconciliation for anti-entropy: two nodes find the difference between their sets, and the bytes that
//! they exchange are proportional to that difference.
//!
//! The method is a rateless invertible Bloom lookup table (Yang, Gilad, Alizadeh, *Practical Rateless Set
//! Reconciliation*, SIGCOMM 2024, §4). A set is encoded as an endless *row* of symbols. Each item is added to symbol 0,
//! and to each later symbol i with probability 1 / (1 + i/2). The receiver subtracts its own items from the symbols,
//! which leaves the row of the difference.
//!
//! A symbol that then holds a single item reveals that item, because its checksum matches. The item is subtracted from
//! the other symbols, which reveals more items (*peeling*). About 1.4 to 1.7 symbols are enough for each item of the
//! difference. A receiver that needs more symbols asks for the next part of the same row.
//!
//! The mapping of items to symbols is part of the protocol. It is computed in integers, so that all machines agree.

use alloc::vec::Vec;

use crate::base::hash::mix;
use crate::wire::SYMBOL_LEN;

/// Element of a set: the hash of its identity (upper half) and its fingerprint.
pub(crate) type Item = u64;

/// Sum of some items.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Symbol {
    /// Exclusive or of the items.
    sum: u64,
    /// Exclusive or of the items' checksums.
    checksum: u32,
    /// The number of items added minus the number taken out, modulo 256. Eight bits are enough to recognise a single
    /// item, because the checksum has to match too.
    count: u8,
}

impl Symbol {
    pub(crate) fn to_bytes(self) -> [u8; SYMBOL_LEN] {
        let mut bytes = [0; SYMBOL_LEN];
        bytes[..8].copy_from_slice(&self.sum.to_be_bytes());
        bytes[8..12].copy_from_slice(&self.checksum.to_be_bytes());
        bytes[12] = self.count;
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8; SYMBOL_LEN]) -> Self {
        let [s0, s1, s2, s3, s4, s5, s6, s7, c0, c1, c2, c3, count] = *bytes;
        let sum = u64::from_be_bytes([s0, s1, s2, s3, s4, s5, s6, s7]);
        Self {
            sum,
            checksum: u32::from_be_bytes([c0, c1, c2, c3]),
            count,
        }
    }

    fn add(&mut self, item: Item, count: u8) {
        self.sum ^= item;
        self.checksum ^= item_checksum(item);
        self.count = self.count.wrapping_add(count);
    }

    /// Returns the item and its count, [`COUNT_ADDED`] or [`COUNT_SUBTRACTED`], if the symbol holds exactly one item.
    fn single_item(self) -> Option<(Item, u8)> {
        (matches!(self.count, COUNT_ADDED | COUNT_SUBTRACTED) && self.checksum == item_checksum(self.sum))
            .then_some((self.sum, self.count))
    }
}

/// The count of an item that was added to a symbol.
const COUNT_ADDED: u8 = 1;
/// The count of an item that was taken out of a symbol: −1 modulo 256.
const COUNT_SUBTRACTED: u8 = 255;

/// Items that only one of two sets has.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct SetDifference {
    /// Items that were only added.
    pub(crate) added: Vec<Item>,
    /// Items that were only taken out.
    pub(crate) subtracted: Vec<Item>,
}

/// Adds an item to a part of a row. `first` is the index of `symbols[0]` in the row.
pub(crate) fn add(symbols: &mut [Symbol], first: u32, item: Item) {
    add_with_count(symbols, first, item, COUNT_ADDED);
}

/// Takes an item out of a part of a row. `first` is the index of `symbols[0]` in the row.
pub(crate) fn subtract(symbols: &mut [Symbol], first: u32, item: Item) {
    add_with_count(symbols, first, item, COUNT_SUBTRACTED);
}

fn add_with_count(symbols: &mut [Symbol], first: u32, item: Item, count: u8) {
    let end = u64::from(first) + symbols.len() as u64;
    let mut indices = SymbolIndices::new(item);
    while indices.index < end {
        if let Some(symbol) = indices
            .index
            .checked_sub(first.into())
            .and_then(|offset| symbols.get_mut(offset as usize))
        {
            symbol.add(item, count);
        }
        indices.advance();
    }
}

/// Decodes the difference from the first symbols of its row. Returns `None` if the symbols are too few or forged.
pub(crate) fn peel(mut symbols: Vec<Symbol>) -> Option<SetDifference> {
    let mut difference = SetDifference::default();
    let mut ready: Vec<usize> = (0..symbols.len())
        .filter(|&index| symbols[index].single_item().is_some())
        .collect();

    while let Some(index) = ready.pop() {
        let Some((item, count)) = symbols[index].single_item() else {
            continue;
        };
        // Forged symbols could reveal items forever. Honest symbols reveal at most one item each.
        if difference.added.len() + difference.subtracted.len() == symbols.len() {
            return None;
        }

        if count == COUNT_ADDED {
            difference.added.push(item);
        } else {
            difference.subtracted.push(item);
        }

        let mut indices = SymbolIndices::new(item);
        while let Some(symbol) = symbols.get_mut(indices.index as usize) {
            symbol.add(item, count.wrapping_neg());
            if symbol.single_item().is_some() {
                ready.push(indices.index as usize);
            }
            indices.advance();
        }
    }

    symbols
        .iter()
        .all(|symbol| *symbol == Symbol::default())
        .then_some(difference)
}

/// A generator of the indices of the symbols that hold an item, in ascending order.
struct SymbolIndices {
    /// The state of a SplitMix64 generator that is seeded with the item.
    state: u64,
    /// The index of the current symbol.
    index: u64,
}

impl SymbolIndices {
    fn new(item: Item) -> Self {
        Self { state: item, index: 0 }
    }

    /// Moves from symbol i to the next symbol that holds the item: the first j > i for which a random draw succeeds.
    ///
    /// The index j is found in one step, by inverting the probability that all draws before it fail. The gap is ⌈(i +
    /// 3/2) · (2³² / √(r + 1) − 1)⌉ for a random r of 64 bits (§4.2 of the paper).
    fn advance(&mut self) {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let root = mix(self.state).isqrt() + 1;
        let gap = ((2 * self.index + 3) * ((1 << 32) - root)).div_ceil(2 * root);
        self.index += gap.max(1);
    }
}

/// Returns the checksum of an item. The constant is "hearsay!" in ASCII.
fn item_checksum(item: Item) -> u32 {
    (mix(item ^ 0x6865_6172_7361_7921) >> 32) as u32
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use core::iter;

    use rand_core::{Rng as _, SeedableRng};
    use rand_xoshiro::SplitMix64;

    use super::*;

    /// Returns the first `count` symbols of a row to which `added` and `common` were added, and from which `taken` and
    /// `common` were taken out.
    fn row(count: usize, added: &[Item], taken: &[Item], common: &[Item]) -> Vec<Symbol> {
        let mut symbols = vec![Symbol::default(); count];
        for &item in added.iter().chain(common) {
            add(&mut symbols, 0, item);
        }
        for &item in taken.iter().chain(common) {
            subtract(&mut symbols, 0, item);
        }
        symbols
    }

    fn items(seed: u64, count: usize) -> Vec<Item> {
        let mut rng = SplitMix64::seed_from_u64(seed);
        iter::repeat_with(|| rng.next_u64()).take(count).collect()
    }

    #[test]
    fn peeling_gives_the_difference_and_nothing_that_both_sets_have() {
        let all = items(1, 1_000);
        let symbols = row(40, &all[..7], &all[7..12], &all[12..]);

        let mut difference = peel(symbols).unwrap();
        difference.added.sort_unstable();
        difference.subtracted.sort_unstable();
        let sorted = |slice: &[Item]| {
            let mut sorted = slice.to_vec();
            sorted.sort_unstable();
            sorted
        };

        assert_eq!(
            difference,
            SetDifference {
                added: sorted(&all[..7]),
                subtracted: sorted(&all[7..12])
            }
        );
        assert_eq!(
            peel(row(3, &[], &[], &all)),
            Some(SetDifference::default()),
            "equal sets need no symbols"
        );
    }

    #[test]
    fn symbols_needed_per_item_are_those_of_the_paper() {
        // Figure 5 of the paper: 1.72 at most for small differences, 1.35 in the limit.
        for (d, limit) in [(1, 1.8), (10, 1.85), (100, 1.6), (1_000, 1.45)] {
            let runs = if d == 1_000 { 10 } else { 60 };
            let mut total = 0;
            for seed in 0..runs {
                let all = items(seed, d);
                let (added, taken) = all.split_at(d / 2);
                let full = row(3 * d + 300, added, taken, &[]);
                let needed = (1..=full.len())
                    .step_by(d.div_ceil(100))
                    .find(|&n| peel(full[..n].to_vec()).is_some());
                total += needed.unwrap_or_else(|| panic!("d = {d}, seed {seed}"));
            }

            let per_item = total as f64 / runs as f64 / d as f64;
            assert!(
                per_item < limit && per_item >= 1.0,
                "{per_item} symbols per item at d = {d}"
            );
        }
    }

    #[test]
    fn a_row_can_be_made_in_parts() {
        let all = items(9, 300);
        let whole = row(100, &all, &[], &[]);

        let mut parts = Vec::new();
        for len in [37, 24, 39] {
            let mut part = vec![Symbol::default(); len];
            all.iter().for_each(|&item| add(&mut part, parts.len() as u32, item));
            parts.extend(part);
        }

        assert!(parts == whole);
    }

    /// The mapping of items to symbols is part of the protocol, so these indices must never change.
    #[test]
    fn golden_places() {
        let places = |item| {
            let mut places = SymbolIndices::new(item);
            let mut all = vec![places.index];
            for _ in 0..7 {
                places.advance();
                all.push(places.index);
            }
            all
        };

        assert_eq!(places(0), [0, 1, 3, 27, 28, 89, 157, 379]);
        assert_eq!(places(0xdead_beef_0bad_cafe), [0, 2, 4, 6, 7, 10, 84, 130]);
        assert_eq!(item_checksum(1), 0xc07c_d200);
    }

    #[test]
    fn peeling_of_forged_symbols_ends() {
        let mut rng = SplitMix64::seed_from_u64(3);
        for _ in 0..200 {
            // Each symbol claims to hold one item, but the symbols contradict each other.
            let forged: Vec<Symbol> = iter::repeat_with(|| {
                let sum = rng.next_u64();
                Symbol {
                    sum,
                    checksum: item_checksum(sum),
                    count: COUNT_ADDED,
                }
            })
            .take(50)
            .collect();
            let _ = peel(forged);
        }

        let one = Symbol {
            sum: 5,
            checksum: item_checksum(5),
            count: COUNT_ADDED,
        };
        let _ = peel(vec![one; 100]);
        assert_eq!(Symbol::from_bytes(&one.to_bytes()), one);
    }
}
