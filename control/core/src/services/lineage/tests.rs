//! Tests the rules that decide whether a Redis primary has all the data of a replica.

use super::*;

/// Returns an observation of a Redis member whose append-only file has `length` bytes. The member's server runs if it
/// has a `position`, which is the id of a replication stream and an offset in it.
fn observation(is_primary: bool, length: u64, position: Option<Position>) -> Look {
    let files = Files {
        has_data: true,
        log: Some(Log { generation: 1, length }),
        ..Files::default()
    };
    let live = position.map(|_| Live {
        is_master: is_primary,
        is_logging: true,
        position,
        former: None,
    });
    Look {
        is_primary,
        is_running: live.is_some(),
        files,
        live,
    }
}

/// Returns how far a member's data goes after these observations, each given as the `length` and the `position` for
/// `observation`.
fn extent(is_primary: bool, looks: &[(u64, Option<Position>)]) -> Extent {
    let mut looks: Vec<Look> = looks
        .iter()
        .map(|&(length, position)| observation(is_primary, length, position))
        .collect();
    let last = looks.pop().unwrap();
    looks
        .iter()
        .fold(Note::default(), |note, look| note.after(look))
        .extent(&last, &Mark::default())
}

#[test]
fn a_primary_covers_only_what_it_has_written() {
    let is_primary = false;
    let replica = extent(is_primary, &[(500, Some((7, 900))), (500, Some((7, 5000)))]);
    // The primary starts 500 bytes behind the replica's last write at offset 900, so it covers the replica once its
    // file has grown to 600 bytes.
    let start = (100, Some((7, 400)));

    for (case, looks, covers) in [
        ("running", &[start][..], true),
        ("crashed after further writes", &[start, (600, None)], true),
        ("restarted since", &[start, (600, Some((8, 0)))], true),
        ("one write behind", &[start, (580, None)], false),
        (
            "an older log beside the note",
            &[(600, Some((7, 900))), (100, None)],
            false,
        ),
        ("of another stream", &[(9000, Some((8, 9000)))], false),
        ("without a note", &[(9000, None)], false),
    ] {
        let is_primary = true;
        assert_eq!(extent(is_primary, looks).covers(&replica), covers, "{case}");
    }

    assert!(Extent::default().covers(&Extent::default()) && !Extent::default().covers(&replica));
}

#[test]
fn a_promoted_primary_covers_its_replicas_before_its_first_write() {
    // The promotion has ended stream 7 at offset 900, and has begun stream 8.
    let after_promotion = |is_primary| {
        let mut look = observation(is_primary, 500, Some((8, 900)));
        look.live.as_mut().unwrap().former = Some((7, 900));
        look
    };
    let mark = Mark::default();
    let as_replica = Note::default().after(&observation(false, 450, Some((7, 800))));
    let note = as_replica.after(&after_promotion(true));
    let primary = note.extent(&after_promotion(true), &mark);
    assert_eq!(note.after(&after_promotion(true)), note);

    let follower = as_replica.extent(&after_promotion(false), &mark);
    let full_copy = extent(false, &[(100, Some((8, 900)))]);
    let ahead = extent(false, &[(600, Some((7, 1000)))]);
    assert_eq!(
        [follower, full_copy, ahead].map(|it| primary.covers(&it)),
        [true, true, false]
    );
}

#[test]
fn equal_last_writes_count_unless_they_repeat() {
    // `writes` holds hashes of the last commands in the append-only file, the newest first.
    let ending = |writes: &[u32]| Extent {
        has_data: true,
        history: Vec::new(),
        writes: writes.to_vec(),
    };
    assert!(ending(&[3, 2, 1]).covers(&ending(&[3, 2])));
    assert!(!ending(&[3, 2]).covers(&ending(&[3, 4])) && !ending(&[3, 3]).covers(&ending(&[3, 3])));
}

#[test]
fn a_mark_outlasts_a_restore_and_a_crash() {
    let mark = Mark::default().after(&observation(true, 600, Some((7, 900))));
    // The data counts as rewound if its append-only file is shorter than the mark remembers.
    assert_eq!(
        [100, 600, 700].map(|length| mark.is_rewound(&observation(true, length, None))),
        [true, false, false]
    );

    // This member has the role of a replica, but its Redis acts as a master, as after a promotion by hand.
    let mut promoted = Look {
        is_primary: false,
        ..observation(true, 600, Some((8, 900)))
    };
    promoted.files.writes = vec![1];
    assert!(Note::default().extent(&promoted, &Mark::default()).writes.is_empty());
    assert!(
        Mark::default()
            .after(&promoted)
            .after(&observation(false, 600, None))
            .is_promoted
    );
}

#[test]
fn the_longest_extent_fits_into_a_result() {
    let history = vec![(u32::MAX, u64::MAX); STREAMS_MAX];
    let writes = vec![u32::MAX; WRITES_MAX];
    let json = serde_json::to_string(&Extent { has_data: false, history, writes }).unwrap();

    // An extent travels as the reason of a result without an exit code, and a long reason would be truncated.
    let order = 1;
    let log_bytes = 0;
    assert_eq!(
        crate::host::without_code(order, crate::session::Outcome::Successful, &json, log_bytes).reason,
        json
    );
}

/// The sample `note-1.json` was written by an agent for Redis 7.0. Never regenerate it, because it stands for notes
/// that are already stored.
#[test]
fn a_stored_note_of_format_1_opens_whole() {
    let stored: serde_json::Value = serde_json::from_str(include_str!("note-1.json")).unwrap();
    assert_eq!(serde_json::json!(Note::deserialize(&stored).unwrap()), stored);
}
