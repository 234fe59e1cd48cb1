//! Tests named secrets through the API: who may change them, and when a task gets which value.

use std::fs;

use hearsay_server::{Config, Server};
use serde_json::{Value, json};

use super::{connect_host, database_contents, next_order, status_and_detail, submit_with_key};
use crate::access::TwoClusterServer;
use crate::support::{AgentSession, ApiClient, config, database, start_server};

const NO_SECRET: &str = "there is no secret db: set it with `hearsay secret set db`";

async fn put_secret(client: &ApiClient, name: &str, body: Value) -> (u16, Value) {
    client.send("PUT", &format!("/api/secrets/{name}"), &[], &body).await
}

/// Sets the secret `db` for all clusters.
async fn set_value(client: &ApiClient, value: &str) {
    let (status, answer) = put_secret(client, "db", json!({ "value": value, "clusters": ["*"] })).await;
    assert!(status == 200 || status == 201, "{answer}");
}

/// Returns a job with `stages` stages, each of which gets the secret `db` as `PASSWORD`.
fn job_with_reference(on: &str, stages: usize) -> Value {
    let stage = json!({ "on": on, "exec": { "command": ["true"], "secrets": { "PASSWORD": "db" } } });
    json!({ "stage": vec![stage; stages] })
}

/// Waits for the next order, asserts that it has this value in the form that released agents know, and returns its
/// number.
async fn expect_value(session: &mut AgentSession, value: &str) -> u64 {
    let order = next_order(session).await;
    let expected = json!({ "exec": { "command": ["true"], "secret_env": { "PASSWORD": value } } });
    assert_eq!(serde_json::from_str::<Value>(&order.action).unwrap(), expected);
    order.number
}

#[tokio::test]
async fn each_task_gets_the_value_of_its_start_or_does_not_run() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let (_, mut session) = connect_host(&client).await;
    let job = job_with_reference("h1", 3);

    for path in ["/api/jobs", "/api/jobs?dry_run=true"] {
        let (status, answer) = client.send("POST", path, &[], &job).await;
        assert_eq!(
            (status, &answer["detail"]),
            (409, &json!(format!("stage 1: {NO_SECRET}")))
        );
    }

    set_value(&client, "first-value").await;
    assert_eq!(submit_with_key(&client, &job).await.0, 202);
    let first = expect_value(&mut session, "first-value").await;

    set_value(&client, "second-value").await;
    assert_eq!(submit_with_key(&client, &job).await.1["replayed"], true);
    session.succeed(first, 0).await;
    let second = expect_value(&mut session, "second-value").await;

    assert_eq!(status_and_detail(&client, "DELETE", "/api/secrets/db").await.0, 204);
    assert_eq!(submit_with_key(&client, &job).await.1["replayed"], true);
    session.succeed(second, 0).await;
    let ended = client.until_ended(1).await;
    let task = &ended["stages"][2]["tasks"][0];
    assert_eq!(
        (&ended["state"], &task["reason"], &task["order_number"]),
        (&json!("FAILED"), &json!(NO_SECRET), &Value::Null)
    );

    let refused = status_and_detail(&client, "POST", "/api/jobs/1/retry").await;
    assert_eq!(refused, (409, format!("stage 3: {NO_SECRET}")));
    set_value(&client, "third-value").await;
    assert_eq!(status_and_detail(&client, "POST", "/api/jobs/1/retry").await.0, 202);
    expect_value(&mut session, "third-value").await;

    let history = client.get("/api/events?kinds=all").await;
    let line = |event: &Value| format!("{} {} {}", event["who"], event["what"], event["detail"]).replace('"', "");
    let mut lines: Vec<String> = history.as_array().unwrap().iter().map(line).collect();
    lines.retain(|line| line.contains(" secret."));
    let set = "admin secret.set db for all clusters";
    assert_eq!(lines, [set, set, "admin secret.removed db", set]);

    let mut visible = database_contents(data.path(), database::url(data.path()));
    for path in ["/api/secrets", "/api/jobs/1", "/api/jobs/2", "/api/events?kinds=all"] {
        visible += &client.get(path).await.to_string();
    }
    for value in ["first-value", "second-value", "third-value"] {
        assert!(!visible.contains(value), "{value}");
    }

    server.end().await;
}

#[tokio::test]
async fn an_order_that_is_sent_again_is_checked_again() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let (mut agent, mut session) = connect_host(&client).await;
    set_value(&client, "first-value").await;
    assert_eq!(submit_with_key(&client, &job_with_reference("h1", 1)).await.0, 202);
    expect_value(&mut session, "first-value").await;
    server.end().await;

    // After each restart, the agent reports that no order has reached it.
    let server = start_server(data.path()).await;
    let client = ApiClient { http: server.http(), ..client };
    agent.token.server = server.agents().to_owned();
    expect_value(&mut agent.open_session(0, &[]).await.unwrap(), "first-value").await;
    server.end().await;

    let server = start_server(data.path()).await;
    let client = ApiClient { http: server.http(), ..client };
    agent.token.server = server.agents().to_owned();
    let elsewhere = json!({ "value": "first-value", "clusters": ["lab"] });
    assert_eq!(put_secret(&client, "db", elsewhere).await.0, 200);

    let _session = agent.open_session(0, &[]).await.unwrap();
    let reason = client.until_ended(1).await["stages"][0]["tasks"][0]["reason"].to_string();
    assert!(reason.contains("the secret db is not for the cluster"), "{reason}");

    server.end().await;
}

#[tokio::test]
async fn a_batch_stops_when_its_secret_is_removed() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let (_, mut session) = connect_host(&client).await;
    let options = json!({ "secrets": { "PASSWORD": "db" } });
    let batch = json!({ "on": "h1", "command": ["true"], "count": 1000, "options": options });
    assert_eq!(
        client.send("POST", "/api/batches", &[], &batch).await.1["detail"],
        NO_SECRET
    );

    set_value(&client, "first-value").await;
    assert_eq!(client.send("POST", "/api/batches", &[], &batch).await.0, 202);
    let order = next_order(&mut session).await;
    assert!(order.action.contains(r#""secret_env":{"PASSWORD":"first-value"}"#));

    assert_eq!(status_and_detail(&client, "DELETE", "/api/secrets/db").await.0, 204);
    session.succeed(order.number, 0).await;
    client.until_ended(1).await;
    let ended = client.get("/api/batches/1").await;
    assert_eq!(
        ["state", "reason", "successful", "canceled"].map(|key| ended[key].clone()),
        [json!("FAILED"), json!(NO_SECRET), json!(1), json!(999)]
    );

    let retry = async || status_and_detail(&client, "POST", "/api/batches/1/retry").await;
    assert_eq!(retry().await, (409, NO_SECRET.to_owned()));
    set_value(&client, "second-value").await;
    assert_eq!(retry().await.0, 202);
    assert!(next_order(&mut session).await.action.contains("second-value"));

    server.end().await;
}

#[tokio::test]
async fn a_secret_belongs_to_its_clusters() {
    let world = TwoClusterServer::new().await;
    let vera = world.add_account("vera", json!({ "*": "viewer" })).await;
    let olga = world.add_account("olga", json!({ "web": "operator" })).await;
    let adam = world.add_account("adam", json!({ "web": "admin" })).await;
    let admin = &world.admin;

    for (client, name, clusters, status) in [
        (admin, "db", json!(["db"]), 201),
        (admin, "both", json!(["web", "db"]), 201),
        (&olga, "web", json!(["web"]), 403),
        (&adam, "web", Value::Null, 400),
        (&adam, "web", json!(["*"]), 403),
        (&adam, "web", json!(["web"]), 201),
        (&adam, "web", Value::Null, 200),
        (&adam, "web", json!(["web", "db"]), 403),
        (&adam, "db", json!(["web"]), 403),
        (&adam, "both", Value::Null, 403),
    ] {
        let (actual, answer) = put_secret(client, name, json!({ "value": "a-value", "clusters": clusters })).await;
        assert_eq!(actual, status, "{name} {clusters}: {answer}");
    }

    let listed = olga.get("/api/secrets").await;
    let summary = |row: &Value| json!([row["name"], row["clusters"], row["updated_by"]]);
    assert_eq!(
        listed.as_array().unwrap().iter().map(summary).collect::<Value>(),
        json!([["both", ["db", "web"], "admin"], ["web", ["web"], "adam"]])
    );
    assert_eq!(vera.get("/api/secrets").await, json!([]));

    for (client, on, status) in [(&olga, "h1", 409), (admin, "all", 409), (admin, "h2", 202)] {
        let (actual, answer) = client.send("POST", "/api/jobs", &[], &job_with_reference(on, 1)).await;
        let is_explained = answer.to_string().contains("the secret db is not for the cluster web");
        assert_eq!((actual, is_explained), (status, status == 409), "{answer}");
    }

    for (client, name, status) in [
        (&adam, "db", 404),
        (&adam, "both", 403),
        (&olga, "web", 403),
        (&adam, "web", 204),
        (&adam, "web", 404),
    ] {
        let path = format!("/api/secrets/{name}");
        assert_eq!(status_and_detail(client, "DELETE", &path).await.0, status, "{name}");
    }

    world.server.end().await;
}

#[tokio::test]
async fn a_bad_value_is_refused_without_being_quoted() {
    let TwoClusterServer { data: _data, server, admin } = TwoClusterServer::new().await;

    for (name, body, field) in [
        ("db", json!({ "value": " \n" }), "value"),
        ("db", json!({ "value": "4711\0" }), "value"),
        ("db", json!({ "value": 4711 }), "value"),
        ("db", json!({ "value": "4711".repeat(16_385) }), "value"),
        ("db", json!({ "value": "4711", "clusters": [] }), "clusters"),
        ("db", json!({ "value": "4711", "clusters": ["a b"] }), "clusters"),
        ("-db", json!({ "value": "4711" }), "name"),
    ] {
        let (status, answer) = put_secret(&admin, name, body).await;
        assert_eq!((status, &answer["field"]), (400, &json!(field)), "{answer}");
        assert!(!answer.to_string().contains("4711"), "{answer}");
    }

    // Each of these values is valid, but together they exceed what a command's variables may have.
    set_value(&admin, &"4711".repeat(16_384)).await;
    let mut job = job_with_reference("h1", 1);
    job["stage"][0]["exec"]["secrets"]["AGAIN"] = json!("db");
    let (status, answer) = admin.send("POST", "/api/jobs", &[], &job).await;
    assert!(
        status == 409 && answer.to_string().contains("variables and secrets"),
        "{answer}"
    );

    server.end().await;
}

#[tokio::test]
async fn a_secret_without_its_key_is_named_and_can_be_set_again_or_erased() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let (mut agent, _) = connect_host(&client).await;
    set_value(&client, "first-value").await;
    assert_eq!(put_secret(&client, "other", json!({ "value": "x" })).await.0, 201);
    server.end().await;

    fs::rename(data.path().join("database-keys"), data.path().join("aside")).unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient { http: server.http(), ..client };

    assert_eq!(client.get("/api/secrets").await[0]["readable"], false);
    let (status, answer) = submit_with_key(&client, &job_with_reference("h1", 1)).await;
    assert!(
        status == 409 && answer.to_string().contains("cannot decrypt the secret db"),
        "{answer}"
    );

    set_value(&client, "second-value").await;
    server.end().await;

    let erasing = Config { erase_unreadable: true, ..config(data.path()) };
    let server = Server::start(erasing).await.unwrap();
    let client = ApiClient { http: server.http(), ..client };

    assert_eq!(client.get("/api/secrets").await.as_array().unwrap().len(), 1);
    let history = client.get("/api/events?kinds=all").await.to_string();
    assert!(history.contains("for lack of their key: secret other\""), "{history}");

    agent.token.server = server.agents().to_owned();
    let mut session = agent.open_session(0, &[]).await.unwrap();
    assert_eq!(submit_with_key(&client, &job_with_reference("h1", 1)).await.0, 202);
    expect_value(&mut session, "second-value").await;

    server.end().await;
}
