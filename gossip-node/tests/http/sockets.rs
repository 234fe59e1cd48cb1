//! Tests where the HTTP API listens: how it treats the file of its Unix socket, and that it requires a token over TCP.

use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixListener;

use axum::Router;
use axum::routing::post;
use gossip_node::http::{self, Listen, Problem};
use hearsay_testing::http::Request;
use tokio::net::TcpStream;

use crate::TestNode;

#[tokio::test]
async fn a_socket_that_nobody_serves_is_replaced_and_a_served_one_is_not() {
    let node = TestNode::start("n1", &[]).await;
    assert_eq!(node.socket.metadata().unwrap().permissions().mode() & 0o777, 0o660);

    let serve = async |path| http::serve(&node.agent, Listen::new(path), Router::new()).await;
    let error = serve(node.socket.clone()).await.unwrap_err().to_string();
    assert!(
        error.starts_with("api: ") && error.contains("another agent serves this socket"),
        "{error}"
    );
    assert_eq!(node.get("/healthz").await.status, 200, "it is still there");

    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("killed.sock");
    // This leaves a socket file behind, as a killed agent would.
    drop(UnixListener::bind(&path).unwrap());
    let server = serve(path.clone()).await.unwrap();
    server.end().await;
    assert!(!path.exists());

    std::fs::write(&path, "a file of somebody").unwrap();
    let error = serve(path.clone()).await.unwrap_err().to_string();
    assert!(error.contains("cannot listen"), "{error}");
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "a file of somebody");

    let error = serve(folder.path().join("none/agent.sock"))
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("No such file"), "{error}");
}

#[tokio::test]
async fn tcp_needs_the_token_for_routes_of_the_program_too() {
    let node = TestNode::start("n1", &[]).await;
    let mut listen = Listen::new(node.socket.with_extension("two"));
    listen.http = Some("127.0.0.1:0".parse().unwrap());
    // `at` names the field that the error blames.
    let reload = post(async || Problem::new(400, "not valid", "line 3").at("bind"));
    let server = http::serve(&node.agent, listen, Router::new().route("/api/reload", reload))
        .await
        .unwrap();

    // The URL of the agent's web page has the form `http://ADDRESS/#TOKEN`.
    let (address, token) = server
        .page()
        .unwrap()
        .strip_prefix("http://")
        .unwrap()
        .split_once("/#")
        .unwrap();
    let request = async |method, path, headers: &[&str]| {
        Request::new(method, path)
            .headers(headers)
            .send_async(TcpStream::connect(address).await.unwrap())
            .await
    };

    let authorization = format!("Authorization: Bearer {token}");
    assert_eq!(
        request("GET", "/api/self", &[&authorization]).await.json()["page"],
        server.page().unwrap()
    );
    assert_eq!(
        request("POST", "/api/reload", &[&authorization]).await.json()["field"],
        "bind"
    );

    for (method, path) in [
        ("GET", "/api/self"),
        ("POST", "/api/reload"),
        ("POST", "/api/leave"),
        ("GET", "/api/none"),
    ] {
        let refused = request(method, path, &[]).await;
        assert_eq!(
            (refused.status, refused.json()["field"].as_str()),
            (401, Some("Authorization")),
            "{path}"
        );
    }

    let metrics = request("GET", "/metrics", &[]).await;
    assert!(metrics.body.contains("name=\"n1\"") && metrics.body.contains("hearsay_members{state=\"alive\"} 1"));
}
