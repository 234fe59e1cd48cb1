//! Tests `House` in virtual time, with a disk that fails, a process that crashes and a wall clock that steps. Times are
//! in milliseconds.

mod alarms;
mod duties;
mod guards;
mod household;
mod likeness;
mod notifications;
mod precedence;
mod restoring;
mod rules;
mod thermostat;
mod triggers;
mod units;
mod virtual_points;
mod year;
mod year_guards;
mod year_heating;

use std::collections::BTreeMap;

use rand::{RngExt as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus;
use serde_json::json;

use super::*;
use crate::model::command::{Command, CommandState, Order};
use crate::model::point::Value;
use crate::model::rule::Rule;
use crate::model::settings::{Key, Role};

const START: Now = Now { wall: 1_800_000_000_000, ticks: 0 };

/// A house, with a simulation of the thread that drives it and of its database.
struct SimulatedHouse {
    house: House,
    now: Now,
    /// The saved state from which a restart builds the house.
    disk: SavedHouse,
    /// The commands in the database, by id.
    commands: BTreeMap<String, Command>,
    /// The wall-clock time and value of each stored reading.
    readings: Vec<(i64, Value)>,
    /// The number of starts so far.
    boots: u64,
    /// The time in ticks and the payload of each published command.
    published: Vec<(i64, String)>,
}

impl SimulatedHouse {
    /// Returns a house with the device `d`: a number, a sensor that expires after a minute, a button, a siren, and
    /// a motion sensor that turns off after 30 s.
    fn new() -> Self {
        // The keys are Home Assistant's abbreviations: `stat_t` is the state topic, `cmd_t` the command topic, `t` a
        // trigger's topic, `exp_aft` the seconds until a value expires, and `off_dly` those until it turns off.
        let descriptions = [
            (
                "number/d/n",
                json!({"stat_t": "n", "cmd_t": "n/set", "min": 0, "max": 1e9}),
            ),
            ("sensor/d/t", json!({"stat_t": "t", "unit_of_meas": "K", "exp_aft": 60})),
            (
                "device_automation/d/b",
                json!({"atype": "trigger", "t": "b", "type": "press", "stype": "b"}),
            ),
            ("button/d/siren", json!({"cmd_t": "siren"})),
            ("binary_sensor/d/m", json!({"stat_t": "m", "off_dly": 30})),
        ];
        let descriptions = descriptions.map(|(path, mut json)| {
            json["dev"] = json!({"ids": "d"});
            (format!("homeassistant/{path}/config"), json.to_string().into())
        });

        let disk = SavedHouse {
            descriptions: descriptions.into(),
            ..SavedHouse::default()
        };

        let mut world = Self {
            house: House::default(),
            now: START,
            disk,
            commands: BTreeMap::new(),
            readings: Vec::new(),
            boots: 0,
            published: Vec::new(),
        };
        world.restart();
        world
    }

    /// Replaces the house with a new one that knows only the saved state. Commands that awaited a report become
    /// unconfirmed.
    fn restart(&mut self) {
        let open = self
            .commands
            .values_mut()
            .filter(|command| command.state == CommandState::Sent);
        open.for_each(|command| command.state = CommandState::Unconfirmed);

        self.boots += 1;
        self.house = House::new(self.disk.clone(), self.boots, self.now);
        self.house.set_connected(true);
    }

    /// Installs a rule that presses the siren's button on the trigger `when`.
    fn put_rule(&mut self, when: serde_json::Value) {
        let mut rule = json!({"then": {"device": "d", "point": "button.siren", "value": "press"}});
        rule["when"] = when;
        let rule: Rule = serde_json::from_value(rule).unwrap();

        rule.check("r", &self.disk.settings, &self.house).unwrap();
        self.disk.settings.rules.insert("r".to_owned(), rule);
        self.house.set_settings(self.disk.settings.clone(), self.now);
    }

    /// Copies the unsaved commands and points to the disk, without notifying the house.
    fn write_to_disk(&mut self) {
        let unsaved = self.house.collect_unsaved();
        self.commands.extend(
            unsaved
                .commands
                .iter()
                .map(|command| (command.id.clone(), command.clone())),
        );
        for saved in unsaved.points.values() {
            self.disk.points.retain(|old| old.series.id != saved.series.id);
            self.disk.points.push(saved.clone());
        }
    }

    /// Simulates a successful commit that takes `milliseconds`, and publishes the commands that waited for it.
    fn commit(&mut self, milliseconds: i64) {
        self.write_to_disk();
        self.now = self.now.after(milliseconds);
        self.readings.extend(
            self.house
                .on_saved(self.now)
                .readings
                .into_iter()
                .map(|(_, at, value)| (at, value)),
        );
        self.publish();
    }

    fn publish(&mut self) {
        self.published.extend(
            self.house
                .take_outbox()
                .into_iter()
                .map(|outgoing| (self.now.ticks, outgoing.message.payload)),
        );
    }

    /// Advances the time by `after`, delivers a message, and commits.
    fn receive(&mut self, after: i64, topic: &str, payload: &str, fresh: bool) {
        self.now = self.now.after(after);
        self.house.receive(topic, payload.as_bytes(), fresh, self.now);
        self.commit(0);
    }

    /// Requests a command that sets the number to `n`, with `n` as its id. Returns true if the command is new, and
    /// false if the request repeats an earlier one.
    fn submit_order(&mut self, n: u32, expires_at: i64) -> Result<bool, Error> {
        let id = n.to_string();
        let order = Order {
            device: "d".to_owned(),
            point: "number.n".to_owned(),
            value: Value::Number(n.into()),
            expires_at: Some(expires_at),
        };
        self.house
            .submit_order(&id, order, &owner_key(), self.commands.get(&id), self.now)
    }

    /// Writes to the disk, and returns the state of the command with the id `n`.
    fn command_state(&mut self, n: u32) -> CommandState {
        self.write_to_disk();
        self.commands[&n.to_string()].state
    }

    fn sensor(&self) -> crate::model::view::PointView {
        self.house
            .device("d", &owner_key(), self.now)
            .unwrap()
            .points
            .remove("sensor.t")
            .unwrap()
    }
}

fn owner_key() -> Key {
    Key {
        name: "owner".to_owned(),
        role: Role::Owner,
        devices: None,
        expires_at: None,
    }
}

/// Runs a seeded mix of commands, commits, failures, restarts and clock steps, and asserts that no command is published
/// late or twice. Returns the final state of each command.
fn run_chaos(seed: u64) -> Vec<CommandState> {
    let mut world = SimulatedHouse::new();
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    // For each command: its `expires_at` on the wall clock, and its real deadline in ticks, which is known once the
    // house has accepted it.
    let mut orders: Vec<(i64, i64)> = Vec::new();

    for _ in 0..300 {
        let recent = random.random_range(orders.len().saturating_sub(4)..orders.len().max(1));
        match random.random_range(0..16) {
            kind @ 0..6 => {
                // Half of the requests repeat a recent command.
                let n = if kind < 3 || orders.is_empty() {
                    orders.len()
                } else {
                    recent
                };
                if n == orders.len() {
                    orders.push((world.now.wall + random.random_range(-100..3000), i64::MIN));
                }
                if world.submit_order(n as u32, orders[n].0) == Ok(true) {
                    orders[n].1 = world.now.ticks + orders[n].0 - world.now.wall;
                }
            }
            6..9 => world.commit([0, 4, 4, 2500][random.random_range(0..4)]),
            9 => {
                // A failed commit may have reached the disk.
                if random.random_bool(0.5) {
                    world.write_to_disk();
                }
                world.house.on_save_failed(world.now);
            }
            10 => {
                if random.random_bool(0.5) {
                    world.write_to_disk();
                }
                world.restart();
            }
            // The wall clock steps by up to 5 s, or by up to 5000 s.
            11 => world.now.wall += random.random_range(-5000..5000) * [1, 1000][recent % 2],
            12 => world.now = world.now.after(random.random_range(0..1500)),
            13 => world.house.expire_commands(world.now),
            14 => world.house.set_connected(random.random_bool(0.7)),
            _ => world
                .house
                .receive("n", recent.to_string().as_bytes(), random.random_bool(0.7), world.now),
        }
        world.publish();
    }

    world.write_to_disk();
    for (n, &(_, deadline)) in orders.iter().enumerate() {
        let times: Vec<_> = world
            .published
            .iter()
            .filter(|(_, payload)| *payload == n.to_string())
            .collect();
        let state = world.commands.get(&n.to_string()).map(|command| command.state);
        assert!(times.len() <= 1, "seed {seed}: {n} was published twice");
        assert!(
            times.iter().all(|(ticks, _)| *ticks < deadline),
            "seed {seed}: {n} was published late"
        );

        let is_consistent = match state {
            None | Some(CommandState::Expired | CommandState::Refused) => times.is_empty(),
            Some(CommandState::Confirmed) => !times.is_empty(),
            Some(CommandState::Sent | CommandState::Unconfirmed) => true,
            Some(CommandState::Accepted | CommandState::Unknown) => false,
        };
        assert!(
            is_consistent,
            "seed {seed}: {n} is {state:?}, and was published {} times",
            times.len()
        );
    }

    world.commands.values().map(|command| command.state).collect()
}

#[test]
fn crashes_repeats_and_clock_steps_never_publish_late_or_twice() {
    let seeds = std::env::var("HOME_TEST_SEEDS").map_or(hearsay_testing::size(60, 200), |seeds| seeds.parse().unwrap());
    let states: Vec<_> = (0..seeds).flat_map(run_chaos).collect();
    for state in [
        CommandState::Sent,
        CommandState::Confirmed,
        CommandState::Unconfirmed,
        CommandState::Expired,
        CommandState::Refused,
    ] {
        assert!(
            states.iter().filter(|&&other| other == state).count() >= 10,
            "few commands end as {state:?}"
        );
    }
}

#[test]
fn a_command_is_published_after_its_commit_and_only_a_fresh_report_confirms_it() {
    let mut world = SimulatedHouse::new();
    assert_eq!(world.submit_order(7, START.wall + 1000), Ok(true));
    assert_eq!(world.house.take_outbox(), []);

    world.commit(4);
    assert_eq!(world.published, [(4, "7".to_owned())]);

    world.receive(1, "n", "7", false);
    world.receive(1, "n", "8", true);
    assert_eq!(world.command_state(7), CommandState::Sent);
    world.receive(1, "n", "7.0", true);
    assert_eq!(world.command_state(7), CommandState::Confirmed);
}

#[test]
fn a_commit_that_reaches_the_deadline_expires_the_command() {
    for (duration, state, published) in [(999, CommandState::Sent, 1), (1000, CommandState::Expired, 0)] {
        let mut world = SimulatedHouse::new();
        world.submit_order(7, START.wall + 1000).unwrap();
        // Setting the wall clock back by an hour must not extend the deadline.
        world.now.wall -= 3_600_000;
        world.commit(duration);
        assert_eq!((world.command_state(7), world.published.len()), (state, published));
    }
}

#[test]
fn an_unchanged_value_is_stored_every_15_minutes_and_times_never_collide() {
    let mut world = SimulatedHouse::new();
    for (after, value) in [
        (0, "1"),
        (0, "2"),
        (0, "3"),
        (10, "3"),
        (899_991, "3"),
        (1, "3"),
        (5, "nan"),
        (5, "3"),
    ] {
        world.receive(after, "t", value, true);
    }

    world.now.wall = START.wall - 50;
    world.receive(0, "t", "4", true);

    // Readings within the same millisecond are stored 1 ms apart. 15 minutes are 900,000 ms.
    let expected = [(0, 1.0), (1, 2.0), (2, 3.0), (900_002, 3.0), (900_012, 3.0), (-50, 4.0)];
    assert_eq!(
        world.readings,
        expected.map(|(at, number)| (START.wall + at, Value::Number(number)))
    );
}

#[test]
fn a_replay_sets_the_value_only_and_silence_counts_across_restarts() {
    let mut world = SimulatedHouse::new();
    world.receive(0, "t", "1", false);
    let sensor = world.sensor();
    assert_eq!(
        (sensor.value, sensor.at, sensor.available),
        (Some(Value::Number(1.0)), None, false)
    );
    assert_eq!(world.readings, []);

    world.receive(0, "t", "2", true);
    // The embedded MQTT broker has retained the older value.
    world.disk.retained.push(("t".to_owned(), "1".into()));
    // One millisecond before the sensor expires.
    world.now = world.now.after(59_999);
    world.restart();
    let sensor = world.sensor();
    assert_eq!(
        (sensor.value, sensor.at, sensor.available),
        (Some(Value::Number(2.0)), Some(START.wall), true)
    );

    let mut cursor = StreamCursor::default();
    assert_eq!(
        world.house.changed_devices(&mut cursor, &owner_key(), world.now).len(),
        1
    );
    world.house.expire_points(world.now);
    assert!(
        world
            .house
            .changed_devices(&mut cursor, &owner_key(), world.now)
            .is_empty()
    );
    world.house.expire_points(world.now.after(1));
    assert!(
        !world
            .house
            .changed_devices(&mut cursor, &owner_key(), world.now.after(1))[0]
            .points["sensor.t"]
            .available
    );
}

#[test]
fn a_rule_runs_on_edges_and_events_at_most_once_a_second() {
    let times = |world: &SimulatedHouse| world.published.iter().map(|(ticks, _)| *ticks).collect::<Vec<_>>();

    let mut world = SimulatedHouse::new();
    world.put_rule(json!({"device": "d", "point": "sensor.t", "above": 5}));
    for (after, value) in [
        (0, "5"),
        (1000, "6"),
        (1000, "7"),
        (0, "1"),
        (0, "8"),
        (0, "1"),
        (999, "9"),
        (0, "1"),
    ] {
        world.receive(after, "t", value, true);
    }
    world.receive(5000, "t", "9", false);
    assert_eq!(times(&world), [1000, 2000]);

    let mut world = SimulatedHouse::new();
    world.put_rule(json!({"device": "d", "point": "device_automation.b", "is": true}));
    for (after, fresh) in [(0, true), (999, true), (1, true), (2000, false)] {
        world.receive(after, "b", "x", fresh);
    }
    assert_eq!(times(&world), [0, 1000]);
}

#[test]
fn a_rule_whose_trigger_waited_too_long_publishes_nothing() {
    let mut world = SimulatedHouse::new();
    world.put_rule(json!({"device": "d", "point": "sensor.t", "below": 0}));
    world.house.receive("t", b"-1", true, START);
    // The commit takes the whole lifetime of a command.
    world.commit(10_000);
    world.write_to_disk();
    assert_eq!(
        world.commands.values().map(|command| command.state).collect::<Vec<_>>(),
        [CommandState::Expired]
    );
    assert_eq!(world.published, []);
}

#[test]
fn off_delay_counts_from_the_last_report_and_records_nothing_after_a_replay() {
    // Advances the time. Returns whether motion is on, and the time of its last report since the start.
    let tick = |world: &mut SimulatedHouse, after| {
        world.now = world.now.after(after);
        world.house.expire_points(world.now);
        world.commit(0);
        let motion = &world.house.device("d", &owner_key(), world.now).unwrap().points["binary_sensor.m"];
        (
            motion.value == Some(Value::Bool(true)),
            motion.at.map(|at| at - START.wall),
        )
    };

    let mut world = SimulatedHouse::new();
    world.put_rule(json!({"device": "d", "point": "binary_sensor.m", "is": false}));
    world.receive(0, "m", "ON", false);
    assert_eq!(tick(&mut world, 0), (false, None));
    assert_eq!((world.readings.len(), world.published.len()), (0, 0));

    world.receive(0, "m", "ON", true);
    world.receive(20_000, "m", "ON", true);
    assert_eq!(tick(&mut world, 29_999), (true, Some(20_000)));
    assert_eq!(tick(&mut world, 1), (false, Some(20_000)));
    assert_eq!(
        world.readings,
        [
            (START.wall, Value::Bool(true)),
            (START.wall + 50_000, Value::Bool(false))
        ]
    );
    assert_eq!(world.published, [(50_000, "PRESS".to_owned())]);
}

#[test]
fn a_replay_uses_up_a_trigger_only_across_a_restart() {
    for (restart, runs) in [("never", 1), ("after the replay", 0), ("before the replay", 0)] {
        let mut world = SimulatedHouse::new();
        world.put_rule(json!({"device": "d", "point": "sensor.t", "above": 5}));
        world.receive(0, "t", "1", true);
        if restart == "before the replay" {
            world.restart();
        }
        world.receive(0, "t", "9", false);
        if restart == "after the replay" {
            world.restart();
        }
        assert_eq!(world.published, []);
        world.receive(2000, "t", "9", true);
        world.receive(2000, "t", "9", true);
        assert_eq!(world.published.len(), runs, "{restart}");
    }
}
