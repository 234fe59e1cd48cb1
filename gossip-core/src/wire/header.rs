//! Writes and checks the header of a plain datagram: magic, version, cluster tag and CRC-32.

use super::{ClusterTag, DecodeError, HEADER_LEN, MAGIC, MAGIC_SEALED, VERSION};

/// The four header bytes before the checksum. A node sends the same bytes in every datagram, so their CRC is computed
/// once and kept with them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Header {
    bytes: [u8; 4],
    crc: u32,
}

impl Header {
    pub(crate) fn new(version: u8, ClusterTag(tag): ClusterTag) -> Self {
        let [high, low] = tag.to_be_bytes();
        Self::from_bytes([MAGIC, version, high, low])
    }

    pub(super) fn from_bytes(bytes: [u8; 4]) -> Self {
        Self { bytes, crc: crc32fast::hash(&bytes) }
    }

    /// Returns the whole header of a datagram with this body.
    #[inline]
    pub(super) fn bytes_for_body(self, body: &[u8]) -> [u8; HEADER_LEN] {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.crc);
        hasher.update(body);
        (u64::from(u32::from_be_bytes(self.bytes)) << 32 | u64::from(hasher.finalize())).to_be_bytes()
    }

    /// Checks that a datagram has a supported version, this header's cluster tag and a correct checksum. Returns its
    /// version and its body.
    #[inline]
    pub(crate) fn check(self, datagram: &[u8]) -> Result<(u8, &[u8]), DecodeError> {
        let (header, body) = datagram.split_first_chunk::<HEADER_LEN>().ok_or(DecodeError::Foreign)?;
        let [bytes @ .., _, _, _, _] = *header;
        let theirs = if bytes == self.bytes {
            self
        } else {
            self.check_differing(bytes)?
        };
        if *header == theirs.bytes_for_body(body) {
            let [_magic, version, ..] = bytes;
            Ok((version, body))
        } else {
            Err(DecodeError::Checksum)
        }
    }

    /// Checks header bytes that differ from this node's own. They are accepted if they differ only in a supported
    /// version.
    fn check_differing(self, bytes: [u8; 4]) -> Result<Self, DecodeError> {
        let [magic, version, tag @ ..] = bytes;
        match magic {
            MAGIC => check_version(version)?,
            MAGIC_SEALED => return Err(DecodeError::Sealed),
            _ => return Err(DecodeError::Foreign),
        }

        if tag != self.bytes[2..] {
            return Err(DecodeError::Cluster(ClusterTag(u16::from_be_bytes(tag))));
        }
        Ok(Self::from_bytes(bytes))
    }
}

/// Checks that this code can read a wire version. It reads its own version, the next one, and version 1, whose
/// datagrams are in stored recordings.
pub(super) fn check_version(version: u8) -> Result<(), DecodeError> {
    if version == 0 || version > VERSION + 1 {
        Err(DecodeError::Version(version))
    } else {
        Ok(())
    }
}

/// Refuses a wire version that can be read, but whose protocol a node no longer speaks.
#[inline]
pub(crate) const fn refuse_older(version: u8) -> Result<(), DecodeError> {
    if version < VERSION {
        Err(DecodeError::Version(version))
    } else {
        Ok(())
    }
}
