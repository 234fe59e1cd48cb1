//! Tests the drop folder as a source of jobs.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

use hearsay_server::{Config, Source};
use hearsay_testing::until_async;
use serde_json::{Value, json};

use super::{InboxServer, job, until_found};
use crate::support::config;

/// Returns the settings of a server that takes jobs from `folder`, and runs them as the account `ci`.
fn drop_config(data: &Path, folder: &Path) -> Config {
    let drop = Some(Source::new(folder.display().to_string(), "ci".to_owned()));
    Config { drop, ..config(data) }
}

/// Writes the marker which says that the job `name` is completely uploaded.
fn mark_ready(folder: &Path, name: &str) {
    fs::write(folder.join(format!("in/{name}.ready")), "").unwrap();
}

/// Writes a job and its marker into `in/`.
fn upload_job(folder: &Path, name: &str, job: &Value) {
    fs::write(folder.join(format!("in/{name}.json")), job.to_string()).unwrap();
    mark_ready(folder, name);
}

/// Waits for the result file of the job `name`, and returns its contents.
async fn until_result(folder: &Path, name: &str) -> Value {
    let text = until_found(name, || {
        fs::read_to_string(folder.join(format!("out/{name}.json"))).ok()
    })
    .await;
    serde_json::from_str(&text).unwrap()
}

#[tokio::test]
async fn a_job_runs_once_through_a_restart_and_leaves_its_result() {
    let data = tempfile::tempdir().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let data = data.path();
    let folder = folder.path();
    let site = InboxServer::new(drop_config(data, folder)).await;
    let mut session = site.h1.open_session(0, &[]).await.unwrap();

    fs::write(folder.join("in/unmarked.json"), job("h1").to_string()).unwrap();
    fs::write(folder.join("out/a.h7.log"), "of an earlier job").unwrap();
    upload_job(folder, "a", &job("all"));
    let order = session.expect_order().await.number;
    assert!(!folder.join("out/a.json").exists());

    // A crash after moving the job, but before deleting its marker, would leave this marker.
    let site = site
        .restart(drop_config(data, folder), || mark_ready(folder, "a"))
        .await;
    let session = site.h1.open_session(order, &[order]).await.unwrap();
    until_async("the marker to go", async || !folder.join("in/a.ready").exists()).await;

    session.send_log(order, 0, "hello\n").await;
    session.succeed(order, 6).await;

    let ended = until_result(folder, "a").await;
    assert_eq!(
        (&ended["state"], &ended["author"]),
        (&json!("SUCCESSFUL"), &json!("ci")),
        "{ended}"
    );
    assert_eq!(
        ended["stages"][0]["tasks"].as_array().unwrap().len(),
        1,
        "`all` are the account's hosts"
    );
    assert_eq!(fs::read_to_string(folder.join("out/a.h1.log")).unwrap(), "hello\n");
    until_async("work/ to be empty", async || {
        fs::read_dir(folder.join("work")).unwrap().next().is_none()
    })
    .await;
    assert!(folder.join("in/unmarked.json").exists() && !folder.join("out/a.h7.log").exists());

    // A marker without a job gets a refusal as its result. The job's real result is kept, under another name.
    let site = site
        .restart(drop_config(data, folder), || mark_ready(folder, "a"))
        .await;
    until_async("the repeated marker to go", async || {
        !folder.join("in/a.ready").exists()
    })
    .await;
    mark_ready(folder, "a");
    until_async("the third marker to go", async || !folder.join("in/a.ready").exists()).await;
    assert!(
        until_result(folder, "a").await["detail"]
            .as_str()
            .unwrap()
            .ends_with("out/a.json.replaced-1")
    );
    assert!(!folder.join("out/a.json.replaced-2").exists());
    assert!(
        fs::read_to_string(folder.join("out/a.json.replaced-1"))
            .unwrap()
            .contains("SUCCESSFUL")
    );

    assert_eq!(site.job_count().await, 1);
    site.server.end().await;
}

#[tokio::test]
async fn each_wrong_upload_is_answered_and_the_next_proceeds() {
    let data = tempfile::tempdir().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let data = data.path();
    let folder = folder.path();

    fs::create_dir(folder.join("in")).unwrap();
    upload_job(folder, "early", &job("h1"));
    // The pause makes the marker clearly older than the server's first start.
    tokio::time::sleep(Duration::from_millis(50)).await;

    let site = InboxServer::new(drop_config(data, folder)).await;
    let mut session = site.h1.open_session(0, &[]).await.unwrap();

    let target = folder.join("target.json");
    fs::write(&target, job("h1").to_string()).unwrap();
    symlink(&target, folder.join("in/link.json")).unwrap();
    symlink(&target, folder.join("out/cut.json")).unwrap();
    fs::create_dir_all(folder.join("in/folder.toml/inside")).unwrap();
    fs::write(folder.join("in/cut.toml"), "stage = [{ on = ").unwrap();
    for name in ["link", "folder", "cut", "alone"] {
        mark_ready(folder, name);
    }
    upload_job(folder, "long", &json!({ "name": "x".repeat(1 << 20) }));
    upload_job(
        folder,
        "from",
        &json!({ "stage": [{ "on": "h1", "file": { "from": "/a", "to": "/b" } }] }),
    );
    upload_job(folder, "foreign", &job("d1"));

    upload_job(folder, "z", &job("h1"));
    session.expect_order().await;
    upload_job(folder, "stop", &json!({ "cancel": 1 }));

    for (name, detail) in [
        ("early", "before the server first used"),
        ("link", "is a link"),
        ("folder", "a folder"),
        ("cut", "not TOML"),
        ("alone", "there is no in/alone.toml"),
        ("long", "more than 1048576 bytes"),
        ("from", "`from`"),
        ("foreign", "d1"),
    ] {
        let problem = until_result(folder, name).await;
        assert!(
            problem["detail"].as_str().is_some_and(|text| text.contains(detail)),
            "{name}: {problem}"
        );
    }

    assert!(matches!(
        session.receive().await.unwrap(),
        hearsay_control::session::ToHost::Cancel(_)
    ));
    assert_eq!(
        (site.job_count().await, fs::read_to_string(target).unwrap()),
        (1, job("h1").to_string())
    );
    assert!(folder.join("in/early.json").exists());
    let refusals = async |path| site.admin.get(path).await.to_string().matches("inbox.refused").count();
    // Of the eight refusals, `early` and `alone` cause no event.
    assert_eq!(
        (refusals("/api/events").await, refusals("/api/events?kinds=all").await),
        (6, 6)
    );
    site.server.end().await;
}

#[tokio::test]
async fn the_output_folder_of_another_program_is_refused() {
    let data = tempfile::tempdir().unwrap();
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir_all(folder.path().join("out/site.json")).unwrap();

    let started = hearsay_server::Server::start(drop_config(data.path(), folder.path())).await;
    assert!(started.is_err_and(|error| format!("{error:#}").contains("could replace the files")));
}

#[tokio::test]
async fn a_folder_that_is_gone_shows_in_the_health() {
    let data = tempfile::tempdir().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let site = InboxServer::new(drop_config(data.path(), folder.path())).await;
    let incoming = folder.path().join("in");
    site.until_source_is("drop", "healthy").await;

    fs::remove_dir(&incoming).unwrap();
    let failing = site.until_source_is("drop", "failing").await;
    assert!(
        failing["problem"]["detail"]
            .as_str()
            .unwrap()
            .contains("cannot use the drop folder"),
        "{failing}"
    );

    fs::create_dir(&incoming).unwrap();
    site.until_source_is("drop", "healthy").await;

    site.server.end().await;
}
