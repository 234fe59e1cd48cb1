//! Tests the REST API of a module: bad requests, limits, the routes that need no key, and the agreement between the
//! routes and their OpenAPI description.

use std::collections::BTreeSet;

use hearsay_testing::until_seen;
use serde_json::{Value, json};

use crate::support::house::{LEVEL_POINT, POWER_POINT, start_house, switch_command, switch_on};
use crate::support::http::ApiClient;
use crate::support::module::Module;
use crate::support::{assert_json_matches, await_match, column, items};

/// Returns a copy of an object with one field replaced.
fn with_field(object: &Value, field: &str, value: Value) -> Value {
    let mut object = object.clone();
    object[field] = value;
    object
}

#[test]
fn bad_commands_name_their_field() {
    let (module, mut devices) = start_house();
    let api = &module.api;
    devices.describe(
        "oven",
        "number.heat",
        json!({ "cmd_t": "oven/heat/set", "min": 50, "max": 250 }),
    );
    devices.describe(
        "oven",
        "select.mode",
        json!({ "cmd_t": "oven/mode/set", "options": ["bake", "grill"] }),
    );

    let on = switch_command("lamp", true);
    let oven = |point: &str, value: Value| json!({ "device": "oven", "point": point, "value": value });
    let wrong = [
        ("value", with_field(&on, "value", json!("true"))),
        ("value", with_field(&on, "value", json!(1))),
        ("value", with_field(&on, "value", Value::Null)),
        ("value", with_field(&on, "value", json!([true]))),
        ("value", json!({ "device": "lamp", "point": POWER_POINT })),
        ("value", oven("number.heat", json!(49.5))),
        ("value", oven("number.heat", json!(251))),
        ("value", oven("number.heat", json!("100"))),
        ("value", oven("select.mode", json!("steam"))),
        ("device", with_field(&on, "device", json!(7))),
        ("point", json!({ "device": "meter", "point": LEVEL_POINT, "value": 1 })),
        ("expires_at", with_field(&on, "expires_at", json!(api.now() + 600_000))),
        ("expires_at", with_field(&on, "expires_at", json!(i64::MAX))),
        ("expires_at", with_field(&on, "expires_at", json!("soon"))),
        ("expires", with_field(&on, "expires", json!(1))),
    ];

    for (field, command) in wrong {
        api.assert_refuses(field, "PUT", "/api/commands/c1", &command);
    }
    for id in ["Upper", "a.b", "a%20b", &"a".repeat(65)] {
        api.assert_refuses("id", "PUT", &format!("/api/commands/{id}"), &on);
    }
    for body in ["", "{", "[]", "null"] {
        assert_eq!(api.send_text("PUT", "/api/commands/c1", body).0, 400, "{body:?}");
    }
    api.expect(
        404,
        "PUT",
        "/api/commands/c1",
        &with_field(&on, "point", json!("switch.absent")),
    );
    assert_eq!(api.get("/api/commands"), json!([]));

    let past = api.expect(
        201,
        "PUT",
        "/api/commands/past",
        &with_field(&on, "expires_at", json!(0)),
    );
    assert!(past["state"] == "expired" && past["reason"].is_string(), "{past}");
    api.expect(201, "PUT", "/api/commands/c1", &oven("number.heat", json!(250)));
    let command = api.expect(
        201,
        "PUT",
        &format!("/api/commands/{}", "a".repeat(64)),
        &oven("select.mode", json!("bake")),
    );
    // The default deadline is 10 s ahead.
    assert_eq!(command["expires_at"], command["at"].as_i64().unwrap() + 10_000);
    assert_eq!(devices.await_commands(2), ["oven/heat/set 250", "oven/mode/set bake"]);
}

#[test]
fn bad_settings_name_their_field() {
    let (module, _devices) = start_house();
    let api = &module.api;
    // The snapshot has the devices, commands, rules and keys.
    let before = api.snapshot();

    for field in ["name", "room"] {
        // 256 bytes, one more than a text may have.
        api.assert_refuses(field, "PATCH", "/api/devices/lamp", &json!({ field: "ä".repeat(128) }));
        api.assert_refuses(field, "PATCH", "/api/devices/lamp", &json!({ field: 5 }));
    }
    api.assert_refuses(
        "floor",
        "PATCH",
        "/api/devices/lamp",
        &json!({ "room": "Hall", "floor": 1 }),
    );

    let keys = [
        ("name", json!({ "name": "Mia/Smith", "role": "member" })),
        ("name", json!({ "name": "", "role": "member" })),
        ("role", json!({ "name": "mia", "role": "admin" })),
        ("role", json!({ "name": "mia" })),
        ("devices", json!({ "name": "gus", "role": "guest" })),
        (
            "devices",
            json!({ "name": "mia", "role": "member", "devices": ["lamp"] }),
        ),
        (
            "expires_at",
            json!({ "name": "mia", "role": "member", "expires_at": "never" }),
        ),
    ];
    for (field, key) in keys {
        api.assert_refuses(field, "POST", "/api/keys", &key);
    }

    let point = json!({ "device": "meter", "point": LEVEL_POINT });
    let then = switch_command("lamp", true);
    let when = with_field(&point, "above", json!(5));
    let rule = |when: &Value, then: &Value| json!({ "when": when, "then": then });
    let rules = [
        ("when", rule(&point, &then)),
        ("when", rule(&with_field(&when, "is", json!(1)), &then)),
        ("when.above", rule(&with_field(&point, "above", json!("5")), &then)),
        (
            "when.above",
            rule(&json!({ "device": "lamp", "point": POWER_POINT, "above": 0 }), &then),
        ),
        ("when.is", rule(&with_field(&point, "is", json!(true)), &then)),
        ("then", json!({ "when": when })),
        ("then.value", rule(&when, &with_field(&then, "value", json!(3)))),
        ("then.point", rule(&when, &with_field(&point, "value", json!(3)))),
    ];

    for (field, rule) in rules {
        api.assert_refuses(field, "PUT", "/api/rules/r", &rule);
    }
    api.assert_refuses("name", "PUT", "/api/rules/Night%20light", &rule(&when, &then));

    assert_eq!(api.snapshot(), before);
}

#[test]
fn large_bodies_and_settings_are_refused() {
    let (module, _devices) = start_house();
    let api = &module.api;

    let padded = |bytes: usize| format!("{{}}{}", " ".repeat(bytes - 2));
    assert_eq!(api.send_text("PATCH", "/api/devices/lamp", &padded(1 << 20)).0, 200);
    assert_eq!(
        api.send_text("PATCH", "/api/devices/lamp", &padded((1 << 20) + 1)).0,
        413
    );

    // Each key has about 100 kB, so the third exceeds the 256 KiB of all settings.
    let devices: Vec<String> = (0..400).map(|n| format!("{n:0250}")).collect();
    let key = |name: &str| json!({ "name": name, "role": "guest", "devices": devices });
    api.create_key(&key("a"));
    api.create_key(&key("b"));
    api.expect(413, "POST", "/api/keys", &key("c"));

    assert_eq!(column(&api.get("/api/keys"), "name"), json!(["a", "b", "owner"]));
    api.expect(204, "DELETE", "/api/keys/a", &Value::Null);
    api.create_key(&key("c"));
}

/// Returns how often the module has counted a limit as exceeded.
fn times_exceeded(api: &ApiClient, limit: &str) -> f64 {
    api.metric(&format!("hearsay_home_limit_exceeded_total{{limit=\"{limit}\"}}"))
}

#[test]
fn at_most_100_commands_are_open() {
    let (module, mut devices) = start_house();
    let api = &module.api;

    for n in 0..100 {
        assert_eq!(switch_on(api, &format!("c{n}"), "lamp")["state"], "sent");
    }

    api.expect(429, "PUT", "/api/commands/more", &switch_command("lamp", false));
    assert_eq!(times_exceeded(api, "open_commands"), 1.0);
    // Repeating an open command is still allowed.
    api.expect(200, "PUT", "/api/commands/c0", &switch_command("lamp", true));
    assert_eq!(api.status("GET", "/api/commands/more"), 404);
    assert_eq!(devices.await_commands(100), ["lamp/power/set ON"; 100]);

    devices.0.publish("lamp/power", "ON");
    api.await_command_state("c99", "confirmed");
    api.expect(201, "PUT", "/api/commands/more", &switch_command("lamp", false));

    let listed = column(&api.get("/api/commands"), "id");
    // The list has only the latest 100 commands, but `c0` can still be read by its id.
    let latest: Value = ["more".to_owned()]
        .into_iter()
        .chain((1..100).rev().map(|n| format!("c{n}")))
        .collect();
    assert_eq!(listed, latest);
    assert_eq!(api.command("c0")["state"], "confirmed");
}

#[test]
fn at_most_32_streams_are_open() {
    let (module, _devices) = start_house();
    let api = &module.api;

    let mut streams: Vec<_> = (0..32).map(|_| api.open_stream().unwrap()).collect();
    assert_eq!(api.open_stream().err(), Some(429));
    assert_eq!(times_exceeded(api, "streams"), 1.0);

    api.expect(200, "PATCH", "/api/devices/lamp", &json!({ "room": "Hall" }));
    for stream in &mut streams {
        stream.read_until(&json!({ "device": { "room": "Hall" } }));
    }

    streams.pop();
    until_seen("room for a stream", || api.open_stream().err(), Option::is_none);
}

const METHODS: [&str; 5] = ["DELETE", "GET", "PATCH", "POST", "PUT"];

/// Every route of a module with its methods. `*` stands for a path parameter.
const ROUTES: [(&str, &[&str]); 47] = [
    ("/api/asyncapi.json", &["GET"]),
    ("/api/commands", &["GET"]),
    ("/api/commands/*", &["GET", "PUT"]),
    ("/api/devices", &["GET"]),
    ("/api/devices/*", &["DELETE", "GET", "PATCH"]),
    ("/api/guards", &["GET"]),
    ("/api/guards/*", &["DELETE", "PUT"]),
    ("/api/history", &["GET"]),
    ("/api/consumption", &["GET"]),
    ("/api/energy", &["GET"]),
    ("/api/energy/corrections", &["GET"]),
    ("/api/energy/corrections/*", &["DELETE", "PUT"]),
    ("/api/energy/setup", &["GET", "PUT"]),
    ("/api/keys", &["GET", "POST"]),
    ("/api/keys/*", &["DELETE"]),
    ("/api/keys/*/confirm", &["POST"]),
    ("/api/log", &["GET"]),
    ("/api/openapi.json", &["GET"]),
    ("/api/rules", &["GET"]),
    ("/api/rules/*", &["DELETE", "PUT"]),
    ("/api/virtual", &["GET"]),
    ("/api/virtual/*", &["DELETE", "PUT"]),
    ("/api/scenes", &["GET"]),
    ("/api/scenes/*", &["DELETE", "PUT"]),
    ("/api/scenes/*/runs/*", &["PUT"]),
    ("/api/channels", &["GET"]),
    ("/api/channels/*", &["DELETE", "PUT"]),
    ("/api/place", &["GET", "PUT"]),
    ("/api/skipped", &["GET"]),
    ("/api/status/rules", &["GET"]),
    ("/api/status/rules/*", &["GET"]),
    ("/api/status/rules/*/resume", &["POST"]),
    ("/api/status/channels", &["GET"]),
    ("/api/status/channels/*/test", &["POST"]),
    ("/api/status/alarms", &["GET"]),
    ("/api/status/alarms/acknowledge", &["POST"]),
    ("/api/status/guards", &["GET"]),
    ("/api/status/guards/*/lift", &["POST"]),
    ("/api/status/safety", &["GET"]),
    ("/api/status/heartbeat", &["GET"]),
    ("/api/status/offline", &["GET"]),
    ("/api/heartbeat", &["DELETE", "GET", "PUT"]),
    ("/api/session", &["GET"]),
    ("/api/settings/replaced", &["GET", "POST"]),
    ("/api/stream", &["GET"]),
    ("/health", &["GET"]),
    ("/metrics", &["GET"]),
];

#[test]
fn the_descriptions_and_the_manifests_state_this_version() {
    let version = env!("CARGO_PKG_VERSION");
    for text in [
        include_str!("../../src/api/openapi.json"),
        include_str!("../../src/api/asyncapi.json"),
    ] {
        let document: Value = serde_json::from_str(text).unwrap();
        assert_eq!(document["info"]["version"], version);
    }

    let manifests = include_str!("../../deploy/kubernetes.yaml");
    assert!(manifests.contains(&format!("app.kubernetes.io/version: {version}}}")));
}

#[test]
fn openapi_lists_exactly_the_routes_that_respond() {
    let module = Module::start();
    let api = &module.api;
    let anonymous = module.api.with_key(None);
    let document = anonymous.get("/api/openapi.json");
    assert!(document["openapi"].as_str().unwrap().starts_with("3."));

    let mut listed = BTreeSet::new();
    let paths = document["paths"].as_object().unwrap();
    // Only a provider has the routes for the operator.
    for (path, operations) in paths
        .iter()
        .filter(|(_, operations)| !operations.to_string().contains(r#"["operator"]"#))
    {
        let path = Vec::from_iter(
            path.split('/')
                .map(|segment| if segment.starts_with('{') { "*" } else { segment }),
        )
        .join("/");
        for method in METHODS {
            let Some(operation) = operations.get(method.to_lowercase()) else {
                continue;
            };
            let needs_no_key = operation
                .get("security")
                .or(document.get("security"))
                .is_none_or(|keys| items(keys).is_empty());
            let status = anonymous.status(method, &path.replace('*', "x"));
            assert_eq!(
                status,
                if needs_no_key { 200 } else { 401 },
                "{method} {path} without a key"
            );
            listed.insert((path.clone(), method));
        }
    }

    let pairs = |(path, methods): (&str, &[&'static str])| -> Vec<_> {
        methods.iter().map(|&method| (path.to_owned(), method)).collect()
    };
    assert_eq!(listed, ROUTES.into_iter().flat_map(pairs).collect());

    // This route does not exist at a module, so its response shows how an unknown route differs from an unknown object.
    let unknown = api.expect(404, "GET", "/api/homes", &Value::Null);
    for (path, methods) in ROUTES {
        for method in METHODS {
            // The stream never ends, so its body cannot be read like the others.
            if (method, path) == ("GET", "/api/stream") {
                assert!(api.open_stream().is_ok());
                continue;
            }
            let (status, body) = api.send(method, &path.replace('*', "x"), &Value::Null);
            let responds = status != 405 && (status, &body["title"]) != (404, &unknown["title"]);
            assert!(
                responds == methods.contains(&method) && status < 500,
                "{method} {path}: {status} {body}"
            );
        }
    }

    check_references(&document, &document);
}

/// Asserts recursively that each `$ref` within `part` points to something in `document`.
fn check_references(document: &Value, part: &Value) {
    if let Some(reference) = part["$ref"].as_str() {
        assert!(
            document.pointer(&reference[1..]).is_some(),
            "{reference} is not defined"
        );
    }
    let fields = part.as_object().into_iter().flat_map(|fields| fields.values());
    for child in fields.chain(part.as_array().into_iter().flatten()) {
        check_references(document, child);
    }
}

#[test]
fn health_metrics_and_the_page_need_no_key_and_name_no_device() {
    let (module, mut devices) = start_house();
    let anonymous = module.api.with_key(None);
    let messages = anonymous.metric("hearsay_home_messages_total");

    devices.report_levels("meter", [1, 1, 2]);
    devices.0.publish("unrelated", "");
    let names = ["messages_total", "readings_total", "points"];
    // Four messages were published. The repeated level makes no reading, and the points are the lamp's and the meter's.
    await_match(&json!([messages + 4.0, 2, 2]), || {
        json!(names.map(|name| anonymous.metric(&format!("hearsay_home_{name}"))))
    });

    for path in ["/health", "/metrics"] {
        let (status, text) = anonymous.send_text("GET", path, "");
        assert!(status == 200 && !text.contains("lamp"), "{path}: {status} {text}");
    }

    let (status, page) = anonymous.send_text("GET", "/", "");
    assert!(
        status == 200 && page.contains("<title>") && !page.contains(module.api.key.as_ref().unwrap()),
        "{page}"
    );

    let session = json!({ "name": "owner", "role": "owner", "connected": true, "writable": true });
    assert_json_matches(&module.api.get("/api/session"), &session);
}
