//! Tests the search for jobs and schedules, and the pages of their lists.

use serde_json::{Value, json};

use super::{NO_BODY, assert_refused, job, run_to_end, send};
use crate::access::TwoClusterServer;
use crate::support::ApiClient;

/// Returns the field `key` of each row of a list.
async fn column(client: &ApiClient, path: &str, key: &str) -> Value {
    client
        .get(path)
        .await
        .as_array()
        .unwrap()
        .iter()
        .map(|row| row[key].clone())
        .collect()
}

#[tokio::test]
async fn a_search_finds_the_jobs_that_the_account_may_see() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let vera = world.add_account("vera", json!({ "web": "viewer" })).await;
    let submit = async |name: &str, on: &str| {
        let mut job = job(on);
        job["name"] = name.into();
        let id = send(admin, "POST /api/jobs", &job, 202).await["id"].as_u64().unwrap();
        admin.until_ended(id).await;
    };
    let found = async |client: &ApiClient, query: &str| column(client, &format!("/api/jobs?{query}"), "id").await;

    submit("Nightly Backup", "h1").await;
    submit("", "h1").await;
    assert_eq!(found(admin, "search=backup").await, json!([1]));
    submit("backup of\nÜbersicht 100%", "h2").await;
    submit("restore", "h1").await;

    for (query, expected) in [
        ("search=ACK", json!([3, 1])),
        ("search=backup+night", json!([1])),
        ("search=%C3%BCber", json!([3])),
        ("search=%25", json!([3])),
        ("search=_", json!([])),
        ("search=night+restore", json!([])),
        ("search=backup&limit=1", json!([3])),
        ("search=backup&after=3", json!([1])),
        ("search=backup&host=h1&state=failed", json!([1])),
        ("search=+", json!([4, 3, 2, 1])),
    ] {
        assert_eq!(found(admin, query).await, expected, "{query}");
    }
    assert_eq!(found(&vera, "search=backup").await, json!([1]));
    assert_refused(
        admin,
        &format!("GET /api/jobs?search={}", "x".repeat(300)),
        NO_BODY,
        400,
        "fewer words",
    )
    .await;

    send(admin, "DELETE /api/jobs/1", NO_BODY, 204).await;
    assert_eq!(found(admin, "search=backup").await, json!([3]));

    // The runs of a schedule include their retries.
    send(
        admin,
        "POST /api/schedules",
        &json!({ "name": "backup", "job": job("all") }),
        201,
    )
    .await;
    run_to_end(&world, admin, "backup").await;
    send(admin, "POST /api/jobs/5/retry", NO_BODY, 202).await;

    // Anybody who sees a run knows how its key begins, but a job with such a key is no run.
    let olga = world.add_account("olga", json!({ "web": "operator" })).await;
    let key = format!(
        "Idempotency-Key: {}x",
        admin.get("/api/jobs/5").await["request_key"].as_str().unwrap()
    );
    assert_eq!(olga.send("POST", "/api/jobs", &[&key], &job("h1")).await.1["id"], 7);
    admin.until_ended(7).await;
    send(&olga, "POST /api/jobs/7/retry", NO_BODY, 202).await;
    assert_eq!(found(admin, "schedule=backup").await, json!([6, 5]));
    assert_eq!(
        column(admin, "/api/schedules/backup/runs?after=6", "job").await,
        json!([5])
    );
}

#[tokio::test]
async fn schedules_come_in_pages_of_those_that_the_account_may_see() {
    let world = TwoClusterServer::new().await;
    let vera = world.add_account("vera", json!({ "web": "viewer" })).await;
    for (name, on) in [("a-Backup", "h1"), ("b", "h2"), ("c_backup", "h1"), ("d", "h1")] {
        send(
            &world.admin,
            "POST /api/schedules",
            &json!({ "name": name, "job": job(on) }),
            201,
        )
        .await;
    }

    for (query, expected) in [
        ("limit=2", json!(["a-Backup", "c_backup"])),
        ("limit=2&after=c_backup", json!(["d"])),
        ("search=BACK", json!(["a-Backup", "c_backup"])),
        ("search=_", json!(["c_backup"])),
        ("search=%25", json!([])),
        ("search=!", json!([])),
    ] {
        assert_eq!(
            column(&vera, &format!("/api/schedules?{query}"), "name").await,
            expected,
            "{query}"
        );
    }
}

#[tokio::test]
async fn a_summary_needs_the_right_to_view_its_whole_job() {
    let world = TwoClusterServer::new().await;
    let vera = world.add_account("vera", json!({ "web": "viewer" })).await;
    for (name, on) in [("only here", "h1"), ("everywhere", "all")] {
        let mut job = job(on);
        job["name"] = name.into();
        let id = send(&world.admin, "POST /api/jobs", &job, 202).await["id"]
            .as_u64()
            .unwrap();
        world.admin.until_ended(id).await;
    }

    let history = "/api/events?host=h1&summaries=true";
    assert_eq!(
        column(&world.admin, &format!("{history}&search=HERE"), "job").await,
        json!([1, 2])
    );
    assert_eq!(
        column(&world.admin, &format!("{history}&search=here&limit=1"), "job").await,
        json!([2])
    );
    assert_eq!(
        column(&vera, &format!("{history}&search=here"), "job").await,
        json!([1])
    );
    assert!(!vera.get(history).await.to_string().contains("everywhere"));

    assert!(
        !world
            .admin
            .get("/api/events?host=h1")
            .await
            .to_string()
            .contains("summary")
    );
    assert_refused(
        &vera,
        "GET /api/events?summaries=true",
        NO_BODY,
        400,
        "`host`, which is missing",
    )
    .await;
    assert_refused(
        &vera,
        "GET /api/events?search=x",
        NO_BODY,
        400,
        "`summaries`, which is missing",
    )
    .await;
}
