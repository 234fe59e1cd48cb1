//! Tests that the retry of a run is saved together with its link to the schedule.

use hearsay_testing::until_seen_async;
use serde_json::json;

use super::{NO_BODY, job, send};
use crate::support::{ApiClient, MockAgent, sqlite_config};

#[tokio::test]
async fn a_retry_does_not_start_if_it_cannot_be_recorded_as_a_run() {
    let data = tempfile::tempdir().unwrap();
    let server = hearsay_server::Server::start(sqlite_config(data.path())).await.unwrap();
    let admin = ApiClient::log_in_as_admin(&server, data.path()).await;
    let agent = MockAgent::new(admin.join_token(json!({ "cluster": "web" })).await, "h1");
    agent.enrol().await.unwrap();

    let schedule = json!({ "name": "a", "job": job("h1") });
    send(&admin, "POST /api/schedules", &schedule, 201).await;
    send(&admin, "POST /api/schedules/a/run", NO_BODY, 202).await;
    admin.until_ended(1).await;

    let database = rusqlite::Connection::open(data.path().join("hearsay.db")).unwrap();
    let refuse_links = "CREATE TRIGGER refuse BEFORE INSERT ON schedule_event BEGIN SELECT RAISE(ABORT, 'full'); END";
    database.execute_batch(refuse_links).unwrap();
    send(&admin, "POST /api/jobs/1/retry", NO_BODY, 503).await;
    send(&admin, "GET /api/jobs/2", NO_BODY, 404).await;

    // The server refuses changes until it has loaded its state again.
    database.execute_batch("DROP TRIGGER refuse").unwrap();
    let retry = async || admin.send("POST", "/api/jobs/1/retry", &[], NO_BODY).await.0;
    until_seen_async("an accepted retry", retry, |&status| status == 202).await;

    let runs = admin.get("/api/jobs?schedule=a").await;
    assert_eq!([&runs[0]["id"], &runs[1]["id"]], [2, 1]);
    server.end().await;
}
