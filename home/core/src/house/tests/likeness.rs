//! Tests devices as Zigbee2MQTT describes them: lamp effects, sensors without names, sirens and presets.

use serde_json::{Value as Json, json};

use super::household::{Household, MINUTE, condition};
use super::owner_key;

impl Household {
    /// Describes the entity `KIND.OBJECT` of the device `z`, which reports on the topic `z`.
    fn describe_zigbee(&mut self, entity: &str, mut description: Json) {
        let (kind, object) = entity.split_once('.').unwrap();
        description["dev"] = json!({"ids": "z", "name": "Z"});
        description["cmd_t"] = json!("z/set");
        self.report(
            &format!("homeassistant/{kind}/z/{object}/config"),
            &description.to_string(),
        );
    }

    fn zigbee_points(&self) -> Json {
        json!(self.house.device("z", &owner_key(), self.now).unwrap().points)
    }
}

#[test]
fn an_effect_that_a_lamp_reports_as_null_is_sent_once_and_fails_no_rule() {
    for keep in [false, true] {
        let mut home = Household::new();
        let lamp = json!({"schema": "json", "stat_t": "z", "effect": true, "effect_list": ["blink", "candle"]});
        home.describe_zigbee("light.light", lamp);
        home.report("z", r#"{"state": "ON", "effect": null}"#);

        let blink = json!({"device": "z", "point": "light.light.effect", "value": "blink"});
        home.put_rule(
            "r",
            json!({"when": condition("motion", json!({"is": true})), "then": blink, "keep": keep}),
        );
        home.report("motion", "ON");
        home.report("z", r#"{"state": "ON", "effect": null}"#);
        home.run_for(10 * MINUTE);

        assert_eq!(home.take_commands().len(), 1);
        assert!(home.run_results("r").ends_with(": done"));
        assert_eq!(home.take_notifications(), [""; 0]);

        // A lamp that does not answer at all still fails the rule.
        home.report("motion", "OFF");
        home.report("motion", "ON");
        home.run_for(10 * MINUTE);
        assert_eq!(home.rule_status("r")["state"], "failing");
    }
}

#[test]
fn the_second_control_for_the_effects_of_a_lamp_names_the_first() {
    let mut home = Household::new();
    home.describe_zigbee(
        "light.light_l1",
        json!({"schema": "json", "effect": true, "effect_list": ["blink"]}),
    );
    for object in ["effect_l1", "effect_l2"] {
        home.describe_zigbee(&format!("select.{object}"), json!({"options": ["blink"]}));
    }

    let points = home.zigbee_points();
    assert_eq!(points["select.effect_l1"]["same_as"], "light.light_l1.effect");
    assert_eq!(points["select.effect_l2"]["same_as"], Json::Null);
}

#[test]
fn unnamed_sensors_of_one_class_are_named_after_their_ids() {
    let mut home = Household::new();
    let sensors = [
        ("tariff_1", "energy"),
        ("tariff_2", "energy"),
        ("3", "energy"),
        ("mains", "voltage"),
    ];
    for (object, class) in sensors {
        home.describe_zigbee(&format!("sensor.{object}"), json!({"stat_t": "z", "dev_cla": class}));
    }

    let points = home.zigbee_points();
    let names = sensors.map(|(object, _)| points[format!("sensor.{object}")]["name"].clone());
    assert_eq!(names, ["Tariff 1", "Tariff 2", "Energy 3", "Voltage"]);
    assert_eq!(home.house.point_title("z", "sensor.tariff_2"), "Tariff 2 of Z");
}

#[test]
fn a_siren_sounds_for_a_chosen_time_if_its_commands_can_carry_one() {
    let mut home = Household::new();
    home.describe_zigbee(
        "siren.zigbee",
        json!({"cmd_tpl": r#"{"warning": {"duration": {{ duration | default(10) }} }}"#}),
    );
    home.describe_zigbee("siren.plain", json!({}));
    home.describe_zigbee("siren.fixed", json!({"cmd_tpl": "{{ value }}"}));
    home.describe_zigbee("siren.unable", json!({"sup_dur": false}));

    for (point, value) in [
        ("zigbee", json!(true)),
        ("zigbee.duration", json!(120)),
        ("plain.duration", json!(5)),
    ] {
        home.submit_order(json!({"device": "z", "point": format!("siren.{point}"), "value": value}));
    }
    let payload = |command: &String| command.trim_start_matches("0 z ").parse::<Json>().unwrap();
    assert_eq!(
        Json::from_iter(home.take_commands().iter().map(payload)),
        json!([{"warning": {"duration": 10}}, {"warning": {"duration": 120}}, {"state": "ON", "duration": 5}])
    );

    let points = home.zigbee_points();
    assert!(points["siren.fixed.duration"].is_null() && points["siren.unable.duration"].is_null());
}

#[test]
fn the_preset_none_is_marked_unless_the_device_lists_it() {
    let mut home = Household::new();
    for (object, presets) in [("a", json!(["eco"])), ("b", json!(["eco", "none"]))] {
        let thermostat = json!({"preset_modes": presets, "preset_mode_command_topic": "z/set"});
        home.describe_zigbee(&format!("climate.{object}"), thermostat);
    }

    let points = home.zigbee_points();
    assert_eq!(points["climate.a.preset"]["options"], json!(["eco", "none"]));
    assert_eq!(points["climate.a.preset"]["unlisted_option"], "none");
    assert_eq!(points["climate.b.preset"]["unlisted_option"], Json::Null);
}
