//! Tests updates from archives that have no hooks, and the releases that the server remembers for rollbacks and for
//! `update sync`.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use super::{Fleet, code_and_last_line};
use crate::jobs::Demo;

#[test]
fn an_archive_without_hooks_becomes_a_folder_behind_a_link() {
    let demo = Demo::up("1");
    let folder = demo.0.path("opt/app");

    // Builds an archive with this content, updates the host to it, and returns the last line of the output.
    let update = |version: &str, content: &str, flags: &[&str]| {
        let top_folder = demo.0.path("source/app-1.0");
        fs::create_dir_all(&top_folder).unwrap();
        fs::write(top_folder.join("content"), content).unwrap();
        // The link exists already from the second call on.
        let _ = symlink("/var/log/app", top_folder.join("log"));
        // The tar of macOS adds such a file beside the top folder.
        demo.0.write("source/._app-1.0", "");

        let mut tar = Command::new("tar");
        assert!(
            tar.args(["-czf", "../app.tgz", "--mtime=@1", "._app-1.0", "app-1.0"])
                .current_dir(demo.0.path("source"))
                .status()
                .unwrap()
                .success()
        );

        let component = format!("app={version}");
        let archive = demo.0.path("app.tgz");
        let common_arguments = [
            "update",
            &component,
            "--archive",
            archive.to_str().unwrap(),
            "--into",
            folder.to_str().unwrap(),
        ];
        let ended = demo.run(
            &[
                &common_arguments[..],
                &["--on", "h1", "--soak", "0s", "--ready", "0s"],
                flags,
            ]
            .concat(),
        );
        code_and_last_line(&ended).1.to_owned()
    };

    let current = || fs::read_to_string(folder.join("current/content")).unwrap_or_default();
    let allow_links = ["--outside-links"];

    assert!(update("1", "first", &[]).contains("allow that with --outside-links"));
    assert!(update("1", "first", &allow_links).ends_with("1 updated"));
    assert!(update("1", "first", &allow_links).ends_with("1 unchanged"));
    assert_eq!(
        (current().as_str(), fs::read_link(folder.join("current")).unwrap()),
        ("first", "releases/1".into())
    );

    // Another build of the same version replaces that version's folder, and a rollback brings the old folder back.
    assert!(update("1", "rebuilt", &["--outside-links", "--check", "false"]).contains("ROLLED_BACK"));
    assert_eq!(current(), "first");
    assert!(update("1", "rebuilt", &allow_links).starts_with("update 6 SUCCESSFUL"));
    assert_eq!(current(), "rebuilt");
    demo.run_ok(&["update", "rollback", "6"]);
    assert_eq!(current(), "first");

    fs::create_dir(folder.join("releases/mine")).unwrap();
    assert!(update("mine", "", &allow_links).contains("is not from an update"));

    for version in ["2", "3", "4", "5"] {
        update(version, version, &allow_links);
    }
    let entries = fs::read_dir(folder.join("releases")).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["3", "4", "5", "mine"]);

    fs::rename(folder.join("releases"), demo.0.path("elsewhere")).unwrap();
    symlink(demo.0.path("elsewhere"), folder.join("releases")).unwrap();
    assert!(update("6", "6", &allow_links).contains("is a link, through which nothing is written"));
}

impl Fleet {
    /// Runs an update of `hosts` that must succeed, and returns its output.
    fn update_on(&self, hosts: &str, component: &str, flags: &[&str]) -> String {
        let mut arguments = self.update_arguments(component, flags);
        // This argument is the value of `--on`.
        arguments[5] = hosts;
        self.demo.run_ok(&arguments)
    }
}

#[test]
fn a_widened_rollout_is_rolled_back_per_host() {
    let fleet = Fleet::with_hosts(3);
    fleet.update_on("h1", "web=2", &[]);
    assert!(
        fleet
            .update_on("all", "web=2", &[])
            .ends_with("update 3 SUCCESSFUL: 2 updated, 1 unchanged\n")
    );
    fleet.update_on("all", "web=2", &[]);

    assert!(
        fleet
            .demo
            .run(&["update", "rollback", "1"])
            .stderr
            .contains("was followed by update 3 on h2, h3")
    );
    assert!(
        fleet
            .demo
            .run_ok(&["update", "rollback", "3"])
            .contains("ROLLED_BACK: 2 restored, 1 unchanged")
    );
    assert_eq!(fleet.versions(), "2 1 1");

    fleet.demo.run_ok(&["update", "rollback", "2"]);
    assert_eq!(fleet.versions(), "1 1 1");

    // Update 4, which repeated version 2, still counts as successful. A sync must not bring that version back.
    assert!(
        fleet
            .demo
            .run_ok(&["update", "sync", "web", "--on", "all"])
            .ends_with("no host is lagging\n")
    );
}

#[test]
fn sync_brings_lagging_and_new_hosts_to_the_latest_release_with_its_checks() {
    let fleet = Fleet::with_hosts(3);
    let check = format!("test ! -e {}$HEARSAY_HOST.sick", fleet.demo.0.path("").display());
    fleet.update_on("h3", "web=10", &[]);
    fleet.update_on("h1", "web=2", &["--check", &check]);
    // An update keeps the check of the host's former version.
    assert!(!fleet.update_on("h1", "web=3", &["--every", "1s"]).contains("warning"));

    assert_eq!(fleet.demo.run(&["demo", "up", "4"]).code, Some(0));
    let strict = fleet.demo.run(&["health", "web", "--strict"]);
    assert!(
        strict
            .stderr
            .contains("web is missing on h4, and 1 on h2, and 10 on h3, and 3 on h1"),
        "{strict:?}"
    );
    assert_eq!(
        (strict.code, fleet.demo.run(&["health", "web"]).code),
        (Some(1), Some(0))
    );

    let sync = ["update", "sync", "web", "--on", "all"];
    fleet.demo.0.write("h4.sick", "");
    assert!(
        code_and_last_line(&fleet.demo.run(&sync))
            .1
            .contains("h4: health check failed: the check")
    );
    fleet.remove_file("h4.sick");

    let synced = fleet.demo.run_ok(&sync);
    assert!(
        synced.contains("h3  keeps the newer 10\n") && synced.ends_with("SUCCESSFUL: 2 updated\n"),
        "{synced}"
    );
    assert_eq!(fleet.versions(), "3 3 10");
    fleet.demo.run_ok(&["health", "--strict", "--on", "!h3"]);
    assert!(fleet.demo.run_ok(&sync).ends_with("no host is lagging\n"));
    assert!(fleet.demo.run_ok(&["artifact", "ls"]).contains("web 3"));

    fleet.demo.0.write("h4.sick", "");
    for flags in [&[][..], &["--inherit"], &["--no-inherit", "--inherit"]] {
        let checked = fleet.demo.run(&fleet.update_arguments("web=11", flags));
        assert!(
            code_and_last_line(&checked).1.contains("h4: health check failed"),
            "{checked:?}"
        );
    }
    fleet.update_on("h4", "web=11", &["--no-inherit"]);
}
