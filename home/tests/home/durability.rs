//! Tests which data and states survive when a module is killed or stopped, or when a device loses its connection.

use std::thread::sleep;
use std::time::Duration;

use hearsay_testing::until_seen;
use rand::{RngExt as _, SeedableRng as _};
use rand_xoshiro::Xoshiro256PlusPlus;
use rumqttc::{Connect, LastWill, QoS};
use serde_json::{Value, json};

use crate::support::house::{FakeDevices, LEVEL_POINT, POWER_POINT, start_house, switch_command, switch_on};
use crate::support::load::CountingMeter;
use crate::support::module::{Module, module_command};
use crate::support::mqtt::MqttClient;
use crate::support::process::run;
use crate::support::{assert_json_matches, column, items};

/// `HOME_TEST_KILLS` sets the number of rounds.
#[test]
fn kills_under_load_lose_no_acknowledged_reading() {
    let rounds: u32 = std::env::var("HOME_TEST_KILLS").map_or(3, |rounds| rounds.parse().expect("a number of kills"));
    let meters = [
        ("a", QoS::AtLeastOnce),
        ("b", QoS::AtLeastOnce),
        ("c", QoS::AtLeastOnce),
        ("d", QoS::ExactlyOnce),
    ];
    let mut module = Module::start();
    let mut devices = FakeDevices::connect(&module);
    for (meter, _) in meters {
        devices.add_meter(meter);
    }

    let mut random = Xoshiro256PlusPlus::seed_from_u64(1);
    let mut stored = [0; 4];

    for round in 1..=rounds {
        // Each meter reports consecutive levels on a thread of its own, and begins after its last stored level.
        let start_counter =
            |(&(meter, qos), stored): (&(&str, QoS), i64)| CountingMeter::start(&module, meter, qos, stored + 1);
        let counters: Vec<CountingMeter> = meters.iter().zip(stored).map(start_counter).collect();
        for counter in &counters {
            counter.await_more(5);
        }

        sleep(Duration::from_micros(random.random_range(0..150_000)));
        module.kill();
        let acknowledged: Vec<i64> = counters.into_iter().map(CountingMeter::finish).collect();
        module.start_again();

        for (((meter, _), acknowledged), stored) in meters.into_iter().zip(acknowledged).zip(&mut stored) {
            let history = module.api.history(meter, LEVEL_POINT);
            *stored = items(&history).len().try_into().unwrap();
            assert_eq!(
                history,
                (1..=*stored).collect::<Value>(),
                "round {round}, meter {meter}"
            );
            // The message in flight may have been saved without an acknowledgement.
            let expected = acknowledged..=acknowledged + 1;
            assert!(
                expected.contains(stored),
                "round {round}, meter {meter}: {stored} stored, not {expected:?}"
            );
            assert_eq!(
                module.api.point(meter, LEVEL_POINT)["value"],
                *stored,
                "round {round}, meter {meter}"
            );
        }
    }
    println!("{rounds} kills, {} readings", stored.iter().sum::<i64>());
}

#[test]
fn readings_with_qos_0_are_saved_unasked_and_at_a_stop() {
    let (mut module, mut devices) = start_house();
    let retain = false;
    assert!(devices.0.try_publish("meter/level", "1", QoS::AtMostOnce, retain));
    until_seen(
        "a commit",
        || module.api.metric("hearsay_home_readings_total"),
        |&readings| readings == 1.0,
    );
    module.kill();
    module.start_again();

    let mut client = module.connect();
    assert!(client.try_publish("meter/level", "2", QoS::AtMostOnce, retain));
    module.api.await_point("meter", LEVEL_POINT, &json!({ "value": 2 }));
    module.restart();

    assert_eq!(module.api.history("meter", LEVEL_POINT), json!([1, 2]));
}

#[test]
fn a_command_that_is_open_at_a_kill_is_never_published_again() {
    // The device stays connected to the broker of a second module, where it would see a repeat at any time.
    let (broker, mut devices) = start_house();
    let mut module = Module::with_flags(&["--broker", &broker.broker_url(broker.address("mqtt"))]);
    module
        .api
        .await_point("lamp", POWER_POINT, &json!({ "available": true }));

    let command = switch_on(&module.api, "open", "lamp");
    assert_eq!(command["state"], "sent");
    devices.await_commands(1);

    module.kill();
    module.start_again();
    assert_json_matches(
        &module.api.command("open"),
        &json!({ "state": "unconfirmed", "at": command["at"], "by": "owner" }),
    );

    let repeat = module
        .api
        .expect(200, "PUT", "/api/commands/open", &switch_command("lamp", true));
    assert!(
        repeat["state"] == "unconfirmed" && repeat["reason"].is_string(),
        "{repeat}"
    );
    module
        .api
        .expect(409, "PUT", "/api/commands/open", &switch_command("lamp", false));

    module
        .api
        .await_point("lamp", POWER_POINT, &json!({ "available": true }));
    devices.0.publish("lamp/power", "ON");
    module.api.await_point("lamp", POWER_POINT, &json!({ "value": true }));
    assert_eq!(module.api.command("open")["state"], "unconfirmed");
    module
        .api
        .expect(201, "PUT", "/api/commands/next", &switch_command("lamp", false));
    assert_eq!(devices.await_commands(2), ["lamp/power/set ON", "lamp/power/set OFF"]);
}

#[test]
fn settings_values_and_commands_survive_a_kill() {
    let (mut module, mut devices) = start_house();
    let api = module.api.clone();
    devices.report_levels("meter", [3]);
    devices.0.retain("notes/kept", "yes");
    devices.0.retain("notes/cleared", "yes");
    devices.0.retain("notes/cleared", "");
    switch_on(&api, "done", "lamp");
    devices.0.publish("lamp/power", "ON");
    api.await_command_state("done", "confirmed");

    api.expect(
        200,
        "PATCH",
        "/api/devices/lamp",
        &json!({ "name": "Läslampa", "room": "Study" }),
    );
    let rule = json!({ "when": { "device": "meter", "point": LEVEL_POINT, "above": 5 }, "then": switch_command("lamp", false) });
    api.expect(201, "PUT", "/api/rules/full", &rule);
    api.expect(201, "PUT", "/api/rules/gone", &rule);
    api.expect(204, "DELETE", "/api/rules/gone", &Value::Null);
    let guest = api.create_key(&json!({ "name": "gus", "role": "guest", "devices": ["lamp"] }));
    let revoked = api.create_key(&json!({ "name": "mia", "role": "member" }));
    api.expect(204, "DELETE", "/api/keys/mia", &Value::Null);

    // The snapshot has the devices, commands, rules and keys, as the API shows them.
    let before = api.snapshot();
    switch_on(&api, "open", "lamp");

    module.kill();
    module.start_again();

    let mut after = module.api.snapshot();
    assert_json_matches(
        &after["commands"].as_array_mut().unwrap().remove(0),
        &json!({ "id": "open", "state": "unconfirmed" }),
    );
    assert_eq!((after, &module.api.key), (before, &api.key));
    assert_eq!(
        column(&module.api.with_key(guest.key.as_deref()).devices(), "name"),
        json!(["Läslampa"])
    );
    assert_eq!(
        module
            .api
            .with_key(revoked.key.as_deref())
            .status("GET", "/api/devices"),
        401
    );

    let mut reader = module.connect();
    reader.subscribe("notes/#", QoS::AtMostOnce);
    assert_eq!(
        reader
            .flushed_messages()
            .iter()
            .map(|message| &message.topic)
            .collect::<Vec<_>>(),
        ["notes/kept"]
    );

    let mut devices = FakeDevices::connect(&module);
    devices.report_levels("meter", [6]);
    assert_eq!(devices.await_commands(1), ["lamp/power/set OFF"]);
}

#[test]
fn a_will_makes_its_device_unavailable() {
    let (mut module, mut devices) = start_house();
    devices.describe(
        "pump",
        POWER_POINT,
        json!({ "cmd_t": "pump/power/set", "avty_t": "pump/status" }),
    );
    // Connects the pump with an MQTT will, which the broker publishes when the connection is dropped.
    let connect_pump = |module: &Module| {
        let last_will = Some(LastWill::new("pump/status", "offline", QoS::AtLeastOnce, true));
        let mut pump = MqttClient::connect(module.address("mqtt"), Connect { last_will, ..module.login() }).unwrap();
        pump.retain("pump/status", "online");
        pump.publish("pump/power", "ON");
        module
            .api
            .await_point("pump", POWER_POINT, &json!({ "available": true, "value": true }));
        pump
    };

    drop(connect_pump(&module));
    module
        .api
        .await_point("pump", POWER_POINT, &json!({ "available": false, "value": true }));

    let command = switch_on(&module.api, "c1", "pump");
    assert!(
        command["state"] == "refused" && command["reason"].is_string(),
        "{command}"
    );
    assert_eq!(devices.await_commands(0), [""; 0]);

    module.restart();
    assert_json_matches(
        &module.api.point("pump", POWER_POINT),
        &json!({ "available": false, "value": true }),
    );
    let _pump = connect_pump(&module);
    assert_eq!(switch_on(&module.api, "c2", "pump")["state"], "sent");
}

#[test]
fn a_second_module_on_the_same_folder_is_refused() {
    let (module, mut devices) = start_house();
    switch_on(&module.api, "open", "lamp");

    let second = run(&mut module_command(module.data_folder(), &[]));
    second.assert_failure(1, module.data_folder().to_str().unwrap());
    assert_eq!(second.stdout, "");

    assert_eq!(module.api.command("open")["state"], "sent");
    devices.report_levels("meter", [1]);
    assert_eq!(module.api.history("meter", LEVEL_POINT), json!([1]));
}
