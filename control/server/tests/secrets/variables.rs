//! Tests the variables of hosts: who may read them, their encryption, and what becomes of them with their host.

use std::fs;

use hearsay_server::{Config, Server};
use serde_json::{Value, json};

use super::database_contents;
use crate::access::TwoClusterServer;
use crate::support::{ApiClient, MockAgent, config, database, start_server};

async fn set_password(client: &ApiClient, host: &str) -> u16 {
    let body = json!({ "variables": { "password": format!("secret-of-{host}") } });
    client
        .send("PUT", &format!("/api/hosts/{host}/variables"), &[], &body)
        .await
        .0
}

#[tokio::test]
async fn only_operators_see_variables_which_follow_their_host() {
    let world = TwoClusterServer::new().await;
    let admin = &world.admin;
    let olga = world
        .add_account("olga", json!({ "web": "operator", "db": "viewer" }))
        .await;

    assert_eq!(
        (set_password(&olga, "h1").await, set_password(&olga, "h2").await),
        (204, 403)
    );
    assert_eq!(
        (set_password(admin, "h2").await, set_password(admin, "h9").await),
        (204, 404)
    );
    assert_eq!(
        olga.get("/api/variables").await,
        json!({ "h1": { "password": "secret-of-h1" } })
    );
    assert_eq!(olga.get("/api/variables?host=h2").await, json!({}));

    let events = admin.get("/api/events?kinds=all").await.to_string();
    assert!(
        events.contains("host.variables") && !events.contains("secret-of"),
        "{events}"
    );
    assert!(!admin.get("/api/hosts").await.to_string().contains("secret-of"));

    let moved = admin
        .send("POST", "/api/hosts/h1/move", &[], &json!({ "cluster": "db" }))
        .await;
    assert_eq!((moved.0, olga.get("/api/variables").await), (200, json!({})));

    // Another machine that gets the name of a removed host starts without variables.
    assert_eq!(admin.send("DELETE", "/api/hosts/h2", &[], &Value::Null).await.0, 204);
    MockAgent::new(admin.join_token(json!({})).await, "h2")
        .enrol()
        .await
        .unwrap();
    assert_eq!(
        admin.get("/api/variables").await,
        json!({ "h1": { "password": "secret-of-h1" }, "h2": {} })
    );

    admin.submit_command(&["true"]).await;
    let data = world.data.path();
    assert!(!database_contents(data, database::url(data)).contains("secret-of"));
    world.server.end().await;
}

#[tokio::test]
async fn variables_without_their_key_can_be_set_again_or_erased() {
    let TwoClusterServer { data, server, admin } = TwoClusterServer::new().await;
    assert_eq!(
        (set_password(&admin, "h1").await, set_password(&admin, "h2").await),
        (204, 204)
    );
    server.end().await;
    fs::rename(data.path().join("database-keys"), data.path().join("aside")).unwrap();

    let server = start_server(data.path()).await;
    let admin = ApiClient { http: server.http(), ..admin };
    assert_eq!(set_password(&admin, "h1").await, 204);
    assert_eq!(
        admin.get("/api/variables").await,
        json!({ "h1": { "password": "secret-of-h1" }, "h2": null })
    );
    server.end().await;

    let server = Server::start(Config { erase_unreadable: true, ..config(data.path()) })
        .await
        .unwrap();
    let admin = ApiClient { http: server.http(), ..admin };
    assert_eq!(
        admin.get("/api/variables").await,
        json!({ "h1": { "password": "secret-of-h1" }, "h2": {} })
    );
    server.end().await;
}
