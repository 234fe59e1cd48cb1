//! The access keys of a home, and the rights of their holders.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Settings;
use crate::model::{Error, check_id, check_text, invalid, no_device};

/// The name of the key whose secret is in the file `owner-key` in the module's data folder.
pub(super) const OWNER_KEY_NAME: &str = "owner";

/// The maximum number of revoked keys that are remembered.
const REVOKED_MAX: usize = 100;

/// The role of a key. Each role includes the rights of the roles listed before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Reads and commands the listed devices.
    Guest,
    /// Reads and commands all devices, and reads history.
    Member,
    /// Changes the settings.
    Owner,
}

/// The rights of a key's holder.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Key {
    pub name: String,
    pub role: Role,
    /// The ids of the devices that a guest may use. Keys of other roles have no list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub devices: Option<BTreeSet<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_at: Option<i64>,
}

/// The response to the creation of a key. It includes the secret, of which only a hash is stored.
#[derive(Serialize)]
pub struct NewKey {
    /// The secret.
    pub key: String,
    #[serde(flatten)]
    pub rights: Key,
}

impl Key {
    /// Returns whether the key gives access to `device`.
    pub fn can_see(&self, device: &str) -> bool {
        self.role > Role::Guest || self.devices.as_ref().is_some_and(|devices| devices.contains(device))
    }

    /// Fails unless the key has `role` or a higher role.
    pub fn require(&self, role: Role) -> Result<(), Error> {
        if self.role >= role {
            return Ok(());
        }
        let needed = if role == Role::Owner {
            "an owner"
        } else {
            "a member or an owner"
        };
        Err(Error::NotAllowed { needed })
    }

    /// Fails unless the key may change `device`. A guest gets the same error for an unlisted device as for a missing
    /// one, and so cannot learn which devices exist.
    pub fn require_owner_of(&self, device: &str) -> Result<(), Error> {
        if self.can_see(device) {
            self.require(Role::Owner)
        } else {
            Err(no_device(device))
        }
    }
}

impl Settings {
    /// Returns the key whose secret has `hash`. Fails if the key is unknown or has expired.
    pub fn authenticate(&self, hash: &str, now: i64) -> Result<&Key, Error> {
        match self.keys.get(hash) {
            None => Err(Error::UnknownKey),
            Some(key) if key.expires_at.is_some_and(|end| end <= now) => Err(Error::ExpiredKey),
            Some(key) => Ok(key),
        }
    }

    /// Installs the key with `hash` under the name `owner`, replacing any earlier key of that name.
    pub fn set_owner(&mut self, hash: String) {
        self.keys.retain(|_, key| key.name != OWNER_KEY_NAME);
        self.keys.insert(
            hash,
            Key {
                name: OWNER_KEY_NAME.to_owned(),
                role: Role::Owner,
                devices: None,
                expires_at: None,
            },
        );
    }

    /// Returns the hash of the key named `owner`.
    pub fn owner_hash(&self) -> Option<&String> {
        self.keys
            .iter()
            .find(|(_, key)| key.name == OWNER_KEY_NAME)
            .map(|(hash, _)| hash)
    }

    pub fn list_keys(&self) -> Vec<Key> {
        let mut keys: Vec<_> = self.keys.values().cloned().collect();
        keys.sort_by(|one, other| one.name.cmp(&other.name));
        keys
    }

    pub fn add_key(&mut self, hash: String, key: Key, now: i64) -> Result<(), Error> {
        check_id("name", &key.name)?;
        match (key.role, &key.devices) {
            (Role::Guest, None) => return Err(invalid("devices", "list the devices that the guest may use")),
            (Role::Guest, Some(devices)) => devices.iter().try_for_each(|device| check_text("devices", device))?,
            (_, Some(_)) => {
                return Err(invalid(
                    "devices",
                    "this role uses all devices: omit the list, or use `guest`",
                ));
            }
            (_, None) => {}
        }

        if key.expires_at.is_some_and(|end| end <= now) {
            return Err(invalid(
                "expires_at",
                format!("it has passed: use Unix milliseconds after {now}"),
            ));
        }
        if self.keys.values().any(|other| other.name == key.name) {
            return Err(Error::KeyNameTaken);
        }

        self.keys.insert(hash, key);
        Ok(())
    }

    pub fn remove_key(&mut self, name: &str) -> Result<(), Error> {
        if name == OWNER_KEY_NAME {
            return Err(Error::OwnerKeyStays);
        }
        let is_found = self.revoke_keys(|_, key| key.name == name);
        if is_found { Ok(()) } else { Err(Error::NoKey) }
    }

    /// Prepares these settings to replace `replaced`, by taking over its revocations. A revoked key thus stays revoked.
    pub(super) fn inherit_revocations(&mut self, replaced: &Self) {
        self.revoke_hashes(&replaced.revoked);

        for hash in replaced.revoked.iter().rev() {
            if self.revoked.len() < REVOKED_MAX && !self.revoked.contains(hash) {
                self.revoked.insert(0, hash.clone());
            }
        }
    }

    /// Revokes the keys with these hashes, except for the key named `owner`. Returns whether there were any.
    pub fn revoke_hashes(&mut self, hashes: &[String]) -> bool {
        let hashes: BTreeSet<_> = hashes.iter().collect();
        self.revoke_keys(|hash, key| key.name != OWNER_KEY_NAME && hashes.contains(hash))
    }

    /// Revokes the keys that `is_chosen` selects. Returns whether there were any.
    fn revoke_keys(&mut self, is_chosen: impl Fn(&String, &Key) -> bool) -> bool {
        let before = self.keys.len();
        self.revoked.extend(
            self.keys
                .extract_if(.., |hash, key| is_chosen(hash, key))
                .map(|(hash, _)| hash),
        );
        self.revoked.drain(..self.revoked.len().saturating_sub(REVOKED_MAX));
        self.keys.len() < before
    }
}
