//! Tests the routes of the HTTP API, both with valid requests and with each kind of error.

use hearsay_testing::http::Request;
use hearsay_testing::until_async;
use serde_json::json;

use crate::{EventStream, TestNode};

#[tokio::test]
async fn an_agent_tells_about_itself_and_takes_tags() {
    let node = TestNode::start("n1", &[]).await;
    let info = node.get("/api/self").await.json();
    let expected = json!({
        "name": "n1", "address": node.agent.address().to_string(), "version": env!("CARGO_PKG_VERSION"), "network": "",
        "tags": {}, "members": {"alive": 1, "dead": 0, "left": 0}, "health_score": 0, "key_ids": [], "page": null,
    });
    assert_eq!(info, expected);

    let patch_tags = async |changes: &str| node.request("PATCH", "/api/self", changes).await.json()["tags"].clone();
    assert_eq!(
        patch_tags(r#"{"tags":{"rack":"7","old":"1"}}"#).await,
        json!({"rack": "7", "old": "1"})
    );
    assert_eq!(
        patch_tags(r#"{"tags":{"zone":"b","old":null,"none":null}}"#).await,
        json!({"rack": "7", "zone": "b"})
    );

    assert_eq!(node.get("/readyz").await.body, "ok\n");
    assert_eq!(node.get("/healthz").await.body, "ok\n");
    let counters = node.get("/api/counters").await.json();
    assert!(
        counters["datagrams_sent"].is_u64() && counters["probes"].is_u64(),
        "{counters}"
    );
}

#[tokio::test]
async fn members_are_listed_by_state_and_a_dead_one_can_be_removed() {
    let mut nodes = TestNode::start_cluster(3).await;
    let list = nodes[0].get("/api/members").await.json();
    let address = nodes[2].agent.address().to_string();
    let row = &list[2];
    assert_eq!(
        (&row["name"], &row["state"], &row["address"]),
        (&json!("n3"), &json!("alive"), &json!(address))
    );
    assert_eq!(
        nodes[0].request("DELETE", "/api/members/n3", "").await.status,
        409,
        "it is alive"
    );

    nodes.pop().unwrap().agent.stop().await.unwrap();
    until_async("it is dead", async || {
        nodes[0].get("/api/members?state=dead").await.json()[0]["name"] == "n3"
    })
    .await;
    let removal = nodes[0].request("DELETE", &format!("/api/members/{address}"), "").await;
    assert_eq!(removal.status, 204);
    for node in &nodes {
        until_async("all list it as left", async || {
            node.get("/api/members?state=left").await.json()[0]["name"] == "n3"
        })
        .await;
    }
    let remaining = nodes[1].get("/api/members?state=alive,dead").await.json();
    assert_eq!(remaining.as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn members_tell_their_versions_on_request() {
    let nodes = TestNode::start_cluster(2).await;
    assert_eq!(nodes[0].get("/api/members").await.json()[1].get("version"), None);

    let list = nodes[0].get("/api/members?versions=true").await.json();
    assert_eq!(list[0]["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(list[1]["version"], env!("CARGO_PKG_VERSION"));
}

#[tokio::test]
async fn events_and_messages_arrive_as_text_or_bytes() {
    let nodes = TestNode::start_cluster(2).await;
    let mut stream = nodes[1].get_stream("/api/events?what=event,message").await;

    let started = nodes[0]
        .request("POST", "/api/events", r#"{"name":"deploy","payload":"v2 ü"}"#)
        .await;
    assert_eq!(started.status, 202);
    let event = stream.next().await.unwrap();
    assert_eq!(
        (&event["who"], &event["name"], &event["payload"]),
        (&json!("n1"), &json!("deploy"), &json!("v2 ü"))
    );

    let origin_history = nodes[0].get("/api/events?what=event:deploy").await.json();
    assert_eq!(
        (
            origin_history[0]["id"].clone(),
            origin_history.as_array().unwrap().len()
        ),
        (started.json()["id"].clone(), 1)
    );

    let sent = nodes[0]
        .request("POST", "/api/messages", r#"{"to":"n2","payload_base64":"/wA="}"#)
        .await;
    assert_eq!(sent.status, 202);
    let message = stream.next().await.unwrap();
    assert_eq!(
        (&message["what"], &message["payload_base64"]),
        (&json!("message"), &json!("/wA="))
    );
    assert_eq!(message.get("payload"), None);
}

#[tokio::test]
async fn a_query_brings_its_answers_in_one_piece_or_as_a_stream() {
    let nodes = TestNode::start_cluster(2).await;
    let mut queries = nodes[1].get_stream("/api/events?what=query:load").await;
    let query_path = "/api/queries";
    let body = r#"{"name":"load","to":["n2"],"timeout":"10s"}"#;

    let answer_next = async |queries: &mut EventStream| {
        let id = queries.next().await.unwrap()["id"].clone();
        let path = format!("/api/queries/{id}/answer");
        assert_eq!(
            nodes[1].request("POST", &path, r#"{"payload":"0.3"}"#).await.status,
            204
        );
        let again = nodes[1].request("POST", &path, r#"{"payload":"0.3"}"#).await;
        assert_eq!(again.status, 409, "only the first answer counts: {again:?}");
    };

    let (answers, ()) = tokio::join!(nodes[0].request("POST", query_path, body), answer_next(&mut queries));
    let expected = json!({"who": "n2", "from": nodes[1].agent.address(), "generation": 0, "payload": "0.3"});
    assert_eq!(answers.json(), json!({"members": 1, "answers": [expected]}));

    let mut answers = nodes[0].open_stream(Request::new("POST", query_path).body(body)).await;
    assert_eq!(answers.next().await, Some(json!({"members": 1})));
    answer_next(&mut queries).await;
    assert_eq!(answers.next().await, Some(expected));
    assert_eq!(answers.next().await, None);
}

#[tokio::test]
async fn an_agent_joins_and_leaves_when_it_is_told() {
    let one = TestNode::start("n1", &[]).await;
    let two = TestNode::start("n2", &[]).await;
    let seeds = json!({"seeds": [one.agent.address().to_string()]}).to_string();
    assert_eq!(two.request("POST", "/api/join", &seeds).await.status, 204);
    assert_eq!(two.get("/api/members").await.json().as_array().unwrap().len(), 2);

    let failed_join = two.request("POST", "/api/join", r#"{"seeds":["127.0.0.99:9"]}"#).await;
    assert_eq!(
        (failed_join.status, failed_join.json()["field"].clone()),
        (404, json!("seeds"))
    );

    let mut stream = two.get_stream("/api/events").await;
    assert_eq!(two.request("POST", "/api/leave", "").await.status, 204);
    while stream.next().await.is_some() {}
    assert_eq!(two.get("/api/self").await.status, 503, "the agent has ended");
    until_async("the other one knows", async || {
        one.get("/api/members?state=left").await.json()[0]["name"] == "n2"
    })
    .await;

    two.server.end().await;
    assert!(!two.socket.exists());
}

/// Sends requests to a new agent, and asserts that each is refused as expected. A case gives the request and its body,
/// and the expected status, field and part of the error's detail.
async fn assert_problems(cases: &[(&str, &str, u16, &str, &str)]) {
    let node = TestNode::start("n1", &[]).await;

    for &(request, body, status, field, part) in cases {
        let (method, path) = request.split_once(' ').unwrap();
        let response = node.request(method, path, body).await;

        let problem = response.json();
        assert!(response.head.contains("application/problem+json"), "{response:?}");
        assert_eq!(
            (response.status, problem["status"].as_u64()),
            (status, Some(status.into())),
            "{request}: {problem}"
        );
        assert_eq!(
            problem["field"].as_str().unwrap_or_default(),
            field,
            "{request} {body}: {problem}"
        );
        assert!(
            problem["detail"].as_str().unwrap().contains(part),
            "{request}: {problem}"
        );
    }
}

#[tokio::test]
async fn errors_in_events_and_messages_name_the_field_and_the_remedy() {
    let long_event = json!({"name": "a", "payload": "x".repeat(5000)}).to_string();
    let huge_event = json!({"name": "a", "payload": "x".repeat(100_000)}).to_string();

    assert_problems(&[
        ("POST /api/events", "{}", 400, "name", "missing field `name`"),
        ("POST /api/events", "", 400, "", "EOF"),
        ("POST /api/events", r#"{"name":1}"#, 400, "name", "expected a string"),
        ("POST /api/events", r#"{"name":"a"} x"#, 400, "", "trailing characters"),
        (
            "POST /api/events",
            r#"{"name":"a","text":"b"}"#,
            400,
            "text",
            "expected one of `name`, `payload`",
        ),
        (
            "POST /api/events",
            r#"{"name":"a","payload":"b","payload_base64":""}"#,
            400,
            "payload_base64",
            "one of them",
        ),
        (
            "POST /api/events",
            r#"{"name":"a","payload_base64":"?"}"#,
            400,
            "payload_base64",
            "Invalid symbol",
        ),
        (
            "POST /api/events",
            &long_event,
            413,
            "payload",
            "5000 bytes are more than the 10",
        ),
        ("POST /api/events", &huge_event, 413, "", "send less"),
        ("POST /api/messages", r#"{"to":"n9"}"#, 404, "to", "no member n9"),
    ])
    .await;
}

#[tokio::test]
async fn errors_in_tags_members_and_seeds_name_the_field_and_the_remedy() {
    let long_tag = json!({"tags": {"a": "x".repeat(510)}}).to_string();
    let many_seeds = json!({"seeds": vec!["h"; 100]}).to_string();

    assert_problems(&[
        (
            "PATCH /api/self",
            r#"{"tags":{"a":7}}"#,
            400,
            "tags.a",
            "expected a string",
        ),
        ("PATCH /api/self", r#"{"tags":{"":"7"}}"#, 400, "tags", "needs a key"),
        ("PATCH /api/self", &long_tag, 400, "tags", "at most 512"),
        (
            "GET /api/members?state=gone",
            "",
            400,
            "state",
            "none of alive, dead, left",
        ),
        ("GET /api/members?stat=dead", "", 400, "stat", "unknown field"),
        ("DELETE /api/members/n9", "", 404, "", "no member n9"),
        ("DELETE /api/members/%ff", "", 400, "", "UTF-8"),
        ("POST /api/join", r#"{"seeds":[]}"#, 400, "seeds", "at least one"),
        ("POST /api/join", &many_seeds, 400, "seeds", "100 seeds, at most"),
    ])
    .await;
}

#[tokio::test]
async fn errors_in_reading_the_history_name_the_field_and_the_remedy() {
    assert_problems(&[
        (
            "GET /api/events?what=evnt",
            "",
            400,
            "what",
            "\"evnt\" is none of member, ",
        ),
        ("GET /api/events?what=message:a", "", 400, "what", "none of"),
        ("GET /api/events?after=x", "", 400, "after", "not a whole number"),
        ("GET /api/events?limit=0", "", 400, "limit", "1 to 1000"),
    ])
    .await;
}

#[tokio::test]
async fn errors_in_queries_and_answers_name_the_field_and_the_remedy() {
    assert_problems(&[
        (
            "POST /api/queries",
            r#"{"name":"a","to":["n9"]}"#,
            404,
            "to",
            "no member n9",
        ),
        (
            "POST /api/queries",
            r#"{"name":"a","timeout":"soon"}"#,
            400,
            "timeout",
            "as in 5s",
        ),
        (
            "POST /api/queries",
            r#"{"name":"a","timeout":"31s"}"#,
            400,
            "timeout",
            "ask for a stream",
        ),
        (
            "POST /api/queries",
            r#"{"name":"a","timeout":"0s"}"#,
            400,
            "timeout",
            "1ms to",
        ),
        ("POST /api/queries/7/answer", "{}", 404, "", "unknown or over"),
        ("POST /api/queries/x/answer", "{}", 400, "id", "not a whole number"),
    ])
    .await;
}

#[tokio::test]
async fn an_unknown_path_or_method_names_the_remedy() {
    assert_problems(&[
        ("GET /api/nothing", "", 404, "", "openapi.json"),
        ("PUT /api/events", "", 405, "", "Allow"),
    ])
    .await;
}

#[tokio::test]
async fn two_members_of_one_name_need_an_address_and_too_many_queries_must_wait() {
    let one = TestNode::start("n1", &[]).await;
    let _twins = (
        TestNode::start("twin", &[&one]).await,
        TestNode::start("twin", &[&one]).await,
    );
    until_async("both are there", async || {
        let members = one.get("/api/members").await.json();
        members[1]["name"] == "twin" && members[2]["name"] == "twin"
    })
    .await;

    assert_eq!(one.request("DELETE", "/api/members/twin", "").await.status, 409);
    assert_eq!(
        one.request("POST", "/api/messages", r#"{"to":"twin"}"#).await.status,
        409
    );

    let mut open = Vec::new();
    // An agent can have at most 64 queries open.
    for _ in 0..64 {
        open.push(one.agent.query(gossip_node::Query::new("load")).await.unwrap());
    }
    let refused = one.request("POST", "/api/queries", r#"{"name":"load"}"#).await;
    assert_eq!(refused.status, 429, "{refused:?}");
}

#[tokio::test]
async fn the_document_names_the_methods_that_the_routes_have() {
    let node = TestNode::start("n1", &[]).await;
    let document = node.get("/api/openapi.json").await.json();
    for (path, operations) in document["paths"].as_object().unwrap() {
        // The library does not serve `/api/reload` itself: the program that embeds it adds that route.
        if path == "/api/reload" || (path.contains("long-messages") && !cfg!(feature = "long-messages")) {
            continue;
        }

        // No route allows TRACE, so the response lists the allowed methods.
        let refused = node.request("TRACE", &path.replace("{id}", "1"), "").await;
        let allowed = refused.header("allow").expect("a list of methods");
        let mut allowed: Vec<String> = allowed
            .split(',')
            .map(str::to_lowercase)
            .filter(|method| method != "head")
            .collect();
        allowed.sort();
        assert_eq!(
            operations.as_object().unwrap().keys().collect::<Vec<_>>(),
            allowed.iter().collect::<Vec<_>>(),
            "{path}"
        );
    }
}
