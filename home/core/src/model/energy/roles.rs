//! Says what each energy meter of a home measures, and what energy costs.
//!
//! Only the owner gives a meter a *role* in the balance of the house: import, export or solar. A name merely suggests
//! one. All other meters count as consumers, unless they repeat another one.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::EnergySettings;
use super::guesses::guess_roles;
use crate::model::point::{CounterKind, PointKind};
use crate::model::rule::PointDescriptions;
use crate::model::settings::Settings;
use crate::model::summary::units::conversion_factor;
use crate::model::view::{DeviceView, PointView};
use crate::model::virtual_point::WithVirtualPoints;
use crate::model::{Error, check_text, invalid};
#[cfg(feature = "schema")]
use crate::model::{point::TEXT_BYTES_MAX, schema};

/// The unit in which the meters of a house are added up.
pub(super) const HOUSE_UNIT: &str = "kWh";

/// The most meters that the owner can list, and that are counted for a house.
pub(super) const METERS_MAX: usize = 200;

const PRICE_MAX: f64 = 1e6;
const CURRENCY_CHARACTERS_MAX: usize = 8;

/// The owner's choice of meters and prices. Prices apply to the past too. There are no tariffs by time of day.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct EnergySetup {
    /// Up to 200 meters with their roles. Those with one role are added up. A listed meter keeps its role under any
    /// name, and its past after its removal. Others count as consumers, unless their name suggests a role or they
    /// repeat another meter. A module without a provider lists a consumer when its device is deleted.
    #[cfg_attr(feature = "schema", schemars(length(max = METERS_MAX)))]
    meters: Vec<ChosenMeter>,
    /// The price of a kWh from the grid, at least 0. Without it there is no cost.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 0, max = PRICE_MAX)))]
    pub(super) price: Option<f64>,
    /// The payment for a kWh that goes into the grid, at least 0. By default there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(range(min = 0, max = PRICE_MAX)))]
    pub(super) export_price: Option<f64>,
    /// The label of the prices, such as `EUR`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(min = 1, max = CURRENCY_CHARACTERS_MAX)))]
    pub(super) currency: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(inline))]
struct ChosenMeter {
    /// The id of the device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    device: String,
    /// The id of the point within its device.
    #[cfg_attr(feature = "schema", schemars(length(max = TEXT_BYTES_MAX)))]
    point: String,
    /// What the meter measures.
    role: MeterRole,
    /// The server sets this to the point's unit. With it, the history of a meter still counts after its removal.
    #[serde(skip_serializing_if = "Option::is_none")]
    unit: Option<String>,
}

/// The part that a meter has in the balance of the house.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
#[cfg_attr(feature = "schema", schemars(transform = schema::plain_enum))]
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
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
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

        let mut net_meters = BTreeSet::new();
        for (index, meter) in setup.meters.iter_mut().enumerate() {
            let field = format!("meters[{index}]");
            let described = points.description(&meter.device, &meter.point);
            let former_counter = self.energy.former_counter(&meter.device, &meter.point);
            if described.as_ref().map_or(former_counter, |it| it.traits.counter) == Some(CounterKind::Net) {
                net_meters.insert((meter.device.clone(), meter.point.clone()));
            }

            let description = match described {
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
        self.energy.net_meters = net_meters;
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
}

impl EnergySettings {
    /// Returns the kind of a chosen meter at the time of the choice, if it was not the usual one.
    pub(crate) fn former_counter(&self, device: &str, point: &str) -> Option<CounterKind> {
        let ids = (device.to_owned(), point.to_owned());
        self.net_meters.contains(&ids).then_some(CounterKind::Net)
    }

    /// Returns whether the owner has said that a meter measures energy which the home gives off or produces.
    pub(super) fn is_outflow(&self, device: &str, point: &str) -> bool {
        let chosen = self.setup.chosen(device, point);
        chosen.is_some_and(|meter| matches!(meter.role, MeterRole::Export | MeterRole::Solar))
    }

    /// Lists the meters of a device that count as consumers, so that its deletion leaves the past days as they are.
    pub fn keep_consumers_of(&mut self, device: &DeviceView) {
        for (id, point, role) in guess_roles(device) {
            let has_room = self.setup.meters.len() < METERS_MAX;
            if role != MeterRole::Consumer || !has_room || self.setup.chosen(&device.id, id).is_some() {
                continue;
            }

            let (device, id, unit) = (device.id.clone(), id.to_owned(), point.unit.clone());
            if point.traits.counter == Some(CounterKind::Net) {
                self.net_meters.insert((device.clone(), id.clone()));
            }
            self.setup.meters.push(ChosenMeter { device, point: id, role, unit });
        }
    }

    /// Returns the chosen meters, and the other energy meters among `devices`. They are sorted by role.
    pub(super) fn assign_roles(&self, devices: &[DeviceView]) -> Vec<AssignedMeter> {
        let mut assigned = Vec::new();
        for meter in &self.setup.meters {
            let point = find_point(devices, &meter.device, &meter.point);
            assigned.push(AssignedMeter {
                device: meter.device.clone(),
                point: meter.point.clone(),
                role: meter.role,
                guessed: false,
                suggested: None,
                removed: point.is_none(),
                unit: point.map_or(&meter.unit, |point| &point.unit).clone(),
                counter: point.map_or(self.former_counter(&meter.device, &meter.point), |point| {
                    point.traits.counter
                }),
            });
        }

        for device in devices {
            for (id, point, role) in guess_roles(device) {
                if self.setup.chosen(&device.id, id).is_some() {
                    continue;
                }

                let needs_choice = !matches!(role, MeterRole::Consumer | MeterRole::Ignored);
                assigned.push(AssignedMeter {
                    device: device.id.clone(),
                    point: id.to_owned(),
                    role: if needs_choice { MeterRole::Ignored } else { role },
                    guessed: true,
                    suggested: needs_choice.then_some(role),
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

pub(super) fn is_energy(kind: PointKind, unit: Option<&str>) -> bool {
    kind == PointKind::Number && unit.is_some_and(|unit| conversion_factor(unit, HOUSE_UNIT).is_some())
}
