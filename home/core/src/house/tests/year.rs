//! Runs the rules through a seeded, simulated year with daylight saving, crashes and absent devices.
//!
//! The `check_` functions judge the outcome. They compute local time on their own, and share no calendar code with the
//! house under test.

use std::ops::Range;

use hearsay_testing::size;
use rand::{RngExt as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus;
use serde_json::json;

use super::household::{HOUR, Household, MINUTE, PLUGS, condition, set_plug, unix_millis};
use super::year_guards::Guarding;
use super::year_heating::Heating;
use crate::model::DAY;

/// The undisturbed time after which every rule must have reached its goal. It covers the longest pause between tries
/// and the five minutes that the lamp's rule waits, with time for the tries themselves.
pub(super) const SETTLE_TIME: i64 = 12 * MINUTE;

/// A simulated household, and the facts against which its commands are judged.
struct SimulatedYear {
    home: Household,
    random: Xoshiro256PlusPlus,
    /// The period of summer time, in Unix milliseconds.
    summer: Range<i64>,
    temperature: i32,
    has_motion: bool,
    /// True if a person has switched the heater since its rule reached its goal.
    is_overruled: bool,
    /// The periods of downtime, in which the kettle's command could not be published.
    outages: Vec<Range<i64>>,
    /// The number of times that a plug was checked against its goal.
    goals_checked: usize,
}

impl SimulatedYear {
    fn new(seed: u64) -> Self {
        let mut home = Household::new();
        // Simulated time may advance by up to a day between two calls to the house.
        home.step_max = DAY;

        for (name, when, plug, is_on) in [
            ("cold", condition("temperature", json!({"below": 19})), "heater", true),
            ("warm", condition("temperature", json!({"above": 21})), "heater", false),
            ("motion", condition("motion", json!({"is": true})), "lamp", true),
            (
                "still",
                condition("motion", json!({"is": false, "for": 5 * MINUTE})),
                "lamp",
                false,
            ),
            ("night", json!({"after": "22:00", "before": "06:00"}), "porch", true),
            ("day", json!({"after": "06:00", "before": "22:00"}), "porch", false),
        ] {
            home.put_rule(name, json!({"when": when, "then": set_plug(plug, is_on), "keep": true}));
        }
        home.put_rule(
            "early",
            json!({"when": {"at": "02:30"}, "then": set_plug("kettle", true)}),
        );
        home.put_rule(
            "work",
            json!({"when": {"at": "07:00", "days": ["mon", "fri"]}, "then": set_plug("kettle", false)}),
        );

        Self {
            home,
            random: Xoshiro256PlusPlus::seed_from_u64(seed),
            summer: unix_millis("2027-03-28T01:00Z")..unix_millis("2027-10-31T01:00Z"),
            temperature: 20,
            has_motion: false,
            is_overruled: false,
            outages: Vec::new(),
            goals_checked: 0,
        }
    }

    /// Returns whether it is between 22:00 and 06:00 in Berlin, which is UTC+1 in winter and UTC+2 in summer.
    fn is_night(&self, time: i64) -> bool {
        let utc_offset = if self.summer.contains(&time) { 2 } else { 1 };
        let local_hour = (time / HOUR + utc_offset) % 24;
        !(6..22).contains(&local_hour)
    }

    /// Returns whether the heater should be on, or `None` at a temperature at which neither of its rules applies.
    fn heater_goal(&self) -> Option<bool> {
        (!(19..=21).contains(&self.temperature)).then_some(self.temperature < 19)
    }

    /// Sends a sensor's report twice, because a crash may lose the first.
    fn report(&mut self, topic: &str, payload: &str) {
        (0..2).for_each(|_| self.home.report(topic, payload));
    }

    /// Causes one random event: a new temperature, a change of motion, a plug that goes offline, ignores commands or
    /// recovers, a crash, or an outage.
    fn disturb(&mut self) {
        let plug = PLUGS[self.random.random_range(0..3)];

        match self.random.random_range(0..12) {
            0..3 => {
                let before = self.heater_goal();
                self.temperature = self.random.random_range(16..25);
                self.is_overruled &= self.heater_goal() == before;
                self.report("temperature", &self.temperature.to_string());
            }
            3..6 => {
                self.has_motion = !self.has_motion;
                self.report("motion", if self.has_motion { "ON" } else { "OFF" });
            }
            6 | 7 => self.home.set_offline(plug, self.random.random_bool(0.3)),
            8 | 9 => self.home.plug(plug).ignores_commands = self.random.random_bool(0.3),
            // The process crashes at its next command: before the commit (0), after it (1), or after publishing (2).
            10 => self.home.crash_point = Some(self.random.random_range(0..3)),
            _ => {
                let downtime = [2000, 20_000, MINUTE, 3 * HOUR][self.random.random_range(0..4)];
                self.outages.push(self.home.now.wall..self.home.now.wall + downtime);
                self.home.restart(downtime);
            }
        }
    }

    /// Checks that the rules with `keep` have sent only what their conditions ask for, from the published command with
    /// the index `first` onwards.
    fn check_commands(&self, first: usize) {
        for (now, plug, payload) in &self.home.published[first..] {
            let wanted = match plug.as_str() {
                "heater" => self.heater_goal().filter(|_| !self.is_overruled),
                "lamp" => Some(self.has_motion),
                "porch" => Some(self.is_night(now.wall)),
                _ => continue,
            };
            assert_eq!(Some(payload == "ON"), wanted, "{plug} at {now:?}");
        }
    }

    /// Checks that each working plug is in the state that its rules ask for. Sometimes a person then turns the heater
    /// off while it is cold.
    fn check_goals(&mut self) {
        let now = self.home.now.wall;
        let heater = self.heater_goal().map(|goal| goal != self.is_overruled);
        let porch = Some(self.is_night(now)).filter(|&is_night| is_night == self.is_night(now - SETTLE_TIME));

        for (id, goal) in [("heater", heater), ("lamp", Some(self.has_motion)), ("porch", porch)] {
            let plug = self.home.plug(id);
            let Some(goal) = goal.filter(|_| !plug.is_offline && !plug.ignores_commands) else {
                continue;
            };

            assert_eq!(plug.is_on, goal, "{id} at {now}");
            self.goals_checked += 1;

            if id == "heater" && goal && !self.is_overruled && self.random.random_bool(0.2) {
                self.is_overruled = true;
                self.home.press(id, !goal);
            }
        }
    }

    /// Checks that the kettle got each scheduled command of the first `days` days once and on time, unless an outage or
    /// a crash prevented it. Returns the number of missed commands.
    fn check_schedule(&self, days: i64) -> usize {
        let kettle = self.home.published.iter().filter(|(_, plug, _)| plug == "kettle");
        let mut sent = Vec::from_iter(kettle.map(|(now, _, payload)| (now.wall, payload.as_str())));
        let mut missed = 0;

        for day in 0..days {
            // The year starts on a Friday, so 0 is Friday and 3 is Monday.
            let work = matches!(day % 7, 0 | 3).then_some((7 * HOUR, "OFF"));
            for (time, payload) in work.into_iter().chain([(150 * MINUTE, "ON")]) {
                // This is the due time if winter time applies. In summer, the same local time is an hour earlier.
                let winter = unix_millis("2027-01-01T00:00+01") + day * DAY + time;
                // A time in the hour that daylight saving skips is due when summer time starts.
                let due = if self.summer.contains(&(winter - HOUR)) {
                    winter - HOUR
                } else if self.summer.contains(&winter) {
                    self.summer.start
                } else {
                    winter
                };

                let count = sent
                    .extract_if(.., |command| {
                        command.1 == payload && (due..due + 10_000).contains(&command.0)
                    })
                    .count();
                // A command that was saved but never published was lost in a crash. Its deadline is 10 s after it was
                // due.
                let is_saved = || {
                    self.home
                        .commands
                        .values()
                        .any(|command| command.device == "kettle" && command.expires_at == due + 10_000)
                };
                let is_down = self
                    .outages
                    .iter()
                    .any(|outage| outage.start <= due + 5000 && due + 8000 <= outage.end);
                // An "off" is repeated if a crash has taken its confirmation.
                assert!(
                    count == 1 || (count > 1 && payload == "OFF") || (count == 0 && (is_down || is_saved())),
                    "{count} commands for {due}"
                );
                missed += usize::from(count == 0);
            }
        }

        // An end that was missed or lost is made up for, but nothing is turned on late.
        sent.retain(|&(_, payload)| payload == "ON");
        assert_eq!(sent, [], "commands at other times");
        missed
    }
}

#[test]
fn in_a_year_no_command_is_late_or_twice_and_each_goal_is_reached() {
    // The variable also sets the seeds of much shorter tests, so one year runs for every 500 seeds.
    let seeds = std::env::var("HOME_TEST_SEEDS").map_or(1, |seeds| seeds.parse::<u64>().unwrap().div_ceil(500));

    // `size` picks its first argument in a small test run, which ends soon after the change to summer time.
    let days = size(90, 365);
    let last_noon = unix_millis("2027-01-01T12:00Z") + (days - 1) * DAY;

    for seed in 0..seeds {
        println!("seed {seed}");
        let mut year = SimulatedYear::new(seed);
        let mut heating = Heating::new(&mut year.home, seed);
        let mut guarding = Guarding::new(&mut year.home, seed);
        while year.home.now.wall < last_noon {
            year.disturb();
            heating.disturb(&mut year.home);
            guarding.disturb(&mut year.home);
            let first = year.home.published.len();
            let longest = [500, 20_000, 8 * HOUR][year.random.random_range(0..3)];
            let pause = year.random.random_range(0..longest);
            heating.run_and_check(&mut year.home, pause);
            year.check_commands(first);
            if pause > SETTLE_TIME {
                year.check_goals();
            }
        }

        heating.assert_coverage();
        guarding.assert_coverage(&year.home);
        let missed = year.check_schedule(days);
        let SimulatedYear { home, goals_checked: goals, .. } = year;
        let reported = home
            .notified
            .iter()
            .filter(|(_, notification)| notification.text.starts_with("it missed"))
            .count();
        assert!(
            home.published.len() <= home.commands.len(),
            "a command was published twice"
        );
        // The lower bounds guard against a run with too few disturbances to mean anything.
        assert!(
            home.boots > size(120, 500) && goals > size(480, 2000),
            "{} starts, {goals} goals",
            home.boots
        );
        assert!(
            (1..100).contains(&missed) && reported > 0,
            "{missed} missed, {reported} reported"
        );
    }
}
