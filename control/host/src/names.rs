//! Generates the unique parts of the names of temporary files. Each part has 16 hexadecimal digits.

use std::io;

use rand::TryRng as _;
use rand::rngs::SysRng;
use sha2::{Digest as _, Sha256};

/// Returns a random part, which no other process will generate or can guess.
pub(super) fn random() -> io::Result<String> {
    Ok(format!("{:016x}", SysRng.try_next_u64().map_err(io::Error::other)?))
}

/// Returns a part that is a hash of these bytes.
pub(super) fn digest(bytes: &[u8]) -> String {
    hex::encode(&Sha256::digest(bytes)[..8])
}

/// Returns whether a text has the form of such a part.
pub(super) fn is_valid_part(text: &str) -> bool {
    text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
