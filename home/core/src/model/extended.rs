//! Defines the extended settings of a home: scenes, notification channels, the place (the home's location), overrides
//! for devices and their points (the single values of a device), and advanced rules.
//!
//! The extended settings are level 2 of the format, and are stored and sent as one field of the settings.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};

use super::alert::AlarmClass;
use super::channel::Channel;
use super::level3::{DeviceOptions, PointOptions, set_title};
use super::place::Place;
use super::point::{Description, PointKind};
use super::rule::{Action, PointDescriptions, Rule, Scene};
use super::settings::{Settings, null_as_empty};
use super::virtual_point::{WithVirtualPoints, virtual_name};
use super::{Error, Named, check_text, invalid};

/// The level of the settings format, which a module and its provider announce to each other.
pub const SETTINGS_LEVEL: u32 = 3;

/// The level of the format that has the extended settings.
pub(crate) const EXTENDED_LEVEL: u32 = 2;

/// Longest time that a device may take to confirm a command, in milliseconds.
pub const CONFIRM_WITHIN_MAX: i64 = 600_000;

pub(super) const CHANNELS_MAX: usize = 10;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExtendedSettings {
    /// The version of the settings when the extended settings were first edited. Two copies with different origins were
    /// begun independently of each other.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<i64>,
    /// The rules that level 1 cannot express (see `Rule::level`).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub rules: BTreeMap<String, Rule>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub scenes: BTreeMap<String, Scene>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub channels: BTreeMap<String, Channel>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub devices: BTreeMap<String, DeviceOverrides>,
    #[serde(skip_serializing_if = "Place::is_empty")]
    pub place: Place,
}

/// The owner's overrides for a device.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct DeviceOverrides {
    /// The time that the device has to confirm a command, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) confirm_within: Option<i64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) points: BTreeMap<String, PointOverrides>,
}

/// The owner's name, type and unit for a point.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PointOverrides {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub(crate) kind: Option<PointKind>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unit: Option<String>,
}

/// A change of a point's overrides and options. A missing field keeps its value, and an empty field is cleared.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PointOverridesPatch {
    #[serde(default, deserialize_with = "null_as_empty")]
    pub(crate) name: Option<String>,
    #[serde(rename = "type", default)]
    pub(crate) kind: FieldPatch<PointKind>,
    #[serde(default, deserialize_with = "null_as_empty")]
    pub(crate) unit: Option<String>,
    #[serde(default)]
    pub(crate) silence_max: FieldPatch<i64>,
    #[serde(default)]
    pub(crate) alarm: FieldPatch<AlarmClass>,
}

/// A field of a change request, which distinguishes a missing field (`Unchanged`) from one that is null (`Set(None)`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum FieldPatch<T> {
    #[default]
    Unchanged,
    Set(Option<T>),
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for FieldPatch<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Option::deserialize(deserializer).map(Self::Set)
    }
}

impl<T> FieldPatch<T> {
    fn apply(self, field: &mut Option<T>) {
        if let Self::Set(value) = self {
            *field = value;
        }
    }
}

/// Applies a change to an optional text. `None` keeps the old text, and a blank text clears it.
pub(super) fn patch_text(old: &mut Option<String>, new: Option<String>) {
    if let Some(new) = new {
        *old = Some(new.trim().to_owned()).filter(|text| !text.is_empty());
    }
}

impl DeviceOverrides {
    fn check(&self) -> Result<(), Error> {
        if self
            .confirm_within
            .is_some_and(|time| !(1000..=CONFIRM_WITHIN_MAX).contains(&time))
        {
            return Err(invalid(
                "confirm_within",
                format!("use milliseconds, from 1000 to {CONFIRM_WITHIN_MAX}"),
            ));
        }

        for (point, PointOverrides { name, kind, unit }) in &self.points {
            check_text("points", point)?;
            if let Some(name) = name {
                check_text(&format!("points.{point}.name"), name)?;
            }
            if let Some(unit) = unit {
                check_text(&format!("points.{point}.unit"), unit)?;
            }
            if !matches!(kind, None | Some(PointKind::Number | PointKind::Text)) {
                return Err(invalid(&format!("points.{point}.type"), "use `number` or `text`"));
            }
        }
        Ok(())
    }
}

impl ExtendedSettings {
    pub(crate) fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the number of entries. The place counts as one.
    pub(crate) fn len(&self) -> usize {
        let entries = self.rules.len() + self.scenes.len() + self.channels.len() + self.devices.len();
        entries + usize::from(!self.place.is_empty())
    }

    pub(crate) fn confirm_within(&self, device: &str) -> Option<i64> {
        self.devices.get(device)?.confirm_within
    }

    pub(crate) fn point_overrides(&self, device: &str, point: &str) -> Option<&PointOverrides> {
        self.devices.get(device)?.points.get(point)
    }

    /// Returns the types that the owner has chosen for points, by device id and point id.
    pub(crate) fn type_overrides(&self) -> BTreeMap<(String, String), PointKind> {
        let points = self
            .devices
            .iter()
            .flat_map(|(device, overrides)| overrides.points.iter().map(move |point| (device, point)));
        points
            .filter_map(|(device, (point, custom))| Some(((device.clone(), point.clone()), custom.kind?)))
            .collect()
    }

    pub fn scene(&self, name: &str) -> Result<&Scene, Error> {
        self.scenes.get(name).ok_or(Error::NoScene)
    }

    /// Adds or replaces a channel. Returns whether the name is new.
    pub fn put_channel(&mut self, name: &str, channel: Channel) -> Result<bool, Error> {
        channel.check(name)?;
        let is_new = self
            .channels
            .insert(name.to_owned(), Channel { name: None, ..channel })
            .is_none();
        if is_new {
            self.check_channel_count()?;
        }
        Ok(is_new)
    }

    pub(super) fn check_channel_count(&self) -> Result<(), Error> {
        if self.channels.len() > CHANNELS_MAX {
            return Err(Error::TooManyChannels);
        }
        Ok(())
    }

    /// Returns the entries of these settings that `next` lacks or has changed.
    pub(super) fn lost_to(&self, next: &Self) -> Self {
        let mut lost = Self { origin: None, ..self.clone() };
        lost.rules.retain(|name, entry| next.rules.get(name) != Some(entry));
        lost.scenes.retain(|name, entry| next.scenes.get(name) != Some(entry));
        lost.channels
            .retain(|name, entry| next.channels.get(name) != Some(entry));
        lost.devices.retain(|name, entry| next.devices.get(name) != Some(entry));
        if lost.place == next.place {
            lost.place = Place::default();
        }
        lost
    }

    /// Adds the entries of other settings, which replace existing entries with the same names.
    pub(super) fn merge(&mut self, Self { rules, scenes, channels, devices, place, .. }: Self) {
        self.rules.extend(rules);
        self.scenes.extend(scenes);
        self.channels.extend(channels);
        self.devices.extend(devices);
        if !place.is_empty() {
            self.place = place;
        }
    }

    /// Validates all entries except the rules. This is for entries that were not added through their own API routes.
    pub(super) fn check_form(&self) -> Result<(), Error> {
        for (name, scene) in &self.scenes {
            scene.check_form(name)?;
        }
        for (name, channel) in &self.channels {
            channel.check(name)?;
        }
        for (device, overrides) in &self.devices {
            check_text("devices", device)?;
            overrides.check()?;
        }
        self.place.clone().checked().map(drop)
    }
}

impl Settings {
    /// Applies a change to the owner's overrides and options for a device. `known` gives the points that exist.
    pub(super) fn patch_overrides(
        &mut self,
        device: &str,
        confirm_within: FieldPatch<i64>,
        favourite: Option<bool>,
        points: BTreeMap<String, PointOverridesPatch>,
        known: &dyn PointDescriptions,
    ) -> Result<(), Error> {
        let mut overrides = self.extended.devices.remove(device).unwrap_or_default();
        let mut options = self.level3.devices.remove(device).unwrap_or_default();
        confirm_within.apply(&mut overrides.confirm_within);
        options.favourite = favourite.unwrap_or(options.favourite);

        for (point, patch) in points {
            let description = known.description(device, &point);
            let has_settings = overrides.points.contains_key(&point) || options.points.contains_key(&point);
            if let (Err(error), false) = (&description, has_settings) {
                return Err(invalid("points", error));
            }
            patch.check_against(&point, description.ok())?;

            let point_options = options.points.entry(point.clone()).or_default();
            patch.silence_max.apply(&mut point_options.silence_max);
            patch.alarm.apply(&mut point_options.alarm);

            let custom = overrides.points.entry(point).or_default();
            patch_text(&mut custom.name, patch.name);
            patch_text(&mut custom.unit, patch.unit);
            patch.kind.apply(&mut custom.kind);
        }

        overrides
            .points
            .retain(|_, custom| *custom != PointOverrides::default());
        overrides.check()?;
        if overrides != DeviceOverrides::default() {
            self.extended.devices.insert(device.to_owned(), overrides);
        }

        options.points.retain(|_, point| *point != PointOptions::default());
        options.check()?;
        if options != DeviceOptions::default() {
            self.level3.devices.insert(device.to_owned(), options);
        }
        Ok(())
    }

    pub fn set_place(&mut self, place: Place) -> Result<Place, Error> {
        self.extended.place = place.checked()?;
        self.check_dependent_rules(|rule| rule.check_references(&self.extended))?;
        Ok(self.extended.place.clone())
    }

    /// Returns the scenes, each with its title.
    pub fn list_scenes(&self) -> Vec<Named<Scene>> {
        let with_title = |(name, scene): (&String, &Scene)| Named {
            name: name.clone(),
            entry: Scene {
                title: self.level3.scene_titles.get(name).cloned(),
                ..scene.clone()
            },
        };
        self.extended.scenes.iter().map(with_title).collect()
    }

    /// Adds or replaces a scene, and checks the rules that use it. Returns whether the name is new.
    pub fn put_scene(&mut self, name: &str, scene: Scene, points: &dyn PointDescriptions) -> Result<bool, Error> {
        let points = &WithVirtualPoints::new(self, points);
        scene.check(name, points)?;
        let is_new = self.insert_scene(name, scene);

        let uses_scene = |rule: &Rule| rule.then.contains(&Action::Scene(name.to_owned()));
        // A rule with `keep` retries its commands until they are confirmed, which must be possible with the new scene.
        let check = |rule: &Rule| {
            rule.check_references(&self.extended)?;
            rule.check_keep(&self.extended, points)
        };
        self.check_dependent_rules(|rule| if uses_scene(rule) { check(rule) } else { Ok(()) })?;
        Ok(is_new)
    }

    /// Adds or replaces a scene without validating it. Returns whether the name is new.
    pub(super) fn insert_scene(&mut self, name: &str, scene: Scene) -> bool {
        set_title(&mut self.level3.scene_titles, name, scene.title.as_deref());

        let stored = Scene { name: None, title: None, ..scene };
        self.extended.scenes.insert(name.to_owned(), stored).is_none()
    }

    pub fn remove_scene(&mut self, name: &str) -> Result<(), Error> {
        self.extended.scenes.remove(name).ok_or(Error::NoScene)?;
        self.level3.scene_titles.remove(name);
        self.check_dependent_rules(|rule| rule.check_references(&self.extended))
    }

    pub fn remove_channel(&mut self, name: &str) -> Result<(), Error> {
        self.extended.channels.remove(name).ok_or(Error::NoChannel)?;
        self.level3.channels.remove(name);
        self.check_dependent_rules(|rule| rule.check_references(&self.extended))
    }

    /// Applies `check` to every rule, and fails with a conflict if a change has taken away something that a rule needs.
    fn check_dependent_rules(&self, check: impl Fn(&Rule) -> Result<(), Error>) -> Result<(), Error> {
        for (name, rule) in self.all_rules() {
            if let Err(error) = check(rule) {
                let reason = match error {
                    // The remedy is meant for the rule's author, so it is left out.
                    Error::UnworkableRule { reason, .. } => reason,
                    other => other.to_string(),
                };
                let rule = self.rule_title(name).to_owned();
                return Err(Error::InUse { rule, reason });
            }
        }
        Ok(())
    }
}

impl PointOverridesPatch {
    /// Checks that the change suits the point with the id `point`. The description is `None` if the point is gone.
    fn check_against(&self, point: &str, description: Option<&Description>) -> Result<(), Error> {
        let can_change_type = description.is_some_and(|description| {
            let is_virtual = virtual_name(&description.device, &description.point).is_some();
            !description.writable && !is_virtual && matches!(description.kind, PointKind::Number | PointKind::Text)
        });
        if matches!(self.kind, FieldPatch::Set(Some(_))) && !can_change_type {
            let detail = "only a device's read-only number or text can change its type: omit it";
            return Err(invalid(&format!("points.{point}.type"), detail));
        }

        let never_reports =
            description.is_some_and(|description| !description.reports || description.kind == PointKind::Action);
        if matches!(self.silence_max, FieldPatch::Set(Some(_))) && never_reports {
            let detail = "this point never reports a value: omit it";
            return Err(invalid(&format!("points.{point}.silence_max"), detail));
        }

        let can_be_alarm =
            description.is_some_and(|description| description.kind == PointKind::Bool && description.reports);
        if matches!(self.alarm, FieldPatch::Set(Some(_))) && !can_be_alarm {
            let detail = "only a point that reports true or false can be an alarm: omit it";
            return Err(invalid(&format!("points.{point}.alarm"), detail));
        }
        Ok(())
    }
}
