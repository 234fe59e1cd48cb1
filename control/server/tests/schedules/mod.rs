//! Tests schedules through the server's API.
//!
//! The tests' hosts never connect, so a job either fails at once or waits.

mod editing;
mod grants;
mod parameters;
mod retries;
mod searching;
mod turns;

use hearsay_testing::until_seen_async;
use serde_json::{Value, json};

use crate::access::TwoClusterServer;
use crate::secrets::database_contents;
use crate::support::{ApiClient, MockAgent, database, start_server};

/// A cron expression that is due every second.
const EVERY_SECOND: &str = "* * * * * *";
/// The body of a request that has none.
const NO_BODY: &Value = &Value::Null;

/// Returns a job that fails at once, because it does not wait for its hosts to connect.
fn job(on: &str) -> Value {
    json!({ "stage": [{ "on": on, "wait": "0s", "exec": { "command": ["true"] } }] })
}

/// Returns a schedule that runs `job` at the times of a cron expression, in UTC.
fn cron_schedule(name: &str, cron: &str, job: &Value) -> Value {
    json!({ "name": name, "cron": cron, "zone": "UTC", "job": job })
}

/// Sends a request, written as `METHOD PATH`, and asserts the status of the response. Returns the response's body.
async fn send(client: &ApiClient, request: &str, body: &Value, status: u16) -> Value {
    let (method, path) = request.split_once(' ').unwrap();
    let (actual_status, answer) = client.send(method, path, &[], body).await;
    assert_eq!(actual_status, status, "{request} {body}: {answer}");
    answer
}

/// Asserts that a request fails with `status`, and with a message that contains `detail`.
async fn assert_refused(client: &ApiClient, request: &str, body: &Value, status: u16, detail: &str) {
    let answer = send(client, request, body, status).await;
    assert!(
        answer["detail"].as_str().unwrap().contains(detail),
        "{request}: {answer}"
    );
}

/// Returns the events about schedules that the client may see, each as `WHO WHAT DETAIL`.
async fn schedule_events(client: &ApiClient) -> Vec<String> {
    let events = client.get("/api/events?kinds=all&limit=1000").await;
    let line = |event: &Value| {
        ["who", "what", "detail"]
            .map(|key| event[key].as_str().unwrap())
            .join(" ")
    };
    events
        .as_array()
        .unwrap()
        .iter()
        .map(line)
        .filter(|line| line.contains(" schedule."))
        .collect()
}

/// Waits until the server has skipped a run of the schedule `name`, with a message that contains `reason`.
async fn until_skipped(client: &ApiClient, name: &str, reason: &str) {
    let prefix = format!("server schedule.skipped {name}: ");
    let has_skip = |lines: &Vec<String>| {
        lines
            .iter()
            .any(|line| line.starts_with(&prefix) && line.contains(reason))
    };
    until_seen_async(reason, async || schedule_events(client).await, has_skip).await;
}

/// Runs a schedule once as `client`, and waits until its job has ended. Returns the job's author and hosts, separated
/// by spaces.
async fn run_to_end(world: &TwoClusterServer, client: &ApiClient, name: &str) -> String {
    let started = send(client, &format!("POST /api/schedules/{name}/run"), NO_BODY, 202).await;
    let job = world.admin.until_ended(started["job"].as_u64().unwrap()).await;
    let hosts = job["stages"][0]["tasks"]
        .as_array()
        .unwrap()
        .iter()
        .map(|task| &task["host"]);
    let names = std::iter::once(&job["author"]).chain(hosts);
    let names: Vec<&str> = names.map(|name| name.as_str().unwrap()).collect();
    names.join(" ")
}

#[tokio::test]
async fn a_run_has_the_present_hosts_and_rights_of_the_owner() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let olga = world.add_account("olga", json!({ "web": "operator" })).await;
    let paul = world.add_account("paul", json!({ "web": "operator" })).await;

    send(
        &olga,
        "POST /api/schedules",
        &json!({ "name": "a", "job": job("all") }),
        201,
    )
    .await;
    assert_eq!(run_to_end(&world, admin, "a").await, "olga h1");

    MockAgent::new(admin.join_token(json!({ "cluster": "web" })).await, "h3")
        .enrol()
        .await
        .unwrap();
    assert_eq!(run_to_end(&world, &paul, "a").await, "olga h1 h3");

    send(
        admin,
        "PATCH /api/accounts/olga",
        &json!({ "roles": { "db": "operator" } }),
        200,
    )
    .await;
    assert_refused(
        &paul,
        "POST /api/schedules/a/run",
        NO_BODY,
        403,
        "paul needs the role operator in the cluster db",
    )
    .await;
    assert_eq!(run_to_end(&world, &olga, "a").await, "olga h1 h2 h3");
    send(&paul, "GET /api/schedules/a", NO_BODY, 404).await;

    send(
        &olga,
        "POST /api/schedules?replace=true",
        &cron_schedule("a", EVERY_SECOND, &job("all")),
        200,
    )
    .await;
    send(
        admin,
        "PATCH /api/accounts/olga",
        &json!({ "roles": { "db": null, "web": "viewer" } }),
        200,
    )
    .await;
    until_skipped(admin, "a", "olga needs the role operator").await;
    send(admin, "DELETE /api/accounts/olga", NO_BODY, 204).await;
    until_skipped(admin, "a", "the owner olga was removed").await;

    // A new account with the same name does not become the owner.
    world.add_account("olga", json!({ "*": "operator" })).await;
    assert_refused(
        admin,
        "POST /api/schedules/a/run",
        NO_BODY,
        409,
        "the owner olga was removed",
    )
    .await;

    send(
        admin,
        "POST /api/schedules?replace=true",
        &json!({ "name": "a", "job": job("h2") }),
        200,
    )
    .await;
    assert_eq!(run_to_end(&world, admin, "a").await, "admin h2");
}

#[tokio::test]
async fn a_schedule_and_its_events_are_hidden_as_a_job_is() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let vera = world.add_account("vera", json!({ "web": "viewer" })).await;
    let olga = world.add_account("olga", json!({ "web": "operator" })).await;

    let exec = json!({ "script": "echo SCRIPT", "stdin": "SECRET", "env": { "A": "SECRET" } });
    let stages = json!([{ "on": "h1", "exec": exec }, { "on": "h1", "file": { "to": "/a", "content": "SECRET" } }]);
    let web = cron_schedule("web", "@yearly", &json!({ "stage": stages }));
    let saved = send(admin, "POST /api/schedules", &web, 201).await;
    let both = json!({ "name": "both", "job": job("all") });
    send(admin, "POST /api/schedules", &both, 201).await;

    let operator = olga.get("/api/schedules/web").await;
    let viewer = vera.get("/api/schedules/web").await;
    for (view, has_script) in [(saved, true), (operator, true), (viewer, false)] {
        let text = view.to_string();
        // U0VDUkVU is SECRET in base64.
        assert!(
            !text.contains("SECRET") && !text.contains("U0VDUkVU") && text.contains("SCRIPT") == has_script,
            "{text}"
        );
    }
    assert_eq!(vera.get("/api/schedules").await.as_array().unwrap().len(), 1);

    for request in ["POST /web/run", "POST /web/pause", "POST /web/resume", "DELETE /web"] {
        let request = request.replace(" /", " /api/schedules/");
        send(&vera, &request, NO_BODY, 403).await;
        assert_refused(
            &olga,
            &request.replace("web", "both"),
            NO_BODY,
            404,
            "there is no schedule both",
        )
        .await;
    }

    let new = json!({ "name": "new", "job": job("h1") });
    send(&vera, "POST /api/schedules", &new, 403).await;
    assert_refused(
        &olga,
        "POST /api/schedules?replace=true",
        &json!({ "name": "both", "job": job("h1") }),
        409,
        "taken",
    )
    .await;

    for _ in 0..2 {
        assert_eq!(
            send(&olga, "POST /api/schedules/web/pause", NO_BODY, 200).await["next"],
            json!([])
        );
    }
    let replacement = cron_schedule("web", "0  3 1 1 *", &job("h1"));
    let replaced = send(&olga, "POST /api/schedules?replace=true", &replacement, 200).await;
    assert_eq!(
        (&replaced["paused"], replaced["events"].as_array().unwrap().len()),
        (&json!(true), 3)
    );

    send(&olga, "POST /api/schedules/web/resume", NO_BODY, 200).await;
    send(&olga, "DELETE /api/schedules/web", NO_BODY, 204).await;
    send(admin, "DELETE /api/schedules/both", NO_BODY, 204).await;

    let expected = [
        "admin schedule.added web: runs at @yearly in UTC as admin",
        "olga schedule.paused web: paused",
        "olga schedule.changed web: runs at 0 3 1 1 * in UTC as olga",
        "olga schedule.resumed web: resumed",
        "olga schedule.removed web: removed",
    ];
    // The admin also sees the two events of the schedule `both`.
    assert_eq!(
        (schedule_events(&vera).await, schedule_events(admin).await.len()),
        (expected.map(str::to_owned).to_vec(), 7)
    );
}

#[tokio::test]
async fn a_run_does_not_overlap_and_a_key_means_one_run_of_one_schedule() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let waiting = json!({ "stage": [{ "on": "h1", "wait": "1h", "exec": { "command": ["true"] } }] });
    let run_with_key = async || {
        admin
            .send("POST", "/api/schedules/a/run", &["Idempotency-Key: k"], NO_BODY)
            .await
            .1
    };

    send(
        admin,
        "POST /api/schedules",
        &json!({ "name": "a", "job": waiting }),
        201,
    )
    .await;
    assert_eq!(
        run_with_key().await,
        json!({ "kind": "job", "job": 1, "replayed": false })
    );
    assert_eq!(
        run_with_key().await,
        json!({ "kind": "job", "job": 1, "replayed": true })
    );

    send(
        admin,
        "POST /api/schedules?replace=true",
        &cron_schedule("a", EVERY_SECOND, &waiting),
        200,
    )
    .await;
    until_skipped(admin, "a", "job 1 of an earlier run has not ended").await;
    send(admin, "POST /api/jobs/1/cancel", NO_BODY, 202).await;
    until_skipped(admin, "a", "job 2 of an earlier run has not ended").await;

    send(admin, "DELETE /api/schedules/a", NO_BODY, 204).await;
    let again = send(
        admin,
        "POST /api/schedules",
        &json!({ "name": "a", "job": waiting }),
        201,
    )
    .await;
    assert_eq!(
        (&again["last_skip"], again["events"].as_array().unwrap().len()),
        (NO_BODY, 1)
    );
    assert_eq!(
        run_with_key().await,
        json!({ "kind": "job", "job": 3, "replayed": false })
    );
    assert_eq!(admin.get("/api/jobs/2").await["state"], "RUNNING");
}

#[tokio::test]
async fn mistakes_are_refused_and_change_nothing() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    send(
        admin,
        "POST /api/schedules",
        &json!({ "name": "a", "job": job("h1") }),
        201,
    )
    .await;
    let before = admin.get("/api/schedules/a").await;

    let artifact = json!({ "stage": [{ "on": "h1", "file": { "to": "/a", "artifact": "0".repeat(64) } }] });
    for (body, status, detail) in [
        (json!({ "name": "a b", "job": job("h1") }), 400, "is not a name"),
        (json!({ "name": "a" }), 400, "exactly one of"),
        (
            json!({ "name": "a", "cron": "@daily", "job": job("h1") }),
            400,
            "needs `zone`",
        ),
        (cron_schedule("a", "0 0 30 2 *", &job("h1")), 400, "is never due"),
        (cron_schedule("a", "@daily", &job("h9")), 400, "there is no host h9"),
        (
            cron_schedule("a", "@daily", &json!({ "stage": [] })),
            400,
            "has no stage",
        ),
        (cron_schedule("a", "@daily", &artifact), 400, "has no artifact"),
        (
            json!({ "name": "a", "patch": { "on": "h1", "packages": ["-o"] } }),
            400,
            "`packages`",
        ),
        (
            json!({ "name": "a", "sync": { "on": "h1", "component": "web" } }),
            404,
            "no update of web",
        ),
    ] {
        assert_refused(admin, "POST /api/schedules?replace=true", &body, status, detail).await;
    }

    assert_refused(
        admin,
        "POST /api/schedules",
        &json!({ "name": "a", "job": job("h2") }),
        409,
        "--replace",
    )
    .await;
    assert_refused(admin, "POST /api/schedules/a/pause", NO_BODY, 409, "only on request").await;
    send(
        admin,
        "POST /api/schedules?replace=true&dry_run=true",
        &cron_schedule("a", "@daily", &job("h2")),
        200,
    )
    .await;
    assert_eq!(admin.get("/api/schedules/a").await, before);

    let patch = json!({ "name": "p", "cron": EVERY_SECOND, "zone": "UTC", "patch": { "on": "h1" } });
    let warning = &send(admin, "POST /api/schedules", &patch, 201).await["warning"];
    assert!(warning.as_str().unwrap().starts_with("not connected: h1"), "{warning}");
    until_skipped(admin, "p", "not connected: h1").await;
}

#[tokio::test]
async fn a_restart_reports_the_times_that_it_missed() {
    let TwoClusterServer { data, server, admin } = TwoClusterServer::new().await;

    send(
        &admin,
        "POST /api/schedules",
        &cron_schedule("a", EVERY_SECOND, &job("h1")),
        201,
    )
    .await;
    until_seen_async(
        "a run",
        async || admin.get("/api/schedules/a").await,
        |schedule| schedule["last_run"]["job"].is_u64(),
    )
    .await;

    server.end().await;
    // The schedule is due every second, so the server misses at least one run during this pause.
    tokio::time::sleep(std::time::Duration::from_millis(1100)).await;

    let server = start_server(data.path()).await;
    let admin = ApiClient { http: server.http(), ..admin };

    until_skipped(&admin, "a", "the server was stopped").await;
    let has_resumed = |lines: &Vec<String>| lines.last().unwrap().contains("schedule.started");
    until_seen_async("a later run", async || schedule_events(&admin).await, has_resumed).await;
}

#[tokio::test]
async fn saved_work_is_encrypted_and_without_its_key_the_runs_are_skipped() {
    let TwoClusterServer { data, server, admin } = TwoClusterServer::new().await;

    let job = json!({ "stage": [{ "on": "h1", "wait": "0s", "exec": { "script": "echo script-secret" } }] });
    send(
        &admin,
        "POST /api/schedules",
        &cron_schedule("a", EVERY_SECOND, &job),
        201,
    )
    .await;
    until_seen_async(
        "a run",
        async || admin.get("/api/schedules/a").await,
        |schedule| schedule["last_run"]["job"].is_u64(),
    )
    .await;

    let contents = database_contents(data.path(), database::url(data.path()));
    assert!(contents.contains(EVERY_SECOND) && !contents.contains("script-secret"));
    server.end().await;

    std::fs::remove_dir_all(data.path().join("database-keys")).unwrap();
    let server = start_server(data.path()).await;
    let admin = ApiClient { http: server.http(), ..admin };

    until_skipped(&admin, "a", "database-keys").await;
    assert_eq!(admin.get("/api/schedules").await[0]["name"], "a");

    send(
        &admin,
        "POST /api/schedules?replace=true",
        &json!({ "name": "a", "job": job }),
        200,
    )
    .await;
    assert_eq!(
        admin.get("/api/schedules/a").await["job"]["stages"][0]["options"]["script"],
        "echo script-secret"
    );
}

#[tokio::test]
async fn a_retry_is_a_run_of_its_schedule() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let waiting = json!({ "stage": [{ "on": "h1", "wait": "1h", "exec": { "command": ["true"] } }] });
    let cancel = async |job: u64| {
        send(admin, &format!("POST /api/jobs/{job}/cancel"), NO_BODY, 202).await;
        admin.until_ended(job).await;
    };

    send(
        admin,
        "POST /api/schedules",
        &json!({ "name": "a", "job": waiting }),
        201,
    )
    .await;

    send(admin, "POST /api/schedules/a/run", NO_BODY, 202).await;
    cancel(1).await;
    send(admin, "POST /api/schedules/a/run", NO_BODY, 202).await;
    assert_refused(
        admin,
        "POST /api/jobs/1/retry",
        NO_BODY,
        409,
        "job 2 of the same schedule has not ended",
    )
    .await;
    cancel(2).await;

    // Job 3 is a retry of the last run. Job 4 is a retry of an older run, and job 5 is a retry of job 4.
    send(admin, "POST /api/jobs/2/retry", NO_BODY, 202).await;
    assert_refused(
        admin,
        "POST /api/jobs/1/retry",
        NO_BODY,
        409,
        "job 3 of the same schedule has not ended",
    )
    .await;
    assert_eq!(admin.get("/api/schedules/a").await["last_run"]["job"], 3);
    cancel(3).await;
    send(admin, "POST /api/jobs/1/retry", NO_BODY, 202).await;
    cancel(4).await;
    send(admin, "POST /api/jobs/4/retry", NO_BODY, 202).await;
    assert_eq!(admin.get("/api/schedules/a").await["last_run"]["job"], 5);

    send(
        admin,
        "POST /api/schedules?replace=true",
        &cron_schedule("a", EVERY_SECOND, &waiting),
        200,
    )
    .await;
    until_skipped(admin, "a", "job 5 of an earlier run has not ended").await;
}
