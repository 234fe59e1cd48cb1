//! Tests the support for Shelly devices. Most tests use a device with the MQTT prefix `barn/door`.

use serde_json::{Value as Json, json};

use super::{DeviceChange, TestHome};

/// The topic on which the device with the prefix `barn/door` answers requests.
pub(super) const ANSWER_TOPIC: &str = "hearsay/shelly/barn/door/rpc";

/// Returns an answer to `Shelly.GetStatus` that yields seven points. `watts` is the power of the second switch.
pub(super) fn status_answer(watts: u32) -> Json {
    json!({"id": 1, "src": "shellypro2-02bb", "result": {
        "switch:0": {"output": false}, "switch:1": {"output": true, "apower": watts, "aenergy": {"total": 1.5}},
        "input:0": {"state": false}, "input:100": {"percent": 40}, "temperature:100": {"tC": null, "errors": ["read"]},
        "script:1": {"running": true}, "sys": {"uptime": watts}}})
}

/// Returns a home that has discovered the device of `status_answer`.
fn discovered_home() -> TestHome {
    let mut home = TestHome::default();
    home.send(ANSWER_TOPIC, status_answer(10));
    home
}

#[test]
fn whatever_comes_online_is_asked_but_only_a_status_describes() {
    let mut home = TestHome::default();
    home.send("other/online", "yes");
    home.send("barn/door/online", "false");
    // A replayed message, which is not fresh, is enough to cause the requests.
    let fresh = false;
    home.receive("barn/door/online", b"true", fresh);
    // The three requests are for the status, the dynamic components and the configuration.
    assert_eq!(
        home.state_requests
            .iter()
            .map(|request| &request.topic)
            .collect::<Vec<_>>(),
        ["barn/door/rpc"; 3]
    );

    for answer in [
        json!({"src": "s", "error": {"code": 401}}),
        json!({"src": "s", "result": {"was_on": true}}),
    ] {
        assert_eq!(home.send(ANSWER_TOPIC, answer), []);
    }
    assert!(home.devices.skipped().is_empty() && home.devices.state_requests().is_empty());
}

#[test]
fn values_come_from_answers_notifications_and_status_topics() {
    let mut home = discovered_home();
    assert_eq!(home.points.len(), 7);
    assert_eq!(home.point("switch.1.apower").fresh_values.len(), 1);
    assert_eq!(
        [home.value("input.100"), home.value("temperature.100")],
        [json!(40), Json::Null]
    );

    let change = json!({"src": "shellypro2-02bb", "method": "NotifyStatus", "params": {"switch:0": {"output": true}}});
    assert_eq!(home.value_after("barn/door/events/rpc", change, "switch.0"), true);
    assert_eq!(
        home.value_after("barn/door/status/switch:1", json!({"apower": null}), "switch.1.apower"),
        Json::Null
    );
    assert_eq!((home.points.len(), home.value("switch.1")), (7, json!(true)));

    home.send("barn/door/online", "false");
    assert!(!home.point("switch.0").available);
}

#[test]
fn a_command_is_followed_by_a_request_for_the_status() {
    let messages = discovered_home().command_messages("switch.1", false);
    let frames: Vec<Json> = messages
        .iter()
        .map(|m| serde_json::from_str(m.strip_prefix("barn/door/rpc ").unwrap()).unwrap())
        .collect();

    assert_eq!(
        (&frames[0]["method"], &frames[0]["params"]),
        (&json!("Switch.Set"), &json!({"id": 1, "on": false}))
    );
    assert_eq!(
        frames[1],
        json!({"id": 1, "src": "hearsay/shelly/barn/door", "method": "Shelly.GetStatus"})
    );
}

#[test]
fn the_points_are_saved_once_and_without_values() {
    let mut home = discovered_home();
    assert!(
        home.send(ANSWER_TOPIC, status_answer(20))
            .iter()
            .all(|change| matches!(change, DeviceChange::Report { .. }))
    );

    let restarted = home.restart();
    assert_eq!(
        (restarted.point_ids(), &restarted.saved),
        (home.point_ids(), &home.saved)
    );
    assert!(restarted.points.values().all(|seen| seen.value.is_none()));
    assert_eq!(restarted.devices.state_requests().len(), 3);
}

#[test]
fn a_sleeping_device_expires_after_two_periods() {
    let mut home = TestHome::default();
    let params = json!({"humidity:0": {"rh": 50}, "sys": {"wakeup_period": 600}});
    home.send(
        "ht/events/rpc",
        json!({"src": "ht", "method": "NotifyFullStatus", "params": params}),
    );

    let mut home = home.restart();
    home.send("ht/online", "false");
    let seen = home.point("humidity.0");
    assert_eq!((seen.available, seen.description.expire_after), (true, Some(1_200_000)));
}

#[test]
fn a_new_prefix_replaces_the_old_one() {
    let mut home = discovered_home();
    let handle = home.handle("switch.0");

    home.send("hearsay/shelly/gate/rpc", status_answer(30));
    assert_eq!(
        (home.handle("switch.0"), home.value("switch.1.apower"), home.saved.len()),
        (handle, json!(30), 1)
    );

    assert!(home.command_messages("switch.0", true)[0].starts_with("gate/rpc "));
    assert_eq!(
        home.devices.forget_device("shellypro2-02bb", &mut Vec::new()),
        ["gate/online"]
    );
}

#[test]
fn other_components_are_skipped() {
    let mut home = TestHome::default();
    home.send(
        ANSWER_TOPIC,
        json!({"src": "s", "result": {"thermostat:0": {"enable": true}, "input:0": {"state": true}}}),
    );
    assert_eq!(
        home.restart().skip_reason(ANSWER_TOPIC),
        "The component thermostat:0 is not supported."
    );
    assert_eq!(home.point_ids(), ["s/input.0"]);
}

/// Returns a home with a device that has these components, and checks that a restart keeps its points.
pub(super) fn home_with_components(components: &Json) -> TestHome {
    let mut home = TestHome::default();
    home.send(ANSWER_TOPIC, json!({"src": "s", "result": components}));

    let restarted = home.restart();
    assert_eq!(
        (restarted.point_ids(), &restarted.saved, home.devices.skipped()),
        (home.point_ids(), &home.saved, vec![])
    );
    home
}

/// Returns the method and the parameters of the call that sets a point.
pub(super) fn rpc_call(home: &TestHome, point: &str, value: impl Into<Json>) -> Json {
    let message = home.command_messages(point, value).remove(0);
    let frame: Json = serde_json::from_str(message.strip_prefix("barn/door/rpc ").unwrap()).unwrap();
    assert_eq!(frame["src"], "hearsay/shelly/barn/door");
    json!([frame["method"], frame["params"]])
}

/// Publishes a notification from the device.
fn notify(home: &mut TestHome, method: &str, params: &Json) {
    home.send(
        "barn/door/events/rpc",
        json!({"src": "s", "method": method, "params": params}),
    );
}

#[test]
fn lights_have_a_brightness_and_their_own_methods() {
    let mut home = home_with_components(&json!({"light:1": {"output": false, "brightness": 35, "apower": 0},
        "rgbw:0": {"output": true, "brightness": 80}, "cct:0": {"output": true, "brightness": 9, "ct": 4000}}));

    notify(&mut home, "NotifyStatus", &json!({"light:1": {"output": true}}));
    let points = ["light.1", "light.1.brightness", "light.1.apower", "cct.0.color_temp"];
    assert_eq!(json!(points.map(|id| home.value(id))), json!([true, 35, 0, 250]));

    assert_eq!(
        rpc_call(&home, "light.1", false),
        json!(["Light.Set", {"id": 1, "on": false}])
    );
    assert_eq!(
        rpc_call(&home, "rgbw.0.brightness", 7),
        json!(["RGBW.Set", {"id": 0, "on": true, "brightness": 7}])
    );
    assert_eq!(
        rpc_call(&home, "cct.0.color_temp", 370),
        json!(["CCT.Set", {"id": 0, "on": true, "ct": 2702}])
    );
}

#[test]
fn only_a_calibrated_cover_has_a_position() {
    let mut home = home_with_components(
        &json!({"cover:0": {"state": "stopped"}, "cover:1": {"state": "open", "current_pos": 100}}),
    );
    assert_eq!(
        home.point_ids(),
        [
            "s/cover.0",
            "s/cover.0.state",
            "s/cover.1",
            "s/cover.1.position",
            "s/cover.1.state"
        ]
    );

    notify(
        &mut home,
        "NotifyStatus",
        &json!({"cover:1": {"state": "closed", "current_pos": 0}}),
    );
    assert_eq!(
        [home.value("cover.1.state"), home.value("cover.1.position")],
        [json!("closed"), json!(0)]
    );

    assert_eq!(rpc_call(&home, "cover.0", "close"), json!(["Cover.Close", {"id": 0}]));
    assert_eq!(
        rpc_call(&home, "cover.1.position", 45),
        json!(["Cover.GoToPosition", {"id": 1, "pos": 45}])
    );
}

#[test]
fn meters_and_alarms_only_report() {
    let home = home_with_components(
        &json!({"pm1:0": {"apower": -410.5, "ret_aenergy": {"total": 88}}, "em1:1": {"act_power": 12},
        "em1data:1": {"total_act_energy": 700}, "em:0": {"b_voltage": 228, "total_act_power": 950},
        "emdata:0": {"total_act_ret": 31}, "smoke:0": {"alarm": true}}),
    );

    for (id, value, unit) in [
        ("pm1.0.apower", json!(-410.5), Some("W")),
        ("pm1.0.ret_aenergy", json!(88), Some("Wh")),
        ("em1.1.act_power", json!(12), Some("W")),
        ("em1data.1.total_act_energy", json!(700), Some("Wh")),
        ("em.0.b_voltage", json!(228), Some("V")),
        ("em.0.total_act_power", json!(950), Some("W")),
        ("emdata.0.total_act_ret", json!(31), Some("Wh")),
        ("smoke.0", json!(true), None),
    ] {
        let description = &home.point(id).description;
        assert_eq!(
            (home.value(id), description.unit.as_deref(), description.writable),
            (value, unit, false),
            "{id}"
        );
    }
}

#[test]
fn an_input_without_a_state_is_a_button() {
    let mut home = home_with_components(
        &json!({"input:0": {"state": null}, "input:1": {"state": null}, "input:2": {"state": true}}),
    );
    // Each of the two buttons has a point for its input and four events. The third input has one point.
    assert_eq!(home.points.len(), 11);

    let events = ["btn_up", "double_push"].map(|event| json!({"component": "input:1", "id": 1, "event": event}));
    let params = json!({"events": events});
    notify(&mut home, "NotifyEvent", &params);
    notify(&mut home, "NotifyEvent", &params);
    // A replayed message (`false` means not fresh) must not count as a press.
    home.receive(
        "barn/door/events/rpc",
        json!({"params": params}).to_string().as_bytes(),
        false,
    );

    let points = ["input.1.double_push", "input.1.single_push", "input.0.double_push"];
    assert_eq!(points.map(|id| home.point(id).fresh_values.len()), [2, 0, 0]);
    assert_eq!(home.point(points[0]).description.name, "Button 1 double push");
    assert!(home.state_requests.is_empty());
}

#[test]
fn new_settings_cause_a_request_for_the_status() {
    let mut home = discovered_home();
    notify(
        &mut home,
        "NotifyEvent",
        &json!({"events": [{"component": "input:0", "event": "config_changed"}]}),
    );
    assert_eq!(home.state_requests, home.devices.state_requests());
}

/// Returns one page of the list of dynamic (Bluetooth and virtual) components. `part` selects among seven components,
/// and `total` is the length that the answer claims for the whole list.
pub(super) fn page_answer(part: std::ops::Range<usize>, total: usize) -> Json {
    let item = |key, value: Json, config: Json| json!({"key": key, "status": {"value": value}, "config": config});
    // In BTHome, the `obj_id` 69 is a temperature, 45 a window and 58 a button.
    let components = [
        item(
            "bthomedevice:200",
            Json::Null,
            json!({"addr": "a", "name": "Porch", "key": "secret"}),
        ),
        item("bthomesensor:200", json!(4.5), json!({"addr": "a", "obj_id": 69})),
        item("bthomesensor:201", json!(true), json!({"addr": "a", "obj_id": 45})),
        item(
            "bthomesensor:202",
            Json::Null,
            json!({"addr": "a", "obj_id": 58, "idx": 1}),
        ),
        item(
            "number:200",
            json!(3),
            json!({"min": 1, "max": 9, "meta": {"ui": {"view": "slider", "unit": "s"}}}),
        ),
        item("enum:200", json!("a"), json!({"options": ["a", "\"b"]})),
        item("boolean:200", json!(true), json!({"meta": {"ui": {"view": "label"}}})),
    ];

    json!({"src": "shellypro2-02bb", "result": {"offset": part.start, "total": total, "components": components[part]}})
}

/// Returns an answer to `Shelly.GetConfig` that names the device and one of its switches.
pub(super) fn config_answer() -> Json {
    json!({"src": "shellypro2-02bb", "result": {"sys": {"device": {"name": "Barn"}}, "switch:1": {"name": "Pump"}}})
}

#[test]
fn names_outlast_a_status_and_a_restart() {
    let mut home = discovered_home();
    home.send(ANSWER_TOPIC, config_answer());
    home.send(ANSWER_TOPIC, status_answer(5));

    let home = home.restart();
    let names = ["switch.0", "switch.1", "switch.1.apower"].map(|id| &home.point(id).description.name);
    assert_eq!(names, ["Switch 0", "Pump", "Pump power"]);
    assert_eq!(home.point("switch.0").description.device_name.as_deref(), Some("Barn"));
}

#[test]
fn dynamic_components_are_listed_in_pages() {
    let mut home = discovered_home();
    let report = json!({"bthomesensor:200": {"value": 6}});
    (0..2).for_each(|_| notify(&mut home, "NotifyStatus", &report));
    assert!(home.skip_reason("barn/door/events/rpc").contains("bthomesensor:200"));

    home.send(ANSWER_TOPIC, page_answer(0..2, 7));
    home.send(ANSWER_TOPIC, page_answer(2..7, 7));
    assert!(home.state_requests.len() == 2 && home.state_requests[1].payload.contains(r#""offset":2"#));

    let points = [
        "bthomesensor.200",
        "bthomesensor.201",
        "number.200",
        "enum.200",
        "boolean.200",
    ];
    assert_eq!(json!(points.map(|id| home.value(id))), json!([4.5, true, 3, "a", true]));
    assert_eq!(home.devices.skipped(), []);
    assert!(!String::from_utf8_lossy(&home.saved[0].1).contains("secret"));

    let mut home = home.restart();
    home.send(ANSWER_TOPIC, status_answer(5));
    notify(&mut home, "NotifyStatus", &report);
    notify(
        &mut home,
        "NotifyEvent",
        &json!({"events": [{"component": "bthomedevice:200", "event": "long_push", "idx": 1}]}),
    );

    assert_eq!(
        [0, 1].map(|button| home
            .point(&format!("bthomedevice.200.{button}.long_push"))
            .fresh_values
            .len()),
        [0, 1]
    );
    assert_eq!(
        (home.value(points[0]), &*home.point(points[1]).description.name),
        (json!(6), "Porch window")
    );

    assert_eq!(
        rpc_call(&home, "number.200", 2.5),
        json!(["Number.Set", {"id": 200, "value": 2.5}])
    );
    assert_eq!(
        rpc_call(&home, "enum.200", "\"b"),
        json!(["Enum.Set", {"id": 200, "value": "\"b"}])
    );
    assert!(home.encode("boolean.200", true).is_err());

    // An empty list removes the dynamic components, which leaves the seven points of the status.
    home.send(ANSWER_TOPIC, page_answer(0..0, 0));
    assert_eq!(home.points.len(), 7);
}

#[test]
fn an_error_names_its_call() {
    let mut home = discovered_home();
    let [first, second] = [true, false].map(|on| home.encode("switch.0", on).unwrap().call_id.unwrap());
    assert_ne!(first, second);

    let error = |id| json!({"id": id, "src": "s", "error": {"code": -109, "message": "Too hot"}});
    let reason = "the device answered with an error: Too hot (code -109)".to_owned();
    assert_eq!(
        home.send(ANSWER_TOPIC, error(second)),
        [DeviceChange::Refused { device: "s".to_owned(), call: second, reason }]
    );
    assert!(home.skip_reason(ANSWER_TOPIC).contains("last command"));

    home.send(ANSWER_TOPIC, json!({"id": first, "src": "s", "result": null}));
    // The id 1 belongs to the request for the status.
    home.send(ANSWER_TOPIC, error(1));
    assert!(home.skip_reason(ANSWER_TOPIC).contains("Too hot"));
    home.send(ANSWER_TOPIC, status_answer(10));
    assert_eq!(home.devices.skipped(), []);
}
