//! Tests `--repack` with its forecast, `--no-needrestart` and `--skip-newer`, with the real apt and dpkg.

use hearsay_testing::need::{APT, require};

use super::AptHost;

const PATCH: &str = "patch apply --on h1 --soak 0s";

#[test]
fn a_rebuilt_package_brings_back_its_files_and_dpkg_still_knows_the_edits() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::up();
    let content = |version: u32| {
        format!(
            "for name in plain changing deleted; do echo {version} >etc/$name; done; echo same >etc/steady
            mkdir -p lib usr/bin usr/share/doc; echo {version} | tee lib/a usr/bin/web usr/bin/moved usr/share/doc/b
            chmod 2755 usr/bin/web; ln usr/bin/web usr/bin/hard; ln -s ./web usr/bin/soft{version}
            touch usr/bin/{long_name}{version}; echo interest /usr/lib/plugins{version} >DEBIAN/triggers
            script postinst 'echo {version} >$DPKG_ROOT/usr/configured'",
            long_name = "n".repeat(120)
        )
    };

    host.in_root(
        r#"mkdir usr/lib; ln -s usr/lib lib; echo 'DPkg::Options { "--path-exclude=/usr/share/doc/*"; };' >>apt.conf
        dpkg-divert --local --no-rename --divert /usr/bin/moved.real --add /usr/bin/moved"#,
    );
    host.publish_files("web=1", &[], &content(1));
    host.in_root(
        "apt-get install --yes web; echo mine | tee -a etc/changing etc/steady usr/bin/moved; rm etc/deleted
        ls usr/bin/moved.real; [ ! -e usr/share/doc/b ]",
    );
    host.forget_files();
    host.publish_files("web=2", &[], &content(2));

    let state = || {
        let database = host.in_root("dpkg-query --status web | grep -v 'changing\\|deleted'");
        (host.list_files("etc usr lib var/lib/dpkg/triggers/File"), database)
    };
    let before = state();
    host.assert_exit(PATCH, 1, "rebuild them from the host with --repack");
    host.assert_exit(&format!("{PATCH} --repack"), 0, "patch 3 SUCCESSFUL");
    let undone = host.assert_exit("patch rollback 3", 0, "1 restored");
    assert_eq!(state(), before, "{undone}");

    host.run_shell("apt-get install --yes --option DPkg::Options::=--force-confold web");
    assert_eq!(
        host.in_root("cat etc/plain etc/changing etc/steady; [ ! -e etc/deleted ]"),
        "2 1 mine same mine"
    );
}

#[test]
fn the_list_and_a_dry_run_foretell_the_missing_old_files() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::up();
    for package in ["gone=1", "kept=1"] {
        host.publish("stable", package, &[]);
    }
    host.run_shell("apt-get install --yes gone kept");
    host.forget_files();
    for package in ["gone=2", "kept=1", "kept=2"] {
        host.publish("stable", package, &[]);
    }

    let dry_run = |line: &str| host.assert_exit(&format!("{line} --on h1 --dry-run"), 0, "dry run");
    // The step of an update makes the host report at once that its last search is outdated.
    host.assert_exit("update kept=1 --apt --on h1 --soak 0s", 0, "1 unchanged");
    assert!(dry_run("patch apply").contains("packages have changed since this host's last search"));

    let listed = host.assert_exit("patch ls", 0, "pending packages: 2");
    assert!(listed.contains("gone     1     2   no old file  h1"), "{listed}");
    assert_eq!(listed.matches("no old file").count(), 1, "{listed}");

    for (line, expected) in [
        ("patch apply", "--no-rollback: gone 1\n"),
        ("update gone=2 --apt", "--no-rollback: gone 1\n"),
        ("patch apply --repack", "rebuild these packages: gone 1\n"),
    ] {
        assert!(dry_run(line).contains(expected), "{}", dry_run(line));
    }
    for line in ["patch apply kept", "patch apply --no-rollback", "update kept=2 --apt"] {
        assert!(!dry_run(line).contains("warning"), "{}", dry_run(line));
    }

    host.start_hosts(2);
    let new_host = host.assert_exit("patch apply --on h2 --dry-run", 0, "dry run");
    assert!(new_host.contains("has not searched for updates"), "{new_host}");
}

#[test]
fn needrestart_is_announced_or_suspended() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::up();
    for package in ["web=1", "web=2"] {
        host.publish("stable", package, &[]);
    }
    // The hook and its variable are those of the real needrestart, which `checks/patching/restored.sh` runs.
    host.in_root(
        r#"apt-get install --yes web=1; mkdir -p usr/lib/needrestart; hook=$PWD/usr/lib/needrestart/apt-pinvoke
        echo '[ -n "$NEEDRESTART_SUSPEND" ] || echo restarted >>$DPKG_ROOT/log' >$hook; touch log
        echo "DPkg::Post-Invoke { \"sh $hook -m u || true\"; };" >etc/apt/apt.conf.d/99needrestart"#,
    );

    let quiet = host.assert_exit(&format!("{PATCH} --no-needrestart"), 0, "patch 2 SUCCESSFUL");
    host.assert_exit("patch rollback 2", 0, "1 restored");
    assert!(!quiet.contains("needrestart"), "{quiet}");
    assert_eq!(host.in_root("cat log"), "");

    let warned = host.assert_exit("update web=2 --apt --on h1 --soak 0s", 0, "SUCCESSFUL");
    assert!(warned.contains("--no-needrestart prevents that"), "{warned}");
    assert_eq!(host.in_root("cat log"), "restarted");
}

#[test]
fn a_sync_skips_a_host_that_was_upgraded_by_hand() {
    if !require(&[APT]) {
        return;
    }
    // Both hosts manage the same folder, so h2 finds what is installed by hand after the update of h1.
    let host = AptHost::up();
    host.start_hosts(2);
    host.publish("stable", "web=1", &[]);
    host.assert_exit("update web=1 --apt --on h1 --soak 0s", 0, "SUCCESSFUL");
    host.publish("stable", "web=2", &[]);
    host.run_shell("apt-get install --yes web=2");
    host.forget_files();
    host.run_shell("apt-get update");

    host.assert_exit("update sync web --on all", 1, "or use --skip-newer");
    let synced = host.assert_exit("update sync web --on all --skip-newer", 0, "SUCCESSFUL: 1 skipped (h2)");
    assert!(synced.contains("h2  skipped: keeps the newer 2"), "{synced}");

    host.assert_exit("schedule add keep --sync web --on all --skip-newer", 0, "");
    host.assert_exit("schedule run keep", 0, "SUCCESSFUL: 1 skipped (h2)");
    assert_eq!(host.package_state(), "web=2 ;");
    assert!(!host.run("health").stdout.contains("h2"));
}
