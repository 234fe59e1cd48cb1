//! Tests the parts of a report that papers on gossip print: reliability, the time of detection, and published results
//! beside the measured ones.

mod synthetic;

use std::fs;

use gossip_plan::{Backend, node_name};
use gossip_records::record::{MemberState, RecordBody};
use synthetic::sweep::{BEGIN, END, Sweep, assert_contains};
use synthetic::{MS, Script, addr};

/// A delay beyond the limit of 1.5 s.
const TOO_LATE: u64 = 1_900;

fn has_file(sweep: &Sweep, name: &str) -> bool {
    sweep.folder.path().join(name).exists()
}

/// Returns the cells of `column` in a table of the report. No cell before it may contain a comma.
fn column(sweep: &Sweep, table: &str, column: &str) -> Vec<String> {
    let text = sweep.read_file(&format!("tables/{table}.csv"));
    let mut rows = text.lines().map(|line| line.split(',').collect::<Vec<&str>>());
    let index = rows
        .next()
        .unwrap()
        .iter()
        .position(|name| *name == column)
        .expect(column);
    rows.map(|row| row[index].to_owned()).collect()
}

/// Records that `victim` is killed as the run begins.
fn kill(script: &mut Script, run: u32, victim: u32) {
    script.record_master(run, BEGIN + MS, RecordBody::NodeKilled { name: node_name(victim) });
}

/// Records that `observer` gives `victim` a new state, `after_ms` after the kill.
fn observe(script: &mut Script, run: u32, [observer, victim]: [u32; 2], state: MemberState, after_ms: u64) {
    let change = RecordBody::MemberChanged {
        member: addr(victim),
        state,
        incarnation: Some(0),
        from: None,
    };
    script.record_node(run, observer, BEGIN + (1 + after_ms) * MS, change);
}

fn counters(counts: &[(&str, u64)]) -> RecordBody {
    let counts = counts.iter().map(|(name, count)| ((*name).to_owned(), *count));
    RecordBody::Counters { counts: counts.collect() }
}

#[test]
fn reliability_is_reported_only_if_an_event_is_unfinished() {
    let mut complete = Sweep::new("", 4, 10, "");
    complete.add_cluster(0, |_, _| 5, |_| {});
    assert!(!complete.analyse().1.contains("Reliability"));

    // Five of ten events miss one of four nodes.
    let mut incomplete = Sweep::new("", 4, 10, "");
    incomplete.add_cluster(
        0,
        |event, node| if event < 5 && node == 3 { TOO_LATE } else { 5 },
        |_| {},
    );

    // The shares 0.75 and 1 have Student's interval 0.875 ± 0.0943, and the tenth root of 0.025 is 0.6915.
    assert_contains(
        &incomplete.analyse().1,
        "| 4 | no faults | 87.5 % | 54.0–97.9 % | 50.0 % | 18.7–81.3 % | 5 of 10 | 1 |",
    );
    assert_eq!(column(&incomplete, "reliability", "reached_percent"), ["87.5"]);
}

#[test]
fn a_sweep_of_two_keys_without_a_finished_event_draws_reliability_and_no_empty_axes() {
    let keys = "[sweep]\npayload_bytes = [10, 900]\nfanout = [1, 2]";
    let mut sweep = Sweep::new("", 4, 2, keys);
    for run in 0..4 {
        sweep.add_cluster(run, |_, _| TOO_LATE, |_| {});
    }

    let (output, report) = sweep.analyse();
    assert_contains(&output, "incomplete for 8 of 8 events, under 4 of 4 settings.");
    assert_contains(&output, "warning: In 4 of 4 runs, only 8 of 32 deliveries were in time");
    assert_eq!(output.matches("warning:").count(), 1, "{output}");
    assert_contains(&report, "10 or 900 bytes each");

    let figure = sweep.read_file("plots/nodes-reached.svg");
    for text in ["payload_bytes (bytes, log scale)", "\nfanout 1\n", "\nfanout 2\n"] {
        assert_contains(&figure, text);
    }
    for empty in ["sweep-time", "time-against-n"] {
        assert!(!has_file(&sweep, &format!("plots/{empty}.svg")), "{empty}");
    }
}

#[test]
fn the_threshold_formula_is_computed_for_each_swept_value() {
    let rest = "[sweep]\nfanout = [1, 6]\n[[published]]\nsource = '=A <b>'\nmeasure = 'complete_events'\n\
                formula = 'fanout_threshold'\nnote = 'A limit.'";
    let mut sweep = Sweep::new("", 4, 10, rest);
    for run in 0..2 {
        sweep.add_cluster(run, |event, _| if event < 5 { TOO_LATE } else { 5 }, |_| {});
    }
    // The late deliveries are removed, so that the nodes never receive these events.
    sweep.retain(|line| {
        let is_receipt = matches!(line.record.what, RecordBody::EventReceived { .. });
        !is_receipt || line.record.at_ns > synthetic::sweep::event_start(5) + MS
    });

    // At four nodes the formula gives exp(−4 / e) = 0.2296 and exp(−4 / e⁶) = 0.9901.
    let (output, report) = sweep.analyse();
    assert_contains(&output, "4 fanout 1 23.0 % 50.0 % 18.7–81.3 % +27.0 points yes\n");
    assert_contains(&output, "4 fanout 6 99.0 % 50.0 % 18.7–81.3 % −49.0 points NO\n");
    assert_contains(&output, "c = fanout − ln N");
    assert_contains(
        &output,
        "in 1 of 2 rows, and outside it in 1. With fewer than 3 clusters,",
    );
    assert_contains(&output, "may be too narrow. A limit.");
    assert!(!output.contains("warning"), "{output}");

    assert_eq!(report.matches("plots/complete-events.svg").count(), 1);
    assert_contains(&sweep.read_file("plots/complete-events.svg"), "\npublished\n");
    assert_eq!(column(&sweep, "published", "source"), ["'=A <b>"; 2]);
    assert!(!sweep.read_file("report.html").contains("<b>"));
}

#[test]
fn detection_is_the_mean_over_clusters_and_counts_the_crashes_that_not_all_noticed() {
    let rest = "[[published]]\nsource = 'SWIM'\nmeasure = 'first_detection'\nvalue = 1.58\n\
                [[published]]\nsource = 'SWIM'\nmeasure = 'idle_datagrams'\nvalue = 2";
    let mut sweep = Sweep::new("repeat = 3", 3, 1, rest);
    for run in 0..3 {
        let crash = |script: &mut Script| {
            kill(script, run, 2);
            observe(script, run, [0, 2], MemberState::Suspect, 1_000 * (1 + u64::from(run)));
            observe(script, run, [0, 2], MemberState::Dead, 5_000);
            if run > 0 {
                observe(script, run, [1, 2], MemberState::Dead, 5_000 + 1_000 * u64::from(run));
            }
        };
        sweep.add_cluster(run, |_, _| 5, crash);
    }

    // The suspicions after 1, 2 and 3 s have the interval 2 ± 4.303 / √3.
    let (output, report) = sweep.analyse();
    assert_contains(
        &report,
        "| 3 | no faults | 3 | 3 | 2.00 | 0–4.48 | 5.00 | 5.00–5.00 | – | 2 |",
    );
    assert_contains(
        &output,
        "1.58. Source: SWIM. The published value lies in our 95 % interval.",
    );
    assert_contains(
        &output,
        "2.00. Source: SWIM. The published value lies outside our 95 % interval.",
    );
    assert_eq!(column(&sweep, "published", "measured"), ["2", "3"]);

    for figure in ["detection-first-suspicion", "idle-datagrams"] {
        assert_contains(&sweep.read_file(&format!("plots/{figure}.svg")), "\npublished\n");
    }
}

#[test]
fn a_node_that_crashes_later_can_be_the_first_to_suspect() {
    let mut sweep = Sweep::new("", 3, 1, "");
    let crashes = |script: &mut Script| {
        kill(script, 0, 2);
        observe(script, 0, [1, 2], MemberState::Suspect, 1_000);
        observe(script, 0, [0, 2], MemberState::Suspect, 3_000);
        script.record_master(0, BEGIN + 10_000 * MS, RecordBody::NodeKilled { name: node_name(1) });
        observe(script, 0, [0, 1], MemberState::Suspect, 12_000);
    };
    sweep.add_cluster(0, |_, _| 5, crashes);

    sweep.analyse();
    assert_eq!(column(&sweep, "detection", "first_suspicion_s"), ["1.5005"]);
    assert_eq!(column(&sweep, "detection", "first_suspicion_crashes"), ["2"]);
}

#[test]
fn many_crashes_are_listed_only_in_their_file() {
    let mut sweep = Sweep::new("", 12, 1, "");
    sweep.add_cluster(0, |_, _| 5, |script| (1..12).for_each(|victim| kill(script, 0, victim)));

    let (_, report) = sweep.analyse();
    assert_contains(&report, "each of the 11 crashes.\n\n[tables/crashes.csv]");
    assert_eq!(column(&sweep, "crashes", "node").len(), 11);
}

#[test]
fn redundancy_counts_one_type_of_message_from_the_first_event_on() {
    let rest = "[[published]]\nsource = 'P'\nmeasure = 'redundancy'\nmessages = 'gossip'\nvalue = 0\n\
                [[published]]\nsource = 'P'\nmeasure = 'redundancy'\nmessages = 'gosip'\nvalue = 0";
    let mut sweep = Sweep::new("program = ['./node']", 4, 2, rest);
    let messages = |script: &mut Script| {
        script.record_node(0, 0, BEGIN, counters(&[("sent/gossip", 100)]));
        script.record_node(0, 0, END, counters(&[("sent/gossip", 105), ("sent/<i>", 2)]));
        script.record_node(0, 1, END, counters(&[("sent/gossip", 4)]));
    };
    sweep.add_cluster(0, |_, _| 5, messages);

    // Each event took 4.5 messages to reach 4 nodes, and 4.5 / 3 − 1 is 0.5.
    let (output, report) = sweep.analyse();
    assert_eq!(column(&sweep, "published", "measured"), ["0.5", ""]);
    assert_contains(
        &output,
        "There is no interval to compare it with: that needs 3 clusters",
    );
    assert_contains(
        &output,
        "no program spread an event with messages of the type \"gosip\"",
    );

    assert_contains(&report, "| 4 | no faults | &lt;i&gt; | 2 | 1.00 | 0.250 |");
    assert_eq!(
        column(&sweep, "message-types", "messages_per_event_and_node"),
        ["0.25", "1.125"]
    );
}

#[test]
fn types_of_messages_that_differ_only_in_punctuation_have_a_figure_each() {
    let published =
        |messages| format!("[[published]]\nsource = 'P'\nmeasure = 'redundancy'\nmessages = '{messages}'\nvalue = 0\n");
    let mut sweep = Sweep::new("program = ['./node']", 4, 2, &(published("a_b") + &published("a-b")));
    let messages = |script: &mut Script| {
        script.record_node(0, 0, END, counters(&[("sent/a_b", 6), ("sent/a-b", 12)]));
    };
    sweep.add_cluster(0, |_, _| 5, messages);

    sweep.analyse();
    for figure in ["plots/redundancy-a-b.svg", "plots/redundancy_2-a-b.svg"] {
        assert!(has_file(&sweep, figure), "{figure}");
    }
}

#[test]
fn simulated_fanouts_stand_beside_the_measured_times_and_a_broken_file_is_a_warning() {
    let mut sweep = Sweep::new("", 4, 1, "");
    sweep.backend = Backend::Docker;
    sweep.add_cluster(0, |_, _| 5, |_| {});

    let file = sweep.folder.path().join("simulated-fanouts.csv");
    let rows = "2,4096,2,1,700\n2,4096,2,2,800\n2,4096,2,3,900\ngrowing,4096,5,1,400\n";
    fs::write(&file, format!("fanout,size,calls,cluster,all_know_ms\n{rows}")).unwrap();

    let (output, report) = sweep.analyse();
    assert_contains(
        &output,
        "4096 nodes in 800 ms with the fan-out 2, 400 ms with the growing one (5 calls).",
    );
    assert_contains(&report, "| 2 | 4096 | 2 | 800 | 552–1048 | 3 |");
    assert_contains(&sweep.read_file("plots/fanouts.svg"), "s containers\n");

    fs::write(&file, "fanout,size,calls,cluster,all_know_ms\n2,many,2,1,700\n").unwrap();
    assert_contains(&sweep.analyse().0, "simulated-fanouts.csv:2: size = \"many\"");
    assert!(!has_file(&sweep, "plots/fanouts.svg"));
}
