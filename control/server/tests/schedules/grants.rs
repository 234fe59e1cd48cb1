//! Tests what a *grantee* can do: an account that has been allowed to run one schedule, and that has no role.

use serde_json::{Value, json};

use super::{NO_BODY, assert_refused, job, schedule_events, send};
use crate::access::TwoClusterServer;
use crate::support::ApiClient;

/// Every text that a grantee must not see begins with this.
const HIDDEN: &str = "hidden";

/// Starts a server on which the account `desk` may run the schedule `restart`, and returns that account's client.
///
/// Job 1 is an ordinary job, job 2 a run of the schedule `hidden-other`, and job 3 a run of `restart`.
async fn help_desk() -> (TwoClusterServer, ApiClient) {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let desk = world.add_account("desk", json!({})).await;
    world.add_account("hidden-account", json!({ "web": "operator" })).await;
    send(
        admin,
        "PUT /api/secrets/hidden-name",
        &json!({ "value": "hidden-value", "clusters": ["*"] }),
        201,
    )
    .await;

    let restart = json!({
        "parameters": { "service": { "choices": ["nginx", "redis"] }, "password": {} },
        "stage": [
            { "on": "h1", "wait": "0s", "exec": { "shell": "hidden-command {{service}}", "cwd": "/hidden-folder" } },
            { "on": "h1", "exec": { "script": "hidden-script", "env": { "hidden_variable": "{{password}}" } } },
            { "on": "h1", "file": { "to": "/hidden-path", "content": "hidden-content" } },
        ],
    });
    let values = json!({ "password": "hidden-password" });
    send(
        admin,
        "POST /api/schedules",
        &json!({ "name": "restart", "job": restart, "values": values }),
        201,
    )
    .await;
    send(
        admin,
        "POST /api/schedules",
        &json!({ "name": "hidden-other", "job": job("h1") }),
        201,
    )
    .await;
    send(admin, "PUT /api/schedules/restart/grants/desk", NO_BODY, 204).await;

    let mut ordinary = job("h1");
    ordinary["name"] = "hidden-job".into();
    send(admin, "POST /api/jobs", &ordinary, 202).await;
    send(admin, "POST /api/schedules/hidden-other/run", NO_BODY, 202).await;
    send(
        &desk,
        "POST /api/schedules/restart/run",
        &json!({ "values": { "service": "redis" } }),
        202,
    )
    .await;
    for job in 1..=3 {
        admin.until_ended(job).await;
    }
    (world, desk)
}

/// Returns the paths that a path of the OpenAPI document has with the names and numbers of everything that exists.
fn concrete_paths(pattern: &str) -> Vec<String> {
    let mut paths = vec![String::new()];
    for segment in pattern.split('/').skip(1) {
        let values = match segment {
            "{id}" | "{event}" => vec!["1", "2", "3"],
            "{name}" => vec!["restart", "hidden-other", "hidden-name", "h1", "admin", "desk"],
            "{account}" => vec!["desk", "admin"],
            "{cluster}" => vec!["web"],
            "{sha256}" => vec!["e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"],
            _ if segment.starts_with('{') => vec!["1"],
            _ => vec![segment],
        };
        let extended = |path: &String| Vec::from_iter(values.iter().map(|value| format!("{path}/{value}")));
        paths = paths.iter().flat_map(extended).collect();
    }
    paths
}

/// The responses that reveal nothing.
const EMPTY_RESPONSES: [&str; 4] = [
    "[]",
    "{}",
    r#"{"job":null}"#,
    r#"{"drifted":[],"behind":[],"problems":[]}"#,
];

/// Returns bodies of which at least one is valid for each route that changes something.
fn bodies() -> Vec<Value> {
    vec![
        Value::Null,
        json!({}),
        job("h1"),
        json!({ "name": "mine", "job": job("h1") }),
        json!({ "name": "restart", "job": job("h1") }),
        json!({ "name": "mine", "roles": { "*": "admin" } }),
        json!({ "roles": { "*": "admin" } }),
        json!({ "owner": "desk" }),
        json!({ "labels": { "a": "b" } }),
        json!({ "cluster": "db" }),
        json!({ "value": "a new value", "clusters": ["web"] }),
        json!({ "valid": "1h", "account": "admin" }),
        json!({ "on": "h1" }),
        json!({ "on": "h1", "name": "app", "version": "1", "kind": "container", "image": "app:1" }),
        json!({ "name": "mine", "url": "http://127.0.0.1:9/" }),
        json!({ "question": "why?", "job": 3 }),
    ]
}

#[tokio::test]
async fn a_grantee_gets_nothing_else_from_any_route() {
    let (world, desk) = help_desk().await;
    let document = desk.get("/api/openapi.json").await;
    let events_before = world.admin.get("/api/events?kinds=all&limit=1000").await;

    let mut successes = Vec::new();
    let mut request_count = 0;
    for (pattern, operations) in document["paths"].as_object().unwrap() {
        // These describe the API, or start and end the login that this test needs.
        if ["/api/openapi.json", "/api/login", "/api/logout"].contains(&pattern.as_str()) {
            continue;
        }

        for method in operations
            .as_object()
            .unwrap()
            .keys()
            .map(|method| method.to_uppercase())
        {
            let bodies = if method == "GET" || method == "DELETE" {
                vec![Value::Null]
            } else {
                bodies()
            };
            for path in concrete_paths(pattern) {
                for body in &bodies {
                    let (status, text) = desk.send_for_text(&method, &path, &[], body).await;
                    request_count += 1;
                    let is_empty = EMPTY_RESPONSES.contains(&text.as_str());

                    // A refusal may repeat the name that the request has, and one key of a stage has the same word.
                    let shown = path.split('/').fold(text, |text, segment| text.replace(segment, ""));
                    let shown = shown.replace("output_hidden", "");
                    assert!(!shown.contains(HIDDEN), "{method} {path} {body}: {shown}");
                    // This server has no language model, so it answers a question with status 501.
                    assert!(
                        status < 500 || status == 501,
                        "{method} {path} {body}: {status} {shown}"
                    );

                    if status < 300 && !is_empty {
                        successes.push(format!("{method} {path}"));
                    }
                }
            }
        }
    }

    successes.dedup();
    let expected = [
        "GET /api/accounts",
        "PATCH /api/accounts/desk",
        // These are the events about the runs of its schedule.
        "GET /api/events",
        "GET /api/jobs",
        "GET /api/jobs/3",
        "GET /api/jobs/3/log",
        "GET /api/jobs/3/stream",
        // It counts the hosts that the account sees, which are none.
        "GET /api/patches/pending",
        "GET /api/schedules",
        "GET /api/schedules/restart",
        "GET /api/schedules/restart/runs",
        // The names and settings of stacks are open to every account. Their scripts are not.
        "GET /api/stacks",
        "GET /api/tokens",
        "GET /api/whoami",
        "GET /healthz",
    ];
    assert_eq!(successes, expected, "{request_count} requests");

    // The history would show any change. The only one is the account's empty change of itself.
    let events_after = world.admin.get("/api/events?kinds=all&limit=1000").await;
    let is_new = |event: &&Value| !events_before.as_array().unwrap().contains(event);
    for event in events_after.as_array().unwrap().iter().filter(is_new) {
        // The test's hosts are not connected, which the server reports if the requests take more than a minute.
        if event["what"] == "host.lost" {
            continue;
        }
        assert_eq!(
            (&event["who"], &event["what"]),
            (&json!("desk"), &json!("account.changed")),
            "{event}"
        );
    }
    assert_eq!(desk.get("/api/whoami").await["roles"], json!({}));
    assert_eq!(world.admin.get("/api/jobs").await.as_array().unwrap().len(), 3);
}

#[tokio::test]
async fn the_history_names_the_grantee_and_its_values() {
    let (world, desk) = help_desk().await;

    let job = world.admin.get("/api/jobs/3").await;
    assert_eq!(
        ["author", "schedule", "started_by"].map(|key| &job[key]),
        ["admin", "restart", "desk"]
    );
    assert_eq!(job["stages"][0]["action"]["exec"]["command"][2], "hidden-command redis");
    assert_eq!(
        schedule_events(&desk).await,
        ["desk schedule.started restart: started job 3 with service=redis"]
    );

    let listed = desk.get("/api/jobs?schedule=restart").await;
    assert_eq!((listed.as_array().unwrap().len(), &listed[0]["id"]), (1, &json!(3)));
    let by_path = "/api/jobs?schedule=restart&search=hidden-path";
    assert_eq!(desk.get(by_path).await, json!([]));
    assert_eq!(world.admin.get(by_path).await[0]["id"], 3);
    assert_refused(
        &desk,
        "GET /api/jobs?schedule=hidden-other",
        NO_BODY,
        404,
        "no schedule",
    )
    .await;

    // The saved password is a part of the work. An operator may replace it for one run, and the history hides it.
    let other_password = json!({ "values": { "service": "nginx", "password": "other" } });
    assert_refused(
        &desk,
        "POST /api/schedules/restart/run",
        &other_password,
        403,
        "only an operator",
    )
    .await;
    send(&world.admin, "POST /api/schedules/restart/run", &other_password, 202).await;
    let runs = desk.get("/api/schedules/restart/runs").await;
    assert_eq!(runs[0]["detail"], "started job 4 with password=***, service=nginx");
    assert_eq!([&runs[1]["started_by"], &runs[1]["state"]], ["desk", "FAILED"]);
}

#[tokio::test]
async fn a_grant_needs_an_admin_and_ends_with_its_account_or_schedule() {
    let (world, desk) = help_desk().await;
    let admin = &world.admin;
    let grant = "PUT /api/schedules/restart/grants/desk";
    let revoke = "DELETE /api/schedules/restart/grants/desk";

    let olga = world.add_account("olga", json!({ "*": "operator" })).await;
    assert_refused(&olga, grant, NO_BODY, 403, "needs the role admin").await;
    assert_refused(
        admin,
        "PUT /api/schedules/restart/grants/dsek",
        NO_BODY,
        404,
        "no account dsek",
    )
    .await;

    send(admin, grant, NO_BODY, 204).await;
    send(admin, revoke, NO_BODY, 204).await;
    assert_refused(admin, revoke, NO_BODY, 404, "no grantee").await;
    for request in [
        "GET /api/jobs/3",
        "GET /api/schedules/restart",
        "POST /api/schedules/restart/run",
    ] {
        send(&desk, request, NO_BODY, 404).await;
    }

    // A new account of the same name is somebody else.
    send(admin, grant, NO_BODY, 204).await;
    send(admin, "DELETE /api/accounts/desk", NO_BODY, 204).await;
    let desk = world.add_account("desk", json!({})).await;
    send(&desk, "GET /api/jobs/3", NO_BODY, 404).await;

    // A grant does not open the runs that the schedule had in another cluster.
    send(admin, grant, NO_BODY, 204).await;
    send(&desk, "GET /api/jobs/3", NO_BODY, 200).await;
    send(admin, "PATCH /api/schedules/restart", &json!({ "on": "h2" }), 200).await;
    send(&desk, "GET /api/jobs/3", NO_BODY, 404).await;

    // A new schedule of the same name has no grantees.
    send(admin, "DELETE /api/schedules/restart", NO_BODY, 204).await;
    send(
        admin,
        "POST /api/schedules",
        &json!({ "name": "restart", "job": job("h1") }),
        201,
    )
    .await;
    assert_eq!(desk.get("/api/schedules").await, json!([]));
}
