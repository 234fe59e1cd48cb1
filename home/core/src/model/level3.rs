//! Defines the settings of a home that need level 3 of the format.
//!
//! They are stored and sent as one section, even where the API shows them as a field of a rule, scene or channel.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::alert::AlarmClass;
use super::channel::ChannelOptions;
use super::energy::EnergySettings;
use super::heartbeat::Heartbeat;
use super::rule::Rule;
use super::virtual_point::VirtualPoint;
use super::{DAY, Error, check_id, check_text, invalid};

/// The shortest time that the owner may give a point as its longest silence, in milliseconds.
const SILENCE_LIMIT_MIN: i64 = 10_000;

/// The longest time that the owner may give a point as its longest silence, in milliseconds.
const SILENCE_LIMIT_MAX: i64 = 30 * DAY;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Level3Settings {
    /// The version of the settings when this section was first edited. Two copies with different origins were begun
    /// independently of each other.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<i64>,
    /// The rules that level 2 cannot express.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) rules: BTreeMap<String, Rule>,
    /// The titles of the rules of all levels, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) rule_titles: BTreeMap<String, String>,
    /// The titles of the scenes, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) scene_titles: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) virtual_points: BTreeMap<String, VirtualPoint>,
    /// The owner's options for devices, by device id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) devices: BTreeMap<String, DeviceOptions>,
    /// The options of the notification channels, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) channels: BTreeMap<String, ChannelOptions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat: Option<Heartbeat>,
    #[serde(skip_serializing_if = "EnergySettings::is_empty")]
    pub energy: EnergySettings,
}

/// The owner's options for a device.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DeviceOptions {
    /// True if the overview shows the device first.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) favourite: bool,
    /// The options for the device's points (its single values), by point id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) points: BTreeMap<String, PointOptions>,
}

/// The owner's options for a point.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PointOptions {
    /// The milliseconds without a fresh report after which the point is unavailable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) silence_max: Option<i64>,
    /// The alarm that a binary point's value `true` signals, whatever the point's class.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) alarm: Option<AlarmClass>,
}

impl DeviceOptions {
    pub(super) fn check(&self) -> Result<(), Error> {
        for (point, options) in &self.points {
            check_text("points", point)?;

            let allowed_silence = SILENCE_LIMIT_MIN..=SILENCE_LIMIT_MAX;
            if options.silence_max.is_some_and(|time| !allowed_silence.contains(&time)) {
                return Err(invalid(
                    &format!("points.{point}.silence_max"),
                    format!("use milliseconds, from {SILENCE_LIMIT_MIN} (10 seconds) to 30 days"),
                ));
            }
        }
        Ok(())
    }
}

impl Level3Settings {
    pub(crate) fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the number of entries.
    pub(crate) fn len(&self) -> usize {
        let titles = self.rule_titles.len() + self.scene_titles.len();
        let notifications = self.channels.len() + usize::from(self.heartbeat.is_some());
        self.rules.len() + titles + self.virtual_points.len() + self.devices.len() + notifications + self.energy.len()
    }

    pub(crate) fn is_favourite(&self, device: &str) -> bool {
        self.devices.get(device).is_some_and(|options| options.favourite)
    }

    pub(crate) fn point_options(&self, device: &str, point: &str) -> Option<&PointOptions> {
        self.devices.get(device)?.points.get(point)
    }

    /// Returns the entries of these settings that `next` lacks or has changed.
    pub(super) fn lost_to(&self, next: &Self) -> Self {
        Self {
            origin: None,
            rules: entries_lost_to(&self.rules, &next.rules),
            rule_titles: entries_lost_to(&self.rule_titles, &next.rule_titles),
            scene_titles: entries_lost_to(&self.scene_titles, &next.scene_titles),
            virtual_points: entries_lost_to(&self.virtual_points, &next.virtual_points),
            devices: entries_lost_to(&self.devices, &next.devices),
            channels: entries_lost_to(&self.channels, &next.channels),
            heartbeat: self.heartbeat.clone().filter(|_| self.heartbeat != next.heartbeat),
            energy: self.energy.lost_to(&next.energy),
        }
    }

    /// Adds the entries of other settings, which replace existing entries with the same names.
    pub(super) fn merge(&mut self, other: Self) {
        self.rules.extend(other.rules);
        self.rule_titles.extend(other.rule_titles);
        self.scene_titles.extend(other.scene_titles);
        self.virtual_points.extend(other.virtual_points);
        self.devices.extend(other.devices);
        self.channels.extend(other.channels);
        self.heartbeat = other.heartbeat.or(self.heartbeat.take());
        self.energy.merge(other.energy);
    }

    /// Validates all entries except the rules. This is for entries that were not added through their own API routes.
    pub(super) fn check_form(&self) -> Result<(), Error> {
        for (name, title) in self.rule_titles.iter().chain(&self.scene_titles) {
            check_id("name", name)?;
            check_text("title", title)?;
        }

        for (name, definition) in &self.virtual_points {
            definition.check_form(name)?;
        }

        for (device, options) in &self.devices {
            check_text("devices", device)?;
            options.check()?;
        }

        for (name, options) in &self.channels {
            check_id("name", name)?;
            options.check()?;
        }
        self.heartbeat.iter().try_for_each(Heartbeat::check)?;

        self.energy.check_form()
    }
}

/// Stores the title of the entry `name` in `titles`. A missing or blank title removes the former one.
pub(super) fn set_title(titles: &mut BTreeMap<String, String>, name: &str, title: Option<&str>) {
    match title.map(str::trim).filter(|title| !title.is_empty()) {
        Some(title) => titles.insert(name.to_owned(), title.to_owned()),
        None => titles.remove(name),
    };
}

/// Returns the entries of `present` that `next` lacks or has changed.
pub(super) fn entries_lost_to<T: Clone + PartialEq>(
    present: &BTreeMap<String, T>,
    next: &BTreeMap<String, T>,
) -> BTreeMap<String, T> {
    let mut lost = present.clone();
    lost.retain(|name, entry| next.get(name) != Some(entry));
    lost
}
