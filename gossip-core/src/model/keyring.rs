//! Keys that seal datagrams (feature `keyring`).
//!
//! A [`Keyring`] has several keys. All of them open datagrams, and the first seals them. So a key is replaced without losing a datagram, in
//! three steps. Each is finished at all nodes before the next begins:
//! 1. add the new key behind the old one;
//! 2. put the new key in front;
//! 3. remove the old key.
//!
//! In the same way a running cluster introduces encryption, with [`Plain`]: [`Plain::Sent`], then
//! [`Plain::Accepted`], then [`Plain::Refused`].
//!
//! [`crate::wire::sealed`] and `docs/protocol.md` describe sealed datagrams and what they defend against. The application makes the keys
//! and distributes them. Only their ids are visible on the network.

use alloc::vec::Vec;
use core::fmt;

use zeroize::Zeroize;

/// Length of a key in bytes.
pub const KEY_LEN: usize = 32;

/// Most keys of a keyring.
pub const KEYS_MAX: usize = 16;

/// A secret, and the id by which datagrams refer to it. The secret is overwritten in memory when the key is dropped. `Debug` and serde show
/// only the id.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub struct Key {
    id: u8,
    #[cfg_attr(feature = "typed", serde(skip))]
    secret: [u8; KEY_LEN],
}

impl Key {
    /// Makes a key. The secret consists of 32 random bytes from the system's generator. It is no password.
    ///
    /// All nodes use the same id for a key. An id is not used for another key while any node may still have the old one.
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

/// Rule of a node with a keyring for plain datagrams, to introduce encryption in a running cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "typed", derive(serde::Serialize, serde::Deserialize))]
pub enum Plain {
    /// The node seals its datagrams. It drops and counts plain ones.
    #[default]
    Refused,
    /// The node seals its datagrams and accepts both kinds. This is the second step. Plain datagrams may still be forged.
    Accepted,
    /// The node sends plain datagrams and accepts both kinds. This is the first step: all nodes get the keys before one uses them.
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
    /// Makes a keyring that refuses plain datagrams.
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

    /// Like [`new`](Self::new), but keys may have the same id, as happens when ids are derived from secrets. A datagram
    /// is tried with each key of its id.
    ///
    /// # Errors
    /// If there are no keys or too many.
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

    /// Returns the ids of the keys, that of the sealing key first.
    pub fn ids(&self) -> impl Iterator<Item = u8> + '_ {
        self.keys.iter().map(Key::id)
    }

    /// Returns the keys, the sealing key first.
    #[must_use]
    pub fn keys(&self) -> &[Key] {
        &self.keys
    }

    /// Returns the keyring with the secrets of `keys`, or `None` if one is missing. A recorded keyring has only ids.
    #[cfg(feature = "typed")]
    pub fn with_secrets(&self, keys: &[Key]) -> Option<Self> {
        let find = |id| keys.iter().find(|key| key.id == id).cloned();
        let keys: Vec<Key> = self.ids().map(find).collect::<Option<_>>()?;
        Some(Self::new(&keys).ok()?.with_plain(self.plain))
    }

    /// Returns true if all keys have their secrets. Keyrings that were read by serde have none.
    pub(crate) fn has_secrets(&self) -> bool {
        !self.keys.is_empty() && self.keys.iter().all(|key| key.secret != [0; KEY_LEN])
    }

    /// Returns the key that seals.
    pub(crate) fn sealing(&self) -> &Key {
        &self.keys[0]
    }

    pub(crate) fn find(&self, id: u8) -> Option<&Key> {
        self.keys.iter().find(|key| key.id == id)
    }
}

/// Reason why keys make no keyring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyringError {
    /// There is no key.
    Empty,
    /// There are more than [`KEYS_MAX`].
    TooMany {
        /// Their number.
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
        assert_eq!((keyring.sealing().id(), keyring.find(15), keyring.find(16)), (0, Some(&keys[15]), None));
    }

    #[test]
    fn no_secret_is_printed() {
        let keyring = Keyring::new(&[Key::new(7, [0xab; KEY_LEN])]).unwrap();
        assert_eq!(alloc::format!("{keyring:?}"), "Keyring { keys: [Key { id: 7, .. }], plain: Refused }");
    }
}
