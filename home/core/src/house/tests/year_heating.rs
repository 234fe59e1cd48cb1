//! The heating of the simulated year: a radiator that is turned down while a window is open, and a pump that heats for
//! as long as its probe reports that it is cold.
//!
//! The checks keep their own record of what people have set and when the probe has reported, and share no code with the
//! rules under test.

use hearsay_testing::size;
use rand::{RngExt as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus;
use serde_json::json;

use super::household::{Household, MINUTE, set_plug};
use super::restoring::{add_airing, window_is_open};
use super::virtual_points::on_virtual;
use super::year::SETTLE_TIME;

/// The longest silence that the probe is allowed.
const SILENCE_MAX: i64 = 30 * MINUTE;

/// The time within which the pump must be off, once that is due and possible. After a start, rules wait for 5 s.
const REACTION_TIME: i64 = 7000;

/// The time within which a command gets through, even if a crash takes the first try.
const RETRY_TIME: i64 = 15_000;

/// The set-point of the radiator while a window is open.
const AIRING_SET_POINT: &str = "5";

pub(super) struct Heating {
    random: Xoshiro256PlusPlus,
    /// True for an open window: first the left one, then the right one.
    open_windows: [bool; 2],
    /// The set-point that a person has last chosen.
    chosen_set_point: String,
    dial_turns: u32,
    /// True if the probe's last report asks for heat.
    is_cold: bool,
    /// The time of the probe's last report, in ticks.
    probe_reported_at: i64,
    /// The time at which the pump last came online, in ticks.
    pump_online_at: i64,
    /// The number of published commands that have been checked.
    commands_checked: usize,
    /// The number of set-points that were restored.
    restorations: usize,
    /// The number of times that the pump had to be turned off because the probe was silent.
    cut_outs: usize,
}

impl Heating {
    pub(super) fn new(home: &mut Household, seed: u64) -> Self {
        add_airing(home);
        home.add_device("probe", "sensor", json!({"unit_of_meas": "°C"}));
        home.report("probe", "20");
        home.limit_silence("probe", SILENCE_MAX);

        let probe = |comparison: &str, value| json!({"device": "probe", "point": "sensor.p", comparison: value});
        let warm_or_lost = json!({"any": [probe("above", json!(21)), probe("lost", json!(true))]});
        home.put_rule(
            "tank-on",
            json!({"when": probe("below", json!(19)), "then": set_plug("pump", true), "keep": true}),
        );
        home.put_rule(
            "tank-off",
            json!({"when": warm_or_lost, "then": set_plug("pump", false), "keep": true}),
        );

        // The pump also pauses for an airing, so its earlier value may be restored just when the probe is lost.
        let windows = ["left", "right"].map(|window| {
            let test = window_is_open(window);
            json!({"device": test["device"], "point": test["point"]})
        });
        home.put_virtual_point("airing", json!({"compute": "any", "inputs": windows}));
        let airing = on_virtual("airing", json!({"is": true}));
        home.put_rule(
            "tank-airing",
            json!({"when": airing, "then": set_plug("pump", false), "keep": true, "restore": true, "priority": true}),
        );

        Self {
            random: Xoshiro256PlusPlus::seed_from_u64(!seed),
            open_windows: [false; 2],
            chosen_set_point: "21".to_owned(),
            dial_turns: 0,
            is_cold: false,
            probe_reported_at: home.now.ticks,
            pump_online_at: home.now.ticks,
            commands_checked: 0,
            restorations: 0,
            cut_outs: 0,
        }
    }

    /// Causes one random event: a window, a report of the probe, a turn of the dial, or a device that fails or
    /// recovers.
    pub(super) fn disturb(&mut self, home: &mut Household) {
        // The simulated devices change their state at once and report it later, so their reports must arrive first.
        self.run_and_check(home, 100);

        match self.random.random_range(0..12) {
            0..4 => {
                let index = self.random.random_range(0..2);
                self.open_windows[index] = self.random.random_bool(0.4);
                let state = if self.open_windows[index] { "ON" } else { "OFF" };
                // A crash may lose the first report.
                (0..2).for_each(|_| home.report(["left", "right"][index], state));
            }
            4..8 => {
                let temperature = self.random.random_range(15..23);
                self.is_cold = temperature < 19;
                (0..2).for_each(|_| home.report("probe", &temperature.to_string()));
                self.probe_reported_at = home.now.ticks;
            }
            8 => {
                // No set-point is chosen twice, so the checks know from which time each one is.
                self.dial_turns += 1;
                self.chosen_set_point = (f64::from(1000 + self.dial_turns) / 100.0).to_string();
                home.turn_dial(&self.chosen_set_point);
            }
            9 => home.set_offline("radiator", self.random.random_bool(0.3)),
            10 => home.plug("radiator").ignores_commands = self.random.random_bool(0.3),
            _ => {
                home.set_offline("pump", self.random.random_bool(0.3));
                self.pump_online_at = home.now.ticks;
            }
        }
    }

    /// Lets time pass, and checks the commands and the devices.
    pub(super) fn run_and_check(&mut self, home: &mut Household, pause: i64) {
        let end = home.now.ticks + pause;

        if pause > RETRY_TIME {
            home.run_for(RETRY_TIME);
            self.check_warmth(home);
        }

        let until_cut_out = self.pump_deadline(home) - home.now.ticks;
        if (1..end - home.now.ticks).contains(&until_cut_out) {
            let was_on = home.plug("pump").is_on;
            home.run_for(until_cut_out);
            self.check_pump(home);
            self.cut_outs += usize::from(was_on && !home.plug("pump").is_on);
        }

        home.run_for(end - home.now.ticks);
        self.check_pump(home);
        self.check_radiator_commands(home);

        let radiator = home.plug("radiator");
        let has_settled = pause > SETTLE_TIME && !radiator.is_offline && !radiator.ignores_commands;
        if has_settled && self.open_windows == [false; 2] {
            assert_eq!(
                radiator.set_point.clone(),
                Some(self.chosen_set_point.clone()),
                "at {:?}",
                home.now
            );
        }
    }

    /// Returns the time in ticks from which the pump must be off, unless the probe reports again.
    fn pump_deadline(&self, home: &Household) -> i64 {
        let due = self.probe_reported_at + SILENCE_MAX;
        due.max(self.pump_online_at).max(home.house.started_at) + REACTION_TIME
    }

    /// Checks that the pump heats if the probe is cold and all windows are closed.
    fn check_warmth(&self, home: &mut Household) {
        let now = home.now;
        let is_probe_current = now.ticks < self.probe_reported_at + SILENCE_MAX;
        let must_heat = self.is_cold && is_probe_current && self.open_windows == [false; 2];

        let pump = home.plug("pump");
        assert!(
            !must_heat || pump.is_on || pump.is_offline,
            "the pump leaves it cold at {now:?}"
        );
    }

    fn check_pump(&self, home: &mut Household) {
        let is_due = home.now.ticks >= self.pump_deadline(home);
        let now = home.now;
        let pump = home.plug("pump");
        assert!(
            !(is_due && pump.is_on && !pump.is_offline),
            "the pump heats blindly at {now:?}"
        );
    }

    /// Checks that the radiator was only turned down while a window was open, and only restored to what a person had
    /// last chosen.
    fn check_radiator_commands(&mut self, home: &Household) {
        let commands = &home.published[self.commands_checked..];
        self.commands_checked = home.published.len();

        for (now, _, payload) in commands.iter().filter(|(_, device, _)| device == "radiator") {
            if self.open_windows == [false; 2] {
                assert_eq!(*payload, self.chosen_set_point, "at {now:?}");
                self.restorations += 1;
            } else {
                assert_eq!(payload, AIRING_SET_POINT, "at {now:?}");
            }
        }
    }

    /// Guards against a run with too few events to mean anything.
    pub(super) fn assert_coverage(&self) {
        let Self { restorations, cut_outs, .. } = *self;
        println!("{restorations} restorations, {cut_outs} cut-outs");
        assert!(restorations > size(10, 60) && cut_outs > size(15, 100));
    }
}
