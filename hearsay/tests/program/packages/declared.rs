//! Tests the packages of a configuration.

use std::fs;

use hearsay_testing::need::{APT, require};

use super::AptHost;

impl AptHost {
    /// Applies a folder with these lines, in which `ROOT` is the host's root. Returns the number of the update.
    #[track_caller]
    fn apply(&self, lines: &str, code: i32, expected: &str) -> String {
        let folder = self.sandbox().path("fleet");
        let lines = lines.replace("ROOT", self.sandbox().path("root").to_str().unwrap());
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("all.toml"), format!("on = 'all'\n{lines}")).unwrap();

        let printed = self.assert_exit(&format!("apply {} --soak 0s", folder.display()), code, expected);
        printed.split([' ', ':']).nth(1).unwrap().to_owned()
    }
}

#[test]
fn a_package_and_its_file_come_and_go_together() {
    if !require(&[APT]) {
        return;
    }

    let host = AptHost::up();
    host.publish("stable", "common=1", &[]);
    host.publish_files("web=1", &["Depends: common"], "echo shipped >etc/web.conf");
    let lines = "package.web = {}\nfile.'ROOT/etc/web.conf' = { content = 'ours', check = 'CHECK' }";

    host.apply(&lines.replace("CHECK", "false"), 1, "ROLLED_BACK");
    assert_eq!(host.package_state(), ";");

    let id = host.apply(&lines.replace("CHECK", "true"), 0, "1 updated");
    assert_eq!(host.package_state(), "common=1 web=1 ; common");
    assert_eq!(host.in_root("cat etc/web.conf"), "ours");

    // Any version will do, so a newer one changes nothing.
    host.publish("stable", "web=2", &[]);
    host.apply(&lines.replace("CHECK", "true"), 0, "1 unchanged");

    host.assert_exit(&format!("update rollback {id}"), 0, "ROLLED_BACK");
    assert_eq!(host.package_state(), ";");
    // A rollback does not purge, and dpkg would never install a deleted configuration file again.
    assert_eq!(host.in_root("cat etc/web.conf"), "shipped");
    host.apply("package.wbe = {}", 1, "Unable to locate package wbe");
}

#[test]
fn versions_and_removals_are_undone() {
    if !require(&[APT]) {
        return;
    }

    let host = AptHost::up();
    host.publish("stable", "library=1", &[]);
    host.publish("stable", "old=1", &["Depends: library"]);
    host.publish("stable", "new=1", &["Conflicts: old"]);
    host.publish("stable", "tool=1", &[]);
    host.publish("stable", "tool=2", &[]);
    host.publish("stable", "vital=1", &["Essential: yes"]);
    host.run_shell("apt-get install --yes old tool vital");
    let before = "library=1 old=1 tool=2 vital=1 ; library";

    host.apply(
        "package.library.absent = true",
        1,
        "the package library cannot be removed, since",
    );
    host.apply("package.new = {}", 1, "would remove the package old");
    host.apply("package.vital.absent = true", 1, "ssential");
    assert_eq!(host.package_state(), before);

    let lines =
        "package.new = {}\npackage.old.absent = true\npackage.library.absent = true\npackage.tool.version = '1'";
    let id = host.apply(lines, 0, "1 updated");
    assert_eq!(host.package_state(), "new=1 tool=1 vital=1 ;");
    host.assert_exit("drift", 0, "nothing has drifted");

    host.assert_exit(&format!("update rollback {id}"), 0, "ROLLED_BACK");
    assert_eq!(host.package_state(), before);

    host.apply("package.tool.version = '2'", 0, "1 unchanged");
    host.run_shell("apt-get remove --yes tool");
    let drift = host.assert_exit("drift", 4, "1 drifted");
    assert!(drift.contains("package tool  is not installed"), "{drift}");

    // No repository has the file that a rollback needs, so the host rebuilds it.
    host.forget_files();
    let id = host.apply("package.old.absent = true", 0, "1 updated");
    host.assert_exit(&format!("update rollback {id}"), 0, "ROLLED_BACK");
    assert_eq!(host.package_state(), "library=1 old=1 vital=1 ; library");
}

#[test]
fn a_new_package_brings_nothing_that_the_folder_declares_otherwise() {
    if !require(&[APT]) {
        return;
    }

    let host = AptHost::up();
    for package in ["heavy=1", "light=1", "library=1"] {
        host.publish("stable", package, &[]);
    }
    host.run_shell("apt-get install --yes library");
    host.publish("stable", "library=2", &[]);
    host.publish("stable", "app=1", &["Depends: heavy | light"]);
    host.publish("stable", "modern=1", &["Depends: library (>= 2)"]);

    host.apply(
        "package.library.version = '1'\npackage.modern = {}",
        1,
        "the other packages need library 2",
    );
    host.apply(
        "package.app = {}\npackage.heavy.absent = true\npackage.unknown.absent = true",
        0,
        "1 updated",
    );
    assert_eq!(host.package_state(), "app=1 library=1 light=1 ; light");
}
