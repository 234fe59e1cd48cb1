//! Tests that a node understands the datagrams of wire version 2. It refuses those of version 1, which can still be
//! decoded, because stored recordings have them.
//!
//! `tests/data/wire-N.txt` has every datagram that one node of a small cluster received, with the time and the sender.
//! Its last lines begin with `=`, and list the members and events that the node knew at the end. The file never
//! changes. For a new wire version, point `RECORDING_PATH` to a new name and run `cargo test -p gossip-core --test
//! wire_versions -- --ignored`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use gossip_core::raw::{Command, Input, Request, Setup};
use gossip_core::wire::{self, Datagram, Encoder, Item};
use gossip_core::{Bytes, Config, Event, EventOptions, Fanout, Instant, Node, Priority, QueryOptions, Strategy};

/// The file that `record_the_stream` writes.
const RECORDING_PATH: &str = "tests/data/wire-2.txt";
const NODE_COUNT: usize = 6;

/// The node whose datagrams are recorded.
const LISTENER: usize = 0;

fn address(index: usize) -> SocketAddr {
    let text = match index {
        5 => "[2001:db8::5]:7400".to_owned(),
        index => format!("10.0.0.{}:7400", index + 1),
    };
    text.parse().expect("an address")
}

fn config() -> Config {
    Config {
        strategy: Strategy::PushPull,
        fanout: Fanout::Fixed(2),
        coordinates_max: 64,
        ..Config::lan()
    }
}

fn new_node(index: usize, now: Instant) -> Node<SocketAddr> {
    let metadata = format!("node {index}");
    let setup = Setup {
        seed: index as u64,
        life: index as u64,
        metadata: if index.is_multiple_of(2) {
            metadata.as_bytes()
        } else {
            &[]
        },
        ..Setup::zeroed(address(index))
    };
    Node::new(now, config(), &setup).expect("a valid configuration")
}

/// Returns the last lines of the file: the node's members, followed by `event_lines` (see `note_event`).
fn format_knowledge(node: &Node<SocketAddr>, event_lines: &BTreeSet<String>) -> String {
    let mut text = String::new();
    let mut members: Vec<_> = node.members().collect();
    members.sort_by_key(|member| member.addr);
    for member in members {
        let metadata = String::from_utf8_lossy(member.metadata);
        let _ = writeln!(
            text,
            "= {} {:?} {} {metadata:?}",
            member.addr, member.state, member.incarnation
        );
    }

    event_lines.iter().for_each(|line| text.push_str(line));
    text
}

/// Adds a line that describes an event of the node to `event_lines`. It leaves out times and numbers of copies.
fn note_event(event: &Event<SocketAddr>, event_lines: &mut BTreeSet<String>) {
    match event {
        Event::UserEvent { id, payload, .. } => {
            event_lines.insert(format!(
                "= event {} {} {:?}\n",
                id.origin,
                id.sequence,
                String::from_utf8_lossy(payload)
            ));
        }
        Event::Message { from, payload } => {
            event_lines.insert(format!("= message {from} {:?}\n", String::from_utf8_lossy(payload)));
        }
        Event::Query { id, payload, .. } => {
            event_lines.insert(format!(
                "= query {} {} {:?}\n",
                id.origin,
                id.sequence,
                String::from_utf8_lossy(payload)
            ));
        }
        Event::Stamp { id, stamp, .. } => {
            event_lines.insert(format!("= stamp {} {} {stamp}\n", id.origin, id.sequence));
        }
        Event::ServiceMessage { from, payload, .. } => {
            event_lines.insert(format!("= service {from} {:?}\n", String::from_utf8_lossy(payload)));
        }
        _ => {}
    }
}

/// Runs a cluster in which every kind of message is sent. Returns the contents of the file.
#[expect(clippy::too_many_lines, reason = "it is one scenario")]
fn record_scenario() -> String {
    let start = Instant::from_millis(1_000);
    let mut nodes: Vec<Node<SocketAddr>> = (0..NODE_COUNT).map(|index| new_node(index, start)).collect();
    let mut up = [true; NODE_COUNT];
    // A deaf node keeps running, but all datagrams from and to it are lost.
    let mut deaf = [false; NODE_COUNT];
    // The datagrams in flight: time of arrival, sender, receiver and bytes.
    let mut in_flight: VecDeque<(Instant, usize, usize, Vec<u8>)> = VecDeque::new();
    let mut text = String::new();
    let mut event_lines = BTreeSet::new();
    let execute = |node: &mut Node<SocketAddr>, now, command: Command<SocketAddr>| {
        node.handle(now, Input::Command(command)).expect("a valid command");
    };

    for ms in 1_000..40_000_u64 {
        let now = Instant::from_millis(ms);
        match ms {
            1_000 => {
                (0..NODE_COUNT - 1)
                    .for_each(|i| execute(&mut nodes[i], now, Command::Join { seeds: vec![address(1)] }));
            }
            3_000 => {
                nodes[1].request(now, Request::Stamp { stamp: 77 }).expect("a member");
                execute(
                    &mut nodes[1],
                    now,
                    Command::StartEvent {
                        payload: "plain".into(),
                        options: EventOptions::default(),
                    },
                );
            }
            3_100 => {
                let options = EventOptions {
                    priority: Priority::Urgent,
                    lifetime: Some(Duration::from_secs(30)),
                };
                execute(
                    &mut nodes[2],
                    now,
                    Command::StartEvent { payload: "urgent, short, first".into(), options },
                );
                execute(
                    &mut nodes[2],
                    now,
                    Command::StartEvent { payload: "and second".into(), options },
                );
            }
            4_000 => execute(&mut nodes[3], now, Command::SetMetadata { metadata: "changed".into() }),
            4_500 => {
                let payload = Bytes::from("who is there?");
                let deadline = Duration::from_secs(5);
                let options = QueryOptions::default();
                execute(
                    &mut nodes[LISTENER],
                    now,
                    Command::StartQuery { payload: payload.clone(), deadline, options },
                );
                execute(&mut nodes[2], now, Command::StartQuery { payload, deadline, options });
            }
            5_000 => execute(
                &mut nodes[4],
                now,
                Command::Send {
                    to: address(LISTENER),
                    payload: "from 4 to 0".into(),
                },
            ),
            // All nodes receive many events. The listener is deaf during the second series, which has to be repaired.
            6_000..6_060 | 8_000..8_012 => {
                let payload = format!("{ms} {}", "long ".repeat(20));
                execute(&mut nodes[1], now, Command::raw_event(payload.as_bytes()));
            }
            7_900 => deaf[LISTENER] = true,
            8_800 => {
                deaf[LISTENER] = false;
                nodes[1].request(now, Request::Flush).expect("a member");
            }
            9_000 => {
                let request = Request::SendService { to: address(LISTENER), payload: "service".into() };
                nodes[4].request(now, request).expect("a member");
            }
            12_000 => up[4] = false,
            // Node 4 restarts with its old incarnation, and has to refute its death.
            27_000 => {
                up[4] = true;
                nodes[4] = new_node(4, now);
                execute(&mut nodes[4], now, Command::Join { seeds: vec![address(1)] });
            }
            28_000 => execute(&mut nodes[5], now, Command::Join { seeds: vec![address(LISTENER)] }),
            34_000 => execute(&mut nodes[3], now, Command::Leave),
            _ => {}
        }

        while in_flight.front().is_some_and(|(due, ..)| *due <= now) {
            let (_, from, to, bytes) = in_flight.pop_front().expect("it was just seen");
            if !up[to] || deaf[to] {
                continue;
            }

            if to == LISTENER {
                let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
                let _ = writeln!(text, "{ms} {} {hex}", address(from));
            }
            nodes[to]
                .handle(now, Input::Datagram { from: address(from), bytes: &bytes })
                .expect("a valid datagram");
        }

        for index in 0..NODE_COUNT {
            if up[index] && nodes[index].poll_timeout().is_some_and(|due| due <= now) {
                let _ = nodes[index].handle(now, Input::Timeout);
            }

            let mut buffer = [0; 1400];
            while let Some(transmit) = nodes[index].poll_transmit(now, &mut buffer) {
                let to = (0..NODE_COUNT).find(|&to| address(to) == transmit.to);
                if let Some(to) = to.filter(|_| up[index] && !deaf[index]) {
                    in_flight.push_back((
                        now + Duration::from_millis(2),
                        index,
                        to,
                        buffer[..transmit.len].to_vec(),
                    ));
                }
            }

            while let Some(event) = nodes[index].poll_event() {
                if index == LISTENER {
                    note_event(&event, &mut event_lines);
                }
                if let Event::Query { id, .. } = event {
                    execute(&mut nodes[index], now, Command::Respond { id, payload: "I am".into() });
                }
            }
        }
    }

    text.push_str(&format_knowledge(&nodes[LISTENER], &event_lines));
    text
}

/// Parses the datagrams of a file. Returns the time, the sender and the bytes of each.
fn parse_datagrams(text: &str) -> impl Iterator<Item = (Instant, SocketAddr, Vec<u8>)> {
    text.lines().filter(|line| !line.starts_with('=')).map(|line| {
        let mut fields = line.split(' ');
        let mut next_field = || fields.next().expect("three fields");
        let ms = next_field();
        let from = next_field();
        let hex = next_field();
        let byte_at = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal digits");
        let bytes = (0..hex.len()).step_by(2).map(byte_at).collect();
        (
            Instant::from_millis(ms.parse().expect("milliseconds")),
            from.parse().expect("an address"),
            bytes,
        )
    })
}

/// Returns the contents of the file for a wire version.
fn read_recording(version: u8) -> String {
    let file = format!("tests/data/wire-{version}.txt");
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).expect("the recorded stream")
}

/// Returns the name of an enum value's variant.
fn variant_name<T: std::fmt::Debug>(value: &T) -> String {
    format!("{value:?}")
        .split([' ', '(', '{'])
        .next()
        .unwrap_or_default()
        .to_owned()
}

#[test]
fn every_datagram_of_the_recorded_stream_is_read_and_written_the_same() {
    let mut kind_counts = BTreeMap::new();
    for (_, _, bytes) in parse_datagrams(&read_recording(1)) {
        assert_eq!(bytes[1], 1, "version 1");
        let Datagram { sender, wants_short, message, items, .. } =
            wire::decode::<SocketAddr>(&bytes, config().cluster).expect("a valid datagram");
        let items: Vec<Item<'_, SocketAddr>> = items.collect();
        *kind_counts.entry(variant_name(&message)).or_insert(0) += 1;
        items
            .iter()
            .for_each(|item| *kind_counts.entry(variant_name(item)).or_insert(0) += 1);

        let mut buffer = [0; 1400];
        let mut encoder = Encoder::new(&mut buffer, config().cluster, sender, &message).expect("it fits");
        // This flag means that the sender asks for short datagrams in response.
        if wants_short {
            encoder.want_short();
        }
        assert!(items.iter().all(|item| encoder.push(item)));
        let len = encoder.finish();
        assert!(
            buffer[wire::HEADER_LEN..len] == bytes[wire::HEADER_LEN..],
            "{message:?}"
        );
    }

    let kind_names: Vec<&str> = kind_counts.keys().map(String::as_str).collect();
    let expected = [
        "Ack",
        "Answer",
        "App",
        "Coordinate",
        "Gossip",
        "Join",
        "Leave",
        "Members",
        "Nack",
        "Ping",
        "PingReq",
        "Prove",
        "Response",
        "Rumor",
        "SyncList",
        "SyncOpen",
        "SyncSketch",
        "SyncWant",
        "Update",
    ];
    assert_eq!(kind_names, expected, "{kind_counts:?}");
}

#[test]
fn a_node_that_receives_the_recorded_stream_has_the_recorded_knowledge() {
    check_knowledge(wire::VERSION);
}

#[test]
fn a_node_refuses_and_counts_the_datagrams_of_version_1() {
    let mut listener = new_node(LISTENER, Instant::from_millis(1_000));
    let mut count = 0;
    for (now, from, bytes) in parse_datagrams(&read_recording(1)) {
        let result = listener.handle(now, Input::Datagram { from, bytes: &bytes });
        assert_eq!(result.unwrap_err(), wire::DecodeError::Version(1).into());
        count += 1;
    }

    assert_eq!(listener.counters().datagrams_other_version, count);
    assert_eq!(listener.members().count(), 1);
}

/// Replays the file of a wire version to a new node, and checks that the node ends up with the recorded knowledge.
fn check_knowledge(version: u8) {
    let text = read_recording(version);
    let mut listener = new_node(LISTENER, Instant::from_millis(1_000));
    let mut event_lines = BTreeSet::new();
    listener
        .handle(
            Instant::from_millis(1_000),
            Input::Command(Command::Join { seeds: vec![address(1)] }),
        )
        .expect("a valid command");

    let mut buffer = [0; 1400];
    // The node's timers are not served, because nobody would answer its pings.
    let mut receive = |now: Instant, from: SocketAddr, bytes: &[u8]| {
        listener
            .handle(now, Input::Datagram { from, bytes })
            .expect("a valid datagram");
        while listener.poll_transmit(now, &mut buffer).is_some() {}
        while let Some(event) = listener.poll_event() {
            note_event(&event, &mut event_lines);
        }
    };
    for (now, from, bytes) in parse_datagrams(&text) {
        receive(now, from, &bytes);
    }

    let expected: Vec<&str> = text.lines().filter(|line| line.starts_with('=')).collect();
    let knowledge = format_knowledge(&listener, &event_lines);
    assert_eq!(knowledge.lines().collect::<Vec<_>>(), expected);
}

#[test]
#[ignore = "records the stream of a new wire version"]
fn record_the_stream() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(RECORDING_PATH);
    assert!(!path.exists(), "a released stream never changes");
    std::fs::write(path, record_scenario()).expect("a writable folder");
}
