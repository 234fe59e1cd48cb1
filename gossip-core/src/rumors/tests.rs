//! Tests of `Rumors`. With `Config::lan()`, an event is kept for 60 s, and its identity is remembered for 90 s.

use proptest::prelude::{any, prop, proptest};

use super::*;

fn rumor(sequence: u64, age_ms: u32, payload: &[u8]) -> Rumor<'_, u16> {
    Rumor {
        origin: 1,
        sequence,
        age_ms,
        hops: 3,
        attributes: RumorAttributes::default(),
        payload,
    }
}

fn at(seconds: u64) -> Instant {
    Instant::from_millis(seconds * 1000)
}

#[test]
fn an_event_is_new_once_even_after_it_expired() {
    let config = Config::lan();
    let mut rumors = Rumors::new(1);
    assert!(matches!(
        rumors.receive(at(0), &rumor(1, 0, b"x"), None, &config).0,
        ReceiveOutcome::New { kept: true, .. }
    ));
    assert_eq!(
        rumors.receive(at(1), &rumor(1, 900, b"x"), None, &config).0,
        ReceiveOutcome::Duplicate
    );

    rumors.expire(at(60), &config);
    assert_eq!((rumors.len(), rumors.digests().total()), (0, 0));
    assert_eq!(
        rumors.receive(at(61), &rumor(1, 59_999, b"x"), None, &config).0,
        ReceiveOutcome::Duplicate,
        "a late copy"
    );

    rumors.expire(at(90), &config);
    assert_eq!(
        rumors.receive(at(91), &rumor(1, 60_000, b"x"), None, &config).0,
        ReceiveOutcome::Expired
    );
    assert_eq!(rumors.next_expiry(), None, "nothing is remembered for ever");
}

#[test]
fn copies_carry_age_and_hops() {
    let config = Config::lan();
    let mut rumors = Rumors::new(1);
    let _ = rumors.receive(at(10), &rumor(1, 1_500, b"x"), None, &config);

    rumors.offer(at(12), |(rumor, _), transmissions, held| {
        assert_eq!(
            (rumor.age_ms, rumor.hops, transmissions, held),
            (3_500, 4, 1, Duration::from_secs(2))
        );
        OfferOutcome::Sent { last: false }
    });
}

#[test]
fn the_oldest_event_is_forgotten_at_the_bounds() {
    let config = Config {
        events_max: 3,
        event_bytes_max: 10,
        event_ids_max: 4,
        ..Config::lan()
    };
    let mut rumors = Rumors::new(1);
    for sequence in 0..4 {
        let (_, evicted) = rumors.receive(at(sequence), &rumor(sequence, 0, b"x"), None, &config);
        assert_eq!(evicted.events, u64::from(sequence == 3));
    }

    let (_, evicted) = rumors.receive(at(5), &rumor(9, 0, b"123456789"), None, &config);
    assert_eq!(
        evicted,
        EvictionCounts { events: 2, ids: 1 },
        "1 + 9 bytes fit, 2 + 9 do not"
    );

    let newest: Vec<u64> = (0..9)
        .filter_map(|slot| rumors.get(at(5), slot))
        .map(|(rumor, _)| rumor.sequence)
        .collect();
    assert!(
        newest.len() == 2 && newest.contains(&9) && newest.contains(&3),
        "{newest:?}"
    );
    rumors.check_invariants(&config);
}

#[test]
fn an_urgent_event_is_kept_and_its_identity_with_it() {
    let config = Config { events_max: 2, event_ids_max: 2, ..Config::lan() };
    let mut rumors = Rumors::new(1);
    let attributes = RumorAttributes {
        priority: Priority::Urgent,
        ..RumorAttributes::default()
    };
    let urgent = || Rumor { attributes, ..rumor(1, 0, b"x") };
    assert!(matches!(
        rumors.receive(at(0), &urgent(), None, &config).0,
        ReceiveOutcome::New { .. }
    ));

    for sequence in 2..5 {
        let _ = rumors.receive(at(sequence), &rumor(sequence, 0, b"y"), None, &config);
    }

    assert_eq!(
        rumors.receive(at(9), &urgent(), None, &config).0,
        ReceiveOutcome::Duplicate
    );
    rumors.check_invariants(&config);
}

#[test]
fn events_without_further_transmissions_are_there_for_a_caller_that_asks() {
    let config = Config::lan();
    let mut rumors = Rumors::new(1);
    for sequence in 0..3 {
        let _ = rumors.receive(at(0), &rumor(sequence, 0, b"x"), None, &config);
    }

    assert!(rumors.has_news());
    assert_eq!(rumors.recent(at(1), at(0)).count(), 0);

    rumors.offer(at(1), |_, _, _| OfferOutcome::Sent { last: true });
    assert!(!rumors.has_news());
    assert_eq!(
        rumors.recent(at(1), at(0)).count(),
        0,
        "all are in the datagram already"
    );

    rumors.offer(at(1), |_, _, _| OfferOutcome::Sent { last: true });
    let order: Vec<u64> = rumors.recent(at(1), at(0)).map(|(rumor, _)| rumor.sequence).collect();
    assert_eq!(order, [2, 1, 0]);
    assert_eq!(
        rumors.recent(at(1), at(1)).count(),
        0,
        "older ones are for anti-entropy"
    );
}

proptest! {
    /// No event is reported as new twice while any copy of it can still be alive, in whatever order the copies arrive.
    /// The limits are so small that they are always reached.
    #[test]
    fn no_event_is_new_twice(steps in prop::collection::vec((0..40_u64, any::<u8>(), 0..3_u64), 0..200)) {
        let config = Config { events_max: 4, event_ids_max: 8, event_bytes_max: 60, ..Config::lan() };
        let mut rumors = Rumors::new(1);
        let (mut now, mut delivered) = (at(1_000), BTreeSet::new());

        for (sequence, byte, seconds) in steps {
            now += Duration::from_secs(seconds);
            rumors.expire(now, &config);
            // Events start every five seconds, and each copy states its true age.
            let Some(age) = now.as_nanos().checked_sub(at(1_000 + 5 * sequence).as_nanos()) else { continue };
            let attributes = RumorAttributes { priority: Priority::from_bits(byte), ..RumorAttributes::default() };
            let payload = [byte; 256];
            let age_ms = (age / 1_000_000) as u32;
            let copy = Rumor { attributes, ..rumor(sequence, age_ms, &payload[..usize::from(byte % 32)]) };

            if matches!(rumors.receive(now, &copy, None, &config).0, ReceiveOutcome::New { .. }) {
                assert!(delivered.insert(sequence), "{sequence} is new twice");
            }
            rumors.check_invariants(&config);
        }
    }
}
