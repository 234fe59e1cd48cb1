//! Tests the automation rules in scenarios with absent devices, restarts and clock steps.

use serde_json::json;

use super::household::{HOUR, Household, MINUTE, condition, set_plug};
use crate::model::DAY;
use crate::model::settings::DeviceSettings;

const NONE: [&str; 0] = [];

/// Returns a household at 20 degrees whose rule `cold` turns the heater on below 19, and whose rule `warm` turns it off
/// above 21.
fn thermostat() -> Household {
    let mut home = Household::new();
    home.report("temperature", "20");
    for (name, limit, is_on) in [
        ("cold", json!({"below": 19}), true),
        ("warm", json!({"above": 21}), false),
    ] {
        home.put_rule(
            name,
            json!({"when": condition("temperature", limit), "then": set_plug("heater", is_on), "keep": true}),
        );
    }
    home
}

#[test]
fn a_heater_that_was_away_is_switched_off_when_it_returns() {
    let mut home = thermostat();
    home.report("temperature", "18");
    home.run_for(MINUTE);

    home.set_offline("heater", true);
    home.report("temperature", "21.5");
    home.run_for(90_000);
    assert_eq!(home.run_results("warm"), "failing: running");
    // A rule reports a failure when it has not reached its goal for a minute.
    assert_eq!(home.take_notifications(), ["120 heater: the device is unavailable"]);

    home.restart(10_000);
    home.set_offline("heater", false);
    home.run_for(HOUR);
    // The restart ends at second 160, and the rule then waits 5 s for a fresh temperature.
    assert_eq!(home.take_commands(), ["0 heater ON", "165 heater OFF"]);
    assert_eq!(home.run_results("warm"), "done: done");
    assert_eq!(home.rule_status("cold")["detail"], "temperature is not below 19");
}

#[test]
fn tries_back_off_and_end_with_their_condition() {
    let mut home = thermostat();
    home.plug("heater").ignores_commands = true;
    home.report("temperature", "18");
    home.run_for(1_100_000);
    home.report("temperature", "20");
    home.run_for(HOUR);

    // Each try waits 10 s for a confirmation. The pause after it doubles from 5 s to 5 minutes.
    assert_eq!(
        home.take_commands(),
        [0, 15, 35, 65, 115, 205, 375, 685, 995].map(|second| format!("{second} heater ON"))
    );
    assert_eq!((home.commands.len(), home.take_notifications().len()), (9, 1));
    assert_eq!(home.run_results("cold"), "failing: failed");
}

#[test]
fn a_change_after_the_goal_stands_through_restarts_absence_and_a_repeated_put() {
    let mut home = thermostat();
    home.report("temperature", "18");
    home.run_for(MINUTE);
    home.press("heater", false);

    home.restart(MINUTE);
    home.set_offline("heater", true);
    home.set_offline("heater", false);
    home.put_rule("cold", json!(home.disk.settings.rules["cold"]));
    ["nan", "17"].iter().for_each(|value| home.report("temperature", value));
    home.run_for(MINUTE);

    ["20", "17"].iter().for_each(|value| home.report("temperature", value));
    assert_eq!(home.take_commands(), ["0 heater ON", "180 heater ON"]);
}

#[test]
fn a_change_before_the_goal_stands_too() {
    let brightness = json!({"device": "dimmer", "point": "light.p.brightness", "value": 80});
    let changes: [fn(&mut Household); 4] = [
        |home| home.submit_order(json!({"device": "dimmer", "point": "light.p.brightness", "value": 30})),
        |home| home.submit_order(json!({"device": "dimmer", "point": "light.p", "value": false})),
        |home| home.report("dimmer", r#"{"state": "ON", "brightness": 30}"#),
        |home| home.report("dimmer", r#"{"state": "OFF", "brightness": 10}"#),
    ];

    // The change comes either while the first command is open, or in the pause after that command.
    for (change, after) in changes
        .into_iter()
        .flat_map(|change| [(change, 5000), (change, 12_000)])
    {
        let mut home = Household::new();
        home.report("dimmer", r#"{"state": "ON", "brightness": 10}"#);
        home.put_rule(
            "r",
            json!({"when": {"days": ["fri", "sat"]}, "then": brightness, "keep": true}),
        );

        home.run_for(after);
        change(&mut home);
        home.restart(DAY);
        home.run_for(HOUR);

        assert_eq!(home.take_commands().iter().filter(|it| it.contains(":80")).count(), 1);
        assert_eq!(home.run_results("r"), "idle: overridden");
    }
}

#[test]
fn a_device_that_reports_only_changes_is_no_failure() {
    let mut home = thermostat();
    home.plug("heater").ignores_commands = true;
    home.report("temperature", "22");
    home.run_for(HOUR);
    // The heater is off already, so the rule stops after three unconfirmed tries.
    assert_eq!(
        (
            home.take_commands().len(),
            home.take_notifications().len(),
            &*home.run_results("warm")
        ),
        (3, 0, "done: done")
    );

    // After an unconfirmed ON, the heater's last report no longer proves that it is off.
    home.report("temperature", "18");
    home.report("temperature", "22");
    home.run_for(HOUR);
    assert_eq!(home.run_results("warm"), "failing: running done");

    home.plug("heater").ignores_commands = false;
    home.press("heater", true);
    assert!(!home.plug("heater").is_on);
}

#[test]
fn the_last_of_several_quick_changes_wins() {
    let mut home = thermostat();
    for value in ["18", "22", "18"] {
        home.report("temperature", value);
        home.run_for(20);
    }

    home.run_for(MINUTE);
    assert_eq!(home.take_commands(), ["0 heater ON", "0 heater OFF", "1 heater ON"]);
}

#[test]
fn the_later_of_two_waiting_rules_gets_the_device() {
    // Rules are stored by name, so try one name before `cold` and one after it.
    for name in ["a", "z"] {
        let mut home = thermostat();
        home.set_offline("heater", true);
        home.report("temperature", "18");
        home.put_rule(
            name,
            json!({"when": {"before": "05:00"}, "then": set_plug("heater", false), "keep": true}),
        );

        home.set_offline("heater", false);
        home.run_for(HOUR);

        assert_eq!(home.take_commands(), ["0 heater OFF"]);
        assert_eq!(
            home.rule_status("cold")["detail"],
            format!("heater: the rule {name} set it otherwise")
        );
    }
}

#[test]
fn a_slow_device_gets_its_time_to_confirm() {
    let mut home = thermostat();
    home.plug("heater").delay = 40_000;
    let slow = DeviceSettings {
        confirm_within: Some(45_000),
        ..DeviceSettings::default()
    };
    home.disk.settings.devices.insert("heater".to_owned(), slow);
    home.install_settings();

    home.report("temperature", "18");
    home.run_for(MINUTE);
    let commands = home
        .commands
        .values()
        .map(|it| (it.state.name(), it.expires_at - it.at));
    // The longer time to confirm leaves the deadline for publishing at 10 s.
    assert_eq!(Vec::from_iter(commands), [("confirmed", 10_000)]);

    home.report("temperature", "22");
    for is_away in [true, false] {
        home.plug("heater").is_on = true;
        home.set_offline("heater", is_away);
        home.run_for(15_000);
    }

    assert_eq!(home.take_commands(), ["0 heater ON", "60 heater OFF", "75 heater OFF"]);
}

/// Returns a household without motion, whose rule `off` turns the lamp off after five minutes without motion.
fn motion_light(keep: bool) -> Household {
    let mut home = Household::new();
    let when = condition("motion", json!({"is": false, "for": 5 * MINUTE}));
    home.put_rule(
        "off",
        json!({"when": when, "then": set_plug("lamp", false), "keep": keep}),
    );
    home.report("motion", "OFF");
    home
}

#[test]
fn a_duration_restarts_with_its_condition_and_survives_a_clock_step_and_a_restart() {
    for keep in [false, true] {
        let mut home = motion_light(keep);
        home.run_for(299_000);
        ["ON", "OFF"].iter().for_each(|value| home.report("motion", value));

        home.now.wall += 3 * HOUR;
        home.run_for(MINUTE);
        home.restart(MINUTE);
        home.report("motion", "OFF");
        home.run_for(HOUR);

        // The five minutes began again at second 299.
        assert_eq!(home.take_commands(), ["599 lamp OFF"]);
    }
}

#[test]
fn a_duration_that_ends_during_an_outage_ends_afterwards() {
    for (keep, sent, results) in [
        (false, "3601 lamp OFF", "idle: done missed"),
        (true, "3605 lamp OFF", "done: done"),
    ] {
        let mut home = motion_light(keep);
        home.press("lamp", true);
        // The machine has no battery-backed clock, so the outage shows only when NTP corrects the time.
        home.now.wall -= HOUR;
        home.restart(HOUR);
        home.now.wall += HOUR;
        home.run_for(HOUR);

        assert_eq!(home.take_commands(), [sent]);
        assert_eq!(home.run_results("off"), results);
    }
}

#[test]
fn a_time_runs_once_whatever_the_clock_does_and_a_missed_one_is_reported() {
    let mut home = Household::new();
    home.put_rule("r", json!({"when": {"at": "00:10"}, "then": set_plug("kettle", true)}));

    home.run_for(11 * MINUTE);
    home.now.wall -= 5 * MINUTE;
    home.run_for(10 * MINUTE);
    assert_eq!(home.take_commands(), ["600 kettle ON"]);

    home.restart(2 * DAY);
    assert!(home.take_notifications()[0].contains("it missed 2027-01-02 00:10 and later times"));

    // The clock jumps to 1970 and back, and then ten years ahead and back.
    for step in [-57 * 365 * DAY, 3650 * DAY] {
        for direction in [1, -1] {
            home.now.wall += direction * step;
            home.run_for(MINUTE);
        }
    }
    assert_eq!(home.take_commands(), NONE);

    // Let `run_for` advance the time by up to an hour at once.
    home.step_max = HOUR;
    home.run_for(DAY);
    assert_eq!(
        (home.take_commands().len(), &*home.run_results("r")),
        (1, "waiting: done missed missed done")
    );
}

#[test]
fn a_time_is_missed_as_soon_as_its_command_would_have_expired() {
    // A command's lifetime is 10 s, and the two steps make the rule about 5 s and 15 s late.
    for (clock_step, commands, is_missed) in [(5_000, 1, false), (15_000, 0, true)] {
        let mut home = Household::new();
        home.put_rule("r", json!({"when": {"at": "00:10"}, "then": set_plug("kettle", true)}));
        home.run_for(10 * MINUTE - 1_000);

        home.now.wall += clock_step;
        home.run_for(MINUTE);

        let results = home.run_results("r");
        assert_eq!(
            (home.take_commands().len(), results.contains("missed")),
            (commands, is_missed),
            "{results}"
        );
    }
}

#[test]
fn a_kept_window_begins_again_even_if_it_ended_during_an_outage() {
    let mut home = Household::new();
    home.put_rule(
        "r",
        json!({"when": {"after": "sunset", "before": "sunrise"}, "then": set_plug("porch", true), "keep": true}),
    );

    for downtime in [HOUR, DAY, 12 * HOUR] {
        home.run_for(1000);
        home.restart(downtime);
    }
    // The second restart ends in the next night, and the third at midday.
    assert_eq!(home.take_commands(), ["0 porch ON", "90002 porch ON"]);
}

#[test]
fn further_conditions_explain_a_skip_and_a_toggle_follows_its_open_command() {
    let mut home = Household::new();
    home.plug("lamp").delay = 3000;
    let then = json!([{"device": "lamp", "point": "switch.p", "toggle": true}, set_plug("porch", true)]);
    let only_if = [
        condition("temperature", json!({"below": 10})),
        json!({"after": "22:00", "before": "06:00"}),
    ];
    home.put_rule(
        "r",
        json!({"when": condition("motion", json!({"is": true})), "if": only_if, "then": then}),
    );

    for temperature in ["15", "15", "5", "5"] {
        home.report("temperature", temperature);
        ["OFF", "ON"].iter().for_each(|value| home.report("motion", value));
        home.run_for(2000);
    }

    assert_eq!(
        home.take_commands(),
        ["4 lamp ON", "4 porch ON", "6 lamp OFF", "6 porch ON"]
    );
    let skip = &home.rule_status("r")["runs"][2];
    assert_eq!(
        (&skip["detail"], &skip["times"]),
        (&json!("temperature is not below 10"), &json!(2))
    );
}

#[test]
fn rules_that_trigger_each_other_are_stopped_and_named() {
    for (keep, delay) in [(false, 50), (false, 700), (false, 12_000), (true, 50), (true, 700)] {
        let mut home = Household::new();
        home.plug("lamp").delay = delay;
        for (name, is_on) in [("a", true), ("b", false)] {
            let when = condition("lamp", json!({"is": is_on}));
            home.put_rule(
                name,
                json!({"when": when, "then": set_plug("lamp", !is_on), "keep": keep}),
            );
        }

        if !keep {
            home.press("lamp", true);
        }
        home.run_for(5 * MINUTE);
        home.restart(0);
        home.run_for(MINUTE);

        // A loop is stopped after at most two rounds of its two rules.
        assert!(home.take_commands().len() <= 4, "{keep} {delay}");
        let text = "the rules a and b trigger each other, and were stopped: change one";
        assert_eq!(
            [&home.rule_status("a")["detail"], &home.rule_status("b")["detail"]],
            [text; 2]
        );
        assert!(
            home.take_notifications().last().unwrap().ends_with(text),
            "{keep} {delay}"
        );

        home.disk.settings.remove_rule("b").unwrap();
        home.install_settings();
        assert_eq!(home.rule_status("a")["state"], "idle");
    }
}

#[test]
fn lamps_that_follow_each_other_and_a_slow_cycle_are_no_loops() {
    let mut home = Household::new();
    for is_on in [true, false] {
        for (one, other) in [("lamp", "porch"), ("porch", "lamp")] {
            let rule = json!({"when": condition(one, json!({"is": is_on})), "then": set_plug(other, is_on)});
            home.put_rule(&format!("{one}-{is_on}"), rule);
        }
        // With a `for` of 10 s or more, a cycle counts as intended.
        let when = condition("pump", json!({"is": is_on, "for": 10_000}));
        home.put_rule(
            &format!("pump-{is_on}"),
            json!({"when": when, "then": set_plug("pump", !is_on), "keep": true}),
        );
    }

    for round in 0..100 {
        home.press("lamp", round % 2 == 0);
        home.run_for(1000);
        assert_eq!(home.plug("porch").is_on, round % 2 == 0);
    }

    assert_eq!(home.take_commands().iter().filter(|it| it.contains("pump")).count(), 9);
    assert_eq!(home.take_notifications(), NONE);
}

#[test]
fn a_rule_whose_sensor_is_gone_fails_until_it_is_paused() {
    let mut home = motion_light(true);
    home.report("homeassistant/binary_sensor/motion/p/config", "");
    home.run_for(HOUR);
    assert_eq!(
        home.take_notifications(),
        ["60 it cannot test binary_sensor.p of motion: it does not exist"]
    );

    let mut rule = json!(home.disk.settings.rules["off"]);
    rule["paused"] = json!(true);
    home.put_rule("off", rule);
    assert_eq!((home.take_commands().len(), &*home.run_results("off")), (0, "paused: "));
}

#[test]
fn an_earlier_command_that_overtakes_the_confirmation_is_undone() {
    let mut home = thermostat();
    home.plug("heater").delay = 6000;
    home.report("temperature", "18");
    home.plug("heater").ignores_commands = true;

    home.report("temperature", "22");
    home.report("heater", "OFF");
    home.plug("heater").ignores_commands = false;

    home.run_for(MINUTE);
    assert_eq!(
        home.take_commands(),
        ["0 heater ON", "0 heater OFF", "0 heater OFF", "6 heater OFF"]
    );
    assert_eq!(home.run_results("warm"), "done: done");
}

#[test]
fn a_plug_that_returns_on_is_turned_off_again_and_a_broken_probe_is_reported() {
    let mut home = thermostat();
    home.report("temperature", "22");
    home.run_for(MINUTE);

    home.plug("heater").is_on = true;
    home.restart(0);
    home.run_for(2 * MINUTE);
    assert!(!home.plug("heater").is_on);
    assert_eq!(
        home.take_notifications(),
        ["60 heater changed by itself or by hand, and is kept off: temperature is above 21"]
    );
    assert_eq!(home.run_results("warm"), "done: done");

    home.report("temperature", "nan");
    home.run_for(HOUR);
    assert!(
        home.take_notifications()
            .contains(&"240 temperature is lost, so it keeps heater off".to_owned())
    );
}

#[test]
fn a_timer_that_ends_while_its_device_is_away_fails_and_starts_again() {
    let mut home = Household::new();
    home.put_rule(
        "r",
        json!({"when": condition("pump", json!({"is": true, "for": 15_000})), "then": set_plug("pump", false)}),
    );
    home.press("pump", true);

    for is_away in [true, false] {
        home.set_offline("pump", is_away);
        home.run_for(30_000);
    }
    assert_eq!(
        [home.take_notifications(), home.take_commands()],
        [["15 pump: the device is unavailable"], ["45 pump OFF"]]
    );
}

#[test]
fn after_a_start_a_saved_value_waits_for_a_fresh_one() {
    let mut home = motion_light(true);
    home.restart(HOUR);
    home.run_for(2000);
    home.report("motion", "ON");
    home.run_for(HOUR);
    assert_eq!(home.take_commands(), NONE);
}

#[test]
fn a_motion_light_that_sees_its_own_light_lets_a_person_turn_it_off() {
    let mut home = Household::new();
    let when = condition("motion", json!({"is": true}));
    let dark = condition("illuminance", json!({"below": 20}));
    home.put_rule(
        "r",
        json!({"when": when, "if": [dark], "then": set_plug("lamp", true), "keep": true}),
    );

    let reports = [
        "motion ON",
        "illuminance 5",
        "illuminance 90",
        "lamp OFF",
        "illuminance 5",
        "motion OFF",
        "motion ON",
    ];
    for (topic, payload) in reports.iter().filter_map(|report| report.split_once(' ')) {
        home.report(topic, payload);
        home.run_for(10_000);
    }
    assert_eq!(home.take_commands(), ["10 lamp ON", "60 lamp ON"]);
}
