//! The hash functions behind the digests that nodes compare. They are part of the protocol, so they must give the same
//! results in every version and on every machine.

/// The state of a 64-bit FNV-1a hash, whose result is passed through the finaliser of SplitMix64.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fnv(u64);

impl Fnv {
    /// The initial state: the FNV offset basis.
    pub(crate) const NEW: Self = Self(0xcbf2_9ce4_8422_2325);

    /// Returns the state after hashing `bytes`.
    #[inline]
    pub(crate) fn update(self, bytes: &[u8]) -> Self {
        Self(bytes.iter().fold(self.0, |hash, &byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        }))
    }

    /// Finalises the hash and returns its upper 32 bits.
    #[inline]
    pub(crate) fn finish(self) -> u32 {
        (mix(self.0) >> 32) as u32
    }
}

/// Mixes the bits of a number with the finaliser of SplitMix64.
pub(crate) const fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
