//! Secrets that a machine draws, and their hashes.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rand::TryRng as _;
use rand::rngs::SysRng;
use sha2::{Digest as _, Sha256};

use crate::Error;

/// Draws the bytes of a secret.
pub fn draw() -> Result<[u8; 16], Error> {
    let mut bytes = [0; 16];
    SysRng.try_fill_bytes(&mut bytes).map_err(|error| Error(format!("the system gives no random numbers: {error}")))?;
    Ok(bytes)
}

/// Returns a secret as text.
pub fn text(secret: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(secret)
}

/// Returns the hash of a text. For drawn secrets, which nobody can guess, it needs no salt.
pub fn hash(text: &str) -> String {
    Sha256::digest(text).iter().fold(String::new(), |mut hex, byte| {
        let _ = write!(hex, "{byte:02x}");
        hex
    })
}
