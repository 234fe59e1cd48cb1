//! Tests that input which the smart home ignores appears in the list of skipped topics until the device corrects it.

use serde_json::json;

use super::{TestHome, discovery_topic, tasmota};
use crate::devices::limits;

#[test]
fn an_ignored_report_is_listed_until_a_good_one() {
    for (kind, mut config, bad, reason, good) in [
        ("number", json!({"max": 60}), "90", "between 0 and 60", "5"),
        ("select", json!({"ops": ["a", "b"]}), "c", r#"one of "a", "b""#, "a"),
        ("switch", json!({}), "on", r#""on" is not one of "ON""#, "ON"),
        ("lock", json!({}), "STUCK", "LOCKED", "UNLOCKING"),
        (
            "sensor",
            json!({"val_tpl": "{{ value | float }}"}),
            "x",
            "not a number",
            "1",
        ),
        (
            "sensor",
            json!({"val_tpl": "{{ value_json.a }}"}),
            "x",
            "not JSON",
            r#"{"a":1}"#,
        ),
        (
            "sensor",
            json!({"val_tpl": "{{ value_json.a.b }}"}),
            "{}",
            "is missing",
            r#"{"a":{"b":1}}"#,
        ),
        (
            "event",
            json!({"evt_typ": ["a", "b"]}),
            r#"{"event_type":"c"}"#,
            "event types",
            r#"{"event_type":"b"}"#,
        ),
        (
            "event",
            json!({"evt_typ": ["a"]}),
            "a",
            "object with event_type",
            r#"{"event_type":"a"}"#,
        ),
        ("button", json!({"avty_t": "s"}), "Online", "availability", "online"),
    ] {
        config["stat_t"] = json!("s");
        config["cmd_t"] = json!("c");
        let mut home = TestHome::with_entity(kind, config);

        home.send("s", bad);
        assert!(
            home.skip_reason(&discovery_topic(kind)).contains(reason),
            "{reason}: {:?}",
            home.devices.skipped()
        );

        home.send("s", good);
        assert_eq!(home.devices.skipped(), []);
    }
}

#[test]
fn a_template_that_has_worked_may_fail_for_a_while() {
    let mut home = TestHome::with_entity("sensor", json!({"stat_t": "s", "val_tpl": "{{ value_json.a + 1 }}"}));
    home.send("s", json!({"a": 1}));

    // The template is listed only after ten failures in a row.
    for _ in 0..10 {
        assert_eq!(home.devices.skipped(), []);
        home.send("s", "{}");
    }
    assert!(home.skip_reason(&discovery_topic("sensor")).contains("cannot be read"));
}

#[test]
fn another_prefix_is_listed_or_used() {
    let mut home = TestHome::default();
    let other = "my/ha/sensor/d/x/config";
    let config = json!({"stat_t": "s"});

    home.send("my/light/hall/config", json!({"level": 3}));
    home.send(other, config.clone());
    assert!(home.skip_reason(other).ends_with("--discovery-prefix my/ha"));
    home.send(other, "");
    assert_eq!(home.devices.skipped(), []);

    home.devices.set_prefixes(vec!["my/ha".to_owned()]);
    home.send(other, config.clone());
    home.add_entity("binary_sensor", config.clone());
    assert_eq!(home.restart().point_ids(), ["d/binary_sensor.x", "d/sensor.x"]);
    // After each connection to the broker, the home publishes `online` under the additional prefix.
    assert_eq!(home.devices.state_requests()[0].topic, "my/ha/status");

    // One topic more than the list accepts.
    for n in 0..=limits::NOTICES_MAX {
        home.send(&format!("third/sensor/{n}/config"), config.clone());
    }
    assert_eq!(
        (home.devices.skipped().len(), home.times_exceeded("skipped")),
        (limits::NOTICES_MAX, 1)
    );
}

#[test]
fn the_troubles_of_tasmotas_are_listed() {
    let mut home = TestHome::default();
    let [first, second, sensors] = ["a/config", "b/config", "a/sensors"].map(|end| format!("tasmota/discovery/{end}"));

    // Both devices have the same Tasmota `Topic` (the key `t`), until the second gets its own.
    home.send(&first, tasmota::config(&json!({"rl": [1]})));
    home.send(&second, tasmota::config(&json!({"rl": [1]})));
    assert!(
        home.skip_reason(&first).contains("Tasmota b has the same") && home.skip_reason(&second).contains("Tasmota a")
    );

    home.send(&second, tasmota::config(&json!({"rl": [1], "t": "own"})));
    // `sn` declares the device's sensors, and lacks the one that reports.
    home.send(&sensors, json!({"sn": {}}));
    home.send("tele/strip/SENSOR", json!({"Meter": {"Power": 1}}));
    assert!(home.skip_reason(&sensors).contains("Meter reports"));
    home.send(&sensors, json!({"sn": {"Meter": {"Power": 1}}}));

    home.send("tele/own/SENSOR", json!({"ZbReceived": {"0x1234": {"Power": 1}}}));
    assert!(home.skip_reason("tele/own/SENSOR").contains("ZbReceived"));
    for receiver in ["RfReceived", "IrReceived"] {
        home.send(
            &format!("tele/{receiver}/RESULT"),
            json!({receiver: {"Data": "A1B2C3"}}),
        );
        assert!(home.skip_reason(&format!("tele/{receiver}/RESULT")).contains(receiver));
    }

    home.send(&second, "");
    assert_eq!(home.devices.skipped(), []);
}

#[test]
fn messages_for_others_on_a_shared_topic_are_not_listed() {
    let mut home = TestHome::with_entity("binary_sensor", json!({"stat_t": "s", "pl_on": "A1", "off_dly": 5}));
    home.add_entity(
        "event",
        json!({"stat_t": "s", "evt_typ": ["a"], "val_tpl": "{{ value_json.events.0 | to_json }}"}),
    );
    home.add_entity("sensor", json!({"stat_t": "s", "val_tpl": "{{ value_json.a }}"}));

    home.send("s", json!({"b": 1}));
    // With option 4, a Tasmota reports on a topic that is named after the command, instead of on `RESULT`.
    home.send("tasmota/discovery/a/config", tasmota::config(&json!({"so": {"4": 1}})));
    assert_eq!(
        home.value_after("stat/strip/POWER", json!({"POWER": "ON"}), "switch.1"),
        true
    );

    assert_eq!(home.devices.skipped(), []);
}
