//! Tests the names and last uses of tokens, and the routes with which a token shows and ends itself.

use serde_json::{Value, json};

use super::TwoClusterServer;
use crate::support::{ApiClient, start_server};

#[tokio::test]
async fn a_token_has_a_name_and_a_last_use_and_can_end_itself() {
    let TwoClusterServer { data, server, admin } = TwoClusterServer::new().await;
    let add = async |name: &str| {
        let wish = json!({ "valid": "1d", "name": name });
        admin.send("POST", "/api/tokens", &[], &wish).await
    };
    for name in ["", "two\nlines", &"x".repeat(101)] {
        assert_eq!(add(name).await.1["field"], "name");
    }

    let token = add("nightly CI").await.1["token"].as_str().unwrap().to_owned();
    let unused = admin.get("/api/tokens").await[0].clone();
    assert_eq!(
        (&unused["name"], &unused["last_used_at"]),
        (&json!("nightly CI"), &Value::Null)
    );

    let program = ApiClient { http: server.http(), token };
    let caller = program.get("/api/whoami").await;
    assert_eq!(
        (&caller["name"], &caller["roles"], &caller["token"]["id"]),
        (&json!("admin"), &json!({ "*": "admin" }), &unused["id"])
    );
    let last_use = admin.get("/api/tokens").await[0]["last_used_at"].clone();
    assert!(last_use.is_u64(), "{last_use}");
    server.end().await;

    let server = start_server(data.path()).await;
    let admin = ApiClient { http: server.http(), ..admin };
    let program = ApiClient { http: server.http(), ..program };
    assert_eq!(admin.get("/api/tokens").await[0]["last_used_at"], last_use);

    for status in [204, 401] {
        assert_eq!(program.send("POST", "/api/logout", &[], &Value::Null).await.0, status);
    }
    assert_eq!(admin.get("/api/whoami").await["token"]["purpose"], "login");

    let first = admin.get("/api/events").await[0].clone();
    assert_eq!(
        ["who", "what", "detail"].map(|key| first[key].clone()),
        ["admin", "login.succeeded", "from 127.0.0.1"]
    );

    server.end().await;
}
