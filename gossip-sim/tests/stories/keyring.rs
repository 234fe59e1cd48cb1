//! Tests sealed datagrams in simulated clusters: clusters with keys, changes of keys under traffic, and replays and
//! forgeries from the network.

use std::time::Duration;

use gossip_core::raw::Command;
use gossip_core::wire::{MAGIC_SEALED, SEALED_HEADER_LEN};
use gossip_core::{Bytes, ClusterTag, Config, Counters, EventId, Key, Keyring, Plain, event_payload_max};
use gossip_sim::{Addresses, Captured, Journal, NodeId, Restart, StartOptions};

use crate::{Cluster, converged_cluster};

const S: fn(u64) -> Duration = Duration::from_secs;
const MS: fn(u64) -> Duration = Duration::from_millis;

fn key(id: u8) -> Key {
    Key::new(id, [id ^ 0x5a; 32])
}

/// Returns a keyring with the keys of these ids. The first key is the one that seals.
fn keyring(ids: &[u8]) -> Keyring {
    Keyring::new(&ids.iter().map(|&id| key(id)).collect::<Vec<_>>()).expect("different ids")
}

/// Returns a converged cluster whose nodes all have the keyring.
fn sealed_cluster(seed: u64, size: NodeId, keyring: &Keyring) -> Cluster {
    let mut cluster = Cluster::new(seed, Journal::default());
    for addr in 1..=size {
        start_with_keyring(&mut cluster, addr, Config::lan().cluster, Some(keyring));
    }

    assert!(
        cluster.run_until(S(60), Cluster::is_complete).is_some(),
        "{:?}",
        cluster.sizes()
    );
    cluster
}

/// Starts a node that joins through node 1, with the given cluster tag and keyring.
fn start_with_keyring(cluster: &mut Cluster, addr: NodeId, tag: ClusterTag, keyring: Option<&Keyring>) {
    let config = Config { cluster: tag, ..Config::lan() };
    cluster.start_at(addr, &config, &StartOptions { keyring, ..StartOptions::default() });
    cluster.join(addr, &[1]);
}

fn counters(cluster: &Cluster, addr: NodeId) -> Counters {
    cluster.node(addr).counters()
}

/// Calls `work` for one node after another, every 100 ms. Meanwhile changing nodes start an event every 20 ms, and the
/// ids of these events are added to `events`.
fn under_traffic(
    cluster: &mut Cluster,
    size: NodeId,
    events: &mut Vec<EventId<u16>>,
    mut work: impl FnMut(&mut Cluster, NodeId),
) {
    for addr in 1..=size {
        work(cluster, addr);
        for _ in 0..5 {
            let origin = events.len() as NodeId * 7 % size + 1;
            events.push(cluster.start_event(origin, b"traffic"));
            cluster.run_for(MS(20));
        }
    }
}

fn set_keyring(cluster: &mut Cluster, addr: NodeId, keyring: &Keyring) {
    cluster
        .command(addr, Command::SetKeyring { keyring: Some(keyring.clone()) })
        .unwrap();
}

/// Runs for ten more seconds. Then asserts that no datagram was refused, no member was suspected, and every event was
/// delivered once.
fn assert_nothing_lost(cluster: &mut Cluster, size: NodeId, events: &[EventId<u16>]) {
    cluster.run_for(S(10));

    assert_eq!(cluster.stats().refused, 0);
    for addr in 1..=size {
        let counters = counters(cluster, addr);
        assert_eq!(
            (counters.suspicions, counters.probes_failed, counters.events_evicted),
            (0, 0, 0),
            "at {addr}"
        );
    }
    assert!(cluster.is_complete() && cluster.deaths().is_empty());
    events.iter().for_each(|&id| cluster.assert_delivered_once(id));
}

#[test]
fn a_sealed_cluster_converges_and_delivers_events_once() {
    let mut cluster = sealed_cluster(1, 16, &keyring(&[1]));
    let longest = vec![b'!'; event_payload_max::<u16>(&Config::lan())];

    let captured = cluster.capture(|cluster| {
        let ids: Vec<_> = (1..=16).map(|addr| cluster.start_event(addr, &longest)).collect();
        cluster
            .command(1, Command::Send { to: 2, payload: Bytes::copy_from_slice(&longest) })
            .unwrap();
        assert_nothing_lost(cluster, 16, &ids);
    });

    assert_eq!(cluster.journal(2).messages, [(1, longest.clone())]);
    assert!(
        cluster.stats().largest <= Config::lan().datagram_max,
        "{}",
        cluster.stats().largest
    );

    assert!(captured.len() > 1_000);
    for Captured { bytes, .. } in &captured {
        assert_eq!(bytes[0], MAGIC_SEALED);
        assert!(!bytes.windows(4).any(|window| window == b"!!!!"), "plain text");
    }

    // The bytes from 5 to the end of the header are the session and the counter, which make up the nonce.
    let mut nonces: Vec<_> = captured
        .iter()
        .map(|datagram| (datagram.from, &datagram.bytes[5..SEALED_HEADER_LEN]))
        .collect();
    nonces.sort_unstable();
    nonces.dedup();
    assert_eq!(nonces.len(), captured.len(), "a nonce is never used twice");
}

#[test]
fn a_key_is_replaced_under_traffic_without_losing_a_datagram() {
    const SIZE: NodeId = 16;
    let mut cluster = sealed_cluster(2, SIZE, &keyring(&[1]));
    let mut events = Vec::new();

    // The three steps are: add the new key, move it to the front, and remove the old key.
    for step in [&[1, 2][..], &[2, 1], &[2]] {
        let keyring = keyring(step);
        under_traffic(&mut cluster, SIZE, &mut events, |cluster, addr| {
            set_keyring(cluster, addr, &keyring);
        });
        // Let the datagrams in flight arrive, because they are sealed with the key that was in front when they were
        // sent.
        cluster.run_for(MS(10));
    }
    assert_nothing_lost(&mut cluster, SIZE, &events);

    set_keyring(&mut cluster, 1, &keyring(&[1]));
    cluster.run_for(S(3));
    assert!(
        counters(&cluster, 1).datagrams_unknown_key > 0,
        "the first key is removed"
    );
    let refused: u64 = (2..=SIZE)
        .map(|addr| counters(&cluster, addr).datagrams_unknown_key)
        .sum();
    assert!(refused > 0);
}

#[test]
fn encryption_is_introduced_without_losing_a_datagram() {
    const SIZE: NodeId = 16;
    let mut cluster = converged_cluster(3, &Config::lan(), SIZE);
    let mut events = Vec::new();

    // `Plain` says what a node does with unsealed datagrams. First it still sends them, then it seals its own but
    // accepts those of others, and finally it refuses them.
    for plain in [Plain::Sent, Plain::Accepted, Plain::Refused] {
        let keyring = keyring(&[1]).with_plain(plain);
        under_traffic(&mut cluster, SIZE, &mut events, |cluster, addr| {
            set_keyring(cluster, addr, &keyring);
        });
        cluster.run_for(MS(10));
    }

    assert_nothing_lost(&mut cluster, SIZE, &events);
    let captured = cluster.capture(|cluster| cluster.run_for(S(2)));
    assert!(captured.len() > 60 && captured.iter().all(|datagram| datagram.bytes[0] == MAGIC_SEALED));

    // Switch the encryption off again, by the same steps in reverse.
    let mut events = Vec::new();
    for plain in [Some(Plain::Accepted), Some(Plain::Sent), None] {
        let keyring = plain.map(|plain| keyring(&[1]).with_plain(plain));
        under_traffic(&mut cluster, SIZE, &mut events, |cluster, addr| {
            cluster
                .command(addr, Command::SetKeyring { keyring: keyring.clone() })
                .unwrap();
        });
        cluster.run_for(MS(10));
    }
    assert_nothing_lost(&mut cluster, SIZE, &events);
}

#[test]
fn every_replayed_datagram_is_refused() {
    let mut cluster = sealed_cluster(4, 8, &keyring(&[1]));
    let captured = cluster.capture(|cluster| {
        for _ in 0..20 {
            cluster.start_event(3, b"event");
            cluster.run_for(MS(100));
        }
        cluster.run_for(MS(500));
    });
    assert!(captured.len() > 300, "{}", captured.len());

    let before: Vec<_> = (1..=8).map(|addr| counters(&cluster, addr)).collect();
    let sent = cluster.stats().datagrams;
    for datagram in &captured {
        replay(&mut cluster, datagram);
    }

    assert_eq!(cluster.stats().datagrams, sent, "there is no answer");
    for addr in 1..=8 {
        let replayed = captured
            .iter()
            .filter(|datagram| datagram.to.id() == Some(addr))
            .count() as u64;
        let mut expected = before[addr as usize - 1];
        expected.datagrams_replayed += replayed;
        assert_eq!(counters(&cluster, addr), expected, "at {addr}");
    }

    // The datagrams are also refused if they go to another receiver, or come from another address.
    for Captured { from, to, bytes, .. } in captured.iter().take(100) {
        let from = u16::of(*from);
        let to = NodeId::from(*to);
        let other_to = to % 8 + 1;
        let other_from = from % 8 + 1;
        let refused = |counts: &Counters| counts.datagrams_forged + counts.datagrams_replayed;

        let before = counters(&cluster, other_to);
        _ = cluster.inject(other_to, from, bytes);
        let after = counters(&cluster, other_to);
        assert_eq!(
            (refused(&after), after.datagrams_accepted),
            (refused(&before) + 1, before.datagrams_accepted)
        );

        let before = counters(&cluster, to);
        _ = cluster.inject(to, other_from, bytes);
        let after = counters(&cluster, to);
        assert_eq!(
            (refused(&after), after.datagrams_accepted),
            (refused(&before) + 1, before.datagrams_accepted)
        );
    }
}

/// Sends a captured datagram again.
fn replay(cluster: &mut Cluster, captured: &Captured<u16>) {
    _ = cluster.inject(captured.to.into(), u16::of(captured.from), &captured.bytes);
}

/// Returns a datagram with the message `secret`, which node 2 sent to node 1 and which did not arrive.
fn intercept_secret(cluster: &mut Cluster) -> Vec<u8> {
    cluster.block(&[1], &[2]);
    cluster
        .command(2, Command::Send { to: 1, payload: Bytes::from_static(b"secret") })
        .unwrap();
    let captured = cluster.capture(|cluster| {
        cluster
            .command(2, Command::Send { to: 1, payload: Bytes::from_static(b"secret") })
            .unwrap();
    });
    cluster.unblock_all();
    captured
        .into_iter()
        .find(|datagram| (datagram.from, datagram.to) == (2, 1))
        .expect("it was sent")
        .bytes
}

#[test]
fn a_datagram_with_a_changed_byte_is_refused_and_counted() {
    let mut cluster = sealed_cluster(5, 3, &keyring(&[1]));
    let bytes = intercept_secret(&mut cluster);
    let refusals = |counters: &Counters| {
        [
            counters.datagrams_foreign,
            counters.datagrams_other_version,
            counters.datagrams_other_cluster,
            counters.datagrams_unknown_key,
            counters.datagrams_replayed,
            counters.datagrams_forged,
        ]
    };
    let before = counters(&cluster, 1);

    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 0x80;
        let before = refusals(&counters(&cluster, 1));
        _ = cluster.inject(1, 2, &changed);
        let after = refusals(&counters(&cluster, 1));
        let risen: Vec<_> = (0..6).filter(|&i| after[i] != before[i]).collect();

        // The position of the changed byte decides which counter of `refusals` rises. Byte 0 is the magic, 1 the
        // version, 2 and 3 the cluster tag, and 4 the key's id.
        let expected = match at {
            0 => 0,
            1 => 1,
            2 | 3 => 2,
            4 => 3,
            // A lower session or counter is refused as a replay without a check of the authentication tag, unless it
            // lies within the replay window.
            5..SEALED_HEADER_LEN if bytes[at] & 0x80 != 0 && risen == [4] => 4,
            _ => 5,
        };
        assert_eq!(risen, [expected], "byte {at}");
    }

    let after = counters(&cluster, 1);
    assert_eq!(after.datagrams_accepted, before.datagrams_accepted);
    assert!(cluster.journal(1).messages.is_empty());

    _ = cluster.inject(1, 2, &bytes);
    assert_eq!(
        cluster.journal(1).messages,
        [(2, b"secret".to_vec())],
        "the original is accepted after all forgeries"
    );
    _ = cluster.inject(1, 2, &bytes);
    assert_eq!(counters(&cluster, 1).datagrams_replayed, after.datagrams_replayed + 1);
}

#[test]
fn nodes_with_other_keys_or_tags_are_refused_and_counted() {
    // Lets node 9 try to join a sealed cluster, and returns the counters of the seed and of node 9.
    let try_join = |keyring: Option<Keyring>, cluster: ClusterTag| {
        let mut inside = sealed_cluster(6, 3, &self::keyring(&[1]));
        start_with_keyring(&mut inside, 9, cluster, keyring.as_ref());
        inside.run_for(S(5));
        assert_eq!(inside.sizes(), [3, 3, 3, 1]);
        (counters(&inside, 1), counters(&inside, 9))
    };

    let same_tag = Config::lan().cluster;
    // In five seconds, node 9 sends at least this many requests to join.
    let joins = 5;
    assert!(try_join(None, same_tag).0.datagrams_plain >= joins);
    assert!(try_join(Some(keyring(&[2])), same_tag).0.datagrams_unknown_key >= joins);
    let wrong = Keyring::new(&[Key::new(1, [1; 32])]).unwrap();
    assert!(try_join(Some(wrong), same_tag).0.datagrams_forged >= joins);
    assert!(try_join(Some(keyring(&[1])), ClusterTag(7)).0.datagrams_other_cluster >= joins);
    let seed_counters = try_join(Some(keyring(&[1]).with_plain(Plain::Sent)), same_tag).0;
    assert!(seed_counters.datagrams_plain >= joins, "plain datagrams are refused");
}

#[test]
fn a_node_without_a_keyring_counts_sealed_datagrams() {
    let mut cluster = Cluster::new(7, Journal::default());
    cluster.start_at(1, &Config::lan(), &StartOptions::default());
    start_with_keyring(&mut cluster, 2, Config::lan().cluster, Some(&keyring(&[1])));
    cluster.run_for(S(3));
    assert!(counters(&cluster, 1).datagrams_sealed >= 3);
    assert_eq!(cluster.sizes(), [1, 1]);
}

#[test]
fn a_restarted_node_is_accepted_at_once_and_its_former_life_is_refused() {
    let mut cluster = sealed_cluster(8, 8, &keyring(&[1]));
    let former = cluster.capture(|cluster| {
        cluster.start_event(3, b"of the former life");
        cluster.run_for(S(2));
    });

    cluster.restart(3, &Restart::Fresh).unwrap();
    cluster.join(3, &[1]);
    cluster.run_for(MS(10));
    let id = cluster.start_event(3, b"of the new life");
    cluster.run_for(S(2));

    assert_eq!(cluster.informed(id), 8);
    assert!(
        cluster.is_complete() && cluster.deaths().is_empty(),
        "only the incarnation changed"
    );
    assert_eq!(cluster.stats().refused, 0);

    let from_node_3: Vec<_> = former.iter().filter(|datagram| datagram.from == 3).collect();
    assert!(from_node_3.len() >= 5, "{}", from_node_3.len());
    for datagram in from_node_3 {
        let before = counters(&cluster, datagram.to.into()).datagrams_replayed;
        replay(&mut cluster, datagram);
        assert_eq!(counters(&cluster, datagram.to.into()).datagrams_replayed, before + 1);
    }
}

#[test]
fn a_restarted_node_takes_no_replay_in_before_it_knows_the_sender() {
    let mut cluster = sealed_cluster(9, 4, &keyring(&[1]));
    let bytes = intercept_secret(&mut cluster);

    cluster.restart(1, &Restart::Fresh).unwrap();
    _ = cluster.inject(1, 2, &bytes);
    assert!(cluster.journal(1).messages.is_empty());

    cluster.join(1, &[2]);
    cluster.run_for(S(3));
    cluster.restart(2, &Restart::Fresh).unwrap();
    cluster.join(2, &[1]);
    cluster.run_for(S(3));
    _ = cluster.inject(1, 2, &bytes);
    assert!(cluster.journal(1).messages.is_empty(), "it knows a later session now");
}

#[test]
fn reordered_datagrams_are_accepted() {
    // A burst of 150 datagrams arrives in reverse order.
    let mut cluster = sealed_cluster(10, 2, &keyring(&[1]));
    cluster.block(&[1], &[2]);
    let mut captured = cluster.capture(|cluster| {
        for number in 0..150_u8 {
            cluster
                .command(2, Command::Send { to: 1, payload: Bytes::copy_from_slice(&[number]) })
                .unwrap();
        }
    });
    captured.retain(|datagram| (datagram.from, datagram.to) == (2, 1));

    for datagram in captured.iter().rev() {
        replay(&mut cluster, datagram);
    }

    let received: Vec<u8> = cluster
        .journal(1)
        .messages
        .iter()
        .map(|(_, payload)| payload[0])
        .collect();
    assert_eq!(received, (0..150).rev().collect::<Vec<u8>>());
}

#[test]
fn a_sealed_member_returns_after_restarts_with_any_clock() {
    let keys = keyring(&[1]);
    for mode in [Restart::Fresh, Restart::FromSnapshot] {
        let mut cluster = sealed_cluster(12, 5, &keys);
        for _ in 0..4 {
            cluster.crash(3);
            cluster.run_for(S(2));
            cluster.restart(3, &mode).unwrap();
            cluster.join(3, &[1, 2]);
            let took = cluster.run_until(S(60), Cluster::is_complete);
            assert!(took.is_some_and(|took| took <= S(10)), "{mode:?}: {took:?}");

            let event = cluster.start_event(3, b"of another life");
            cluster.run_for(S(2));
            assert_eq!(cluster.informed(event), 5);
        }
        assert!((1..=5).all(|id| counters(&cluster, id).datagrams_replayed == 0));
    }
}

#[test]
fn a_sealed_member_returns_after_another_process_had_its_address() {
    let keys = keyring(&[1]);
    for (size, span) in [(3, 2), (3, 100), (7, 10), (7, 100)] {
        let mut cluster = sealed_cluster(13, size, &keys);
        cluster.run_for(S(20));

        // For `span` seconds, host 50 runs a process with the address of node 3. Then node 3 has its address back.
        cluster.disconnect(3, S(span));
        let options = StartOptions {
            keyring: Some(&keys),
            twin_of: Some(3),
            ..StartOptions::default()
        };
        cluster.start_at(50, &Config::lan(), &options);
        cluster.join(50, &[1]);

        cluster.run_for(S(span));
        cluster.crash(50);

        cluster.run_for(S(10));
        assert!(cluster.is_complete(), "{size} nodes, {span} s: {:?}", cluster.sizes());
        cluster.run_for(S(60));
        assert!(
            cluster.is_complete(),
            "{size} nodes, {span} s, later: {:?}",
            cluster.sizes()
        );
    }
}

#[test]
fn the_first_message_of_a_restarted_member_arrives_and_those_of_its_former_lives_do_not() {
    let mut cluster = sealed_cluster(1, 30, &keyring(&[1]));
    cluster.run_for(S(60));
    let mut recorded = Vec::new();
    for lives in 1..=4 {
        cluster.restart(2, &Restart::Fresh).unwrap();
        cluster.join(2, &[1]);
        cluster.run_for(S(2));

        recorded.extend(cluster.capture(|cluster| {
            for to in 3..=30 {
                cluster
                    .command(2, Command::Send { to, payload: "hello".into() })
                    .unwrap();
            }
        }));
        cluster.run_for(S(1));

        recorded
            .iter()
            .for_each(|datagram| _ = cluster.inject(datagram.to.into(), 2, &datagram.bytes));
        (3..=30).for_each(|id| assert_eq!(cluster.journal(id).messages.len(), lives, "at node {id}"));
    }
}

#[test]
fn a_replay_does_not_pass_for_a_restart_during_the_handshake_of_a_later_life() {
    let mut cluster = sealed_cluster(1, 5, &keyring(&[1]));
    let restart = |cluster: &mut Cluster, id, seed| {
        cluster.restart(id, &Restart::Fresh).unwrap();
        cluster.join(id, &[seed]);
    };

    restart(&mut cluster, 3, 2);
    cluster.run_for(S(10));
    let old = cluster.capture(|cluster| _ = cluster.command(3, Command::Send { to: 2, payload: "once".into() }));
    cluster.run_for(S(10));

    cluster.crash(3);
    restart(&mut cluster, 2, 1);
    cluster.run_for(MS(100));

    let join = cluster.capture(|cluster| restart(cluster, 3, 2));
    cluster.clear_journal(2);
    join.iter()
        .chain(&old)
        .for_each(|datagram| _ = cluster.inject(2, 3, &datagram.bytes));
    assert!(cluster.journal(2).messages.is_empty());
}
