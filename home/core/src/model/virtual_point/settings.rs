//! Adds and removes the virtual points of a home's settings, and checks them against their inputs and their users.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, anyhow, bail};

use super::{Computation, ENERGY_UNIT, POINT_ID, POWER_UNIT, VirtualPoint, device_id, virtual_name};
use crate::model::command::Order;
use crate::model::point::{CounterKind, Description, PointKind, Value};
use crate::model::rule::{PointDescriptions, prefix_field};
use crate::model::settings::Settings;
use crate::model::thermostat::Thermostat;
use crate::model::unit::conversion_factor;
use crate::model::{Error, Named, invalid, named_entries, no_device, no_point};

/// The maximum number of virtual points of a home.
const VIRTUAL_POINTS_MAX: usize = 200;

/// The points of a home, with the virtual points as its settings define them.
///
/// A provider learns a description only when the home has reported it. With this view, a rule can use a virtual point
/// as soon as that is saved.
pub(crate) struct WithVirtualPoints<'a> {
    /// The descriptions of the virtual points, by name.
    virtual_points: BTreeMap<String, Vec<Description>>,
    others: &'a dyn PointDescriptions,
}

impl<'a> WithVirtualPoints<'a> {
    pub(crate) fn new(settings: &Settings, others: &'a dyn PointDescriptions) -> Self {
        let definitions = settings.virtual_points.iter();
        let virtual_points = definitions
            .map(|(name, definition)| (name.clone(), definition.descriptions(name)))
            .collect();
        Self { virtual_points, others }
    }
}

impl PointDescriptions for WithVirtualPoints<'_> {
    fn description(&self, device: &str, point: &str) -> Result<&Description, Error> {
        match virtual_name(device, point) {
            Some(name) => {
                let mut descriptions = self.virtual_points.get(name).ok_or_else(|| no_device(device))?.iter();
                descriptions.find(|it| it.point == point).ok_or_else(|| no_point(point))
            }
            None => self.others.description(device, point),
        }
    }

    fn check_command(&self, device: &str, point: &str, value: &Value) -> Result<(), Error> {
        match virtual_name(device, point) {
            Some(_) => self.description(device, point)?.check_command(value),
            None => self.others.check_command(device, point, value),
        }
    }
}

impl Settings {
    /// Checks a command against `points`, or against its definition if it is for a virtual point.
    pub fn check_order(&self, order: &Order, points: &dyn PointDescriptions) -> Result<(), Error> {
        let Order { device, point, value, .. } = order;
        match virtual_name(device, point) {
            Some(_) => WithVirtualPoints::new(self, points).check_command(device, point, value),
            None => points.check_command(device, point, value),
        }
    }

    /// Returns the name of a virtual point for messages to people: its title if it has one.
    pub(crate) fn virtual_title<'a>(&'a self, name: &'a str) -> &'a str {
        let title = self.virtual_points.get(name).and_then(|point| point.title.as_deref());
        title.unwrap_or(name)
    }

    pub fn list_virtual_points(&self) -> Vec<Named<VirtualPoint>> {
        named_entries(&self.virtual_points)
    }

    /// Validates a virtual point, and adds or replaces it. Returns the point as it is saved, and whether its name is
    /// new. The caller must have checked that a template compiles.
    pub fn put_virtual_point(
        &mut self,
        name: &str,
        mut definition: VirtualPoint,
        points: &dyn PointDescriptions,
    ) -> Result<(Named<VirtualPoint>, bool), Error> {
        for text in [&mut definition.title, &mut definition.unit, &mut definition.class] {
            *text = text.take().map(|text| text.trim().to_owned());
            text.take_if(|text| text.is_empty());
        }
        if let Some(thermostat) = &definition.thermostat {
            let unit = self.check_thermostat(name, thermostat, &WithVirtualPoints::new(self, points));
            definition.unit = Some(unit.map_err(|error| prefix_field("thermostat", error))?);
        }
        definition.check_form(name)?;
        definition.name = None;

        self.check_for_cycle(name, &definition)?;
        self.complete_from_inputs(&mut definition, &WithVirtualPoints::new(self, points))?;

        let former = self.virtual_points.insert(name.to_owned(), definition.clone());
        self.check_virtual_point_count()?;
        self.check_users_of(name, &WithVirtualPoints::new(self, points))?;

        if let Some(thermostat) = &definition.thermostat {
            for (guard_name, guard) in &self.guards {
                if thermostat.has_heater(&guard.device, &guard.point) && !guard.keeps_off() {
                    return Err(Error::Contradiction(format!("guard {}", self.guard_title(guard_name))));
                }
            }
        }

        Ok((Named { name: name.to_owned(), entry: definition }, former.is_none()))
    }

    /// Removes a virtual point with its room and options. Fails if something still uses it.
    pub fn remove_virtual_point(&mut self, name: &str, points: &dyn PointDescriptions) -> Result<(), Error> {
        self.virtual_points.remove(name).ok_or(Error::NoVirtualPoint)?;
        self.forget_device(&device_id(name));

        self.check_users_of(name, &WithVirtualPoints::new(self, points))
    }

    /// Fails if the point `name` would be computed from itself, directly or through other virtual points.
    fn check_for_cycle(&self, name: &str, definition: &VirtualPoint) -> Result<(), Error> {
        let mut visited = BTreeSet::new();

        let inputs = definition.inputs.iter().enumerate();
        let inputs = inputs.map(|(index, input)| (format!("inputs[{index}]"), &input.device, &input.point));
        let used = definition.thermostat.iter().flat_map(Thermostat::used_points);

        for (field, device, point) in inputs.chain(used.map(|ids| ("thermostat".to_owned(), &ids.device, &ids.point))) {
            let mut pending = Vec::from_iter(virtual_name(device, point));
            while let Some(source) = pending.pop() {
                if source == name {
                    let detail = format!("{device} depends on this point, which makes a cycle: use another");
                    return Err(invalid(&field, detail));
                }

                if visited.insert(source)
                    && let Some(source) = self.virtual_points.get(source)
                {
                    pending.extend(source.virtual_sources());
                }
            }
        }
        Ok(())
    }

    /// Checks the inputs of a new definition, records their units, and fills in the unit and class that follow from
    /// them.
    fn complete_from_inputs(&self, definition: &mut VirtualPoint, points: &dyn PointDescriptions) -> Result<(), Error> {
        let mut descriptions = Vec::new();
        for (index, input) in definition.inputs.iter().enumerate() {
            let description = points.description(&input.device, &input.point);
            descriptions.push(description.map_err(|error| invalid(&format!("inputs[{index}]"), error))?);
        }

        // A built-in computation takes all its inputs in one unit.
        let first_unit = descriptions.iter().find_map(|description| self.unit_of(description));
        let common_unit = match definition.compute {
            Some(Computation::Energy) => Some(POWER_UNIT.to_owned()),
            Some(computation) if computation.kind() == PointKind::Number => {
                definition.unit.clone().or(first_unit.map(str::to_owned))
            }
            _ => None,
        };
        for (input, description) in definition.inputs.iter_mut().zip(&descriptions) {
            let own_unit = self.unit_of(description).map(str::to_owned);
            input.unit = match definition.compute {
                Some(_) => common_unit.clone(),
                None => input.unit.take().or(own_unit),
            };
        }

        for (index, description) in descriptions.iter().enumerate() {
            self.check_input(definition, index, description)
                .map_err(|reason| invalid(&format!("inputs[{index}]"), reason))?;
        }

        definition.counter = shared_counter(&descriptions).filter(|_| definition.compute == Some(Computation::Sum));
        if definition.compute == Some(Computation::Energy) {
            definition.unit = Some(ENERGY_UNIT.to_owned());
            definition.class.get_or_insert_with(|| "energy".to_owned());
        } else if definition.counter.is_some() {
            // Unlike the class `energy`, this one keeps the house's totals from counting the inputs a second time.
            definition.unit = common_unit;
            definition.class.get_or_insert_with(|| "subtotal".to_owned());
        } else if definition.compute.is_some() {
            definition.unit = common_unit;
            definition.class = definition.class.take().or_else(|| shared_class(&descriptions));
        }
        Ok(())
    }

    /// Returns the unit of a point: the one that the owner has given it, or else its own.
    pub(crate) fn unit_of<'a>(&'a self, description: &'a Description) -> Option<&'a str> {
        let overrides = self.point(&description.device, &description.point);
        let custom_unit = overrides.and_then(|overrides| overrides.unit.as_deref());
        custom_unit.or(description.unit.as_deref())
    }

    /// Checks that a point suits a definition as its input number `index`. Returns the factor that converts the point's
    /// number to the unit of that input, or the reason why the point does not suit.
    pub(crate) fn check_input(
        &self,
        definition: &VirtualPoint,
        index: usize,
        description: &Description,
    ) -> Result<f64> {
        if !description.reports || matches!(description.kind, PointKind::Event | PointKind::Action) {
            bail!("this point has no lasting value: use another");
        }

        if let Some(kind) = definition.compute.map(Computation::kind)
            && kind != description.kind
        {
            bail!("use a point that is {}", kind.describe_expected());
        }

        match (self.unit_of(description), &definition.inputs[index].unit) {
            (Some(present), Some(wanted)) => conversion_factor(present, wanted).with_context(|| {
                format!("this point is in {present}, which cannot be converted to {wanted}: use another, or a template")
            }),
            (None, _) if definition.compute == Some(Computation::Energy) => {
                Err(anyhow!("this point has no unit: give it the unit W or kW"))
            }
            _ => Ok(1.0),
        }
    }

    /// Fails with a conflict if a rule, guard, scene or virtual point does not work with the virtual point `name` as
    /// `points` now has it.
    fn check_users_of(&self, name: &str, points: &dyn PointDescriptions) -> Result<(), Error> {
        let device = device_id(name);
        let conflict = |user: String, reason: String| {
            let is_removed = points.description(&device, POINT_ID).is_err();
            let reason = if is_removed {
                "it uses this point".to_owned()
            } else {
                reason
            };
            Error::InUse { user, reason }
        };

        for (rule_name, rule) in &self.rules {
            rule.check_use_of(&device, points)
                .map_err(|error| conflict(format!("rule {}", self.rule_title(rule_name)), error.to_string()))?;
        }

        for (guard_name, guard) in &self.guards {
            guard
                .check_points_where(|other| other == device, points)
                .map_err(|error| conflict(format!("guard {}", self.guard_title(guard_name)), error.to_string()))?;
        }

        for (user_name, thermostat) in self.thermostats() {
            thermostat
                .check_points_where(|other| other == device, points)
                .map_err(|error| {
                    conflict(
                        format!("thermostat {}", self.virtual_title(user_name)),
                        error.to_string(),
                    )
                })?;
        }

        for (scene_name, scene) in &self.scenes {
            for target in scene.set.iter().filter(|target| target.device == device) {
                let title = scene.title.as_ref().unwrap_or(scene_name);
                points
                    .check_command(&target.device, &target.point, &target.value)
                    .map_err(|error| conflict(format!("scene {title}"), error.to_string()))?;
            }
        }

        for (user_name, user) in &self.virtual_points {
            let inputs = user.inputs.iter().enumerate();
            for (index, input) in inputs.filter(|(_, input)| input.device == device) {
                let title = user.title.as_ref().unwrap_or(user_name);
                points
                    .description(&input.device, &input.point)
                    .map_err(anyhow::Error::new)
                    .and_then(|description| self.check_input(user, index, description))
                    .map_err(|reason| conflict(format!("virtual point {title}"), format!("{reason:#}")))?;
            }
        }
        Ok(())
    }

    pub(crate) fn check_virtual_point_count(&self) -> Result<(), Error> {
        if self.virtual_points.len() > VIRTUAL_POINTS_MAX {
            return Err(Error::TooManyVirtualPoints { limit: VIRTUAL_POINTS_MAX });
        }
        Ok(())
    }
}

/// Returns the kind of meter that the sum of the points is, or `None` unless all of them are meters.
fn shared_counter(descriptions: &[&Description]) -> Option<CounterKind> {
    let kinds: Option<Vec<_>> = descriptions.iter().map(|point| point.traits.counter).collect();
    let can_fall = kinds?.contains(&CounterKind::Net);
    Some(if can_fall {
        CounterKind::Net
    } else {
        CounterKind::Increasing
    })
}

/// Returns the class that all the points have. The classes of alarms and batteries are left out, because a point that
/// inherited them would repeat the alerts of its inputs.
fn shared_class(descriptions: &[&Description]) -> Option<String> {
    let class = descriptions.first()?.traits.class.clone()?;
    let is_inheritable = |description: &&Description| {
        description.traits.class.as_ref() == Some(&class)
            && description.described_alarm().is_none()
            && !description.is_battery()
    };
    descriptions.iter().all(is_inheritable).then_some(class)
}
