//! Tests updates and patches with the real apt and dpkg. Their repository and their installed packages are in a folder
//! of the test, apart from those of this machine.
//!
//! An update or patch has the number of its job. Rollbacks and searches for pending packages are jobs too, so the
//! numbers in these tests have gaps.
//!
//! After an installation, the health check must pass within the time `--ready`, and keep passing for `--soak`. Later,
//! the agent repeats it at the interval `--every`.

mod declared;
mod etc;
mod jobs;
mod later;
mod options;
mod tested;

use std::fs;
use std::process::Command;

use hearsay_testing::need::{APT, require};
use hearsay_testing::until;
use serde_json::Value;

use crate::jobs::Demo;
use crate::support::{CommandOutput, Sandbox, hearsay};
use crate::updates::code_and_last_line;

/// The script that creates such a folder, publishes packages in it, and runs commands against it.
const APT_ROOT_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../checks/lib/apt-root");

/// A demo whose only host manages the packages in the test's folder.
struct AptHost(Demo);

impl AptHost {
    fn up() -> Self {
        let unused_network = 0;
        let host = Self(Demo(Sandbox::new(unused_network)));
        host.run_apt_root(&["init"]);
        host.start_hosts(1);

        // A test must never go on with an agent that sees this machine's packages. This search, which changes nothing,
        // proves that the agent sees only a package in the test's folder.
        host.publish("stable", "probe=1", &[]);
        host.run_shell("apt-get install --yes probe");
        host.publish("stable", "probe=2", &[]);
        host.run_shell("apt-get update");
        let listed = host.assert_exit("patch ls --no-refresh", 0, "pending packages: 1,");
        assert!(listed.contains("probe"), "{listed}");
        host.run_shell("apt-get purge --yes probe");
        host
    }

    /// Starts the demo, or adds hosts to it. All of them manage the test's folder.
    fn start_hosts(&self, count: usize) {
        let root = self.sandbox().path("root");
        let mut up = hearsay(&["demo", "up", &count.to_string()]);
        up.env("HEARSAY_LOGIN", self.sandbox().path("login.toml"))
            .env("APT_CONFIG", root.join("apt.conf"))
            .env("DPKG_ROOT", root);
        assert!(up.output().unwrap().status.success());
    }

    /// Returns the sandbox that has the test's folder.
    fn sandbox(&self) -> &Sandbox {
        let Self(Demo(sandbox)) = self;
        sandbox
    }

    /// Runs the script `apt-root` on the test's folder, and returns its output.
    fn run_apt_root(&self, arguments: &[&str]) -> String {
        let ended: CommandOutput = Command::new(APT_ROOT_SCRIPT)
            .arg(self.sandbox().path("root"))
            .args(arguments)
            .output()
            .unwrap()
            .into();
        assert_eq!(ended.code, Some(0), "{arguments:?}: {ended:?}");
        ended.stdout
    }

    /// Adds a package (`NAME=VERSION`) to a suite of the repository, with further fields for its control file.
    fn publish(&self, suite: &str, package: &str, fields: &[&str]) {
        let (name, version) = package.split_once('=').unwrap();
        self.run_apt_root(&[&["publish", suite, name, version], fields].concat());
    }

    /// Publishes a package whose content a line of shell makes in the current folder. The files below `etc` become its
    /// configuration files. The line can write a script with `script NAME TEXT`, in which `$etc` is the host's `/etc`.
    fn publish_files(&self, package: &str, fields: &[&str], line: &str) {
        self.run_shell(&format!(
            r#"set -e; umask 022; mkdir -p "$DPKG_ROOT/files/DEBIAN" "$DPKG_ROOT/files/etc"; cd "$DPKG_ROOT/files"
            script() {{
                printf '#!/bin/sh\nset -e\netc=$DPKG_ROOT/etc\n%s\n' "$2" >"DEBIAN/$1" && chmod +x "DEBIAN/$1"
            }}
            {line}
            find etc -type f -printf '/%p\n' >DEBIAN/conffiles"#
        ));
        self.publish("stable", package, fields);
    }

    /// Runs a line of shell in the root folder of the host's packages, and returns the words of its output.
    fn in_root(&self, line: &str) -> String {
        self.run_shell(&format!("set -e; cd \"$DPKG_ROOT\"; {line}"))
    }

    /// Returns the kind, mode, owner and content of everything in some folders.
    fn list_files(&self, folders: &str) -> String {
        self.in_root(&format!(
            "find {folders} -printf '%p %y %m %U %G %l\\n' -type f -exec md5sum {{}} + | sort"
        ))
    }

    /// Makes the repository and apt's cache forget all packages.
    fn forget_files(&self) {
        self.in_root("apt-get clean; truncate -s 0 repository/dists/*/*/*/Packages");
    }

    /// Runs a line of shell in which apt and dpkg use the test's folder. Returns the words of its output, joined with
    /// spaces.
    fn run_shell(&self, line: &str) -> String {
        self.run_apt_root(&["run", "sh", "-c", line])
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// Returns the installed packages with their versions, a semicolon, and the names of those that are marked as
    /// automatic.
    fn package_state(&self) -> String {
        let query = "dpkg-query -Wf '${db:Status-Status} ${Package}=${Version}\n'";
        self.run_shell(&format!(
            "{query} | sed -n 's/^installed //p'; echo ';'; apt-mark showauto"
        ))
    }

    /// Runs `hearsay` with the space-separated arguments in `line`.
    fn run(&self, line: &str) -> CommandOutput {
        self.0.run(&line.split(' ').collect::<Vec<_>>())
    }

    /// Runs a command like `run`, and returns its output. Asserts that it exits with `code`, and that its last line
    /// contains `expected`.
    fn assert_exit(&self, line: &str, code: i32, expected: &str) -> String {
        let ended = self.run(line);
        let (exit_code, final_line) = code_and_last_line(&ended);
        assert!(
            exit_code == Some(code) && final_line.contains(expected),
            "{line}: {ended:?}"
        );
        ended.stdout
    }
}

#[test]
fn apt_orders_marks_and_runs_its_hooks_and_siblings_follow_a_downgrade() {
    if !require(&[APT]) {
        return;
    }

    let host = AptHost::up();
    for version in ["1", "2"] {
        host.publish("stable", &format!("web-common={version}"), &["Source: web"]);
        host.publish(
            "stable",
            &format!("web={version}"),
            &[&format!("Pre-Depends: web-common (= {version})")],
        );
    }

    let hook = format!(
        "DPkg::Post-Invoke {{ \"echo ran >>{}\"; }};\n",
        host.sandbox().path("hook").display()
    );
    host.sandbox().write("root/etc/apt/apt.conf.d/hook", &hook);
    host.assert_exit("update web=2 --apt --on h1 --soak 0s", 0, "SUCCESSFUL");
    assert_eq!(host.package_state(), "web=2 web-common=2 ; web-common");

    host.assert_exit("update web=1 --apt --on h1 --soak 0s", 0, "update 3 SUCCESSFUL");
    assert_eq!(host.package_state(), "web=1 web-common=1 ; web-common");

    host.assert_exit("update rollback 3", 0, "1 restored");
    host.assert_exit(
        "update web-common=2 --apt --on h1 --soak 0s --force",
        0,
        "update 5 SUCCESSFUL",
    );
    assert_eq!(host.package_state(), "web=2 web-common=2 ;");
    host.assert_exit("update rollback 5", 0, "1 restored");
    assert_eq!(host.package_state(), "web=2 web-common=2 ; web-common");
    // apt has run its hook for each of the three updates and the two rollbacks.
    assert_eq!(
        fs::read_to_string(host.sandbox().path("hook")).unwrap().lines().count(),
        5
    );

    host.run_shell("apt-get install --yes web=2");
    host.publish("stable", "web=3", &[]);
    host.run_shell("apt-get install --yes web=3");
    host.assert_exit("update sync web --on h1", 0, "no host is lagging");
    host.assert_exit(
        "update web=2 --apt --on h1 --soak 0s --check false --ready 0s",
        1,
        "ROLLED_BACK",
    );
    assert_eq!(host.package_state(), "web=3 web-common=2 ; web-common");
}

#[test]
fn a_patch_upgrades_what_is_chosen_and_tracked_components_follow() {
    if !require(&[APT]) {
        return;
    }

    let host = AptHost::up();
    for package in ["web=1", "tool=1", "held=1", "extra=1"] {
        host.publish("stable", package, &[]);
    }
    host.run_shell("apt-get install --yes tool held && apt-mark auto tool && apt-mark hold held");
    host.assert_exit("update web=1 --apt --on h1 --soak 0s --every 1s", 0, "SUCCESSFUL");

    host.publish("stable-security", "web=2", &["Depends: extra"]);
    host.publish("stable-security", "held=2", &[]);
    host.publish("stable", "tool=2", &[]);

    assert!(host.run("patch ls --cached").stdout.contains("packages have changed"));
    let listed = host.assert_exit(
        "patch ls --on all",
        0,
        "pending packages: 3, for security: 2, on 1 of 1 hosts",
    );
    let rows = [
        "held     1     2   security, kept back  h1",
        "web      1     2   security             h1",
    ];
    assert!(listed.contains(&rows.join("\n")), "{listed}");

    let before = host.package_state();
    host.assert_exit("patch apply --on h1 --ready 0s --check false", 1, "patch 4 ROLLED_BACK");
    assert_eq!(host.package_state(), before);
    let patched = host.assert_exit(
        "patch apply --security --on h1 --soak 1s",
        4,
        "patch 6 INCOMPLETE: 1 updated; packages left out: 1, for security: 1, on h1",
    );
    assert!(patched.contains("or remove another: held 2 (security)\n"), "{patched}");
    assert_eq!(host.package_state(), "extra=1 held=1 tool=1 web=2 ; extra tool");
    until("the patched version", || {
        host.run("health").stdout.contains("h1    web   2        healthy")
    });

    let synced = host.assert_exit("update sync web --on h1", 0, "no host is lagging");
    assert!(
        synced.starts_with("the latest release is web 2, from update 2 and a patch"),
        "{synced}"
    );

    let mistyped = host.assert_exit(
        "patch apply web nothing --exclude too --on h1 --soak 0s",
        4,
        "INCOMPLETE: 1 unchanged",
    );
    assert!(
        mistyped.contains("no host has such a package: nothing\n") && mistyped.contains("too is not installed"),
        "{mistyped}"
    );
    assert!(host.run("patch ls --cached").stdout.contains("packages have changed"));
    assert!(
        host.run("update rollback 2")
            .stderr
            .contains("was followed by patch 6 on h1")
    );

    // Patches are not listed among the updates, because released clients do not know that kind.
    assert_eq!(host.run("update ls --json").stdout.lines().count(), 1);
    assert!(host.run("update show 6").stderr.contains("hearsay patch show 6"));
    let shown: Value = serde_json::from_str(&host.run("patch show 6 --json").stdout).unwrap();
    assert_eq!(
        (&shown["packages"][1]["name"], &shown["packages"][1]["hosts"][0]),
        (&"web".into(), &"h1".into())
    );

    host.assert_exit("patch rollback 6", 0, "patch 6 ROLLED_BACK: 1 restored");
    assert_eq!(host.package_state(), before);
    until("the old version", || {
        host.run("health").stdout.contains("h1    web   1        healthy")
    });
    host.assert_exit("update rollback 2", 0, "ROLLED_BACK");
}

#[test]
fn a_patch_names_the_old_files_that_it_lacks_and_a_repository_that_fails() {
    if !require(&[APT]) {
        return;
    }

    let host = AptHost::up();
    for package in ["a=1", "b=1"] {
        host.publish("stable", package, &[]);
    }
    host.run_shell("apt-get install --yes a b && apt-get clean");
    // With empty indexes and a clean cache, apt can no longer provide the installed versions for a rollback.
    host.run_shell("cd \"$DPKG_ROOT/repository\" && truncate -s 0 dists/*/*/*/Packages");
    for package in ["a=2", "b=2"] {
        host.publish("stable", package, &[]);
    }

    let apply = "patch apply --on h1 --soak 0s";
    let [a, b] = ["a", "b"].map(|name| host.sandbox().path(&format!("root/repository/{name}_1_all.deb")));
    host.assert_exit(
        apply,
        1,
        "a rollback would lack the installed a 1, b 1: give each file with --previous FILE",
    );
    host.assert_exit(
        &format!("{apply} --exclude b --previous {}", a.display()),
        0,
        "SUCCESSFUL",
    );
    assert_eq!(host.package_state(), "a=2 b=1 ;");
    host.assert_exit(
        &format!("{apply} --previous {} --previous {}", a.display(), b.display()),
        0,
        "SUCCESSFUL",
    );

    // The agent keeps the package files that it has installed even after later patches, so `--previous` is not needed
    // again.
    host.assert_exit(apply, 0, "1 unchanged");
    host.run_shell("cd \"$DPKG_ROOT/repository\" && truncate -s 0 dists/*/*/*/Packages");
    for package in ["a=3", "a=4"] {
        host.publish("stable", package, &[]);
    }
    host.assert_exit(&format!("{apply} a=3"), 0, "patch 6 SUCCESSFUL");
    assert_eq!(host.package_state(), "a=3 b=2 ;");

    host.sandbox().write(
        "root/etc/apt/sources.list.d/gone.list",
        "deb [trusted=yes] copy:/nonexistent ./\n",
    );
    host.assert_exit(apply, 1, "cannot refresh the package lists");
    let listed = host.run("patch ls");
    assert!(
        listed.code == Some(1)
            && listed
                .stdout
                .contains("h1  failed: the package lists are not up to date"),
        "{listed:?}"
    );
    host.assert_exit(&format!("{apply} --no-refresh"), 0, "SUCCESSFUL");
}

#[test]
fn a_rollback_counts_what_stayed_and_a_repetition_restores_it() {
    if !require(&[APT]) {
        return;
    }

    let host = AptHost::up();
    for package in ["held=1", "tool=1", "extra=1"] {
        host.publish("stable", package, &[]);
    }
    host.run_shell("apt-get install --yes held tool");
    host.publish("stable", "held=2", &[]);
    host.publish("stable", "tool=2", &["Depends: extra"]);
    host.assert_exit("patch apply --on h1 --soak 0s", 0, "patch 2 SUCCESSFUL");
    host.run_shell("apt-mark hold held && apt-mark manual extra");

    for _ in 0..2 {
        let undone = host.assert_exit("patch rollback 2", 4, "ROLLBACK_INCOMPLETE: 1 not fully restored (h1)");
        assert!(undone.contains("h1  not restored: extra, held. "), "{undone}");
        assert_eq!(host.package_state(), "extra=1 held=2 tool=1 ;");
    }

    // Somebody installs one of the upgrades again by hand. Repeating the rollback must not undo that.
    host.run_shell("apt-get install --yes tool=2 && apt-mark unhold held");
    assert!(
        host.assert_exit("patch rollback 2", 4, "1 not fully restored")
            .contains("not restored: extra. ")
    );
    assert_eq!(host.package_state(), "extra=1 held=1 tool=2 ;");

    host.run_shell("apt-get install --yes --allow-downgrades tool=1 && apt-mark auto extra");
    host.assert_exit("patch rollback 2", 0, "ROLLED_BACK: 1 restored");
    assert_eq!(host.package_state(), "held=1 tool=1 ;");
    assert!(host.run("patch rollback 2").stderr.contains("is rolled back already"));
}

#[test]
fn a_rollback_names_the_later_version_that_it_replaces_and_a_patch_the_one_that_it_keeps() {
    if !require(&[APT]) {
        return;
    }

    let host = AptHost::up();
    for package in ["web=1", "web=2"] {
        host.publish("stable", package, &[]);
    }
    host.run_shell("apt-get install --yes web=1");
    host.assert_exit("update web=2 --apt --on h1 --soak 0s", 0, "update 2 SUCCESSFUL");
    host.publish("stable", "web=3", &[]);
    host.run_shell("apt-get install --yes web=3");

    let undone = host.assert_exit("update rollback 2", 0, "1 restored");
    assert!(
        undone.contains("somebody has installed web 3 after this update, and the rollback goes back to 1"),
        "{undone}"
    );

    let patched = host.assert_exit("patch apply web=0.5 --on h1 --soak 0s", 4, "INCOMPLETE: 1 unchanged");
    assert!(
        patched.contains("never downgrades, as `hearsay update` does: web 0.5"),
        "{patched}"
    );
}

#[test]
fn a_phased_upgrade_is_listed_and_installed_when_it_is_named() {
    if !require(&[APT]) {
        return;
    }

    let host = AptHost::up();
    host.sandbox()
        .write("root/etc/machine-id", "0123456789abcdef0123456789abcdef\n");
    // In a chroot, apt installs phased upgrades at once. This setting makes it behave as on a host there too.
    host.sandbox().write(
        "root/etc/apt/apt.conf.d/no-chroot",
        "Dir::Bin::ischroot \"/bin/false\";\n",
    );

    host.publish("stable", "tool=1", &[]);
    host.run_shell("apt-get install --yes tool");
    host.publish("stable", "tool=2", &["Phased-Update-Percentage: 0"]);

    assert!(
        host.assert_exit("patch ls --on h1", 0, "pending packages: 1,")
            .contains("tool     1     2   phased  h1")
    );
    let skipped = host.assert_exit("patch apply --on h1 --soak 0s", 0, "1 unchanged");
    assert!(
        skipped.contains("tool does not get the update 2, since that is still being phased in"),
        "{skipped}"
    );

    host.assert_exit("patch apply tool --on h1 --soak 0s", 0, "1 updated");
    assert_eq!(host.package_state(), "tool=2 ;");
}
