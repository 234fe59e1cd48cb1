//! Tests the logbook, which merges a home's changes of state, alarms, commands and runs of rules.

use serde_json::{Value, json};

use crate::support::house::{LEVEL_POINT, POWER_POINT, start_house, switch_command};
use crate::support::http::ApiClient;
use crate::support::provider::Provider;
use crate::support::{assert_json_matches, await_match, column, items};

const LEAK_POINT: &str = "binary_sensor.leak";

/// Returns the entries, oldest first, of a query that fits into one page.
fn entries(api: &ApiClient, query: &str) -> Value {
    let page = api.get(&format!("/api/log{query}"));
    assert_eq!(page["next"], Value::Null);
    items(&page["entries"]).iter().rev().cloned().collect()
}

/// Waits for the next millisecond, so that the order of the entries is that of the test's steps.
fn let_time_pass(api: &ApiClient) {
    let start = api.now();
    hearsay_testing::until("a later time", || api.now() > start);
}

#[test]
fn the_logbook_merges_changes_alarms_runs_and_commands_at_either_side() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let remote = provider.api(&home.module);
    let local = home.module.api.clone();
    home.devices
        .describe("sink", LEAK_POINT, json!({ "device_class": "moisture" }));
    remote.await_point("sink", LEAK_POINT, &json!({}));

    let leaks = json!({ "device": "sink", "point": LEAK_POINT, "is": true });
    let is_full = json!({ "device": "a-meter", "point": LEVEL_POINT, "above": 50 });
    let turn_off = switch_command("a-lamp", false);
    remote.expect(
        201,
        "PUT",
        "/api/rules/leak",
        &json!({ "title": "Протечка", "when": leaks, "then": turn_off }),
    );
    remote.expect(
        201,
        "PUT",
        "/api/rules/full",
        &json!({ "when": is_full, "if": [leaks], "then": turn_off }),
    );
    remote.expect(200, "PATCH", "/api/devices/sink", &json!({ "room": "Кухня" }));
    let member = remote.create_key(&json!({ "name": "mia", "role": "member" }));
    await_match(&json!(["mia", "owner"]), || column(&local.get("/api/keys"), "name"));

    // First values, repeated values and measurements make no entries.
    let mut report = |topic: &str, payload: &str| {
        home.devices.0.publish(topic, payload);
        let_time_pass(&local);
    };
    for (topic, payload) in [("sink/leak", "OFF"), ("a-lamp/power", "OFF"), ("a-lamp/power", "OFF")] {
        report(topic, payload);
    }
    report("a-lamp/power", "ON");
    report("a-meter/level", "1");
    report("a-meter/level", "60");
    report("sink/leak", "ON");
    report("a-lamp/power", "OFF");
    member.expect(
        200,
        "POST",
        "/api/status/alarms/acknowledge",
        &json!({ "device": "sink", "point": LEAK_POINT }),
    );
    let_time_pass(&local);
    report("sink/leak", "OFF");

    let expected = json!([
        { "kind": "change", "device": "a-lamp", "point": POWER_POINT, "value": true, "at_device": true },
        { "kind": "run", "rule": "full", "result": "skipped" },
        { "kind": "alarm", "device": "sink", "point": LEAK_POINT, "state": "began" },
        { "kind": "run", "rule": "leak", "title": "Протечка", "result": "done" },
        { "kind": "command", "device": "a-lamp", "state": "confirmed", "by": "rule:leak", "by_title": "Протечка" },
        { "kind": "change", "device": "a-lamp", "value": false },
        { "kind": "alarm", "state": "acknowledged", "by": "mia" },
        { "kind": "alarm", "state": "ended" },
    ]);
    for api in [&local, &member] {
        assert_json_matches(&entries(api, ""), &expected);
        let kinds = |query| column(&entries(api, query), "kind");
        assert_eq!(
            kinds("?room=%D0%9A%D1%83%D1%85%D0%BD%D1%8F"),
            json!(["run", "alarm", "run", "alarm", "alarm"])
        );
        assert_eq!(
            kinds("?device=a-lamp"),
            json!(["change", "run", "run", "command", "change"])
        );
        assert_eq!(kinds("?room=Attic"), json!([]));

        let alarm_time = &entries(api, "")[2]["at"];
        assert_json_matches(
            &entries(api, &format!("?before={alarm_time}")),
            &json!(items(&expected)[..2]),
        );
        assert_eq!(api.status("GET", "/api/log?before=soon"), 400);
    }

    home.module.restart();
    assert_json_matches(&entries(&home.module.api, ""), &expected);
}

#[test]
fn the_logbook_has_failed_runs_and_more_of_them_than_a_rules_status() {
    let (mut module, mut devices) = start_house();
    let when = json!({ "device": "meter", "point": LEVEL_POINT, "above": 5 });
    let rule = json!({ "when": when, "then": switch_command("lamp", true), "min_interval": 0 });
    module.api.expect(201, "PUT", "/api/rules/r", &rule);
    assert_eq!(module.api.status("DELETE", "/api/devices/lamp"), 204);

    for _ in 0..12 {
        devices.report_levels("meter", [1, 9]);
        let_time_pass(&module.api);
    }
    module.restart();

    let log = entries(&module.api, "");
    let runs = items(&log).iter().filter(|entry| entry["kind"] == "run");
    assert_eq!(Vec::from_iter(runs.map(|run| &run["result"])), ["failed"; 12], "{log}");
}
