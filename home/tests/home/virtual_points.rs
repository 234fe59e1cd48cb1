//! Tests virtual points, titles and rules that undo what they did, with real processes. `home/core` has the detailed
//! tests in virtual time.

use serde_json::{Value, json};

use crate::support::house::{FakeDevices, LEVEL_POINT, POWER_POINT, start_house, switch_command};
use crate::support::module::Module;
use crate::support::process::run;
use crate::support::provider::Provider;
use crate::support::{assert_json_matches, await_match, column};

/// Returns a rule that keeps a lamp on while the virtual switch `away` is on.
fn while_away(lamp: &str) -> Value {
    json!({
        "title": "Свет в <отпуске>",
        "when": { "device": "virtual:away", "point": "value", "is": true },
        "then": switch_command(lamp, true),
        "keep": true,
        "restore": true,
    })
}

#[test]
fn a_virtual_switch_and_the_value_to_restore_outlast_a_kill() {
    let (mut module, mut devices) = start_house();
    devices.0.publish("lamp/power", "OFF");
    module
        .api
        .expect(201, "PUT", "/api/virtual/away", &json!({ "type": "bool" }));
    module.api.expect(201, "PUT", "/api/rules/away", &while_away("lamp"));

    run(&mut module.client_command(&["set", "virtual:away", "value", "on"])).assert_success();
    assert_eq!(devices.await_commands(1), ["lamp/power/set ON"]);
    devices.0.publish("lamp/power", "ON");

    module.kill();
    module.start_again();
    let mut devices = FakeDevices::connect(&module);
    devices.0.publish("lamp/online", "online");
    devices.0.publish("lamp/power", "ON");
    assert_eq!(module.api.point("virtual:away", "value")["value"], true);

    run(&mut module.client_command(&["set", "virtual:away", "value", "off"])).assert_success();
    assert_eq!(devices.await_commands(1), ["lamp/power/set OFF"]);
    assert_eq!(module.api.history("virtual:away", "value"), json!([false, true, false]));
    assert_eq!(module.api.status("DELETE", "/api/devices/virtual:away"), 409);
}

#[test]
fn a_command_that_cannot_be_saved_leaves_its_virtual_point_alone() {
    let (mut module, mut devices) = start_house();
    let api = module.api.clone();
    devices.0.publish("lamp/power", "OFF");
    api.expect(201, "PUT", "/api/virtual/away", &json!({ "type": "bool" }));
    api.expect(201, "PUT", "/api/rules/away", &while_away("lamp"));

    let database = rusqlite::Connection::open(module.file("home.db")).unwrap();
    let fail_on = |event: &str| {
        let trigger = format!("CREATE TRIGGER full BEFORE {event} BEGIN SELECT RAISE(ABORT, 'disk full'); END");
        database.execute_batch(&trigger).unwrap();
    };
    let order = json!({ "device": "virtual:away", "point": "value", "value": true });

    fail_on("INSERT ON commands");
    api.expect(503, "PUT", "/api/commands/first", &order);
    assert_eq!(api.point("virtual:away", "value")["value"], false);
    assert_eq!(api.command("first")["state"], "refused");

    database.execute_batch("DROP TRIGGER full").unwrap();
    await_match(&json!(200), || json!(api.status("GET", "/health")));
    assert_eq!(devices.await_commands(0), [""; 0]);
    module.kill();
    module.start_again();
    assert_eq!(module.api.history("virtual:away", "value"), json!([false]));

    // The disk has room for the command, and for nothing after it.
    fail_on("INSERT ON readings");
    let second = module.api.expect(201, "PUT", "/api/commands/second", &order);
    assert_eq!(second["state"], "confirmed");
    module.kill();
    database.execute_batch("DROP TRIGGER full").unwrap();
    module.start_again();
    assert_eq!(module.api.history("virtual:away", "value"), json!([false, true]));
}

#[test]
fn virtual_points_and_titles_work_through_a_provider() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let api = provider.api(&home.module);
    home.devices.0.publish("a-lamp/power", "OFF");
    assert_eq!(api.get("/api/session")["level"], 4);

    // Commands and rules can use a virtual point at once, before the module has described it to the provider.
    api.expect(
        201,
        "PUT",
        "/api/virtual/away",
        &json!({ "type": "bool", "title": "Abwesend" }),
    );
    let stay = json!({ "device": "virtual:away", "point": "value", "value": false });
    api.expect(201, "PUT", "/api/commands/stay", &stay);
    api.await_command_state("stay", "confirmed");
    api.expect(201, "PUT", "/api/rules/away", &while_away("a-lamp"));
    let level = json!({ "device": "a-meter", "point": LEVEL_POINT });
    let doubled = json!({ "template": "{{ a * 2 }}", "unit": "L", "inputs": [level] });
    let saved = api.expect(201, "PUT", "/api/virtual/doubled", &doubled);
    assert_eq!(api.expect(200, "PUT", "/api/virtual/doubled", &saved), saved);
    api.assert_refuses(
        "template",
        "PUT",
        "/api/virtual/x",
        &json!({ "template": "{{ b }}", "inputs": [level] }),
    );

    await_match(&json!(["away", "doubled"]), || {
        column(&home.module.api.get("/api/virtual"), "name")
    });
    home.devices.report_levels("a-meter", [21]);
    api.await_point(
        "virtual:doubled",
        "value",
        &json!({ "value": 42, "unit": "L", "writable": false }),
    );
    await_match(&json!(42), || {
        api.history("virtual:doubled", "value")
            .as_array()
            .and_then(|all| all.last().cloned())
            .into()
    });

    // A guest may use the switch alone. The command that this sets off has the title of its rule.
    let guest = api.create_key(&json!({ "name": "sitter", "role": "guest", "devices": ["virtual:away", "a-lamp"] }));
    assert_eq!(guest.status("GET", "/api/virtual"), 403);
    let order = json!({ "device": "virtual:away", "point": "value", "value": true });
    guest.expect(201, "PUT", "/api/commands/leave", &order);
    guest.await_command_state("leave", "confirmed");
    assert_eq!(home.devices.await_commands(1), ["a-lamp/power/set ON"]);
    await_match(
        &json!({ "point": POWER_POINT, "by_title": "Свет в <отпуске>" }),
        || {
            let commands = api.get("/api/commands");
            commands
                .as_array()
                .unwrap()
                .iter()
                .find(|command| command["by"] == "rule:away")
                .cloned()
                .into()
        },
    );

    assert_eq!(api.status("DELETE", "/api/virtual/away"), 409);
    for path in ["/api/rules/away", "/api/virtual/away"] {
        assert_eq!(api.status("DELETE", path), 204);
    }
    assert_eq!(home.devices.await_commands(2)[1], "a-lamp/power/set OFF");
    await_match(&json!(404), || json!(api.status("GET", "/api/devices/virtual:away")));
}

#[test]
fn titles_favourites_and_silences_are_set_and_taken_back() {
    let (module, _devices) = start_house();
    let api = &module.api;

    let mut scene = json!({ "name": "evening", "title": "Abend in der Küche", "set": [switch_command("lamp", true)] });
    api.expect(201, "PUT", "/api/scenes/evening", &scene);
    assert_eq!(api.get("/api/scenes"), json!([scene]));
    scene.as_object_mut().unwrap().remove("title");
    api.expect(200, "PUT", "/api/scenes/evening", &scene);
    assert_eq!(api.get("/api/scenes"), json!([scene]));

    let plain = api.get("/api/devices/meter");
    let patch = |favourite: bool, silence: Value| {
        let points = json!({ LEVEL_POINT: { "silence_max": silence } });
        json!({ "favourite": favourite, "points": points })
    };
    let patched = api.expect(200, "PATCH", "/api/devices/meter", &patch(true, json!(60_000)));
    let custom = json!({ "silence_max": 60_000 });
    assert_json_matches(
        &patched,
        &json!({ "favourite": true, "points": { LEVEL_POINT: { "custom": custom } } }),
    );

    let field = format!("points.{LEVEL_POINT}.silence_max");
    api.assert_refuses(&field, "PATCH", "/api/devices/meter", &patch(true, json!(60)));
    assert_eq!(
        api.expect(200, "PATCH", "/api/devices/meter", &patch(false, Value::Null)),
        plain
    );
}

#[test]
fn a_stored_database_of_version_4_opens_whole() {
    let folder = tempfile::tempdir().unwrap();
    let database = rusqlite::Connection::open(folder.path().join("home.db")).unwrap();
    database.execute_batch(include_str!("../samples/memory-4.sql")).unwrap();

    let level3 = || {
        let query = "SELECT json ->> 'level3' FROM settings";
        let json: String = database.query_row(query, [], |row| row.get(0)).unwrap();
        serde_json::from_str::<serde_json::Value>(&json).unwrap()
    };
    let stored = level3();
    let module = Module::open(folder, &["--keep=100y"]);
    let api = &module.api;
    assert_eq!(level3(), stored, "the settings, written again with a new key");

    // The oven had a false reading of 1.2, and the dryer was reset and then changed from kWh to Wh.
    for (meter, amounts) in [("oven", json!([3.0, 0.07])), ("dryer", json!([null, 1500.0]))] {
        let days = "zone=UTC&counting=checked&from=1798934400000&to=1799107200000";
        let consumption = api.get(&format!("/api/consumption?device={meter}&point=sensor.energy&{days}"));
        assert_eq!(column(&consumption["periods"], "amount"), amounts);
    }

    // The sum continues from 555.3.
    let mut devices = FakeDevices::connect(&module);
    devices.0.publish("dryer/state", r#"{"energy": 700}"#);
    devices.0.publish("oven/state", r#"{"energy": 550.8}"#);
    api.await_point("virtual:both", "value", &json!({ "name": "Küche", "value": 556.5 }));

    // A rule holds the heater on while the mode is `away`.
    devices.0.publish("heater/relay", "ON");
    run(&mut module.client_command(&["set", "virtual:mode", "value", "home"])).assert_success();
    await_match(
        &json!({ "by": "rule:away", "by_title": "Frost guard", "value": false }),
        || api.get("/api/commands")[0].clone(),
    );
}
