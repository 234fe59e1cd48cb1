//! Tests batches through the server's API: their state across restarts, access rights, lists of items, and removal.

use std::path::Path;

use hearsay_control::model::digest::Digest;
use hearsay_control::session::{Order, ToHost};
use hearsay_testing::until_async;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::support::{AgentSession, ApiClient, MockAgent, start_server};

/// The body of a request that has none.
const NO_BODY: &Value = &Value::Null;

/// Enrols a host, without opening a session.
pub(crate) async fn enrol_host(admin: &ApiClient, name: &str, cluster: &str) -> MockAgent {
    let agent = MockAgent::new(admin.join_token(json!({ "cluster": cluster })).await, name);
    agent.enrol().await.unwrap();
    agent
}

/// Adds an account, and logs in to it.
async fn add_account(admin: &ApiClient, name: &str, roles: Value) -> ApiClient {
    let body = json!({ "name": name, "password": "a long password", "roles": roles });
    assert_eq!(admin.send("POST", "/api/accounts", &[], &body).await.0, 201);
    admin.log_in(name, "a long password").await
}

/// Uploads an artifact, and returns its SHA-256.
pub(crate) async fn upload_artifact(client: &ApiClient, content: &[u8]) -> String {
    let name = Digest::from(<[u8; 32]>::from(Sha256::digest(content))).to_string();
    let response = client
        .send_bytes("PUT", &format!("/api/artifacts/{name}"), content)
        .await;
    assert_eq!(response.status, 201, "{response:?}");
    name
}

/// Waits for the next order, skipping other messages. Returns the order's number and its item.
pub(crate) async fn next_item(session: &mut AgentSession) -> (u64, String) {
    loop {
        if let ToHost::Order(Order { number, action, .. }) = session.receive().await.unwrap() {
            let action: Value = serde_json::from_str(&action).unwrap();
            // The command is `env HEARSAY_ITEM=… echo ITEM`, so the item is its fourth word.
            return (number, action["exec"]["command"][3].as_str().unwrap().to_owned());
        }
    }
}

/// Returns the field `key` of each object in a JSON array.
fn field_values(list: &Value, key: &str) -> Value {
    list.as_array().unwrap().iter().map(|row| row[key].clone()).collect()
}

/// Returns whether the data folder has the log of any job.
fn has_logs(data: &Path) -> bool {
    data.join("logs").read_dir().unwrap().next().is_some()
}

#[tokio::test]
async fn a_route_without_a_dry_run_refuses_one() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    enrol_host(&client, "h1", "web").await;

    let batch = json!({ "on": "all", "command": ["true"], "count": 1 });
    for (method, path) in [
        ("POST", "/api/batches?dry_run=true"),
        ("DELETE", "/api/hosts/h1?dry_run"),
    ] {
        let (status, refusal) = client.send(method, path, &[], &batch).await;
        assert_eq!((status, &refusal["field"]), (400, &json!("dry_run")), "{path}");
    }

    assert_eq!(
        client.send("POST", "/api/batches?dry_run=false", &[], &batch).await.1["id"],
        1
    );
    server.end().await;
}

#[tokio::test]
async fn a_batch_outlives_a_restart_is_retried_and_removed() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let mut agent = enrol_host(&client, "h1", "web").await;
    let mut session = agent.open_session(0, &[]).await.unwrap();

    let body = json!({"on": "all", "command": ["echo", "{}"], "items": ["a b", "c", "d"]});
    let key = ["Idempotency-Key: k"];
    let (status, batch) = client.send("POST", "/api/batches", &key, &body).await;
    assert_eq!(
        (status, &batch["id"], &batch["pending"], &batch["running"]),
        (202, &json!(1), &json!(2), &json!(1))
    );

    assert_eq!(next_item(&mut session).await, (1, "a b".to_owned()));
    session.fail(1, "no luck").await;
    assert_eq!(next_item(&mut session).await, (2, "c".to_owned()));
    server.end().await;

    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    agent.token = client.join_token(json!({})).await;
    let mut session = agent.open_session(2, &[2]).await.unwrap();
    assert_eq!(
        client.send("POST", "/api/batches", &key, &body).await.1["replayed"],
        true
    );

    session.succeed(2, 2).await;
    session.send_log(2, 0, "C\n").await;
    assert_eq!(next_item(&mut session).await, (3, "d".to_owned()));
    let page = client.get("/api/batches/1/output").await;
    assert_eq!(
        (field_values(&page["parts"], "text"), &page["next"]["number"]),
        (json!(["", "C\n"]), &json!(2))
    );

    // This log begins at offset 5, so its first five bytes count as lost.
    session.send_log(3, 5, "D\n").await;
    session.succeed(3, 7).await;
    until_async("the failure", async || {
        client.get("/api/batches/1").await["state"] == "FAILED"
    })
    .await;
    assert_eq!(
        field_values(&client.get("/api/batches/1/items?state=failed").await, "reason"),
        json!(["no luck"])
    );
    assert_eq!(client.send("POST", "/api/jobs/1/retry", &[], NO_BODY).await.0, 409);

    assert_eq!(client.send("POST", "/api/batches/1/retry", &[], NO_BODY).await.0, 202);
    assert_eq!(next_item(&mut session).await, (4, "a b".to_owned()));
    assert_eq!(client.send("DELETE", "/api/batches/1", &[], NO_BODY).await.0, 409);
    session.succeed(4, 0).await;
    until_async("the success", async || {
        client.get("/api/batches/1").await["state"] == "SUCCESSFUL"
    })
    .await;

    let page = client.get("/api/batches/1/output?number=1&offset=1").await;
    let parts = (
        field_values(&page["parts"], "text"),
        field_values(&page["parts"], "lost"),
        &page["next"],
    );
    assert_eq!(parts, (json!(["\n", "D\n"]), json!([0, 5]), NO_BODY));
    let page = client
        .get(&format!("/api/batches/1/output?number=1&offset={}", u64::MAX))
        .await;
    assert_eq!(field_values(&page["parts"], "text"), json!(["", "D\n"]));

    assert_eq!(client.get("/api/jobs").await, json!([]));
    assert_eq!(
        field_values(&client.get("/api/jobs?batch=1").await, "id"),
        json!([4, 3, 2, 1])
    );

    assert_eq!(client.send("DELETE", "/api/batches/1", &[], NO_BODY).await.0, 204);
    assert_eq!(client.send("GET", "/api/batches/1", &[], NO_BODY).await.0, 404);
    until_async("the clean-up", async || {
        field_values(&client.get("/api/jobs?batch=1").await, "id") == json!([]) && !has_logs(data.path())
    })
    .await;

    assert_eq!(client.send("POST", "/api/batches", &key, &body).await.1["id"], 2);
    server.end().await;
}

#[tokio::test]
async fn accounts_have_only_the_batches_of_their_clusters() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let admin = ApiClient::log_in_as_admin(&server, data.path()).await;
    enrol_host(&admin, "h1", "web").await;
    enrol_host(&admin, "h2", "db").await;
    let olga = add_account(&admin, "olga", json!({"web": "operator"})).await;
    let vera = add_account(&admin, "vera", json!({"web": "viewer"})).await;

    let body = json!({"on": "all", "command": ["true"], "count": 3});
    assert_eq!(
        admin.send("POST", "/api/batches", &[], &body).await.1["hosts"],
        json!(["h1", "h2"])
    );
    assert_eq!(
        olga.send("POST", "/api/batches", &[], &body).await.1["hosts"],
        json!(["h1"])
    );
    assert_eq!(vera.send("POST", "/api/batches", &[], &body).await.0, 403);

    assert_eq!(field_values(&vera.get("/api/batches").await, "id"), json!([2]));
    assert_eq!(field_values(&admin.get("/api/batches").await, "id"), json!([2, 1]));

    for (client, method, path, status) in [
        (&olga, "GET", "1", 404),
        (&olga, "GET", "1/items", 404),
        (&olga, "GET", "1/output", 404),
        (&olga, "POST", "1/cancel", 404),
        (&vera, "GET", "2/output", 200),
        (&vera, "POST", "2/cancel", 403),
        (&olga, "POST", "2/cancel", 202),
        (&vera, "POST", "2/retry", 403),
        (&olga, "DELETE", "2", 403),
        (&olga, "GET", "x", 404),
    ] {
        assert_eq!(
            client
                .send(method, &format!("/api/batches/{path}"), &[], NO_BODY)
                .await
                .0,
            status,
            "{method} {path}"
        );
    }

    let events = field_values(&vera.get("/api/events").await, "what");
    assert_eq!(
        events,
        json!(["host.enrolled", "batch.started", "batch.cancelled", "batch.ended"])
    );

    server.end().await;
}

#[tokio::test]
async fn the_lines_of_an_artifact_are_items_and_a_bad_one_is_named() {
    let data = tempfile::tempdir().unwrap();
    let server = start_server(data.path()).await;
    let client = ApiClient::log_in_as_admin(&server, data.path()).await;
    let mut session = enrol_host(&client, "h1", "web")
        .await
        .open_session(0, &[])
        .await
        .unwrap();

    let start_batch = async |content: &[u8]| {
        let body = json!({"on": "all", "command": ["echo", "{}"], "artifact": upload_artifact(&client, content).await});
        client.send("POST", "/api/batches", &[], &body).await
    };

    for (content, expected) in [
        (&b"a\n\xe4\n"[..], "line 2 of the list: this is not UTF-8"),
        (b"\n\na\0", "line 3 of the list: the item has the character U+0000"),
        (&[b'a'; 5000], "line 1 of the list: the item has more than 4096 bytes"),
        (b" \r\n", "the list gives no item"),
    ] {
        let (status, problem) = start_batch(content).await;
        assert!(
            status == 400 && problem["detail"].as_str().unwrap().starts_with(expected),
            "{problem}"
        );
    }

    // These items are so long that the list needs several rows in the database.
    let items: Vec<String> = (0..20).map(|number| format!("{number:<4000}")).collect();
    let list = format!("\u{feff}{}", items.join("\r\n\r\n"));
    assert_eq!(start_batch(list.as_bytes()).await.1["count"], 20);

    for expected in items {
        let (order, item) = next_item(&mut session).await;
        assert_eq!(item, expected);
        session.succeed(order, 0).await;
    }
    until_async("the success", async || {
        client.get("/api/batches/1").await["state"] == "SUCCESSFUL"
    })
    .await;

    server.end().await;
}
