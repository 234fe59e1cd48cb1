//! Tests the routes for the members' replicated state, as JSON and as a stream.

use hearsay_testing::until_async;
use serde_json::json;

use crate::TestNode;

#[tokio::test]
async fn a_key_may_have_slashes_and_a_stream_begins_with_what_is_there() {
    let nodes = TestNode::start_cluster(2).await;
    let written = nodes[0].request("PUT", "/api/state/svc/web", r#"{"value":"80"}"#).await;
    assert_eq!(written.status, 204);
    until_async("it arrives", async || {
        nodes[1].get("/api/state/svc%2Fweb?member=n1").await.status == 200
    })
    .await;

    let address = nodes[0].agent.address();
    let entry = json!({"who": "n1", "address": address, "key": "svc/web", "value": "80"});
    // `missing` lists the live members whose entries are left out for lack of memory.
    assert_eq!(
        nodes[1].get("/api/state?prefix=svc").await.json(),
        json!({"entries": [entry], "missing": []})
    );

    let mut stream = nodes[1].get_stream("/api/state").await;
    assert_eq!(stream.next().await, Some(entry));
    nodes[0]
        .request("PUT", "/api/state/svc/web", r#"{"value_base64":"/w=="}"#)
        .await;
    assert_eq!(stream.next().await.unwrap()["value_base64"], "/w==");
    assert_eq!(nodes[0].request("DELETE", "/api/state/svc/web", "").await.status, 204);
    assert_eq!(
        stream.next().await,
        Some(json!({"who": "n1", "address": address, "key": "svc/web"}))
    );
}

#[tokio::test]
async fn a_wrong_request_names_its_field_and_changes_nothing() {
    let node = TestNode::start("n1", &[]).await;
    // JSON escapes this character as six bytes, so these are the longest possible bodies.
    let body_of_len = |len| json!({"value": "\u{1}".repeat(len)}).to_string();

    for (method, path, body, status, field) in [
        ("PUT", "/api/state/k", "{}", 400, "value"),
        ("PUT", "/api/state/k", r#"{"value":7}"#, 400, "value"),
        ("PUT", "/api/state/k", r#"{"value_base64":"?"}"#, 400, "value_base64"),
        ("PUT", "/api/state/a%0Ab", &body_of_len(1), 400, "key"),
        ("PUT", "/api/state/k", &body_of_len(65_536), 413, "value"),
        ("PUT", "/api/state/k?member=n2", &body_of_len(1), 400, "member"),
        ("DELETE", "/api/state/k?member=n2", "", 400, "member"),
        ("DELETE", "/api/state/k", "", 404, "key"),
        ("GET", "/api/state/k", "", 404, "key"),
        ("GET", "/api/state?member=n9", "", 404, "member"),
    ] {
        let response = node.request(method, path, body).await;
        assert_eq!(
            (response.status, &response.json()["field"]),
            (status, &json!(field)),
            "{method} {path}"
        );
    }

    assert_eq!(node.get("/api/state").await.json()["entries"], json!([]));
    assert_eq!(
        node.request("PUT", "/api/state/k", &body_of_len(65_535)).await.status,
        204
    );
}
