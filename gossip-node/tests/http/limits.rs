//! Tests the limits of the HTTP API on streams, connections, idle time and pending events, and the shutdown of its
//! server.

use std::time::Duration;

use hearsay_testing::until_async;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout};

use crate::TestNode;

#[tokio::test]
async fn after_64_streams_the_next_is_refused_until_one_closes() {
    let node = TestNode::start("n1", &[]).await;
    let mut streams = Vec::new();
    for _ in 0..64 {
        streams.push(node.get_stream("/api/events").await);
        assert_eq!(streams.last().unwrap().status, 200);
    }

    assert_eq!(node.get_stream("/api/events").await.status, 503);
    assert!(node.get("/metrics").await.body.contains("\nhearsay_streams 64\n"));

    streams.pop();
    until_async("there is room again", async || {
        node.get_stream("/api/events").await.status == 200
    })
    .await;
}

#[tokio::test]
async fn more_than_256_connections_wait_for_each_other() {
    let node = TestNode::start("n1", &[]).await;
    let mut open = Vec::new();
    for _ in 0..256 {
        open.push(node.connect().await);
    }

    let answer = node.get("/healthz");
    tokio::pin!(answer);
    assert!(
        timeout(Duration::from_millis(500), &mut answer).await.is_err(),
        "it waits"
    );

    open.pop();
    assert_eq!(answer.await.status, 200);
}

#[tokio::test]
async fn an_idle_connection_ends_after_a_minute_and_a_quiet_stream_does_not() {
    let node = TestNode::start("n1", &[]).await;
    let mut idle = node.connect().await;
    let mut quiet = node.get_stream("/api/events").await;
    tokio::time::sleep(Duration::from_millis(100)).await;

    tokio::time::pause();
    let start = Instant::now();
    assert_eq!(idle.read(&mut [0; 64]).await.unwrap(), 0);
    let waited = start.elapsed().as_secs();
    assert!((59..=61).contains(&waited), "{waited} s");

    tokio::time::sleep(Duration::from_secs(100)).await;
    tokio::time::resume();
    node.agent.event("still", "there").await.unwrap();
    assert_eq!(quiet.next().await.unwrap()["name"], "still");
}

#[tokio::test]
async fn an_ending_server_waits_for_no_stream_and_the_agent_goes_on() {
    let node = TestNode::start("n1", &[]).await;
    let mut silent = node.connect().await;
    let mut stream = node.get_stream("/api/events").await;
    let mut used = node.connect().await;
    // With HTTP/1.1 the connection stays open.
    used.write_all(b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .await
        .unwrap();
    assert!(used.read(&mut [0; 1024]).await.unwrap() > 0);

    let start = Instant::now();
    node.server.end().await;
    assert!(start.elapsed() < Duration::from_secs(1), "{:?}", start.elapsed());

    assert_eq!(stream.next().await, None);
    assert_eq!(
        (
            silent.read(&mut [0; 64]).await.unwrap(),
            used.read(&mut [0; 64]).await.unwrap()
        ),
        (0, 0)
    );
    assert!(!node.socket.exists());
    node.agent.event("still", "there").await.unwrap();
}

#[tokio::test]
async fn an_event_without_room_is_refused_with_retry_after_and_never_sent() {
    let node = TestNode::start("n1", &[]).await;
    // The seed never responds, so no event is confirmed, and 1,024 events use up all the room.
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let seeds = vec![silent.local_addr().unwrap()];
    node.agent
        .with(|driver| driver.command(gossip_core::Command::Join { seeds }))
        .await
        .unwrap()
        .unwrap();

    for _ in 0..1_024 {
        node.agent.event("accepted", "").await.unwrap();
    }

    let post = || node.request("POST", "/api/events", r#"{"name":"refused"}"#);
    let (first, second) = tokio::join!(post(), post());
    for answer in [first, second] {
        assert!(
            answer.status == 429 && answer.head.contains("retry-after: 1"),
            "{answer:?}"
        );
    }
    assert_eq!(node.agent.counters().await.unwrap()["events_started"], 1_024);
}
