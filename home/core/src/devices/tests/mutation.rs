//! Fuzzes the translation of MQTT messages with seeded mutations of device descriptions and state reports.

use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus as Rng;
use serde_json::{Value as Json, json};

use super::{PointKind, TestHome, Value, discovery_topic, payload_bytes, shelly, tasmota};

/// Returns the topics and payloads that are mutated: descriptions and reports of Home Assistant's discovery, Tasmota
/// and Shelly.
fn corpus() -> Vec<(String, Json)> {
    let options = json!({"~": "s", "stat_t": "~", "cmd_t": "~/set", "t": "+", "dev": {"ids": ["d"], "name": "D"},
        "avty": [{"t": "s"}, {"t": "up"}],
        "val_tpl": "{{ (value_json.a | float(0) * 2) | round(1) if value else 'é' }}",
        "cmd_tpl": "{% if value %}{{ value }}{% endif %}", "unit_of_meas": "W", "ops": ["2.0", "b"], "min": 1, "max": 9,
        "pl_on": 2, "bri_cmd_t": "b", "bri_stat_t": "up", "bri_scl": 9, "on_cmd_type": "brightness", "exp_aft": 5,
        "clr_temp_cmd_t": "k", "clr_temp_k": true, "min_k": 2000, "pos_t": "up", "set_pos_t": "p", "pos_open": 7,
        "mode_cmd_t": "m", "temp_stat_t": "s"});
    let other_options = json!({"stat_t": "s", "cmd_t": "c", "evt_typ": ["a", "b"], "pct_cmd_t": "p", "pct_stat_t": "up",
        "spd_rng_max": 3, "pos": true, "pl_stop": "S", "ptrn": "#[0-9a-f]+", "max": 9, "l_ver_t": "up"});
    let templated = json!({"schema": "template", "stat_t": "s", "cmd_t": "c", "cmd_on_tpl": "{{ red }}",
        "cmd_off_tpl": "0", "r_tpl": "{{ value_json.a }}", "g_tpl": "1", "b_tpl": "2", "fx_list": ["a"]});
    let date_template = "{{ (strptime('1.2.2026', '%d.%m.%Y') - timedelta(days=value_json.a)).strftime('%F %T') }}";

    let kinds = "sensor binary_sensor switch lock light cover climate number select button device_automation";
    let mut corpus: Vec<_> = kinds
        .split(' ')
        .map(|kind| (discovery_topic(kind), options.clone()))
        .collect();
    corpus.extend(
        "event fan valve text scene update siren"
            .split(' ')
            .map(|kind| (discovery_topic(kind), other_options.clone())),
    );

    let components = json!({"x": {"p": "sensor", "name": "X"}, "y": {"p": "light", "schema": "json", "cmd_t": "c"}});
    let shelly_status = json!({"cct:0": {"output": true, "brightness": 5, "ct": 3000}, "input:0": {"state": null},
        "cover:0": {"state": "open", "current_pos": 9}, "rgb:0": {"rgb": [1, 2, 3]}});
    let press = json!({"component": "input:0", "event": "long_push"});
    let others = [
        (
            "homeassistant/device/d/config",
            json!({"stat_t": "s", "cmps": components}),
        ),
        (
            "tasmota/discovery/d/config",
            tasmota::config(&json!({"rl": [1, 2, 3, 3], "lt_st": 5, "sho": [1], "swc": [0, 1]})),
        ),
        (
            "tasmota/discovery/d/sensors",
            json!({"sn": {"x": 1, "ENERGY": {"Power": [1, 2]}}}),
        ),
        (
            "tele/strip/STATE",
            json!({"POWER1": "ON", "Dimmer": 5, "HSBColor": "1,2,3"}),
        ),
        ("tele/strip/SENSOR", json!({"x": 2, "ENERGY": {"Power": [3, 4]}})),
        ("tele/strip/LWT", json!("Online")),
        // The argument of `status_answer` is the power of one switch, in watts.
        (shelly::ANSWER_TOPIC, shelly::status_answer(1)),
        ("hearsay/shelly/other/rpc", shelly::status_answer(2)),
        (
            "hearsay/shelly/third/rpc",
            json!({"src": "third", "result": shelly_status}),
        ),
        (
            "third/events/rpc",
            json!({"method": "NotifyEvent", "params": {"events": [press]}}),
        ),
        ("s", json!({"a": 1, "state": "ON"})),
        ("up", json!("online")),
        ("up", json!(3)),
        (
            "s",
            json!({"color_mode": "xy", "color": {"x": 0.3, "y": 0.4}, "event_type": "a", "latest_version": "1.2"}),
        ),
        ("homeassistant/light/d/t/config", templated),
        (
            "homeassistant/light/d/j/config",
            json!({"schema": "json", "stat_t": "s", "cmd_t": "c", "sup_clrm": ["xy"]}),
        ),
        (
            "homeassistant/sensor/d/t/config",
            json!({"stat_t": "s", "val_tpl": date_template}),
        ),
        (
            "homeassistant/switch/e/x/config",
            json!({"cmd_t": "c", "uniq_id": "e", "dev": {"ids": "d", "cns": [["mac", "1"]]}}),
        ),
        ("other/switch/e/x/config", json!({"cmd_t": "c"})),
        // This page lists all seven of the Shelly's dynamic components.
        (shelly::ANSWER_TOPIC, shelly::page_answer(0..7, 7)),
        (shelly::ANSWER_TOPIC, shelly::config_answer()),
        (
            shelly::ANSWER_TOPIC,
            json!({"id": 2, "src": "s", "error": {"code": 1, "message": "m"}}),
        ),
    ];
    corpus.extend(others.map(|(topic, payload)| (topic.to_owned(), payload)));

    corpus
}

/// Replaces one random part of a JSON value with an odd value, or inserts a special character into one of its strings.
fn mutate(json: &mut Json, rng: &mut Rng) {
    let pick = rng.random_range(0..1000);

    match json {
        Json::Object(object) if pick % 10 > 0 && !object.is_empty() => {
            let index = rng.random_range(0..object.len());
            mutate(object.values_mut().nth(index).unwrap(), rng);
        }
        Json::Array(items) if pick % 4 > 0 && !items.is_empty() => {
            let index = rng.random_range(0..items.len());
            mutate(&mut items[index], rng);
        }
        Json::String(text) if pick % 4 > 0 => {
            let at = text.floor_char_boundary(rng.random_range(0..=text.len()));
            let signs: Vec<_> = "{}[]()'\\|.%#*-+~/0é \0".chars().collect();
            text.insert(at, signs[rng.random_range(0..signs.len())]);
        }
        _ => {
            let odd = json!([
                null,
                true,
                0,
                -1,
                0.5,
                1e308,
                -1e308,
                1e-308,
                "",
                "nan",
                "#",
                "€".repeat(99),
                [],
                {}
            ]);
            *json = odd[rng.random_range(0..14)].clone();
        }
    }
}

#[test]
fn mutated_messages_keep_the_invariants() {
    let corpus = corpus();
    let mut rng = Rng::seed_from_u64(31);
    let mut home = TestHome::default();
    let mut commands = 0;
    // The second number applies in a full-size test run.
    let rounds = hearsay_testing::size(3000, 6000);
    for round in 0..rounds {
        let (topic, mut payload) = corpus[rng.random_range(0..corpus.len())].clone();
        for _ in 0..rng.random_range(0..5) {
            mutate(&mut payload, &mut rng);
        }
        let mut payload = payload_bytes(&payload);
        if rng.random_range(0..10) == 0 {
            payload.truncate(rng.random_range(0..=payload.len()));
            payload.push(rng.random());
        }
        // A message that is not fresh counts as a replay of an earlier one.
        let fresh: bool = rng.random();
        home.receive(&topic, &payload, fresh);

        // Every 20th round, encode a command for each writable point.
        for (&handle, seen) in home
            .points
            .iter()
            .filter(|(_, seen)| seen.description.writable && round % 20 == 0)
        {
            let point = &seen.description;
            let color = (point.kind == PointKind::Text).then(|| "#80ff00".to_owned());
            let option = point.options.first().cloned().or(color).map(Value::Text);
            let value = option.or(point.max.map(Value::Number)).unwrap_or(Value::Bool(true));
            for message in home
                .devices
                .encode(handle, &value)
                .into_iter()
                .flat_map(|encoded| encoded.messages)
            {
                assert!(!message.topic.is_empty() && !message.topic.contains(['+', '#', '\0']));
                commands += 1;
            }
        }

        if round % 200 == 0 {
            // 500 bytes is `limits::REASON_BYTES_MAX`.
            assert!(home.devices.skipped().iter().all(|(_, reason)| reason.len() <= 500));
            assert_eq!(home.restart().point_ids(), home.point_ids());
        }
    }

    // Guards against a run in which so few points are writable that the check of commands means little.
    assert!(commands > hearsay_testing::size(500, 1000), "{commands}");

    while let Some(device) = home.points.values().next().map(|seen| seen.description.device.clone()) {
        let mut changes = Vec::new();
        // The call returns the topics whose retained messages would bring the device back.
        assert!(!home.devices.forget_device(&device, &mut changes).is_empty());
        home.apply_changes(&changes);
    }
    assert!(home.restart().points.is_empty());
}
