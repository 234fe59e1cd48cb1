//! Tests the command-line client, and the simulated devices of `--demo`.

use std::io::{Read as _, Write as _};
use std::process::Command;

use hearsay_testing::http::connect;
use hearsay_testing::until_seen;
use serde_json::{Value, json};
use tokio::net::TcpSocket;

use crate::support::house::{FakeDevices, LEVEL_POINT, POWER_POINT, start_house};
use crate::support::module::{Module, client_command};
use crate::support::process::{Process, ProcessOutput, program, run};
use crate::support::relay::{Relay, Route};
use crate::support::{assert_json_matches, await_match, column, items};

/// The arguments that switch the lamp on, with a deadline that suffices on a slow machine.
const SET_LAMP_ON: [&str; 6] = ["set", "lamp", POWER_POINT, "true", "--expires-in", "50s"];

#[track_caller]
fn json_output(outcome: ProcessOutput) -> Value {
    serde_json::from_str(&outcome.assert_success()).unwrap()
}

/// Runs a client, and makes the lamp report that it is on once its `nth` command has arrived.
#[track_caller]
fn run_and_confirm(command: &mut Command, devices: &mut FakeDevices, nth: usize) -> ProcessOutput {
    let process = Process::start(command);
    devices.await_commands(nth);
    devices.0.publish("lamp/power", "ON");
    process.finish()
}

#[test]
fn devices_and_history_are_printed_as_text_or_json() {
    let (module, mut devices) = start_house();
    module
        .api
        .expect(200, "PATCH", "/api/devices/meter", &json!({ "room": "Cellar" }));
    devices.report_levels("meter", [4711, 4713]);
    let readings = module.api.readings("meter", LEVEL_POINT);
    // A query of history ends at the present, and must include the second reading.
    until_seen(
        "a later time",
        || module.api.now(),
        |&now| Some(now) > readings[1][0].as_i64(),
    );
    let run_client = |arguments: &[&str]| run(&mut module.client_command(arguments));

    let text = run_client(&["devices"]).assert_success();
    for word in ["lamp", POWER_POINT, "The meter", "Cellar", LEVEL_POINT, "4713"] {
        assert!(text.contains(word), "no {word} in {text}");
    }
    assert_json_matches(
        &json_output(run_client(&["devices", "--json"])),
        &json!({ "connected": true, "devices": module.api.devices() }),
    );

    let text = run_client(&["history", "meter", LEVEL_POINT]).assert_success();
    assert!(text.contains("4711") && text.contains("4713"), "{text}");
    assert_eq!(
        json_output(run_client(&["history", "meter", LEVEL_POINT, "--json"]))["readings"],
        readings
    );

    let buckets = json_output(run_client(&[
        "history",
        "meter",
        LEVEL_POINT,
        "--since",
        "1h",
        "--step",
        "1000years",
        "--json",
    ]))["buckets"]
        .take();
    // Columns 1 and 3 of a bucket are its minimum and maximum.
    assert_json_matches(
        &json!([1, 3].map(|index| column(&buckets, index))),
        &json!([[4711], [4713]]),
    );
    run_client(&["history", "meter", "sensor.absent"]).assert_failure(1, "sensor.absent");

    let mut by_variables = program();
    by_variables
        .env("HEARSAY_HOME_KEY", module.api.key.as_ref().unwrap())
        .env("HEARSAY_HOME_DIRECT", module.url("grpc"));
    assert!(run(by_variables.arg("devices")).assert_success().contains("Cellar"));
}

#[test]
fn set_succeeds_only_if_the_device_confirms() {
    let (module, mut devices) = start_house();
    let confirmed = json_output(run_and_confirm(
        module.client_command(&SET_LAMP_ON).args(["--id", "once", "--json"]),
        &mut devices,
        1,
    ));
    assert_json_matches(
        &confirmed,
        &json!({ "id": "once", "device": "lamp", "value": true, "state": "confirmed" }),
    );
    assert!(
        run(module.client_command(&SET_LAMP_ON).args(["--id", "once"]))
            .assert_success()
            .contains("confirmed")
    );
    run(&mut module.client_command(&["set", "lamp", POWER_POINT, "false", "--id", "once"])).assert_failure(1, "once");
    assert_eq!(devices.await_commands(1), ["lamp/power/set ON"]);

    let ignored =
        run(&mut module.client_command(&["set", "lamp", POWER_POINT, "false", "--expires-in", "300ms", "--json"]));
    let command: Value = serde_json::from_str(&ignored.stdout).unwrap();
    assert_eq!(ignored.code, Some(1));
    // A slow machine may let the command expire on its way.
    assert!(
        command["state"] == "unconfirmed" || command["state"] == "expired",
        "{command}"
    );

    run(&mut module.client_command(&["set", "absent", POWER_POINT, "true"])).assert_failure(1, "absent");
    run(&mut module.client_command(&["set", "meter", LEVEL_POINT, "1"])).assert_failure(1, LEVEL_POINT);
    assert_eq!(items(&module.api.get("/api/commands")).len(), 2);
}

#[test]
fn set_reads_a_value_by_the_type_of_its_point() {
    let (module, mut devices) = start_house();
    devices.describe(
        "fridge",
        "number.cold",
        json!({ "cmd_t": "fridge/cold/set", "min": -30, "max": 8, "step": 0.5 }),
    );
    devices.describe(
        "fridge",
        "select.level",
        json!({ "cmd_t": "fridge/level/set", "options": ["1", "true"] }),
    );

    for (nth, (point, value)) in [
        ("number.cold", "-18.5"),
        ("select.level", "1"),
        ("select.level", "true"),
    ]
    .into_iter()
    .enumerate()
    {
        let process =
            Process::start(&mut module.client_command(&["set", "fridge", point, value, "--expires-in", "50s"]));
        let topic = format!("fridge/{}", point.split_once('.').unwrap().1);
        assert_eq!(devices.await_commands(nth + 1)[nth], format!("{topic}/set {value}"));
        devices.0.publish(&topic, value);
        process.finish().assert_success();
    }
}

#[test]
fn wrong_usage_exits_with_2() {
    let (module, _devices) = start_house();
    run(&mut module.client_command(&["set", "lamp", POWER_POINT])).assert_failure(2, "VALUE");
    run(&mut module.client_command(&["set", "lamp", POWER_POINT, "true", "--expires-in", "soon"]))
        .assert_failure(2, "--expires-in");
    run(&mut module.client_command(&["history", "lamp", POWER_POINT, "--step", "often"])).assert_failure(2, "--step");
    run(program().args(["devices", "--direct", module.url("grpc")])).assert_failure(2, "--key");
    assert_eq!(module.api.get("/api/commands"), json!([]));
}

#[test]
fn the_reserve_path_takes_over_and_switches_once() {
    let (module, mut devices) = start_house();
    // A socket that is bound but does not listen refuses connections, and no other test can take its port.
    let down = TcpSocket::new_v4().unwrap();
    down.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let down_address = down.local_addr().unwrap().to_string();
    let hanging = Relay::start(Route::Hang);

    for (earlier, direct) in [&down_address, &hanging.address].into_iter().enumerate() {
        let mut command = client_command(&module.api, &format!("http://{direct}"), &SET_LAMP_ON);
        run_and_confirm(
            command.args(["--reserve", module.url("grpc")]),
            &mut devices,
            earlier + 1,
        )
        .assert_success();
        let commands_so_far = devices.await_commands(0);
        assert_eq!(commands_so_far.len(), earlier + 1);
    }
    assert_eq!(
        column(&module.api.get("/api/commands"), "state"),
        json!(["confirmed", "confirmed"])
    );

    let mut command = client_command(&module.api, &format!("http://{down_address}"), &["devices"]);
    run(&mut command).assert_failure(1, &down_address);
    assert!(
        run(command.args(["--reserve", module.url("grpc")]))
            .assert_success()
            .contains("lamp")
    );
}

#[test]
fn a_command_whose_direct_path_breaks_after_sending_switches_once() {
    let (module, mut devices) = start_house();
    let direct = Relay::start(Route::To(module.address("grpc").to_owned()));
    let mut command = client_command(&module.api, &format!("http://{}", direct.address), &SET_LAMP_ON);
    let process = Process::start(command.args(["--reserve", module.url("grpc")]));

    devices.await_commands(1);
    direct.set_route(Route::Close);
    devices.0.publish("lamp/power", "ON");

    process.finish().assert_success();
    assert_eq!(devices.await_commands(1), ["lamp/power/set ON"]);
    assert_eq!(column(&module.api.get("/api/commands"), "state"), json!(["confirmed"]));
}

#[test]
fn a_slow_device_is_asked_on_both_paths_and_switches_once() {
    let (module, mut devices) = start_house();
    let [direct, reserve] = [(); 2].map(|()| Relay::start(Route::To(module.address("grpc").to_owned())));
    let mut command = client_command(&module.api, &format!("http://{}", direct.address), &SET_LAMP_ON);
    let process = Process::start(command.args(["--reserve", &format!("http://{}", reserve.address)]));

    devices.await_commands(1);
    until_seen("a call on the reserve path", || reserve.is_used(), |&used| used);

    // After this, only the reserve path can deliver the result.
    direct.set_route(Route::Hang);
    devices.0.publish("lamp/power", "ON");

    process.finish().assert_success();
    assert_eq!(devices.await_commands(1), ["lamp/power/set ON"]);
    assert_eq!(column(&module.api.get("/api/commands"), "state"), json!(["confirmed"]));
}

#[test]
fn tls_needs_a_trusted_certificate() {
    let other = Module::start();
    let [certificate, key] = ["certificate.pem", "identity.pem"].map(|name| other.file(name));
    let module = Module::with_flags(&[
        "--certificate",
        certificate.to_str().unwrap(),
        "--certificate-key",
        key.to_str().unwrap(),
    ]);
    assert!(module.url("http").starts_with("https://") && module.url("grpc").starts_with("https://"));

    let devices = || module.client_command(&["devices", "--json"]);
    assert_eq!(
        json_output(run(devices().arg("--trust").arg(&certificate)))["devices"],
        json!([])
    );
    run(&mut devices()).assert_failure(1, "--trust");
    run(devices().arg("--trust").arg(module.file("certificate.pem"))).assert_failure(1, "cannot trust");
    run(devices().arg("--trust").arg(module.file("owner-key"))).assert_failure(1, "PEM");

    let damaged = other.file("damaged.pem");
    let section = "-----BEGIN CERTIFICATE-----\nAQ==\n-----END CERTIFICATE-----\n";
    std::fs::write(&damaged, std::fs::read_to_string(&certificate).unwrap() + section).unwrap();
    run(devices().arg("--trust").arg(&damaged)).assert_failure(1, "certificate number 2 is damaged");

    run(&mut client_command(
        &module.api,
        &format!("http://{}", module.address("grpc")),
        &["devices"],
    ))
    .assert_failure(1, "cannot reach");

    let mut socket = connect(&module.api.address);
    let mut response = Vec::new();
    socket
        .write_all(&module.api.request("GET", "/api/devices").to_bytes())
        .unwrap();
    // The server may reset the connection, which is a refusal too.
    let _ = socket.read_to_end(&mut response);
    assert!(
        !String::from_utf8_lossy(&response).contains("\"devices\""),
        "REST responds without TLS"
    );
}

#[test]
fn a_closed_pipe_ends_the_output_quietly() {
    let (module, mut devices) = start_house();
    devices.report_levels("meter", [1, 2]);
    for arguments in [
        &["devices"][..],
        &["devices", "--json"],
        &["history", "meter", LEVEL_POINT],
    ] {
        let outcome = Process::start_unread(&mut module.client_command(arguments)).finish();
        assert_eq!((outcome.code, outcome.stderr.as_str()), (Some(0), ""), "{arguments:?}");
    }
}

#[test]
fn control_characters_from_devices_do_not_reach_the_terminal() {
    let (module, mut devices) = start_house();
    // Appends escape sequences and other control characters, and a line break that would forge a line of output.
    let with_escapes = |word: &str| format!("{word}\u{1b}[2J\u{7}\r\u{9b}1m\u{7f}\nforged");
    let device = json!({ "ids": with_escapes("id"), "name": with_escapes("device"), "sa": with_escapes("room") });

    devices.describe(
        "odd",
        "sensor.note",
        json!({ "name": with_escapes("point"), "dev": device }),
    );
    devices.describe(
        "odd",
        LEVEL_POINT,
        json!({ "unit_of_meas": with_escapes("unit"), "dev": device }),
    );
    devices.describe(
        "odd",
        "select.mode",
        json!({ "cmd_t": "odd/mode/set", "options": [with_escapes("option")], "dev": device }),
    );
    devices.0.publish("odd/note", &with_escapes("note"));
    devices.report_levels("odd", [1]);

    let listed = module.api.devices();
    let id = items(&listed)
        .iter()
        .find(|device| device["points"]["sensor.note"].is_object())
        .unwrap()["id"]
        .as_str()
        .unwrap();
    let requests = [
        (&["devices"][..], "device"),
        (&["history", id, "sensor.note"], "note"),
        (&["set", id, "select.mode", "other"], "option"),
    ];

    for (arguments, word) in requests {
        let print = || {
            let outcome = run(&mut module.client_command(arguments));
            outcome.stdout + &outcome.stderr
        };
        let text = until_seen(word, print, |text| text.contains(word));
        assert!(
            !text.contains(|character: char| character.is_control() && !"\t\n".contains(character)),
            "{text:?}"
        );
        assert!(!text.contains("\nforged"), "{text:?}");
    }

    assert!(
        !module
            .log()
            .contains(|character: char| character.is_control() && character != '\n'),
        "{:?}",
        module.log()
    );
}

#[test]
fn the_demo_has_devices_that_obey() {
    let module = Module::with_flags(&["--demo"]);
    let api = &module.api;
    // Returns the device, the point and the value of each available switch.
    let switches = || -> Vec<(String, String, bool)> {
        let mut switches = Vec::new();
        for device in items(&api.devices()) {
            for (id, point) in device["points"].as_object().unwrap() {
                if point["writable"] == true
                    && point["available"] == true
                    && let Some(on) = point["value"].as_bool()
                {
                    switches.push((device["id"].as_str().unwrap().to_owned(), id.clone(), on));
                }
            }
        }
        switches
    };

    let history = api.get("/api/consumption?device=demo-grid&point=sensor.import");
    assert!(
        items(&history["periods"]).iter().all(|day| day["amount"].is_number()),
        "{history}"
    );

    for (device, point, on) in until_seen("four switches", switches, |switches| switches.len() >= 4) {
        let wanted = (!on).to_string();
        // The demo's pump deliberately ignores commands.
        if device == "demo-pump" {
            let mut ignored = module.client_command(&["set", &device, &point, &wanted, "--expires-in", "1s"]);
            assert_eq!(
                (run(&mut ignored).code, &api.point(&device, &point)["value"]),
                (Some(1), &json!(on))
            );
            continue;
        }

        run(&mut module.client_command(&["set", &device, &point, &wanted, "--expires-in", "25s"])).assert_success();
        assert_eq!(api.point(&device, &point)["value"], !on, "{device} {point}");
        await_match(&json!(!on), || {
            items(&api.history(&device, &point)).last().cloned().unwrap_or_default()
        });
    }

    // One of the switches simulates a leak.
    assert_eq!(api.point("demo-leak", "binary_sensor.water_leak")["alert"], "alarm");
}

#[tokio::test]
async fn a_rest_request_at_the_port_of_grpc_fails() {
    use tonic::codegen::Service as _;
    let module = Module::start();
    let endpoint = tonic::transport::Endpoint::from_shared(module.url("grpc").to_owned()).unwrap();
    let mut channel = endpoint.connect().await.unwrap();
    std::future::poll_fn(|context| channel.poll_ready(context))
        .await
        .unwrap();

    let request = axum::http::Request::delete("/api/keys/guest")
        .body(tonic::body::Body::empty())
        .unwrap();
    assert_eq!(channel.call(request).await.unwrap().status(), 415);
}
