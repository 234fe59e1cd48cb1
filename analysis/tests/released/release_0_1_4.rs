//! The reports of results of release 0.1.4 show what schema 1.6 added to their manifests.

use std::fs::read_to_string;

use super::PROGRAM;
use super::released::{assert_contains, run, unpack};

/// Analyses a stored result, and asserts that its report contains each of the texts.
#[track_caller]
fn assert_reported(result: &str, texts: &[&str]) {
    let copy = unpack("76bf420/lab");
    run(PROGRAM, &copy, &format!("results/{result} --out new"), 0);

    let report = read_to_string(copy.path().join("new/report.md")).unwrap();
    for text in texts {
        assert_contains(&report, text);
    }
}

/// A manifest stores a pause as a sleep, and an exponential delay as a fixed one. Only its extensions tell them apart.
#[test]
fn a_simulated_result_has_its_faults_its_network_and_both_keys_of_its_sweep() {
    let texts = [
        "| pause 600ms at n002 after 900ms | 1 | 1 | pauses: 1 began and 1 ended",
        "| exponential delay 8ms at all nodes | 4 | 4 | 77 datagrams were delayed",
        "| network | latency by 3 regions |",
        r"pause, payload\_bytes 200, fanout 2",
        r#"Published for the share of nodes reached under "pause": 100 %. Source: A made-up paper."#,
    ];
    assert_reported("sim", &texts);
}

#[test]
fn a_result_of_real_nodes_has_its_faults_its_network_and_its_program() {
    let texts = [
        "| pause 300ms at n002 after 100ms | 1 | 1 | pauses: 1 began and 1 ended",
        "| exponential delay 5ms at all nodes | 3 | 3 | 47 datagrams were delayed",
        "| network | latency 5ms |",
        "python3 eager.py, topology tree3",
    ];
    assert_reported("local", &texts);
}

#[test]
fn a_result_of_a_clocked_program_has_its_topologies() {
    let texts = [
        "topology tree3",
        "topology tree4",
        "topology random 2 (seed 3)",
        "edges.csv: 5 nodes and 5 edges, 5 with a delay (median 7.00ms), 5 with a loss (at most 5 %)",
        r#"Published for the redundancy of the messages "gossip" under "random": 0.500."#,
    ];
    assert_reported("clocked", &texts);
}

#[test]
fn a_sweep_over_a_program_has_its_arguments_and_its_published_formula() {
    let texts = [
        "crashed 20 %, fanout 4",
        "python3 eager.py --fanout 3",
        "exp(−exp(−c)) with c = fanout − ln N",
    ];
    assert_reported("threshold", &texts);
}
