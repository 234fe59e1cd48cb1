//! Builds the MQTT discovery messages in which the demo's simulated devices describe their main functions, in the
//! formats of Zigbee2MQTT, ESPHome and Tasmota.

use serde_json::{Value as Json, json};

use super::house::{BRIDGE_STATE_TOPIC, DemoMessage, KETTLE_MAC, retained};

/// Describes one function of a device as Zigbee2MQTT does. In `options`, `~` stands for the device's topic.
pub(super) fn zigbee_description(id: &str, name: &str, kind: &str, object: &str, mut options: Json) -> DemoMessage {
    options["~"] = json!(format!("zigbee2mqtt/{name}"));
    options["device"] = json!({ "identifiers": [id], "name": name });
    options["availability"] = json!([{ "topic": BRIDGE_STATE_TOPIC, "value_template": "{{ value_json.state }}" }]);
    retained(&format!("homeassistant/{kind}/{id}/{object}/config"), &options)
}

pub(super) fn zigbee_descriptions() -> Vec<DemoMessage> {
    let sensor = |id, name, field: &str, unit: &str| {
        let template = format!("{{{{ value_json.{field} }}}}");
        let options = json!({
            "state_topic": "~", "value_template": template, "unit_of_measurement": unit,
            "device_class": field, "state_class": "measurement",
        });
        zigbee_description(id, name, "sensor", field, options)
    };

    let lamp = json!({
        "schema": "json", "state_topic": "~", "command_topic": "~/set", "brightness_scale": 254,
        "supported_color_modes": ["color_temp", "xy"], "min_mireds": 153, "max_mireds": 454,
    });
    let door = json!({
        "name": "Door", "device_class": "door", "state_topic": "~", "value_template": "{{ value_json.contact }}",
        "payload_on": false, "payload_off": true,
    });
    let button = json!({
        "automation_type": "trigger", "type": "button_short_press", "subtype": "button",
        "topic": "~/action", "payload": "single",
    });
    let radiator = json!({
        "modes": ["off", "heat"], "min_temp": 5, "max_temp": 30, "temp_step": 0.5,
        "mode_state_topic": "~", "mode_state_template": "{{ value_json.system_mode }}",
        "mode_command_topic": "~/set/system_mode",
        "temperature_state_topic": "~", "temperature_state_template": "{{ value_json.occupied_heating_setpoint }}",
        "temperature_command_topic": "~/set/occupied_heating_setpoint",
        "current_temperature_topic": "~", "current_temperature_template": "{{ value_json.local_temperature }}",
    });
    let blind = json!({
        "device_class": "blind", "command_topic": "~/set",
        "position_topic": "~", "position_template": "{{ value_json.position }}",
        "set_position_topic": "~/set", "set_position_template": "{ \"position\": {{ position }} }",
    });

    vec![
        zigbee_description("demo-lamp", "Desk lamp", "light", "light", lamp),
        sensor("demo-thermometer", "Thermometer", "temperature", "°C"),
        sensor("demo-thermometer", "Thermometer", "humidity", "%"),
        zigbee_description("demo-door", "Front door", "binary_sensor", "contact", door),
        zigbee_description(
            "demo-button",
            "Wall button",
            "device_automation",
            "action_single",
            button,
        ),
        zigbee_description("demo-radiator", "Radiator", "climate", "climate", radiator),
        zigbee_description("demo-blind", "Blind", "cover", "cover", blind),
    ]
}

pub(super) fn esphome_descriptions() -> Vec<DemoMessage> {
    let pump = json!({
        "name": "Pump", "stat_t": "demo-pump/switch/pump/state", "cmd_t": "demo-pump/switch/pump/command",
        "avty_t": "demo-pump/status", "dev": { "ids": "demo-pump", "name": "Garden pump" },
    });
    let shed = json!({
        "name": "Temperature", "stat_t": "demo-shed/sensor/temperature/state", "unit_of_meas": "°C",
        "dev_cla": "temperature", "avty_t": "demo-shed/status", "dev": { "ids": "demo-shed", "name": "Shed sensor" },
    });

    vec![
        retained("homeassistant/switch/demo-pump/pump/config", &pump),
        retained("homeassistant/sensor/demo-shed/temperature/config", &shed),
    ]
}

/// Returns the description of the kettle, in the format of Tasmota's own discovery.
///
/// `dn` is the device's name, `fn` has the names of its relays, and `hn` is its host name. `ft` is the pattern of its
/// topics, which is filled with a prefix from `tp` and the topic `t`. `rl` lists the relays, and `lt_st` is the number
/// of light channels.
pub(super) fn kettle_description() -> Json {
    json!({
        "dn": "Kettle", "fn": ["Kettle"], "hn": "demo-kettle", "mac": KETTLE_MAC, "t": "demo-kettle",
        "ft": "%prefix%/%topic%/", "tp": ["cmnd", "stat", "tele"], "onln": "Online", "ofln": "Offline",
        "state": ["OFF", "ON", "TOGGLE", "HOLD"], "rl": [1], "lt_st": 0, "ver": 1,
    })
}
