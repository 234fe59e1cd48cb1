//! Tests that a command which is delayed on its way from the provider, the service that gives a home remote access,
//! does not undo a later command.
//!
//! The tests run in virtual time, so their times are exact. `take_commands` returns the published commands as
//! `SECOND DEVICE PAYLOAD`.

use serde_json::{Value as Json, json};

use super::household::{Household, set, test};
use crate::model::command::Remote;

/// Returns a command as the provider would accept it now. It reaches the house only when it is passed to `arrive`.
fn take(home: &Household, id: &str, mut command: Json) -> Remote {
    let fields = json!({
        "id": id,
        "by": "phone",
        "boot": home.house.boot(),
        "deadline": home.now.ticks + 10_000,
        "issued": home.now.ticks,
        "at": home.now.wall,
    });
    command
        .as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    serde_json::from_value(command).unwrap()
}

/// Delivers a command from the provider to the house. Returns its state, followed by the reason if there is one.
fn arrive(home: &mut Household, remote: Remote) -> String {
    let id = remote.id.clone();
    home.house.order_remote(remote, None, home.now);
    home.commit();

    let command = &home.commands[&id];
    format!(
        "{} {}",
        command.state.name(),
        command.reason.as_deref().unwrap_or_default()
    )
    .trim_end()
    .to_owned()
}

#[test]
fn a_late_command_does_not_undo_that_of_a_person_or_a_rule() {
    let mut home = Household::new();
    home.rule(
        "leak",
        json!({"when": test("moisture", json!({"is": true})), "then": set("pump", false)}),
    );

    let lamp = take(&home, "lamp", set("lamp", true));
    let pump = take(&home, "pump", set("pump", true));
    let agreeing = take(&home, "agreeing", set("lamp", false));
    let other = take(&home, "other", set("porch", true));
    home.run(2000);
    home.order(set("lamp", false));
    home.report("moisture", "ON");
    home.run(1000);

    assert_eq!(arrive(&mut home, agreeing), "sent");
    assert_eq!(
        arrive(&mut home, lamp),
        "refused owner has sent a later command for this point"
    );
    assert_eq!(
        arrive(&mut home, pump),
        "refused the rule leak has sent a later command for this point"
    );
    assert_eq!(arrive(&mut home, other), "sent");

    let later = take(&home, "later", set("lamp", true));
    assert_eq!(arrive(&mut home, later), "sent");
    assert_eq!(
        home.sent(),
        ["2 lamp OFF", "2 pump OFF", "3 lamp OFF", "3 porch ON", "3 lamp ON"]
    );
}

#[test]
fn a_late_brightness_does_not_turn_on_a_lamp_that_was_turned_off_since() {
    let mut home = Household::new();
    let dim = take(
        &home,
        "dim",
        json!({"device": "dimmer", "point": "light.p.brightness", "value": 30}),
    );

    home.run(1000);
    home.order(json!({"device": "dimmer", "point": "light.p", "value": false}));
    assert!(arrive(&mut home, dim).starts_with("refused"));
}

#[test]
fn commands_from_the_provider_keep_its_order_despite_wrong_estimates() {
    let mut home = Household::new();
    let overtaken = take(&home, "overtaken", set("lamp", false));
    home.run(1000);
    let first = take(&home, "first", set("lamp", true));
    home.run(100);
    let mut second = take(&home, "second", set("lamp", false));
    // The provider's estimate puts `second` before `first`, but its own clock (`at`) has them in the right order.
    second.issued = Some(home.now.ticks - 500);

    assert_eq!(arrive(&mut home, first), "sent");
    assert!(arrive(&mut home, overtaken).starts_with("refused phone"));
    assert_eq!(arrive(&mut home, second), "sent");
}
