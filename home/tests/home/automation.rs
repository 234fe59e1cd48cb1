//! Tests rules with timers and further conditions, scenes and notifications, at a module and through a provider.

use hearsay_testing::until_seen;
use serde_json::{Value, json};

use crate::support::house::{FakeDevices, LEVEL_POINT, POWER_POINT, PRESS_POINT, start_house, switch_command};
use crate::support::http::ApiClient;
use crate::support::module::Module;
use crate::support::process::{program, run};
use crate::support::provider::Provider;
use crate::support::receiver::NotificationServer;
use crate::support::{assert_json_matches, await_match, column};

/// Returns the rule condition that the meter is above 5.
fn meter_above_5() -> Value {
    json!({ "device": "meter", "point": LEVEL_POINT, "above": 5 })
}

/// Uses each kind of setting (place, channel, scene and rule) through `api`, checks who may access it, and then removes
/// the rule, the scene and the channel.
fn exercise_automation(api: &ApiClient, module: &Module, devices: &mut FakeDevices) {
    let receiver = NotificationServer::start();
    devices.report_levels("meter", [9]);
    let place = api.expect(200, "PUT", "/api/place", &json!({ "zone": "asia/kathmandu" }));
    assert_eq!(place, json!({ "zone": "Asia/Kathmandu" }));
    api.expect(
        201,
        "PUT",
        "/api/channels/phone",
        &json!({ "webhook": receiver.url("/hook?a=1"), "token": "t0" }),
    );
    api.expect(
        201,
        "PUT",
        "/api/scenes/bright",
        &json!({ "set": [switch_command("lamp", true)] }),
    );

    let mut when = meter_above_5();
    let text = "Voll \"ü\"\r\nX: 1";
    when["for"] = json!(1000);
    let then = json!([{ "scene": "bright" }, { "notify": text }]);
    let rule = json!({ "name": "full", "when": when, "if": [{ "after": "00:00" }], "then": then, "keep": true });
    assert_eq!(api.expect(201, "PUT", "/api/rules/full", &rule), rule);

    assert_eq!(devices.await_commands(1), ["lamp/power/set ON"]);
    devices.0.publish("lamp/power", "ON");
    assert_eq!(module.api.get("/api/rules"), json!([rule]));

    let (head, body) = receiver.answer_next(204);
    assert!(
        head.starts_with("POST /hook?a=1 ") && head.contains("authorization: Bearer t0"),
        "{head}"
    );
    assert_json_matches(
        &body,
        &json!({ "kind": "message", "rule": "full", "title": "The meter", "text": text, "value": 9 }),
    );

    await_match(
        &json!({ "full": { "state": "done", "runs": [{ "result": "done" }] } }),
        || api.get("/api/status/rules"),
    );
    assert_eq!(api.status("GET", "/api/status/rules/other"), 404);

    api.expect(202, "POST", "/api/status/channels/phone/test", &Value::Null);
    assert_eq!(receiver.answer_next(200).1["kind"], "test");

    let member = api.create_key(&json!({ "name": "member", "role": "member" }));
    let guest = api.create_key(&json!({ "name": "guest", "role": "guest", "devices": ["lamp"] }));
    // The second request repeats the run's id, and so switches nothing.
    for status in [201, 200] {
        let run = member.expect(status, "PUT", "/api/scenes/bright/runs/r", &json!({}));
        assert_json_matches(&run, &json!({ "commands": [{ "by": "member" }], "failed": [] }));
    }
    assert_eq!(devices.await_commands(2), ["lamp/power/set ON"; 2]);

    api.expect(
        201,
        "PUT",
        "/api/scenes/other",
        &json!({ "set": [switch_command("lamp", true)] }),
    );
    api.expect(201, "PUT", "/api/scenes/other/runs/r", &json!({}));

    for (path, status) in [
        ("channels", 403),
        ("status/channels", 403),
        ("status/rules", 403),
        ("scenes", 200),
        ("place", 200),
        ("skipped", 200),
    ] {
        assert_eq!(
            [&member, &guest].map(|user| user.status("GET", &format!("/api/{path}"))),
            [status, 403],
            "{path}"
        );
    }
    guest.expect(403, "PUT", "/api/scenes/bright/runs/g", &json!({}));

    // The rule needs the place, the scene and the channel, so none of them can be removed before it.
    api.expect(409, "PUT", "/api/place", &json!({}));
    for path in ["/api/scenes/bright", "/api/channels/phone"] {
        assert_eq!(
            [
                member.status("PUT", path),
                member.status("DELETE", path),
                api.status("DELETE", path)
            ],
            [403, 403, 409]
        );
    }

    for path in ["/api/rules/full", "/api/scenes/bright", "/api/channels/phone"] {
        assert_eq!([(); 2].map(|()| api.status("DELETE", path)), [204, 404]);
    }
    until_seen(
        "no channel",
        || api.get("/api/status/channels"),
        |channels| *channels == json!({}),
    );
}

#[test]
fn an_automation_works_at_a_module() {
    let (module, mut devices) = start_house();
    exercise_automation(&module.api, &module, &mut devices);
}

#[test]
fn an_automation_works_through_a_provider_and_stays_in_its_home() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let neighbour = provider.add_household("b");
    let api = provider.api(&home.module);
    let other = provider.api(&neighbour.module);
    other.expect(
        201,
        "PUT",
        "/api/scenes/bright",
        &json!({ "set": [switch_command("b-lamp", false)] }),
    );

    home.devices.add_lamp("lamp");
    home.devices.add_meter("meter");
    api.await_point("meter", LEVEL_POINT, &json!({ "available": true }));

    exercise_automation(&api, &home.module, &mut home.devices);
    assert_eq!(
        column(&other.get("/api/scenes"), "set"),
        json!([[switch_command("b-lamp", false)]])
    );
    assert_eq!(
        [other.get("/api/commands"), other.get("/api/place")],
        [json!([]), json!({})]
    );
}

#[test]
fn a_notification_and_a_timer_survive_a_kill() {
    let (mut module, mut devices) = start_house();
    let receiver = NotificationServer::start();
    let url = receiver.url("/ntfy/secret-topic/").replace("//", "//me:p%40ss@");
    module
        .api
        .expect(201, "PUT", "/api/channels/phone", &json!({ "ntfy": url }));
    let when = json!({ "device": "meter", "point": LEVEL_POINT, "above": 5, "for": 3_600_000 });
    module.api.expect(
        201,
        "PUT",
        "/api/rules/r",
        &json!({ "when": when, "then": switch_command("lamp", true) }),
    );

    devices.report_levels("meter", [9]);
    devices.describe("sink", "binary_sensor.leak", json!({ "dev_cla": "moisture" }));
    devices.0.publish("sink/leak", "ON");
    assert_eq!(module.api.point("sink", "binary_sensor.leak")["alert"], "alarm");

    let first = receiver.answer_next(401);
    let error = "the server responded with the status 401: check the token";
    await_match(&json!({ "phone": { "queued": 1, "error": error } }), || {
        module.api.get("/api/status/channels")
    });

    let next = |module: &Module| module.api.get("/api/status/rules/r")["next"].as_i64().unwrap();
    let before = next(&module);
    module.kill();
    module.start_again();
    assert!((next(&module) - before).abs() < 500);

    assert_eq!(receiver.answer_next(200), first);
    // The Base64 text is `me:p@ss`.
    assert!(
        first.0.starts_with("POST /ntfy/ ") && first.0.contains("Basic bWU6cEBzcw=="),
        "{}",
        first.0
    );
    assert_json_matches(
        &first.1,
        &json!({ "topic": "secret-topic", "message": "Leak: The sink", "priority": 5 }),
    );
    await_match(&json!({ "phone": { "queued": 0 } }), || {
        module.api.get("/api/status/channels")
    });
    assert!(module.log().contains(error) && !module.log().contains("secret-topic"));
}

#[test]
fn the_client_waits_for_a_slow_device() {
    let (module, mut devices) = start_house();
    module
        .api
        .expect(200, "PATCH", "/api/devices/lamp", &json!({ "confirm_within": 120_000 }));

    let mut set = module.client_command(&["set", "lamp", POWER_POINT, "on", "--id", "slow", "--expires-in", "3s"]);
    let client = std::thread::spawn(move || run(&mut set).assert_success());
    devices.await_commands(1);

    let command = module.api.command("slow");
    let at = command["at"].as_i64().unwrap();
    assert_eq!(command["confirm_by"], at + 120_000);

    // Without `confirm_within`, the client would give up after the deadline of 3 s and a grace of 5 s.
    until_seen(
        "the end of the client's usual wait",
        || module.api.now(),
        |&now| now > at + 8500,
    );
    devices.0.publish("lamp/power", "ON");
    assert!(client.join().unwrap().contains("confirmed"));
}

#[test]
fn a_wrong_setting_is_refused_with_its_field() {
    let (module, mut devices) = start_house();
    let api = &module.api;
    let on = switch_command("lamp", true);
    devices.add_button("bell");
    devices.describe("bell", "button.ring", json!({ "cmd_t": "bell/ring/set" }));

    let press = json!({ "device": "bell", "point": PRESS_POINT, "is": true });
    let toggle = json!({ "device": "lamp", "point": POWER_POINT, "toggle": true });
    let ring = json!({ "device": "bell", "point": "button.ring", "value": "press" });

    for (path, field, body) in [
        ("rules/r", "keep", json!({ "when": press, "then": on, "keep": true })),
        (
            "rules/r",
            "keep",
            json!({ "when": meter_above_5(), "then": toggle, "keep": true }),
        ),
        (
            "rules/r",
            "keep",
            json!({ "when": meter_above_5(), "then": [on, ring], "keep": true }),
        ),
        (
            "rules/r",
            "keep",
            json!({ "when": { "at": "07:00" }, "then": on, "keep": true }),
        ),
        ("rules/r", "when", json!({ "when": { "at": "07:00" }, "then": on })),
        ("rules/r", "when.at", json!({ "when": { "at": "7 pm" }, "then": on })),
        (
            "rules/r",
            "when.for",
            json!({ "when": { "device": "meter", "point": LEVEL_POINT, "is": 1, "for": 300 }, "then": on }),
        ),
        (
            "rules/r",
            "if[0].point",
            json!({ "when": meter_above_5(), "if": [press], "then": on }),
        ),
        (
            "rules/r",
            "then[1].scene",
            json!({ "when": meter_above_5(), "then": [on, { "scene": "s" }] }),
        ),
        (
            "rules/r",
            "then.notify",
            json!({ "when": meter_above_5(), "then": { "notify": "Full" } }),
        ),
        ("scenes/s", "set[1].point", json!({ "set": [on, on] })),
        ("channels/c", "webhook", json!({ "webhook": "127.0.0.1/hook" })),
        ("channels/c", "ntfy", json!({ "ntfy": "http://127.0.0.1" })),
        (
            "channels/c",
            "token",
            json!({ "ntfy": "http://127.0.0.1/t", "token": "a\r\nb" }),
        ),
        ("place", "zone", json!({ "zone": "Berlin" })),
        ("place", "longitude", json!({ "latitude": 1 })),
    ] {
        api.assert_refuses(field, "PUT", &format!("/api/{path}"), &body);
    }

    for (field, change) in [
        ("confirm_within", json!({ "confirm_within": 30 })),
        ("points", json!({ "points": { "other": { "name": "Other" } } })),
        (
            "points.switch.power.type",
            json!({ "points": { POWER_POINT: { "type": "number" } } }),
        ),
    ] {
        api.assert_refuses(field, "PATCH", "/api/devices/lamp", &change);
    }

    assert_eq!(api.get("/api/rules"), json!([]));
}

#[test]
fn the_owner_gives_a_point_another_name_type_and_unit_and_takes_them_back() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let api = provider.api(&home.module);
    home.devices.describe("meter", LEVEL_POINT, json!({ "name": "Level" }));
    home.devices.report_levels("meter", [142]);
    let original = api.await_point("meter", LEVEL_POINT, &json!({ "type": "text", "value": "142" }));

    let custom = json!({ "name": "Tank", "type": "number", "unit": "L" });
    api.expect(
        200,
        "PATCH",
        "/api/devices/meter",
        &json!({ "points": { LEVEL_POINT: custom } }),
    );
    assert_eq!(api.await_point("meter", LEVEL_POINT, &custom)["custom"], custom);

    api.expect(
        201,
        "PUT",
        "/api/rules/r",
        &json!({ "when": meter_above_5(), "then": switch_command("a-lamp", true) }),
    );
    home.module.restart();
    assert_eq!(home.module.api.await_point("meter", LEVEL_POINT, &custom)["value"], 142);

    let cleared = json!({ "points": { LEVEL_POINT: { "name": null, "type": null, "unit": null } } });
    api.expect(200, "PATCH", "/api/devices/meter", &cleared);
    assert_eq!(api.await_point("meter", LEVEL_POINT, &original), original);
    assert_eq!(api.get("/api/status/rules/r")["state"], "failing");
}

#[test]
fn another_discovery_prefix_is_listed_until_it_is_named() {
    let (mut module, mut devices) = start_house();
    devices.0.retain(
        "my/ha/sensor/box/level/config",
        r#"{"stat_t": "box/level", "unit_of_meas": "L"}"#,
    );
    assert!(
        module.api.get("/api/skipped")[0]["reason"]
            .as_str()
            .unwrap()
            .contains("--discovery-prefix my/ha")
    );

    module.flags = vec!["--discovery-prefix=my/ha/".to_owned()];
    module.restart();
    FakeDevices::connect(&module).report_levels("box", [3]);
    assert_eq!(
        [
            &module.api.point("box", LEVEL_POINT)["value"],
            &module.api.get("/api/skipped")
        ],
        [&json!(3), &json!([])]
    );
}

#[test]
fn stored_settings_goals_timers_and_queues_open_whole() {
    let folder = tempfile::tempdir().unwrap();
    let receiver = NotificationServer::start();
    // This database has a half-reached goal (the rule `kept`), a timer, a queued alarm, and points whose ids collide.
    let dump = include_str!("../samples/automations-3.sql").replace("RECEIVER", &receiver.url("/"));
    let database = rusqlite::Connection::open(folder.path().join("home.db")).unwrap();
    database.execute_batch(&dump).unwrap();

    let extended = || {
        database.query_row("SELECT json ->> 'extended' FROM settings", [], |row| {
            row.get::<_, String>(0)
        })
    };
    let stored = extended().unwrap();
    let module = Module::open(folder, &[]);
    assert_eq!(
        extended().unwrap(),
        stored,
        "the settings, written again with a new key"
    );

    assert_eq!(
        [LEVEL_POINT, "sensor.level@ch2"].map(|id| module.api.point("board", id)["value"].take()),
        ["1", "2"]
    );
    let alarm = receiver.answer_next(200).1;
    assert!(
        alarm["times"] == 1 && dump.contains(alarm["id"].as_str().unwrap()),
        "{alarm}"
    );
    // The timer has passed, and starts again.
    assert_eq!(module.api.get("/api/status/rules/timer")["state"], "waiting");

    let mut devices = FakeDevices::connect(&module);
    devices.0.publish("heater/online", "online");
    assert_eq!(devices.await_commands(1), ["heater/power/set ON"]);
    devices.0.publish("heater/power", "ON");
    assert_json_matches(
        &module.api.get("/api/status/rules/kept"),
        &json!({ "state": "done", "runs": [{ "result": "done" }] }),
    );
}

#[test]
fn a_restored_rule_reaches_its_goal_again() {
    let (module, mut devices) = start_house();
    let folder = tempfile::tempdir().unwrap();
    module.api.expect(
        201,
        "PUT",
        "/api/rules/r",
        &json!({ "when": meter_above_5(), "then": switch_command("lamp", false), "keep": true }),
    );

    devices.report_levels("meter", [9]);
    devices.await_commands(1);
    devices.0.publish("lamp/power", "OFF");

    for (verb, data) in [("backup", module.data_folder()), ("restore", folder.path())] {
        run(program().arg(verb).arg(module.file("copy")).arg("--data").arg(data)).assert_success();
    }

    let restored = Module::open(folder, &[]);
    let mut devices = FakeDevices::connect(&restored);
    devices.report_levels("meter", [9]);
    assert_eq!(devices.await_commands(1), ["lamp/power/set OFF"]);
}
