//! Tests the ids of points, the grouping of devices by MAC address, the traits that say what a point is for, and the
//! types that the owner chooses.

use serde_json::json;

use super::{PointKind, TestHome, discovery_topic, shelly, tasmota};

/// Describes a switch of the device `d` under the discovery node `node`, which is also its command topic. All these
/// switches want the point id `switch.x`.
fn add_relay(home: &mut TestHome, node: &str) {
    let config = json!({"cmd_t": node, "uniq_id": node, "dev": {"ids": "d"}});
    home.send(&format!("homeassistant/switch/{node}/x/config"), config);
}

#[test]
fn entities_keep_their_ids_in_any_order() {
    let mut home = TestHome::default();
    add_relay(&mut home, "a");
    add_relay(&mut home, "b");
    assert_eq!(home.devices.skipped(), []);

    home.send("homeassistant/switch/a/x/config", "");
    let mut home = home.restart();
    assert_eq!(home.point_ids(), ["d/switch.x@b"]);

    home.send("homeassistant/switch/b/x/config", "");
    ["c", "b", "a"].into_iter().for_each(|node| add_relay(&mut home, node));
    let mut home = home.restart();
    assert_eq!(
        ["switch.x", "switch.x@b", "switch.x@c"].map(|id| home.command_messages(id, true)),
        [["a ON"], ["b ON"], ["c ON"]]
    );

    home.call_translator(|devices, changes| devices.forget_device("d", changes));
    assert_eq!(home.saved, []);
    add_relay(&mut home, "b");
    assert_eq!(home.point_ids(), ["d/switch.x"]);
}

#[test]
fn the_buttons_of_a_remote_and_the_parts_of_a_lamp_stay_apart() {
    let mut home = TestHome::default();
    for node in ["a", "b"] {
        let trigger = json!({"t": node, "type": "press", "stype": node, "dev": {"ids": "d"}});
        home.send(&format!("homeassistant/device_automation/{node}/x/config"), trigger);
        let lamp = json!({"cmd_t": node, "bri_cmd_t": node, "uniq_id": node, "dev": {"ids": "d"}});
        home.send(&format!("homeassistant/light/{node}/x/config"), lamp);
    }

    home.send("b", "pressed");
    assert_eq!(
        ["device_automation.x", "device_automation.x@b"].map(|id| home.point(id).fresh_values.len()),
        [0, 1]
    );
    // A command for the brightness also turns on a lamp, which must be its own.
    assert_eq!(
        home.encode("light.x@b.brightness", 5).unwrap().turns_on.unwrap(),
        "light.x@b"
    );
}

#[test]
fn an_upgrade_takes_no_id_from_a_point() {
    // An earlier release did not support this light, so the id `light.x` went to the light that was described after it.
    let unsupported =
        json!({"p": "light", "schema": "template", "cmd_t": "new", "cmd_on_tpl": "1", "cmd_off_tpl": "0"});
    let components = json!({"x": unsupported, "y": {"p": "switch", "cmd_t": "first", "uniq_id": "1"}});
    let saved = [
        ("device/d", json!({"cmps": components})),
        ("light/d/x", json!({"cmd_t": "old"})),
        ("switch/d/y", json!({"cmd_t": "second", "uniq_id": "2"})),
    ];
    let saved = saved.map(|(path, config)| (format!("homeassistant/{path}/config"), super::payload_bytes(&config)));
    let mut home = TestHome { saved: saved.into(), ..TestHome::default() };

    for _ in 0..2 {
        home = home.restart();
        let commands = ["light.x", "light.x@d", "switch.y", "switch.y@d"].map(|id| home.command_messages(id, true));
        assert_eq!(commands, [["old ON"], ["new 1"], ["first ON"], ["second ON"]]);
        home.saved.reverse();
    }
}

#[test]
fn a_mac_address_groups_devices_of_all_families() {
    let mut home = TestHome::default();
    for (object, mac) in [("t", "02:AA:00:00:00:01"), ("h", "02aa00000001")] {
        let device = json!({"name": "Box", "cns": [["ip", object], ["mac", mac]]});
        home.send(
            &format!("homeassistant/sensor/{object}/config"),
            json!({"stat_t": "s", "dev": device}),
        );
    }
    home.send(
        "tasmota/discovery/02AA00000001/config",
        tasmota::config(&json!({"rl": [1]})),
    );
    home.send(
        shelly::ANSWER_TOPIC,
        json!({"src": "shelly1-02aa00000001", "result": {"switch:0": {"output": true}}}),
    );

    let groups =
        ["sensor.t", "sensor.h", "switch.1", "switch.0"].map(|id| home.point(id).description.group.clone().unwrap());
    assert!(groups.iter().all(|group| group.id == "mac:02aa00000001"));
    assert_eq!(
        (&*groups[0].name, &*home.point("sensor.h").description.device),
        ("Box", "h")
    );
}

#[test]
fn points_say_what_they_are_for() {
    let mut home = shelly::home_with_components(
        &json!({"pm1:0": {"voltage": 1, "aenergy": {"total": 1}}, "flood:0": {"alarm": false}}),
    );
    // `en` is `enabled_by_default`. If it is false, a writable point gets the category `config`, and any other
    // `diagnostic`. A `net` counter can also count backwards.
    home.add_entity(
        "sensor",
        json!({"stat_t": "s", "dev_cla": "gas", "stat_cla": "total", "en": "false"}),
    );
    home.add_entity("light", json!({"cmd_t": "c", "bri_stat_t": "s", "en": false}));
    home.add_entity("switch", json!({"cmd_t": "c", "ent_cat": "diagnostic"}));
    home.send("tasmota/discovery/t/config", tasmota::config(&json!({})));
    home.send(
        "tasmota/discovery/t/sensors",
        json!({"sn": {"ENERGY": {"Total": 1, "Today": 1}}}),
    );

    for (point, traits) in [
        (
            "sensor.x",
            json!({"component": "sensor", "class": "gas", "category": "diagnostic", "counter": "net"}),
        ),
        (
            "light.x.brightness",
            json!({"component": "light", "class": "brightness", "category": "config"}),
        ),
        ("switch.x", json!({"component": "switch", "category": "diagnostic"})),
        (
            "pm1.0.voltage",
            json!({"component": "sensor", "class": "voltage", "category": "diagnostic"}),
        ),
        (
            "pm1.0.aenergy",
            json!({"component": "sensor", "class": "energy", "counter": "increasing"}),
        ),
        ("flood.0", json!({"component": "binary_sensor", "class": "moisture"})),
        (
            "sensor.ENERGY.Total",
            json!({"component": "sensor", "class": "energy", "counter": "increasing"}),
        ),
        ("sensor.ENERGY.Today", json!({"component": "sensor", "class": "energy"})),
    ] {
        assert_eq!(home.traits(point), traits, "{point}");
    }
}

#[test]
fn the_owner_chooses_the_type_of_a_read_only_point() {
    let choose = |home: &mut TestHome, types: &[(&str, PointKind)]| {
        let types = types
            .iter()
            .map(|&(point, kind)| (("d".to_owned(), point.to_owned()), kind))
            .collect();
        home.call_translator(|devices, changes| devices.set_types(types, changes));
    };

    let mut home = TestHome::with_entity("sensor", json!({"stat_t": "s"}));
    home.send("s", "142");
    choose(
        &mut home,
        &[("sensor.x", PointKind::Number), ("text.x", PointKind::Number)],
    );
    assert_eq!(home.value("sensor.x"), 142);

    home.add_entity("sensor", json!({"stat_t": "s", "name": "Later"}));
    home.add_entity("text", json!({"stat_t": "s", "cmd_t": "c"}));
    assert_eq!(
        [home.value_after("s", "7", "sensor.x"), home.value("text.x")],
        [json!(7), json!("7")]
    );

    choose(&mut home, &[]);
    assert_eq!(home.value("sensor.x"), "7");

    home.add_entity("sensor", json!({"stat_t": "s", "unit_of_meas": " "}));
    home.send("s", "idle");
    assert!(
        home.skip_reason(&discovery_topic("sensor"))
            .contains("set its type to text")
    );
    choose(&mut home, &[("sensor.x", PointKind::Text)]);
    assert_eq!(
        (home.value("sensor.x"), home.devices.skipped()),
        (json!("idle"), vec![])
    );
}
