//! Tests how the simulator handles repetitions, idle times, bursts of loss and `network.time_per_byte`.

use std::collections::BTreeSet;

use gossip_records::read::Log;
use gossip_records::record::{Line, RecordBody};

use crate::Workdir;

/// Runs a plan, which gets its name here, verifies the result, and returns its log.
fn simulate(plan: &str) -> Log {
    let workdir = Workdir::with_plan(&format!("name = 'p'\n{plan}"));
    workdir.run("run p.toml --out .", 0);
    workdir.run("verify latest", 0);
    workdir.log("latest")
}

/// Returns the index of the first record that satisfies `is_wanted`. Panics if there is none.
fn first_position(log: &Log, is_wanted: fn(&RecordBody) -> bool) -> usize {
    log.lines.iter().position(|line| is_wanted(&line.record.what)).unwrap()
}

/// Returns the time and the bytes sent of each traffic record of the first node.
fn first_node_traffic(lines: &[Line]) -> Vec<(u64, u64)> {
    let bytes_sent_at = |line: &Line| match line.record.what {
        RecordBody::Traffic { bytes_sent, .. } if line.node == "n001" => Some((line.record.at_ns, bytes_sent)),
        _ => None,
    };
    lines.iter().filter_map(bytes_sent_at).collect()
}

#[test]
fn idle_traffic_is_measured_after_the_news_of_the_joins() {
    let plan = "cluster.sizes = [32]\nprotocol = { strategy = 'push-pull', fanout = 1 }\nevents.count = 1\n";
    let log = simulate(plan);

    let converged = first_position(&log, |what| matches!(what, RecordBody::Converged { .. }));
    let started = first_position(&log, |what| matches!(what, RecordBody::RunStarted { .. }));
    let between = &log.lines[converged + 1..started];
    let traffic_records = between
        .iter()
        .filter(|line| matches!(line.record.what, RecordBody::Traffic { .. }))
        .count();
    assert_eq!(traffic_records, 32);

    let [(first_ns, first), (second_ns, second), _] = first_node_traffic(&log.lines)[..] else {
        panic!("three counts")
    };
    assert!(first_ns > log.lines[converged].record.at_ns);
    assert_eq!(
        (second_ns - first_ns, second_ns),
        (5_000_000_000, log.lines[started].record.at_ns)
    );
    // In the five idle seconds, the node sends five pings and about as many answers, which carry no membership updates.
    assert!((50..500).contains(&(second - first)), "{} bytes", second - first);

    assert_eq!(
        first_node_traffic(&simulate(&format!("{plan}events.idle = '0s'")).lines).len(),
        2
    );
}

#[test]
fn news_that_does_not_end_in_time_gives_a_warning() {
    let log =
        simulate("cluster = { sizes = [4], convergence_limit = '10s' }\nprotocol.preset = 'lab'\nevents.count = 1");
    // `first_position` panics if the log has no such warning.
    first_position(
        &log,
        |what| matches!(what, RecordBody::Warning { text } if text.contains("still spread news")),
    );
}

#[test]
fn repetitions_differ_and_settings_keep_to_their_sizes() {
    let plan = "cluster.sizes = [4, 6]\nevents.count = 1\nsetting = [{ name = 'a' }, { name = 'b', sizes = [6] }]\n";
    let log = simulate(&format!("repeat = 2\n{plan}"));

    let mut keys = Vec::new();
    let mut events = BTreeSet::new();
    for line in &log.lines {
        match &line.record.what {
            RecordBody::RunStarted { key, .. } => keys.push(format!("{}:{}{}", line.run, key.size, key.setting)),
            RecordBody::EventStarted { event, .. } => {
                events.insert(event);
            }
            _ => {}
        }
    }

    // The two settings at six nodes have the same event.
    assert_eq!(
        (keys.join(" ").as_str(), events.len()),
        ("0:4a 1:6a 2:6b 3:4a 4:6a 5:6b", 4)
    );
    assert!(
        log.lines.starts_with(&simulate(plan).lines),
        "the first repetition is the plan without `repeat`"
    );
}

/// Returns the times of all receipts of events, in nanoseconds.
fn receipt_times(log: &Log) -> Vec<u64> {
    let is_receipt = |line: &&Line| matches!(line.record.what, RecordBody::EventReceived { .. });
    log.lines
        .iter()
        .filter(is_receipt)
        .map(|line| line.record.at_ns)
        .collect()
}

#[test]
fn the_place_changes_nothing_and_bursts_lengthen_the_outages() {
    let with_fault = |fault: &str| {
        let plan = "cluster = { sizes = [2], start = 'preloaded' }\nevents = { count = 400, every = '100ms' }";
        simulate(&format!("{plan}\n[[setting]]\nname = 'a'\n[[setting.fault]]\n{fault}"))
    };
    let longest_gap = |log: &Log| {
        receipt_times(log)
            .windows(2)
            .map(|pair| pair[1] - pair[0])
            .max()
            .unwrap()
    };

    let plain = with_fault("loss.probability = 0.3");
    assert_eq!(
        receipt_times(&plain),
        receipt_times(&with_fault("loss.probability = 0.3\nplace = 'network'"))
    );
    assert!(longest_gap(&with_fault("loss = { probability = 0.3, burst = 30 }")) > 2 * longest_gap(&plain));
}

#[test]
fn each_byte_adds_its_time() {
    let one_way = |payload: u32| {
        let log = simulate(&format!(
            "cluster.sizes = [2]\nnetwork.time_per_byte = '1us'\nevents = {{ count = 1, payload_bytes = {payload} }}"
        ));
        let started = first_position(&log, |what| matches!(what, RecordBody::EventStarted { .. }));
        receipt_times(&log)[0] - log.lines[started].record.at_ns
    };

    assert_eq!(one_way(700) - one_way(300), 400_000);
}
