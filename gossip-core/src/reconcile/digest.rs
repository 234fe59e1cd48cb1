//! Computes the digests by which two nodes compare the members and events that they know.
//!
//! Every datagram carries the digest of its sender: the exclusive or of one fingerprint for each live member and each
//! kept event. Updating the digest takes constant time per change. These four bytes show whether two nodes agree.
//!
//! Nodes that do not agree compare the digests of up to 64 buckets. The top bits of the hash of an item's identity
//! select its bucket. The buckets that differ are reconciled with a [`sketch`](super::sketch), or with complete lists
//! of their items if the lists are shorter.
//!
//! Members that are dead or have left are in no digest, because nodes forget them at different times.

use super::sketch::Item;
use crate::base::hash::Fnv;
use crate::base::math::log2_fixed;
use crate::model::address::{Address, protocol_hash};
use crate::model::event::EventId;
use crate::model::member::Metadata;
use crate::wire::BUCKET_BITS_MAX;

/// The maximum number of buckets.
pub(crate) const BUCKETS_MAX: usize = 1 << BUCKET_BITS_MAX;

/// Digests of a set: of all its items, and by bucket.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Digests {
    total: u32,
    buckets: [u32; BUCKETS_MAX],
}

impl Default for Digests {
    fn default() -> Self {
        Self { total: 0, buckets: [0; BUCKETS_MAX] }
    }
}

impl Digests {
    /// Adds an item to the set, or removes it if it is in the set.
    #[inline]
    pub(crate) fn toggle(&mut self, item: Item) {
        self.total ^= item as u32;
        self.buckets[usize::from(bucket(identity(item), BUCKET_BITS_MAX))] ^= item as u32;
    }

    /// Returns the digest of the whole set.
    pub(crate) fn total(&self) -> u32 {
        self.total
    }

    /// Returns the digest of bucket `number` when the set is divided into 2^`bits` buckets.
    pub(crate) fn bucket(&self, number: usize, bits: u8) -> u32 {
        let width = BUCKETS_MAX >> bits;
        self.buckets[number * width..(number + 1) * width]
            .iter()
            .fold(0, |digest, &part| digest ^ part)
    }
}

/// Returns the bucket to which an identity belongs when there are 2^`bits` buckets.
pub(crate) fn bucket(identity: u32, bits: u8) -> u8 {
    if bits == 0 {
        0
    } else {
        (identity >> (32 - u32::from(bits))) as u8
    }
}

/// Returns true if an identity belongs to one of the buckets in the bit mask `buckets`, when there are 2^`bits`
/// buckets.
pub(crate) fn is_in_buckets(identity: u32, bits: u8, buckets: u64) -> bool {
    buckets >> bucket(identity, bits) & 1 == 1
}

/// Returns the base-2 logarithm of the number of buckets for a set of this size. It aims at about four items per
/// bucket.
pub(crate) fn bucket_bits(items: usize) -> u8 {
    let buckets = (items / 4).clamp(1, BUCKETS_MAX);
    (usize::BITS - 1 - buckets.leading_zeros()) as u8
}

/// Returns the hash of an item's identity, which is a member's address, or an event's origin and sequence number.
pub(crate) fn identity(item: Item) -> u32 {
    (item >> 32) as u32
}

/// Returns the item that stands for a live member. `identity` is the hash of its address.
#[inline]
pub(crate) fn member_item(identity: Fnv, incarnation: u32, metadata: Metadata<'_>) -> Item {
    let mut state = identity.update(&incarnation.to_be_bytes());
    if metadata.version > 0 {
        state = state.update(&metadata.version.to_be_bytes()).update(metadata.bytes);
    }
    pack_item(identity.finish(), state.finish())
}

/// Returns the item that stands for an event.
pub(crate) fn event_item<A: Address>(id: &EventId<A>) -> Item {
    let hash = protocol_hash(&id.origin).update(&id.sequence.to_be_bytes());
    // The fingerprint is rotated, so that a member and an event with the same fingerprint do not cancel out.
    pack_item(hash.finish(), hash.update(&[1]).finish().rotate_left(16))
}

fn pack_item(identity: u32, fingerprint: u32) -> Item {
    u64::from(identity) << 32 | u64::from(fingerprint)
}

/// Estimates the number of items in which two sets differ, given that `differing` of their 2^`bits` buckets differ.
/// Returns `None` if all buckets differ.
///
/// With B buckets, of which x differ, the estimate is B·ln(B/(B − x)), because d differing items leave a share of about
/// e^(−d/B) of the buckets untouched.
pub(crate) fn estimate_difference(bits: u8, differing: u32) -> Option<u32> {
    let buckets = 1_u32 << bits;
    let alike = buckets.checked_sub(differing).filter(|&alike| alike > 0)?;

    // Both `LN_2` (ln 2) and `log2` are in units of 1/65536, so their product is in units of 2^-32.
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
        let mut one = Digests::default();
        let mut other = Digests::default();
        for sequence in 0..500 {
            one.toggle(event(7, sequence));
            other.toggle(event(7, sequence));
        }
        let extra = event(9, 0);
        other.toggle(extra);

        for bits in 0..=BUCKET_BITS_MAX {
            let differing = (0..1 << bits).filter(|&number| one.bucket(number, bits) != other.bucket(number, bits));
            assert_eq!(
                differing.collect::<alloc::vec::Vec<_>>(),
                [usize::from(bucket(identity(extra), bits))]
            );
        }

        other.toggle(extra);
        assert_eq!(one.total(), other.total());
    }

    #[test]
    fn hand_worked_estimates() {
        // 64·ln(64/63) = 1.008, 64·ln 2 = 44.4, 64·ln 64 = 266.2, each rounded up.
        assert_eq!(
            [0, 1, 32, 63].map(|differing| estimate_difference(6, differing)),
            [Some(0), Some(2), Some(45), Some(267)]
        );
        assert_eq!((estimate_difference(6, 64), estimate_difference(0, 1)), (None, None));
    }

    #[test]
    fn the_number_of_buckets_follows_the_items() {
        assert_eq!([0, 3, 8, 16, 255, 256, 100_000].map(bucket_bits), [0, 0, 1, 2, 5, 6, 6]);
    }
}
