//! Tests that a requested run waits for the earlier runs of its schedule.

use serde_json::{Value, json};

use super::{EVERY_SECOND, NO_BODY, assert_refused, send, until_skipped};
use crate::access::TwoClusterServer;
use crate::support::{ApiClient, start_server};

const RUN: &str = "POST /api/schedules/unlock/run";

/// Saves a job that stays open until it is cancelled, and returns the client of an account that may only run it.
async fn help_desk(world: &TwoClusterServer) -> ApiClient {
    let job = json!({
        "description": "Unlocks {{user}}.",
        "parameters": { "user": { "pattern": "[a-z]+", "default": "guest" }, "reason": "none" },
        "parameter_order": ["user", "gone"],
        "stage": [{ "on": "h1", "wait": "1h", "exec": { "command": ["unlock", "{{user}}"] } }],
    });
    let schedule = json!({ "name": "unlock", "job": job });
    send(&world.admin, "POST /api/schedules", &schedule, 201).await;

    let desk = world.add_account("desk", json!({})).await;
    send(&world.admin, "PUT /api/schedules/unlock/grants/desk", NO_BODY, 204).await;
    desk
}

async fn state_and_reason(client: &ApiClient, job: u64) -> Value {
    let job = client.get(&format!("/api/jobs/{job}")).await;
    json!([job["state"], job["reason"]])
}

#[tokio::test]
async fn runs_wait_their_turn_across_a_restart_and_a_cancellation() {
    let world = TwoClusterServer::new().await;
    let desk = help_desk(&world).await;
    for user in ["ann", "bob", "cem"] {
        send(&desk, RUN, &json!({ "values": { "user": user } }), 202).await;
    }
    assert_eq!(state_and_reason(&desk, 3).await, json!(["PENDING", "waits for job 2"]));

    let TwoClusterServer { data, server, admin } = world;
    server.end().await;
    let server = start_server(data.path()).await;
    let admin = ApiClient { http: server.http(), ..admin };
    let desk = ApiClient { http: server.http(), ..desk };
    assert_eq!(state_and_reason(&desk, 2).await, json!(["PENDING", "waits for job 1"]));

    // Waiting gives the account no further right, and a gap in the line lets nobody overtake.
    send(&desk, "POST /api/jobs/1/cancel", NO_BODY, 403).await;
    send(&admin, "POST /api/jobs/2/cancel", NO_BODY, 202).await;
    assert_eq!(state_and_reason(&desk, 3).await, json!(["PENDING", "waits for job 1"]));

    send(&admin, "POST /api/jobs/1/cancel", NO_BODY, 202).await;
    assert_eq!(state_and_reason(&desk, 3).await, json!(["RUNNING", null]));
    let job = admin.get("/api/jobs/3").await;
    assert_eq!([&job["author"], &job["started_by"]], ["admin", "desk"]);
    assert_eq!(job["stages"][0]["action"]["exec"]["command"], json!(["unlock", "cem"]));
}

#[tokio::test]
async fn the_line_is_bounded_and_due_times_do_not_join_it() {
    let world = TwoClusterServer::new().await;
    let (admin, desk) = (&world.admin, help_desk(&world).await);
    for _ in 0..20 {
        send(&desk, RUN, NO_BODY, 202).await;
    }
    assert_refused(&desk, RUN, NO_BODY, 409, "20 runs have not ended").await;

    send(admin, "POST /api/jobs/20/cancel", NO_BODY, 202).await;
    let times = json!({ "cron": EVERY_SECOND, "zone": "UTC" });
    send(admin, "PATCH /api/schedules/unlock", &times, 200).await;
    until_skipped(admin, "unlock", "job 1 of an earlier run has not ended").await;
    assert_eq!(send(&desk, RUN, NO_BODY, 202).await["job"], 21);
}

#[tokio::test]
async fn the_help_desk_reads_what_it_runs_and_where() {
    let world = TwoClusterServer::new().await;
    let shown = help_desk(&world).await.get("/api/schedules/unlock").await;

    assert_eq!(shown["description"], "Unlocks {{user}}.");
    assert_eq!(shown["hosts"], json!(["h1"]));
    assert_eq!(
        [0, 1].map(|index| &shown["parameters"][index]["name"]),
        ["user", "reason"]
    );
}
