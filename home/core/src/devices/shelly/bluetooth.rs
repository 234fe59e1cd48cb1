//! Builds the points of Shelly BLU and other BTHome devices. A Shelly receives these devices by Bluetooth, and presents
//! each of them, and each of their sensors, as one of its own components.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use super::given_name;
use super::points::ShellyComponent;
use crate::devices::spec::{PointSpec, humanize};
use crate::model::point::PointKind;

/// The object ids that BTHome gives to a battery level and a button.
const BATTERY_OBJECT_ID: u64 = 0x01;
const BUTTON_OBJECT_ID: u64 = 0x3a;
/// The device classes of BTHome's binary objects, from the object id 0x15 on.
#[rustfmt::skip]
const BINARY_CLASSES: [&str; 25] = [
    "battery", "battery_charging", "carbon_monoxide", "cold", "connectivity", "door", "garage_door", "gas", "heat",
    "light", "lock", "moisture", "motion", "moving", "occupancy", "plug", "presence", "problem", "running", "safety",
    "smoke", "sound", "tamper", "vibration", "window",
];

/// Returns the points of a component, or `None` unless it is a Bluetooth device or a known sensor. `siblings` has the
/// settings of the Shelly's Bluetooth and virtual components, by key.
pub(super) fn points(
    component: &ShellyComponent<'_>,
    settings: &Json,
    siblings: &BTreeMap<&str, &Json>,
) -> Option<Vec<PointSpec>> {
    let same_address = siblings.iter().filter(|(_, other)| other["addr"] == settings["addr"]);
    match component.kind {
        "bthomedevice" => {
            let sensors: Vec<_> = same_address.map(|(_, &other)| other).collect();
            Some(device_points(component, settings, &sensors))
        }
        // A button's events are points of its `bthomedevice`.
        "bthomesensor" if settings["obj_id"] == BUTTON_OBJECT_ID => Some(Vec::new()),
        "bthomesensor" => {
            let (kind, class, unit) = object_type(settings["obj_id"].as_u64()?)?;
            let quantity = if class.is_empty() { "value" } else { class };

            let mut devices = same_address.filter(|(key, _)| key.starts_with("bthomedevice:"));
            let device_name = devices.find_map(|(_, device)| given_name(&device["name"]));
            let name = match (device_name, component.name) {
                (Some(device), Some(name)) => format!("{device} {name}"),
                (Some(device), None) => format!("{device} {}", quantity.replace('_', " ")),
                (None, Some(name)) => name.to_owned(),
                (None, None) => format!("{} {}", humanize(quantity), component.number),
            };

            let is_counter = kind == PointKind::Number && matches!(class, "energy" | "gas" | "water");
            Some(vec![
                component
                    .dynamic_point("value", &name, kind)
                    .with_unit(Some(unit))
                    .into_sensor(class, is_counter),
            ])
        }
        _ => None,
    }
}

/// Returns the points of a Bluetooth device itself: signal strength, battery and buttons. `sensors` has the settings of
/// the components with the same address.
fn device_points(component: &ShellyComponent<'_>, settings: &Json, sensors: &[&Json]) -> Vec<PointSpec> {
    let name = component
        .name
        .map_or_else(|| format!("Bluetooth device {}", component.number), str::to_owned);
    let is_counter = false;
    let measurement = |key, quantity, unit, class| {
        component
            .dynamic_point(key, &format!("{name} {quantity}"), PointKind::Number)
            .with_unit(Some(unit))
            .into_sensor(class, is_counter)
    };

    let mut points = vec![measurement("rssi", "signal", "dBm", "signal_strength")];
    if !sensors.iter().any(|sensor| sensor["obj_id"] == BATTERY_OBJECT_ID) {
        points.push(measurement("battery", "battery", "%", "battery"));
    }

    // Presses arrive even if no sensor was added for the button. The models 6, 7 and 22 have four buttons.
    let built_in = if matches!(settings["model_id"].as_u64(), Some(6 | 7 | 22)) {
        0..4
    } else {
        0..1
    };
    let added = sensors
        .iter()
        .filter(|sensor| sensor["obj_id"] == BUTTON_OBJECT_ID)
        .filter_map(|sensor| sensor["idx"].as_u64());
    let buttons: BTreeSet<_> = added.chain(built_in).filter(|&button| button < 8).collect();
    for button in buttons {
        let id = format!("bthomedevice.{}.{button}", component.number);
        // A button has one point for each kind of press.
        points.extend(component.press_points(&id, &format!("{name} button {}", button + 1), button as u8));
    }
    points
}

/// Returns the point's type, device class and unit for a BTHome object id, or `None` if the id is not supported.
fn object_type(id: u64) -> Option<(PointKind, &'static str, &'static str)> {
    let (class, unit) = match id {
        0x0f..=0x11 => return Some((PointKind::Bool, ["", "power", "opening"][id as usize - 0x0f], "")),
        0x15..=0x2d => return Some((PointKind::Bool, BINARY_CLASSES[id as usize - 0x15], "")),
        BATTERY_OBJECT_ID => ("battery", "%"),
        0x02 | 0x08 | 0x45 | 0x57 | 0x58 => ("temperature", "°C"),
        0x03 | 0x2e => ("humidity", "%"),
        0x04 => ("pressure", "hPa"),
        0x05 => ("illuminance", "lx"),
        0x06 => ("weight", "kg"),
        0x0a | 0x4d => ("energy", "kWh"),
        0x0b | 0x5c => ("power", "W"),
        0x0c | 0x4a => ("voltage", "V"),
        0x0d => ("pm25", "µg/m³"),
        0x0e => ("pm10", "µg/m³"),
        0x12 => ("carbon_dioxide", "ppm"),
        0x14 | 0x2f => ("moisture", "%"),
        0x3f | 0x5e => ("angle", "°"),
        0x40 => ("distance", "mm"),
        0x41 => ("distance", "m"),
        0x43 | 0x5d => ("current", "A"),
        0x44 | 0x62 => ("speed", "m/s"),
        0x4b | 0x4c => ("gas", "m³"),
        0x4f => ("water", "L"),
        0x5f => ("precipitation", "mm"),
        0x09 | 0x3d | 0x3e | 0x46 | 0x59..=0x5b | 0x60 | 0x64 => ("", ""),
        _ => return None,
    };
    Some((PointKind::Number, class, unit))
}
