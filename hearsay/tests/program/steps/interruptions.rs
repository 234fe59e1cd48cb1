//! Tests steps of an update that are cancelled or killed, or that run out of disk space.

use std::fs;

use hearsay_testing::{need, require, until};
use rustix::process::{Pid, kill_process};

use super::{StepHost, failure_reason, is_alive};
use crate::following::{stop_process, wait_for_output};
use crate::support::Signal;
use crate::tasks::MountGuard;

/// A hook that writes the process id of its step to the file `step` and its own to `hook`, and then waits until the
/// file `go` exists.
const BLOCKING_HOOK: &str =
    "echo $PPID >step; echo $$ >hook; until [ -e go ]; do sleep 0.1; done; echo finished >>trace";

fn kill(pid: &str) {
    kill_process(Pid::from_raw(pid.parse().unwrap()).unwrap(), Signal::KILL).unwrap();
}

#[test]
fn an_installation_defers_restores_and_finishes_its_hook_when_cancelled() {
    let host = StepHost::up();
    let mut update = host.build_update(1, [BLOCKING_HOOK, "", "echo undone >>trace"]);
    // The step would go on checking the new version's health for this long.
    update.release.soak = std::time::Duration::from_secs(600);
    host.run_step(&update.prepare_step());
    let install = host.start_step(&update.install_step());
    host.wait_for_file("root/hook");

    let deferred = wait_for_output(host.start_step(&update.restore_step()));
    assert!(deferred.stdout.contains("h1  CANCELED  put off"), "{deferred:?}");
    assert_eq!(host.component_state(), "");

    // Job 1 was the preparation, and job 2 is the installation.
    host.0.run(&["job", "cancel", "2"]);
    until("the cancellation", || host.0.0.path("demo/h1/orders/2/cancel").exists());
    fs::write(host.path("root/go"), "").unwrap();
    let ended = wait_for_output(install);
    assert!(ended.stdout.contains("h1  CANCELED"), "{ended:?}");
    assert_eq!(host.read("root/trace"), "finished\nundone\n");
}

#[test]
fn the_agent_undoes_a_killed_step() {
    let host = StepHost::up();
    host.install(&host.build_update(1, [""; 3]));
    let update = host.build_update(
        2,
        [
            BLOCKING_HOOK,
            "",
            "echo undoing >>trace; until [ -e on ]; do sleep 0.1; done",
        ],
    );
    host.run_step(&update.prepare_step());

    let install = host.start_step(&update.install_step());
    let hook = host.wait_for_file("root/hook");
    kill(&host.wait_for_file("root/step"));
    assert_eq!(failure_reason(&wait_for_output(install)), "interrupted by signal 9");

    host.wait_for_file("root/trace");
    assert_eq!(host.component_state(), "2 inconsistent its installation did not finish");
    assert!(!is_alive(&hook));

    // The agent has begun a restore by itself. A restore from the server waits for it, and then has nothing left to do.
    let restore = host.start_step(&update.restore_step());
    // Each of the four steps so far was one order to the host, so this restore is order 5. The file `command` in an
    // order's folder identifies its process.
    until("its start", || host.0.0.path("demo/h1/orders/5/command").exists());
    fs::write(host.path("root/on"), "").unwrap();
    assert_eq!(wait_for_output(restore).code, Some(0));
    assert_eq!(
        [
            host.component_state(),
            host.read("root/trace"),
            host.read("root/current/version")
        ],
        ["1 healthy", "undoing\n", "1"]
    );
}

#[test]
fn a_starting_agent_undoes_an_unfinished_record() {
    let host = StepHost::up();
    let update = host.build_update(1, [BLOCKING_HOOK, "", "echo undone $HEARSAY_HOST >>trace"]);
    host.run_step(&update.prepare_step());

    let install = host.start_step(&update.install_step());
    let hook = host.wait_for_file("root/hook");
    stop_process(&host.0, "h1");
    kill(&host.wait_for_file("root/step"));

    host.0.run_ok(&["demo", "up", "1"]);
    wait_for_output(install);

    assert_eq!(host.wait_for_file("root/trace"), "undone h1");
    host.wait_for_state("");
    assert!(!is_alive(&hook));
}

#[test]
fn a_restore_works_on_a_full_disk() {
    if !require(&[need::MOUNTS]) {
        return;
    }

    let host = StepHost::up();
    let disk = host.path("");
    fs::create_dir_all(&disk).unwrap();
    let _disk = MountGuard::tmpfs("1m", &disk);

    host.install(&host.build_update(1, [""; 3]));
    let update = host.build_update(2, ["cat /dev/zero >filler", "", ""]);
    host.run_step(&update.prepare_step());

    assert!(host.run_failing_step(&update.install_step()).contains("No space left"));
    assert_eq!(
        [host.component_state(), host.read("root/current/version")],
        ["1 healthy", "1"]
    );
    // The host's record of an update is named after the update's ticket, which here is the version number.
    assert!(
        host.read("state/0000000000000002.json")
            .contains(r#""phase":"restored""#)
    );
}
