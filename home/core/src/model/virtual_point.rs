//! Defines virtual points: values of a home that belong to no physical device.
//!
//! A *stored* point is a switch, number or mode that people and rules set. A *computed* point gets its value from other
//! points, its *inputs*. Each virtual point appears as the device `virtual:NAME` with the one point `value`, so that
//! keys, rooms, rules and history treat it like any other. `house::virtual_points` runs them.

mod settings;

use serde::{Deserialize, Serialize};

use super::point::{CounterKind, Description, PointKind, PointTraits, Value};
use super::rule::prefix_field;
use super::thermostat::{self, Thermostat};
use super::view::serialize_number;
use super::{Error, check_name, check_text, invalid};
#[cfg(feature = "schema")]
use super::{point::TEXT_BYTES_MAX, schema};
pub(crate) use settings::WithVirtualPoints;

/// The start of the device id of every virtual point.
const DEVICE_PREFIX: &str = "virtual:";

/// The id of a virtual point within its device.
pub(crate) const POINT_ID: &str = "value";

/// The names by which a template refers to the inputs, in their order. Their number is the limit on inputs.
pub(crate) const INPUT_NAMES: [&str; 20] = [
    "a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o", "p", "q", "r", "s", "t",
];

/// The maximum number of options of a mode.
const OPTIONS_MAX: usize = 50;

/// The unit of the input from which energy is computed.
pub(crate) const POWER_UNIT: &str = "W";

/// The unit of computed energy.
const ENERGY_UNIT: &str = "kWh";

/// A value that belongs to no device. It appears as the point `value` of the device `virtual:NAME`, and is *computed*
/// if it has `compute` or `template`. Otherwise it is *stored*: a command sets it and is confirmed at once, and the
/// value survives restarts.
///
/// A home may have 200. One cannot be deleted, or changed so that it no longer fits, while something else uses it. The
/// history of a deleted point stays, and a new point of that name continues it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct VirtualPoint {
    /// The point's name: 1 to 64 of the characters `a-z`, `0-9`, `_` and `-`. In a request it is optional, and must
    /// equal the name in the path.
    #[serde(default, skip_serializing)]
    #[cfg_attr(feature = "schema", schemars(!default, !skip_serializing))]
    name: Option<String>,
    /// A name for people, in any language, of up to 255 bytes. Messages and the web UI use it. By default they use the
    /// name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<schema::Title>"))]
    pub(crate) title: Option<String>,
    /// `bool`, `number` or `text`. A stored point needs it. A template gives a number by default, and `compute`
    /// determines it.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["bool", "number", "text", null])))]
    kind: Option<PointKind>,
    /// The unit of a number. With `compute`, the default is the unit of the first input. A stored point whose unit is
    /// changed returns to its initial value.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub(crate) unit: Option<String>,
    /// The point's function in Home Assistant's terms, such as `window` or `humidity`. It selects the icon and the
    /// words for on and off. With `compute`, the default is the class that all inputs share, unless it is that of an
    /// alarm or a battery.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    class: Option<String>,

    /// Up to 50 values of a stored `text`, which make it a mode, such as `["home", "away"]`. By default it takes any
    /// text.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(length(max = OPTIONS_MAX), inner(length(max = TEXT_BYTES_MAX))))]
    options: Vec<String>,
    /// The lowest value of a stored number. By default there is none.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_number")]
    min: Option<f64>,
    /// The highest value of a stored number, above `min`. By default there is none.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_number")]
    max: Option<f64>,
    /// The increment of a stored number's control in the web UI, above 0.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_number")]
    step: Option<f64>,
    /// The value of a stored point until somebody sets it, and when its value no longer fits. The default is false, the
    /// number in range that is closest to 0, or the first option.
    #[serde(skip_serializing_if = "Option::is_none")]
    initial: Option<Value>,

    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) compute: Option<Computation>,
    /// A Jinja template of up to 8 KiB that prints the value, with the filters and limits of devices' templates. The
    /// inputs are `a`, `b`, `c` and so on, and together `values`. It runs only when an input reports, also if it uses
    /// `now()`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(max = 8192)))]
    pub(crate) template: Option<String>,
    /// 1 to 20 points, which may be virtual too, but must not lead back to this one. The point is unavailable while any
    /// input is lost, also with `any`. It is also unavailable if its template fails or an input changes its type, and
    /// `/api/skipped` then has the reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(length(max = INPUT_NAMES.len())))]
    pub(crate) inputs: Vec<ComputationInput>,
    /// The kind of meter that a sum of meters is. It is derived from the inputs each time that the point is saved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) counter: Option<CounterKind>,

    /// Makes this a thermostat. Only `title` may stand beside it. Its `unit` is taken from its sensor each time that it
    /// is saved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) thermostat: Option<Thermostat>,
}

/// A built-in computation, in place of `template`. Numbers are rounded to six decimals. Inputs in °C and °F cannot be
/// mixed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(inline, transform = schema::plain_enum))]
pub(crate) enum Computation {
    /// The first of two numbers minus the second.
    Difference,
    /// The sum of numbers. A sum of meters is a meter of the class `subtotal`, which rises by what they consume, and
    /// does not fall when one is reset. A correction of an input does not reach it. A false reading does, so the sum
    /// may need its own correction. For the plain sum of the readings, use a template.
    Sum,
    /// The mean of numbers.
    Mean,
    /// The lowest of numbers.
    Min,
    /// The highest of numbers.
    Max,
    /// Whether at least one of the bools is true.
    Any,
    /// Whether all of the bools are true.
    All,
    /// A meter in kWh from one power. Each power counts until the next report, and the total is reported once a minute,
    /// so a crash loses at most that. Nothing is added while the power is lost or negative, or the module is down.
    Energy,
}

/// A point from which a virtual point is computed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(inline))]
pub(crate) struct ComputationInput {
    /// The id of the device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub(crate) device: String,
    /// The id of the point within its device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub(crate) point: String,
    /// The unit in which the computation gets the input's number. By default it is the point's unit when the virtual
    /// point is saved, so that a device that later reports in another unit does not silently change the result.
    /// Multiples such as W and kW are converted. After a change between °C and °F, the virtual point is unavailable
    /// until it is saved without this unit and its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    pub(crate) unit: Option<String>,
}

/// Returns the device id of the virtual point `name`.
pub(crate) fn device_id(name: &str) -> String {
    format!("{DEVICE_PREFIX}{name}")
}

/// Returns the name of the virtual point that has these ids, if they have the form of one.
pub(crate) fn virtual_name<'a>(device: &'a str, point: &str) -> Option<&'a str> {
    device
        .strip_prefix(DEVICE_PREFIX)
        .filter(|_| thermostat::POINT_IDS.contains(&point))
}

impl Computation {
    /// Returns the type of the inputs, which is also the type of the result.
    fn kind(self) -> PointKind {
        match self {
            Self::Any | Self::All => PointKind::Bool,
            _ => PointKind::Number,
        }
    }
}

impl VirtualPoint {
    pub(crate) fn is_stored(&self) -> bool {
        self.compute.is_none() && self.template.is_none() && self.thermostat.is_none()
    }

    pub(crate) fn kind(&self) -> PointKind {
        let computed_kind = self.compute.map(Computation::kind);
        computed_kind.or(self.kind).unwrap_or(PointKind::Number)
    }

    /// Returns the template and the number of its inputs, if the point has a template.
    pub fn template(&self) -> Option<(&str, usize)> {
        Some((self.template.as_deref()?, self.inputs.len()))
    }

    /// Returns the value of a stored point that nobody has set.
    pub(crate) fn initial_value(&self) -> Value {
        self.initial.clone().unwrap_or_else(|| match self.kind() {
            PointKind::Bool => Value::Bool(false),
            PointKind::Number => {
                let number = 0.0_f64.max(self.min.unwrap_or(0.0));
                Value::Number(number.min(self.max.unwrap_or(number)))
            }
            _ => Value::Text(self.options.first().cloned().unwrap_or_default()),
        })
    }

    /// Describes all points of the device: one, or those of a thermostat.
    pub(crate) fn descriptions(&self, name: &str) -> Vec<Description> {
        let description = self.description(name);
        match self.thermostat {
            Some(_) => Thermostat::descriptions(&description).into(),
            None => vec![description],
        }
    }

    /// Returns the names of the virtual points that this one reads or sets.
    fn virtual_sources(&self) -> impl Iterator<Item = &str> {
        let inputs = self.inputs.iter().map(|input| (&input.device, &input.point));
        let used = self.thermostat.iter().flat_map(Thermostat::used_points);
        let sources = inputs.chain(used.map(|ids| (&ids.device, &ids.point)));
        sources.filter_map(|(device, point)| virtual_name(device, point))
    }

    /// Describes the point as a device would.
    pub(crate) fn description(&self, name: &str) -> Description {
        let component = match (self.is_stored(), self.kind()) {
            (true, PointKind::Bool) => "switch",
            (true, PointKind::Number) => "number",
            (true, _) if self.options.is_empty() => "text",
            (true, _) => "select",
            (false, PointKind::Bool) => "binary_sensor",
            (false, _) => "sensor",
        };
        let title = self.title.clone().unwrap_or_else(|| name.to_owned());

        Description {
            device: device_id(name),
            device_name: Some(title.clone()),
            device_room: None,
            point: POINT_ID.to_owned(),
            name: title,
            kind: self.kind(),
            writable: self.is_stored(),
            reports: true,
            unit: self.unit.clone(),
            min: self.min,
            max: self.max,
            step: self.step,
            options: self.options.clone(),
            traits: PointTraits {
                component: Some(component.to_owned()),
                class: self.class.clone(),
                counter: match self.compute {
                    Some(Computation::Energy) => Some(CounterKind::Increasing),
                    _ => self.counter,
                },
                ..PointTraits::default()
            },
            group: None,
            expire_after: None,
            off_delay: None,
        }
    }

    /// Checks the properties of the definition that do not depend on other points.
    pub(crate) fn check_form(&self, name: &str) -> Result<(), Error> {
        check_name(name, self.name.as_ref())?;
        for (field, text) in [("title", &self.title), ("unit", &self.unit), ("class", &self.class)] {
            check_text(field, text.as_deref().unwrap_or_default())?;
        }

        if matches!(self.kind, Some(PointKind::Event | PointKind::Action)) {
            return Err(invalid("type", "use `bool`, `number` or `text`"));
        }
        if self.unit.is_some() && self.kind() != PointKind::Number {
            return Err(invalid("unit", "only a number has a unit: omit it"));
        }

        if let Some(thermostat) = &self.thermostat {
            let others = Self {
                name: None,
                title: None,
                unit: None,
                thermostat: None,
                ..self.clone()
            };
            if others != Self::default() {
                return Err(invalid(
                    "thermostat",
                    "it takes only `title` beside it: omit the other fields",
                ));
            }
            let checked = thermostat.check_form(self.unit.as_deref());
            checked.map_err(|error| prefix_field("thermostat", error))
        } else if self.is_stored() {
            self.check_stored_form(name)
        } else {
            self.check_computed_form()
        }
    }

    fn check_stored_form(&self, name: &str) -> Result<(), Error> {
        if !self.inputs.is_empty() {
            return Err(invalid("inputs", "they need `compute` or `template`"));
        }
        if self.kind.is_none() {
            let remedy = "use `bool`, `number` or `text` for a point that is set, or give `compute` or `template`";
            return Err(invalid("type", remedy));
        }

        for (field, number) in [("min", self.min), ("max", self.max), ("step", self.step)] {
            if number.is_some() && self.kind() != PointKind::Number {
                return Err(invalid(field, "only a number takes it: omit it"));
            }
        }
        if self.min.zip(self.max).is_some_and(|(min, max)| min >= max) {
            return Err(invalid("max", "use a number above `min`"));
        }
        if self.step.is_some_and(|step| step <= 0.0) {
            return Err(invalid("step", "use a number above 0"));
        }

        if !self.options.is_empty() && self.kind() != PointKind::Text {
            return Err(invalid("options", "only the type `text` takes them: omit them"));
        }
        if self.options.len() > OPTIONS_MAX {
            return Err(invalid("options", format!("list at most {OPTIONS_MAX}")));
        }
        for (index, option) in self.options.iter().enumerate() {
            check_text("options", option)?;
            if option.trim().is_empty() || self.options[..index].contains(option) {
                return Err(invalid("options", "list each option once, and no empty one"));
            }
        }

        self.description(name)
            .check(&self.initial_value())
            .map_err(|reason| invalid("initial", reason))
    }

    fn check_computed_form(&self) -> Result<(), Error> {
        if self.compute.is_some() && self.template.is_some() {
            return Err(invalid("template", "use either `compute` or `template`"));
        }
        if self.kind.is_some_and(|kind| kind != self.kind()) {
            return Err(invalid("type", "`compute` determines the type: omit it"));
        }

        let stored_fields = [
            ("options", !self.options.is_empty()),
            ("min", self.min.is_some()),
            ("max", self.max.is_some()),
            ("step", self.step.is_some()),
            ("initial", self.initial.is_some()),
        ];
        if let Some((field, _)) = stored_fields.into_iter().find(|&(_, is_present)| is_present) {
            return Err(invalid(field, "a computed point cannot be set: omit it"));
        }

        match (self.compute, self.inputs.len()) {
            (Some(Computation::Difference), 2) | (Some(Computation::Energy), 1) => {}
            (Some(Computation::Difference), _) => return Err(invalid("inputs", "a difference takes two points")),
            (Some(Computation::Energy), _) => return Err(invalid("inputs", "energy takes one power")),
            (_, count) if (1..=INPUT_NAMES.len()).contains(&count) => {}
            _ => return Err(invalid("inputs", format!("list 1 to {} points", INPUT_NAMES.len()))),
        }

        let has_other_unit = self.unit.as_ref().is_some_and(|unit| unit != ENERGY_UNIT);
        if self.compute == Some(Computation::Energy) && has_other_unit {
            return Err(invalid("unit", format!("energy is in {ENERGY_UNIT}: omit it")));
        }

        for (index, ComputationInput { device, point, unit }) in self.inputs.iter().enumerate() {
            for text in [device, point].into_iter().chain(unit) {
                check_text(&format!("inputs[{index}]"), text)?;
            }
        }
        Ok(())
    }
}
