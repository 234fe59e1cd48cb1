//! Tests simple automation rules at a running module, the smart home's process in one household.
//!
//! The embedded broker acknowledges a report only after the commands that it causes are saved. So when a test has
//! published a report, no command can still be pending.

use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};
use test_support::until_seen;

use crate::support::house::{Devices, LEVEL, POWER, PRESS, house, switch};
use crate::support::http::Api;
use crate::support::{assert_fits, items};

/// A little more than the minimum time of one second between two runs of a rule.
const PAUSE: Duration = Duration::from_millis(1050);

/// Creates a rule.
fn put(api: &Api, name: &str, when: &Value, then: &Value) {
    api.expect(
        201,
        "PUT",
        &format!("/api/rules/{name}"),
        &json!({ "when": when, "then": then }),
    );
}

/// Returns the times of a rule's commands, newest first.
fn runs(api: &Api, rule: &str) -> Vec<i64> {
    let commands = api.get("/api/commands");
    let by_rule = items(&commands)
        .iter()
        .filter(|command| command["by"] == format!("rule:{rule}"));
    by_rule.map(|command| command["at"].as_i64().unwrap()).collect()
}

#[test]
fn a_rule_runs_when_its_condition_becomes_true() {
    let (module, mut devices) = house();
    let api = &module.api;
    devices.levels("meter", [15]);
    put(
        api,
        "high",
        &json!({ "device": "meter", "point": LEVEL, "above": 20 }),
        &switch("lamp", true),
    );
    put(
        api,
        "low",
        &json!({ "device": "meter", "point": LEVEL, "below": 10 }),
        &switch("lamp", false),
    );
    put(
        api,
        "exact",
        &json!({ "device": "meter", "point": LEVEL, "is": 12 }),
        &switch("lamp", false),
    );

    // Reports levels, and returns how often each rule has run so far.
    let mut report = |levels: &[i32]| {
        devices.levels("meter", levels.iter().copied());
        ["high", "low", "exact"].map(|rule| runs(api, rule).len())
    };

    assert_eq!(
        report(&[20, 10]),
        [0, 0, 0],
        "the limits themselves are neither above nor below"
    );
    assert_eq!(report(&[21]), [1, 0, 0]);
    sleep(PAUSE);
    assert_eq!(report(&[21, 30]), [1, 0, 0], "the condition stayed true");
    assert_eq!(report(&[9]), [1, 1, 0]);
    assert_eq!(report(&[12]), [1, 1, 1]);
    assert_eq!(report(&[25]), [2, 1, 1]);
    assert_eq!(
        devices.commands(4),
        ["ON", "OFF", "OFF", "ON"].map(|state| format!("lamp/power/set {state}"))
    );
}

#[test]
fn a_rule_runs_at_most_once_a_second() {
    let (module, mut devices) = house();
    let api = &module.api;
    devices.button("bell");
    devices.levels("meter", [0]);
    put(
        api,
        "ring",
        &json!({ "device": "bell", "point": PRESS, "is": true }),
        &switch("lamp", true),
    );
    put(
        api,
        "flap",
        &json!({ "device": "meter", "point": LEVEL, "above": 0 }),
        &switch("lamp", false),
    );

    let start = api.now();
    let mut presses = 0;
    while runs(api, "ring").len() < 2 || runs(api, "flap").len() < 2 {
        assert!(api.now() < start + 30_000, "the rules do not run again");
        devices.0.publish("bell/press", "single");
        devices.levels("meter", [1, 0]);
        presses += 1;
        sleep(Duration::from_millis(50));
    }

    for rule in ["ring", "flap"] {
        let times = runs(api, rule);
        // The module measures the pause on another clock than these times, and both are rounded, so allow 10 ms less.
        assert!(
            times.is_sorted_by(|later, earlier| later - earlier >= 990),
            "{rule} ran at {times:?}"
        );
    }

    assert_eq!(
        items(&api.history("bell", PRESS)).len(),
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
    let (mut module, mut devices) = house();
    devices.levels("meter", [0]);
    put(
        &module.api,
        "high",
        &json!({ "device": "meter", "point": LEVEL, "above": 5 }),
        &switch("lamp", true),
    );

    // A point that is described anew gets the retained level as a replay, which is not a fresh report.
    devices.0.retain("homeassistant/sensor/meter/level/config", "");
    devices.0.retain("meter/level", "9");
    devices.meter("meter");
    assert_eq!(module.api.point("meter", LEVEL)["value"], 9);

    module.restart();
    assert_eq!(module.api.point("meter", LEVEL)["value"], 9);
    assert_eq!(module.api.history("meter", LEVEL), json!([0]));

    let mut devices = Devices::connect(&module);
    devices.levels("meter", [10]);
    assert_eq!(module.api.get("/api/commands"), json!([]));
    devices.levels("meter", [0, 10]);
    assert_eq!(devices.commands(1), ["lamp/power/set ON"]);
}

#[test]
fn rules_are_listed_replaced_and_deleted() {
    let (module, mut devices) = house();
    let api = &module.api;
    devices.lamp("hall");
    devices.0.publish("hall/power", "OFF");

    let when = json!({ "device": "hall", "point": POWER, "is": true });
    put(api, "follow", &when, &switch("lamp", false));
    put(api, "gone", &when, &switch("lamp", false));

    let rule = json!({ "name": "follow", "when": when, "then": switch("lamp", true) });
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
    assert_eq!(devices.commands(1), ["lamp/power/set ON"]);
    assert_fits(
        &api.get("/api/commands"),
        &json!([{ "by": "rule:follow", "device": "lamp", "value": true }]),
    );
}
