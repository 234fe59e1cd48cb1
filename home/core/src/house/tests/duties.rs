//! Tests how plain rules fail, in the cases that take too long for a test through the API. The seconds in the expected
//! commands count from the start of the test, which is midnight on a Friday in January.

use serde_json::{Value as Json, json};

use super::household::{HOUR, Household, MINUTE, condition, set_plug};
use crate::model::DAY;

fn cold() -> Json {
    condition("temperature", json!({"below": 19}))
}

#[test]
fn only_a_sensor_that_reports_regularly_is_lost_by_its_silence() {
    for (values, gaps, is_lost) in [
        (["18"; 8], [60; 8], true),
        (["11", "12", "13", "14", "15", "16", "17", "18"], [60; 8], false),
        (["18"; 8], [60, 5, 200, 60, 900, 30, 60, 60], false),
    ] {
        let mut home = Household::new();
        home.step_max = DAY;
        home.put_rule("heat", json!({"when": cold(), "then": set_plug("heater", true)}));
        for (value, gap) in values.into_iter().zip(gaps) {
            home.run_for(gap * 1000);
            home.report("temperature", value);
        }

        // The habit is remembered, and the outage itself is no silence.
        home.restart(HOUR);
        home.run_for(179_000);
        assert!(home.plug("heater").is_on);
        home.run_for(2000);
        assert_eq!(home.plug("heater").is_on, !is_lost, "{values:?} {gaps:?}");

        home.report("temperature", "18");
        home.run_for(MINUTE);
        assert!(home.plug("heater").is_on);
    }
}

#[test]
fn a_detector_that_reported_regularly_and_stops_is_dead() {
    let mut home = Household::new();
    for _ in 0..8 {
        home.report("moisture", "OFF");
        home.run_for(MINUTE);
    }

    home.run_for(10 * MINUTE);
    assert_eq!(home.take_notifications(), ["721 Not responding: moisture"]);
}

#[test]
fn the_end_of_a_time_window_ends_the_heating_unless_another_rule_takes_over() {
    for (has_night_rule, is_on) in [(false, false), (true, true)] {
        let mut home = Household::new();
        home.step_max = DAY;
        let heat = |window| json!({"when": cold(), "if": [window], "then": set_plug("heater", true), "keep": true});
        home.put_rule("first", heat(json!({"before": "01:00"})));
        if has_night_rule {
            home.put_rule("second", heat(json!({"after": "01:00"})));
        }

        home.report("temperature", "18");
        home.run_for(2 * HOUR);
        assert_eq!(
            home.take_commands()[1],
            if is_on { "3600 heater ON" } else { "3600 heater OFF" }
        );
        assert_eq!(home.plug("heater").is_on, is_on);
    }
}

#[test]
fn a_missed_off_is_made_up_for_unless_the_next_on_was_missed_too() {
    for (downtime, commands) in [(2 * HOUR, &["7200 kettle OFF"][..]), (4 * HOUR, &[])] {
        let mut home = Household::new();
        home.put_rule(
            "off",
            json!({"when": {"at": "01:00"}, "then": set_plug("kettle", false)}),
        );
        home.put_rule("on", json!({"when": {"at": "03:00"}, "then": set_plug("kettle", true)}));
        home.press("kettle", true);

        home.restart(downtime);
        home.run_for(MINUTE);
        assert_eq!(home.take_commands(), commands);
    }
}

#[test]
fn a_scheduled_off_waits_for_a_device_that_is_away() {
    let mut home = Household::new();
    home.put_rule("off", json!({"when": {"at": "00:10"}, "then": set_plug("pump", false)}));
    home.press("pump", true);
    home.set_offline("pump", true);

    home.run_for(HOUR);
    home.set_offline("pump", false);
    home.run_for(MINUTE);
    assert_eq!(home.take_commands(), ["3600 pump OFF"]);
    assert_eq!(home.run_results("off"), "waiting: done failed");
}

#[test]
fn deleting_either_half_of_a_schedule_ends_what_it_has_begun() {
    for (deleted, is_begun) in [("on", true), ("off", true), ("on", false)] {
        let mut home = Household::new();
        home.put_rule("on", json!({"when": {"at": "00:10"}, "then": set_plug("pump", true)}));
        home.put_rule("off", json!({"when": {"at": "00:40"}, "then": set_plug("pump", false)}));
        home.press("pump", !is_begun);
        home.run_for(if is_begun { 20 * MINUTE } else { MINUTE });
        home.restart(0);

        home.edit_settings(|settings, _| settings.remove_rule(deleted)).unwrap();
        home.run_for(MINUTE);
        assert_eq!(home.plug("pump").is_on, !is_begun);
    }
}

#[test]
fn a_limit_that_marks_the_end_of_a_job_keeps_nothing_off() {
    let mut home = Household::new();
    home.add_device("power", "sensor", json!({"dev_cla": "power", "unit_of_meas": "W"}));
    let is_idle = json!({"device": "power", "point": "sensor.p", "below": 5});
    home.put_rule("standby", json!({"when": is_idle, "then": set_plug("kettle", false)}));
    home.put_rule(
        "morning",
        json!({"when": {"at": "00:10"}, "then": set_plug("kettle", true)}),
    );

    home.report("power", "0");
    home.run_for(HOUR);
    assert_eq!(home.take_commands(), ["0 kettle OFF", "600 kettle ON"]);
}

#[test]
fn a_window_of_months_begins_anew_each_year() {
    let mut home = Household::new();
    home.step_max = DAY;
    home.put_rule(
        "winter",
        json!({"when": {"months": [12, 1]}, "then": set_plug("porch", true), "keep": true, "restore": true}),
    );

    home.run_for(340 * DAY);
    let days = home
        .published
        .iter()
        .map(|(now, _, payload)| (now.ticks / DAY, payload.as_str()));
    assert_eq!(Vec::from_iter(days), [(0, "ON"), (31, "OFF"), (334, "ON")]);
}

#[test]
fn a_door_that_does_not_move_fails_its_rule() {
    for (report, results) in [("open", "failing: failed"), ("closed", "idle: done")] {
        let mut home = Household::new();
        home.add_device("garage", "cover", json!({"cmd_t": "garage/set"}));
        home.report("garage", "open");
        let close = json!({"device": "garage", "point": "cover.p", "value": "close"});
        home.put_rule(
            "close",
            json!({"when": condition("motion", json!({"is": true})), "then": close}),
        );

        home.report("motion", "ON");
        home.run_for(30_000);
        home.report("garage", report);
        home.run_for(MINUTE);
        assert_eq!(home.run_results("close"), results);
    }
}

#[test]
fn a_pump_that_must_run_without_its_float_stops_when_that_returns_dry() {
    for has_restore in [false, true] {
        let mut home = Household::new();
        home.add_device("float", "binary_sensor", json!({}));
        let float = |is_wet: bool| json!({"device": "float", "point": "binary_sensor.p", "is": is_wet});
        let on = set_plug("pump", true);
        home.report("float", "OFF");
        home.put_rule(
            "drain",
            json!({"when": float(true), "then": on, "keep": true, "restore": has_restore, "safe": true}),
        );
        if !has_restore {
            home.put_rule(
                "stop",
                json!({"when": float(false), "then": set_plug("pump", false), "keep": true}),
            );
        }

        for (state, is_on) in [
            ("None", true),
            ("OFF", false),
            ("None", true),
            ("ON", true),
            ("OFF", false),
        ] {
            home.report("float", state);
            home.run_for(MINUTE);
            assert_eq!(home.plug("pump").is_on, is_on, "{state} {has_restore}");
        }
        home.edit_settings(|settings, _| settings.remove_rule("drain")).unwrap();
        home.run_for(MINUTE);
        assert!(!home.plug("pump").is_on);
    }
}

#[test]
fn a_freezer_runs_again_after_a_power_cut_and_without_its_sensor_if_that_is_stated() {
    let mut home = Household::new();
    let temperature = |fields| condition("temperature", fields);
    home.put_rule(
        "cool",
        json!({"when": temperature(json!({"above": -18})), "then": set_plug("pump", true), "safe": true}),
    );
    home.put_rule(
        "stop",
        json!({"when": temperature(json!({"below": -22})), "then": set_plug("pump", false)}),
    );
    home.report("temperature", "-15");
    home.run_for(MINUTE);

    home.set_offline("pump", true);
    home.plug("pump").is_on = false;
    home.set_offline("pump", false);
    for (reading, is_on) in [("-14", true), ("-23", false), ("nan", true), ("-23", false)] {
        home.report("temperature", reading);
        home.run_for(MINUTE);
        assert_eq!(home.plug("pump").is_on, is_on, "{reading}");
    }
}

#[test]
fn a_heater_stays_off_while_its_upper_limit_is_paused_and_goes_off_when_that_is_deleted() {
    let mut home = Household::new();
    let warm = condition("temperature", json!({"above": 21}));
    let stop = |is_paused| json!({"when": warm, "then": set_plug("heater", false), "keep": true, "paused": is_paused});
    home.put_rule(
        "heat",
        json!({"when": cold(), "then": set_plug("heater", true), "keep": true}),
    );
    home.report("temperature", "18");

    for is_paused in [false, true, false] {
        home.put_rule("stop", stop(is_paused));
        home.run_for(2 * MINUTE);
        assert_eq!(home.plug("heater").is_on, !is_paused);
    }
    assert_eq!(
        home.take_notifications(),
        ["180 the rule stop, which would turn it off, is paused: resume that. Until then, it keeps heater off"]
    );

    home.report("temperature", "20");
    home.edit_settings(|settings, _| settings.remove_rule("stop")).unwrap();
    home.run_for(MINUTE);
    assert!(!home.plug("heater").is_on);
}

#[test]
fn a_leak_rule_reports_a_lost_detector_and_a_person_who_overrules_it() {
    let mut home = Household::new();
    home.report("moisture", "OFF");
    home.put_rule(
        "leak",
        json!({"when": condition("moisture", json!({"is": true})), "then": set_plug("pump", false)}),
    );
    home.report("moisture", "None");
    home.run_for(2 * MINUTE);
    assert_eq!(
        home.take_notifications(),
        ["60 moisture is lost, so it leaves pump as it is: check it yourself"]
    );

    home.report("moisture", "ON");
    home.run_for(MINUTE);
    home.submit_order(set_plug("pump", true));
    home.run_for(2 * MINUTE);
    let text = "pump was set by hand, and is not off although moisture signals an alarm (leak)";
    assert_eq!(home.take_notifications()[1..], [format!("180 {text}")]);
    assert_eq!(home.rule_status("leak")["detail"], text);
}

#[test]
fn a_limit_on_the_time_also_runs_for_what_was_on_before() {
    let mut home = Household::new();
    home.press("kettle", true);
    let has_run = condition("kettle", json!({"is": true, "for": MINUTE}));
    home.put_rule("enough", json!({"when": has_run, "then": set_plug("kettle", false)}));

    home.run_for(HOUR);
    assert_eq!(home.take_commands(), ["60 kettle OFF"]);
}
