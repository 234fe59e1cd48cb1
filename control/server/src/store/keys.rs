//! The keys that encrypt secrets in the control server's database. Each key is a file in the data folder that is named
//! by the key's ID, so the keys of two data folders can be merged by copying the files.
//!
//! An encrypted value is `encrypted:1:ID:BASE64`, with the nonce, ciphertext and tag of ChaCha20-Poly1305.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac::{self, HMAC_SHA256};
use ring::rand::{SystemRandom, generate};

use super::{Result, Store, StoreError};

/// The folder that holds the keys, relative to the data folder.
pub(crate) const KEYS_FOLDER: &str = "database-keys";

/// The prefix of an encrypted value. No unencrypted value has it, because those are JSON or hashes.
pub(super) const ENCRYPTED_PREFIX: &str = "encrypted:1:";

/// The number of hexadecimal digits in the ID of a key.
const ID_DIGITS: usize = 16;

/// The length of a fingerprint, in bytes.
const FINGERPRINT_BYTES: usize = 6;

/// The keys of a data folder, by ID.
pub(super) struct DatabaseKeys {
    folder: PathBuf,
    keys: BTreeMap<String, EncryptionKey>,
    /// The ID of the key that encrypts new values. A read-only connection has none.
    pub(super) current_id: Option<String>,
}

struct EncryptionKey {
    cipher: LessSafeKey,
    /// The HMAC key that derives a nonce from the text, for deterministic encryption.
    nonce_key: hmac::Key,
}

impl EncryptionKey {
    /// Derives a key and its ID from the secret in a key file.
    fn derive(secret: &[u8; 32]) -> (String, Self) {
        let root = hmac::Key::new(HMAC_SHA256, secret);
        let [id, cipher, nonces] = ["id", "cipher", "nonces"].map(|label| hmac::sign(&root, label.as_bytes()));
        let id = hex::encode(&id.as_ref()[..ID_DIGITS / 2]);
        let cipher = UnboundKey::new(&CHACHA20_POLY1305, cipher.as_ref()).expect("SHA-256 has the length of a key");
        let key = Self {
            cipher: LessSafeKey::new(cipher),
            nonce_key: hmac::Key::new(HMAC_SHA256, nonces.as_ref()),
        };
        (id, key)
    }

    /// Reads a key file, and verifies that its content matches `id`.
    fn read(path: &Path, id: &str) -> io::Result<Self> {
        let text = fs::read_to_string(path)?;
        let secret = STANDARD.decode(text.trim_start_matches('\u{feff}').trim()).ok();
        let key = secret
            .and_then(|bytes| bytes.try_into().ok())
            .map(|secret| Self::derive(&secret));
        key.filter(|(derived_id, _)| derived_id == id)
            .map(|(_, key)| key)
            .ok_or_else(|| io::Error::other("it is damaged"))
    }
}

/// Returns random bytes from the operating system.
fn random_bytes<T: ring::rand::RandomlyConstructable>() -> Result<T> {
    let drawn =
        generate(&SystemRandom::new()).map_err(|_| StoreError::Other(anyhow!("the system gives no random bytes")));
    drawn.map(ring::rand::Random::expose)
}

impl DatabaseKeys {
    /// Reads the keys in a data folder, which may have none.
    pub(super) fn read(data: &Path) -> Result<Self> {
        let folder = data.join(KEYS_FOLDER);
        let unreadable = |path: &Path, error| {
            StoreError::Other(anyhow!(
                "cannot read {}: {error}. Restore it from a backup, or move it away",
                path.display()
            ))
        };

        let mut keys = BTreeMap::new();
        for path in crate::files::list_folder(&folder).map_err(|error| unreadable(&folder, error))? {
            let is_id = |name: &&str| name.len() == ID_DIGITS && name.bytes().all(|byte| byte.is_ascii_hexdigit());
            if let Some(id) = path.file_name().and_then(|name| name.to_str()).filter(is_id) {
                let key = EncryptionKey::read(&path, id).map_err(|error| unreadable(&path, error))?;
                keys.insert(id.to_owned(), key);
            }
        }

        Ok(Self { folder, keys, current_id: None })
    }

    /// Creates a key, syncs its file to disk, and returns its ID.
    pub(super) fn create(&mut self) -> Result<String> {
        let secret = random_bytes()?;
        let (id, key) = EncryptionKey::derive(&secret);

        let save = || {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
            hearsay_base::atomic::sync_folder(hearsay_base::atomic::folder_of(&self.folder))?;
            hearsay_base::atomic::write(&self.path(&id), format!("{}\n", STANDARD.encode(secret)).as_bytes())
        };
        save().with_context(|| format!("cannot write {}", self.path(&id).display()))?;

        self.keys.insert(id.clone(), key);
        Ok(id)
    }

    pub(super) fn has(&self, id: &str) -> bool {
        self.keys.contains_key(id)
    }

    pub(super) fn path(&self, id: &str) -> PathBuf {
        self.folder.join(id)
    }

    /// Returns whether a value is unencrypted, or its key is available.
    pub(super) fn can_read(&self, value: &str) -> bool {
        split_encrypted(value).is_none_or(|(id, _)| self.has(id))
    }

    pub(super) fn encrypt(&self, text: &str) -> Result<String> {
        self.seal(self.current_id.as_deref(), text, |_| random_bytes())
    }

    /// Encrypts deterministically: equal texts give equal values, which an SQL statement can compare.
    pub(super) fn encrypt_deterministic(&self, text: &str) -> Result<String> {
        self.encrypt_deterministic_with(self.current_id.as_deref(), text)
    }

    fn encrypt_deterministic_with(&self, id: Option<&str>, text: &str) -> Result<String> {
        self.seal(id, text, |key| {
            let tag = hmac::sign(&key.nonce_key, text.as_bytes());
            Ok(*tag.as_ref().first_chunk().expect("SHA-256 is longer than a nonce"))
        })
    }

    /// Returns a short text that is equal for equal texts, and that reveals nothing without the key. It is empty if
    /// there is no key. Any key serves, because a read-only connection does not know the current one.
    pub(super) fn fingerprint(&self, text: &str) -> String {
        let sign = |key: &EncryptionKey| hmac::sign(&key.nonce_key, format!("fingerprint\0{text}").as_bytes());
        let tag = self.keys.values().next().map(sign);
        tag.map_or_default(|tag| hex::encode(&tag.as_ref()[..FINGERPRINT_BYTES]))
    }

    /// Encrypts `text` with the key `id`, and with the nonce that `nonce` returns.
    fn seal(
        &self,
        id: Option<&str>,
        text: &str,
        nonce: impl FnOnce(&EncryptionKey) -> Result<[u8; NONCE_LEN]>,
    ) -> Result<String> {
        let key = id.and_then(|id| self.keys.get_key_value(id));
        let (id, key) = key.context("this connection has no key to encrypt with")?;

        let nonce = nonce(key)?;
        let mut bytes = text.as_bytes().to_vec();
        let sealed = key
            .cipher
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut bytes);
        sealed.map_err(|_| anyhow!("a value is too long to encrypt"))?;

        let encoded = STANDARD.encode([&nonce[..], &bytes].concat());
        Ok(format!("{ENCRYPTED_PREFIX}{id}:{encoded}"))
    }

    /// Decrypts a value. An unencrypted value is returned unchanged.
    pub(super) fn decrypt(&self, value: String) -> Result<String> {
        let Some((id, encoded)) = split_encrypted(&value) else {
            return Ok(value);
        };
        let Some(key) = self.keys.get(id) else {
            return Err(StoreError::MissingKey(self.path(id)));
        };

        let open = || {
            let mut bytes = STANDARD.decode(encoded).ok()?;
            let (nonce, sealed) = bytes.split_first_chunk_mut()?;
            let text = key
                .cipher
                .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), sealed)
                .ok()?;
            String::from_utf8(text.to_vec()).ok()
        };
        open().ok_or_else(|| StoreError::Other(anyhow!("an encrypted value is damaged")))
    }
}

/// Splits an encrypted value into the ID of its key and the base64 part. Returns `None` for an unencrypted value.
fn split_encrypted(value: &str) -> Option<(&str, &str)> {
    value.strip_prefix(ENCRYPTED_PREFIX)?.split_once(':')
}

impl Store {
    /// Encrypts the content of a file that is kept beside the database. Equal texts give equal files.
    pub(crate) fn encrypt_file(&self, text: &str) -> Result<String> {
        // Only the keys that the database lists get into a backup.
        let ids = self.0.key_ids()?;
        let newest = ids.iter().rfind(|id| self.0.keys.has(id));
        self.0.keys.encrypt_deterministic_with(newest.map(String::as_str), text)
    }

    pub(crate) fn decrypt_file(&self, content: String) -> Result<String> {
        self.0.keys.decrypt(content)
    }

    /// Returns a short text that is equal for equal texts, and that reveals nothing of them.
    pub(crate) fn fingerprint(&self, text: &str) -> String {
        self.0.keys.fingerprint(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_key_opens_an_unchanged_value() {
        let data = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let mut keys = DatabaseKeys::read(data.path()).unwrap();
        let id = keys.create().unwrap();
        keys.current_id = Some(id.clone());

        let value = keys.encrypt("größe").unwrap();
        assert_ne!(value, keys.encrypt("größe").unwrap());
        assert_eq!(
            keys.encrypt_deterministic("a").unwrap(),
            keys.encrypt_deterministic("a").unwrap()
        );
        assert_eq!(
            DatabaseKeys::read(data.path()).unwrap().decrypt(value.clone()).unwrap(),
            "größe"
        );

        let missing = DatabaseKeys::read(other.path())
            .unwrap()
            .decrypt(value.clone())
            .unwrap_err();
        assert!(
            missing
                .to_string()
                .contains(&format!("database-keys/{id}, which is missing")),
            "{missing}"
        );

        let start = ENCRYPTED_PREFIX.len() + ID_DIGITS + 1;
        for at in start..value.len() {
            let mut changed = value.clone();
            changed.replace_range(at..=at, if &value[at..=at] == "A" { "B" } else { "A" });
            assert!(
                keys.decrypt(changed).is_err() && keys.decrypt(value[..at].to_owned()).is_err(),
                "{at}"
            );
        }

        let text = fs::read_to_string(keys.path(&id)).unwrap();
        fs::write(keys.path(&id), format!("\u{feff}{}", text.replace('\n', "\r\n"))).unwrap();
        assert!(DatabaseKeys::read(data.path()).unwrap().has(&id));

        fs::write(keys.path(&id), STANDARD.encode([7; 32])).unwrap();
        assert!(
            DatabaseKeys::read(data.path())
                .err()
                .unwrap()
                .to_string()
                .contains("it is damaged")
        );
    }
}
