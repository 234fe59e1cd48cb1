//! Tests that a command which is delayed on its way from the provider does not undo a later command.

use serde_json::{Value as Json, json};

use super::household::{Household, condition, set_plug};
use crate::model::command::RemoteCommand;

/// Returns a command as the provider would accept it now. It reaches the house only when it is passed to `deliver`.
fn accept_at_provider(home: &Household, id: &str, mut command: Json) -> RemoteCommand {
    let fields = json!({
        "id": id,
        "by": "phone",
        "boot": home.house.boot_id(),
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
fn deliver(home: &mut Household, remote: RemoteCommand) -> String {
    let id = remote.id.clone();
    let stored_command = None;
    home.house.submit_remote_order(remote, stored_command, home.now);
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
    home.put_rule(
        "leak",
        json!({"when": condition("moisture", json!({"is": true})), "then": set_plug("pump", false)}),
    );

    let lamp = accept_at_provider(&home, "lamp", set_plug("lamp", true));
    let pump = accept_at_provider(&home, "pump", set_plug("pump", true));
    let agreeing = accept_at_provider(&home, "agreeing", set_plug("lamp", false));
    let other = accept_at_provider(&home, "other", set_plug("porch", true));
    home.run_for(2000);
    home.submit_order(set_plug("lamp", false));
    home.report("moisture", "ON");
    home.run_for(1000);

    assert_eq!(deliver(&mut home, agreeing), "sent");
    assert_eq!(
        deliver(&mut home, lamp),
        "refused owner has sent a later command for this point"
    );
    assert_eq!(
        deliver(&mut home, pump),
        "refused the rule leak has sent a later command for this point"
    );
    assert_eq!(deliver(&mut home, other), "sent");

    let later = accept_at_provider(&home, "later", set_plug("lamp", true));
    assert_eq!(deliver(&mut home, later), "sent");
    assert_eq!(
        home.take_commands(),
        ["2 lamp OFF", "2 pump OFF", "3 lamp OFF", "3 porch ON", "3 lamp ON"]
    );
}

#[test]
fn a_late_brightness_does_not_turn_on_a_lamp_that_was_turned_off_since() {
    let mut home = Household::new();
    let dim = accept_at_provider(
        &home,
        "dim",
        json!({"device": "dimmer", "point": "light.p.brightness", "value": 30}),
    );

    home.run_for(1000);
    home.submit_order(json!({"device": "dimmer", "point": "light.p", "value": false}));
    assert!(deliver(&mut home, dim).starts_with("refused"));
}

#[test]
fn commands_from_the_provider_keep_its_order_despite_wrong_estimates() {
    let mut home = Household::new();
    let overtaken = accept_at_provider(&home, "overtaken", set_plug("lamp", false));
    home.run_for(1000);
    let first = accept_at_provider(&home, "first", set_plug("lamp", true));
    home.run_for(100);
    let mut second = accept_at_provider(&home, "second", set_plug("lamp", false));
    // `issued` is the provider's estimate of the house's monotonic clock. It puts `second` before `first`, but the
    // provider's own clock (`at`) has them in the right order.
    second.issued = Some(home.now.ticks - 500);

    assert_eq!(deliver(&mut home, first), "sent");
    assert!(deliver(&mut home, overtaken).starts_with("refused phone"));
    assert_eq!(deliver(&mut home, second), "sent");
}
