//! Tests the simulated cluster itself: that runs are reproducible, and that crashes, restarts, broken links, slow
//! processes and drifting clocks behave as documented.

use std::time::Duration;

use gossip_core::raw::{Command, Input};
use gossip_core::{Bytes, ClusterTag, Config, Event, EventId, Instant, MemberState};
use netem::Impairment;
use netem::spec::{Direction, DropNext, Loss, Probability, Sleep, Span};

use super::Traffic;
use crate::network::{Cause, Fate, Latency, Network};
use crate::observe::{Handled, Lifecycle, Observer};
use crate::{Cluster, Journal, NodeId, Restart, StartOptions};

const S: fn(u64) -> Duration = Duration::from_secs;
const MS: fn(u64) -> Duration = Duration::from_millis;

/// A simulated cluster with `u16` addresses, whose observer keeps a journal for each host.
type TestCluster = Cluster<u16, Journal<u16>>;

/// Returns a cluster of `size` nodes that already know each other.
fn formed_cluster(size: u32) -> TestCluster {
    let seed = 1;
    Cluster::with_members(seed, &Config::lan(), size, Journal::default())
}

/// Sends an application message from one node to another.
fn send(cluster: &mut TestCluster, from: NodeId, to: u16, payload: &[u8]) {
    cluster
        .command(from, Command::Send { to, payload: Bytes::copy_from_slice(payload) })
        .expect("a live member");
}

/// Returns the application messages that a host has received, each with its sender.
fn messages_at(cluster: &TestCluster, id: NodeId) -> Vec<(u16, Vec<u8>)> {
    cluster.journal(id).messages.clone()
}

/// An observer that hashes the printed form of everything that it sees, with FNV-1a.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct HashingObserver(u64);

impl Default for HashingObserver {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl HashingObserver {
    fn add(&mut self, text: &str) {
        self.0 = text.bytes().fold(self.0, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        });
    }
}

impl Observer<u16> for HashingObserver {
    fn on_event(&mut self, now: Duration, node: NodeId, event: &Event<u16>) {
        self.add(&format!("{now:?} {node} {event:?}"));
    }

    fn on_input(&mut self, now: Duration, local: Instant, node: NodeId, input: &Input<'_, u16>) {
        self.add(&format!("{now:?} {local:?} {node} {input:?}"));
    }

    fn on_sent(&mut self, now: Duration, from: NodeId, to: u16, bytes: &[u8], fate: Fate) {
        self.add(&format!("{now:?} {from} {to} {bytes:?} {fate:?}"));
    }

    fn on_delivered(&mut self, now: Duration, from: u16, to: NodeId, _: &[u8], result: &Handled<u16>) {
        self.add(&format!("{now:?} {from} {to} {result:?}"));
    }

    fn on_lost(&mut self, now: Duration, from: u16, to: NodeId, _: &[u8], cause: Cause) {
        self.add(&format!("{now:?} {from} {to} {cause:?}"));
    }

    fn on_lifecycle(&mut self, now: Duration, node: NodeId, lifecycle: Lifecycle) {
        self.add(&format!("{now:?} {node} {lifecycle:?}"));
    }
}

/// Runs a cluster through many kinds of faults, with traffic and an event. Returns the hash of all that happened, and
/// the statistics of the datagrams.
fn run_with_faults(seed: u64) -> (HashingObserver, super::Stats) {
    let mut cluster = Cluster::<u16, HashingObserver>::converged(seed, &Config::lan(), 12, HashingObserver::default());
    let latency = Latency::Lognormal { floor: MS(1), median: MS(5), sigma: 0.7 };
    cluster.set_network(Network {
        loss: 0.05,
        duplicate: 0.02,
        reorder: MS(3),
        ..Network::with_latency(latency)
    });
    cluster.set_traffic(Some(Traffic { every: MS(50), len: 64 }));
    // The application of host 3 gives this answer to every query.
    cluster.set_answer(3, Some(b"yes"));

    let now = cluster.now();
    cluster.at(now + S(1), |cluster| cluster.block(&[1, 2, 3], &[4, 5, 6]));
    cluster.at(now + S(2), |cluster| {
        cluster.unblock_all();
        cluster.pause(7, S(1));
        // After each time that host 8 has run, it pauses for 10 to 400 ms.
        cluster.starve(8, MS(10), MS(400));
    });
    // Host 9 takes 5 ms for each datagram, and at most 20 can wait for it.
    cluster.at(now + S(3), |cluster| cluster.slow_down(9, MS(5), 20));
    cluster.at(now + S(4), |cluster| {
        cluster.crash(11);
        let loss = Loss {
            probability: Probability::new(0.3).unwrap(),
            direction: Direction::In,
        };
        let fault_id = 1;
        cluster.impair(2, fault_id, Impairment::Loss(loss));
    });
    // The clock of host 4 jumps ahead by 100 ms, and then drifts by 200 ppm.
    cluster.at(now + S(5), |cluster| cluster.set_clock(4, 200, MS(100)));
    cluster.at(now + S(9), |cluster| {
        cluster.restart(11, &Restart::FromSnapshot).unwrap();
    });

    cluster.run_for(S(6));
    cluster.start_event(0, b"something");
    cluster.run_for(S(14));
    (*cluster.observer(), *cluster.stats())
}

#[test]
fn a_run_depends_on_its_seed() {
    let (hash, stats) = run_with_faults(5);
    assert_eq!((hash, stats), run_with_faults(5));
    assert_ne!(hash, run_with_faults(6).0);

    // `Lost` is the network's random loss, `Loss` is that of a host's fault, and `Nobody` means that no process runs at
    // the destination.
    for cause in [Cause::Lost, Cause::Blocked, Cause::Loss, Cause::Nobody] {
        assert!(stats.dropped_by(cause) > 0, "{cause:?} did not happen: {stats:?}");
    }
    assert!(stats.duplicated > 0 && stats.refused == 0, "{stats:?}");
}

#[test]
fn nodes_join_through_one_and_an_event_reaches_each_once() {
    let mut cluster = TestCluster::converged(2, &Config::lan(), 32, Journal::default());
    let event = cluster.start_event(5, b"news");
    assert!(
        cluster
            .run_until(S(5), |cluster| cluster.informed(event) == 32)
            .is_some()
    );

    cluster.run_for(S(5));
    cluster.assert_delivered_once(event);

    assert_eq!(cluster.deaths().len(), 0);
    assert_eq!(cluster.stats().refused, 0);
    let bytes: u64 = cluster.ids().map(|id| cluster.journal(id).bytes).sum();
    assert_eq!(bytes, cluster.stats().bytes);
}

#[test]
fn all_nodes_notice_a_crash_and_a_restart() {
    for how in [Restart::Fresh, Restart::FromSnapshot] {
        let mut cluster = formed_cluster(8);
        cluster.run_for(S(2));
        cluster.crash(3);

        let took = cluster.run_until(S(60), |cluster| {
            (0..8).filter(|&by| cluster.deaths().contains(&(by, 3))).count() == 7
        });
        assert!(took.is_some_and(|took| took > S(1)), "{took:?}");

        cluster.restart(3, &how).unwrap();
        if how == Restart::Fresh {
            assert_eq!(cluster.node(3).live_members(), 1);
            cluster.join(3, &[0]);
        }
        assert!(
            cluster.run_until(S(30), Cluster::is_complete).is_some(),
            "{:?}",
            cluster.sizes()
        );
    }
}

#[test]
fn a_host_restarts_from_its_last_snapshot() {
    let mut cluster = formed_cluster(4);
    cluster.run_for(S(1));
    let bytes = cluster.snapshot(2);
    cluster.run_for(S(1));
    cluster.crash(2);
    cluster.run_for(S(1));

    assert!(
        cluster
            .restart(2, &Restart::From { bytes: bytes[1..].into(), taken_ago: S(2) })
            .is_err()
    );
    assert!(!cluster.is_up(2));

    cluster.restart(2, &Restart::FromSnapshot).unwrap();
    assert!(cluster.is_up(2));
    assert!(cluster.run_until(S(10), Cluster::is_complete).is_some());
    assert!(
        cluster.node(2).member(&2).unwrap().incarnation > 0,
        "above that of the snapshot"
    );
}

#[test]
fn a_node_that_left_may_join_again() {
    let mut cluster = formed_cluster(5);
    cluster.run_for(S(1));
    cluster.leave(4);

    assert!(cluster.run_until(S(5), |cluster| cluster.has_left(4)).is_some());
    assert!(cluster.run_until(S(5), Cluster::is_complete).is_some());
    assert_eq!(cluster.live().count(), 4);
    let state = cluster.node(0).member(&4).map(|member| member.state);
    assert_eq!(state, Some(MemberState::Left));

    cluster.join(4, &[0]);
    assert!(
        cluster
            .run_until(S(5), |cluster| cluster.live().count() == 5 && cluster.is_complete())
            .is_some()
    );
}

#[test]
fn cut_links_drop_datagrams_both_ways_or_one_way() {
    let mut cluster = formed_cluster(4);
    cluster.block_one_way(&[0], &[1]);
    cluster.block(&[2], &[3]);

    for (from, to) in [(0, 1), (1, 0), (2, 3), (3, 2), (0, 2)] {
        send(&mut cluster, from, to, &[from as u8]);
    }
    cluster.run_for(MS(2));

    assert_eq!(messages_at(&cluster, 1), []);
    assert_eq!(messages_at(&cluster, 0), [(1, vec![1])]);
    assert_eq!(messages_at(&cluster, 2), [(0, vec![0])]);
    assert_eq!(messages_at(&cluster, 3), []);
    assert_eq!(cluster.stats().dropped_by(Cause::Blocked), 3);

    cluster.unblock_all();
    send(&mut cluster, 2, 3, b"now");
    cluster.run_for(MS(2));
    assert_eq!(messages_at(&cluster, 3).len(), 1);
}

#[test]
fn a_paused_process_reads_afterwards_as_many_datagrams_as_its_inbox_holds() {
    let mut cluster = formed_cluster(2);
    cluster.pause(1, MS(100));
    for n in 0..300_u16 {
        send(&mut cluster, 0, 1, &n.to_be_bytes());
    }

    cluster.run_for(MS(99));
    assert_eq!(messages_at(&cluster, 1), []);

    cluster.run_for(MS(1));
    assert_eq!(messages_at(&cluster, 1).len(), crate::INBOX_MAX);
    // The inbox holds 277 datagrams, so the other 23 are lost.
    assert_eq!(
        messages_at(&cluster, 1)[276].1,
        276_u16.to_be_bytes(),
        "in the order in which they came"
    );
    assert!(cluster.stats().dropped_by(Cause::InboxFull) >= 23);

    let lifecycle: Vec<_> = cluster
        .journal(1)
        .lifecycle
        .iter()
        .map(|(at, what)| (at.as_millis(), *what))
        .collect();
    assert_eq!(lifecycle[1..], [(0, Lifecycle::Paused), (100, Lifecycle::Resumed)]);
}

#[test]
fn datagrams_of_a_disconnected_host_are_lost() {
    let mut cluster = formed_cluster(3);
    cluster.disconnect(1, MS(100));
    send(&mut cluster, 0, 1, b"in");
    send(&mut cluster, 1, 2, b"out");

    cluster.run_for(MS(150));
    assert_eq!((messages_at(&cluster, 1), messages_at(&cluster, 2)), (vec![], vec![]));

    send(&mut cluster, 0, 1, b"later");
    cluster.run_for(MS(1));
    assert_eq!(messages_at(&cluster, 1).len(), 1);
}

#[test]
fn a_slow_process_needs_time_for_each_datagram_and_loses_too_many() {
    let mut cluster = formed_cluster(2);
    let inbox_capacity = 3;
    cluster.slow_down(1, MS(10), inbox_capacity);
    for n in 0..8 {
        send(&mut cluster, 0, 1, &[n]);
    }

    let mut counts = Vec::new();
    for _ in 0..6 {
        cluster.run_for(MS(10));
        counts.push(messages_at(&cluster, 1).len());
    }

    // The first datagram arrives after 1 ms, and the process reads one every 10 ms. Three more can wait in its inbox,
    // so it reads four in all.
    assert_eq!(counts, [1, 2, 3, 4, 4, 4]);
    assert!(cluster.stats().dropped_by(Cause::InboxFull) >= 4);

    // This also ends the effect of `slow_down`.
    cluster.stop_starving(1);
    (0..3).for_each(|n| send(&mut cluster, 0, 1, &[n]));
    cluster.run_for(MS(12));
    assert_eq!(messages_at(&cluster, 1).len(), 7);
}

#[test]
fn a_starved_process_reads_everything_at_once_after_each_pause() {
    let mut cluster = formed_cluster(2);
    cluster.starve(1, MS(200), MS(200));

    let mut counts = Vec::new();
    for _ in 0..40 {
        send(&mut cluster, 0, 1, b"one");
        cluster.run_for(MS(10));
        counts.push(messages_at(&cluster, 1).len());
    }

    let served = counts.windows(2).filter(|pair| pair[1] > pair[0]).count();
    assert_eq!(served, 2, "{counts:?}");
    assert!(counts[39] >= 38, "{counts:?}");
}

#[test]
fn the_fault_models_act_at_both_ends_and_report_their_end() {
    let mut cluster = formed_cluster(3);
    let drop_next = |count, direction| Impairment::DropNext(DropNext { count, direction });
    cluster.impair(0, 1, drop_next(1, Direction::Out));
    cluster.impair(2, 2, drop_next(1, Direction::In));

    for to in [1, 2] {
        for n in 0..2 {
            send(&mut cluster, 0, to, &[n]);
        }
    }
    cluster.run_for(MS(1));

    assert_eq!(
        messages_at(&cluster, 1),
        [(0, vec![1])],
        "the first was dropped at its sender"
    );
    assert_eq!(
        messages_at(&cluster, 2),
        [(0, vec![1])],
        "the first was dropped at its receiver"
    );

    cluster.impair(1, 3, Impairment::Sleep(Sleep { duration: Span::from_millis(50) }));
    cluster.run_for(MS(60));
    let ended = |id| {
        cluster
            .journal(id)
            .lifecycle
            .iter()
            .any(|(_, what)| matches!(what, Lifecycle::FaultEnded { .. }))
    };
    assert!(ended(1));
    assert_eq!(cluster.fault_counts(0).unwrap().next_dropped, 1);

    let delay = netem::spec::Delay {
        mean: Span::from_millis(20),
        jitter: Span::default(),
        distribution: netem::spec::Distribution::Fixed,
        direction: Direction::In,
    };
    cluster.impair(1, 4, Impairment::Delay(delay));
    let before = messages_at(&cluster, 1).len();
    send(&mut cluster, 0, 1, b"late");
    cluster.run_for(MS(20));
    assert_eq!(messages_at(&cluster, 1).len(), before);
    cluster.run_for(MS(1));
    assert_eq!(messages_at(&cluster, 1).len(), before + 1);

    cluster.heal(1);
    assert!(
        cluster
            .journal(1)
            .lifecycle
            .iter()
            .any(|(_, what)| *what == Lifecycle::Healed)
    );
}

#[test]
fn twins_get_the_datagrams_for_their_address_in_turn() {
    let mut cluster = formed_cluster(3);
    // Host 9 shares the address of host 1.
    cluster.start_at(
        9,
        &Config::lan(),
        &StartOptions { twin_of: Some(1), ..StartOptions::default() },
    );
    cluster.join(9, &[0]);
    cluster.run_for(MS(500));

    (0..6).for_each(|n| send(&mut cluster, 0, 1, &[n]));
    cluster.run_for(MS(5));
    assert_eq!((messages_at(&cluster, 1).len(), messages_at(&cluster, 9).len()), (3, 3));
    assert_eq!(cluster.node(9).local(), 1);
}

#[test]
fn a_node_with_a_fast_clock_probes_more_often() {
    // The cluster has the seed 3 and no observer. With `idle_calls`, a node gossips in every round, even without news.
    let mut cluster = Cluster::<u16>::new(3, ());
    let config = Config { idle_calls: true, ..Config::lan() };
    // The second node's clock runs 10 % fast.
    for drift_ppm in [0, 100_000] {
        cluster.start(&config, &StartOptions { drift_ppm, ..StartOptions::default() });
    }
    cluster.join(1, &[0]);
    cluster.run_for(S(5));

    // A host's clock starts at 1 s, so this gives the milliseconds that have passed on each clock.
    let elapsed_ms =
        |cluster: &Cluster<u16>| [0, 1].map(|id| (cluster.clock(id).as_nanos() - 1_000_000_000) / 1_000_000);
    assert_eq!(elapsed_ms(&cluster), [5_000, 5_500]);

    let probes = [0, 1].map(|id| cluster.node(id).counters().probes);
    cluster.run_for(S(100));
    let new_probes = [0, 1].map(|id| cluster.node(id).counters().probes - probes[id as usize]);
    let expected = new_probes[0] + new_probes[0] / 10;
    assert!(new_probes[1].abs_diff(expected) <= 2, "{new_probes:?}");
}

#[test]
fn datagrams_to_unknown_addresses_are_lost_and_applications_answer_queries() {
    let mut cluster = formed_cluster(3);
    let to = 0;
    let from = 77;
    cluster.inject(to, from, b"not a datagram").unwrap_err();
    cluster.join(0, &[500]);
    cluster.run_for(MS(10));
    assert!(cluster.stats().dropped_by(Cause::Nobody) > 0);

    cluster.set_answer(2, Some(b"here"));
    let command = Command::StartQuery {
        payload: Bytes::from_static(b"who"),
        deadline: S(2),
        options: Default::default(),
    };
    cluster.command(0, command).unwrap();
    cluster.run_for(S(2));

    let answers: Vec<_> = cluster
        .journal(0)
        .answers
        .iter()
        .map(|(.., responder, answer)| (*responder, answer.clone()))
        .collect();
    assert_eq!(answers, [(2, b"here".to_vec())]);
    assert_eq!(cluster.journal(1).asked.len(), 1);
}

#[test]
fn traffic_has_equal_intervals_and_can_be_ended() {
    let mut cluster = formed_cluster(10);
    cluster.set_traffic(Some(Traffic { every: MS(100), len: 64 }));
    cluster.run_for(S(2));
    let messages = |cluster: &TestCluster| -> usize { cluster.ids().map(|id| messages_at(cluster, id).len()).sum() };
    let sent = messages(&cluster);
    assert!(sent.abs_diff(200) <= 1, "{sent}");
    assert!(cluster.ids().all(|id| {
        messages_at(&cluster, id)
            .iter()
            .all(|(from, bytes)| *from != id as u16 && bytes.len() == 64)
    }));

    cluster.set_traffic(None);
    cluster.set_traffic(Some(Traffic { every: S(1), len: 1 }));
    cluster.run_for(S(5));
    assert!(messages(&cluster).abs_diff(sent + 50) <= 2, "that of before is over");
}

#[test]
fn events_of_two_lives_have_different_numbers() {
    let mut cluster = formed_cluster(4);
    let first: EventId<u16> = cluster.start_event(1, b"first life");
    cluster.run_for(S(2));

    cluster.crash(1);
    cluster.restart(1, &Restart::Fresh).unwrap();
    cluster.join(1, &[0]);
    cluster.run_for(S(1));

    let second = cluster.start_event(1, b"second life");
    assert!(second.sequence > first.sequence);
    assert!(
        cluster
            .run_until(S(5), |cluster| cluster.informed(second) == 4)
            .is_some()
    );
}

#[test]
fn a_host_can_restart_with_another_configuration_and_keeps_it() {
    let mut cluster = formed_cluster(4);
    let options = StartOptions { metadata: b"other", ..StartOptions::default() };
    let config = Config { cluster: ClusterTag(7), ..Config::lan() };
    cluster.restart_with(1, &config, &options).unwrap();

    for how in [None, Some(Restart::Fresh)] {
        if let Some(how) = how {
            cluster.restart(1, &how).unwrap();
        }
        cluster.join(1, &[0]);
        let before = cluster.node(0).counters().datagrams_other_cluster;
        cluster.run_for(S(3));
        assert!(
            cluster.node(0).counters().datagrams_other_cluster > before,
            "its datagrams are of another cluster"
        );
        assert_eq!(cluster.node(1).member(&1).unwrap().metadata, b"other");
    }

    assert_eq!(cluster.clock(1), cluster.clock(0));
}

#[test]
fn the_hosts_that_are_up_have_nodes_and_records() {
    let mut cluster = formed_cluster(3);
    cluster.crash(1);
    send(&mut cluster, 0, 2, b"one");
    cluster.run_for(MS(2));

    let up: Vec<_> = cluster
        .up()
        .map(|(id, host)| (id, host.node.local(), host.journal.messages.len()))
        .collect();
    assert_eq!(up, [(0, 0, 0), (2, 2, 1)]);

    cluster.clear_journal(2);
    assert_eq!(messages_at(&cluster, 2), []);
}
