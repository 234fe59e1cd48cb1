//! Tests that the server opens what schema 6 of its database has added.
//!
//! The sample is the backup of a demo that no longer exists, with that demo's keys and passwords.

use std::fs;
use std::path::Path;

use hearsay_control::model::time::Time;
use hearsay_server::Server;
use hearsay_testing::until_seen_async;
use rusqlite::Connection;
use serde_json::{Value, json};

use super::select_fields;
use crate::support::{ApiClient, sample_config};

/// The file `last-backup`, as the command that wrote the sample has left it.
const LAST_BACKUP: &str = r#"{"created_at":1799051366638,"format":1,"last_job":1}"#;

/// Restores the sample, and moves those times to the present by which the server deletes old rows.
fn restore_sample(data: &Path) {
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/schema-6.tar.gz");
    hearsay_server::restore(sample.as_ref(), data, None, hearsay_server::RestoredAccess::Keep).unwrap();

    let move_times = "UPDATE job SET ended_at = unixepoch() * 1000;
                      UPDATE event SET at = unixepoch() * 1000;
                      UPDATE token SET expires_at = (unixepoch() + 3600) * 1000";
    let database = Connection::open(data.join("hearsay.db")).unwrap();
    database.execute_batch(move_times).unwrap();
}

#[tokio::test]
async fn grants_secrets_tokens_and_refused_messages_open_whole() {
    let data = tempfile::tempdir().unwrap();
    restore_sample(data.path());
    let server = Server::start(sample_config(data.path())).await.unwrap();
    let admin = ApiClient::log_in_as_admin(&server, data.path()).await;

    assert_eq!(
        select_fields(&admin.get("/api/secrets").await, &["name", "clusters", "readable"]),
        json!([["db", ["demo"], true]])
    );
    assert_eq!(
        admin.get("/api/jobs/1").await["stages"][0]["options"]["secrets"],
        json!({ "PASSWORD": "db" })
    );
    assert_eq!(
        select_fields(&admin.get("/api/webhooks/chat/set-aside").await, &["event", "text"]),
        json!([[15, "Job 1 (greet Größe) of admin in the schedule greet succeeded on h1"]])
    );

    let tokens = admin.get("/api/tokens").await;
    let token = |id: u64| tokens.as_array().unwrap().iter().find(|row| row["id"] == id).unwrap();
    assert_eq!(token(3)["name"], "nightly CI");
    assert_eq!(token(1)["last_used_at"], json!(Time(1_799_051_290_561)));

    let helpdesk = admin.log_in("helpdesk", "sample-password-1").await;
    assert_eq!(
        select_fields(
            &helpdesk.get("/api/schedules/greet/runs").await,
            &["started_by", "detail"]
        ),
        json!([["admin", "started job 1 with who=Größe"]])
    );
    let (status, run) = helpdesk
        .send("POST", "/api/schedules/greet/run", &[], &Value::Null)
        .await;
    assert_eq!((status, &run["job"]), (202, &json!(2)), "{run}");
    server.end().await;
}

#[tokio::test]
async fn the_file_about_the_last_backup_is_read() {
    let data = tempfile::tempdir().unwrap();
    fs::write(data.path().join("last-backup"), LAST_BACKUP).unwrap();
    let server = Server::start(sample_config(data.path())).await.unwrap();
    let admin = ApiClient::log_in_as_admin(&server, data.path()).await;

    let metrics = async || admin.send_for_text("GET", "/metrics", &[], &Value::Null).await.1;
    let has_backup = |text: &String| text.contains("last_backup_timestamp_seconds 1799051366\n");
    until_seen_async("the time of the backup", metrics, has_backup).await;
    server.end().await;
}
