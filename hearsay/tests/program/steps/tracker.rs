//! Tests how an agent tracks the health of an installed component between updates, and how it reads the records that it
//! has stored about updates.

use std::fs;

use hearsay_control::installer::{Phase, Record};
use hearsay_testing::until;

use super::StepHost;
use crate::following::stop_process;

#[test]
fn two_failures_in_a_row_reach_the_server_and_survive_the_agent() {
    let host = StepHost::up();
    let check = "[ -e ill ] || exit 0; echo $HEARSAY_HOST >>failures; echo no answer; exit 1";
    host.install(&host.build_update(1, ["", check, "echo >undone"]));

    fs::write(host.path("root/ill"), "").unwrap();
    let unhealthy = "1 unhealthy health_check.sh exited with code 1: no answer";
    host.wait_for_state(unhealthy);
    assert!(host.read("root/failures").starts_with("h1\nh1\n"));

    stop_process(&host.0, "h1");
    host.0.run_ok(&["demo", "up", "1"]);
    assert_eq!(host.component_state(), unhealthy);

    fs::remove_file(host.path("root/ill")).unwrap();
    host.wait_for_state("1 healthy");
    assert!(!host.path("root/undone").exists());
}

#[test]
fn a_failure_without_rollback_is_unhealthy_at_once() {
    let host = StepHost::up();
    let mut update = host.build_update(1, ["exit 1", "exit 1", ""]);
    update.release.no_rollback = true;

    host.run_step(&update.prepare_step());
    assert_eq!(
        host.run_failing_step(&update.install_step()),
        "installation failed: install_update.sh exited with code 1"
    );
    assert!(host.component_state().starts_with("1 unhealthy"));
}

#[test]
fn a_stored_record_of_a_patch_is_read_whole() {
    let samples = [
        (2, include_str!("../../samples/record-2.json")),
        (3, include_str!("../../samples/record-3.json")),
    ];

    for (format, stored) in samples {
        let record: Record = serde_json::from_str(stored).unwrap();
        assert_eq!(
            (record.format, record.phase, record.release.is_patch()),
            (format, Phase::Installed, true)
        );
        assert_eq!(serde_json::to_string(&record).unwrap(), stored.trim_end());
    }
}

#[test]
fn a_stored_record_is_read_and_a_damaged_one_is_reported() {
    let host = StepHost::up();
    let restart = |record: &str| {
        stop_process(&host.0, "h1");
        fs::create_dir_all(host.path("state")).unwrap();
        // A record's file is named after the ticket, which identifies its update.
        fs::write(host.path("state/0000000000000002.json"), record).unwrap();
        host.0.run_ok(&["demo", "up", "1"]);
    };

    restart(include_str!("../../samples/record-1.json"));
    until("its version", || host.component_state().starts_with("2 "));
    // `previous` has the version that the host had before an update, by the update's ticket.
    assert_eq!(host.facts()["previous"]["0000000000000002"], "1");

    restart("{");
    until("the damage", || {
        host.component_state().starts_with("unknown inconsistent cannot read")
    });
    assert!(
        host.run_failing_step(&host.build_update(3, [""; 3]).prepare_step())
            .ends_with("Repair it, or move it away")
    );
    assert_eq!(host.read("state/0000000000000002.json"), "{");
}
