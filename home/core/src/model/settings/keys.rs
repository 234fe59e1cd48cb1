//! The access keys of a home, and the rights of their holders.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Settings;
use crate::model::command::Command;
use crate::model::point::{Description, PointCategory, PointKind, PointTraits};
use crate::model::view::DeviceView;
use crate::model::{Error, check_readable_name, check_text, invalid, no_device};
#[cfg(feature = "schema")]
use crate::model::{point::TEXT_BYTES_MAX, schema};

/// The name of the key whose secret is in the file `owner-key` in the module's data folder.
pub(super) const OWNER_KEY_NAME: &str = "owner";

/// Is appended to the sender of stored commands when a new guest gets that sender's name. No name has parentheses.
pub const FORMER_KEY_SUFFIX: &str = " (former key)";

/// The maximum number of revoked keys that are remembered.
const REVOKED_MAX: usize = 100;

/// The role of a key. Each role includes the rights of the roles listed before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::plain_enum))]
pub enum Role {
    /// Reads and operates the listed devices, but sees neither their `config` points nor the commands of others.
    Guest,
    /// Operates all devices, and reads `config` points, history and the logbook.
    Member,
    /// Sets `config` points, and changes the settings.
    Owner,
}

/// The rights of a key's holder. Only a hash of the key is stored. Revoking a key ends its event streams within a
/// second.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Key {
    /// The key's name: up to 64 letters of any language. The logbook shows it as the sender of commands.
    #[cfg_attr(feature = "schema", schemars(with = "schema::Name"))]
    pub name: String,
    pub role: Role,
    /// The ids of the devices that a guest may use. The list is required for a guest, and not allowed otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(inner(length(max = TEXT_BYTES_MAX))))]
    pub devices: Option<BTreeSet<String>>,
    /// The time at which the key stops working, in Unix milliseconds. By default it never does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_at: Option<i64>,
}

/// The response to the creation of a key. It includes the secret, of which only a hash is stored.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = schema::omit_nulls))]
pub struct NewKey {
    /// The secret. It is shown only once.
    pub key: String,
    #[serde(flatten)]
    pub rights: Key,
}

/// A key in the owner's list.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(transform = schema::omit_nulls))]
pub struct ListedKey {
    #[serde(flatten)]
    rights: Key,
    /// True if the key comes from a backup, and is refused until the owner confirms it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    restored: bool,
}

impl Key {
    /// Returns whether the key gives access to `device`.
    pub fn can_see(&self, device: &str) -> bool {
        self.role > Role::Guest || self.devices.as_ref().is_some_and(|devices| devices.contains(device))
    }

    /// Returns whether the key may learn of a command. A guest sees only its own.
    pub fn can_see_command(&self, command: &Command) -> bool {
        self.role > Role::Guest || (command.by == self.name && self.can_see(&command.device))
    }

    /// Fails if the point configures its device, and the key is not an owner's.
    pub fn require_right_to_set(&self, point: &Description) -> Result<(), Error> {
        if is_configuration(&point.traits) {
            self.require(Role::Owner)
        } else {
            Ok(())
        }
    }

    /// Returns the rights with which the holder runs a scene. An owner has chosen its values, as for a rule.
    pub fn for_scene(self) -> Self {
        Self { role: Role::Owner, ..self }
    }

    /// Limits the view of a device to the key's rights: a member only reads its configuration, and a guest does not
    /// see it, because it may have a PIN.
    pub fn limit_view(&self, mut device: DeviceView) -> DeviceView {
        device.points.retain(|_, point| {
            if self.role == Role::Owner || !is_configuration(&point.traits) {
                return true;
            }
            point.writable = false;
            self.role == Role::Member && point.kind != PointKind::Action
        });
        device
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

/// Returns whether a point configures its device. A lamp's effect has that category only to keep it off the overview.
fn is_configuration(traits: &PointTraits) -> bool {
    traits.category == Some(PointCategory::Config) && traits.class.as_deref() != Some("effect")
}

impl Settings {
    /// Returns the key whose secret has `hash`. Fails if the key is unknown or has expired.
    pub fn authenticate(&self, hash: &str, now: i64) -> Result<&Key, Error> {
        match self.keys.get(hash) {
            None if self.restored_keys.contains_key(hash) => Err(Error::RestoredKey),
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

    pub fn list_keys(&self) -> Vec<ListedKey> {
        let valid = self
            .keys
            .values()
            .map(|key| ListedKey { rights: key.clone(), restored: false });
        let restored = self
            .restored_keys
            .values()
            .map(|key| ListedKey { rights: key.clone(), restored: true });

        let mut keys = Vec::from_iter(valid.chain(restored));
        keys.sort_by(|one, other| one.rights.name.cmp(&other.rights.name));
        keys
    }

    pub fn add_key(&mut self, hash: String, key: Key, now: i64) -> Result<(), Error> {
        check_readable_name(&key.name)?;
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
        // Recovering a replaced key confirms it.
        self.restored_keys.remove(&hash);
        if self
            .keys
            .values()
            .chain(self.restored_keys.values())
            .any(|other| other.name == key.name)
        {
            return Err(Error::KeyNameTaken);
        }

        self.keys.insert(hash, key);
        Ok(())
    }

    pub(crate) fn key_named(&self, name: &str) -> Option<&Key> {
        self.keys.values().find(|key| key.name == name)
    }

    /// Returns the names of the guests whose keys `before` did not have.
    pub fn new_guests(&self, before: &Self) -> Vec<String> {
        let is_known = |hash: &String| before.keys.contains_key(hash) || before.restored_keys.contains_key(hash);
        let new = self
            .keys
            .iter()
            .filter(|(hash, key)| key.role == Role::Guest && !is_known(hash));
        new.map(|(_, key)| key.name.clone()).collect()
    }

    /// Makes the keys of restored settings wait for confirmation, because they may have been revoked after the backup.
    /// Only the key named `owner` stays valid. Returns whether there were others.
    ///
    /// The version falls by one. The other side's copy then wins even if nothing was edited after the backup, and so
    /// brings back the keys that are still valid there.
    pub fn hold_restored_keys(&mut self) -> bool {
        let held = Vec::from_iter(self.keys.extract_if(.., |_, key| key.name != OWNER_KEY_NAME));
        if held.is_empty() {
            return false;
        }

        self.restored_keys.extend(held);
        // Version 0 would stand for no settings.
        self.version = self.version.saturating_sub(1).max(1);
        true
    }

    /// Makes a restored key valid again. A key that is valid already stays so.
    pub fn confirm_key(&mut self, name: &str) -> Result<(), Error> {
        self.keys
            .extend(self.restored_keys.extract_if(.., |_, key| key.name == name));
        self.key_named(name).map(drop).ok_or(Error::NoKey)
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
        let before = self.revoked.len();
        for keys in [&mut self.keys, &mut self.restored_keys] {
            let chosen = keys.extract_if(.., |hash, key| is_chosen(hash, key));
            self.revoked.extend(chosen.map(|(hash, _)| hash));
        }

        let is_found = self.revoked.len() > before;
        self.revoked.drain(..self.revoked.len().saturating_sub(REVOKED_MAX));
        is_found
    }
}
