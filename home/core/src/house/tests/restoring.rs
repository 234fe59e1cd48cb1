//! Tests rules with `restore`, which give points their earlier values back when their conditions end.

use serde_json::{Value as Json, json};

use super::household::{HOUR, Household, MINUTE, condition, set_plug};

pub(super) fn window_is_open(window: &str) -> Json {
    json!({"device": window, "point": "binary_sensor.p", "is": true})
}

pub(super) fn set_radiator(set_point: i32) -> Json {
    json!({"device": "radiator", "point": "number.p", "value": set_point})
}

/// Adds a radiator at 21, two closed windows, and the rule `airing`, which sets the radiator to 5 while one is open.
pub(super) fn add_airing(home: &mut Household) {
    home.add_radiator();
    for window in ["left", "right"] {
        home.add_device(window, "binary_sensor", json!({"dev_cla": "window"}));
        home.report(window, "OFF");
    }

    let when = json!({"any": [window_is_open("left"), window_is_open("right")]});
    home.put_rule(
        "airing",
        json!({"when": when, "then": set_radiator(5), "keep": true, "restore": true}),
    );
}

fn home_with_airing() -> Household {
    let mut home = Household::new();
    add_airing(&mut home);
    home
}

impl Household {
    /// Delivers a report, and lets ten seconds pass.
    pub(super) fn report_and_wait(&mut self, topic: &str, payload: &str) {
        self.report(topic, payload);
        self.run_for(10_000);
    }
}

#[test]
fn the_set_point_returns_when_the_last_window_closes() {
    let mut home = home_with_airing();
    home.run_for(10_000);
    assert_eq!(home.take_commands(), [""; 0], "saving the rule restores nothing");

    for (window, state) in [("left", "ON"), ("right", "ON"), ("left", "OFF"), ("right", "OFF")] {
        home.report_and_wait(window, state);
    }
    assert_eq!(home.take_commands(), ["10 radiator 5", "40 radiator 21"]);
    assert_eq!(home.run_results("airing"), "idle: done done");

    // The next airing returns to the value of its own time.
    home.turn_dial("18");
    home.report_and_wait("left", "ON");
    home.report_and_wait("left", "OFF");
    assert_eq!(home.take_commands(), ["50 radiator 5", "60 radiator 18"]);
    assert!(home.disk.states.keys().all(|name| !name.starts_with("hold/")));
}

#[test]
fn a_heater_that_was_off_stays_off() {
    let mut home = Household::new();
    let when = condition("motion", json!({"is": true}));
    home.put_rule(
        "off",
        json!({"when": when, "then": set_plug("heater", false), "keep": true, "restore": true}),
    );

    home.report_and_wait("motion", "ON");
    home.report_and_wait("motion", "OFF");
    assert_eq!(home.take_commands(), ["0 heater OFF"]);
}

#[test]
fn nothing_is_restored_against_a_later_change() {
    type Interference = fn(&mut Household);
    let changes: [(&str, Interference); 5] = [
        ("at the dial", |home| home.turn_dial("19")),
        ("at the dial, and back", |home| {
            ["19", "5"].into_iter().for_each(|it| home.turn_dial(it));
        }),
        ("by a command for the same value", |home| {
            home.submit_order(set_radiator(5));
        }),
        ("while the radiator was away", |home| {
            home.set_offline("radiator", true);
            home.turn_dial("19");
            home.report_and_wait("left", "OFF");
            home.set_offline("radiator", false);
        }),
        ("while the module was down", |home| {
            home.plug("radiator").set_point = Some("19".to_owned());
            home.restart(MINUTE);
        }),
    ];

    for (how, change) in changes {
        let mut home = home_with_airing();
        home.report_and_wait("left", "ON");

        change(&mut home);
        home.run_for(10_000);
        home.report_and_wait("left", "OFF");
        assert!(
            home.take_commands().iter().all(|command| command.ends_with(" 5")),
            "{how}"
        );
    }
}

#[test]
fn a_rule_that_never_acted_restores_nothing() {
    let mut home = home_with_airing();
    home.set_offline("radiator", true);
    home.report_and_wait("left", "ON");
    home.report_and_wait("left", "OFF");

    home.set_offline("radiator", false);
    home.run_for(MINUTE);
    assert_eq!(home.take_commands(), [""; 0]);
}

#[test]
fn restoring_outlasts_a_restart_and_an_absence_and_reports_the_delay() {
    let mut home = home_with_airing();
    home.report_and_wait("left", "ON");
    home.restart(10_000);

    home.set_offline("radiator", true);
    home.report("left", "OFF");
    home.run_for(100_000);
    assert_eq!(
        home.take_notifications(),
        ["80 it cannot restore radiator: the device is unavailable"]
    );
    assert_eq!(home.run_results("airing"), "failing: done");

    home.restart(10_000);
    home.set_offline("radiator", false);
    home.run_for(10_000);
    assert_eq!(home.take_commands(), ["0 radiator 5", "130 radiator 21"]);
    assert_eq!(home.run_results("airing"), "idle: done done");
}

#[test]
fn a_start_does_not_restore_what_a_rule_is_about_to_set_again() {
    let mut home = home_with_airing();
    home.report_and_wait("left", "ON");

    // Without its episode, the rule has to begin again.
    home.disk.states.remove("rule/airing");
    home.restart(10_000);
    home.run_for(10_000);
    home.report_and_wait("left", "OFF");
    assert_eq!(
        home.take_commands(),
        ["0 radiator 5", "25 radiator 5", "30 radiator 21"]
    );
}

#[test]
fn overlapping_rules_end_with_the_value_from_before_both() {
    for (first_to_end, second_to_end, expected) in [
        ("left", "motion", vec!["30 radiator 21"]),
        ("motion", "left", vec!["20 radiator 5", "30 radiator 21"]),
    ] {
        let mut home = home_with_airing();
        let when = condition("motion", json!({"is": true}));
        home.put_rule(
            "mild",
            json!({"when": when, "then": set_radiator(16), "keep": true, "restore": true}),
        );
        home.report_and_wait("left", "ON");
        home.report_and_wait("motion", "ON");
        assert_eq!(home.take_commands(), ["0 radiator 5", "10 radiator 16"]);

        home.report_and_wait(first_to_end, "OFF");
        home.report_and_wait(second_to_end, "OFF");
        assert_eq!(home.take_commands(), expected);
    }
}

#[test]
fn pausing_or_deleting_a_rule_restores_and_editing_it_keeps_the_earlier_value() {
    let mut home = home_with_airing();
    let mut rule = json!({"when": window_is_open("left"), "then": set_radiator(7), "keep": true, "restore": true});
    home.report_and_wait("left", "ON");

    home.put_rule("airing", rule.clone());
    home.run_for(10_000);
    for is_paused in [true, false] {
        rule["paused"] = json!(is_paused);
        home.put_rule("airing", rule.clone());
        home.run_for(10_000);
    }
    home.edit_settings(|settings, _| settings.remove_rule("airing"))
        .unwrap();

    let expected = [
        "0 radiator 5",
        "10 radiator 7",
        "20 radiator 21",
        "30 radiator 7",
        "40 radiator 21",
    ];
    assert_eq!(home.take_commands(), expected);
}

#[test]
fn the_earlier_value_is_that_of_a_command_that_was_still_on_its_way() {
    for (is_obeyed, restored) in [(true, "radiator 23"), (false, "radiator 21")] {
        let mut home = home_with_airing();
        home.plug("radiator").ignores_commands = !is_obeyed;
        home.submit_order(set_radiator(23));
        home.plug("radiator").ignores_commands = false;

        home.report("left", "ON");
        home.run_for(20_000);
        home.report_and_wait("left", "OFF");
        assert_eq!(home.take_commands().pop().unwrap(), format!("20 {restored}"));
    }
}

#[test]
fn a_motion_light_lingers_and_does_not_mistake_its_own_light_for_daylight() {
    let mut home = Household::new();
    let rule = json!({
        "when": condition("motion", json!({"is": true})),
        "if": [condition("illuminance", json!({"below": 10}))],
        "then": set_plug("lamp", true), "keep": true, "restore": true, "linger": MINUTE,
    });
    home.put_rule("light", rule);
    home.report("illuminance", "3");

    home.report_and_wait("motion", "ON");
    home.report("illuminance", "80");
    home.report_and_wait("motion", "OFF");
    assert_eq!(home.rule_status("light")["next"], home.now.wall + 50_000);

    home.report("motion", "ON");
    home.run_for(80_000);
    home.report_and_wait("motion", "OFF");
    home.restart(10_000);
    home.run_for(HOUR);
    assert_eq!(home.take_commands(), ["0 lamp ON", "20 lamp ON", "160 lamp OFF"]);

    // In daylight the rule does not act, so a lamp that a person has lit stays on.
    home.press("lamp", true);
    home.report_and_wait("motion", "ON");
    home.report("motion", "OFF");
    home.run_for(HOUR);
    assert_eq!(home.take_commands(), [""; 0]);
}

#[test]
fn the_end_of_a_time_window_restores() {
    let mut home = Household::new();
    home.add_radiator();
    let night = json!({"after": "00:10", "before": "00:20"});
    home.put_rule(
        "night",
        json!({"when": night, "then": set_radiator(17), "keep": true, "restore": true}),
    );

    home.step_max = HOUR;
    home.run_for(HOUR);
    assert_eq!(home.take_commands(), ["600 radiator 17", "1200 radiator 21"]);
}

#[test]
fn a_lamp_that_a_brightness_has_lit_goes_off_again() {
    for (state, restored) in [("OFF", r#"{"state":"OFF"}"#), ("ON", r#""brightness":80"#)] {
        let mut home = Household::new();
        let then = json!({"device": "dimmer", "point": "light.p.brightness", "value": 10});
        let when = condition("motion", json!({"is": true}));
        home.put_rule(
            "dim",
            json!({"when": when, "then": then, "keep": true, "restore": true}),
        );
        home.report("dimmer", &json!({"state": state, "brightness": 80}).to_string());

        home.report("motion", "ON");
        home.report_and_wait("dimmer", r#"{"state": "ON", "brightness": 10}"#);
        home.report("motion", "OFF");

        let commands = home.take_commands();
        assert!(commands.len() == 2 && commands[1].contains(restored), "{commands:?}");
    }
}

#[test]
fn an_unknown_earlier_value_is_reported_and_not_guessed() {
    let mut home = Household::new();
    let then = json!({"device": "dimmer", "point": "light.p", "value": true});
    let when = condition("motion", json!({"is": true}));
    home.put_rule(
        "light",
        json!({"when": when, "then": then, "keep": true, "restore": true}),
    );

    home.report_and_wait("motion", "ON");
    home.report_and_wait("dimmer", r#"{"state": "ON"}"#);
    home.report_and_wait("motion", "OFF");
    assert_eq!(home.take_commands().len(), 1);
    assert_eq!(home.run_results("light"), "failing: failed done");
}

#[test]
fn a_rule_that_undoes_its_own_condition_is_stopped() {
    for linger in [json!(null), json!(1000)] {
        let mut home = Household::new();
        home.press("pump", true);
        let when = condition("pump", json!({"is": true}));
        let then = set_plug("pump", false);
        home.put_rule(
            "off",
            json!({"when": when, "then": then, "keep": true, "restore": true, "linger": linger}),
        );

        home.run_for(10 * MINUTE);
        assert!(home.take_commands().len() <= 4);
        assert_eq!(home.rule_status("off")["state"], "stopped");
    }
}

#[test]
fn a_valve_that_confirms_late_or_stops_at_its_minimum_is_restored() {
    for reports in [&[(2000, "21"), (9000, "21"), (500, "5")][..], &[(100, "7")]] {
        let mut home = home_with_airing();
        home.plug("radiator").ignores_commands = true;
        home.report("left", "ON");
        for (delay, set_point) in reports {
            home.run_for(*delay);
            home.report("radiator", set_point);
        }

        home.plug("radiator").ignores_commands = false;
        home.run_for(MINUTE);
        home.report_and_wait("left", "OFF");
        assert!(
            home.take_commands().pop().unwrap().ends_with("radiator 21"),
            "{reports:?}"
        );
    }
}

#[test]
fn a_refused_command_for_the_present_value_cancels_the_restoring() {
    for (refused, last_command) in [(5, "0 radiator 5"), (19, "20 radiator 21")] {
        let mut home = home_with_airing();
        home.report_and_wait("left", "ON");
        home.set_offline("radiator", true);
        home.report_and_wait("left", "OFF");

        home.submit_order(set_radiator(refused));
        home.set_offline("radiator", false);
        home.run_for(MINUTE);
        assert_eq!(home.take_commands().pop().unwrap(), last_command);
    }
}

#[test]
fn the_return_of_another_device_delays_nothing() {
    let mut home = Household::new();
    let then = json!({"device": "dimmer", "point": "light.p", "value": true});
    let when = condition("motion", json!({"is": true}));
    home.put_rule(
        "light",
        json!({"when": when, "then": then, "keep": true, "restore": true}),
    );
    home.run_for(10_000);

    home.set_offline("pump", true);
    home.set_offline("pump", false);
    home.report("motion", "ON");
    assert_eq!(home.take_commands().len(), 1);
}
