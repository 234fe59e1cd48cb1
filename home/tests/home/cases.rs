//! Runs the JSON files in `tests/cases`. Each file plays the MQTT messages of a device to a new module, and states the
//! expected results. The README in that folder describes the steps.
//!
//! A JSON value matches an expected one even if its objects have further fields.

use std::collections::{BTreeSet, HashSet};
use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use hearsay_testing::{TIMEOUT, until_seen, within};
use rumqttc::{Connect, QoS};
use serde_json::{Value, json};

use crate::support::module::Module;
use crate::support::mosquitto::Mosquitto;
use crate::support::mqtt::{MqttClient, MqttMessage};
use crate::support::{column, items, json_matches};

const CASES_FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cases");

/// The time for which a case keeps watching for surplus commands after a step with `sends`.
const SURPLUS_WATCH_TIME: Duration = Duration::from_secs(1);

// Defines a test for each named case, and the list `CASES` of their names.
macro_rules! cases {
    ($($name:ident)*) => {
        const CASES: &[&str] = &[$(stringify!($name)),*];
        $(
            #[test]
            fn $name() {
                play(stringify!($name));
            }
        )*
    };
}

cases! {
    bug_dark_lamp bug_dark_lamp_families bug_empty_text bug_ignored_report bug_large_message bug_late_command
    bug_many_descriptions bug_missing_field bug_nan bug_placeholder bug_preset_none bug_rename bug_retained_press
    bug_sample_hides_edge bug_shelly_error bug_sleeping_sensor discovery_device esphome_node shelly_relay tasmota_dimmer
    tasmota_plug zigbee_contact zigbee_light zigbee_thermostat
}

#[test]
fn every_file_has_a_test() {
    let names = fs::read_dir(CASES_FOLDER)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let files: BTreeSet<String> = names.filter(|name| name != "README.md").collect();
    assert_eq!(files, CASES.iter().map(|case| file_name(case)).collect());
}

#[test]
fn unknown_steps_and_fields_are_refused() {
    assert!(find_action(&json!({ "wait": 1 })).is_some());
    assert!(find_action(&json!({ "sleep": 1 })).is_none());
    assert!(find_action(&json!({ "wait": 1, "restart": true })).is_none());
    assert!(find_action(&json!({ "publish": "a", "payload": "b", "retained": true })).is_none());
    assert!(find_action(&json!({ "outcome": "c1" })).is_none());
}

fn file_name(case: &str) -> String {
    format!("{}.json", case.replace('_', "-"))
}

/// The method that carries out one kind of step.
type StepAction = fn(&mut CasePlayer, &Value);

/// The required fields, the optional fields and the action of each kind of step.
const STEP_KINDS: &[(&[&str], &[&str], StepAction)] = &[
    (
        &["publish", "payload"],
        &["retain", "times", "pad_to", "sends"],
        CasePlayer::publish,
    ),
    (
        &["command", "device", "point", "value", "status"],
        &["expires_in", "sends"],
        CasePlayer::send_command,
    ),
    (&["rule", "when", "then"], &["sends"], CasePlayer::put_rule),
    (&["restart"], &["sends"], CasePlayer::restart),
    (&["wait"], &["sends"], CasePlayer::wait),
    (&["away"], &[], CasePlayer::leave_session),
    (&["back", "receives"], &[], CasePlayer::resume_session),
    (&["expect", "device", "point"], &["at_once"], CasePlayer::check_point),
    (&["history", "device", "point"], &["at_once"], CasePlayer::check_history),
    (&["outcome", "state"], &["at_once"], CasePlayer::check_outcome),
    (&["asked", "payload"], &["at_once"], CasePlayer::check_state_request),
    (&["devices"], &["at_once"], CasePlayer::check_device_count),
    (&["skipped"], &["at_once"], CasePlayer::check_skipped),
    (&["retained", "count"], &[], CasePlayer::check_retained_count),
    (&["log_lines_max"], &[], CasePlayer::check_log_length),
];

/// Returns the action for a step, or `None` if its fields match no kind of step.
fn find_action(step: &Value) -> Option<StepAction> {
    let fields = step.as_object()?;
    let found = STEP_KINDS.iter().find(|(required, optional, _)| {
        required.iter().all(|&name| fields.contains_key(name))
            && fields
                .keys()
                .all(|name| required.contains(&name.as_str()) || optional.contains(&name.as_str()))
    });
    found.map(|&(.., action)| action)
}

fn play(case: &str) {
    let file = fs::read_to_string(format!("{CASES_FOLDER}/{}", file_name(case))).unwrap();
    let case: Value = serde_json::from_str(&file).unwrap();
    let fields: BTreeSet<&str> = case.as_object().unwrap().keys().map(String::as_str).collect();
    assert_eq!(fields, ["about", "source", "steps"].into());

    let mut player = CasePlayer::start();
    for (index, step) in items(&case["steps"]).iter().enumerate() {
        println!("step {}: {:.200}", index + 1, step.to_string());
        let run_step = find_action(step).expect("a known step with known fields");
        run_step(&mut player, step);
        if let Some(sends) = step.get("sends") {
            player.check_sends(sends);
        }
    }

    player.finish_watching();
}

/// Runs a case. It has a module, and one MQTT client that plays all devices and sees all messages.
struct CasePlayer {
    module: Module,
    /// The external broker, if `HOME_TEST_MOSQUITTO` asks for one.
    mosquitto: Option<Mosquitto>,
    client: MqttClient,
    /// Topics and payloads that came from the case, not from the module.
    published: HashSet<(String, String)>,
    /// Commands that the client should have seen since it connected.
    expected_commands: Vec<Value>,
    /// The time until which surplus commands must still be watched for.
    watch_until: Instant,
}

impl CasePlayer {
    fn start() -> Self {
        let mosquitto = Mosquitto::from_environment();
        let module = match &mosquitto {
            Some(mosquitto) => Module::with_flags(&["--broker", &format!("mqtt://{}", mosquitto.address)]),
            None => Module::start(),
        };

        let mut client = match &mosquitto {
            Some(mosquitto) => MqttClient::connect(&mosquitto.address, MqttClient::anonymous_connect()).unwrap(),
            None => module.connect(),
        };
        client.subscribe("#", QoS::AtMostOnce);

        let player = Self {
            module,
            mosquitto,
            client,
            published: HashSet::new(),
            expected_commands: Vec::new(),
            watch_until: Instant::now(),
        };
        player.await_connection();
        player
    }

    fn await_connection(&self) {
        until_seen(
            "a connection",
            || self.module.api.get("/api/session"),
            |session| session["connected"] == true,
        );
    }

    /// Connects a further client. With an `id`, the client asks the broker to keep its session.
    fn connect(&self, id: Option<&str>) -> MqttClient {
        let mut connect = if self.mosquitto.is_some() {
            MqttClient::anonymous_connect()
        } else {
            self.module.login()
        };
        if let Some(id) = id {
            connect = Connect {
                client_id: id.replace('/', "-"),
                clean_session: false,
                ..connect
            };
        }
        MqttClient::connect(self.module.address("mqtt"), connect).unwrap()
    }

    fn publish(&mut self, step: &Value) {
        let retain = flag_field(step, "retain");
        let payload = step["payload"]
            .as_str()
            .map_or_else(|| step["payload"].to_string(), str::to_owned);

        for n in 0..step.get("times").map_or(1, whole_number) {
            let fill = |text: &str| match step.get("times") {
                Some(_) => text.replace("$N", &n.to_string()),
                None => text.to_owned(),
            };
            let topic = fill(text_field(step, "publish"));
            let mut payload = fill(&payload);
            let padding = step.get("pad_to").map_or(0, whole_number).saturating_sub(payload.len());
            payload += &" ".repeat(padding);
            assert!(
                self.client.try_publish(&topic, &payload, QoS::AtLeastOnce, retain),
                "the broker acknowledges"
            );
            self.published.insert((topic, payload));
        }
    }

    fn send_command(&mut self, step: &Value) {
        let api = &self.module.api;
        let mut body = json!({ "device": step["device"], "point": step["point"], "value": step["value"] });
        if let Some(seconds) = step.get("expires_in") {
            body["expires_at"] = json!(api.now() + (seconds.as_f64().unwrap() * 1000.0) as i64);
        }

        let status = whole_number(&step["status"]).try_into().unwrap();
        api.expect(
            status,
            "PUT",
            &format!("/api/commands/{}", text_field(step, "command")),
            &body,
        );
    }

    fn put_rule(&mut self, step: &Value) {
        let rule = json!({ "when": step["when"], "then": step["then"] });
        let (status, response) =
            self.module
                .api
                .send("PUT", &format!("/api/rules/{}", text_field(step, "rule")), &rule);
        assert!(status == 200 || status == 201, "{status}: {response}");
    }

    fn restart(&mut self, step: &Value) {
        assert!(flag_field(step, "restart"));
        self.finish_watching();
        let before = column(&self.module.api.get("/api/commands"), "id");

        self.module.restart();
        self.await_connection();
        if self.mosquitto.is_none() {
            self.client = self.connect(None);
            self.client.subscribe("#", QoS::AtMostOnce);
            self.expected_commands.clear();
        }

        // With the embedded broker, the client misses what the module publishes before the client has reconnected. So
        // the module's own list of commands is checked too.
        if let Some(sends) = step.get("sends") {
            sleep(SURPLUS_WATCH_TIME);
            let after = self.module.api.get("/api/commands");
            let new = items(&after)
                .iter()
                .filter(|command| !items(&before).contains(&command["id"]));
            assert_eq!(new.count(), items(sends).len(), "new commands in {after}");
        }
    }

    fn wait(&mut self, step: &Value) {
        sleep(Duration::from_secs_f64(step["wait"].as_f64().unwrap()));
    }

    /// Subscribes to a topic with a persistent session, and disconnects.
    fn leave_session(&mut self, step: &Value) {
        let mut client = self.connect(Some(text_field(step, "away")));
        client.subscribe(text_field(step, "away"), QoS::AtLeastOnce);
        client.disconnect();
    }

    /// Resumes the session of an earlier step "away", and checks the messages that the client receives.
    fn resume_session(&mut self, step: &Value) {
        let mut client = self.connect(Some(text_field(step, "back")));
        client.subscribe(text_field(step, "back"), QoS::AtLeastOnce);
        let messages = client.flushed_messages();
        assert!(
            messages_match(&messages, items(&step["receives"])),
            "received {messages:?}"
        );
    }

    fn check_point(&mut self, step: &Value) {
        await_expected(step, &step["expect"], || {
            self.module
                .api
                .point(text_field(step, "device"), text_field(step, "point"))
        });
    }

    fn check_history(&mut self, step: &Value) {
        await_expected(step, &step["history"], || {
            self.module
                .api
                .history(text_field(step, "device"), text_field(step, "point"))
        });
    }

    /// Checks the state of a command.
    fn check_outcome(&mut self, step: &Value) {
        await_expected(step, &json!({ "state": step["state"] }), || {
            self.module.api.command(text_field(step, "outcome"))
        });
    }

    fn check_device_count(&mut self, step: &Value) {
        await_expected(step, &step["devices"], || {
            items(&self.module.api.devices()).len().into()
        });
    }

    fn check_skipped(&mut self, step: &Value) {
        let is_listed = |skipped: &Value| items(&column(skipped, "topic")).contains(&step["skipped"]);
        within(
            step_timeout(step),
            "a skipped topic",
            || self.module.api.get("/api/devices")["skipped"].take(),
            is_listed,
        );
    }

    /// Checks that the module has published a request for a device's state.
    fn check_state_request(&mut self, step: &Value) {
        let has_request = |messages: &Vec<MqttMessage>| {
            messages
                .iter()
                .any(|message| message_matches(message, &step["asked"], &step["payload"]))
        };
        within(
            step_timeout(step),
            "a request for state",
            || self.module_messages(),
            has_request,
        );
    }

    fn check_retained_count(&mut self, step: &Value) {
        let mut client = self.connect(None);
        client.subscribe(text_field(step, "retained"), QoS::AtMostOnce);
        let expected = whole_number(&step["count"]);
        until_seen(
            "all retained messages",
            || client.messages().len(),
            |&received| received >= expected,
        );
        assert_eq!(client.flushed_messages().len(), expected);
    }

    fn check_log_length(&mut self, step: &Value) {
        assert!(
            self.module.log().lines().count() <= whole_number(&step["log_lines_max"]),
            "the log is too long"
        );
    }

    /// Waits for the commands of a step. A surplus command that arrives later fails a later check, because each check
    /// compares all commands so far.
    fn check_sends(&mut self, sends: &Value) {
        self.watch_until = Instant::now() + SURPLUS_WATCH_TIME;
        self.expected_commands.extend_from_slice(items(sends));
        let what = format!("the commands {}", json!(self.expected_commands));
        let commands = until_seen(
            &what,
            || self.commands(),
            |commands| commands.len() >= self.expected_commands.len(),
        );
        assert!(
            messages_match(&commands, &self.expected_commands),
            "expected {what}, got {commands:?}"
        );
    }

    /// Waits out the time for surplus commands, and then checks all commands once more.
    fn finish_watching(&mut self) {
        sleep(self.watch_until.saturating_duration_since(Instant::now()));
        // The client sends itself a marker and waits for it, so that no message is still on its way.
        self.client.flushed_messages();
        let commands = self.commands();
        assert!(
            messages_match(&commands, &self.expected_commands),
            "expected the commands {}, got {commands:?}",
            json!(self.expected_commands)
        );
    }

    /// Returns the messages that the module has published, without the case's own messages and the markers of
    /// `MqttClient::flushed_messages`.
    fn module_messages(&self) -> Vec<MqttMessage> {
        let mut messages = self.client.messages();
        messages.retain(|MqttMessage { topic, payload, .. }| {
            !topic.starts_with("marker/") && !self.published.contains(&(topic.clone(), payload.clone()))
        });
        messages
    }

    fn commands(&self) -> Vec<MqttMessage> {
        self.module_messages()
            .into_iter()
            .filter(|message| !asks_for_state(message))
            .collect()
    }
}

/// Returns whether a message is a request for state, to Home Assistant's devices, a Tasmota or a Shelly, and so not a
/// command.
fn asks_for_state(message: &MqttMessage) -> bool {
    message_matches(message, &json!("homeassistant/status"), &json!("online"))
        || (message.topic.ends_with("/STATE") && message.payload.is_empty())
        || message.payload.contains(r#""method":"Shelly.Get"#)
}

/// Returns whether a message has this topic and payload. A string must match exactly, and other JSON may have further
/// fields.
fn message_matches(message: &MqttMessage, topic: &Value, payload: &Value) -> bool {
    *topic == message.topic
        && match payload {
            Value::String(text) => message.payload == *text,
            _ => serde_json::from_str(&message.payload).is_ok_and(|sent| json_matches(&sent, payload)),
        }
}

/// Returns whether the messages are the expected pairs of topic and payload, in order.
fn messages_match(messages: &[MqttMessage], expected: &[Value]) -> bool {
    messages.len() == expected.len()
        && messages
            .iter()
            .zip(expected)
            .all(|(sent, pair)| message_matches(sent, &pair[0], &pair[1]))
}

/// Polls `observe` until its result matches `expected`. With `at_once`, the first result must match.
fn await_expected(step: &Value, expected: &Value, observe: impl FnMut() -> Value) {
    within(step_timeout(step), &expected.to_string(), observe, |seen| {
        json_matches(seen, expected)
    });
}

fn step_timeout(step: &Value) -> Duration {
    if flag_field(step, "at_once") {
        Duration::ZERO
    } else {
        TIMEOUT
    }
}

fn flag_field(step: &Value, name: &str) -> bool {
    step.get(name)
        .is_some_and(|flag| flag.as_bool().expect("true or false"))
}

fn text_field<'a>(step: &'a Value, name: &str) -> &'a str {
    step[name].as_str().expect("a text")
}

fn whole_number(number: &Value) -> usize {
    number.as_u64().expect("a whole number").try_into().unwrap()
}
