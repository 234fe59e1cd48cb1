//! Tests guards and thermostats through the API.

use hearsay_testing::until_seen;
use rumqttc::QoS;
use serde_json::{Value, json};

use crate::support::house::{FakeDevices, POWER_POINT, switch_command};
use crate::support::module::Module;
use crate::support::mqtt::MqttClient;
use crate::support::plant::Plant;
use crate::support::{assert_json_matches, await_match, column};

fn leak_guard() -> Value {
    let leak = json!([{ "alarm": "moisture" }]);
    json!({ "title": "Dry cellar", "device": "plug", "point": POWER_POINT, "safe": false, "while": leak })
}

fn thermostat(plant: &Plant) -> Value {
    let heaters = json!([{ "device": "plug", "point": POWER_POINT }]);
    json!({ "title": "Nursery", "thermostat": { "sensor": plant.sensor(json!({})), "heaters": heaters } })
}

#[test]
fn a_guard_holds_against_members_scenes_and_a_kill_until_the_owner_lifts_it() {
    let mut plant = Plant::start("moisture");
    plant.put("guards/dry", &leak_guard());
    plant.put(
        "scenes/all",
        &json!({ "set": [{ "device": "plug", "point": POWER_POINT, "value": true }] }),
    );
    plant.report_plug("ON");
    plant.report_sensor("ON");
    plant.expect_command("OFF");

    plant.set_online("plug", false);
    plant.module.kill();
    plant.start_again();
    plant.set_online("plug", true);
    plant.obey("OFF");
    plant.await_status("guards", &json!({ "dry": { "state": "holding" } }));

    let api = &plant.module.api;
    assert_json_matches(
        &api.get("/api/commands")[0],
        &json!({ "by": "guard:dry", "by_title": "Dry cellar" }),
    );
    let member = api.create_key(&json!({ "name": "member", "role": "member" }));
    let run = member.expect(201, "PUT", "/api/scenes/all/runs/1", &json!({}));
    let reason = "the guard Dry cellar keeps it off: The sensor signals an alarm (leak)";
    assert_json_matches(&run["commands"], &json!([{ "state": "refused", "reason": reason }]));

    let guest = api.create_key(&json!({ "name": "guest", "role": "guest", "devices": ["plug"] }));
    let refused = guest.expect(201, "PUT", "/api/commands/by-guest", &switch_command("plug", true));
    assert_eq!(refused["reason"], "the guard Dry cellar keeps it off");
    assert_eq!(guest.status("GET", "/api/status/guards"), 403);

    let (lift, hour) = ("/api/status/guards/dry/lift", json!({ "for": 3_600_000 }));
    member.expect(403, "POST", lift, &hour);
    member.expect(403, "PUT", "/api/guards/dry", &leak_guard());
    assert_eq!(column(&member.get("/api/guards"), "name"), json!(["dry"]));
    assert_eq!(api.expect(200, "POST", lift, &hour)["state"], "lifted");
    plant.switch("on", true);
    plant.obey("ON");

    plant.module.api.expect(200, "POST", lift, &json!({ "for": 0 }));
    plant.obey("OFF");
}

#[test]
fn a_lift_and_its_end_succeed_only_once_they_are_saved() {
    let mut plant = Plant::start("moisture");
    plant.put("guards/dry", &leak_guard());
    plant.report_sensor("ON");
    plant.await_status("guards", &json!({ "dry": { "state": "holding" } }));

    let api = plant.module.api.clone();
    let database = rusqlite::Connection::open(plant.module.file("home.db")).unwrap();
    let lift = |status, duration| {
        api.expect(
            status,
            "POST",
            "/api/status/guards/dry/lift",
            &json!({ "for": duration }),
        )
    };
    let with_full_disk = |requests: &dyn Fn()| {
        let trigger = "CREATE TRIGGER full BEFORE INSERT ON states BEGIN SELECT RAISE(ABORT, 'disk full'); END";
        database.execute_batch(trigger).unwrap();
        requests();
        // Neither a lift that has failed nor one whose end is unsaved stays in effect.
        assert_eq!(api.get("/api/status/guards")["dry"]["state"], "holding");
        database.execute_batch("DROP TRIGGER full").unwrap();
        await_match(&json!(200), || json!(api.status("GET", "/health")));
    };

    with_full_disk(&|| drop(lift(503, 3_600_000)));
    lift(200, 3_600_000);
    with_full_disk(&|| {
        lift(503, 0);
        let alarm = json!({ "device": "sensor", "point": "binary_sensor.state" });
        api.expect(503, "POST", "/api/status/alarms/acknowledge", &alarm);
        api.expect(503, "POST", "/api/status/rules/any/resume", &json!({}));
    });

    lift(200, 3_600_000);
    lift(200, 0);
    plant.module.kill();
    plant.start_again();
    assert_ne!(plant.module.api.get("/api/status/guards")["dry"]["state"], "lifted");
}

#[test]
fn a_guard_that_cannot_work_is_refused_with_its_field() {
    let plant = Plant::start("temperature");
    let api = &plant.module.api;
    for (field, change) in [
        ("while", json!({ "while": [] })),
        ("safe", json!({ "safe": 3 })),
        ("device", json!({ "device": "nothing" })),
        ("longest", json!({ "longest": 30 })),
        ("while[0].is", json!({ "while": [plant.sensor(json!({ "is": true }))] })),
        ("while[0].at", json!({ "while": [{ "at": "07:00" }] })),
        ("while[0]", json!({ "while": [{ "after": "07:00" }] })),
        ("while[0]", json!({ "while": [{ "alarm": "fire" }] })),
    ] {
        let mut guard = leak_guard();
        guard
            .as_object_mut()
            .unwrap()
            .extend(change.as_object().unwrap().clone());
        api.assert_refuses(field, "PUT", "/api/guards/g", &guard);
    }

    plant.put("virtual/nursery", &thermostat(&plant));
    let mut keeps_on = leak_guard();
    keeps_on["safe"] = json!(true);
    let problem = api.expect(409, "PUT", "/api/guards/g", &keeps_on);
    assert!(
        problem["detail"]
            .as_str()
            .unwrap()
            .starts_with("the thermostat Nursery"),
        "{problem}"
    );
    api.assert_refuses(
        "thermostat.heaters[0]",
        "PUT",
        "/api/virtual/second",
        &thermostat(&plant),
    );
    api.expect(404, "POST", "/api/status/guards/g/lift", &json!({ "for": 1000 }));
}

#[test]
fn a_member_turns_the_dial_of_a_thermostat_which_guards_its_heater() {
    let mut plant = Plant::start("temperature");
    plant.put_rule("heat", true, json!({ "when": plant.sensor(json!({ "below": 10 })) }));
    let kinds = |plant: &Plant| column(&plant.module.api.get("/api/status/safety"), "kind");
    plant.report_sensor("21");
    assert_eq!(kinds(&plant), json!(["unheard", "unguarded"]));

    plant.put("virtual/nursery", &thermostat(&plant));
    assert_eq!(kinds(&plant), json!(["unheard"]));
    let member = plant
        .module
        .api
        .create_key(&json!({ "name": "member", "role": "member" }));
    let dial = json!({ "device": "virtual:nursery", "point": "value", "value": 23 });
    member.expect(201, "PUT", "/api/commands/warmer", &dial);
    plant.obey("ON");
    member.await_point("virtual:nursery", "action", &json!({ "value": "heating" }));

    plant.report_sensor("23.6");
    plant.obey("OFF");
    member.await_point(
        "virtual:nursery",
        "temperature",
        &json!({ "value": 23.6, "unit": "°C" }),
    );
}

/// Waits for the next message on a topic whose payload contains `text`, and returns the payload.
#[track_caller]
fn next_payload(client: &MqttClient, topic: &str, text: &str) -> String {
    let find = || {
        let mut messages = client.take_messages().into_iter();
        messages
            .find(|it| it.topic == topic && it.payload.contains(text))
            .map(|it| it.payload)
    };
    until_seen(topic, find, Option::is_some).unwrap()
}

#[test]
fn a_longest_time_arms_the_timer_of_a_shelly_and_a_lift_clears_it() {
    let module = Module::start();
    let api = &module.api;
    let mut shelly = module.connect();
    shelly.subscribe("heater/rpc", QoS::AtMostOnce);
    shelly.retain("heater/online", "true");
    let status = json!({ "switch:0": { "id": 0, "output": false } });
    shelly.publish(
        "hearsay/shelly/heater/rpc",
        &json!({ "id": 1, "src": "shelly-1", "result": status }).to_string(),
    );
    api.await_point("shelly-1", "switch.0", &json!({ "value": false }));

    let guard = json!({ "device": "shelly-1", "point": "switch.0", "safe": false, "longest": 3_600_000 });
    api.expect(201, "PUT", "/api/guards/hour", &guard);
    let report = |shelly: &mut MqttClient, is_on: bool| {
        shelly.publish(
            "heater/status/switch:0",
            &json!({ "id": 0, "output": is_on }).to_string(),
        );
    };
    let next_call = |shelly: &MqttClient| {
        let call: Value = serde_json::from_str(&next_payload(shelly, "heater/rpc", "Switch.Set")).unwrap();
        call["params"].clone()
    };
    let armed = json!({ "id": 0, "on": true, "toggle_after": 3600 });

    api.expect(
        201,
        "PUT",
        "/api/commands/on",
        &json!({ "device": "shelly-1", "point": "switch.0", "value": true }),
    );
    assert_eq!(next_call(&shelly), armed);
    report(&mut shelly, true);
    report(&mut shelly, false);
    shelly.flushed_messages();
    shelly.take_messages();

    // The device's button turns it on.
    report(&mut shelly, true);
    assert_eq!(next_call(&shelly), armed);
    api.expect(200, "POST", "/api/status/guards/hour/lift", &json!({ "for": 60_000 }));
    assert_eq!(next_call(&shelly), json!({ "id": 0, "on": true }));
}

#[test]
fn a_longest_time_sets_the_pulse_time_of_tasmota_and_a_deletion_clears_it() {
    let module = Module::start();
    let api = &module.api;
    let mut plug = module.connect();
    plug.subscribe("cmnd/iron/+", QoS::AtMostOnce);
    let config = json!({
        "dn": "Iron", "mac": "02AA00000001", "t": "iron", "ft": "%prefix%/%topic%/", "tp": ["cmnd", "stat", "tele"],
        "rl": [1], "state": ["OFF", "ON"], "onln": "Online", "ofln": "Offline", "ver": 1,
    });
    plug.retain("tasmota/discovery/02AA00000001/config", &config.to_string());
    plug.retain("tele/iron/LWT", "Online");
    plug.publish("stat/iron/POWER", "OFF");

    // The timer is set while the plug is off, so that it also covers a press after the module's death.
    for (longest, number) in [(1_800_000, "1900"), (5000, "50")] {
        let guard = json!({ "device": "02AA00000001", "point": "switch.1", "safe": false, "longest": longest });
        api.send("PUT", "/api/guards/iron", &guard);
        assert_eq!(next_payload(&plug, "cmnd/iron/PulseTime1", ""), number);
    }

    assert_eq!(api.status("DELETE", "/api/guards/iron"), 204);
    assert_eq!(next_payload(&plug, "cmnd/iron/PulseTime1", ""), "0");
}

#[test]
fn a_stored_database_of_version_5_opens_whole_and_its_guards_carry_on() {
    let folder = tempfile::tempdir().unwrap();
    let database = rusqlite::Connection::open(folder.path().join("home.db")).unwrap();
    database.execute_batch(include_str!("../samples/guards-5.sql")).unwrap();
    // The sample is moved a year back, so that the iron's time is over whenever the test runs.
    let rewind = "UPDATE states SET json = replace(json, '\"unsafe_since\":179', '\"unsafe_since\":176')";
    database.execute(rewind, []).unwrap();

    let level4 = || {
        let query = "SELECT json ->> 'level4' FROM settings";
        let json: String = database.query_row(query, [], |row| row.get(0)).unwrap();
        serde_json::from_str::<Value>(&json).unwrap()
    };
    let stored = level4();
    let module = Module::open(folder, &[]);
    assert_eq!(level4(), stored, "the settings, written again with a new key");
    assert_eq!(module.api.point("virtual:den", "mode")["value"], "away");

    // The leak's detector is still away, so only the saved state says that the guard holds.
    let mut devices = FakeDevices::connect(&module);
    let plugs = ["valve", "iron", "pump"];
    for plug in plugs {
        devices.0.publish(&format!("{plug}/online"), "online");
    }
    assert_eq!(
        devices.await_commands(3)[..3],
        plugs.map(|plug| format!("{plug}/power/set OFF"))
    );
}
