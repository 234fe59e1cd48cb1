//! Tests the health and readiness routes of a provider, and its draining after SIGTERM.
//!
//! These tests use SQLite. `checks/provider/health.py` covers the external databases, cache and message bus.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use hearsay_testing::http::connect;
use hearsay_testing::until_seen;
use rusqlite::Connection;
use rustix::process::Signal;

use crate::support::house::{switch_command, switch_on};
use crate::support::http::ApiClient;
use crate::support::module::loopback_address;
use crate::support::provider::Provider;
use crate::support::relay::{Relay, Route};

/// Returns the statuses of `/health`, `/ready` and `/metrics`.
fn probe_statuses(api: &ApiClient) -> [u16; 3] {
    ["/health", "/ready", "/metrics"].map(|path| api.send_text("GET", path, "").0)
}

#[test]
fn a_database_that_only_reads_fails_health_but_not_readiness() {
    let provider = Provider::start();
    let database = Connection::open(provider.folder.path().join("provider.db")).unwrap();
    // The health check tests the database by writing a row to `home_secrets`.
    let refuse = "CREATE TRIGGER refuse BEFORE INSERT ON home_secrets BEGIN SELECT raise(FAIL, 'read-only'); END";
    database.execute_batch(refuse).unwrap();

    assert_eq!(probe_statuses(&provider.operator), [503, 200, 200]);
    assert!(
        provider
            .operator
            .send_text("GET", "/health", "")
            .1
            .contains("the database (SQLite)")
    );

    database.execute_batch("DROP TRIGGER refuse").unwrap();
    until_seen(
        "health",
        || probe_statuses(&provider.operator),
        |&seen| seen == [200; 3],
    );
}

#[test]
fn metrics_move_to_their_own_port_and_a_lost_cache_leaves_it_ready() {
    let closed = Relay::start(Route::Close);
    let provider = Provider::with_flags(&["--metrics=127.0.0.1:0", &format!("--cache=redis://{}", closed.address)]);
    let private = ApiClient {
        address: loopback_address(provider.url("metrics")).to_owned(),
        ..provider.operator.clone()
    };
    assert_eq!(
        [&provider.operator, &private].map(probe_statuses),
        [[503, 200, 404], [503, 200, 200]]
    );
    assert_eq!(private.status("GET", "/api/homes"), 404);
}

#[test]
fn it_serves_during_the_drain_delay_until_a_second_signal() {
    let mut provider = Provider::with_flags(&["--drain-delay=1h"]);
    let mut home = provider.add_household("a");
    let api = provider.api(&home.module);

    provider.process.signal(Signal::TERM);
    until_seen("draining", || probe_statuses(&api), |&seen| seen == [503, 503, 200]);
    // `c1` is the id of the command.
    switch_on(&api, "c1", "a-lamp");
    assert_eq!(home.devices.await_commands(1).len(), 1);

    assert!(provider.process.stop_with(Signal::INT).success());
}

#[test]
fn it_ends_streams_and_finishes_requests_before_it_exits() {
    let mut provider = Provider::start();
    let mut home = provider.add_household("a");
    let api = provider.api(&home.module);

    // Holding back the last byte keeps this request open while the provider drains.
    let request = api
        .request("PUT", "/api/commands/c1")
        .body(switch_command("a-lamp", true).to_string())
        .to_bytes();
    let (start, end) = request.split_at(request.len() - 1);
    let mut socket = connect(&api.address);
    socket.write_all(start).unwrap();
    let stream = api.open_stream().unwrap();

    provider.process.signal(Signal::TERM);
    stream.read_to_end();
    until_seen(
        "a closed port",
        || TcpStream::connect(&api.address).is_err(),
        |&is_closed| is_closed,
    );

    socket.write_all(end).unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    assert!(response.contains(" 201 "), "{response}");

    assert!(provider.process.wait().success());
    assert_eq!(home.devices.await_commands(1).len(), 1);
    assert!(!provider.process.stderr().contains("did not finish"));
}

#[test]
fn commands_between_two_connections_arrive_once_and_in_order() {
    let provider = Provider::start();
    let mut home = provider.add_household("a");
    let api = provider.api(&home.module);

    provider.relay.set_route(Route::Close);
    switch_on(&api, "c1", "a-lamp");
    api.expect(201, "PUT", "/api/commands/c2", &switch_command("a-lamp", false));

    // This cuts the modules' connections, and lets new ones through the relay.
    provider.reconnect();
    let sent = home.devices.await_commands(2);
    assert!(sent[0].ends_with("ON") && sent[1].ends_with("OFF"), "{sent:?}");

    provider.reconnect();
    switch_on(&api, "c3", "a-lamp");
    api.await_command_state("c3", "sent");
    assert_eq!(home.devices.await_commands(3).len(), 3);
}
