//! Tests that the server stores a service, its settings and its artifacts across a restart, in SQLite or PostgreSQL.
//! The test plays the host's agent, so no Redis really runs.

use hearsay_control::session::{FromHost, ToHost};
use serde_json::{Value, json};

use crate::support::{AgentSession, ApiClient, MockAgent, start_server};

/// The API path of the service `cache` in the cluster `web`.
const SERVICE_PATH: &str = "/api/services/web/cache";

/// Starts an operation on a service with this request, and reports success for each of its stages. Asserts that the
/// operation succeeds.
async fn run_operation(client: &ApiClient, session: &mut AgentSession, method: &str, path: &str, body: Value) {
    // The empty list means that the request has no additional headers.
    let (status, operation) = client.send(method, path, &[], &body).await;
    assert_eq!(status, 202, "{operation}");
    let id = operation["id"].as_u64().unwrap();

    let job = client.get(&format!("/api/jobs/{id}")).await;
    for _ in job["stages"].as_array().unwrap() {
        let order = loop {
            if let ToHost::Order(order) = session.receive().await.unwrap() {
                break order;
            }
        };
        session.succeed(order.number, 0).await;
    }

    client.until_ended(id).await;
    assert_eq!(
        client.get(&format!("/api/service-operations/{id}")).await["state"],
        "SUCCESSFUL"
    );
}

#[tokio::test]
async fn a_service_outlasts_the_server_and_keeps_its_artifacts() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let agent = MockAgent::new(client.join_token(json!({ "cluster": "web" })).await, "h1");
    agent.enrol().await.unwrap();
    let last_accepted_order = 0;
    let mut session = agent.open_session(last_accepted_order, &[]).await.unwrap();

    let new_service = json!({ "name": "cache", "stack": "redis", "on": "h1", "settings": { "port": 7000 } });
    let (status, problem) = client.send("POST", "/api/services", &[], &new_service).await;
    assert!(
        status == 400 && problem["detail"].as_str().unwrap().contains("address of h1 is unknown"),
        "{problem}"
    );

    let labels = json!({ "labels": { "address": "db.example.org" } });
    client.send("PATCH", "/api/hosts/h1", &[], &labels).await;
    // With the fact `stacks`, the agent says that it supports services.
    session.send(FromHost::Facts(json!({ "stacks": 1 }).to_string())).await;
    while client.get("/api/hosts/h1").await["facts"]["stacks"] != 1 {}

    run_operation(&client, &mut session, "POST", "/api/services", new_service).await;
    let settings_path = format!("{SERVICE_PATH}/settings");
    let (status, problem) = client
        .send("PUT", &settings_path, &[], &json!({ "settings": { "port": true } }))
        .await;
    assert_eq!((status, &problem["field"]), (400, &json!("settings")));
    let reset_port = json!({ "settings": { "port": null } });
    run_operation(&client, &mut session, "PUT", &settings_path, reset_port).await;
    assert_eq!(
        client.get(&format!("{settings_path}?version=1")).await["settings"]["port"],
        7000
    );
    // The history lists the newest operation first, so `after=2` gives those with a number below 2.
    assert_eq!(
        client.get(&format!("{SERVICE_PATH}/history?after=2")).await[0]["kind"],
        "add"
    );

    let stacks = client.get("/api/stacks").await;
    let stacks = stacks.as_array().unwrap();
    let redis = stacks.iter().rfind(|stack| stack["name"] == "redis").unwrap();
    let artifact = format!("/api/artifacts/{}", redis["artifact"].as_str().unwrap());
    assert_eq!(client.send("DELETE", &artifact, &[], &Value::Null).await.0, 409);

    let (_, metrics) = client.send_for_text("GET", "/metrics", &[], &Value::Null).await;
    assert!(metrics.contains(r#"_member_healthy{cluster="web",service="cache",role="primary",host="h1"} 0"#));
    assert!(client.get("/api/events").await.to_string().contains("service.ended"));

    server.end().await;

    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    // The null value has reset the port to the stack's default.
    assert_eq!(client.get(&settings_path).await["settings"]["port"], 6379);

    // h1 has not reconnected. `skip_absent` leaves it out, where it would otherwise prevent the removal.
    let (status, removal) = client
        .send(
            "POST",
            &format!("{SERVICE_PATH}/remove"),
            &[],
            &json!({ "skip_absent": true }),
        )
        .await;
    assert_eq!(
        (status, &removal["state"], &removal["skipped"]),
        (202, &json!("SUCCESSFUL"), &json!(["h1"]))
    );
    assert_eq!(client.get("/api/services").await, json!([]));
    assert_eq!(client.send("DELETE", &artifact, &[], &Value::Null).await.0, 204);

    server.end().await;
}
