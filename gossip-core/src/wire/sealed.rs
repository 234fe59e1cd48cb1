//! Seals and opens datagrams with XChaCha20-Poly1305 (feature `keyring`). Everything from the kind byte on is
//! encrypted. The *session* is a random number that identifies one life of the sender.
//!
//! ```text
//!  byte 0        1         2..4            4        5..13         13..19         19..len−16        last 16
//!  +---------+---------+---------------+--------+-------------+--------------+-----------------+-----------------+
//!  | magic   | version | cluster tag   | key id | session     | counter      | kind, sender,   | tag of Poly1305 |
//!  | 'H' 48h | u8      | u16           | u8     | u64         | u48          | message, items  |                 |
//!  +---------+---------+---------------+--------+-------------+--------------+-----------------+-----------------+
//!   in the clear, authenticated                                               encrypted
//! ```
//! The version byte is the sender's wire version, as in a plain datagram. There is no CRC, because the authentication
//! tag also detects damage.
//!
//! # Key and nonce
//! Let `a` consist of the length of the sender's encoded address as one byte, that address, and zeros up to the next
//! length that is 8 more than a multiple of 16. Each whole block of 16 bytes in `a` replaces the key by HChaCha20(key,
//! that block). The nonce of XChaCha20-Poly1305 is then
//!
//! ```text
//!   the last 8 bytes of a | session | counter as u64
//! ```
//! So an address of up to 7 bytes (IPv4, or a short radio address) is part of the nonce. A longer address (IPv6)
//! changes the key, as XChaCha20 itself does with the front of its nonce. No `a` is a prefix of another, because each
//! begins with the length of its address.
//!
//! Two datagrams with the same key therefore have different nonces as long as their address, session or counter differ.
//! That leaves two conditions:
//! - An address never has two lives with the same session number. [`Setup::life`](crate::Setup::life) demands this.
//! - A life never uses a counter twice. The node guarantees this with one counter for all keys.
//!
//! # Associated data
//! The header and the encoded address of the *receiver* are authenticated together with the contents. The address of
//! the sender is in the key or the nonce. So a sealed datagram is valid for one pair of addresses only, and cannot be
//! opened if it is sent from or to another address.
//!
//! The submodule `authenticate` protects the messages that programs exchange outside the gossip protocol.

mod authenticate;

use chacha20::hchacha;
use chacha20poly1305::aead::array::Array;
use chacha20poly1305::aead::inout::InOutBuf;
use chacha20poly1305::{AeadInOut, ChaCha20Poly1305, KeyInit};
use zeroize::Zeroize;

use super::{ClusterTag, DecodeError, MAGIC_SEALED, SEALED_HEADER_LEN, TAG_LEN, VERSION, Writer, check_version};
use crate::model::address::Address;
use crate::model::keyring::Key;

/// The highest counter. A node that has used it seals no further datagrams.
pub const COUNTER_MAX: u64 = (1 << 48) - 1;

/// Longest encoded address of a sender or receiver.
pub const ADDRESS_MAX: usize = 103;

/// Longest datagram that is opened: the longest that UDP can carry.
pub const SEALED_MAX: usize = 65_535;

/// The unencrypted header fields of a sealed datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seal {
    /// Wire version of the contents.
    pub version: u8,
    /// Id of the key.
    pub key_id: u8,
    /// Number of the sender's life.
    pub session: u64,
    /// Number of the datagram in that life, at most [`COUNTER_MAX`].
    pub counter: u64,
}

impl Seal {
    /// Creates the seal of a new datagram.
    #[must_use]
    pub const fn new(key_id: u8, session: u64, counter: u64) -> Self {
        Self { version: VERSION, key_id, session, counter }
    }

    /// Reads the header of a sealed datagram of `cluster`. The header is not authenticated until the datagram is
    /// opened.
    ///
    /// # Errors
    /// Returns [`DecodeError::Foreign`], [`DecodeError::Version`] or [`DecodeError::Cluster`] if the datagram has
    /// another format, an unsupported version or another cluster tag.
    pub fn read(bytes: &[u8], cluster: ClusterTag) -> Result<Self, DecodeError> {
        let Some((&[magic, version, tag_high, tag_low, key_id, session_and_counter @ ..], rest)) =
            bytes.split_first_chunk::<SEALED_HEADER_LEN>()
        else {
            return Err(DecodeError::Foreign);
        };
        if magic != MAGIC_SEALED || rest.len() < TAG_LEN {
            return Err(DecodeError::Foreign);
        }

        check_version(version)?;
        let tag = ClusterTag(u16::from_be_bytes([tag_high, tag_low]));
        if tag != cluster {
            return Err(DecodeError::Cluster(tag));
        }

        let numbers = session_and_counter
            .iter()
            .fold(0_u128, |number, &byte| number << 8 | u128::from(byte));
        Ok(Self {
            version,
            key_id,
            session: (numbers >> 48) as u64,
            counter: numbers as u64 & COUNTER_MAX,
        })
    }

    fn header_bytes(&self, cluster: ClusterTag) -> [u8; SEALED_HEADER_LEN] {
        let mut header = [0; SEALED_HEADER_LEN];
        header[..5].copy_from_slice(&[
            MAGIC_SEALED,
            self.version,
            (cluster.0 >> 8) as u8,
            cluster.0 as u8,
            self.key_id,
        ]);
        header[5..13].copy_from_slice(&self.session.to_be_bytes());
        header[13..].copy_from_slice(&self.counter.to_be_bytes()[2..]);
        header
    }
}

/// Key derived for one life of one address. With it, the nonce is the counter alone.
pub struct SenderKey(ChaCha20Poly1305);

impl core::fmt::Debug for SenderKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("SenderKey").finish_non_exhaustive()
    }
}

impl SenderKey {
    /// Derives the key with which `sender` seals its datagrams in the life `session`.
    #[must_use]
    pub fn new<A: Address>(key: &Key, sender: &A, session: u64) -> Self {
        const {
            assert!(
                A::ENCODED_MAX <= ADDRESS_MAX,
                "the feature `keyring` takes addresses of at most 103 bytes"
            );
        };

        let mut input = [0; ADDRESS_MAX + 1 + 8];
        let len = sender.encode(&mut input[1..=ADDRESS_MAX]).unwrap_or(0);
        input[0] = len as u8;

        // `absorbed` is the length of the whole blocks of `a` (see the module comment). One more block follows: the
        // last 8 bytes of `a` and the session, which is XChaCha20's own derivation from the front of the nonce.
        let absorbed = (1 + len + 7) / 16 * 16;
        input[absorbed + 8..absorbed + 16].copy_from_slice(&session.to_be_bytes());

        let mut derived = Array(*key.secret());
        for block in input[..absorbed + 16].as_chunks::<16>().0 {
            derived = hchacha::<chacha20::R20>(&derived, &Array(*block));
        }

        let cipher = ChaCha20Poly1305::new(&derived);
        derived.as_mut_slice().zeroize();
        Self(cipher)
    }

    /// Encrypts the `body_len` bytes that begin at [`SEALED_HEADER_LEN`] in `buffer` in place, and adds the header and
    /// the tag. Returns the length of the datagram, or `None` if the buffer is too short.
    ///
    /// `seal` must have the id and the session of this key, and a counter that was never used with them.
    pub fn seal<A: Address>(
        &self,
        buffer: &mut [u8],
        body_len: usize,
        seal: &Seal,
        cluster: ClusterTag,
        receiver: &A,
    ) -> Option<usize> {
        let (header, rest) = buffer.split_first_chunk_mut::<SEALED_HEADER_LEN>()?;
        let (body, rest) = rest.split_at_mut_checked(body_len)?;
        let tag_bytes = rest.first_chunk_mut::<TAG_LEN>()?;

        *header = seal.header_bytes(cluster);
        let mut associated = [0; SEALED_HEADER_LEN + ADDRESS_MAX];
        let associated = associated_data(header, receiver, &mut associated)?;

        let len = body.len();
        let tag = self
            .0
            .encrypt_inout_detached(&nonce(seal.counter), associated, body.into())
            .ok()?;
        *tag_bytes = tag.0;
        Some(SEALED_HEADER_LEN + len + TAG_LEN)
    }

    /// Decrypts a datagram whose header is `seal` into the front of `scratch`, which must be at least as long as the
    /// datagram. Returns the length of the contents.
    ///
    /// # Errors
    /// Returns [`DecodeError::Forged`] if this sender did not seal these bytes for `receiver`.
    pub fn open<A: Address>(
        &self,
        bytes: &[u8],
        seal: &Seal,
        receiver: &A,
        scratch: &mut [u8],
    ) -> Result<usize, DecodeError> {
        self.open_body(bytes, seal, receiver, scratch)
            .ok_or(DecodeError::Forged)
    }

    fn open_body<A: Address>(&self, bytes: &[u8], seal: &Seal, receiver: &A, scratch: &mut [u8]) -> Option<usize> {
        let (header, rest) = bytes.split_first_chunk::<SEALED_HEADER_LEN>()?;
        let (body, tag) = rest.split_last_chunk::<TAG_LEN>()?;
        let mut associated = [0; SEALED_HEADER_LEN + ADDRESS_MAX];
        let associated = associated_data(header, receiver, &mut associated)?;

        let buffers = InOutBuf::new(body, scratch.get_mut(..body.len())?).ok()?;
        self.0
            .decrypt_inout_detached(&nonce(seal.counter), associated, buffers, &Array(*tag))
            .ok()?;
        Some(body.len())
    }
}

/// Writes the header and the receiver's address into `buffer`, and returns these bytes.
fn associated_data<'b, A: Address>(
    header: &[u8; SEALED_HEADER_LEN],
    receiver: &A,
    buffer: &'b mut [u8],
) -> Option<&'b [u8]> {
    let mut writer = Writer::new(buffer);
    writer.bytes(header)?;
    writer.address(receiver)?;
    let len = writer.len();
    Some(&buffer[..len])
}

fn nonce(counter: u64) -> chacha20poly1305::Nonce {
    let mut nonce = [0; 12];
    nonce[4..].copy_from_slice(&counter.to_be_bytes());
    Array(nonce)
}

#[cfg(test)]
mod tests;
