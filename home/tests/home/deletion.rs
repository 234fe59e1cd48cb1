//! Tests that nothing of a home remains at the provider once its deletion has responded with 204, and that a deletion
//! which cannot finish responds with 503.
//!
//! These tests use SQLite. `.ci/long provider/deletion` covers the external databases and caches.

use hearsay_testing::until_seen;
use rusqlite::Connection;
use serde_json::{Value, json};

use crate::support::await_match;
use crate::support::house::{LEVEL_POINT, switch_on};
use crate::support::provider::Provider;
use crate::support::relay::{Relay, Route};

const HOME_PATH: &str = "/api/homes/smithers";

/// Returns a provider with the home `smithers`, which has two readings and a command. The home's module is stopped.
fn provider_with_home() -> Provider {
    let provider = Provider::start();
    let mut home = provider.add_household("smithers");
    home.devices.report_levels("smithers-meter", [1, 2]);
    let api = provider.api(&home.module);
    switch_on(&api, "c1", "smithers-lamp");
    await_match(&json!([1, 2]), || api.history("smithers-meter", LEVEL_POINT));
    provider
}

fn open_database(provider: &Provider) -> Connection {
    Connection::open(provider.folder.path().join("provider.db")).unwrap()
}

fn count_rows(database: &Connection, table: &str) -> i64 {
    database
        .query_row(&format!("SELECT count(*) FROM home_{table}"), [], |row| row.get(0))
        .unwrap()
}

/// Asserts that deleting the home responds with 503, and that the explanation contains `words`.
#[track_caller]
fn assert_deletion_unfinished(provider: &Provider, words: &str) {
    let problem = provider.operator.expect(503, "DELETE", HOME_PATH, &Value::Null);
    assert!(problem.to_string().contains(words), "{problem}");
}

/// Asserts that deleting the home with this query string succeeds, and removes its name from the provider's files.
#[track_caller]
fn assert_deletion_finishes(provider: &Provider, query: &str) {
    assert!(provider.has_on_disk("smithers"));
    assert_eq!(
        [0; 2].map(|_| provider.operator.status("DELETE", &format!("{HOME_PATH}{query}"))),
        [204, 404]
    );
    assert!(!provider.has_on_disk("smithers"));
}

#[test]
fn no_file_keeps_a_name() {
    assert_deletion_finishes(&provider_with_home(), "");
}

#[test]
fn a_reader_of_the_deleted_rows_leaves_it_unfinished() {
    let mut provider = provider_with_home();
    let reader = open_database(&provider);
    reader.execute_batch("BEGIN").unwrap();
    assert_eq!(count_rows(&reader, "homes"), 1);

    assert_deletion_unfinished(&provider, "still reads");

    drop(reader);
    provider.restart(&[]);
    assert_deletion_finishes(&provider, "");
}

#[test]
fn an_unreachable_cache_leaves_it_unfinished() {
    let mut provider = provider_with_home();
    let closed = Relay::start(Route::Close);
    provider.restart(&[&format!("--cache=redis://{}", closed.address)]);
    assert_deletion_unfinished(&provider, "Valkey");
    assert_deletion_unfinished(&provider, "Valkey");

    provider.restart(&[]);
    assert_deletion_finishes(&provider, "");
}

#[test]
fn hidden_readings_are_pruned_and_a_store_that_never_responded_does_not_count() {
    let mut provider = provider_with_home();
    let closed = Relay::start(Route::Close);
    // With another store for the region `default`, the readings in the provider's own database are hidden.
    provider.restart(&[&format!("--series=default=http://{}/home", closed.address), "--keep=1s"]);
    provider.await_log("hides the readings in the database");
    until_seen(
        "no readings",
        || count_rows(&open_database(&provider), "readings"),
        |&count| count == 0,
    );

    provider.restart(&[]);
    assert_deletion_finishes(&provider, "");
}

#[test]
fn former_stores_and_caches_leave_it_unfinished_until_they_are_retired() {
    let mut provider = provider_with_home();
    // These rows record stores and caches that the provider has used before. The store of `eu` does not matter, because
    // the home is not in that region. Each row has a name, `place/series:REGION:HASH` for a store or
    // `place/cache:SITE:HASH` for a cache, and the address.
    let places = "INSERT INTO home_secrets VALUES ('place/series:default:01', 'db:5432/old'),
        ('place/series:eu:02', 'db:5432/eu'), ('place/cache:renamed:03', 'valkey:6379/0')";
    open_database(&provider).execute_batch(places).unwrap();
    provider.restart(&[]);

    provider.await_log("the former --series default at db:5432/old");
    assert_deletion_unfinished(&provider, "?retire=series:default:01");
    assert_eq!(
        provider
            .operator
            .status("DELETE", &format!("{HOME_PATH}?retire=series:default:01")),
        503
    );
    assert_deletion_unfinished(&provider, "the former --cache at valkey:6379/0");

    assert_deletion_finishes(&provider, "?retire=cache:renamed:03");
}

#[test]
fn a_slip_neither_deletes_a_home_nor_passes_a_part_off_as_the_whole() {
    let mut provider = provider_with_home();
    let closed = Relay::start(Route::Close);
    for query in ["device=smithers-meter", "dry_run=true"] {
        assert_eq!(provider.operator.status("DELETE", &format!("{HOME_PATH}?{query}")), 400);
    }

    // Part of the history may be in this former store, so an export or a move would be incomplete.
    let place = "INSERT INTO home_secrets VALUES ('place/series:default:01', 'db:5432/old')";
    open_database(&provider).execute_batch(place).unwrap();
    provider.restart(&[&format!("--series=eu=http://{}/home", closed.address)]);

    let export = |query| {
        provider
            .operator
            .send_text("GET", &format!("{HOME_PATH}/export{query}"), "")
            .0
    };
    assert_eq!(["", "?partial=true"].map(export), [409, 200]);
    provider
        .operator
        .expect(409, "POST", &format!("{HOME_PATH}/move"), &json!({ "region": "eu" }));
}

#[test]
fn a_large_file_is_rewritten_on_request() {
    let provider = provider_with_home();
    // 34 MB is above the 32 MiB up to which a deletion rewrites the file by itself. The deleted row leaves the name in
    // unused space.
    let fragment = "PRAGMA secure_delete = OFF; CREATE TABLE large AS SELECT zeroblob(34000000);
        CREATE TABLE small (name); INSERT INTO small VALUES ('a fragment of smithers'), ('stays');
        DELETE FROM small WHERE rowid = 1";
    open_database(&provider).execute_batch(fragment).unwrap();

    assert_eq!(
        [0; 2].map(|_| provider.operator.status("DELETE", HOME_PATH)),
        [204, 404]
    );
    provider.await_log("may keep fragments of smithers");
    assert_deletion_finishes(&provider, "?rewrite=true");
}

#[test]
fn a_start_sweeps_what_earlier_deletions_left() {
    let mut provider = provider_with_home();
    // These rows belong to no existing home. A series has the columns id, home, device and point. A cursor has the
    // home, its journal, and the number of the last stored reading.
    let orphans = "INSERT INTO home_series VALUES (70, 'gone.2', 'd', 'p');
        INSERT INTO home_cursors VALUES ('gone.1', '1', 2), ('gone.2', '1', 1);
        INSERT INTO home_readings (series, at, flag) VALUES (50, 1, 1), (60, 1, 1), (70, 1, 1)";
    open_database(&provider).execute_batch(orphans).unwrap();
    provider.restart(&[]);

    // Only the rows of `smithers` remain.
    await_match(&json!([2, 1, 1]), || {
        json!(["readings", "series", "cursors"].map(|table| count_rows(&open_database(&provider), table)))
    });
    until_seen("no name", || provider.has_on_disk("gone."), |found| !found);
}
