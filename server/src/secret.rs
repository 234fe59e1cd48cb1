//! Secrets: what is drawn, and what the database keeps of it.

use std::fmt::Write as _;

use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher as _, PasswordVerifier as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rand::TryRng as _;
use rand::rngs::SysRng;
use sha2::{Digest as _, Sha256};

use crate::Error;

/// Shortest text of a secret that a machine drew: 16 random bytes.
pub(crate) const LENGTH: usize = 22;

/// Hash of a password that nobody has. An unknown name takes as long to refuse as a wrong password.
const NOBODY: &str = "$argon2id$v=19$m=19456,t=2,p=1$bm9ib2R5bm9ib2R5$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// Draws the bytes of a secret.
pub(crate) fn draw() -> Result<[u8; 16], Error> {
    let mut bytes = [0; 16];
    SysRng.try_fill_bytes(&mut bytes).map_err(|error| Error(format!("the system gives no random numbers: {error}")))?;
    Ok(bytes)
}

/// Returns a secret as text.
pub(crate) fn text(secret: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(secret)
}

/// Returns the hash of a text. For drawn secrets, which nobody can guess, it needs no salt.
pub(crate) fn hash(text: &str) -> String {
    Sha256::digest(text).iter().fold(String::new(), |mut hex, byte| {
        let _ = write!(hex, "{byte:02x}");
        hex
    })
}

/// Returns the hash by which a repeated request is told from another with the same key.
pub(crate) fn hash_request(request: &impl serde::Serialize) -> String {
    hash(&serde_json::to_string(request).unwrap_or_default())
}

/// Returns the hash of a password. It takes long on purpose.
pub(crate) fn hash_password(password: &str) -> Result<String, Error> {
    let hash = Argon2::default().hash_password(password.as_bytes());
    hash.map(|hash| hash.to_string()).map_err(|error| Error(format!("cannot hash a password: {error}")))
}

/// Returns whether a password fits a hash. Without a hash it never does.
pub(crate) fn is_password(password: &str, hash: Option<&str>) -> bool {
    let parsed = PasswordHash::new(hash.unwrap_or(NOBODY));
    parsed.is_ok_and(|parsed| Argon2::default().verify_password(password.as_bytes(), &parsed).is_ok()) && hash.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_password_fits_its_hash() {
        let hash = hash_password("secret").unwrap();
        assert!(hash.starts_with("$argon2id$"));
        assert!(is_password("secret", Some(&hash)));
        assert!(!is_password("Secret", Some(&hash)));
        assert!(!is_password("secret", None));
        assert!(PasswordHash::new(NOBODY).is_ok());
    }
}
