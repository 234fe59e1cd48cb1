//! Defines the settings, diagnostics and simple sensors of the demo's simulated Zigbee devices. Each of them is one
//! field in the JSON state that its device publishes.

use serde_json::{Value as Json, json};

use super::descriptions::zigbee_description;
use super::house::DemoMessage;

/// A setting, diagnostic value or sensor of a simulated device.
#[derive(Clone)]
pub(super) struct ZigbeeField {
    /// The field's key in the device's JSON state.
    pub(super) key: &'static str,
    pub(super) value: Json,
    /// The kind of entity in Home Assistant's terms, such as `sensor` or `select`.
    kind: &'static str,
    /// The options that are specific to this field in its discovery message.
    options: Json,
}

pub(super) struct ZigbeeDevice {
    id: &'static str,
    pub(super) name: &'static str,
    pub(super) fields: Vec<ZigbeeField>,
}

impl ZigbeeField {
    fn is_setting(&self) -> bool {
        self.options["entity_category"] == "config"
    }

    fn is_writable(&self) -> bool {
        self.is_setting() || self.kind == "switch"
    }

    /// Applies the payload of a command. Only settings can be changed.
    pub(super) fn set(&mut self, payload: &str) {
        if self.is_setting() {
            self.value = payload.parse().map_or_else(|_| json!(payload), Json::Number);
        }
    }
}

impl ZigbeeDevice {
    /// Returns a Home Assistant discovery message for each field. In its topics, `~` stands for the device's topic.
    pub(super) fn descriptions(&self) -> impl Iterator<Item = DemoMessage> {
        self.fields.iter().map(|field| {
            let mut options = field.options.clone();
            options["state_topic"] = json!("~");
            options["value_template"] = json!(format!("{{{{ value_json.{} }}}}", field.key));
            if field.is_writable() {
                options["command_topic"] = json!(format!("~/set/{}", field.key));
            }
            zigbee_description(self.id, self.name, field.kind, field.key, options)
        })
    }
}

fn setting(kind: &'static str, key: &'static str, value: Json, mut options: Json) -> ZigbeeField {
    options["entity_category"] = json!("config");
    ZigbeeField { key, value, kind, options }
}

fn number(key: &'static str, value: i32, min: i32, max: i32, unit: &str) -> ZigbeeField {
    setting(
        "number",
        key,
        json!(value),
        json!({ "min": min, "max": max, "unit_of_measurement": unit }),
    )
}

fn select(key: &'static str, options: &[&str]) -> ZigbeeField {
    setting("select", key, json!(options[0]), json!({ "options": options }))
}

fn switch(key: &'static str) -> ZigbeeField {
    setting("switch", key, json!("OFF"), json!({}))
}

fn diagnostic(key: &'static str, class: Option<&str>, value: i32, unit: &str) -> ZigbeeField {
    let options = json!({ "entity_category": "diagnostic", "device_class": class, "unit_of_measurement": unit });
    ZigbeeField { key, value: json!(value), kind: "sensor", options }
}

/// Returns a binary sensor of a device class, such as `motion`.
fn binary_sensor(key: &'static str, class: &str) -> ZigbeeField {
    let options = json!({ "device_class": class, "payload_on": true, "payload_off": false });
    ZigbeeField {
        key,
        value: json!(false),
        kind: "binary_sensor",
        options,
    }
}

/// Builds a device from its `specific_fields` and the fields that all devices have. A `charge`, in percent, adds the
/// fields of a battery.
fn device(id: &'static str, name: &'static str, charge: Option<i32>, specific_fields: &[ZigbeeField]) -> ZigbeeDevice {
    let mut fields = specific_fields.to_vec();
    fields.push(diagnostic("linkquality", None, 120, "lqi"));
    fields.push(setting(
        "button",
        "identify",
        Json::Null,
        json!({ "device_class": "identify" }),
    ));
    if let Some(charge) = charge {
        fields.push(diagnostic("battery", Some("battery"), charge, "%"));
        fields.push(diagnostic("voltage", Some("voltage"), 2500 + 5 * charge, "mV"));
    }
    ZigbeeDevice { id, name, fields }
}

pub(super) fn zigbee_devices() -> Vec<ZigbeeDevice> {
    let lamp = [
        select("power_on_behavior", &["previous", "off", "on"]),
        number("color_temp_startup", 370, 153, 454, "mired"),
        number("fade_time", 1, 0, 60, "s"),
        switch("do_not_disturb"),
    ];
    let thermometer = [
        number("temperature_calibration", 0, -5, 5, "°C"),
        number("humidity_calibration", 0, -20, 20, "%"),
        select("display_unit", &["celsius", "fahrenheit"]),
    ];
    let radiator = [
        switch("child_lock"),
        switch("window_detection"),
        number("boost_time", 300, 0, 900, "s"),
        number("comfort_temperature", 21, 5, 30, "°C"),
        number("eco_temperature", 17, 5, 30, "°C"),
        number("frost_protection", 7, 4, 12, "°C"),
        number("local_temperature_calibration", 0, -6, 6, "°C"),
        number("valve_opening_limit", 100, 0, 100, "%"),
        select("temperature_source", &["internal", "external"]),
        diagnostic("closing_steps", None, 310, "steps"),
    ];
    let blind = [
        switch("calibration"),
        switch("motor_reversal"),
        number("travel_time", 5, 1, 120, "s"),
    ];
    let motion = [
        binary_sensor("occupancy", "motion"),
        select("sensitivity", &["medium", "low", "high"]),
        number("occupancy_timeout", 15, 5, 600, "s"),
        number("detection_distance", 5, 1, 8, "m"),
        switch("led_indication"),
    ];

    let leak_switch = ZigbeeField {
        key: "simulate_leak",
        value: json!("OFF"),
        kind: "switch",
        options: json!({ "name": "Simulate a leak" }),
    };
    let outages = diagnostic("power_outage_count", None, 3, "times");
    vec![
        device("demo-lamp", "Desk lamp", None, &lamp),
        device("demo-thermometer", "Thermometer", Some(9), &thermometer),
        device("demo-door", "Front door", Some(86), std::slice::from_ref(&outages)),
        device(
            "demo-button",
            "Wall button",
            Some(100),
            &[select("click_mode", &["multi", "fast"])],
        ),
        device("demo-radiator", "Radiator", Some(64), &radiator),
        device("demo-blind", "Blind", None, &blind),
        device("demo-motion", "Hall motion", Some(71), &motion),
        device(
            "demo-leak",
            "Leak sensor",
            Some(93),
            &[binary_sensor("water_leak", "moisture"), leak_switch, outages],
        ),
    ]
}
