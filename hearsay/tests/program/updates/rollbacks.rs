//! Tests how rollbacks affect `update sync`.
//!
//! Every update, sync and rollback takes the next number.

use super::*;

impl Fleet {
    /// Installs `component` (`NAME=VERSION`) on `hosts`, and asserts that the update succeeds.
    fn install_on(&self, component: &str, hosts: &str) {
        self.demo.run_ok(&[
            "update",
            component,
            "--archive",
            &self.archive,
            "--on",
            hosts,
            "--soak",
            "0s",
        ]);
    }

    fn sync(&self, hosts: &str) -> CommandOutput {
        self.demo.run(&["update", "sync", "web", "--on", hosts])
    }
}

#[test]
fn sync_does_not_spread_what_was_rolled_back_until_somebody_asks_for_it() {
    let fleet = Fleet::with_hosts(3);
    fleet.install_on("web=2", "h1");
    assert_eq!(
        code_and_last_line(&fleet.sync("h1,h2")),
        (Some(0), "update 3 SUCCESSFUL: 1 updated")
    );

    let undone = fleet.demo.run_ok(&["update", "rollback", "2"]);
    assert!(
        undone.contains("h2  warning: still has web 2 from a sync: `hearsay update rollback 3`"),
        "{undone}"
    );

    for hosts in ["all", "h2,h3"] {
        let synced = fleet.sync(hosts);
        assert_eq!(
            code_and_last_line(&synced),
            (Some(0), "no host is lagging"),
            "{synced:?}"
        );
        assert!(
            synced
                .stdout
                .contains("h2  keeps 2, which is not spread since number 2 was rolled back"),
            "{synced:?}"
        );
    }
    assert!(fleet.sync("h2").stderr.contains("web 2 was rolled back with number 2"));
    assert_eq!(fleet.versions(), "1 2 1");

    fleet.install_on("web=2", "h1");
    assert_eq!(fleet.sync("all").code, Some(0));
    assert_eq!(fleet.versions(), "2 2 2");
}

#[test]
fn a_rolled_back_sync_is_not_repeated_and_a_rehearsal_elsewhere_blocks_nothing() {
    let fleet = Fleet::with_hosts(3);
    fleet.install_on("web=2", "h1");
    fleet.install_on("web=2", "h3");
    fleet.demo.run_ok(&["update", "rollback", "3"]);
    assert_eq!(
        code_and_last_line(&fleet.sync("h1,h2")),
        (Some(0), "update 5 SUCCESSFUL: 1 updated")
    );

    fleet.demo.run_ok(&["update", "rollback", "5"]);
    assert_eq!(
        code_and_last_line(&fleet.sync("h1,h2")),
        (Some(0), "no host is lagging")
    );
    assert_eq!(fleet.versions(), "2 1 1");
}

#[test]
fn sync_names_a_host_that_has_the_release_but_is_unhealthy() {
    let fleet = Fleet::with_hosts(1);
    // This file in the demo's folder makes the health check of version 1 fail on h1.
    fleet.demo.0.write("h1.fails-1", "");
    until("the failed checks", || {
        fleet.demo.run(&["health"]).stdout.contains("unhealthy")
    });

    let synced = fleet.sync("all");
    assert!(
        synced.stdout.contains("h1  warning: has 1 already, but is unhealthy: "),
        "{synced:?}"
    );
}

#[test]
fn a_release_after_the_rollback_reaches_the_hosts_that_kept_the_bad_one() {
    let fleet = Fleet::with_hosts(2);
    fleet.install_on("web=bad", "h1");
    assert_eq!(fleet.sync("all").code, Some(0));
    fleet.demo.run_ok(&["update", "rollback", "2"]);
    assert_eq!(code_and_last_line(&fleet.sync("all")), (Some(0), "no host is lagging"));

    fleet.install_on("web=fixed", "h1");
    assert_eq!(fleet.sync("all").code, Some(0));
    assert_eq!(fleet.versions(), "fixed fixed");
}

#[test]
fn a_rollback_says_that_a_removed_host_keeps_the_release() {
    let fleet = Fleet::with_hosts(2);
    fleet.install_on("web=2", "all");
    fleet.demo.run_ok(&["host", "rm", "h2"]);

    for command in ["rollback", "show"] {
        let printed = fleet.demo.run_ok(&["update", command, "2"]);
        assert!(
            printed.contains("h2  warning: the host was removed, so no rollback reaches it"),
            "{printed}"
        );
    }
    assert_eq!(fleet.versions(), "1 2");
}

#[test]
fn the_history_tells_which_updates_have_changed_a_host() {
    let fleet = Fleet::with_hosts(1);
    let update = |release| {
        fleet
            .demo
            .run(&fleet.update_arguments(release, &["--every", "1s"]))
            .code
    };
    let failed_jobs = || fleet.demo.run_ok(&["job", "ls", "--state", "failed", "--json"]);
    fleet.demo.0.write("h1.fails-2", "");

    assert_eq!(["web=1", "web=2"].map(update), [Some(0), Some(1)]);
    assert!(failed_jobs().contains(r#""resolved":false"#));
    assert_eq!(update("web=3"), Some(0));
    assert!(failed_jobs().contains(r#""resolved":true"#));
    fleet.demo.run_ok(&["update", "rollback", "5"]);

    let lines = crate::history::job_lines(&fleet.demo, "h1", &[]);
    let expected = [
        "admin  job 1  update web 1  SUCCESSFUL, changed",
        "admin  job 2  update web 1  SUCCESSFUL, unchanged",
        "admin  job 3  update web 2  FAILED",
        "server  job 4  roll back web 2 (update 3)  SUCCESSFUL, changed",
        "admin  job 5  update web 3  SUCCESSFUL, changed",
        "admin  job 6  roll back web 3 (update 5)  SUCCESSFUL, changed",
    ];
    assert!(
        lines.iter().map(|line| line.split(':').next().unwrap()).eq(expected),
        "{lines:#?}"
    );
}
