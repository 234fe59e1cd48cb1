//! Tests that plain rules fail safely, with default settings.

use std::thread::sleep;
use std::time::Duration;

use hearsay_testing::until;
use serde_json::{Value, json};

use crate::support::house::{LEVEL_POINT, POWER_POINT, start_house, switch_command};
use crate::support::plant::Plant;
use crate::support::receiver::NotificationServer;
use crate::support::{assert_json_matches, await_match};

/// Returns a plant whose plug heats below 19 °C, and goes off above 21 °C. It is heating.
fn heating_plant(conditions: &Value) -> Plant {
    let mut plant = Plant::start("temperature");
    plant
        .devices
        .describe("window", "binary_sensor.contact", json!({ "dev_cla": "window" }));
    plant.devices.0.publish("window/contact", "OFF");

    let cold = plant.sensor(json!({ "below": 19 }));
    plant.put_rule("heat", true, json!({ "when": cold, "if": conditions, "keep": true }));
    plant.put_rule(
        "stop",
        false,
        json!({ "when": plant.sensor(json!({ "above": 21 })), "keep": true }),
    );
    plant.report_sensor("17");
    plant.obey("ON");
    plant
}

fn window_is(is_open: bool) -> Value {
    json!({ "device": "window", "point": "binary_sensor.contact", "is": is_open })
}

#[test]
fn above_its_upper_limit_a_heater_goes_off_whoever_has_turned_it_on() {
    let mut plant = heating_plant(&json!([]));
    plant.report_sensor("21.4");
    plant.obey("OFF");

    plant.report_plug("ON");
    plant.obey("OFF");
    let reason = "the rule stop keeps it off: The sensor is above 21";
    assert_json_matches(
        &plant.switch("on", true),
        &json!({ "state": "refused", "reason": reason }),
    );
}

#[test]
fn a_heater_goes_off_while_its_sensor_is_lost_or_impossible() {
    let mut plant = heating_plant(&json!([]));
    plant.set_online("sensor", false);
    plant.obey("OFF");
    let detail = "The sensor is lost, so it keeps The plug off";
    plant.await_status("rules/heat", &json!({ "state": "failing", "detail": detail }));

    plant.set_online("sensor", true);
    plant.obey("ON");
    plant.report_sensor("-127");
    plant.obey("OFF");
    plant.report_sensor("17");
    plant.obey("ON");

    let in_fahrenheit = json!({ "dev_cla": "temperature", "unit_of_meas": "°F", "avty_t": "sensor/online" });
    plant.devices.describe("sensor", "sensor.state", in_fahrenheit);
    plant.obey("OFF");
}

#[test]
fn a_heater_goes_off_when_its_rule_or_its_sensor_is_removed_or_the_rule_is_paused() {
    let mut plant = heating_plant(&json!([]));
    let mut rule = json!({ "when": plant.sensor(json!({ "below": 19 })), "keep": true, "paused": true });
    plant.put_rule("heat", true, rule.clone());
    plant.obey("OFF");

    rule["paused"] = json!(false);
    for path in ["/api/rules/heat", "/api/devices/sensor"] {
        plant.put_rule("heat", true, rule.clone());
        plant.obey("ON");
        assert_eq!(plant.module.api.status("DELETE", path), 204);
        plant.obey("OFF");
    }
}

#[test]
fn a_further_condition_ends_the_heating() {
    let mut plant = heating_plant(&json!([window_is(false)]));
    plant.devices.0.publish("window/contact", "ON");
    plant.obey("OFF");
    plant.devices.0.publish("window/contact", "OFF");
    plant.obey("ON");
}

#[test]
fn a_freezer_a_sump_pump_and_a_frost_guard_stay_on_without_their_sensors_and_raise_an_alarm() {
    let cases = [
        ("temperature", json!({ "above": -18 }), "-15"),
        ("temperature", json!({ "below": 5 }), "2"),
        ("distance", json!({ "below": 20 }), "10"),
    ];
    // The alarm takes 20 s, so all cases wait for it together.
    let blind = cases.map(|(class, test, reading)| {
        let mut plant = Plant::start(class);
        let receiver = NotificationServer::start();
        plant.put(
            "channels/phone",
            &json!({ "webhook": receiver.url("/"), "alerts": ["alarm"] }),
        );
        plant.put_rule(
            "run",
            true,
            json!({ "when": plant.sensor(test), "keep": true, "restore": true }),
        );
        plant.report_sensor(reading);
        plant.obey("ON");
        plant.set_online("sensor", false);
        (plant, receiver)
    });

    for (mut plant, receiver) in blind {
        let text = "The sensor is lost, so it leaves The plug as it is: check it yourself";
        assert_json_matches(&receiver.answer_next(200).1, &json!({ "kind": "alarm", "text": text }));
        plant.expect_no_command();
    }
}

#[test]
fn a_rule_can_state_its_safe_value() {
    let mut plant = Plant::start("temperature");
    plant.report_sensor("-20");
    plant.put_rule(
        "cool",
        true,
        json!({ "when": plant.sensor(json!({ "above": -18 })), "safe": true }),
    );

    plant.set_online("sensor", false);
    plant.obey("ON");
}

#[test]
fn what_a_rule_promised_to_undo_goes_off_with_its_sensor() {
    let mut plant = Plant::start("motion");
    let motion = plant.sensor(json!({ "is": true }));
    plant.put_rule("light", true, json!({ "when": motion, "keep": true, "restore": true }));
    plant.report_sensor("ON");
    plant.obey("ON");

    plant.set_online("sensor", false);
    plant.obey("OFF");
}

/// Returns a plant whose plug is on, and goes off at a leak by a rule without any option.
fn plant_with_leak_rule() -> Plant {
    let mut plant = Plant::start("moisture");
    plant.devices.add_meter("meter");
    plant.report_plug("ON");
    plant.put_rule("leak", false, json!({ "when": plant.sensor(json!({ "is": true })) }));
    plant
}

fn meter_is(level: i32) -> Value {
    json!({ "device": "meter", "point": LEVEL_POINT, "is": level })
}

#[test]
fn a_leak_rule_outlasts_an_absence_a_power_cut_and_a_rival_but_not_a_person() {
    let mut plant = plant_with_leak_rule();
    plant.set_online("plug", false);
    plant.report_sensor("ON");
    plant.set_online("plug", true);
    plant.obey("OFF");

    plant.set_online("plug", false);
    plant.set_online("plug", true);
    plant.report_plug("ON");
    plant.obey("OFF");

    plant.put_rule("water", true, json!({ "when": meter_is(1) }));
    plant.devices.report_levels("meter", [1]);
    plant.await_status("rules/water", &json!({ "runs": [{ "result": "skipped" }] }));
    plant.expect_no_command();

    plant.switch("on", true);
    plant.obey("ON");
    plant.expect_no_command();
}

#[test]
fn a_leak_rule_waits_for_no_priority_and_repeats_a_lost_command() {
    let mut plant = plant_with_leak_rule();
    plant.report_plug("OFF");
    plant.put_rule(
        "leak",
        false,
        json!({ "when": plant.sensor(json!({ "is": true })), "keep": true }),
    );
    let watering = json!({ "when": meter_is(1), "keep": true, "restore": true, "priority": true });
    plant.put_rule("water", true, watering);
    plant.devices.report_levels("meter", [1]);
    plant.obey("ON");
    plant.report_sensor("ON");
    plant.obey("OFF");

    let mut plant = plant_with_leak_rule();
    plant.report_sensor("ON");
    plant.expect_command("OFF");
    plant.obey("OFF");
}

#[test]
fn members_see_that_a_leak_rule_has_lost_its_valve() {
    let plant = plant_with_leak_rule();
    let api = &plant.module.api;
    assert_eq!(api.status("DELETE", "/api/devices/plug"), 204);

    let detail = "switch.power of plug: it does not exist";
    plant.await_status("rules/leak", &json!({ "state": "failing", "detail": detail }));
    let member = api.create_key(&json!({ "name": "member", "role": "member" }));
    let findings = json!([{ "kind": "failing", "rule": "leak" }, { "kind": "unheard" }]);
    assert_json_matches(&member.get("/api/status/safety"), &findings);
}

#[test]
fn an_end_that_fell_into_an_outage_happens_afterwards() {
    let mut plant = Plant::start("motion");
    let has_run = json!({ "device": "plug", "point": POWER_POINT, "is": true, "for": 3000 });
    plant.put_rule("enough", false, json!({ "when": has_run }));
    plant.report_plug("ON");
    // The broker acknowledges this after a commit, which has the timer too.
    plant.set_online("plug", false);
    plant.module.kill();

    // A run is missed once it is 10 s late.
    sleep(Duration::from_secs(13));
    plant.start_again();
    plant.set_online("plug", true);
    plant.obey("OFF");
}

#[test]
fn agreeing_with_a_rule_or_dimming_its_lamp_leaves_its_end_in_force() {
    let mut plant = Plant::start("motion");
    let lamp = json!({ "schema": "json", "brightness": true, "cmd_t": "lamp/light/set" });
    plant.devices.describe("lamp", "light.light", lamp);
    plant
        .devices
        .0
        .publish("lamp/light", r#"{"state": "OFF", "brightness": 255}"#);
    let then = json!([switch_command("plug", true), { "device": "lamp", "point": "light.light", "value": true }]);
    let motion = plant.sensor(json!({ "is": true }));
    plant.put(
        "rules/on",
        &json!({ "when": motion, "then": then, "keep": true, "restore": true }),
    );
    plant.report_sensor("ON");
    plant.devices.await_commands(2);
    plant.report_plug("ON");
    plant.devices.0.publish("lamp/light", r#"{"state": "ON"}"#);

    plant.switch("again", true);
    let dim = json!({ "device": "lamp", "point": "light.light.brightness", "value": 20 });
    plant.module.api.expect(201, "PUT", "/api/commands/dim", &dim);
    plant.report_plug("ON");
    plant
        .devices
        .0
        .publish("lamp/light", r#"{"state": "ON", "brightness": 51}"#);

    plant.report_sensor("OFF");
    let mut endings = plant.devices.await_commands(6).split_off(4);
    endings.sort();
    assert_eq!(endings, [r#"lamp/light/set {"state":"OFF"}"#, "plug/power/set OFF"]);
}

#[test]
fn a_schedule_waits_behind_an_open_window() {
    let mut plant = Plant::start("window");
    plant.devices.add_meter("meter");
    plant.devices.describe(
        "valve",
        "number.target",
        json!({ "cmd_t": "valve/target/set", "min": 5, "max": 30 }),
    );
    plant.devices.0.publish("valve/target", "18");
    let set = |degrees: i32| json!({ "device": "valve", "point": "number.target", "value": degrees });
    let open = plant.sensor(json!({ "is": true }));
    plant.put(
        "rules/airing",
        &json!({ "when": open, "then": set(5), "keep": true, "restore": true, "priority": true }),
    );
    plant.put("rules/morning", &json!({ "when": meter_is(1), "then": set(22) }));

    plant.report_sensor("ON");
    plant.devices.await_commands(1);
    plant.devices.0.publish("valve/target", "5");
    plant.devices.report_levels("meter", [1]);
    assert_eq!(plant.devices.await_commands(1), ["valve/target/set 5"]);

    plant.report_sensor("OFF");
    assert_eq!(plant.devices.await_commands(2)[1], "valve/target/set 22");
}

#[test]
fn the_position_of_a_cover_confirms_its_action() {
    let (module, mut devices) = start_house();
    let cover = json!({ "cmd_t": "garage/door/set", "pos_t": "garage/position" });
    devices.describe("garage", "cover.door", cover);
    let close = json!({ "device": "garage", "point": "cover.door", "value": "close" });
    module.api.expect(201, "PUT", "/api/commands/close", &close);

    devices.0.publish("garage/position", "100");
    assert_eq!(module.api.command("close")["state"], "sent");
    devices.0.publish("garage/position", "0");
    module.api.await_command_state("close", "confirmed");
}

#[test]
fn a_scene_that_turns_a_lamp_off_sends_it_no_brightness() {
    let (module, mut devices) = start_house();
    let lamp = json!({ "schema": "json", "brightness": true, "cmd_t": "desk/light/set" });
    devices.describe("desk", "light.light", lamp);
    let set = |point: &str, value: Value| json!({ "device": "desk", "point": point, "value": value });
    let scene = json!({ "set": [set("light.light", json!(false)), set("light.light.brightness", json!(10))] });
    module.api.expect(201, "PUT", "/api/scenes/night", &scene);

    module.api.expect(201, "PUT", "/api/scenes/night/runs/1", &json!({}));
    assert_eq!(devices.await_commands(1), [r#"desk/light/set {"state":"OFF"}"#]);
}

#[test]
fn rules_that_mirror_a_switch_end_with_its_state() {
    let mut plant = Plant::start("motion");
    for (name, is_on) in [("on", true), ("off", false)] {
        plant.put_rule(name, is_on, json!({ "when": plant.sensor(json!({ "is": is_on })) }));
    }

    for state in ["ON", "OFF", "ON"] {
        plant.report_sensor(state);
    }
    until("the last command to be on", || {
        let commands = plant.devices.await_commands(3);
        commands.last().unwrap() == "plug/power/set ON"
    });

    let then = [true, false].map(|is_on| switch_command("plug", is_on));
    let both = json!({ "when": plant.sensor(json!({ "is": true })), "then": then });
    plant
        .module
        .api
        .assert_refuses("then[1]", "PUT", "/api/rules/both", &both);
}

#[test]
fn an_action_takes_its_value_from_a_point_that_changes() {
    let (module, mut devices) = start_house();
    devices.describe(
        "valve",
        "number.target",
        json!({ "cmd_t": "valve/target/set", "min": 5, "max": 30 }),
    );
    let meter = json!({ "device": "meter", "point": LEVEL_POINT });
    let rule = json!({
        "when": { "device": "meter", "point": LEVEL_POINT, "changes": true },
        "then": { "device": "valve", "point": "number.target", "from": meter },
        "min_interval": 0,
    });
    module.api.expect(201, "PUT", "/api/rules/follow", &rule);

    devices.report_levels("meter", [20, 20, 21, 99]);
    let payloads = ["20", "21", "30"].map(|number| format!("valve/target/set {number}"));
    assert_eq!(devices.await_commands(3), payloads);
    module.api.expect(
        200,
        "PUT",
        "/api/rules/follow",
        &await_match(&json!([rule]), || module.api.get("/api/rules"))[0],
    );
}

#[test]
fn a_message_names_its_device_and_value_and_is_an_alarm_if_one_triggers_it() {
    for (class, kind, text) in [
        ("window", "message", "The sensor is open"),
        ("smoke", "alarm", "The sensor is detected"),
    ] {
        let mut plant = Plant::start(class);
        let receiver = NotificationServer::start();
        plant.put("channels/phone", &json!({ "webhook": receiver.url("/"), "alerts": [] }));
        let any = json!({ "any": [plant.sensor(json!({ "is": true }))] });
        plant.report_sensor("OFF");
        plant.put(
            "rules/tell",
            &json!({ "when": any, "then": { "notify": "{device} is {value}" } }),
        );

        plant.report_sensor("ON");
        assert_json_matches(&receiver.answer_next(200).1, &json!({ "kind": kind, "text": text }));
    }
}
