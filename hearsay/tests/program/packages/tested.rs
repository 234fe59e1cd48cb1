//! Tests patches that install the versions of earlier patches, with the real apt and dpkg. The only host stands for
//! both groups: after the first patch, it gets its old packages back by hand.

use hearsay_testing::need::{APT, require};

use super::AptHost;

#[test]
fn a_patch_installs_the_tested_versions_although_newer_ones_have_appeared() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::up();
    let apply = "patch apply --on h1 --soak 0s";
    let go_back = || host.run_shell("apt-get install --yes --allow-downgrades web=1 db=1 tool=1");
    for package in ["web=1", "db=1", "tool=1", "web=2", "db=2"] {
        host.publish("stable", package, &[]);
    }
    go_back();

    let early = host.run(&format!("{apply} --like-hosts h1"));
    assert!(early.stderr.contains("patch the first group"), "{early:?}");
    host.assert_exit(apply, 0, "patch 2 SUCCESSFUL");

    go_back();
    host.publish("stable", "web=3", &[]);
    host.publish("stable", "tool=3", &[]);
    let plan = host.run(&format!("{apply} --like-patch 2 --dry-run"));
    assert!(plan.stdout.contains(": db=2 web=2\n"), "{plan:?}");

    host.assert_exit(&format!("{apply} --like-patch 2 --exclude db"), 0, "patch 3 SUCCESSFUL");
    assert_eq!(host.package_state(), "db=1 tool=1 web=2 ;");

    let plan = host.run(&format!("{apply} --reboot --dry-run"));
    assert!(plan.stdout.ends_with(", and reboot each that needs it\n"), "{plan:?}");
    let spaced = host.run(&format!("{apply} --reboot always --dry-run"));
    assert!(spaced.stderr.contains("write --reboot=always"), "{spaced:?}");

    // A schedule looks the versions up when it runs. The packages in the test's folder never need a reboot.
    let add = host.run("schedule add weekly --patch --on h1 --soak 0s --like-hosts h1 --reboot");
    assert_eq!(add.code, Some(0), "{add:?}");
    host.assert_exit("schedule run weekly", 0, "patch 4 SUCCESSFUL");
    assert_eq!(host.package_state(), "db=2 tool=1 web=2 ;");
    host.assert_exit("schedule run weekly", 0, "1 unchanged");

    host.assert_exit("patch rollback 4", 0, "1 restored");
    let undone = host.run(&format!("{apply} --like-patch 4"));
    assert!(
        undone
            .stderr
            .contains("patch 4 is ROLLED_BACK, so it has tested nothing"),
        "{undone:?}"
    );
}

#[test]
fn a_security_update_that_nobody_has_tested_makes_the_patch_incomplete() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::up();
    let apply = "patch apply --on h1 --soak 0s";
    for package in ["base=1", "base=2", "web=1", "tool=1"] {
        host.publish("stable", package, &[]);
    }
    host.run_shell("apt-get install --yes base=1");
    host.assert_exit(apply, 0, "patch 2 SUCCESSFUL");

    host.run_shell("apt-get install --yes --allow-downgrades base=1 web tool");
    host.publish("stable-security", "web=2", &[]);
    host.publish("stable", "tool=2", &[]);
    let summary = "patch 3 INCOMPLETE: 1 updated; packages left out: 1, for security: 1, on h1";
    let output = host.assert_exit(&format!("{apply} --like-hosts h1"), 4, summary);
    assert!(
        output.contains("no host has tested them: web 2 (security)\n"),
        "{output}"
    );
    assert_eq!(host.package_state(), "base=2 tool=1 web=1 ;");

    // What the patch has installed counts as tested, and can be rolled back.
    host.assert_exit(
        &format!("{apply} --like-patch 3 --exclude web"),
        0,
        "SUCCESSFUL: 1 unchanged",
    );
    host.assert_exit("patch rollback 3", 0, "ROLLED_BACK: 1 restored");
}
