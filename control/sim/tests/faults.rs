//! Simulates the control server and its hosts under random faults, and checks that jobs, updates and batches keep their
//! guarantees. `hearsay-control-sim control seeds` runs many more of these simulations.

use hearsay_control_sim::{Tally, run, run_batches, run_updates};
use hearsay_testing::size;

#[test]
fn the_promises_hold_among_faults() {
    for seed in 0..size(15, 50) {
        assert_eq!(
            run(seed, None).violation,
            None,
            "hearsay-control-sim control replay {seed}"
        );
    }
}

#[test]
fn updates_end_all_new_or_all_old_among_faults() {
    // The seeds must between them cover each of these outcomes. An update is "widened" if some of its hosts had the
    // release already.
    let kinds = [
        "updates that succeeded",
        "updates that were rolled back",
        "agents restore by themselves",
        "patches that succeeded",
        "widened updates that succeeded",
        "steps stop a member",
        "patches that rebooted hosts",
        "configurations that succeeded",
        "configurations that were rolled back",
    ];
    let seeds_max = 300;

    let mut tally = Tally::default();
    for seed in 0..seeds_max {
        let outcome = run_updates(seed, None);
        assert_eq!(outcome.violation, None, "hearsay-control-sim updates replay {seed}");
        tally.add(&outcome.tally);

        if seed + 1 >= size(30, 50) && kinds.iter().all(|kind| tally.counts.contains_key(kind)) {
            return;
        }
    }
    panic!("one of {kinds:?} is missing:\n{}", tally.report());
}

/// Simulates the updates of one seed. A failure shows the command that replays it.
fn assert_update_seed_passes(seed: u64) {
    let outcome = run_updates(seed, None);
    assert_eq!(outcome.violation, None, "hearsay-control-sim updates replay {seed}");
}

/// In this seed, a host is removed during an unfinished patch and added again. An update is then rolled back on it.
#[test]
fn the_restore_of_an_unfinished_patch_undoes_no_rollback() {
    assert_update_seed_passes(714_567_394_354);
}

/// In this seed, an agent restores a patch by itself while its disk is too full for the server's orders. A forced
/// update follows, and then the patch is rolled back again.
#[test]
fn a_repeated_rollback_of_a_patch_may_leave_a_later_update_in_place() {
    assert_update_seed_passes(79_352);
}

#[test]
fn a_host_keeps_its_turn_between_its_installation_and_its_reboot() {
    // With this seed, an earlier update owes a restore on another host of the service when the installation ends.
    assert_update_seed_passes(7049);
}

#[test]
fn batches_keep_their_promises_among_faults() {
    let mut tally = Tally::default();
    for seed in 0..size(8, 15) {
        let outcome = run_batches(seed, None);
        assert_eq!(outcome.violation, None, "hearsay-control-sim batches replay {seed}");
        tally.add(&outcome.tally);
    }

    // The seeds must between them cover each of these outcomes.
    for kind in [
        "batches that succeeded",
        "batches that failed",
        "batches that were cancelled",
        "items that ran again",
    ] {
        assert!(tally.counts.contains_key(kind), "{kind}:\n{}", tally.report());
    }
}
