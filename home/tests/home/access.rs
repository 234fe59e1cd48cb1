//! Tests what guests and members may do with a device's configuration and past, and the names of keys and channels.

use serde_json::{Value, json};

use crate::support::house::{FakeDevices, POWER_POINT, start_house, switch_command, switch_on};
use crate::support::http::{ApiClient, percent_encode};
use crate::support::module::client_command;
use crate::support::older_provider::OlderProvider;
use crate::support::process::run;
use crate::support::provider::Provider;
use crate::support::receiver::NotificationServer;
use crate::support::{assert_json_matches, await_match, column};

const PIN_POINT: &str = "text.pin";
const PIN: &str = "pin-4711";

/// Gives a lamp the configuration of a lock, and returns a command that changes its PIN.
fn add_pin(devices: &mut FakeDevices, lamp: &str) -> Value {
    let description = json!({ "name": "PIN", "cmd_t": format!("{lamp}/pin/set"), "entity_category": "config" });
    devices.describe(lamp, PIN_POINT, description);
    devices.0.publish(&format!("{lamp}/pin"), PIN);
    json!({ "device": lamp, "point": PIN_POINT, "value": "0000" })
}

/// Creates a key at the provider, and returns clients with it for the module `local` and for the provider.
fn create_key(remote: &ApiClient, local: &ApiClient, key: &Value) -> [ApiClient; 2] {
    let at_provider = remote.create_key(key);
    let at_module = local.with_key(at_provider.key.as_deref());
    await_match(&json!(200), || at_module.status("GET", "/api/session").into());
    [at_module, at_provider]
}

#[test]
fn only_an_owner_configures_a_device_and_a_guest_does_not_read_its_configuration() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let owners = [home.module.api.clone(), provider.api(&home.module)];
    let [local, remote] = &owners;
    let set_pin = add_pin(&mut home.devices, "a-lamp");
    remote.await_point("a-lamp", PIN_POINT, &json!({ "value": PIN, "writable": true }));

    remote.expect(201, "PUT", "/api/scenes/party", &json!({ "set": [set_pin] }));
    let guests = create_key(
        remote,
        local,
        &json!({ "name": "gus", "role": "guest", "devices": ["a-lamp"] }),
    );
    let members = create_key(remote, local, &json!({ "name": "mia", "role": "member" }));

    for (side, grpc) in [home.module.url("grpc"), provider.url("grpc")].into_iter().enumerate() {
        let [guest, member] = [&guests[side], &members[side]];
        let listed = run(&mut client_command(guest, grpc, &["devices", "--json"])).assert_success();
        let streamed = guest.open_stream().unwrap().read_until(&json!({ "device": {} }));
        let views = [
            guest.devices(),
            guest.get("/api/devices/a-lamp"),
            json!(streamed),
            json!(listed),
        ];
        for view in views.map(|view| view.to_string()) {
            assert!(view.contains(POWER_POINT) && !view.contains(PIN), "{view}");
        }
        assert_json_matches(
            &member.point("a-lamp", PIN_POINT),
            &json!({ "value": PIN, "writable": false }),
        );

        for holder in [guest, member] {
            holder.expect(403, "PUT", "/api/commands/refused", &set_pin);
            run(&mut client_command(holder, grpc, &["set", "a-lamp", PIN_POINT, "zero"])).assert_failure(1, "owner");
        }

        // A scene sets what an owner has put into it.
        let run_path = format!("/api/scenes/party/runs/r{side}");
        guest.expect(403, "PUT", &run_path, &json!({}));
        assert_eq!(member.expect(201, "PUT", &run_path, &json!({}))["failed"], json!([]));
        owners[side].expect(201, "PUT", &format!("/api/commands/own{side}"), &set_pin);
    }

    assert_eq!(home.devices.await_commands(4), ["a-lamp/pin/set 0000"; 4]);
}

#[test]
fn a_guest_sees_only_its_own_commands() {
    let provider = Provider::start();
    let home = provider.add_household("a");
    let local = &home.module.api;
    let remote = provider.api(&home.module);
    let rights = json!({ "name": "Гость Оля", "role": "guest", "devices": ["a-lamp"] });
    let guests = create_key(&remote, local, &rights);
    let streams = guests.each_ref().map(|guest| guest.open_stream().unwrap());

    switch_on(local, "owners", "a-lamp");
    await_match(&json!(["owners"]), || column(&remote.get("/api/commands"), "id"));
    switch_on(&guests[1], "own", "a-lamp");

    for (guest, mut stream) in guests.iter().zip(streams) {
        let events = stream.read_until(&json!({ "command": { "id": "own", "state": "sent" } }));
        assert!(!json!(events).to_string().contains("owners"), "{events:?}");
        await_match(&json!([{ "id": "own", "by": "Гость Оля" }]), || {
            guest.get("/api/commands")
        });
        assert_eq!(guest.status("GET", "/api/commands/owners"), 404);
        guest.expect(409, "PUT", "/api/commands/owners", &switch_command("a-lamp", true));
        assert_eq!(guest.status("GET", "/api/log"), 403);
    }

    // The next guest gets the same name, but not the past of the first.
    assert_eq!(
        remote.status("DELETE", &format!("/api/keys/{}", percent_encode("Гость Оля"))),
        204
    );
    for successor in create_key(&remote, local, &rights) {
        assert_eq!(successor.get("/api/commands"), json!([]));
    }
    assert_eq!(local.command("own")["by"], "Гость Оля (former key)");
}

#[test]
fn a_module_refuses_a_guests_configuration_that_an_older_provider_passes_on() {
    let (mut module, _) = start_house();
    module
        .api
        .create_key(&json!({ "name": "gus", "role": "guest", "devices": ["lamp"] }));
    let mut provider = OlderProvider::start();
    provider.admit(&mut module);
    let mut devices = FakeDevices::connect(&module);

    provider.send_command("pin", "gus", add_pin(&mut devices, "lamp"));
    provider.send_command("light", "gus", switch_command("lamp", true));
    assert_eq!(devices.await_commands(1), ["lamp/power/set ON"]);
    assert_json_matches(&module.api.command("pin"), &json!({ "state": "refused" }));
}

#[test]
fn keys_and_channels_have_names_in_any_language() {
    let (module, _devices) = start_house();
    let api = &module.api;
    let server = NotificationServer::start();
    let channel = json!({ "webhook": server.url("/") });

    for name in ["Бабушка Оля", "奶奶", "लक्ष्मी", "O'Brien", &"語".repeat(64)] {
        let holder = api.create_key(&json!({ "name": name, "role": "member" }));
        assert_eq!(holder.get("/api/session")["name"], name);
        assert_eq!(
            api.status("DELETE", &format!("/api/keys/{}", percent_encode(name))),
            204
        );

        let path = format!("channels/{}", percent_encode(name));
        api.expect(201, "PUT", &format!("/api/{path}"), &channel);
        assert_eq!(api.status("POST", &format!("/api/status/{path}/test")), 202);
        assert_eq!(
            server.answer_next(200).1["text"],
            format!("This is a test of the channel {name}.")
        );
    }

    for name in [
        "rule:x",
        "a/b",
        "..",
        " a",
        "a\n",
        "a (former key)",
        &"я".repeat(65),
        &"🙂".repeat(60),
    ] {
        api.assert_refuses("name", "POST", "/api/keys", &json!({ "name": name, "role": "member" }));
    }
}

#[test]
fn alarms_repeat_unless_the_channel_says_never() {
    let (mut module, mut devices) = start_house();
    let server = NotificationServer::start();
    module
        .api
        .expect(201, "PUT", "/api/channels/c", &json!({ "webhook": server.url("/") }));
    devices.describe("sink", "binary_sensor.leak", json!({ "device_class": "moisture" }));
    devices.0.publish("sink/leak", "ON");
    assert_json_matches(&module.api.get("/api/status/alarms"), &json!([{ "repeats": true }]));

    module.api.expect(
        200,
        "PUT",
        "/api/channels/c",
        &json!({ "webhook": server.url("/"), "repeat": 0 }),
    );
    let mut provider = OlderProvider::start();
    provider.admit(&mut module);
    assert_json_matches(&module.api.get("/api/status/alarms"), &json!([{ "repeats": false }]));
    assert_eq!(module.api.get("/api/channels")[0]["repeat"], 0);

    // Release 0.1.4 takes the stored number as the pause between reminders.
    let stored = provider.settings["level3"]["channels"]["c"]["repeat"].as_i64();
    assert!(stored > Some(10 * 365 * 86_400_000), "{stored:?}");
}
