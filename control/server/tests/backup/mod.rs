//! Tests backups of a running server, and restoring them. When the tests run under `checks/lib/postgres`, a backup of
//! PostgreSQL is restored into both SQLite and PostgreSQL.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::Result;
use hearsay_server::{Backup, Config, Server};
use hearsay_testing::until_seen_async;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::batches::{enrol_host, next_item, upload_artifact};
use crate::support::{AgentSession, ApiClient, database, sqlite_config, start_server};

/// Backs up the data folder `data` into `file`. `url` names a PostgreSQL database, and `None` means SQLite.
async fn back_up(data: &Path, url: Option<String>, file: &Path) -> Result<Backup> {
    let data = data.to_owned();
    let file = file.to_owned();
    spawn_blocking(move || hearsay_server::back_up(&data, url, &file))
        .await
        .unwrap()
}

async fn restore(file: &Path, data: &Path, url: Option<String>) -> Result<Backup> {
    let data = data.to_owned();
    let file = file.to_owned();
    spawn_blocking(move || hearsay_server::restore(&file, &data, url, hearsay_server::RestoredAccess::Keep))
        .await
        .unwrap()
}

/// Returns the sorted names of the entries of a folder.
fn entry_names(folder: &Path) -> Vec<String> {
    let mut names: Vec<_> = folder
        .read_dir()
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

fn assert_refused(result: Result<Backup>, expected: &str) {
    let error = format!("{:#}", result.expect_err(expected));
    assert!(error.contains(expected), "{error}");
}

/// Runs job 1 on h1, with a secret script and a log, and then causes many events.
async fn make_history(client: &ApiClient, session: &mut AgentSession) {
    let job = json!({ "stage": [{ "on": "h1", "exec": { "script": "echo secret" } }] });
    // `send` takes further headers before the body, and returns the status and the response.
    assert_eq!(client.send("POST", "/api/jobs", &[], &job).await.0, 202);
    let order = session.expect_order().await.number;
    // This piece of the log begins at byte 0.
    session.send_log(order, 0, "output").await;
    session.succeed(order, 6).await;
    client.until_ended(1).await;

    // Each change adds an event. A backup copies 200 rows at a time, so 210 events need a second page.
    for number in 0..210 {
        let labels = json!({ "labels": { "n": number.to_string() } });
        assert_eq!(client.send("PATCH", "/api/hosts/h1", &[], &labels).await.0, 200);
    }
}

/// Writes a backup twice to the same file, which must be private and the only file in its folder. Then it checks that
/// the backup of an empty server cannot replace that file.
async fn back_up_twice(data: &Path, file: &Path) {
    for _ in 0..2 {
        let backup = back_up(data, database::url(data), file).await.unwrap();
        assert_eq!((backup.hosts, backup.last_job, backup.warnings.len()), (1, 2, 0));
    }

    assert_eq!(entry_names(file.parent().unwrap()), ["server.tar.gz"]);
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);

    let empty = tempfile::tempdir().unwrap();
    start_server(empty.path()).await.end().await;
    assert_refused(
        back_up(empty.path(), database::url(empty.path()), file).await,
        "has jobs up to 2",
    );
}

#[tokio::test]
async fn a_restored_server_has_everything_and_repeats_nothing() {
    let data = tempfile::tempdir().unwrap();
    let backups = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    // The host h1 joins the cluster `web`.
    let mut agent = enrol_host(&client, "h1", "web").await;
    let mut session = agent.open_session(0, &[]).await.unwrap();

    let artifact = upload_artifact(&client, b"content").await;
    make_history(&client, &mut session).await;
    let batch = json!({ "on": "all", "command": ["echo", "{}"], "items": ["a", "b", "c"] });
    assert_eq!(client.send("POST", "/api/batches", &[], &batch).await.0, 202);
    let (order, _) = next_item(&mut session).await;

    let paths = [
        "/api/jobs/1",
        "/api/jobs/1/log",
        "/api/events?kinds=all&after=0&limit=215",
        "/api/artifacts",
    ];
    let responses = async |client: &ApiClient| {
        futures_util::future::join_all(paths.map(|path| client.send_for_text("GET", path, &[], &Value::Null))).await
    };
    let before = responses(&client).await;

    let file = backups.path().join("server.tar.gz");
    back_up_twice(data.path(), &file).await;

    // The batch goes on after the backup, so the backup does not know the agent's latest order.
    session.succeed(order, 0).await;
    let (order, item) = next_item(&mut session).await;
    assert_eq!(item, "b");
    server.end().await;

    for is_sqlite in [true, false] {
        let target = tempfile::tempdir().unwrap();
        let url = database::url(target.path()).filter(|_| !is_sqlite);
        let restored = restore(&file, target.path(), url.clone()).await.unwrap();
        assert!(
            restored.warnings[0].starts_with("batch 1 was open and is cancelled"),
            "{restored:?}"
        );

        assert_eq!(target.path().join("hearsay.db").exists(), url.is_none());
        assert_eq!(
            fs::read(target.path().join("artifacts").join(&artifact)).unwrap(),
            b"content"
        );
        assert_refused(restore(&file, target.path(), url.clone()).await, "is not empty");
        if url.is_some() {
            assert_refused(
                restore(&file, &backups.path().join("new"), url.clone()).await,
                "has the tables of a server",
            );
            assert_refused(back_up(target.path(), None, &file).await, "give its URL");
        }

        let server = Server::start(Config { database: url, ..sqlite_config(target.path()) })
            .await
            .unwrap();
        let client = ApiClient { http: server.http(), token: client.token.clone() };
        assert_eq!(responses(&client).await, before);

        let address_for_agents = server.agents().to_owned();
        agent.token.server = address_for_agents;
        assert_eq!(client.submit_command(&["echo", "new", "job", "3"]).await, 3);
        let mut session = agent.open_session(order, &[]).await.unwrap();
        assert_eq!(
            next_item(&mut session).await,
            (order + 1, "3".to_owned()),
            "a new job waits for its host, and runs"
        );

        client.until_ended(2).await;
        let batch = client.get("/api/batches/1").await;
        assert_eq!(
            (&batch["state"], &batch["running"]),
            (&json!("CANCELED"), &json!(0)),
            "{batch}"
        );
        assert_eq!(client.submit_command(&["true"]).await, 4, "no item has started again");

        server.end().await;
    }
}

/// Returns the events whose kind begins with `server.`.
async fn server_events(client: &ApiClient) -> Vec<Value> {
    let events = client.get("/api/events?kinds=all").await;
    let is_of_server = |event: &&Value| event["what"].as_str().unwrap().starts_with("server.");
    events
        .as_array()
        .unwrap()
        .iter()
        .filter(is_of_server)
        .cloned()
        .collect()
}

#[tokio::test]
async fn the_history_and_the_metrics_show_each_backup_once_and_a_restore() {
    let data = tempfile::tempdir().unwrap();
    let backups = tempfile::tempdir().unwrap();
    let file = backups.path().join("server.tar.gz");
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let metric = |millis: u64| format!("\nhearsay_last_backup_timestamp_seconds {}\n", millis / 1000);

    let missing_folder = backups.path().join("none/server.tar.gz");
    assert_refused(
        back_up(data.path(), database::url(data.path()), &missing_folder).await,
        "cannot write",
    );
    assert!(client.metrics().await.contains(&metric(0)));

    let first = back_up(data.path(), database::url(data.path()), &file).await.unwrap();
    until_seen_async(
        "the event",
        async || server_events(&client).await,
        |events| events.len() == 1,
    )
    .await;
    assert!(client.metrics().await.contains(&metric(first.created_at.0)));
    server.end().await;

    // The server learns of this backup when it starts.
    let second = back_up(data.path(), database::url(data.path()), &file).await.unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient { http: server.http(), ..client };
    let events = until_seen_async(
        "the event",
        async || server_events(&client).await,
        |events| events.len() > 1,
    )
    .await;
    assert_eq!(events[1]["what"], "server.backed_up");
    assert_eq!(
        events[1]["detail"],
        format!("the backup of {}, without jobs", second.created_at)
    );
    server.end().await;

    let target = tempfile::tempdir().unwrap();
    restore(&file, target.path(), database::url(target.path()))
        .await
        .unwrap();
    let server = start_server(target.path()).await;
    let client = ApiClient { http: server.http(), ..client };

    let restored = server_events(&client).await;
    assert_eq!((restored.len(), &restored[1]["what"]), (2, &json!("server.restored")));
    assert!(restored[1]["at"].as_u64() >= events[1]["at"].as_u64());
    assert!(client.metrics().await.contains(&metric(second.created_at.0)));
    server.end().await;
}

#[tokio::test]
async fn a_wrong_file_or_folder_is_refused_and_nothing_is_lost() {
    let data = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let file = other.path().join("backup");
    let target = other.path().join("target");

    assert_refused(back_up(data.path(), None, &file).await, "has no identity.pem");

    let server = Server::start(sqlite_config(data.path())).await.unwrap();
    assert_refused(
        back_up(data.path(), None, &data.path().join("backup")).await,
        "is in the data folder",
    );
    assert_refused(back_up(data.path(), None, other.path()).await, "is not a regular file");

    fs::write(&file, "a letter").unwrap();
    assert_refused(back_up(data.path(), None, &file).await, "is not a backup");
    assert_refused(
        restore(&file, &target, None).await,
        "is not a file that `hearsay server backup` has written",
    );
    assert_eq!(fs::read(&file).unwrap(), b"a letter");

    fs::remove_file(&file).unwrap();
    back_up(data.path(), None, &file).await.unwrap();
    assert_refused(restore(&file, data.path(), None).await, "another server uses");
    server.end().await;

    let whole = fs::read(&file).unwrap();
    let mut wrong_checksum = whole.clone();
    // A gzip file ends with its CRC-32 and its length, of four bytes each.
    wrong_checksum[whole.len() - 8] ^= 1;
    let truncated = (1..whole.len())
        .rev()
        .step_by(whole.len() / 20)
        .map(|length| &whole[..length]);

    for damaged in truncated.chain([&wrong_checksum[..]]) {
        fs::write(&file, damaged).unwrap();
        assert_refused(restore(&file, &target, None).await, "cannot restore");
        assert_eq!(entry_names(&target), ["lock"], "{}", damaged.len());
    }

    // A restore that was killed leaves these files.
    fs::write(&file, whole).unwrap();
    for name in ["restore-unfinished", "identity.pem"] {
        fs::write(target.join(name), "").unwrap();
    }

    let error = format!("{:#}", Server::start(sqlite_config(&target)).await.unwrap_err());
    assert!(error.contains("repeat `hearsay server restore`"), "{error}");

    restore(&file, &target, None).await.unwrap();
    Server::start(sqlite_config(&target)).await.unwrap().end().await;
}
