//! A module with one plug and one sensor, for the tests of what keeps a heater, a pump or a valve safe.

use serde_json::{Value, json};

use super::await_match;
use super::house::{FakeDevices, POWER_POINT, switch_command};
use super::module::Module;

pub(crate) struct Plant {
    pub(crate) module: Module,
    pub(crate) devices: FakeDevices,
    /// The id of the point of the device `sensor`.
    sensor_point: &'static str,
    /// The number of commands that the test has seen.
    commands_seen: usize,
}

impl Plant {
    /// Starts a module with the device `plug`, which is off, and a sensor of this class. Both have availability.
    pub(crate) fn start(class: &str) -> Self {
        let module = Module::start();
        let mut devices = FakeDevices::connect(&module);
        let (sensor_point, unit) = match class {
            "temperature" => ("sensor.state", Some("°C")),
            "distance" | "humidity" => ("sensor.state", None),
            _ => ("binary_sensor.state", None),
        };
        let sensor = json!({ "dev_cla": class, "unit_of_meas": unit, "avty_t": "sensor/online" });
        devices.describe("sensor", sensor_point, sensor);
        devices.describe(
            "plug",
            POWER_POINT,
            json!({ "cmd_t": "plug/power/set", "avty_t": "plug/online" }),
        );

        let mut plant = Self { module, devices, sensor_point, commands_seen: 0 };
        plant.set_online("sensor", true);
        plant.set_online("plug", true);
        plant.report_plug("OFF");
        plant
    }

    /// Returns a condition on the sensor. `fields` holds the comparison.
    pub(crate) fn sensor(&self, mut fields: Value) -> Value {
        fields["device"] = json!("sensor");
        fields["point"] = json!(self.sensor_point);
        fields
    }

    pub(crate) fn report_sensor(&mut self, payload: &str) {
        self.devices.0.publish("sensor/state", payload);
    }

    pub(crate) fn report_plug(&mut self, payload: &str) {
        self.devices.0.publish("plug/power", payload);
    }

    pub(crate) fn set_online(&mut self, device: &str, is_online: bool) {
        let payload = if is_online { "online" } else { "offline" };
        self.devices.0.retain(&format!("{device}/online"), payload);
    }

    /// Adds or replaces an entry of the settings, such as `rules/heat`.
    #[track_caller]
    pub(crate) fn put(&self, path: &str, entry: &Value) {
        let (status, response) = self.module.api.send("PUT", &format!("/api/{path}"), entry);
        assert!(matches!(status, 200 | 201), "{status} {response}");
    }

    /// Adds a rule that switches the plug. `fields` has its trigger and its options.
    #[track_caller]
    pub(crate) fn put_rule(&self, name: &str, is_on: bool, mut fields: Value) {
        fields["then"] = switch_command("plug", is_on);
        self.put(&format!("rules/{name}"), &fields);
    }

    /// Sends a command for the plug as the owner, and returns it.
    #[track_caller]
    pub(crate) fn switch(&self, id: &str, is_on: bool) -> Value {
        let command = switch_command("plug", is_on);
        self.module
            .api
            .expect(201, "PUT", &format!("/api/commands/{id}"), &command)
    }

    /// Waits for the plug's next command, and asserts its payload.
    #[track_caller]
    pub(crate) fn expect_command(&mut self, payload: &str) {
        let commands = self.devices.await_commands(self.commands_seen + 1);
        assert_eq!(
            commands[self.commands_seen],
            format!("plug/power/set {payload}"),
            "{commands:?}"
        );
        self.commands_seen += 1;
    }

    /// Works like `expect_command`, and has the plug confirm it.
    #[track_caller]
    pub(crate) fn obey(&mut self, payload: &str) {
        self.expect_command(payload);
        self.report_plug(payload);
    }

    /// Asserts that the module has sent no command that the test has not seen.
    #[track_caller]
    pub(crate) fn expect_no_command(&mut self) {
        let commands = self.devices.await_commands(0);
        assert_eq!(commands.len(), self.commands_seen, "{commands:?}");
    }

    /// Waits until a status, such as `rules/heat`, has the expected fields, and returns it.
    #[track_caller]
    pub(crate) fn await_status(&self, path: &str, expected: &Value) -> Value {
        await_match(expected, || self.module.api.get(&format!("/api/status/{path}")))
    }

    /// Starts the module again after it was killed, and connects the devices.
    pub(crate) fn start_again(&mut self) {
        self.module.start_again();
        self.devices = FakeDevices::connect(&self.module);
        self.commands_seen = 0;
    }
}
