//! Simulates the demo's devices, which cover all three supported families: Home Assistant's discovery (Zigbee2MQTT and
//! ESPHome), Tasmota and Shelly.
//!
//! This code does no IO and reads no clock. The caller passes in the time and the received MQTT messages, and publishes
//! the messages that it gets back.

use hearsay_home_core::house::SavedPoint;
use hearsay_home_core::model::point::Value;
use serde_json::{Value as Json, json};

use super::descriptions::{esphome_descriptions, kettle_description, zigbee_descriptions};
use super::fields::{self, ZigbeeDevice, ZigbeeField};
use super::meters::{DAY_SECONDS, DemoMeters, HOUR_SECONDS, WATT_SECONDS_PER_KWH, hour_of, scatter};

/// The topic on which Zigbee2MQTT reports whether it is online.
pub(super) const BRIDGE_STATE_TOPIC: &str = "zigbee2mqtt/bridge/state";
pub(super) const KETTLE_MAC: &str = "02DE00000001";
const WASHER_ID: &str = "shellyplus1pm-02de00000002";
/// Seconds between two reports of a sensor.
const REPORT_INTERVAL_SECONDS: u64 = 5;
/// Seconds between two reports of the meters.
const METER_INTERVAL_SECONDS: u64 = 15;
/// The power of the kettle while it heats.
const KETTLE_WATTS: f64 = 1950.0;
/// Seconds after which the kettle has boiled and turns itself off.
const BOILING_SECONDS: u64 = 90;

/// A message that a device publishes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DemoMessage {
    pub(super) topic: String,
    pub(super) payload: String,
    pub(super) retain: bool,
}

pub(super) fn message(topic: &str, payload: &(impl ToString + ?Sized)) -> DemoMessage {
    DemoMessage {
        topic: topic.to_owned(),
        payload: payload.to_string(),
        retain: false,
    }
}

pub(super) fn retained(topic: &str, payload: &(impl ToString + ?Sized)) -> DemoMessage {
    DemoMessage { retain: true, ..message(topic, payload) }
}

/// The state of all simulated devices.
pub(crate) struct DemoHouse {
    /// Unix time of the last tick.
    now: u64,
    lamp_on: bool,
    /// The lamp's brightness, from 1 to 254.
    brightness: u64,
    /// The lamp's colour temperature.
    mireds: u64,
    /// The xy coordinates of the lamp's colour, or `None` while it shows white.
    color: Option<(f64, f64)>,
    /// The Zigbee devices, with their settings, diagnostics and simple sensors.
    zigbee_devices: Vec<ZigbeeDevice>,
    door_closed: bool,
    heating: bool,
    /// The radiator's target temperature, in °C.
    target_temperature: f64,
    radiator_temperature: f64,
    /// The blind's position, in percent open.
    blind_position: u64,
    /// The position to which the blind is moving.
    blind_target: u64,
    /// Seconds until the kettle boils, or 0 if it is off.
    kettle_seconds_left: u64,
    kettle_kwh: f64,
    washer_on: bool,
    washer_wh: f64,
    meters: DemoMeters,
}

impl DemoHouse {
    /// Returns the devices at the Unix time `seconds`. Their meters continue from the totals among the `saved` points,
    /// because a meter that began anew at each start would spoil the history of consumption.
    pub(crate) fn new(saved: &[SavedPoint], seconds: u64) -> Self {
        let saved_total = |device: &str, point: &str| {
            let found = saved
                .iter()
                .find(|saved| saved.device == device && saved.point == point);
            match found?.series.value {
                Some(Value::Number(total)) => Some(total),
                _ => None,
            }
        };

        Self {
            now: seconds,
            lamp_on: true,
            brightness: 178,
            mireds: 320,
            color: None,
            zigbee_devices: fields::zigbee_devices(),
            door_closed: true,
            heating: true,
            target_temperature: 21.0,
            radiator_temperature: 19.5,
            blind_position: 100,
            blind_target: 100,
            kettle_seconds_left: 0,
            kettle_kwh: saved_total(KETTLE_MAC, "sensor.ENERGY.Total").unwrap_or(12.4),
            washer_on: true,
            washer_wh: saved_total(WASHER_ID, "switch.0.aenergy").unwrap_or(48_200.0),
            meters: DemoMeters::new(saved_total),
        }
    }

    /// Returns the messages that the devices publish on connecting: their descriptions, availability and first states.
    pub(super) fn initial_messages(&self) -> Vec<DemoMessage> {
        let mut messages = [
            zigbee_descriptions(),
            esphome_descriptions(),
            self.meters.descriptions(),
        ]
        .concat();
        messages.extend(self.zigbee_devices.iter().flat_map(ZigbeeDevice::descriptions));

        messages.extend([
            retained(&format!("tasmota/discovery/{KETTLE_MAC}/config"), &kettle_description()),
            retained(
                &format!("tasmota/discovery/{KETTLE_MAC}/sensors"),
                &json!({ "sn": self.kettle_sensors() }),
            ),
            retained(BRIDGE_STATE_TOPIC, &json!({ "state": "online" })),
            retained("demo-pump/status", "online"),
            retained("demo-pump/switch/pump/state", "OFF"),
            retained("demo-shed/sensor/temperature/state", "6.5"),
            retained("demo-shed/status", "offline"),
            retained("tele/demo-kettle/LWT", "Online"),
            retained("demo/washer/online", "true"),
            self.washer_notification("NotifyFullStatus"),
            message("tele/demo-kettle/STATE", &self.kettle_state()),
            message("tele/demo-kettle/SENSOR", &self.kettle_sensors()),
        ]);

        messages.extend([
            self.lamp_report(),
            self.thermometer_report(),
            self.door_report(),
            self.radiator_report(),
            self.blind_report(),
        ]);
        messages.extend(["Wall button", "Hall motion", "Leak sensor"].map(|name| self.zigbee_report(name, json!({}))));
        messages.extend(self.meter_reports());
        messages
    }

    /// Skips ahead to the Unix time `seconds`, while the household goes about its day. Returns one report of each
    /// value whose history is worth a chart.
    pub(super) fn live_through(&mut self, seconds: u64) -> Vec<DemoMessage> {
        let duration = seconds - std::mem::replace(&mut self.now, seconds);
        let hour = hour_of(seconds);
        let is_awake = (6.5..22.5).contains(&hour);

        // The washer runs on about every second day, and the kettle boils a few times a day.
        self.washer_on = scatter(seconds / DAY_SECONDS + 3) < 0.5 && (9.0..11.0).contains(&hour);
        let boiling_share = BOILING_SECONDS as f64 / duration as f64;
        let has_boiled = is_awake && scatter(seconds) < 0.1;
        let mean_kettle_watts = if has_boiled { KETTLE_WATTS * boiling_share } else { 0.0 };
        self.count_energy(duration, mean_kettle_watts);

        self.radiator_temperature = if is_awake { self.target_temperature } else { 18.0 };
        let door_closed = !is_awake || scatter(seconds + 1) > 0.06;
        let has_motion = is_awake && scatter(seconds + 2) < 0.3;
        let zigbee = |name: &str, state: Json| message(&format!("zigbee2mqtt/{name}"), &state);

        let mut messages = vec![
            zigbee("Thermometer", self.thermometer_state()),
            zigbee("Radiator", json!({ "local_temperature": self.radiator_reading() })),
            zigbee("Front door", json!({ "contact": door_closed })),
            zigbee("Hall motion", json!({ "occupancy": has_motion })),
            message(
                "tele/demo-kettle/SENSOR",
                &json!({ "ENERGY": { "Total": rounded(self.kettle_kwh, 3) } }),
            ),
            self.washer_notification("NotifyStatus"),
        ];
        messages.extend(self.meter_reports());
        messages
    }

    /// Adds the energy of `duration` seconds to all meters.
    fn count_energy(&mut self, duration: u64, kettle_watts: f64) {
        let washer_watts = self.washer_watts();
        self.kettle_kwh += kettle_watts * duration as f64 / WATT_SECONDS_PER_KWH;
        self.washer_wh += washer_watts * duration as f64 / HOUR_SECONDS as f64;
        self.meters.advance(self.now, duration, kettle_watts + washer_watts);
    }

    fn meter_reports(&self) -> Vec<DemoMessage> {
        self.meters.reports(self.now, self.kettle_watts() + self.washer_watts())
    }

    /// Advances the simulation by one second, and returns the messages to publish. `seconds` is the Unix time.
    pub(super) fn tick(&mut self, seconds: u64) -> Vec<DemoMessage> {
        self.now = seconds;
        let duration = 1;
        self.count_energy(duration, self.kettle_watts());

        // The radiator closes 1/120 of the gap to its goal in each second.
        let goal = if self.heating { self.target_temperature } else { 16.0 };
        self.radiator_temperature += (goal - self.radiator_temperature) / 120.0;

        let mut messages = Vec::new();
        match seconds % REPORT_INTERVAL_SECONDS {
            0 => messages.push(self.thermometer_report()),
            1 => messages.push(self.radiator_report()),
            2 => messages.push(message("tele/demo-kettle/SENSOR", &self.kettle_sensors())),
            3 => messages.push(self.washer_notification("NotifyStatus")),
            _ => {}
        }

        if seconds.is_multiple_of(METER_INTERVAL_SECONDS) {
            messages.extend(self.meter_reports());
        }

        // The door is open for 8 of every 97 seconds.
        if self.door_closed != (seconds % 97 >= 8) {
            self.door_closed = !self.door_closed;
            messages.push(self.door_report());
        }

        let has_motion = seconds % 73 < 15;
        if let Some(field) = self
            .field_mut("Hall motion", "occupancy")
            .filter(|field| field.value != has_motion)
        {
            field.value = json!(has_motion);
            messages.push(self.zigbee_report("Hall motion", json!({})));
        }

        if seconds.is_multiple_of(41) {
            messages.push(message("zigbee2mqtt/Wall button/action", "single"));
        }

        if self.blind_position != self.blind_target {
            self.blind_position = self
                .blind_target
                .clamp(self.blind_position.saturating_sub(20), self.blind_position + 20);
            messages.push(self.blind_report());
        }

        if self.kettle_seconds_left > 0 {
            self.kettle_seconds_left -= 1;
            if self.kettle_seconds_left == 0 {
                messages.extend(self.kettle_result());
            }
        }

        messages
    }

    /// Passes a message to the devices, and returns their answers. The garden pump never answers, so that the demo
    /// shows a failing command.
    pub(super) fn receive(&mut self, topic: &str, payload: &[u8]) -> Vec<DemoMessage> {
        let Ok(text) = str::from_utf8(payload) else {
            return Vec::new();
        };
        let json = || serde_json::from_str(text).unwrap_or(Json::Null);
        let number = || text.parse::<f64>().ok().filter(|number| number.is_finite());

        match (topic, text) {
            ("zigbee2mqtt/Desk lamp/set", _) => self.set_lamp(&json()),
            ("zigbee2mqtt/Radiator/set/system_mode", "heat" | "off") => {
                self.heating = text == "heat";
                vec![self.radiator_report()]
            }
            ("zigbee2mqtt/Radiator/set/occupied_heating_setpoint", _) => {
                self.target_temperature = number().map_or(self.target_temperature, |target| target.clamp(5.0, 30.0));
                vec![self.radiator_report()]
            }
            ("zigbee2mqtt/Blind/set", _) => {
                self.blind_target = match text {
                    "OPEN" => 100,
                    "CLOSE" => 0,
                    _ => json()["position"]
                        .as_u64()
                        .map_or(self.blind_position, |position| position.min(100)),
                };
                vec![self.blind_report()]
            }
            ("zigbee2mqtt/Leak sensor/set/simulate_leak", "ON" | "OFF") => self.simulate_leak(text == "ON"),
            ("cmnd/demo-kettle/Power1", "ON" | "OFF") => {
                self.kettle_seconds_left = if text == "ON" { BOILING_SECONDS } else { 0 };
                self.kettle_result()
            }
            ("cmnd/demo-kettle/STATE", _) => vec![message("stat/demo-kettle/RESULT", &self.kettle_state())],
            ("demo/washer/rpc", _) => self.on_washer_rpc(&json()),
            _ => self.set_field(topic, text).into_iter().collect(),
        }
    }

    /// Makes the leak sensor wet or dry, as its switch for trying an alarm asks.
    fn simulate_leak(&mut self, is_wet: bool) -> Vec<DemoMessage> {
        for (key, value) in [("simulate_leak", json!(on_off(is_wet))), ("water_leak", json!(is_wet))] {
            if let Some(field) = self.field_mut("Leak sensor", key) {
                field.value = value;
            }
        }
        vec![self.zigbee_report("Leak sensor", json!({}))]
    }

    /// Returns the field `key` of the Zigbee device `name`.
    fn field_mut(&mut self, name: &str, key: &str) -> Option<&mut ZigbeeField> {
        self.zigbee_devices
            .iter_mut()
            .find(|device| device.name == name)?
            .fields
            .iter_mut()
            .find(|field| field.key == key)
    }

    /// Handles a command for a field of a Zigbee device, and returns the device's report. Returns `None` if the topic
    /// names no such field.
    fn set_field(&mut self, topic: &str, payload: &str) -> Option<DemoMessage> {
        let (name, key) = topic.strip_prefix("zigbee2mqtt/")?.split_once("/set/")?;
        self.field_mut(name, key)?.set(payload);
        Some(self.zigbee_report(name, json!({})))
    }

    /// Returns the report of a Zigbee device: the state of its main function, and all its other fields.
    fn zigbee_report(&self, name: &str, mut state: Json) -> DemoMessage {
        for field in self
            .zigbee_devices
            .iter()
            .filter(|device| device.name == name)
            .flat_map(|device| &device.fields)
        {
            state[field.key] = field.value.clone();
        }
        message(&format!("zigbee2mqtt/{name}"), &state)
    }

    /// Returns a number between -1 and 1 that swings with a period in seconds.
    fn wave(&self, period: u64) -> f64 {
        ((self.now % period) as f64 / period as f64 * std::f64::consts::TAU).sin()
    }

    fn set_lamp(&mut self, command: &Json) -> Vec<DemoMessage> {
        self.lamp_on = command["state"].as_str().map_or(self.lamp_on, |state| state == "ON");
        self.brightness = command["brightness"]
            .as_u64()
            .map_or(self.brightness, |level| level.clamp(1, 254));
        self.mireds = command["color_temp"]
            .as_u64()
            .map_or(self.mireds, |mireds| mireds.clamp(153, 454));
        let color = command["color"]["x"].as_f64().zip(command["color"]["y"].as_f64());
        // Setting a colour temperature returns the lamp to white.
        self.color = color.or(self.color.filter(|_| command["color_temp"].is_null()));
        vec![self.lamp_report()]
    }

    fn lamp_report(&self) -> DemoMessage {
        let state = json!({
            "state": on_off(self.lamp_on), "brightness": self.brightness,
            "color_mode": if self.color.is_some() { "xy" } else { "color_temp" }, "color_temp": self.mireds,
            "color": self.color.map(|(x, y)| json!({ "x": x, "y": y })),
        });
        self.zigbee_report("Desk lamp", state)
    }

    fn thermometer_state(&self) -> Json {
        let daily_swing = ((hour_of(self.now) - 10.0) / 24.0 * std::f64::consts::TAU).sin();
        let weather = self.wave(9 * DAY_SECONDS);

        let temperature = 21.0 + daily_swing + 0.7 * weather + 0.15 * self.wave(130) + 0.05 * self.wave(23);
        let humidity = 47.0 - 3.0 * daily_swing - 4.0 * weather + 0.8 * self.wave(170);
        json!({ "temperature": rounded(temperature, 2), "humidity": rounded(humidity, 1) })
    }

    fn thermometer_report(&self) -> DemoMessage {
        self.zigbee_report("Thermometer", self.thermometer_state())
    }

    fn radiator_reading(&self) -> f64 {
        rounded(self.radiator_temperature + 0.2 * self.wave(210), 1)
    }

    fn door_report(&self) -> DemoMessage {
        self.zigbee_report("Front door", json!({ "contact": self.door_closed }))
    }

    fn radiator_report(&self) -> DemoMessage {
        let state = json!({
            "system_mode": if self.heating { "heat" } else { "off" },
            "occupied_heating_setpoint": self.target_temperature,
            "local_temperature": self.radiator_reading(),
        });
        self.zigbee_report("Radiator", state)
    }

    fn blind_report(&self) -> DemoMessage {
        self.zigbee_report("Blind", json!({ "position": self.blind_position }))
    }

    fn kettle_watts(&self) -> f64 {
        if self.kettle_seconds_left > 0 {
            (KETTLE_WATTS + 25.0 * self.wave(17)).round()
        } else {
            0.0
        }
    }

    fn kettle_state(&self) -> Json {
        json!({ "POWER": on_off(self.kettle_seconds_left > 0) })
    }

    fn kettle_sensors(&self) -> Json {
        let watts = self.kettle_watts();
        json!({ "ENERGY": {
            "Total": rounded(self.kettle_kwh, 3), "Yesterday": 0.42, "Power": watts, "ApparentPower": watts,
            "ReactivePower": 0, "Factor": 1, "Voltage": 230, "Current": rounded(watts / 230.0, 2),
        } })
    }

    /// Returns the messages that the kettle publishes after it has switched.
    fn kettle_result(&self) -> Vec<DemoMessage> {
        vec![
            message("stat/demo-kettle/RESULT", &self.kettle_state()),
            message("tele/demo-kettle/SENSOR", &self.kettle_sensors()),
        ]
    }

    fn washer_watts(&self) -> f64 {
        if self.washer_on {
            rounded(260.0 + 170.0 * self.wave(300) + 40.0 * self.wave(37), 1)
        } else {
            0.0
        }
    }

    fn washer_status(&self) -> Json {
        json!({ "switch:0": {
            "id": 0, "output": self.washer_on, "apower": self.washer_watts(),
            "voltage": rounded(230.0 + 1.5 * self.wave(190), 1), "aenergy": { "total": rounded(self.washer_wh, 1) },
        } })
    }

    fn washer_notification(&self, method: &str) -> DemoMessage {
        let frame = json!({ "src": WASHER_ID, "method": method, "params": self.washer_status() });
        message("demo/washer/events/rpc", &frame)
    }

    /// Handles an RPC request to the washer, which is a Shelly.
    fn on_washer_rpc(&mut self, request: &Json) -> Vec<DemoMessage> {
        // The caller's name becomes part of a topic, which must not contain these characters.
        let Some(caller) = request["src"]
            .as_str()
            .filter(|caller| !caller.contains(['+', '#', '\0']))
        else {
            return Vec::new();
        };

        let answer = |result: Json| {
            let frame = json!({ "id": request["id"], "src": WASHER_ID, "dst": caller, "result": result });
            message(&format!("{caller}/rpc"), &frame)
        };

        match (request["method"].as_str(), request["params"]["on"].as_bool()) {
            (Some("Shelly.GetStatus"), _) => vec![answer(self.washer_status())],
            (Some("Switch.Set"), Some(on)) => {
                let was_on = std::mem::replace(&mut self.washer_on, on);
                vec![
                    answer(json!({ "was_on": was_on })),
                    self.washer_notification("NotifyStatus"),
                ]
            }
            _ => Vec::new(),
        }
    }
}

fn on_off(on: bool) -> &'static str {
    if on { "ON" } else { "OFF" }
}

pub(super) fn rounded(number: f64, digits: i32) -> f64 {
    (number * 10_f64.powi(digits)).round() / 10_f64.powi(digits)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet, VecDeque};

    use hearsay_home_core::devices::{DeviceChange, DeviceTranslator};
    use hearsay_home_core::model::point::{PointKind, Value};

    use super::{DemoHouse, DemoMessage, message};

    /// Delivers messages, and all messages that they cause, both to the simulated devices and to the decoder `devices`.
    /// Returns the changes that the decoder reports.
    fn exchange(
        house: &mut DemoHouse,
        devices: &mut DeviceTranslator,
        messages: Vec<DemoMessage>,
    ) -> Vec<DeviceChange> {
        let mut queue = VecDeque::from(messages);
        let mut changes = Vec::new();
        while let Some(DemoMessage { topic, payload, .. }) = queue.pop_front() {
            let earlier_count = changes.len();
            // A message is fresh unless it is a replay.
            let is_fresh = true;
            devices.receive(&topic, payload.as_bytes(), is_fresh, &mut changes);
            for change in &changes[earlier_count..] {
                if let DeviceChange::RequestState(request) = change {
                    queue.push_back(message(&request.topic, &request.payload));
                }
            }

            queue.extend(house.receive(&topic, payload.as_bytes()));
        }
        changes
    }

    #[test]
    fn all_devices_report_and_all_but_the_pump_obey() {
        let mut house = DemoHouse::new(&[], 999);
        let mut devices = DeviceTranslator::default();
        let mut messages = house.initial_messages();
        messages.extend((1000..1100).flat_map(|seconds| house.tick(seconds)));

        let mut points = BTreeMap::new();
        let mut reported = BTreeSet::new();
        for change in exchange(&mut house, &mut devices, messages) {
            match change {
                DeviceChange::Described(handle, description) => drop(points.insert(handle, description)),
                DeviceChange::Report { point, .. } => drop(reported.insert(point)),
                _ => {}
            }
        }

        // No message was skipped, wholly or in part.
        assert_eq!(devices.skipped(), []);
        assert_eq!(
            points
                .values()
                .map(|point| &point.device)
                .collect::<BTreeSet<_>>()
                .len(),
            16
        );
        assert!(
            points
                .iter()
                .all(|(handle, point)| reported.contains(handle) || point.kind == PointKind::Action)
        );

        // A command can be confirmed only if the device `reports` the point's value.
        for (&handle, point) in points.iter().filter(|(_, point)| point.writable && point.reports) {
            let color = (point.kind == PointKind::Text).then(|| "#ff0000".to_owned());
            let option = point.options.first().cloned().or(color).map(Value::Text);
            let value = option.or(point.min.map(Value::Number)).unwrap_or(Value::Bool(true));

            let encoded = devices.encode(handle, &value).unwrap();
            let commands = encoded
                .messages
                .iter()
                .map(|command| message(&command.topic, &command.payload))
                .collect();
            let mut changes = exchange(&mut house, &mut devices, commands);
            let later = (1100..1105).flat_map(|seconds| house.tick(seconds)).collect();
            changes.extend(exchange(&mut house, &mut devices, later));

            let confirmed = changes.contains(&DeviceChange::Report {
                point: handle,
                value: Some(encoded.expected),
                fresh: true,
            });
            assert_eq!(confirmed, point.device != "demo-pump", "{point:?}");
        }
    }
}
