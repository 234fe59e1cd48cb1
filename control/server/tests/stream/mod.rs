//! Tests the stream of a job, which sends the job's stages, output and results as lines of JSON called frames. It also
//! tests which secrets the API hides from viewers.

use hearsay_control::session::{FromHost, Log};
use hearsay_server::Server;
use hearsay_testing::TIMEOUT;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::support::{AgentSession, ApiClient, MockAgent, start_server};

/// A reader of the frames of a job's stream.
struct FrameReader(Lines<BufReader<TcpStream>>);

impl FrameReader {
    async fn open(client: &ApiClient, path: &str) -> Self {
        let (response, body) = client.follow(path).await;
        // This header keeps a proxy such as nginx from buffering the stream.
        assert_eq!(response.header("x-accel-buffering"), Some("no"), "{response:?}");
        Self(body.lines())
    }

    /// Returns a summary of the next frame, such as `task h1 SUCCESSFUL`, or `None` at the end of the stream. The
    /// summary is the frame's kind and its main fields. Heartbeats and the frames of open jobs and tasks are skipped.
    async fn next_summary(&mut self) -> Option<String> {
        loop {
            let line = timeout(TIMEOUT, self.0.next_line())
                .await
                .expect("a line comes")
                .ok()??;
            let Ok(Value::Object(frame)) = serde_json::from_str(&line) else {
                continue;
            };
            let (kind, body) = frame.into_iter().next().unwrap();

            let keys: &[&str] = match kind.as_str() {
                "job" | "task" if body["ended_at"].is_null() => continue,
                "stage" => &["number", "name"],
                _ => &["host", "state", "offset", "text", "base64", "bytes"],
            };

            let word = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let words = keys
                .iter()
                .map(|&key| &body[key])
                .filter(|value| !value.is_null())
                .map(word);
            return Some(std::iter::once(kind).chain(words).collect::<Vec<_>>().join(" "));
        }
    }

    /// Asserts that the next frames have these summaries.
    async fn assert_next(&mut self, frames: &[&str]) {
        for &frame in frames {
            assert_eq!(self.next_summary().await.as_deref(), Some(frame));
        }
    }
}

/// Starts a server with two connected hosts. Returns the server, the admin's client, and the sessions of h1 and h2.
async fn start_cluster(data: &std::path::Path) -> (Server, ApiClient, AgentSession, AgentSession) {
    let server = start_server(data).await;
    let client = ApiClient::log_in_as_admin(&server, data).await;

    let token = client.join_token(json!({ "uses": 2 })).await;
    let connect = async |name| {
        let agent = MockAgent::new(token.clone(), name);
        agent.enrol().await.unwrap();
        agent.open_session(0, &[]).await.unwrap()
    };
    let h1 = connect("h1").await;
    let h2 = connect("h2").await;

    (server, client, h1, h2)
}

/// Adds the account `vera`, a viewer of all clusters, and logs in to it.
async fn add_viewer(client: &ApiClient) -> ApiClient {
    let account = json!({ "name": "vera", "password": "long enough", "roles": { "*": "viewer" } });
    assert_eq!(client.send("POST", "/api/accounts", &[], &account).await.0, 201);
    client.log_in("vera", "long enough").await
}

#[tokio::test]
async fn stages_come_in_order_although_a_log_is_late() {
    let data = tempfile::tempdir().unwrap();
    let (_server, client, mut h1, mut h2) = start_cluster(data.path()).await;
    let job = json!({ "stage": [
        { "on": "h1", "exec": { "shell": "one" } },
        { "on": "h2", "name": "second", "exec": { "shell": "two" } },
    ] });
    assert_eq!(client.send("POST", "/api/jobs", &[], &job).await.0, 202);

    let mut frames = FrameReader::open(&client, "/api/jobs/1/stream?follow=true").await;
    assert_eq!(h1.expect_order().await.variables["HEARSAY_HOST"], "h1");
    h1.send_log(1, 0, "a\t").await;
    frames.assert_next(&["stage 1", "output h1 0 a\t"]).await;

    // The log of h1 has 11 bytes. Its last byte arrives after the job has ended, and the 8 before it never do.
    h1.succeed(1, 11).await;
    h2.expect_order().await;
    h2.send_log(1, 0, "b").await;
    h2.succeed(1, 1).await;
    client.until_ended(1).await;
    h1.send(FromHost::Log(Log { order: 1, offset: 10, data: vec![255] }))
        .await;

    // The byte 255 is not UTF-8, so the stream sends it in base64.
    let first_stage = ["gap h1 2 8", "output h1 10 /w==", "task h1 SUCCESSFUL"];
    let second_stage = [
        "stage 2 second",
        "output h2 0 b",
        "task h2 SUCCESSFUL",
        "job SUCCESSFUL",
        "end",
    ];
    frames.assert_next(&[&first_stage[..], &second_stage].concat()).await;
    assert_eq!(frames.next_summary().await, None);

    FrameReader::open(&client, "/api/jobs/1/stream?from_stage=2")
        .await
        .assert_next(&second_stage)
        .await;
    let truncated = [
        "stage 1",
        "output h1 0 a",
        "task h1 SUCCESSFUL",
        "job SUCCESSFUL",
        "end",
    ];
    FrameReader::open(&client, "/api/jobs/1/stream?host=h1&max_bytes=1")
        .await
        .assert_next(&truncated)
        .await;
    assert_eq!(
        client
            .send("GET", "/api/jobs/1/stream?stage=3", &[], &Value::Null)
            .await
            .0,
        400
    );
}

#[tokio::test]
async fn viewers_see_no_secrets_and_lose_their_stream_with_their_account() {
    let data = tempfile::tempdir().unwrap();
    let (_server, client, mut h1, mut h2) = start_cluster(data.path()).await;
    let viewer = add_viewer(&client).await;

    let job = json!({ "stage": [
        { "on": "h1", "file": { "to": "/a", "content": "SECRET1", "dry_run": true } },
        { "on": "h2", "exec": { "script": "SECRET2", "stdin": "SECRET3", "env": { "KEY": "SECRET4" } } },
    ] });
    assert_eq!(client.send("POST", "/api/jobs", &[], &job).await.0, 202);

    h1.expect_order().await;
    // The log of a dry run shows the file's contents.
    h1.send_log(1, 0, "+SECRET1").await;
    h1.succeed(1, 8).await;
    assert!(h2.expect_order().await.action.contains("SECRET4"));

    for path in ["/api/jobs", "/api/jobs/1", "/api/jobs/1/stream", "/api/events"] {
        let (status, text) = viewer.send_for_text("GET", path, &[], &Value::Null).await;
        assert!(status == 200 && !text.contains("SECRET"), "{path}: {text}");
    }

    let log = "/api/jobs/1/log?host=h1";
    assert_eq!(viewer.send_for_text("GET", log, &[], &Value::Null).await.0, 403);
    assert_eq!(
        client.send_for_text("GET", log, &[], &Value::Null).await,
        (200, "+SECRET1".to_owned())
    );

    let options = json!({ "env_names": ["KEY"], "stdin_bytes": 7, "script_bytes": 7, "script": "SECRET2" });
    assert_eq!(client.get("/api/jobs/1").await["stages"][1]["options"], options);

    let mut frames = FrameReader::open(&viewer, "/api/jobs/1/stream?follow=true").await;
    frames.assert_next(&["stage 1", "task h1 SUCCESSFUL", "stage 2"]).await;

    assert_eq!(
        client.send("DELETE", "/api/accounts/vera", &[], &Value::Null).await.0,
        204
    );
    h2.send_log(1, 0, "later").await;
    assert_eq!(frames.next_summary().await, None);
}

#[tokio::test]
async fn options_survive_a_restart_and_a_retry() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let mut agent = MockAgent::new(client.join_token(json!({})).await, "h1");
    agent.enrol().await.unwrap();

    let job = json!({ "stage": [{ "on": "h1", "exec": { "command": ["id"], "user": "olga" } }] });
    assert_eq!(client.send("POST", "/api/jobs", &[], &job).await.0, 202);
    server.end().await;

    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    server.agents().clone_into(&mut agent.token.server);
    let mut session = agent.open_session(0, &[]).await.unwrap();

    let action = r#"{"exec":{"command":["id"],"user":"olga"}}"#;
    assert_eq!(session.expect_order().await.action, action);

    session.fail(1, "no such user").await;
    // This skips the message that tells the host to forget the order.
    session.receive().await.unwrap();
    assert_eq!(client.send("POST", "/api/jobs/1/retry", &[], &Value::Null).await.0, 202);
    assert_eq!(session.expect_order().await.action, action);
}

#[tokio::test]
async fn hundreds_of_followers_leave_the_api_responsive() {
    let data = tempfile::tempdir().unwrap();
    let (_server, client, mut h1, mut h2) = start_cluster(data.path()).await;
    client.submit_command(&["true"]).await;

    let mut followers = Vec::new();
    for _ in 0..300 {
        followers.push(FrameReader::open(&client, "/api/jobs/1/stream?follow=true&host=h1").await);
    }

    h1.expect_order().await;
    h2.expect_order().await;
    h1.succeed(1, 0).await;
    for frames in &mut followers {
        frames.assert_next(&["stage 1", "task h1 SUCCESSFUL", "end"]).await;
    }

    h2.fail(1, "no").await;
    client.until_ended(1).await;
    let jobs = client.get("/api/jobs?host=h1&state=failed").await;
    assert_eq!(
        (&jobs[0]["state"], &jobs[0]["host_state"]),
        (&json!("FAILED"), &json!("SUCCESSFUL"))
    );
}
