//! Runs the thermostats of a home.
//!
//! A thermostat itself only turns its heaters on. Each heater has a watch, which turns it off above the upper limit,
//! with an open window, without the sensor and in the mode `off`, regardless of who turned it on.

use std::iter;
use std::mem;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::plan::{Cause, Duty, Firmness, Plan};
use super::pursuit::{Pace, Progress, Pursuit};
use super::vetoes::Sender;
use super::{IssuedCommand, Since};
use crate::devices::PointHandle;
use crate::house::House;
use crate::house::causes::ChangeSource;
use crate::house::rules::{TROUBLE_GRACE_PERIOD, Truth, VALID_CLOCK_MIN};
use crate::model::command::Automation;
use crate::model::point::{PointKind, Value, round_number};
use crate::model::rule::{Comparison, PointDescriptions as _, PointIds, PointTarget, PointTest};
use crate::model::thermostat::{MODE_AWAY, MODE_HEAT, MODE_ID, MODE_OFF, Scale, Thermostat, heater_value};
use crate::model::virtual_point::device_id;
use crate::model::{DAY, Now};

/// The time for which a heater stays off after somebody has turned it off, in milliseconds. It has an end, because a
/// power cut can look the same.
const PAUSE_TIME: i64 = 3_600_000;

pub(super) struct RunningThermostat {
    pub(super) name: String,
    definition: Thermostat,
    unit: Option<String>,
    /// The points of `POINT_IDS`: the dial, the mode, the temperature and the action.
    handles: [PointHandle; 4],
    pub(super) state: ThermostatState,
    /// The target and the mode for which the watches are planned.
    planned_for: Option<(f64, Option<Value>)>,
    /// The time at which to look at the week again, in Unix milliseconds, with the time of the last look.
    week_due: Option<(i64, i64)>,
    /// The progress of turning each heater on.
    pursuits: Vec<Pursuit>,
    /// True if a heater has just reported that it was turned off at the device.
    is_turned_off: bool,
    /// True if the sensor has had a fresh report since the last run.
    has_reading: bool,
    /// The reason why a heater does not turn on, with the time on the monotonic clock since which that is so.
    trouble: Option<(String, i64)>,
}

/// The part of a thermostat that is saved, besides the values of its points.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ThermostatState {
    /// True from the lower limit until the upper one.
    wants_heat: bool,
    /// The time at which somebody turned a heater off.
    paused_since: Option<Since>,
    /// The time and the target of the week's entry that last turned the dial.
    week_entry: Option<(i64, f64)>,
    /// True if it has been reported that a heater does not turn on.
    is_reported: bool,
}

impl ThermostatState {
    pub(super) fn rebase(&mut self, now: Now) {
        self.paused_since.iter_mut().for_each(|since| since.rebase(now));
    }
}

impl RunningThermostat {
    fn owner(&self) -> Automation {
        Automation::Thermostat(self.name.clone())
    }

    fn scale(&self) -> Scale {
        Scale::of(self.unit.as_deref())
    }

    fn mode<'a>(&self, house: &'a House) -> Option<&'a Value> {
        house.point(self.handles[1])?.series.value.as_ref()
    }

    fn is_in_mode(&self, house: &House, mode: &str) -> bool {
        matches!(self.mode(house), Some(Value::Text(text)) if text == mode)
    }

    fn target(&self, house: &House) -> f64 {
        match house.point(self.handles[0]).and_then(|dial| dial.series.value.as_ref()) {
            _ if self.is_in_mode(house, MODE_AWAY) => self.definition.away(&self.scale()),
            Some(Value::Number(target)) => *target,
            _ => self.scale().initial,
        }
    }

    /// Returns the temperatures below which the heaters go on, and above which they go off.
    fn limits(&self, house: &House) -> [f64; 2] {
        let reach = self.definition.hysteresis(&self.scale()) / 2.0;
        [-reach, reach].map(|offset| round_number(self.target(house) + offset))
    }

    /// Returns an explanation if the sensor is no longer in the thermostat's unit.
    fn changed_unit(&self, house: &House) -> Option<String> {
        let PointIds { device, point } = &self.definition.sensor;
        let present = house.settings.unit_of(house.description(device, point).ok()?)?;
        let title = || house.point_title(device, point);
        (Some(present) != self.unit.as_deref())
            .then(|| format!("{} is now in {present}: save the thermostat again", title()))
    }

    /// Returns the test for the loss of the sensor.
    fn loss(&self) -> PointTest {
        let PointIds { device, point } = &self.definition.sensor;
        PointTest::new(device, point, Comparison::Lost(true))
    }

    fn temperature(&self, house: &House, now: Now) -> Option<f64> {
        let PointIds { device, point } = &self.definition.sensor;
        match house.current_value(house.find_point(device, point).ok()?.0, now)? {
            Value::Number(degrees) if self.changed_unit(house).is_none() => Some(*degrees),
            _ => None,
        }
    }

    /// Returns the heaters, each with the value that turns it on or off.
    fn heaters(&self, house: &House, is_on: bool) -> Vec<PointTarget> {
        let with_value = |PointIds { device, point }: &PointIds| {
            let kind = house
                .description(device, point)
                .map_or(PointKind::Bool, |heater| heater.kind);
            PointTarget {
                device: device.clone(),
                point: point.clone(),
                value: heater_value(kind, is_on),
            }
        };
        self.definition.heaters.iter().map(with_value).collect()
    }

    fn plan(&self, house: &House, heater: PointTarget) -> Plan {
        let test = |ids: &PointIds, comparison| PointTest::new(&ids.device, &ids.point, comparison);
        let [_, upper] = self.limits(house);
        let loss = self.loss();

        let is_off = PointTest::new(
            &device_id(&self.name),
            MODE_ID,
            Comparison::Is(Value::Text(MODE_OFF.to_owned())),
        );
        let too_warm = test(&self.definition.sensor, Comparison::Above(upper));
        let cause = |test| Cause::of_test(test, Firmness::Absolute);

        // A contact that dies while its window is open must not let the room freeze.
        let windows = self.definition.windows.iter().map(|window| Cause {
            ends_with_sensor: true,
            ..cause(test(window, Comparison::Is(Value::Bool(true))))
        });

        Plan {
            causes: iter::once(cause(is_off))
                .chain(windows)
                .chain([loss.clone(), too_warm].map(cause))
                .collect(),
            losses: Vec::from_iter((!self.is_in_mode(house, MODE_OFF)).then_some(loss)),
            defect: self.changed_unit(house),
            duty: Some(Duty::Supervised),
            ..Plan::new(self.owner(), heater)
        }
    }

    /// Returns the target of the week's latest entry, unless that has turned the dial already.
    fn due_target(&mut self, house: &House, now: Now) -> Option<f64> {
        let calendar = house.calendar.as_ref().filter(|_| now.wall >= VALID_CLOCK_MIN)?;
        if self
            .week_due
            .is_some_and(|(due, looked)| (looked..due).contains(&now.wall))
        {
            return None;
        }

        let mut latest: Option<(i64, f64)> = None;
        let mut next = i64::MAX;
        for entry in &self.definition.week {
            let moment = entry.moment();
            let times = iter::successors(Some(now.wall - 8 * DAY), |&time| calendar.next_moment(&moment, time));
            for time in times.skip(1) {
                if time > now.wall {
                    next = next.min(time);
                    break;
                }
                latest = latest.filter(|&(later, _)| later > time).or(Some((time, entry.target)));
            }
        }
        self.week_due = Some((next, now.wall));

        let former = mem::replace(&mut self.state.week_entry, latest);
        latest.filter(|_| latest != former).map(|(_, target)| target)
    }

    /// Turns the heaters on if it is cold. Returns the thermostat's action.
    fn heat(&mut self, house: &mut House, now: Now) -> &'static str {
        let temperature = self.temperature(house, now);
        let [lower, upper] = self.limits(house);
        if let Some(degrees) = temperature.filter(|degrees| !(lower..=upper).contains(degrees)) {
            self.state.wants_heat = degrees < lower;
        }

        let heaters = self.heaters(house, true);
        let is_vetoed = |heater: &PointTarget| house.veto_against(heater, Sender::Rule).is_some();
        // A device's own timer may have turned it off, a moment before the guard that had set it.
        if mem::take(&mut self.is_turned_off) && !heaters.iter().any(is_vetoed) {
            self.state.paused_since = Some(Since::new(now));
        }
        self.state
            .paused_since
            .take_if(|since| since.left_of(PAUSE_TIME, now) <= 0);

        let is_open = |PointIds { device, point }: &PointIds| {
            let contact = house.find_point(device, point).ok();
            contact.and_then(|(handle, _)| house.current_value(handle, now)) == Some(&Value::Bool(true))
        };
        let obstacle = if self.is_in_mode(house, MODE_OFF) {
            Some(MODE_OFF)
        } else if temperature.is_none() {
            Some("lost")
        } else if self.definition.windows.iter().any(is_open) {
            Some("window")
        } else if !self.state.wants_heat {
            // Within the hysteresis, a heater that is on stays on.
            let is_on = temperature <= Some(upper) && heaters.iter().any(|heater| house.has_value(heater));
            Some(if is_on { "heating" } else { "idle" })
        } else if let Some(since) = self.state.paused_since {
            house.guards.wake_at(now.ticks + since.left_of(PAUSE_TIME, now));
            Some("paused")
        } else {
            None
        };

        let owner = self.owner();
        let mut action = "guarded";
        let mut failure = None;
        for (heater, pursuit) in heaters.iter().zip(&mut self.pursuits) {
            if obstacle.is_some() || house.veto_against(heater, Sender::Rule).is_some() {
                *pursuit = Pursuit::default();
                continue;
            }
            if let Progress::Waiting(due) = pursuit.advance(house, heater, &owner, Pace::Patient, now) {
                house.guards.wake_at(due);
            }
            action = "heating";
            failure = failure.or(pursuit
                .problem
                .map(|problem| (heater, house.describe_failure(heater, problem))));
        }

        self.watch_trouble(house, failure, now);
        let mut watches = house.guards.watches.iter();
        let is_stuck_on = watches.any(|watch| watch.plan.owner == owner && watch.problem().is_some());
        if is_stuck_on || self.trouble.is_some() {
            "failing"
        } else {
            obstacle.unwrap_or(action)
        }
    }

    fn watch_trouble(&mut self, house: &mut House, failure: Option<(&PointTarget, String)>, now: Now) {
        let since = self.trouble.take().map_or(now.ticks, |(_, since)| since);
        let Some((heater, failure)) = failure else {
            self.state.is_reported = false;
            return;
        };

        if now.ticks < since + TROUBLE_GRACE_PERIOD {
            house.guards.wake_at(since + TROUBLE_GRACE_PERIOD);
        } else if !mem::replace(&mut self.state.is_reported, true) {
            house.report_trouble(&self.owner(), heater, &failure, now);
        }
        self.trouble = Some((failure, since));
    }
}

impl House {
    /// Removes the thermostats that the settings no longer have, so that their ids are free for other virtual points.
    pub(in crate::house) fn remove_thermostats(&mut self) {
        let definitions = &self.settings.virtual_points;
        let is_gone = |name: &String| definitions.get(name).is_none_or(|it| it.thermostat.is_none());
        let removed = Vec::from_iter(self.guards.thermostats.extract_if(.., |it| is_gone(&it.name)));

        for handle in removed.into_iter().flat_map(|thermostat| thermostat.handles) {
            self.on_replay(handle, None);
            self.remove_point(handle);
            self.translator.release_handle(handle);
            self.guards.is_dirty = true;
        }
    }

    /// Adds and changes thermostats, so that they match the settings.
    pub(in crate::house) fn define_thermostats(&mut self, now: Now) {
        let settings = Arc::clone(&self.settings);
        for (name, thermostat) in settings.thermostats() {
            let definition = &settings.virtual_points[name];
            let former = self.guards.thermostats.extract_if(.., |it| it.name == *name).next();
            let handles = match &former {
                Some(former) => former.handles,
                None => [(); 4].map(|()| self.translator.reserve_handle()),
            };

            for (handle, description) in handles.into_iter().zip(definition.descriptions(name)) {
                if self.point(handle).is_none_or(|point| point.description != description) {
                    self.describe_point(handle, description);
                    self.mark_changed_unit(handle, now);
                }
            }
            let initial_target = Scale::of(definition.unit.as_deref()).initial;
            self.prepare_stored_point(handles[0], Value::Number(initial_target), now);
            self.prepare_stored_point(handles[1], Value::Text(MODE_HEAT.to_owned()), now);

            let saved = self.guards.loaded.thermostats.remove(name);
            let running = RunningThermostat {
                name: name.clone(),
                definition: thermostat.clone(),
                unit: definition.unit.clone(),
                handles,
                state: former.as_ref().map(|it| it.state.clone()).or(saved).unwrap_or_default(),
                planned_for: former.as_ref().and_then(|it| it.planned_for.clone()),
                week_due: None,
                pursuits: vec![Pursuit::default(); thermostat.heaters.len()],
                is_turned_off: false,
                has_reading: true,
                trouble: former.and_then(|it| it.trouble),
            };
            self.guards.thermostats.push(running);
        }
    }

    pub(super) fn thermostat_plans(&self) -> Vec<Plan> {
        let mut plans = Vec::new();
        for thermostat in &self.guards.thermostats {
            let heaters = thermostat.heaters(self, false).into_iter();
            plans.extend(heaters.map(|heater| thermostat.plan(self, heater)));
        }
        plans
    }

    /// Returns the points whose changes concern a thermostat.
    pub(super) fn thermostat_points(&self) -> impl Iterator<Item = PointHandle> {
        self.guards.thermostats.iter().flat_map(|thermostat| {
            let used = thermostat.definition.used_points();
            let found = used.filter_map(|ids| Some(self.find_point(&ids.device, &ids.point).ok()?.0));
            found.chain(thermostat.handles[..2].iter().copied())
        })
    }

    /// Returns each thermostat whose heater does not turn on, with an explanation.
    pub(in crate::house) fn thermostat_troubles(&self) -> impl Iterator<Item = (Automation, String)> {
        let thermostats = self.guards.thermostats.iter();
        thermostats.filter_map(|it| Some((it.owner(), it.trouble.clone()?.0)))
    }

    pub(super) fn pass_report_to_thermostats(&mut self, handle: PointHandle, source: Option<ChangeSource>) {
        let Some(Some(point)) = self.points.get(handle.0) else {
            return;
        };
        let description = &point.description;
        let is_off = point.series.value == Some(heater_value(description.kind, false));
        self.guards.are_others_awake = true;

        for thermostat in &mut self.guards.thermostats {
            let sensor = &thermostat.definition.sensor;
            thermostat.has_reading |= sensor.device == description.device && sensor.point == description.point;
            if thermostat
                .definition
                .has_heater(&description.device, &description.point)
            {
                thermostat.is_turned_off |= is_off && source == Some(ChangeSource::Device);
            }
        }
    }

    /// Pauses the thermostats whose heater a person or a rule turns off, and resumes those whose heater is turned on.
    pub(super) fn pass_command_to_thermostats(&mut self, command: &IssuedCommand, now: Now) {
        for effect in command.effects.iter().filter(|_| command.sender != Sender::Guard) {
            let is_off = !self.is_on_value(effect);
            // A rule that protects something has its own end.
            let is_demanded = self.is_demanded(effect);

            for thermostat in &mut self.guards.thermostats {
                if thermostat.definition.has_heater(&effect.device, &effect.point) && !is_demanded {
                    thermostat.state.paused_since = is_off.then(|| Since::new(now));
                    self.guards.are_others_awake = true;
                    self.guards.is_dirty = true;
                }
            }
        }
    }

    /// Lets the weeks turn the dials, and has the watches planned anew for each target that has changed.
    pub(super) fn turn_dials(&mut self, now: Now) {
        let mut thermostats = mem::take(&mut self.guards.thermostats);
        for thermostat in &mut thermostats {
            let before = thermostat.state.clone();
            if let Some(target) = thermostat.due_target(self, now) {
                self.on_report(thermostat.handles[0], Some(Value::Number(target)), now);
            }

            let target = thermostat.target(self);
            let setting = Some((target, thermostat.mode(self).cloned()));
            if setting != thermostat.planned_for {
                self.guards.is_stale = true;
                // A change of the dial takes effect at once, also within the hysteresis.
                if mem::replace(&mut thermostat.planned_for, setting).is_some() {
                    thermostat.state.paused_since = None;
                    thermostat.state.wants_heat = thermostat.temperature(self, now).is_some_and(|it| it < target);
                }
            }
            self.guards.is_dirty |= thermostat.state != before;
        }
        self.guards.thermostats = thermostats;
    }

    pub(super) fn run_thermostats(&mut self, now: Now) {
        let mut thermostats = mem::take(&mut self.guards.thermostats);
        let mut reports = Vec::new();

        for thermostat in &mut thermostats {
            let before = thermostat.state.clone();
            let action = Value::Text(thermostat.heat(self, now).to_owned());
            self.guards.is_dirty |= thermostat.state != before;
            if let Some((due, _)) = thermostat.week_due.filter(|&(due, _)| due < i64::MAX) {
                self.guards.wake_at(now.ticks + due - now.wall);
            }

            let [.., temperature_point, action_point] = thermostat.handles;
            let temperature = thermostat.temperature(self, now).map(Value::Number);
            reports.push((temperature_point, temperature, mem::take(&mut thermostat.has_reading)));

            // After a start, the sensor has time to reconnect before it is shown as lost.
            let is_undecided = self.evaluate_test(&thermostat.loss(), now) == Truth::Unknown;
            let shown = self.point(action_point).and_then(|point| point.series.value.clone());
            reports.push((action_point, shown.filter(|_| is_undecided).or(Some(action)), false));
        }
        self.guards.thermostats = thermostats;

        for (handle, value, is_fresh) in reports {
            self.set_online(handle, value.is_some(), now);
            let is_new = self
                .point(handle)
                .is_some_and(|it| it.series.value != value || !it.has_fresh_report);
            if value.is_some() && (is_fresh || is_new) {
                self.on_report(handle, value, now);
            }
        }
    }
}
