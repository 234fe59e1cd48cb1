//! Tests Home Assistant discovery with descriptions in the forms that Zigbee2MQTT and ESPHome publish.

use serde_json::{Value as Json, json};

use super::TestHome;

/// Returns a home with one entity `x` of this kind. Unless `config` has other topics, it gets topics in Zigbee2MQTT's
/// style.
fn zigbee_home(kind: &str, mut config: Json) -> TestHome {
    let options = config.as_object_mut().unwrap();
    options.entry("state_topic").or_insert(json!("z/shed"));
    options.entry("command_topic").or_insert(json!("z/shed/set"));

    let home = TestHome::with_entity(kind, config);
    assert_eq!(home.devices.skipped(), []);
    home
}

#[test]
fn a_zigbee_device_needs_its_bridge_and_itself_to_be_online() {
    let entries = ["z/bridge/state", "z/shed/availability"]
        .map(|topic| json!({"topic": topic, "value_template": "{{ value_json.state }}"}));
    let mut home = zigbee_home("switch", json!({"availability": entries, "availability_mode": "all"}));

    let steps = [
        ("bridge/state", "online"),
        ("shed/availability", "online"),
        ("bridge/state", "offline"),
    ];
    let seen = steps.map(|(topic, state)| {
        home.send(&format!("z/{topic}"), json!({"state": state}));
        home.point("switch.x").available
    });
    assert_eq!(seen, [false, true, false]);
}

#[test]
fn zigbee_truth_values_have_several_forms() {
    let config = json!({"value_template": "{{ value_json[\"contact\"] }}", "payload_on": false, "payload_off": true});
    let mut home = zigbee_home("binary_sensor", config);
    assert_eq!(
        home.value_after("z/shed", json!({"contact": false}), "binary_sensor.x"),
        true
    );
    assert_eq!(
        home.value_after("z/shed", json!({"contact": null}), "binary_sensor.x"),
        Json::Null
    );

    for template in [
        "{% if value_json.led %} true {% else %} false {% endif %}",
        "{{ value_json.led | lower }}",
    ] {
        let config = json!({"value_template": template, "payload_on": "true", "payload_off": "false"});
        let mut home = zigbee_home("switch", config);
        assert_eq!(
            [true, false].map(|on| home.value_after("z/shed", json!({"led": on}), "switch.x")),
            [true, false]
        );
        assert_eq!(home.command_messages("switch.x", true), ["z/shed/set true"]);
    }
}

#[test]
fn a_gang_of_a_zigbee_switch_reads_only_its_own_state() {
    let config = json!({"value_template": "{{ value_json.state_l2 }}", "command_topic": "z/shed/l2/set"});
    let mut home = zigbee_home("switch", config);
    assert_eq!(
        home.value_after("z/shed", json!({"state_l1": "ON", "state_l2": "OFF"}), "switch.x"),
        false
    );
    assert_eq!(home.command_messages("switch.x", true), ["z/shed/l2/set ON"]);
}

#[test]
fn a_zigbee_text_is_shortened_and_cleared() {
    let template = "{{ value_json.plan | default('',True) | string | truncate(254, True, '', 0) }}";
    let mut home = zigbee_home("sensor", json!({"value_template": template}));
    assert_eq!(
        home.value_after("z/shed", json!({"plan": "p".repeat(900)}), "sensor.x"),
        "p".repeat(254)
    );
    assert_eq!(
        home.value_after("z/shed", json!({"plan": {"days": [1]}}), "sensor.x"),
        "{'days': [1]}"
    );
    assert_eq!(home.value_after("z/shed", json!({"plan": null}), "sensor.x"), "");
}

#[test]
fn the_bridge_reads_its_settings_from_a_large_message() {
    let config = json!({"value_template": "{{ value_json.log_level | lower }}", "options": ["info", "debug"],
        "command_template": "{\"advanced\": {\"level\": \"{{ value }}\" } }"});
    let mut home = zigbee_home("select", config);
    let info = json!({"log_level": "INFO", "schema": vec![json!({"type": "string"}); 12_000]});
    assert_eq!(home.value_after("z/shed", info, "select.x"), "info");
    assert_eq!(
        home.command_messages("select.x", "debug"),
        [r#"z/shed/set {"advanced": {"level": "debug" } }"#]
    );
}

#[test]
fn a_zigbee_blind_takes_its_position_in_an_object() {
    let config = json!({"position_topic": "z/shed", "position_template": "{{ value_json.position }}",
        "set_position_topic": "z/shed/set", "set_position_template": "{ \"position\": {{ position }} }"});
    let mut home = zigbee_home("cover", config);
    assert_eq!(home.point_ids(), ["d/cover.x", "d/cover.x.position"]);
    assert_eq!(
        home.value_after("z/shed", json!({"position": 35}), "cover.x.position"),
        35
    );
    assert_eq!(
        home.command_messages("cover.x.position", 0),
        [r#"z/shed/set { "position": 0 }"#]
    );
}

#[test]
fn a_cover_without_a_position_has_a_state() {
    let config = json!({"value_template": "{{ value_json.state }}", "state_open": "OPEN", "state_closed": "CLOSE"});
    assert_eq!(
        zigbee_home("cover", config).value_after("z/shed", json!({"state": "CLOSE"}), "cover.x.state"),
        "closed"
    );
    let mut home = TestHome::with_entity("cover", json!({"stat_t": "s", "cmd_t": "c"}));
    assert_eq!(home.value_after("s", "opening", "cover.x.state"), "opening");
}

#[test]
fn a_thermostat_that_also_cools_has_two_targets() {
    let config = json!({"temperature_low_state_topic": "z/shed", "temperature_low_command_topic": "z/shed/set/heat",
        "temperature_low_state_template": "{{ value_json.heat }}", "temp_hi_stat_t": "high", "temp_hi_cmd_t": "set"});
    let mut home = zigbee_home("climate", config);
    assert_eq!(
        home.value_after("z/shed", json!({"heat": 19.5}), "climate.x.target_low"),
        19.5
    );
    assert_eq!(home.value_after("high", "26.0", "climate.x.target_high"), 26);
    assert_eq!(
        home.command_messages("climate.x.target_low", 20),
        ["z/shed/set/heat 20"]
    );
    assert_eq!(home.command_messages("climate.x.target_high", 25.5), ["set 25.5"]);
}

#[test]
fn a_valve_may_have_presets_instead_of_modes() {
    let config = json!({"preset_modes": ["schedule", "manual"], "preset_mode_state_topic": "z/shed",
        "preset_mode_value_template": "{{ value_json.preset }}", "preset_mode_command_topic": "z/shed/set/preset"});
    let mut home = zigbee_home("climate", config);
    assert_eq!(
        home.value_after("z/shed", json!({"preset": "schedule"}), "climate.x.preset"),
        "schedule"
    );
    assert_eq!(
        home.command_messages("climate.x.preset", "manual"),
        ["z/shed/set/preset manual"]
    );
}

#[test]
fn the_numbers_of_esphome_lose_the_noise_of_their_floats() {
    let mut home = TestHome::with_entity(
        "number",
        json!({"stat_t": "s", "cmd_t": "c", "max": 199.8, "step": 0.100_000_001}),
    );
    assert_eq!(home.point("number.x").description.step, Some(0.1));
    for (payload, expected) in [
        ("100.099998", 100.1),
        ("199.800003", 199.8),
        ("150.1234567", 150.123_456_7),
    ] {
        assert_eq!(home.value_after("s", payload, "number.x"), expected);
    }
    assert_eq!(home.value_after("s", "nan", "number.x"), Json::Null);
}
