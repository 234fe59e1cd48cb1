//! Keeps points at their safe values, whatever rules, people and devices do.
//!
//! The owner's guards, the thermostats and the rules that protect something are all turned into *plans*, and a *watch*
//! carries out each plan. While a watch *holds*, its *veto* refuses contrary commands, and a *pursuit* sends the safe
//! value until the device confirms it. A *shutoff* pursues a value just once, as after a heating rule was deleted.
//!
//! Each round has two steps. [`House::review_guards`] comes before the rules, so that they meet the present vetoes.
//! [`House::pursue_guards`] comes after them, so that a rule sends its own command first.

mod plan;
mod pursuit;
mod shutoffs;
mod status;
mod thermostat;
mod timers;
mod vetoes;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::{iter, mem};

use serde::{Deserialize, Serialize};

use super::causes::ChangeSource;
use super::{House, UnsavedChanges};
use crate::devices::PointHandle;
use crate::model::Now;
use crate::model::point::Value;
use crate::model::rule::{PointTarget, PointTest};
pub(super) use plan::{Cause, Duty, Firmness, Plan, is_heating_limit};
use shutoffs::Shutoff;
use thermostat::{RunningThermostat, ThermostatState};
use timers::DeviceTimers;
pub(super) use vetoes::Sender;
use vetoes::Veto;
use watch::{Watch, WatchState};

/// The name under which the state is saved in the database. It ends with the version of its format.
const STATE_NAME: &str = "guards/1";

/// The state of all guards of a home.
#[derive(Default)]
pub(super) struct Guards {
    /// The other fields refer to the watches and the thermostats by index.
    watches: Vec<Watch>,
    thermostats: Vec<RunningThermostat>,
    vetoes: BTreeMap<usize, Veto>,
    shutoffs: Vec<Shutoff>,
    timers: DeviceTimers,
    /// The saved states of watches and thermostats, until they have been planned after a start.
    loaded: SavedGuards,

    /// The users of each point, indexed by the point's handle.
    point_users: Vec<Vec<PointUser>>,
    /// The devices that any guard or thermostat names.
    devices: BTreeSet<String>,
    /// True if the settings or the points have changed since the plans were made.
    is_stale: bool,
    /// The commands that the watches and thermostats have not heard of yet.
    issued: Vec<IssuedCommand>,
    /// The watches that must be reviewed.
    awake: BTreeSet<usize>,
    /// The watches that have been reviewed, and may now act.
    reviewed: BTreeSet<usize>,
    /// True if the thermostats and the shutoffs must be looked at.
    are_others_awake: bool,
    /// A time on the monotonic clock before which nothing is due.
    due_at: i64,
    is_dirty: bool,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct SavedGuards {
    /// By `Plan::key`.
    watches: BTreeMap<String, WatchState>,
    thermostats: BTreeMap<String, ThermostatState>,
    shutoffs: Vec<Shutoff>,
    /// The device id and point id of each point whose device may have a timer set.
    timers: Vec<(String, String)>,
}

enum PointUser {
    /// A watch tests the point.
    Sensor(usize, PointTest),
    /// The point shows whether the target of a watch is safe.
    Target(usize),
    Thermostat,
}

/// A command that has been accepted.
struct IssuedCommand {
    /// The values that it gives to points.
    effects: Vec<PointTarget>,
    by: String,
    sender: Sender,
}

/// A past moment. Only its Unix time is saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
struct Since {
    wall: i64,
    #[serde(skip)]
    ticks: i64,
}

impl Since {
    fn new(Now { wall, ticks }: Now) -> Self {
        Self { wall, ticks }
    }

    /// Places a saved moment on the monotonic clock. If the clock has been set back, it has only just passed.
    fn rebase(&mut self, now: Now) {
        self.ticks = now.ticks - (now.wall - self.wall).max(0);
    }

    /// Returns the milliseconds until `duration` has passed on either clock.
    fn left_of(self, duration: i64, now: Now) -> i64 {
        now.until(Now { wall: self.wall, ticks: self.ticks }.after(duration))
    }
}

impl Guards {
    pub(super) fn load(states: &BTreeMap<String, String>, now: Now) -> Self {
        let saved = states.get(STATE_NAME).and_then(|json| serde_json::from_str(json).ok());
        let mut loaded: SavedGuards = saved.unwrap_or_default();
        let as_saved = loaded.watches.clone();
        loaded.watches.values_mut().for_each(|state| state.rebase(now));
        // A lift that the start has ended must not return once the clock has caught up.
        let has_ended_lift = iter::zip(as_saved.values(), loaded.watches.values())
            .any(|(saved, rebased)| saved.lift.is_some() && rebased.lift.is_none());
        loaded.thermostats.values_mut().for_each(|state| state.rebase(now));

        Self {
            shutoffs: mem::take(&mut loaded.shutoffs),
            timers: DeviceTimers::load(mem::take(&mut loaded.timers)),
            loaded,
            is_stale: true,
            is_dirty: has_ended_lift,
            ..Self::default()
        }
    }

    pub(super) fn has_unsaved(&self) -> bool {
        self.is_dirty
    }

    pub(super) fn save(&mut self, unsaved: &mut UnsavedChanges) {
        if !mem::take(&mut self.is_dirty) {
            return;
        }

        let watches = self.watches.iter().filter(|watch| !watch.state.is_blank());
        let planned = watches.map(|watch| (watch.key.clone(), watch.state.clone()));
        let thermostats = self.thermostats.iter();
        let saved = SavedGuards {
            watches: planned.chain(self.loaded.watches.clone()).collect(),
            thermostats: thermostats.map(|it| (it.name.clone(), it.state.clone())).collect(),
            shutoffs: self.shutoffs.clone(),
            timers: self.timers.points(),
        };
        unsaved.set_state(STATE_NAME.to_owned(), &saved);
    }

    /// Has the plans made anew, because the settings or the points have changed.
    pub(super) fn outdate(&mut self) {
        self.is_stale = true;
    }

    /// Notes that the points of a device have changed. `is_detector` is true if one of them signals alarms.
    pub(super) fn on_described(&mut self, device: &str, is_detector: bool) {
        self.is_stale |= is_detector || self.devices.contains(device);
    }

    pub(super) fn wake_all(&mut self) {
        self.awake.extend(0..self.watches.len());
        self.are_others_awake = true;
    }

    /// Wakes everything that uses a point.
    pub(super) fn wake(&mut self, handle: PointHandle) {
        self.are_others_awake |= !self.shutoffs.is_empty();
        for user in self.point_users.get(handle.0).into_iter().flatten() {
            match user {
                PointUser::Sensor(index, _) | PointUser::Target(index) => self.awake.extend([*index]),
                PointUser::Thermostat => self.are_others_awake = true,
            }
        }
    }

    fn wake_at(&mut self, ticks: i64) {
        self.due_at = self.due_at.min(ticks);
    }

    /// Returns the milliseconds until there is something to do.
    pub(super) fn time_to_next_timer(&self, now: Now) -> i64 {
        let is_awake = self.is_stale || self.are_others_awake || !self.issued.is_empty();
        let is_awake = is_awake || !self.awake.is_empty() || !self.reviewed.is_empty();
        if is_awake {
            0
        } else {
            self.due_at.saturating_sub(now.ticks).max(0)
        }
    }

    /// Wakes what is due.
    pub(super) fn run_timers(&mut self, now: Now) {
        if now.ticks < self.due_at {
            return;
        }

        let due_times = self.watches.iter().map(|watch| watch.due_at);
        let due = due_times.clone().enumerate().filter(|&(_, due)| due <= now.ticks);
        self.awake.extend(due.map(|(index, _)| index));
        self.due_at = due_times.filter(|&due| due > now.ticks).min().unwrap_or(i64::MAX);
        self.are_others_awake = true;
    }
}

impl House {
    /// Passes on a fresh report. The point must already have the new value. `source` is `None` unless that has changed.
    pub(super) fn pass_report_to_guards(
        &mut self,
        handle: PointHandle,
        previous: Option<&Value>,
        source: Option<ChangeSource>,
    ) {
        self.pass_report_to_shutoffs(handle, source);

        let Guards { watches, point_users, awake, .. } = &mut self.guards;
        let (Some(users), Some(Some(point))) = (point_users.get(handle.0), self.points.get(handle.0)) else {
            return;
        };
        let mut concerns_thermostat = false;

        for user in users {
            match user {
                PointUser::Sensor(index, test) => {
                    let result = |value: Option<&Value>| value.map(|value| test.holds(value));
                    if result(previous) != result(point.series.value.as_ref()) {
                        awake.insert(*index);
                    }
                }
                PointUser::Target(index) => {
                    watches[*index].note_change(source, previous);
                    awake.insert(*index);
                }
                PointUser::Thermostat => concerns_thermostat = true,
            }
        }

        if concerns_thermostat {
            self.pass_report_to_thermostats(handle, source);
        }
    }

    /// Decides which watches hold.
    pub(super) fn review_guards(&mut self, now: Now) {
        if self.guards.is_stale || self.guards.are_others_awake {
            self.turn_dials(now);
        }
        if self.guards.is_stale {
            self.plan_watches(now);
        }
        if self.guards.awake.is_empty() && self.guards.issued.is_empty() {
            return;
        }

        let mut watches = mem::take(&mut self.guards.watches);
        for command in mem::take(&mut self.guards.issued) {
            for (index, watch) in watches.iter_mut().enumerate() {
                if watch.note_command(&command, self.guards.vetoes.get(&index).map(|veto| veto.firmness)) {
                    self.guards.awake.insert(index);
                }
            }
            self.pass_command_to_thermostats(&command, now);
        }

        for index in mem::take(&mut self.guards.awake) {
            watches[index].review(self, index, now);
            self.guards.reviewed.insert(index);
        }
        self.guards.watches = watches;
    }

    /// Sends the commands that are due. Returns whether there was anything to look at.
    pub(super) fn pursue_guards(&mut self, now: Now) -> bool {
        if self.guards.reviewed.is_empty() && !self.guards.are_others_awake {
            return false;
        }

        let mut watches = mem::take(&mut self.guards.watches);
        let mut may_change_timers = self.guards.are_others_awake;
        for index in mem::take(&mut self.guards.reviewed) {
            let watch = &mut watches[index];
            watch.pursue(self, index, now);
            self.guards.wake_at(watch.due_at);
            self.guards.is_dirty |= watch.take_change_of_state();
            may_change_timers |= watch.plan.longest.is_some();
        }
        self.guards.watches = watches;

        if mem::take(&mut self.guards.are_others_awake) {
            self.pursue_shutoffs(now);
            self.run_thermostats(now);
        }
        if may_change_timers {
            self.set_device_timers(now);
        }
        true
    }

    /// Replaces the watches by those that the settings and the points now call for. Each keeps its state.
    fn plan_watches(&mut self, now: Now) {
        let mut former = BTreeMap::from_iter(self.guards.watches.drain(..).map(|watch| (watch.key.clone(), watch)));
        let mut states = mem::take(&mut self.guards.loaded.watches);
        let mut former_vetoes = mem::take(&mut self.guards.vetoes);

        let plans = [self.guard_plans(), self.thermostat_plans(), self.rule_plans()];
        let mut watches = Vec::new();
        for (index, plan) in plans.into_iter().flatten().enumerate() {
            let key = plan.key();
            let watch = match former.remove(&key) {
                Some(watch) => {
                    self.guards
                        .vetoes
                        .extend(former_vetoes.remove(&watch.index).map(|veto| (index, veto)));
                    watch.with_plan(plan, index)
                }
                None => Watch::new(plan, index, states.remove(&key).unwrap_or_default()),
            };
            watches.push(watch);
        }

        for veto in former_vetoes.into_values() {
            self.wake_users_of(&veto.target);
        }
        for state in former
            .into_values()
            .map(|watch| watch.state)
            .chain(states.into_values())
        {
            self.guards.is_dirty = true;
            self.guards.shutoffs.extend(state.into_shutoff());
        }

        let devices = watches.iter().flat_map(|watch| {
            let sensors = watch.plan.tests().map(|test| test.device.clone());
            sensors.chain([watch.plan.target.device.clone()])
        });
        self.guards.devices = devices.collect();
        self.guards.watches = watches;
        self.index_guards(now);
        self.guards.awake.clear();
        self.guards.reviewed.clear();
        self.guards.wake_all();
        self.guards.is_stale = false;
    }

    /// Rebuilds `point_users`, and has the silence of the sensors watched.
    fn index_guards(&mut self, now: Now) {
        let mut point_users = Vec::from_iter(self.points.iter().map(|_| Vec::new()));
        let mut sensors = BTreeSet::new();

        for (index, watch) in self.guards.watches.iter().enumerate() {
            for test in watch.plan.tests() {
                if let Ok((handle, _)) = self.find_point(&test.device, &test.point) {
                    point_users[handle.0].push(PointUser::Sensor(index, test.clone()));
                    sensors.extend(test.is_loss().then_some(handle));
                }
            }

            let PointTarget { device, point, .. } = &watch.plan.target;
            let own = self.find_point(device, point).ok().map(|(handle, _)| handle);
            let state = self.find_state_point(device, point).map(|(handle, _)| handle);
            for handle in BTreeSet::from_iter(own.into_iter().chain(state)) {
                point_users[handle.0].push(PointUser::Target(index));
            }
        }

        for handle in self.thermostat_points() {
            point_users[handle.0].push(PointUser::Thermostat);
        }
        self.guards.point_users = point_users;
        self.watch_cadences(&sensors, now);
    }
}
