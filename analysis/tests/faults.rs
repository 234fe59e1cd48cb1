//! Tests what the report says about faults: how many events met a fault (spread while it was in effect), repeated
//! outages, crashes and leaves, and packets that bypassed the network's faults ("unjudged" packets).

mod synthetic;

use gossip_plan::node_name;
use gossip_records::record::{FaultCounts, MemberState, RecordBody};
use synthetic::sweep::{BEGIN, END, Sweep, assert_contains, event_start};
use synthetic::{MS, Script, addr};

/// Returns a log of 4 nodes and 10 events, which start every 2 s and take 5 ms. `faults` is the plan's list of faults
/// in TOML, and `more` adds further records.
fn sweep_with_faults(faults: &str, more: impl Fn(&mut Script)) -> Sweep {
    let mut sweep = Sweep::new("", 4, 10, &format!("[[setting]]\nname = \"s\"\nfault = [{faults}]"));
    let counts = FaultCounts {
        partition_dropped: 9,
        sleep_dropped: 9,
        ..FaultCounts::default()
    };
    sweep.add_cluster(
        0,
        |_, _| 5,
        |script| {
            more(script);
            script.record_node(0, 0, END, RecordBody::Faults(counts));
        },
    );
    sweep
}

/// Records that the master orders a fault at a node.
fn order_fault(script: &mut Script, fault: u32, node: u32, at: u64) {
    script.record_master(
        0,
        at,
        RecordBody::FaultOrdered {
            fault,
            text: String::new(),
            target: node_name(node),
        },
    );
}

/// Records that a fault is ordered at node 3, and is in effect there between `from` and `to`.
fn record_fault_period(script: &mut Script, fault: u32, from: u64, to: u64) {
    order_fault(script, fault, 3, from);
    script.record_node(0, 3, from, RecordBody::FaultApplied { fault, active: true });
    script.record_node(0, 3, to, RecordBody::FaultApplied { fault, active: false });
}

/// Records that nodes 0, 1 and 2 see node 3 change to `state`, 100, 200 and 300 ms after `at`.
fn record_state_change(script: &mut Script, state: MemberState, at: u64) {
    for node in 0..3 {
        let what = RecordBody::MemberChanged {
            member: addr(3),
            state,
            incarnation: Some(0),
            from: None,
        };
        script.record_node(0, node, at + u64::from(node + 1) * 100 * MS, what);
    }
}

const PARTITION: &str = "{ partition = { duration = \"3s\" }, nodes = { random = 1 } }";

#[test]
fn a_fault_that_under_half_of_the_events_met_has_a_warning() {
    // The partition begins after the last event, or lasts from the start until just before the second event, or covers
    // half of the events.
    for (from, to, met) in [
        (event_start(9) + 10 * MS, END, 0),
        (BEGIN, event_start(1) - MS, 1),
        (BEGIN, event_start(4) + MS, 5),
    ] {
        let sweep = sweep_with_faults(PARTITION, |script| record_fault_period(script, 0, from, to));
        let (output, report) = sweep.analyse();

        assert_contains(&report, &format!("| yes | node | {met} of 10 events |"));
        assert_contains(&sweep.read_file("tables/faults.csv"), &format!(",yes,node,{met},10,\n"));
        let warning = format!("warning: N = 4 · s: {met} of 10 events met the fault \"partition for 3s of 1 node\"");
        assert_eq!(output.contains(&warning), met < 5, "{output}");
        assert_eq!(
            output.contains(r#""at", "duration" or "repeat", or set "every""#),
            met < 5,
            "{output}"
        );
    }
}

#[test]
fn all_periods_of_a_fault_count_and_faults_in_turn_count_together() {
    let sleep = "{ sleep = { duration = \"3s\" }, nodes = { random = 1 } }";
    let sweep = sweep_with_faults(&[sleep; 2].join(", "), |script| {
        for (fault, event) in [(0, 0), (1, 3), (0, 6)] {
            record_fault_period(script, fault, event_start(event) + MS, event_start(event) + 3_001 * MS);
        }
    });

    let (output, report) = sweep.analyse();
    assert_contains(
        &report,
        "| 1 | 1 | 2 awakenings, longest sleep 3000 ms; 9 datagrams dropped asleep | yes | node | 4 of 10 events",
    );
    assert_contains(
        &report,
        "| 1 | 1 | 1 awakenings, longest sleep 3000 ms; 9 datagrams dropped asleep | yes | node | 2 of 10 events",
    );
    assert!(!output.contains("warning"), "{output}");
}

#[test]
fn each_crash_of_a_node_has_its_own_detection_and_curve() {
    let sweep = sweep_with_faults("{ crash = { restart = \"1s\" }, nodes = { random = 1 } }", |script| {
        // The node is back before anybody notices its first crash.
        for (at, is_noticed) in [(event_start(2) - 50 * MS, false), (event_start(6) - 50 * MS, true)] {
            order_fault(script, 0, 3, at);
            script.record_master(0, at, RecordBody::NodeKilled { name: node_name(3) });
            if is_noticed {
                record_state_change(script, MemberState::Dead, at);
            }
            script.restart(3);
            script.record_master(
                0,
                at + 1_000 * MS,
                RecordBody::NodeAdded { name: node_name(3), addr: addr(3) },
            );
        }
    });

    let (_, report) = sweep.analyse();
    assert_contains(
        &report,
        "| 2 of 2 killed | yes | node | 2 of 10 events, 2 before all nodes knew of it |",
    );
    assert_contains(&report, "1 of 2 crashes were detected");
    // The columns are the run, the size, the setting, the node, the survivors, those that declared it dead, and the
    // milliseconds until the first suspicion, the first declaration and the last one.
    assert_contains(
        &sweep.read_file("tables/crashes.csv"),
        "\n0,4,s,n004,3,0,,,\n0,4,s,n004,3,3,,100,300\n",
    );
    // The columns are the run, the size, the setting, the departure's index and kind, the node, the survivors, the
    // seconds since the departure, and the survivors that know of it by then.
    assert_contains(
        &sweep.read_file("departures.csv"),
        "\n0,4,s,0,crash,n004,3,0.000000000,0\n0,4,s,1,crash,n004,3,0.000000000,0\n",
    );
    assert_contains(&sweep.read_file("plots/crashes-s.svg"), "time since the crash (ms)");
}

#[test]
fn a_leave_has_a_curve_and_is_in_effect_while_its_node_is_away() {
    let sweep = sweep_with_faults("{ leave = {}, nodes = { random = 1 } }", |script| {
        order_fault(script, 0, 3, event_start(2) - 50 * MS);
        record_state_change(script, MemberState::Left, event_start(2) - 50 * MS);
    });

    let (output, report) = sweep.analyse();
    assert_contains(&report, "8 of 10 events, 1 before all nodes knew of it");
    assert_contains(&report, "](plots/leaves-s.svg)");
    assert_contains(
        &sweep.read_file("departures.csv"),
        ",leave,n004,3,0.200000000,2\n0,4,s,0,leave,n004,3,0.300000000,3\n",
    );
    assert!(!output.contains("events met"), "{output}");
}

#[test]
fn the_counters_of_queues_show_that_a_bandwidth_was_limited() {
    let counters = |passed: u64| {
        let counts = [
            ("bandwidth_passed", passed),
            ("bandwidth_dropped", passed / 10),
            ("bandwidth_wait_ns", passed * MS),
        ];
        RecordBody::Counters {
            counts: counts.map(|(name, count)| (name.to_owned(), count)).into(),
        }
    };

    let fault = "{ bandwidth = { rate = \"1Mbit/s\" } }";
    let (output, report) = sweep_with_faults(fault, |script| {
        record_fault_period(script, 0, BEGIN, END);
        script.record_node(0, 3, BEGIN, counters(500));
        script.record_node(0, 3, END, counters(600));
        script.record(0, "network/n002", END, counters(20));
    })
    .analyse();

    assert_contains(
        &report,
        "| 120 datagrams passed a queue, 12 found it full | yes | node | 10 of 10 events |",
    );
    assert_contains(&report, "| 120 | 12 | 1.00 |");
    assert_contains(&report, "the model does not know the fault \"bandwidth 1");
    assert!(!output.contains("warning"), "{output}");

    assert_contains(
        &sweep_with_faults(fault, |script| record_fault_period(script, 0, BEGIN, END))
            .analyse()
            .0,
        "happened (no datagram met a queue)",
    );
}

#[test]
fn an_event_is_not_unfinished_for_a_node_that_was_still_joining() {
    let added = RecordBody::NodeAdded { name: node_name(4), addr: addr(4) };
    let (output, _) =
        sweep_with_faults("", |script| script.record_master(0, event_start(9) - MS, added.clone())).analyse();
    assert!(
        !output.contains("warning") && !output.contains("incomplete"),
        "{output}"
    );
}

#[test]
fn the_master_need_not_wait_for_an_origin_that_has_left_or_a_node_that_leaves_at_the_last_moment() {
    for (node, ms) in [(0, 10), (3, 1_500)] {
        let leave = "{ leave = {}, nodes = { random = 1 } }";
        let mut sweep = sweep_with_faults(leave, |script| order_fault(script, 0, node, event_start(9) + ms * MS));

        let last = sweep
            .script
            .lines
            .iter_mut()
            .rev()
            .find_map(|line| match &mut line.record.what {
                RecordBody::EventCompleted { expected, informed, .. } => Some((expected, informed)),
                _ => None,
            });
        let (expected, informed) = last.expect("an event");
        *expected = 3;
        *informed = 3;

        assert!(!sweep.analyse().0.contains("another number of nodes"));
    }
}

#[test]
fn packets_that_no_fault_judged_are_counted() {
    let sweep = sweep_with_faults(&PARTITION.replace("} }", "}, place = \"network\" }"), |script| {
        record_fault_period(script, 0, BEGIN, END);
        let counts = [("unjudged_packets".to_owned(), 57)].into();
        script.record(0, "network", END, RecordBody::Counters { counts });
    });

    assert_contains(&sweep.analyse().1, "| – | – | 57 |");
}

#[test]
fn a_later_outage_does_not_make_the_events_of_a_stream_faster() {
    let faults = "{ crash = {}, nodes = { random = 1 } }, { sleep = { duration = \"1s\" }, nodes = { random = 1 } }";
    for is_crash in [true, false] {
        let mut sweep = Sweep::new(
            "",
            4,
            1,
            &format!("every = \"2s\"\n[[setting]]\nname = \"s\"\nfault = [{faults}]"),
        );
        let at = event_start(0) + 1_000 * MS;
        let outage = |script: &mut Script| match is_crash {
            true => script.record_master(0, at, RecordBody::NodeKilled { name: node_name(3) }),
            false => record_fault_period(script, 1, at, at + 1_000 * MS),
        };

        sweep.add_cluster(0, |_, node| 10 * u64::from(node), outage);
        assert_contains(&sweep.analyse().0, "reached all 4 nodes in 30.0 ms");
    }
}

#[test]
fn the_result_names_what_a_sleeper_never_got() {
    let fault = "[[setting]]\nname = \"s\"\nfault = [{ sleep = { duration = \"1s\" }, nodes = { random = 1 } }]";
    let mut sweep = Sweep::new("", 4, 1, fault);
    sweep.add_cluster(
        0,
        |_, node| if node == 3 { 9_000 } else { 5 },
        |script| record_fault_period(script, 0, BEGIN, BEGIN + 1_000 * MS),
    );

    sweep.retain(|line| line.node != "n004" || !matches!(line.record.what, RecordBody::EventReceived { .. }));
    assert_contains(&sweep.analyse().0, "nodes that slept never got 1 of their deliveries");
}
