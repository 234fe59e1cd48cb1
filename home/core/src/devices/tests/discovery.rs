//! Tests how descriptions in Home Assistant's discovery format are added, changed and removed.

use serde_json::json;

use super::{DeviceChange, TestHome, Value, discovery_topic};

#[test]
fn the_device_is_its_first_identifier_or_else_node_or_object() {
    let mut home = TestHome::default();
    for (object, ids) in [
        ("a", json!("text")),
        ("b", json!(["first", "second"])),
        ("c", json!(17)),
        ("d", json!([])),
    ] {
        home.send(
            &format!("homeassistant/sensor/node/{object}/config"),
            json!({"stat_t": "s", "dev": {"ids": ids}}),
        );
    }
    home.send("homeassistant/sensor/e/config", json!({"stat_t": "s"}));
    assert_eq!(
        home.point_ids(),
        [
            "17/sensor.c",
            "e/sensor.e",
            "first/sensor.b",
            "node/sensor.d",
            "text/sensor.a"
        ]
    );
}

#[test]
fn points_have_readable_names() {
    for (object, name, class, expected) in [
        ("link_quality", json!(null), json!(null), "Link quality"),
        ("contact", json!(null), json!("door"), "Door"),
        ("t1", json!("Cellar air pressure"), json!(null), "Air pressure"),
        ("t1", json!("Cellars"), json!(null), "Cellars"),
    ] {
        let mut home = TestHome::default();
        let config = json!({"stat_t": "s", "name": name, "dev_cla": class, "dev": {"name": "Cellar"}});
        home.send(&format!("homeassistant/binary_sensor/d/{object}/config"), config);
        assert_eq!(
            home.point(&format!("binary_sensor.{object}")).description.name,
            expected
        );
    }
}

#[test]
fn the_base_replaces_a_tilde_at_either_end() {
    let config = json!({"~": "hall", "stat_t": "state/~", "cmd_t": "~/set", "avty": [{"t": "~/up", "pl_avail": 1}]});
    let mut home = TestHome::with_entity("switch", config);
    assert_eq!(home.value_after("state/hall", "ON", "switch.x"), true);
    assert_eq!(home.command_messages("switch.x", false), ["hall/set OFF"]);

    assert!(!home.point("switch.x").available);
    home.send("hall/up", "1");
    assert!(home.point("switch.x").available);
}

#[test]
fn availability_follows_its_mode() {
    for (mode, expected) in [
        ("all", [false, true, false, false]),
        ("any", [true, true, true, true]),
        ("latest", [true, true, false, false]),
    ] {
        let mut home = TestHome::with_entity(
            "sensor",
            json!({"stat_t": "s", "avty_mode": mode, "avty": [{"t": "a"}, {"t": "b"}]}),
        );
        let seen = [("a", "online"), ("b", "online"), ("a", "offline"), ("a", "other")].map(|(topic, word)| {
            home.send(topic, word);
            home.point("sensor.x").available
        });
        assert_eq!(seen, expected, "{mode}");
    }
}

#[test]
fn remembered_messages_are_replayed_in_their_order() {
    let mut home = TestHome::default();
    home.send("b", "offline");
    home.send("a", "online");
    home.send("gate/2/air", json!({"t": 1}));
    home.send("gate/1/air", json!({"t": 2}));

    let template = "{{ value_json.t | is_defined }}";
    home.add_entity(
        "sensor",
        json!({"stat_t": "+/+/air", "val_tpl": template, "avty": [{"t": "a"}, {"t": "b"}]}),
    );
    let seen = home.point("sensor.x");
    assert!(seen.available && seen.fresh_values.is_empty());
    assert_eq!(home.value("sensor.x"), "2");

    assert_eq!(home.value_after("gate/3/air", json!({"t": 3}), "sensor.x"), "3");
    assert_eq!(home.value_after("gate/3/air/more", json!({"t": 4}), "sensor.x"), "3");
}

#[test]
fn an_empty_message_clears_what_is_remembered() {
    let mut home = TestHome::default();
    home.send("s", "old");
    home.send("s", "");
    home.add_entity("sensor", json!({"stat_t": "s"}));
    assert_eq!(home.value("sensor.x"), json!(null));
}

#[test]
fn a_repeated_description_changes_nothing_and_a_changed_one_keeps_the_handle() {
    let mut home = TestHome::with_entity("sensor", json!({"stat_t": "s"}));
    home.send("s", "1");
    let handle = home.handle("sensor.x");

    assert_eq!(home.add_entity("sensor", json!({"stat_t": "s"})), []);
    let changes = home.add_entity("sensor", json!({"stat_t": "s", "name": "New"}));
    assert!(matches!(
        changes[..],
        [
            DeviceChange::Described(..),
            DeviceChange::Available(_, true),
            DeviceChange::Save { .. }
        ]
    ));

    home.add_entity("sensor", json!({"stat_t": "other"}));
    assert_eq!(home.value_after("s", "2", "sensor.x"), "1");
    assert_eq!(home.value_after("other", "3", "sensor.x"), "3");
    assert_eq!(home.handle("sensor.x"), handle);
}

#[test]
fn a_malformed_update_leaves_the_point_in_place() {
    let mut home = TestHome::with_entity("sensor", json!({"stat_t": "s"}));
    assert_eq!(home.add_entity("sensor", json!("{\"stat_t\":")), []);
    assert!(home.skip_reason(&discovery_topic("sensor")).contains("not valid JSON"));
    assert_eq!(home.value_after("s", "1", "sensor.x"), "1");

    home.add_entity("sensor", json!(""));
    assert!(home.points.is_empty() && home.saved.is_empty() && home.devices.skipped().is_empty());
}

#[test]
fn a_second_claim_waits_and_then_takes_over() {
    let mut home = TestHome::with_entity("sensor", json!({"stat_t": "first"}));
    let second = "homeassistant/sensor/e/x/config";
    home.send(second, json!({"stat_t": "second", "dev": {"ids": "d"}}));
    assert_eq!(home.value_after("second", "2", "sensor.x"), json!(null));

    let mut home = home.restart();
    assert!(
        home.skip_reason(second)
            .contains("already described by homeassistant/sensor/d/x/config")
    );

    home.send("second", "2");
    home.add_entity("sensor", json!(""));
    assert_eq!(home.value("sensor.x"), "2");
    assert_eq!(home.devices.skipped(), []);
}

#[test]
fn components_share_options_and_can_be_removed() {
    // `cmps` stands for `components`, `p` for `platform` (the kind of entity), and `cdevs` for `child_devices`.
    let describe = |b| {
        json!({"dev": {"ids": "box"}, "stat_t": "s", "cmd_t": "c", "avty_t": "up", "avty_tpl": "{{ value | lower }}",
            "cmps": {"a": {"p": "switch", "name": "A"}, "b": b, "c": {"p": "vacuum", "name": "C"}},
            "cdevs": [{"ids": "probe", "cmps": {"t": {"p": "sensor", "name": "T"}}}]})
    };

    let mut home = TestHome::with_entity("device", describe(json!({"p": "sensor", "stat_t": "own"})));
    assert_eq!(home.point_ids(), ["box/sensor.b", "box/switch.a", "probe/sensor.t"]);
    assert_eq!(
        home.skip_reason(&discovery_topic("device")),
        "c: The kind \"vacuum\" is not supported."
    );

    home.send("up", "ONLINE");
    assert_eq!(home.value_after("s", "ON", "switch.a"), true);
    assert_eq!(home.value("sensor.b"), json!(null));
    assert!(home.point("sensor.b").available);

    home.add_entity("device", describe(json!({"p": "sensor"})));
    assert_eq!(home.point_ids(), ["box/switch.a", "probe/sensor.t"]);
    assert_eq!(home.command_messages("switch.a", true), ["c ON"]);
}

#[test]
fn a_migration_hands_the_point_to_another_topic() {
    let mut home = TestHome::with_entity("sensor", json!({"stat_t": "s"}));
    home.add_entity("sensor", json!({"migrate_discovery": true}));
    home.add_entity(
        "device",
        json!({"dev": {"ids": "d"}, "cmps": {"x": {"p": "sensor", "stat_t": "s"}}}),
    );
    home.add_entity("sensor", json!(""));
    assert_eq!(home.restart().point_ids(), ["d/sensor.x"]);
    assert_eq!(home.devices.skipped(), []);
}

#[test]
fn a_forgotten_device_leaves_nothing_behind() {
    let mut home = TestHome::with_entity("button", json!({"cmd_t": "c"}));
    home.send("homeassistant/sensor/other/config", json!({"stat_t": "s"}));

    let handle = home.handle("button.x");
    let mut changes = Vec::new();
    assert_eq!(
        home.devices.forget_device("d", &mut changes),
        [discovery_topic("button")]
    );
    home.apply_changes(&changes);
    assert_eq!(home.restart().point_ids(), ["other/sensor.other"]);
    assert!(home.devices.encode(handle, &Value::Text("press".to_owned())).is_err());
}

#[test]
fn unusable_descriptions_are_skipped_with_the_reason() {
    for (kind, config, reason) in [
        ("vacuum", json!({"cmd_t": "c"}), "kind \"vacuum\""),
        (
            "light",
            json!({"cmd_t": "c", "schema": "template"}),
            "command_on_template is missing",
        ),
        ("sensor", json!({"name": "N"}), "state_topic is missing"),
        ("sensor", json!([1]), "not a JSON object"),
        ("sensor", json!({"stat_t": "a/#/b"}), "misplaced wildcard"),
        (
            "sensor",
            json!({"stat_t": "s", "dev": {"ids": "i".repeat(256)}}),
            "255 bytes",
        ),
        ("switch", json!({"cmd_t": "a/+"}), "wildcard"),
        ("switch", json!({"cmd_t": "a\0"}), "control character"),
        ("switch", json!({"cmd_t": ""}), "command_topic is missing"),
        ("switch", json!({"cmd_t": "c".repeat(1025)}), "1,024 bytes"),
        ("number", json!({"cmd_t": "c", "min": 5, "max": 1}), "min is above max"),
        ("number", json!({"cmd_t": "c", "max": "many"}), "max is not a number"),
        ("select", json!({"cmd_t": "c"}), "options is missing"),
        ("cover", json!({"name": "s"}), "no topic"),
    ] {
        let home = TestHome::with_entity(kind, config);
        assert!(
            home.skip_reason(&discovery_topic(kind)).contains(reason),
            "{reason}: {:?}",
            home.devices.skipped()
        );
        assert!(home.points.is_empty() && home.saved.is_empty());
    }
}

#[test]
fn a_doubted_point_needs_a_sign_of_life() {
    let mut home = TestHome::with_entity("sensor", json!({"stat_t": "s", "avty_t": "up"}));
    home.add_entity("button", json!({"cmd_t": "c"}));
    home.send("up", "online");

    // `start_liveness_check` makes points wait for a sign of life, and `end_liveness_check` marks those without one as
    // unavailable. An availability message always counts as such a sign, but a value counts only if it is fresh.
    for (topic, fresh, counts) in [("up", false, true), ("s", true, true), ("s", false, false)] {
        home.devices.start_liveness_check();
        home.receive(topic, b"online", fresh);
        home.call_translator(super::DeviceTranslator::end_liveness_check);
        assert_eq!(home.point("sensor.x").available, counts);

        home.devices.start_liveness_check();
        home.call_translator(super::DeviceTranslator::end_liveness_check);
        assert!(!home.point("sensor.x").available && home.point("button.x").available);
        home.receive(topic, b"online", fresh);
        assert_eq!(home.point("sensor.x").available, counts);
    }
}
