//! Tests compatibility with earlier versions. A module and a provider must open a stored sample of each version of
//! their databases, and the program must still offer the commands and flags of earlier releases.
//!
//! The samples in `tests/samples/` describe the same home. `a4a1164` in the names of tests is the commit of release
//! 0.1.2. A sample opens *whole* if none of its content is lost.

#[path = "../../../checks/released/answers.rs"]
mod answers;
mod release_0_1_3;
mod release_0_1_4;
#[path = "../../../checks/released/support.rs"]
mod released;
#[path = "../../../checks/released/times.rs"]
mod times;

use std::fs;
use std::path::Path;

use rumqttc::QoS;
use rusqlite::Connection;
use serde_json::{Value, json};
use tempfile::TempDir;

use self::answers::RELEASE_0_1_2;
use self::times::Shift;
use crate::support::house::{FakeDevices, LEVEL_POINT};
use crate::support::http::{ApiClient, history_path};
use crate::support::module::Module;
use crate::support::process::{program, run};
use crate::support::provider::Provider;
use crate::support::{assert_json_matches, column, items};

/// Creates the database `file` from the SQL dump of a sample. Returns what the sample's module showed in its API. The
/// times in both are shifted to the present.
fn load_sample(name: &str, file: &Path) -> Value {
    let read = |file: &str| fs::read_to_string(format!("{}/tests/samples/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let last = serde_json::from_str::<Value>(&read("version-1.json")).unwrap()["now"]
        .as_i64()
        .unwrap();
    let shift = Shift::to_present(last);

    let dump = shift.apply(&read(&format!("{name}.sql")));
    Connection::open(file).unwrap().execute_batch(&dump).unwrap();
    serde_json::from_str(&shift.apply(&read("version-1.json"))).unwrap()
}

/// Asserts that `api` has the readings that the sample's module showed, and that the guest's key sees only the lamp.
fn assert_history_and_guest(api: &ApiClient, shown: &Value) {
    for series in items(&shown["history"]) {
        let readings = api.readings(series["device"].as_str().unwrap(), series["point"].as_str().unwrap());
        assert_eq!(readings, series["readings"]);
    }
    assert_eq!(
        column(&api.with_key(shown["guest-key"].as_str()).devices(), "id"),
        json!(["lamp"])
    );
}

/// Restores a sample into a new data folder. Returns the folder, and what the sample's module showed.
fn restore_sample(name: &str) -> (TempDir, Value) {
    let backups = tempfile::tempdir().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let file = backups.path().join("backup");
    let shown = load_sample(name, &file);
    run(program().arg("restore").arg(&file).arg("--data").arg(folder.path())).assert_success();
    (folder, shown)
}

/// Starts a module, and confirms its keys if its folder was restored.
fn open_restored(folder: TempDir, flags: &[&str]) -> Module {
    let module = Module::open(folder, flags);
    confirm_keys(&module.api);
    module
}

/// Confirms the keys that come from a backup.
fn confirm_keys(owner: &ApiClient) {
    for key in items(&owner.get("/api/keys"))
        .iter()
        .filter(|key| key["restored"] == true)
    {
        let path = format!("/api/keys/{}/confirm", key["name"].as_str().unwrap());
        assert_eq!(owner.status("POST", &path), 204);
    }
}

/// Asserts that a module has the sample's secrets, settings, history and retained message, and that its rule still
/// runs.
fn assert_whole(module: &Module, shown: &Value) {
    let api = &module.api;
    assert_eq!(
        json!([api.key, module.mqtt_password()]),
        json!([shown["owner-key"], shown["mqtt-password"]])
    );
    assert_json_matches(&api.snapshot(), &shown["everything"]);
    assert_history_and_guest(api, shown);

    let mut devices = FakeDevices::connect(module);
    devices.report_levels("meter", [-1]);
    assert_eq!(devices.await_commands(1), ["lamp/power/set OFF"], "the rule runs");
    assert_eq!(api.history("meter", LEVEL_POINT), json!([3, 2.5, -1]));

    let mut client = module.connect();
    client.subscribe("notes/#", QoS::AtMostOnce);
    let retained: Vec<_> = client
        .flushed_messages()
        .into_iter()
        .map(|message| message.payload)
        .collect();
    assert_eq!(retained, ["it's größer"]);
}

#[test]
fn a_backup_of_each_version_restores_whole() {
    for name in ["version-1", "version-2", "version-3"] {
        let (folder, shown) = restore_sample(name);
        assert_whole(&open_restored(folder, &[]), &shown);
    }
}

#[test]
fn a_backup_of_a_provider_of_version_1_restores_whole() {
    let (folder, shown) = restore_sample("provider-1");
    let provider = Provider::open(folder);

    assert_json_matches(
        &provider.operator.get("/api/homes"),
        &json!([{ "name": "sample", "region": "default", "connected": false }]),
    );

    let api = provider.operator.with_key(shown["owner-key"].as_str());
    confirm_keys(&api);
    assert_history_and_guest(&api, &shown);
    assert_eq!(api.command("confirmed")["state"], "confirmed");
    assert_eq!(items(&api.get("/api/rules")).len(), 3);
}

#[test]
fn a_suspended_home_in_an_unfinished_move_opens_whole() {
    // The times of this sample are not shifted, because each row of summaries belongs to a calendar day.
    let folder = tempfile::tempdir().unwrap();
    let dump = include_str!("../samples/provider-activity-1.sql");
    Connection::open(folder.path().join("provider.db"))
        .unwrap()
        .execute_batch(dump)
        .unwrap();
    let provider = Provider::open_with_flags(folder, &["--keep=100y"]);

    let home = json!({ "suspended": true, "version": "0.1.0", "moving_to": "eu", "size": { "readings": 4 } });
    assert_json_matches(&provider.operator.get("/api/homes"), &json!([home]));

    // A move to the present region cancels the unfinished move.
    run(program()
        .args(["homes", "move", "sample", "default", "--data"])
        .arg(provider.folder.path()))
    .assert_success();
    let (_, export) = provider.operator.send_text("GET", "/api/homes/sample/export", "");
    assert_json_matches(
        &export.lines().last().unwrap().parse().unwrap(),
        &json!({ "readings": 4, "hours": 2, "commands": 1 }),
    );
}

#[test]
fn stored_summaries_and_properties_restore_whole() {
    let flags = ["--keep-summaries=100y"];
    let (folder, _) = restore_sample("version-3");
    let module = Module::open(folder, &flags);
    let (folder, shown) = restore_sample("provider-summaries-1");
    let provider = Provider::open_with_flags(folder, &flags);
    confirm_keys(&provider.api(&module));
    assert_history_and_guest(&provider.api(&module), &shown);

    // The readings were 100, 102 and 101.5 in the last hour of 2024, and 104, 2 and 5 in the next.
    let start = 1_735_686_000_000_i64;
    let range = "&from=1735686000000&to=1735693200000";
    for api in [&module.api, &provider.api(&module)] {
        let chart = api.get(&history_path("former", LEVEL_POINT, &format!("{range}&step=3600000")));
        assert_json_matches(
            &chart["buckets"],
            &json!([[start, 100, 303.5 / 3.0, 102], [start + 3_600_000, 2, 37, 104]]),
        );
        let consumption = api.get(&format!(
            "/api/consumption?device=former&point={LEVEL_POINT}&counting=plain&zone=UTC{range}"
        ));
        assert_eq!(column(&consumption["periods"], "amount"), json!([1.5, 7.5]));
    }

    let kept = crate::mqtt5::first_retained_note(&module).properties.unwrap();
    let texts = json!([
        kept.content_type,
        kept.response_topic,
        kept.user_properties,
        kept.correlation_data.as_deref()
    ]);
    assert_eq!(texts, json!(["text/plain", "answers", [["a", "b"]], [0, 255]]));
    assert!(kept.message_expiry_interval.is_some() && kept.payload_format_indicator == Some(1));
}

#[test]
fn a_providers_summaries_of_version_2_open_whole() {
    let folder = tempfile::tempdir().unwrap();
    let dump = include_str!("../samples/provider-summaries-2.sql");
    Connection::open(folder.path().join("provider.db"))
        .unwrap()
        .execute_batch(dump)
        .unwrap();
    let provider = Provider::open_with_flags(folder, &["--keep-summaries=100y"]);
    let api = provider.operator.with_key(Some("fef3d8ac2488dda76527788ce6368deb"));

    // The readings were 100, 1.2, 101, 102 and 103 kWh, and then 103,500 and 104,000 Wh.
    let day = "device=oven&point=sensor.energy&zone=UTC&from=1799020800000&to=1799107200000";
    for (counting, amount) in [("plain", 104_000.0), ("checked", 4000.0)] {
        let consumption = api.get(&format!("/api/consumption?{day}&counting={counting}"));
        assert_eq!(column(&consumption["periods"], "amount"), json!([amount]));
    }
}

#[test]
fn a_data_folder_of_version_1_opens_whole() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("home.db");
    let shown = load_sample("version-1", &file);
    // The sample is a backup, which holds the secrets in this table. A data folder has them as files.
    Connection::open(file)
        .unwrap()
        .execute_batch("DROP TABLE files")
        .unwrap();
    for secret in ["owner-key", "mqtt-password"] {
        fs::write(
            folder.path().join(secret),
            format!("{}\n", shown[secret].as_str().unwrap()),
        )
        .unwrap();
    }

    assert_whole(&Module::open(folder, &[]), &shown);
}

/// Asserts that the API still gives the responses that a release gave. `stored` has them by user and path.
fn assert_responses(api: &ApiClient, stored: &Value) {
    for (user, responses) in stored.as_object().unwrap() {
        let api = api.with_key(Some(&format!("sample-{user}-key-1")));
        for (path, stored) in responses.as_object().unwrap() {
            answers::assert_kept(&format!("{user} {path}"), &api.get(&format!("/{path}")), stored);
        }
    }
}

#[test]
fn the_module_of_a4a1164_opens_whole() {
    let folder = tempfile::tempdir().unwrap();
    let stored = RELEASE_0_1_2.load("home/database.sql", &folder.path().join("home.db"));
    fs::write(folder.path().join("owner-key"), "sample-owner-key-1\n").unwrap();
    let mut module = Module::open(folder, &[]);

    assert_responses(&module.api, &stored);
    module.restart();
    assert_responses(&module.api, &stored);
}

#[test]
fn the_backup_of_a4a1164_restores_whole() {
    let backups = tempfile::tempdir().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let file = backups.path().join("backup");
    let stored = RELEASE_0_1_2.load("home/backup.sql", &file);
    run(program().arg("restore").arg(&file).arg("--data").arg(folder.path())).assert_success();
    let module = open_restored(folder, &[]);
    assert_eq!(module.mqtt_password(), "sample-mqtt-password-1");
    assert_responses(&module.api, &stored);
}

#[test]
fn the_provider_of_a4a1164_opens_whole() {
    let folder = tempfile::tempdir().unwrap();
    let stored = RELEASE_0_1_2.load("provider/database.sql", &folder.path().join("provider.db"));
    fs::write(folder.path().join("operator-key"), "sample-operator-key-1\n").unwrap();
    assert_responses(&Provider::open(folder).operator, &stored);
}

#[test]
fn commands_flags_and_variables_are_still_offered() {
    // The list of exceptions is empty, because no released command has been removed.
    released::assert_documented_is_offered(env!("CARGO_BIN_EXE_hearsay-home"), &[]);
}

#[test]
fn stored_replaced_settings_are_listed_whole() {
    let folder = tempfile::tempdir().unwrap();
    let sample = include_str!("../samples/settings.replaced-1");
    fs::write(folder.path().join("settings.replaced-1"), sample).unwrap();
    let listed = Module::open(folder, &[]).api.get("/api/settings/replaced");
    assert_json_matches(&listed[0], &serde_json::from_str(sample).unwrap());
}
