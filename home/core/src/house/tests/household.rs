//! A test harness that runs a `House` in virtual time. It simulates the database, plugs that respond to commands, and a
//! receiver of notifications.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::owner_key;
use crate::house::{DeliveryError, House, SavedHouse};
use crate::model::channel::Notification;
use crate::model::command::Command;
use crate::model::settings::Settings;
use crate::model::status::Inquiry;
use crate::model::{Error, Now};

pub(super) const MINUTE: i64 = 60_000;
pub(super) const HOUR: i64 = 60 * MINUTE;
pub(super) const PLUGS: [&str; 5] = ["heater", "lamp", "porch", "kettle", "pump"];

/// The device id and the component kind of each sensor. A sensor reports on the topic that equals its device id.
const SENSORS: [(&str, &str); 5] = [
    ("temperature", "sensor"),
    ("illuminance", "sensor"),
    ("battery", "sensor"),
    ("motion", "binary_sensor"),
    ("moisture", "binary_sensor"),
];

/// A simulated smart plug.
#[derive(Default)]
pub(super) struct Plug {
    pub(super) is_on: bool,
    /// Whether the plug is offline.
    pub(super) is_offline: bool,
    /// Whether the plug ignores commands, although it is online.
    pub(super) ignores_commands: bool,
    /// The time from a command to the plug's report of its new state.
    pub(super) delay: i64,
    /// The set-point, if the device is a radiator's valve and not a plug.
    pub(super) set_point: Option<String>,
}

/// A house with its simulated surroundings.
pub(super) struct Household {
    pub(super) house: House,
    pub(super) now: Now,
    /// The saved state from which a restart builds the house.
    pub(super) disk: SavedHouse,
    pub(super) plugs: BTreeMap<&'static str, Plug>,
    /// The reports that are on their way to the house, each with its arrival time in ticks, its topic and its payload.
    pending_reports: Vec<(i64, String, String)>,
    /// The commands in the database, by id.
    pub(super) commands: BTreeMap<String, Command>,
    /// The time, device and payload of each published command.
    pub(super) published: Vec<(Now, String, String)>,
    /// The HTTP status with which the receiver of notifications responds. A 429 asks for a pause of 5 minutes.
    pub(super) receiver_status: u16,
    /// The delivered notifications, each with its time in ticks.
    pub(super) notified: Vec<(i64, Notification)>,
    /// The longest step by which `run_for` advances the time between two calls to the house.
    pub(super) step_max: i64,
    /// Makes the process crash at its next command: before the commit (0), after it (1), or after publishing (2).
    pub(super) crash_point: Option<u8>,
    /// The number of starts so far.
    pub(super) boots: u64,
    /// Is called each time that `run_for` has advanced the time, before the house acts.
    pub(super) observer: Option<Observer>,
}

type Observer = Box<dyn Fn(&Household)>;

/// Parses a timestamp into Unix milliseconds.
pub(super) fn unix_millis(text: &str) -> i64 {
    text.parse::<jiff::Timestamp>().unwrap().as_millisecond()
}

/// Returns the JSON of an action or a command that switches a plug.
pub(super) fn set_plug(plug: &str, value: bool) -> Json {
    json!({"device": plug, "point": "switch.p", "value": value})
}

/// Returns the JSON of a rule's condition on a sensor or plug. `fields` holds the comparison, such as `{"below": 19}`.
pub(super) fn condition(device: &str, mut fields: Json) -> Json {
    let kind = SENSORS
        .iter()
        .find(|(name, _)| *name == device)
        .map_or("switch", |(_, kind)| kind);
    fields["device"] = json!(device);
    fields["point"] = json!(format!("{kind}.p"));
    fields
}

fn on_off(is_on: bool) -> &'static str {
    if is_on { "ON" } else { "OFF" }
}

impl Household {
    /// Returns a household with the plugs, the sensors, a dimmer and the notification channel `phone`. Its clock starts
    /// on Friday, 1 January 2027, at midnight in Berlin.
    pub(super) fn new() -> Self {
        let mut disk = SavedHouse::default();
        let place = json!({"zone": "Europe/Berlin", "latitude": 52.52, "longitude": 13.4});
        let channels = json!({"phone": {"webhook": "http://127.0.0.1/", "repeat": 0}});
        disk.settings.place = serde_json::from_value(place).unwrap();
        disk.settings.channels = serde_json::from_value(channels).unwrap();

        // The devices describe themselves in Home Assistant's MQTT discovery format, with its abbreviated keys.
        let plugs = PLUGS.map(|id| (id, "switch", json!({"avty_t": format!("{id}/online")})));
        let sensors = SENSORS.map(|(id, kind)| (id, kind, json!({"dev_cla": id, "unit_of_meas": "%"})));
        let light = (
            "dimmer",
            "light",
            json!({"schema": "json", "brightness": true, "brightness_scale": 100}),
        );
        for (id, kind, mut json) in plugs.into_iter().chain(sensors).chain([light]) {
            json["dev"] = json!({"ids": id, "name": id});
            json["name"] = json!(id);
            json["stat_t"] = json!(id);
            json["cmd_t"] = json!(format!("{id}/set"));
            disk.descriptions
                .push((format!("homeassistant/{kind}/{id}/p/config"), json.to_string().into()));
        }

        let mut home = Self {
            house: House::default(),
            now: Now { wall: unix_millis("2027-01-01T00:00+01"), ticks: 0 },
            disk,
            plugs: PLUGS.map(|id| (id, Plug { delay: 50, ..Plug::default() })).into(),
            pending_reports: Vec::new(),
            commands: BTreeMap::new(),
            published: Vec::new(),
            receiver_status: 200,
            notified: Vec::new(),
            step_max: 1000,
            crash_point: None,
            boots: 0,
            observer: None,
        };
        home.restart(0);
        home
    }

    /// Restarts the house from its saved state after `downtime`. Reports on their way are lost, and each plug announces
    /// itself again.
    pub(super) fn restart(&mut self, downtime: i64) {
        self.boots += 1;
        self.now = self.now.after(downtime);
        self.pending_reports.clear();

        self.house = House::new(self.disk.clone(), self.boots, self.now);
        self.house.advance(self.now);
        self.house.set_connected(true);
        for id in Vec::from_iter(self.plugs.keys().copied()) {
            self.set_offline(id, self.plugs[id].is_offline);
        }
    }

    /// Adds a device with the one point `KIND.p`, which reports on the topic `id`. `fields` completes its description.
    pub(super) fn add_device(&mut self, id: &str, kind: &str, mut fields: Json) {
        fields["dev"] = json!({"ids": id, "name": id});
        fields["name"] = json!(id);
        fields["stat_t"] = json!(id);

        let topic = format!("homeassistant/{kind}/{id}/p/config");
        self.report(&topic, &fields.to_string());
        self.disk.descriptions.push((topic, fields.to_string().into()));
    }

    /// Adds a plug like those of `PLUGS`.
    pub(super) fn add_plug(&mut self, id: &'static str) {
        let fields = json!({"cmd_t": format!("{id}/set"), "avty_t": format!("{id}/online")});
        self.add_device(id, "switch", fields);
        self.plugs.insert(id, Plug { delay: 50, ..Plug::default() });
        self.set_offline(id, false);
    }

    /// Adds or replaces a guard.
    pub(super) fn put_guard(&mut self, name: &str, guard: Json) {
        let guard = serde_json::from_value(guard).unwrap();
        self.edit_settings(|settings, house| settings.put_guard(name, guard, house))
            .unwrap();
    }

    pub(super) fn lift_guard(&mut self, name: &str, duration: i64) {
        let lift = Inquiry::Lift { name: name.to_owned(), duration };
        self.house.inquire(&lift, self.now).unwrap();
        self.commit();
    }

    /// Adds the device `radiator`, whose set-point of 21 obeys commands like a plug.
    pub(super) fn add_radiator(&mut self) {
        let fields = json!({
            "cmd_t": "radiator/set", "avty_t": "radiator/online", "min": 5, "max": 30, "unit_of_meas": "°C",
        });
        self.add_device("radiator", "number", fields);

        let set_point = Some("21".to_owned());
        self.plugs
            .insert("radiator", Plug { delay: 50, set_point, ..Plug::default() });
        self.set_offline("radiator", false);
    }

    /// Changes the radiator's set-point as a person does with its dial.
    pub(super) fn turn_dial(&mut self, set_point: &str) {
        let radiator = self.plug("radiator");
        radiator.set_point = Some(set_point.to_owned());
        if !radiator.is_offline {
            self.report("radiator", set_point);
        }
    }

    /// Applies a change to the settings as the API does: they stay as they were if the change fails.
    pub(super) fn edit_settings<T>(
        &mut self,
        change: impl FnOnce(&mut Settings, &House) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut settings = self.disk.settings.clone();
        let result = change(&mut settings, &self.house)?;
        self.disk.settings = settings;
        self.install_settings();
        Ok(result)
    }

    /// Adds or replaces a virtual point.
    pub(super) fn put_virtual_point(&mut self, name: &str, definition: Json) {
        let definition = serde_json::from_value(definition).unwrap();
        self.edit_settings(|settings, house| settings.put_virtual_point(name, definition, house))
            .unwrap();
    }

    /// Gives a sensor a longest silence.
    pub(super) fn limit_silence(&mut self, sensor: &str, milliseconds: i64) {
        let patch = serde_json::from_value(json!({"points": {"sensor.p": {"silence_max": milliseconds}}})).unwrap();
        self.edit_settings(|settings, house| settings.patch_device(sensor, patch, house))
            .unwrap();
    }

    pub(super) fn plug(&mut self, id: &str) -> &mut Plug {
        self.plugs.get_mut(id).unwrap()
    }

    /// Takes a plug offline or brings it online, and drops its pending reports. A plug that comes online reports its
    /// state.
    pub(super) fn set_offline(&mut self, id: &str, is_offline: bool) {
        self.plug(id).is_offline = is_offline;
        self.pending_reports.retain(|(_, topic, _)| topic != id);

        let boots = self.boots;
        let plug = self.plug(id);
        let state = plug.set_point.clone().unwrap_or_else(|| on_off(plug.is_on).to_owned());
        self.report(&format!("{id}/online"), if is_offline { "offline" } else { "online" });
        // After a crash in between, the plug has announced itself anew, and this state may be outdated.
        if !is_offline && self.boots == boots {
            self.report(id, &state);
        }
    }

    /// Switches a plug as a person does with its button.
    pub(super) fn press(&mut self, id: &str, is_on: bool) {
        // A plug's reports arrive in their order.
        while let Some(index) = self.pending_reports.iter().position(|(_, topic, _)| topic == id) {
            let (_, topic, payload) = self.pending_reports.remove(index);
            self.report(&topic, &payload);
        }

        self.plug(id).is_on = is_on;
        self.report(id, on_off(is_on));
    }

    /// Delivers a fresh MQTT message to the house, and commits.
    pub(super) fn report(&mut self, topic: &str, payload: &str) {
        let is_fresh = true;
        self.house.receive(topic, payload.as_bytes(), is_fresh, self.now);
        self.commit();
    }

    /// Requests a command as the owner, and commits.
    pub(super) fn submit_order(&mut self, order: Json) {
        let id = self.commands.len().to_string();
        // The `None` says that the database has no command with this id yet.
        self.house
            .submit_order(
                &id,
                serde_json::from_value(order).unwrap(),
                &owner_key(),
                None,
                self.now,
            )
            .unwrap();
        self.commit();
    }

    /// Adds or replaces a rule.
    pub(super) fn put_rule(&mut self, name: &str, rule: Json) {
        self.disk
            .settings
            .put_rule(name, serde_json::from_value(rule).unwrap(), &self.house)
            .unwrap();
        self.install_settings();
    }

    /// Passes the settings on the disk to the house, and commits.
    pub(super) fn install_settings(&mut self) {
        self.house.set_settings(self.disk.settings.clone(), self.now);
        self.commit();
    }

    pub(super) fn rule_status(&mut self, rule: &str) -> Json {
        self.house
            .inquire(&Inquiry::Rule { name: rule.to_owned() }, self.now)
            .unwrap()
    }

    /// Returns the state of a rule and the results of its runs, newest first, as `STATE: RESULT RESULT …`.
    pub(super) fn run_results(&mut self, rule: &str) -> String {
        let status = self.rule_status(rule);
        let results = status["runs"]
            .as_array()
            .unwrap()
            .iter()
            .map(|run| run["result"].as_str().unwrap());
        format!(
            "{}: {}",
            status["state"].as_str().unwrap(),
            Vec::from_iter(results).join(" ")
        )
    }

    /// Returns the commands since the last call, as `SECOND DEVICE PAYLOAD`.
    pub(super) fn take_commands(&mut self) -> Vec<String> {
        self.published
            .drain(..)
            .map(|(now, device, payload)| format!("{} {device} {payload}", now.ticks / 1000))
            .collect()
    }

    /// Returns the notifications since the last call, as `SECOND TEXT`.
    pub(super) fn take_notifications(&mut self) -> Vec<String> {
        self.notified
            .drain(..)
            .map(|(ticks, notification)| format!("{} {}", ticks / 1000, notification.text))
            .collect()
    }

    /// Advances the time, and stops at each deadline of the house and each arrival of a report.
    pub(super) fn run_for(&mut self, milliseconds: i64) {
        let end = self.now.ticks + milliseconds;
        while self.now.ticks < end {
            let until_report = self.pending_reports.iter().map(|report| report.0).fold(end, i64::min) - self.now.ticks;
            let until_tick = self.step_max - self.now.ticks % self.step_max;
            let step = until_report.min(until_tick).min(self.house.next_deadline(self.now));
            self.now = self.now.after(step.max(0));
            self.observer.iter().for_each(|observe| observe(self));
            self.house.advance(self.now);
            self.house.expire_points(self.now);
            self.commit();

            while let Some(index) = self
                .pending_reports
                .iter()
                .position(|report| report.0 <= self.now.ticks)
            {
                let (_, topic, payload) = self.pending_reports.remove(index);
                self.report(&topic, &payload);
            }
        }
    }

    /// Copies the house's unsaved changes to the disk.
    fn write_to_disk(&mut self) {
        let unsaved = self.house.collect_unsaved();
        self.commands.extend(
            unsaved
                .commands
                .iter()
                .map(|command| (command.id.clone(), command.clone())),
        );
        for saved in unsaved.points.values() {
            self.disk.points.retain(|old| old.series.id != saved.series.id);
            self.disk.points.push(saved.clone());
        }
        // The states are the progress of rules and notification channels. `None` deletes one.
        for (name, json) in unsaved.states.clone() {
            self.disk.states.remove(&name);
            self.disk.states.extend(json.map(|json| (name, json)));
        }
    }

    /// Saves the house's changes, publishes its commands and delivers its notifications, unless `crash_point`
    /// interrupts that.
    pub(super) fn commit(&mut self) {
        let crash = self
            .crash_point
            .take_if(|_| !self.house.unsaved_mut().commands.is_empty());
        if crash != Some(0) {
            self.write_to_disk();
            self.house.on_saved(self.now);
        }

        for outgoing in self.house.take_outbox().into_iter().filter(|_| crash != Some(1)) {
            assert!(
                outgoing.deadline.is_none_or(|deadline| self.now.until(deadline) > 0),
                "{outgoing:?} is late"
            );
            let id = outgoing.message.topic.trim_end_matches("/set");
            let payload = outgoing.message.payload;
            if let Some(plug) = self
                .plugs
                .get_mut(id)
                .filter(|plug| !plug.is_offline && !plug.ignores_commands)
            {
                plug.is_on = payload == "ON";
                if let Some(set_point) = &mut plug.set_point {
                    set_point.clone_from(&payload);
                }
                self.pending_reports
                    .push((self.now.ticks + plug.delay, id.to_owned(), payload.clone()));
            }
            self.published.push((self.now, id.to_owned(), payload));
        }

        if crash.is_some() {
            return self.restart(2000);
        }

        // A committed command for a virtual point has effects, which the driver commits at once.
        if !self.house.unsaved_mut().commands.is_empty() {
            return self.commit();
        }

        for delivery in self.house.channels.poll(self.now) {
            let result = match self.receiver_status {
                200 => Ok(()),
                status => Err(DeliveryError::Status(status, (status == 429).then_some(5 * MINUTE))),
            };
            if result.is_ok() {
                self.notified.push((self.now.ticks, delivery.notification.clone()));
            }
            self.house.channels.on_result(&delivery, result, self.now);
            self.commit();
        }
    }
}
