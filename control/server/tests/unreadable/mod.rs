//! Tests how the server starts with damaged files in its data folder. It must refuse to start if it cannot read a file,
//! and leave that file unchanged. Files that a crash has left behind must not prevent a start.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use hearsay_server::{Config, Server};
use rusqlite::Connection;
use tempfile::TempDir;

use crate::support::{ApiClient, sqlite_config};

const GARBAGE: &[u8] = &[0xfe; 5000];

/// Asserts that a server starts in `data` and accepts its first password, and then stops it.
async fn start_and_log_in(data: &Path) {
    let server = Server::start(sqlite_config(data)).await.unwrap();
    ApiClient::log_in_as_admin(&server, data).await;
    server.end().await;
}

/// Returns a copy of the data folder of a server that has run once. The copied database has no write-ahead log.
async fn used_data_folder() -> TempDir {
    let data = TempDir::new().unwrap();
    let backup = TempDir::new().unwrap();
    start_and_log_in(data.path()).await;

    for name in ["first-password", "identity.pem", "keyring"] {
        fs::copy(data.path().join(name), backup.path().join(name)).unwrap();
    }
    execute_sql(
        data.path(),
        &format!("VACUUM INTO '{}'", backup.path().join("hearsay.db").display()),
    );
    backup
}

/// Runs SQL on the SQLite database in `data`, which is created if it is missing.
fn execute_sql(data: &Path, sql: &str) {
    Connection::open(data.join("hearsay.db"))
        .unwrap()
        .execute_batch(sql)
        .unwrap();
}

/// Asserts that the server refuses to start, with an error that contains the path of the file `name` and the text
/// `problem`. Neither that file nor the first password may change.
async fn assert_refused(data: &Path, name: &str, problem: &str) {
    let file = data.join(name);
    let snapshot = || {
        (
            fs::read(&file).ok(),
            fs::read_link(&file).ok(),
            fs::read(data.join("first-password")).ok(),
        )
    };
    let before = snapshot();

    let error = format!("{:#}", Server::start(sqlite_config(data)).await.expect_err(problem));
    assert!(
        error.contains(file.to_str().unwrap()) && error.contains(problem),
        "{error}"
    );
    assert!(snapshot() == before, "files changed despite: {error}");
}

#[tokio::test]
async fn a_damaged_database_stays() {
    let data = used_data_folder().await;
    let file = data.path().join("hearsay.db");
    let sound = fs::read(&file).unwrap();
    // This replaces the last page of the database. A page has 4096 bytes.
    let bad_page = [&sound[..sound.len() - 4096], &GARBAGE[..4096]].concat();

    for content in [GARBAGE, b"", b"\n", &sound[..sound.len() / 2], &bad_page] {
        fs::write(&file, content).unwrap();
        assert_refused(data.path(), "hearsay.db", "from a backup").await;
    }

    fs::write(&file, sound).unwrap();
    start_and_log_in(data.path()).await;
}

#[tokio::test]
async fn a_newer_or_foreign_database_stays() {
    let data = used_data_folder().await;
    // The table `meta` holds the version of the schema.
    for (sql, problem) in [
        ("UPDATE meta SET value = '1000'", "a newer version"),
        ("UPDATE meta SET value = 'one'", "is not a number"),
        ("DROP TABLE meta", "no schema version"),
    ] {
        execute_sql(data.path(), sql);
        assert_refused(data.path(), "hearsay.db", problem).await;
    }

    let foreign = TempDir::new().unwrap();
    execute_sql(foreign.path(), "CREATE TABLE recipe (name TEXT)");
    assert_refused(foreign.path(), "hearsay.db", "another program").await;
}

#[tokio::test]
async fn a_write_ahead_log_is_never_discarded() {
    let running = TempDir::new().unwrap();
    let data = TempDir::new().unwrap();
    let server = Server::start(sqlite_config(running.path())).await.unwrap();
    let copy = |name| fs::copy(running.path().join(name), data.path().join(name)).unwrap();

    copy("first-password");
    copy("hearsay.db-wal");
    assert_refused(data.path(), "hearsay.db-wal", "it is missing").await;

    copy("hearsay.db");
    fs::write(data.path().join("hearsay.db-wal"), GARBAGE).unwrap();
    assert_refused(data.path(), "hearsay.db-wal", "not a write-ahead log").await;

    fs::write(data.path().join("hearsay.db-wal"), "").unwrap();
    assert_refused(data.path(), "hearsay.db-wal", "its tables are gone").await;

    // A copy of the files of a running server is what a crash would leave. The admin's account exists only in the
    // write-ahead log.
    copy("hearsay.db-wal");
    let recovered = Server::start(sqlite_config(data.path())).await.unwrap();
    ApiClient::log_in_as_admin(&recovered, running.path()).await;
    recovered.end().await;
    server.end().await;
}

#[tokio::test]
async fn an_interrupted_first_start_is_completed() {
    // Each statement leaves the database as a first start would, if it was interrupted at that point.
    for sql in [
        "",
        "PRAGMA journal_mode = WAL",
        "CREATE TABLE meta (name TEXT PRIMARY KEY, value TEXT NOT NULL)",
    ] {
        let data = TempDir::new().unwrap();
        fs::write(data.path().join("identity.new"), "-----BEGIN").unwrap();
        fs::write(data.path().join("hearsay.db"), "").unwrap();

        execute_sql(data.path(), sql);
        start_and_log_in(data.path()).await;
    }
}

#[tokio::test]
async fn a_damaged_identity_or_keyring_stays() {
    let data = used_data_folder().await;
    let pem = fs::read_to_string(data.path().join("identity.pem")).unwrap();
    let (key, certificate) = pem.split_at(pem.find("-----BEGIN CERTIFICATE").unwrap());

    for (name, problem) in [("keyring", "gossip network"), ("identity.pem", "from a backup")] {
        let file = data.path().join(name);
        for content in [GARBAGE, b"", key.as_bytes(), certificate.as_bytes()] {
            fs::write(&file, content).unwrap();
            assert_refused(data.path(), name, problem).await;
        }

        // A dangling link must not be treated as a missing file, which the server would create.
        fs::remove_file(&file).unwrap();
        symlink("unmounted/secret", &file).unwrap();
        assert_refused(data.path(), name, problem).await;
    }
}

#[tokio::test]
async fn a_certificate_or_key_without_its_partner_stays() {
    let data = TempDir::new().unwrap();
    let present = data.path().join("present.pem");
    let missing = data.path().join("missing.pem");
    fs::write(&present, GARBAGE).unwrap();

    for files in [(present.clone(), missing.clone()), (missing.clone(), present.clone())] {
        let error = Server::start(Config {
            certificate: Some(files),
            ..sqlite_config(data.path())
        })
        .await
        .unwrap_err();
        assert!(format!("{error:#}").contains("missing.pem"), "{error}");
        assert!(fs::read(&present).unwrap() == GARBAGE && !missing.exists());
    }
}
