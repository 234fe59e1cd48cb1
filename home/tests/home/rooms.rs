//! Tests the rooms of devices: those that devices suggest, and the spelling of their names.

use serde_json::{Value, json};

use crate::support::await_match;
use crate::support::house::LEVEL_POINT;
use crate::support::provider::Provider;

#[test]
fn a_device_is_in_the_room_that_it_suggests_until_the_owner_moves_it_and_case_makes_no_second_room() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    for (id, key, room) in [
        ("x", "suggested_area", "Living Room"),
        ("y", "sa", "living room "),
        ("z", "sa", "Кухня"),
    ] {
        home.devices
            .describe(id, LEVEL_POINT, json!({ "dev": { "ids": id, key: room } }));
    }
    // A device's other descriptions need not repeat its room.
    home.devices
        .describe("x", "sensor.battery", json!({ "dev": { "ids": "x" } }));

    let remote = provider.api(&home.module);
    remote.await_point("x", "sensor.battery", &json!({}));
    let await_rooms = |rooms: [&str; 3]| {
        for api in [&home.module.api, &remote] {
            let room_of = |id| api.get(&format!("/api/devices/{id}"))["room"].take();
            await_match(&json!(rooms), || json!(["x", "y", "z"].map(room_of)));
        }
    };
    let set_room = |id: &str, room: Value| {
        remote.expect(200, "PATCH", &format!("/api/devices/{id}"), &json!({ "room": room }));
    };
    await_rooms(["Living Room", "Living Room", "Кухня"]);

    set_room("y", json!("кухня"));
    set_room("x", json!("КУХНЯ"));
    await_rooms(["кухня"; 3]);

    set_room("y", json!("Кухня"));
    await_rooms(["Кухня"; 3]);

    set_room("x", Value::Null);
    await_rooms(["Living Room", "Кухня", "Кухня"]);
}
