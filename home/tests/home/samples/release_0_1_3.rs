//! Tests that the stored databases of release 0.1.3 still open with all their content. They come from a module and from
//! a provider, and describe the same home.
//!
//! Summaries are binary and belong to calendar days, so they cannot be shifted in time. The readings therefore keep
//! their times, and [`KEEP_ALL`] keeps them from expiring. Only commands are shifted to the present, because no flag
//! extends how long they are kept.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::Path;

use hearsay_testing::{TIMEOUT, until_seen};
use rumqttc::QoS;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::answers::{RELEASE_0_1_3, assert_kept, create_database, move_times};
use super::times::Shift;
use super::{assert_responses, open_restored};
use crate::support::assert_json_matches;
use crate::support::house::FakeDevices;
use crate::support::module::Module;
use crate::support::process::{program, run};
use crate::support::provider::Provider;

const KEEP_ALL: &str = "--keep=200y";

/// The address in the stored notification channels, which each test replaces with that of its own receiver.
const STORED_CHANNEL_ADDRESS: &str = "127.0.215.251:28489";

/// The stored files, as one test uses them.
struct ReleaseSample {
    /// The shift that moves the sample's commands to the present.
    shift: Shift,
    /// Takes the place of the channels' servers. It never responds, so the queued alarm stays queued.
    receiver: TcpListener,
}

#[test]
fn the_module_opens_whole_and_sends_its_queued_alarm() {
    let sample = ReleaseSample::new();
    let folder = tempfile::tempdir().unwrap();
    sample.create_database("home/database.sql", &folder.path().join("home.db"));
    fs::write(folder.path().join("owner-key"), "sample-owner-key-1\n").unwrap();

    assert_module_whole(&sample, folder);
}

#[test]
fn the_backup_restores_whole_and_sends_its_queued_alarm() {
    let sample = ReleaseSample::new();
    let backups = tempfile::tempdir().unwrap();
    let backup = backups.path().join("backup");
    sample.create_database("home/backup.sql", &backup);

    let folder = tempfile::tempdir().unwrap();
    run(program().arg("restore").arg(&backup).arg("--data").arg(folder.path())).assert_success();

    let module = assert_module_whole(&sample, folder);
    assert_eq!(module.mqtt_password(), "sample-mqtt-password-1");
}

#[test]
fn the_provider_opens_whole_and_exports_what_its_release_did() {
    let sample = ReleaseSample::new();
    let folder = tempfile::tempdir().unwrap();
    sample.create_database("provider/database.sql", &folder.path().join("provider.db"));
    fs::write(folder.path().join("operator-key"), "sample-operator-key-1\n").unwrap();

    let provider = Provider::open_with_flags(folder, &[KEEP_ALL]);
    assert_responses(&provider.operator, &sample.responses("provider/answers.json"));

    let (status, export) = provider.operator.send_text("GET", "/api/homes/sample/export", "");
    assert_eq!(status, 200, "{export}");
    assert_export_kept(&export, &RELEASE_0_1_3.read("provider/export.jsonl"), sample.shift);
}

/// Starts a module on `folder`, and asserts that it gives the stored responses, sends its queued alarm and runs its
/// rule.
fn assert_module_whole(sample: &ReleaseSample, folder: TempDir) -> Module {
    let module = open_restored(folder, &[KEEP_ALL]);
    assert_responses(&module.api, &sample.responses("home/answers.json"));

    let (head, alarm) = sample.receive_notification();
    assert!(
        head.starts_with("POST /log ") && head.contains("Bearer sample-channel-token-1"),
        "{head}"
    );
    assert_json_matches(
        &alarm,
        &json!({ "id": "2c432562056c8b73-1", "kind": "alarm", "text": "Leak: Sink", "times": 1 }),
    );

    // The rule `plain` needs the tank's description, and the type that the owner gave to its point.
    let mut devices = FakeDevices::connect(&module);
    let FakeDevices(mqtt_client) = &mut devices;
    mqtt_client.subscribe("lamp/set", QoS::AtMostOnce);
    mqtt_client.publish("tank", "95");
    assert_eq!(devices.await_commands(1), ["lamp/set OFF"]);

    module
}

/// Asserts that an export contains each record of the export that a release made.
pub(super) fn assert_export_kept(export: &str, stored_export: &str, shift: Shift) {
    let parse = |line: &str| serde_json::from_str::<Value>(line).unwrap();
    let subject = |record: &Value| format!("{} {} {}", record["type"], record["device"], record["point"]);
    let records: Vec<Value> = export.lines().map(parse).collect();

    for mut stored in stored_export.lines().map(parse) {
        let stored_subject = subject(&stored);
        let current = records.iter().find(|record| subject(record) == stored_subject);
        let current = current.unwrap_or_else(|| panic!("the export lacks {stored_subject}:\n{export}"));

        match stored["type"].as_str().unwrap() {
            // This is the time of the export itself.
            "home" => stored["at"] = current["at"].clone(),
            "commands" => stored = move_times(&stored, shift),
            // The release had not yet summarised all points, and the current provider may have summarised more since.
            "end" => stored["hours"] = current["hours"].as_u64().max(stored["hours"].as_u64()).into(),
            _ => {}
        }
        // The current record must have all that the stored one has, and may have further fields.
        assert_kept(&stored_subject, current, &stored);
    }
}

impl ReleaseSample {
    fn new() -> Self {
        let receiver = TcpListener::bind("127.0.0.1:0").unwrap();
        receiver.set_nonblocking(true).unwrap();
        Self { shift: RELEASE_0_1_3.shift_to_present(), receiver }
    }

    /// Reads a stored file, with the address of the channels replaced.
    fn read(&self, file: &str) -> String {
        let address = self.receiver.local_addr().unwrap().to_string();
        RELEASE_0_1_3.read(file).replace(STORED_CHANNEL_ADDRESS, &address)
    }

    /// Creates a database from a stored SQL dump, with the times of its commands shifted to the present.
    fn create_database(&self, dump: &str, database: &Path) {
        let mut moved = String::new();
        for line in self.read(dump).split_inclusive('\n') {
            if line.starts_with(r#"INSERT INTO "commands""#) || line.starts_with(r#"INSERT INTO "home_commands""#) {
                moved += &self.shift.apply(line);
            } else {
                moved += line;
            }
        }

        create_database(&moved, database);
    }

    /// Returns the stored API responses, with the times of the commands shifted to the present.
    fn responses(&self, file: &str) -> Value {
        let mut responses: Value = serde_json::from_str(&self.read(file)).unwrap();
        let commands = &mut responses["owner"]["api/commands"];
        *commands = move_times(commands, self.shift);
        responses
    }

    /// Returns the head and the body of the first request to a channel.
    fn receive_notification(&self) -> (String, Value) {
        let (stream, _) = until_seen("a notification", || self.receiver.accept(), Result::is_ok).unwrap();
        stream.set_nonblocking(false).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut reader = BufReader::new(stream);

        let head: Vec<String> = (&mut reader)
            .lines()
            .map(Result::unwrap)
            .take_while(|line| !line.is_empty())
            .collect();
        // The module keeps the connection open for the response, so the body ends with its one JSON value.
        let body = serde_json::Deserializer::from_reader(reader)
            .into_iter()
            .next()
            .unwrap()
            .unwrap();
        (head.join("\n"), body)
    }
}
