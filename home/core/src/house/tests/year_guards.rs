//! The guards of the simulated year: a boiler with limits on its temperature and its time, water that must stay closed
//! during a leak, and a stove with a thermostat. Rival rules, people, buttons and power cuts all turn them on.
//!
//! The referee keeps its own record of what the sensors have said, and shares no code with the guards under test. Times
//! are ticks.

use std::cell::RefCell;
use std::rc::Rc;

use hearsay_testing::size;
use rand::{RngExt as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus;
use serde_json::json;

use super::household::{HOUR, Household, MINUTE, condition, set_plug};
use crate::model::command::{CommandState, DEFAULT_LIFETIME};

const GUARDED: [&str; 3] = ["boiler", "water", "stove"];

/// The sensors of the boiler and of the stove, each with the temperature above which that must be off.
const PROBES: [(&str, f64); 2] = [("tank", 60.0), ("room", 20.5)];

const BOILER_LONGEST: i64 = 2 * HOUR;

const SILENCE_MAX: i64 = 5 * HOUR;

pub(super) struct Guarding {
    random: Xoshiro256PlusPlus,
    referee: Rc<RefCell<Referee>>,
}

#[derive(Default)]
struct Referee {
    /// For each of `PROBES`, the time of its last report, and since when it has been too hot.
    probes: [(i64, Option<i64>); 2],
    leak_since: Option<i64>,
    window_since: Option<i64>,
    /// For the boiler and the water, the time at which the last lift ends.
    lifted_until: [i64; 2],
    /// The time since which the module can have known that the boiler is on.
    boiler_on_since: Option<i64>,
    /// For each of `GUARDED`, the time since which it has been on, reachable and obedient.
    exposed_since: [Option<i64>; 3],
    looked_at: i64,
    /// For each of `GUARDED`, the number of looks at which it had to be off.
    demands: [usize; 3],
    /// The number of times that the boiler went off at the end of its longest time.
    cuts: usize,
}

impl Referee {
    /// Returns the time from which the plug at `index` in `GUARDED` must be off, unless something changes.
    fn due(&self, index: usize) -> i64 {
        let by_probe = |(reported_at, hot_since): (i64, Option<i64>)| hot_since.unwrap_or(reported_at + SILENCE_MAX);
        let never = i64::MAX - BOILER_LONGEST;
        match index {
            0 => {
                let by_time = self.boiler_on_since.unwrap_or(never) + BOILER_LONGEST;
                by_probe(self.probes[0]).min(by_time).max(self.lifted_until[0])
            }
            1 => self.leak_since.unwrap_or(never).max(self.lifted_until[1]),
            _ => by_probe(self.probes[1]).min(self.window_since.unwrap_or(never)),
        }
    }

    /// Judges the time since the last look, during which the plugs have not changed.
    fn look(&mut self, home: &Household) {
        let now = home.now.ticks;
        let started_at = home.house.started_at;
        let before = std::mem::replace(&mut self.looked_at, now);

        let boiler = &home.plugs["boiler"];
        // The module may have stopped before the boiler's report arrived.
        self.boiler_on_since
            .take_if(|since| before <= started_at && before - *since <= 100);
        if !boiler.is_on {
            let since = self.boiler_on_since.take();
            self.cuts += usize::from(since.is_some_and(|since| (before - since - BOILER_LONGEST).abs() < 1000));
        } else if !boiler.is_offline {
            self.boiler_on_since.get_or_insert(before.max(started_at));
        }

        for (index, id) in GUARDED.into_iter().enumerate() {
            let plug = &home.plugs[id];
            let due = self.due(index);
            self.demands[index] += usize::from(now >= due);
            if !plug.is_on || plug.is_offline || plug.ignores_commands {
                self.exposed_since[index] = None;
                continue;
            }

            let exposed_since = *self.exposed_since[index].get_or_insert(before);
            let unsafe_for = now - due.max(exposed_since).max(started_at);
            assert!(
                unsafe_for <= DEFAULT_LIFETIME,
                "{id} has been unsafe for {unsafe_for} ms at {:?}",
                home.now
            );
        }
    }
}

impl Guarding {
    pub(super) fn new(home: &mut Household, seed: u64) -> Self {
        for id in GUARDED {
            home.add_plug(id);
        }
        for (id, _) in PROBES {
            home.add_device(id, "sensor", json!({"unit_of_meas": "°C"}));
            home.report(id, "20");
            home.limit_silence(id, SILENCE_MAX);
        }
        home.add_device("skylight", "binary_sensor", json!({"dev_cla": "window"}));

        let too_hot = json!({"device": "tank", "point": "sensor.p", "above": PROBES[0].1});
        home.put_guard(
            "boiler",
            json!({
                "device": "boiler", "point": "switch.p", "safe": false, "while": [too_hot],
                "longest": BOILER_LONGEST, "shortest_pause": 5 * MINUTE,
            }),
        );
        home.put_guard(
            "water",
            json!({"device": "water", "point": "switch.p", "safe": false, "while": [{"alarm": "moisture"}]}),
        );
        let thermostat = json!({
            "sensor": {"device": "room", "point": "sensor.p"},
            "heaters": [{"device": "stove", "point": "switch.p"}],
            "windows": [{"device": "skylight", "point": "binary_sensor.p"}],
        });
        home.put_virtual_point("den", json!({"thermostat": thermostat}));

        for id in GUARDED {
            let is_off = condition(id, json!({"is": false, "for": 20 * MINUTE}));
            let daytime = json!({"after": "05:00", "before": "23:00"});
            let on = set_plug(id, true);
            home.put_rule(&format!("{id}-again"), json!({"when": is_off, "then": on}));
            home.put_rule(&format!("{id}-day"), json!({"when": daytime, "then": on, "keep": true}));
        }

        let now = home.now.ticks;
        let referee = Rc::new(RefCell::new(Referee {
            probes: [(now, None); 2],
            looked_at: now,
            ..Referee::default()
        }));
        let observing = Rc::clone(&referee);
        home.observer = Some(Box::new(move |home| observing.borrow_mut().look(home)));
        Self {
            random: Xoshiro256PlusPlus::seed_from_u64(seed ^ 1 << 32),
            referee,
        }
    }

    /// Causes one random event: a report of a sensor, a press, a command, a power cut, a plug that ignores commands, or
    /// a lift.
    pub(super) fn disturb(&mut self, home: &mut Household) {
        let id = GUARDED[self.random.random_range(0..3)];
        let index = self.random.random_range(0..2);
        let is_rare = self.random.random_bool(0.3);
        let mut referee = self.referee.borrow_mut();

        // A guard tries every 10 s, so a plug that ignored it for days would make the test slow.
        GUARDED.iter().for_each(|id| home.plug(id).ignores_commands = false);

        // A crash may lose the first report.
        let mut report = |topic: &str, payload: &str| {
            (0..2).for_each(|_| home.report(topic, payload));
            home.now.ticks
        };
        let mut report_state = |topic: &str, since: &mut Option<i64>| {
            let now = report(topic, if is_rare { "ON" } else { "OFF" });
            *since = is_rare.then(|| since.unwrap_or(now));
        };

        match self.random.random_range(0..16) {
            0 | 1 => report_state("moisture", &mut referee.leak_since),
            2 => report_state("skylight", &mut referee.window_since),
            3..9 => {
                let (probe, limit) = PROBES[index];
                let now = report(probe, &(limit + if is_rare { 3.0 } else { -3.0 }).to_string());
                let (reported_at, hot_since) = &mut referee.probes[index];
                // A probe that was lost has kept its plug off already.
                let lost_since = Some(*reported_at + SILENCE_MAX).filter(|&lost| lost < now);
                *hot_since = is_rare.then(|| hot_since.or(lost_since).unwrap_or(now));
                *reported_at = now;
            }
            9 | 10 if !home.plug(id).is_offline => home.press(id, true),
            11 => home.submit_order(set_plug(id, true)),
            12 | 13 => {
                // The plug is on when its power returns.
                home.set_offline(id, true);
                home.plug(id).is_on = true;
                home.set_offline(id, is_rare);
            }
            15 if is_rare => {
                let duration = self.random.random_range(1000..3 * HOUR);
                (0..2).for_each(|_| home.lift_guard(GUARDED[index], duration));
                referee.lifted_until[index] = home.now.ticks + duration;
            }
            _ if is_rare && !home.plug(id).is_offline => {
                home.plug(id).ignores_commands = true;
                home.press(id, true);
            }
            _ => {}
        }
    }

    /// Guards against a run with too few events to mean anything.
    pub(super) fn assert_coverage(&self, home: &Household) {
        let Referee { demands, cuts, .. } = *self.referee.borrow();
        let count = |sender: &str, state: CommandState| {
            let commands = home
                .commands
                .values()
                .filter(|it| GUARDED.contains(&it.device.as_str()));
            commands
                .filter(|it| it.by.starts_with(sender) && it.state == state)
                .count()
        };
        let counts = [
            count("guard:", CommandState::Confirmed),
            count("thermostat:", CommandState::Confirmed),
            count("rule:", CommandState::Refused),
            count("owner", CommandState::Refused),
            cuts,
        ];

        println!("{demands:?} demands, and {counts:?} commands of guards and thermostats, refusals and cuts");
        assert!(demands.into_iter().chain(counts).all(|count| count > size(10, 40)));
    }
}
