//! Tests that the server opens the databases and files that releases stored, and a sample of each schema between them.
//!
//! 5318529 and a4a1164 are the commits of releases. A *sample* is the saved data of such a version.

#[path = "../../../../checks/released/answers.rs"]
mod answers;
mod fields;
mod release_0_1_3;
mod release_0_1_4;
mod schema_6;
mod schema_7;
mod schemas;
#[path = "../../../../checks/released/times.rs"]
mod times;

use std::fs;
use std::path::Path;

use hearsay_control::model::time::Time;
use hearsay_server::Server;
use rusqlite::Connection;
use serde_json::{Value, json};

use self::answers::RELEASE_0_1_2;
use self::times::Shift;
use crate::support::{ApiClient, MockAgent, sample_config};

const SAMPLE_FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../checks/released/5318529/server");

/// Job, host and content of each task log.
const SAMPLE_LOGS: [(u64, &str, &str); 5] = [
    (1, "h1", "größe 0\n"),
    (1, "h2", "größe 1\n"),
    (1, "h3", "größe 2\n"),
    (2, "h2", "no\n"),
    (3, "h1", ""),
];

/// Creates the database from a dump, with all its times moved so that its last event is now.
///
/// The server ends overdue tasks and deletes old jobs, so a test with the stored times would depend on the date.
pub(crate) fn load_dump(data: &Path, dump: &str) -> Connection {
    let stored = Connection::open_in_memory().unwrap();
    stored.execute_batch(dump).unwrap();
    let last_event: i64 = stored
        .query_row("SELECT max(at) FROM event", [], |row| row.get(0))
        .unwrap();

    let database = Connection::open(data.join("hearsay.db")).unwrap();
    database
        .execute_batch(&Shift::to_present(last_event).apply(dump))
        .unwrap();
    database
}

/// Restores the sample of the release. Returns its events.
fn restore_sample(data: &Path) -> Value {
    let database = load_dump(
        data,
        &fs::read_to_string(format!("{SAMPLE_FOLDER}/database.sql")).unwrap(),
    );
    for (job, host, _) in SAMPLE_LOGS.iter().filter(|(.., text)| !text.is_empty()) {
        // The layout is `logs/JOB/STAGE/HOST.OFFSET`, with the offset of the file's first byte in the log.
        let log = format!("logs/{job}/1/{host}.0");
        fs::create_dir_all(data.join(&log).parent().unwrap()).unwrap();
        fs::copy(format!("{SAMPLE_FOLDER}/{log}"), data.join(&log)).unwrap();
    }

    let mut statement = database
        .prepare("SELECT id, at, who, what, job_id, host, detail FROM event ORDER BY id")
        .unwrap();
    let events = statement.query_map([], |row| {
        let number = |column| row.get_unwrap::<usize, Option<i64>>(column);
        let text = |column| row.get_unwrap::<usize, Option<String>>(column);
        let at = Time(number(1).unwrap().cast_unsigned());
        Ok(json!([number(0), at, text(2), text(3), number(4), text(5), text(6)]))
    });
    events.unwrap().map(Result::unwrap).collect()
}

/// Returns the named fields of each object in a list, as rows.
fn select_fields(list: &Value, fields: &[&str]) -> Value {
    let row = |item: &Value| fields.iter().map(|&field| item[field].clone()).collect::<Value>();
    list.as_array().unwrap().iter().map(row).collect()
}

/// Logs in with the account that the sample of each release has.
async fn log_in_as_sample(server: &Server) -> ApiClient {
    ApiClient { http: server.http(), token: String::new() }
        .log_in("sample", "sample-password-1")
        .await
}

/// Checks that the server still responds with all that a release's `answers.json` has.
async fn assert_responses(client: &ApiClient, stored: &Value) {
    for (path, stored) in stored["admin"].as_object().unwrap() {
        let (status, text) = client
            .send_for_text("GET", &format!("/{path}"), &[], &Value::Null)
            .await;
        assert_eq!(status, 200, "{path}: {text}");

        let actual = if stored.is_string() {
            text.into()
        } else {
            serde_json::from_str(&text).unwrap()
        };

        // A stored schedule restarts stale units, although the releases stored `false` by default.
        let mut stored = stored.clone();
        if let Some(patch) = stored
            .get_mut("patch")
            .filter(|patch| path.starts_with("api/schedules/") && patch.is_object())
        {
            patch["restart_stale"] = (patch["no_needrestart"] != true).into();
        }
        answers::assert_kept(path, &actual, &stored);
    }
}

#[tokio::test]
async fn the_data_of_5318529_opens_whole() {
    let data = tempfile::tempdir().unwrap();
    let stored_events = restore_sample(data.path());
    // The migration keeps the database of schema 1 under this name, so it has to set this file aside.
    fs::write(data.path().join("hearsay.db.1"), "an earlier copy").unwrap();
    let server = Server::start(sample_config(data.path())).await.unwrap();
    let client = log_in_as_sample(&server).await;
    assert!(!data.path().join("first-password").exists());

    assert_eq!(
        select_fields(&client.get("/api/accounts").await, &["name", "roles", "has_password"]),
        json!([["admin", { "*": "admin" }, true], ["sample", { "*": "admin" }, true]])
    );

    let hosts = client.get("/api/hosts").await;
    assert_eq!(
        select_fields(&hosts, &["name", "cluster", "labels"]),
        json!([["h1", "demo", {}], ["h2", "demo", { "role": "front" }], ["h3", "demo", {}]])
    );
    assert_eq!(hosts[0]["facts"]["kernel"], "6.1.0");

    let events = client.get("/api/events?after=0&limit=30").await;
    assert_eq!(events.as_array().unwrap().len(), 30);
    assert_eq!(
        select_fields(&events, &["id", "at", "who", "what", "job", "host", "detail"]),
        stored_events
    );

    assert_sample_jobs(&client).await;
    for (job, host, text) in SAMPLE_LOGS {
        let log = client
            .send_for_text("GET", &format!("/api/jobs/{job}/log?host={host}"), &[], &Value::Null)
            .await;
        assert_eq!(log, (200, text.to_owned()), "job {job} on {host}");
    }
    assert_eq!(submit_beside_old_hosts(&client).await, 4, "job numbers continue");

    assert!(
        data.path().join("hearsay.db.1").exists(),
        "the old schema stays as a copy"
    );
    assert_eq!(
        fs::read(data.path().join("hearsay.db.1.replaced-1")).unwrap(),
        b"an earlier copy"
    );
    server.end().await;
}

#[tokio::test]
async fn the_data_of_a4a1164_gives_the_responses_of_that_release() {
    let data = tempfile::tempdir().unwrap();
    let stored = RELEASE_0_1_2.load("server/database.sql", &data.path().join("hearsay.db"));
    RELEASE_0_1_2.unpack("server/files.tar.gz", data.path());

    let server = Server::start(sample_config(data.path())).await.unwrap();
    assert_responses(&log_in_as_sample(&server).await, &stored).await;
    server.end().await;
}

#[tokio::test]
async fn the_options_in_schema_2_open_whole() {
    let data = tempfile::tempdir().unwrap();
    load_dump(data.path(), include_str!("schema-2.sql"));
    let server = Server::start(sample_config(data.path())).await.unwrap();
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;

    let (status, job) = client.send("POST", "/api/jobs/1/retry", &[], &Value::Null).await;
    assert_eq!((status, &job["keep_going"]), (202, &json!(true)), "{job}");

    let exec = json!({
        "user": "nobody", "cwd": "/srv", "env_names": ["A"], "stdin_bytes": 5, "script_bytes": 6, "script": "exit 3",
    });
    let expected = json!([["first", exec], [null, { "owner": "nobody:nogroup" }]]);
    assert_eq!(select_fields(&job["stages"], &["name", "options"]), expected);
    server.end().await;
}

/// The host h1 has a *debt*: it has yet to undo an update that is being rolled back.
#[tokio::test]
async fn the_debt_in_schema_3_opens_whole() {
    let data = tempfile::tempdir().unwrap();
    load_dump(data.path(), include_str!("schema-3.sql"));
    let server = Server::start(sample_config(data.path())).await.unwrap();
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;

    let updates = client.get("/api/updates").await;
    assert_eq!(
        select_fields(
            &updates,
            &["name", "version", "kind", "check", "soak", "state", "reason", "jobs"]
        ),
        json!([[
            "web",
            "1.0",
            "archive",
            "true",
            "0s",
            "ROLLING_BACK",
            "requested by admin",
            [1, 2]
        ]])
    );
    assert_eq!(
        select_fields(&updates[0]["hosts"], &["host", "state", "canary", "deferred"]),
        json!([["h1", "owed", true, true], ["h2", "restored", false, false]])
    );

    let components = client.get("/api/components").await;
    assert_eq!(
        select_fields(&components, &["host", "name", "version", "state"]),
        json!([["h1", "web", "1.0", "unknown"]])
    );

    let (status, refusal) = client.send("POST", "/api/updates/1/cancel", &[], &Value::Null).await;
    assert!(
        status == 409 && refusal["detail"].as_str().unwrap().contains("is rolling back"),
        "{refusal}"
    );
    server.end().await;
}

#[tokio::test]
async fn the_service_and_the_batch_in_schema_4_open_whole() {
    let data = tempfile::tempdir().unwrap();
    load_dump(data.path(), include_str!("schema-4.sql"));
    let server = Server::start(sample_config(data.path())).await.unwrap();
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;

    let services = client.get("/api/services").await;
    assert_eq!(
        select_fields(&services, &["name", "stack", "settings_version"]),
        json!([["hello", "greeter", 2]])
    );
    assert_eq!(
        select_fields(&services[0]["members"], &["host", "id", "stale"]),
        json!([["h1", 1, false], ["h2", 2, false]])
    );

    let settings = client.get("/api/services/demo/hello/settings").await;
    assert_eq!(settings["settings"], json!({ "greeting": "Grüße", "port": 38080 }));
    assert_eq!(
        select_fields(
            &client.get("/api/services/demo/hello/history").await,
            &["kind", "state", "settings_version"]
        ),
        json!([
            ["set", "ROLLED_BACK", 3],
            ["set", "SUCCESSFUL", 2],
            ["add", "SUCCESSFUL", 1]
        ])
    );
    assert_eq!(client.get("/api/stacks").await[0]["settings"]["greeting"], "Hello");

    let batches = client.get("/api/batches").await;
    assert_eq!(
        select_fields(&batches, &["state", "successful", "running", "pending"]),
        json!([["RUNNING", 2, 2, 1]])
    );
    assert_eq!(
        client.get("/api/events?kinds=all&after=81&limit=1").await[0]["what"],
        "inbox.refused"
    );
    server.end().await;
}

/// The sample has schema 5, and the keys and the password of a demo that no longer exists.
#[tokio::test]
async fn a_backup_of_format_1_opens_whole() {
    let data = tempfile::tempdir().unwrap();
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/backup-1.tar.gz");
    let restored =
        hearsay_server::restore(sample.as_ref(), data.path(), None, hearsay_server::RestoredAccess::Keep).unwrap();
    assert_eq!((restored.hosts, restored.last_job, restored.files), (3, 7, 34));

    let end_now_sql = "UPDATE job SET ended_at = unixepoch() * 1000; UPDATE batch SET ended_at = unixepoch() * 1000";
    Connection::open(data.path().join("hearsay.db"))
        .unwrap()
        .execute_batch(end_now_sql)
        .unwrap();
    let server = Server::start(sample_config(data.path())).await.unwrap();
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;

    assert_eq!(
        select_fields(&client.get("/api/jobs").await, &["id"]),
        json!([[4], [3], [2], [1]])
    );
    let options = &client.get("/api/jobs/4").await["stages"][0]["options"];
    assert_eq!(
        (&options["script"], &options["env_names"]),
        (&json!("echo \"größe $A\"; exit 3\n"), &json!(["A"]))
    );
    assert_eq!(
        client
            .send_for_text("GET", "/api/jobs/4/log", &[], &Value::Null)
            .await
            .1,
        "größe ***\n"
    );

    let job = json!({ "stage": [{ "on": "h1", "exec": { "command": ["false"] } }] });
    assert_eq!(
        client.send("POST", "/api/jobs", &["Idempotency-Key: k2"], &job).await.0,
        409,
        "job 5 was removed"
    );

    let members = &client.get("/api/services").await[0]["members"];
    assert_eq!(
        select_fields(members, &["host", "role"]),
        json!([["h1", "hand"], ["h2", "head"]])
    );
    let history = client.get("/api/services/demo/q/history").await;
    assert_eq!(
        select_fields(&history, &["kind"]),
        json!([["shrink"], ["promote"], ["add"]])
    );

    let batches = client.get("/api/batches").await;
    assert_eq!(
        select_fields(&batches, &["state", "expand", "max_failures"]),
        json!([["SUCCESSFUL", true, 1]])
    );
    assert_eq!(batches[0]["options"]["env_names"], json!(["B"]));

    let schedule = json!([client.get("/api/schedules/nightly").await]);
    assert_eq!(
        select_fields(&schedule, &["cron", "zone", "paused"]),
        json!([["30 2 * * *", "Europe/Berlin", true]])
    );
    assert_eq!(
        select_fields(
            &client.get("/api/webhooks").await,
            &["name", "origin", "events", "text_only"]
        ),
        json!([["chat", "http://127.0.0.1:9", ["batch.failed"], true]])
    );
    server.end().await;
}

async fn assert_sample_jobs(client: &ApiClient) {
    assert_eq!(
        select_fields(
            &client.get("/api/jobs").await,
            &["id", "name", "state", "reason", "author", "exclusive"]
        ),
        json!([
            [3, "put /tmp/hearsay-sample.conf", "SUCCESSFUL", null, "admin", true],
            [
                2,
                "sh -c echo no >&2; exit 7",
                "FAILED",
                "stage 1 failed on 1 of 1 hosts",
                "admin",
                false
            ],
            [
                1,
                "sh -c echo \"größe $HEARSAY_INDEX\"",
                "SUCCESSFUL",
                null,
                "admin",
                false
            ],
        ])
    );

    let exec = |script: &str| json!({ "exec": { "command": ["sh", "-c", script] } });
    let success = |host: &str, log_bytes: u64| json!([host, "SUCCESSFUL", null, 0, log_bytes]);
    for (job, action, tasks) in [
        (
            1,
            exec("echo \"größe $HEARSAY_INDEX\""),
            json!([success("h1", 10), success("h2", 10), success("h3", 10)]),
        ),
        (
            2,
            exec("echo no >&2; exit 7"),
            json!([["h2", "FAILED", "exit code 7", 7, 3]]),
        ),
        (
            3,
            json!({ "file": { "to": "/tmp/hearsay-sample.conf" } }),
            json!([success("h1", 0)]),
        ),
    ] {
        let job = client.get(&format!("/api/jobs/{job}")).await;
        assert_eq!(
            select_fields(&job["stages"], &["state", "action"]),
            json!([[job["state"], action]]),
            "{job}"
        );
        assert_eq!(
            select_fields(
                &job["stages"][0]["tasks"],
                &["host", "state", "reason", "exit_code", "log_bytes"]
            ),
            tasks
        );
    }
}

/// Asserts that the hosts of a sample before release 0.1.4 get no work. Then submits a job for a new host, and returns
/// its number.
async fn submit_beside_old_hosts(client: &ApiClient) -> u64 {
    let submit = async |on: &str| {
        let job = json!({ "stage": [{ "on": on, "exec": { "command": ["true"] } }] });
        client.send("POST", "/api/jobs", &[], &job).await
    };

    let (status, problem) = submit("h1").await;
    assert_eq!(status, 409, "{problem}");
    assert!(
        problem["detail"]
            .as_str()
            .unwrap()
            .starts_with("the agent of h1 is older than 0.1.4"),
        "{problem}"
    );

    let token = client.join_token(json!({ "cluster": "default" })).await;
    MockAgent::new(token, "new").enrol().await.unwrap();
    let (status, job) = submit("new").await;
    assert_eq!(status, 202, "{job}");
    job["id"].as_u64().unwrap()
}
