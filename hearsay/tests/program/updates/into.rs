//! Tests what `--into` does with the data that a program writes into its release, and with the owners of an archive.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::PathBuf;
use std::process::Command;

use rustix::process::geteuid;

use crate::jobs::Demo;
use crate::support::{Sandbox, hearsay_bound_by_permissions};

/// A demo whose only host installs an archive with the files `app` and `var/seed` below `opt`.
struct IntoHost(Demo);

impl IntoHost {
    fn up() -> Self {
        Self::in_demo(Demo::up("1"))
    }

    /// Starts a host whose agent is bound by the permissions of files, like that of an ordinary user.
    fn up_without_privileges() -> Self {
        let demo = Demo(Sandbox::new(0));
        let mut command = hearsay_bound_by_permissions();
        command.env("HEARSAY_LOGIN", demo.0.path("login.toml"));

        let ended = command.args(["demo", "up", "1"]).output().unwrap();
        assert!(ended.status.success(), "{ended:?}");
        Self::in_demo(demo)
    }

    fn in_demo(demo: Demo) -> Self {
        let host = Self(demo);
        fs::create_dir_all(host.path("source/var")).unwrap();
        host.write("source/app", "program");
        host.write("source/var/seed", "seed");
        host.pack(&["--owner=builder-of-the-test:61000", "--mode=a+r"]);
        host
    }

    fn path(&self, name: &str) -> PathBuf {
        let Self(Demo(sandbox)) = self;
        sandbox.path(name)
    }

    fn write(&self, name: &str, content: &str) {
        fs::write(self.path(name), content).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn pack(&self, options: &[&str]) {
        let mut tar = Command::new("tar");
        tar.args(["-cf", "../app.tar"]).args(options).arg(".");
        assert!(tar.current_dir(self.path("source")).status().unwrap().success());
    }

    /// Installs the archive as a version, and returns all output.
    fn update(&self, version: u32, flags: &str) -> String {
        let line = format!("update app={version} --on h1 --soak 0s --ready 0s {flags}");
        let [archive, folder] = ["app.tar", "opt"].map(|name| self.path(name).display().to_string());
        let paths = ["--archive", &archive, "--into", &folder];

        let ended = self.0.run(&Vec::from_iter(line.split_whitespace().chain(paths)));
        ended.stdout + &ended.stderr
    }
}

#[track_caller]
fn assert_says(output: &str, expected: &str) {
    assert!(output.contains(expected), "{output}");
}

#[test]
fn no_version_starts_without_the_data_of_the_one_before() {
    let host = IntoHost::up();
    assert!(!host.update(1, "").contains("warning"));
    fs::create_dir_all(host.path("opt/current/uploads/2027")).unwrap();
    for name in ["data.db", "var/seed", "uploads/a", "uploads/2027/b"] {
        host.write(&format!("opt/current/{name}"), "new rows");
    }

    for flags in ["", "--force", "--no-inherit"] {
        let refused = host.update(2, flags);
        assert_says(&refused, " FAILED: 1 untouched");
        assert_says(&refused, "would lack data.db, uploads, var, written into");
    }
    assert_says(
        &host.update(2, "--shared var --shared uploads"),
        "would lack data.db, written into",
    );

    // The paths are named once, and later updates keep them.
    assert_says(
        &host.update(2, "--shared var --shared uploads --shared data.db"),
        "SUCCESSFUL",
    );
    for (version, flags) in [(3, ""), (4, "--check false"), (5, "--shared var/seed"), (6, "")] {
        let output = host.update(version, flags);
        assert_eq!(output.contains("SUCCESSFUL"), version != 4, "{output}");
        assert_eq!(
            host.read("opt/current/data.db") + &host.read("opt/current/uploads/a"),
            "new rowsnew rows"
        );
    }
}

#[test]
fn data_that_is_written_after_preparing_is_not_left_behind_either() {
    let host = IntoHost::up();
    // Preparing ends with the check of the old version, when the new one is unpacked.
    let script = host.path("check.sh");
    let opt = host.path("opt");
    let line = "if ls -A releases | grep new; then echo rows >current/data.db; fi";
    host.write("check.sh", &format!("#!/bin/sh\ncd '{}'\n{line}\n", opt.display()));
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    host.update(1, &format!("--check {}", script.display()));

    assert_says(
        &host.update(2, ""),
        "ROLLED_BACK: 1 restored; h1: installation failed: the new version would lack",
    );
    assert_eq!(host.read("opt/current/data.db"), "rows\n");
}

#[test]
fn an_old_release_goes_only_after_a_success_and_without_its_data() {
    let host = IntoHost::up();
    host.update(1, "");
    host.write("opt/current/var/app.sqlite", "rows");
    host.update(2, "--leave-files");
    host.update(3, "");

    for _ in 0..3 {
        assert_says(&host.update(4, "--check false"), "ROLLED_BACK");
    }
    assert_eq!(host.read("opt/releases/1/app"), "program");
    assert_eq!(
        fs::read_dir(host.path("opt/releases")).unwrap().count(),
        4,
        "failed attempts do not pile up"
    );

    assert_says(&host.update(4, ""), "opt/left/1: var/app.sqlite\n");
    assert_eq!(host.read("opt/left/1/var/app.sqlite"), "rows");
    assert!(!host.path("opt/releases/1").exists() && !host.path("opt/left/1/app").exists());
}

#[test]
fn the_data_of_a_version_that_was_rolled_back_is_named_and_kept() {
    let host = IntoHost::up();
    host.update(1, "");
    host.update(2, "");
    host.write("opt/current/data.db", "rows");

    assert_says(
        &host.0.run_ok(&["update", "rollback", "2"]),
        "has written into its release stay in",
    );
    host.update(3, "");
    let left = fs::read_dir(host.path("opt/left")).unwrap().next().unwrap().unwrap();
    assert_eq!(fs::read_to_string(left.path().join("data.db")).unwrap(), "rows");
}

#[test]
fn a_shared_folder_takes_over_the_data_and_outlasts_rollbacks_and_releases() {
    let host = IntoHost::up();
    host.update(1, "");
    host.write("opt/current/var/app.sqlite", "rows");

    let shared = "--shared var --shared log/app/";
    let failed = host.update(2, &format!("{shared} --check false"));
    assert!(
        failed.contains("ROLLED_BACK") && !failed.contains("warning"),
        "{failed}"
    );
    assert_eq!(host.read("opt/current/var/app.sqlite"), "rows");

    host.write("opt/current/var/app.sqlite", "more rows");
    for version in 2..=5 {
        let output = host.update(version, shared);
        assert!(output.contains("SUCCESSFUL") && !output.contains("warning"), "{output}");
    }
    assert!(!host.path("opt/releases/1").exists() && host.path("opt/current/log/app").is_dir());
    assert_eq!(host.read("opt/current/var/app.sqlite"), "more rows");

    assert_says(&host.update(6, "--shared var --no-inherit"), "drops --shared log/app");
    assert_says(&host.update(6, "--shared ../var"), "use a path within the release");
    assert_says(&host.update(6, "--shared var --shared var/a"), "overlap");
    assert_says(&host.update(6, "--shared app/a"), "leads through");
    assert_says(&host.update(5, shared), "1 unchanged");
}

#[test]
fn data_that_a_rollback_has_left_in_the_shared_folder_is_not_dropped() {
    for has_earlier_version in [true, false] {
        let host = IntoHost::up();
        if has_earlier_version {
            host.update(1, "");
        }
        let check = format!(
            "--check=touch${{IFS}}{};false",
            host.path("opt/shared/var/db").display()
        );
        assert_says(&host.update(2, &format!("--shared var {check}")), "ROLLED_BACK");
        assert!(host.path("opt/shared/var/db").exists());

        for flags in ["", "--force", "--leave-files", "--no-inherit"] {
            let refused = host.update(3, flags);
            assert_says(&refused, " FAILED: 1 untouched");
            assert_says(&refused, "drops --shared var, so");
        }
        assert_says(&host.update(3, "--shared var"), "SUCCESSFUL");
        assert!(host.path("opt/current/var/db").exists());

        assert_says(&host.update(4, "--no-inherit --force"), "SUCCESSFUL");
        assert_says(&host.update(5, ""), "SUCCESSFUL");
        assert!(!host.path("opt/current/var/db").exists() && host.path("opt/shared/var/db").exists());
    }
}

#[test]
fn shared_data_that_is_not_mounted_is_not_created_anew() {
    let host = IntoHost::up();
    host.update(1, "--shared var");
    fs::rename(host.path("opt/shared"), host.path("volume")).unwrap();

    assert_says(&host.update(2, "--force"), "lacks the shared var: restore or mount");
    assert_says(&host.update(2, "--no-inherit"), "drops --shared var, so");
    assert!(!host.path("opt/shared").exists());

    assert_says(&host.update(2, "--leave-files"), "SUCCESSFUL");
    assert_eq!(host.read("opt/current/var/seed"), "seed");
}

#[test]
fn a_file_in_the_place_of_a_shared_link_is_kept_by_following_the_refusal() {
    let host = IntoHost::up();
    host.update(1, "--shared var/seed");
    fs::remove_file(host.path("opt/current/var/seed")).unwrap();
    host.write("opt/current/var/seed", "edited");

    for flags in ["", "--shared var"] {
        let advice = format!("would get var/seed from {}, and not", host.path("opt/shared").display());
        assert_says(&host.update(2, flags), &advice);
    }

    fs::rename(host.path("opt/current/var/seed"), host.path("opt/shared/var/seed")).unwrap();
    assert_says(&host.update(2, ""), "SUCCESSFUL");
    assert_eq!(host.read("opt/current/var/seed"), "edited");
}

#[test]
fn sharing_a_whole_folder_after_a_part_of_it_keeps_the_rest() {
    let host = IntoHost::up();
    host.update(1, "--shared var/log/app");
    host.write("opt/current/var/log/app/today", "lines");
    host.write("opt/current/var/log/audit", "logins");
    host.write("opt/current/var/app.sqlite", "rows");
    fs::set_permissions(host.path("opt/current/var"), fs::Permissions::from_mode(0o700)).unwrap();
    let files = ["seed", "log/app/today", "log/audit", "app.sqlite"];
    let contents = || files.map(|file| host.read(&format!("opt/current/var/{file}")));

    assert_says(&host.update(2, "--shared var --check false"), "ROLLED_BACK");
    assert_eq!(contents(), ["seed", "lines", "logins", "rows"]);

    host.write("opt/current/var/later", "after the rollback");
    let output = host.update(2, "--shared var");
    assert!(output.contains("SUCCESSFUL") && !output.contains("warning"), "{output}");
    assert_eq!(contents(), ["seed", "lines", "logins", "rows"]);
    assert_eq!(host.read("opt/shared/var/later"), "after the rollback");
    assert_eq!(fs::metadata(host.path("opt/shared/var")).unwrap().mode() & 0o777, 0o700);
}

#[test]
fn data_that_the_agent_cannot_read_is_not_left_behind() {
    let host = IntoHost::up_without_privileges();
    host.update(1, "--shared var/log");
    host.write("opt/current/var/app.sqlite", "rows");
    let set_mode = |mode| fs::set_permissions(host.path("opt/current/var"), fs::Permissions::from_mode(mode)).unwrap();

    // With the first mode the agent cannot list the folder, and with the others it cannot look at the entries.
    for (mode, flags) in [
        (0o300, "var"),
        (0o600, "var"),
        (0o600, "var/log --shared var/app.sqlite"),
    ] {
        set_mode(mode);
        let refused = host.update(2, &format!("--shared {flags}"));
        set_mode(0o700);

        assert_says(&refused, "--shared cannot keep the data in");
        assert!(!refused.contains("SUCCESSFUL"), "{refused}");
        assert!(!host.path("opt/releases/2").exists());
    }

    assert_says(&host.update(2, "--shared var"), "SUCCESSFUL");
    assert_eq!(host.read("opt/current/var/app.sqlite"), "rows");
}

#[test]
fn the_owners_of_an_archive_are_kept_or_the_update_is_refused() {
    let host = IntoHost::up();
    assert_says(&host.update(1, "--keep-owners"), "has no user builder-of-the-test");

    host.pack(&["--owner=builder-of-the-test:61000", "--mode=go="]);
    assert_says(&host.update(1, ""), "With --no-keep-owners");
    assert_says(&host.update(1, "--no-keep-owners"), "SUCCESSFUL");

    host.pack(&["--owner=0", "--group=61000", "--mode=u=rwX,g=rwX,o="]);
    let kept = host.update(2, "");
    if geteuid().is_root() {
        let file = fs::metadata(host.path("opt/current/app")).unwrap();
        assert_eq!(
            (file.uid(), file.gid(), file.mode() & 0o777),
            (0, 61000, 0o660),
            "{kept}"
        );
    } else {
        assert_says(&kept, "needs an agent as root");
    }
}
