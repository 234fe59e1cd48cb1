//! Plays a provider of release 0.1.4 for one module: it announces level 3, and drops the section `level4`.
//!
//! It responds only while a test waits in one of its methods, and is down otherwise.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hearsay_testing::until;
use rumqttc::QoS;
use serde_json::{Value, json};

use super::module::Module;
use super::mqtt::MqttClient;

/// The home's name is also its login, and the broker has only this user.
const HOME: &str = "devices";

pub(crate) struct OlderProvider {
    /// A module that serves only as the MQTT broker.
    broker: Module,
    mqtt: MqttClient,
    /// The level that it announces. From 4 on it keeps all settings, as it would after an upgrade.
    pub(crate) level: u32,
    /// Its copy of the settings, in the stored format.
    pub(crate) settings: Value,
    /// The module's last live message.
    last_live: Value,
}

impl OlderProvider {
    pub(crate) fn start() -> Self {
        let broker = Module::start();
        let mut mqtt = broker.connect();
        mqtt.subscribe(&format!("hearsay/{HOME}/live"), QoS::AtMostOnce);

        let settings = json!({ "version": 0, "labels": {}, "rules": {}, "keys": {} });
        Self {
            broker,
            mqtt,
            level: 3,
            settings,
            last_live: Value::Null,
        }
    }

    /// Restarts a module with this provider, and waits until both have the same settings.
    pub(crate) fn admit(&mut self, module: &mut Module) {
        let uplink = format!("mqtt://{}", self.broker.address("mqtt"));
        let token = json!({ "home": HOME, "password": self.broker.mqtt_password(), "uplinks": [uplink] });
        let token = URL_SAFE_NO_PAD.encode(rmp_serde::to_vec(&token).unwrap());

        module.flags = vec![format!("--provider=home1_{token}")];
        module.restart();
        self.last_live = Value::Null;
        self.serve_until("the module's settings", Self::is_in_step);
    }

    /// Returns whether the module's last message had the version of this copy.
    pub(crate) fn is_in_step(&self) -> bool {
        self.settings["version"] != 0 && self.last_live["version"] == self.settings["version"]
    }

    /// Responds to the module until a condition holds.
    #[track_caller]
    pub(crate) fn serve_until(&mut self, what: &str, mut is_done: impl FnMut(&Self) -> bool) {
        until(what, || {
            for message in self.mqtt.take_messages() {
                self.respond(rmp_serde::from_slice(&message.bytes).unwrap());
            }
            is_done(self)
        });
    }

    /// Edits the settings under a new version, and sends them to the module.
    pub(crate) fn edit(&mut self, version: i64, change: impl FnOnce(&mut Value)) {
        change(&mut self.settings);
        self.settings["version"] = json!(version);
        self.send(&json!({ "settings": self.settings }));
    }

    /// Asks for a live message, so that a test need not wait for the module's next regular one.
    pub(crate) fn ask_for_report(&mut self) {
        self.send(&json!({ "resend": true }));
    }

    /// Passes on a command, as the provider does for the holder of the key `by`.
    pub(crate) fn send_command(&mut self, id: &str, by: &str, mut command: Value) {
        command["id"] = json!(id);
        command["by"] = json!(by);
        command["boot"] = self.last_live["boot"].clone();
        command["deadline"] = json!(self.last_live["ticks"].as_i64().unwrap() + 60_000);
        self.send(&json!({ "command": command }));
    }

    fn respond(&mut self, live: Value) {
        let version_of = |part: &Value| part["version"].as_i64();
        if version_of(&live["settings"]) > version_of(&self.settings) {
            self.settings = live["settings"].clone();
            if self.level < 4 {
                self.settings.as_object_mut().unwrap().remove("level4");
            }
        }

        let version = &self.settings["version"];
        let mut down =
            json!({ "seen": { "boot": live["boot"], "n": live["n"], "version": version, "level": self.level } });
        if version_of(&self.settings) > version_of(&live) {
            down["settings"] = self.settings.clone();
        }
        self.send(&down);
        self.last_live = live;
    }

    fn send(&mut self, down: &Value) {
        self.mqtt
            .publish_bytes(&format!("hearsay/{HOME}/down"), rmp_serde::to_vec(down).unwrap());
    }
}
