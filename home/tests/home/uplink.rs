//! Tests that a provider does not trust its modules. A fake module sends it outdated messages, and seeded mutations of
//! valid ones. `HOME_TEST_SEEDS` sets the number of seeds.

use hearsay_testing::until_seen;
use rand::{RngExt as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus as Random;
use rumqttc::{Connect, QoS};
use serde_json::{Value, json};

use crate::support::await_match;
use crate::support::house::LEVEL_POINT;
use crate::support::http::history_path;
use crate::support::module::loopback_address;
use crate::support::mqtt::MqttClient;
use crate::support::provider::Provider;

/// The number of mutated messages of each kind for one seed.
const ROUNDS: i64 = 10;

/// Returns a valid message for the topic `live`, with the sequence number `n`. It has the description of a point, its
/// value, a command, and settings in which `key` is the owner's key.
fn live_message(key: &str, n: i64) -> Value {
    let point = json!({ "device": "d", "point": "p", "name": "P", "type": "number", "writable": true, "reports": true,
        "min": 0, "max": 9, "step": 1, "unit": "W", "options": ["x"] });
    let command = json!({ "id": format!("c{n}"), "device": "d", "point": "p", "value": 1, "at": 5, "expires_at": 9,
        "state": "sent", "by": "owner", "reason": "none" });
    let when = json!({ "device": "d", "point": "p", "above": 1 });
    let settings = json!({ "version": n + 1, "labels": { "d": { "name": "D", "room": "R" } },
        "rules": { "r": { "when": when, "then": { "device": "d", "point": "p", "value": 0 } } },
        "keys": { hearsay_service::secret::hash(key): { "name": "owner", "role": "owner", "expires_at": 1_i64 << 50 } } });
    // `boot` identifies the module's start, and `ticks` is its clock. With `full`, the message replaces all points and
    // values. `catalog` is the number of the last earlier message that changed the descriptions of points. A value
    // lists its device, point, value, time and availability.
    json!({ "boot": "b", "n": n, "ticks": 7, "level": 3, "version": n + 1, "connected": true, "writable": true,
        "full": true, "catalog": 0, "removed": [["d", "q"]], "points": [point], "values": [["d", "p", 1, 5, true]],
        "commands": [command], "settings": settings })
}

/// Returns a valid batch with two readings. Each lists its device, point, time and value. `journal` identifies the
/// module's numbering of its readings, of which the batch covers `after + 1..=last`.
fn readings_batch(n: i64) -> Value {
    json!({ "journal": "1", "after": 0, "last": n + 1, "readings": [["d", "p", 2 * n, 1.5], ["d", "p", 2 * n + 1, 2]] })
}

/// Replaces a random part of a message, mostly by an extreme value of its own type.
fn mutate(part: &mut Value, random: &mut Random) {
    let numbers = [
        json!(i64::MIN),
        json!(-1),
        json!(0),
        json!(i64::MAX),
        json!(u64::MAX),
        json!(f64::MAX),
    ];
    let texts = [
        "",
        "\0",
        "a'\"\\\n%",
        "../..",
        &"\u{ffff}".repeat(85),
        &"x".repeat(5000),
    ]
    .map(Value::from);
    let others = [Value::Null, json!(false), json!(0.5), json!("x"), json!([]), json!({})];
    let choice = random.random_range(0..6);
    let index = random.random_range(0..1 << 16);
    let is_replaced = random.random_range(0..12) == 0;

    match part {
        Value::Array(items) if !is_replaced && !items.is_empty() => {
            let index = index % items.len();
            mutate(&mut items[index], random);
        }
        Value::Object(fields) if !is_replaced && !fields.is_empty() => {
            let index = index % fields.len();
            mutate(fields.values_mut().nth(index).unwrap(), random);
        }
        Value::Number(_) if !is_replaced => *part = numbers[choice].clone(),
        Value::String(_) if !is_replaced => *part = texts[choice].clone(),
        _ => *part = others[choice].clone(),
    }
}

/// Returns a message as MessagePack with one or two mutations, and sometimes a random byte.
fn encode_damaged(mut message: Value, random: &mut Random) -> Vec<u8> {
    (0..random.random_range(1..3)).for_each(|_| mutate(&mut message, random));
    let mut bytes = rmp_serde::to_vec(&message).unwrap();
    if random.random_range(0..4) == 0 {
        let at = random.random_range(0..bytes.len());
        bytes[at] = random.random();
    }
    bytes
}

/// Creates a home, and connects to the provider as its module.
fn connect_as_module(provider: &Provider, name: &str) -> MqttClient {
    let created = provider
        .operator
        .expect(201, "POST", "/api/homes", &json!({ "name": name }));
    let mut connect = Connect::new(name);
    connect.set_login(name, created["password"].as_str().unwrap());

    let mut mqtt = MqttClient::connect(loopback_address(provider.url("mqtt")), connect).unwrap();
    mqtt.subscribe(&format!("hearsay/{name}/down"), QoS::AtMostOnce);
    mqtt
}

/// Sends a message, and returns the response as lossy text.
fn request(mqtt: &mut MqttClient, topic: &str, payload: Vec<u8>) -> String {
    mqtt.publish_bytes(topic, payload);
    let is_response = |text: &String| ["seen", "stored", "error"].iter().any(|field| text.contains(field));
    let next = || {
        mqtt.take_messages()
            .into_iter()
            .map(|message| message.payload)
            .find(is_response)
    };
    until_seen("a response", next, Option::is_some).unwrap()
}

/// Sends a message, and waits for the response. Returns whether the provider accepted the message.
fn exchange(mqtt: &mut MqttClient, topic: &str, payload: Vec<u8>) -> bool {
    let response = request(mqtt, topic, payload);

    // The provider may refuse the message, but none of its own parts, such as the database, may fail.
    assert!(!response.contains("not available"), "{topic}: {response}");
    !response.contains("error")
}

#[test]
fn a_module_of_an_older_release_is_refused_until_it_is_upgraded() {
    let provider = Provider::start();
    let mut mqtt = connect_as_module(&provider, "old");
    let key = "k".repeat(40);
    let api = provider.operator.with_key(Some(&key));
    let mut send = |message: &Value| request(&mut mqtt, "hearsay/old/live", rmp_serde::to_vec(message).unwrap());

    let mut of_level_2 = live_message(&key, 0);
    of_level_2["level"] = json!(2);
    let mut without_level = live_message(&key, 0);
    without_level.as_object_mut().unwrap().remove("level");

    for message in [of_level_2, without_level] {
        let response = send(&message);
        let refusal = "the module runs an older release: upgrade it to 0.1.4 or later";
        assert!(response.contains(refusal) && !response.contains("seen"), "{response}");
        assert_eq!(api.status("GET", "/api/session"), 401);
    }

    assert!(send(&live_message(&key, 0)).contains("seen"));
    assert_eq!(api.get("/api/session")["level"], 4);
}

#[test]
fn a_provider_saves_no_guard_that_its_module_would_ignore() {
    let provider = Provider::start();
    let mut mqtt = connect_as_module(&provider, "old");
    let key = "k".repeat(40);
    let api = provider.operator.with_key(Some(&key));
    let mut announce = |level: u32| {
        let mut live = live_message(&key, level.into());
        live["level"] = json!(level);
        live["points"] =
            json!([{ "device": "d", "point": "p", "name": "P", "type": "bool", "writable": true, "reports": true }]);
        assert!(exchange(
            &mut mqtt,
            "hearsay/old/live",
            rmp_serde::to_vec(&live).unwrap()
        ));
    };
    let guard = json!({ "device": "d", "point": "p", "safe": false, "longest": 60_000 });

    announce(3);
    let refusal = api.expect(409, "PUT", "/api/guards/g", &guard);
    assert!(
        refusal["detail"].as_str().unwrap().ends_with("upgrade the module"),
        "{refusal}"
    );
    assert_eq!(api.get("/api/guards"), json!([]));
    api.expect(201, "PUT", "/api/virtual/away", &json!({ "type": "bool" }));

    announce(4);
    api.expect(201, "PUT", "/api/guards/g", &guard);
}

#[test]
fn damaged_messages_get_a_response_and_break_no_route() {
    let seeds = std::env::var("HOME_TEST_SEEDS").map_or(10, |count| count.parse().unwrap());
    let provider = Provider::start();
    let mut neighbour = provider.add_household("a");
    let mut accepted = 0;

    let history = |query| history_path("d", "p", query);
    let paths = [
        "/api/devices",
        "/api/commands",
        "/api/rules",
        "/api/keys",
        "/api/session",
    ]
    .map(str::to_owned);
    let paths = [&paths[..], &[history("&from=0"), history("&from=0&to=5000&step=1000")]].concat();

    for seed in 0..seeds {
        let mut random = Random::seed_from_u64(seed);
        let name = format!("h{seed}");
        let key = format!("key-of-{seed:032}");
        let mut mqtt = connect_as_module(&provider, &name);
        let api = provider.operator.with_key(Some(&key));
        let topic = |kind| format!("hearsay/{name}/{kind}");

        assert!(exchange(
            &mut mqtt,
            &topic("live"),
            rmp_serde::to_vec(&live_message(&key, 0)).unwrap()
        ));
        paths.iter().for_each(|path| drop(api.get(path)));

        for n in 1..=ROUNDS {
            accepted += u64::from(exchange(
                &mut mqtt,
                &topic("live"),
                encode_damaged(live_message(&key, n), &mut random),
            ));
            accepted += u64::from(exchange(
                &mut mqtt,
                &topic("readings"),
                encode_damaged(readings_batch(n), &mut random),
            ));
            for path in &paths {
                let (status, body) = api.send_text("GET", path, "");
                assert!(status < 500, "seed {seed}, round {n}: {path}: {body}");
            }
            let command = json!({ "device": "d", "point": "p", "value": 2 });
            let (status, body) = api.send("PUT", &format!("/api/commands/own{n}"), &command);
            assert!(
                status < 500 || body["title"] == "module not connected",
                "seed {seed}, round {n}: {body}"
            );
        }

        assert_eq!(provider.operator.status("DELETE", &format!("/api/homes/{name}")), 204);
    }

    // Each seed sends 20 mutated messages. Some must be accepted and some refused, or the mutations test little.
    assert!(
        (seeds..19 * seeds).contains(&accepted),
        "{accepted} messages were taken"
    );
    neighbour.devices.report_levels("a-meter", [7]);
    await_match(&json!([7]), || {
        provider.api(&neighbour.module).history("a-meter", LEVEL_POINT)
    });
}
