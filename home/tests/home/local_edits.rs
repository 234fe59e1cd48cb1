//! Tests the edits that a module takes although it has a provider: pausing a rule and revoking a key, and the settings
//! that a provider of release 0.1.4 does not know.

use serde_json::{Value, json};

use crate::support::house::{FakeDevices, LEVEL_POINT, POWER_POINT, start_house, switch_command};
use crate::support::http::ApiClient;
use crate::support::module::Module;
use crate::support::older_provider::OlderProvider;
use crate::support::provider::Provider;
use crate::support::relay::Route;
use crate::support::{await_match, column, items};

/// Returns a rule of the first level, which a pause moves to another section of the stored settings.
fn rule(prefix: &str, paused: bool) -> Value {
    let when = json!({ "device": format!("{prefix}meter"), "point": LEVEL_POINT, "above": 5 });
    json!({ "when": when, "then": switch_command(&format!("{prefix}lamp"), true), "paused": paused })
}

/// Returns whether each rule is paused, and the names of the keys.
fn pauses_and_keys(api: &ApiClient) -> Value {
    let pauses = Vec::from_iter(items(&api.get("/api/rules")).iter().map(|rule| rule["paused"] == true));
    json!([pauses, column(&api.get("/api/keys"), "name")])
}

#[test]
fn a_module_pauses_and_revokes_whether_its_provider_is_up_or_down() {
    let provider = Provider::start();
    let mut module = provider.add_household("a").module;
    let remote = provider.api(&module);
    let await_both = |local: &ApiClient, expected: Value| {
        for api in [local, &remote] {
            await_match(&expected, || pauses_and_keys(api));
        }
    };

    remote.expect(201, "PUT", "/api/rules/r", &rule("a-", false));
    let holders = ["x", "y"].map(|name| remote.create_key(&json!({ "name": name, "role": "member" })));
    await_both(&module.api, json!([[false], ["owner", "x", "y"]]));

    module.api.expect(200, "PUT", "/api/rules/r", &rule("a-", true));
    assert_eq!(module.api.status("DELETE", "/api/keys/x"), 204);
    await_both(&module.api, json!([[true], ["owner", "y"]]));
    module.api.expect(200, "PUT", "/api/rules/r", &rule("a-", false));
    await_both(&module.api, json!([[false], ["owner", "y"]]));

    // The provider's later edit wins over the module's copy, which has also been through a restart.
    provider.relay.set_route(Route::Close);
    module.api.expect(200, "PUT", "/api/rules/r", &rule("a-", true));
    assert_eq!(module.api.status("DELETE", "/api/keys/y"), 204);
    assert_eq!(
        module
            .api
            .with_key(holders[1].key.as_deref())
            .status("GET", "/api/devices"),
        401
    );
    module.restart();
    remote.create_key(&json!({ "name": "z", "role": "member" }));
    provider.reconnect();
    await_both(&module.api, json!([[true], ["owner", "z"]]));
    assert_eq!(remote.get("/api/settings/replaced"), json!([]));

    // The pause has arrived, so the provider can end it.
    remote.expect(200, "PUT", "/api/rules/r", &rule("a-", false));
    await_both(&module.api, json!([[false], ["owner", "z"]]));

    let mut changed = rule("a-", true);
    changed["when"]["above"] = json!(6);
    module.api.expect(409, "PUT", "/api/rules/r", &changed);
    module.api.expect(409, "PUT", "/api/rules/new", &rule("a-", true));
    assert_eq!(module.api.status("DELETE", "/api/rules/r"), 409);
}

#[test]
fn a_pause_during_a_suspension_outlasts_it() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let remote = provider.api(&home.module);
    let local = &home.module.api;
    remote.expect(201, "PUT", "/api/rules/r", &rule("a-", false));
    remote.create_key(&json!({ "name": "x", "role": "member" }));
    await_match(&json!([[false], ["owner", "x"]]), || pauses_and_keys(local));

    assert_eq!(provider.operator.status("POST", "/api/homes/a/suspend"), 204);
    await_match(&json!({ "suspended": true }), || local.get("/api/session"));
    local.expect(200, "PUT", "/api/rules/r", &rule("a-", true));
    home.devices.report_levels("a-meter", [1, 9]);
    assert_eq!(local.get("/api/commands"), json!([]));
    assert_eq!(remote.status("DELETE", "/api/keys/x"), 204);

    assert_eq!(provider.operator.status("POST", "/api/homes/a/resume"), 204);
    for api in [&remote, local] {
        await_match(&json!([[true], ["owner"]]), || pauses_and_keys(api));
    }
}

#[test]
fn a_pause_and_a_revocation_survive_the_edits_of_an_older_provider() {
    // The provider's edit is later, or has the very version that the module has given to its own two.
    for step in [1000, 2] {
        let (mut module, _devices) = start_house();
        module.api.expect(201, "PUT", "/api/rules/r", &rule("", false));
        module.api.create_key(&json!({ "name": "x", "role": "member" }));
        let mut provider = OlderProvider::start();
        provider.admit(&mut module);

        module.api.expect(200, "PUT", "/api/rules/r", &rule("", true));
        assert_eq!(module.api.status("DELETE", "/api/keys/x"), 204);
        module.stop();

        // This is also the provider's first entry in the section that a paused rule moves to.
        let version = provider.settings["version"].as_i64().unwrap() + step;
        provider.edit(version, |settings| {
            settings["extended"] = json!({ "origin": version, "place": { "zone": "Europe/Berlin" } });
        });
        module.start_again();
        provider.serve_until("the pause", |it| {
            it.settings["extended"]["rules"]["r"]["paused"] == true
        });

        assert_eq!(pauses_and_keys(&module.api), json!([[true], ["owner"]]));
        assert_eq!(module.api.get("/api/place")["zone"], "Europe/Berlin");
        assert_eq!(provider.settings["keys"].as_object().unwrap().len(), 1);
    }
}

fn guard(prefix: &str) -> Value {
    json!({ "device": format!("{prefix}lamp"), "point": POWER_POINT, "safe": false, "longest": 60_000 })
}

/// Describes the thermometer `probe`, and returns a thermostat that uses it and a lamp.
fn add_thermometer(devices: &mut FakeDevices, prefix: &str) -> Value {
    devices.describe(
        "probe",
        "sensor.temperature",
        json!({ "dev_cla": "temperature", "unit_of_meas": "°C" }),
    );
    let heater = json!({ "device": format!("{prefix}lamp"), "point": POWER_POINT });
    json!({ "thermostat": { "sensor": { "device": "probe", "point": "sensor.temperature" }, "heaters": [heater] } })
}

fn guards_and_virtual_points(api: &ApiClient) -> Value {
    json!(["/api/guards", "/api/virtual"].map(|path| column(&api.get(path), "name")))
}

#[test]
fn an_older_provider_never_makes_a_module_lose_a_guard_or_a_thermostat() {
    let (mut module, mut devices) = start_house();
    let thermostat = add_thermometer(&mut devices, "");
    module.api.expect(201, "PUT", "/api/guards/g", &guard(""));
    module.api.expect(201, "PUT", "/api/virtual/t", &thermostat);
    let mut provider = OlderProvider::start();
    provider.admit(&mut module);

    let first_copy = provider.settings.clone();
    let mut version = module.api.now();
    let mut edit = |provider: &mut OlderProvider, module: &Module, change: &dyn Fn(&mut Value), expected: Value| {
        version += 1000;
        provider.edit(version, change);
        provider.serve_until("the edit", OlderProvider::is_in_step);
        assert_eq!(guards_and_virtual_points(&module.api), expected);
    };

    let name_room = |settings: &mut Value| settings["labels"]["virtual:t"] = json!({ "room": "Hall" });
    edit(&mut provider, &module, &name_room, json!([["g"], ["t"]]));

    // The provider does not know that the thermostat's name is taken.
    let add_namesake = |settings: &mut Value| {
        settings["level3"] = json!({ "origin": 1, "virtual_points": { "t": { "type": "bool" } } });
    };
    edit(&mut provider, &module, &add_namesake, json!([["g"], ["t", "t-2"]]));
    assert!(module.api.get("/api/virtual")[0]["thermostat"].is_object());

    // It is then restored from a backup and edited, and later loses all settings.
    module.restart();
    let restore = |settings: &mut Value| {
        *settings = first_copy.clone();
        settings["level3"] = json!({ "origin": 1 });
    };
    edit(&mut provider, &module, &restore, json!([["g"], ["t"]]));
    let empty = |settings: &mut Value| *settings = json!({ "labels": {}, "rules": {}, "keys": {} });
    edit(&mut provider, &module, &empty, json!([["g"], ["t"]]));

    // An upgraded provider gets what it has dropped.
    provider.level = 4;
    provider.ask_for_report();
    provider.serve_until("the guard", |it| it.settings["level4"]["guards"]["g"].is_object());
    assert_eq!(module.api.status("DELETE", "/api/guards/g"), 409);
}

#[test]
fn a_module_edits_the_guards_and_thermostats_that_its_older_provider_does_not_know() {
    let (mut module, mut devices) = start_house();
    let thermostat = add_thermometer(&mut devices, "");
    let mut provider = OlderProvider::start();
    provider.admit(&mut module);

    // The module remembers the provider's level while that is down.
    module.restart();
    assert_eq!(module.api.get("/api/session")["older_provider"], true);
    module.api.expect(201, "PUT", "/api/guards/g", &guard(""));
    module.api.expect(201, "PUT", "/api/virtual/t", &thermostat);
    module
        .api
        .expect(409, "PUT", "/api/virtual/away", &json!({ "type": "bool" }));

    provider.serve_until("the module's edits", OlderProvider::is_in_step);
    provider.edit(module.api.now(), |settings| {
        settings["labels"]["virtual:t"] = json!({ "room": "Hall" });
    });
    provider.serve_until("the edit", OlderProvider::is_in_step);
    assert_eq!(guards_and_virtual_points(&module.api), json!([["g"], ["t"]]));

    for path in ["/api/guards/g", "/api/virtual/t"] {
        assert_eq!(module.api.status("DELETE", path), 204);
    }
    provider.edit(module.api.now() + 1000, |settings| {
        settings["labels"]["lamp"] = json!({ "room": "Hall" });
    });
    provider.serve_until("the edit", OlderProvider::is_in_step);
    assert_eq!(guards_and_virtual_points(&module.api), json!([[], []]));
}

#[test]
fn a_current_provider_takes_guards_and_thermostats_and_its_module_does_not() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let remote = provider.api(&home.module);
    let thermostat = add_thermometer(&mut home.devices, "a-");
    remote.await_point("probe", "sensor.temperature", &json!({}));

    for (path, entry) in [("/api/guards/g", guard("a-")), ("/api/virtual/t", thermostat)] {
        home.module.api.expect(409, "PUT", path, &entry);
        remote.expect(201, "PUT", path, &entry);
    }
    await_match(&json!([["g"], ["t"]]), || guards_and_virtual_points(&home.module.api));
}
