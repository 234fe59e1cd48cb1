//! Optional names for members, stored at the front of their metadata.
//!
//! The protocol identifies a member only by its address. A cluster that wants human-readable names puts them in front
//! of the metadata. There a name costs no more on the wire than other metadata, and changes in the same way:
//!
//! ```text
//!   | length, 1 byte: 1 to 63 | the name, UTF-8 | the rest of the metadata |
//! ```
//! With [`Config::name_index`](crate::Config::name_index), a node keeps an index of the names. Two members may take the
//! same name. A lookup then finds both, and [`Event::NameConflict`](crate::Event::NameConflict) reports the conflict.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::hash::BuildHasher;

use foldhash::fast::FixedState;

use super::Slot;

/// The maximum length of a name, in bytes.
pub const NAME_LEN_MAX: usize = 63;

/// The minimum amount by which a node raises its metadata version to override the metadata of an earlier process at its
/// address. An ordinary change by the application raises the version by one.
pub(crate) const TAKEOVER_STEP: u32 = 64;

/// Returns true if metadata version `after` follows version `before` through changes that one process made. This
/// distinguishes a renamed member from another process that took over its address without a restart being noticed.
#[must_use]
pub const fn is_same_process(before: u32, after: u32) -> bool {
    before < after && after - before < TAKEOVER_STEP / 2
}

/// Returns metadata that consist of `name` followed by `rest`, or `None` if the name is empty or longer than
/// [`NAME_LEN_MAX`].
#[must_use]
pub fn with_name(name: &str, rest: &[u8]) -> Option<Vec<u8>> {
    let len = u8::try_from(name.len())
        .ok()
        .filter(|&len| (1..=NAME_LEN_MAX).contains(&usize::from(len)))?;
    Some([&[len], name.as_bytes(), rest].concat())
}

/// Splits metadata into the name and the rest. Returns `None` if they do not begin with a name.
#[must_use]
pub fn split_name(metadata: &[u8]) -> Option<(&str, &[u8])> {
    let (&len, rest) = metadata
        .split_first()
        .filter(|(len, _)| (1..=NAME_LEN_MAX).contains(&usize::from(**len)))?;
    let (name, rest) = rest.split_at_checked(usize::from(len))?;
    Some((core::str::from_utf8(name).ok()?, rest))
}

/// The member table slots, indexed by the hash of each member's name. The seed of the hash is secret, so an attacker
/// cannot choose names that collide.
#[derive(Debug, Clone)]
pub(crate) struct NameIndex {
    slots: BTreeSet<(u32, Slot)>,
    hasher: FixedState,
}

impl NameIndex {
    pub(crate) fn new(hasher: FixedState) -> Self {
        Self { slots: BTreeSet::new(), hasher }
    }

    /// Updates the index for a member whose metadata change from `old` to `new`.
    pub(crate) fn replace(&mut self, slot: Slot, old: &[u8], new: &[u8]) {
        if let Some((name, _)) = split_name(old) {
            self.slots.remove(&(self.hash(name), slot));
        }
        if let Some((name, _)) = split_name(new) {
            self.slots.insert((self.hash(name), slot));
        }
    }

    /// Returns the members whose names have the same hash as `name`.
    pub(crate) fn candidates(&self, name: &str) -> impl Iterator<Item = Slot> + '_ {
        let hash = self.hash(name);
        self.slots.range((hash, 0)..=(hash, Slot::MAX)).map(|&(_, slot)| slot)
    }

    fn hash(&self, name: &str) -> u32 {
        (self.hasher.hash_one(name) >> 32) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_read_with_the_rest_and_other_bytes_are_no_name() {
        let longest = "n".repeat(NAME_LEN_MAX);
        for (name, rest) in [("a", &b""[..]), ("größe", b"\x00\xff"), (&longest, b"rest")] {
            assert_eq!(split_name(&with_name(name, rest).unwrap()), Some((name, rest)));
        }

        assert_eq!(with_name("", b"rest"), None);
        assert_eq!(with_name(&"n".repeat(NAME_LEN_MAX + 1), b""), None);

        let long = [&[64][..], &[b'n'; 64]].concat();
        for bytes in [&b""[..], &[0], &[1], &[2, b'a'], &[1, 0xff], &long] {
            assert_eq!(split_name(bytes), None, "{bytes:?}");
        }
    }
}
