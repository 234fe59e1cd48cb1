//! Tests `hearsay-home homes`, with which the operator of a provider manages its homes, and the routes that export,
//! resend, move and delete a home's history.
//!
//! These tests use SQLite. `checks/provider/homes.py` covers the other databases.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use rusqlite::Connection;
use serde_json::{Value, json};

use crate::support::house::{LEVEL_POINT, POWER_POINT, switch_on};
use crate::support::process::{Process, ProcessOutput, program, run};
use crate::support::provider::{Household, Provider};
use crate::support::relay::{Relay, Route};
use crate::support::{assert_json_matches, await_match, column, items};

/// Runs `hearsay-home homes` on the provider's data folder. `arguments` are split at white space.
fn run_homes(provider: &Provider, arguments: &str) -> ProcessOutput {
    run(program()
        .arg("homes")
        .args(arguments.split_whitespace())
        .arg("--data=.")
        .current_dir(&provider.folder))
}

/// Runs `hearsay-home homes --json`, and returns its parsed output.
fn homes_json(provider: &Provider, arguments: &str) -> Value {
    run_homes(provider, &format!("--json {arguments}"))
        .assert_success()
        .parse()
        .unwrap()
}

/// Runs SQL directly on the provider's database.
fn execute_sql(provider: &Provider, sql: &str) {
    Connection::open(provider.folder.path().join("provider.db"))
        .unwrap()
        .execute_batch(sql)
        .unwrap();
}

/// Returns a provider with the home `b`, which has three readings.
fn provider_with_home() -> (Provider, Household) {
    let provider = Provider::start();
    let mut home = provider.add_household("b");
    home.devices.report_levels("b-meter", [1, 2, 4]);
    await_match(&json!([1, 2, 4]), || {
        provider.api(&home.module).history("b-meter", LEVEL_POINT)
    });
    (provider, home)
}

#[test]
fn the_command_adds_lists_suspends_and_deletes() {
    let (provider, _home) = provider_with_home();
    let token = run_homes(&provider, "add a").assert_success();
    assert!(token.starts_with("home1_") && token != run_homes(&provider, "token a").assert_success());
    run_homes(&provider, "add a").assert_failure(1, "a home has this name");
    run_homes(&provider, "token a/../b").assert_failure(2, "use 1 to 64");
    run_homes(&provider, "--key=wrong").assert_failure(1, "status 401");

    let sizes = json!([{ "name": "b", "size": { "readings": 3 } }, { "name": "a", "size": { "readings": 0 } }]);
    await_match(&sizes, || homes_json(&provider, "list --sort size"));

    for (verb, state) in [("suspend", "suspended"), ("resume", "offline")] {
        run_homes(&provider, &format!("{verb} a")).assert_success();
        assert!(
            run_homes(&provider, "")
                .assert_success()
                .contains(&format!("\na     default  {state}"))
        );
    }

    run_homes(&provider, "delete b").assert_failure(2, "--yes");
    run_homes(&provider, "delete b --yes --device=").assert_failure(1, "name the id");
    run_homes(&provider, "delete b --yes").assert_success();
    assert_eq!(column(&homes_json(&provider, ""), "name"), json!(["a"]));
    // The record `size/ID`, in which the provider keeps the size of the home's history, is gone too.
    assert!(!provider.has_on_disk("size/b."));
}

#[test]
fn only_the_operator_reaches_the_routes() {
    let (provider, home) = provider_with_home();
    for (method, route) in [
        ("GET", "export"),
        ("POST", "resync"),
        ("POST", "move"),
        ("DELETE", "history?device=d"),
    ] {
        assert_eq!(
            provider
                .api(&home.module)
                .status(method, &format!("/api/homes/b/{route}")),
            403
        );
    }
}

#[test]
fn an_export_has_everything_but_secrets() {
    let (provider, home) = provider_with_home();
    let api = provider.api(&home.module);
    let closed = Relay::start(Route::Close);
    let channel = json!({ "ntfy": format!("http://{}/secret", closed.address), "token": "secret" });
    api.expect(201, "PUT", "/api/channels/phone", &channel);
    switch_on(&api, "c1", "b-lamp");

    run_homes(&provider, "export b b.jsonl").assert_success();
    run_homes(&provider, "export b b.jsonl").assert_failure(1, "the file exists");

    let text = fs::read_to_string(provider.folder.path().join("b.jsonl")).unwrap();
    let expected = json!([
        { "type": "home", "version": 1, "name": "b" },
        { "type": "settings", "keys": [{ "name": "owner" }], "channels": { "phone": { "kind": "ntfy" } } },
        { "type": "descriptions", "devices": { "b-lamp": { POWER_POINT: {} } } },
        { "type": "commands", "commands": [{ "id": "c1" }] },
        { "type": "readings", "device": "b-meter", "readings": api.readings("b-meter", LEVEL_POINT) },
        { "type": "end", "readings": 3, "commands": 1 },
    ]);
    assert_json_matches(
        &text.lines().map(|line| line.parse::<Value>().unwrap()).collect(),
        &expected,
    );
    assert!(!text.contains("secret") && !text.contains(&hearsay_service::secret::hash(api.key.as_ref().unwrap())));
}

#[test]
fn a_truncated_export_leaves_no_file() {
    let folder = tempfile::tempdir().unwrap();
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("--url=http://{}", server.local_addr().unwrap());
    let command = Process::start(
        program()
            .args(["homes", "export", "a", "file", "--key=k", &url])
            .current_dir(&folder),
    );

    let (mut socket, _) = server.accept().unwrap();
    // Skips the head of the request.
    BufReader::new(&socket)
        .lines()
        .find(|line| line.as_ref().unwrap().is_empty());
    // The response is complete for HTTP, but lacks the export's final record.
    socket
        .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\n{}\n")
        .unwrap();

    command.finish().assert_failure(1, "incomplete");
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
}

#[test]
fn a_resync_brings_back_what_was_deleted_and_counts_it_once() {
    let (provider, mut home) = provider_with_home();
    let api = provider.api(&home.module);
    home.devices.add_meter("other");
    home.devices.report_levels("other", [7]);
    api.await_point("other", LEVEL_POINT, &json!({ "value": 7 }));
    await_match(&json!([7]), || api.history("other", LEVEL_POINT));

    run_homes(&provider, "delete b --device b-meter --yes").assert_success();
    run_homes(&provider, "delete b --device b-meter --yes").assert_failure(1, "status 404");
    home.devices.report_levels("b-meter", [8, 16]);
    await_match(&json!([8, 16]), || api.history("b-meter", LEVEL_POINT));
    assert_json_matches(&api.history("other", LEVEL_POINT), &json!([7]));

    // The provider loses the descriptions of the home's points, and then the reading with the value 2.
    for loss in [
        "UPDATE home_homes SET catalog = '{}'",
        "DELETE FROM home_readings WHERE number = 2",
    ] {
        execute_sql(&provider, loss);
        run_homes(&provider, "resync b").assert_success();
        await_match(&json!([1, 2, 4, 8, 16]), || api.history("b-meter", LEVEL_POINT));
        api.await_point("b-meter", LEVEL_POINT, &json!({ "value": 16 }));
    }

    home.devices.report_levels("b-meter", [32]);
    await_match(&json!([1, 2, 4, 8, 16, 32]), || api.history("b-meter", LEVEL_POINT));
    let periods = &api.get(&format!("/api/consumption?device=b-meter&point={LEVEL_POINT}"))["periods"];
    // The meter has advanced from 1 to 32.
    assert_eq!(
        items(periods)
            .iter()
            .filter_map(|period| period["amount"].as_f64())
            .sum::<f64>(),
        31.0
    );
}

#[test]
fn a_home_leaves_a_retired_region_only_on_request() {
    let (mut provider, _home) = provider_with_home();
    let closed = Relay::start(Route::Close);
    provider.restart(&[&format!("--series=eu=http://{}/home", closed.address)]);

    run_homes(&provider, "move b eu").assert_failure(1, "InfluxDB");
    run_homes(&provider, "move b moon").assert_failure(1, "use one of");
    assert_json_matches(
        &homes_json(&provider, ""),
        &json!([{ "region": "default", "moving_to": null }]),
    );

    run_homes(&provider, "add c --region eu").assert_success();
    run_homes(&provider, "add d --region eu").assert_success();
    provider.restart(&[]);

    run_homes(&provider, "move c default").assert_failure(1, "--without-history");
    run_homes(&provider, "move c default --without-history").assert_success();
    // A deletion fails if it cannot reach a store that has held the home's data, until `--retire` declares it gone.
    run_homes(&provider, "delete c --yes").assert_failure(1, "--retire region:eu");
    run_homes(&provider, "delete d --yes --retire region:eu").assert_success();
    run_homes(&provider, "delete c --yes").assert_success();
}

#[test]
fn restore_takes_postgres_only_from_its_flag() {
    let (provider, home) = provider_with_home();
    let folder = tempfile::tempdir().unwrap();
    let closed = Relay::start(Route::Close);
    let url = format!("postgres://u:secret@{}/d", closed.address);
    let call = |arguments: &[&str]| {
        run(program()
            .args(arguments)
            .current_dir(&folder)
            .env("HEARSAY_HOME_DATABASE", &url))
    };

    call(&["backup", "provider", "--data", provider.folder.path().to_str().unwrap()]).assert_success();
    call(&[
        "backup",
        "module",
        "--data",
        home.module.data_folder().to_str().unwrap(),
    ])
    .assert_success();

    call(&["restore", "module", "--database", &url]).assert_failure(1, "a module's backup");
    call(&["restore", "provider", "--database="]).assert_failure(2, "invalid --database");
    let refused = call(&["restore", "provider", "--database"]);
    refused.assert_failure(1, "PostgreSQL");
    assert!(!refused.stderr.contains("secret"));

    call(&["restore", "provider"]).assert_success();
    assert!(folder.path().join("hearsay-home/provider.db").exists());

    // The backup gets a schema version for a part of the database, `later`, that this release does not know.
    let newer = "INSERT INTO home_versions VALUES ('later', 1)";
    Connection::open(folder.path().join("provider"))
        .unwrap()
        .execute_batch(newer)
        .unwrap();
    call(&["restore", "provider", "--database"]).assert_failure(1, "use a newer");
}

#[test]
fn a_token_that_nobody_reads_is_an_error() {
    let provider = Provider::start();
    for words in [&["add", "a"][..], &["token", "a", "--json"]] {
        let mut command = program();
        command
            .args(["homes", "--data"])
            .arg(provider.folder.path())
            .args(words);
        Process::start_unread(&mut command)
            .finish()
            .assert_failure(1, "the new token is lost");
    }
}
