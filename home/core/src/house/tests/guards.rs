//! Tests the owner's guards. The seconds in the expected commands and notifications count from the start of the test.

use serde_json::{Value as Json, json};

use super::household::{HOUR, Household, MINUTE, condition, set_plug};
use crate::model::command::CommandState;
use crate::model::status::Inquiry;
use crate::model::{DAY, Error};

/// Returns a guard that keeps a plug off. `fields` says when.
fn keeps_off(plug: &str, mut fields: Json) -> Json {
    fields["device"] = json!(plug);
    fields["point"] = json!("switch.p");
    fields["safe"] = json!(false);
    fields
}

impl Household {
    fn guard_state(&mut self, name: &str) -> Json {
        self.house.inquire(&Inquiry::Guards, self.now).unwrap()[name]["state"].take()
    }

    /// Sends a command as the owner, and returns the reason if it is refused.
    pub(super) fn refused_order(&mut self, order: Json) -> Option<String> {
        let id = self.commands.len().to_string();
        self.submit_order(order);
        let command = &self.commands[&id];
        command
            .reason
            .clone()
            .filter(|_| command.state == CommandState::Refused)
    }
}

fn home_with_leak_guard() -> Household {
    let mut home = Household::new();
    home.put_guard(
        "dry",
        keeps_off("pump", json!({"title": "Dry", "while": [{"alarm": "moisture"}]})),
    );
    home.press("pump", true);
    home.report("moisture", "ON");
    home.run_for(MINUTE);
    assert_eq!(home.take_commands(), ["0 pump OFF"]);
    home.take_notifications();
    home
}

#[test]
fn a_guard_refuses_people_and_undoes_the_button() {
    let mut home = home_with_leak_guard();
    assert_eq!(
        home.refused_order(set_plug("pump", true)).unwrap(),
        "the guard Dry keeps it off: moisture signals an alarm (leak)"
    );

    home.press("pump", true);
    home.run_for(MINUTE);
    assert_eq!(home.take_commands(), ["60 pump OFF"]);
    assert_eq!(
        home.take_notifications(),
        ["60 pump changed by itself or by hand, and is kept off: moisture signals an alarm (leak)"]
    );

    home.report("moisture", "OFF");
    assert_eq!(home.refused_order(set_plug("pump", true)), None);
}

#[test]
fn a_guard_keeps_trying_across_a_restart_and_raises_an_alarm() {
    let mut home = home_with_leak_guard();
    home.plug("pump").ignores_commands = true;
    home.press("pump", true);
    home.run_for(75_000);
    assert_eq!(home.take_commands().len(), 8);
    assert_eq!(home.guard_state("dry"), "failing");
    assert_eq!(
        home.take_notifications().last().unwrap(),
        "130 pump is not off: the device does not confirm it"
    );

    home.plug("pump").ignores_commands = false;
    home.restart(HOUR);
    home.run_for(1000);
    assert!(!home.plug("pump").is_on);
    assert_eq!(home.guard_state("dry"), "holding");
}

#[test]
fn a_lift_outlasts_a_restart_and_then_ends() {
    let mut home = home_with_leak_guard();
    home.lift_guard("dry", 10 * MINUTE);
    assert_eq!(home.refused_order(set_plug("pump", true)), None);

    home.restart(MINUTE);
    assert_eq!(home.guard_state("dry"), "lifted");
    home.step_max = DAY;
    home.run_for(HOUR);
    assert_eq!(home.take_commands(), ["60 pump ON", "660 pump OFF"]);
}

#[test]
fn a_lift_ends_at_a_restart_with_a_clock_that_was_set_back() {
    for set_back in [30 * MINUTE, DAY] {
        let mut home = home_with_leak_guard();
        home.lift_guard("dry", HOUR);
        home.run_for(50 * MINUTE);

        home.now.wall -= set_back;
        home.restart(0);
        assert_eq!(home.guard_state("dry"), "holding");
    }
}

#[test]
fn a_clock_that_is_set_back_does_not_prolong_a_longest_time() {
    let mut home = Household::new();
    home.step_max = DAY;
    home.put_guard("iron", keeps_off("kettle", json!({"longest": HOUR})));
    home.press("kettle", true);
    home.run_for(20 * MINUTE);

    home.now.wall -= DAY;
    home.run_for(30 * MINUTE);
    home.restart(0);
    home.run_for(11 * MINUTE);
    assert_eq!(home.take_commands(), ["3600 kettle OFF"]);
}

#[test]
fn a_guard_acts_although_the_disk_is_full() {
    let mut home = home_with_leak_guard();
    let is_fresh = true;
    home.house.receive("pump", b"ON", is_fresh, home.now);
    home.house.on_save_failed(home.now);

    let payloads = Vec::from_iter(home.house.take_outbox().into_iter().map(|it| it.message.payload));
    assert_eq!(payloads, ["OFF"]);
}

#[test]
fn a_longest_time_counts_across_a_restart_and_the_pause_is_kept() {
    let mut home = Household::new();
    home.step_max = DAY;
    home.put_guard(
        "iron",
        keeps_off("kettle", json!({"longest": HOUR, "shortest_pause": 5 * MINUTE})),
    );
    home.press("kettle", true);
    home.run_for(20 * MINUTE);
    home.restart(10 * MINUTE);
    home.run_for(31 * MINUTE);
    assert_eq!(home.take_commands(), ["3600 kettle OFF"]);

    // A press during the pause is undone, and does not prolong it.
    assert!(
        home.refused_order(set_plug("kettle", true))
            .unwrap()
            .ends_with("its shortest pause is not over")
    );
    home.press("kettle", true);
    home.run_for(4 * MINUTE + 1000);
    assert_eq!(home.refused_order(set_plug("kettle", true)), None);
    assert_eq!(home.take_commands(), ["3660 kettle OFF", "3901 kettle ON"]);
}

#[test]
fn after_a_longest_time_only_a_rule_that_heats_begins_again() {
    for keep in [false, true] {
        let mut home = Household::new();
        for (plug, when) in [
            ("heater", condition("temperature", json!({"below": 19}))),
            ("pump", condition("motion", json!({"is": true}))),
        ] {
            home.put_guard(plug, keeps_off(plug, json!({"longest": 10 * MINUTE})));
            home.put_rule(plug, json!({"when": when, "then": set_plug(plug, true), "keep": keep}));
        }
        home.report("temperature", "15");
        home.report("motion", "ON");

        home.run_for(20 * MINUTE);
        assert_eq!(
            home.take_commands()[2..],
            ["600 heater OFF", "600 pump OFF", "900 heater ON"]
        );
    }
}

#[test]
fn a_heater_with_a_limit_goes_off_without_its_sensor_and_a_frost_guard_stays() {
    let mut home = Household::new();
    home.report("temperature", "2");
    home.put_guard(
        "hot",
        keeps_off(
            "heater",
            json!({"while": [condition("temperature", json!({"above": 26}))]}),
        ),
    );
    let frost = json!([condition("temperature", json!({"below": 5}))]);
    home.put_guard(
        "frost",
        json!({"device": "pump", "point": "switch.p", "safe": true, "while": frost}),
    );
    home.press("heater", true);
    home.run_for(10_000);

    home.report("temperature", "-127");
    home.run_for(2 * MINUTE);
    assert_eq!(home.take_commands(), ["0 pump ON", "10 heater OFF"]);
    let kinds = Vec::from_iter(
        home.notified
            .iter()
            .map(|(_, it)| format!("{} {}", json!(it.kind), it.title)),
    );
    assert_eq!(
        kinds,
        [r#""alarm" The guard frost fails"#, r#""rule" The guard hot fails"#]
    );
}

#[test]
fn a_person_at_a_lock_wins_and_is_reported() {
    let mut home = Household::new();
    home.add_device("door", "lock", json!({"cmd_t": "door/set"}));
    home.report("door", "LOCKED");
    let night = json!([{"after": "22:00", "before": "06:00"}]);
    home.put_guard(
        "night",
        json!({"device": "door", "point": "lock.p", "safe": true, "while": night}),
    );

    let unlock = json!({"device": "door", "point": "lock.p", "value": false});
    assert_eq!(
        home.refused_order(unlock).unwrap(),
        "the guard night keeps it locked: it is within its times"
    );
    home.report("door", "UNLOCKED");
    home.run_for(MINUTE);
    home.restart(0);
    home.run_for(MINUTE);

    assert!(home.take_commands().is_empty());
    assert_eq!(
        home.take_notifications(),
        ["0 P of door was set by hand, and is not locked although it is within its times"]
    );
}

#[test]
fn a_door_that_reverses_is_not_closed_again_and_can_always_be_stopped() {
    let mut home = Household::new();
    home.add_device("garage", "cover", json!({"cmd_t": "garage/set"}));
    home.report("garage", "open");
    let action = |value: &str| json!({"device": "garage", "point": "cover.p", "value": value});
    home.put_guard(
        "storm",
        json!({"device": "garage", "point": "cover.p", "safe": "close", "while": [{"alarm": "moisture"}]}),
    );

    home.report("moisture", "ON");
    for state in ["closing", "opening", "open"] {
        home.report("garage", state);
    }
    home.run_for(10 * MINUTE);
    assert_eq!(home.take_commands(), ["0 garage CLOSE"]);
    assert!(home.refused_order(action("open")).is_some());
    assert_eq!(home.refused_order(action("stop")), None);
}

#[test]
fn the_text_stop_passes_a_guard_only_at_a_cover_or_a_valve() {
    let mut home = Household::new();
    let options = json!({"cmd_t": "heating/set", "options": ["off", "stop", "heat"]});
    home.add_device("heating", "select", options);
    home.add_device("mains", "valve", json!({"cmd_t": "mains/set", "payload_stop": "STOP"}));
    home.put_guard(
        "dry",
        json!({"device": "heating", "point": "select.p", "safe": "off", "while": [{"alarm": "moisture"}]}),
    );
    home.report("moisture", "ON");

    for (device, point, is_movement) in [("heating", "select.p", false), ("mains", "valve.p.stop", true)] {
        let stop = json!({"device": device, "point": point, "value": "stop"});
        let target = serde_json::from_value(stop.clone()).unwrap();
        assert_eq!(home.refused_order(stop).is_none(), is_movement, "{device}");
        assert_eq!(home.house.is_on_value(&target), !is_movement, "{device}");
    }
}

/// Returns the seconds and the payloads of the messages since the last call that contain `text`.
fn take_messages_with(home: &mut Household, text: &str) -> Vec<(i64, String)> {
    let messages = home.published.drain(..);
    messages
        .filter(|(_, topic, payload)| topic.contains(text) || payload.contains(text))
        .map(|(now, _, payload)| (now.ticks / 1000, payload))
        .collect()
}

#[test]
fn the_timer_of_a_shelly_is_sent_until_it_answers() {
    let mut home = Household::new();
    home.step_max = DAY;
    let answer = |home: &mut Household, id: &Json, result: Json| {
        let answer = json!({"id": id, "src": "shelly", "result": result});
        home.report("hearsay/shelly/iron/rpc", &answer.to_string());
    };
    home.report("iron/online", "true");
    answer(&mut home, &json!(1), json!({"switch:0": {"id": 0, "output": false}}));
    home.put_guard(
        "iron",
        json!({"device": "shelly", "point": "switch.0", "safe": false, "longest": HOUR}),
    );

    home.report("iron/status/switch:0", r#"{"id": 0, "output": true}"#);
    home.run_for(20_000);
    let sent = take_messages_with(&mut home, "toggle_after");
    let calls = Vec::from_iter(sent.iter().map(|(_, call)| call.parse::<Json>().unwrap()));
    let seconds = Vec::from_iter(calls.iter().map(|call| &call["params"]["toggle_after"]));
    assert_eq!(seconds, [3600, 3590]);

    answer(&mut home, &calls[1]["id"], json!({"was_on": true}));
    home.run_for(30 * MINUTE);
    assert_eq!(take_messages_with(&mut home, "toggle_after"), []);
}

#[test]
fn the_timer_of_tasmota_is_repeated_and_so_is_its_end() {
    let mut home = Household::new();
    home.step_max = DAY;
    let config = json!({"dn": "Iron", "t": "iron", "ft": "%prefix%/%topic%/", "rl": [1]});
    home.report("tasmota/discovery/02AA00000001/config", &config.to_string());
    home.report("tele/iron/LWT", "Online");
    home.report("stat/iron/POWER", "OFF");

    home.put_guard(
        "iron",
        json!({"device": "02AA00000001", "point": "switch.1", "safe": false, "longest": HOUR}),
    );
    home.run_for(HOUR);
    let expected = [0, 10, 70, 370].map(|second| (second, "3700".to_owned()));
    assert_eq!(take_messages_with(&mut home, "PulseTime"), expected);

    home.edit_settings(|settings, _| settings.remove_guard("iron")).unwrap();
    home.run_for(HOUR);
    let expected = [3600, 3610, 3670, 3970].map(|second| (second, "0".to_owned()));
    assert_eq!(take_messages_with(&mut home, "PulseTime"), expected);
}

#[test]
fn guards_that_could_disagree_are_refused() {
    let mut home = Household::new();
    let temperature = |fields| json!({"while": [condition("temperature", fields)]});
    home.put_guard("hot", keeps_off("heater", temperature(json!({"above": 26}))));

    for (mut guard, is_accepted) in [
        (temperature(json!({"below": 30})), false),
        (temperature(json!({"lost": true})), false),
        (json!({"while": [{"alarm": "cold"}]}), false),
        (json!({"longest": HOUR}), false),
        (temperature(json!({"below": 5})), true),
    ] {
        guard = keeps_off("heater", guard);
        guard["safe"] = json!(true);
        let guard = serde_json::from_value(guard).unwrap();
        let result = home.edit_settings(|settings, house| settings.put_guard("frost", guard, house).map(drop));
        assert_eq!(
            result.err(),
            (!is_accepted).then(|| Error::Contradiction("guard hot".to_owned()))
        );
    }
}

#[test]
fn a_device_that_keeps_turning_itself_on_is_an_alarm() {
    let mut home = home_with_leak_guard();
    for _ in 0..40 {
        home.press("pump", true);
        home.run_for(2000);
    }
    assert_eq!(
        home.take_notifications()[1..],
        ["128 pump is not off: something keeps changing it back"]
    );

    home.run_for(MINUTE);
    assert_eq!(home.guard_state("dry"), "holding");
}

#[test]
fn safety_lists_a_frost_guard_without_an_end_and_an_alarm_without_a_detector() {
    let mut home = Household::new();
    home.report("temperature", "20");
    let frost = json!([condition("temperature", json!({"below": 5}))]);
    home.put_guard(
        "frost",
        json!({"device": "pump", "point": "switch.p", "safe": true, "while": frost}),
    );
    home.put_guard("gas", keeps_off("heater", json!({"while": [{"alarm": "gas"}]})));

    let findings = home.house.inquire(&Inquiry::Safety, home.now).unwrap();
    assert_eq!(
        Vec::from_iter(
            findings
                .as_array()
                .unwrap()
                .iter()
                .map(|it| it["text"].as_str().unwrap())
        ),
        [
            "pump has no guard that turns it off",
            "temperature could die unnoticed",
            "moisture could die unnoticed",
            r#"The guard gas has no detector for the alarm "Gas""#,
        ]
    );
}

#[test]
fn one_commit_saves_everything_also_just_after_a_guarded_device_is_removed() {
    let mut home = home_with_leak_guard();
    let is_fresh = true;
    home.house.receive("moisture", b"OFF", is_fresh, home.now);
    home.house.forget_device("pump", home.now).unwrap();

    // The module commits until nothing is left.
    home.house.collect_unsaved();
    home.house.on_saved(home.now);
    assert!(!home.house.has_unsaved());
}

#[test]
fn the_time_on_during_a_pause_counts_towards_the_longest_time() {
    let mut home = Household::new();
    home.put_guard(
        "iron",
        keeps_off("kettle", json!({"longest": 10 * MINUTE, "shortest_pause": 5 * MINUTE})),
    );
    home.press("kettle", true);
    home.press("kettle", false);

    home.plug("kettle").ignores_commands = true;
    home.press("kettle", true);
    home.run_for(6 * MINUTE);
    home.plug("kettle").ignores_commands = false;
    home.take_commands();
    home.run_for(HOUR);
    assert_eq!(home.take_commands(), ["600 kettle OFF"]);
}
