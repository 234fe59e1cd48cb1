//! Tests the replay of intact, changed, damaged, encrypted and older recordings.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::raw::{Command, Input, Request, Setup};
use gossip_core::recording::{Birth, Reader, Recording, ReplayError};
use gossip_core::{Config, Instant, Key, Keyring, Node};
use gossip_sim::inputs::replay::{End, Played, play};
use gossip_sim::inputs::show::Trace;

fn addr(last: u8) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, last], 7400))
}

fn keyring() -> Keyring {
    Keyring::new(&[Key::new(4, [9; 32])]).unwrap()
}

/// A node whose inputs and outputs are recorded in the same way as the agent records them.
struct RecordedNode {
    node: Node<SocketAddr>,
    recording: Recording,
}

impl RecordedNode {
    /// Creates a node at `addr(last)`, which encrypts its datagrams if it has a keyring.
    fn new(last: u8, keyring: Option<&Keyring>) -> Self {
        let now = Instant::from_millis(1);
        let config = Config::local();
        let setup = Setup {
            seed: last.into(),
            // This number tells the starts of the node's process apart.
            life: 1,
            keyring,
            ..Setup::zeroed(addr(last))
        };
        let bytes_max = 1 << 20;
        let recording = Recording::new(bytes_max, &Birth::new(now, &config, &setup)).unwrap();
        Self {
            node: Node::new(now, config, &setup).unwrap(),
            recording,
        }
    }

    /// Passes an input to the node, and records the input and all outputs. Returns the datagrams that the node sends.
    fn handle(&mut self, now: Instant, input: Input<'_, SocketAddr>) -> Vec<Vec<u8>> {
        self.recording.input(now, &input).unwrap();
        let result = self.node.handle(now, input);
        self.recording.outputs().result(&result);

        while let Some(event) = self.node.poll_event() {
            self.recording.outputs().event(&event);
        }

        let mut sent = Vec::new();
        let mut buffer = [0; 1400];
        while let Some(transmit) = self.node.poll_transmit(now, &mut buffer) {
            self.recording.outputs().transmit(&transmit.to, &buffer[..transmit.len]);
            sent.push(buffer[..transmit.len].to_vec());
        }

        // Record that all outputs for this input have been taken from the node.
        self.recording.pulled(now).unwrap();
        sent
    }
}

/// Returns the recording of node 2, which joins node 1, starts an event, receives one invalid datagram, and runs for
/// two seconds.
fn sample_recording(keyring: Option<&Keyring>) -> Vec<u8> {
    let mut one = RecordedNode::new(1, keyring);
    let mut two = RecordedNode::new(2, keyring);
    let mut replies = Vec::new();
    for ms in 2..2_000 {
        let now = Instant::from_millis(ms);
        let mut sent = core::mem::take(&mut replies);
        sent.extend(match ms {
            2 => two.handle(now, Input::Command(Command::Join { seeds: vec![addr(1)] })),
            500 => two.handle(now, Input::Command(Command::raw_event(b"event"))),
            700 => two.handle(now, Input::Datagram { from: addr(9), bytes: b"noise" }),
            _ => Vec::new(),
        });
        if two.node.poll_timeout().is_some_and(|due| due <= now) {
            sent.extend(two.handle(now, Input::Timeout));
        }

        let mut answers: Vec<_> = sent
            .iter()
            .flat_map(|bytes| one.handle(now, Input::Datagram { from: addr(2), bytes }))
            .collect();
        if one.node.poll_timeout().is_some_and(|due| due <= now) {
            answers.extend(one.handle(now, Input::Timeout));
        }

        for bytes in answers {
            replies.extend(two.handle(now, Input::Datagram { from: addr(1), bytes: &bytes }));
        }
    }

    assert_eq!((one.node.live_members(), two.node.live_members()), (2, 2));
    two.recording.end();
    two.recording.take()
}

/// Replays a recording, with these keys if it is encrypted.
fn replay(bytes: &[u8], keys: &[Key]) -> Result<Played, ReplayError> {
    let (birth, recording) = Reader::new::<SocketAddr>(bytes)?;
    play(&birth, recording, keys, &mut ())
}

#[test]
fn a_recording_replays_to_equal_outputs() {
    let played = replay(&sample_recording(None), &[]).unwrap();
    assert_eq!(played.end, End::Regular);
    assert_eq!(
        (played.inputs, played.datagrams, played.sent, played.events),
        (38, 14, 10, 4)
    );
    assert_eq!(played.to.since(Instant::from_millis(1)).as_secs(), 1);
}

#[test]
fn a_different_output_is_found_at_its_input() {
    let bytes = sample_recording(None);
    let (birth, recording) = Reader::new::<SocketAddr>(&bytes).unwrap();
    let other = Birth { seed: birth.seed + 1, ..birth };

    let played = play(&other, recording, &[], &mut ()).unwrap();
    let End::Different { input, .. } = played.end else {
        panic!("another seed draws other numbers: {played:?}")
    };

    // The replay goes on after the first difference.
    assert_eq!(played.inputs, replay(&bytes, &[]).unwrap().inputs);
    assert!((1..played.inputs).contains(&input), "{played:?}");
}

#[test]
fn a_recording_that_is_cut_off_or_damaged_is_no_whole_one() {
    let bytes = sample_recording(None);
    for len in (bytes.len() / 2..bytes.len()).step_by(3) {
        assert!(
            matches!(replay(&bytes[..len], &[]), Ok(Played { end: End::CutOff { .. }, .. })),
            "{len} bytes"
        );
    }

    for at in (0..bytes.len()).step_by(97) {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x81;
        // Damage that increases a frame's length makes the rest of the file look like one incomplete frame.
        let replayed = replay(&damaged, &[]);
        assert!(
            matches!(replayed, Err(_) | Ok(Played { end: End::CutOff { rest: 1.. }, .. })),
            "byte {at}: {replayed:?}"
        );
    }
}

#[test]
fn a_sealed_recording_needs_its_keys_and_its_trace_shows_what_was_sealed() {
    let bytes = sample_recording(Some(&keyring()));
    assert_eq!(replay(&bytes, &[]), Err(ReplayError::Keys));
    let keys = keyring().keys().to_vec();
    assert_eq!(replay(&bytes, &keys).unwrap().end, End::Regular);

    let (birth, recording) = Reader::new::<SocketAddr>(&bytes).unwrap();
    let between = (Duration::from_millis(499), Duration::from_millis(700));
    let mut trace = Trace {
        out: Vec::new(),
        born: birth.at,
        between,
        keys: &keys,
    };
    play(&birth, recording, &keys, &mut trace).unwrap();
    let text = String::from_utf8(trace.out).unwrap();

    for part in [
        "0.499000  > #",
        "StartEvent",
        "= Ok(Started(",
        "Gossip { answer: true } [incarnation 0",
        "/4294967296 age",
    ] {
        assert!(text.contains(part), "{part} is missing in {text}");
    }
    assert!(!text.contains(" 0.498"), "only the time that was asked for");
}

/// `data/version-3.rec` is the recording of a node that stamps and flushes an event. The file must never change.
#[test]
fn the_stored_recording_of_version_3_is_read_with_its_requests() {
    let mut recorded = RecordedNode::new(1, None);
    let now = Instant::from_millis(2);
    // `Stamp` attaches a number to the next event, and `Flush` polls the members until they have the node's events.
    for request in [Request::Stamp { stamp: 7 }, Request::Flush] {
        recorded.recording.request(now, &request).unwrap();
        recorded.node.request(now, request).unwrap();
        recorded.handle(now, Input::Command(Command::raw_event(b"event")));
    }
    recorded.recording.end();
    let fresh = recorded.recording.take();

    for bytes in [std::fs::read("tests/data/version-3.rec").unwrap(), fresh] {
        let (birth, reader) = Reader::new::<SocketAddr>(&bytes).unwrap();
        let mut trace = Trace {
            out: Vec::new(),
            born: birth.at,
            between: (Duration::ZERO, Duration::MAX),
            keys: &[],
        };
        let played = play(&birth, reader, &[], &mut trace).unwrap();
        assert_eq!((played.inputs, played.end), (4, End::Regular));
        let text = String::from_utf8(trace.out).unwrap();
        assert!(
            text.contains("#1 Stamp { stamp: 7 }") && text.contains("#3 Flush"),
            "{text}"
        );
    }
}

/// `data/version-4.rec` is the recording of a node with the requests that version 4 has added. The file must never
/// change.
#[test]
fn the_stored_recording_of_version_4_is_read_with_its_requests() {
    let mut recorded = RecordedNode::new(1, None);
    let now = Instant::from_millis(2);
    let member = SocketAddr::from(([10, 0, 0, 9], 7));
    // The requests repeat a message between drivers, choose the members for the next query, and forget a member.
    let repeat = Request::RepeatService { to: member, payload: "call".into() };
    for request in [
        repeat,
        Request::Address { members: vec![member] },
        Request::Forget { member },
    ] {
        recorded.recording.request(now, &request).unwrap();
        // Only the recording of the request matters here, not whether the node accepts it.
        let _ = recorded.node.request(now, request);
        recorded.handle(now, Input::Command(Command::raw_event(b"event")));
    }
    recorded.recording.end();
    let fresh = recorded.recording.take();

    for bytes in [std::fs::read("tests/data/version-4.rec").unwrap(), fresh] {
        let (birth, reader) = Reader::new::<SocketAddr>(&bytes).unwrap();
        let mut trace = Trace {
            out: Vec::new(),
            born: birth.at,
            between: (Duration::ZERO, Duration::MAX),
            keys: &[],
        };
        let played = play(&birth, reader, &[], &mut trace).unwrap();
        assert_eq!((played.inputs, played.end), (6, End::Regular));
        let text = String::from_utf8(trace.out).unwrap();
        assert!(
            ["#1 RepeatService", "#3 Address", "#5 Forget"]
                .iter()
                .all(|line| text.contains(line)),
            "{text}"
        );
    }
}

#[test]
fn an_older_recording_whose_replay_differs_is_read_whole() {
    let mut bytes = sample_recording(None);
    let mut replay = |version, seed_change: u64| {
        // Byte 8 is the version of the recording's format. Version 2 was written by nodes of an older protocol.
        bytes[8] = version;
        let (mut birth, reader) = Reader::new::<SocketAddr>(&bytes).unwrap();
        birth.seed += seed_change;
        play(&birth, reader, &[], &mut ()).unwrap()
    };
    let current = replay(gossip_core::recording::RECORDING_VERSION as u8, 0);
    // Another seed stands in for that protocol: it too changes the outputs.
    let older = replay(2, 1);
    assert_eq!(older.inputs, current.inputs);
    assert!(matches!(older.end, End::Different { .. }), "{older:?}");
}
