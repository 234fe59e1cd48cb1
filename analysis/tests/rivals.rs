//! Tests the reports of experiments that compare alternatives: programs other than Hearsay as nodes, settings with
//! their own protocol configuration, and sweeps over the values of one parameter.

mod synthetic;

use std::fs;

use event_log::manifest::NodeProgram;
use event_log::plan::Backend;
use event_log::record::{FaultCounts, RecordBody};
use synthetic::sweep::{BEGIN, END, Sweep, has, run};

/// Words that a report uses only when it describes Hearsay.
const OURS: [&str; 8] = [
    "strategy",
    "Eager",
    "Theory",
    "prediction",
    "hops",
    "Failure detection",
    "saw each other",
    "Can gossip",
];

/// Asserts that the HTML report has none of the words in `OURS`, and no simulated times.
#[track_caller]
fn lacks_ours(sweep: &Sweep) {
    let page = sweep.file("report.html");
    let found: Vec<&str> = OURS.into_iter().filter(|word| page.contains(word)).collect();
    assert!(found.is_empty() && !page.contains("simulated, ms"), "{found:?}");
}

/// Writes `simulated.csv` with three simulated clusters for each setting, from which the report computes its band of
/// expected times.
fn add_band(sweep: &Sweep, settings: &[&str]) {
    let rows = settings
        .iter()
        .flat_map(|name| (0..3).map(move |cluster| format!("4,{name},{cluster},4,{}\n", 4 + cluster)));
    let text = format!("size,setting,cluster,informed,ms\n{}", rows.collect::<String>());
    fs::write(sweep.folder.path().join("simulated.csv"), text).expect("written");
}

#[test]
fn a_foreign_node_is_named_with_its_hash_and_gets_none_of_our_models() {
    let mut sweep = Sweep::new("", 4, 3, "");
    let program = sweep.folder.path().join("mine.py");
    fs::write(&program, "").expect("written");
    sweep.node_program = NodeProgram::of(&program).ok();
    sweep.backend = Backend::Local;
    sweep.cluster(0, |_, _| 5, |_| {});
    add_band(&sweep, &["no faults"]);

    let (output, report) = sweep.analyse();
    has(&output, "With mine.py, the median event reached all 4 nodes in 5.00 ms");
    // This is the start of the SHA-256 of an empty file.
    has(&report, "| program SHA-256 | e3b0c442");
    lacks_ours(&sweep);

    let (code, output) = run(&[
        "goodness".as_ref(),
        &sweep.write(),
        "--out".as_ref(),
        sweep.folder.path(),
    ]);
    assert!(code == 1 && output.contains("has the program mine.py"), "{output}");
}

#[test]
fn a_program_that_loses_a_few_events_is_incomplete_in_the_headline() {
    let mut sweep = Sweep::new("program = [\"python3\", \"<node>.py\"]\ntopology = \"line\"", 4, 10, "");
    sweep.cluster(0, |event, _| if event < 2 { 1_900 } else { 60 }, |_| {});

    let (output, _) = sweep.analyse();
    has(
        &output,
        "With python3 <node>.py, topology line, the median event reached all 4 nodes in 60.0 ms",
    );
    has(
        &output,
        "deliveries were in time. The spread was incomplete for 2 of 10 events.\n",
    );
    assert!(!sweep.file("report.html").contains("<node>"));
    lacks_ours(&sweep);
}

#[test]
fn programs_stand_beside_hearsay_with_their_cost() {
    let settings = "[[setting]]\nname = \"ours\"\nprotocol = { strategy = \"push\", fanout = 2 }\n\
                    [[setting]]\nname = \"flood\"\nprogram = [\"flood\"]";
    let mut sweep = Sweep::new("", 4, 4, settings);
    sweep.backend = Backend::Local;
    sweep.cluster(0, |_, _| 5, |_| {});

    let sent = |count: u64| RecordBody::Counters {
        counts: [("messages_sent".to_owned(), count)].into(),
    };
    sweep.cluster(
        1,
        |_, _| 20,
        |script| {
            script.node(1, 0, BEGIN, sent(7));
            script.node(1, 0, END, sent(55));
        },
    );
    add_band(&sweep, &["ours", "flood"]);

    let (output, report) = sweep.analyse();
    has(
        &output,
        "Under \"ours\" the median event reached all 4 nodes in 5.00 ms (slowest: 5.00 ms); under \"flood\" (flood, ",
    );
    has(
        &output,
        "4 flood 20.0 20.0 – – 1 4 100 % 0 – 10.0 500 50.0 12.0 flood, topology total\n",
    );
    has(&report, "| 4 | ours | 5.00 | 5.00 | 4.05–5.95 | within |");
    has(
        &report,
        "Rings: push with random phases simulated node by node, no fitted parameter: fan-out 2,",
    );
    has(&report, "protocol: fanout = 2");
    assert!(!report.contains("Eager"), "no setting has the plan's protocol");

    let figure = sweep.file("plots/informed.svg");
    assert!(figure.contains("\nours\n") && figure.contains("\nflood\n"));
    for file in ["tables/suspicions.csv", "tables/paths.csv", "tables/theory.csv"] {
        let text = sweep.file(file);
        assert!(text.contains(",ours,") && !text.contains("flood"), "{text}");
    }
    has(&sweep.file("tables/messages.csv"), "\n1,4,flood,48,0,12,0,\n");
}

#[test]
fn a_sweep_plots_time_and_cost_against_its_values() {
    let mut sweep = Sweep::new("", 4, 3, "[sweep]\ngossip_interval = [\"50ms\", \"100ms\", \"2s\"]");
    for (run, ms) in [(0, 40), (1, 90), (2, 1_900)] {
        sweep.cluster(run, |_, _| ms, |_| {});
    }

    let (output, report) = sweep.analyse();
    has(
        &output,
        "Under \"gossip_interval 50ms\" the median event reached all 4 nodes in 40.0 ms",
    );
    has(&output, "incomplete for 3 of 3 events under \"gossip_interval 2s\".");

    let positions = [
        "sweep-time",
        "sweep-datagrams",
        "sweep-bytes",
        "sweep.csv",
        "informed.svg",
    ]
    .map(|part| report.find(part));
    assert!(positions[0].is_some() && positions.is_sorted(), "{positions:?}");

    has(&sweep.file("plots/sweep-time.svg"), "gossip_interval (ms, log scale)");
    let table = sweep.file("tables/sweep.csv");
    has(
        &table,
        "size,setting,series,key,value,number,unit,all_know_ms,low_ms,high_ms,unfinished,events,datagrams_per_s,",
    );
    has(&table, ",gossip_interval,100ms,100,ms,90,,,0,3,10,500\n");
    has(&table, ",gossip_interval,2s,2000,ms,inf,,,3,3,10,500\n");
    has(&report, "interval 2000 ms");
}

#[test]
fn a_loss_at_the_senders_does_not_make_a_protocol_seem_cheaper() {
    let mut sweep = Sweep::new("", 4, 3, "[sweep]\nloss = [0.5]");
    let counts = FaultCounts {
        loss_trials: 1_600,
        loss_expected: 800.0,
        loss_dropped: 800,
        ..FaultCounts::default()
    };
    sweep.cluster(0, |_, _| 5, |script| script.node(0, 0, END, RecordBody::Faults(counts)));
    sweep.analyse();
    // The 800 datagrams that were lost before they left count as sent, which doubles the 10 per node and second.
    has(&sweep.file("tables/sweep.csv"), ",loss,50 %,50,%,5,,,0,3,20,1000\n");
}
