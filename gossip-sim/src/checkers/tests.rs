//! Tests the checkers. Each test feeds one checker a scripted history, and checks that it reports the violation, but
//! not before the time that the property allows.

use core::time::Duration;
use std::collections::BTreeMap;

use gossip_core::raw::{Command, InputError, MemberTable, Outcome, Setup};
use gossip_core::wire::{DecodeError, Encoder, Message, Sender};
use gossip_core::{Bytes, Config, Event, EventId, MemberState, Node, Via};

use super::bounds::Bounds;
use super::*;
use crate::network::Fate;
use crate::observe::Lifecycle;

const S: fn(u64) -> Duration = Duration::from_secs;

/// A suite with one checker, and the nodes that it can inspect. Nothing drives the nodes: the tests report events to
/// the suite directly.
struct CheckerBench {
    suite: Suite<u16>,
    nodes: BTreeMap<NodeId, Node<u16>>,
    now: Duration,
}

impl CheckerBench {
    /// Creates the members 0..`size`, which consider each other alive from second 1 on.
    fn new(checker: impl Checker<u16> + 'static, size: NodeId) -> Self {
        Self::with_config(checker, size, &Config::lan())
    }

    /// Does the same as `new`, with this protocol configuration.
    fn with_config(checker: impl Checker<u16> + 'static, size: NodeId, config: &Config) -> Self {
        let suite = Suite::of(vec![Box::new(checker)]);
        let mut bench = Self { suite, nodes: BTreeMap::new(), now: S(1) };
        // All members have the incarnation 0 and no metadata.
        let members = MemberTable::new((0..size).map(|id| (id as u16, 0, &[][..])));

        for id in 0..size {
            let setup = Setup::zeroed(id as u16);
            let node =
                Node::with_members(gossip_core::Instant::from_millis(1), config.clone(), &setup, &members).unwrap();
            bench.nodes.insert(id, node);
            bench.suite.on_lifecycle(S(1), id, Lifecycle::Started);
            bench.suite.on_lifecycle(S(1), id, Lifecycle::Joining);
        }

        for id in 0..size {
            (0..size)
                .filter(|&about| about != id)
                .for_each(|about| bench.report_state(id, about, MemberState::Alive, 0));
        }

        bench.tick(S(1));
        bench
    }

    fn report_event(&mut self, node: NodeId, event: &Event<u16>) {
        self.suite.on_event(self.now, node, event);
    }

    /// Reports that `node` now sees the member `about` in this state.
    fn report_state(&mut self, node: NodeId, about: NodeId, state: MemberState, incarnation: u32) {
        let event = Event::MemberChanged {
            addr: about as u16,
            state,
            incarnation,
            reported_by: None,
            accuser: None,
            confirmations: 0,
        };
        self.report_event(node, &event);
    }

    /// Advances the time to `now`, and runs the checker's periodic checks.
    fn tick(&mut self, now: Duration) {
        self.now = now;
        let nodes = &self.nodes;
        self.suite.tick(now, &|id| nodes.get(&id));
    }

    /// Reports that `node` has started an event with the payload `event`.
    fn start_event(&mut self, node: NodeId, sequence: u64) -> EventId<u16> {
        let id = EventId { origin: node as u16, sequence };
        self.suite
            .on_command(self.now, node, &Command::raw_event(b"event"), &Ok(Outcome::Started(id)));
        id
    }

    /// Reports that `node` has received an event.
    fn deliver(&mut self, node: NodeId, id: EventId<u16>, payload: &'static [u8]) {
        self.report_event(
            node,
            &Event::UserEvent {
                id,
                payload: payload.into(),
                hops: 1,
                from: 0,
                via: Via::Push,
            },
        );
    }

    fn crash(&mut self, node: NodeId) {
        self.suite.on_lifecycle(self.now, node, Lifecycle::Crashed);
        self.nodes.remove(&node);
    }

    fn restart(&mut self, node: NodeId) {
        self.suite.on_lifecycle(self.now, node, Lifecycle::Restarted);
    }

    /// Asserts that the checker has found no violation.
    #[track_caller]
    fn assert_passes(&self) {
        assert_eq!(self.suite.violation(), None);
    }

    /// Asserts that the checker has found a violation whose text contains `part`.
    #[track_caller]
    fn assert_violation(&self, part: &str) {
        let violation = self.suite.violation().expect("a violation").to_string();
        assert!(violation.contains(part), "{violation}");
    }
}

/// Returns the time limits that the checkers allow in a cluster of this size.
fn bounds(members: usize, config: &Config) -> Bounds<'_> {
    Bounds { config, members, health: 0 }
}

const MS: Duration = Duration::from_millis(1);

#[test]
fn a_healthy_member_may_count_as_dead_up_to_the_bound() {
    let config = Config::lan();
    // `reverse_state` is the state in which node 1 sees node 0. Depending on it, the limit is the time to refute a
    // death, or the time in which two members that consider each other dead must meet.
    for (reverse_state, bound) in [
        (MemberState::Alive, bounds(3, &config).refuting()),
        (MemberState::Dead, bounds(3, &config).meeting()),
    ] {
        let mut bench = CheckerBench::new(Accuracy, 3);
        bench.now = S(100);
        bench.report_state(0, 1, MemberState::Dead, 0);
        bench.report_state(1, 0, reverse_state, 0);

        bench.tick(S(100) + bound);
        bench.assert_passes();

        bench.tick(S(100) + bound + MS);
        bench.assert_violation("node 0 considers the healthy node 1");
    }
}

#[test]
fn a_member_with_a_fault_may_count_as_dead() {
    let mut bench = CheckerBench::new(Accuracy, 3);
    // `disturb` reports the start of a fault at a node, and `relieve` its end.
    bench.suite.world_mut(S(50)).disturb(1);
    bench.now = S(100);
    bench.report_state(0, 1, MemberState::Dead, 0);

    bench.tick(S(10_000));
    bench.assert_passes();

    bench.suite.world_mut(S(10_000)).relieve(1);
    bench.tick(S(10_010));
    bench.assert_passes();

    bench.tick(S(11_000));
    bench.assert_violation("node 0 considers the healthy node 1");
}

#[test]
fn healthy_members_must_not_declare_each_other_dead() {
    for (healthy_for, violates) in [(S(1), false), (S(100), true)] {
        let mut bench = CheckerBench::new(Evidence, 3);
        bench.suite.world_mut(S(50)).disturb(1);
        bench.suite.world_mut(S(100)).relieve(1);
        bench.now = S(100) + healthy_for;
        bench.report_state(0, 1, MemberState::Dead, 0);

        if violates {
            bench.assert_violation("node 0 declared node 1 dead");
        } else {
            bench.assert_passes();
        }
    }
}

#[test]
fn a_crash_must_be_detected_within_the_bound() {
    let config = Config::lan();
    let bound = bounds(3, &config).detection();
    for state in [
        None,
        Some(MemberState::Suspect),
        Some(MemberState::Dead),
        Some(MemberState::Left),
    ] {
        let mut bench = CheckerBench::new(Completeness, 3);
        bench.now = S(100);
        bench.crash(2);
        if let Some(state) = state {
            bench.report_state(0, 2, state, 0);
            bench.report_state(1, 2, state, 0);
        }

        bench.tick(S(100) + bound);
        bench.assert_passes();

        bench.tick(S(100) + bound + MS);
        match state {
            Some(MemberState::Dead | MemberState::Left) => bench.assert_passes(),
            _ => bench.assert_violation("node 0 still considers node 2"),
        }
    }
}

#[test]
fn nodes_must_agree_within_the_bound_and_from_then_on() {
    // Node 2 is up, but the other two nodes do not know it.
    let mut bench = CheckerBench::new(Convergence::default(), 2);
    let stranger = Node::new(gossip_core::Instant::from_millis(1), Config::lan(), &Setup::zeroed(2)).unwrap();
    bench.nodes.insert(2, stranger);
    bench.suite.on_lifecycle(S(1), 2, Lifecycle::Started);
    bench.suite.on_lifecycle(S(1), 2, Lifecycle::Joining);
    bench.tick(S(2));

    // In the calm, all faults are over, and the nodes have a limited time to agree.
    bench.suite.world_mut(S(2)).set_calm(true);
    bench.tick(S(600));
    bench.assert_passes();

    bench.tick(S(3_000));
    bench.assert_violation("considers node 2 None, which is up");

    // Once the nodes have agreed, any later difference is a violation.
    let mut bench = CheckerBench::new(Convergence::default(), 2);
    bench.suite.world_mut(S(2)).set_calm(true);
    // `difference` finds no node whose view differs from the true state, and `set_settled` reports that agreement.
    assert_eq!(difference(bench.suite.world(), &|id| bench.nodes.get(&id)), None);
    bench.suite.world_mut(S(2)).set_settled();
    bench.tick(S(3));
    bench.assert_passes();

    bench.nodes.remove(&0);
    bench.suite.on_lifecycle(S(3), 0, Lifecycle::Crashed);
    bench.tick(S(4));
    bench.assert_violation("counts 2 members");
}

#[test]
fn invented_repeated_and_changed_events_are_found() {
    let mut bench = CheckerBench::new(Delivery::default(), 2);
    let id = bench.start_event(0, 7);
    bench.deliver(1, id, b"event");
    // A node may receive an event again after a fresh restart, but not after a restart from a snapshot.
    bench.restart(1);
    bench.deliver(1, id, b"event");
    bench.assert_passes();

    bench.suite.starts_from(1, Start::FromSnapshot);
    bench.restart(1);
    bench.deliver(1, id, b"event");
    bench.assert_violation("node 1 received event 7 of node 0 again");

    let mut bench = CheckerBench::new(Delivery::default(), 2);
    let id = bench.start_event(0, 7);
    bench.deliver(1, id, b"evenT");
    bench.assert_violation("other bytes");

    let mut bench = CheckerBench::new(Delivery::default(), 2);
    bench.deliver(1, EventId { origin: 0, sequence: 8 }, b"event");
    bench.assert_violation("nobody started");
}

#[test]
fn an_event_must_arrive_within_the_bound_from_any_member_that_keeps_it() {
    let config = Config::lan();
    let bound = bounds(3, &config).spreading();
    for arrives in [true, false] {
        let mut bench = CheckerBench::new(Spread::default(), 3);
        bench.now = S(10);
        let id = bench.start_event(0, 7);
        bench.deliver(1, id, b"event");
        // The origin crashes, and node 1 keeps the event.
        bench.crash(0);

        bench.tick(S(10) + bound);
        bench.assert_passes();

        if arrives {
            bench.deliver(2, id, b"event");
        }
        bench.tick(S(10) + bound + MS);
        if arrives {
            bench.assert_passes();
        } else {
            bench.assert_violation("node 2 lacks event 7 of node 0");
        }
    }

    // The origin crashes before any other node has the event, so the event may be lost.
    let mut bench = CheckerBench::new(Spread::default(), 3);
    bench.start_event(0, 7);
    bench.crash(0);
    bench.tick(S(50));
    bench.assert_passes();
}

#[test]
fn the_counts_of_a_query_must_agree_with_its_answers() {
    let id = EventId { origin: 0, sequence: 7 };
    // Node 0 starts a query, and node 1 responds to it.
    let bench_with_query = || {
        let is_lossy = false;
        let mut bench = CheckerBench::new(Queries::new(is_lossy), 3);
        let command = Command::StartQuery {
            payload: Bytes::from_static(b"?"),
            deadline: S(50),
            options: gossip_core::QueryOptions::default(),
        };
        bench.suite.on_command(S(1), 0, &command, &Ok(Outcome::Started(id)));
        bench.suite.on_command(
            S(1),
            1,
            &Command::Respond { id, payload: Bytes::from_static(b"!") },
            &Ok(Outcome::Done),
        );
        bench
    };

    let answer = |from: u16, payload: &'static [u8]| Event::QueryAnswer { id, from, payload: payload.into() };
    let closed = |received, answered| Event::QueryClosed { id, received, answered, members: 2 };

    for (events, violation) in [
        (vec![answer(1, b"!"), closed(1, 1)], None),
        (vec![answer(1, b"!"), closed(2, 2)], Some("but 1 answers arrived")),
        (vec![answer(1, b"!"), closed(2, 1)], Some("2 received and 1 answered")),
        (vec![answer(1, b"!"), answer(1, b"!")], Some("two answers")),
        (vec![answer(2, b"!")], Some("did not send")),
        (vec![answer(1, b"?")], Some("did not send")),
        (vec![closed(0, 0), closed(0, 0)], Some("not open")),
    ] {
        let mut bench = bench_with_query();
        events.iter().for_each(|event| bench.report_event(0, event));
        match violation {
            Some(text) => bench.assert_violation(text),
            None => bench.assert_passes(),
        }
    }

    let mut bench = bench_with_query();
    bench.tick(S(100));
    bench.assert_violation("was not closed");
}

#[test]
fn decreasing_incarnations_are_found() {
    let mut bench = CheckerBench::new(Incarnations::default(), 2);
    bench.report_state(0, 1, MemberState::Suspect, 5);
    bench.report_state(0, 1, MemberState::Alive, 6);
    bench.assert_passes();

    bench.report_state(0, 1, MemberState::Alive, 4);
    bench.assert_violation("of node 1 from 6 to 4");

    // A node that is restored from a snapshot must raise its incarnation, and this one does not.
    let mut bench = CheckerBench::new(Incarnations::default(), 2);
    bench.tick(S(2));
    bench.suite.starts_from(1, Start::FromSnapshot);
    bench.restart(1);
    bench.tick(S(3));
    bench.assert_violation("restored a snapshot of incarnation 0 and has 0");
}

#[test]
fn too_long_and_too_many_datagrams_are_found() {
    let mut bench = CheckerBench::new(Limits::default(), 2);
    // At second 2, node 0 sends 1200 bytes to node 1.
    bench.suite.on_sent(S(2), 0, 1, &[0; 1200], Fate::Sent { delay: MS });
    bench.assert_passes();
    bench.suite.on_sent(S(2), 0, 1, &[0; 1201], Fate::Sent { delay: MS });
    bench.assert_violation("1201 bytes");

    let config = Config { datagrams_per_second_max: 40, ..Config::lan() };
    let mut bench = CheckerBench::with_config(Limits::default(), 2, &config);
    // The checker allows a burst of a quarter of the rate plus two, which is 12 datagrams.
    (0..12).for_each(|_| bench.suite.on_sent(S(2), 0, 1, &[0; 10], Fate::Sent { delay: MS }));
    bench.assert_passes();
    bench.suite.on_sent(S(2), 0, 1, &[0; 10], Fate::Sent { delay: MS });
    bench.assert_violation("under a limit of 40");

    let mut bench = CheckerBench::new(Limits::default(), 2);
    bench.suite.on_sent(S(9), 0, 1, &[0; 10], Fate::Sent { delay: MS });
    bench.tick(S(10));
    bench.assert_passes();
    (0..3_000).for_each(|_| bench.suite.on_sent(S(10), 0, 1, &[0; 10], Fate::Sent { delay: MS }));
    bench.tick(S(11));
    bench.assert_violation("node 0 sent 3000 datagrams");
}

#[test]
fn an_idle_cluster_must_be_quiet() {
    for (datagrams, quiet) in [(140, true), (200, false)] {
        let mut bench = CheckerBench::new(Idle::default(), 2);
        bench.suite.world_mut(S(10)).set_idle(true);
        for n in 0..datagrams {
            bench
                .suite
                .on_sent(S(10) + n * 100 * MS, 0, 1, &[0; 10], Fate::Sent { delay: MS });
        }

        bench.tick(S(30));
        if quiet {
            bench.assert_passes();
        } else {
            bench.assert_violation("200 datagrams");
        }
    }
}

#[test]
fn refused_datagrams_are_found_unless_the_network_damaged_them() {
    let refused = |error| Err(InputError::Datagram(error));
    for (damaged, error, is_violation) in [
        (false, DecodeError::Checksum, true),
        (true, DecodeError::Checksum, false),
        (true, DecodeError::Malformed, true),
        (false, DecodeError::Replayed, false),
    ] {
        let mut bench = CheckerBench::new(Refusals { damaged }, 2);
        bench.suite.on_delivered(S(2), 0, 1, &[], &refused(error));
        assert_eq!(bench.suite.violation().is_some(), is_violation, "{error:?}");
    }

    let mut bench = CheckerBench::new(Refusals { damaged: true }, 2);
    bench.suite.world_mut(S(2)).set_calm(true);
    // More than 30 s after the faults have ended, no refusal is allowed any more.
    bench
        .suite
        .on_delivered(S(33), 0, 1, &[], &refused(DecodeError::Replayed));
    bench.assert_violation("received before");
}

#[test]
fn a_member_table_must_agree_with_the_reported_events() {
    let mut bench = CheckerBench::new(Invariants, 3);
    bench.tick(S(2));
    bench.assert_passes();
    bench.report_state(0, 1, MemberState::Suspect, 0);
    bench.tick(S(3));
    bench.assert_violation("node 0 has node 1 as Alive and reported Some(Suspect)");

    let mut bench = CheckerBench::new(Invariants, 3);
    bench.report_state(0, 1, MemberState::Dead, 0);
    bench.tick(S(3));
    bench.assert_violation("node 0 has 2 other live members and reported 1");
}

#[test]
fn a_probe_may_fail_only_after_a_request_to_the_helper_that_reached_the_member() {
    let datagram = |message: Message<'_, u16>| {
        let mut buffer = [0; 64];
        let sender = Sender { incarnation: 0, digest: 0 };
        let len = Encoder::new(&mut buffer, Config::lan().cluster, sender, &message)
            .unwrap()
            .finish();
        buffer[..len].to_vec()
    };

    let ask_helper = |bench: &mut CheckerBench, seq, helper| {
        bench.suite.on_sent(
            S(1),
            0,
            helper,
            &datagram(Message::PingReq { seq, target: 3 }),
            Fate::Sent { delay: MS },
        );
    };

    // Node 0 reaches node 3 through the helper 1. It then probes node 3 through `helper`, and that probe fails.
    let second_probe_through = |helper| {
        let mut bench = CheckerBench::new(Helpers::default(), 4);
        bench.suite.world_mut(S(1)).disturb(0);
        ask_helper(&mut bench, 7, 1);
        bench
            .suite
            .on_delivered(S(1), 1, 0, &datagram(Message::Ack { seq: 7 }), &Ok(Outcome::Done));
        ask_helper(&mut bench, 8, helper);
        bench.report_event(0, &Event::ProbeFailed { addr: 3, helpers: 1, nacks: 1 });
        bench.tick(S(2));
        bench
    };

    second_probe_through(1).assert_passes();
    second_probe_through(2).assert_violation("node 0 asked [2] to probe 3, which [1] had reached");
}
