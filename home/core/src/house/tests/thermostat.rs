//! Tests the thermostat. The seconds in the expected commands count from the start of the test, which is midnight.

use serde_json::{Value as Json, json};

use super::household::{HOUR, Household, MINUTE, condition, set_plug};
use super::owner_key;
use crate::model::DAY;

/// Returns a home at 20 °C with the thermostat `den`, whose definition also has `fields`.
fn home_with_thermostat(mut fields: Json) -> Household {
    let mut home = Household::new();
    home.step_max = DAY;
    home.add_device(
        "probe",
        "sensor",
        json!({"unit_of_meas": "°C", "avty_t": "probe/online"}),
    );
    home.add_device("window", "binary_sensor", json!({"dev_cla": "window"}));
    home.report("probe/online", "online");
    home.report("probe", "20");

    fields["sensor"] = json!({"device": "probe", "point": "sensor.p"});
    fields["heaters"] = json!([{"device": "heater", "point": "switch.p"}]);
    fields["windows"] = json!([{"device": "window", "point": "binary_sensor.p"}]);
    home.put_virtual_point("den", json!({"thermostat": fields}));
    home
}

impl Household {
    fn shown(&self, point: &str) -> Json {
        json!(self.house.device("virtual:den", &owner_key(), self.now).unwrap().points[point].value)
    }

    /// Lets a minute pass, and returns whether the heater is on, with the thermostat's action.
    fn heating(&mut self) -> (bool, Json) {
        self.run_for(MINUTE);
        (self.plug("heater").is_on, self.shown("action"))
    }

    fn set_thermostat(&mut self, point: &str, value: &Json) {
        self.submit_order(json!({"device": "virtual:den", "point": point, "value": value}));
    }
}

#[test]
fn it_heats_between_its_limits_and_never_with_an_open_window_or_without_its_sensor() {
    let mut home = home_with_thermostat(json!({}));
    for (topic, payload, is_on, action) in [
        ("probe", "19.5", false, "idle"),
        ("probe", "19.4", true, "heating"),
        ("window", "ON", false, "window"),
        ("probe", "20", false, "window"),
        ("window", "OFF", true, "heating"),
        ("probe/online", "offline", false, "lost"),
        ("probe/online", "online", true, "heating"),
        ("probe", "-127", false, "lost"),
        ("probe", "20", true, "heating"),
        ("probe", "error", false, "lost"),
        ("probe", "20.5", true, "heating"),
        ("probe", "20.6", false, "idle"),
        ("probe", "20", false, "idle"),
    ] {
        home.report(topic, payload);
        assert_eq!(home.heating(), (is_on, json!(action)), "after {topic} {payload}");
    }
    assert_eq!(home.take_commands().len(), 10);
}

#[test]
fn above_its_upper_limit_nobody_turns_the_heater_on() {
    let mut home = home_with_thermostat(json!({}));
    home.report("probe", "34.6");
    assert_eq!(
        home.refused_order(set_plug("heater", true)).unwrap(),
        "the thermostat den keeps it off: probe is above 20.5"
    );

    home.press("heater", true);
    assert_eq!(home.heating(), (false, json!("idle")));
}

#[test]
fn the_dial_lasts_until_the_next_entry_of_the_week_also_across_an_outage() {
    let week = json!([
        {"at": "06:00", "target": 22},
        {"at": "22:00", "target": 17},
        {"at": "09:00", "days": ["sat"], "target": 24},
    ]);
    let mut home = home_with_thermostat(json!({"week": week}));
    assert_eq!(home.shown("value"), 17);

    home.set_thermostat("value", &json!(20.5));
    home.restart(HOUR);
    home.report("probe/online", "online");
    assert_eq!((home.heating().0, home.shown("value")), (true, json!(20.5)));

    home.run_for(12 * HOUR);
    assert_eq!(home.shown("value"), 22);
    // It is Saturday at 10:01 afterwards.
    home.restart(21 * HOUR);
    assert_eq!(home.shown("value"), 24);
}

#[test]
fn the_modes_away_and_off_override_the_dial() {
    let mut home = home_with_thermostat(json!({"away": 12}));
    home.report("probe", "15");
    for (mode, is_on, action) in [
        ("away", false, "idle"),
        ("heat", true, "heating"),
        ("off", false, "off"),
    ] {
        home.set_thermostat("mode", &json!(mode));
        assert_eq!(home.heating(), (is_on, json!(action)));
    }
}

#[test]
fn a_heater_that_a_person_turns_off_stays_off_for_an_hour_but_not_after_a_power_cut() {
    let mut home = home_with_thermostat(json!({}));
    home.report("probe", "15");
    home.run_for(MINUTE);
    home.press("heater", false);
    assert_eq!(home.heating(), (false, json!("paused")));
    home.run_for(HOUR);

    home.set_offline("heater", true);
    home.plug("heater").is_on = false;
    home.set_offline("heater", false);
    assert_eq!(
        home.take_commands(),
        ["0 heater ON", "3660 heater ON", "3720 heater ON"]
    );
}

#[test]
fn a_deleted_thermostat_turns_its_heater_off_even_if_that_is_away() {
    let mut home = home_with_thermostat(json!({}));
    home.report("probe", "15");
    home.run_for(MINUTE);
    home.set_offline("heater", true);

    home.edit_settings(|settings, house| settings.remove_virtual_point("den", house))
        .unwrap();
    home.restart(MINUTE);
    home.set_offline("heater", false);
    home.run_for(MINUTE);
    assert_eq!(home.take_commands(), ["0 heater ON", "120 heater OFF"]);
}

#[test]
fn a_lost_contact_keeps_no_window_open_and_a_heater_that_is_away_is_shown() {
    let mut home = home_with_thermostat(json!({}));
    home.report("probe", "15");
    home.report("window", "ON");
    assert_eq!(home.heating(), (false, json!("window")));

    home.report("window", "None");
    assert_eq!(home.heating(), (true, json!("heating")));
    home.set_offline("heater", true);
    assert_eq!(home.heating().1, "failing");
}

#[test]
fn a_rule_that_loses_its_sensor_leaves_a_thermostat_on() {
    let mut home = home_with_thermostat(json!({}));
    let heat = json!({"device": "virtual:den", "point": "mode", "value": "heat"});
    home.put_rule(
        "season",
        json!({"when": condition("temperature", json!({"below": 15})), "then": heat}),
    );

    home.report("temperature", "nan");
    home.run_for(2 * MINUTE);
    assert_eq!(home.shown("mode"), "heat");
}
