//! Decides between the module's and the provider's copy of a home's settings, and recovers the entries that the losing
//! copy had.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use super::codec::{Section, complete_device};
use super::keys::OWNER_KEY_NAME;
use super::{DeviceSettings, Key, Settings};
use crate::model::channel::Channel;
use crate::model::guard::Guard;
use crate::model::heartbeat::Heartbeat;
use crate::model::rule::{Rule, Scene};
use crate::model::virtual_point::VirtualPoint;
use crate::model::{Error, entries_lost_to, invalid, is_default};

/// The maximum number of replaced settings that a provider keeps for one home, and that a module lists.
pub const REPLACED_MAX: usize = 20;

/// The entries of replaced settings that their successor lacks or has changed, in the stored format. Send them back as
/// they were listed.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "Replaced"))]
pub struct ReplacedSettings {
    /// The time of the last edit of the replaced settings.
    pub(crate) version: i64,
    /// The names and rooms of devices, by id.
    labels: BTreeMap<String, DeviceSettings>,
    /// By name.
    rules: BTreeMap<String, Rule>,
    /// By the SHA-256 of their secrets.
    keys: BTreeMap<String, Key>,
    /// The settings of level 2.
    #[serde(skip_serializing_if = "is_default")]
    extended: Section,
    /// The settings of level 3.
    #[serde(skip_serializing_if = "is_default")]
    level3: Section,
    /// The settings of level 4, which has guards and thermostats.
    #[serde(skip_serializing_if = "is_default")]
    level4: Section,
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
    settings.inherit_unseen_sections(loser);

    // The result needs a new version if it differs from the winning copy, or if that copy won without being the later
    // one.
    let differs_from_winner = settings
        != Settings {
            revoked: settings.revoked.clone(),
            ..winner.clone()
        };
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

    /// Returns the entries that would be lost if `next` replaced these settings, or `None` if there are none.
    pub fn lost_to(&self, next: &Self) -> Option<ReplacedSettings> {
        let (present, next) = (self.stored(), next.stored());
        let mut keys = present.keys;
        keys.retain(|hash, key| {
            key.name != OWNER_KEY_NAME && !next.keys.contains_key(hash) && !next.revoked.contains(hash)
        });

        let lost = ReplacedSettings {
            version: 0,
            labels: entries_lost_to(&present.labels, &next.labels),
            rules: entries_lost_to(&present.rules, &next.rules),
            keys,
            extended: present.extended.lost_to(&next.extended),
            level3: present.level3.lost_to(&next.level3),
            level4: present.level4.lost_to(&next.level4),
        };
        (!is_default(&lost)).then_some(ReplacedSettings { version: self.version, ..lost })
    }

    /// Puts replaced entries back, except for keys that have expired or been revoked. The devices that the entries name
    /// need not exist.
    pub fn recover(&mut self, replaced: ReplacedSettings, now: i64) -> Result<(), Error> {
        let ReplacedSettings { labels, rules, keys, extended, level3, level4, .. } = replaced;
        let sections = [extended, level3, level4];
        let mut stored = self.stored();

        // A rule replaces its namesake of any level.
        let later_names = sections.iter().flat_map(|section| section.rules.keys());
        for name in rules.keys().chain(later_names) {
            stored.rules.remove(name);
            for section in stored.sections() {
                section.rules.remove(name);
            }
        }

        stored.rules.extend(rules);
        for (device, label) in labels {
            complete_device(stored.labels.entry(device).or_default(), label);
        }
        for (present, section) in stored.sections().into_iter().zip(sections) {
            present.merge(section);
        }

        let before = std::mem::replace(self, stored.into());
        self.check_changes_from(&before)?;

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

    /// Validates the entries that `before` lacks, because they were not added through their own API routes.
    fn check_changes_from(&self, before: &Self) -> Result<(), Error> {
        check_changed("devices", &self.devices, &before.devices, DeviceSettings::check)?;
        check_changed("guards", &self.guards, &before.guards, Guard::check_form)?;
        check_changed("scenes", &self.scenes, &before.scenes, Scene::check_form)?;
        check_changed("channels", &self.channels, &before.channels, Channel::check)?;
        check_changed(
            "virtual_points",
            &self.virtual_points,
            &before.virtual_points,
            VirtualPoint::check_form,
        )?;
        check_changed("rules", &self.rules, &before.rules, |rule, name| {
            rule.check_form(name).and_then(|()| rule.check_references(self))
        })?;

        self.check_channel_count()?;
        self.check_virtual_point_count()?;
        self.place.clone().checked().map_err(|error| error.in_field("place"))?;
        let heartbeat = self.heartbeat.iter().try_for_each(Heartbeat::check);
        heartbeat.map_err(|error| error.in_field("heartbeat"))?;
        self.energy.check_form().map_err(|error| error.in_field("energy"))
    }
}

/// Applies `check` to each entry of the map `field` that differs from `before`.
fn check_changed<T: Clone + PartialEq>(
    field: &str,
    entries: &BTreeMap<String, T>,
    before: &BTreeMap<String, T>,
    check: impl Fn(&T, &str) -> Result<(), Error>,
) -> Result<(), Error> {
    for (name, entry) in entries_lost_to(entries, before) {
        check(&entry, &name).map_err(|error| invalid(field, format!("{name:.64}: {error}")))?;
    }
    Ok(())
}

impl Display for ReplacedSettings {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let labels = self.labels.len();
        let sections = [&self.extended, &self.level3, &self.level4];
        let later_rules: usize = sections.iter().map(|section| section.rules.len()).sum();
        let rules = self.rules.len() + later_rules;
        let keys = self.keys.len();
        write!(f, "names and rooms: {labels}, rules: {rules}, keys: {keys}")?;
        match sections.map(Section::len).iter().sum::<usize>() - later_rules {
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
        let named = DeviceSettings {
            name: Some("Lamp".to_owned()),
            ..DeviceSettings::default()
        };
        let devices = BTreeMap::from_iter(device.map(|device| (device.to_owned(), named)));
        let mut settings = Settings { version, devices, ..Settings::default() };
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

                assert_eq!(
                    (&both.devices, both.owner_hash()),
                    (&edited.devices, module.owner_hash())
                );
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
            module.edit(now, |it| Ok(it.devices.remove("d"))).unwrap();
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
                settings
                    .rules
                    .insert(name.to_owned(), serde_json::from_value(rule).unwrap());
            }
            settings.scenes.insert(
                "s".to_owned(),
                serde_json::from_value(json!({"title": "Szene", "set": [then]})).unwrap(),
            );
            let away = serde_json::from_value(json!({"type": "bool"})).unwrap();
            settings.virtual_points.insert("away".to_owned(), away);
            Ok(())
        };
        settings.edit(60, edit).unwrap();
        settings
    }

    fn at_level_2(settings: &Settings) -> Settings {
        let mut stored = settings.stored();
        stored.level3 = Section::default();
        stored.into()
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
        let reused = provider.rules["two"].clone();
        let edit = |settings: &mut Settings| {
            settings.rules.insert("three".to_owned(), reused);
            settings.remove_rule("one")
        };
        provider.edit(70, edit).unwrap();

        let both = reconcile(&module, &provider);
        let titles = both.rules.iter().map(|(name, rule)| (&**name, rule.title.as_deref()));
        assert_eq!(
            Vec::from_iter(titles),
            [("three", Some("Drei")), ("three-2", None), ("two", Some("Zwei"))]
        );
        assert_eq!(both.virtual_points, module.virtual_points);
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
