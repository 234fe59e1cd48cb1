//! Derives the units and classes of the sensors of a device that runs the Tasmota firmware.
//!
//! Tasmota reports sensor values as nested JSON, and only the keys say what a value measures. A `path` here leads to
//! one value in that JSON, and the `sample` is the example report that the device includes in its description.

use serde_json::Value as Json;

use crate::devices::reading::{JsonObject, PathStep};
use crate::devices::spec::{PointSpec, truncate};
use crate::model::point::{PointCategory, TEXT_BYTES_MAX};

/// Adds the unit and the traits (class, counter and category) to the point that represents a sensor value.
pub(super) fn classify(point: PointSpec, path: &[PathStep], sample: &JsonObject) -> PointSpec {
    let has_any_key = |wanted: &[&str]| path_keys(path).any(|key| wanted.contains(&key));
    let unit = sensor_unit(path, sample);
    let class = match unit.as_deref().unwrap_or_default() {
        "°C" | "°F" => "temperature",
        "hPa" | "mmHg" | "inHg" => "pressure",
        "W" => "power",
        "VA" => "apparent_power",
        "var" => "reactive_power",
        "kWh" | "Wh" => "energy",
        "V" => "voltage",
        "A" => "current",
        "Hz" => "frequency",
        "lx" => "illuminance",
        "ppm" => "carbon_dioxide",
        "cm" | "km" => "distance",
        "kg" => "weight",
        "%" if has_any_key(&["Battery"]) => "battery",
        "%" if has_any_key(&["Moisture"]) => "moisture",
        "%" => "humidity",
        _ if has_any_key(&["Factor"]) => "power_factor",
        _ if has_any_key(&["RSSI"]) => "signal_strength",
        _ => "",
    };

    // Tasmota scripts that read utility meters commonly use the keys `Total_in` and `Total_out`.
    let is_counter = (class == "energy" && !has_any_key(&["Today", "Yesterday", "Period"]))
        || has_any_key(&["COUNTER", "Total_in", "Total_out"]);

    let mut point = point.with_unit(unit.as_deref()).into_sensor(class, is_counter);
    if has_any_key(&["ESP32", "Yesterday", "Period"]) || path_keys(path).any(|key| key.starts_with("Shutter")) {
        point.description.traits.category = Some(PointCategory::Diagnostic);
    }
    point
}

/// Returns the object keys in a path, without its array indices.
fn path_keys(path: &[PathStep]) -> impl DoubleEndedIterator<Item = &str> {
    path.iter().filter_map(|step| {
        if let PathStep::Key(key) = step {
            Some(&**key)
        } else {
            None
        }
    })
}

/// Returns the unit of a sensor, from the innermost key that implies one.
pub(super) fn sensor_unit(path: &[PathStep], sample: &JsonObject) -> Option<String> {
    let setting = |key, default| {
        truncate(
            sample.get(key).and_then(Json::as_str).unwrap_or(default),
            TEXT_BYTES_MAX,
        )
        .to_owned()
    };
    let sensor = path_keys(path).next()?;

    // The outermost key names the sensor, and is only considered if it is the only key.
    path_keys(path)
        .rev()
        .take(path_keys(path).count().saturating_sub(1).max(1))
        .find_map(|key| {
            // Several inputs of one kind are numbered, as in Temperature1.
            match key.trim_end_matches(|c: char| c.is_ascii_digit()) {
                "Temperature" | "DewPoint" | "HeatIndex" => Some(format!("°{}", setting("TempUnit", "C"))),
                "Pressure" | "SeaPressure" => Some(setting("PressureUnit", "hPa")),
                "Speed" => Some(setting("SpeedUnit", "km/h")),
                // At these sensors, `Energy` is the strength of a signal.
                "Energy" if matches!(sensor, "AS3935" | "LD2410") => None,
                "Distance" if sensor == "AS3935" => Some("km".to_owned()),
                stem => fixed_unit(key).or_else(|| fixed_unit(stem)).map(str::to_owned),
            }
        })
}

/// Returns the unit for a key whose unit does not depend on the device's settings.
fn fixed_unit(key: &str) -> Option<&'static str> {
    Some(match key {
        "Power" | "ActivePower" | "PowerTotal" => "W",
        "ApparentPower" => "VA",
        "ReactivePower" => "var",
        "Total" | "Today" | "Yesterday" | "Energy" | "TotalTariff" | "ExportTariff" => "kWh",
        "ImportActive" | "ExportActive" | "ExportActiveTotal" => "kWh",
        "ImportReactive" | "ExportReactive" => "kvarh",
        "Period" => "Wh",
        "Voltage" => "V",
        "Current" | "CurrentNeutral" => "A",
        "Frequency" => "Hz",
        "PhaseAngle" => "°",
        "Humidity" | "Moisture" | "Battery" => "%",
        "Illuminance" | "Ambient" => "lx",
        "CCT" => "K",
        "CarbonDioxide" | "eCO2" => "ppm",
        "TVOC" => "ppb",
        "PM1" | "PM2.5" | "PM10" | "CF1" | "CF2.5" | "CF10" => "µg/m³",
        "Distance" => "cm",
        "Weight" => "kg",
        _ => return None,
    })
}
