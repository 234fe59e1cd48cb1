//! Tests that the server opens the data folder and the backup of release 0.1.4, which have the same content.
//!
//! `checks/released/76bf420/server/README.md` describes the jobs, schedules and webhooks that the tests name.

use std::fs;
use std::path::{Path, PathBuf};

use axum::Router;
use axum::http::HeaderMap;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_server::Server;
use hearsay_testing::{TIMEOUT, until_seen_async};
use ring::hmac;
use rusqlite::Connection;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::time::timeout;

use super::answers::{RELEASE_0_1_4, create_database, move_times};
use super::release_0_1_3::{move_times_in_database, read_logs};
use super::times::Shift;
use super::{assert_responses, log_in_as_sample, select_fields};
use crate::support::{ApiClient, sample_config};

const WEBHOOK_SECRET: &[u8] = b"sample-webhook-secret-0002";

/// A copy of the sample's data folder, with the times in its database moved to the present.
struct Sample {
    folder: TempDir,
    shift: Shift,
}

impl Sample {
    fn unpack() -> Self {
        let sample = Self {
            folder: tempfile::tempdir().unwrap(),
            shift: RELEASE_0_1_4.shift_to_present(),
        };
        RELEASE_0_1_4.unpack("server/files.tar.gz", sample.folder.path());

        let dump = sample.shift.apply(&RELEASE_0_1_4.read("server/database.sql"));
        create_database(&dump, &sample.data().join("hearsay.db"));
        sample
    }

    fn data(&self) -> PathBuf {
        self.folder.path().join("server")
    }
}

async fn start_and_log_in(data: &Path) -> (Server, ApiClient) {
    let server = Server::start(sample_config(data)).await.unwrap();
    let client = log_in_as_sample(&server).await;
    (server, client)
}

#[tokio::test]
async fn the_data_folder_and_the_backup_open_whole() {
    let sample = Sample::unpack();
    assert_opens_whole(&sample.data(), sample.shift).await;

    let restored = sample.folder.path().join("restored");
    // `None` stands for no database URL, so the backup is restored into SQLite.
    let backup = hearsay_server::restore(
        &RELEASE_0_1_4.path("server/backup.tar.gz"),
        &restored,
        None,
        hearsay_server::RestoredAccess::Keep,
    )
    .unwrap();
    assert_eq!((backup.hosts, backup.last_job, backup.files), (2, 20, 52));

    // The backup has placeholders for these files, which the first server has created.
    for file in ["identity.pem", "keyring"] {
        fs::copy(sample.data().join(file), restored.join(file)).unwrap();
    }
    move_times_in_database(&restored.join("hearsay.db"), sample.shift);
    assert_opens_whole(&restored, sample.shift).await;
}

async fn assert_opens_whole(data: &Path, shift: Shift) {
    // The logs are read first, so that the test notices if the server deletes one.
    let logs = read_logs(data);
    assert_eq!(logs.len(), 41);
    let (server, client) = start_and_log_in(data).await;

    assert_responses(&client, &stored_responses(shift)).await;
    for (route, stored) in logs {
        let log = client.send_for_text("GET", &route, &[], &Value::Null).await;
        assert_eq!(log, (200, stored), "{route}");
    }
    assert_eq!(client.submit_command(&["true"]).await, 21, "job numbers continue");
    server.end().await;
}

fn stored_responses(shift: Shift) -> Value {
    let stored: Value = serde_json::from_str(&RELEASE_0_1_4.read("server/answers.json")).unwrap();
    let mut moved = move_times(&stored, shift);

    // These times are in encrypted rows, where they have not moved.
    for (path, pointer) in [
        ("api/webhooks", "/0/created_at"),
        ("api/webhooks", "/1/created_at"),
        ("api/webhooks", "/1/problem/at"),
        ("api/batches/1", "/created_at"),
        ("api/batches/1/output", "/batch/created_at"),
    ] {
        let time = stored["admin"][path].pointer(pointer).unwrap();
        *moved["admin"][path].pointer_mut(pointer).unwrap() = time.clone();
    }

    // A stored webhook sets refused messages aside, although the release stored `false` by default.
    moved["admin"]["api/webhooks"][1]["set_aside"] = true.into();

    // The release called this webhook healthy, although it had set a message aside.
    let webhook = &mut moved["admin"]["api/webhooks"][0];
    webhook["state"] = "failing".into();
    webhook["problem"] =
        json!({ "detail": "a message has been set aside: 127.0.215.252:28489 responds with 422 Unprocessable Entity" });
    moved
}

fn stored_requests() -> Vec<Value> {
    serde_json::from_str(&RELEASE_0_1_4.read("server/requests.json")).unwrap()
}

/// The database has the hash of each request's JSON as the release wrote it, so one changed byte causes a refusal.
#[tokio::test]
async fn a_request_that_repeats_its_idempotency_key_gets_its_earlier_work() {
    let sample = Sample::unpack();
    let (server, client) = start_and_log_in(&sample.data()).await;
    let requests = stored_requests();
    assert_eq!(requests.len(), 13);

    for request in requests {
        let route = request["route"].as_str().unwrap();
        let header = format!("Idempotency-Key: {}", request["key"].as_str().unwrap());
        let (status, work) = client.send("POST", route, &[header.as_str()], &request["body"]).await;

        // The response to a schedule's run has no `id`.
        let number = work.get("id").unwrap_or(&work["job"]);
        assert_eq!(
            (status, number, &work["replayed"]),
            (202, &request["number"], &json!(true)),
            "{header}: {work}"
        );
    }
    server.end().await;
}

#[tokio::test]
async fn a_new_job_stores_its_actions_and_steps_with_the_same_bytes() {
    let sample = Sample::unpack();
    let (server, client) = start_and_log_in(&sample.data()).await;

    let mut compared_count = 0;
    for request in stored_requests() {
        if request["route"] == "/api/jobs" {
            let (status, job) = client.send("POST", "/api/jobs", &[], &request["body"]).await;
            assert_eq!(status, 202, "{job}");

            let stored = unencrypted_actions(&sample.data(), &request["number"]);
            assert_eq!(unencrypted_actions(&sample.data(), &job["id"]), stored);
            compared_count += stored.len();
        }
    }
    assert_eq!(compared_count, 9);
    server.end().await;
}

/// Returns the stored action and kind of each stage of a job. An encrypted action differs each time, and is left out.
fn unencrypted_actions(data: &Path, job: &Value) -> Vec<(String, String)> {
    let database = Connection::open(data.join("hearsay.db")).unwrap();
    let select = "SELECT action, kind FROM stage WHERE job_id = ?1 AND action NOT LIKE 'encrypted:%' ORDER BY number";
    let mut statement = database.prepare(select).unwrap();

    let job = job.as_i64().unwrap();
    let rows = statement.query_map([job], |row| Ok((row.get(0)?, row.get(1)?)));
    rows.unwrap().map(Result::unwrap).collect()
}

#[tokio::test]
async fn a_token_keeps_its_name_and_its_last_use_and_still_works() {
    let sample = Sample::unpack();
    let (server, client) = start_and_log_in(&sample.data()).await;

    // The first token is the login of this test.
    let tokens = client.get("/api/tokens").await;
    assert_eq!(tokens[1]["name"], "nightly build");
    assert_eq!(
        tokens[1]["last_used_at"],
        move_times(&json!(1_799_136_752_959_i64), sample.shift)
    );

    let program = ApiClient { token: "sample-token-1".to_owned(), ..client };
    assert_eq!(program.get("/api/whoami").await["name"], "sample");
    server.end().await;
}

#[tokio::test]
async fn a_grantee_runs_only_its_schedule_and_only_with_valid_values() {
    let sample = Sample::unpack();
    let (server, admin) = start_and_log_in(&sample.data()).await;
    let helpdesk = admin.log_in("helpdesk", "sample-password-1").await;

    let schedules = helpdesk.get("/api/schedules").await;
    assert_eq!(select_fields(&schedules, &["name"]), json!([["greet"]]));

    let route = "/api/schedules/greet/run";
    for (values, field) in [
        (json!({ "who": "x" }), "values.who"),
        (json!({ "ticket": "x" }), "values.ticket"),
    ] {
        let (status, refusal) = helpdesk.send("POST", route, &[], &json!({ "values": values })).await;
        assert_eq!((status, &refusal["field"]), (400, &json!(field)), "{refusal}");
    }

    let (status, run) = helpdesk.send("POST", route, &[], &Value::Null).await;
    assert_eq!((status, &run["job"]), (202, &json!(21)), "{run}");
    server.end().await;
}

#[tokio::test]
async fn a_message_that_was_set_aside_is_sent_again_with_its_id_and_a_signature() {
    let sample = Sample::unpack();
    let (server, client) = start_and_log_in(&sample.data()).await;
    let (url, mut deliveries) = start_receiver().await;

    let edit = json!({ "url": url });
    assert_eq!(client.send("PATCH", "/api/webhooks/chat", &[], &edit).await.0, 200);
    let route = "/api/webhooks/chat/set-aside/197/send";
    let (_, sent) = client.send("POST", route, &[], &Value::Null).await;
    assert_eq!(sent["delivered"], true, "{sent}");
    assert_eq!(client.get("/api/webhooks/chat/set-aside").await, json!([]));

    let (headers, body) = timeout(TIMEOUT, deliveries.recv()).await.unwrap().unwrap();
    let header = |name: &str| headers[name].to_str().unwrap();
    // The ID ends with the time of the event.
    let id = sample.shift.apply("msg_79fdb27ee20a54c6_197_1799136763751");
    assert_eq!(header("webhook-id"), id);

    let signed = format!("{id}.{}.{body}", header("webhook-timestamp"));
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, WEBHOOK_SECRET), signed.as_bytes());
    assert!(header("webhook-signature").contains(&STANDARD.encode(signature)));

    let message: Value = serde_json::from_str(&body).unwrap();
    let expected = json!({
        "event": 197, "job": 20, "name": "greet nobody", "schedule": "greet", "author": "sample",
        "hosts": ["h1"], "host_count": 1, "page": "/#/jobs/20",
    });
    assert_eq!(message["type"], "job.failed");
    assert_eq!(message["data"], expected);
    server.end().await;
}

/// Accepts all requests until the test ends. Returns its URL, and the headers and the body of each request.
async fn start_receiver() -> (String, UnboundedReceiver<(HeaderMap, String)>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let (sender, deliveries) = mpsc::unbounded_channel();
    let router = Router::new().fallback(async move |headers: HeaderMap, body: String| {
        let _ = sender.send((headers, body));
    });

    tokio::spawn(hearsay_service::listener::serve(listener, None, router));
    (url, deliveries)
}

#[tokio::test]
async fn the_file_about_the_last_backup_is_read() {
    let sample = Sample::unpack();
    let (server, client) = start_and_log_in(&sample.data()).await;

    // Only the file has this time, since that in the database has moved.
    let has_backup = |text: &String| text.contains("last_backup_timestamp_seconds 1799136764\n");
    until_seen_async("the time of the backup", async || client.metrics().await, has_backup).await;
    server.end().await;
}
