//! Tests `hearsay update` with a component named `web`.

mod api;
pub(crate) mod backup;
mod into;
mod reboots;
mod releases;
mod rollbacks;
mod schedules;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use hearsay_testing::until;
use rustix::process::{Pid, kill_process};
use serde_json::Value;

use crate::following::{spawn_hearsay, stop_process, wait_for_output};
use crate::jobs::Demo;
use crate::support::{CommandOutput, Signal};

/// The hooks of the test's archive: the scripts that install a version, check its health and roll it back. They keep
/// each host's version in the file `HOST.version` in the test's folder.
///
/// A test controls them with further files in that folder:
/// - `HOST.waits-VERSION` blocks the installation of that version.
/// - `HOST.fails-VERSION` makes the health check of that version fail.
/// - `HOST.stuck` makes the rollback fail.
/// - `HOST.talks` starts a daemon that prints a line after the first failed check.
const HOOKS: [(&str, &str); 3] = [
    (
        "install_update.sh",
        r#"echo "$HEARSAY_VERSION" >"$at.version"; while [ -e "$at.waits-$HEARSAY_VERSION" ]; do sleep 0.05; done
           [ ! -e "$at.talks" ] || (until [ -e "$at.checked" ]; do sleep 0.05; done; echo last words) &"#,
    ),
    (
        "health_check.sh",
        r#"[ ! -e "$at.fails-$HEARSAY_VERSION" ] || { touch "$at.checked"; echo sick; exit 1; }"#,
    ),
    (
        "rollback.sh",
        r#"[ ! -e "$at.stuck" ] && echo "$HEARSAY_PREVIOUS_VERSION" >"$at.version""#,
    ),
];

/// A demo whose hosts start with version 1 of `web`, which update 1 has installed.
struct Fleet {
    demo: Demo,
    /// The number of hosts that `versions` reports on.
    host_count: usize,
    /// The path of the archive with the hooks.
    archive: String,
}

impl Fleet {
    fn with_hosts(hosts: usize) -> Self {
        let demo = Demo::up(&hosts.to_string());

        let archive = demo.0.write("web.tar", "");
        let mut tar = Command::new("tar");
        tar.args(["-cf", &archive]).current_dir(demo.0.path(""));
        for (name, line) in HOOKS {
            let hook = demo.0.write(
                name,
                &format!("#!/bin/sh\nat='{}'$HEARSAY_HOST\n{line}\n", demo.0.path("").display()),
            );
            fs::set_permissions(hook, fs::Permissions::from_mode(0o755)).unwrap();
            tar.arg(name);
        }
        assert!(tar.status().unwrap().success());

        let fleet = Self { demo, host_count: hosts, archive };
        let first = fleet.demo.run(&fleet.update_arguments("web=1", &["--every", "1s"]));
        assert_eq!(
            code_and_last_line(&first),
            (Some(0), format!("update 1 SUCCESSFUL: {hosts} updated").as_str()),
            "{first:?}"
        );
        fleet
    }

    /// Returns the arguments that update all hosts to `component` (`NAME=VERSION`) without waiting times, followed by
    /// `flags`. `--ready` is the time within which a host must become healthy, and `--soak` the time for which it must
    /// stay so.
    fn update_arguments<'a>(&'a self, component: &'a str, flags: &[&'a str]) -> Vec<&'a str> {
        let common_arguments = [
            "update",
            component,
            "--archive",
            &self.archive,
            "--on",
            "all",
            "--ready",
            "0s",
            "--soak",
            "0s",
        ];
        [&common_arguments, flags].concat()
    }

    /// Returns the version of each host, separated by spaces. A host without the component contributes an empty string.
    fn versions(&self) -> String {
        let version = |i| {
            fs::read_to_string(self.demo.0.path(&format!("h{i}.version")))
                .unwrap()
                .trim()
                .to_owned()
        };
        (1..=self.host_count).map(version).collect::<Vec<_>>().join(" ")
    }

    /// Removes a file from the test's folder.
    fn remove_file(&self, name: &str) {
        fs::remove_file(self.demo.0.path(name)).unwrap();
    }

    /// Returns the update with this number as JSON.
    fn update_json(&self, id: &str) -> Value {
        serde_json::from_str(&self.demo.run_ok(&["update", "show", id, "--json"])).unwrap()
    }
}

/// Returns the exit code of a command and the last line of its standard output.
pub(crate) fn code_and_last_line(ended: &CommandOutput) -> (Option<i32>, &str) {
    (ended.code, ended.stdout.lines().last().unwrap_or_default())
}

#[test]
fn one_failure_brings_back_the_old_version_everywhere() {
    let fleet = Fleet::with_hosts(3);
    let plan = fleet.demo.run_ok(&fleet.update_arguments("web=2", &["--dry-run"]));
    assert!(
        plan.contains("h1    1        canary\n") && plan.ends_with("on 3 hosts, 1 at a time\n"),
        "{plan}"
    );

    fleet.demo.0.write("h2.fails-2", "");
    let failed = fleet.demo.run(&fleet.update_arguments("web=2", &[]));
    let (code, line) = code_and_last_line(&failed);
    assert!(code == Some(1) && failed.stderr.is_empty(), "{failed:?}");
    assert!(
        line.starts_with("update 2 ROLLED_BACK: 1 untouched, 2 restored; h2: health check failed"),
        "{failed:?}"
    );

    assert_eq!(fleet.versions(), "1 1 1");
    assert_eq!(fleet.update_json("2")["hosts"][0]["previous"], "1");
    assert!(fleet.demo.run_ok(&["health"]).contains("h2    web   1        healthy"));

    let job = fleet.demo.run_ok(&["job", "show", "2"]);
    assert!(job.contains("install web 2") && !job.contains("/proc/self"), "{job}");
    assert!(
        fleet
            .demo
            .run(&["job", "retry", "2"])
            .stderr
            .contains("belongs to an update")
    );
    assert!(
        fleet
            .demo
            .run_ok(&["history", "--job", "2"])
            .contains("update.rolling_back")
    );
    let listed = fleet.demo.run_ok(&["update", "ls"]);
    assert!(
        listed
            .lines()
            .nth(1)
            .unwrap()
            .starts_with("2       ROLLED_BACK  web   2"),
        "{listed}"
    );

    // The failed update 2 does not stand in the way of rolling back update 1.
    let undone = fleet.demo.run(&["update", "rollback", "1"]);
    assert_eq!(
        code_and_last_line(&undone),
        (Some(0), "update 1 ROLLED_BACK: 3 restored; requested by admin")
    );
    // None of the three hosts has a version any more.
    assert_eq!(fleet.versions(), "  ");
    assert!(
        fleet
            .demo
            .run(&["health", "web"])
            .stderr
            .contains("no host has the component")
    );
}

#[test]
fn a_failure_shows_the_last_output_of_a_daemon() {
    let fleet = Fleet::with_hosts(1);
    fleet.demo.0.write("h1.talks", "");
    fleet.demo.0.write("h1.fails-2", "");

    let failed = fleet.demo.run(&[
        "update",
        "web=2",
        "--archive",
        &fleet.archive,
        "--on",
        "all",
        "--ready",
        "3s",
    ]);
    assert!(
        failed.code == Some(1) && failed.stdout.contains("output.log:\n  last words\n"),
        "{failed:?}"
    );
}

#[test]
fn a_repeated_update_changes_nothing_and_keeps_the_way_back() {
    let fleet = Fleet::with_hosts(1);
    // Version 2 needs an archive with another digest, or the host would have no old archive that it could wrongly
    // delete.
    let other_archive = fleet.demo.0.write("other.tar", "");
    fs::write(
        &other_archive,
        [fs::read(&fleet.archive).unwrap(), vec![0; 512]].concat(),
    )
    .unwrap();

    let update = [
        "update",
        "web=2",
        "--archive",
        &other_archive,
        "--on",
        "all",
        "--soak",
        "0s",
    ];
    assert!(fleet.demo.run_ok(&update).contains("h1  updated 1 -> 2\n"));
    for id in 3..9 {
        assert!(
            fleet
                .demo
                .run_ok(&update)
                .ends_with(&format!("update {id} SUCCESSFUL: 1 unchanged\n"))
        );
    }

    assert!(
        fleet
            .demo
            .run(&["update", "rollback", "8"])
            .stderr
            .contains("roll back the update that installed it")
    );
    assert_eq!(fleet.demo.run(&["update", "rollback", "2"]).code, Some(0));
    assert!(fleet.versions() == "1" && fleet.demo.run_ok(&["health"]).contains("h1    web   1  "));
}

#[test]
fn ctrl_c_lets_the_installation_end_and_rolls_back() {
    let fleet = Fleet::with_hosts(3);
    fleet.demo.0.write("h2.waits-2", "");
    let update = spawn_hearsay(&fleet.demo, &fleet.update_arguments("web=2", &[]));
    until("the second installation", || fleet.versions() == "2 2 1");

    assert!(
        fleet
            .demo
            .run(&fleet.update_arguments("db=1", &[]))
            .stderr
            .contains("update 2 is running on h1, h2, h3")
    );
    kill_process(Pid::from_child(&update), Signal::INT).unwrap();
    until("the cancellation", || fleet.update_json("2")["state"] == "ROLLING_BACK");
    assert_eq!(fleet.versions(), "2 2 1", "h2 is the one host that may change");

    fleet.remove_file("h2.waits-2");
    let ended = wait_for_output(update);
    assert_eq!(
        code_and_last_line(&ended),
        (
            Some(1),
            "update 2 ROLLED_BACK: 1 untouched, 2 restored; cancelled by admin"
        )
    );
    assert_eq!(fleet.versions(), "1 1 1");
}

#[test]
fn a_host_that_was_away_restores_on_its_return_although_the_server_restarted() {
    let fleet = Fleet::with_hosts(2);
    fleet.demo.0.write("h2.waits-2", "");
    fleet.demo.0.write("h2.fails-2", "");
    fleet.demo.run_ok(&fleet.update_arguments("web=2", &["--detach"]));
    until("the second installation", || fleet.versions() == "2 2");

    stop_process(&fleet.demo, "h1");
    fleet.remove_file("h2.waits-2");
    until("the restore of h2", || {
        fleet.update_json("2")["hosts"][1]["state"] == "restored"
    });
    assert_eq!(
        (fleet.versions().as_str(), &fleet.update_json("2")["hosts"][0]["state"]),
        // The state `owed` means that the host still has to restore its old version.
        ("2 1", &"owed".into())
    );
    assert!(fleet.demo.run(&["health"]).stdout.contains("unknown"));

    stop_process(&fleet.demo, "server");
    assert_eq!(fleet.demo.run(&["demo", "up", "2"]).code, Some(0));
    let ended = fleet.demo.run(&["update", "show", "2", "--follow"]);
    assert!(
        code_and_last_line(&ended)
            .1
            .starts_with("update 2 ROLLED_BACK: 2 restored"),
        "{ended:?}"
    );
    assert_eq!(fleet.versions(), "1 1");
}

#[test]
fn a_host_that_cannot_restore_is_reported_and_blocks_the_next_update() {
    let fleet = Fleet::with_hosts(1);
    fleet.demo.0.write("h1.fails-2", "");
    fleet.demo.0.write("h1.stuck", "");

    let failed = fleet.demo.run(&fleet.update_arguments("web=2", &[]));
    assert!(
        code_and_last_line(&failed)
            .1
            .starts_with("update 2 INCONSISTENT: 1 inconsistent (h1)"),
        "{failed:?}"
    );

    let health = fleet.demo.run(&["health"]);
    assert!(
        health.code == Some(1) && health.stdout.contains("inconsistent"),
        "{health:?}"
    );
    assert!(
        fleet
            .demo
            .run(&fleet.update_arguments("web=3", &[]))
            .stderr
            .contains("web is inconsistent on h1")
    );

    fleet.remove_file("h1.stuck");
    assert_eq!(fleet.demo.run(&["update", "rollback", "2"]).code, Some(0));
    assert_eq!(
        (fleet.versions().as_str(), fleet.demo.run(&["health"]).code),
        ("1", Some(0))
    );
}
