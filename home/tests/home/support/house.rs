//! Simulates lamps, meters and buttons for the tests. They announce their points by Home Assistant's MQTT discovery.
//! Its keys `stat_t`, `cmd_t` and `dev` are short for `state_topic`, `command_topic` and `device`.

use hearsay_testing::until_seen;
use rumqttc::QoS;
use serde_json::{Value, json};

use super::http::ApiClient;
use super::module::Module;
use super::mqtt::MqttClient;

/// The point of a lamp, which reports on `ID/power` and listens on `ID/power/set`.
pub(crate) const POWER_POINT: &str = "switch.power";
/// The point of a meter, which reports on `ID/level`.
pub(crate) const LEVEL_POINT: &str = "sensor.level";
/// The point of a button, which reports `single` on `ID/press`.
pub(crate) const PRESS_POINT: &str = "device_automation.press";

/// Returns a command for a lamp.
pub(crate) fn switch_command(lamp: &str, on: bool) -> Value {
    json!({ "device": lamp, "point": POWER_POINT, "value": on })
}

/// Sends a command that switches a lamp on, with a deadline that leaves time for its report even on a slow machine.
/// Returns the new command.
#[track_caller]
pub(crate) fn switch_on(api: &ApiClient, id: &str, lamp: &str) -> Value {
    let mut command = switch_command(lamp, true);
    // Just below the longest allowed deadline of 60 s.
    command["expires_at"] = json!(api.now() + 59_000);
    api.expect(201, "PUT", &format!("/api/commands/{id}"), &command)
}

/// One MQTT connection that plays any number of devices. They report only when the test tells them to, and never
/// respond to a command by themselves.
pub(crate) struct FakeDevices(pub(crate) MqttClient);

impl FakeDevices {
    /// Connects to the embedded broker of a module.
    pub(crate) fn connect(module: &Module) -> Self {
        let mut client = module.connect();
        client.subscribe("+/+/set", QoS::AtMostOnce);
        Self(client)
    }

    /// Describes the point `KIND.OBJECT`, with its state on `DEVICE/OBJECT`.
    pub(crate) fn describe(&mut self, device: &str, point: &str, mut description: Value) {
        let (kind, object) = point.split_once('.').unwrap();
        description["stat_t"] = json!(format!("{device}/{object}"));
        if description["dev"].is_null() {
            description["dev"] = json!({ "ids": device, "name": format!("The {device}") });
        }
        self.0.retain(
            &format!("homeassistant/{kind}/{device}/{object}/config"),
            &description.to_string(),
        );
    }

    pub(crate) fn add_lamp(&mut self, id: &str) {
        self.describe(
            id,
            POWER_POINT,
            json!({ "name": "Power", "cmd_t": format!("{id}/power/set") }),
        );
    }

    pub(crate) fn add_meter(&mut self, id: &str) {
        self.describe(id, LEVEL_POINT, json!({ "name": "Level", "unit_of_meas": "L" }));
    }

    pub(crate) fn add_button(&mut self, id: &str) {
        let trigger = json!({
            "automation_type": "trigger", "type": "action", "subtype": "single", "payload": "single",
            "topic": format!("{id}/press"), "dev": { "ids": id },
        });
        self.0.retain(
            &format!("homeassistant/device_automation/{id}/press/config"),
            &trigger.to_string(),
        );
    }

    /// Reports the levels of a meter, and waits for the broker's acknowledgement after each.
    pub(crate) fn report_levels(&mut self, meter: &str, levels: impl IntoIterator<Item = i32>) {
        for level in levels {
            self.0.publish(&format!("{meter}/level"), &level.to_string());
        }
    }

    /// Waits for at least `count` commands, and returns all commands that this connection has received, as
    /// `TOPIC PAYLOAD`.
    #[track_caller]
    pub(crate) fn await_commands(&mut self, count: usize) -> Vec<String> {
        let received = || {
            self.0
                .messages()
                .iter()
                .filter(|message| message.topic.ends_with("/set"))
                .count()
        };
        until_seen(&format!("{count} commands"), received, |&received| received >= count);
        self.0
            .flushed_messages()
            .iter()
            .map(|message| format!("{} {}", message.topic, message.payload))
            .collect()
    }
}

/// Starts a module with the devices `lamp` and `meter`.
pub(crate) fn start_house() -> (Module, FakeDevices) {
    let module = Module::start();
    let mut devices = FakeDevices::connect(&module);
    devices.add_lamp("lamp");
    devices.add_meter("meter");
    module
        .api
        .await_point("meter", LEVEL_POINT, &json!({ "available": true }));
    (module, devices)
}
