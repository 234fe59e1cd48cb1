//! Tests the limits with which a provider shares its resources among homes. Quotas, the disk reserve and a suspension
//! hold readings back at the home without losing any, and the operator's list of homes says why.

use hearsay_testing::until_seen;
use serde_json::{Value, json};

use crate::support::house::{LEVEL_POINT, switch_on};
use crate::support::provider::Provider;
use crate::support::{assert_json_matches, await_match, items};

/// Waits until the list of homes explains with `words` why the first home's readings are held back. Returns that entry.
#[track_caller]
fn await_held_back(provider: &Provider, words: &str) -> Value {
    until_seen(
        words,
        || provider.operator.get("/api/homes")[0].take(),
        |home| home["held"].to_string().contains(words),
    )
}

#[test]
fn a_rate_slows_only_its_home() {
    let mut provider = Provider::with_flags(&["--quota-rate=1"]);
    let [mut noisy, mut quiet] = ["a", "b"].map(|name| provider.add_household(name));

    noisy.devices.report_levels("a-meter", 1..=300);
    quiet.devices.report_levels("b-meter", [7]);
    await_match(&json!([7]), || {
        provider.api(&quiet.module).history("b-meter", LEVEL_POINT)
    });

    let home = await_held_back(&provider, "--quota-rate");
    assert_json_matches(
        &home,
        &json!({ "connected": true, "suspended": false, "version": env!("CARGO_PKG_VERSION") }),
    );
    // `backlog` counts the readings that wait at the module, and `rate` those that are stored per second.
    let is_busy = |homes: &Value| homes[0]["backlog"].as_i64() > Some(100) && homes[0]["rate"].as_f64() > Some(0.0);
    let homes = until_seen("a backlog", || provider.operator.get("/api/homes"), is_busy);
    assert!(
        homes[1]["held"].is_null() && homes[1]["last_contact"].is_i64(),
        "{homes}"
    );
    assert!((1..200).contains(&items(&provider.api(&noisy.module).history("a-meter", LEVEL_POINT)).len()));
    assert!(noisy.module.log().contains("--quota-rate"));

    provider.restart(&["--quota-rate=50"]);
    await_match(&(1..=300).collect(), || {
        provider.api(&noisy.module).history("a-meter", LEVEL_POINT)
    });
}

#[test]
fn points_beyond_the_quota_wait() {
    let mut provider = Provider::with_flags(&["--quota-points=1"]);
    let mut home = provider.add_household("a");
    home.devices.report_levels("a-meter", [1]);
    await_match(&json!([1]), || {
        provider.api(&home.module).history("a-meter", LEVEL_POINT)
    });

    home.devices.add_meter("second");
    home.devices.report_levels("second", [2]);
    await_held_back(&provider, "--quota-points");
    assert_eq!(provider.api(&home.module).history("second", LEVEL_POINT), json!([]));

    provider.restart(&["--quota-points=2"]);
    await_match(&json!([2]), || {
        provider.api(&home.module).history("second", LEVEL_POINT)
    });
}

#[test]
fn the_reserve_stops_readings_but_neither_commands_nor_revocations() {
    // The reserve is in MB, so this is more than any disk has.
    let mut provider = Provider::with_flags(&["--disk-reserve=4000000000"]);
    let mut home = provider.add_household("a");
    let api = provider.api(&home.module);

    home.devices.report_levels("a-meter", [1, 2]);
    await_held_back(&provider, "--disk-reserve");

    let member = api.create_key(&json!({ "name": "m", "role": "member" }));
    switch_on(&member, "c1", "a-lamp");
    assert_eq!(
        [
            api.status("DELETE", "/api/keys/m"),
            member.status("GET", "/api/session")
        ],
        [204, 401]
    );
    assert_eq!(
        (api.history("a-meter", LEVEL_POINT), api.status("GET", "/health")),
        (json!([]), 200)
    );

    provider.restart(&[]);
    await_match(&json!([1, 2]), || {
        provider.api(&home.module).history("a-meter", LEVEL_POINT)
    });
}

#[test]
fn excess_streams_are_refused_until_one_ends() {
    let provider = Provider::with_flags(&["--max-streams=1"]);
    let homes = ["a", "b"].map(|name| provider.add_household(name));
    let [first, second] = homes.each_ref().map(|home| provider.api(&home.module));

    let stream = first.open_stream().unwrap();
    assert_eq!(
        (second.open_stream().err(), second.status("GET", "/health")),
        (Some(429), 200)
    );
    provider.await_log("--max-streams");

    drop(stream);
    until_seen("room", || second.open_stream().err(), Option::is_none);
}

#[test]
fn a_suspension_can_be_repeated_and_undone_and_ends_with_its_home() {
    let provider = Provider::start();
    let mut home = provider.add_household("smithers");
    let api = provider.api(&home.module);
    // Only a provider serves the operator's page.
    assert_eq!(
        [&api, &home.module.api].map(|server| server.send_text("GET", "/operator", "").0),
        [200, 404]
    );

    let post_twice = |verb| [0; 2].map(|_| provider.operator.status("POST", &format!("/api/homes/smithers/{verb}")));
    let stream = api.open_stream().unwrap();
    assert_eq!(post_twice("suspend"), [204; 2]);
    stream.read_to_end();

    home.devices.report_levels("smithers-meter", [1, 2]);
    // The suspension is not listed as the reason for which readings are held back, because that would outlast it.
    let listed = json!([{ "suspended": true, "backlog": 2, "held": null }]);
    await_match(&listed, || provider.operator.get("/api/homes"));
    assert_eq!(
        [
            api.status("GET", "/api/devices"),
            api.status("POST", "/api/homes/smithers/resume")
        ],
        [403; 2]
    );
    switch_on(&home.module.api, "c1", "smithers-lamp");

    assert_eq!(post_twice("resume"), [204; 2]);
    await_match(&json!([1, 2]), || api.history("smithers-meter", LEVEL_POINT));

    post_twice("suspend");
    assert_eq!(provider.operator.status("DELETE", "/api/homes/smithers"), 204);
    assert_eq!(post_twice("suspend"), [404; 2]);
    assert!(!provider.has_on_disk("smithers"));
}
