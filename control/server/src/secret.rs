//! Generates the control server's random secrets, and hashes secrets, passwords and requests for storage in the
//! database.

use anyhow::{Context, Result};
use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher as _, PasswordVerifier as _};
pub(crate) use hearsay_service::secret::{encode, generate, hash};

/// File in the data folder with the certificate that agents trust, and its key.
pub(crate) const IDENTITY_FILE: &str = "identity.pem";

/// The minimum length of a generated secret, such as a host's key, in characters. It encodes 16 random bytes.
pub(crate) const LENGTH_MIN: usize = 22;

/// A hash that matches no password. It is checked for unknown accounts, so that refusing an unknown name takes as long
/// as refusing a wrong password.
const DUMMY_PASSWORD_HASH: &str =
    "$argon2id$v=19$m=19456,t=2,p=1$bm9ib2R5bm9ib2R5$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// Returns the hash of a request, which distinguishes a repetition from a different request with the same idempotency
/// key.
pub(crate) fn hash_request(request: &impl serde::Serialize) -> String {
    hash(&serde_json::to_string(request).unwrap_or_default())
}

/// Hashes a password with Argon2, which is deliberately slow.
pub(crate) fn hash_password(password: &str) -> Result<String> {
    let hash = Argon2::default().hash_password(password.as_bytes());
    hash.map(|hash| hash.to_string()).context("cannot hash a password")
}

/// Returns whether `password` matches `hash`. Without a hash, it takes just as long and returns false.
pub(crate) fn verify_password(password: &str, hash: Option<&str>) -> bool {
    let parsed = PasswordHash::new(hash.unwrap_or(DUMMY_PASSWORD_HASH));
    let is_match = parsed.is_ok_and(|parsed| Argon2::default().verify_password(password.as_bytes(), &parsed).is_ok());
    is_match && hash.is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_password_fits_its_hash() {
        let hash = hash_password("secret").unwrap();
        assert!(hash.starts_with("$argon2id$"));
        assert!(verify_password("secret", Some(&hash)));
        assert!(!verify_password("Secret", Some(&hash)));
        assert!(!verify_password("secret", None));
        assert!(PasswordHash::new(DUMMY_PASSWORD_HASH).is_ok());
    }
}
