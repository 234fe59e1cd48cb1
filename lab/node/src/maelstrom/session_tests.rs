//! Tests the adapter's conversation with a Maelstrom program: polling it with reads, relaying messages, and failures.
//!
//! The program is the node `n1`, and the session speaks to it as the client `c2`.

use super::*;

/// Takes the lines that the session has queued for the program's standard input, and parses them.
fn take_input(session: &mut Session) -> Vec<Value> {
    let input = std::mem::take(&mut session.input);
    input
        .split_inclusive(|byte| *byte == b'\n')
        .map(|line| serde_json::from_slice(line).unwrap())
        .collect()
}

/// Feeds the session a message as if the program, node `n1`, had printed it.
fn feed_output(session: &mut Session, now: Duration, dest: &str, body: &Value) -> anyhow::Result<Vec<SessionOutput>> {
    session.handle_line(
        now,
        json!({ "src": "n1", "dest": dest, "body": body })
            .to_string()
            .as_bytes(),
    )
}

/// Responds to the session's last request, which must be a read, with these values.
fn respond_to_read(session: &mut Session, now: Duration, messages: &Value) -> anyhow::Result<Vec<SessionOutput>> {
    let id = session.last_msg_id;
    feed_output(
        session,
        now,
        "c2",
        &json!({ "type": "read_ok", "in_reply_to": id, "messages": messages }),
    )
}

/// Returns the session of node `n1`, the second of three nodes, after its initialisation and its first read.
fn ready_session() -> Session {
    let own_index = 1;
    let cluster_size = 3;
    let mut session = Session::new(ms(0), own_index, cluster_size, Topology::Line);
    let body = json!({ "type": "init", "msg_id": 1, "node_id": "n1", "node_ids": ["n0", "n1", "n2"] });
    assert_eq!(
        take_input(&mut session),
        [json!({ "id": 0, "src": "c2", "dest": "n1", "body": body })]
    );

    feed_output(
        &mut session,
        ms(0),
        "c2",
        &json!({ "type": "init_ok", "in_reply_to": 1 }),
    )
    .unwrap();
    let topology = json!({ "n0": ["n1"], "n1": ["n0", "n2"], "n2": ["n1"] });
    assert_eq!(
        take_input(&mut session)[0]["body"],
        json!({ "type": "topology", "msg_id": 2, "topology": topology })
    );
    assert!(!session.is_ready());

    feed_output(
        &mut session,
        ms(0),
        "c2",
        &json!({ "type": "topology_ok", "in_reply_to": 2.0 }),
    )
    .unwrap();
    session.poll(ms(0)).unwrap();
    assert_eq!(respond_to_read(&mut session, ms(0), &Value::Null).unwrap(), vec![]);

    take_input(&mut session);
    session
}

/// A message from another node's program. The session passes it on without interpreting its body.
const GOSSIP: &[u8] = br#"{"src":"n0","dest":"n1","body":{"any":[1]}}"#;

#[test]
fn a_burst_of_input_gets_one_read_and_each_value_one_receipt() {
    let mut session = ready_session();
    // Event i of the node with index k has the value i·3 + k.
    assert_eq!(session.broadcast(2), 7);
    (0..3).for_each(|_| session.handle_datagram(ms(0), GOSSIP));
    session.poll(ms(0)).unwrap();
    let kinds: Vec<Value> = take_input(&mut session)
        .iter()
        .map(|line| line["body"]["type"].clone())
        .collect();
    assert_eq!(json!(kinds), json!(["broadcast", null, null, null, "read"]));

    session.handle_datagram(ms(0), GOSSIP);
    session.poll(ms(0)).unwrap();
    assert_eq!(
        session.counts,
        SessionCounts { messages_sent: 0, messages_received: 4, reads: 2 },
        "one read at a time"
    );

    assert_eq!(
        respond_to_read(&mut session, ms(0), &json!([7, 3])).unwrap(),
        vec![SessionOutput::Received { origin: 0, index: 1, sender: None }]
    );
    session.poll(ms(0)).unwrap();
    assert_eq!(
        respond_to_read(&mut session, ms(0), &json!([3.0, 7, 2])).unwrap(),
        vec![SessionOutput::Received { origin: 2, index: 0, sender: None }]
    );

    // A value that is listed twice is reported as a duplicate only the first time.
    for (at, duplicates) in [(100, 1), (400, 0)] {
        session.poll(ms(at)).unwrap();
        assert_eq!(
            respond_to_read(&mut session, ms(at), &json!([3, 7, 2, 3, 3]))
                .unwrap()
                .len(),
            duplicates
        );
    }
}

#[test]
fn reads_become_rare_without_input_and_after_an_announcement() {
    let mut session = ready_session();
    // Performs the next read when it is due, and returns its time in milliseconds.
    let read = |session: &mut Session| {
        let due = session.next_due();
        session.poll(due).unwrap();
        respond_to_read(session, due, &json!([])).unwrap();
        due.as_millis()
    };

    // By responding to a read that follows a message, the program shows that it leaves no line in a buffer.
    session.handle_datagram(ms(0), GOSSIP);
    assert_eq!([(); 7].map(|()| read(&mut session)), [0, 1, 4, 16, 64, 264, 464]);

    let announced = feed_output(
        &mut session,
        ms(500),
        "lab",
        &json!({ "type": "received", "message": 5 }),
    );
    assert_eq!(
        announced.unwrap(),
        vec![SessionOutput::Received { origin: 2, index: 1, sender: None }]
    );
    session.handle_datagram(ms(500), GOSSIP);
    assert_eq!([(); 2].map(|()| read(&mut session)), [664, 864]);
}

#[test]
fn an_unanswered_read_is_repeated_and_the_response_to_any_counts() {
    let mut session = ready_session();
    session.handle_datagram(ms(10), GOSSIP);
    let times = [(); 4].map(|()| {
        let due = session.next_due();
        session.poll(due).unwrap();
        due.as_millis()
    });
    assert_eq!(times, [10, 11, 13, 17]);

    let first = json!({ "type": "read_ok", "in_reply_to": session.last_msg_id - 3, "messages": [3] });
    assert_eq!(
        feed_output(&mut session, ms(18), "c2", &first).unwrap(),
        vec![SessionOutput::Received { origin: 0, index: 1, sender: None }]
    );
    assert_eq!(respond_to_read(&mut session, ms(22), &json!([3])).unwrap(), vec![]);
    assert!(!session.is_in_doubt());
    // A wait lasts from an original read until the first response to it or to a repetition.
    assert_eq!((session.reads.waits, session.reads.wait_sum), (2, ms(8)));

    // The last read took 5 ms, so the next one is repeated after 10 ms.
    session.poll(ms(22)).unwrap();
    assert_eq!(session.next_due(), ms(32));
}

#[test]
fn a_slow_program_catches_up_with_the_repeated_reads_and_then_gets_none() {
    let mut session = ready_session();
    let mut unanswered = std::collections::VecDeque::new();
    let mut most_at_the_end = 0;

    // The program responds to only one read every 10 ms.
    for now in 1..1_000 {
        session.handle_datagram(ms(now), GOSSIP);
        session.poll(ms(now)).unwrap();
        unanswered.extend(
            take_input(&mut session)
                .iter()
                .filter_map(|line| line["body"]["msg_id"].as_u64()),
        );
        if now > 500 {
            most_at_the_end = most_at_the_end.max(unanswered.len());
        }

        if let Some(id) = unanswered.pop_front_if(|_| now % 10 == 0) {
            let body = json!({ "type": "read_ok", "in_reply_to": id, "messages": [] });
            feed_output(&mut session, ms(now), "c2", &body).unwrap();
        }
    }
    assert_eq!(most_at_the_end, 1);
}

#[test]
fn a_program_that_announces_but_buffers_still_gets_a_read_after_each_burst() {
    let mut session = ready_session();
    session.handle_datagram(ms(10), GOSSIP);
    session.poll(ms(10)).unwrap();
    take_input(&mut session);
    feed_output(
        &mut session,
        ms(10),
        "lab",
        &json!({ "type": "received", "message": 3 }),
    )
    .unwrap();
    session.poll(ms(11)).unwrap();
    respond_to_read(&mut session, ms(11), &json!([3])).unwrap();

    session.handle_datagram(ms(50), GOSSIP);
    assert_eq!(session.next_due(), ms(50));
}

#[test]
fn messages_go_to_their_nodes_as_they_are() {
    let mut session = ready_session();
    let sent = session.handle_line(
        ms(0),
        b"{\"body\": {\"b\": 1e400, \"a\": 2}, \"dest\": \"n2\", \"src\": \"n1\"}\r",
    );
    assert_eq!(
        sent.unwrap(),
        vec![SessionOutput::Send(
            2,
            br#"{"src":"n1","dest":"n2","body":{"b": 1e400, "a": 2}}"#.to_vec()
        )]
    );
    assert_eq!(
        feed_output(&mut session, ms(0), "n1", &json!({ "type": "tick" })).unwrap(),
        vec![]
    );
    assert_eq!(take_input(&mut session)[0]["body"]["type"], "tick");
    assert_eq!(
        feed_output(&mut session, ms(0), "c2", &json!({ "type": "broadcast", "message": 1 })).unwrap(),
        vec![]
    );
}

#[test]
fn each_failure_names_its_cause() {
    let line = |line: &str| ready_session().handle_line(ms(0), line.as_bytes()).unwrap_err();
    let error_of_message = |dest: &str, body: Value| feed_output(&mut ready_session(), ms(0), dest, &body).unwrap_err();
    let error_of_read = |messages: Value| {
        let mut session = ready_session();
        session.poll(ms(1)).unwrap();
        respond_to_read(&mut session, ms(1), &messages).unwrap_err()
    };

    let mut hanging = ready_session();
    hanging.poll(ms(1)).unwrap();
    hanging.poll(ms(5_000)).unwrap();

    let mut forgetting = ready_session();
    let mut reads = [
        (1, json!([3])),
        (1_000, json!([])),
        (5_999, json!([])),
        (6_200, json!([])),
    ]
    .map(|(at, list)| {
        forgetting.poll(ms(at)).unwrap();
        respond_to_read(&mut forgetting, ms(at), &list).err()
    });
    assert!(reads[..3].iter().all(Option::is_none));

    for (error, part) in [
        (line("starting up"), "printed `starting up`, which is not JSON"),
        (line("{\"type\": \"read_ok\"}"), "not a message with src, dest and body"),
        (
            error_of_message("seq-kv", json!({})),
            "`seq-kv`: there are the nodes n0 to n2",
        ),
        (error_of_message("n3", json!({})), "`n3`"),
        (
            error_of_message("n0", json!("x".repeat(DATAGRAM_MAX))),
            "sent 65541 bytes to n0",
        ),
        (
            error_of_message("c2", json!({ "type": "error", "in_reply_to": 9, "code": 10 })),
            "responded to broadcast with",
        ),
        (
            error_of_message("lab", json!({ "type": "received" })),
            "announced the value null",
        ),
        (error_of_read(json!(["3"])), "the value \"3\", which nobody broadcast"),
        (error_of_read(json!({})), "without a list"),
        (
            hanging.poll(ms(5_001)).unwrap_err(),
            "did not respond to read within 5 s",
        ),
        (
            Session::new(ms(0), 0, 2, Topology::Total)
                .poll(START_TIMEOUT)
                .unwrap_err(),
            "to init within 20 s",
        ),
        (reads[3].take().unwrap(), "has lost the value 3"),
    ] {
        assert!(format!("{error:#}").contains(part), "{error}");
    }
}

#[test]
fn damaged_lines_cause_no_panic() {
    let line = br#"{"src":"n1","dest":"c2","body":{"type":"read_ok","in_reply_to":4,"messages":[1,2e9,-3]}}"#;
    for round in 0..5_000 {
        let mut session = ready_session();
        let mut line = line.to_vec();
        let random = netem::seed::child(round, "line").to_be_bytes();
        session.poll(ms(1)).unwrap();
        for pair in random.chunks(2).take(1 + round as usize % 3) {
            let index = usize::from(pair[0]) % line.len();
            line[index] = pair[1];
        }

        session.handle_datagram(ms(1), &line);
        // The damaged line may be an error or not. It only must not cause a panic.
        let _ = session.handle_line(ms(1), &line);
        assert!(take_input(&mut session).len() <= 2, "a datagram makes at most one line");
    }
}
