//! Tests rollbacks of packages that somebody has removed since, or that another update has left unfinished.

use hearsay_testing::need::{APT, require};

use super::AptHost;

/// Returns a host on which patch 2 has upgraded `web` from 1 to 2. Version 2 cannot be installed while the file `stuck`
/// exists.
fn patched_host() -> AptHost {
    let host = AptHost::up();
    host.publish("stable", "web=1", &[]);
    host.run_shell("apt-get install --yes web");
    host.publish_files("web=2", &[], "script preinst 'test ! -e $DPKG_ROOT/stuck'");

    host.assert_exit("patch apply --on h1 --soak 0s", 0, "patch 2 SUCCESSFUL");
    host
}

#[test]
fn a_rollback_names_the_removed_package_that_it_brings_back() {
    if !require(&[APT]) {
        return;
    }
    let host = patched_host();
    host.run_shell("apt-get purge --yes web");

    let undone = host.assert_exit("patch rollback 2", 0, "1 restored");
    assert!(
        undone.contains("web has been removed, and the rollback installs 1 again"),
        "{undone}"
    );

    // Nobody has requested the package any more, so it is marked as automatic.
    assert_eq!(host.package_state(), "web=1 ; web");
}

#[test]
fn a_rollback_that_another_restore_would_undo_is_no_success() {
    if !require(&[APT]) {
        return;
    }
    let host = patched_host();

    // The installation of version 3 fails, and so does the way back to version 2.
    host.publish_files("web=3", &[], "script postinst false");
    host.in_root("touch stuck");
    host.assert_exit("update web=3 --apt --on h1 --soak 0s", 1, "update 3 INCONSISTENT");

    let refused = host.run("patch rollback 2");
    let reason = "the update to web 3 did not finish here, and its restore would bring web 2 back";
    assert!(
        refused.code == Some(1) && refused.stdout.contains(reason),
        "{refused:?}"
    );

    host.in_root("rm stuck");
    host.assert_exit("update rollback 3", 0, "1 restored");
    assert_eq!(host.package_state(), "web=2 ;");

    host.assert_exit("patch rollback 2", 0, "1 restored");
    assert_eq!(host.package_state(), "web=1 ;");
}
