//! The owner's settings for devices and their points.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};

use super::Settings;
use crate::model::alert::AlarmClass;
#[cfg(feature = "schema")]
use crate::model::point::TEXT_BYTES_MAX;
use crate::model::point::{Description, PointKind};
use crate::model::rule::PointDescriptions;
use crate::model::virtual_point::virtual_name;
use crate::model::{DAY, Error, check_text, invalid};

/// Longest time that a device may take to confirm a command, in milliseconds.
pub const CONFIRM_WITHIN_MAX: i64 = 600_000;

/// The shortest time that the owner may give a point as its longest silence, in milliseconds.
const SILENCE_LIMIT_MIN: i64 = 10_000;

/// The longest time that the owner may give a point as its longest silence, in milliseconds.
const SILENCE_LIMIT_MAX: i64 = 30 * DAY;

/// The owner's settings for a device. `PATCH /api/devices/ID` changes them, and null returns one to its default.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DeviceSettings {
    /// The device's name, of up to 255 bytes. By default it has the name that it describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// The device's room, of up to 255 bytes. Names that differ only in case are one room. By default it is the room
    /// that the device suggests, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) room: Option<String>,
    /// The milliseconds that the device has to confirm a command, from a second to 10 minutes. By default it has until
    /// the command's deadline, and a cover has a minute. The deadline for publishing does not change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) confirm_within: Option<i64>,
    /// If true, the overview shows the device first, for the whole household. The default is false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) favourite: bool,
    /// The settings for its points, by id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) points: BTreeMap<String, PointSettings>,
}

/// The owner's settings for a point, which replace what its device says.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct PointSettings {
    /// The point's name, of up to 255 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// `number` or `text`, for a read-only point of the other type, such as a sensor that reports `142` without a unit.
    /// Earlier readings stay as they are.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub(crate) kind: Option<PointKind>,
    /// The unit of a number, of up to 255 bytes. It is only a label, and converts no values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unit: Option<String>,
    /// The point's longest silence: the milliseconds without a fresh report after which it is unavailable and lost,
    /// from 10 seconds to 30 days. It also runs while the module is down, and for a point that has never reported.
    /// Commands are still sent. Choose well above the interval at which the sensor repeats an unchanged value.
    ///
    /// By default the module infers one for detectors, and for numbers that guards, thermostats and protective rules
    /// need, once they have reported six times at one interval, and once with an unchanged value. It is three
    /// intervals, and at least a minute.
    ///
    /// A stored virtual point is lost unless it is set this often, which watches an outside script.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) silence_max: Option<i64>,
    /// The alarm that the value `true` of any bool point signals. `none` silences a point whose class would be an
    /// alarm, such as a rain sensor. By default the point's class decides.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) alarm: Option<AlarmClass>,
}

/// A change of a device's settings. A missing field keeps its value, and an empty or null field is cleared.
// The description has no defaults, because a generated client would send their nulls.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "Label"))]
pub struct DevicePatch {
    /// Null or empty returns to the device's own name.
    #[serde(default, deserialize_with = "null_as_empty")]
    #[cfg_attr(feature = "schema", schemars(!default, length(max = TEXT_BYTES_MAX)))]
    name: Option<String>,
    /// Null or empty returns to the room that the device suggests, if any.
    #[serde(default, deserialize_with = "null_as_empty")]
    #[cfg_attr(feature = "schema", schemars(!default, length(max = TEXT_BYTES_MAX)))]
    room: Option<String>,
    /// The time that the device has to confirm a command, in milliseconds.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(with = "Option<i64>", range(min = 1000, max = CONFIRM_WITHIN_MAX)))]
    confirm_within: FieldPatch<i64>,
    /// True if the overview shall show the device first.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    favourite: Option<bool>,
    /// The changes for its points, by id.
    #[serde(default)]
    points: BTreeMap<String, PointPatch>,
}

/// Deserialises `null` as an empty string, so that it can be told apart from a missing field.
fn null_as_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Option::deserialize(deserializer).map(|text| Some(text.unwrap_or_default()))
}

/// A change of a point's settings. A missing field keeps its value, and an empty or null field returns to what the
/// device says.
#[derive(Debug, Clone, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "Custom"))]
struct PointPatch {
    /// Null or empty returns to the point's own name.
    #[serde(default, deserialize_with = "null_as_empty")]
    #[cfg_attr(feature = "schema", schemars(!default, length(max = TEXT_BYTES_MAX)))]
    name: Option<String>,
    /// Only a read-only number or text can get another type.
    #[serde(rename = "type", default)]
    #[cfg_attr(feature = "schema", schemars(with = "Option<PointKind>", extend("enum" = ["number", "text", null])))]
    kind: FieldPatch<PointKind>,
    /// A label, which converts no values.
    #[serde(default, deserialize_with = "null_as_empty")]
    #[cfg_attr(feature = "schema", schemars(!default, length(max = TEXT_BYTES_MAX)))]
    unit: Option<String>,
    /// The milliseconds without a fresh report after which the point is unavailable.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(with = "Option<i64>"))]
    #[cfg_attr(feature = "schema", schemars(range(min = SILENCE_LIMIT_MIN, max = SILENCE_LIMIT_MAX)))]
    silence_max: FieldPatch<i64>,
    /// The alarm that the value `true` signals.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(with = "Option<AlarmClass>"))]
    alarm: FieldPatch<AlarmClass>,
}

/// A field of a change request, which distinguishes a missing field (`Unchanged`) from one that is null (`Set(None)`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum FieldPatch<T> {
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
fn patch_text(old: &mut Option<String>, new: Option<String>) {
    if let Some(new) = new {
        *old = Some(new.trim().to_owned()).filter(|text| !text.is_empty());
    }
}

/// Returns whether two names of rooms differ at most in case.
pub(crate) fn is_same_room(one: &str, other: &str) -> bool {
    one.chars()
        .flat_map(char::to_lowercase)
        .eq(other.chars().flat_map(char::to_lowercase))
}

impl DeviceSettings {
    pub(super) fn check(&self, device: &str) -> Result<(), Error> {
        check_text("device", device)?;
        check_text("name", self.name.as_deref().unwrap_or_default())?;
        check_text("room", self.room.as_deref().unwrap_or_default())?;

        let allowed_time = 1000..=CONFIRM_WITHIN_MAX;
        if self.confirm_within.is_some_and(|time| !allowed_time.contains(&time)) {
            let remedy = format!("use milliseconds, from 1000 to {CONFIRM_WITHIN_MAX}");
            return Err(invalid("confirm_within", remedy));
        }
        self.points.iter().try_for_each(|(id, point)| point.check(id))
    }
}

impl PointSettings {
    fn check(&self, point: &str) -> Result<(), Error> {
        let field = |name: &str| format!("points.{point}.{name}");
        check_text("points", point)?;
        check_text(&field("name"), self.name.as_deref().unwrap_or_default())?;
        check_text(&field("unit"), self.unit.as_deref().unwrap_or_default())?;

        if !matches!(self.kind, None | Some(PointKind::Number | PointKind::Text)) {
            return Err(invalid(&field("type"), "use `number` or `text`"));
        }
        let allowed_silence = SILENCE_LIMIT_MIN..=SILENCE_LIMIT_MAX;
        if self.silence_max.is_some_and(|time| !allowed_silence.contains(&time)) {
            let remedy = format!("use milliseconds, from {SILENCE_LIMIT_MIN} (10 seconds) to 30 days");
            return Err(invalid(&field("silence_max"), remedy));
        }
        Ok(())
    }
}

impl Settings {
    pub(crate) fn confirm_within(&self, device: &str) -> Option<i64> {
        self.devices.get(device)?.confirm_within
    }

    pub(crate) fn point(&self, device: &str, point: &str) -> Option<&PointSettings> {
        self.devices.get(device)?.points.get(point)
    }

    /// Returns the room of a device: the owner's choice, or else the one that it has `suggested`.
    ///
    /// Names that differ only in case are one room. It is spelt as the owner spells it, or else as in the first of
    /// `all_suggested`, the suggestions of all devices in the order of their ids.
    pub fn room_of<'a>(
        &'a self,
        device: &str,
        suggested: Option<&'a String>,
        all_suggested: impl Iterator<Item = &'a String>,
    ) -> Option<String> {
        let chosen = self.devices.get(device).and_then(|device| device.room.as_ref());
        let room = chosen.or(suggested)?;

        let all_chosen = self.devices.values().filter_map(|device| device.room.as_ref());
        let spelling = all_chosen.chain(all_suggested).find(|other| is_same_room(other, room));
        Some(spelling.unwrap_or(room).clone())
    }

    /// Gives the room that a device is moved to one spelling. Moving a device to the room that it is in already is how
    /// the owner changes that spelling.
    fn unify_spelling(&mut self, former_room: Option<&str>, room: &mut String) {
        let is_respelt = former_room.is_some_and(|former| is_same_room(former, room));
        for other in self.devices.values_mut().filter_map(|device| device.room.as_mut()) {
            match (is_same_room(other, room), is_respelt) {
                (true, true) => other.clone_from(room),
                (true, false) => return room.clone_from(other),
                (false, _) => {}
            }
        }
    }

    /// Returns the types that the owner has chosen for points, by device id and point id.
    pub(crate) fn type_overrides(&self) -> BTreeMap<(String, String), PointKind> {
        let points = self
            .devices
            .iter()
            .flat_map(|(device, settings)| settings.points.iter().map(move |point| (device, point)));
        points
            .filter_map(|(device, (point, custom))| Some(((device.clone(), point.clone()), custom.kind?)))
            .collect()
    }

    /// Changes the settings of `device`. `known` gives the points that exist.
    pub fn patch_device(
        &mut self,
        device: &str,
        change: DevicePatch,
        known: &dyn PointDescriptions,
    ) -> Result<(), Error> {
        let mut settings = self.devices.remove(device).unwrap_or_default();
        patch_text(&mut settings.name, change.name);
        let former_room = settings.room.clone();
        patch_text(&mut settings.room, change.room);
        if let Some(room) = settings.room.as_mut().filter(|room| former_room.as_ref() != Some(room)) {
            self.unify_spelling(former_room.as_deref(), room);
        }
        change.confirm_within.apply(&mut settings.confirm_within);
        settings.favourite = change.favourite.unwrap_or(settings.favourite);

        for (point, patch) in change.points {
            let description = known.description(device, &point);
            if let (Err(error), false) = (&description, settings.points.contains_key(&point)) {
                return Err(invalid("points", error));
            }
            patch.check_against(&point, description.ok())?;

            let custom = settings.points.entry(point).or_default();
            patch_text(&mut custom.name, patch.name);
            patch_text(&mut custom.unit, patch.unit);
            patch.kind.apply(&mut custom.kind);
            patch.silence_max.apply(&mut custom.silence_max);
            patch.alarm.apply(&mut custom.alarm);
        }

        settings.points.retain(|_, custom| *custom != PointSettings::default());
        settings.check(device)?;
        if settings != DeviceSettings::default() {
            self.devices.insert(device.to_owned(), settings);
        }
        Ok(())
    }

    pub fn forget_device(&mut self, device: &str) {
        self.devices.remove(device);
    }
}

impl PointPatch {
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
