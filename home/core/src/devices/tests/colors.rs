//! Tests the conversion of colours to and from the colour space of each lamp.

use serde_json::{Value as Json, json};

use super::{TestHome, discovery_topic, shelly, tasmota};

/// The id of the colour point of the test's lamp.
const COLOR_POINT: &str = "light.x.color";

/// Returns a home with a lamp of the JSON schema, which supports a colour temperature and the colour mode `mode`.
fn home_with_lamp(mode: &str) -> TestHome {
    TestHome::with_entity(
        "light",
        json!({"schema": "json", "stat_t": "s", "cmd_t": "c", "sup_clrm": ["color_temp", mode]}),
    )
}

/// Returns the field `color` of the command that sets the lamp to this colour.
fn sent_color(home: &TestHome, color: &str) -> Json {
    // The first two bytes are the topic `c` and a space.
    serde_json::from_str::<Json>(&home.command_messages(COLOR_POINT, color)[0][2..]).unwrap()["color"].take()
}

#[test]
fn a_colour_is_sent_in_the_space_of_the_lamp() {
    for (mode, expected) in [
        ("rgb", json!({"r": 255, "g": 128, "b": 0})),
        ("rgbw", json!({"r": 255, "g": 128, "b": 0, "w": 0})),
        ("rgbww", json!({"r": 255, "g": 128, "b": 0, "c": 0, "w": 0})),
        ("hs", json!({"h": 30.118, "s": 100})),
        ("xy", json!({"x": 0.611, "y": 0.375})),
    ] {
        let home = home_with_lamp(mode);
        assert_eq!(sent_color(&home, "#FF8000"), expected);
        assert_eq!(home.encode(COLOR_POINT, "#000000").is_ok(), mode.starts_with("rgb"));
        assert!(
            ["red", "#f80", "#+f8000", "#ff800é"]
                .iter()
                .all(|&text| home.encode(COLOR_POINT, text).is_err())
        );
    }
}

#[test]
fn a_rounded_report_confirms_but_another_colour_does_not() {
    // The lamp rounds each number that it reports down to a multiple of 1 / `steps`.
    for (mode, steps) in [
        ("rgb", 1.0),
        ("rgbw", 1.0),
        ("rgbww", 1.0),
        ("hs", 1.0),
        ("xy", 65535.0),
    ] {
        let mut home = home_with_lamp(mode);
        for n in 0..256_usize {
            // The two colours differ by 64 in one channel.
            let [wanted, other] = [0, 64].map(|change| {
                let mut channels = [255, (n % 16 * 17) ^ change, n / 16 * 17];
                channels.rotate_left(n % 3);
                format!("#{:02x}{:02x}{:02x}", channels[0], channels[1], channels[2])
            });

            let mut color = sent_color(&home, &wanted);
            for number in color.as_object_mut().unwrap().values_mut() {
                *number = json!((number.as_f64().unwrap() * steps).floor() / steps);
            }
            home.send("s", json!({"color_mode": mode, "color": color}));

            assert!(
                home.confirms(COLOR_POINT, &*wanted) && !home.confirms(COLOR_POINT, other),
                "{mode} {wanted}"
            );
        }
    }
}

#[test]
fn a_lamp_has_a_colour_or_a_temperature() {
    let mut home = home_with_lamp("hs");
    for (mode, expected) in [("hs", json!(["#00ff00", null])), ("color_temp", json!([null, 300]))] {
        home.send(
            "s",
            json!({"color_mode": mode, "color": {"h": 120, "s": 100}, "color_temp": 300}),
        );
        assert_eq!(
            json!([home.value(COLOR_POINT), home.value("light.x.color_temp")]),
            expected
        );
    }

    home.send("s", json!({"color_mode": "hs", "color": {"h": 400, "s": 100}}));
    assert!(home.skip_reason(&discovery_topic("light")).contains("not a colour"));
}

#[test]
fn a_basic_light_has_topics_for_its_colour() {
    let template = "{{ '%02x-%02x-%02x' % (red, green, blue) }}";
    let mut home = TestHome::with_entity(
        "light",
        json!({"cmd_t": "c", "rgb_cmd_t": "r", "rgb_stat_t": "s", "rgb_cmd_tpl": template}),
    );
    assert_eq!(home.command_messages(COLOR_POINT, "#102030"), ["r 10-20-30", "c ON"]);
    assert_eq!(home.value_after("s", "16, 32, 48", COLOR_POINT), "#102030");
    assert!(!home.confirms(COLOR_POINT, "#204060"));

    home.add_entity("light", json!({"cmd_t": "c", "hs_cmd_t": "h"}));
    assert_eq!(home.command_messages(COLOR_POINT, "#0000ff"), ["h 240,100", "c ON"]);

    home.add_entity("light", json!({"cmd_t": "c", "hs_cmd_t": "h", "hs_cmd_tpl": "{{"}));
    assert_eq!(home.point_ids(), ["d/light.x"]);
    assert!(
        home.skip_reason(&discovery_topic("light"))
            .contains("hs_command_template")
    );
}

#[test]
fn a_template_light_gets_only_what_is_set() {
    let part = |index| format!("{{{{ value.split(',')[{index}] }}}}");
    let config = json!({"schema": "template", "cmd_t": "c", "stat_t": "s", "cmd_off_tpl": "off", "fx_list": ["fire"],
        "cmd_on_tpl": "on,{{ brightness }},{{ color_temp }},{{ green }},{{ hue }},{{ effect }}", "stat_tpl": part(0),
        "bri_tpl": part(1), "clr_temp_tpl": part(2), "r_tpl": part(3), "g_tpl": part(4), "b_tpl": part(5)});
    let mut home = TestHome::with_entity("light", config);
    home.send("s", "on,102,250,0,255,0");

    for (point, value, command) in [
        ("light.x", json!(true), "c on,,,,,"),
        ("light.x.brightness", json!(40), "c on,102,,,,"),
        ("light.x.color_temp", json!(250), "c on,,250,,,"),
        (COLOR_POINT, json!("#00ff00"), "c on,,,255,120,"),
    ] {
        assert_eq!(home.value(point), value);
        assert_eq!(home.command_messages(point, value), [command]);
    }
    assert_eq!(
        [
            home.command_messages("light.x", false),
            home.command_messages("light.x.effect", "fire")
        ],
        [["c off"], ["c on,,,,,fire"]]
    );
}

#[test]
fn a_tasmota_keeps_its_brightness() {
    let mut home = TestHome::default();
    let point = "light.1.color";
    home.send(
        "tasmota/discovery/d/config",
        tasmota::config(&json!({"rl": [2], "lt_st": 5})),
    );

    assert!(
        home.command_messages(point, "#ff8000")[0]
            .ends_with("/Backlog NoDelay;Power1 ON;NoDelay;HsbColor1 30;NoDelay;HsbColor2 100")
    );
    assert_eq!(
        home.value_after("tele/strip/STATE", json!({"HSBColor": "30,100,40"}), point),
        "#ff8000"
    );
    assert_eq!(
        home.value_after("tele/strip/STATE", json!({"HSBColor": "30,100,0"}), point),
        Json::Null
    );
}

#[test]
fn a_shelly_changes_its_mode() {
    let mut home = shelly::home_with_components(&json!({"rgb:0": {"output": true, "rgb": [1, 2, 3]},
        "rgbcct:0": {"output": true, "mode": "cct", "ct": 4000, "rgb": [255, 0, 0]}}));
    let points = ["rgb.0.color", "rgbcct.0.color", "rgbcct.0.color_temp"];
    // A colour temperature is in mireds, and 4000 K are 250 mireds.
    assert_eq!(json!(points.map(|id| home.value(id))), json!(["#010203", null, 250]));

    let expected = json!(["RGBCCT.Set", {"id": 0, "on": true, "mode": "rgb", "rgb": [0, 16, 255]}]);
    assert_eq!(shelly::rpc_call(&home, points[1], "#0010ff"), expected);

    home.send(
        "barn/door/status/rgbcct:0",
        json!({"mode": "rgb", "ct": 4000, "rgb": [0, 16, 255]}),
    );
    assert_eq!(
        json!(points.map(|id| home.value(id))),
        json!(["#010203", "#0010ff", null])
    );
}
