//! Says what each energy meter of a home measures, and what energy costs. The owner can choose a meter's *role*. The
//! roles of all other meters are guessed from their names.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::model::point::{CounterKind, PointKind};
use crate::model::rule::PointDescriptions;
use crate::model::settings::Settings;
use crate::model::summary::units::conversion_factor;
use crate::model::view::{DeviceView, PointView};
use crate::model::virtual_point::WithVirtualPoints;
use crate::model::{Error, check_text, invalid};

/// The unit in which the meters of a house are added up.
pub(super) const HOUSE_UNIT: &str = "kWh";

/// The most meters that the owner can list, and that are counted for a house.
pub(super) const METERS_MAX: usize = 200;

const PRICE_MAX: f64 = 1e6;
const CURRENCY_CHARACTERS_MAX: usize = 8;

/// Words in the name of a device or point that suggest a role.
const GRID_WORDS: &[&str] = &[
    "grid",
    "mains",
    "utility",
    "smartmeter",
    "p1",
    "dsmr",
    "linky",
    "netz",
    "stromzähler",
];
const SOLAR_WORDS: &[&str] = &[
    "solar",
    "pv",
    "inverter",
    "photovoltaic",
    "wechselrichter",
    "balkonkraftwerk",
];

/// Words in the name of a point that counts the energy which flows back.
const RETURN_WORDS: &[&str] = &[
    "export",
    "exported",
    "returned",
    "ret",
    "produced",
    "feed",
    "out",
    "einspeisung",
];

/// Words in the name of a point that counts a part of what another point of its device counts.
const PART_WORDS: &[&str] = &[
    "today",
    "yesterday",
    "daily",
    "day",
    "weekly",
    "week",
    "monthly",
    "month",
    "yearly",
    "year",
    "tariff",
    "phase",
];

/// The owner's choice of meters and prices.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EnergySetup {
    meters: Vec<ChosenMeter>,
    /// The price of a kWh from the grid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) price: Option<f64>,
    /// The payment for a kWh that goes into the grid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) export_price: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) currency: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ChosenMeter {
    device: String,
    point: String,
    role: MeterRole,
    /// The point's unit when it was chosen. With it, the history of a meter still counts after its removal.
    #[serde(skip_serializing_if = "Option::is_none")]
    unit: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum MeterRole {
    /// Energy from the grid.
    Import,
    /// Energy into the grid.
    Export,
    /// Energy that the home produces.
    Solar,
    /// A device or circuit that uses a part of the home's energy.
    Consumer,
    /// A meter that is left out.
    Ignored,
}

/// A meter with its chosen or guessed role.
#[derive(Debug, Clone, Serialize)]
pub(super) struct AssignedMeter {
    pub(super) device: String,
    pub(super) point: String,
    pub(super) role: MeterRole,
    /// True if the owner has not chosen the role.
    pub(super) guessed: bool,
    /// The role that the name suggests, if the meter is left out until the owner chooses one.
    #[serde(skip_serializing_if = "Option::is_none")]
    suggested: Option<MeterRole>,
    /// True if no device has the point any more.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) removed: bool,
    #[serde(skip)]
    pub(super) unit: Option<String>,
    #[serde(skip)]
    pub(super) counter: Option<CounterKind>,
}

impl AssignedMeter {
    /// Returns the kWh in one of the meter's units, or `None` if that is no unit of energy.
    pub(super) fn scale(&self) -> Option<f64> {
        conversion_factor(self.unit.as_ref()?, HOUSE_UNIT)
    }
}

impl Settings {
    /// Validates and stores the choice of meters and prices. A meter that no longer exists may stay, but not be added.
    pub fn set_energy_setup(
        &mut self,
        mut setup: EnergySetup,
        points: &dyn PointDescriptions,
    ) -> Result<EnergySetup, Error> {
        setup.check_form()?;
        let points = WithVirtualPoints::new(self, points);

        for (index, meter) in setup.meters.iter_mut().enumerate() {
            let field = format!("meters[{index}]");
            let description = match points.description(&meter.device, &meter.point) {
                Ok(description) => description,
                Err(error) => {
                    let former = self.energy.setup.chosen(&meter.device, &meter.point);
                    meter
                        .unit
                        .clone_from(&former.ok_or_else(|| invalid(&field, error))?.unit);
                    continue;
                }
            };

            meter.unit = self.unit_of(description).map(str::to_owned);
            if meter.role != MeterRole::Ignored && !is_energy(description.kind, meter.unit.as_deref()) {
                return Err(invalid(&field, "use a number in a unit of energy, such as kWh or Wh"));
            }
        }

        self.energy.setup = setup.clone();
        Ok(setup)
    }
}

impl EnergySetup {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn check_form(&self) -> Result<(), Error> {
        if self.meters.len() > METERS_MAX {
            return Err(invalid("meters", format!("list at most {METERS_MAX}")));
        }

        let mut listed = BTreeSet::new();
        for (index, meter) in self.meters.iter().enumerate() {
            let field = format!("meters[{index}]");
            for text in [&meter.device, &meter.point].into_iter().chain(&meter.unit) {
                check_text(&field, text)?;
            }
            if !listed.insert((&meter.device, &meter.point)) {
                return Err(invalid(&field, "this meter is listed twice: give it one role"));
            }
        }

        for (field, price) in [("price", self.price), ("export_price", self.export_price)] {
            if price.is_some_and(|price| !(0.0..=PRICE_MAX).contains(&price)) {
                return Err(invalid(field, format!("use a price per kWh, from 0 to {PRICE_MAX}")));
            }
        }

        let currency_length = self.currency.as_ref().map(|currency| currency.chars().count());
        if currency_length.is_some_and(|length| !(1..=CURRENCY_CHARACTERS_MAX).contains(&length)) {
            let detail = format!("use 1 to {CURRENCY_CHARACTERS_MAX} characters, such as EUR or $");
            return Err(invalid("currency", detail));
        }
        Ok(())
    }

    fn chosen(&self, device: &str, point: &str) -> Option<&ChosenMeter> {
        let mut meters = self.meters.iter();
        meters.find(|meter| meter.device == device && meter.point == point)
    }

    /// Returns the chosen meters, and the other energy meters among `devices` with guessed roles. They are sorted by
    /// role.
    pub(super) fn assign_roles(&self, devices: &[DeviceView]) -> Vec<AssignedMeter> {
        let mut assigned = Vec::new();
        for meter in &self.meters {
            let point = find_point(devices, &meter.device, &meter.point);
            assigned.push(AssignedMeter {
                device: meter.device.clone(),
                point: meter.point.clone(),
                role: meter.role,
                guessed: false,
                suggested: None,
                removed: point.is_none(),
                unit: point.map_or(&meter.unit, |point| &point.unit).clone(),
                counter: point.and_then(|point| point.traits.counter),
            });
        }

        for device in devices {
            for (id, point, role) in guess_roles(device) {
                if self.chosen(&device.id, id).is_some() {
                    continue;
                }

                // A second meter of the grid probably measures the same energy. Once the owner has chosen meters, a
                // guess must not change the totals of the house either.
                let is_taken = role != MeterRole::Solar && assigned.iter().any(|other| other.role == role);
                let is_doubtful = role != MeterRole::Consumer && (is_taken || !self.meters.is_empty());
                assigned.push(AssignedMeter {
                    device: device.id.clone(),
                    point: id.to_owned(),
                    role: if is_doubtful { MeterRole::Ignored } else { role },
                    guessed: true,
                    suggested: (is_doubtful && role != MeterRole::Ignored).then_some(role),
                    removed: false,
                    unit: point.unit.clone(),
                    counter: point.traits.counter,
                });
            }
        }

        assigned.sort_by_key(|meter| meter.role);
        assigned
    }
}

/// Returns a point among `devices`.
pub fn find_point<'a>(devices: &'a [DeviceView], device: &str, point: &str) -> Option<&'a PointView> {
    devices.iter().find(|other| other.id == device)?.points.get(point)
}

fn is_energy(kind: PointKind, unit: Option<&str>) -> bool {
    kind == PointKind::Number && unit.is_some_and(|unit| conversion_factor(unit, HOUSE_UNIT).is_some())
}

/// Returns the id and the likely role of each energy meter of a device.
fn guess_roles(device: &DeviceView) -> Vec<(&str, &PointView, MeterRole)> {
    let device_words = words_of(&[&device.id, &device.name]);
    let mut meters = Vec::new();
    for (id, point) in &device.points {
        if point.traits.counter.is_some() && is_energy(point.kind, point.unit.as_deref()) {
            meters.push((id.as_str(), point, words_of(&[id, &point.name])));
        }
    }

    // The shortest id is most likely that of the total.
    meters.sort_by_key(|(id, ..)| id.len());
    let has_whole = meters.iter().any(|(.., words)| !has_any(words, PART_WORDS));

    let mut guesses: Vec<(&str, &PointView, MeterRole)> = Vec::new();
    for (id, point, words) in meters {
        let suggests = |wanted| has_any(&words, wanted) || has_any(&device_words, wanted);
        let is_grid = has_any(&words, GRID_WORDS) || (suggests(GRID_WORDS) && !has_any(&words, SOLAR_WORDS));
        let is_electric = point.traits.class.as_deref().is_none_or(|class| class == "energy");

        let role = match (is_grid, has_any(&words, RETURN_WORDS)) {
            _ if !is_electric || (has_whole && has_any(&words, PART_WORDS)) => MeterRole::Ignored,
            (true, true) => MeterRole::Export,
            (true, false) => MeterRole::Import,
            (false, _) if suggests(SOLAR_WORDS) => MeterRole::Solar,
            (false, true) => MeterRole::Ignored,
            (false, false) => MeterRole::Consumer,
        };

        // Only consumers come in several channels.
        let is_repeat = role != MeterRole::Consumer && guesses.iter().any(|&(.., other)| other == role);
        guesses.push((id, point, if is_repeat { MeterRole::Ignored } else { role }));
    }
    guesses
}

/// Splits names into words in lower case, also where a capital follows a small letter.
fn words_of(names: &[&str]) -> Vec<String> {
    let mut spaced = String::new();
    for name in names {
        let mut follows_small_letter = false;
        for character in name.chars().chain([' ']) {
            if follows_small_letter && character.is_uppercase() {
                spaced.push(' ');
            }
            spaced.extend(character.to_lowercase());
            follows_small_letter = character.is_lowercase();
        }
    }

    let words = spaced.split(|character: char| !character.is_alphanumeric());
    words.map(str::to_owned).collect()
}

fn has_any(words: &[String], wanted: &[&str]) -> bool {
    words.iter().any(|word| wanted.contains(&word.as_str()))
}
