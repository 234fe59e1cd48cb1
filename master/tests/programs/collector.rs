//! Tests the collector with peers that violate the control protocol.
//!
//! The order `Heal` and the report `Collected` stand for any order and any report.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_records::control::{LINE_MAX, Order, Report};
use gossip_records::record::{Line, Record, RecordBody};
use gossip_records::token::{Side, Token};
use gossip_records::{SCHEMA, Version};
use master::collector::{Collector, Link, Notice, Roster};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::support;

/// The timeout for each notice of the collector and each read from it.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the gossip address of n001, the only node that the collector expects.
fn node_addr() -> SocketAddr {
    SocketAddr::from(([127, 99, 1, 1], 7400))
}

/// Starts a collector that expects only the node n001.
async fn start_collector() -> Collector {
    let roster = Roster::default();
    roster.expect("n001", node_addr());
    Collector::listen(SocketAddr::from(([127, 0, 0, 1], 0)), roster, Token::random())
        .await
        .expect("a port is free")
}

/// Waits for the collector's next notice.
async fn next_notice(collector: &mut Collector) -> Notice {
    tokio::time::timeout(TIMEOUT, collector.next())
        .await
        .expect("a notice comes")
}

async fn connect(collector: &Collector) -> TcpStream {
    TcpStream::connect(collector.addr())
        .await
        .expect("the collector listens")
}

/// Returns the encoded `Hello` with which a node opens its connection. Its `life` identifies one start of the node.
fn hello_line(name: &str, addr: SocketAddr, schema: Version) -> Vec<u8> {
    encode_report(&Report::Hello {
        schema,
        name: name.to_owned(),
        addr,
        pid: 1,
        boot_id: "b".to_owned(),
        life: 9,
        takes_all_orders: false,
    })
}

/// Encodes a report as one line of JSON.
fn encode_report(report: &Report) -> Vec<u8> {
    let mut line = serde_json::to_vec(report).expect("plain data");
    line.push(b'\n');
    line
}

/// Connects as n001 and completes the handshake, in which both sides prove that they know the token. Returns the node's
/// end of the connection, and the link through which the master sends orders to it.
async fn complete_handshake(collector: &mut Collector) -> (TcpStream, Link) {
    let mut stream = connect(collector).await;
    stream
        .write_all(&hello_line("n001", node_addr(), SCHEMA))
        .await
        .expect("written");

    let challenge_order = read_order(&mut stream).await;
    let Some(Report::Proof { challenge: our_challenge, proof }) =
        support::answer_challenge(collector.token(), &challenge_order)
    else {
        panic!("{challenge_order:?} is no challenge")
    };
    let Order::Challenge { challenge: their_challenge } = challenge_order else {
        unreachable!("it was answered")
    };
    stream
        .write_all(&encode_report(&Report::Proof { challenge: our_challenge, proof }))
        .await
        .expect("written");

    let expected = Order::Proof {
        proof: collector.token().prove(Side::Master, &our_challenge, &their_challenge),
    };
    assert_eq!(
        (read_order(&mut stream).await, read_order(&mut stream).await),
        (expected, Order::Welcome)
    );

    let Notice::Hello { name, life, boot_id, link } = next_notice(collector).await else {
        panic!("it said Hello")
    };
    assert_eq!((name.as_str(), life, boot_id.as_str()), ("n001", 9, "b"));
    (stream, link)
}

/// Reads the next order byte by byte, so that later data stays in the stream.
async fn read_order(stream: &mut TcpStream) -> Order {
    let mut line = Vec::new();
    while line.last() != Some(&b'\n') {
        line.push(
            tokio::time::timeout(TIMEOUT, stream.read_u8())
                .await
                .expect("in time")
                .expect("an order"),
        );
    }
    serde_json::from_slice(&line).expect("an order")
}

/// Opens a connection and sends `bytes`, which the collector must refuse. Returns the reason that the collector
/// reports, and its response to the peer.
async fn provoke_refusal(collector: &mut Collector, bytes: &[u8]) -> (String, String) {
    let mut stream = connect(collector).await;
    let local = stream.local_addr().expect("it is connected");

    // The collector may close the connection before it has read everything.
    let _ = stream.write_all(bytes).await;
    let Notice::Refused { peer, name, reason } = next_notice(collector).await else {
        panic!("{bytes:?} is an offence")
    };
    assert_eq!((peer, name), (local, None), "the warning names the peer");

    let mut answer = Vec::new();
    let _ = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut answer))
        .await
        .expect("the connection is closed");
    (reason, String::from_utf8_lossy(&answer).into_owned())
}

#[tokio::test]
async fn each_offence_gets_its_reason_and_disturbs_nobody_else() {
    let mut collector = start_collector().await;
    let (mut node, link) = complete_handshake(&mut collector).await;

    let cases: [(Vec<u8>, &str); 7] = [
        (
            b"GET / HTTP/1.1\r\n\r\n".to_vec(),
            "\"GET / HTTP/1.1\\r\", which is no report",
        ),
        (vec![0xff; 100], "which is no report"),
        (b"\xff\xfe\n".to_vec(), "which is no report"),
        (encode_report(&Report::Collected { next: 0 }), "not a Hello"),
        (
            hello_line("n002", node_addr(), SCHEMA),
            "no node of the name \"n002\" is expected",
        ),
        (
            hello_line("n001", SocketAddr::from(([127, 99, 1, 2], 7400)), SCHEMA),
            "is expected at 127.99.1.1:7400",
        ),
        (
            hello_line("n001", node_addr(), Version { major: 2, minor: 0 }),
            "speaks schema 2.0",
        ),
    ];

    for (mut bytes, expected) in cases {
        if bytes.last() != Some(&b'\n') {
            bytes.push(b'\n');
        }
        let (reason, answer) = provoke_refusal(&mut collector, &bytes).await;
        assert!(reason.contains(expected), "{reason:?} should contain {expected:?}");
        assert!(answer.contains("\"reject\""), "the peer is told: {answer:?}");
    }

    // The first node still receives orders and can still report.
    assert!(link.send(Order::Heal), "it is connected");
    let mut order = String::new();
    BufReader::new(&mut node).read_line(&mut order).await.expect("an order");
    assert_eq!(serde_json::from_str::<Order>(&order).expect("an order"), Order::Heal);

    node.write_all(&encode_report(&Report::Collected { next: 3 }))
        .await
        .expect("written");
    let notice = next_notice(&mut collector).await;
    assert!(
        matches!(&notice, Notice::Report { name, report: Report::Collected { next: 3 }, .. } if name == "n001"),
        "{notice:?}"
    );
}

#[tokio::test]
async fn somebody_who_knows_only_a_name_is_refused() {
    let mut collector = start_collector().await;
    let no_proof = Report::Collected { next: 0 };
    let replayed = Report::Proof {
        challenge: [0; 16],
        proof: Token::random().prove(Side::Node, &[0; 16], &[0; 16]),
    };

    for (second, expected) in [(no_proof, "it sent no proof"), (replayed, "does not know the token")] {
        let mut bytes = hello_line("n001", node_addr(), SCHEMA);
        bytes.extend(encode_report(&second));
        let (reason, answer) = provoke_refusal(&mut collector, &bytes).await;
        assert!(
            reason.contains("n001 is not proven") && reason.contains(expected),
            "{reason}"
        );
        assert!(
            answer.contains("\"reject\"") && !answer.contains("\"proof\""),
            "{answer}"
        );
        assert!(!answer.contains(collector.token().secret()), "the token is never sent");
    }
}

#[tokio::test]
async fn a_node_speaks_for_itself_only() {
    let event = |addr: SocketAddr| gossip_records::record::EventKey::new(addr, 0);
    let other = SocketAddr::from(([127, 99, 1, 11], 7400));
    let started = |addr| RecordBody::EventStarted { event: event(addr), index: 0, payload_bytes: 1 };

    // The flag says whether n001 could have made this record itself.
    for (what, possible) in [
        (started(node_addr()), true),
        (started(other), false),
        (
            RecordBody::NodeStarted {
                addr: other,
                version: String::new(),
                receive_buffer_bytes: None,
            },
            false,
        ),
        (RecordBody::RunEnded { complete: true }, false),
        (RecordBody::NodeStopped, true),
    ] {
        let mut collector = start_collector().await;
        let (mut node, _link) = complete_handshake(&mut collector).await;

        let record = Record { number: 0, at_ns: 0, what };
        node.write_all(&encode_report(&Report::Record { record: record.clone() }))
            .await
            .expect("written");
        match next_notice(&mut collector).await {
            Notice::Report { .. } => assert!(possible, "{record:?}"),
            Notice::Refused { reason, .. } => assert!(!possible && reason.contains("cannot have made"), "{reason}"),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a_stranger_may_not_send_a_long_line() {
    let mut collector = start_collector().await;
    let (reason, _) = provoke_refusal(&mut collector, &vec![b'x'; 100_000]).await;
    assert!(reason.contains("longer than 4096 bytes"), "{reason}");
}

#[tokio::test]
async fn a_node_that_sends_an_oversized_line_is_disconnected_and_may_come_back() {
    let mut collector = start_collector().await;
    let (mut node, first) = complete_handshake(&mut collector).await;

    let _ = node.write_all(&vec![b' '; LINE_MAX + 1]).await;
    let Notice::Refused { name, reason, .. } = next_notice(&mut collector).await else {
        panic!("it is an offence")
    };
    assert_eq!(name.as_deref(), Some("n001"));
    assert!(reason.contains(&format!("longer than {LINE_MAX} bytes")), "{reason}");

    let Notice::Closed { name, link, .. } = next_notice(&mut collector).await else {
        panic!("the connection is closed")
    };
    assert_eq!((name.as_str(), link), ("n001", first.id()));
    assert!(!first.send(Order::Heal), "there is nobody to take orders");

    let (_node, second) = complete_handshake(&mut collector).await;
    assert_ne!(second.id(), first.id());
}

#[tokio::test]
async fn garbage_after_a_hello_names_the_node() {
    let mut collector = start_collector().await;
    let (mut node, _link) = complete_handshake(&mut collector).await;
    node.write_all(b"{\"report\":\"gossip\"}\n").await.expect("written");

    let Notice::Refused { name, reason, .. } = next_notice(&mut collector).await else {
        panic!("it is an offence")
    };
    assert_eq!(name.as_deref(), Some("n001"));
    assert!(reason.contains("unknown variant `gossip`"), "{reason}");
}

#[tokio::test]
async fn a_peer_that_says_nothing_is_not_kept() {
    let mut collector = start_collector().await;
    let silent = connect(&collector).await;

    let Notice::Refused { peer, reason, .. } = next_notice(&mut collector).await else {
        panic!("silence is an offence")
    };
    assert_eq!(peer, silent.local_addr().expect("it is connected"));
    assert!(reason.contains("no Hello with a proof within 5s"), "{reason}");
}

#[tokio::test]
async fn a_node_that_does_not_read_its_orders_is_given_up() {
    let mut collector = start_collector().await;
    let (_node, link) = complete_handshake(&mut collector).await;

    // The orders fill first the socket and then the queue. After that they must be refused, so that memory is bounded.
    let peers = vec![node_addr(); 4_000];
    let order = Order::Join { seeds: peers };
    let mut accepted = 0;
    while link.send(order.clone()) {
        accepted += 1;
        assert!(accepted < 10_000, "the queue has no bound");
        tokio::task::yield_now().await;
    }

    // The queue alone holds 256 orders.
    assert!(accepted >= 255, "{accepted} orders were taken");
}

#[tokio::test]
async fn hostile_peers_during_an_experiment_leave_warnings_and_nothing_else() {
    let event_count = 3;
    let plan = support::plan("[3]", event_count, "");
    let out = tempfile::tempdir().expect("a temporary folder");
    // Without quirks, the mock nodes behave correctly.
    let cluster = support::MockCluster::new(support::Quirks::default());
    let (mut conductor, folder) = support::new_conductor(&plan, &cluster, out.path()).await;

    let target = conductor.control_addr();
    let attack = tokio::spawn(async move {
        for round in 0..150u32 {
            let mut stream = TcpStream::connect(target).await.expect("the master listens");
            stream
                .write_all(format!("garbage {round}\n").as_bytes())
                .await
                .expect("written");
            let _ = stream.read_to_end(&mut Vec::new()).await;
        }
    });

    conductor.run_plan().await.expect("the experiment goes on");
    attack.await.expect("the attacker ran to its end");
    conductor.shut_down().await.expect("pretended nodes can be stopped");

    let log = support::read_log(&folder);
    let warnings = support::warnings(&log);
    assert!(warnings[0].contains("control connection of 127.0.0.1:") && warnings[0].contains("garbage 0"));
    assert!(
        warnings.len() <= 100,
        "a stranger cannot fill the log: {}",
        warnings.len()
    );

    let reached_all = |line: &&Line| match &line.record.what {
        RecordBody::EventCompleted { missing, .. } => missing.is_empty(),
        _ => false,
    };
    assert_eq!(log.lines.iter().filter(reached_all).count(), 3);
}
