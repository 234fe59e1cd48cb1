//! Tests the web page that an agent serves, both its files and how a browser renders it.

use std::process::Command;

use axum::Router;
use gossip_node::http::{self, Listen};
use hearsay_testing::{need, require};
use tokio::task::spawn_blocking;

use crate::TestNode;

#[tokio::test]
async fn the_page_has_all_its_files_and_nothing_from_elsewhere() {
    let node = TestNode::start("n1", &[]).await;
    let page = node.get("/").await;
    assert!(
        page.head.contains("content-security-policy: default-src 'self'"),
        "{}",
        page.head
    );
    assert!(!page.body.contains("://"), "a file from elsewhere");

    for (file, content_type) in [
        ("style.css", "text/css"),
        ("app.js", "text/javascript"),
        ("parts.js", "text/javascript"),
        ("vendor/vue.js", "text/javascript"),
    ] {
        let response = node.get(&format!("/{file}")).await;
        assert!(
            response.status == 200 && response.head.contains(content_type),
            "{file}: {}",
            response.head
        );
    }
}

#[tokio::test]
async fn a_browser_shows_members_and_events() {
    if !require(&[need::CHROMIUM]) {
        return;
    }

    let nodes = TestNode::start_cluster(3).await;
    // The test node serves its API only on a Unix socket. The browser needs TCP, so a second server is started.
    let mut listen = Listen::new(nodes[0].socket.with_extension("page"));
    listen.http = Some("127.0.0.1:0".parse().unwrap());
    let server = http::serve(&nodes[0].agent, listen, Router::new()).await.unwrap();
    nodes[1].agent.event("deploy", "<i>v2</i>").await.unwrap();

    let folder = tempfile::tempdir().unwrap();
    let mut browser = Command::new("chromium");
    browser.args([
        "--headless",
        "--no-sandbox",
        "--disable-gpu",
        "--no-first-run",
        "--disable-background-networking",
    ]);
    browser.args(["--disable-component-update", "--virtual-time-budget=3000", "--dump-dom"]);
    browser
        .arg(format!("--user-data-dir={}", folder.path().display()))
        .arg(server.page().unwrap());
    let output = spawn_blocking(move || browser.output()).await.unwrap().unwrap();

    let page = String::from_utf8_lossy(&output.stdout);
    for text in ["<h1>n1</h1>", ">n3<", "<b>3</b> alive", "deploy &lt;i&gt;v2&lt;/i&gt;"] {
        assert!(page.contains(text), "{text} is missing: {page}");
    }
}
