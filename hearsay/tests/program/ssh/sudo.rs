//! Tests when the agent of a host by SSH uses sudo, and how it reports that sudo has refused. Stand-ins replace `sudo`
//! and `id` here, and `checks/integrations/ssh-sudo.sh` tests with real rights.

use std::fs;

use super::{SshHost, assert_fails};

/// The stand-in for `id`. It reports a user who owns nothing, until the stand-in for `sudo` has created the file
/// `is-root`.
const FAKE_ID: &str = r#"#!/bin/sh
[ -e "${0%/*}/is-root" ] || case $* in -u | -un) exec echo 54321 ;; esac
PATH=${PATH#*:} exec id "$@"
"#;

#[test]
fn sudo_is_used_only_for_what_the_login_cannot_do() {
    let host = SshHost::new();
    host.add_stand_in("id", FAKE_ID);
    // Runs a command that must succeed, and returns whether it called sudo.
    let uses_sudo = |subcommand: &str, arguments: &[&str]| {
        let ended = host.run(subcommand, arguments);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        fs::remove_file(host.path("bin/is-root")).is_ok()
    };
    let user = rustix::process::getuid().as_raw().to_string();
    let text = host.demo.0.write("text", "text\n");

    assert!(!uses_sudo("exec", &["--", "true"]));
    assert!(uses_sudo("exec", &["--user", &user, "--shell", "command -v reboot"]));
    // `reboot` must be the stand-in, so that the reboot below never restarts this machine.
    assert_eq!(host.last_job_log().trim_end(), host.path("bin/reboot"));

    assert!(!uses_sudo("put", &[&text, &host.path("new")]));
    assert!(uses_sudo("put", &[&text, &host.path("owned"), "--owner", &user]));
    assert!(uses_sudo(
        "put",
        &[&host.demo.0.write("binary", "\0\n"), &host.path("new")]
    ));
    assert_eq!(fs::read(host.path("new")).unwrap(), b"\0\n");

    assert!(uses_sudo("reboot", &["--timeout", "30s"]));
    assert_fails(
        &host.run("exec", &["--user", "nobody-at-all", "--", "true"]),
        "has no user nobody-at-all",
    );

    // While this file exists, the stand-in for `sudo` fails for lack of a password.
    host.demo.0.write("bin/password", "");
    let refusal = "cannot become root on root@db1 (sudo: a password is required): let that login run `sudo sh` without";
    assert_fails(
        &host.run("exec", &["--user", &user, "--", "touch", &host.path("ran")]),
        refusal,
    );
    assert!(!host.demo.0.path("ran").exists());
    assert_fails(&host.run("put", &[&text, &host.path("no/folder")]), refusal);
    assert_fails(
        &host.run("exec", &["--env-file", &host.path("no/secrets"), "--", "true"]),
        refusal,
    );

    // Work that needs no root rights still succeeds while sudo refuses.
    assert!(!uses_sudo("put", &[&text, &host.path("owned"), "--dry-run"]));
}
