//! Shelly devices.

use serde_json::{Value as Json, json};

use super::{Change, Home};

pub(super) const ANSWER: &str = "hearsay/shelly/barn/door/rpc";

pub(super) fn status(watts: u32) -> Json {
    json!({"id": 1, "src": "shellypro2-02bb", "result": {
        "switch:0": {"output": false}, "switch:1": {"output": true, "apower": watts, "aenergy": {"total": 1.5}},
        "input:0": {"state": null}, "input:100": {"percent": 40}, "temperature:100": {"tC": null, "errors": ["read"]},
        "script:1": {"running": true}, "sys": {"uptime": watts}}})
}

fn home() -> Home {
    let mut home = Home::default();
    home.send(ANSWER, status(10));
    home
}

#[test]
fn whatever_comes_online_is_asked_but_only_a_status_describes() {
    let mut home = Home::default();
    home.send("other/online", "yes");
    home.send("barn/door/online", "false");
    home.receive("barn/door/online", b"true", false);
    assert_eq!(home.asked.iter().map(|request| &request.topic).collect::<Vec<_>>(), ["barn/door/rpc"]);
    for answer in [json!({"src": "s", "error": {"code": 401}}), json!({"src": "s", "result": {"was_on": true}})] {
        assert_eq!(home.send(ANSWER, answer), []);
    }
    assert!(home.devices.skipped().is_empty() && home.devices.requests().is_empty());
}

#[test]
fn values_come_from_answers_notifications_and_status_topics() {
    let mut home = home();
    assert_eq!(home.points.len(), 7);
    assert_eq!(home.point("switch.1.apower").fresh.len(), 1);
    assert_eq!([home.value("input.100"), home.value("temperature.100")], [json!(40), Json::Null]);
    let change = json!({"src": "shellypro2-02bb", "method": "NotifyStatus", "params": {"switch:0": {"output": true}}});
    assert_eq!(home.after("barn/door/events/rpc", change, "switch.0"), true);
    assert_eq!(home.after("barn/door/status/switch:1", json!({"apower": null}), "switch.1.apower"), Json::Null);
    assert_eq!((home.points.len(), home.value("switch.1")), (7, json!(true)));
    home.send("barn/door/online", "false");
    assert!(!home.point("switch.0").available);
}

#[test]
fn a_command_is_followed_by_a_request_for_the_status() {
    let messages = home().set("switch.1", false);
    let frames: Vec<Json> =
        messages.iter().map(|m| serde_json::from_str(m.strip_prefix("barn/door/rpc ").unwrap()).unwrap()).collect();
    assert_eq!((&frames[0]["method"], &frames[0]["params"]), (&json!("Switch.Set"), &json!({"id": 1, "on": false})));
    assert_eq!(frames[1], json!({"id": 1, "src": "hearsay/shelly/barn/door", "method": "Shelly.GetStatus"}));
}

#[test]
fn the_points_are_saved_once_and_without_values() {
    let mut home = home();
    assert!(home.send(ANSWER, status(20)).iter().all(|change| matches!(change, Change::Report { .. })));
    let restarted = home.restart();
    assert_eq!((restarted.ids(), &restarted.saved), (home.ids(), &home.saved));
    assert!(restarted.points.values().all(|seen| seen.value.is_none()));
    assert_eq!(restarted.devices.requests().len(), 1);
}

#[test]
fn a_sleeping_device_expires_after_two_periods() {
    let mut home = Home::default();
    let params = json!({"humidity:0": {"rh": 50}, "sys": {"wakeup_period": 600}});
    home.send("ht/events/rpc", json!({"src": "ht", "method": "NotifyFullStatus", "params": params}));
    let mut home = home.restart();
    home.send("ht/online", "false");
    let seen = home.point("humidity.0");
    assert_eq!((seen.available, seen.description.expire_after), (true, Some(1_200_000)));
}

#[test]
fn a_new_prefix_replaces_the_old_one() {
    let mut home = home();
    let handle = home.handle("switch.0");
    home.send("hearsay/shelly/gate/rpc", status(30));
    assert_eq!((home.handle("switch.0"), home.value("switch.1.apower"), home.saved.len()), (handle, json!(30), 1));
    assert!(home.set("switch.0", true)[0].starts_with("gate/rpc "));
    assert_eq!(home.devices.forget("shellypro2-02bb", &mut Vec::new()), ["gate/online"]);
}

#[test]
fn other_components_are_skipped() {
    let mut home = Home::default();
    home.send(ANSWER, json!({"src": "s", "result": {"cover:0": {"state": "open"}, "input:0": {"state": true}}}));
    assert_eq!(home.restart().reason(ANSWER), "The component cover:0 is not supported.");
    assert_eq!(home.ids(), ["s/input.0"]);
}
