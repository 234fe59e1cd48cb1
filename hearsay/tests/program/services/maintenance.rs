//! Tests that updates respect the service `q` on their hosts. Its stack `quorum` can spare a member only while all
//! three run.
//!
//! The updates install an archive with hooks, which can do anything to a host, as those of a package can.

use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use super::*;

/// The hooks of the archive. They append what they do to the file `changes`. The installation kills the member of each
/// host that has a file `HOST.fragile`.
const HOOKS: [(&str, &str); 3] = [
    (
        "install_update.sh",
        r#"echo "+$HEARSAY_HOST" >>changes; [ ! -e "$HEARSAY_HOST.fragile" ] || kill "$(cat "$HEARSAY_HOST.pid")""#,
    ),
    ("health_check.sh", "true"),
    ("rollback.sh", r#"echo "-$HEARSAY_HOST" >>changes"#),
];

impl ServiceCluster {
    /// Runs the service `q` with these further scripts in its stack, and prepares the archive `hooks.tar`.
    fn for_maintenance(scripts: &[(&str, &str)]) -> Self {
        let cluster = Self::up();
        let sandbox = &cluster.0.0;
        sandbox.write("stack/stack.toml", &QUORUM_MANIFEST.replace("'1'", "'2'\nformat = 2"));
        for (name, lines) in scripts {
            let text = format!("at='{}'\n{lines}\n", cluster.path(""));
            sandbox.write(&format!("stack/node/{name}"), &text);
        }
        cluster.0.run_ok(&["stack", "add", &cluster.path("stack")]);

        for (name, line) in HOOKS {
            cluster.write_program(name, &format!("cd '{}'\n{line}", cluster.path("")));
        }
        cluster.pack("hooks.tar", &HOOKS.map(|(name, _)| name));
        cluster
    }

    fn add_q(&self) {
        self.run_operation(&["add", "q", "--stack", "quorum", "--on", "all"], 0, "add q SUCCESSFUL");
    }

    fn write_program(&self, name: &str, lines: &str) {
        let path = self.0.0.write(name, &format!("#!/bin/sh\n{lines}\n"));
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn pack(&self, archive: &str, files: &[&str]) {
        let mut tar = Command::new("tar");
        tar.args(["-cf", archive]).args(files).current_dir(self.path(""));
        assert!(tar.status().unwrap().success());
    }

    /// Runs `hearsay update` with these space-separated arguments, in which `DIR` stands for the test's folder. Asserts
    /// that it exits with `code`, and that its output contains `expected`.
    fn update(&self, line: &str, code: i32, expected: &str) -> String {
        let line = format!("update {line}").replace("DIR", &self.path(""));
        let ended = self.0.run(&line.split(' ').collect::<Vec<_>>());
        assert!(
            ended.code == Some(code) && ended.stdout.contains(expected),
            "{line}: {ended:?}"
        );
        ended.stdout
    }

    /// Returns what the hooks have done since the last call, such as `+h1 -h1` for an installation and its restore.
    fn take_changes(&self) -> String {
        let changes = self.read("changes").replace('\n', " ");
        self.0.0.write("changes", "");
        changes
    }
}

#[test]
fn an_update_and_its_rollback_change_the_leader_last() {
    let cluster = ServiceCluster::for_maintenance(&[("leader.sh", r#"[ "$HEARSAY_HOST" = h1 ]"#)]);
    cluster.add_q();

    let update = "web=1 --archive DIR/hooks.tar --on all --soak 0s --parallel 0";
    cluster.update(&format!("{update} --dry-run"), 0, "members of q: one at a time");
    cluster.update(update, 0, "update 2 SUCCESSFUL: 3 updated");
    assert_eq!(cluster.take_changes(), "+h2 +h3 +h1");

    cluster.update("rollback 2", 0, "3 restored");
    assert_eq!(cluster.take_changes(), "-h2 -h3 -h1");

    // The leader has yielded once, which is no failure.
    let jobs = cluster.0.run_ok(&["job", "ls"]);
    assert!(jobs.contains("CANCELED") && !jobs.contains("FAILED"), "{jobs}");
    assert!(!cluster.0.run_ok(&["history", "--limit", "0"]).contains("FAILED"));
}

#[test]
fn an_update_leaves_a_needed_member_alone_unless_it_ignores_services() {
    let cluster = ServiceCluster::for_maintenance(&[]);
    cluster.add_q();
    cluster.run_operation(&["stop", "q", "--on", "h3"], 0, "stop q SUCCESSFUL");

    let update = "web=1 --archive DIR/hooks.tar --soak 0s --ready 1s --on";
    let refusal = "h1: q cannot spare its member: the quorum needs it. Repair the service, or use --ignore-services";
    cluster.update(
        &format!("{update} h1"),
        1,
        &format!("ROLLED_BACK: 1 untouched; {refusal}"),
    );
    cluster.update(&format!("{update} h1 --force"), 1, refusal);
    assert_eq!(cluster.take_changes(), "");

    // The host whose member is down can be repaired by an update.
    cluster.update(&format!("{update} h3"), 0, "SUCCESSFUL");
    cluster.update(&format!("{update} h1 --ignore-services"), 0, "may stop the member of q");
    assert_eq!(cluster.take_changes(), "+h3 +h1");
}

#[test]
fn an_update_that_breaks_a_member_is_rolled_back_and_the_member_runs_again() {
    let cluster = ServiceCluster::for_maintenance(&[]);
    cluster.add_q();
    cluster.0.0.write("h2.fragile", "");

    let update = "web=1 --archive DIR/hooks.tar --on all --soak 1s --ready 2s";
    let output = cluster.update(update, 1, "update 2 ROLLED_BACK: 1 untouched, 2 restored; h2: ");
    assert!(output.contains("the member of q is not healthy"), "{output}");

    assert_eq!(cluster.take_changes(), "+h1 +h2 -h2 -h1");
    assert!(cluster.read_host_files("pid").iter().all(|pid| is_running(pid)));
}

#[test]
fn a_service_that_can_never_spare_a_member_only_warns() {
    let safe = r#"[ -n "$HEARSAY_MAINTENANCE" ] || exit 1; echo it has no copy; exit 78"#;
    let cluster = ServiceCluster::for_maintenance(&[("safe.sh", safe)]);
    cluster.add_q();

    let warning = "q can never spare its member, and may pause: it has no copy";
    cluster.update("web=1 --archive DIR/hooks.tar --on all --soak 0s", 0, warning);
    assert_eq!(cluster.take_changes(), "+h1 +h2 +h3");
}

#[test]
fn a_rollback_does_not_remove_the_program_of_a_member() {
    let run = r#"echo $$ >"$at/$HEARSAY_HOST.pid"; exec "$at/app/current/daemon""#;
    let cluster = ServiceCluster::for_maintenance(&[("run.sh", run)]);
    cluster.write_program("daemon", "while sleep 1; do :; done");
    cluster.pack("daemon.tar", &["daemon"]);

    cluster.update(
        "app=1 --archive DIR/daemon.tar --into DIRapp --on h1 --soak 0s",
        0,
        "update 1 SUCCESSFUL",
    );
    cluster.add_q();

    let refused = cluster.0.run(&["update", "rollback", "1"]);
    let reason = "update 1 was not rolled back, and no host has changed: h1: the member of q runs ";
    assert!(
        refused.code == Some(1) && refused.stderr.contains(reason),
        "{refused:?}"
    );
    assert!(cluster.0.0.path("app/current/daemon").exists());
    assert!(cluster.0.run_ok(&["health"]).contains(" healthy"));

    cluster.update("rollback 1 --ignore-services", 0, "1 restored");
    assert!(!cluster.0.0.path("app/current/daemon").exists());
}
