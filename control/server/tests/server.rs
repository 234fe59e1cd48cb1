//! The integration tests of the control server. Each test starts the real server on loopback, and plays both the API's
//! clients and the hosts' agents.
//!
//! This file tests jobs, sessions and authentication, and the submodules test the other features.

mod access;
mod artifacts;
mod backup;
mod batches;
mod inbox;
mod released;
mod schedules;
mod secrets;
mod services;
mod stream;
mod support;
mod unreadable;
mod webhooks;

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use hearsay_control::session::{LogSaved, ToHost};
use hearsay_server::{Config, Server};
use hearsay_testing::{TIMEOUT, until_async, until_seen_async, within_async};
use serde_json::{Value, json};
use support::{ApiClient, MockAgent, block_writes, config, database, start_server};
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;
use tonic::Code;

#[tokio::test]
async fn a_job_runs_and_its_log_arrives() {
    let data = tempfile::tempdir().unwrap();
    // This log was left by job 1 of another database. The server must move it aside. A log's path is
    // `logs/JOB/STAGE/HOST.OFFSET`.
    std::fs::create_dir_all(data.path().join("logs/1/1")).unwrap();
    std::fs::write(data.path().join("logs/1/1/h1.0"), "not of this job").unwrap();

    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let agent = MockAgent::new(client.join_token(json!({ "cluster": "web" })).await, "h1");
    agent.enrol().await.unwrap();
    let mut session = agent.open_session(0, &[]).await.unwrap();

    let hosts = client.get("/api/hosts").await;
    assert_eq!((&hosts[0]["name"], &hosts[0]["cluster"]), (&json!("h1"), &json!("web")));
    assert_eq!(hosts[0]["connected"], true);

    let job = client.submit_command(&["uname", "-r"]).await;
    let order = session.expect_order().await;
    assert_eq!(
        std::fs::read(data.path().join("logs/1.replaced-1/1/h1.0")).unwrap(),
        b"not of this job"
    );
    assert_eq!(
        (order.number, order.action.as_str()),
        (1, r#"{"exec":{"command":["uname","-r"]}}"#)
    );

    let (_, mut follower) = client.follow(&format!("/api/jobs/{job}/log?follow=true")).await;
    session.send_log(1, 0, "").await;
    session.send_log(1, 0, "6.1.0\n").await;
    let mut seen = Vec::new();
    while seen != b"6.1.0\n" {
        timeout(TIMEOUT, follower.read_buf(&mut seen))
            .await
            .expect("the log is seen while the task runs")
            .unwrap();
    }

    session.succeed(1, 9).await;
    let ended = client.until_ended(job).await;
    assert_eq!(
        (&ended["state"], &ended["stages"][0]["tasks"][0]["exit_code"]),
        (&json!("SUCCESSFUL"), &json!(0))
    );

    // The last bytes of the log arrive after the result.
    session.send_log(1, 6, "end").await;
    for expected in [0, 6, 9] {
        assert_eq!(
            session.receive().await.unwrap(),
            ToHost::LogSaved(LogSaved { order: 1, offset: expected })
        );
    }
    // The server has saved the result and the whole log, so the host may delete order 1.
    assert_eq!(session.receive().await.unwrap(), ToHost::Forget(1));

    timeout(TIMEOUT, follower.read_to_end(&mut seen))
        .await
        .expect("the answer ends with the task")
        .unwrap();
    assert_eq!(seen, b"6.1.0\nend");

    let tail = client
        .send_bytes("GET", &format!("/api/jobs/{job}/log?offset=-4"), b"")
        .await;
    assert_eq!(
        (tail.header("log-offset"), tail.body.as_str()),
        (Some("5"), "\nend"),
        "{tail:?}"
    );

    let events = client.get(&format!("/api/events?job={job}")).await;
    let kinds: Vec<&str> = events
        .as_array()
        .unwrap()
        .iter()
        .map(|event| event["what"].as_str().unwrap())
        .collect();
    assert_eq!(
        kinds,
        [
            "job.submitted",
            "job.started",
            "task.started",
            "task.ended",
            "job.ended"
        ]
    );
    let by_admin = client.get(&format!("/api/events?job={job}&who=admin")).await;
    assert_eq!(
        (by_admin.as_array().unwrap().len(), &by_admin[0]["what"]),
        (1, &json!("job.submitted"))
    );

    server.end().await;
}

#[tokio::test]
async fn a_job_outlives_the_server() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let mut agent = MockAgent::new(client.join_token(json!({})).await, "h1");
    agent.enrol().await.unwrap();
    let mut session = agent.open_session(0, &[]).await.unwrap();

    let job = client.submit_command(&["sleep", "60"]).await;
    session.expect_order().await;
    session.send_log(1, 0, "half").await;
    assert_eq!(
        session.receive().await.unwrap(),
        ToHost::LogSaved(LogSaved { order: 1, offset: 4 })
    );

    server.end().await;
    assert!(session.receive().await.is_err(), "the session ends with the server");

    let server = start_server(data.path()).await;
    let client = ApiClient { http: server.http(), ..client };
    assert_eq!(client.get(&format!("/api/jobs/{job}")).await["state"], "RUNNING");
    server.agents().clone_into(&mut agent.token.server);

    let mut session = agent.open_session(1, &[1]).await.unwrap();
    assert_eq!(session.welcome.logs, [LogSaved { order: 1, offset: 4 }]);

    session.send_log(1, 4, " and half").await;
    session.succeed(1, 13).await;
    assert_eq!(
        session.receive().await.unwrap(),
        ToHost::LogSaved(LogSaved { order: 1, offset: 13 })
    );
    assert_eq!(session.receive().await.unwrap(), ToHost::Forget(1));

    assert_eq!(client.until_ended(job).await["state"], "SUCCESSFUL");
    let (_, log) = client
        .send_for_text("GET", &format!("/api/jobs/{job}/log"), &[], &Value::Null)
        .await;
    assert_eq!(log, "half and half");

    server.end().await;
}

#[tokio::test]
async fn a_repeated_request_starts_nothing_new() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    MockAgent::new(client.join_token(json!({})).await, "h1")
        .enrol()
        .await
        .unwrap();

    let job = |program: &str| json!({ "stage": [{ "on": "h1", "wait": "0s", "exec": { "command": [program] } }] });
    let key = ["Idempotency-Key: release-42"];
    let (status, first) = client.send("POST", "/api/jobs", &key, &job("true")).await;
    assert_eq!(status, 202, "{first}");

    // The key must still work after the job has ended, when only the database remembers it.
    client.until_ended(first["id"].as_u64().unwrap()).await;
    assert_eq!(
        client.send("POST", "/api/jobs", &key, &job("true")).await.1["id"],
        first["id"]
    );

    let (status, problem) = client.send("POST", "/api/jobs", &key, &job("false")).await;
    assert_eq!(status, 409, "{problem}");
    assert_eq!(client.get("/api/jobs").await.as_array().unwrap().len(), 1);

    let (status, retry) = client.send("POST", "/api/jobs/1/retry", &[], &Value::Null).await;
    assert_eq!((status, &retry["retry_of"]), (202, &json!(1)), "{retry}");
    let (status, again) = client.send("POST", "/api/jobs/1/retry", &[], &Value::Null).await;
    let detail = "job 1 was retried as job 2 already: look at that one, or retry it";
    assert_eq!((status, &again["detail"]), (409, &json!(detail)));

    server.end().await;
}

#[tokio::test]
async fn a_command_becomes_an_order_and_a_dry_run_starts_nothing() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let agent = MockAgent::new(client.join_token(json!({})).await, "h1");
    agent.enrol().await.unwrap();
    let mut session = agent.open_session(0, &[]).await.unwrap();

    let command = json!({ "command": "configure", "on": "h1", "file": { "to": "/etc/motd", "content": "hello" } });
    let answer = client.send("POST", "/api/jobs?dry_run=true", &[], &command).await;
    assert_eq!(answer, (200, json!({ "hosts": [["h1"]], "waits_for": [] })));

    let (status, job) = client.send("POST", "/api/jobs", &[], &command).await;
    // The API's view of a job leaves out the contents of its files.
    assert_eq!((status, &job["id"]), (202, &json!(1)), "{job}");
    assert_eq!(job["stages"][0]["action"], json!({ "file": { "to": "/etc/motd" } }));
    assert_eq!(
        session.expect_order().await.action,
        r#"{"file":{"to":"/etc/motd","content":"hello"}}"#
    );

    server.end().await;
}

#[tokio::test]
async fn the_page_has_all_its_files_and_nothing_from_elsewhere() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let stranger = ApiClient { http: server.http(), token: String::new() };

    // Starting at the web UI's main page, this fetches each script and style sheet that a fetched file names.
    let mut files = vec!["".to_owned()];
    let mut fetched_count = 0;
    while let Some(file) = files.get(fetched_count).cloned() {
        fetched_count += 1;
        let (status, text) = stranger
            .send_for_text("GET", &format!("/{file}"), &[], &Value::Null)
            .await;
        assert_eq!(status, 200, "{file}");

        if file.ends_with("vue.js") {
            continue;
        }
        assert!(!text.contains("://"), "{file} names an address");

        let named = text.split(['"', '\'']).map(|name| name.trim_start_matches("./"));
        for name in named.filter(|name| name.ends_with(".js") || name.ends_with(".css")) {
            if !files.iter().any(|file| file == name) {
                files.push(name.to_owned());
            }
        }
    }

    assert!(
        files.iter().any(|file| file == "vendor/vue.js") && files.len() > 10,
        "{files:?}"
    );
    server.end().await;
}

#[tokio::test]
async fn nobody_gets_in_without_a_valid_secret() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;

    let stranger = ApiClient { token: "wrong".to_owned(), ..client.clone() };
    for (method, path) in [
        ("GET", "/api/hosts"),
        ("POST", "/api/jobs"),
        ("GET", "/api/events"),
        ("GET", "/api/none"),
    ] {
        assert_eq!(stranger.send(method, path, &[], &Value::Null).await.0, 401, "{path}");
    }
    assert_eq!(stranger.send("GET", "/healthz", &[], &Value::Null).await.0, 200);

    let login = json!({ "name": "admin", "password": "wrong" });
    // After five wrong passwords within a minute, the server refuses further attempts for that name.
    for expected in [401, 401, 401, 401, 401, 429] {
        assert_eq!(stranger.send("POST", "/api/login", &[], &login).await.0, expected);
    }

    let token = client.join_token(json!({ "host": "h1" })).await;
    let mut other = MockAgent::new(token.clone(), "h2");
    assert_eq!(other.enrol().await.unwrap_err().code(), Code::InvalidArgument);
    let agent = MockAgent::new(token, "h1");
    agent.enrol().await.unwrap();
    agent.enrol().await.expect("the answer may have been lost");

    other.name = "h1".to_owned();
    assert_eq!(
        other.enrol().await.unwrap_err().code(),
        Code::NotFound,
        "the token is used up"
    );
    assert_eq!(
        other.open_session(0, &[]).await.err().unwrap().code(),
        Code::Unauthenticated
    );

    server.end().await;
}

#[tokio::test]
async fn a_host_has_one_session_until_it_is_removed() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let agent = MockAgent::new(client.join_token(json!({})).await, "h1");
    agent.enrol().await.unwrap();
    let mut session = agent.open_session(0, &[]).await.unwrap();

    assert_eq!(
        agent.open_session(0, &[]).await.err().unwrap().code(),
        Code::AlreadyExists
    );

    drop(session);
    session = loop {
        // A new session is refused until the server has noticed that the first one has ended.
        if let Ok(session) = agent.open_session(0, &[]).await {
            break session;
        }
    };

    assert_eq!(client.send("DELETE", "/api/hosts/h1", &[], &Value::Null).await.0, 204);
    assert_eq!(session.receive().await.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(
        agent.open_session(0, &[]).await.err().unwrap().code(),
        Code::PermissionDenied
    );

    server.end().await;
}

#[tokio::test]
async fn a_silent_host_is_declared_dead() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let agent = MockAgent::new(client.join_token(json!({})).await, "h1");

    // A real gossip member plays the host. Enrolment returns the keys of the gossip network.
    let keyring = data.path().join("keys of h1");
    std::fs::write(&keyring, agent.enrol().await.unwrap()).unwrap();
    std::fs::set_permissions(&keyring, std::fs::Permissions::from_mode(0o600)).unwrap();
    let mut config = gossip_node::Config::new("127.0.0.1:0").join(agent.token.gossip_address().unwrap());
    config.name = Some("h1".to_owned());
    config.keyring = Some(keyring);
    let (member, _) = gossip_node::Builder::from(config).start().await.unwrap();

    let host = async || client.get("/api/hosts/h1").await;
    until_seen_async("a live host", host, |host| host["alive"] == true).await;

    member.stop().await.unwrap();
    within_async(Duration::from_secs(40), "a dead host", host, |host| {
        host["alive"] == false
    })
    .await;
    // The server saves the event a moment later.
    let last_event = async || {
        let events = client.get("/api/events?host=h1").await;
        events.as_array().unwrap().last().unwrap().clone()
    };
    until_seen_async("the event of the death", last_event, |event| {
        event["what"] == "host.dead"
    })
    .await;

    server.end().await;
}

#[tokio::test]
async fn a_second_server_names_the_first() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;

    let error = format!("{:#}", Server::start(config(data.path())).await.unwrap_err());
    assert!(
        error.contains(&format!("process number {}", std::process::id())),
        "{error}"
    );

    server.end().await;
}

#[tokio::test]
async fn nothing_is_sent_that_was_not_saved() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let agent = MockAgent::new(client.join_token(json!({})).await, "h1");
    agent.enrol().await.unwrap();
    let mut session = agent.open_session(0, &[]).await.unwrap();

    let blocked = block_writes(data.path());
    let job = json!({ "stage": [{ "on": "all", "exec": { "command": ["true"] } }] });
    let key = ["Idempotency-Key: once"];
    let (status, problem) = client.send("POST", "/api/jobs", &key, &job).await;
    assert_eq!(status, 503, "{problem}");
    assert_eq!(session.receive().await.unwrap_err().code(), Code::Unavailable);
    drop(blocked);

    until_async("the server goes on", async || {
        client.send("POST", "/api/jobs", &key, &job).await.0 == 202
    })
    .await;
    let mut session = until_seen_async("a session", async || agent.open_session(0, &[]).await, Result::is_ok)
        .await
        .unwrap();
    assert_eq!(session.expect_order().await.number, 1);
    server.end().await;
}

#[tokio::test]
async fn the_character_0_harms_nothing() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;

    let job = json!({ "name": "a\0b", "stage": [{ "on": "all", "exec": { "command": ["true"] } }] });
    let (status, problem) = client.send("POST", "/api/jobs", &[], &job).await;
    assert_eq!(status, 400, "{problem}");
    let login = json!({ "name": "a\0b", "password": "a" });
    assert_eq!(client.send("POST", "/api/login", &[], &login).await.0, 401);
    assert_eq!(client.get("/api/jobs?author=a%00b").await, json!([]));

    let token = client.join_token(json!({ "uses": 2 })).await;
    assert_eq!(
        MockAgent::new(token.clone(), "h\0").enrol().await.unwrap_err().code(),
        Code::InvalidArgument
    );
    let agent = MockAgent::new(token, "h1");
    agent.enrol().await.unwrap();
    let mut session = agent.open_session(0, &[]).await.unwrap();

    let job = client.submit_command(&["true"]).await;
    session.expect_order().await;
    session.fail(1, "a\0b").await;
    let ended = client.until_ended(job).await;
    assert_eq!(ended["stages"][0]["tasks"][0]["reason"], "a\u{fffd}b");

    server.end().await;
}

/// Runs an SQL statement on the PostgreSQL database of a data folder. It works only under `checks/lib/postgres`.
fn psql(data: &Path, sql: &str) {
    let url = database::url(data).expect("`checks/lib/postgres` runs the tests with a database");
    let output = Command::new("psql").args([&url, "-c", sql]).output().unwrap();
    assert!(output.status.success());
}

#[tokio::test]
#[ignore = "needs PostgreSQL: see checks/lib/postgres"]
async fn a_database_has_one_server() {
    let data = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;

    let second = Config {
        data: other.path().to_owned(),
        ..config(data.path())
    };
    let error = format!("{:#}", Server::start(second.clone()).await.unwrap_err());
    assert!(error.contains(&format!("process {} on", std::process::id())), "{error}");

    server.end().await;
    Server::start(second).await.unwrap().end().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: see checks/lib/postgres"]
async fn a_server_ends_with_its_connection() {
    let data = tempfile::tempdir().unwrap();
    let mut server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;

    // The server's writing connection holds an advisory lock. The server must survive the loss of its other
    // connections, and stop when it loses that one.
    let terminate = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
        WHERE datname = current_database() AND pid <> pg_backend_pid()";
    let holds_lock = "AND pid IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory')";
    psql(
        data.path(),
        &format!("{terminate} {}", holds_lock.replace("IN", "NOT IN")),
    );
    client.get("/api/jobs").await;

    psql(data.path(), &format!("{terminate} {holds_lock}"));
    timeout(TIMEOUT, server.failed()).await.expect("the server ends");

    server.end().await;
    start_server(data.path()).await.end().await;
}
