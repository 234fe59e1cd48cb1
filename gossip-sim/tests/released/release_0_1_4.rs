//! Fixed seeds give exactly the records and gate figures of release 0.1.4, and its recordings are replayed.

use std::fs;

use test_support::{need, require};

use super::PROGRAM;
use super::released::{assert_contains, run, unpack};

const LAB: &str = "76bf420/lab";

/// Reruns a stored result, and asserts that both the stored and the new records have this SHA-256.
#[track_caller]
fn assert_same_records(arguments: &str, hash: &str) {
    let screen = run(PROGRAM, unpack(LAB), &format!("rerun {arguments}"), 0);
    assert_contains(&screen, &format!("the same: {hash}"));
}

#[test]
fn a_sweep_of_two_keys_with_a_pause_and_an_exponential_delay_gives_the_same_records() {
    assert_same_records(
        "results/sim",
        "a13897ef417a9444b206926786f281ecc32fe2adfd0832585355531851382eaa",
    );
}

#[test]
fn loss_and_a_restart_give_the_same_records() {
    assert_same_records(
        "results/retired",
        "5f2f746eb1e45006637b4d678e7681390f8cf8b0d5c9e8f2b29e219409d7c7f8",
    );
}

#[test]
fn a_clocked_program_gives_the_same_records_on_each_topology() {
    if !require(&[need::PYTHON]) {
        return;
    }

    assert_same_records(
        "results/clocked --programs programs",
        "bac337e3cea6c04c3ad3b9b6f59f69722565ccb7a8ff79a8f8f77032d0e1bcf4",
    );
}

#[test]
fn a_sweep_over_the_argument_of_a_program_gives_the_same_records() {
    if !require(&[need::PYTHON]) {
        return;
    }

    assert_same_records(
        "results/threshold --programs programs",
        "338dcc88dd9126cda6ed24ac1cc6008229726c5aa92b8e64234528ff4977b8a6",
    );
}

#[test]
fn each_plan_file_matches_its_manifest_despite_retired_keys_and_absent_graphs() {
    let copy = unpack(LAB);
    for result in ["clocked", "local", "retired", "sim", "threshold"] {
        let screen = run(PROGRAM, &copy, &format!("verify results/{result}"), 0);
        assert_contains(&screen, "schema 1.6");
        assert_contains(&screen, " records, 0 unknown");
        assert_contains(&screen, "plan.toml is the plan of the manifest");
    }
}

#[test]
fn the_gate_measures_the_stored_figures() {
    let copy = unpack(LAB);
    run(PROGRAM, &copy, "gate gate/gate.toml", 0);

    run(PROGRAM, &copy, "gate gate/gate.toml --store --table new.csv", 0);
    let read = |name: &str| fs::read_to_string(copy.path().join(name)).unwrap();
    assert_eq!(read("new.csv"), read("gate/gate.csv"));
}

#[test]
fn recordings_replay_a_join_an_event_and_a_crash() {
    let copy = unpack(LAB);
    for name in ["plain.rec", "sealed.rec"] {
        let inputs = format!("inputs node/{name} --keyring node/keys");

        let trace = run(PROGRAM, &copy, &format!("{inputs} --trace"), 0);
        assert_contains(&trace, "equal outputs; the agent ended regularly");
        assert_contains(&trace, r"\x06deployv1");

        let members = run(PROGRAM, &copy, &format!("{inputs} --members 10s"), 0);
        assert_contains(&members, "alive 127.76.42.1:26741 i0");
        assert_contains(&members, "dead 127.76.42.3:26741 i0");
    }
}
