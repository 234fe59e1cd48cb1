//! Runs the automation rules of a home.
//!
//! Reports from devices and timers only *wake* the rules that they concern. [`House::run_rules`] then evaluates those
//! rules, once all values of a message are known.

mod actions;
mod conditions;
mod duties;
mod endings;
mod entry;
mod episodes;
mod goals;
mod holds;
mod logbook;
mod progress;
mod reached;
mod restoring;
mod status;
mod triggers;
mod units;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use super::causes::{ChangeSource, RuleChain};
use super::commands::UnconfirmedReason;
use super::guards::Sender;
use super::{House, UnsavedChanges};
use crate::devices::PointHandle;
use crate::model::command::{Automation, Command};
use crate::model::point::{Description, Value};
use crate::model::rule::{Action, PointDescriptions};
use crate::model::{Error, Now};
pub(super) use conditions::{Truth, VALID_CLOCK_MIN};
use entry::RuleEntry;
pub(super) use goals::{SILENT_TRIES_MAX, TROUBLE_GRACE_PERIOD, retry_delay};
pub(super) use holds::HoldLedger;
pub(super) use status::bool_labels;
pub(super) use triggers::RECONNECT_WAIT;

/// The prefix of the name under which a rule's progress is saved in the database.
const STATE_PREFIX: &str = "rule/";

/// The change in the offset between the wall clock and the ticks that counts as a clock step, in milliseconds.
const CLOCK_STEP_MIN: i64 = 500;

/// The most rounds in which rules and virtual points may wake each other within one call to the house.
const ROUNDS_MAX: usize = 100;

/// The run of a rule that has issued a command.
#[derive(Clone)]
pub(super) struct CommandOrigin {
    rule: String,
    /// The serial number of the run.
    serial: u64,
    /// The names of the rules that have led to the command, ending with `rule`.
    pub(super) chain: RuleChain,
    purpose: CommandPurpose,
}

/// The reason for which a rule issues a command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CommandPurpose {
    Ordinary,
    /// The rule acts because a point is lost.
    Safeguard,
    /// The rule has `restore`, so the command will be undone.
    Temporary,
    /// The command undoes a temporary one.
    Restoration,
    /// The command belongs to no run. It keeps a point safe, or is a thermostat's.
    Guard,
}

impl CommandOrigin {
    pub(super) fn sender(&self) -> Sender {
        match self.purpose {
            CommandPurpose::Restoration => Sender::Restoration,
            CommandPurpose::Guard => Sender::Guard,
            _ => Sender::Rule,
        }
    }
}

impl CommandPurpose {
    /// Returns whether the command is meant to last, unlike those that are undone or that undo.
    fn is_lasting(self) -> bool {
        matches!(self, Self::Ordinary | Self::Safeguard | Self::Guard)
    }
}

/// News about a command.
pub(super) enum CommandEvent {
    /// The command has been accepted, and will be published.
    Issued {
        command: Command,
        /// The id of a lamp's point that the command also turns on.
        turns_on: Option<String>,
        origin: Option<CommandOrigin>,
    },
    /// A command of a rule has reached its final state. The `UnconfirmedReason` explains the state `Unconfirmed`.
    Ended(Command, CommandOrigin, Option<UnconfirmedReason>),
}

/// The way in which a rule uses a point.
#[derive(Clone, Copy)]
enum PointUse {
    /// The test with this number in `Rule::point_tests` tests the point.
    Test(usize),
    /// A goal of the rule sets the point.
    Goal,
}

/// All rules of a home, with their state.
#[derive(Default)]
pub(super) struct RuleEngine {
    /// The rules, sorted by name. The other fields refer to them by index.
    entries: Vec<RuleEntry>,
    /// The entries that use each point, indexed by the point's handle.
    point_users: Vec<Vec<(usize, PointUse)>>,
    /// The devices that any rule names.
    devices: BTreeSet<String>,
    /// True if the points of those devices have changed since `point_users` was built.
    is_index_stale: bool,
    /// The entries that must be evaluated.
    awake: BTreeSet<usize>,
    /// The entries whose progress is not saved.
    dirty: BTreeSet<usize>,
    /// A time in ticks before which no entry is due.
    next_due_at: i64,
    /// The wall clock minus the ticks.
    clock_offset: i64,
}

impl PointDescriptions for House {
    fn description(&self, device: &str, point: &str) -> Result<&Description, Error> {
        self.find_point(device, point).map(|(_, point)| &point.description)
    }

    fn check_command(&self, device: &str, point: &str, value: &Value) -> Result<(), Error> {
        self.encode_command(device, point, value).map(drop)
    }
}

impl RuleEngine {
    fn position(&self, name: &str) -> Option<usize> {
        self.entries
            .binary_search_by(|entry| entry.name.as_str().cmp(name))
            .ok()
    }

    /// Returns the points that a running rule with `keep`, but without `restore`, turns on, such as the heater of a
    /// thermostat.
    fn regulated_points(&self) -> BTreeSet<(String, String)> {
        let is_regulating = |entry: &&RuleEntry| entry.rule.keep && !entry.rule.restore && !entry.rule.paused;
        let steps = self.entries.iter().filter(is_regulating).flat_map(|entry| &entry.steps);

        steps
            .filter_map(Action::target)
            .filter(|target| target.value == Value::Bool(true))
            .map(|target| (target.device.clone(), target.point.clone()))
            .collect()
    }

    /// Notes that the points of a device have changed.
    pub(super) fn on_described(&mut self, device: &str) {
        self.is_index_stale |= self.devices.contains(device);
    }

    /// Wakes the rules that use a point.
    pub(super) fn wake(&mut self, handle: PointHandle) {
        self.awake.extend(
            self.point_users
                .get(handle.0)
                .into_iter()
                .flatten()
                .map(|(index, _)| index),
        );
    }

    /// Wakes the rules without `keep` that wait for a guard.
    pub(super) fn wake_postponed(&mut self) {
        let entries = self.entries.iter().enumerate();
        self.awake.extend(
            entries
                .filter(|(_, entry)| entry.progress.is_postponed)
                .map(|(index, _)| index),
        );
    }

    pub(super) fn wake_all(&mut self) {
        self.awake.extend(0..self.entries.len());
    }

    pub(super) fn has_unsaved(&self) -> bool {
        !self.dirty.is_empty()
    }

    pub(super) fn save(&mut self, unsaved: &mut UnsavedChanges) {
        for entry in mem::take(&mut self.dirty).into_iter().map(|index| &self.entries[index]) {
            unsaved.set_state(format!("{STATE_PREFIX}{}", entry.name), &entry.progress);
        }
    }

    /// Rebuilds `point_users` and `devices`, checks each rule against the present points, and wakes all rules.
    fn rebuild_index(&mut self, house: &House) {
        self.point_users = vec![Vec::new(); house.points.len()];
        self.devices.clear();

        for (index, entry) in self
            .entries
            .iter_mut()
            .enumerate()
            .filter(|(_, entry)| !entry.rule.paused)
        {
            self.devices.extend(entry.points().map(|(device, _)| device.clone()));
            entry.check_points(house);

            let mut add_user = |device: &str, point: &str, point_use| {
                if let Ok((handle, _)) = house.find_point(device, point) {
                    self.point_users[handle.0].push((index, point_use));
                }
            };
            for (number, (_, test)) in entry.rule.point_tests().enumerate() {
                add_user(&test.device, &test.point, PointUse::Test(number));
            }

            if entry.rule.keep {
                for target in entry.steps.iter().filter_map(Action::target) {
                    add_user(&target.device, &target.point, PointUse::Goal);
                    // Setting a point of a lamp may also turn the lamp on, so the rule uses its on/off point too.
                    if let Some(lamp) = house.lamp_turned_on_by(target) {
                        add_user(&target.device, &lamp, PointUse::Goal);
                    }
                }
            }
        }

        self.is_index_stale = false;
        self.wake_all();
    }

    /// Passes the house's news about commands to the rules, and wakes those that are affected.
    fn dispatch_events(&mut self, house: &mut House, now: Now) {
        for event in mem::take(&mut house.rule_events) {
            match event {
                CommandEvent::Issued { command, turns_on, origin } => {
                    if origin.as_ref().is_none_or(|origin| origin.purpose.is_lasting()) {
                        house.override_claims(&command, turns_on.as_ref(), origin.as_ref());
                    }

                    // A command that comes from no rule counts as later than every run.
                    let (serial, purpose) = origin.map_or((u64::MAX, CommandPurpose::Ordinary), |origin| {
                        (origin.serial, origin.purpose)
                    });
                    let target = command.target();
                    let is_protective = purpose == CommandPurpose::Guard || house.is_demanded(&target);
                    let protector = Automation::parse(&command.by).filter(|_| is_protective);

                    for (index, entry) in self.entries.iter_mut().enumerate() {
                        if protector.as_ref().is_some_and(|owner| entry.outlasts(&target, owner)) {
                            continue;
                        }

                        let has_yielded = entry.yield_to_command(house, &command, turns_on.as_ref(), serial, purpose);
                        let has_ended =
                            purpose == CommandPurpose::Safeguard && entry.yield_to_safeguard(house, &command, now);
                        if has_yielded || has_ended {
                            self.awake.insert(index);
                        }
                    }
                }
                CommandEvent::Ended(_, origin, _) if origin.purpose == CommandPurpose::Guard => {}
                CommandEvent::Ended(command, origin, reason) if origin.purpose == CommandPurpose::Restoration => {
                    house.on_restoration_try_ended(&command, reason, now);
                    self.awake.extend(self.position(&origin.rule));
                }
                CommandEvent::Ended(command, origin, reason) => {
                    if let Some(index) = self.position(&origin.rule) {
                        self.entries[index].on_command_ended(house, &command, reason, origin.serial, now);
                        self.awake.insert(index);
                    }
                }
            }
        }
    }

    /// Evaluates the rules that are awake, until none is awake any more. Earlier values are restored last, so that a
    /// rule that wants something else for the same point goes first.
    fn run(&mut self, house: &mut House, now: Now) {
        self.dispatch_events(house, now);

        while !self.awake.is_empty() {
            let mut awake = Vec::from_iter(mem::take(&mut self.awake));
            for &index in &awake {
                // An error names rules that trigger each other in a loop. Setting `loop_of` stops each of them.
                if let Err(loop_names) = self.entries[index].evaluate(house, now) {
                    for member in Vec::from_iter(loop_names.iter().filter_map(|name| self.position(name))) {
                        self.entries[member].progress.loop_of.clone_from(&loop_names);
                        self.dirty.insert(member);
                    }
                }
            }
            self.dispatch_events(house, now);

            // If several rules wait for one device, the rule with the latest run sends its command first, and the
            // others yield to it. An episode is a period throughout which the conditions of a rule with `keep` hold.
            awake.sort_by_key(|&index| {
                Reverse(
                    self.entries[index]
                        .progress
                        .episode
                        .as_ref()
                        .map(|episode| episode.serial),
                )
            });
            for index in awake {
                let entry = &mut self.entries[index];
                entry.pursue_goals(house, now);
                self.next_due_at = self.next_due_at.min(entry.due_at);
                if mem::take(&mut entry.is_dirty) {
                    self.dirty.insert(index);
                    if entry.rule.restore {
                        house.holds.wake();
                    }
                }
                self.dispatch_events(house, now);
            }
        }

        if house.holds.due_at <= now.ticks {
            self.review_holds(house, now);
        }
    }
}

impl House {
    /// Takes the rules out of the house while `work` runs, so that it can borrow both mutably.
    fn with_rules(&mut self, work: impl FnOnce(&mut RuleEngine, &mut Self)) {
        let mut rules = mem::take(&mut self.rules);
        work(&mut rules, self);
        self.rules = rules;
    }

    /// Rebuilds the index from points to rules if it is out of date.
    fn index_rules(&mut self) {
        if self.rules.is_index_stale {
            self.with_rules(|rules, house| rules.rebuild_index(house));
            self.guards.outdate();
        }
    }

    /// Starts the rules of the settings with their saved progress.
    pub(super) fn load_rules(&mut self, states: &BTreeMap<String, String>, now: Now) {
        let settings = std::sync::Arc::clone(&self.settings);
        let rules = &settings.rules;
        self.holds = HoldLedger::load(states);

        for (key, json) in states {
            let Some(name) = key.strip_prefix(STATE_PREFIX) else {
                continue;
            };
            let Some((rule, progress)) = rules.get(name).zip(serde_json::from_str(json).ok()) else {
                self.unsaved.remove_state(key.clone());
                continue;
            };

            let mut entry = RuleEntry::new(name, rule, progress, now);
            self.last_run_serial = entry
                .progress
                .runs
                .iter()
                .map(|record| record.serial)
                .fold(self.last_run_serial, u64::max);
            for serial in entry.progress.interrupted_runs() {
                entry.fail_action(
                    self,
                    serial,
                    "the module restarted before the device confirmed, but it may have acted",
                    now,
                );
            }
            self.rules.entries.push(entry);
        }

        self.rules.clock_offset = now.wall - now.ticks;
        self.update_rules(now);
    }

    /// Applies new settings to the rules. Rules that still exist keep their progress.
    pub(super) fn update_rules(&mut self, now: Now) {
        self.calendar = self.settings.place.calendar();
        self.rules.save(&mut self.unsaved);
        self.holds.wake();

        let formerly_regulated = self.rules.regulated_points();
        let rules = &self.settings.rules;
        let mut entries = mem::take(&mut self.rules.entries);
        for RuleEntry { name, .. } in entries.extract_if(.., |entry| !rules.contains_key(&entry.name)) {
            self.unsaved.remove_state(format!("{STATE_PREFIX}{name}"));
        }

        let mut unchanged = BTreeSet::new();
        for (index, (name, rule)) in rules.iter().enumerate() {
            if entries.get(index).is_none_or(|entry| entry.name != *name) {
                entries.insert(index, RuleEntry::new(name, rule, Default::default(), now));
            }
            let has_changed = entries[index].update(self, rule);
            if !has_changed {
                unchanged.insert(name);
            }
        }

        // Editing or deleting one rule of a stopped loop resumes all rules of that loop.
        for entry in entries
            .iter_mut()
            .filter(|entry| entry.progress.loop_of.iter().any(|name| !unchanged.contains(name)))
        {
            entry.resume();
        }

        self.rules = RuleEngine {
            entries,
            is_index_stale: true,
            clock_offset: self.rules.clock_offset,
            ..RuleEngine::default()
        };

        for (device, point) in formerly_regulated.difference(&self.rules.regulated_points()) {
            self.forget_earlier_on(device, point);
        }
    }

    /// Passes a fresh report to the rules that use the point. The point must already have the new value. `source` is
    /// `None` unless the value has changed.
    pub(super) fn pass_report_to_rules(
        &mut self,
        handle: PointHandle,
        previous: Option<&Value>,
        source: Option<ChangeSource>,
    ) {
        self.pass_report_to_holds(handle, source);

        self.index_rules();
        let RuleEngine { entries, point_users: users, awake, .. } = &mut self.rules;
        let (Some(users), Some(Some(point))) = (users.get(handle.0), self.points.get(handle.0)) else {
            return;
        };

        for &(index, point_use) in users {
            let must_evaluate = match point_use {
                PointUse::Test(number) => entries[index].on_report(number, handle, point, previous),
                PointUse::Goal => entries[index].on_goal_report(point, source),
            };
            if must_evaluate {
                awake.insert(index);
            }
        }
    }

    /// Arms the rules whose `when` a replayed value makes true, so that the next fresh report still triggers them.
    pub(super) fn arm_rules(&mut self, handle: PointHandle, previous: Option<&Value>, value: &Value) {
        self.index_rules();
        for &(index, point_use) in self.rules.point_users.get(handle.0).into_iter().flatten() {
            if let PointUse::Test(number) = point_use {
                self.rules.entries[index].arm(number, previous, value);
            }
        }
    }

    /// Evaluates the rules that have been woken, and lets them act.
    ///
    /// Virtual points are computed between the rounds, and may wake further rules. Rules that wake each other
    /// for ever are stopped as a loop, and `ROUNDS_MAX` only keeps a long cascade from delaying everything else.
    pub(super) fn run_rules(&mut self, now: Now) {
        self.holds.broker_returned_at.get_or_insert(now.ticks);

        for round in 0.. {
            if self.virtual_points.has_work() {
                self.update_virtual_values(now);
            }

            self.index_rules();
            self.review_guards(now);
            let is_idle = self.rules.awake.is_empty() && self.rule_events.is_empty() && self.holds.due_at > now.ticks;
            if round == ROUNDS_MAX || (is_idle && !self.pursue_guards(now)) {
                return;
            }
            if !is_idle {
                self.with_rules(|rules, house| rules.run(house, now));
            }
        }
    }

    /// Runs the rules whose time has come.
    pub(super) fn run_timers(&mut self, now: Now) {
        let rules = &mut self.rules;
        if (now.wall - now.ticks - rules.clock_offset).abs() >= CLOCK_STEP_MIN {
            rules.clock_offset = now.wall - now.ticks;
            rules.entries.iter_mut().for_each(|entry| entry.on_clock_step(now));
            rules.wake_all();
            self.holds.wake();
            self.guards.wake_all();
        }
        self.guards.run_timers(now);

        if now.ticks >= rules.next_due_at {
            let due_times = rules.entries.iter().map(|entry| entry.due_at);
            rules.awake.extend(
                due_times
                    .clone()
                    .enumerate()
                    .filter(|&(_, due)| due <= now.ticks)
                    .map(|(index, _)| index),
            );
            rules.next_due_at = due_times.filter(|&due| due > now.ticks).min().unwrap_or(i64::MAX);
        }

        self.run_rules(now);
    }

    /// Returns the milliseconds until a rule has something to do.
    pub(super) fn time_to_next_timer(&self, now: Now) -> i64 {
        let is_idle = self.rules.awake.is_empty() && self.rule_events.is_empty() && !self.virtual_points.has_work();
        if is_idle {
            self.rules
                .next_due_at
                .min(self.holds.due_at)
                .saturating_sub(now.ticks)
                .clamp(0, self.guards.time_to_next_timer(now))
        } else {
            0
        }
    }
}
