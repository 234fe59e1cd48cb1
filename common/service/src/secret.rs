//! Generates random secrets such as tokens, and hashes them for storage.

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rand::TryRng as _;
use rand::rngs::SysRng;
use sha2::{Digest as _, Sha256};

use crate::Error;

/// Generates the bytes of a new secret with the system's random number generator.
pub fn generate() -> Result<[u8; 16], Error> {
    let mut bytes = [0; 16];
    SysRng
        .try_fill_bytes(&mut bytes)
        .context("the system gives no random numbers")?;
    Ok(bytes)
}

/// Encodes a secret as base64url.
pub fn encode(secret: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(secret)
}

/// Returns the SHA-256 of a text, in hexadecimal. Random secrets need no salt, because nobody can guess them.
pub fn hash(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}
