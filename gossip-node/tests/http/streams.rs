//! Tests `/api/events`, which returns the agent's history as a list or as a stream.

use hearsay_testing::http::Request;
use serde_json::{Value, json};

use crate::TestNode;

#[tokio::test]
async fn a_stream_begins_where_the_reader_wants_and_tells_of_gaps() {
    let node = TestNode::start("n1", &[]).await;
    let mut ids = Vec::new();
    for name in ["a", "b", "c"] {
        ids.push(node.agent.event(name, "").await.unwrap());
    }

    let first_line = async |path: &str, headers: &[&str]| {
        node.open_stream(Request::new("GET", path).headers(headers))
            .await
            .next()
            .await
            .unwrap()
    };

    assert_eq!(first_line("/api/events?after=0&what=event", &[]).await["name"], "a");
    assert_eq!(
        first_line(&format!("/api/events?after={}", ids[0]), &[]).await["name"],
        "b"
    );
    let last_id_header = format!("Last-Event-ID: {}", ids[1]);
    assert_eq!(
        first_line("/api/events?after=0", &[&last_id_header]).await["name"],
        "c",
        "a browser that returns sends both"
    );
    assert_eq!(first_line("/api/events?after=0&what=event:c", &[]).await["name"], "c");
    // The ids of lines begin at a number derived from the agent's start time, so 1 belongs to an earlier run.
    let gap = first_line("/api/events?what=event", &["Last-Event-ID: 1"]).await;
    assert_eq!(
        (&gap["what"], &gap["missed"]),
        (&json!("gap"), &Value::Null),
        "the agent was restarted since then"
    );

    let members = node.get("/api/members").await;
    assert!(
        members.head.contains(&format!("last-event-id: {}", ids[2])),
        "{members:?}"
    );
    let mut live_stream = node.get_stream("/api/events").await;
    node.agent.event("d", "").await.unwrap();
    assert_eq!(live_stream.next().await.unwrap()["name"], "d");
}

#[tokio::test]
async fn a_list_has_the_newest_lines_or_those_after_one() {
    let node = TestNode::start("n1", &[]).await;
    let mut ids = Vec::new();
    for number in 0..1100 {
        ids.push(node.agent.event("count", number.to_string()).await.unwrap());
    }

    let list_payloads = async |path: String| {
        let events = node.get(&path).await.json();
        let payloads = events
            .as_array()
            .unwrap()
            .iter()
            .map(|event| event["payload"].as_str().unwrap().to_owned());
        payloads.collect::<Vec<_>>()
    };

    assert_eq!(
        list_payloads("/api/events?what=event&limit=2".to_owned()).await,
        ["1098", "1099"]
    );
    assert_eq!(
        list_payloads(format!("/api/events?limit=2&after={}", ids[4])).await,
        ["5", "6"]
    );
    assert_eq!(
        list_payloads("/api/events?what=event&after=0".to_owned()).await.len(),
        1000
    );
    assert!(
        list_payloads(format!("/api/events?after={}", ids[1099]))
            .await
            .is_empty()
    );
}

/// A reader that does not read costs no additional memory, and delays no other reader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stuck_reader_finds_a_gap_and_the_others_miss_nothing() {
    const EVENTS: u64 = 20_000;
    let node = TestNode::start("n1", &[]).await;
    let mut stuck = node.get_stream("/api/events?what=event").await;
    let mut quick = node.get_stream("/api/events?what=event").await;

    let payload = "x".repeat(1000);
    let mut memory_before = 0;
    for number in 1..=EVENTS {
        node.agent.event("flood", &payload).await.unwrap();
        if number % 100 == 0 {
            for _ in 0..100 {
                assert_eq!(quick.next().await.unwrap()["what"], "event");
            }
        }
        if number == EVENTS / 4 {
            // By now the history is full.
            memory_before = resident_bytes();
        }
    }

    let grown = resident_bytes().saturating_sub(memory_before);
    assert!(grown < 8 << 20, "{grown} bytes more, and 15 MB were sent");

    let mut lines: Vec<Value> = Vec::new();
    while lines.last().is_none_or(|line| line["what"] != "gap") {
        lines.push(stuck.next().await.unwrap());
    }
    let missed = lines.last().unwrap()["missed"].as_u64().unwrap();
    let after_gap = stuck.next().await.unwrap();
    assert_eq!(
        after_gap["id"].as_u64().unwrap(),
        lines[0]["id"].as_u64().unwrap() + lines.len() as u64 - 1 + missed
    );
    assert!(missed > EVENTS / 2);
}

/// Returns the resident memory of this process, in bytes.
fn resident_bytes() -> u64 {
    let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
    pages.split(' ').nth(1).unwrap().parse::<u64>().unwrap() * 4096
}
