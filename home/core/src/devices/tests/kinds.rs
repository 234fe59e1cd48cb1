//! Tests how each kind of component in Home Assistant's MQTT discovery (sensor, light, cover and so on) reads values
//! and encodes commands.

use serde_json::{Value as Json, json};

use super::{PointKind, TestHome, Value};

/// Returns the minimum, maximum and step of a point.
fn range(home: &TestHome, point: &str) -> [f64; 3] {
    let description = &home.point(point).description;
    [description.min, description.max, description.step].map(Option::unwrap)
}

#[test]
fn a_unit_or_a_numeric_class_makes_a_sensor_a_number() {
    for (key, value, kind) in [
        ("unit_of_meas", "W", PointKind::Number),
        ("stat_cla", "total", PointKind::Number),
        ("dev_cla", "aqi", PointKind::Number),
        ("dev_cla", "timestamp", PointKind::Text),
        ("unit_of_meas", "", PointKind::Text),
    ] {
        assert_eq!(
            TestHome::with_entity("sensor", json!({"stat_t": "s", key: value}))
                .point("sensor.x")
                .description
                .kind,
            kind
        );
    }
}

#[test]
fn a_sensor_ignores_nonsense_and_becomes_unknown_on_failure() {
    let mut home = TestHome::with_entity("sensor", json!({"stat_t": "s", "unit_of_meas": "W", "exp_aft": "90"}));
    assert_eq!(home.point("sensor.x").description.expire_after, Some(90_000));

    for unknown in ["None", "nan", "NaN", "-inf", "1e999"] {
        assert_eq!(home.value_after("s", " 1.50\n", "sensor.x"), 1.5);
        assert_eq!(home.value_after("s", "warm", "sensor.x"), 1.5);
        assert_eq!(home.value_after("s", "", "sensor.x"), 1.5);
        assert_eq!(home.value_after("s", unknown, "sensor.x"), Json::Null);
    }
}

#[test]
fn payloads_are_compared_as_numbers() {
    let mut home = TestHome::with_entity("binary_sensor", json!({"stat_t": "s", "pl_on": 1, "pl_off": "0.0"}));
    assert_eq!(home.value_after("s", "1.0", "binary_sensor.x"), true);
    assert_eq!(home.value_after("s", "2", "binary_sensor.x"), true);
    assert_eq!(home.value_after("s", "0", "binary_sensor.x"), false);
}

#[test]
fn a_binary_sensor_may_have_an_off_delay() {
    for (seconds, expected) in [
        (json!(5), Some(5000)),
        (json!("30"), Some(30_000)),
        (json!(-1), None),
        (json!(null), None),
    ] {
        let home = TestHome::with_entity("binary_sensor", json!({"stat_t": "s", "off_dly": seconds}));
        assert_eq!(home.point("binary_sensor.x").description.off_delay, expected);
        assert_eq!(home.devices.skipped(), []);
    }
}

#[test]
fn a_switch_may_report_other_words_than_it_takes() {
    let config = json!({"stat_t": "s", "cmd_t": "c", "pl_on": "go", "stat_on": "running",
        "cmd_tpl": "{\"do\": \"{{ value }}\"}"});
    let mut home = TestHome::with_entity("switch", config);

    assert_eq!(home.value_after("s", "go", "switch.x"), Json::Null);
    assert_eq!(home.value_after("s", "running", "switch.x"), true);
    assert_eq!(home.command_messages("switch.x", true), [r#"c {"do": "go"}"#]);

    assert!(home.point("switch.x").description.reports);
    assert!(
        !TestHome::with_entity("switch", json!({"cmd_t": "c"}))
            .point("switch.x")
            .description
            .reports
    );
}

#[test]
fn a_lock_keeps_its_value_while_it_moves() {
    let mut home = TestHome::with_entity(
        "lock",
        json!({"stat_t": "s", "cmd_t": "c", "stat_locked": "LOCK", "pl_unlk": "U"}),
    );
    assert_eq!(home.value_after("s", "LOCK", "lock.x"), true);
    assert_eq!(home.value_after("s", "UNLOCKING", "lock.x"), true);
    assert_eq!(home.value_after("s", "JAMMED", "lock.x"), Json::Null);
    assert_eq!(home.value_after("s", "UNLOCKED", "lock.x"), false);

    assert_eq!(
        [
            home.command_messages("lock.x", true),
            home.command_messages("lock.x", false)
        ],
        [["c LOCK"], ["c U"]]
    );
}

#[test]
fn a_cover_scales_its_position() {
    // The scale is inverted: the device reports 0 for open and 200 for closed.
    let mut config = json!({"cmd_t": "c", "pl_stop": null, "pl_cls": "DOWN", "pos_t": "p", "set_pos_t": "go",
        "pos_open": 0, "pos_clsd": "200"});
    let mut home = TestHome::with_entity("cover", config.clone());

    assert_eq!(home.point("cover.x").description.options, ["open", "close"]);
    assert_eq!(home.command_messages("cover.x", "close"), ["c DOWN"]);

    assert_eq!(home.value_after("p", "50", "cover.x.position"), 75);
    assert_eq!(
        home.value_after("p", json!({"position": 999, "tilt_position": 1}), "cover.x.position"),
        0
    );
    assert_eq!(home.command_messages("cover.x.position", 10), ["go 180"]);

    config["set_pos_tpl"] = json!("{{ position }} {{ value }} {{ position_closed }}");
    config["pos_tpl"] = json!("{{ position_closed - value | int }}");
    home.add_entity("cover", config);
    assert_eq!(home.command_messages("cover.x.position", 10), ["go 10 180 200"]);
    assert_eq!(home.value_after("p", "50", "cover.x.position"), 25);
}

#[test]
fn a_plain_light_is_turned_on_with_its_brightness_in_the_given_order() {
    let config = |order| {
        json!({"cmd_t": "c", "stat_t": "s", "stat_val_tpl": "{{ value_json.on }}", "on_cmd_type": order,
            "bri_cmd_t": "b", "bri_stat_t": "s", "bri_val_tpl": "{{ value_json.level }}", "bri_scl": 10})
    };

    assert_eq!(
        TestHome::with_entity("light", config("last")).command_messages("light.x.brightness", 50),
        ["b 5", "c ON"]
    );
    assert_eq!(
        TestHome::with_entity("light", config("first")).command_messages("light.x.brightness", 1),
        ["c ON", "b 1"]
    );

    let mut home = TestHome::with_entity("light", config("brightness"));
    assert_eq!(home.command_messages("light.x", true), ["b 10"]);
    assert_eq!(
        home.value_after("s", json!({"on": "ON", "level": 3}), "light.x.brightness"),
        30
    );
    assert_eq!(
        home.value_after("s", json!({"on": "OFF", "level": 0}), "light.x"),
        false
    );
    assert_eq!(
        [
            home.command_messages("light.x", true),
            home.command_messages("light.x", false)
        ],
        [["b 3"], ["c OFF"]]
    );

    // The device has only ten levels, so a report of 50 % must confirm a command for 47 %.
    let encoded = home
        .devices
        .encode(home.handle("light.x.brightness"), &Value::Number(47.0))
        .unwrap();
    assert_eq!(encoded.expected, Value::Number(50.0));
}

#[test]
fn a_json_light_confirms_every_level_that_it_is_sent() {
    let config = json!({"schema": "json", "cmd_t": "c", "stat_t": "s", "sup_clrm": ["color_temp", "xy"],
        "clr_temp_k": true, "min_k": 2500, "max_k": 6500});
    let mut home = TestHome::with_entity("light", config);

    // The point is in mireds: 6500 K is 153, and 2500 K is 400.
    assert_eq!(range(&home, "light.x.color_temp"), [153.0, 400.0, 1.0]);
    assert_eq!(
        home.command_messages("light.x.color_temp", 250),
        [r#"c {"state":"ON","color_temp":4000}"#]
    );

    for (point, levels) in [("light.x.brightness", 1..=100), ("light.x.color_temp", 153..=400)] {
        for level in levels {
            let sent = home.command_messages(point, level).remove(0);
            // `sent` starts with the topic and a space. Its payload is sent back as the light's state.
            assert_eq!(home.value_after("s", &sent[2..], point), level);
        }
    }

    assert_eq!(
        TestHome::with_entity("light", json!({"schema": "json", "cmd_t": "c", "sup_clrm": ["onoff"]}))
            .points
            .len(),
        1
    );
}

#[test]
fn a_thermostat_has_defaults_and_only_the_points_that_it_has_topics_for() {
    let config = json!({"temp_cmd_t": "c", "temp_cmd_tpl": "{{ (value * 10) | int }}", "curr_temp_t": "s",
        "val_tpl": "{{ value_json.t }}", "temp_unit": "F"});
    let mut home = TestHome::with_entity("climate", config);

    assert_eq!(home.point_ids(), ["d/climate.x.current", "d/climate.x.target"]);
    // The default range is 7 to 35 °C, here in °F.
    assert_eq!(range(&home, "climate.x.target"), [44.6, 95.0, 1.0]);
    assert_eq!(home.command_messages("climate.x.target", 68.5), ["c 685"]);
    assert_eq!(home.value_after("s", json!({"t": 66}), "climate.x.current"), 66);

    let home = TestHome::with_entity("climate", json!({"mode_cmd_t": "m"}));
    assert_eq!(home.command_messages("climate.x", "fan_only"), ["m fan_only"]);
}

#[test]
fn a_number_stays_within_its_range() {
    let mut home = TestHome::with_entity(
        "number",
        json!({"cmd_t": "c", "stat_t": "s", "step": "0.5", "pl_rst": "-"}),
    );

    assert_eq!(range(&home, "number.x"), [0.0, 100.0, 0.5]);
    assert_eq!(
        [
            home.command_messages("number.x", 7.0),
            home.command_messages("number.x", 7.5)
        ],
        [["c 7"], ["c 7.5"]]
    );

    assert_eq!(home.value_after("s", "7", "number.x"), 7);
    assert_eq!(home.value_after("s", "101", "number.x"), 7);
    assert_eq!(home.value_after("s", "-", "number.x"), Json::Null);
}

#[test]
fn a_select_takes_its_options_even_if_they_are_cut() {
    // Texts are limited to 255 bytes, and each `é` takes two.
    let long = "é".repeat(200);
    let cut = "é".repeat(127);
    let mut home = TestHome::with_entity("select", json!({"cmd_t": "c", "stat_t": "s", "ops": ["none", 2, long]}));

    assert_eq!(home.value_after("s", "none", "select.x"), "none");
    assert_eq!(home.value_after("s", "other", "select.x"), "none");
    assert_eq!(home.value_after("s", &*long, "select.x"), cut);
    assert_eq!(home.command_messages("select.x", cut), [format!("c {long}")]);
    assert_eq!(home.value_after("s", "None", "select.x"), Json::Null);
}

#[test]
fn a_trigger_fires_on_each_fresh_match() {
    let mut home = TestHome::default();
    home.send("t", json!({"key": 2}));
    let config = json!({"t": "t", "val_tpl": "{{ value_json.key }}", "pl": 2,
        "type": "button_long_press", "stype": "button_2"});
    home.add_entity("device_automation", config);

    // Neither the message before the description nor this replay may fire the trigger.
    let is_fresh = false;
    home.receive("t", br#"{"key": 2}"#, is_fresh);
    for key in [2, 1, 2] {
        home.send("t", json!({"key": key}));
    }

    let seen = home.point("device_automation.x");
    assert_eq!(
        (seen.fresh_values.len(), &*seen.description.name),
        (2, "Button 2 long press")
    );
}

#[test]
fn a_failing_command_template_sends_nothing() {
    let home = TestHome::with_entity("button", json!({"cmd_t": "c", "cmd_tpl": "{{ this.state }}"}));
    let error = home
        .devices
        .encode(home.handle("button.x"), &Value::Text("press".to_owned()))
        .unwrap_err();
    assert!(format!("{error:#}").contains("template"), "{error:#}");
}

#[test]
fn a_sensor_is_listed_as_skipped_while_its_reports_are_not_numbers() {
    let mut home = TestHome::with_entity("sensor", json!({"stat_t": "t", "unit_of_meas": "W"}));
    home.send("t", "7");

    assert_eq!(home.value_after("t", "21,5", "sensor.x"), 7);
    let reason = "The last report of sensor.x was ignored: \"21,5\" is not a number such as 21.5.";
    assert_eq!(
        home.devices.skipped(),
        [(super::discovery_topic("sensor"), reason.to_owned())]
    );

    for report in ["nan", "", "8"] {
        home.send("t", report);
        assert_eq!(home.devices.skipped(), []);
    }
}

#[test]
fn an_empty_field_clears_a_text_and_a_missing_one_does_not() {
    let reads = ["value_json.e", "value_json.e | upper"];
    for read in reads {
        let mut home = TestHome::with_entity("sensor", json!({"stat_t": "s", "val_tpl": format!("{{{{ {read} }}}}")}));
        for payload in [json!({"e": "E4"}), json!({"other": ""}), json!("")] {
            assert_eq!(home.value_after("s", payload, "sensor.x"), "E4", "{read}");
        }
        assert_eq!(home.value_after("s", json!({"e": ""}), "sensor.x"), "", "{read}");
    }

    for config in [
        json!({"stat_t": "s"}),
        json!({"stat_t": "s", "val_tpl": "{{ value | trim }}"}),
    ] {
        let mut home = TestHome::with_entity("sensor", config);
        assert_eq!(
            ["E4", ""].map(|text| home.value_after("s", text, "sensor.x")),
            ["E4", ""]
        );
    }
}

#[test]
fn a_template_that_yields_an_empty_text_clears_a_fault() {
    for read in [
        "value_json.faults or ''",
        "value_json.faults | default('', true)",
        r#"value_json.faults if value_json.faults else """#,
    ] {
        let mut home = TestHome::with_entity("sensor", json!({"stat_t": "s", "val_tpl": format!("{{{{ {read} }}}}")}));
        let empty_fields = [json!([]), json!(""), json!(0), json!(false), Json::Null];

        for cleared in empty_fields
            .map(|empty| json!({"faults": empty}))
            .into_iter()
            .chain([json!({})])
        {
            assert_eq!(
                home.value_after("s", json!({"faults": ["overload"]}), "sensor.x"),
                "['overload']"
            );
            assert_eq!(
                home.value_after("s", cleared.clone(), "sensor.x"),
                "",
                "{read} of {cleared}"
            );
        }
    }
}

#[test]
fn a_null_does_not_select_the_option_that_is_called_none() {
    for template in ["{{ value_json.mode }}", "{{ value_json.get('mode') }}"] {
        let config = json!({"stat_t": "s", "cmd_t": "c", "ops": ["None", "Eco"], "val_tpl": template});
        let mut home = TestHome::with_entity("select", config);

        assert_eq!(
            home.value_after("s", json!({"mode": "None", "other": null}), "select.x"),
            "None"
        );
        assert_eq!(
            home.value_after("s", json!({"mode": null}), "select.x"),
            Json::Null,
            "{template}"
        );
    }
}

#[test]
fn neither_a_repeat_nor_a_new_description_takes_a_placeholder() {
    // A placeholder is a value in the very message that makes the point unavailable. Here it is the template's default.
    let config = |default: u8| {
        json!({"stat_t": "s", "unit_of_meas": "K", "val_tpl": format!("{{{{ value_json.t | default({default}) }}}}"),
            "avty_t": "s", "avty_tpl": "{{ 'online' if value_json.t is defined else 'offline' }}"})
    };
    let mut home = TestHome::with_entity("sensor", config(0));

    for payload in [json!({"t": 21}), json!({}), json!({})] {
        assert_eq!(home.value_after("s", payload, "sensor.x"), 21);
    }

    home.add_entity("sensor", config(1));
    assert_eq!(
        (home.value("sensor.x"), home.point("sensor.x").available),
        (json!(21), false)
    );
}

#[test]
fn a_jammed_lock_says_so_until_it_arrives() {
    let mut home = TestHome::with_entity("lock", json!({"stat_t": "s", "cmd_t": "c"}));
    assert_eq!(
        ["JAMMED", "LOCKING", "LOCKED"].map(|state| home.value_after("s", state, "lock.x.jammed")),
        [true, true, false]
    );
}

#[test]
fn a_fan_has_steps() {
    let config = json!({"cmd_t": "c", "pct_cmd_t": "p", "pct_stat_t": "s", "spd_rng_max": 3, "osc_cmd_t": "o",
        "dir_cmd_t": "d", "pr_modes": ["eco"], "pr_mode_cmd_t": "m"});
    let mut home = TestHome::with_entity("fan", config);

    assert_eq!(
        [0, 33, 50, 100].map(|percent| home.command_messages("fan.x.percentage", percent)),
        [["p 0"], ["p 1"], ["p 2"], ["p 3"]]
    );

    // Step 2 of 3 is 66 %. Step 4 is out of range, so the value stays.
    assert_eq!(
        ["2", "4"].map(|step| home.value_after("s", step, "fan.x.percentage")),
        [66, 66]
    );
    // The present value would confirm a command for 50 %, which is also step 2, but not one for 33 %.
    assert!(home.confirms("fan.x.percentage", 50) && !home.confirms("fan.x.percentage", 33));

    assert_eq!(
        [
            home.command_messages("fan.x", true),
            home.command_messages("fan.x.oscillation", true)
        ],
        [["c ON"], ["o oscillate_on"]]
    );
    assert_eq!(
        [
            home.command_messages("fan.x.preset", "eco"),
            home.command_messages("fan.x.direction", "reverse")
        ],
        [["m eco"], ["d reverse"]]
    );
}

#[test]
fn a_valve_is_open_or_has_a_position() {
    let mut home = TestHome::with_entity("valve", json!({"stat_t": "s", "cmd_t": "c", "pl_stop": "HALT"}));
    assert_eq!(
        ["open", "closing", r#"{"state":"closed"}"#].map(|state| home.value_after("s", state, "valve.x")),
        [true, true, false]
    );

    assert_eq!(
        [
            home.command_messages("valve.x", false),
            home.command_messages("valve.x.stop", "stop")
        ],
        [["c CLOSE"], ["c HALT"]]
    );

    home.add_entity(
        "valve",
        json!({"stat_t": "s", "cmd_t": "c", "pos": true, "pos_open": 200}),
    );
    assert_eq!(
        ["50", r#"{"position":20}"#, "opening"].map(|state| home.value_after("s", state, "valve.x.position")),
        [25, 10, 10]
    );
    assert_eq!(home.command_messages("valve.x.position", 40), ["c 80"]);
    assert_eq!(home.devices.skipped(), []);
}

#[test]
fn a_text_has_bounds_and_a_password_no_value() {
    let mut home = TestHome::with_entity(
        "text",
        json!({"stat_t": "s", "cmd_t": "c", "max": 3, "ptrn": "[a-z]+$"}),
    );
    assert_eq!(home.command_messages("text.x", "abc"), ["c abc"]);
    assert!(home.encode("text.x", "abcd").is_err() && home.encode("text.x", "1a").is_err());
    assert_eq!(home.value_after("s", "ab", "text.x"), "ab");

    let mut home = TestHome::with_entity("text", json!({"stat_t": "s", "cmd_t": "c", "mode": "password"}));
    assert_eq!(home.value_after("s", "secret", "text.x"), json!(null));
}

#[test]
fn scenes_sirens_slats_and_air_conditioners_take_commands() {
    for (kind, config, point, value, command) in [
        (
            "scene",
            json!({"cmd_t": "c", "pl_on": "7"}),
            "scene.x",
            json!("activate"),
            "c 7",
        ),
        (
            "siren",
            json!({"cmd_t": "c"}),
            "siren.x",
            json!(true),
            r#"c {"state":"ON"}"#,
        ),
        (
            "siren",
            json!({"cmd_t": "c", "cmd_off_tpl": "{{ value }}!"}),
            "siren.x",
            json!(false),
            "c OFF!",
        ),
        (
            "cover",
            json!({"tilt_cmd_t": "c", "tilt_max": 180}),
            "cover.x.tilt",
            json!(50),
            "c 90",
        ),
        (
            "climate",
            json!({"fan_mode_cmd_t": "c"}),
            "climate.x.fan_mode",
            json!("low"),
            "c low",
        ),
        (
            "climate",
            json!({"hum_cmd_t": "c"}),
            "climate.x.target_humidity",
            json!(45),
            "c 45",
        ),
    ] {
        assert_eq!(
            TestHome::with_entity(kind, config).command_messages(point, value),
            [command]
        );
    }
}

#[test]
fn an_update_compares_its_versions_once_per_message() {
    let mut home = TestHome::with_entity("update", json!({"stat_t": "s", "l_ver_t": "l", "cmd_t": "c"}));
    assert_eq!(home.value_after("s", "1.9.0", "update.x"), json!(null));

    let latest = ["1.10.0", "1.9.0", "1.8.2", "1.9.0-beta", "nightly"];
    assert_eq!(
        latest.map(|version| home.value_after("l", version, "update.x")),
        [true, false, false, false, true]
    );

    // One change each for the installed version, the latest version and the result of their comparison.
    assert_eq!(
        home.send("s", json!({"installed_version": "2", "latest_version": "2"}))
            .len(),
        3
    );
    assert_eq!(
        [home.value("update.x"), home.value("update.x.latest_version")],
        [json!(false), json!("2")]
    );
    assert!(home.points.values().all(|seen| !seen.description.writable));
}

#[test]
fn an_event_has_a_point_for_each_type() {
    let template = |key| format!("{{{{ {{'event_type': value_json.{key}}} | to_json }}}}");
    let config = |key| json!({"stat_t": "s", "evt_typ": ["a", "b"], "val_tpl": template(key)});
    let mut home = TestHome::with_entity("event", config("left"));
    home.send("homeassistant/event/d/y/config", config("right"));

    for fresh in [true, false, true] {
        home.receive("s", br#"{"left":"a","right":"b"}"#, fresh);
    }

    assert_eq!(
        ["x.a", "x.b", "y.a", "y.b"].map(|id| home.point(&format!("event.{id}")).fresh_values.len()),
        [2, 0, 0, 2]
    );
}
