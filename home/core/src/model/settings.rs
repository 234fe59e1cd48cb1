//! The settings that the owner of a home edits: the names and rooms of devices, rules and access keys.
//!
//! The module (the process in the household) and its provider each have a copy, which their databases store as JSON.
//! The format has three *levels*. Those of level 2, such as scenes and notification channels, are grouped in the
//! field `extended`, and those of level 3 in `level3`. A *point* is one value of a device.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize};

use super::command::{Command, sending_rule};
use super::extended::{EXTENDED_LEVEL, ExtendedSettings, FieldPatch, PointOverridesPatch, patch_text};
use super::level3::{Level3Settings, set_title};
use super::rule::{PointDescriptions, Rule};
use super::virtual_point::WithVirtualPoints;
use super::{Error, Named, check_id, check_text, invalid, no_device};

/// The name of the key whose secret is in the file `owner-key` in the module's data folder.
pub(super) const OWNER_KEY_NAME: &str = "owner";

/// The maximum size of the settings as JSON, in bytes.
pub(super) const SETTINGS_BYTES_MAX: usize = 256 << 10;

/// The maximum number of revoked keys that are remembered.
const REVOKED_MAX: usize = 100;

/// The settings of a home.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Settings {
    /// The time of the last edit, in Unix milliseconds. It increases with every edit, even if the clock steps back.
    pub version: i64,
    /// The names and rooms that the owner has given to devices, by device id.
    pub labels: BTreeMap<String, DeviceLabel>,
    /// The basic rules by name, which are those of level 1. All other rules are in `extended`
    /// or `level3`, and no name occurs twice.
    pub rules: BTreeMap<String, Rule>,
    /// The access keys, by the hash of their secret.
    pub keys: BTreeMap<String, Key>,
    /// The hashes of the latest revoked keys, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revoked: Vec<String>,
    #[serde(default, skip_serializing_if = "ExtendedSettings::is_unused")]
    pub extended: ExtendedSettings,
    #[serde(default, skip_serializing_if = "Level3Settings::is_unused")]
    pub level3: Level3Settings,
}

/// The name and room that the owner has given to a device.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct DeviceLabel {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) room: Option<String>,
}

/// A request to change a device's [`DeviceLabel`] and the owner's other overrides for it. A missing field keeps its
/// value, and an empty or null field is cleared.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DevicePatch {
    #[serde(default, deserialize_with = "null_as_empty")]
    name: Option<String>,
    #[serde(default, deserialize_with = "null_as_empty")]
    room: Option<String>,
    /// The time that the device has to confirm a command, in milliseconds.
    #[serde(default)]
    confirm_within: FieldPatch<i64>,
    /// True if the overview shall show the device first.
    #[serde(default)]
    favourite: Option<bool>,
    /// Changes to the names, types, units and options of the device's points, by point id.
    #[serde(default)]
    points: BTreeMap<String, PointOverridesPatch>,
}

/// Deserialises `null` as an empty string, so that it can be told apart from a missing field.
pub(super) fn null_as_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Option::deserialize(deserializer).map(|text| Some(text.unwrap_or_default()))
}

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

    /// Returns the rules of all levels, without their titles.
    pub(crate) fn all_rules(&self) -> BTreeMap<&String, &Rule> {
        let levels = [&self.rules, &self.extended.rules, &self.level3.rules];
        levels.into_iter().flatten().collect()
    }

    /// Returns the rules, each with its title.
    pub fn list_rules(&self) -> Vec<Named<Rule>> {
        let with_title = |(name, rule): (&String, &Rule)| Named {
            name: name.clone(),
            entry: Rule {
                title: self.level3.rule_titles.get(name).cloned(),
                ..rule.clone()
            },
        };
        self.all_rules().into_iter().map(with_title).collect()
    }

    /// Returns the name of a rule for messages to people: its title if it has one.
    pub(crate) fn rule_title<'a>(&'a self, name: &'a str) -> &'a str {
        self.level3.rule_titles.get(name).map_or(name, String::as_str)
    }

    /// Returns the words by which a message names the sender in `Command::by`.
    pub(crate) fn describe_sender(&self, by: &str) -> String {
        match sending_rule(by) {
            Some(rule) => format!("the rule {}", self.rule_title(rule)),
            None => by.to_owned(),
        }
    }

    /// Validates a rule, and adds or replaces it. Returns whether its name is new.
    pub fn put_rule(&mut self, name: &str, rule: Rule, points: &dyn PointDescriptions) -> Result<bool, Error> {
        // A rule can be paused while its devices are gone, so a change that only pauses it is not checked against the
        // home's points.
        let is_pause = self.all_rules().get(&name.to_owned()).is_some_and(|&old| {
            rule.paused && Rule { paused: true, ..old.clone() } == Rule { name: None, title: None, ..rule.clone() }
        });
        if is_pause {
            rule.check_form(name)?;
        } else {
            rule.check(name, &self.extended, &WithVirtualPoints::new(self, points))?;
        }

        Ok(self.insert_rule(name, rule))
    }

    /// Adds or replaces a rule and its title without validating them. Returns whether the rule's name is new.
    pub(crate) fn insert_rule(&mut self, name: &str, rule: Rule) -> bool {
        let is_new = self.remove_rule(name).is_err();
        set_title(&mut self.level3.rule_titles, name, rule.title.as_deref());

        let rules = match rule.level() {
            1 => &mut self.rules,
            EXTENDED_LEVEL => &mut self.extended.rules,
            _ => &mut self.level3.rules,
        };
        rules.insert(name.to_owned(), Rule { name: None, title: None, ..rule });
        is_new
    }

    pub fn remove_rule(&mut self, name: &str) -> Result<(), Error> {
        self.level3.rule_titles.remove(name);
        self.rules
            .remove(name)
            .or_else(|| self.extended.rules.remove(name))
            .or_else(|| self.level3.rules.remove(name))
            .map(drop)
            .ok_or(Error::NoRule)
    }

    /// Sets the fields of a command that follow from the settings: `by_title` and `confirm_by`.
    ///
    /// A command has `confirm_by` while it awaits its result, if the owner has given its device a time to confirm that
    /// ends after the command's deadline.
    pub fn complete_command(&self, command: Command) -> Command {
        let by_title = sending_rule(&command.by).and_then(|rule| self.level3.rule_titles.get(rule));
        let end = self
            .extended
            .confirm_within(&command.device)
            .map(|time| command.at.saturating_add(time));
        Command {
            confirm_by: end.filter(|&end| end > command.expires_at && command.state.is_open()),
            by_title: by_title.cloned(),
            ..command
        }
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

    /// Applies a change to the name, the room and the other overrides of `device`.
    pub fn patch_device(
        &mut self,
        device: &str,
        change: DevicePatch,
        points: &dyn PointDescriptions,
    ) -> Result<(), Error> {
        let mut label = self.labels.get(device).cloned().unwrap_or_default();
        for (field, old, new) in [
            ("name", &mut label.name, change.name),
            ("room", &mut label.room, change.room),
        ] {
            if let Some(new) = &new {
                check_text(field, new)?;
            }
            patch_text(old, new);
        }

        self.patch_overrides(device, change.confirm_within, change.favourite, change.points, points)?;

        if label == DeviceLabel::default() {
            self.labels.remove(device);
        } else {
            self.labels.insert(device.to_owned(), label);
        }
        Ok(())
    }

    /// Removes the owner's name, room and other overrides for `device`.
    pub fn forget_device(&mut self, device: &str) {
        self.labels.remove(device);
        self.extended.devices.remove(device);
        self.level3.devices.remove(device);
    }

    /// Returns whether the settings look unedited: they have no labels, no basic rules, no revoked keys and no key
    /// other than `owner`. The settings of later levels are not considered.
    pub fn is_blank(&self) -> bool {
        let has_keys = !self.revoked.is_empty() || self.keys.values().any(|key| key.name != OWNER_KEY_NAME);
        self.labels.is_empty() && self.rules.is_empty() && !has_keys
    }

    /// Applies a change by the owner, and returns its result. The version rises only if the settings differ afterwards.
    pub fn edit<T>(&mut self, now: i64, change: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        let before = self.to_json().ok();
        let result = change(self)?;

        if before.is_none() || self.to_json().ok() != before {
            self.version = now.max(self.version.saturating_add(1));
            if !self.extended.is_unused() {
                // The origin is the version at which the extended settings were first edited.
                self.extended.origin.get_or_insert(self.version);
            }
            if !self.level3.is_unused() {
                self.level3.origin.get_or_insert(self.version);
            }
            if self.is_blank() {
                // Blank settings count as unedited, and can lose to the other side's copy whatever their version. A
                // revoked hash that belongs to no key marks them as edited, in a field that every release preserves.
                self.revoked.push("0".repeat(64));
            }
        }

        Ok(result)
    }

    /// Returns the JSON to store. Fails if it exceeds the size limit.
    pub fn to_json(&self) -> Result<String, Error> {
        let json = serde_json::to_string(self).map_err(|error| Error::Internal(error.to_string()))?;
        if json.len() > SETTINGS_BYTES_MAX {
            return Err(Error::SettingsTooLarge);
        }
        Ok(json)
    }
}
