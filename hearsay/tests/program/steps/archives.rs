//! Tests updates that come as an archive, and the hooks in it.
//!
//! Paths are relative to the folder of the installed software `web`. In it, the hooks run in `root`, `releases` holds
//! the stored versions, and `state` holds the agent's own files.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use hearsay_testing::until;
use serde_json::json;

use super::{StepHost, is_alive};

/// A hook that appends a line to the file `trace`: its own name, the host, the new and the previous version from its
/// variables, the version in the previous folder, and the version to which the link `current` points.
const TRACE_HOOK: &str = r#"echo "$(basename "$0") $HEARSAY_HOST $HEARSAY_VERSION $HEARSAY_PREVIOUS_VERSION" \
    $(cat "${HEARSAY_PREVIOUS:-none}/version" 2>/dev/null) "at $(cat current/version 2>/dev/null)" >>trace"#;

#[test]
fn a_version_that_fails_its_check_is_undone_at_once() {
    let host = StepHost::up();
    assert_eq!(
        (&host.facts()["steps"], &host.facts()["components"]),
        // `steps` is the version of the update steps that the agent can run.
        (&json!(1), &json!([]))
    );

    let first = host.build_update(1, [&format!("{TRACE_HOOK}; echo loud"), "echo quiet", TRACE_HOOK]);
    let log = host.install(&first);
    assert!(log.contains("h1  loud\n") && !log.contains("quiet"), "{log}");
    assert_eq!(host.component_state(), "1 healthy");

    let second = host.build_update(2, [TRACE_HOOK, "echo first; echo no database >&2; exit 3", TRACE_HOOK]);
    host.run_step(&second.prepare_step());
    let reason = host.run_failing_step(&second.install_step());
    assert_eq!(
        reason,
        "health check failed: health_check.sh exited with code 3: no database"
    );
    assert_eq!(
        (host.component_state(), &host.facts()["previous"]),
        // The key is the ticket that identifies the second update, and the value is the version before it.
        ("1 healthy".to_owned(), &json!({ "0000000000000002": "1" }))
    );

    assert!(host.run_step(&second.restore_step()).contains("restored web 1"));

    assert!(host.run_step(&first.restore_step()).contains("removed web"));
    let trace = "install_update.sh h1 1  at 1\ninstall_update.sh h1 2 1 1 at 2\nrollback.sh h1 2 1 1 at 1\n\
                 rollback.sh h1 1  at \n";
    assert_eq!(
        (host.read("root/trace"), host.component_state()),
        (trace.to_owned(), String::new())
    );

    let mode = |name| fs::metadata(host.path(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!(
        ["", "root", "releases", "state"].map(mode),
        [0o755, 0o755, 0o755, 0o700]
    );
}

#[test]
fn a_rollback_fails_if_the_old_version_is_no_longer_healthy() {
    let host = StepHost::up();
    host.install(&host.build_update(1, ["", "[ ! -e broken ]", ""]));
    let second = host.build_update(2, ["touch broken", "", ""]);
    host.install(&second);

    let reason = host.run_failing_step(&second.restore_step());
    assert!(reason.starts_with("the old version fails its health check"), "{reason}");
}

#[test]
fn only_the_last_releases_stay_and_an_installed_one_is_only_checked() {
    let host = StepHost::up();
    let mut updates = [1, 2, 3, 4].map(|version| host.build_update(version, ["echo $HEARSAY_VERSION >>trace", "", ""]));
    for update in &updates {
        host.install(update);
    }
    let release_count = || fs::read_dir(host.path("releases")).unwrap().count();
    assert_eq!(release_count(), 4, "nothing is deleted before all hosts have installed");
    host.run_step(&updates[3].verify_step());
    assert_eq!(release_count(), 3);

    // A new ticket makes this a further update to the version that is already installed.
    updates[3].ticket = 5.into();
    let log = host.install(&updates[3]);
    assert!(
        log.contains("stored already") && log.contains("installed already"),
        "{log}"
    );
    assert_eq!(host.read("root/trace"), "1\n2\n3\n4\n");
}

#[test]
fn prepare_explains_hooks_that_could_not_run() {
    let host = StepHost::up();
    // This writes the folder `web-1` with three empty hooks.
    let hook = host.write_version(1, [""; 3]).join("rollback.sh");
    let refusal = |arguments: &[&str]| host.run_failing_step(&host.pack_update(1, arguments).prepare_step());

    assert!(refusal(&["--exclude=rollback.sh", "-C", "web-1", "."]).starts_with("the archive has no rollback.sh"));
    for (text, mode, expected) in [
        ("#!/bin/sh\n", 0o644, "chmod +x"),
        ("#!/bin/sh\r\n", 0o755, "CRLF"),
        ("\u{feff}#!/bin/sh\n", 0o755, "byte order mark"),
        ("#!/no/such/shell\n", 0o755, "needs /no/such/shell"),
    ] {
        fs::write(&hook, text).unwrap();
        fs::set_permissions(&hook, Permissions::from_mode(mode)).unwrap();
        let reason = refusal(&["-C", "web-1", "."]);
        assert!(
            reason.starts_with("rollback.sh ") && reason.contains(expected),
            "{reason}"
        );
    }
    assert_eq!(fs::read_dir(host.path("releases")).unwrap().count(), 0);

    fs::write(&hook, "echo without a first line\n").unwrap();
    let update = host.pack_update(1, &["-C", "web-1", "."]);
    host.install(&update);
    assert!(host.run_step(&update.restore_step()).contains("without a first line"));

    fs::write(hook.with_file_name("health_check.sh"), "#!/no/such/shell\n").unwrap();
    let update = host.pack_update(2, &["-C", "web-1", "."]);
    host.run_step(&update.prepare_step());
    assert!(
        host.run_failing_step(&update.install_step())
            .contains("health_check.sh needs /no/such/shell")
    );
}

#[test]
fn a_daemon_may_write_without_end_and_ends_with_the_demo() {
    let host = StepHost::up();
    let daemon = "until [ -e go ]; do sleep 0.1; done; set -e; head -c 9000000 /dev/zero; echo late >&2; echo >done";
    host.install(&host.build_update(
        1,
        [
            &format!("({daemon}; exec sleep 600) & echo $! >pid"),
            "kill -0 $(cat pid)",
            "",
        ],
    ));

    fs::write(host.path("root/go"), "").unwrap();
    host.wait_for_file("root/done");
    until("its output", || host.read("state/output.log").ends_with("late\n"));
    // The log is rotated at 1 MiB, so most of the 9 MB must be gone.
    assert!(host.read("state/output.log").len() + host.read("state/output.log.1").len() < 3 << 20);

    let pid = host.wait_for_file("root/pid");
    assert!(is_alive(&pid));
    host.0.run_ok(&["demo", "down"]);
    assert!(!is_alive(&pid));
}

#[test]
fn time_limits_end_all_that_a_hook_started() {
    let host = StepHost::up();
    let mut slow = host.build_update(
        1,
        [
            "(setsid env -i sleep 600 & echo $! >pid); echo waiting; sleep 600",
            "",
            "",
        ],
    );
    slow.release.timeout = Duration::from_secs(3);

    host.run_step(&slow.prepare_step());
    assert_eq!(
        host.run_failing_step(&slow.install_step()),
        "installation failed: install_update.sh did not end within 3s: waiting"
    );
    assert!(!is_alive(&host.wait_for_file("root/pid")));

    let mut hanging = host.build_update(2, ["sleep 600 & echo $! >daemon", "", ""]);
    // The first health check hangs and leaves a process behind, and the second one passes.
    hanging.release.check =
        Some("cd $HEARSAY_ROOT; [ -e pid2 ] && exit; (setsid sleep 600 & echo $! >pid2); sleep 600".into());
    // The new version has this long to pass its first check.
    hanging.release.ready = Duration::from_secs(60);
    host.install(&hanging);
    assert!(!is_alive(&host.wait_for_file("root/pid2")) && is_alive(&host.wait_for_file("root/daemon")));
}

#[test]
fn a_folder_in_the_place_of_the_link_stays() {
    let host = StepHost::up();
    let update = host.build_update(1, ["rm current; mkdir current; echo mine >current/data", "", ""]);
    host.install(&update);
    assert!(
        host.run_failing_step(&update.restore_step())
            .contains("current is no link")
    );
    assert_eq!(host.read("root/current/data"), "mine\n");
}

#[test]
fn what_hooks_and_programs_write_into_a_release_is_never_deleted() {
    let host = StepHost::up();
    let mut updates = [1, 2, 3, 4].map(|version| host.build_update(version, ["echo built >current/product", "", ""]));
    host.install(&updates[0]);
    // Times of files advance in steps of some milliseconds.
    std::thread::sleep(Duration::from_millis(20));
    fs::write(host.path("root/current/data.db"), "rows").unwrap();

    let refusal = host.run_failing_step(&updates[1].prepare_step());
    assert!(refusal.starts_with("the new version would lack data.db: "), "{refusal}");

    updates[1].release.leave_files = true;
    for update in &updates[1..] {
        host.install(update);
        host.run_step(&update.verify_step());
    }

    let left = fs::read_dir(host.path("left")).unwrap().next().unwrap().unwrap().path();
    let content = ["data.db", "product", "version"].map(|name| fs::read_to_string(left.join(name)).unwrap_or_default());
    assert_eq!(content, ["rows", "built\n", ""]);
}
