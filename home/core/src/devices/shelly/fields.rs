//! Lists the fields in the status of a Shelly's components that become points.

use serde_json::Value as Json;

use self::FieldRole::{Brightness, Buttons, Color, Flag, Kelvins, Motor, Number, Output, Position, Text};

/// The key that marks an input as a button in an outline, the saved summary of a device's status. In the status itself,
/// a button is an input whose `state` is null.
const BUTTON_KEY: &str = "button";

/// The meaning of a value, and the way to set it.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum FieldRole {
    /// A measurement in this unit.
    Number(&'static str),
    Flag,
    Text,
    /// The on/off state of a relay or a lamp, which can be set.
    Output,
    Brightness,
    /// A colour temperature, which the device gives in kelvins.
    Kelvins,
    Color,
    /// A cover's actions.
    Motor,
    Position,
    /// The presses of a button, which come as events.
    Buttons,
}

/// A field of a status that becomes a point.
pub(super) struct StatusField {
    /// The kinds of components that may have the field.
    components: &'static [&'static str],
    /// The keys that lead to the value within a component's status.
    pub(super) path: &'static [&'static str],
    /// The suffix of the point's id.
    pub(super) suffix: &'static str,
    pub(super) name: &'static str,
    pub(super) role: FieldRole,
}

const fn field(
    components: &'static [&'static str],
    path: &'static [&'static str],
    suffix: &'static str,
    name: &'static str,
    role: FieldRole,
) -> StatusField {
    StatusField { components, path, suffix, name, role }
}

const LIGHT_KINDS: &[&str] = &["light", "cct", "rgb", "rgbw", "rgbcct"];
/// The kinds of components that may measure a single load.
const METERED_KINDS: &[&str] = &["switch", "cover", "pm1", "em1", "light", "cct", "rgb", "rgbw", "rgbcct"];

const FIELDS: &[StatusField] = &[
    field(&["switch"], &["output"], "", "Switch", Output),
    field(LIGHT_KINDS, &["output"], "", "Light", Output),
    field(LIGHT_KINDS, &["brightness"], ".brightness", "Brightness", Brightness),
    field(&["rgb", "rgbw", "rgbcct"], &["rgb"], ".color", "Colour", Color),
    field(
        &["cct", "rgbcct"],
        &["ct"],
        ".color_temp",
        "Colour temperature",
        Kelvins,
    ),
    field(&["cover"], &["state"], "", "Cover", Motor),
    field(&["cover"], &["state"], ".state", "State", Text),
    // Only a calibrated cover has a position.
    field(&["cover"], &["current_pos"], ".position", "Position", Position),
    field(METERED_KINDS, &["apower"], ".apower", "Power", Number("W")),
    field(METERED_KINDS, &["voltage"], ".voltage", "Voltage", Number("V")),
    field(METERED_KINDS, &["current"], ".current", "Current", Number("A")),
    field(METERED_KINDS, &["aenergy", "total"], ".aenergy", "Energy", Number("Wh")),
    field(
        METERED_KINDS,
        &["ret_aenergy", "total"],
        ".ret_aenergy",
        "Returned energy",
        Number("Wh"),
    ),
    field(&["em1"], &["act_power"], ".act_power", "Power", Number("W")),
    field(
        &["em1data"],
        &["total_act_energy"],
        ".total_act_energy",
        "Energy",
        Number("Wh"),
    ),
    field(
        &["em1data"],
        &["total_act_ret_energy"],
        ".total_act_ret_energy",
        "Returned energy",
        Number("Wh"),
    ),
    field(&["em"], &["total_act_power"], ".total_act_power", "Power", Number("W")),
    field(&["em"], &["a_act_power"], ".a_act_power", "Phase A power", Number("W")),
    field(&["em"], &["b_act_power"], ".b_act_power", "Phase B power", Number("W")),
    field(&["em"], &["c_act_power"], ".c_act_power", "Phase C power", Number("W")),
    field(&["em"], &["a_voltage"], ".a_voltage", "Phase A voltage", Number("V")),
    field(&["em"], &["b_voltage"], ".b_voltage", "Phase B voltage", Number("V")),
    field(&["em"], &["c_voltage"], ".c_voltage", "Phase C voltage", Number("V")),
    field(&["em"], &["a_current"], ".a_current", "Phase A current", Number("A")),
    field(&["em"], &["b_current"], ".b_current", "Phase B current", Number("A")),
    field(&["em"], &["c_current"], ".c_current", "Phase C current", Number("A")),
    field(&["emdata"], &["total_act"], ".total_act", "Energy", Number("Wh")),
    field(
        &["emdata"],
        &["total_act_ret"],
        ".total_act_ret",
        "Returned energy",
        Number("Wh"),
    ),
    field(&["input"], &["state"], "", "Input", Flag),
    field(&["input"], &["percent"], "", "Input", Number("%")),
    field(&["input"], &[BUTTON_KEY], "", "Button", Buttons),
    field(&["temperature"], &["tC"], "", "Temperature", Number("°C")),
    field(&["humidity"], &["rh"], "", "Humidity", Number("%")),
    field(&["illuminance"], &["lux"], "", "Illuminance", Number("lx")),
    field(&["voltmeter"], &["voltage"], "", "Voltage", Number("V")),
    field(&["devicepower"], &["battery", "percent"], "", "Battery", Number("%")),
    field(&["smoke"], &["alarm"], "", "Smoke alarm", Flag),
    field(&["flood"], &["alarm"], "", "Flood alarm", Flag),
];

/// Returns the fields that are present in `values`, the status or the outline of a component of this kind.
pub(super) fn present_fields<'a>(kind: &'a str, values: &'a Json) -> impl Iterator<Item = &'static StatusField> + 'a {
    let is_present = move |field: &StatusField| {
        field.path.iter().try_fold(values, |json, &key| json.get(key)).is_some()
            || (field.role == Buttons && values.get("state").is_some_and(Json::is_null))
    };
    FIELDS
        .iter()
        .filter(move |field| field.components.contains(&kind) && is_present(field))
}
