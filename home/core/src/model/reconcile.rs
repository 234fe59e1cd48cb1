//! Decides between the two copies of a home's settings, and recovers the entries that the losing copy had. One copy is
//! in the module (the process in the household), and the other at its provider (the service for many homes).
//!
//! A copy that an earlier release has stored lacks the later levels of the format: the extended settings of level 2,
//! such as the notification channels, and those of level 3.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use super::extended::ExtendedSettings;
use super::level3::Level3Settings;
use super::rule::{Rule, Scene};
use super::settings::{DeviceLabel, Key, OWNER_KEY_NAME, Settings};
use super::{Error, check_text, invalid};

/// The maximum number of replaced settings that a provider keeps for one home, and that a module lists.
pub const REPLACED_MAX: usize = 20;

/// The entries of replaced settings that their successor lacks or has changed.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ReplacedSettings {
    /// The version of the replaced settings.
    pub(crate) version: i64,
    labels: BTreeMap<String, DeviceLabel>,
    rules: BTreeMap<String, Rule>,
    keys: BTreeMap<String, Key>,
    #[serde(skip_serializing_if = "ExtendedSettings::is_unused")]
    extended: ExtendedSettings,
    #[serde(skip_serializing_if = "Level3Settings::is_unused")]
    level3: Level3Settings,
}

/// Returns the settings that both sides should have: the copy with the later edit, with the module's key named `owner`.
pub fn reconcile(module: &Settings, provider: &Settings) -> Settings {
    let module_wins = provider.yields_to(module) || (module.version > provider.version && !module.yields_to(provider));
    let (winner, loser) = if module_wins {
        (module, provider)
    } else {
        (provider, module)
    };

    let mut settings = winner.clone();
    if let Some(owner) = module.owner_hash().filter(|&owner| Some(owner) != winner.owner_hash()) {
        settings.set_owner(owner.clone());
    }
    settings.inherit_revocations(loser);
    settings.inherit_later_levels(loser);

    // The result needs a new version if it differs from the winning copy, or if that copy won without being the later
    // one.
    let differs_from_winner = (&settings.keys, &settings.rules) != (&winner.keys, &winner.rules)
        || settings.extended != winner.extended
        || settings.level3 != winner.level3;
    if differs_from_winner || (loser.yields_to(winner) && winner.version <= loser.version) {
        settings.version = winner.version.max(loser.version).saturating_add(1);
    }
    settings
}

impl Settings {
    /// Returns whether these settings lose to `other` whatever their version, because nobody has edited them.
    ///
    /// Release 0.1.2 gives a new module's settings a current version, and leaves no trace when the owner deletes the
    /// last entry. The key named `owner` distinguishes the two cases, because a new module has a different key.
    pub fn yields_to(&self, other: &Self) -> bool {
        self.is_blank() && !other.is_blank() && self.owner_hash() != other.owner_hash()
    }

    /// Takes over the settings of `replaced` that this copy cannot have known, because it was stored at a lower
    /// level.
    fn inherit_later_levels(&mut self, replaced: &Self) {
        // An origin is the version at which a level's settings were first edited. Copies with different origins were
        // begun independently of each other.
        let has_same_owner = self.owner_hash() == replaced.owner_hash();
        let is_unknown = |own_origin: Option<i64>, other_origin: Option<i64>| {
            other_origin.is_some() && own_origin != other_origin && (own_origin.is_none() || has_same_owner)
        };
        let lacks_extended = is_unknown(self.extended.origin, replaced.extended.origin);
        let lacks_level3 = is_unknown(self.level3.origin, replaced.level3.origin);

        if lacks_extended {
            let own = std::mem::replace(&mut self.extended, replaced.extended.clone());
            self.extended.origin = own.origin.or(self.extended.origin);
            self.extended.merge(own);
        }
        if lacks_level3 {
            let own = std::mem::replace(&mut self.level3, replaced.level3.clone());
            self.level3.origin = own.origin.or(self.level3.origin);
            self.level3.merge(own);
        }

        if lacks_extended || lacks_level3 {
            self.rename_clashing_rules();
            self.drop_orphaned_entries();
        }
    }

    /// Renames each rule that has the name of a rule of a higher level, because names must be unique across all levels.
    fn rename_clashing_rules(&mut self) {
        let level3_rules = &self.level3.rules;
        let mut clashing = Vec::from_iter(self.rules.extract_if(.., |name, _| {
            self.extended.rules.contains_key(name) || level3_rules.contains_key(name)
        }));
        clashing.extend(
            self.extended
                .rules
                .extract_if(.., |name, _| level3_rules.contains_key(name)),
        );

        for (name, rule) in clashing {
            // The old name is cut to 56 characters, to leave room for the number within the limit of 64.
            let mut names = (2..u32::MAX).map(|number| format!("{name:.56}-{number}"));
            let free_name = names.find(|name| !self.all_rules().contains_key(name));
            if let Some(free_name) = free_name {
                self.insert_rule(&free_name, rule);
            }
        }
    }

    /// Removes the entries of level 3 that belong to something that a copy of a lower level has deleted.
    fn drop_orphaned_entries(&mut self) {
        let rule_names: BTreeSet<String> = self.all_rules().into_keys().cloned().collect();
        self.level3.rule_titles.retain(|name, _| rule_names.contains(name));

        let scenes = &self.extended.scenes;
        self.level3.scene_titles.retain(|name, _| scenes.contains_key(name));

        let channels = &self.extended.channels;
        self.level3.channels.retain(|name, _| channels.contains_key(name));
    }

    /// Returns the entries that would be lost if `next` replaced these settings, or `None` if there are none.
    pub fn lost_to(&self, next: &Self) -> Option<ReplacedSettings> {
        let Self { version, mut labels, mut rules, mut keys, .. } = self.clone();
        labels.retain(|device, label| next.labels.get(device) != Some(label));
        rules.retain(|name, rule| next.rules.get(name) != Some(rule));
        keys.retain(|hash, key| {
            key.name != OWNER_KEY_NAME && !next.keys.contains_key(hash) && !next.revoked.contains(hash)
        });
        let extended = self.extended.lost_to(&next.extended);
        let level3 = self.level3.lost_to(&next.level3);

        let count = labels.len() + rules.len() + keys.len() + extended.len() + level3.len();
        (count > 0).then_some(ReplacedSettings { version, labels, rules, keys, extended, level3 })
    }

    /// Puts replaced entries back, except for keys that have expired or been revoked. The devices that the entries name
    /// need not exist.
    pub fn recover(&mut self, replaced: ReplacedSettings, now: i64) -> Result<(), Error> {
        let ReplacedSettings {
            labels, mut rules, keys, mut extended, mut level3, ..
        } = replaced;
        rules.append(&mut extended.rules);
        rules.append(&mut level3.rules);

        extended.check_form().map_err(|error| error.in_field("extended"))?;
        for (name, scene) in std::mem::take(&mut extended.scenes) {
            let title = scene.title.or_else(|| self.level3.scene_titles.get(&name).cloned());
            self.insert_scene(&name, Scene { title, ..scene });
        }
        self.extended.merge(extended);
        self.extended.check_channel_count()?;

        level3.check_form().map_err(|error| error.in_field("level3"))?;
        self.level3.merge(level3);
        self.level3.check_virtual_point_count()?;

        for (device, DeviceLabel { name, room }) in labels {
            name.iter()
                .chain(&room)
                .chain([&device])
                .try_for_each(|text| check_text("labels", text))?;
            let present = self.labels.remove(&device).unwrap_or_default();
            let label = DeviceLabel {
                name: name.or(present.name),
                room: room.or(present.room),
            };
            if label != DeviceLabel::default() {
                self.labels.insert(device, label);
            }
        }

        for (name, rule) in rules {
            let title = rule.title.or_else(|| self.level3.rule_titles.get(&name).cloned());
            let rule = Rule { name: None, title, ..rule };
            let checked = rule
                .check_form(&name)
                .and_then(|()| rule.check_references(&self.extended));
            checked.map_err(|error| invalid("rules", format!("{name:.64}: {error}")))?;
            self.insert_rule(&name, rule);
        }
        self.drop_orphaned_entries();

        for (hash, key) in keys {
            if hash.len() != 64 || !hash.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                return Err(invalid("keys", "list each key under its SHA-256, in hexadecimal"));
            }

            let is_void = self.revoked.contains(&hash) || key.expires_at.is_some_and(|end| end <= now);
            if !is_void && !self.keys.contains_key(&hash) {
                let field = format!("keys.{hash}");
                self.add_key(hash, key, now).map_err(|error| error.in_field(&field))?;
            }
        }

        Ok(())
    }
}

impl Display for ReplacedSettings {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let labels = self.labels.len();
        let later_rules = self.extended.rules.len() + self.level3.rules.len();
        let rules = self.rules.len() + later_rules;
        let keys = self.keys.len();
        write!(f, "names and rooms: {labels}, rules: {rules}, keys: {keys}")?;
        match self.extended.len() + self.level3.len() - later_rules {
            0 => Ok(()),
            others => write!(f, ", others: {others}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn settings(owner: &str, version: i64, device: Option<&str>) -> Settings {
        let labels = device
            .map(|device| (device.to_owned(), DeviceLabel::default()))
            .into_iter()
            .collect();
        let mut settings = Settings { version, labels, ..Settings::default() };
        settings.set_owner(owner.to_owned());
        settings
    }

    #[test]
    fn unedited_settings_lose_on_either_side_and_the_result_is_stable() {
        for version in [1, 50, 99] {
            let edited = settings("old", 50, Some("d"));
            let blank = settings("new", version, None);
            for (module, provider) in [(&edited, &blank), (&blank, &edited)] {
                let both = reconcile(module, provider);

                assert_eq!((&both.labels, both.owner_hash()), (&edited.labels, module.owner_hash()));
                assert!(both.version > provider.version);
                assert_eq!([&reconcile(&both, provider), &reconcile(&both, &both)], [&both; 2]);
            }
        }
    }

    #[test]
    fn deleting_the_last_entry_is_an_edit_and_deleting_nothing_is_none() {
        let provider = settings("old", 50, Some("d"));
        let mut module = settings("new", 50, Some("d"));

        for now in [60, 70] {
            module.edit(now, |it| Ok(it.labels.remove("d"))).unwrap();
        }

        assert_eq!(module.version, 60);
        for emptied in [module, settings("old", 60, None)] {
            assert_eq!(reconcile(&emptied, &provider), emptied);
        }
    }

    /// Returns settings with a titled rule of each level, a titled scene and a virtual point.
    fn settings_of_all_levels() -> Settings {
        let test = json!({"device": "d", "point": "p", "is": true});
        let then = json!({"device": "d", "point": "p", "value": true});
        let rules = [
            ("one", json!({"title": "Eins", "when": test, "then": then})),
            (
                "two",
                json!({"title": "Zwei", "when": test, "then": then, "keep": true}),
            ),
            ("three", json!({"title": "Drei", "when": {"any": [test]}, "then": then})),
        ];

        let mut settings = settings("owner", 50, Some("d"));
        let edit = |settings: &mut Settings| {
            for (name, rule) in rules {
                settings.insert_rule(name, serde_json::from_value(rule).unwrap());
            }
            settings.insert_scene(
                "s",
                serde_json::from_value(json!({"title": "Szene", "set": [then]})).unwrap(),
            );
            let away = serde_json::from_value(json!({"type": "bool"})).unwrap();
            settings.level3.virtual_points.insert("away".to_owned(), away);
            Ok(())
        };
        settings.edit(60, edit).unwrap();
        settings
    }

    fn at_level_2(settings: &Settings) -> Settings {
        Settings {
            level3: Level3Settings::default(),
            ..settings.clone()
        }
    }

    #[test]
    fn the_settings_of_level_3_outlast_edits_to_a_stored_copy_of_level_2() {
        let module = settings_of_all_levels();
        let mut provider = at_level_2(&module);
        let sent = provider.to_json().unwrap();
        assert!(
            ["title", "any", "level3"].iter().all(|word| !sent.contains(word)),
            "{sent}"
        );

        // The provider deletes a titled rule, and reuses the name of the rule that it does not know.
        let reused = provider.extended.rules["two"].clone();
        let edit = |settings: &mut Settings| {
            settings
                .remove_rule("one")
                .map(|()| settings.insert_rule("three", reused))
        };
        provider.edit(70, edit).unwrap();

        let both = reconcile(&module, &provider);
        assert_eq!(
            Vec::from_iter(both.all_rules().into_keys()),
            ["three", "three-2", "two"]
        );
        assert_eq!(Vec::from_iter(both.level3.rule_titles.values()), ["Drei", "Zwei"]);
        assert_eq!(both.level3.virtual_points, module.level3.virtual_points);
        assert_eq!(reconcile(&both, &both), both);
    }

    #[test]
    fn replaced_settings_of_all_levels_are_recovered_with_their_titles() {
        let former = settings_of_all_levels();
        let mut successor = settings("other", 90, Some("d"));

        let lost = serde_json::to_string(&former.lost_to(&successor)).unwrap();
        successor.recover(serde_json::from_str(&lost).unwrap(), 100).unwrap();
        assert_eq!(former.lost_to(&successor), None);
    }
}
