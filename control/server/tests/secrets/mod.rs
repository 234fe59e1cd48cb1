//! Tests how the server protects the secrets of jobs in its database: their encryption, the behaviour when a key is
//! missing, and the removal of jobs.

mod named;
mod variables;

use std::fs;
use std::path::Path;
use std::process::Command;

use hearsay_control::session::{Order, ToHost};
use hearsay_server::{Config, Server};
use serde_json::{Value, json};

use crate::support::{AgentSession, ApiClient, MockAgent, config, database, start_server};

/// The secrets of [`job_with_secrets`]. Standard input is stored as base64.
const SECRETS: [&str; 4] = ["script-secret", "env-secret", "c3RkaW4tc2VjcmV0", "file-secret"];

/// Returns a job for h1 whose script, environment, standard input and file each contain a secret.
fn job_with_secrets() -> Value {
    let exec = json!({ "script": "echo script-secret", "env": { "A": "env-secret" }, "stdin": "stdin-secret" });
    let file = json!({ "to": "/etc/db.conf", "content": "file-secret" });
    json!({ "name": "deploy-name", "stage": [{ "on": "h1", "exec": exec }, { "on": "h1", "file": file }] })
}

/// Returns everything that a thief of the database would get, as text: the live files of SQLite, or a dump of the
/// PostgreSQL database at `url`.
pub(crate) fn database_contents(data: &Path, url: Option<String>) -> String {
    let bytes = match url {
        Some(url) => Command::new("pg_dump").arg(url).output().unwrap().stdout,
        // Another process reads the files, because closing one in this process would release the locks of the server's
        // connections.
        None => {
            Command::new("cat")
                .args(["hearsay.db", "hearsay.db-wal"])
                .current_dir(data)
                .output()
                .unwrap()
                .stdout
        }
    };

    let text = String::from_utf8_lossy(&bytes).into_owned();
    // This proves that the database was read, so that the absence of a secret means something.
    assert!(text.contains("job.submitted"));
    text
}

/// Enrols the host h1, and opens its session.
async fn connect_host(client: &ApiClient) -> (MockAgent, AgentSession) {
    let agent = MockAgent::new(client.join_token(json!({})).await, "h1");
    agent.enrol().await.unwrap();
    let session = agent.open_session(0, &[]).await.unwrap();
    (agent, session)
}

/// Waits for the next order, and skips other messages.
async fn next_order(session: &mut AgentSession) -> Order {
    loop {
        if let ToHost::Order(order) = session.receive().await.unwrap() {
            return order;
        }
    }
}

/// Submits a job, always with the same idempotency key.
async fn submit_with_key(client: &ApiClient, job: &Value) -> (u16, Value) {
    client.send("POST", "/api/jobs", &["Idempotency-Key: k1"], job).await
}

/// Runs [`job_with_secrets`] as job 1, which fails in its first stage.
async fn fail_job(client: &ApiClient, session: &mut AgentSession) {
    assert_eq!(submit_with_key(client, &job_with_secrets()).await.0, 202);
    let order = next_order(session).await;
    session.send_log(order.number, 0, "output").await;
    session.fail(order.number, "reason-text").await;
    client.until_ended(1).await;
}

/// Sends a request without a body. Returns the status and the error's detail, which is empty if the request succeeds.
async fn status_and_detail(client: &ApiClient, method: &str, path: &str) -> (u16, String) {
    let (status, response) = client.send(method, path, &[], &Value::Null).await;
    (status, response["detail"].as_str().unwrap_or_default().to_owned())
}

#[tokio::test]
async fn the_database_has_no_secret_and_a_retry_has_all() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let (mut agent, mut session) = connect_host(&client).await;
    fail_job(&client, &mut session).await;
    server.end().await;

    let server = start_server(data.path()).await;
    let client = ApiClient { http: server.http(), ..client };
    agent.token.server = server.agents().to_owned();
    let mut session = agent.open_session(1, &[]).await.unwrap();

    assert_eq!(submit_with_key(&client, &job_with_secrets()).await.1["replayed"], true);
    assert_eq!(status_and_detail(&client, "POST", "/api/jobs/1/retry").await.0, 202);
    let first = next_order(&mut session).await;
    session.succeed(first.number, 0).await;
    let second = next_order(&mut session).await;
    session.succeed(second.number, 0).await;
    client.until_ended(2).await;

    let orders = first.action + &second.action;
    let contents = database_contents(data.path(), database::url(data.path()));
    for secret in SECRETS {
        assert!(orders.contains(secret) && !contents.contains(secret), "{secret}");
    }

    let by_action = client.get("/api/statistics?by=action").await;
    assert_eq!(
        (&by_action[1]["name"], &by_action[1]["count"]),
        (&json!("file"), &json!(1))
    );

    server.end().await;
}

#[tokio::test]
async fn the_migration_leaves_clear_text_only_in_its_copy() {
    let data = tempfile::tempdir().unwrap();
    let old_database = crate::released::load_dump(data.path(), include_str!("../released/schema-2.sql"));

    // The migration encrypts 200 jobs at a time, so these jobs need several pages. The deleted stages leave their
    // secrets in the free space of the file.
    //
    // Each job is a copy of job 1 with its own id and request key, and with `hash-secret` as its request's hash. The
    // columns of `stage` are job_id, number, state, action, parallel, tolerate, wait and timeout.
    let more_jobs = r#"
        WITH RECURSIVE n(id) AS (SELECT 100 UNION ALL SELECT id + 1 FROM n WHERE id < 600)
        INSERT INTO job SELECT n.id, name, state, reason, author, n.id, 'hash-secret', exclusive, NULL, created_at,
          started_at, cancelled_at, ended_at FROM n, job WHERE job.id = 1;
        INSERT INTO stage SELECT id, 1, 'FAILED', '{"file":{"to":"/a","content":"file-secret"}}', 0, 0, NULL, 1
          FROM job WHERE id >= 100;
        INSERT INTO task (job_id, stage, host, state, log_bytes) VALUES (600, 1, 'h1', 'FAILED', 0);
        PRAGMA secure_delete = OFF; DELETE FROM stage WHERE job_id < 300 AND job_id >= 100;"#;
    old_database.execute_batch(more_jobs).unwrap();
    drop(old_database);

    let server = Server::start(crate::support::sample_config(data.path())).await.unwrap();
    // Before it migrates, the server copies the database to a file that is named after the old schema version.
    let copy = String::from_utf8_lossy(&fs::read(data.path().join("hearsay.db.2")).unwrap()).into_owned();
    let contents = database_contents(data.path(), None);
    for secret in ["file-secret", "hash-secret", r#""script":"exit 3""#] {
        assert!(copy.contains(secret) && !contents.contains(secret), "{secret}");
    }

    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    assert_eq!(
        client.get("/api/jobs/600").await["stages"][0]["action"],
        json!({ "file": { "to": "/a" } })
    );

    server.end().await;
}

#[tokio::test]
async fn a_missing_key_is_named_and_costs_nothing_once_it_is_back() {
    let data = tempfile::tempdir().unwrap();
    let keys = data.path().join("database-keys");
    let aside = data.path().join("aside");
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let (_, mut session) = connect_host(&client).await;
    fail_job(&client, &mut session).await;
    let plain = client.submit_command(&["true"]).await;
    server.end().await;
    let key = fs::read_dir(&keys).unwrap().next().unwrap().unwrap().path();

    fs::rename(&key, &aside).unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient { http: server.http(), ..client };

    for (method, path) in [("GET", "/api/jobs/1"), ("POST", "/api/jobs/1/retry")] {
        let (status, detail) = status_and_detail(&client, method, path).await;
        assert!(
            status == 409 && detail.contains(key.to_str().unwrap()),
            "{status} {detail}"
        );
    }
    assert_eq!(
        submit_with_key(&client, &job_with_secrets()).await.0,
        409,
        "it must not run again"
    );
    assert_eq!(client.get(&format!("/api/jobs/{plain}")).await["id"], plain);

    let folder = data.path().to_owned();
    let url = database::url(data.path());
    let backups = tempfile::tempdir().unwrap();
    let backup =
        tokio::task::spawn_blocking(move || hearsay_server::back_up(&folder, url, &backups.path().join("backup")));
    let error = format!("{:#}", backup.await.unwrap().unwrap_err());
    assert!(error.contains("a backup would be incomplete"));

    let (_, later) = client.send("POST", "/api/jobs", &[], &job_with_secrets()).await;
    server.end().await;

    fs::rename(&aside, &key).unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient { http: server.http(), ..client };

    for id in [&json!(1), &later["id"]] {
        let shown = client.get(&format!("/api/jobs/{id}")).await;
        assert_eq!(shown["stages"][0]["options"]["script"], "echo script-secret");
    }
    server.end().await;

    // The later job is still open, so the server does not start without its key.
    fs::rename(&keys, &aside).unwrap();
    let error = format!("{:#}", Server::start(config(data.path())).await.unwrap_err());
    assert!(
        error.contains("job 1, 3.") && error.contains("--erase-unreadable"),
        "{error}"
    );

    let erasing = Config { erase_unreadable: true, ..config(data.path()) };
    let server = Server::start(erasing).await.unwrap();
    let client = ApiClient { http: server.http(), ..client };

    assert_eq!(client.get("/api/jobs").await.as_array().unwrap().len(), 1);
    assert!(
        client
            .get("/api/events?kinds=all")
            .await
            .to_string()
            .contains("for lack of their key: job 1, 3")
    );
    assert!(!data.path().join("logs/1").exists());
    assert_eq!(client.submit_command(&["true"]).await, 4);

    server.end().await;
}

#[tokio::test]
async fn a_removed_job_leaves_its_number_its_key_and_who_ran_it() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let (_, mut session) = connect_host(&client).await;
    fail_job(&client, &mut session).await;

    let viewer = json!({ "name": "viewer", "password": "a-password-1", "roles": { "*": "viewer" } });
    assert_eq!(client.send("POST", "/api/accounts", &[], &viewer).await.0, 201);
    let viewer = client.log_in("viewer", "a-password-1").await;
    assert_eq!(status_and_detail(&viewer, "DELETE", "/api/jobs/1").await.0, 403);
    assert!(data.path().join("logs/1").exists());

    assert_eq!(status_and_detail(&client, "DELETE", "/api/jobs/1").await.0, 204);
    assert!(!data.path().join("logs/1").exists());

    for (method, path) in [("DELETE", ""), ("GET", ""), ("GET", "/log"), ("POST", "/retry")] {
        assert_eq!(
            status_and_detail(&client, method, &format!("/api/jobs/1{path}"))
                .await
                .0,
            404
        );
    }
    assert_eq!(client.get("/api/jobs").await, json!([]));

    let events = client.get("/api/events?kinds=all&job=1").await;
    let line = |event: &Value| format!("{} {} {}", event["who"], event["what"], event["detail"]).replace('"', "");
    let lines: Vec<String> = events.as_array().unwrap().iter().map(line).collect();
    assert_eq!(lines[0], "admin job.submitted ");
    assert_eq!(
        lines[lines.len() - 2..],
        ["server job.ended FAILED", "admin job.removed "]
    );

    let contents = database_contents(data.path(), database::url(data.path()));
    assert!(!contents.contains("deploy-name") && !contents.contains("reason-text"));
    server.end().await;

    let server = start_server(data.path()).await;
    let client = ApiClient { http: server.http(), ..client };

    let (status, repeated) = submit_with_key(&client, &job_with_secrets()).await;
    assert!(
        status == 409
            && repeated["detail"]
                .as_str()
                .unwrap()
                .contains("job 1, which was removed"),
        "{repeated}"
    );

    assert_eq!(client.submit_command(&["true"]).await, 2);
    let (status, detail) = status_and_detail(&client, "DELETE", "/api/jobs/2").await;
    assert!(status == 409 && detail.contains("still open"), "{detail}");

    server.end().await;
}
