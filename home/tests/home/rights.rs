//! Tests access control at a module: API keys, their roles (owner, member and guest), and the password of the embedded
//! MQTT broker.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use rumqttc::ConnectReturnCode;
use serde_json::{Value, json};

use crate::support::house::{LEVEL_POINT, POWER_POINT, start_house, switch_command, switch_on};
use crate::support::http::{ApiClient, history_path};
use crate::support::module::{Module, client_command};
use crate::support::mqtt::MqttClient;
use crate::support::process::run;
use crate::support::{assert_json_matches, await_match, column};

/// Creates the member's key `mia`, and returns a client that holds it.
fn create_member(owner: &ApiClient) -> ApiClient {
    owner.create_key(&json!({ "name": "mia", "role": "member" }))
}

/// Creates the guest's key `gus`, which is limited to the lamp, and returns a client that holds it.
fn create_guest(owner: &ApiClient) -> ApiClient {
    owner.create_key(&json!({ "name": "gus", "role": "guest", "devices": ["lamp"] }))
}

#[test]
fn each_route_admits_its_roles() {
    let (module, mut devices) = start_house();
    let owner = &module.api;
    devices.add_lamp("safe");
    owner.await_point("safe", POWER_POINT, &json!({}));
    let guest = create_guest(owner);
    let member = create_member(owner);

    let rule = json!({ "when": { "device": "meter", "point": LEVEL_POINT, "above": 5 }, "then": switch_command("lamp", true) });
    let history = history_path("lamp", POWER_POINT, "");
    let no_body = Value::Null;
    // The statuses for a guest, a member and the owner, who ask in this order.
    let routes = [
        ("GET", "/api/session", &no_body, [200, 200, 200]),
        ("GET", "/api/devices", &no_body, [200, 200, 200]),
        ("GET", "/api/devices/lamp", &no_body, [200, 200, 200]),
        ("GET", "/api/devices/safe", &no_body, [404, 200, 200]),
        ("GET", "/api/devices/absent", &no_body, [404, 404, 404]),
        (
            "PATCH",
            "/api/devices/lamp",
            &json!({ "room": "Hall" }),
            [403, 403, 200],
        ),
        (
            "PUT",
            "/api/commands/c1",
            &switch_command("lamp", true),
            [201, 200, 200],
        ),
        (
            "PUT",
            "/api/commands/c2",
            &switch_command("safe", true),
            [404, 201, 200],
        ),
        (
            "PUT",
            "/api/commands/c2",
            &switch_command("safe", true),
            [404, 200, 200],
        ),
        (
            "PUT",
            "/api/commands/c3",
            &switch_command("absent", true),
            [404, 404, 404],
        ),
        ("GET", "/api/commands", &no_body, [200, 200, 200]),
        ("GET", "/api/commands/c1", &no_body, [200, 200, 200]),
        ("GET", "/api/commands/c2", &no_body, [404, 200, 200]),
        ("GET", "/api/commands/c3", &no_body, [404, 404, 404]),
        ("GET", &history, &no_body, [403, 200, 200]),
        ("PUT", "/api/rules/r", &rule, [403, 403, 201]),
        ("GET", "/api/rules", &no_body, [403, 403, 200]),
        ("DELETE", "/api/rules/r", &no_body, [403, 403, 204]),
        ("DELETE", "/api/rules/r", &no_body, [403, 403, 404]),
        (
            "POST",
            "/api/keys",
            &json!({ "name": "k", "role": "owner" }),
            [403, 403, 201],
        ),
        ("GET", "/api/keys", &no_body, [403, 403, 200]),
        ("DELETE", "/api/keys/k", &no_body, [403, 403, 204]),
        ("DELETE", "/api/keys/k", &no_body, [403, 403, 404]),
        ("DELETE", "/api/devices/lamp", &no_body, [403, 403, 204]),
    ];

    // The owner's key without its first character.
    let truncated_key = &owner.key.as_ref().unwrap()[1..];
    let strangers = [None, Some(""), Some(truncated_key)].map(|key| owner.with_key(key));
    for (method, path, body, statuses) in routes {
        for stranger in &strangers {
            assert_eq!(stranger.expect(401, method, path, body)["status"], 401);
        }
        for (holder, status) in [&guest, &member, owner].into_iter().zip(statuses) {
            holder.expect(status, method, path, body);
        }
    }

    assert_eq!(strangers.map(|stranger| stranger.open_stream().err()), [Some(401); 3]);
    assert_eq!(
        [&guest, &member, owner].map(|holder| holder.open_stream().err()),
        [None; 3]
    );
    assert_eq!(devices.await_commands(2), ["lamp/power/set ON", "safe/power/set ON"]);
    assert_eq!(column(&owner.get("/api/commands"), "by"), json!(["mia", "gus"]));
    assert_json_matches(&guest.get("/api/session"), &json!({ "name": "gus", "role": "guest" }));
}

#[test]
fn a_guest_learns_nothing_of_other_devices() {
    let (module, mut devices) = start_house();
    let owner = &module.api;
    let guest = create_guest(&module.api);
    let mut stream = guest.open_stream().unwrap();

    devices.add_lamp("safe");
    // A fan without a command topic is skipped, which gives the owner an entry that the guest must not see.
    devices.describe("safe", "fan.vent", json!({}));
    await_match(&json!([{}]), || owner.get("/api/devices")["skipped"].take());
    switch_on(owner, "hidden", "safe");
    devices.0.publish("safe/power", "ON");
    owner.await_command_state("hidden", "confirmed");

    assert_json_matches(
        &guest.get("/api/devices"),
        &json!({ "devices": [{ "id": "lamp" }], "skipped": [] }),
    );
    assert_eq!(guest.get("/api/commands"), json!([]));
    for method in ["GET", "PATCH", "DELETE"] {
        let response_for = |id| {
            guest
                .send_text(method, &format!("/api/devices/{id}"), "{}")
                .1
                .replace(id, "ID")
        };
        assert_eq!(
            response_for("safe"),
            response_for("absent"),
            "{method} tells a hidden device from an absent one"
        );
    }

    let conflict = guest.expect(409, "PUT", "/api/commands/hidden", &switch_command("lamp", true));
    assert!(!conflict.to_string().contains("safe"), "{conflict}");

    owner.expect(204, "DELETE", "/api/devices/safe", &Value::Null);
    switch_on(&guest, "shown", "lamp");
    let mut events = stream.read_until(&json!({ "command": { "id": "shown" } }));
    devices.0.publish("lamp/power", "ON");
    events.extend(stream.read_until(&json!({ "device": { "points": { POWER_POINT: { "value": true } } } })));
    owner.expect(204, "DELETE", "/api/keys/gus", &Value::Null);
    events.extend(stream.read_to_end());

    for event in events {
        assert!(
            event["device"]["id"] == "lamp" || event["command"]["device"] == "lamp",
            "{event}"
        );
    }
}

#[test]
fn revoked_and_expired_keys_end_their_streams() {
    let (module, mut devices) = start_house();
    let owner = &module.api;
    let revoked = create_member(owner);
    let mut kept = owner.open_stream().unwrap();
    let revoked_stream = revoked.open_stream().unwrap();

    // On a slow machine the key may expire before its stream is open, so each further attempt doubles its lifetime.
    let (expiring, expires_at, expiring_stream) = (0..6)
        .find_map(|attempt| {
            let expires_at = owner.now() + (700 << attempt);
            let key = json!({ "name": format!("brief-{attempt}"), "role": "member", "expires_at": expires_at });
            let holder = owner.with_key(owner.send("POST", "/api/keys", &key).1["key"].as_str());
            holder.open_stream().ok().map(|stream| (holder, expires_at, stream))
        })
        .expect("a key works until it expires");

    owner.expect(204, "DELETE", "/api/keys/mia", &Value::Null);
    assert_eq!(revoked.status("GET", "/api/devices"), 401);
    revoked_stream.read_to_end();
    expiring_stream.read_to_end();
    assert!(owner.now() >= expires_at, "the stream ended before its key");
    assert_eq!(
        (expiring.status("GET", "/api/devices"), expiring.open_stream().err()),
        (401, Some(401))
    );

    create_member(owner);
    assert_eq!(
        revoked.status("GET", "/api/devices"),
        401,
        "a new key of the same name revives the old one"
    );
    devices.report_levels("meter", [7]);
    kept.read_until(&json!({ "device": { "points": { LEVEL_POINT: { "value": 7 } } } }));
}

#[test]
fn keys_are_listed_and_stored_without_their_secrets() {
    let module = Module::start();
    let owner = &module.api;
    let expires_at = owner.now() + 3_600_000;
    let key = json!({ "name": "visitor", "role": "guest", "devices": ["lamp"], "expires_at": expires_at });
    let secret = owner.create_key(&key).key.unwrap();

    assert_eq!(
        owner.get("/api/keys"),
        json!([{ "name": "owner", "role": "owner" }, key])
    );
    owner.expect(
        409,
        "POST",
        "/api/keys",
        &json!({ "name": "visitor", "role": "member" }),
    );
    owner.expect(409, "POST", "/api/keys", &json!({ "name": "owner", "role": "member" }));
    owner.expect(409, "DELETE", "/api/keys/owner", &Value::Null);

    for entry in fs::read_dir(module.data_folder()).unwrap().map(Result::unwrap) {
        let content = fs::read(entry.path()).unwrap();
        assert!(
            !String::from_utf8_lossy(&content).contains(&secret),
            "{entry:?} has the key"
        );
    }
    assert!(!module.log().contains(&secret) && !module.log().contains(&module.mqtt_password()));

    for file in ["owner-key", "mqtt-password", "home.db"] {
        assert_eq!(
            fs::metadata(module.file(file)).unwrap().permissions().mode() & 0o777,
            0o600,
            "{file}"
        );
    }
}

#[test]
fn grpc_checks_the_same_rights() {
    let (module, mut devices) = start_house();
    let owner = &module.api;
    devices.add_lamp("safe");
    owner.await_point("safe", POWER_POINT, &json!({}));
    let guest = create_guest(owner);
    let member = create_member(owner);
    let stranger = owner.with_key(Some("wrong"));
    let run_client =
        |holder: &ApiClient, arguments: &[&str]| run(&mut client_command(holder, module.url("grpc"), arguments));

    for arguments in [
        &["devices"][..],
        &["set", "lamp", POWER_POINT, "true"],
        &["history", "lamp", POWER_POINT],
    ] {
        run_client(&stranger, arguments).assert_failure(1, "key");
    }

    let listed = run_client(&guest, &["devices"]).assert_success();
    assert!(
        listed.contains("lamp") && !listed.contains("safe") && !listed.contains("meter"),
        "{listed}"
    );
    assert!(run_client(&member, &["devices"]).assert_success().contains("safe"));
    run_client(&guest, &["history", "lamp", POWER_POINT]).assert_failure(1, "member");
    run_client(&member, &["history", "lamp", POWER_POINT]).assert_success();

    let [hidden, absent] = ["safe", "absent"].map(|id| {
        let outcome = run_client(&guest, &["set", id, POWER_POINT, "true"]);
        (outcome.code, outcome.stderr.replace(id, "ID"))
    });
    assert_eq!((hidden.0, &hidden.1), (Some(1), &absent.1));
    assert_eq!(owner.get("/api/commands"), json!([]));

    // The lamp never confirms, so the client's exit code does not matter.
    run_client(&guest, &["set", "lamp", POWER_POINT, "true", "--expires-in", "500ms"]);
    assert_json_matches(&owner.get("/api/commands"), &json!([{ "device": "lamp", "by": "gus" }]));

    owner.expect(204, "DELETE", "/api/keys/mia", &Value::Null);
    run_client(&member, &["devices"]).assert_failure(1, "key");
}

/// Connects to the embedded broker with a user and a password, or without a login.
fn log_in(module: &Module, login: Option<(&str, &str)>) -> Result<(), ConnectReturnCode> {
    let mut connect = MqttClient::anonymous_connect();
    if let Some((user, password)) = login {
        connect.set_login(user, password);
    }
    MqttClient::connect(module.address("mqtt"), connect).map(drop)
}

#[test]
fn the_broker_admits_only_its_user_with_its_password() {
    let module = Module::start();
    let password = module.mqtt_password();
    let key = module.api.key.as_deref().unwrap();
    let logins = [
        ("devices", ""),
        ("devices", &password[1..]),
        ("devices", key),
        ("other", &password),
        ("", &password),
    ];

    for login in logins.map(Some).into_iter().chain([None]) {
        let refusal = log_in(&module, login).expect_err("a refusal");
        assert!(matches!(
            refusal,
            ConnectReturnCode::BadUserNamePassword | ConnectReturnCode::NotAuthorized
        ));
    }

    assert_eq!(log_in(&module, Some(("devices", &password))), Ok(()));
    assert_eq!(module.api.with_key(Some(&password)).status("GET", "/api/devices"), 401);
}

#[test]
fn deleting_the_file_of_a_secret_replaces_only_that_secret() {
    let mut module = Module::start();
    let old_key = module.api.key.clone();
    let old_password = module.mqtt_password();
    let member_key = create_member(&module.api).key;
    let status =
        |module: &Module, key: &Option<String>| module.api.with_key(key.as_deref()).status("GET", "/api/devices");

    fs::remove_file(module.file("owner-key")).unwrap();
    module.restart();
    let new_key = module.api.key.clone();
    assert_eq!(
        [&old_key, &new_key, &member_key].map(|key| status(&module, key)),
        [401, 200, 200]
    );
    assert_eq!(column(&module.api.get("/api/keys"), "name"), json!(["mia", "owner"]));
    assert_eq!(log_in(&module, Some(("devices", &old_password))), Ok(()));

    fs::remove_file(module.file("mqtt-password")).unwrap();
    module.restart();
    assert!(log_in(&module, Some(("devices", &old_password))).is_err());
    assert_eq!(log_in(&module, Some(("devices", &module.mqtt_password()))), Ok(()));
    assert_eq!([&old_key, &new_key].map(|key| status(&module, key)), [401, 200]);
}
