//! Tests that a rule stops when its sensor is described again in another unit, and how it resumes.

use serde_json::json;

use super::household::{Household, MINUTE, condition, set_plug};
use crate::model::status::Inquiry;

const TOPIC: &str = "homeassistant/sensor/temperature/p/config";

/// Describes the temperature sensor again with this unit, both to the running house and in its saved state.
fn describe_with_unit(home: &mut Household, unit: &str) {
    let device = json!({"ids": "temperature", "name": "temperature"});
    let description = json!({"dev": device, "name": "temperature", "stat_t": "temperature", "unit_of_meas": unit});

    home.disk.descriptions.retain(|(topic, _)| topic != TOPIC);
    home.disk
        .descriptions
        .push((TOPIC.to_owned(), description.to_string().into()));
    home.report(TOPIC, &description.to_string());
}

/// Adds or replaces the rule `heat`, which turns the heater on while the temperature is below `limit`. With `keep`, the
/// rule keeps trying until the heater confirms the command.
fn heat_below(home: &mut Household, limit: u32, is_paused: bool) {
    let when = condition("temperature", json!({"below": limit}));
    home.put_rule(
        "heat",
        json!({"when": when, "then": set_plug("heater", true), "keep": true, "paused": is_paused}),
    );
}

/// Returns a home whose rule is in °F, and whose sensor now reports 21 °C.
fn home_with_changed_unit() -> Household {
    let mut home = Household::new();
    describe_with_unit(&mut home, "°F");
    home.report("temperature", "70");
    heat_below(&mut home, 66, false);

    describe_with_unit(&mut home, "°C");
    home.report("temperature", "21");
    home.run_for(MINUTE);
    home
}

#[test]
fn a_changed_unit_stops_a_rule_until_its_number_is_changed() {
    let mut home = home_with_changed_unit();
    let downtime = 0;
    home.restart(downtime);
    heat_below(&mut home, 66, true);
    heat_below(&mut home, 66, false);
    home.report("temperature", "20");
    home.run_for(5 * MINUTE);

    let notifications = home.take_notifications();
    assert!(
        notifications.len() == 1 && notifications[0].contains("is now in °C, but the rule's 66 is in °F"),
        "{notifications:?}"
    );
    assert!(home.take_commands().is_empty());
    assert_eq!(home.rule_status("heat")["state"], "stopped");

    heat_below(&mut home, 19, false);
    home.report("temperature", "18");
    assert_eq!(home.take_commands(), ["360 heater ON"]);
}

#[test]
fn a_rule_goes_on_when_its_unit_returns_or_the_owner_resumes_it() {
    let mut home = home_with_changed_unit();
    describe_with_unit(&mut home, "°F");
    assert!(home.take_commands().is_empty(), "its last value is in °C");
    home.report("temperature", "60");
    assert_eq!(home.take_commands(), ["60 heater ON"]);

    let mut home = home_with_changed_unit();
    home.house
        .inquire(&Inquiry::Resume { name: "heat".to_owned() }, home.now)
        .unwrap();
    home.run_for(1000);
    assert_eq!(home.take_commands(), ["61 heater ON"]);
}
