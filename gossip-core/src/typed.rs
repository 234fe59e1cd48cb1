//! Encodes and decodes typed values with bincode 2, for the payloads of events and messages, and for recordings
//! (feature `typed`).
//!
//! Datagrams have a codec of their own ([`crate::wire`]). Decoding is limited, so a forged length cannot make the
//! decoder allocate more than [`LIMIT`] bytes.

use alloc::vec::Vec;
use core::fmt;

use bincode::config::{Configuration, Limit, LittleEndian, Varint};
use serde::{Deserialize, Serialize};

/// The maximum size of an encoded value, in bytes. It is larger than a snapshot of a million members.
pub const LIMIT: usize = 1 << 24;

const CONFIG: Configuration<LittleEndian, Varint, Limit<LIMIT>> = bincode::config::standard().with_limit::<LIMIT>();

/// Reason why a value could not be encoded or decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TypedError {
    /// The value cannot be written, for example because it is longer than [`LIMIT`].
    Encode,
    /// The bytes are not a value of this type, or further bytes follow the value.
    Decode,
}

impl fmt::Display for TypedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Encode => write!(f, "the value cannot be encoded into {LIMIT} bytes"),
            Self::Decode => f.write_str("the bytes are not a value of this type"),
        }
    }
}

impl core::error::Error for TypedError {}

/// Encodes a value for the payload of an event or a message.
///
/// # Errors
/// Returns [`TypedError::Encode`] if the value cannot be serialised or is too long.
pub fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, TypedError> {
    let bytes = bincode::serde::encode_to_vec(value, CONFIG).map_err(|_| TypedError::Encode)?;
    if bytes.len() <= LIMIT {
        Ok(bytes)
    } else {
        Err(TypedError::Encode)
    }
}

/// Decodes a value that takes up all of `bytes`. The value may borrow from them.
///
/// # Errors
/// Returns [`TypedError::Decode`] if the bytes are not exactly one value of this type.
pub fn decode<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<T, TypedError> {
    let decoded = bincode::serde::borrow_decode_from_slice(bytes, CONFIG);
    decoded
        .ok()
        .filter(|(_, len)| *len == bytes.len())
        .map(|(value, _)| value)
        .ok_or(TypedError::Decode)
}

#[cfg(test)]
mod tests {
    use alloc::string::String;

    use super::*;

    #[test]
    fn a_forged_length_does_not_allocate() {
        // This vector claims 2^62 elements. In bincode's variable-length integers, the byte 253 announces a `u64`.
        let mut forged = alloc::vec![253];
        forged.extend_from_slice(&(1_u64 << 62).to_le_bytes());

        assert_eq!(decode::<Vec<u8>>(&forged), Err(TypedError::Decode));
        assert_eq!(decode::<Vec<u64>>(&forged), Err(TypedError::Decode));
    }

    #[test]
    fn values_are_read_as_they_were_written_and_trailing_bytes_are_refused() {
        let value = (7_u32, String::from("seven"), Some(-7_i64));
        let mut bytes = encode(&value).unwrap();
        assert_eq!(decode(&bytes), Ok(value));

        bytes.push(0);
        assert_eq!(decode::<(u32, String, Option<i64>)>(&bytes), Err(TypedError::Decode));
        assert_eq!(encode(&alloc::vec![1_u8; LIMIT + 1]), Err(TypedError::Encode));
    }
}
