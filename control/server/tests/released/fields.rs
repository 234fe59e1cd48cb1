//! Tests the API's fields `update` of a job and `skipped` of a task. They save programs from parsing the job's name and
//! the task's reason, which are written for people.
//!
//! a4a1164 is the commit of release 0.1.2.

use hearsay_server::Server;
use serde_json::{Value, json};

use super::answers::RELEASE_0_1_2;
use super::{log_in_as_sample, select_fields};
use crate::support::{ApiClient, MockAgent, sample_config, start_server};

#[tokio::test]
async fn the_jobs_of_a4a1164_name_their_update_whatever_their_names_are() {
    let data = tempfile::tempdir().unwrap();
    let file = data.path().join("hearsay.db");
    // This loads the sample database of that release. `log_in_as_sample` uses an account in it.
    RELEASE_0_1_2.load("server/database.sql", &file);
    rusqlite::Connection::open(file)
        .unwrap()
        .execute("UPDATE job SET name = 'roll back a (update 5)'", [])
        .unwrap();

    let server = Server::start(sample_config(data.path())).await.unwrap();
    let client = log_in_as_sample(&server).await;

    // A command, a `put`, two updates, the restore of the second one, and the operation of a service.
    for (job, update) in [
        (1, None),
        (3, None),
        (4, Some(4)),
        (6, Some(6)),
        (7, Some(6)),
        (8, None),
    ] {
        assert_eq!(
            client.get(&format!("/api/jobs/{job}")).await.get("update"),
            Some(&json!(update)),
            "job {job}"
        );
    }
    server.end().await;
}

#[tokio::test]
async fn a_skipped_task_says_so_in_the_job_and_in_its_stream() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let agent = MockAgent::new(client.join_token(json!({})).await, "h1");
    agent.enrol().await.unwrap();
    // The agent reports that it has never accepted an order, and has none open.
    let mut session = agent.open_session(0, &[]).await.unwrap();

    let stage = json!({ "on": "all", "exec": { "command": ["true"] } });
    let request = json!({ "keep_going": true, "stage": [stage, stage] });
    client.send("POST", "/api/jobs", &[], &request).await;
    let order = session.expect_order().await;
    session.fail(order.number, "skipped: by the command").await;

    let job = client.until_ended(1).await;
    let tasks = json!([job["stages"][0]["tasks"][0], job["stages"][1]["tasks"][0]]);
    // `common_reason` is the task's reason without the host's name.
    assert_eq!(
        select_fields(&tasks, &["state", "skipped", "common_reason"]),
        json!([
            ["FAILED", null, "skipped: by the command"],
            ["CANCELED", true, "the host failed in stage 1"]
        ])
    );

    let (_, stream) = client
        .send_for_text("GET", "/api/jobs/1/stream", &[], &Value::Null)
        .await;
    let frames = stream
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok());
    assert_eq!(
        frames.filter_map(|frame| frame.get("task").cloned()).collect::<Value>(),
        tasks
    );

    let schemas = client.get("/api/openapi.json").await["components"]["schemas"].take();
    let is_described = |schema: &Value, key: &String| schema["properties"].get(key).is_some();
    for key in tasks[0].as_object().unwrap().keys() {
        assert!(is_described(&schemas["Task"], key), "{key}");
    }
    for key in job.as_object().unwrap().keys() {
        assert!(
            is_described(&schemas["Job"], key) || is_described(&schemas["JobWithStages"]["allOf"][1], key),
            "{key}"
        );
    }
    server.end().await;
}
