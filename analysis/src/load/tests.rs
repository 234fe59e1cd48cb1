//! Tests how the lines of an experiment's log are turned into a model of its nodes and events.

use std::io::Cursor;

use gossip_plan::{Backend, Plan, RunKey};
use gossip_records::SCHEMA;
use gossip_records::manifest::{Machine, Manifest};
use gossip_records::read::Log;
use gossip_records::record::{Line, MASTER, Record, RecordBody};

use super::*;

fn manifest(plan: Plan) -> Manifest {
    Manifest {
        schema: SCHEMA,
        name: "test".into(),
        plan_sha256: plan.sha256(),
        seed: plan.seed,
        plan,
        backend: Backend::Sim,
        version: String::new(),
        commit: String::new(),
        dirty: false,
        executable_crc32: None,
        machine: Machine::default(),
        clock_error_ns: 0,
        started: String::new(),
        started_ns: 0,
        trace_hash: None,
        simulation: None,
        part: None,
        awaited: None,
        node_program: None,
    }
}

/// Returns an experiment of `plan` whose first run has begun and has no events.
pub(crate) fn empty_experiment(plan: Plan) -> Experiment {
    let key = plan.runs()[0].key.clone();
    let what = RecordBody::RunStarted { key, faults: vec![] };
    let line = Line {
        run: 0,
        node: MASTER.into(),
        record: Record { number: 0, at_ns: 0, what },
    };
    understand(Log {
        manifest: manifest(plan),
        lines: vec![line],
        truncated: false,
        unknown: 0,
    })
}

/// Returns a plan of four nodes in which fault 0 is a sleep and fault 1 is a leave.
fn plan() -> Plan {
    let text = "name = \"t\"\n[cluster]\nsizes = [4]\n[[setting]]\nname = \"s\"\n\
                [[setting.fault]]\nsleep = { duration = \"2s\" }\nnodes = { random = 1 }\n\
                [[setting.fault]]\nleave = {}\nnodes = { random = 1 }\n";
    Plan::parse("t.toml", text).expect("a plan")
}

/// Returns a loopback address with this last octet.
fn addr(last_octet: u8) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, last_octet], 7946))
}

/// Builds an experiment from the records of one run of `plan()`. Each record is given as (node, record number, time in
/// nanoseconds, body).
fn experiment_from(records: Vec<(&str, u64, u64, RecordBody)>) -> Experiment {
    let end = records.iter().map(|(_, _, at_ns, _)| *at_ns).max().unwrap_or(0);
    let lines = records
        .into_iter()
        .chain([(MASTER, u64::MAX, end + 1, RecordBody::RunEnded { complete: true })])
        .map(|(node, number, at_ns, what)| Line {
            run: 0,
            node: node.into(),
            record: Record { number, at_ns, what },
        })
        .collect();
    understand(Log {
        manifest: manifest(plan()),
        lines,
        truncated: false,
        unknown: 0,
    })
}

/// Returns the master's record that it has added a node at `addr(last_octet)`.
fn node_added(name: &str, last_octet: u8) -> RecordBody {
    RecordBody::NodeAdded { name: name.into(), addr: addr(last_octet) }
}

/// Returns the record with which the node at `addr(last_octet)` reports its own start.
fn node_started(last_octet: u8) -> RecordBody {
    RecordBody::NodeStarted {
        addr: addr(last_octet),
        version: String::new(),
        receive_buffer_bytes: None,
    }
}

/// Returns the key of the event that the tests spread. Its origin is the node at `addr(1)`.
fn event_key() -> EventKey {
    EventKey::new(addr(1), 7)
}

/// Returns the origin's record that it has started the event `event_key()`.
fn event_started() -> RecordBody {
    RecordBody::EventStarted { event: event_key(), index: 0, payload_bytes: 1 }
}

/// Returns a node's record that it has received the event `event_key()`.
fn event_received() -> RecordBody {
    RecordBody::EventReceived {
        event: event_key(),
        hops: Some(1),
        from: Some(addr(1)),
        via: Some(Via::Push),
    }
}

#[test]
fn a_second_delivery_in_one_life_is_a_duplicate_and_one_in_the_next_life_is_none() {
    let experiment = experiment_from(vec![
        (MASTER, 0, 0, node_added("a", 1)),
        (MASTER, 1, 0, node_added("b", 2)),
        ("a", 0, 1, node_started(1)),
        ("a", 1, 10, event_started()),
        ("b", 0, 1, node_started(2)),
        ("b", 1, 20, event_received()),
        ("b", 2, 30, event_received()),
        ("b", 0, 40, node_started(2)),
        ("b", 1, 50, event_received()),
        ("a", 2, 60, event_received()),
    ]);

    let event = &experiment.runs[0].events[0];
    assert_eq!(
        event.duplicates, 2,
        "b's second within its first life, and the origin's own event coming back to it"
    );
    assert_eq!(event.learnt.len(), 1);
    assert_eq!(event.learnt[&1].at, 20, "the first counts");
    assert!(
        experiment.notes.iter().any(|note| note.contains("b was started again")),
        "{:?}",
        experiment.notes
    );
}

#[test]
fn an_application_is_informed_at_its_first_note_between_an_event_and_the_next() {
    let note = || RecordBody::Noted { text: String::new() };
    let next = RecordBody::EventStarted {
        event: EventKey::new(addr(1), 8),
        index: 1,
        payload_bytes: 1,
    };
    let experiment = experiment_from(vec![
        (MASTER, 0, 0, node_added("a", 1)),
        (MASTER, 1, 0, node_added("b", 2)),
        ("a", 0, 1_000_000, event_started()),
        ("a", 1, 3_000_000, note()),
        ("a", 2, 9_000_000, next),
        ("b", 0, 500_000, note()),
        ("b", 1, 6_000_000, note()),
        ("b", 2, 8_000_000, note()),
        ("b", 3, 9_500_000, note()),
    ]);

    let run = &experiment.runs[0];
    // These are the milliseconds from the event's start until each node's application was informed.
    let informed = |event: &Event| crate::curves::Curve::of_notes(&experiment, run, event).all_ms;
    assert_eq!(
        run.events.iter().map(informed).collect::<Vec<_>>(),
        [vec![2.0, 5.0], vec![0.5]]
    );
}

#[test]
fn a_node_that_was_killed_and_added_again_is_two_stays() {
    let experiment = experiment_from(vec![
        (MASTER, 0, 0, node_added("a", 1)),
        ("a", 0, 1, node_started(1)),
        (MASTER, 1, 50, RecordBody::NodeKilled { name: "a".into() }),
        (MASTER, 2, 60, node_added("a", 1)),
        ("a", 0, 61, node_started(1)),
        ("a", 1, 70, event_started()),
    ]);

    assert_eq!(experiment.stays.len(), 2);
    assert_eq!(experiment.stays[0].gone, Some((50, Gone::Killed)));
    assert_eq!(experiment.stays[1].gone, None);
    assert_eq!(experiment.runs[0].events[0].origin, 1);
    assert!(experiment.notes.is_empty(), "{:?}", experiment.notes);
}

#[test]
fn a_restarted_node_that_speaks_before_the_master_adds_it_is_the_same_stay() {
    let experiment = experiment_from(vec![
        (MASTER, 0, 0, node_added("a", 1)),
        ("a", 0, 1, node_started(1)),
        (MASTER, 1, 50, RecordBody::NodeKilled { name: "a".into() }),
        ("a", 0, 61, node_started(1)),
        (MASTER, 2, 60, node_added("a", 1)),
    ]);

    assert_eq!(experiment.stays.len(), 2);
    assert_eq!(
        (experiment.stays[1].from, experiment.stays[1].addr),
        (60, Some(addr(1)))
    );
}

#[test]
fn the_lines_of_learners_may_stand_above_the_line_of_the_start() {
    let experiment = experiment_from(vec![
        (MASTER, 0, 0, node_added("a", 1)),
        (MASTER, 1, 0, node_added("b", 2)),
        ("b", 0, 20, event_received()),
        ("a", 0, 10, event_started()),
    ]);

    assert_eq!(experiment.runs[0].events[0].learnt[&1].at, 20);
    assert!(experiment.runs[0].orphans.is_empty());
}

#[test]
fn learning_of_an_event_without_a_start_is_counted_apart() {
    let experiment = experiment_from(vec![
        (MASTER, 0, 0, node_added("b", 2)),
        ("b", 0, 20, event_received()),
        ("c", 0, 21, event_received()),
    ]);
    assert!(experiment.runs[0].events.is_empty());
    assert_eq!(experiment.runs[0].orphans[&event_key()], 2);
}

#[test]
fn a_leaver_is_gone_from_the_order_on_and_a_nap_lasts_until_the_node_says_so() {
    let order =
        |fault: u32, target: &str| RecordBody::FaultOrdered { fault, text: String::new(), target: target.into() };
    let experiment = experiment_from(vec![
        (MASTER, 0, 0, node_added("a", 1)),
        (MASTER, 1, 0, node_added("b", 2)),
        (
            MASTER,
            2,
            5,
            RecordBody::RunStarted {
                key: RunKey { size: 4, setting: "s".into() },
                faults: vec![],
            },
        ),
        (MASTER, 3, 10, order(0, "a")),
        (MASTER, 4, 30, order(1, "b")),
        ("a", 0, 11, RecordBody::FaultApplied { fault: 0, active: true }),
        ("a", 1, 90, RecordBody::FaultApplied { fault: 0, active: false }),
        ("b", 0, 33, RecordBody::NodeStopped),
    ]);

    assert_eq!(experiment.stays[1].gone, Some((30, Gone::Left)));
    assert_eq!(experiment.stays[1].stopped, Some(33));
    let naps = experiment.runs[0].naps();
    assert_eq!(
        naps,
        [Nap {
            node: 0,
            from: 11,
            to: Some(90),
            asked: 2_000_000_000,
            is_pause: false
        }]
    );
}

#[test]
fn stamps_are_moved_onto_the_masters_clock() {
    let offset = |offset_ns| RecordBody::ClockOffset { name: "b".into(), offset_ns, error_ns: 4 };
    let experiment = experiment_from(vec![
        (MASTER, 0, 0, node_added("a", 1)),
        (MASTER, 1, 0, node_added("b", 2)),
        (MASTER, 2, 0, offset(-1000)),
        ("a", 0, 10, event_started()),
        ("b", 0, 1030, event_received()),
    ]);

    assert_eq!(experiment.runs[0].events[0].learnt[&1].at, 30);
    // `foreign_clocks` counts the nodes whose timestamps were corrected.
    assert_eq!((experiment.clock_error_ns, experiment.foreign_clocks), (4, 1));
}

#[test]
fn a_log_whose_last_line_is_cut_is_understood_up_to_there() {
    let mut text = serde_json::to_string(&manifest(plan())).expect("plain data");
    let line = Line {
        run: 0,
        node: MASTER.into(),
        record: Record { number: 0, at_ns: 5, what: node_added("a", 1) },
    };
    text.push('\n');
    text.push_str(&serde_json::to_string(&line).expect("plain data"));
    text.push_str("\n{\"run\":0,\"node\":\"a\",\"num");

    let log = gossip_records::read::read_from("t", Cursor::new(text)).expect("a readable log");
    let experiment = understand(log);

    assert!(experiment.truncated);
    assert_eq!(experiment.stays.len(), 1);
    assert_eq!(experiment.runs[0].outcome, Outcome::Unfinished);
}

#[test]
fn records_of_unknown_kinds_are_mentioned() {
    let experiment = understand(Log {
        manifest: manifest(plan()),
        lines: vec![],
        truncated: false,
        unknown: 3,
    });
    assert!(
        experiment.notes[0].starts_with("3 records are of kinds"),
        "{:?}",
        experiment.notes
    );
}

#[test]
fn who_goes_at_the_very_end_was_there_until_the_end() {
    let experiment = experiment_from(vec![
        (MASTER, 0, 0, node_added("a", 1)),
        (MASTER, 1, 5, node_added("b", 2)),
        ("b", 0, 30, RecordBody::NodeStopped),
    ]);

    let stay = &experiment.stays[1];
    assert!(stay.covers(5, 30) && stay.covers(5, 29) && !stay.covers(5, 31) && !stay.covers(4, 30));
    assert!(stay.present(5) && stay.present(29) && !stay.present(30));
}
