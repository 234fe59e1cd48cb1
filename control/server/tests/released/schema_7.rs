//! Tests that the server opens what schema 7 of its database has added, and derives it from schema 6.
//!
//! The sample is the backup of a restored demo that no longer exists. Its host h1 ran job 1, moved to the cluster
//! `payroll`, of which olga is a viewer, and ran job 2.

use std::path::Path;

use hearsay_server::{RestoredAccess, Server};
use rusqlite::Connection;
use serde_json::{Value, json};

use super::select_fields;
use crate::support::{ApiClient, sample_config};

/// Restores the sample, and runs `sql` on it. The times by which the server deletes old rows move to the present.
async fn start_sample(data: &Path, sql: &str) -> Server {
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/schema-7.tar.gz");
    hearsay_server::restore(sample.as_ref(), data, None, RestoredAccess::Keep).unwrap();

    let move_times = "UPDATE job SET ended_at = unixepoch() * 1000;
                      UPDATE event SET at = at - 1799377363429 + unixepoch() * 1000;
                      UPDATE task SET ended_at = ended_at - 1799377363429 + unixepoch() * 1000;
                      UPDATE token SET expires_at = (unixepoch() + 3600) * 1000;";
    let database = Connection::open(data.join("hearsay.db")).unwrap();
    database.execute_batch(&format!("{move_times}{sql}")).unwrap();
    drop(database);
    Server::start(sample_config(data)).await.unwrap()
}

async fn jobs_that_olga_sees(admin: &ApiClient) -> Value {
    let olga = admin.log_in("olga", "sample-password-1").await;
    select_fields(&olga.get("/api/jobs").await, &["id"])
}

#[tokio::test]
async fn held_access_clones_and_former_clusters_open_whole() {
    let data = tempfile::tempdir().unwrap();
    let server = start_sample(data.path(), "").await;
    let admin = ApiClient::log_in_as_admin(&server, data.path()).await;

    assert_eq!(
        select_fields(&admin.get("/api/accounts").await, &["name", "held"]),
        json!([["admin", false], ["olga", true]])
    );
    assert_eq!(
        select_fields(&admin.get("/api/tokens").await, &["name", "held"])[1],
        json!(["nightly CI", true])
    );
    assert_eq!(
        admin.get("/api/hosts/h1").await["clone"],
        json!({ "kept": "127.0.0.1", "refused": "127.0.0.2" })
    );

    assert_eq!(
        admin
            .send("POST", "/api/accounts/olga/confirm", &[], &Value::Null)
            .await
            .0,
        204
    );
    assert_eq!(jobs_that_olga_sees(&admin).await, json!([[2]]));
    server.end().await;
}

#[tokio::test]
async fn the_migration_hides_the_jobs_from_before_an_earlier_move() {
    let data = tempfile::tempdir().unwrap();
    let to_schema_6 = "ALTER TABLE account DROP is_held; ALTER TABLE token DROP is_held; ALTER TABLE host DROP clone;
                       ALTER TABLE task DROP former_cluster; ALTER TABLE event DROP former_cluster;
                       UPDATE meta SET value = '6' WHERE name = 'schema'";
    let server = start_sample(data.path(), to_schema_6).await;
    let admin = ApiClient::log_in_as_admin(&server, data.path()).await;

    assert_eq!(jobs_that_olga_sees(&admin).await, json!([[2]]));
    server.end().await;
}
