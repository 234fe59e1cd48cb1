//! Parts of the names of temporary files: 16 hexadecimal digits.

use std::io;

use rand::TryRng as _;
use rand::rngs::SysRng;
use sha2::{Digest as _, Sha256};

/// Returns a part that no other process draws or can guess.
pub(super) fn random() -> io::Result<String> {
    Ok(format!("{:016x}", SysRng.try_next_u64().map_err(io::Error::other)?))
}

/// Returns a part that stands for these bytes.
pub(super) fn digest(bytes: &[u8]) -> String {
    Sha256::digest(bytes)[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns whether a text is such a part.
pub(super) fn is_part(text: &str) -> bool {
    text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
