//! Tests that the server opens the data folder and the backup of release 0.1.3, which have the same content. That
//! release is the first with encrypted values.
//!
//! A `Shift` moves the stored times to the present, so that the server does not delete the data as too old.

use std::fs;
use std::path::{Path, PathBuf};

use axum::Router;
use axum::http::HeaderMap;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_server::Server;
use hearsay_testing::TIMEOUT;
use ring::hmac;
use rusqlite::Connection;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::time::timeout;

use super::answers::{RELEASE_0_1_3, create_database, move_times};
use super::times::Shift;
use super::{assert_responses, log_in_as_sample};
use crate::support::{ApiClient, sample_config};

/// The sample's webhook has this address in an encrypted row, so a test cannot choose another one.
const WEBHOOK_ADDRESS: &str = "127.0.215.251:28489";
const WEBHOOK_SECRET: &[u8] = b"sample-webhook-secret-0001";

/// The headers and the body of a request to the webhook.
type Delivery = (HeaderMap, String);

/// This is one test, since both servers deliver to the same address.
#[tokio::test]
async fn the_data_folder_and_the_backup_open_whole_and_deliver_their_pending_webhook() {
    let mut deliveries = receive_deliveries().await;
    let shift = RELEASE_0_1_3.shift_to_present();
    let folder = tempfile::tempdir().unwrap();

    // The archive has the folder `server`.
    RELEASE_0_1_3.unpack("server/files.tar.gz", folder.path());
    let original = folder.path().join("server");
    create_database(
        &shift.apply(&RELEASE_0_1_3.read("server/database.sql")),
        &original.join("hearsay.db"),
    );
    assert_opens_whole(&original, shift, &mut deliveries).await;

    let restored = folder.path().join("restored");
    // `None` stands for no database URL, so the backup is restored into SQLite.
    let backup = hearsay_server::restore(
        &RELEASE_0_1_3.path("server/backup.tar.gz"),
        &restored,
        None,
        hearsay_server::RestoredAccess::Keep,
    )
    .unwrap();
    assert_eq!((backup.hosts, backup.last_job, backup.files), (2, 14, 38));

    // The backup has placeholders for these files, which the first server has created.
    for file in ["identity.pem", "keyring"] {
        fs::copy(original.join(file), restored.join(file)).unwrap();
    }
    move_times_in_database(&restored.join("hearsay.db"), shift);
    assert_opens_whole(&restored, shift, &mut deliveries).await;
}

async fn assert_opens_whole(data: &Path, shift: Shift, deliveries: &mut UnboundedReceiver<Delivery>) {
    // The logs are read first, so that the test notices if the server deletes one.
    let logs = read_logs(data);
    let server = Server::start(sample_config(data)).await.unwrap();
    let client = log_in_as_sample(&server).await;

    assert_responses(&client, &stored_responses(shift)).await;
    assert_logs(&client, logs).await;
    assert_eq!(
        client.send("GET", "/api/jobs/2", &[], &Value::Null).await.0,
        404,
        "job 2 stays erased"
    );
    assert_failure_of_job_14(&timeout(TIMEOUT, deliveries.recv()).await.unwrap().unwrap());
    assert_eq!(
        super::submit_beside_old_hosts(&client).await,
        15,
        "job numbers continue"
    );

    server.end().await;
    // A later delivery, such as one about the absent hosts, must not count for the next server.
    while deliveries.try_recv().is_ok() {}
}

fn stored_responses(shift: Shift) -> Value {
    let stored: Value = serde_json::from_str(&RELEASE_0_1_3.read("server/answers.json")).unwrap();
    let mut moved = move_times(&stored, shift);

    // These times are in encrypted rows, where they have not moved.
    for (path, pointer) in [
        ("api/webhooks", "/0/created_at"),
        ("api/batches/1", "/created_at"),
        ("api/batches/1/output", "/batch/created_at"),
    ] {
        let time = stored["admin"][path].pointer(pointer).unwrap();
        *moved["admin"][path].pointer_mut(pointer).unwrap() = time.clone();
    }
    moved
}

/// Does to a database what [`Shift::apply`] does to a dump.
pub(super) fn move_times_in_database(file: &Path, shift: Shift) {
    let mut database = Connection::open(file).unwrap();
    let transaction = database.transaction().unwrap();

    let columns: Vec<(String, String)> = read_pairs(
        &transaction,
        "SELECT owner.name, field.name FROM sqlite_schema AS owner, pragma_table_info(owner.name) AS field
         WHERE owner.type = 'table'",
    );
    for (table, column) in columns {
        let select = format!(r#"SELECT rowid, CAST("{column}" AS TEXT) FROM "{table}" WHERE "{column}" NOT NULL"#);
        for (row, stored) in read_pairs::<i64>(&transaction, &select) {
            let moved = shift.apply(&stored);
            if moved != stored {
                // SQLite turns the text into a number again if the column has that type.
                let update = format!(r#"UPDATE "{table}" SET "{column}" = ?1 WHERE rowid = ?2"#);
                transaction.execute(&update, (moved, row)).unwrap();
            }
        }
    }
    transaction.commit().unwrap();
}

fn read_pairs<T: rusqlite::types::FromSql>(database: &Connection, select: &str) -> Vec<(T, String)> {
    let mut statement = database.prepare(select).unwrap();
    let rows = statement.query_map([], |row| Ok((row.get(0)?, row.get(1)?))).unwrap();
    rows.map(Result::unwrap).collect()
}

/// Returns the route and the content of each file `logs/JOB/STAGE/HOST.0`. The 0 is the file's offset in the log.
pub(super) fn read_logs(data: &Path) -> Vec<(String, String)> {
    let entries = |folder: &Path| -> Vec<PathBuf> {
        fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .collect()
    };
    let stem = |path: &Path| path.file_stem().unwrap().to_str().unwrap().to_owned();

    let mut logs = Vec::new();
    for job in entries(&data.join("logs")) {
        for stage in entries(&job) {
            for log in entries(&stage) {
                let route = format!(
                    "/api/jobs/{}/log?stage={}&host={}",
                    stem(&job),
                    stem(&stage),
                    stem(&log)
                );
                logs.push((route, fs::read_to_string(log).unwrap()));
            }
        }
    }
    logs
}

async fn assert_logs(client: &ApiClient, logs: Vec<(String, String)>) {
    assert_eq!(logs.len(), 30);
    for (route, stored) in logs {
        assert_eq!(
            client.send_for_text("GET", &route, &[], &Value::Null).await,
            (200, stored),
            "{route}"
        );
    }
}

/// Accepts all requests to the sample's webhook, until the test ends.
async fn receive_deliveries() -> UnboundedReceiver<Delivery> {
    let listener = TcpListener::bind(WEBHOOK_ADDRESS)
        .await
        .expect("no other run of this test has the address");
    let (sender, deliveries) = mpsc::unbounded_channel();
    let router = Router::new().fallback(async move |headers: HeaderMap, body: String| {
        let _ = sender.send((headers, body));
    });

    tokio::spawn(hearsay_service::listener::serve(listener, None, router));
    deliveries
}

fn assert_failure_of_job_14((headers, body): &Delivery) {
    let header = |name: &str| headers[name].to_str().unwrap();
    let signed = format!("{}.{}.{body}", header("webhook-id"), header("webhook-timestamp"));
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, WEBHOOK_SECRET), signed.as_bytes());
    assert_eq!(
        header("webhook-signature"),
        format!("v1,{}", STANDARD.encode(signature))
    );

    let notice: Value = serde_json::from_str(body).unwrap();
    assert_eq!(notice["type"], "job.failed");
    assert_eq!(notice["data"]["job"], 14);
    assert_eq!(notice["data"]["hosts"], json!(["h1"]));
}
