//! Tests what format 3 of `stack.toml` adds, with real processes: scripts that roles share, the signal that stops a
//! member, and the role's user in a demo.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use hearsay_testing::{need, require};

use super::ServiceCluster;
use crate::jobs::Demo;

/// Starts one host, and uploads the stack `three` with these roles and files.
pub(super) fn cluster_with_stack(roles: &str, files: &[(&str, &str)]) -> ServiceCluster {
    let cluster = ServiceCluster(Demo::up("1"));
    let sandbox = &cluster.0.0;
    for folder in ["stack/scripts", "stack/own"] {
        fs::create_dir_all(sandbox.path(folder)).unwrap();
    }

    let manifest = format!("format = 3\nname = 'three'\nversion = '1'\n{roles}");
    sandbox.write("stack/stack.toml", &manifest);
    for (path, content) in files {
        sandbox.write(&format!("stack/{path}"), content);
    }

    cluster.0.run_ok(&["stack", "add", &cluster.path("stack")]);
    cluster
}

#[test]
fn a_shared_script_serves_each_role_that_lacks_its_own() {
    let cluster = cluster_with_stack(
        "[[role]]\nname = 'own'\n[[role]]\nname = 'bare'\n",
        &[
            ("scripts/init.sh", r#"echo "$HEARSAY_ROLE" >"$HEARSAY_STORAGE/data""#),
            ("scripts/run.sh", "exec sleep 1000"),
            ("scripts/check.sh", r#". ./words.sh; echo "$WORD by $HEARSAY_ROLE""#),
            ("scripts/words.sh", "WORD=shared"),
            ("own/check.sh", "echo private"),
        ],
    );

    cluster.run_operation(&["add", "q", "--stack", "three", "--on", "h1"], 0, "add q SUCCESSFUL");
    let restart = cluster.run_operation(&["restart", "q"], 0, "restart q SUCCESSFUL");

    for detail in ["healthy: private", "healthy: shared by bare"] {
        assert!(restart.stdout.contains(detail), "{restart:?}");
    }
    assert_eq!(cluster.read("demo/h1/services/q/bare/storage/data"), "bare");

    let record = cluster.read("demo/h1/services/q/bare/state/record.json");
    assert!(record.replace(' ', "").contains(r#""format":4"#), "{record}");
}

#[test]
fn only_the_main_process_gets_the_stop_signal() {
    // The child outlives the main process, so it is then terminated as a leftover.
    let run = r#"cd "$HEARSAY_STORAGE"
        sh -c 'trap "echo child USR1 >>signals" USR1; trap "echo child TERM >>signals; exit" TERM
               touch child; while :; do sleep 0.05; done' &
        trap 'sleep 0.3; echo main USR1 >>signals; exit' USR1
        trap 'echo main TERM >>signals; exit' TERM
        touch main; while :; do sleep 0.05; done"#;
    let cluster = cluster_with_stack(
        "[[role]]\nname = 'own'\nstop_signal = 'SIGUSR1'\n",
        &[
            ("own/run.sh", run),
            ("own/check.sh", r#"cd "$HEARSAY_STORAGE" && ls main child"#),
        ],
    );

    cluster.run_operation(&["add", "q", "--stack", "three", "--on", "h1"], 0, "add q SUCCESSFUL");
    cluster.run_operation(&["stop", "q"], 0, "stop q SUCCESSFUL");

    assert_eq!(
        cluster.read("demo/h1/services/q/own/storage/signals"),
        "main USR1\nchild TERM"
    );
}

#[test]
fn a_role_may_keep_its_user_in_a_demo() {
    if !require(&[need::ROOT]) {
        return;
    }

    let cluster = cluster_with_stack(
        "[[role]]\nname = 'own'\nuser = 'nobody'\nuser_in_demo = true\n[[role]]\nname = 'plain'\nuser = 'nobody'\n",
        &[
            ("scripts/run.sh", r#"touch "$HEARSAY_STORAGE/ran"; exec sleep 1000"#),
            ("scripts/check.sh", r#"test -O "$HEARSAY_STORAGE/ran""#),
        ],
    );
    let add = ["add", "q", "--stack", "three", "--on", "h1"];
    let top = cluster.path("");
    let top = top.trim_end_matches('/');

    fs::set_permissions(top, Permissions::from_mode(0o700)).unwrap();
    let refusal = format!("add q FAILED (job 1): h1: the user nobody may not enter {top}: run `hearsay demo down`");
    cluster.run_operation(&add, 1, &refusal);

    fs::set_permissions(top, Permissions::from_mode(0o711)).unwrap();
    cluster.run_operation(&add, 0, "add q SUCCESSFUL");

    let owner = |role: &str| {
        let file = cluster.path(&format!("demo/h1/services/q/{role}/storage/ran"));
        fs::metadata(file).unwrap().uid()
    };
    assert_ne!(owner("own"), 0);
    assert_eq!(owner("plain"), 0);
}
