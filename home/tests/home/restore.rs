//! Tests that a restored module or provider believes nothing that may have changed since its backup.

use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::house::{FakeDevices, LEVEL_POINT, POWER_POINT, start_house, switch_command};
use crate::support::http::ApiClient;
use crate::support::module::Module;
use crate::support::plant::Plant;
use crate::support::process::{program, run};
use crate::support::provider::Provider;
use crate::support::relay::Route;
use crate::support::{await_match, column};

/// Backs a data folder up, and returns a folder into which that backup is restored.
fn restored_copy(data: &Path) -> TempDir {
    let [backups, target] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let file = backups.path().join("backup");
    run(program().arg("backup").arg(&file).arg("--data").arg(data)).assert_success();
    run(program().arg("restore").arg(&file).arg("--data").arg(target.path())).assert_success();
    target
}

/// Creates the keys `ex` and `mia`.
fn create_keys(owner: &ApiClient) -> [ApiClient; 2] {
    ["ex", "mia"].map(|name| owner.create_key(&json!({ "name": name, "role": "member" })))
}

/// Returns the status that each of the keys gets from a server.
fn statuses(server: &ApiClient, holders: &[ApiClient; 2]) -> Value {
    json!(
        holders
            .each_ref()
            .map(|holder| server.with_key(holder.key.as_deref()).status("GET", "/api/session"))
    )
}

#[test]
fn restored_keys_wait_for_the_owner() {
    let module = Module::start();
    let holders = create_keys(&module.api);
    let mut restored = Module::open(restored_copy(module.data_folder()), &[]);

    assert_eq!(statuses(&restored.api, &holders), json!([401, 401]));
    assert_eq!(
        column(&restored.api.get("/api/keys"), "restored"),
        json!([true, true, null])
    );
    restored
        .api
        .expect(409, "POST", "/api/keys", &json!({ "name": "mia", "role": "member" }));

    assert_eq!(restored.api.status("POST", "/api/keys/mia/confirm"), 204);
    assert_eq!(restored.api.status("DELETE", "/api/keys/ex"), 204);
    assert_eq!(restored.api.status("POST", "/api/keys/ex/confirm"), 404);
    restored.restart();
    assert_eq!(statuses(&restored.api, &holders), json!([401, 200]));
}

#[test]
fn the_other_side_confirms_the_restored_keys_that_are_still_valid() {
    for is_revoked in [true, false] {
        let mut provider = Provider::start();
        let mut module = provider.add_household("a").module;
        let holders = create_keys(&provider.api(&module));
        await_match(&json!([200, 200]), || statuses(&module.api, &holders));
        let [module_copy, provider_copy] = [module.data_folder(), provider.folder.path()].map(restored_copy);

        let valid = json!([if is_revoked { 401 } else { 200 }, 200]);
        if is_revoked {
            assert_eq!(provider.api(&module).status("DELETE", "/api/keys/ex"), 204);
            await_match(&valid, || statuses(&module.api, &holders));
        }

        module.stop();
        provider.restart_in(provider_copy);
        assert_eq!(statuses(&provider.operator, &holders), json!([401, 401]));
        module.start_again();
        await_match(&valid, || statuses(&provider.operator, &holders));

        module.stop();
        provider.relay.set_route(Route::Close);
        let module = Module::open(module_copy, &Vec::from_iter(module.flags.iter().map(String::as_str)));
        assert_eq!(statuses(&module.api, &holders), json!([401, 401]));
        provider.reconnect();
        await_match(&valid, || statuses(&module.api, &holders));
    }
}

#[test]
fn a_lift_does_not_return_with_a_backup() {
    let mut plant = Plant::start("moisture");
    let guard = json!({ "device": "plug", "point": POWER_POINT, "safe": false, "while": [{ "alarm": "moisture" }] });
    plant.put("guards/dry", &guard);
    plant.report_sensor("ON");
    plant.await_status("guards", &json!({ "dry": { "state": "holding" } }));
    let week = json!({ "for": 604_800_000 });
    plant
        .module
        .api
        .expect(200, "POST", "/api/status/guards/dry/lift", &week);
    plant.module.stop();

    let restored = Module::open(restored_copy(plant.module.data_folder()), &[]);
    let refused = restored
        .api
        .expect(201, "PUT", "/api/commands/on", &switch_command("plug", true));
    let reason = refused["reason"].as_str().unwrap_or_default();
    assert!(reason.starts_with("the guard dry keeps it off"), "{refused}");
}

#[test]
fn values_from_a_backup_trigger_nothing_and_an_earlier_value_returns() {
    let (module, mut devices) = start_house();
    let api = &module.api;
    devices.describe("window", "binary_sensor.contact", json!({ "device_class": "window" }));
    devices.describe("radiator", "number.target", json!({ "cmd_t": "radiator/target/set" }));
    devices.0.retain("radiator/target", "22");

    let is_open = json!({ "device": "window", "point": "binary_sensor.contact", "is": true });
    let turn_down = json!({ "device": "radiator", "point": "number.target", "value": 5 });
    let airing = json!({ "when": is_open, "then": turn_down, "keep": true, "restore": true });
    api.expect(201, "PUT", "/api/rules/airing", &airing);
    let is_full = json!({ "device": "meter", "point": LEVEL_POINT, "above": 5 });
    api.expect(
        201,
        "PUT",
        "/api/rules/full",
        &json!({ "when": is_full, "then": switch_command("lamp", true), "keep": true }),
    );

    devices.0.retain("window/contact", "ON");
    devices.0.retain("meter/level", "9");
    devices.await_commands(2);
    devices.0.retain("radiator/target", "5");
    devices.0.retain("lamp/power", "ON");

    let mut restored = Module::open(restored_copy(module.data_folder()), &[]);
    restored.restart();
    let mut devices = FakeDevices::connect(&restored);
    assert_eq!(restored.api.point("meter", LEVEL_POINT)["value"], 9);
    let status = restored.api.get("/api/status/rules/full");
    assert!(
        status["detail"].as_str().unwrap().contains("no current value"),
        "{status}"
    );

    devices.0.publish("radiator/target", "5");
    devices.0.publish("window/contact", "OFF");
    assert_eq!(devices.await_commands(1), ["radiator/target/set 22"]);
    devices.0.publish("radiator/target", "22");

    // A rule that keeps a state reaches it again, once its sensor has reported.
    devices.report_levels("meter", [9]);
    assert_eq!(devices.await_commands(2)[1..], ["lamp/power/set ON"]);
}
