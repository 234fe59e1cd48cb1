//! Tests of `Command::Reconfigure`.

use alloc::collections::BTreeSet;

use proptest::prelude::{Just, Strategy, prop, prop_oneof, proptest};

use super::*;
use crate::config::{ConfigError, Fanout, Strategy as GossipStrategy, event_payload_max};
use crate::wire::{Rumor, RumorAttributes};

const S: fn(u64) -> Duration = Duration::from_secs;
const MS: fn(u64) -> Duration = Duration::from_millis;

/// Applies `change` to the node's configuration, and checks that an accepted configuration is in force.
fn reconfigure(node: &mut Node<u16>, now: Instant, change: impl FnOnce(&mut Config)) -> Result<(), ConfigError> {
    let mut config = node.config().clone();
    change(&mut config);

    match node.handle(
        now,
        Input::Command(Command::Reconfigure { config: Box::new(config.clone()) }),
    ) {
        Ok(_) => {
            assert_eq!(*node.config(), config);
            Ok(())
        }
        Err(InputError::Command(CommandError::Config(error))) => Err(error),
        Err(other) => panic!("{other:?}"),
    }
}

/// Returns a datagram that carries one event of node 7.
fn rumor_datagram(sequence: u64, age: Duration, payload: &[u8]) -> Vec<u8> {
    let mut buffer = [0; 1400];
    let message: Message<'_, u16> = Message::Nack { seq: 0 };
    let sender = Sender { incarnation: 0, digest: 0 };
    let mut encoder = Encoder::new(&mut buffer, Config::lan().cluster, sender, &message).unwrap();

    let age_ms = age.as_millis() as u32;
    assert!(encoder.push(&Item::Rumor(Rumor {
        origin: 7,
        sequence,
        age_ms,
        hops: 1,
        attributes: RumorAttributes::default(),
        payload
    })));

    let len = encoder.finish();
    buffer[..len].to_vec()
}

/// Returns the events that a node keeps.
fn kept_rumors(node: &Node<u16>, now: Instant) -> impl Iterator<Item = Rumor<'_, u16>> {
    node.rumors
        .items()
        .filter_map(move |(slot, _)| Some(node.rumors.get(now, slot)?.0))
}

const NO_EVENTS: [u64; 0] = [];

/// Gives the node a datagram from node 7. Returns the sequence numbers of the events that the node delivers.
fn receive_events(node: &mut Node<u16>, now: Instant, bytes: &[u8]) -> Vec<u64> {
    receive(node, now, 7, bytes).unwrap();
    let events = core::iter::from_fn(|| node.poll_event());
    events
        .filter_map(|event| {
            if let Event::UserEvent { id, .. } = event {
                Some(id.sequence)
            } else {
                None
            }
        })
        .collect()
}

#[test]
fn an_invalid_configuration_is_refused_and_changes_nothing() {
    let mut node = node_with_members(5);
    node.handle(
        NOW,
        Input::Command(Command::SetMetadata { metadata: Bytes::from_static(b"four") }),
    )
    .unwrap();
    let config = node.config().clone();
    let due = node.poll_timeout();

    let mut error = |change: fn(&mut Config)| {
        let error = reconfigure(&mut node, NOW, |config| {
            config.gossip_interval = MS(1);
            change(config);
        });
        assert_eq!((node.config(), node.poll_timeout()), (&config, due));
        error.unwrap_err().name
    };

    assert_eq!(
        error(|config| config.probe_timeout = config.probe_interval),
        "probe_timeout"
    );
    assert_eq!(error(|config| config.cluster = crate::ClusterTag(9)), "cluster");
    assert_eq!(error(|config| config.metadata_max = 3), "metadata_max");
    assert_eq!(error(|config| config.members_max = 4), "members_max");
}

#[test]
fn the_rest_of_an_interval_changes_in_proportion() {
    let mut node = node_with_members(1);
    let mut now = NOW;
    for (gossip, probe) in [(MS(50), S(4)), (S(30), MS(600)), (MS(200), S(1))] {
        let [old_gossip, old_probe] = [Timer::Gossip, Timer::Probe].map(|timer| node.timers.get(timer).unwrap());
        let old_gossip_interval = node.config().gossip_interval;
        let old_probe_interval = node.config().probe_interval;

        now += MS(7);
        reconfigure(&mut node, now, |config| {
            config.gossip_interval = gossip;
            config.probe_interval = probe;
        })
        .unwrap();

        let [new_gossip, new_probe] = [Timer::Gossip, Timer::Probe].map(|timer| node.timers.get(timer).unwrap());
        let share = |deadline: Instant, interval: Duration| deadline.since(now).as_secs_f64() / interval.as_secs_f64();
        assert!((share(old_gossip, old_gossip_interval) - share(new_gossip, gossip)).abs() < 1e-6);
        assert!((share(old_probe, old_probe_interval) - share(new_probe, probe)).abs() < 1e-6);
    }
}

#[test]
fn a_running_probe_still_asks_helpers_before_its_period_ends() {
    let mut node = node_with_members(5);
    let due = node.timers.get(Timer::Probe).unwrap();
    node.handle(due, Input::Timeout).unwrap();
    assert!(node.detector.probe.is_some());

    let now = due + MS(300);
    reconfigure(&mut node, now, |config| {
        config.probe_interval = MS(100);
        config.probe_timeout = MS(40);
        config.probe_timeout_min = MS(20);
    })
    .unwrap();

    let [retry, timeout, end] =
        [Timer::ProbeRetry, Timer::ProbeTimeout, Timer::Probe].map(|timer| node.timers.get(timer).unwrap());
    // 200 of 500 ms remained until the timeout, which scales to 16 of 40 ms. 700 of 1,000 ms remained until the end of
    // the period, which scales to 70 of 100 ms. The repetition of the ping is already overdue, and keeps its time.
    assert_eq!((retry, timeout, end), (due + MS(125), now + MS(16), now + MS(70)));
}

#[test]
fn lower_limits_drop_the_oldest_and_count_them() {
    let mut node = node_with_members(1);
    for sequence in 0..10 {
        receive_events(
            &mut node,
            NOW,
            &rumor_datagram(sequence, MS(10_000 - 1_000 * sequence), &[7; 10]),
        );
    }

    reconfigure(&mut node, NOW, |config| config.events_max = 8).unwrap();
    assert_eq!((node.rumors.len(), node.counters().events_evicted), (8, 2));

    // Each payload has 10 bytes, so six events fit.
    reconfigure(&mut node, NOW, |config| config.event_bytes_max = 65).unwrap();
    assert_eq!((node.rumors.len(), node.counters().events_evicted), (6, 4));

    reconfigure(&mut node, NOW, |config| {
        config.events_max = 3;
        config.event_ids_max = 5;
    })
    .unwrap();
    assert_eq!((node.rumors.len(), node.counters().event_ids_evicted), (3, 5));
    let newest: BTreeSet<u64> = kept_rumors(&node, NOW).map(|rumor| rumor.sequence).collect();
    assert_eq!(newest, [7, 8, 9].into());
    assert_eq!(
        receive_events(&mut node, NOW, &rumor_datagram(4, S(6), b"")),
        NO_EVENTS,
        "forgotten, and known to be"
    );

    while node.poll_transmit(NOW, &mut [0; 1400]).is_some() {}
    reconfigure(&mut node, NOW, |config| config.outbox_max = 1).unwrap();
    node.handle(NOW, Input::Command(Command::Join { seeds: vec![2, 3, 4] }))
        .unwrap();
    assert_eq!((node.outbox.len(), node.counters().transmits_refused), (1, 2));

    reconfigure(&mut node, NOW, |config| config.outbox_max = 9).unwrap();
    node.handle(NOW, Input::Command(Command::Join { seeds: vec![2, 3, 4] }))
        .unwrap();
    reconfigure(&mut node, NOW, |config| config.outbox_max = 2).unwrap();
    assert_eq!((node.outbox.len(), node.counters().transmits_refused), (2, 4));
}

#[test]
fn a_lower_limit_of_members_drops_only_those_that_left() {
    let mut node = node_with_members(10);
    let left = Claim { incarnation: 0, state: MemberState::Left };
    for addr in [4, 3, 6] {
        receive(&mut node, NOW, 2, &claims_datagram(addr, [left].into_iter())).unwrap();
    }

    reconfigure(&mut node, NOW, |config| config.members_max = 8).unwrap();
    assert_eq!((node.members.len(), node.counters().members_evicted), (8, 2));
    assert!(node.member(&4).is_none() && node.member(&3).is_none() && node.member(&6).is_some());

    reconfigure(&mut node, NOW, |config| config.members_max = 7).unwrap();
    assert_eq!((node.members.len(), node.live_members()), (7, 7));
    assert!(reconfigure(&mut node, NOW, |config| config.members_max = 6).is_err());

    // A node that left does not count as a live member, but is in the table.
    node.handle(NOW, Input::Command(Command::Leave)).unwrap();
    assert!(reconfigure(&mut node, NOW, |config| config.members_max = 6).is_err());
}

#[test]
fn a_lower_limit_of_coordinates_drops_the_oldest() {
    let mut node = node_with_members(1);
    let now = NOW;
    reconfigure(&mut node, now, |config| config.coordinates_max = 5).unwrap();
    let own = node.coordinate().unwrap();
    let coordinates = node.coordinates.as_mut().unwrap();
    // `on_received` stores a member's coordinate, and returns true if it evicted another one.
    (2..=6).for_each(|addr| assert!(!coordinates.on_received(addr, own)));

    reconfigure(&mut node, now, |config| config.coordinates_max = 2).unwrap();
    assert_eq!(node.counters().coordinates_evicted, 3);
    let known = |node: &Node<u16>, addr| node.coordinates.as_ref().unwrap().get(&addr).is_some();
    assert!(!known(&node, 4) && known(&node, 5) && known(&node, 6));

    assert!(
        node.coordinates.as_mut().unwrap().on_received(7, own),
        "and the bound holds"
    );
    reconfigure(&mut node, now, |config| config.coordinates_max = 0).unwrap();
    assert_eq!(node.coordinate(), None);
}

#[test]
fn tombstones_obey_the_new_lifetime() {
    let mut node = node_with_members(4);
    let left = Claim { incarnation: 0, state: MemberState::Left };
    for (addr, lifetime) in [(3, S(5)), (4, S(100))] {
        receive(&mut node, NOW, 2, &claims_datagram(addr, [left].into_iter())).unwrap();
        reconfigure(&mut node, NOW, |config| config.tombstone_lifetime = lifetime).unwrap();
        node.handle(NOW + lifetime - MS(1), Input::Timeout).unwrap();
        assert!(node.member(&addr).is_some());
        node.handle(NOW + lifetime, Input::Timeout).unwrap();
        assert!(node.member(&addr).is_none());
    }
}

#[test]
fn an_event_that_is_too_long_for_the_new_datagrams_is_forgotten() {
    let mut node = node_with_members(3);
    let long = event_payload_max::<u16>(&Config { datagram_max: 512, ..Config::lan() }) + 1;
    assert_eq!(
        receive_events(&mut node, NOW, &rumor_datagram(1, S(0), &vec![0; long])),
        [1]
    );
    assert_eq!(
        receive_events(&mut node, NOW, &rumor_datagram(2, S(0), &vec![0; long - 1])),
        [2]
    );

    reconfigure(&mut node, NOW, |config| config.datagram_max = 512).unwrap();
    assert_eq!((node.rumors.len(), node.counters().events_evicted), (1, 1));

    let mut now = NOW;
    for _ in 0..100 {
        now += node.config().gossip_interval;
        node.handle(now, Input::Timeout).unwrap();
        while node.poll_transmit(now, &mut [0; 1400]).is_some() {}
    }

    assert!(!node.rumors.has_news(), "all that can be told was told");
    assert_eq!(
        receive_events(&mut node, now, &rumor_datagram(1, S(20), &vec![0; long])),
        NO_EVENTS,
        "it was delivered"
    );
}

#[test]
fn no_event_is_delivered_twice_when_its_lifetime_grows() {
    let mut node = node_with_members(1);
    let at = |seconds| NOW + S(seconds);
    assert_eq!(receive_events(&mut node, at(0), &rumor_datagram(1, S(0), b"")), [1]);
    run_timers_until(&mut node, at(91));
    assert_eq!(
        node.rumors.next_expiry(),
        None,
        "forgotten after one and a half minutes"
    );

    assert_eq!(receive_events(&mut node, at(91), &rumor_datagram(2, S(0), b"")), [2]);
    run_timers_until(&mut node, at(92));

    reconfigure(&mut node, at(92), |config| config.event_lifetime = S(600)).unwrap();
    run_timers_until(&mut node, at(93));
    assert_eq!(
        receive_events(&mut node, at(93), &rumor_datagram(1, S(93), b"")),
        NO_EVENTS,
        "somebody with a longer lifetime kept it"
    );
    assert_eq!(
        receive_events(&mut node, at(93), &rumor_datagram(3, S(59), b"")),
        [3],
        "too young to have been forgotten"
    );

    for seconds in [200, 600] {
        run_timers_until(&mut node, at(seconds));
        assert_eq!(node.rumors.len(), 2, "they live as long as the others");
        assert_eq!(
            receive_events(&mut node, at(seconds), &rumor_datagram(2, S(seconds - 91), b"")),
            NO_EVENTS
        );
    }

    reconfigure(&mut node, at(600), |config| config.event_lifetime = S(100)).unwrap();
    assert_eq!(node.rumors.len(), 0, "beyond the lifetime at once");
    assert_eq!(
        receive_events(&mut node, at(600), &rumor_datagram(2, S(509), b"")),
        NO_EVENTS
    );
}

/// Serves each timer at its deadline until `end`, and discards the node's events.
fn run_timers_until(node: &mut Node<u16>, end: Instant) {
    while let Some(due) = node.poll_timeout().filter(|due| *due <= end) {
        node.handle(due, Input::Timeout).unwrap();
        while node.poll_event().is_some() {}
    }
}

/// An action of the property test. The variants from `Lifetime` on change the configuration.
#[derive(Debug, Clone)]
enum ReconfigureStep {
    /// Advances the clock by this many milliseconds.
    Wait(u64),
    /// Gives the node an event that started this many milliseconds after the start of the run.
    ReceiveEvent(u64),
    /// Gives the node a claim about a member: its address, incarnation and state.
    ReceiveClaim(u16, u32, MemberState),
    /// Sets `event_lifetime`, in milliseconds.
    Lifetime(u64),
    /// Sets `events_max`, `event_bytes_max`, and the amount by which `event_ids_max` exceeds `events_max`.
    EventLimits(usize, usize, usize),
    /// Sets the gossip interval and the probe interval, in milliseconds.
    Intervals(u64, u64),
    /// Sets `members_max`, and `tombstone_lifetime` in seconds.
    MemberLimits(usize, u64),
    /// Sets `datagram_max`.
    DatagramMax(usize),
    /// Sets the remaining values: one number for several small limits, then `forwards_max` and `name_index`.
    OtherSettings(usize, u16, bool),
}

fn arb_step() -> impl Strategy<Value = ReconfigureStep> {
    let states = prop_oneof![
        Just(MemberState::Alive),
        Just(MemberState::Suspect),
        Just(MemberState::Dead),
        Just(MemberState::Left)
    ];
    prop_oneof![
        4 => (0_u64..20_000).prop_map(ReconfigureStep::Wait),
        8 => (0_u64..20).prop_map(|event| ReconfigureStep::ReceiveEvent(event * 7_919)),
        4 => (2_u16..30, 0_u32..3, states)
            .prop_map(|(addr, incarnation, state)| ReconfigureStep::ReceiveClaim(addr, incarnation, state)),
        1 => prop_oneof![Just(5_000), Just(20_000), Just(60_000), Just(200_000)].prop_map(ReconfigureStep::Lifetime),
        1 => (1_usize..20, 1_usize..400, 0_usize..40)
            .prop_map(|(events, bytes, more)| ReconfigureStep::EventLimits(events, bytes, more)),
        1 => (1_u64..3_000, 2_u64..5_000).prop_map(|(gossip, probe)| ReconfigureStep::Intervals(gossip, probe)),
        1 => (2_usize..40, 1_u64..100).prop_map(|(members, seconds)| ReconfigureStep::MemberLimits(members, seconds)),
        1 => (512_usize..600).prop_map(ReconfigureStep::DatagramMax),
        1 => (0_usize..3, 0_u16..4, prop::bool::ANY)
            .prop_map(|(max, forwards, names)| ReconfigureStep::OtherSettings(max, forwards, names)),
    ]
}

proptest! {
    /// After each change the new bounds hold at once, and no event is delivered twice.
    #[test]
    fn random_changes_keep_the_bounds_and_deliver_once(steps in prop::collection::vec(arb_step(), 1..200), seed: u64) {
        let start = Instant::from_millis(1_000_000);
        let mut now = start;
        let mut node = Node::new(now, Config::lan(), &Setup { seed, ..Setup::zeroed(1_u16) }).unwrap();
        let mut delivered = BTreeSet::new();

        for step in steps {
            match step {
                ReconfigureStep::Wait(ms) => now += MS(ms),
                ReconfigureStep::ReceiveEvent(started) => {
                    let started = start + MS(started);
                    if started <= now {
                        // The length varies with the event, so that some events are too long for the shortest
                        // datagrams.
                        let payload = vec![0; (started.as_nanos() / 1_000_000 % 500) as usize];
                        let (sequence, age) = (started.as_nanos(), now.since(started));
                        let bytes = rumor_datagram(sequence, age, &payload);
                        for sequence in receive_events(&mut node, now, &bytes) {
                            assert!(delivered.insert(sequence), "{sequence} was delivered twice");
                        }
                    }
                }
                ReconfigureStep::ReceiveClaim(addr, incarnation, state) => {
                    let bytes = claims_datagram(addr, [Claim { incarnation, state }].into_iter());
                    receive(&mut node, now, 2, &bytes).unwrap();
                }
                ReconfigureStep::Lifetime(ms) => {
                    reconfigure(&mut node, now, |config| config.event_lifetime = MS(ms)).unwrap();
                }
                ReconfigureStep::EventLimits(events, bytes, more) => reconfigure(&mut node, now, |config| {
                    config.events_max = events;
                    config.event_bytes_max = bytes;
                    config.event_ids_max = events + more;
                })
                .unwrap(),
                ReconfigureStep::Intervals(gossip, probe) => reconfigure(&mut node, now, |config| {
                    config.gossip_interval = MS(gossip);
                    config.probe_interval = MS(probe);
                    config.probe_timeout = MS(probe / 2);
                    config.probe_timeout_min = MS(1);
                })
                .unwrap(),
                ReconfigureStep::MemberLimits(members, seconds) => {
                    let live = node.live_members() as usize;
                    let change = |config: &mut Config| {
                        config.members_max = members;
                        config.tombstone_lifetime = S(seconds);
                    };
                    assert_eq!(reconfigure(&mut node, now, change).is_ok(), members >= live);
                }
                ReconfigureStep::OtherSettings(max, forwards, names) => reconfigure(&mut node, now, |config| {
                    config.coordinates_max = max;
                    config.changes_max = max;
                    config.outbox_max = max + 1;
                    config.forwards_max = forwards;
                    config.name_index = names;
                    config.strategy = GossipStrategy::Eager;
                    config.fanout = Fanout::Fixed(2);
                    config.awareness_max = max as u8;
                })
                .unwrap(),
                ReconfigureStep::DatagramMax(max) => {
                    reconfigure(&mut node, now, |config| config.datagram_max = max).unwrap();
                }
            }

            node.handle(now, Input::Timeout).unwrap();
            node.check_invariants();

            let config = node.config().clone();
            let lengths: Vec<usize> = kept_rumors(&node, now).map(|rumor| rumor.payload.len()).collect();
            assert!(lengths.len() <= config.events_max && lengths.len() == node.rumors.len());
            assert!(lengths.len() == 1 || lengths.iter().sum::<usize>() <= config.event_bytes_max);
            assert!(lengths.iter().all(|len| *len <= event_payload_max::<u16>(&config)));
            let remembered_ids = node.rumors.snapshot_identities(now).1.count();
            assert!(remembered_ids <= config.event_ids_max);
            assert!(node.members.len() <= config.members_max);

            // The health score is at most 8, so a protocol period lasts at most nine probe intervals.
            let longest = config.event_lifetime.max(config.tombstone_lifetime).max(config.probe_interval * 9) * 2;
            assert!(node.poll_timeout().is_some_and(|due| due.since(now) <= longest));
            while let Some(transmit) = node.poll_transmit(now, &mut [0; 1400]) {
                assert!(transmit.len <= config.datagram_max);
            }
        }
    }
}
