//! The keys with which a node encrypts and authenticates its datagrams (feature `keyring`). To *seal* a datagram means
//! to encrypt it, and to *open* it means to decrypt and verify it. A *plain* datagram is not encrypted.
//!
//! A [`Keyring`] has several keys. All of them open datagrams, and the first key seals them. So a key can be replaced
//! without losing a datagram, in three steps. Complete each step at all nodes before you begin the next:
//! 1. add the new key behind the old one;
//! 2. put the new key in front;
//! 3. remove the old key.
//!
//! A running cluster switches to encryption in a similar way, with the three values of [`Plain`]: [`Plain::Sent`], then
//! [`Plain::Accepted`], then [`Plain::Refused`].
//!
//! [`crate::wire::sealed`] and `docs/dev/wire.md` describe sealed datagrams and what they protect against. The
//! application generates the keys and distributes them. Only their ids are visible on the network.

use alloc::vec::Vec;
use core::fmt;

use zeroize::Zeroize;

/// Length of a key in bytes.
pub const KEY_LEN: usize = 32;

/// The maximum number of keys in a keyring.
pub const KEYS_MAX: usize = 16;

/// A secret, and the id by which datagrams refer to it. The secret is overwritten in memory when the key is dropped.
/// `Debug` and serde show only the id.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub struct Key {
    id: u8,
    #[cfg_attr(feature = "typed", serde(skip))]
    secret: [u8; KEY_LEN],
}

impl Key {
    /// Creates a key. The secret must be 32 random bytes from the system's generator, and not a password.
    ///
    /// All nodes must use the same id for a key. Do not reuse an id for another key while any node may still have the
    /// old key.
    #[must_use]
    pub const fn new(id: u8, secret: [u8; KEY_LEN]) -> Self {
        Self { id, secret }
    }

    /// Returns the id, which is visible on the network.
    #[must_use]
    pub const fn id(&self) -> u8 {
        self.id
    }

    #[doc(hidden)]
    #[must_use]
    pub const fn secret(&self) -> &[u8; KEY_LEN] {
        &self.secret
    }
}

impl Drop for Key {
    fn drop(&mut self) {
        self.secret.zeroize();
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key").field("id", &self.id).finish_non_exhaustive()
    }
}

/// How a node with a keyring treats plain datagrams. The variants are the steps by which a running cluster switches to
/// encryption.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub enum Plain {
    /// The node seals its datagrams, and drops and counts plain datagrams. This is the last step.
    #[default]
    Refused,
    /// The node seals its datagrams and accepts both kinds. This is the second step, in which plain datagrams can still
    /// be forged.
    Accepted,
    /// The node sends plain datagrams and accepts both kinds. This is the first step, in which all nodes get the keys
    /// before any node seals with them.
    Sent,
}

/// Keys of a node. The first seals datagrams, and all of them open datagrams.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub struct Keyring {
    keys: Vec<Key>,
    plain: Plain,
}

impl Keyring {
    /// Creates a keyring that refuses plain datagrams.
    ///
    /// # Errors
    /// See [`KeyringError`].
    pub fn new(keys: &[Key]) -> Result<Self, KeyringError> {
        let keyring = Self::with_shared_ids(keys)?;
        for (at, key) in keys.iter().enumerate() {
            if keys[..at].iter().any(|other| other.id == key.id) {
                return Err(KeyringError::RepeatedId(key.id));
            }
        }

        Ok(keyring)
    }

    /// Like [`new`](Self::new), but keys may have the same id, as happens when ids are derived from secrets. To open a
    /// datagram, the node tries every key with the datagram's key id.
    ///
    /// # Errors
    /// Fails if there are no keys or too many.
    pub fn with_shared_ids(keys: &[Key]) -> Result<Self, KeyringError> {
        if keys.is_empty() {
            return Err(KeyringError::Empty);
        }
        if keys.len() > KEYS_MAX {
            return Err(KeyringError::TooMany { count: keys.len() });
        }

        Ok(Self { keys: keys.into(), plain: Plain::Refused })
    }

    /// Returns the same keys with another rule for plain datagrams.
    #[must_use]
    pub const fn with_plain(mut self, plain: Plain) -> Self {
        self.plain = plain;
        self
    }

    /// Returns the rule for plain datagrams.
    #[must_use]
    pub const fn plain(&self) -> Plain {
        self.plain
    }

    /// Returns the ids of the keys, starting with the sealing key.
    pub fn ids(&self) -> impl Iterator<Item = u8> + '_ {
        self.keys.iter().map(Key::id)
    }

    /// Returns the keys, the sealing key first.
    #[must_use]
    pub fn keys(&self) -> &[Key] {
        &self.keys
    }

    /// Returns a copy of this keyring whose secrets are looked up by id in `keys`. This is needed for a keyring from a
    /// recording, which has only ids. Returns `None` if an id is missing from `keys`, or occurs twice in this keyring.
    #[cfg(feature = "typed")]
    pub fn with_secrets(&self, keys: &[Key]) -> Option<Self> {
        let find = |id| keys.iter().find(|key| key.id == id).cloned();
        let keys: Vec<Key> = self.ids().map(find).collect::<Option<_>>()?;
        Some(Self::new(&keys).ok()?.with_plain(self.plain))
    }

    /// Returns true if there are keys and all of them have their secrets. A keyring that was deserialised has no
    /// secrets.
    pub(crate) fn has_secrets(&self) -> bool {
        !self.keys.is_empty() && self.keys.iter().all(|key| key.secret != [0; KEY_LEN])
    }

    /// Returns the key that seals.
    pub(crate) fn sealing_key(&self) -> &Key {
        &self.keys[0]
    }

    pub(crate) fn find(&self, id: u8) -> Option<&Key> {
        self.keys.iter().find(|key| key.id == id)
    }
}

/// The reason why a list of keys is not a valid keyring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyringError {
    /// There is no key.
    Empty,
    /// There are more than [`KEYS_MAX`] keys.
    TooMany {
        /// The number of keys given.
        count: usize,
    },
    /// Two keys have the same id.
    RepeatedId(u8),
}

impl fmt::Display for KeyringError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("a keyring needs at least one key"),
            Self::TooMany { count } => write!(f, "{count} keys are more than the {KEYS_MAX} that a keyring holds"),
            Self::RepeatedId(id) => write!(f, "two keys have the id {id}"),
        }
    }
}

impl core::error::Error for KeyringError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyring_has_one_to_sixteen_keys_with_different_ids() {
        let keys: Vec<Key> = (0..17).map(|id| Key::new(id, [id; KEY_LEN])).collect();
        assert_eq!(Keyring::new(&[]), Err(KeyringError::Empty));
        assert_eq!(Keyring::new(&keys), Err(KeyringError::TooMany { count: 17 }));

        let twice = [Key::new(3, [1; KEY_LEN]), keys[2].clone(), Key::new(3, [2; KEY_LEN])];
        assert_eq!(Keyring::new(&twice), Err(KeyringError::RepeatedId(3)));

        let keyring = Keyring::new(&keys[..16]).unwrap();
        assert_eq!(
            (keyring.sealing_key().id(), keyring.find(15), keyring.find(16)),
            (0, Some(&keys[15]), None)
        );
    }

    #[test]
    fn no_secret_is_printed() {
        let keyring = Keyring::new(&[Key::new(7, [0xab; KEY_LEN])]).unwrap();
        assert_eq!(
            alloc::format!("{keyring:?}"),
            "Keyring { keys: [Key { id: 7, .. }], plain: Refused }"
        );
    }
}
