//! Tests that a rollback does not undo the jobs that ran beside a patch, with the real apt and dpkg.

use hearsay_testing::need::{APT, require};
use hearsay_testing::until;

use super::AptHost;

const PATCH: &str = "patch apply --on h1 --soak 0s";

/// Takes all rights from `u1`, and deletes `u2`.
const REVOKE: &str = "rm etc/sudoers.d/u1; sed -i s/u1// etc/group; sed -i /^u2:/d etc/passwd etc/shadow";

impl AptHost {
    /// Installs `web`, and publishes a version whose script writes `/etc/web.conf`, and waits while `waits` exists.
    fn with_accounts_and_slow_package() -> Self {
        let host = Self::up();
        host.publish("stable", "web=1", &[]);
        host.in_root(
            r"apt-get install --yes web; touch waits; cd etc; echo old >web.conf
            printf 'u1:x:61001:61001::/:\nu2:x:61002:61002::/:\n' >passwd; printf 'u1:a:\nu2:b:\n' >shadow
            echo sudo:x:27:u1 >group; mkdir sudoers.d; echo 'u1 ALL=(ALL) ALL' >sudoers.d/u1",
        );
        host.publish_files(
            "web=2",
            &[],
            "script postinst 'echo new >$etc/web.conf; cd $etc/..; touch began; while [ -e waits ]; do sleep 0.05; done'",
        );
        host
    }

    fn start_slow_patch(&self) {
        self.assert_exit(&format!("{PATCH} --detach"), 0, "patch 2");
        self.await_file("began");
    }

    fn await_file(&self, name: &str) {
        until(name, || self.sandbox().path("root").join(name).exists());
    }

    /// Starts a job that runs a line of shell in the root folder of the host's packages.
    fn start_job(&self, line: &str, flags: &[&str]) {
        let line = format!("cd '{}'; {line}", self.sandbox().path("root").display());
        self.0
            .run_ok(&[&["exec", "--on", "h1", "--detach", "--shell", &line], flags].concat());
    }

    fn await_log(&self, job: u32, text: &str) {
        until(text, || {
            let log = self.run(&format!("job log {job}"));
            (log.stdout + &log.stderr).contains(text)
        });
    }

    fn rights(&self) -> String {
        self.in_root("cd etc; cut -d : -f 1 passwd shadow; cat group; ls sudoers.d")
    }
}

const REVOKED: &str = "u1 u1 sudo:x:27:";

#[test]
fn a_job_waits_for_the_transaction_and_outlasts_its_rollback() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::with_accounts_and_slow_package();
    host.start_slow_patch();

    host.start_job(REVOKE, &[]);
    host.await_log(3, "waiting until this host has changed its packages");
    host.in_root("rm waits");
    host.assert_exit("patch show 2 --follow", 0, "SUCCESSFUL");
    assert_eq!(host.run("job follow 3").code, Some(0));

    host.assert_exit("patch rollback 2", 0, "ROLLED_BACK: 1 restored");
    assert_eq!((&*host.rights(), &*host.in_root("cat etc/web.conf")), (REVOKED, "old"));
}

#[test]
fn a_transaction_waits_for_the_job_that_runs() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::with_accounts_and_slow_package();
    host.start_job(
        &format!("touch runs; while [ -e waits ]; do sleep 0.05; done; {REVOKE}"),
        &[],
    );
    host.await_file("runs");

    host.assert_exit(&format!("{PATCH} --detach"), 0, "patch 3");
    host.await_log(3, "waiting for the jobs that run on this host");
    host.in_root("rm waits");
    host.assert_exit("patch show 3 --follow", 0, "SUCCESSFUL");

    host.assert_exit("patch rollback 3", 0, "ROLLED_BACK: 1 restored");
    assert_eq!((&*host.rights(), &*host.in_root("cat etc/web.conf")), (REVOKED, "old"));
}

#[test]
fn after_a_job_that_could_not_wait_the_rollback_leaves_etc_alone_and_is_incomplete() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::with_accounts_and_slow_package();
    host.start_slow_patch();

    host.start_job(&format!("{REVOKE}; rm waits"), &["--timeout", "10s"]);
    host.assert_exit("patch show 2 --follow", 0, "SUCCESSFUL");

    for _ in 0..2 {
        let undone = host.assert_exit("patch rollback 2", 4, "ROLLBACK_INCOMPLETE: 1 not fully restored (h1)");
        assert!(
            undone.contains("this may be its work: /etc/group, /etc/passwd, "),
            "{undone}"
        );
        assert_eq!((&*host.rights(), &*host.package_state()), (REVOKED, "web=1 ;"));
    }
}

#[test]
fn a_rollback_names_each_account_and_right_that_it_brings_back() {
    if !require(&[APT]) {
        return;
    }
    let host = AptHost::with_accounts_and_slow_package();
    host.start_slow_patch();

    // An edit by hand cannot be told from that of the package's script.
    host.in_root(&format!("{REVOKE}; rm waits"));
    host.assert_exit("patch show 2 --follow", 0, "SUCCESSFUL");

    let undone = host.assert_exit("patch rollback 2", 0, "1 restored");
    let expected = "has brought back the account u2, the former /etc/sudoers.d/u1, u1 in the group sudo\n";
    assert!(undone.contains(expected), "{undone}");
}
