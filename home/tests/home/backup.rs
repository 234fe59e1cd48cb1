//! Tests the commands `hearsay-home backup` and `restore` on the data folder of a module.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use rumqttc::QoS;
use rusqlite::Connection;
use serde_json::{Value, json};

use crate::support::house::{FakeDevices, LEVEL_POINT, start_house, switch_command, switch_on};
use crate::support::items;
use crate::support::load::CountingMeter;
use crate::support::module::{Module, module_command};
use crate::support::process::{ProcessOutput, program, run};

fn backup(file: &Path, data: &Path) -> ProcessOutput {
    run(program().arg("backup").arg(file).arg("--data").arg(data))
}

fn restore(file: &Path, data: &Path) -> ProcessOutput {
    run(program().arg("restore").arg(file).arg("--data").arg(data))
}

fn file_names(folder: &Path) -> Vec<String> {
    fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect()
}

#[test]
fn a_backup_under_load_restores_the_home() {
    let (module, mut devices) = start_house();
    let api = &module.api;
    switch_on(api, "done", "lamp");
    devices.0.publish("lamp/power", "ON");
    api.expect(
        200,
        "PATCH",
        "/api/devices/lamp",
        &json!({ "name": "Top", "room": "Hall" }),
    );
    let rule = json!({ "when": { "device": "meter", "point": LEVEL_POINT, "below": 0 }, "then": switch_command("lamp", false) });
    api.expect(201, "PUT", "/api/rules/empty", &rule);
    let member = api.create_key(&json!({ "name": "mia", "role": "member" }));

    let backups = tempfile::tempdir().unwrap();
    let target = tempfile::tempdir().unwrap();
    let file = backups.path().join("it's a backup");

    let first_level = 1;
    let counter = CountingMeter::start(&module, "meter", QoS::AtLeastOnce, first_level);
    let before = counter.await_more(20);
    backup(&file, module.data_folder()).assert_success();
    counter.await_more(5);
    counter.finish();

    assert_eq!(file_names(backups.path()), ["it's a backup"]);
    restore(&file, target.path()).assert_success();
    for secret in [file, target.path().join("owner-key"), target.path().join("home.db")] {
        assert_eq!(
            fs::metadata(&secret).unwrap().permissions().mode() & 0o777,
            0o600,
            "{secret:?}"
        );
    }

    let restored = Module::open(target, &[]);
    assert_eq!(
        (&restored.api.key, restored.mqtt_password()),
        (&api.key, module.mqtt_password())
    );
    assert_eq!(
        fs::read(restored.file("certificate.pem")).ok(),
        fs::read(module.file("certificate.pem")).ok()
    );

    assert_eq!(restored.api.status("POST", "/api/keys/mia/confirm"), 204);
    let copied = restored
        .api
        .with_key(member.key.as_deref())
        .readings("meter", LEVEL_POINT);
    assert!(
        items(&copied).len() >= before.try_into().unwrap(),
        "{before} were acknowledged, but it has {copied}"
    );
    assert!(items(&api.readings("meter", LEVEL_POINT)).starts_with(items(&copied)));

    let [copy, original] = [&restored.api, api].map(|api| {
        // The snapshot has the devices, commands, rules and keys.
        let mut everything = api.snapshot();
        // The meter kept counting after the backup, so its points are left out of the comparison.
        everything["devices"][1]["points"] = Value::Null;
        everything
    });
    assert_eq!(copy, original);

    let mut devices = FakeDevices::connect(&restored);
    devices.report_levels("meter", [-1]);
    assert_eq!(devices.await_commands(1), ["lamp/power/set OFF"]);
}

#[test]
fn backup_and_restore_overwrite_nothing() {
    let (mut module, mut devices) = start_house();
    let backups = tempfile::tempdir().unwrap();
    let file = backups.path().join("backup");
    let taken = backups.path().join("taken");

    fs::write(&taken, "mine").unwrap();
    backup(&taken, module.data_folder()).assert_failure(1, "taken");
    assert_eq!(fs::read_to_string(&taken).unwrap(), "mine");

    backup(&file, &backups.path().join("absent")).assert_failure(1, "absent");
    assert_eq!(file_names(backups.path()), ["taken"]);

    backup(&file, module.data_folder()).assert_success();
    devices.report_levels("meter", [1]);
    let folder = module.data_folder().to_str().unwrap().to_owned();
    restore(&file, module.data_folder()).assert_failure(1, &folder);
    module.kill();
    restore(&file, module.data_folder()).assert_failure(1, &folder);

    // After a kill, the newest readings are only in the write-ahead log.
    let later = backups.path().join("later");
    let target = tempfile::tempdir().unwrap();
    backup(&later, module.data_folder()).assert_success();
    restore(&later, target.path()).assert_success();
    assert_eq!(Module::open(target, &[]).api.history("meter", LEVEL_POINT), json!([1]));

    module.start_again();
    assert_eq!(module.api.history("meter", LEVEL_POINT), json!([1]));
}

#[test]
fn restore_keeps_the_secrets_that_it_replaces() {
    let module = Module::start();
    let backups = tempfile::tempdir().unwrap();
    let target = tempfile::tempdir().unwrap();
    let file = backups.path().join("backup");
    let path = |name: &str| target.path().join(name);
    backup(&file, module.data_folder()).assert_success();

    for password in ["newer", "newest"] {
        fs::write(path("mqtt-password"), password).unwrap();
        restore(&file, target.path()).assert_success();
        fs::remove_file(path("home.db")).unwrap();
    }

    let read = |suffix| {
        fs::read_to_string(path(&format!("mqtt-password{suffix}")))
            .unwrap()
            .trim()
            .to_owned()
    };
    assert_eq!(
        [".replaced-1", ".replaced-2", ""].map(read),
        ["newer", "newest", &module.mqtt_password()]
    );
    assert!(!path("owner-key.replaced-1").exists());
}

#[test]
fn restore_refuses_a_file_that_is_no_backup() {
    let (module, _devices) = start_house();
    let backups = tempfile::tempdir().unwrap();
    let path = |name: &str| backups.path().join(name);
    backup(&path("good"), module.data_folder()).assert_success();
    let good = fs::read(path("good")).unwrap();

    fs::write(path("empty"), "").unwrap();
    fs::write(path("text"), "milk, eggs\n".repeat(100)).unwrap();
    fs::write(path("half"), &good[..good.len() / 2]).unwrap();
    Connection::open(path("foreign"))
        .unwrap()
        .execute_batch("CREATE TABLE t (a); PRAGMA user_version = 1")
        .unwrap();

    let target = path("new/home");
    for name in ["absent", "empty", "text", "half", "foreign"] {
        restore(&path(name), &target).assert_failure(1, name);
        assert!(
            !target.join("home.db").exists() && !target.join("owner-key").exists(),
            "{name} left files"
        );
    }
    assert!(!path("absent").exists());

    restore(&path("good"), &target).assert_success();
    assert_eq!(fs::read(path("good")).unwrap(), good, "restoring changes the backup");
}

#[test]
fn a_database_of_a_newer_version_is_refused_and_left_alone() {
    let (mut module, _devices) = start_house();
    let backups = tempfile::tempdir().unwrap();
    let target = tempfile::tempdir().unwrap();
    let file = backups.path().join("backup");
    backup(&file, module.data_folder()).assert_success();
    module.stop();

    // Sets the schema version of a database, and returns the former one.
    let set_version = |file: &Path, version: i64| {
        let database = Connection::open(file).unwrap();
        let old: i64 = database
            .pragma_query_value(None, "user_version", |row| row.get(0))
            .unwrap();
        database.pragma_update(None, "user_version", version).unwrap();
        old
    };

    set_version(&file, 1000);
    restore(&file, target.path()).assert_failure(1, "newer");
    assert!(!target.path().join("home.db").exists());

    let version = set_version(&module.file("home.db"), 1000);
    run(&mut module_command(module.data_folder(), &[])).assert_failure(1, "newer");
    assert_eq!(set_version(&module.file("home.db"), version), 1000);

    module.start_again();
    assert_eq!(items(&module.api.devices()).len(), 2);
}
