//! Tests timelines on real nodes: faults that end, repeat or affect single links, and crashes with a restart. One test
//! spreads events on the application's traffic alone.

use gossip_records::record::Via;

use super::*;

/// The start of a plan with five nodes, in which n001 starts ten events, one every 300 ms.
const PLAN_HEAD: &str = "name = \"t\"\n[cluster]\nsizes = [5]\n[protocol]\npreset = \"local\"\n\
                    [events]\ncount = 10\nevery = \"300ms\"\nquiet = \"500ms\"\nidle = \"0s\"\norigin = \"n001\"\n";

/// A setting with six faults. The assertions refer to them by their index in this list.
const FAULTS_SETTING: &str = r#"[[setting]]
name = "faults"
fault = [
    { delay = { mean = "5ms" } },
    { loss = { probability = 1, duration = "1s" }, nodes = { named = ["n001"] }, peers = { named = ["n002"] } },
    { sleep = { duration = "100ms" }, nodes = { named = ["n003"] }, repeat = { every = "1s", count = 3 } },
    { crash = { restart = "300ms" }, nodes = { named = ["n004"] }, at = "500ms" },
    { partition = { duration = "200ms", direction = "in" }, nodes = { named = ["n005"] }, at = "1s" },
    { bandwidth = { rate = "1Mbit/s" }, nodes = { share = 0.4 } },
]
"#;

/// Returns the starts (true) and ends (false) of the fault `index` at a node, in order.
fn fault_changes(log: &Log, node: &str, index: u32) -> Vec<bool> {
    let transitions = log
        .lines
        .iter()
        .filter(|line| line.node == node)
        .filter_map(|line| match line.record.what {
            RecordBody::FaultApplied { fault, active } if fault == index => Some(active),
            _ => None,
        });
    transitions.collect()
}

/// Checks that the faults of `FAULTS_SETTING` started and ended as planned, and that all events completed. `prefix`
/// precedes a node's name in the records of its loss and partition: it is `network/` if the reflector injects them, and
/// otherwise empty.
fn assert_timeline(log: &Log, prefix: &str) {
    assert!(support::warnings(log).is_empty(), "{:?}", support::warnings(log));
    assert_eq!(fault_changes(log, &format!("{prefix}n001"), 1), [true, false]);
    assert_eq!(fault_changes(log, "n003", 2), [true, false].repeat(3));
    assert_eq!(fault_changes(log, &format!("{prefix}n005"), 4), [true, false]);

    let n004_lines = || log.lines.iter().filter(|line| line.node == "n004");
    assert_eq!(
        n004_lines()
            .filter(|line| matches!(line.record.what, RecordBody::NodeStarted { .. }))
            .count(),
        2
    );

    let completed = support::master_records(log).into_iter().filter_map(|what| match what {
        RecordBody::EventCompleted { expected, informed, .. } => Some((*expected, *informed)),
        _ => None,
    });
    let completed: Vec<(u32, u32)> = completed.collect();
    assert!(
        completed.iter().all(|(expected, informed)| expected == informed),
        "{completed:?}"
    );
    assert_eq!(
        (completed.len(), completed[0].0, completed[9].0),
        (10, 4, 5),
        "its second life misses the first event"
    );
}

#[test]
fn nodes_carry_out_a_timeline_and_a_restarted_one_keeps_its_faults() {
    // The first argument becomes part of the name that keeps this master apart from others on the machine.
    let fixture = ExperimentFixture::new("tl", &format!("{PLAN_HEAD}{FAULTS_SETTING}"));
    assert_succeeds(&mut fixture.master("local"));
    assert_timeline(&fixture.read_log(), "");
    // The delay starts again when n004 restarts, and ends only once, with the run.
    assert_eq!(fault_changes(&fixture.read_log(), "n004", 0), [true, true, false]);
}

#[test]
fn the_network_carries_out_a_timeline() {
    if !require(&[need::INTERFACES, need::MOUNTS]) {
        return;
    }

    // `judge = "ip"` is the default, and may still be stated.
    let fixture = ExperimentFixture::new("tn", &format!("judge = \"ip\"\n{PLAN_HEAD}{FAULTS_SETTING}"));
    assert_succeeds(fixture.master("netns").args(["--place", "network"]));
    assert_timeline(&fixture.read_log(), "network/");
}

#[test]
fn news_travels_on_requests_and_responses_alone() {
    let traffic = "[traffic]\nrate = 20\nexclusive = true\n[[setting]]\nname = \"a\"\n\
                   [[setting]]\nname = \"b\"\nfault = [{ leave = {}, nodes = { named = [\"n005\"] }, at = \"1s\" }]";
    let fixture = ExperimentFixture::new("tr", &format!("{PLAN_HEAD}{traffic}"));

    assert_succeeds(&mut fixture.master("local"));
    let log = fixture.read_log();
    let cluster_size = 5;
    let event_count = 10;
    assert_complete(&log, &[cluster_size], event_count);

    for line in log.lines.iter().filter(|line| line.run == 0) {
        assert!(
            !matches!(line.record.what, RecordBody::EventReceived { via, .. } if via != Some(Via::Message)),
            "{line:?}"
        );
    }

    assert!(
        log.lines
            .iter()
            .any(|line| line.run == 1 && line.node == "n005" && line.record.what == RecordBody::NodeStopped)
    );
}

#[test]
fn a_session_begins_only_when_the_datagrams_of_the_last_one_have_arrived() {
    // The downtime is far shorter than the latency.
    let churn = "[network]\nlatency = \"80ms\"\n[[setting]]\nname = \"churn\"\n\
                 fault = [{ churn = { session = \"900ms\", downtime = \"1ms\" }, nodes = { named = [\"n004\"] } }]";
    let fixture = ExperimentFixture::new("tc", &format!("{PLAN_HEAD}{churn}"));
    assert_succeeds(&mut fixture.master("local"));

    // The events last for 3.5 s and a little longer.
    let log = fixture.read_log();
    let records = support::master_records(&log);
    let crashes = records
        .iter()
        .filter(|what| matches!(what, RecordBody::NodeKilled { name } if name == "n004"));
    assert!(crashes.count() >= 3);
    assert!(records.contains(&&RecordBody::RunEnded { complete: true }));
}

#[test]
fn real_nodes_warm_up_and_have_the_links_of_their_group() {
    let groups = "warm_up = 2\n[[group]]\nname = \"slow\"\nshare = 0.4\nup = \"1Mbit/s\"\ncounted = false";
    let fixture = ExperimentFixture::new("tg", &format!("{PLAN_HEAD}{groups}"));
    assert_succeeds(&mut fixture.master("local"));

    let mut limited = std::collections::BTreeSet::new();
    let mut started = Vec::new();
    let mut expected_counts = Vec::new();
    for line in fixture.read_log().lines {
        match line.record.what {
            RecordBody::Counters { counts } if counts.contains_key("bandwidth_passed") => limited.extend([line.node]),
            RecordBody::EventStarted { index, .. } => started.push(index),
            RecordBody::EventCompleted { expected, .. } => expected_counts.push(expected),
            _ => {}
        }
    }
    assert_eq!(limited.len(), 2);
    assert_eq!(started[..3], [10, 11, 0]);
    assert_eq!(expected_counts, [3; 10]);
}

#[test]
fn the_idle_connections_reveal_a_kill_but_no_crash_and_cross_no_partition() {
    let faults = r#"[[setting]]
name = "ends"
fault = [
    { partition = { duration = "2s" }, nodes = { named = ["n003"] }, peers = { random = 4 } },
    { crash = {}, nodes = { named = ["n002"] }, at = "1s" },
    { kill = {}, nodes = { named = ["n003"] }, at = "1500ms" },
    { kill = {}, nodes = { named = ["n004"] }, at = "2500ms" },
]"#;
    let fixture = ExperimentFixture::new("tk", &format!("{PLAN_HEAD}{faults}"));
    assert_succeeds(&mut fixture.master("local"));

    let mut detected = 0;
    let mut lost = 0;
    for line in fixture.read_log().lines {
        if let RecordBody::Counters { counts } = line.record.what {
            let count = |name| counts.get(name).copied().unwrap_or(0);
            detected = detected.max(count("kills_detected") + count("kills_reported"));
            lost = lost.max(count("watches_lost"));
        }
    }
    assert_eq!((detected, lost), (1, 1), "only the end of n004 shows");
}
