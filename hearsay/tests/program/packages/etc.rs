//! Tests that the rollback of an update or patch restores `/etc`, with the real apt and dpkg.

use hearsay_testing::need::{APT, require};
use hearsay_testing::until;

use super::AptHost;

const PATCH: &str = "patch apply --on h1 --soak 0s";

impl AptHost {
    /// Installs version 1 of `web` and publishes version 2, whose scripts edit, move, drop and add configuration.
    fn with_migrating_package() -> Self {
        let host = Self::up();
        host.publish_files(
            "web=1",
            &[],
            r#"echo 1 >etc/web.conf
            script postinst 'cat $etc/trusted >$DPKG_ROOT/seen || true; echo ran >>$etc/web.runs'"#,
        );
        host.in_root(
            "apt-get install --yes web; cd etc; echo a >trusted; chmod 640 trusted; echo b >other; ln -s trusted link
            mkdir -m 750 sites; echo c >sites/one; echo d >dropped",
        );

        host.publish_files(
            "web=2",
            &[],
            r#"echo 2 >etc/web.conf; echo new >etc/new.conf
            script postinst 'cd $etc; echo "!a" >trusted; chmod 600 trusted; echo changed >other; ln -sf other link
                mv sites sites.d; rm dropped; mkdir dropped; echo e >dropped/file; echo f >generated
                while [ -e ../waits ]; do echo $PPID >../waiting; sleep 0.05; done'"#,
        );
        host
    }
}

#[test]
fn a_rollback_undoes_what_the_scripts_of_both_versions_did() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::with_migrating_package();
    let before = host.list_files("etc");

    host.assert_exit(&format!("{PATCH} --ready 0s --check false"), 1, "ROLLED_BACK");
    assert_eq!(host.list_files("etc"), before);
    assert_eq!(host.in_root("cat seen"), "a", "the old script finds the old file");

    // dpkg installs the new configuration file again, although the rollback has deleted it.
    host.assert_exit("update web=2 --apt --on h1 --soak 0s", 0, "update 4 SUCCESSFUL");
    assert_eq!(host.in_root("cat etc/new.conf etc/web.conf"), "new 2");

    let undone = host.assert_exit("update rollback 4", 0, "1 restored");
    assert!(!undone.contains("stays different"), "{undone}");
    assert_eq!(host.list_files("etc"), before);
}

#[test]
fn later_edits_stay_and_each_is_named() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::with_migrating_package();
    host.in_root("cd etc; for i in $(seq 60); do echo old >sites/$i; done");
    host.assert_exit(PATCH, 0, "patch 2 SUCCESSFUL");
    host.in_root("cd etc; echo mine >>other; echo mine >unrelated; for i in $(seq 60); do echo mine >sites.d/$i; done");

    let undone = host.assert_exit("patch rollback 2", 0, "1 restored");
    assert_eq!(
        host.in_root("cd etc; cat other unrelated trusted sites/60 sites.d/60"),
        "changed mine mine a old mine"
    );
    let line = undone.lines().find(|line| line.contains("somebody has changed it"));
    let named = line.unwrap().rsplit(": ").next().unwrap();
    assert!(named.starts_with("/etc/other, /etc/sites.d/1, "), "{undone}");
    assert_eq!(named.split(", ").count(), 61);
}

#[test]
fn a_killed_installation_is_undone() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::with_migrating_package();
    let before = host.list_files("etc");

    host.in_root("touch waits");
    host.assert_exit(&format!("{PATCH} --detach"), 0, "patch 2");
    until("the script", || !host.in_root("cat waiting || true").is_empty());
    // The script's parent is dpkg, whose ancestors include the step.
    host.in_root(
        r#"pid=$(cat waiting)
        until grep -qaP '\x00step\x00install\x00' /proc/$pid/cmdline; do pid=$(cut -d ' ' -f 4 /proc/$pid/stat); done
        kill -9 $pid"#,
    );

    host.assert_exit("patch show 2 --follow", 1, "ROLLED_BACK");
    assert_eq!(host.list_files("etc"), before);
}

#[test]
fn the_configuration_of_a_held_package_waits_for_the_repeated_rollback() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::with_migrating_package();
    host.publish("stable", "db=1", &[]);
    host.in_root("apt-get install --yes db; echo old >etc/db.ini");
    host.publish_files(
        "db=2",
        &[],
        "touch db; script postinst 'echo new >$DPKG_ROOT/etc/db.ini'",
    );
    let before = host.list_files("etc");

    host.assert_exit(PATCH, 0, "patch 2 SUCCESSFUL");
    host.run_shell("apt-mark hold db");
    let undone = host.assert_exit("patch rollback 2", 4, "1 not fully restored");
    assert!(undone.contains("db keeps its new version: /etc/db.ini"), "{undone}");
    assert_eq!(host.in_root("cat etc/db.ini etc/trusted"), "new a");

    host.run_shell("apt-mark unhold db");
    let undone = host.assert_exit("patch rollback 2", 0, "1 restored");
    assert!(!undone.contains("stays different"), "{undone}");
    assert_eq!(host.list_files("etc"), before);
}

#[test]
fn a_removed_package_keeps_its_configuration_for_the_next_installation() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::up();
    host.publish_files(
        "web=1",
        &[],
        r#"echo 1 >etc/web.conf; script postinst '[ -n "$2" ] || echo secret >$etc/web.key'"#,
    );

    let install = "update web=1 --apt --on h1 --soak 0s";
    let failed = host.assert_exit(&format!("{install} --ready 0s --check false"), 1, "ROLLED_BACK");
    assert!(failed.contains("have added: /etc/web.conf, /etc/web.key"), "{failed}");

    host.assert_exit(install, 0, "SUCCESSFUL");
    assert_eq!(host.in_root("cat etc/web.conf etc/web.key"), "1 secret");
}

#[test]
fn an_added_account_goes_unless_it_owns_files() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::up();
    host.publish("stable", "web=1", &[]);
    host.in_root("apt-get install --yes web; echo 'ann:x:61000:61000::/:' >etc/passwd; echo 'ann:old:' >etc/shadow");
    // All files of this test belong to `owner`.
    host.publish_files(
        "web=2",
        &[],
        r#"script postinst 'for user in idle:x:61001 owner:x:$(id -u); do
            echo $user:61000::/: >>$etc/passwd; echo ${user%%:*}:!: >>$etc/shadow
        done'"#,
    );

    host.assert_exit(PATCH, 0, "patch 2 SUCCESSFUL");
    host.in_root("sed -i s/old/new/ etc/shadow");
    let undone = host.assert_exit("patch rollback 2", 0, "1 restored");
    assert_eq!(
        host.in_root("cut -d : -f 1 etc/passwd; cat etc/shadow"),
        "ann owner ann:new: owner:!:"
    );
    assert!(undone.contains("may be in use: /etc/passwd, /etc/shadow"), "{undone}");
}

#[test]
fn scripts_that_need_the_new_configuration_get_it() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::up();
    host.publish("stable", "web=1", &[]);
    host.run_shell("apt-get install --yes web");
    host.publish_files(
        "web=2",
        &[],
        "script postinst 'touch $etc/web.env'; script prerm '. $etc/web.env'",
    );
    let before = host.list_files("etc");

    host.assert_exit(PATCH, 0, "patch 2 SUCCESSFUL");
    host.assert_exit("patch rollback 2", 0, "1 restored");
    assert_eq!(host.package_state(), "web=1 ;");
    assert_eq!(host.list_files("etc"), before);
}

#[test]
fn an_update_without_a_copy_still_rolls_back() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::with_migrating_package();
    host.assert_exit(PATCH, 0, "patch 2 SUCCESSFUL");

    // An agent of release 0.1.3 leaves the same record and files, but for this folder.
    let copy = host.in_root("find .. -path '*/releases/*' -name etc -type d -prune -perm 700 -print");
    host.in_root(&format!("rm -r '{copy}'"));
    let undone = host.assert_exit("patch rollback 2", 4, "ROLLBACK_INCOMPLETE");
    assert!(undone.contains("not restored: /etc, since"), "{undone}");
    assert_eq!(host.package_state(), "web=1 ;");
}
