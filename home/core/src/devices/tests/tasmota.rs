//! Tests the discovery of devices with the Tasmota firmware, which describe themselves in a `config` and a `sensors`
//! message.
//!
//! The short keys are Tasmota's own. `rl` lists the relays (1 is a switch, 2 a light, 3 half of a shutter), `lt_st` is
//! the number of a light's channels, `so` holds the `SetOption` flags by number, `t` is the setting `Topic`, and `ft`
//! is `FullTopic`, the pattern of all topics.

use serde_json::{Value as Json, json};

use super::{Publish, TestHome};

const CONFIG_TOPIC: &str = "tasmota/discovery/02BB00000001/config";
const SENSORS_TOPIC: &str = "tasmota/discovery/02BB00000001/sensors";

/// Returns the `config` message of a power strip with one relay, with the fields in `changes` added or replaced.
pub(super) fn config(changes: &Json) -> Json {
    let mut config = json!({"dn": "Strip", "fn": ["Strip", "Fan", null], "hn": "host", "t": "strip",
        "ft": "%prefix%/%topic%/", "tp": ["cmnd", "stat", "tele"], "onln": "Online", "ofln": "Offline",
        "state": ["OFF", "ON"], "rl": [1, 0], "lt_st": 0, "lk": 1, "so": {"4": 0}});
    config
        .as_object_mut()
        .unwrap()
        .extend(changes.as_object().unwrap().clone());
    config
}

/// Returns a home that has discovered the device of `config(changes)`.
fn discovered_home(changes: &Json) -> TestHome {
    let mut home = TestHome::default();
    home.send(CONFIG_TOPIC, config(changes));
    home
}

#[test]
fn topics_and_words_are_the_devices_own() {
    let mut home = discovered_home(
        &json!({"ft": "%hostname%/%id%/%topic%/%prefix%", "tp": ["do", "did", "is"],
        "state": ["AUS", "AN"], "onln": "da"}),
    );

    assert_eq!(
        home.command_messages("switch.1", true),
        ["host/02BB00000001/strip/do/Power1 AN"]
    );
    assert_eq!(
        home.value_after("host/02BB00000001/strip/did/POWER", "AN", "switch.1"),
        true
    );
    home.send("host/02BB00000001/strip/is/LWT", "da");
    assert!(home.point("switch.1").available);
}

#[test]
fn each_relay_reads_its_own_key() {
    let mut home = discovered_home(&json!({"rl": [1, 1, 2, 3, 3], "lt_st": 1}));
    let points = ["switch.1", "switch.2", "light.3", "light.3.brightness"];
    assert_eq!(
        points.map(|id| home.point(id).description.name.clone()),
        ["Switch 1", "Fan", "Light 3", "Brightness"]
    );

    home.send(
        "tele/strip/STATE",
        json!({"POWER1": "ON", "POWER2": "OFF", "POWER3": "ON", "Dimmer": 8}),
    );
    home.send("stat/strip/STATUS11", json!({"StatusSTS": {"POWER3": "OFF"}}));
    assert_eq!(json!(points.map(|id| home.value(id))), json!([true, false, false, 8]));

    assert_eq!(home.command_messages("switch.2", true), ["cmnd/strip/Power2 ON"]);
}

#[test]
fn results_may_come_on_the_topic_of_their_command() {
    let mut home = discovered_home(&json!({"rl": [2], "lt_st": 1, "so": {"4": 1}}));
    assert_eq!(
        home.value_after("stat/strip/POWER", json!({"POWER": "ON"}), "light.1"),
        true
    );
    assert_eq!(
        home.value_after("stat/strip/STATE", json!({"POWER": "OFF"}), "light.1"),
        false
    );
    assert_eq!(
        home.value_after(
            "stat/strip/DIMMER",
            json!({"POWER": "ON", "Dimmer": 30}),
            "light.1.brightness"
        ),
        30
    );
    assert_eq!(home.value("light.1"), true);
}

#[test]
fn separate_lights_have_separate_dimmers() {
    // With `SetOption68`, each channel is a light of its own.
    let channels = discovered_home(&json!({"rl": [2, 2], "lt_st": 2, "so": {"68": 1}}));
    assert_eq!(
        channels.command_messages("light.2.brightness", 5),
        ["cmnd/strip/Channel2 5"]
    );

    // With `lk` 0, colour and white are two separate lights.
    let split = discovered_home(&json!({"rl": [1, 2, 2], "lt_st": 5, "lk": 0}));
    assert_eq!(
        split.command_messages("light.3.brightness", 5),
        ["cmnd/strip/Dimmer2 5"]
    );
}

#[test]
fn a_device_is_asked_once_when_it_is_online_whichever_message_is_first() {
    let request = [Publish {
        topic: "cmnd/strip/STATE".to_owned(),
        payload: String::new(),
    }];
    let mut home = TestHome::default();

    // The message is not fresh, as when the broker replays a retained one.
    let fresh = false;
    home.receive("tele/strip/LWT", b"Online", fresh);
    home.send(CONFIG_TOPIC, config(&json!({"rl": [1, 1]})));
    assert_eq!(std::mem::take(&mut home.state_requests), request);

    home.send("tele/strip/LWT", "Offline");
    home.send("tele/strip/LWT", "Online");
    assert_eq!(home.state_requests, request);

    assert_eq!(home.restart().devices.state_requests(), request);
}

#[test]
fn a_device_in_deep_sleep_stays_available() {
    // `dslp` announces that the device sleeps between its reports.
    let mut home = discovered_home(&json!({"dslp": 1}));
    home.send("tele/strip/LWT", "Offline");
    assert!(home.point("switch.1").available);
}

#[test]
fn sensors_are_nested_and_have_units() {
    let mut home = TestHome::default();
    let sample = json!({"Time": "x", "TempUnit": "F", "DS18B20-1": {"Id": "0A", "Temperature": 70.5},
        "ENERGY": {"Power": [3, 4], "Factor": 0.5}, "ANALOG": {"CTEnergy1": {"Current": 2}}, "SDS": {"PM2.5": 9}});

    home.send(SENSORS_TOPIC, json!({"sn": sample}));
    assert!(home.points.is_empty() && home.skip_reason(SENSORS_TOPIC).contains("config"));

    home.send(CONFIG_TOPIC, config(&json!({"rl": [0]})));
    assert_eq!(home.restart().points.len(), 6);
    for (id, name, unit, value) in [
        ("DS18B20-1.Temperature", "DS18B20-1 Temperature", Some("°F"), 70.5),
        ("ENERGY.Power.1", "Power 2", Some("W"), 4.0),
        ("ENERGY.Factor", "Factor", None, 0.5),
        ("ANALOG.CTEnergy1.Current", "ANALOG CTEnergy1 Current", Some("A"), 2.0),
        ("SDS.PM2.5", "SDS PM2.5", Some("µg/m³"), 9.0),
    ] {
        let seen = home.point(&format!("sensor.{id}"));
        assert_eq!(
            (&*seen.description.name, seen.description.unit.as_deref()),
            (name, unit)
        );
        assert_eq!((json!(seen.value).as_f64(), seen.fresh_values.len()), (Some(value), 0));
    }

    let power = "sensor.ENERGY.Power.0";
    assert_eq!(
        home.value_after(
            "stat/strip/STATUS10",
            json!({"StatusSNS": {"ENERGY": {"Power": [7]}}}),
            power
        ),
        7
    );
    assert_eq!(home.send(SENSORS_TOPIC, json!({"sn": sample})), []);
    assert_eq!(
        home.value_after("tele/strip/SENSOR", json!({"ENERGY": {"Power": [null]}}), power),
        Json::Null
    );
}

#[test]
fn sensors_follow_the_config_and_are_forgotten_with_it() {
    let mut home = discovered_home(&json!({}));
    home.send(SENSORS_TOPIC, json!({"sn": {"A": {"B": 1}}}));

    home.send(CONFIG_TOPIC, config(&json!({"t": "new"})));
    assert_eq!(
        home.value_after("tele/new/SENSOR", json!({"A": {"B": 2}}), "sensor.A.B"),
        2
    );

    home.send(CONFIG_TOPIC, "");
    assert!(home.points.is_empty());

    home.send(CONFIG_TOPIC, config(&json!({})));
    let mut changes = Vec::new();
    assert_eq!(
        home.devices.forget_device("02BB00000001", &mut changes),
        [CONFIG_TOPIC, SENSORS_TOPIC]
    );
    home.apply_changes(&changes);
    assert!(home.points.is_empty() && home.saved.is_empty() && home.devices.state_requests().is_empty());
}

#[test]
fn commands_have_a_prefix_even_if_the_full_topic_has_none() {
    let mut home = discovered_home(&json!({"ft": "house/%topic%/"}));
    assert_eq!(home.command_messages("switch.1", true), ["house/strip/cmnd/Power1 ON"]);
    assert_eq!(
        home.value_after("house/strip/RESULT", json!({"POWER": "ON"}), "switch.1"),
        true
    );
}

#[test]
fn a_sensor_without_a_reading_in_the_sample_still_gets_its_point() {
    let mut home = discovered_home(&json!({"rl": [0]}));
    home.send(
        SENSORS_TOPIC,
        json!({"sn": {"DHT11": {"Temperature": null, "Note": null}, "TempUnit": "C"}}),
    );
    assert_eq!(home.point_ids(), ["02BB00000001/sensor.DHT11.Temperature"]);
    assert_eq!(
        home.value_after(
            "tele/strip/SENSOR",
            json!({"DHT11": {"Temperature": 17}}),
            "sensor.DHT11.Temperature"
        ),
        17
    );
}

#[test]
fn a_meter_may_report_fewer_phases_than_it_announced() {
    let mut home = discovered_home(&json!({}));
    home.send(SENSORS_TOPIC, json!({"sn": {"ENERGY": {"Power": [0, 0, 0]}}}));
    assert_eq!(
        home.value_after(
            "tele/strip/SENSOR",
            json!({"ENERGY": {"Power": 310}}),
            "sensor.ENERGY.Power.0"
        ),
        310
    );
    assert_eq!(home.value("sensor.ENERGY.Power.1"), 0);
}

#[test]
fn a_level_turns_the_light_on_even_if_the_device_would_not() {
    // With `SetOption20`, a new level does not turn the light on.
    let home = discovered_home(&json!({"rl": [2], "lt_st": 1, "so": {"20": 1}}));
    assert_eq!(
        home.command_messages("light.1.brightness", 5),
        ["cmnd/strip/Dimmer 5", "cmnd/strip/Power1 ON"]
    );
}

#[test]
fn lights_with_two_whites_have_a_colour_temperature() {
    // `SetOption82` narrows the range to 200 to 380 mireds.
    let mut bulb = discovered_home(&json!({"rl": [2], "lt_st": 5, "so": {"82": 1}}));
    assert_eq!(
        bulb.value_after(
            "stat/strip/RESULT",
            json!({"POWER": "ON", "CT": 320}),
            "light.1.color_temp"
        ),
        320
    );
    assert_eq!(bulb.command_messages("light.1.color_temp", 250), ["cmnd/strip/CT 250"]);
    assert_eq!(bulb.point("light.1.color_temp").description.max, Some(380.0));

    for (changes, expected) in [
        (json!({"rl": [2], "lt_st": 2}), vec!["light.1.color_temp"]),
        (json!({"rl": [2], "lt_st": 4}), vec![]),
        (json!({"rl": [2, 2], "lt_st": 5, "lk": 0}), vec!["light.2.color_temp"]),
        (json!({"rl": [2, 2], "lt_st": 2, "so": {"68": 1}}), vec![]),
    ] {
        let ids = discovered_home(&changes).point_ids();
        // The first 13 bytes of an id are the MAC address and a slash.
        let found: Vec<_> = ids
            .iter()
            .filter(|id| id.ends_with("temp"))
            .map(|id| &id[13..])
            .collect();
        assert_eq!(found, expected, "{changes}");
    }
}

#[test]
fn two_relays_make_a_shutter_which_may_be_inverted() {
    // `sho` holds the options of each shutter. Their lowest bit inverts the position.
    let mut home = discovered_home(&json!({"rl": [3, 3, 3, 3], "sho": [0, 5]}));
    assert_eq!((home.points.len(), home.devices.skipped()), (4, vec![]));

    assert_eq!(
        home.value_after(
            SENSORS_TOPIC,
            json!({"sn": {"Shutter1": {"Position": 12}}}),
            "cover.1.position"
        ),
        12
    );
    assert_eq!(
        home.value_after(
            "stat/strip/RESULT",
            json!({"Shutter2": {"Position": 30}}),
            "cover.2.position"
        ),
        70
    );

    assert_eq!(
        home.command_messages("cover.1.position", 0),
        ["cmnd/strip/ShutterPosition1 0"]
    );
    assert_eq!(
        home.command_messages("cover.2.position", 10),
        ["cmnd/strip/ShutterPosition2 90"]
    );
    assert_eq!(home.command_messages("cover.1", "open"), ["cmnd/strip/ShutterOpen1 "]);
    assert_eq!(home.command_messages("cover.2", "stop"), ["cmnd/strip/ShutterStop2 "]);
}

#[test]
fn a_detached_switch_has_a_state_or_an_event() {
    // `swc` holds the `SwitchMode` of each switch: 1 has a state, 0 toggles, 13 sends pulses, and -1 gives no point.
    let mut home = discovered_home(&json!({"rl": [0], "swc": [1, 0, 13, -1], "swn": ["Gate", null, null, null]}));
    assert_eq!(home.points.len(), 3);

    assert_eq!(
        home.value_after(
            SENSORS_TOPIC,
            json!({"sn": {"Gate": "OFF", "Switch3": "ON"}}),
            "input.1"
        ),
        false
    );
    assert_eq!(
        home.value_after("stat/strip/RESULT", json!({"Gate": {"Action": "ON"}}), "input.1"),
        true
    );
    assert_eq!(
        home.value_after(
            "stat/strip/RESULT",
            json!({"Switch2": {"Action": "TOGGLE"}}),
            "input.2.toggle"
        ),
        true
    );
    assert_eq!(
        (home.value("input.3"), home.point("input.3").description.off_delay),
        (Json::Null, Some(1000))
    );
}

#[test]
fn a_detached_button_has_an_event_for_each_kind_of_press() {
    // Without `SetOption73` a button is not detached, so the only point is the relay.
    assert_eq!(discovered_home(&json!({"btn": [1]})).points.len(), 1);

    let mut home = discovered_home(&json!({"btn": [0, 1], "so": {"73": 1}, "state": ["AUS", "AN", "UM", "LANG"]}));
    home.send("stat/strip/RESULT", json!({"Button2": {"Action": "LANG"}}));
    assert_eq!(
        ["button.2.hold", "button.2.single"].map(|id| home.point(id).fresh_values.len()),
        [1, 0]
    );
}

#[test]
fn a_probe_that_vanishes_from_the_reports_is_unavailable_until_it_returns() {
    let [first, second] = ["sensor.DS18B20-1.Temperature", "sensor.DS18B20-2.Temperature"];
    let both = json!({"DS18B20-1": {"Temperature": 4}, "DS18B20-2": {"Temperature": 18}});
    let mut home = discovered_home(&json!({}));
    home.send(SENSORS_TOPIC, json!({"sn": both}));
    home.send("tele/strip/LWT", "Online");

    for rest in [
        json!({"DS18B20-1": {"Temperature": 4}}),
        json!({"DS18B20-1": {"Temperature": 4}, "DS18B20-2": {}}),
    ] {
        // A sensor becomes unavailable when it is missing from three successive reports.
        for _ in 0..3 {
            assert!(home.point(second).available);
            home.send("tele/strip/SENSOR", rest.clone());
        }
        home.send("tele/strip/LWT", "Online");
        assert!(home.point(first).available && !home.point(second).available);
        assert_eq!(home.value(second), Json::Null);
        assert!(
            home.skip_reason(SENSORS_TOPIC)
                .contains("DS18B20-2.Temperature is missing")
        );

        home.send("tele/strip/SENSOR", both.clone());
        assert!(home.point(second).available && home.devices.skipped().is_empty());
    }
}

#[test]
fn messages_between_the_reports_of_all_sensors_make_none_of_them_missing() {
    let mut home = discovered_home(&json!({}));
    home.send(
        SENSORS_TOPIC,
        json!({"sn": {"DS18B20": {"Temperature": 4}, "SML": {"Power": 1, "Total": 2, "Export": 3}}}),
    );
    home.send("tele/strip/LWT", "Online");

    for _ in 0..5 {
        home.send("tele/strip/SENSOR", json!({"SML": {"Power": 7}}));
        home.send("tele/strip/SENSOR", json!({"ZbReceived": {"0x1234": {"Power": 1}}}));
        home.send("tele/strip/SENSOR", json!({"PN532": {"UID": "94D8FC5F"}}));
    }
    assert!(home.points.values().all(|point| point.available));
}
