//! Tests of recording a node's inputs and replaying them.

use super::*;
use crate::api::Command;

const MS: fn(u64) -> Instant = Instant::from_millis;

/// Gives a node an input, and adds the result and all datagrams and events of the node to `outputs`.
fn handle_and_drain(node: &mut Node<u16>, now: Instant, input: Input<'_, u16>, outputs: &mut Outputs) {
    outputs.result(&node.handle(now, input));
    let mut buffer = [0; 1400];
    while let Some(transmit) = node.poll_transmit(now, &mut buffer) {
        outputs.transmit(&transmit.to, &buffer[..transmit.len]);
    }
    while let Some(event) = node.poll_event() {
        outputs.event(&event);
    }
}

/// Records ten seconds of a node that knows nobody, in at most `max` bytes. The node gets two commands, one invalid
/// datagram and 999 timeouts.
fn sample_recording(max: u64) -> Vec<u8> {
    let setup = Setup {
        seed: 7,
        metadata: b"seven",
        ..Setup::zeroed(1_u16)
    };
    let birth = Birth {
        labels: alloc::vec![("who".into(), "a test".into())],
        ..Birth::new(MS(1), &Config::lan(), &setup)
    };
    let mut node = Node::new(MS(1), Config::lan(), &setup).unwrap();
    let mut recording = Recording::new(max, &birth).unwrap();

    let mut record = |now, input: Input<'_, u16>| {
        recording.input(now, &input).unwrap();
        handle_and_drain(&mut node, now, input, recording.outputs());
        recording.pulled(now).unwrap();
    };

    record(MS(2), Input::Command(Command::Join { seeds: alloc::vec![2, 3] }));
    record(MS(3), Input::Command(Command::raw_event(b"for the record")));
    record(MS(4), Input::Datagram { from: 2, bytes: b"no datagram" });
    (10..10_000).step_by(10).for_each(|now| record(MS(now), Input::Timeout));

    recording.end();
    assert!(recording.is_ended());
    recording.take()
}

/// Replays a recording. Returns the number of outputs that match the recorded checksums, and whether the recording
/// ended because it reached its size limit. The second value is `None` if the end marker is missing.
fn replay(bytes: &[u8]) -> Result<(u32, Option<bool>), ReplayError> {
    let (birth, mut reader) = Reader::new::<u16>(bytes)?;
    let mut node = birth.node()?;
    let mut outputs = Outputs::default();
    let mut matching = 0;
    while let Some(entry) = reader.next_entry::<u16>()? {
        match entry {
            Entry::Input(now, input) => handle_and_drain(&mut node, now, input, &mut outputs),
            Entry::Output(_, checksum) => matching += u32::from(outputs.take() == checksum),
            Entry::End { is_full } => return Ok((matching, Some(is_full))),
        }
    }
    Ok((matching, None))
}

#[test]
fn a_replay_gives_the_same_outputs() {
    let bytes = sample_recording(u64::MAX);
    assert_eq!(replay(&bytes), Ok((3 + 999, Some(false))));

    let (birth, _) = Reader::new::<u16>(&bytes).unwrap();
    assert_eq!(
        (birth.local, &birth.metadata[..], &birth.labels[0].1[..]),
        (1, &b"seven"[..], "a test")
    );
}

#[test]
fn a_recording_is_valid_up_to_its_last_whole_frame_and_never_longer_than_allowed() {
    let bytes = sample_recording(u64::MAX);
    let (equal, end) = replay(&bytes[..bytes.len() / 2]).unwrap();
    assert!((100..999).contains(&equal) && end.is_none(), "{equal}");

    let short = sample_recording(2_000);
    assert!(short.len() <= 2_000, "{} bytes", short.len());
    assert!(matches!(replay(&short), Ok((10.., Some(true)))));
}

#[test]
fn damaged_and_foreign_bytes_are_refused_with_the_place() {
    let good = sample_recording(u64::MAX);
    assert_eq!(replay(b"hs"), Err(ReplayError::Foreign));
    assert_eq!(replay(b"something else"), Err(ReplayError::Foreign));

    let changed = |at: usize, to: u8| {
        let mut bytes = good.clone();
        bytes[at] = to;
        replay(&bytes)
    };
    // The version is at byte 8. The first frame begins at byte 10 with its length, whose highest byte is at 13.
    assert_eq!(changed(8, 99), Err(ReplayError::Version(99)));
    assert!(matches!(
        changed(30, good[30] ^ 1),
        Err(ReplayError::Damaged { at: 10 })
    ));
    assert!(matches!(changed(good.len() - 1, 77), Err(ReplayError::Damaged { .. })));
    assert!(
        matches!(changed(13, 0xff), Err(ReplayError::Damaged { at: 10 })),
        "a length beyond the limit"
    );
}

#[cfg(feature = "keyring")]
#[test]
fn no_secret_is_recorded_and_a_replay_needs_the_keys() {
    let keys = [Key::new(9, [0xab; 32])];
    let keyring = Keyring::new(&keys).unwrap();
    let setup = Setup {
        life: 5, // Tells this start of the node from its other starts.
        keyring: Some(&keyring),
        ..Setup::zeroed(1_u16)
    };
    let bytes = Recording::new(u64::MAX, &Birth::new(MS(1), &Config::lan(), &setup))
        .unwrap()
        .take();
    assert!(!bytes.windows(4).any(|window| window == [0xab; 4]));

    let (birth, _) = Reader::new::<u16>(&bytes).unwrap();
    assert!(birth.node_with_keys(&keys).is_ok());
    assert_eq!(birth.node().unwrap_err(), ReplayError::Keys);
}

/// The file must never change.
#[test]
fn the_stored_recording_of_version_6_has_each_kind_of_evidence() {
    use crate::api::Evidence;

    let refused = Evidence::Refused { after: core::time::Duration::from_millis(3) };
    let kinds = [Evidence::Closed, Evidence::Broken, refused, Evidence::Accepted];
    let requests = kinds.map(|evidence| Request::Evidence { member: 2_u16, life: 1, evidence });

    let stored = std::fs::read("tests/data/version-6.rec").unwrap();
    let (_, mut reader) = Reader::new::<u16>(&stored).unwrap();
    for request in requests {
        assert_eq!(reader.next_frame(), Ok(Some(Frame::Request(MS(2), request))));
    }
}
