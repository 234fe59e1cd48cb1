//! Tests services that get named secrets from the server.

use std::fs;

use super::format_3::cluster_with_stack;
use super::until_checked;
use crate::secrets::{assert_in_no_file, set_secret};

/// The scripts of a careless stack, each of which prints its secret. The member also saves it in the file `started`,
/// and cannot run with a value that ends in `bad`.
const SCRIPTS: [(&str, &str); 4] = [
    ("own/install.sh", r#"echo "installing with $PASSWORD""#),
    (
        "own/init.sh",
        r#"echo "formatting with $PASSWORD" | tee "$HEARSAY_STORAGE/data""#,
    ),
    (
        "own/run.sh",
        r#"case $PASSWORD in *bad) echo "ERROR cannot use $PASSWORD"; exit 3; esac
           echo "serving with $PASSWORD"; printf %s "$PASSWORD$MORE" >"$HEARSAY_STORAGE/started"; exec sleep 1000"#,
    ),
    (
        "own/check.sh",
        r#"[ "$(cat "$HEARSAY_STORAGE/started")" = "$PASSWORD$MORE" ] && echo "accepts $PASSWORD""#,
    ),
];

#[test]
fn a_member_gets_a_new_value_at_its_next_operation_and_no_output_shows_one() {
    let cluster = cluster_with_stack("[[role]]\nname = 'own'\n", &SCRIPTS);
    let demo = &cluster.0;
    let started = || cluster.read("demo/h1/services/q/own/storage/started");
    let add = [
        "service",
        "add",
        "q",
        "--stack",
        "three",
        "--on",
        "h1",
        "--secret",
        "PASSWORD=db",
    ];

    for flags in [&[][..], &["--dry-run"]] {
        let refused = demo.run(&[&add[..], flags].concat());
        assert!(refused.stderr.contains("there is no secret db"), "{refused:?}");
    }

    set_secret(demo, &["db"], b"tiger-it's \"one\"");
    let added = cluster.run_operation(&add[1..], 0, "add q SUCCESSFUL");
    for line in [
        "installing with ***\n",
        "formatting with ***\n",
        "healthy: accepts ***\n",
    ] {
        assert!(added.stdout.contains(line), "{added:?}");
    }
    assert_eq!(started(), "tiger-it's \"one\"");
    assert!(
        demo.run_ok(&["service", "settings", "q"])
            .contains("secrets PASSWORD=db")
    );
    until_checked("the member's status", || {
        cluster.member_values("detail")[0] == "accepts ***"
    });

    // The member keeps its value, which stays masked, and a rollback returns to it.
    let changed = set_secret(demo, &["db"], b"tiger-bad");
    assert!(
        changed.stderr.contains("only with `hearsay service restart`: q in "),
        "{changed:?}"
    );
    assert!(demo.run_ok(&["service", "logs", "q"]).contains("serving with ***\n"));
    let failed = cluster.run_operation(&["restart", "q"], 1, "restart q ROLLED_BACK");
    assert!(failed.stdout.contains("cannot use ***"), "{failed:?}");
    assert_eq!(started(), "tiger-it's \"one\"");

    // A named secret overrides the same variable of an env file.
    set_secret(demo, &["db"], b"tiger-two");
    let env_file = demo.0.write("env", "PASSWORD=rose\nMORE=+file\n");
    cluster.run_operation(&["set", "q", "--env-file", &env_file], 0, "set q SUCCESSFUL");
    assert_eq!(started(), "tiger-two+file");

    let removed = demo.run(&["secret", "rm", "db"]);
    assert!(
        removed
            .stderr
            .contains("cannot be started or changed without it: q in "),
        "{removed:?}"
    );
    assert!(
        demo.run(&["service", "restart", "q"])
            .stderr
            .contains("there is no secret db")
    );

    cluster.run_operation(&["set", "q", "--secret", "PASSWORD="], 0, "set q SUCCESSFUL");
    assert_eq!(started(), "rose+file");
    assert!(
        demo.run_ok(&["service", "history", "q"])
            .contains(r#"secret.PASSWORD "db" -> null"#)
    );
    assert!(
        demo.run(&["service", "revert", "q", "1"])
            .stderr
            .contains("there is no secret db")
    );
    assert_in_no_file("tiger-", &demo.0.path("demo/server"));

    cluster.run_operation(&["rm", "q"], 0, "remove q SUCCESSFUL");
    fs::remove_dir_all(cluster.path("demo/h1/services/q/own/storage")).unwrap();
    assert_in_no_file("tiger-", &demo.0.path("demo/h1"));
}

#[test]
fn the_values_of_an_env_file_are_masked_from_the_first_script_on() {
    let cluster = cluster_with_stack("[[role]]\nname = 'own'\n", &SCRIPTS);
    let env_file = cluster.0.0.write("env", "PASSWORD=tiger-lily\n");
    let add = ["add", "q", "--stack", "three", "--on", "h1", "--env-file", &env_file];

    let added = cluster.run_operation(&add, 0, "add q SUCCESSFUL").stdout;
    for line in [
        "installing with ***\n",
        "formatting with ***\n",
        "healthy: accepts ***\n",
    ] {
        assert!(added.contains(line), "{added}");
    }

    // The member keeps the value with which it has started.
    cluster.0.0.write("env", "PASSWORD=another-one\n");
    assert!(
        cluster
            .0
            .run_ok(&["service", "logs", "q"])
            .contains("serving with ***\n")
    );
    assert_in_no_file("tiger-", &cluster.0.0.path("demo/server"));
}
