//! Tests what an outside watchdog can learn: the webhooks for good news, and the metrics of schedules.

use hearsay_control::session::{FromHost, ToHost};
use hearsay_server::Server;
use hearsay_testing::until_seen_async;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use super::MockReceiver;
use crate::batches::enrol_host;
use crate::support::{AgentSession, ApiClient, database, sqlite_config, start_server};

/// Adds a webhook with these settings, and returns its receiver.
async fn add_webhook(client: &ApiClient, mut settings: Value) -> MockReceiver {
    let receiver = MockReceiver::start(204).await;
    settings["url"] = receiver.url.as_str().into();

    let (status, added) = client.send("POST", "/api/webhooks", &[], &settings).await;
    assert_eq!(status, 201, "{added}");
    receiver
}

async fn next_text(receiver: &mut MockReceiver) -> String {
    let body: Value = serde_json::from_str(&receiver.next_request("").await.2).unwrap();
    format!("{}: {}", body["type"], body["text"]).replace('"', "")
}

async fn next_order(session: &mut AgentSession) -> u64 {
    loop {
        if let ToHost::Order(order) = session.receive().await.unwrap() {
            return order.number;
        }
    }
}

/// Starts work that has one job with a request, and lets each of its stages succeed.
async fn run_successfully(client: &ApiClient, session: &mut AgentSession, path: &str, body: Value, job: u64) {
    let (status, started) = client.send("POST", path, &[], &body).await;
    assert_eq!(status, 202, "{started}");

    let stages = client.get(&format!("/api/jobs/{job}")).await["stages"].clone();
    for _ in stages.as_array().unwrap() {
        let order = next_order(session).await;
        session.succeed(order, 0).await;
    }
    assert_eq!(client.until_ended(job).await["state"], "SUCCESSFUL");
}

async fn fail_schedule(client: &ApiClient, session: &mut AgentSession, job: u64) {
    client
        .send("POST", "/api/schedules/nightly/run", &[], &Value::Null)
        .await;
    let order = next_order(session).await;
    session.fail(order, "no space").await;
    client.until_ended(job).await;
}

fn job() -> Value {
    json!({ "name": "backup", "stage": [{ "on": "h1", "exec": { "command": ["/bin/dump"] } }] })
}

#[tokio::test]
async fn good_news_comes_once_for_each_piece_of_work_and_only_on_request() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let mut session = enrol_host(&client, "h1", "web")
        .await
        .open_session(0, &[])
        .await
        .unwrap();

    let labels = json!({ "labels": { "address": "db.example.org" } });
    client.send("PATCH", "/api/hosts/h1", &[], &labels).await;
    // With the fact `stacks`, the agent says that it supports services.
    session.send(FromHost::Facts(json!({ "stacks": 1 }).to_string())).await;
    while client.get("/api/hosts/h1").await["facts"]["stacks"] != 1 {}

    let watchdog = json!({ "name": "watchdog", "events": ["job.succeeded"], "schedules": ["nightly"] });
    let mut too_early = watchdog.clone();
    too_early["url"] = "http://127.0.0.1:1/".into();
    let (status, problem) = client.send("POST", "/api/webhooks", &[], &too_early).await;
    assert!(
        status == 400 && problem.to_string().contains("no schedule nightly"),
        "{problem}"
    );

    let schedule = json!({ "name": "nightly", "job": job() });
    assert_eq!(client.send("POST", "/api/schedules", &[], &schedule).await.0, 201);
    let mut watchdog = add_webhook(&client, watchdog).await;
    let mut alerts = add_webhook(&client, json!({ "name": "alerts" })).await;
    let events = [
        "job.succeeded",
        "batch.succeeded",
        "update.succeeded",
        "backup.succeeded",
    ];
    let mut news = add_webhook(&client, json!({ "name": "news", "events": events })).await;

    let batch = json!({ "on": "h1", "command": ["echo", "{}"], "items": ["a"] });
    let service = json!({ "name": "cache", "stack": "redis", "on": "h1" });
    run_successfully(&client, &mut session, "/api/jobs", job(), 1).await;
    run_successfully(&client, &mut session, "/api/batches", batch, 2).await;
    run_successfully(&client, &mut session, "/api/services", service, 3).await;
    run_successfully(&client, &mut session, "/api/schedules/nightly/run", Value::Null, 4).await;
    fail_schedule(&client, &mut session, 5).await;

    let backups = tempfile::tempdir().unwrap();
    let file = backups.path().join("server.tar.gz");
    let folder = data.path().to_owned();
    let backup = spawn_blocking(move || hearsay_server::back_up(&folder, database::url(&folder), &file));
    let created_at = backup.await.unwrap().unwrap().created_at;

    let scheduled = "job.succeeded: Job 4 (backup) of admin in the schedule nightly succeeded on h1";
    for expected in [
        "job.succeeded: Job 1 (backup) of admin succeeded on h1",
        "batch.succeeded: Batch 1 succeeded",
        "update.succeeded: Change 3 of the service cache succeeded",
        scheduled,
        &format!("backup.succeeded: The server has written the backup of {created_at}, with the jobs up to 5"),
    ] {
        assert_eq!(next_text(&mut news).await, expected);
    }
    assert_eq!(next_text(&mut watchdog).await, scheduled);
    assert!(next_text(&mut alerts).await.starts_with("job.failed: Job 5"));
    server.end().await;
}

#[tokio::test]
async fn only_a_lost_host_returns() {
    let data = tempfile::tempdir().unwrap();
    let server = Server::start(sqlite_config(data.path())).await.unwrap();
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let mut agents = [
        enrol_host(&client, "h1", "web").await,
        enrol_host(&client, "h2", "web").await,
    ];
    let settings = json!({ "name": "news", "events": ["host.returned", "job.failed"] });
    let mut news = add_webhook(&client, settings).await;
    server.end().await;

    // The server would take a minute to find a mock agent lost.
    let database = rusqlite::Connection::open(data.path().join("hearsay.db")).unwrap();
    let sql = "INSERT INTO event SELECT max(id) + 1, max(at), 'server', 'host.lost', NULL, 'h2', '', NULL FROM event";
    database.execute(sql, []).unwrap();
    drop(database);

    let server = Server::start(sqlite_config(data.path())).await.unwrap();
    let client = ApiClient { http: server.http(), ..client };
    for agent in &mut agents {
        server.agents().clone_into(&mut agent.token.server);
    }

    // Only the first of these three sessions follows a loss.
    drop(agents[1].open_session(0, &[]).await.unwrap());
    let host = async || client.get("/api/hosts/h2").await;
    until_seen_async("the end of the session", host, |host| host["connected"] == false).await;
    let _second_session = agents[1].open_session(0, &[]).await.unwrap();
    let mut session = agents[0].open_session(0, &[]).await.unwrap();

    client.send("POST", "/api/jobs", &[], &job()).await;
    let order = next_order(&mut session).await;
    session.fail(order, "no space").await;

    assert_eq!(next_text(&mut news).await, "host.returned: The host h2 has returned");
    assert!(next_text(&mut news).await.starts_with("job.failed"));
    server.end().await;
}

#[tokio::test]
async fn the_metrics_of_a_schedule_keep_its_last_success_after_a_failure() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let mut session = enrol_host(&client, "h1", "web")
        .await
        .open_session(0, &[])
        .await
        .unwrap();
    let schedule = json!({ "name": "nightly", "cron": "@yearly", "zone": "UTC", "job": job() });
    let (_, schedule) = client.send("POST", "/api/schedules", &[], &schedule).await;

    let gauge = async |name: &str| -> Option<u64> {
        let start = format!("hearsay_schedule_{name}{{schedule=\"nightly\"}} ");
        let text = client.metrics().await;
        text.lines().find_map(|line| line.strip_prefix(&start)?.parse().ok())
    };
    let seconds = |millis: &Value| Some(millis.as_u64().unwrap() / 1000);

    assert_eq!(
        gauge("next_run_timestamp_seconds").await,
        seconds(&schedule["next"][0]["at"])
    );
    assert_eq!(gauge("last_success_timestamp_seconds").await, Some(0));
    assert_eq!(gauge("last_run_successful").await, None);

    run_successfully(&client, &mut session, "/api/schedules/nightly/run", Value::Null, 1).await;
    assert_eq!(gauge("last_run_successful").await, Some(1));

    // A run that has not ended changes nothing.
    client
        .send("POST", "/api/schedules/nightly/run", &[], &Value::Null)
        .await;
    let order = next_order(&mut session).await;
    tokio::time::sleep(std::time::Duration::from_millis(1100)).await;
    assert_eq!(gauge("last_run_successful").await, Some(1));

    session.fail(order, "no space").await;
    let failed = client.until_ended(2).await;
    let succeeded = client.get("/api/jobs/1").await;
    assert_eq!(gauge("last_run_successful").await, Some(0));
    assert_eq!(gauge("last_run_timestamp_seconds").await, seconds(&failed["ended_at"]));
    assert_eq!(
        gauge("last_success_timestamp_seconds").await,
        seconds(&succeeded["ended_at"])
    );
    assert!(gauge("last_run_duration_seconds").await >= Some(1));

    client
        .send("POST", "/api/schedules/nightly/pause", &[], &Value::Null)
        .await;
    assert_eq!(gauge("paused").await, Some(1));
    assert_eq!(gauge("next_run_timestamp_seconds").await, None);
    server.end().await;
}
