//! Tests the list of devices at a module: their names and rooms, their removal, and the event stream that reports their
//! changes.

use serde_json::{Value, json};

use crate::support::house::{FakeDevices, LEVEL_POINT, POWER_POINT, start_house, switch_command, switch_on};
use crate::support::http::percent_encode;
use crate::support::{assert_json_matches, column};

#[test]
fn a_name_and_a_room_are_set_and_cleared_separately() {
    let (module, _devices) = start_house();
    // Applies a change, and checks the name and the room that result.
    let patch = |change: Value, name: &str, room: Option<&str>| {
        let device = module.api.expect(200, "PATCH", "/api/devices/lamp", &change);
        assert_json_matches(&device, &json!({ "id": "lamp", "name": name, "room": room }));
        assert_eq!(module.api.get("/api/devices/lamp"), device);
    };

    patch(json!({}), "The lamp", None);
    patch(json!({ "room": "Küche" }), "The lamp", Some("Küche"));
    patch(
        json!({ "name": "<b>'Top' \"light\"" }),
        "<b>'Top' \"light\"",
        Some("Küche"),
    );
    patch(json!({ "name": null }), "The lamp", Some("Küche"));
    patch(json!({ "name": "Top", "room": null }), "Top", None);
    patch(json!({ "room": "r".repeat(255) }), "Top", Some(&"r".repeat(255)));
    patch(json!({ "name": "", "room": "" }), "The lamp", None);
    module
        .api
        .expect(404, "PATCH", "/api/devices/absent", &json!({ "room": "Hall" }));
}

#[test]
fn a_chosen_name_outlives_the_description() {
    let (module, mut devices) = start_house();
    module.api.expect(
        200,
        "PATCH",
        "/api/devices/meter",
        &json!({ "name": "Cistern", "room": "Yard" }),
    );
    devices.report_levels("meter", [4]);

    // An empty retained message withdraws the description.
    devices.0.retain("homeassistant/sensor/meter/level/config", "");
    assert_eq!(module.api.status("GET", "/api/devices/meter"), 404);
    assert_eq!(module.api.history("meter", LEVEL_POINT), json!([4]));

    devices.add_meter("meter");
    assert_json_matches(
        &module.api.get("/api/devices/meter"),
        &json!({ "name": "Cistern", "room": "Yard" }),
    );
}

#[test]
fn a_deleted_device_stays_away_until_it_describes_itself_again() {
    let (mut module, mut devices) = start_house();
    devices.0.publish("lamp/power", "ON");

    module.api.expect(204, "DELETE", "/api/devices/lamp", &Value::Null);
    module.api.expect(404, "DELETE", "/api/devices/lamp", &Value::Null);
    module
        .api
        .expect(404, "PUT", "/api/commands/c1", &switch_command("lamp", true));
    devices.0.publish("lamp/power", "OFF");

    module.restart();
    assert_eq!(column(&module.api.devices(), "id"), json!(["meter"]));
    assert_eq!(module.api.history("lamp", POWER_POINT), json!([true]));

    FakeDevices::connect(&module).add_lamp("lamp");
    assert_eq!(column(&module.api.devices(), "id"), json!(["lamp", "meter"]));
}

#[test]
fn ids_from_devices_may_be_any_text() {
    let (module, mut devices) = start_house();
    let id = "a/b c?d#e%2F&f+ü'\"";
    devices.describe(
        "odd",
        POWER_POINT,
        json!({ "cmd_t": "odd/power/set", "dev": { "ids": id } }),
    );

    let path = format!("/api/devices/{}", percent_encode(id));
    assert_eq!(
        module.api.expect(200, "PATCH", &path, &json!({ "room": "Hall" }))["id"],
        id
    );

    switch_on(&module.api, "c1", id);
    assert_eq!(devices.await_commands(1), ["odd/power/set ON"]);
    devices.0.publish("odd/power", "ON");
    assert_eq!(module.api.history(id, POWER_POINT), json!([true]));

    module.api.expect(204, "DELETE", &path, &Value::Null);
}

#[test]
fn a_point_has_the_time_of_its_last_report_and_expires() {
    let (module, mut devices) = start_house();
    let api = &module.api;
    let fields =
        json!({ "name": "Level", "type": "number", "unit": "L", "writable": false, "value": null, "at": null });
    assert_json_matches(&api.point("meter", LEVEL_POINT), &fields);

    // `exp_aft` is Home Assistant's abbreviation of `expire_after`, in seconds.
    devices.describe("gauge", LEVEL_POINT, json!({ "unit_of_meas": "L", "exp_aft": 1 }));
    let mut stream = api.open_stream().unwrap();
    let before = api.now();
    devices.report_levels("gauge", [8]);
    let at = api.point("gauge", LEVEL_POINT)["at"].as_i64().unwrap();
    assert!((before..=api.now()).contains(&at), "{at} is not the time of the report");

    stream.read_until(
        &json!({ "device": { "id": "gauge", "points": { LEVEL_POINT: { "value": 8, "available": false } } } }),
    );
    assert!(api.now() >= at + 1000, "the point expired early");
}

#[test]
fn the_stream_has_all_devices_and_then_each_change() {
    let (mut module, mut devices) = start_house();
    let api = &module.api;
    let mut stream = api.open_stream().unwrap();
    // An empty object matches any event, so this takes the first two.
    let first = [stream.read_until(&json!({})), stream.read_until(&json!({}))].concat();
    assert_eq!(column(&json!(first), "device"), api.devices());

    api.expect(200, "PATCH", "/api/devices/lamp", &json!({ "room": "Hall" }));
    stream.read_until(&json!({ "device": { "id": "lamp", "room": "Hall" } }));
    devices.report_levels("meter", 1..=20);
    stream.read_until(&json!({ "device": { "id": "meter", "points": { LEVEL_POINT: { "value": 20 } } } }));

    switch_on(api, "c1", "lamp");
    stream.read_until(&json!({ "command": { "id": "c1", "state": "sent", "by": "owner" } }));
    devices.0.publish("lamp/power", "ON");
    stream.read_until(&json!({ "command": { "id": "c1", "state": "confirmed" } }));

    devices.add_lamp("new");
    stream.read_until(&json!({ "device": { "id": "new" } }));
    api.expect(204, "DELETE", "/api/devices/meter", &Value::Null);
    let removed = stream
        .read_until(&json!({ "device": { "id": "meter" } }))
        .pop()
        .unwrap();
    assert_eq!(removed["device"]["points"], json!({}));

    // An open stream does not keep the module from stopping.
    module.stop();
    stream.read_to_end();
}
