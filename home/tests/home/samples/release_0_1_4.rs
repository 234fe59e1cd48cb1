//! Tests that the stored databases of release 0.1.4 still open with all their content, and that the module and the
//! provider take up the work that they had left. `checks/released/76bf420/README.md` describes the home.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::answers::{RELEASE_0_1_4, create_database, move_times};
use super::release_0_1_3::assert_export_kept;
use super::times::Shift;
use super::{assert_responses, open_restored};
use crate::support::assert_json_matches;
use crate::support::house::FakeDevices;
use crate::support::module::Module;
use crate::support::process::{program, run};
use crate::support::provider::Provider;
use crate::support::receiver::NotificationServer;

/// Summaries belong to calendar days, so the history keeps its times, and must not expire.
const KEEP_ALL: &str = "--keep=200y";

const STORED_CHANNEL_SERVER: &str = "http://127.0.215.251:28489";
const STORED_HEARTBEAT_SERVER: &str = "http://127.0.215.251:28490";

/// The beginnings of the rows that expire or fall due, and whose times therefore move to the present.
const MOVED_ROWS: [&str; 5] = [
    r#"INSERT INTO "commands""#,
    r#"INSERT INTO "states" VALUES('alarms/"#,
    r#"INSERT INTO "home_commands""#,
    r#"INSERT INTO "home_activity""#,
    r#"INSERT INTO "home_secrets" VALUES('outage/"#,
];

/// The stored files, as one test uses them.
struct ReleaseSample {
    shift: Shift,
    channel: NotificationServer,
    heartbeat: NotificationServer,
}

#[test]
fn the_module_opens_whole_and_its_rule_restores_the_earlier_value() {
    let sample = ReleaseSample::new();
    let folder = tempfile::tempdir().unwrap();
    sample.create_database("home/database.sql", &folder.path().join("home.db"));
    fs::write(folder.path().join("owner-key"), "sample-owner-key-1\n").unwrap();
    let module = assert_module_whole(&sample, folder);

    // The rule `away` has turned the heater on, and remembers that it was off.
    let mut devices = FakeDevices::connect(&module);
    devices.0.publish("heater/power", "ON");
    let come_home = json!({ "device": "virtual:mode", "point": "value", "value": "home" });
    module.api.expect(201, "PUT", "/api/commands/return-1", &come_home);
    assert_eq!(devices.await_commands(1), ["heater/power/set OFF"]);
}

#[test]
fn the_backup_restores_whole() {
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
fn the_provider_opens_whole_and_delivers_its_waiting_notice() {
    let sample = ReleaseSample::new();
    let folder = tempfile::tempdir().unwrap();
    sample.create_database("provider/database.sql", &folder.path().join("provider.db"));
    fs::write(folder.path().join("operator-key"), "sample-operator-key-1\n").unwrap();

    let allow_channel = sample.channel.url("").replace("http://", "--notice-allow=");
    let provider = Provider::open_with_flags(folder, &[KEEP_ALL, "--offline-notices", allow_channel.as_str()]);

    // The export comes first, because the provider adds summaries a minute after its start.
    let (status, export) = provider.operator.send_text("GET", "/api/homes/sample/export", "");
    assert_eq!(status, 200, "{export}");
    assert_export_kept(&export, &RELEASE_0_1_4.read("provider/export.jsonl"), sample.shift);

    // The oven's last hour had no summary yet, so its mean is now weighted by time. The reading 2 held for most of it.
    let mut responses = sample.responses("provider/answers.json");
    let chart = "api/history?device=oven&point=sensor.energy&from=1788220800000&to=1799193600000&step=3600000";
    responses["owner"][chart]["buckets"][1][2] = json!(2.325_700_894_240_716);
    assert_responses(&provider.operator, &responses);

    let (head, notice) = sample.channel.answer_next(200);
    assert!(head.contains("Bearer sample-channel-token-1"), "{head}");
    let stored = json!({ "id": "offline-1799136857748", "kind": "offline", "title": "Home offline" });
    assert_json_matches(&notice, &move_times(&stored, sample.shift));
    // A notice that was written anew would name the moved time.
    let text = notice["text"].as_str().unwrap();
    assert!(text.contains("since 2027-01-05 09:14"), "{text}");
}

/// Starts a module on `folder`, and asserts that it continues its reminders, its heartbeat and its sum of meters, and
/// gives the stored responses.
fn assert_module_whole(sample: &ReleaseSample, folder: TempDir) -> Module {
    let module = open_restored(folder, &[KEEP_ALL]);
    let api = &module.api;

    // The leak has had one reminder. The smoke alarm is acknowledged, and gets none.
    let (head, reminder) = sample.channel.answer_next(200);
    assert!(head.contains("Bearer sample-channel-token-1"), "{head}");
    assert_json_matches(&reminder, &json!({ "kind": "alarm", "device": "sink", "reminder": 2 }));

    let (head, _) = sample.heartbeat.answer_next(200);
    assert!(head.starts_with("GET /alive "), "{head}");

    assert_responses(api, &sample.responses("home/answers.json"));

    // The sum is the oven's 2 kWh, the dryer's 7,500 Wh, and the 105 kWh that the oven had before its reset.
    api.await_point("dryer", "sensor.energy", &json!({ "available": true }));
    let mut devices = FakeDevices::connect(&module);
    // A value from a backup counts only once it is reported again.
    devices.0.publish("oven/energy", "2");
    devices.0.publish("dryer/energy", "7500");
    api.await_point("virtual:kitchen", "value", &json!({ "value": 114.5 }));

    module
}

impl ReleaseSample {
    fn new() -> Self {
        Self {
            shift: RELEASE_0_1_4.shift_to_present(),
            channel: NotificationServer::start(),
            heartbeat: NotificationServer::start(),
        }
    }

    /// Reads a stored file, with this test's servers in place of the stored ones.
    fn read(&self, file: &str) -> String {
        RELEASE_0_1_4
            .read(file)
            .replace(STORED_CHANNEL_SERVER, &self.channel.url(""))
            .replace(STORED_HEARTBEAT_SERVER, &self.heartbeat.url(""))
    }

    /// Creates a database from a stored SQL dump, with the times of [`MOVED_ROWS`] moved to the present.
    fn create_database(&self, dump: &str, database: &Path) {
        let mut moved = String::new();
        for line in self.read(dump).split_inclusive('\n') {
            if MOVED_ROWS.into_iter().any(|beginning| line.starts_with(beginning)) {
                moved += &self.shift.apply(line);
            } else {
                moved += line;
            }
        }

        create_database(&moved, database);
    }

    /// Returns the stored API responses, with the times of commands and alarms moved to the present.
    fn responses(&self, file: &str) -> Value {
        let mut responses: Value = serde_json::from_str(&self.read(file)).unwrap();
        for (path, response) in responses["owner"].as_object_mut().unwrap() {
            if path.starts_with("api/commands/") || path == "api/status/alarms" {
                *response = move_times(response, self.shift);
            }
        }
        responses
    }
}
