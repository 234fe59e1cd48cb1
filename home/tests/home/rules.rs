//! Tests simple automation rules at a running module.
//!
//! The embedded broker acknowledges a report only after the commands that it causes are saved. So when a test has
//! published a report, no command can still be pending.

use std::thread::sleep;
use std::time::Duration;

use hearsay_testing::until_seen;
use serde_json::{Value, json};

use crate::support::house::{FakeDevices, LEVEL_POINT, POWER_POINT, PRESS_POINT, start_house, switch_command};
use crate::support::http::ApiClient;
use crate::support::{assert_json_matches, items};

/// A little more than the minimum time of one second between two runs of a rule.
const RULE_COOLDOWN: Duration = Duration::from_millis(1050);

/// Creates a rule.
fn create_rule(api: &ApiClient, name: &str, when: &Value, then: &Value) {
    api.expect(
        201,
        "PUT",
        &format!("/api/rules/{name}"),
        &json!({ "when": when, "then": then }),
    );
}

/// Returns the times of a rule's commands, newest first.
fn run_times(api: &ApiClient, rule: &str) -> Vec<i64> {
    let commands = api.get("/api/commands");
    let by_rule = items(&commands)
        .iter()
        .filter(|command| command["by"] == format!("rule:{rule}"));
    by_rule.map(|command| command["at"].as_i64().unwrap()).collect()
}

#[test]
fn a_rule_runs_when_its_condition_becomes_true() {
    let (module, mut devices) = start_house();
    let api = &module.api;
    devices.report_levels("meter", [15]);
    create_rule(
        api,
        "high",
        &json!({ "device": "meter", "point": LEVEL_POINT, "above": 20 }),
        &switch_command("lamp", true),
    );
    create_rule(
        api,
        "low",
        &json!({ "device": "meter", "point": LEVEL_POINT, "below": 10 }),
        &switch_command("lamp", false),
    );
    create_rule(
        api,
        "exact",
        &json!({ "device": "meter", "point": LEVEL_POINT, "is": 12 }),
        &switch_command("lamp", false),
    );

    // Reports levels, and returns how often each rule has run so far.
    let mut report = |levels: &[i32]| {
        devices.report_levels("meter", levels.iter().copied());
        ["high", "low", "exact"].map(|rule| run_times(api, rule).len())
    };

    assert_eq!(
        report(&[20, 10]),
        [0, 0, 0],
        "the limits themselves are neither above nor below"
    );
    assert_eq!(report(&[21]), [1, 0, 0]);
    sleep(RULE_COOLDOWN);
    assert_eq!(report(&[21, 30]), [1, 0, 0], "the condition stayed true");
    assert_eq!(report(&[9]), [1, 1, 0]);
    assert_eq!(report(&[12]), [1, 1, 1]);
    assert_eq!(report(&[25]), [2, 1, 1]);
    assert_eq!(
        devices.await_commands(4),
        ["ON", "OFF", "OFF", "ON"].map(|state| format!("lamp/power/set {state}"))
    );
}

#[test]
fn a_rule_runs_at_most_once_a_second() {
    let (module, mut devices) = start_house();
    let api = &module.api;
    devices.add_button("bell");
    devices.report_levels("meter", [0]);
    create_rule(
        api,
        "ring",
        &json!({ "device": "bell", "point": PRESS_POINT, "is": true }),
        &switch_command("lamp", true),
    );
    create_rule(
        api,
        "flap",
        &json!({ "device": "meter", "point": LEVEL_POINT, "is": 1 }),
        &switch_command("lamp", false),
    );

    let start = api.now();
    let mut presses = 0;
    while run_times(api, "ring").len() < 2 || run_times(api, "flap").len() < 2 {
        assert!(api.now() < start + 30_000, "the rules do not run again");
        devices.0.publish("bell/press", "single");
        devices.report_levels("meter", [1, 0]);
        presses += 1;
        sleep(Duration::from_millis(50));
    }

    for rule in ["ring", "flap"] {
        let times = run_times(api, rule);
        // The module measures the pause on another clock than these times, and both are rounded, so allow 10 ms less.
        assert!(
            times.is_sorted_by(|later, earlier| later - earlier >= 990),
            "{rule} ran at {times:?}"
        );
    }

    assert_eq!(
        items(&api.history("bell", PRESS_POINT)).len(),
        presses,
        "each press is a reading all the same"
    );
    until_seen(
        "the name of a rule",
        || module.log(),
        |log| log.contains("ring did not") || log.contains("flap did not"),
    );
}

#[test]
fn a_replay_runs_no_rule_and_makes_no_reading() {
    let (mut module, mut devices) = start_house();
    devices.report_levels("meter", [0]);
    create_rule(
        &module.api,
        "high",
        &json!({ "device": "meter", "point": LEVEL_POINT, "above": 5 }),
        &switch_command("lamp", true),
    );

    // The empty message removes the point's description. When the point is described anew, it gets the retained level
    // as a replay, which is not a fresh report.
    devices.0.retain("homeassistant/sensor/meter/level/config", "");
    devices.0.retain("meter/level", "9");
    devices.add_meter("meter");
    assert_eq!(module.api.point("meter", LEVEL_POINT)["value"], 9);

    module.restart();
    assert_eq!(module.api.point("meter", LEVEL_POINT)["value"], 9);
    assert_eq!(module.api.history("meter", LEVEL_POINT), json!([0]));

    let mut devices = FakeDevices::connect(&module);
    devices.report_levels("meter", [10]);
    assert_eq!(module.api.get("/api/commands"), json!([]));
    devices.report_levels("meter", [0, 10]);
    assert_eq!(devices.await_commands(1), ["lamp/power/set ON"]);
}

#[test]
fn rules_are_listed_replaced_and_deleted() {
    let (module, mut devices) = start_house();
    let api = &module.api;
    devices.add_lamp("hall");
    devices.0.publish("hall/power", "OFF");

    let when = json!({ "device": "hall", "point": POWER_POINT, "is": true });
    create_rule(api, "follow", &when, &switch_command("lamp", false));
    create_rule(api, "gone", &when, &switch_command("lamp", false));

    let rule = json!({ "name": "follow", "when": when, "then": switch_command("lamp", true) });
    assert_eq!(
        api.expect(
            200,
            "PUT",
            "/api/rules/follow",
            &json!({ "when": when, "then": rule["then"] })
        ),
        rule
    );
    api.expect(204, "DELETE", "/api/rules/gone", &Value::Null);
    assert_eq!(api.get("/api/rules"), json!([rule]));

    devices.0.publish("hall/power", "ON");
    assert_eq!(devices.await_commands(1), ["lamp/power/set ON"]);
    assert_json_matches(
        &api.get("/api/commands"),
        &json!([{ "by": "rule:follow", "device": "lamp", "value": true }]),
    );
}
