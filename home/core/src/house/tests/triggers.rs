//! Tests conditions on lost points, "any of", several triggers, steps, and the time between runs.

use serde_json::{Value as Json, json};

use super::household::{HOUR, Household, MINUTE, condition, set_plug};
use super::restoring::{add_airing, window_is_open};

fn temperature(fields: Json) -> Json {
    condition("temperature", fields)
}

/// Returns a home whose heater is on below 19, and off above 21 or after ten minutes without a temperature.
fn home_with_thermostat() -> Household {
    let mut home = Household::new();
    home.report("temperature", "20");
    home.limit_silence("temperature", 10 * MINUTE);

    let cold = temperature(json!({"below": 19}));
    let warm_or_lost = json!({"any": [temperature(json!({"above": 21})), temperature(json!({"lost": true}))]});
    home.put_rule(
        "on",
        json!({"when": cold, "then": set_plug("heater", true), "keep": true}),
    );
    home.put_rule(
        "off",
        json!({"when": warm_or_lost, "then": set_plug("heater", false), "keep": true}),
    );
    home
}

/// Adds a button, and returns the trigger for its press.
fn add_button(home: &mut Household) -> Json {
    let fields = json!({"atype": "trigger", "t": "button", "type": "press", "stype": "p"});
    home.add_device("button", "device_automation", fields);
    json!({"device": "button", "point": "device_automation.p", "is": true})
}

#[test]
fn a_heater_goes_off_with_its_sensor_and_on_again_when_that_returns() {
    let mut home = home_with_thermostat();
    // No periodic work may be needed to notice the silence.
    home.step_max = HOUR;

    home.report("temperature", "18");
    home.run_for(HOUR);
    home.report_and_wait("temperature", "18");
    assert_eq!(
        home.take_commands(),
        ["0 heater ON", "600 heater OFF", "3600 heater ON"]
    );
}

#[test]
fn a_heater_that_a_person_turns_on_while_it_is_warm_goes_off_again() {
    let mut home = home_with_thermostat();
    home.report_and_wait("temperature", "22");
    home.press("heater", true);

    home.run_for(MINUTE);
    assert_eq!(home.take_commands(), ["0 heater OFF", "10 heater OFF"]);
}

#[test]
fn silence_counts_while_the_module_is_down() {
    let mut home = home_with_thermostat();
    home.report_and_wait("temperature", "18");

    home.restart(HOUR - 10_000);
    home.run_for(MINUTE);
    assert_eq!(
        home.take_commands(),
        ["0 heater ON", "3600 heater OFF", "3605 heater OFF"]
    );
}

#[test]
fn setting_the_clock_back_does_not_hide_a_silence() {
    let mut home = home_with_thermostat();
    home.report_and_wait("temperature", "18");

    home.now.wall -= 24 * HOUR;
    home.run_for(HOUR);
    assert_eq!(home.take_commands().len(), 2);
    assert!(!home.plug("heater").is_on);
}

#[test]
fn closing_a_window_does_not_restore_a_heater_whose_sensor_is_lost() {
    let mut home = home_with_thermostat();
    let when = condition("motion", json!({"is": true}));
    home.put_rule(
        "airing",
        json!({"when": when, "then": set_plug("heater", false), "keep": true, "restore": true}),
    );
    home.report_and_wait("temperature", "18");
    home.report_and_wait("motion", "ON");

    // The restoration and the rule for the loss both wait for the heater.
    home.set_offline("heater", true);
    home.run_for(HOUR);
    home.report_and_wait("motion", "OFF");
    home.set_offline("heater", false);
    home.run_for(HOUR);
    assert_eq!(
        home.take_commands(),
        ["0 heater ON", "10 heater OFF", "3630 heater OFF"]
    );
}

/// Adds a rule with priority that keeps the heater off during motion, which stands for an open window.
fn add_airing_with_priority(home: &mut Household) {
    let when = condition("motion", json!({"is": true}));
    let then = set_plug("heater", false);
    home.put_rule(
        "airing",
        json!({"when": when, "then": then, "keep": true, "restore": true, "priority": true}),
    );
}

#[test]
fn a_thermostat_waits_for_a_rule_with_priority() {
    let mut home = home_with_thermostat();
    add_airing_with_priority(&mut home);
    home.report_and_wait("motion", "ON");

    // A rule that agrees with the airing does not end it.
    home.report_and_wait("temperature", "22");
    home.report_and_wait("temperature", "18");
    assert_eq!(
        home.rule_status("on")["detail"],
        "the rule airing has priority until its conditions end"
    );
    home.restart(0);
    home.run_for(2 * MINUTE);

    home.report_and_wait("motion", "OFF");
    assert_eq!(home.take_commands(), ["0 heater OFF", "10 heater OFF", "150 heater ON"]);
    assert_eq!(home.take_notifications(), [""; 0]);
}

/// Adds a rule with `restore` that sets the heater while a binary sensor is on. `options` has its further fields.
fn add_temporary_rule(home: &mut Household, sensor: &str, is_on: bool, mut options: Json) {
    options["when"] = condition(sensor, json!({"is": true}));
    options["then"] = set_plug("heater", is_on);
    options["keep"] = json!(true);
    options["restore"] = json!(true);
    home.put_rule(sensor, options);
}

#[test]
fn a_thermostat_that_had_to_wait_acts_in_the_end() {
    // A second rule, and a second episode of the first, begin while the thermostat waits.
    let mut home = home_with_thermostat();
    home.press("heater", false);
    add_temporary_rule(&mut home, "motion", false, json!({"priority": true, "linger": MINUTE}));
    add_temporary_rule(&mut home, "moisture", false, json!({"priority": true}));

    home.report_and_wait("motion", "ON");
    home.report_and_wait("temperature", "18");
    for (sensor, state) in [
        ("moisture", "ON"),
        ("motion", "OFF"),
        ("motion", "ON"),
        ("moisture", "OFF"),
    ] {
        home.report_and_wait(sensor, state);
        assert!(!home.plug("heater").is_on);
    }

    home.report("motion", "OFF");
    home.run_for(2 * MINUTE);
    assert!(home.plug("heater").is_on);

    // The heater is away when it gets cold, and returns during a later rule without priority.
    let mut home = home_with_thermostat();
    add_temporary_rule(&mut home, "motion", false, json!({}));
    home.set_offline("heater", true);
    home.report_and_wait("temperature", "18");
    home.report_and_wait("motion", "ON");
    home.set_offline("heater", false);
    home.run_for(10_000);
    home.report_and_wait("motion", "OFF");
    assert_eq!(home.take_commands(), ["20 heater OFF", "30 heater ON"]);
}

#[test]
fn the_end_of_one_rule_does_not_bring_in_a_value_that_waits_for_another() {
    let mut home = Household::new();
    add_temporary_rule(&mut home, "motion", false, json!({"priority": true}));
    add_temporary_rule(&mut home, "moisture", false, json!({"priority": true}));
    add_temporary_rule(&mut home, "lamp", true, json!({}));

    for (topic, state) in [
        ("motion", "ON"),
        ("lamp", "ON"),
        ("moisture", "ON"),
        ("moisture", "OFF"),
    ] {
        home.report_and_wait(topic, state);
    }
    home.report_and_wait("motion", "OFF");
    home.report_and_wait("lamp", "OFF");
    assert_eq!(
        home.take_commands(),
        ["0 heater OFF", "20 heater OFF", "40 heater ON", "50 heater OFF"]
    );
}

#[test]
fn closing_a_window_does_not_turn_on_a_heater_whose_thermostat_is_gone() {
    let mut home = home_with_thermostat();
    add_airing_with_priority(&mut home);
    home.report_and_wait("temperature", "18");
    home.report_and_wait("motion", "ON");

    for rule in ["on", "off"] {
        home.edit_settings(|settings, _| settings.remove_rule(rule)).unwrap();
    }
    home.report_and_wait("motion", "OFF");
    assert_eq!(home.take_commands(), ["0 heater ON", "10 heater OFF"]);
}

#[test]
fn a_thermometer_that_changes_its_unit_turns_the_heater_off() {
    let mut home = home_with_thermostat();
    home.report_and_wait("temperature", "18");

    home.add_device("temperature", "sensor", json!({"unit_of_meas": "°F"}));
    home.report_and_wait("temperature", "17");
    assert_eq!(home.take_commands(), ["0 heater ON", "10 heater OFF"]);
    assert_eq!(home.rule_status("off")["state"], "stopped");
}

#[test]
fn neither_a_person_nor_a_loss_waits_for_a_rule_with_priority() {
    let mut home = home_with_thermostat();
    let when = condition("motion", json!({"is": true}));
    let then = set_plug("heater", true);
    home.put_rule(
        "boost",
        json!({"when": when, "then": then, "keep": true, "restore": true, "priority": true}),
    );
    home.report("motion", "ON");
    home.run_for(HOUR);
    assert_eq!(home.take_commands(), ["0 heater ON", "600 heater OFF"]);

    let mut home = home_with_thermostat();
    add_airing_with_priority(&mut home);
    home.report_and_wait("motion", "ON");
    home.submit_order(set_plug("heater", true));
    home.run_for(10_000);
    home.report_and_wait("motion", "OFF");
    assert_eq!(home.take_commands(), ["0 heater OFF", "10 heater ON"]);
}

#[test]
fn a_loss_is_notified_once_and_not_because_of_a_restart() {
    let mut home = Household::new();
    let lost = condition("pump", json!({"lost": true}));
    home.put_rule("lost", json!({"when": lost, "then": {"notify": "gone"}}));
    let messages = |home: &mut Household| {
        let notifications = home.take_notifications().into_iter();
        Vec::from_iter(notifications.filter(|text| text.ends_with("gone")))
    };

    // The pump takes half a minute to reconnect.
    home.plug("pump").is_offline = true;
    home.restart(0);
    home.run_for(30_000);
    home.set_offline("pump", false);
    home.run_for(70_000);
    assert_eq!(messages(&mut home), [""; 0]);

    home.set_offline("pump", true);
    home.restart(0);
    home.run_for(100_000);
    assert_eq!(messages(&mut home), ["100 gone"]);

    // A device that does not return from a restart is lost after a minute.
    home.set_offline("pump", false);
    home.plug("pump").is_offline = true;
    home.restart(0);
    home.run_for(100_000);
    assert_eq!(messages(&mut home), ["260 gone"]);
}

#[test]
fn a_timer_for_a_loss_that_ends_while_the_module_is_down_starts_again() {
    let mut home = Household::new();
    home.report("temperature", "20");
    home.limit_silence("temperature", MINUTE);
    let lost = temperature(json!({"lost": true, "for": 5 * MINUTE}));
    home.put_rule("lost", json!({"when": lost, "then": set_plug("heater", false)}));

    home.run_for(2 * MINUTE);
    home.restart(8 * MINUTE);
    home.run_for(HOUR);
    assert_eq!(home.take_commands(), ["900 heater OFF"]);
}

#[test]
fn any_of_triggers_once_and_several_triggers_each_time() {
    let mut home = Household::new();
    add_airing(&mut home);
    home.edit_settings(|settings, _| settings.remove_rule("airing"))
        .unwrap();
    let windows = [window_is_open("left"), window_is_open("right")];
    home.put_rule("any", json!({"when": {"any": windows}, "then": {"notify": "any"}}));
    home.put_rule("each", json!({"when": windows, "then": {"notify": "each"}}));

    for (window, state) in [("right", "ON"), ("left", "ON"), ("left", "OFF"), ("right", "OFF")] {
        home.report_and_wait(window, state);
    }

    let titles = Vec::from_iter(home.notified.iter().map(|(_, notification)| notification.title.clone()));
    assert_eq!(titles, ["right", "right", "left"]);
    assert_eq!(home.take_notifications(), ["0 any", "0 each", "10 each"]);
    assert_eq!(home.rule_status("any")["detail"], "left is closed, and right is closed");
}

#[test]
fn each_trigger_has_its_own_timer_and_time_across_a_restart() {
    let mut home = Household::new();
    let triggers = json!([
        condition("motion", json!({"is": true, "for": 2 * MINUTE})),
        condition("moisture", json!({"is": false, "for": MINUTE})),
        {"at": "00:03"},
        {"at": "00:04"},
    ]);
    home.put_rule("many", json!({"when": triggers, "then": set_plug("pump", true)}));
    home.report("motion", "ON");
    home.report_and_wait("moisture", "OFF");

    home.restart(5000);
    home.run_for(HOUR);
    assert_eq!(
        home.take_commands(),
        ["60 pump ON", "120 pump ON", "180 pump ON", "240 pump ON"]
    );
}

#[test]
fn a_contact_that_has_never_reported_does_not_keep_any_of_from_ending() {
    let mut home = Household::new();
    let any = json!({"any": [condition("motion", json!({"is": true})), condition("moisture", json!({"is": true}))]});
    home.put_rule(
        "light",
        json!({"when": any, "then": set_plug("lamp", true), "keep": true, "restore": true}),
    );
    home.run_for(10_000);

    home.report_and_wait("motion", "ON");
    home.report_and_wait("motion", "OFF");
    assert_eq!(home.take_commands(), ["10 lamp ON", "20 lamp OFF"]);
}

#[test]
fn two_quick_presses_are_two_only_by_the_option() {
    for (interval, expected) in [
        (json!(null), vec!["0 lamp ON"]),
        (json!(0), vec!["0 lamp ON", "0 lamp OFF"]),
    ] {
        let mut home = Household::new();
        let press = add_button(&mut home);
        let toggle = json!({"device": "lamp", "point": "switch.p", "toggle": true});
        home.put_rule(
            "toggle",
            json!({"when": press, "then": toggle, "min_interval": interval}),
        );

        // The second press comes before the lamp has confirmed the first.
        home.report("button", "x");
        home.run_for(20);
        home.report_and_wait("button", "x");
        assert_eq!(home.take_commands(), expected);
    }
}

#[test]
fn a_long_interval_outlasts_a_restart() {
    let mut home = Household::new();
    let press = add_button(&mut home);
    home.put_rule(
        "bell",
        json!({"when": press, "then": {"notify": "ring"}, "min_interval": MINUTE}),
    );

    for _ in 0..4 {
        home.report_and_wait("button", "x");
        home.restart(10_000);
    }
    assert_eq!(home.take_notifications(), ["0 ring", "60 ring"]);
}

#[test]
fn quick_steps_add_up_and_stop_at_the_end_of_the_range() {
    let mut home = Household::new();
    home.add_radiator();
    let press = add_button(&mut home);
    let step = json!({"device": "radiator", "point": "number.p", "step": 4});
    home.put_rule("warmer", json!({"when": press, "then": step, "min_interval": 0}));

    for _ in 0..4 {
        home.report("button", "x");
    }
    home.run_for(1000);
    assert_eq!(
        home.take_commands(),
        ["0 radiator 25", "0 radiator 29", "0 radiator 30"]
    );
    assert_eq!(home.run_results("warmer"), "idle: done done done done");
}

#[test]
fn a_dark_lamp_steps_up_from_nothing_and_is_not_lit_by_a_step_down() {
    for (step, expected) in [(20, Some(r#""brightness":20"#)), (-20, None)] {
        let mut home = Household::new();
        let press = add_button(&mut home);
        let step = json!({"device": "dimmer", "point": "light.p.brightness", "step": step});
        home.put_rule("dim", json!({"when": press, "then": step}));
        home.report("dimmer", r#"{"state": "OFF", "brightness": 80}"#);

        home.report("button", "x");
        let command = home.take_commands().pop();
        assert_eq!(command.is_some(), expected.is_some());
        assert!(
            command
                .zip(expected)
                .is_none_or(|(command, expected)| command.contains(expected))
        );
    }
}

#[test]
fn a_rule_that_cannot_work_is_refused_with_its_field() {
    let mut home = Household::new();
    let press = add_button(&mut home);
    let motion = condition("motion", json!({"is": true}));
    let step = |device: &str, point: &str, step: i32| json!({"device": device, "point": point, "step": step});

    for (changes, field) in [
        (json!({"restore": true}), "restore"),
        (json!({"keep": true, "priority": true}), "priority"),
        (json!({"keep": true, "linger": 5000}), "linger"),
        (json!({"keep": true, "restore": true, "linger": 5}), "linger"),
        (json!({"keep": true, "min_interval": 0}), "min_interval"),
        (json!({"min_interval": -1}), "min_interval"),
        (json!({"when": []}), "when"),
        (json!({"when": [motion, press], "keep": true}), "keep"),
        (
            json!({"when": [motion, condition("nothing", json!({"lost": true}))]}),
            "when[1].device",
        ),
        (json!({"when": {"any": []}}), "when.any"),
        (json!({"when": {"any": [motion, press]}}), "when.any[1].point"),
        (json!({"when": {"any": [{"any": [motion]}]}}), "when.any[0].any"),
        (json!({"when": {"any": [{"at": "07:00"}]}}), "when.any[0].at"),
        (json!({"if": [{"any": [motion], "for": 5000}]}), "if[0].for"),
        (json!({"then": step("lamp", "switch.p", 1)}), "then.step"),
        (json!({"then": step("dimmer", "light.p.brightness", 0)}), "then.step"),
        (
            json!({"then": step("dimmer", "light.p.brightness", 5), "keep": true}),
            "keep",
        ),
        (json!({"title": "x".repeat(256)}), "title"),
    ] {
        let mut rule = json!({"when": motion, "then": set_plug("lamp", true)});
        rule.as_object_mut()
            .unwrap()
            .extend(changes.as_object().unwrap().clone());

        let rule = serde_json::from_value(rule).unwrap();
        let error = home.edit_settings(|settings, house| settings.put_rule("r", rule, house));
        assert_eq!(error.unwrap_err().field(), Some(field), "{changes}");
    }
}
