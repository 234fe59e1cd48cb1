//! Tests a provider with real modules, whose uplinks pass through a relay that a test can cut or hold.
//!
//! The provider is a single process with SQLite. `.ci/long provider/roles` covers separate processes with external
//! databases.

use std::time::{Duration, Instant};

use hearsay_testing::until_seen;
use rumqttc::{Connect, ConnectReturnCode, QoS};
use serde_json::{Value, json};

use crate::support::house::{FakeDevices, LEVEL_POINT, POWER_POINT, switch_command, switch_on};
use crate::support::http::{ApiClient, history_path};
use crate::support::module::{Module, client_command, loopback_address, start_server};
use crate::support::mqtt::MqttClient;
use crate::support::process::{Process, program, run};
use crate::support::provider::{Household, Provider};
use crate::support::relay::{Relay, Route};
use crate::support::{assert_json_matches, await_match, column};

/// Asserts that the module has `count` readings of `a-meter`, and waits until the provider has the same readings and
/// the same buckets, which summarise the readings of each minute.
#[track_caller]
fn await_history(provider: &Provider, home: &Household, count: usize) {
    let api = provider.api(&home.module);
    let expected = home.module.api.readings("a-meter", LEVEL_POINT);
    assert_eq!(expected.as_array().unwrap().len(), count);
    await_match(&expected, || api.readings("a-meter", LEVEL_POINT));
    let now = api.now();
    let buckets = history_path(
        "a-meter",
        LEVEL_POINT,
        &format!("&from={}&to={now}&step=60000", now - 3_600_000),
    );
    assert_eq!(api.get(&buckets), home.module.api.get(&buckets));
}

#[test]
fn two_homes_neither_see_nor_command_each_other() {
    let provider = Provider::start();
    let mut a = provider.add_household("a");
    let mut b = provider.add_household("b");
    let api = provider.api(&a.module);
    let other = provider.api(&b.module);
    b.devices.report_levels("b-meter", [7]);
    switch_on(&other, "theirs", "b-lamp");
    await_match(&json!([7]), || other.history("b-meter", LEVEL_POINT));

    assert_eq!(api.devices(), a.module.api.devices());
    for path in [
        "/api/devices/b-lamp",
        "/api/commands/theirs",
        &history_path("b-meter", LEVEL_POINT, ""),
    ] {
        assert_eq!(api.status("GET", path), 404, "{path}");
    }
    api.expect(404, "PUT", "/api/commands/x", &switch_command("b-lamp", false));
    assert_eq!(
        (
            api.status("GET", "/api/homes"),
            provider.operator.status("GET", "/api/devices")
        ),
        (403, 403)
    );
    assert_eq!(api.with_key(None).status("GET", "/api/homes"), 401);
    assert_eq!(
        column(&provider.operator.get("/api/homes"), "connected"),
        json!([true, true])
    );

    let grpc = |arguments: &[&str]| run(&mut client_command(&api, provider.url("grpc"), arguments));
    let listed = grpc(&["devices"]).assert_success();
    assert!(listed.contains("a-lamp") && !listed.contains("b-lamp"), "{listed}");
    grpc(&["set", "b-lamp", POWER_POINT, "off"]).assert_failure(1, "no device");
    grpc(&["history", "b-meter", LEVEL_POINT]).assert_failure(1, "no device");

    // The test now logs in to the provider's broker with the password of the home `a`.
    a.module.stop();
    let log_in = |id: &str, user: &str| {
        let mut connect = Connect::new(id);
        connect.set_login(user, &a.password);
        MqttClient::connect(loopback_address(provider.url("mqtt")), connect)
    };
    assert_eq!(log_in("b", "b").err(), Some(ConnectReturnCode::BadUserNamePassword));
    assert_eq!(log_in("b", "a").err(), Some(ConnectReturnCode::BadClientId));
    let mut mqtt = log_in("a", "a").unwrap();

    for filter in ["#", "hearsay/+/down", "hearsay/b/down", "hearsay/a/down"] {
        assert_eq!(
            mqtt.try_subscribe(filter, QoS::AtMostOnce),
            filter == "hearsay/a/down",
            "{filter}"
        );
    }

    mqtt.publish("hearsay/a/live", "not MessagePack");
    until_seen(
        "an error",
        || mqtt.messages(),
        |messages| {
            messages
                .iter()
                .any(|message| message.payload.contains("cannot use a message"))
        },
    );

    let replaced = mqtt;
    let mut mqtt = log_in("a", "a").unwrap();
    until_seen(
        "a notice",
        || replaced.messages(),
        |messages| {
            messages
                .iter()
                .any(|message| message.payload.contains("a copy of the module"))
        },
    );

    let retain = false;
    assert!(!mqtt.try_publish("hearsay/b/down", "x", QoS::AtLeastOnce, retain));
    assert_eq!(b.devices.await_commands(1), ["b-lamp/power/set ON"]);
}

#[test]
fn settings_change_at_the_provider_and_a_revoked_key_ends_its_streams() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let api = provider.api(&home.module);
    let direct = home.module.api.clone();
    direct.expect(409, "PATCH", "/api/devices/a-lamp", &json!({ "room": "Hall" }));
    api.expect(409, "DELETE", "/api/devices/a-lamp", &Value::Null);

    api.expect(200, "PATCH", "/api/devices/a-lamp", &json!({ "room": "Hall" }));
    let rule = json!({ "when": { "device": "a-meter", "point": LEVEL_POINT, "above": 5 }, "then": switch_command("a-lamp", true) });
    api.expect(201, "PUT", "/api/rules/full", &rule);

    let guest = api.create_key(&json!({ "name": "visitor", "role": "guest", "devices": ["a-lamp"] }));
    let at_home = direct.with_key(guest.key.as_deref());
    until_seen(
        "the key at the module",
        || at_home.status("GET", "/api/devices"),
        |&status| status == 200,
    );
    assert_json_matches(&at_home.devices(), &json!([{ "id": "a-lamp", "room": "Hall" }]));
    assert_eq!(column(&guest.devices(), "id"), json!(["a-lamp"]));

    let streams = [&guest, &at_home].map(|holder| holder.open_stream().unwrap());
    let mut owner_stream = api.open_stream().unwrap();
    home.devices.report_levels("a-meter", [6]);
    owner_stream.read_until(&json!({ "command": { "by": "rule:full" } }));

    api.expect(204, "DELETE", "/api/keys/visitor", &Value::Null);
    let revoked_at = Instant::now();
    for stream in streams {
        assert!(!json!(stream.read_to_end()).to_string().contains("a-meter"));
    }
    // Keys are checked every second. The generous bound allows for a machine that runs other tests.
    assert!(revoked_at.elapsed() < Duration::from_secs(10));
    assert_eq!(guest.status("GET", "/api/devices"), 401);
}

#[test]
fn a_revoked_key_stays_revoked_when_the_settings_of_the_other_side_win() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let api = provider.api(&home.module);
    for is_revoked_at_home in [true, false] {
        let key = api.create_key(&json!({ "name": "tenant", "role": "member" })).key;
        let status = |server: &ApiClient| server.with_key(key.as_deref()).status("GET", "/api/session");
        until_seen(
            "the key at the module",
            || status(&home.module.api),
            |&status| status == 200,
        );

        // Without `--provider`, the module is cut off and accepts edits of its own.
        let flags = std::mem::take(&mut home.module.flags);
        home.module.restart();
        let (first, second) = if is_revoked_at_home {
            (&home.module.api, &api)
        } else {
            (&api, &home.module.api)
        };
        first.expect(204, "DELETE", "/api/keys/tenant", &Value::Null);
        let revoked_at = first.now();
        let room = json!({ "room": is_revoked_at_home.to_string() });
        // The side with the later edit wins, and that must be the side that still has the key.
        until_seen("a later time", || second.now(), |&now| now > revoked_at + 1);
        second.expect(200, "PATCH", "/api/devices/a-lamp", &room);

        home.module.flags = flags;
        home.module.restart();

        for server in [&home.module.api, &api] {
            await_match(&room, || server.get("/api/devices/a-lamp"));
            until_seen("a refusal", || status(server), |&status| status == 401);
        }
    }
}

#[test]
fn histories_are_equal_after_a_cut_uplink_and_after_a_restore() {
    let mut provider = Provider::start();
    let mut home = provider.add_household("a");
    home.devices.report_levels("a-meter", 0..5);
    await_history(&provider, &home, 5);

    let backups = tempfile::tempdir().unwrap();
    let restored = tempfile::tempdir().unwrap();
    let file = backups.path().join("backup");
    run(program()
        .arg("backup")
        .arg(&file)
        .arg("--data")
        .arg(provider.folder.path()))
    .assert_success();

    provider.relay.set_route(Route::Close);
    home.devices.report_levels("a-meter", 5..100);
    home.module.kill();
    home.module.start_again();
    home.devices = FakeDevices::connect(&home.module);
    home.devices.report_levels("a-meter", 100..200);
    provider.reconnect();
    await_history(&provider, &home, 200);

    provider
        .api(&home.module)
        .expect(200, "PATCH", "/api/devices/a-lamp", &json!({ "name": "Late" }));
    await_match(&json!({ "name": "Late" }), || {
        home.module.api.get("/api/devices/a-lamp")
    });

    run(program().arg("restore").arg(&file).arg("--data").arg(restored.path())).assert_success();
    let key = provider.operator.key.clone();
    provider.restart_in(restored);
    assert_eq!(provider.operator.key, key);
    await_history(&provider, &home, 200);
    await_match(&home.module.api.devices(), || provider.api(&home.module).devices());
}

#[test]
fn a_restored_module_adds_to_its_history_and_gets_the_later_settings() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let api = provider.api(&home.module);
    let backups = tempfile::tempdir().unwrap();
    let restored = tempfile::tempdir().unwrap();

    home.devices.report_levels("a-meter", [1, 2]);
    let file = backups.path().join("backup");
    run(program()
        .arg("backup")
        .arg(&file)
        .arg("--data")
        .arg(home.module.data_folder()))
    .assert_success();
    home.devices.report_levels("a-meter", [3, 4, 5]);
    await_history(&provider, &home, 5);

    api.expect(200, "PATCH", "/api/devices/a-lamp", &json!({ "name": "Late" }));
    home.module.kill();

    run(program().arg("restore").arg(&file).arg("--data").arg(restored.path())).assert_success();
    let module = Module::open(restored, &Vec::from_iter(home.module.flags.iter().map(String::as_str)));
    FakeDevices::connect(&module).report_levels("a-meter", [6]);

    await_match(&json!([1, 2, 3, 4, 5, 6]), || api.history("a-meter", LEVEL_POINT));
    await_match(&json!({ "name": "Late" }), || module.api.get("/api/devices/a-lamp"));
}

#[test]
fn readings_older_than_keep_are_deleted_at_the_provider_only() {
    let provider = Provider::open_with_flags(tempfile::tempdir().unwrap(), &["--keep=1s"]);
    let mut home = provider.add_household("a");
    home.devices.report_levels("a-meter", [1, 2]);
    until_seen(
        "the readings",
        || provider.operator.metric("hearsay_home_readings_total"),
        |&count| count >= 2.0,
    );
    await_match(&json!([]), || {
        provider.api(&home.module).history("a-meter", LEVEL_POINT)
    });
    assert_eq!(home.module.api.history("a-meter", LEVEL_POINT), json!([1, 2]));
}

#[test]
fn an_engine_that_closes_its_connections_is_named() {
    let closed = Relay::start(Route::Close);
    let cache = format!("--cache=redis://{}", closed.address);
    let series = format!("--series=eu=http://{}/home", closed.address);
    let provider = Provider::open_with_flags(tempfile::tempdir().unwrap(), &[&cache, &series]);
    provider
        .operator
        .expect(201, "POST", "/api/homes", &json!({ "name": "a", "region": "eu" }));

    for (method, path, part) in [
        ("GET", "/health", "Valkey"),
        ("DELETE", "/api/homes/a", "region eu (InfluxDB)"),
    ] {
        let (status, body) = provider.operator.send_text(method, path, "");
        assert!(status == 503 && body.contains(part), "{path}: {status}: {body}");
    }
    assert_json_matches(
        &provider.operator.get("/api/homes"),
        &json!([{ "name": "a", "region": "eu", "connected": null }]),
    );
}

#[test]
fn a_command_on_both_paths_switches_once() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let api = provider.api(&home.module);
    api.expect(
        200,
        "PATCH",
        "/api/devices/a-lamp",
        &json!({ "confirm_within": 120_000 }),
    );

    // The provider's commands are held back, so the same ids reach the module directly first.
    provider.relay.hold(|| {
        let accepted = switch_on(&api, "both", "a-lamp");
        assert_eq!(accepted["state"], "accepted");

        // Every answer that shows an open command says how long its slow device may take.
        let confirm_by = accepted["at"].as_i64().unwrap() + 120_000;
        let repeated = api.expect(200, "PUT", "/api/commands/both", &switch_command("a-lamp", true));
        assert_eq!(accepted["confirm_by"], confirm_by);
        assert_eq!(repeated["confirm_by"], confirm_by);
        assert_eq!(api.get("/api/commands")[0]["confirm_by"], confirm_by);

        switch_on(&home.module.api, "both", "a-lamp");
        let mut off = switch_command("a-lamp", false);
        off["expires_at"] = json!(api.now() + 59_000);
        api.expect(201, "PUT", "/api/commands/clash", &off);
        switch_on(&home.module.api, "clash", "a-lamp");
    });

    api.await_command_state("clash", "refused");
    assert_eq!(home.devices.await_commands(2), ["a-lamp/power/set ON"; 2]);
    home.devices.0.publish("a-lamp/power", "ON");
    api.await_command_state("both", "confirmed");

    // The direct path is closed, so the client falls back on its reserve address, which is the provider's.
    let closed = Relay::start(Route::Close);
    let arguments = [
        "set",
        "a-lamp",
        POWER_POINT,
        "off",
        "--expires-in=60s",
        "--reserve",
        provider.url("grpc"),
    ];
    let set = Process::start(&mut client_command(
        &api,
        &format!("http://{}", closed.address),
        &arguments,
    ));
    assert_eq!(home.devices.await_commands(3)[2..], ["a-lamp/power/set OFF"]);
    home.devices.0.publish("a-lamp/power", "OFF");
    assert!(set.finish().assert_success().starts_with("confirmed"));
}

#[test]
fn a_command_that_is_held_past_its_expiry_never_switches() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let api = provider.api(&home.module);

    provider.relay.hold(|| {
        let mut command = switch_command("a-lamp", false);
        command["expires_at"] = json!(api.now() + 500);
        api.expect(201, "PUT", "/api/commands/late", &command);
        api.await_command_state("late", "unknown");
    });

    api.await_command_state("late", "expired");
    switch_on(&api, "next", "a-lamp");
    assert_eq!(home.devices.await_commands(1), ["a-lamp/power/set ON"]);
}

#[test]
fn a_deleted_home_leaves_nothing_to_the_next_one_with_its_name() {
    let provider = Provider::start();
    let mut old = provider.add_household("a");
    old.devices.report_levels("a-meter", [1]);
    await_history(&provider, &old, 1);

    provider
        .operator
        .expect(409, "POST", "/api/homes", &json!({ "name": "a" }));
    // The first argument is the field that the refusal must name.
    provider.operator.assert_refuses(
        "region",
        "POST",
        "/api/homes",
        &json!({ "name": "b", "region": "moon" }),
    );

    provider.operator.expect(204, "DELETE", "/api/homes/a", &Value::Null);
    assert_eq!(provider.api(&old.module).status("GET", "/api/devices"), 401);
    until_seen(
        "the loss in the log",
        || old.module.log(),
        |log| log.contains("lost the provider"),
    );

    let database = rusqlite::Connection::open(provider.folder.path().join("provider.db")).unwrap();
    assert_eq!(
        database
            .query_row("SELECT count(*) FROM home_readings", [], |row| row.get::<_, i64>(0))
            .unwrap(),
        0
    );

    let new = provider.add_household("a");
    assert_eq!(provider.api(&new.module).history("a-meter", LEVEL_POINT), json!([]));
}

#[test]
fn a_new_token_voids_the_old_one_and_keeps_the_history() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    home.devices.report_levels("a-meter", [1]);
    await_history(&provider, &home, 1);

    let renewed = provider
        .operator
        .expect(201, "POST", "/api/homes/a/token", &Value::Null);
    until_seen(
        "the refusal in the log",
        || home.module.log(),
        |log| log.contains("token may have been replaced"),
    );
    home.devices.report_levels("a-meter", [2]);
    assert_eq!(provider.api(&home.module).history("a-meter", LEVEL_POINT), json!([1]));

    // The token is the value of `--provider`, the module's first flag.
    home.module.flags[1] = renewed["token"].as_str().unwrap().to_owned();
    home.module.restart();
    await_history(&provider, &home, 2);
}

#[test]
fn a_token_serves_one_module_and_a_new_token_its_successor() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let api = provider.api(&home.module);
    api.create_key(&json!({ "name": "ours", "role": "member" }));
    let keys = await_match(&api.get("/api/keys"), || home.module.api.get("/api/keys"));

    let mut stranger = Module::start();
    stranger.api.create_key(&json!({ "name": "theirs", "role": "member" }));
    stranger.flags = home.module.flags.clone();
    stranger.restart();

    until_seen(
        "the refusal in the log",
        || stranger.log(),
        |log| log.contains("Another module has used this token"),
    );
    assert_eq!(
        (api.get("/api/keys"), home.module.api.get("/api/keys")),
        (keys.clone(), keys.clone())
    );
    assert_eq!(
        column(&stranger.api.get("/api/keys"), "name"),
        json!(["owner", "theirs"])
    );
    assert!(!home.module.log().contains("lost the provider"));

    home.module.kill();
    let renewed = provider
        .operator
        .expect(201, "POST", "/api/homes/a/token", &Value::Null);
    let successor = Module::with_flags(&["--provider", renewed["token"].as_str().unwrap()]);

    await_match(&keys, || successor.api.get("/api/keys"));
    await_match(&keys, || {
        provider.api(&successor).send("GET", "/api/keys", &Value::Null).1
    });
}

#[test]
fn a_provider_without_its_broker_is_not_healthy() {
    let folder = tempfile::tempdir().unwrap();
    let closed = Relay::start(Route::Close);
    let mut command = program();
    command
        .arg("provider")
        .arg("--data")
        .arg(folder.path())
        .arg(format!("--broker=mqtt://{}", closed.address));
    command.args(["--http=127.0.0.1:0", "--grpc=127.0.0.1:0"]);
    let (_process, _, api) = start_server(&mut command, &folder.path().join("operator-key"));
    until_seen(
        "an error",
        || api.send_text("GET", "/health", ""),
        |(status, body)| *status == 503 && body.contains("broker"),
    );
}

#[test]
fn a_start_on_the_wrong_database_is_refused_and_does_not_block_a_restore() {
    let mut provider = Provider::start();
    provider
        .operator
        .expect(201, "POST", "/api/homes", &json!({ "name": "a" }));

    let used_folder = tempfile::tempdir().unwrap();
    let backups = tempfile::tempdir().unwrap();
    let file = backups.path().join("backup");
    run(program()
        .arg("backup")
        .arg(&file)
        .arg("--data")
        .arg(provider.folder.path()))
    .assert_success();
    // A certificate shows that this folder has been used, so its database should not be empty.
    std::fs::copy(
        provider.folder.path().join("certificate.pem"),
        used_folder.path().join("certificate.pem"),
    )
    .unwrap();

    let start = |flags: &[&str]| {
        run(program()
            .arg("provider")
            .arg("--data")
            .arg(used_folder.path())
            .args(flags))
    };
    start(&[]).assert_failure(1, "the database is empty");

    run(program()
        .arg("restore")
        .arg(&file)
        .arg("--data")
        .arg(used_folder.path()))
    .assert_success();
    start(&[&format!("--database=postgres://u@{}/d", provider.relay.address)])
        .assert_failure(1, "would ignore the homes");

    provider.restart_in(used_folder);
    assert_eq!(column(&provider.operator.get("/api/homes"), "name"), json!(["a"]));
}

#[test]
fn load_finds_its_readings_and_deletes_its_homes() {
    let provider = Provider::start();
    let mut load = program();
    load.args([
        "load",
        provider.url("http"),
        "--homes=3",
        "--points=5",
        "--rate=60",
        "--seconds=1",
        "--json",
    ]);
    let outcome = run(load.env("HEARSAY_HOME_KEY", provider.operator.key.as_ref().unwrap()));

    let report: Value = serde_json::from_str(&outcome.assert_success()).unwrap();
    assert!(
        report["readings"].as_i64() >= Some(60) && report["commands"].as_i64() > Some(0),
        "{report}"
    );
    assert_json_matches(
        &report,
        &json!({ "verified": report["readings"], "missing": 0, "commands_lost": 0 }),
    );
    assert_eq!(provider.operator.get("/api/homes"), json!([]));
}

#[test]
fn mistakes_in_flags_are_named_without_their_secrets() {
    for (arguments, words) in [
        (&["module", "--provider", "home1_secret"][..], "incomplete or damaged"),
        (
            &["provider", "--uplink", "mqtts://0.0.0.0:8883"],
            "at which modules reach",
        ),
        (&["provider", "--join", "10.0.0.2"], "write HOST:PORT"),
        (&["provider", "--roles", "gateway"], "--roles needs --database"),
        (
            &["provider", "--database", "mysql://u:secret@h/d"],
            "invalid --database",
        ),
        (&["provider", "--series", "postgres://u:secret@h/d"], "REGION=URL"),
    ] {
        let outcome = run(program().args(arguments));
        outcome.assert_failure(2, words);
        assert!(!outcome.stderr.contains("secret"), "{outcome:?}");
    }
}
