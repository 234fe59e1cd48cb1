//! Tests that a right which was taken away is gone, and that no omitted flag widens rights or hosts.

use crate::jobs::Demo;

/// Starts a demo with h1 in the cluster `demo` and h2 in `payroll`, and the account `dev` without a role.
fn two_clusters() -> Demo {
    let demo = Demo::up("2");
    demo.bash_ok("hearsay host move h2 --cluster payroll; echo dev-password | hearsay account add dev --role none");
    demo.bash_ok(LOG_IN_DEV);
    demo
}

const LOG_IN_DEV: &str = "echo dev-password | HEARSAY_LOGIN=dev.toml hearsay login --name dev \
                          $(grep -o '127.0.0.1:[0-9]*' login.toml)";
const AS_DEV: &str = "HEARSAY_LOGIN=dev.toml hearsay";

#[test]
fn a_role_goes_or_the_one_that_remains_is_named() {
    let demo = two_clusters();
    let exec = format!("{AS_DEV} exec --on h1 -- true");

    for line in [
        "hearsay account role dev operator",
        "hearsay account add bot --no-password",
    ] {
        demo.assert_fails(line, 2, "several clusters (demo, payroll)");
    }
    demo.assert_fails("echo value | hearsay secret set payroll-db", 1, "several clusters");

    demo.bash_ok(&format!("hearsay account role dev operator --cluster demo; {exec}"));
    demo.assert_fails(
        "hearsay account role dev none --cluster '*'",
        1,
        "remain operator through the role in demo",
    );
    demo.bash_ok("hearsay account role dev viewer --cluster '*'; hearsay account role dev none");
    demo.assert_fails(&exec, 1, "needs the role operator");

    demo.bash_ok("hearsay account role dev operator --cluster '*'");
    for role in ["viewer", "none"] {
        let lower = format!("hearsay account role dev {role} --cluster demo");
        demo.assert_fails(&lower, 1, "remain operator through the role in all clusters");
    }
}

#[test]
fn a_new_password_ends_tokens_and_needs_the_old_one() {
    let demo = two_clusters();
    demo.bash_ok(&format!("{AS_DEV} token add >token.toml"));
    let whoami = "HEARSAY_LOGIN=token.toml hearsay whoami";

    let change =
        |old: &str| format!("printf '{old}\\nsecond-password\\n' | {AS_DEV} account password dev --keep-tokens");
    demo.assert_fails(&change("wrong"), 1, "the old password is wrong");
    demo.bash_ok(&format!("{}; {whoami}", change("dev-password")));

    demo.bash_ok("echo third-password | hearsay account password dev");
    demo.assert_fails(whoami, 1, "has ended");
}

#[test]
fn a_job_stays_in_the_cluster_in_which_it_ran() {
    let demo = two_clusters();
    demo.bash_ok(
        "hearsay exec --on h2 --shell 'echo salaries; false' || true
         hearsay host move h2 --cluster demo
         hearsay exec --on h2 -- echo harmless
         hearsay account role dev viewer --cluster demo",
    );

    demo.assert_fails(&format!("{AS_DEV} job log 1"), 1, "no job 1");
    let seen = demo.bash_ok(&format!("{AS_DEV} job ls; {AS_DEV} history; {AS_DEV} job log 2"));
    assert!(
        seen.contains("harmless") && !seen.contains("salaries") && !seen.contains("FAILED"),
        "{seen}"
    );

    // The former cluster still reads the job, but cannot run it again on a host that it has lost.
    demo.bash_ok("hearsay account role dev operator --cluster payroll");
    assert_eq!(demo.bash_ok(&format!("{AS_DEV} job log 1")), "salaries\n");
    demo.assert_fails(&format!("{AS_DEV} job retry 1"), 1, "operator in the cluster demo");
}

#[test]
fn after_a_restore_accounts_and_tokens_wait_and_schedules_run() {
    let demo = two_clusters();
    demo.0.write(
        "job.toml",
        &format!(
            "[[stage]]\non = 'h1'\nexec.command = ['touch', {:?}]\n",
            demo.0.path("ran")
        ),
    );
    demo.bash_ok(&format!(
        "hearsay account role dev operator --cluster demo; {AS_DEV} token add >token.toml
         {AS_DEV} schedule add often --job job.toml --cron '* * * * * *' --zone UTC
         hearsay server backup backup.tar.gz --data demo/server; hearsay account rm dev"
    ));

    crate::following::stop_process(&demo, "server");
    demo.bash_ok(
        "cp demo/server/first-password old-password; mv demo/server former; rm -f ran
         hearsay server restore backup.tar.gz --data demo/server; hearsay demo up 2
         ! cmp -s old-password demo/server/first-password",
    );
    hearsay_testing::until("a run of the schedule", || demo.0.path("ran").exists());

    let whoami = "HEARSAY_LOGIN=token.toml hearsay whoami";
    demo.assert_fails(&format!("{AS_DEV} whoami"), 1, "has ended");
    demo.assert_fails(LOG_IN_DEV, 1, "hearsay account confirm dev");
    demo.assert_fails(whoami, 1, "hearsay token confirm");
    assert!(demo.bash_ok("hearsay account ls").contains("HELD"));

    demo.bash_ok(&format!("hearsay account confirm dev; {LOG_IN_DEV}"));
    demo.assert_fails(whoami, 1, "hearsay token confirm");
    demo.bash_ok(&format!("hearsay token confirm --all; {whoami}"));
}

#[test]
fn ordinary_edits_do_not_widen_a_choice_of_hosts() {
    let demo = Demo::up("2");
    let chosen = demo.bash_ok(
        "hearsay host label h1 env=prod; hearsay host label h1 rack=7
         hearsay exec --dry-run --on 'all,!env=prod' -- true
         hearsay host label h1 --replace env=test; hearsay host ls --on h1",
    );
    assert!(
        chosen.starts_with("1 exec  h2\n") && chosen.ends_with("  env=test\n"),
        "{chosen}"
    );

    demo.0.write("hosts", "h1\n;h2\n");
    demo.assert_fails("hearsay exec --on @hosts -- true", 2, "hosts:2: `;` separates hosts");
}

#[test]
fn a_missing_key_stops_host_and_server() {
    let demo = Demo::up("1");
    for name in ["h1", "server"] {
        crate::following::stop_process(&demo, name);
    }
    demo.bash_ok("rm demo/h1/keyring demo/server/identity.pem");

    let token = "$(grep -o '\"token\":\"[^\"]*' demo/h1/server | cut -d'\"' -f4)";
    let agent =
        format!("timeout 60 hearsay agent --name h1 --bind 127.0.0.1:0 --api a.sock --data demo/h1 --server {token}");
    demo.assert_fails(&agent, 1, "keyring is missing");

    let server = "timeout 60 hearsay server --data demo/server --http 127.0.0.1:0 --listen 127.0.0.1:0";
    demo.assert_fails(server, 1, "has no identity.pem");
    assert!(!demo.0.path("demo/server/identity.pem").exists());
}
