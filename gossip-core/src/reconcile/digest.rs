//! Digests of what a node knows.
//!
//! Every datagram carries the digest of its sender: the exclusive or of one fingerprint for each live member and each kept event, kept up
//! to date at a constant cost for each change. Nodes that agree see that from these four bytes. Nodes that do not agree compare the
//! digests of up to 64 buckets. An item belongs to the bucket with the top bits of the hash of its identity. The buckets that differ are
//! reconciled by a [`sketch`](super::sketch), or by lists of everything in them where lists are shorter. Members that are dead or left are
//! in no digest, because nodes forget them at different times.

use super::sketch::Item;
use crate::base::hash::Fnv;
use crate::base::math::log2_fixed;
use crate::model::address::{Address, hash_of};
use crate::model::event::EventId;
use crate::model::member::Metadata;
use crate::wire::BUCKET_BITS_MAX;

/// Greatest number of buckets.
pub(crate) const BUCKETS_MAX: usize = 1 << BUCKET_BITS_MAX;

/// Digests of a set: of all its items, and by bucket.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Digests {
    all: u32,
    buckets: [u32; BUCKETS_MAX],
}

impl Default for Digests {
    fn default() -> Self {
        Self { all: 0, buckets: [0; BUCKETS_MAX] }
    }
}

impl Digests {
    /// Adds an item to the set, or removes it.
    #[inline]
    pub(crate) fn toggle(&mut self, item: Item) {
        self.all ^= item as u32;
        self.buckets[usize::from(bucket(identity(item), BUCKET_BITS_MAX))] ^= item as u32;
    }

    /// Returns the digest of the whole set.
    pub(crate) fn all(&self) -> u32 {
        self.all
    }

    /// Returns the digest of bucket `number` of 2^`bits`.
    pub(crate) fn bucket(&self, number: usize, bits: u8) -> u32 {
        let width = BUCKETS_MAX >> bits;
        self.buckets[number * width..(number + 1) * width].iter().fold(0, |digest, &part| digest ^ part)
    }
}

/// Returns the bucket of an identity among 2^`bits`.
pub(crate) fn bucket(identity: u32, bits: u8) -> u8 {
    if bits == 0 { 0 } else { (identity >> (32 - u32::from(bits))) as u8 }
}

/// Returns true if an identity is in one of the chosen buckets of 2^`bits`. `buckets` has a bit for each.
pub(crate) fn is_in(identity: u32, bits: u8, buckets: u64) -> bool {
    buckets >> bucket(identity, bits) & 1 == 1
}

/// Returns the log2 of the number of buckets for a set of `items`: about four items each.
pub(crate) fn bucket_bits(items: usize) -> u8 {
    let buckets = (items / 4).clamp(1, BUCKETS_MAX);
    (usize::BITS - 1 - buckets.leading_zeros()) as u8
}

/// Returns the hash of an item's identity: of its address, or of its origin and number.
pub(crate) fn identity(item: Item) -> u32 {
    (item >> 32) as u32
}

/// Returns the item that stands for a live member. `identity` is the hash of its address.
#[inline]
pub(crate) fn member_item(identity: Fnv, incarnation: u32, metadata: Metadata<'_>) -> Item {
    let mut state = identity.bytes(&incarnation.to_be_bytes());
    if metadata.version > 0 {
        state = state.bytes(&metadata.version.to_be_bytes()).bytes(metadata.bytes);
    }
    item(identity.finish(), state.finish())
}

/// Returns the item that stands for an event.
pub(crate) fn event_item<A: Address>(id: &EventId<A>) -> Item {
    let hash = hash_of(&id.origin).bytes(&id.sequence.to_be_bytes());
    // Rotated, so that a member and an event with the same fingerprint do not cancel out.
    item(hash.finish(), hash.bytes(&[1]).finish().rotate_left(16))
}

fn item(identity: u32, fingerprint: u32) -> Item {
    u64::from(identity) << 32 | u64::from(fingerprint)
}

/// Returns the likely size of the difference between two sets of which `differing` of 2^`bits` buckets differ. Returns `None` if all
/// buckets differ.
///
/// The estimate is B·ln(B/(B − x)), because d items leave a share of about e^(−d/B) of the buckets alone.
pub(crate) fn estimate(bits: u8, differing: u32) -> Option<u32> {
    let buckets = 1_u32 << bits;
    let alike = buckets.checked_sub(differing).filter(|&alike| alike > 0)?;
    // ln 2 in units of 1/65536.
    const LN_2: u64 = 45_426;
    let log2 = log2_fixed(buckets) - log2_fixed(alike);
    Some((u64::from(buckets) * log2 * LN_2).div_ceil(1 << 32) as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(origin: u16, sequence: u64) -> Item {
        event_item(&EventId { origin, sequence })
    }

    #[test]
    fn coarse_buckets_are_the_sum_of_fine_ones_and_show_where_sets_differ() {
        let (mut one, mut other) = (Digests::default(), Digests::default());
        for sequence in 0..500 {
            one.toggle(event(7, sequence));
            other.toggle(event(7, sequence));
        }
        let extra = event(9, 0);
        other.toggle(extra);
        for bits in 0..=BUCKET_BITS_MAX {
            let differing = (0..1 << bits).filter(|&number| one.bucket(number, bits) != other.bucket(number, bits));
            assert_eq!(differing.collect::<alloc::vec::Vec<_>>(), [usize::from(bucket(identity(extra), bits))]);
        }
        other.toggle(extra);
        assert_eq!(one.all(), other.all());
    }

    #[test]
    fn hand_worked_estimates() {
        // 64·ln(64/63) = 1.008, 64·ln 2 = 44.4, 64·ln 64 = 266.2, each rounded up.
        assert_eq!([0, 1, 32, 63].map(|differing| estimate(6, differing)), [Some(0), Some(2), Some(45), Some(267)]);
        assert_eq!((estimate(6, 64), estimate(0, 1)), (None, None));
    }

    #[test]
    fn the_number_of_buckets_follows_the_items() {
        assert_eq!([0, 3, 8, 16, 255, 256, 100_000].map(bucket_bits), [0, 0, 1, 2, 5, 6, 6]);
    }
}
