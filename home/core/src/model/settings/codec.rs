//! The format in which settings are stored, and in which a module and its provider exchange them.
//!
//! Each release that added settings has a section, whose number is its *level*: 1 at the top, then `extended`, `level3`
//! and `level4`. A release drops the sections that it does not know, and fails on what is unknown within the others. So
//! each entry, or part of one, goes to the lowest level that can express it.
//!
//! A section's *origin* is the version at which it was first edited. A copy with another origin, or none, has never
//! seen that section, and so cannot have deleted its entries.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::mem;

use serde::{Deserialize, Serialize};

use super::keys::OWNER_KEY_NAME;
use super::{DeviceSettings, Key, PointSettings, Settings};
use crate::model::channel::Channel;
use crate::model::energy::EnergySettings;
use crate::model::guard::Guard;
use crate::model::heartbeat::Heartbeat;
use crate::model::place::Place;
use crate::model::rule::{Action, Comparison, Condition, PointTest, Rule, Scene};
use crate::model::virtual_point::VirtualPoint;
use crate::model::{entries_lost_to, is_default};

/// The level of this release, which a module and its provider announce to each other.
pub const SETTINGS_LEVEL: u32 = 4;

/// The level of the oldest release with which this one exchanges settings.
pub const OLDEST_PEER_LEVEL: u32 = 3;

/// The origins of the levels from 2 on.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Origins([Option<i64>; 3]);

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct StoredSettings {
    pub(super) version: i64,
    /// The names and rooms of devices.
    pub(super) labels: BTreeMap<String, DeviceSettings>,
    pub(super) rules: BTreeMap<String, Rule>,
    pub(super) keys: BTreeMap<String, Key>,
    /// Release 0.1.4 drops these, and so refuses them too.
    #[serde(default, skip_serializing_if = "is_default")]
    restored_keys: BTreeMap<String, Key>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) revoked: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) extended: Section,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) level3: Section,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) level4: Section,
}

/// The entries of one level of the settings format. Each level uses only some of the fields. Devices are listed by id,
/// and all else by name.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
#[cfg_attr(feature = "schema", schemars(rename = "SettingsSection"))]
pub(super) struct Section {
    #[serde(skip_serializing_if = "is_default")]
    origin: Option<i64>,
    #[serde(skip_serializing_if = "is_default")]
    pub(super) rules: BTreeMap<String, Rule>,
    /// The titles of the rules of the levels 1 to 3.
    #[serde(skip_serializing_if = "is_default")]
    rule_titles: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "is_default")]
    guards: BTreeMap<String, Guard>,
    #[serde(skip_serializing_if = "is_default")]
    scenes: BTreeMap<String, Scene>,
    #[serde(skip_serializing_if = "is_default")]
    scene_titles: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "is_default")]
    virtual_points: BTreeMap<String, VirtualPoint>,
    #[serde(skip_serializing_if = "is_default")]
    channels: BTreeMap<String, Channel>,
    #[serde(skip_serializing_if = "is_default")]
    devices: BTreeMap<String, DeviceSettings>,
    #[serde(skip_serializing_if = "is_default")]
    place: Place,
    #[serde(skip_serializing_if = "is_default")]
    heartbeat: Option<Heartbeat>,
    /// The meters, prices and corrections, in a form that only the home reads.
    #[serde(skip_serializing_if = "is_default")]
    #[cfg_attr(feature = "schema", schemars(with = "serde_json::Map<String, serde_json::Value>"))]
    energy: EnergySettings,
}

impl From<Settings> for StoredSettings {
    fn from(settings: Settings) -> Self {
        let mut labels = BTreeMap::new();
        let mut rules = BTreeMap::new();
        let [mut extended, mut level3, mut level4] = settings
            .origins
            .0
            .map(|origin| Section { origin, ..Section::default() });

        for (name, mut rule) in settings.rules {
            let level = rule_level(&rule);
            if let Some(title) = rule.title.take_if(|_| level < 4) {
                level3.rule_titles.insert(name.clone(), title);
            }
            let levels = [&mut rules, &mut extended.rules, &mut level3.rules, &mut level4.rules];
            levels[level - 1].insert(name, rule);
        }

        for (name, mut scene) in settings.scenes {
            level3
                .scene_titles
                .extend(scene.title.take().map(|title| (name.clone(), title)));
            extended.scenes.insert(name, scene);
        }

        for (name, channel) in settings.channels {
            insert_unless_empty(&mut level3.channels, &name, channel.options());
            let address = Channel {
                repeat: None,
                all_clear: false,
                offline: false,
                ..channel
            };
            extended.channels.insert(name, address);
        }

        for (id, device) in settings.devices {
            let [label, overrides, options] = split_device(device);
            insert_unless_empty(&mut labels, &id, label);
            insert_unless_empty(&mut extended.devices, &id, overrides);
            insert_unless_empty(&mut level3.devices, &id, options);
        }

        extended.place = settings.place;
        let definitions = settings.virtual_points.into_iter();
        (level4.virtual_points, level3.virtual_points) = definitions.partition(|(_, it)| it.thermostat.is_some());
        level4.guards = settings.guards;
        level3.heartbeat = settings.heartbeat;
        level3.energy = settings.energy;
        level4.energy = level3.energy.split_off_level4();

        let Settings { version, keys, restored_keys, revoked, .. } = settings;
        Self {
            version,
            labels,
            rules,
            keys,
            restored_keys,
            revoked,
            extended,
            level3,
            level4,
        }
    }
}

impl From<StoredSettings> for Settings {
    fn from(stored: StoredSettings) -> Self {
        let StoredSettings { mut extended, mut level3, level4, .. } = stored;

        let mut lower_rules = [level3.rules, extended.rules, stored.rules];
        for (name, rule) in lower_rules.iter_mut().flatten() {
            rule.title = level3.rule_titles.remove(name).or(rule.title.take());
        }
        let rules = unite_levels([level4.rules].into_iter().chain(lower_rules));

        for (name, scene) in &mut extended.scenes {
            scene.title = level3.scene_titles.remove(name).or(scene.title.take());
        }

        for (name, channel) in &mut extended.channels {
            if let Some(options) = level3.channels.remove(name) {
                channel.set_options(&options);
            }
        }

        level3.energy.merge(level4.energy);

        let mut devices = BTreeMap::new();
        for (id, part) in [stored.labels, extended.devices, level3.devices].into_iter().flatten() {
            complete_device(devices.entry(id).or_default(), part);
        }

        Self {
            version: stored.version,
            devices,
            rules,
            guards: level4.guards,
            scenes: extended.scenes,
            virtual_points: unite_levels([level4.virtual_points, level3.virtual_points]),
            channels: extended.channels,
            heartbeat: level3.heartbeat,
            place: extended.place,
            energy: level3.energy,
            keys: stored.keys,
            restored_keys: stored.restored_keys,
            revoked: stored.revoked,
            origins: Origins([extended.origin, level3.origin, level4.origin]),
        }
    }
}

/// Returns the lowest level that can express a rule, apart from its title.
fn rule_level(rule: &Rule) -> usize {
    let is_of_level4 = |condition: &Condition| match condition {
        Condition::Point(test) => test.comparison == Comparison::Changes,
        Condition::Window(window) => window.months.is_some(),
        _ => false,
    };
    let needs_level4 = rule.safe.is_some()
        || rule.conditions().flat_map(Condition::alternatives).any(is_of_level4)
        || rule.then.iter().any(|action| matches!(action, Action::Copy { .. }));
    if needs_level4 {
        return 4;
    }

    let needs_level3 = rule.when.len() != 1
        || rule.conditions().any(Condition::is_derived)
        || rule.then.iter().any(|action| matches!(action, Action::Step { .. }))
        || rule.restore
        || rule.linger.is_some()
        || rule.priority
        || rule.min_interval.is_some();
    if needs_level3 {
        return 3;
    }

    let is_basic = matches!(
        (&*rule.when, &*rule.then),
        ([Condition::Point(PointTest { duration: None, .. })], [Action::Set(_)])
    ) && rule.only_if.is_empty()
        && !(rule.keep || rule.paused);
    if is_basic { 1 } else { 2 }
}

fn insert_unless_empty<T: Default + PartialEq>(entries: &mut BTreeMap<String, T>, name: &str, entry: T) {
    if !is_default(&entry) {
        entries.insert(name.to_owned(), entry);
    }
}

/// Unites the entries of several levels, of which the highest comes first.
///
/// An older release may have reused the name of an entry that it does not know. Its entry then gets a number.
fn unite_levels<T>(levels: impl IntoIterator<Item = BTreeMap<String, T>>) -> BTreeMap<String, T> {
    let mut united = BTreeMap::<String, T>::new();
    let mut clashing = Vec::new();
    for (name, entry) in levels.into_iter().flatten() {
        match united.entry(name) {
            Entry::Occupied(taken) => clashing.push((taken.key().clone(), entry)),
            Entry::Vacant(free) => {
                free.insert(entry);
            }
        }
    }

    for (name, entry) in clashing {
        // The old name is cut to 56 characters, to leave room for the number within the limit of 64.
        let mut names = (2..u32::MAX).map(|number| format!("{name:.56}-{number}"));
        if let Some(free_name) = names.find(|name| !united.contains_key(name)) {
            united.insert(free_name, entry);
        }
    }
    united
}

/// Returns the parts of a device's settings for the levels 1 to 3.
fn split_device(device: DeviceSettings) -> [DeviceSettings; 3] {
    let DeviceSettings { name, room, confirm_within, favourite, points } = device;
    let label = DeviceSettings { name, room, ..DeviceSettings::default() };
    let mut overrides = DeviceSettings { confirm_within, ..DeviceSettings::default() };
    let mut options = DeviceSettings { favourite, ..DeviceSettings::default() };

    for (id, PointSettings { name, kind, unit, silence_max, alarm }) in points {
        let none = PointSettings::default;
        insert_unless_empty(&mut overrides.points, &id, PointSettings { name, kind, unit, ..none() });
        insert_unless_empty(&mut options.points, &id, PointSettings { silence_max, alarm, ..none() });
    }
    [label, overrides, options]
}

/// Adds to a device's settings the fields that `part` has.
pub(super) fn complete_device(device: &mut DeviceSettings, part: DeviceSettings) {
    device.name = part.name.or(device.name.take());
    device.room = part.room.or(device.room.take());
    device.confirm_within = part.confirm_within.or(device.confirm_within);
    device.favourite |= part.favourite;

    for (id, part) in part.points {
        let point = device.points.entry(id).or_default();
        point.name = part.name.or(point.name.take());
        point.kind = part.kind.or(point.kind);
        point.unit = part.unit.or(point.unit.take());
        point.silence_max = part.silence_max.or(point.silence_max);
        point.alarm = part.alarm.or(point.alarm);
    }
}

impl Section {
    /// Returns the number of entries. The place counts as one.
    pub(super) fn len(&self) -> usize {
        let named = [
            self.rules.len(),
            self.rule_titles.len(),
            self.guards.len(),
            self.scenes.len(),
            self.scene_titles.len(),
            self.virtual_points.len(),
            self.channels.len(),
            self.devices.len(),
            self.energy.len(),
        ];
        named.iter().sum::<usize>() + usize::from(!self.place.is_empty()) + usize::from(self.heartbeat.is_some())
    }

    /// Returns the entries of this section that `next` lacks or has changed.
    pub(super) fn lost_to(&self, next: &Self) -> Self {
        let lost_place = (self.place != next.place).then(|| self.place.clone());
        Self {
            origin: None,
            rules: entries_lost_to(&self.rules, &next.rules),
            rule_titles: entries_lost_to(&self.rule_titles, &next.rule_titles),
            guards: entries_lost_to(&self.guards, &next.guards),
            scenes: entries_lost_to(&self.scenes, &next.scenes),
            scene_titles: entries_lost_to(&self.scene_titles, &next.scene_titles),
            virtual_points: entries_lost_to(&self.virtual_points, &next.virtual_points),
            channels: entries_lost_to(&self.channels, &next.channels),
            devices: entries_lost_to(&self.devices, &next.devices),
            place: lost_place.unwrap_or_default(),
            heartbeat: self.heartbeat.clone().filter(|_| self.heartbeat != next.heartbeat),
            energy: self.energy.lost_to(&next.energy),
        }
    }

    /// Adds the entries of another section, which replace existing entries with the same names.
    pub(super) fn merge(&mut self, other: Self) {
        self.rules.extend(other.rules);
        self.rule_titles.extend(other.rule_titles);
        self.guards.extend(other.guards);
        self.scenes.extend(other.scenes);
        self.scene_titles.extend(other.scene_titles);
        self.virtual_points.extend(other.virtual_points);
        self.channels.extend(other.channels);
        self.devices.extend(other.devices);
        if !other.place.is_empty() {
            self.place = other.place;
        }
        self.heartbeat = other.heartbeat.or(self.heartbeat.take());
        self.energy.merge(other.energy);
    }
}

impl StoredSettings {
    pub(super) fn sections(&mut self) -> [&mut Section; 3] {
        [&mut self.extended, &mut self.level3, &mut self.level4]
    }

    /// Returns whether level 1 has nothing but the key named `owner`.
    fn is_blank(&self) -> bool {
        let has_keys = !self.revoked.is_empty() || self.keys.values().any(|key| key.name != OWNER_KEY_NAME);
        self.labels.is_empty() && self.rules.is_empty() && self.restored_keys.is_empty() && !has_keys
    }
}

impl Settings {
    pub(super) fn stored(&self) -> StoredSettings {
        self.clone().into()
    }

    /// Returns whether the settings look unedited to every release.
    pub(crate) fn is_blank(&self) -> bool {
        self.stored().is_blank()
    }

    /// Returns whether a release of the level [`OLDEST_PEER_LEVEL`] would ignore an entry that `before` did not have.
    pub fn outgrows_oldest_peer(&self, before: &Self) -> bool {
        self.stored().level4.lost_to(&before.stored().level4).len() > 0
    }

    /// Returns whether a release of the level [`OLDEST_PEER_LEVEL`] could not tell these settings from `other`.
    pub(super) fn looks_same_to_oldest_peer(&self, other: &Self) -> bool {
        let visible = |settings: &Self| StoredSettings { level4: Section::default(), ..settings.stored() };
        visible(self) == visible(other)
    }

    /// Works like [`Self::mark_as_edited`] for an edit of level 4 alone.
    pub(super) fn mark_level4_as_edited(&mut self) {
        let [.., origin] = &mut self.origins.0;
        origin.get_or_insert(self.version);
    }

    /// Leaves the traces of an edit by which the other side tells this copy from one that knows less.
    pub(super) fn mark_as_edited(&mut self) {
        let mut stored = self.stored();
        for (origin, section) in self.origins.0.iter_mut().zip(stored.sections()) {
            if section.len() > 0 {
                origin.get_or_insert(self.version);
            }
        }

        if stored.is_blank() {
            // Blank settings can lose to the other side's copy whatever their version. A revoked hash that belongs to
            // no key marks them as edited, in a field that every release preserves.
            self.revoked.push("0".repeat(64));
        }
    }

    /// Adds the sections of `replaced` that this copy has never seen.
    pub(super) fn inherit_unseen_sections(&mut self, replaced: &Self) {
        let has_same_owner = self.owner_hash() == replaced.owner_hash();
        let mut stored = self.stored();

        for (own, other) in stored.sections().into_iter().zip(replaced.stored().sections()) {
            let is_unseen = other.origin.is_some() && own.origin != other.origin;
            if is_unseen && (own.origin.is_none() || has_same_owner) {
                let later = mem::replace(own, mem::take(other));
                own.origin = later.origin.or(own.origin);
                own.merge(later);
            }
        }
        *self = stored.into();
    }
}
