//! Rendezvous hashing, by which members agree on the owner of a key without talking to each other.
//!
//! Each member has a *weight* for each key, and the member with the highest weight owns the key. So when a member joins
//! or leaves, only its own keys move. The weight is the same in every release:
//!
//! ```text
//!   k = SipHash-2-4 of the key,           with the 16 bytes "hearsay-key-hash" as the secret
//!   m = SipHash-2-4 of the member's name, with the 16 bytes "hearsay-own-hash" as the secret
//!   x = k XOR m
//!   x = (x XOR x >> 30) · BF58476D1CE4E5B9h  mod 2⁶⁴
//!   x = (x XOR x >> 27) · 94D049BB133111EBh  mod 2⁶⁴
//!   weight = x XOR x >> 31
//! ```
//! The last three lines are the finaliser of SplitMix64. They let a program hash each name and each key only once.
//!
//! ```
//! use gossip_core::rendezvous::{KeyHash, MemberHash};
//!
//! let key = KeyHash::new(b"user:42");
//! let owner = ["a", "b", "c"].into_iter().max_by_key(|name| key.weight(MemberHash::new(name)));
//! assert_eq!(owner, Some("a"));
//! ```

use siphasher::sip::SipHasher24;

/// The hash of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyHash(u64);

/// The hash of a member's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberHash(u64);

impl KeyHash {
    /// Hashes a key.
    #[must_use]
    pub fn new(key: &[u8]) -> Self {
        Self(SipHasher24::new_with_key(b"hearsay-key-hash").hash(key))
    }

    /// Returns the weight of a member for this key.
    #[must_use]
    pub const fn weight(self, member: MemberHash) -> u64 {
        let mut mixed = self.0 ^ member.0;
        mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }
}

impl MemberHash {
    /// Hashes a member's name. For a member without a name, agents hash its address as text, such as `10.0.0.1:7400`.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self(SipHasher24::new_with_key(b"hearsay-own-hash").hash(name.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These weights were computed with OpenSSL's SipHash. They must never change, because members of different
    /// releases have to agree.
    #[test]
    fn the_weights_are_those_of_the_manual() {
        for (key, member, weight) in [
            ("user:42", "a", 0xfaee_1c55_814a_8cb2),
            ("user:42", "b", 0xa6e7_8c8e_6247_9135),
            ("user:42", "c", 0x05ef_2574_994f_d9d5),
            ("", "10.0.0.1:7400", 0x7e4d_d15e_4cfc_b2a3),
            ("größe", "cache-0", 0xbb58_6af4_20ed_4220),
        ] {
            assert_eq!(KeyHash::new(key.as_bytes()).weight(MemberHash::new(member)), weight);
        }
    }
}
