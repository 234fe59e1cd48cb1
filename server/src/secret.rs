//! Secrets: what is drawn, and what the database keeps of it.

use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher as _, PasswordVerifier as _};
pub(crate) use server_base::secret::{draw, hash, text};

use crate::Error;

/// Shortest text of a secret that a machine drew: 16 random bytes.
pub(crate) const LENGTH: usize = 22;

/// Hash of a password that nobody has. An unknown name takes as long to refuse as a wrong password.
const NOBODY: &str = "$argon2id$v=19$m=19456,t=2,p=1$bm9ib2R5bm9ib2R5$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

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
