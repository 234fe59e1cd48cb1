//! Tests alarms, and what happens when a module falls silent or its home is suspended.
//!
//! The timing of reminders and of a provider's notices is tested in virtual time, next to their code.

use hearsay_testing::until_seen;
use serde_json::{Value, json};

use crate::support::house::start_house;
use crate::support::http::ApiClient;
use crate::support::provider::Provider;
use crate::support::receiver::NotificationServer;
use crate::support::relay::Route;
use crate::support::{assert_json_matches, await_match, column};

#[test]
fn a_member_acknowledges_an_alarm_of_the_owners_choice_through_a_provider() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let api = provider.api(&home.module);
    let receiver = NotificationServer::start();

    let channel = json!({ "webhook": receiver.url("/"), "repeat": 60_000, "all_clear": true });
    api.expect(201, "PUT", "/api/channels/phone", &channel);
    assert_json_matches(&api.get("/api/channels"), &json!([channel]));
    for (field, wrong) in [
        ("repeat", json!({ "webhook": receiver.url("/"), "repeat": 5 })),
        (
            "all_clear",
            json!({ "webhook": receiver.url("/"), "all_clear": true, "alerts": [] }),
        ),
    ] {
        api.assert_refuses(field, "PUT", "/api/channels/phone", &wrong);
    }

    let point = "binary_sensor.water_leak_alarm_1";
    home.devices.describe("sink", point, json!({}));
    home.devices.0.publish("sink/water_leak_alarm_1", "ON");
    api.await_point("sink", point, &json!({ "value": true }));
    let choice = |alarm| json!({ "points": { point: { "alarm": alarm } } });
    api.expect(400, "PATCH", "/api/devices/sink", &choice("flood"));
    api.expect(200, "PATCH", "/api/devices/sink", &choice("moisture"));

    assert_json_matches(
        &receiver.answer_next(200).1,
        &json!({ "kind": "alarm", "text": "Leak: The sink" }),
    );
    for server in [&api, &home.module.api] {
        server.await_point("sink", point, &json!({ "alert": "alarm", "alarm": "moisture" }));
    }

    let member = api.create_key(&json!({ "name": "mia", "role": "member" }));
    let guest = api.create_key(&json!({ "name": "gus", "role": "guest", "devices": ["sink"] }));
    let ids = json!({ "device": "sink", "point": point });
    assert_json_matches(&member.get("/api/status/alarms"), &json!([{ "repeats": true }]));
    guest.expect(403, "POST", "/api/status/alarms/acknowledge", &ids);
    member.expect(200, "POST", "/api/status/alarms/acknowledge", &ids);

    home.module.restart();
    let acknowledged = json!([{ "repeats": false, "acknowledged": { "by": "mia" } }]);
    assert_json_matches(&home.module.api.get("/api/status/alarms"), &acknowledged);

    home.module.connect().publish("sink/water_leak_alarm_1", "OFF");
    assert_eq!(receiver.answer_next(200).1["kind"], "clear");
    home.module
        .api
        .expect(409, "POST", "/api/status/alarms/acknowledge", &ids);
}

#[test]
fn the_owner_sees_whether_the_provider_offers_notices_and_takes_the_address() {
    let receiver = NotificationServer::start();
    let mut provider = Provider::with_flags(&["--offline-notices"]);
    let home = provider.add_household("a");
    let channel = json!({ "webhook": receiver.url("/"), "offline": true });
    provider
        .api(&home.module)
        .expect(201, "PUT", "/api/channels/phone", &channel);

    let status = |provider: &Provider| provider.api(&home.module).get("/api/status/offline");
    let offer = |refused| json!({ "offered": true, "after": 180_000, "channels": { "phone": { "refused": refused } } });
    assert_json_matches(&status(&provider), &offer(true));

    let allow = receiver.url("").replace("http://", "--notice-allow=");
    provider.restart(&["--offline-notices", &allow]);
    assert_json_matches(&status(&provider), &offer(false));

    provider.restart(&[]);
    assert_eq!(status(&provider)["offered"], false);
}

#[test]
fn a_module_calls_its_heartbeat_and_keeps_the_address_secret() {
    let (module, _devices) = start_house();
    let api = &module.api;
    let receiver = NotificationServer::start();
    api.assert_refuses("url", "PUT", "/api/heartbeat", &json!({ "url": "ping" }));
    api.assert_refuses(
        "interval",
        "PUT",
        "/api/heartbeat",
        &json!({ "url": receiver.url("/"), "interval": 60 }),
    );

    api.expect(
        200,
        "PUT",
        "/api/heartbeat",
        &json!({ "url": receiver.url("/wrong-secret") }),
    );
    receiver.answer_next(404);
    until_seen("the failure", || module.log(), |log| log.contains("status 404"));
    assert!(api.get("/api/status/heartbeat")["error"].is_string() && !module.log().contains("wrong-secret"));

    let heartbeat = json!({ "url": receiver.url("/ping?status=up"), "interval": 300_000 });
    api.expect(200, "PUT", "/api/heartbeat", &heartbeat);
    assert!(receiver.answer_next(200).0.starts_with("GET /ping?status=up "));
    until_seen(
        "the success",
        || api.get("/api/status/heartbeat"),
        |status| status["delivered_at"].is_number() && status["error"].is_null(),
    );

    let member = api.create_key(&json!({ "name": "mia", "role": "member" }));
    assert_eq!(member.status("GET", "/api/heartbeat"), 403);
    assert_eq!(api.get("/api/heartbeat"), heartbeat);
    api.expect(204, "DELETE", "/api/heartbeat", &Value::Null);
    assert_eq!(api.get("/api/heartbeat"), json!({}));
}

#[test]
fn a_suspended_home_revokes_keys_at_either_side_for_good() {
    let provider = Provider::start();
    let home = provider.add_household("a");
    let remote = provider.api(&home.module);
    let local = &home.module.api;
    let await_keys = |names: Value| {
        for api in [&remote, local] {
            await_match(&names, || column(&api.get("/api/keys"), "name"));
        }
    };

    let holders = ["w", "x", "y", "z"].map(|name| remote.create_key(&json!({ "name": name, "role": "member" })));
    await_keys(json!(["owner", "w", "x", "y", "z"]));

    assert_eq!(provider.operator.status("POST", "/api/homes/a/suspend"), 204);
    await_match(&json!({ "suspended": true }), || local.get("/api/session"));
    assert_eq!(holders[0].status("DELETE", "/api/keys/x"), 403);
    remote.expect(403, "POST", "/api/keys", &json!({ "name": "new", "role": "member" }));

    assert_eq!(local.status("DELETE", "/api/keys/w"), 204);
    await_keys(json!(["owner", "x", "y", "z"]));
    assert_eq!(remote.status("DELETE", "/api/keys/x"), 204);
    await_keys(json!(["owner", "y", "z"]));

    // Each side revokes another key while they cannot reach each other.
    provider.relay.set_route(Route::Close);
    assert_eq!(local.status("DELETE", "/api/keys/y"), 204);
    assert_eq!(remote.status("DELETE", "/api/keys/z"), 204);
    provider.reconnect();
    await_keys(json!(["owner"]));

    assert_eq!(provider.operator.status("POST", "/api/homes/a/resume"), 204);
    until_seen(
        "the resumption",
        || local.get("/api/session"),
        |session| session["suspended"].is_null(),
    );
    for holder in &holders {
        let status_at = |server: &ApiClient| server.with_key(holder.key.as_deref()).status("GET", "/api/devices");
        assert_eq!([&remote, local].map(status_at), [401; 2]);
    }
    assert_eq!(remote.get("/api/settings/replaced"), json!([]));
}

#[test]
fn a_description_with_a_wildcard_in_its_topic_is_listed_as_skipped() {
    let (module, mut devices) = start_house();
    let topic = "homeassistant/sensor/air/pm+/config";

    devices.0.retain(topic, r#"{"stat_t": "air"}"#);
    assert_eq!(column(&module.api.get("/api/skipped"), "topic"), json!([topic]));
    assert_eq!(module.api.status("GET", "/api/devices/air"), 404);

    devices.0.retain(topic, "");
    assert_eq!(module.api.get("/api/skipped"), json!([]));
}
