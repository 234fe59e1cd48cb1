//! Tests the MQTT broker that is embedded in a module, and the flag `--broker` for an existing broker. The embedded
//! broker of a second module plays the existing one.

use std::net::SocketAddr;

use hearsay_testing::until_seen;
use rumqttc::QoS;
use serde_json::json;
use socket2::{Domain, Socket, Type};

use crate::support::house::{FakeDevices, LEVEL_POINT, POWER_POINT, start_house, switch_command, switch_on};
use crate::support::module::Module;
use crate::support::mqtt::MqttClient;
use crate::support::relay::{Relay, Route};
use crate::support::{assert_json_matches, await_match};

/// Waits until the module reports that it is, or is not, connected to its broker.
fn await_connected(module: &Module, connected: bool) {
    await_match(&json!({ "connected": connected }), || module.api.get("/api/devices"));
}

#[test]
fn a_module_works_through_an_existing_broker() {
    let (broker, mut devices) = start_house();
    devices.0.retain("meter/level", "3");
    let mut watcher = broker.connect();
    watcher.subscribe("homeassistant/status", QoS::AtMostOnce);
    let announced = watcher.flushed_messages().len();

    let module = Module::with_flags(&["--broker", &broker.broker_url(broker.address("mqtt"))]);
    assert_eq!(module.url("mqtt"), broker.url("mqtt"));
    until_seen(
        "an announcement",
        || watcher.messages(),
        |messages| messages.iter().filter(|message| message.payload == "online").count() > announced,
    );
    // A retained message sets the value, but no time of report.
    module
        .api
        .await_point("meter", LEVEL_POINT, &json!({ "value": 3, "at": null }));

    devices.0.retain("meter/level", "4");
    await_match(&json!([4]), || module.api.history("meter", LEVEL_POINT));

    module
        .api
        .await_point("lamp", POWER_POINT, &json!({ "available": true }));
    switch_on(&module.api, "c1", "lamp");
    assert_eq!(devices.await_commands(1), ["lamp/power/set ON"]);
    devices.0.publish("lamp/power", "ON");
    module.api.await_command_state("c1", "confirmed");

    assert_eq!(
        FakeDevices::connect(&broker).await_commands(0),
        [""; 0],
        "a command is not retained"
    );
    assert!(!module.log().contains(&broker.mqtt_password()));
}

#[test]
fn commands_are_refused_while_the_broker_is_lost() {
    let (broker, mut devices) = start_house();
    let route = Route::To(broker.address("mqtt").to_owned());
    let relay = Relay::start(route.clone());
    let module = Module::with_flags(&["--broker", &broker.broker_url(&relay.address)]);

    module.api.await_point("meter", LEVEL_POINT, &json!({}));
    module
        .api
        .await_point("lamp", POWER_POINT, &json!({ "available": true }));
    devices.report_levels("meter", [1]);
    await_match(&json!([1]), || module.api.history("meter", LEVEL_POINT));

    relay.set_route(Route::Close);
    await_connected(&module, false);
    let command = switch_on(&module.api, "lost", "lamp");
    assert!(
        command["state"] == "refused" && command["reason"].is_string(),
        "{command}"
    );
    devices.0.retain("meter/level", "2");
    devices.add_lamp("new");

    relay.set_route(route);
    await_connected(&module, true);
    module.api.await_point("meter", LEVEL_POINT, &json!({ "value": 2 }));
    module.api.await_point("new", POWER_POINT, &json!({}));
    assert_eq!(
        module
            .api
            .expect(200, "PUT", "/api/commands/lost", &switch_command("lamp", true))["state"],
        "refused"
    );
    module
        .api
        .expect(201, "PUT", "/api/commands/back", &switch_command("lamp", false));
    assert_eq!(devices.await_commands(1), ["lamp/power/set OFF"]);
    devices.report_levels("meter", [3]);
    // The level 2 arrived as a retained message, which makes no reading.
    await_match(&json!([1, 3]), || module.api.history("meter", LEVEL_POINT));
}

#[test]
fn a_device_that_vanishes_while_the_broker_restarts_becomes_unavailable() {
    // Two brokers with the same password play one broker before and after a restart that loses its retained messages.
    let before = Module::start();
    let after = tempfile::tempdir().unwrap();
    std::fs::copy(before.file("mqtt-password"), after.path().join("mqtt-password")).unwrap();
    let after = Module::open(after, &[]);
    let relay = Relay::start(Route::To(before.address("mqtt").to_owned()));
    let module = Module::with_flags(&["--broker", &before.broker_url(&relay.address)]);

    let await_meter = |id, available: bool| {
        module
            .api
            .await_point(id, LEVEL_POINT, &json!({ "available": available }))
    };
    let mut devices = FakeDevices::connect(&before);
    devices.add_meter("plain");
    for id in ["early", "late", "quiet"] {
        devices.describe(id, LEVEL_POINT, json!({ "avty_t": format!("{id}/status") }));
        devices.0.retain(&format!("{id}/status"), "online");
        await_meter(id, true);
    }

    let mut devices = FakeDevices::connect(&after);
    devices.0.retain("early/status", "online");
    relay.set_route(Route::To(after.address("mqtt").to_owned()));

    for (id, available) in [("late", false), ("quiet", false), ("early", true), ("plain", true)] {
        await_meter(id, available);
    }

    devices.0.retain("late/status", "online");
    await_meter("late", true);
    devices.report_levels("quiet", [1]);
    await_meter("quiet", true);
}

#[test]
fn a_wrong_password_for_the_broker_is_reported() {
    let broker = Module::start();
    let mut module = Module::with_flags(&[
        "--broker",
        &format!("mqtt://devices:not-this-one@{}", broker.address("mqtt")),
    ]);
    assert_json_matches(&module.api.get("/api/session"), &json!({ "connected": false }));
    let log = until_seen(
        "a word about the password",
        || module.log(),
        |log| log.contains("password"),
    );
    assert!(
        !log.contains("not-this-one") && !module.ready_line.to_string().contains("not-this-one"),
        "{log}"
    );
    module.stop();
}

#[test]
fn two_devices_with_one_client_id_are_reported() {
    let module = Module::start();
    let login = module.login();
    let broker = module.address("mqtt").parse::<SocketAddr>().unwrap();
    let connect = |source: [u8; 4]| {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from((source, 0)).into()).unwrap();
        socket.connect(&broker.into()).unwrap();
        let mut client = MqttClient::connect_over(socket.into(), login.clone()).unwrap();
        client.publish("ready", "");
        client
    };

    // A device that reconnects from the same address is no cause for a warning.
    let _returning = [connect([127, 0, 0, 1]), connect([127, 0, 0, 1])];
    assert!(!module.log().contains("client id"), "{}", module.log());

    let _other = connect([127, 0, 0, 2]);
    let warning = format!("127.0.0.2 took the MQTT client id {:?} from 127.0.0.1", login.client_id);
    until_seen(&warning, || module.log(), |log| log.contains(&warning));
}
