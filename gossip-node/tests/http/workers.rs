//! Tests several workers behind one agent, and the errors of requests.

use futures_util::future::join_all;
use hearsay_testing::TIMEOUT;
use serde_json::{Value, json};

use crate::{EventStream, TestNode};

async fn answer(node: &TestNode, request: &Value, body: Value) -> u16 {
    let path = format!("/api/queries/{}/answer", request["id"]);
    node.request("POST", &path, &body.to_string()).await.status
}

/// Responds to the requests of a stream until an event comes. Returns their number.
async fn work(node: &TestNode, mut stream: EventStream) -> usize {
    let mut count = 0;
    while let Some(request) = stream.next().await.filter(|entry| entry["what"] == "query") {
        assert_eq!(answer(node, &request, json!({})).await, 204);
        count += 1;
    }
    count
}

#[tokio::test]
async fn streams_share_the_requests_and_observers_see_them_all() {
    let node = TestNode::start("n1", &[]).await;
    let open = async |what: &str| node.get_stream(&format!("/api/events?what=event,{what}")).await;
    let mut observer = open("query&observe=true").await;
    let workers = [
        open("query:charge").await,
        open("query:charge").await,
        open("query").await,
    ];

    let ask = async {
        for name in ["charge"; 10].into_iter().chain(["other"]) {
            node.agent.ask("n1", name, "", TIMEOUT).await.unwrap();
            assert_eq!(observer.next().await.unwrap()["name"], name);
        }
        node.agent.event("end", "").await.unwrap();
    };
    let (counts, ()) = tokio::join!(join_all(workers.map(|stream| work(&node, stream))), ask);
    assert_eq!((counts[0] + counts[1], counts[2]), (10, 1));

    assert_eq!(
        work(&node, open("query&after=0").await).await,
        0,
        "answered requests do not come again"
    );
}

#[tokio::test]
async fn a_worker_takes_a_request_and_an_error_has_its_outcome() {
    let node = TestNode::start("n1", &[]).await;
    let outcome = async |to: &str, name: &str, timeout: &str| {
        let body = json!({ "to": to, "name": name, "timeout": timeout }).to_string();
        node.request("POST", "/api/requests", &body).await.json()["outcome"].clone()
    };
    let take = async || node.request("POST", "/api/requests/take?name=job", "").await.json();

    let fail = async {
        let request = take().await;
        let path = format!("/api/requests/{}/take", request["id"]);
        assert_eq!(node.request("POST", &path, "").await.status, 409);
        assert_eq!(answer(&node, &request, json!({ "error": "disk full" })).await, 204);
        assert_eq!(answer(&node, &request, json!({})).await, 409);
    };
    assert_eq!(tokio::join!(outcome("n1", "job", "30s"), fail).0, "refused");

    let (taken, untaken, _) = tokio::join!(outcome("n1", "job", "1s"), outcome("n1", "other", "2s"), take());
    assert_eq!([taken, untaken], ["may_have_run", "not_run"]);
    assert_eq!(outcome("n9", "job", "1s").await, "not_run");
    assert_eq!(outcome("n1", "job", "soon").await, "not_run");
}

#[tokio::test]
async fn a_member_that_hangs_does_not_take_all_connections() {
    let nodes = TestNode::start_cluster(2).await;
    let _never_read = nodes[1].agent.requests();
    nodes[0].agent.serve("ping", async |()| Ok(()));
    let send = async |to: &str| {
        let body = json!({ "to": to, "name": "ping", "timeout": "50s" }).to_string();
        nodes[0].request("POST", "/api/requests", &body).await
    };

    let later = async {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        assert_eq!(send("n2").await.json()["outcome"], "not_run");
        assert_eq!(send("n1").await.status, 200);
    };
    tokio::select! {
        _ = join_all((0..140).map(|_| send("n2"))) => panic!("the requests wait"),
        () = later => {}
    }
}
