//! Runs the virtual points of a home: it applies commands to the stored ones, and keeps the computed ones current.
//!
//! A virtual point is a `LivePoint` like any other, so it has readings, triggers rules and reaches the provider. Only
//! its reports come from here, and not from a device. A computed value is fresh if a fresh report of one of its inputs
//! has led to it.

mod compute;
mod meter_sum;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use super::House;
use crate::devices::{Formula, PointHandle};
use crate::model::Now;
use crate::model::point::{CounterKind, Value};
use crate::model::view::SkippedMessage;
use crate::model::virtual_point::{Computation, VirtualPoint, device_id, virtual_name};
use anyhow::{Context as _, Result, anyhow, bail};
use compute::EnergyIntegral;
use meter_sum::MeterSum;

/// The virtual points of a home.
#[derive(Default)]
pub(super) struct VirtualPoints {
    /// The handles of all virtual points, by name.
    handles: BTreeMap<String, PointHandle>,
    /// The computed points, each after those from which it is computed. The other fields refer to them by index.
    computed: Vec<ComputedPoint>,
    /// The computed points that have each point as an input, indexed by that point's handle.
    dependents: Vec<Vec<usize>>,
    /// The devices of all inputs.
    input_devices: BTreeSet<String>,
    /// True if the points of those devices have changed since `dependents` was built.
    is_index_stale: bool,
    /// The computed points whose inputs have changed, each with the input that last had a fresh report, if one had.
    outdated: BTreeMap<usize, Option<PointHandle>>,
    /// The values of committed commands that the stored points do not have yet, oldest first.
    commanded: Vec<(PointHandle, Value)>,
    /// The states of the sums of meters, by name.
    meter_sums: BTreeMap<String, MeterSum>,
}

/// A computed point with its runtime state.
struct ComputedPoint {
    name: String,
    handle: PointHandle,
    definition: VirtualPoint,
    /// The compiled template, if the definition has a valid one.
    formula: Option<Formula>,
    /// The error of a template that does not compile.
    template_error: Option<String>,
    /// True if the point depends on a cycle of computed points.
    is_cyclic: bool,
    /// Each input with the factor that converts its unit, or the reason why an input does not suit.
    inputs: Result<Vec<(PointHandle, f64)>>,
    /// The reason why the point has no value although no input is merely away.
    problem: Option<String>,
    /// True until the first value of a definition that the owner has just saved. That value counts as fresh.
    is_new: bool,
    integral: EnergyIntegral,
}

impl VirtualPoints {
    /// Reads the saved state. The points themselves come from `House::define_virtual_points`.
    pub(super) fn load(states: &BTreeMap<String, String>) -> Self {
        Self {
            meter_sums: MeterSum::load_all(states),
            ..Self::default()
        }
    }

    /// Notes that the points of a device have changed.
    pub(super) fn on_described(&mut self, device: &str) {
        self.is_index_stale |= self.input_devices.contains(device);
    }

    /// Notes that the value or the availability of a point has changed, other than by a fresh report.
    pub(super) fn on_input_changed(&mut self, handle: PointHandle) {
        for &index in self.dependents.get(handle.0).into_iter().flatten() {
            self.outdated.entry(index).or_insert(None);
        }
    }

    /// Notes that a point has had a fresh report.
    pub(super) fn on_input_reported(&mut self, handle: PointHandle) {
        for &index in self.dependents.get(handle.0).into_iter().flatten() {
            self.outdated.insert(index, Some(handle));
        }
    }

    /// Has all computed points computed again.
    pub(super) fn outdate_all(&mut self) {
        for index in 0..self.computed.len() {
            self.outdated.entry(index).or_insert(None);
        }
    }

    /// Queues the value of a committed command for a stored point.
    pub(super) fn queue_command(&mut self, handle: PointHandle, value: Value) {
        self.commanded.push((handle, value));
    }

    /// Returns whether `House::update_virtual_values` has anything to do.
    pub(super) fn has_work(&self) -> bool {
        self.is_index_stale || !self.outdated.is_empty() || !self.commanded.is_empty()
    }

    /// Lists the computed points that do not work, in the form of skipped messages.
    pub(super) fn problems(&self) -> impl Iterator<Item = SkippedMessage> {
        self.computed.iter().filter_map(|point| {
            Some(SkippedMessage {
                topic: device_id(&point.name),
                reason: format!("The virtual point has no value, because {}.", point.problem.as_ref()?),
            })
        })
    }
}

impl ComputedPoint {
    fn new(name: &str, handle: PointHandle, definition: &VirtualPoint, is_new: bool) -> Self {
        let compiled = definition
            .template()
            .map(|(source, input_count)| Formula::compile(source, input_count));
        let (formula, template_error) = match compiled.transpose() {
            Ok(formula) => (formula, None),
            Err(reason) => (None, Some(format!("{reason:#}"))),
        };

        Self {
            name: name.to_owned(),
            handle,
            definition: definition.clone(),
            formula,
            template_error,
            is_cyclic: false,
            inputs: Ok(Vec::new()),
            problem: None,
            is_new,
            integral: EnergyIntegral::default(),
        }
    }

    /// Returns the names of the virtual points among the inputs.
    fn virtual_inputs(&self) -> impl Iterator<Item = &str> {
        let inputs = self.definition.inputs.iter();
        inputs.filter_map(|input| virtual_name(&input.device, &input.point))
    }
}

impl House {
    /// Adds, changes and removes virtual points, so that they match the settings. `is_edit` is false at a start.
    pub(super) fn define_virtual_points(&mut self, is_edit: bool, now: Now) {
        let settings = Arc::clone(&self.settings);
        let definitions = &settings.virtual_points;

        // The thermostats are run with the guards.
        let is_gone = |name: &String| definitions.get(name).is_none_or(|it| it.thermostat.is_some());
        let handles = &mut self.virtual_points.handles;
        let removed = Vec::from_iter(handles.extract_if(.., |name, _| is_gone(name)));
        for (_, handle) in removed {
            // The history stays, but a later point of the same name must not begin with this one's value.
            self.on_replay(handle, None);
            self.remove_point(handle);
            self.translator.release_handle(handle);
        }

        let is_meter_sum = |name: &String| definitions.get(name).is_some_and(|it| it.counter.is_some());
        for (name, _) in self
            .virtual_points
            .meter_sums
            .extract_if(.., |name, _| !is_meter_sum(name))
        {
            MeterSum::remove_saved(&name, &mut self.unsaved);
        }

        let mut former = mem::take(&mut self.virtual_points.computed);
        self.virtual_points.dependents.clear();
        let mut computed = Vec::new();
        for (name, definition) in definitions.iter().filter(|(name, _)| !is_gone(name)) {
            let handle = self.describe_virtual_point(name, definition, now);
            if definition.is_stored() {
                self.prepare_stored_point(handle, definition.initial_value(), now);
                continue;
            }

            let position = former
                .iter()
                .position(|point| point.name == *name && point.definition == *definition);
            computed.push(match position {
                Some(position) => former.swap_remove(position),
                None => ComputedPoint::new(name, handle, definition, is_edit),
            });
        }

        self.virtual_points.computed = order_by_dependency(computed);
        self.virtual_points.outdated.clear();
        self.virtual_points.is_index_stale = true;
    }

    /// Gives a virtual point the description that follows from its definition, and returns its handle.
    fn describe_virtual_point(&mut self, name: &str, definition: &VirtualPoint, now: Now) -> PointHandle {
        let handles = &mut self.virtual_points.handles;
        let handle = *handles
            .entry(name.to_owned())
            .or_insert_with(|| self.translator.reserve_handle());

        let description = definition.description(name);
        if self.point(handle).is_none_or(|point| point.description != description) {
            self.describe_point(handle, description);
            self.mark_changed_unit(handle, now);
        }
        handle
    }

    /// Makes a stored point available, with its saved value. If it has none that fits, it gets its initial value.
    pub(super) fn prepare_stored_point(&mut self, handle: PointHandle, initial: Value, now: Now) {
        self.set_online(handle, true, now);
        let Some(point) = &mut self.points[handle.0] else {
            return;
        };

        // Nothing can have changed the value while the module was down, so rules need not wait for a report.
        point.has_fresh_report = true;

        let value = point.series.value.as_ref();
        if value.is_none_or(|value| point.description.check(value).is_err()) {
            self.on_report(handle, Some(initial), now);
        } else if value != point.series.stored_value.as_ref() {
            // The module has crashed between the commit of a command and that of its reading.
            let value = value.cloned();
            self.on_report(handle, value, now);
        }
    }

    /// Finds the inputs of each computed point among the present points, and has all computed again.
    fn index_virtual_points(&mut self) {
        let mut computed = mem::take(&mut self.virtual_points.computed);
        let mut dependents = vec![Vec::new(); self.points.len()];
        let mut input_devices = BTreeSet::new();

        for (index, point) in computed.iter_mut().enumerate() {
            input_devices.extend(point.definition.inputs.iter().map(|input| input.device.clone()));
            point.inputs = self.find_inputs(point);
            for (input, _) in point.inputs.iter().flatten() {
                dependents[input.0].push(index);
            }
        }

        self.virtual_points.computed = computed;
        self.virtual_points.dependents = dependents;
        self.virtual_points.input_devices = input_devices;
        self.virtual_points.is_index_stale = false;
        self.virtual_points.outdate_all();
    }

    fn find_inputs(&self, point: &ComputedPoint) -> Result<Vec<(PointHandle, f64)>> {
        if let Some(reason) = &point.template_error {
            bail!("its template is not valid: {reason}");
        }
        if point.is_cyclic {
            bail!("its inputs are computed from each other in a cycle");
        }

        let mut inputs = Vec::new();
        for (index, input) in point.definition.inputs.iter().enumerate() {
            let title = || self.point_title(&input.device, &input.point);
            let (handle, found) = self
                .find_point(&input.device, &input.point)
                .map_err(|_| anyhow!("its input {} does not exist", title()))?;
            let factor = self
                .settings
                .check_input(&point.definition, index, &found.description)
                .map_err(|reason| anyhow!("its input {} has changed ({reason:#})", title()))?;
            inputs.push((handle, factor));
        }
        Ok(inputs)
    }

    /// Applies the queued commands to the stored points, and computes the points whose inputs have changed.
    pub(super) fn update_virtual_values(&mut self, now: Now) {
        if self.virtual_points.is_index_stale {
            self.index_virtual_points();
        }

        for (handle, value) in mem::take(&mut self.virtual_points.commanded) {
            self.on_report(handle, Some(value), now);
            self.confirm_commands(now);
        }

        // The points are in the order of their dependencies, so each is computed once, and from final values.
        let mut computed = mem::take(&mut self.virtual_points.computed);
        while let Some((index, fresh_input)) = self.virtual_points.outdated.pop_first() {
            self.compute_point(&mut computed[index], fresh_input, now);
        }
        self.virtual_points.computed = computed;
    }

    /// Has those points computed again for which the mere passing of time has changed something: an input's value has
    /// become outdated, or a new total of energy is due.
    pub(super) fn review_virtual_points(&mut self, now: Now) {
        for index in 0..self.virtual_points.computed.len() {
            let point = &self.virtual_points.computed[index];
            let is_online = self.point(point.handle).is_some_and(|live| live.is_online);
            let has_lost_input = || {
                let mut inputs = point.inputs.iter().flatten();
                inputs.any(|&(input, _)| self.current_value(input, now).is_none())
            };

            if is_online && (point.integral.is_report_due(now) || has_lost_input()) {
                self.virtual_points.outdated.entry(index).or_insert(None);
            }
        }
    }

    /// Computes a point, and passes its value and availability on. `fresh_input` has just had a fresh report.
    fn compute_point(&mut self, point: &mut ComputedPoint, fresh_input: Option<PointHandle>, now: Now) {
        let inputs = self.input_values(point, now);
        if point.definition.compute == Some(Computation::Energy) {
            point.problem = inputs.as_ref().err().map(|reason| format!("{reason:#}"));
            return self.integrate_power(point, inputs.ok().flatten().as_deref(), now);
        }

        let result = inputs.and_then(|inputs| {
            let value = inputs.map(|inputs| self.evaluate_definition(point, &inputs, now));
            value.transpose()
        });
        let result = result.map(|value| self.continue_meter_sum(point, value, now));
        point.problem = result.as_ref().err().map(|reason| format!("{reason:#}"));
        let Ok(Some(value)) = result else {
            return self.set_online(point.handle, false, now);
        };

        self.set_online(point.handle, true, now);
        if mem::take(&mut point.is_new) || fresh_input.is_some() {
            // The rules that have changed the input have also changed this point, which reveals a loop among them.
            let chain = fresh_input.and_then(|input| self.chain_of(input, now)).cloned();
            self.on_report(point.handle, Some(value), now);
            if let Some(live) = &mut self.points[point.handle.0] {
                live.causes.follow_chain(chain, now);
            }
        } else {
            // As with a device, a replayed value arms the rules that it would trigger, except just after a start.
            if let Some(live) = self.point(point.handle).filter(|live| live.has_fresh_report) {
                let previous = live.series.value.clone();
                self.arm_rules(point.handle, previous.as_ref(), &value);
            }
            self.on_replay(point.handle, Some(value));
        }
    }

    /// Turns the plain sum of meters into a total that does not fall with their resets. Any other value stays as it is.
    ///
    /// The meters are watched even while the sum has no value, because one may be reset while another is away.
    fn continue_meter_sum(&mut self, point: &ComputedPoint, value: Option<Value>, now: Now) -> Option<Value> {
        if point.definition.counter.is_none() {
            return value;
        }

        let sum = self.virtual_points.meter_sums.entry(point.name.clone()).or_default();
        sum.set_inputs(&point.definition.inputs);
        let live_point = |handle: PointHandle| self.points[handle.0].as_ref();
        let number_of = |handle: PointHandle| match live_point(handle)?.series.value {
            Some(Value::Number(number)) => Some(number),
            _ => None,
        };

        for (index, &(input, factor)) in point.inputs.iter().flatten().enumerate() {
            let kind = live_point(input).and_then(|live| live.description.traits.counter);
            if let Some(level) = number_of(input).filter(|_| kind == Some(CounterKind::Increasing)) {
                sum.watch_level(index, level * factor, now);
            }
        }

        let total = match value {
            Some(Value::Number(plain_sum)) => Some(sum.total(plain_sum, number_of(point.handle))),
            _ => None,
        };
        sum.save(&point.name, &mut self.unsaved);
        total.map(|total| compute::without_rounding_noise(Value::Number(total)))
    }

    /// Returns the values of a point's inputs in their wanted units, or `None` if one has no current value.
    fn input_values(&self, point: &ComputedPoint, now: Now) -> Result<Option<Vec<Value>>> {
        let inputs = point.inputs.as_ref().map_err(|reason| anyhow!("{reason:#}"))?;

        let converted_value = |&(input, factor): &(PointHandle, f64)| {
            Some(match self.current_value(input, now)? {
                Value::Number(number) => Value::Number(number * factor),
                other => other.clone(),
            })
        };
        Ok(inputs.iter().map(converted_value).collect())
    }

    fn evaluate_definition(&mut self, point: &ComputedPoint, inputs: &[Value], now: Now) -> Result<Value> {
        let value = match &point.formula {
            Some(formula) => {
                self.translator.set_time(now.wall);
                self.translator.evaluate(formula, inputs, point.definition.kind())?
            }
            None => point
                .definition
                .compute
                .and_then(|computation| compute::combine(computation, inputs))
                .context("its result is too large")?,
        };
        Ok(compute::without_rounding_noise(value))
    }

    /// Adds the energy since the last call to a point's total. `inputs` holds the present power, if that is known.
    fn integrate_power(&mut self, point: &mut ComputedPoint, inputs: Option<&[Value]>, now: Now) {
        let watts = match inputs {
            Some([Value::Number(watts)]) => Some(*watts),
            _ => None,
        };
        let saved_total = match self.point(point.handle).and_then(|live| live.series.value.as_ref()) {
            Some(Value::Number(total)) => *total,
            _ => 0.0,
        };

        if let Some(total) = point.integral.advance(saved_total, watts, now) {
            self.on_report(point.handle, Some(Value::Number(total)), now);
        }
        self.set_online(point.handle, watts.is_some(), now);
    }
}

/// Sorts computed points so that each comes after its inputs.
///
/// The API refuses cycles, but settings that were merged from two copies may have one. Its points come last.
fn order_by_dependency(mut waiting: Vec<ComputedPoint>) -> Vec<ComputedPoint> {
    let mut ordered = Vec::new();

    loop {
        let waiting_names = BTreeSet::from_iter(waiting.iter().map(|point| point.name.clone()));
        let count_before = ordered.len();
        ordered.extend(waiting.extract_if(.., |point| {
            point.virtual_inputs().all(|input| !waiting_names.contains(input))
        }));
        if ordered.len() == count_before {
            break;
        }
    }

    ordered.iter_mut().for_each(|point| point.is_cyclic = false);
    waiting.iter_mut().for_each(|point| point.is_cyclic = true);
    ordered.append(&mut waiting);
    ordered
}
