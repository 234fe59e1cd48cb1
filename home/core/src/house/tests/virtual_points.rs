//! Tests virtual points: stored ones, which people and rules set, and those that are computed from other points.

use serde_json::{Value as Json, json};

use super::household::{HOUR, Household, MINUTE, condition, set_plug};
use super::owner_key;
use crate::model::Error;
use crate::model::command::CommandState;

/// Returns `fields` together with the ids of a virtual point.
pub(super) fn on_virtual(name: &str, mut fields: Json) -> Json {
    fields["device"] = json!(format!("virtual:{name}"));
    fields["point"] = json!("value");
    fields
}

fn on_sensor(device: &str, mut fields: Json) -> Json {
    fields["device"] = json!(device);
    fields["point"] = json!("sensor.p");
    fields
}

fn sensors(devices: &[&str]) -> Json {
    Json::from_iter(devices.iter().map(|device| on_sensor(device, json!({}))))
}

impl Household {
    fn add_sensor(&mut self, id: &str, unit: &str) {
        self.add_device(
            id,
            "sensor",
            json!({"unit_of_meas": unit, "avty_t": format!("{id}/online")}),
        );
        self.report(&format!("{id}/online"), "online");
    }

    /// Returns the value of a virtual point, or "unavailable".
    pub(super) fn virtual_value(&self, name: &str) -> Json {
        let device = self
            .house
            .device(&format!("virtual:{name}"), &owner_key(), self.now)
            .unwrap();
        let point = &device.points["value"];
        if point.available {
            json!(point.value)
        } else {
            json!("unavailable")
        }
    }

    fn refusal(&mut self, name: &str, definition: Json) -> Error {
        let definition = serde_json::from_value(definition).unwrap();
        let result = self.edit_settings(|settings, house| settings.put_virtual_point(name, definition, house));
        result.map(drop).unwrap_err()
    }

    fn skipped_reasons(&self) -> String {
        json!(self.house.list_devices(&owner_key(), self.now).skipped).to_string()
    }
}

#[test]
fn a_stored_point_is_set_without_a_broker_and_outlasts_a_restart() {
    let mut home = Household::new();
    let mode = json!({"type": "text", "options": ["home", "away"]});
    home.put_virtual_point("mode", mode.clone());
    assert_eq!(home.virtual_value("mode"), "home");

    home.house.set_connected(false);
    home.submit_order(on_virtual("mode", json!({"value": "away"})));
    assert_eq!(home.commands["0"].state, CommandState::Confirmed);

    home.restart(HOUR);
    home.put_virtual_point(
        "mode",
        json!({"type": "text", "options": ["guests", "away"], "title": "Режим"}),
    );
    assert_eq!(home.virtual_value("mode"), "away");

    // A value that is no longer allowed, and that of a deleted point, give way to the initial one.
    home.put_virtual_point("mode", json!({"type": "text", "options": ["guests", "home"]}));
    assert_eq!(home.virtual_value("mode"), "guests");
    home.put_virtual_point("mode", mode.clone());
    home.submit_order(on_virtual("mode", json!({"value": "away"})));
    home.edit_settings(|settings, house| settings.remove_virtual_point("mode", house))
        .unwrap();
    home.restart(0);
    home.put_virtual_point("mode", mode);
    assert_eq!(home.virtual_value("mode"), "home");
}

#[test]
fn a_washer_sends_one_message_after_a_wash_and_none_for_its_door_lamp() {
    let mut home = Household::new();
    home.add_sensor("washer", "W");
    home.put_virtual_point("ran", json!({"type": "bool"}));
    let running = on_sensor("washer", json!({"above": 100, "for": MINUTE}));
    home.put_rule(
        "start",
        json!({"when": running, "then": on_virtual("ran", json!({"value": true}))}),
    );
    let finish = json!({
        "when": on_sensor("washer", json!({"below": 5, "for": 3 * MINUTE})),
        "if": [on_virtual("ran", json!({"is": true}))],
        "then": [{"notify": "done"}, on_virtual("ran", json!({"value": false}))],
    });
    home.put_rule("finish", finish);

    // The door lamp, a wash with a pause, and the door lamp again.
    for (watts, minutes) in [
        ("8", 1),
        ("0", 9),
        ("2000", 10),
        ("2", 2),
        ("300", 8),
        ("0", 10),
        ("8", 1),
        ("0", 9),
    ] {
        home.report("washer", watts);
        home.run_for(minutes * MINUTE);
    }
    assert_eq!(home.take_notifications(), [format!("{} done", 33 * 60)]);
    assert_eq!(home.run_results("finish"), "idle: skipped done skipped");
}

#[test]
fn a_fan_follows_a_difference_that_is_unavailable_with_either_input() {
    let mut home = Household::new();
    home.add_sensor("bath", "%");
    home.add_sensor("hall", "%");
    home.put_virtual_point(
        "excess",
        json!({"compute": "difference", "inputs": sensors(&["bath", "hall"])}),
    );
    let humid = on_virtual("excess", json!({"above": 10}));
    home.put_rule("fan", json!({"when": humid, "then": set_plug("pump", true)}));

    home.report("bath", "64.4");
    assert_eq!(home.virtual_value("excess"), "unavailable");
    home.report_and_wait("hall", "54.4");
    assert_eq!(home.virtual_value("excess"), 10);

    // The bath gets humid while the other sensor is away. The rule runs on the first fresh report afterwards.
    home.report("hall/online", "offline");
    home.report_and_wait("bath", "80");
    assert_eq!(home.virtual_value("excess"), "unavailable");
    home.report("hall/online", "online");
    home.report_and_wait("hall", "54.4");
    assert_eq!(home.virtual_value("excess"), 25.6);
    assert_eq!(home.take_commands(), ["20 pump ON"]);
}

#[test]
fn each_computation_gives_its_result_in_one_unit() {
    let mut home = Household::new();
    for (id, unit, value) in [("a", "W", "500"), ("b", "kW", "1.5")] {
        home.add_sensor(id, unit);
        home.report(id, value);
    }
    home.press("lamp", true);
    let powers = sensors(&["a", "b"]);
    let plugs = json!([condition("lamp", json!({})), condition("pump", json!({}))]);

    for (definition, expected) in [
        (json!({"compute": "sum", "inputs": powers}), json!(2000)),
        (json!({"compute": "sum", "inputs": powers, "unit": "kW"}), json!(2)),
        (json!({"compute": "mean", "inputs": powers}), json!(1000)),
        (json!({"compute": "min", "inputs": powers}), json!(500)),
        (json!({"compute": "max", "inputs": powers}), json!(1500)),
        (json!({"compute": "any", "inputs": plugs}), json!(true)),
        (json!({"compute": "all", "inputs": plugs}), json!(false)),
        (json!({"template": "{{ a / 1000 + b }}", "inputs": powers}), json!(2)),
        (json!({"template": "{{ max(values) }}", "inputs": powers}), json!(500)),
        (
            json!({"template": "{{ a and not b }}", "type": "bool", "inputs": plugs}),
            json!(true),
        ),
        (
            json!({"template": "{{ 'lit' if a else 'dark' }}", "type": "text", "inputs": plugs}),
            json!("lit"),
        ),
    ] {
        home.put_virtual_point("result", definition.clone());
        assert_eq!(home.virtual_value("result"), expected, "{definition}");
    }
}

#[test]
fn an_input_that_changes_its_unit_is_converted_or_stops_the_point() {
    let mut home = Household::new();
    home.add_sensor("a", "W");
    home.put_virtual_point("twice", json!({"template": "{{ a * 2 }}", "inputs": sensors(&["a"])}));

    home.add_sensor("a", "kW");
    home.report("a", "1.5");
    assert_eq!(home.virtual_value("twice"), 3000);

    home.add_sensor("a", "°C");
    home.report("a", "20");
    assert_eq!(home.virtual_value("twice"), "unavailable");
    assert!(home.skipped_reasons().contains("cannot be converted to W"));
}

#[test]
fn a_template_that_gives_no_value_is_explained_until_it_does() {
    let mut home = Household::new();
    home.add_sensor("a", "W");
    home.put_virtual_point("inverse", json!({"template": "{{ 1 / a }}", "inputs": sensors(&["a"])}));

    home.report("a", "0");
    assert_eq!(home.virtual_value("inverse"), "unavailable");
    assert!(home.skipped_reasons().contains("virtual:inverse"));

    home.report("a", "4");
    assert_eq!(home.virtual_value("inverse"), 0.25);
    assert_eq!(home.skipped_reasons(), "[]");
}

#[test]
fn a_point_sees_only_final_values_of_the_points_that_it_is_computed_from() {
    let mut home = Household::new();
    home.add_sensor("a", "W");
    home.report("a", "1");
    home.put_virtual_point("z-copy", json!({"compute": "sum", "inputs": sensors(&["a"])}));
    let inputs = json!([on_sensor("a", json!({})), on_virtual("z-copy", json!({}))]);
    home.put_virtual_point("gap", json!({"compute": "difference", "inputs": inputs}));

    home.house.receive("a", b"100", true, home.now);
    let readings = &home.house.collect_unsaved().readings;
    let values = Vec::from_iter(readings.iter().map(|(.., value)| json!(value)));
    assert_eq!(values, [100, 100], "the gap stays 0, and so gets no reading");
}

#[test]
fn energy_adds_up_only_while_the_power_is_known() {
    let mut home = Household::new();
    home.add_sensor("oven", "kW");
    home.put_virtual_point("used", json!({"compute": "energy", "inputs": sensors(&["oven"])}));

    home.report("oven", "2");
    home.run_for(30 * MINUTE);
    home.report("oven", "0.6");
    home.run_for(10 * MINUTE);
    assert_eq!(home.virtual_value("used"), 1.1);

    home.report("oven/online", "offline");
    home.run_for(10 * MINUTE);
    assert_eq!(home.virtual_value("used"), "unavailable");

    home.restart(HOUR);
    home.report("oven/online", "online");
    home.run_for(10 * MINUTE);
    assert_eq!(home.virtual_value("used"), 1.2);
}

#[test]
fn a_sum_of_meters_goes_on_through_resets_false_readings_and_new_meters() {
    let mut home = Household::new();
    for (id, level) in [("daily", "4"), ("total", "500"), ("added", "70")] {
        home.add_device(
            id,
            "sensor",
            json!({"unit_of_meas": "kWh", "stat_cla": "total_increasing"}),
        );
        home.report(id, level);
    }
    home.put_virtual_point(
        "both",
        json!({"compute": "sum", "inputs": sensors(&["daily", "total"])}),
    );
    assert_eq!(home.virtual_value("both"), 504);

    for (reports, expected) in [
        (&[("daily", "5"), ("daily", "0.25")][..], 505.25),
        (&[("total", "501"), ("total", "1.2"), ("total", "502")], 507.25),
        (&[("total", "65535"), ("total", "503")], 508.25),
    ] {
        reports.iter().for_each(|(id, level)| home.report_and_wait(id, level));
        assert_eq!(home.virtual_value("both"), expected);
    }

    // The module restarts within a false reading.
    home.report_and_wait("total", "1.2");
    home.restart(0);
    home.report_and_wait("total", "503");
    assert_eq!(home.virtual_value("both"), 508.25);

    // The daily meter is reset while the module is down.
    home.report("daily", "3");
    home.restart(HOUR);
    home.report("daily", "1");
    assert_eq!(home.virtual_value("both"), 512);

    home.put_virtual_point(
        "both",
        json!({"compute": "sum", "inputs": sensors(&["daily", "total", "added"])}),
    );
    home.report("added", "72");
    assert_eq!(home.virtual_value("both"), 514);
}

#[test]
fn lights_follow_a_mode_and_return_when_it_ends() {
    let mut home = Household::new();
    home.press("lamp", true);
    home.put_virtual_point("away", json!({"type": "bool"}));
    let rule = json!({
        "when": on_virtual("away", json!({"is": true})),
        "then": [set_plug("lamp", false), set_plug("porch", true)], "keep": true, "restore": true,
    });
    home.put_rule("away", rule);

    home.submit_order(on_virtual("away", json!({"value": true})));
    home.run_for(10_000);
    home.restart(10_000);
    home.submit_order(on_virtual("away", json!({"value": false})));

    let mut commands = home.take_commands();
    commands.sort();
    assert_eq!(commands, ["0 lamp OFF", "0 porch ON", "20 lamp ON", "20 porch OFF"]);
}

#[test]
fn rules_that_loop_through_a_computed_point_are_stopped() {
    let mut home = Household::new();
    home.put_virtual_point("flag", json!({"type": "bool"}));
    home.put_virtual_point(
        "copy",
        json!({"compute": "any", "inputs": [on_virtual("flag", json!({}))]}),
    );
    for (name, value) in [("down", true), ("up", false)] {
        let when = on_virtual("copy", json!({"is": value}));
        let then = on_virtual("flag", json!({"value": !value}));
        home.put_rule(name, json!({"when": when, "then": then, "min_interval": 0}));
    }

    home.submit_order(on_virtual("flag", json!({"value": true})));
    home.run_for(MINUTE);
    assert_eq!(home.commands.len(), 5);
    assert_eq!(home.rule_status("up")["state"], "stopped");
}

#[test]
fn a_rule_that_sets_its_own_trigger_off_and_on_is_stopped() {
    let mut home = Household::new();
    home.put_virtual_point("flag", json!({"type": "bool"}));
    let then = [false, true].map(|value| on_virtual("flag", json!({"value": value})));
    let rule = json!({"when": on_virtual("flag", json!({"is": true})), "then": then, "min_interval": 0});
    // The API refuses such a rule, but an earlier release may have stored one.
    home.disk
        .settings
        .rules
        .insert("blink".to_owned(), serde_json::from_value(rule).unwrap());
    home.install_settings();

    home.submit_order(on_virtual("flag", json!({"value": true})));
    assert_eq!(home.commands.len(), 5);
    assert_eq!(home.rule_status("blink")["state"], "stopped");
}

#[test]
fn a_definition_that_cannot_work_is_refused_with_its_field() {
    let mut home = Household::new();
    home.add_sensor("a", "°C");
    home.add_sensor("b", "°F");
    home.put_virtual_point("first", json!({"compute": "sum", "inputs": sensors(&["a"])}));
    home.put_virtual_point(
        "second",
        json!({"compute": "sum", "inputs": [on_virtual("first", json!({}))]}),
    );

    for (definition, field) in [
        (json!({}), "type"),
        (json!({"type": "event"}), "type"),
        (json!({"type": "bool", "unit": "W"}), "unit"),
        (json!({"type": "number", "min": 3, "max": 1}), "max"),
        (json!({"type": "number", "max": 1, "initial": 2}), "initial"),
        (json!({"type": "text", "options": ["a", "a"]}), "options"),
        (json!({"compute": "difference", "inputs": sensors(&["a"])}), "inputs"),
        (json!({"compute": "mean", "inputs": sensors(&["a", "b"])}), "inputs[1]"),
        (json!({"compute": "any", "inputs": sensors(&["a"])}), "inputs[0]"),
        (json!({"compute": "energy", "inputs": sensors(&["a"])}), "inputs[0]"),
        (json!({"compute": "sum", "inputs": sensors(&["nothing"])}), "inputs[0]"),
        (
            json!({"compute": "sum", "inputs": [on_virtual("first", json!({}))]}),
            "inputs[0]",
        ),
        (
            json!({"compute": "sum", "inputs": [on_virtual("second", json!({}))]}),
            "inputs[0]",
        ),
    ] {
        assert_eq!(
            home.refusal("first", definition.clone()).field(),
            Some(field),
            "{definition}"
        );
    }
}

#[test]
fn a_point_that_is_in_use_can_neither_go_nor_change_its_type() {
    let mut home = Household::new();
    home.put_virtual_point("away", json!({"type": "bool"}));
    let when = json!({"any": [on_virtual("away", json!({"is": true}))]});
    home.put_rule(
        "r",
        json!({"title": "Свет", "when": when, "then": set_plug("lamp", false)}),
    );

    let removal = home.edit_settings(|settings, house| settings.remove_virtual_point("away", house));
    for error in [removal.unwrap_err(), home.refusal("away", json!({"type": "number"}))] {
        assert!(
            error.to_string().starts_with("this would break the rule Свет"),
            "{error}"
        );
    }
    assert_eq!(
        home.house.forget_device("virtual:away", home.now),
        Err(Error::DeviceIsVirtual)
    );
}

#[test]
fn a_cycle_in_merged_settings_leaves_its_points_unavailable() {
    let mut home = Household::new();
    let sum_of = |name: &str| json!({"compute": "sum", "inputs": [on_virtual(name, json!({}))]});
    let cycle = json!({"x": sum_of("y"), "y": sum_of("x")});
    home.disk.settings.virtual_points = serde_json::from_value(cycle).unwrap();

    home.install_settings();
    home.run_for(1000);
    assert_eq!(home.virtual_value("x"), "unavailable");
    assert!(home.skipped_reasons().contains("cycle"));
}
