//! Tests that the secrets of jobs and webhooks stay out of output, listings and the server's files. The tests run on a
//! demo: a server and its hosts as local processes. `Demo::up("1")` starts one with the host h1, and `demo.0` is its
//! temporary folder.

use crate::jobs::Demo;
use crate::support::clean_command;

#[test]
fn a_secret_variable_is_in_no_output_and_no_file() {
    let demo = Demo::up("1");
    // The script prints the secret in two separate writes, and then whole on standard error. It ends with `tig`, which
    // begins like the secret but must not be hidden.
    let split_script =
        r#"printf "a ${TOKEN%-*}"; sleep 0.1; echo "-${TOKEN#*-} b"; echo "$PLAIN $TOKEN" >&2; printf tig"#;
    let flags = [
        "--on",
        "h1",
        "--env",
        "PLAIN=rose",
        "--secret-env=TOKEN=tiger-lily",
        "--shell",
    ];
    let printed = demo.run_ok(&[&["exec"], &flags[..], &[split_script]].concat());
    assert!(
        printed.contains("a *** b\n") && printed.contains("rose ***\n") && printed.contains("tig\n"),
        "{printed}"
    );

    let failing_script = r#"echo "out $TOKEN"; echo "error $TOKEN" >&2; false"#;
    let batch = demo.run(
        &[
            &["batch", "run", "--count", "1", "--stdout-only"],
            &flags[..],
            &[failing_script],
        ]
        .concat(),
    );
    let printed = batch.stdout + &batch.stderr;
    assert!(
        printed.contains("out ***") && printed.contains("error ***"),
        "{printed}"
    );

    // With `--stdout-only`, a command that succeeds still fails its item if a secret was masked in its output.
    let changed = demo.run(
        &[
            &["batch", "run", "--count", "1", "--stdout-only"],
            &flags[..],
            &["echo $TOKEN"],
        ]
        .concat(),
    );
    assert!(
        changed.code == Some(1) && changed.stderr.contains("has changed its output"),
        "{changed:?}"
    );

    demo.run_ok(&["batch", "rm", "2"]);
    assert!(!demo.run_ok(&["history"]).contains("echo $TOKEN\n"));
    assert!(demo.run_ok(&["job", "show", "1"]).contains("PLAIN TOKEN"));

    let grep = clean_command("grep")
        .args(["-rl", "-e", "tiger-lily"])
        .arg(demo.0.path("demo/server"))
        .output()
        .unwrap();
    // grep exits with 1 if it finds nothing.
    assert_eq!((grep.status.code(), grep.stdout.as_slice()), (Some(1), &b""[..]));

    assert!(demo.run(&["job", "rm", "2"]).stderr.contains("`hearsay batch rm 1`"));
    assert_eq!(demo.run_ok(&["job", "rm", "1"]), "removed job 1\n");
    assert!(
        demo.run_ok(&["history", "--who", "admin", "--since", "1h"])
            .ends_with("admin  job.removed  job 1\n")
    );
}

#[test]
fn a_webhook_shows_its_secret_once_and_its_url_never() {
    let demo = Demo::up("1");
    // The listener is dropped at once, so this port refuses connections.
    let closed_address = std::net::TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();

    let added = demo.run(&[
        "webhook",
        "add",
        "chat",
        &format!("http://{closed_address}/token"),
        "--events",
        "HOST.LOST",
    ]);
    assert!(
        added.code == Some(0) && added.stdout.starts_with("whsec_") && added.stdout.lines().count() == 1,
        "{added:?}"
    );

    demo.run_ok(&[
        "webhook",
        "set",
        "chat",
        "--events",
        "job.failed,host.lost",
        "--text-only",
    ]);
    let listed = demo.run_ok(&["webhook", "ls"]);
    assert!(
        listed.ends_with(&format!("http://{closed_address}  starting  job.failed,host.lost\n")),
        "{listed}"
    );

    let tested = demo.run(&["webhook", "test", "chat"]);
    assert!(
        tested.code == Some(1) && tested.stderr.contains("not delivered: cannot reach"),
        "{tested:?}"
    );

    demo.run_ok(&["webhook", "rm", "chat"]);
    assert_eq!(demo.run_ok(&["webhook", "ls"]).lines().count(), 1);
}

#[test]
fn the_trace_of_a_shell_reveals_no_secret_with_an_apostrophe() {
    let demo = Demo::up("1");

    for secret in ["TOKEN=it's-s3cret", "TOKEN=it's\\\ts3cret"] {
        let trace = r#"for shell in bash sh; do $shell -xc ': "$TOKEN"'; done"#;
        let printed = demo.run_ok(&["exec", "--on", "h1", "--secret-env", secret, "--shell", trace]);
        assert!(
            printed.matches("***").count() == 2 && !printed.contains("s3cret"),
            "{printed}"
        );
    }

    let comparison = ["bash", "-xc", r#"[[ x != "$TOKEN" ]]"#];
    let printed = demo.run_ok(
        &[
            &["exec", "--on", "h1", "--secret-env", "TOKEN=s3cret", "--"],
            &comparison[..],
        ]
        .concat(),
    );
    assert!(printed.contains("[[ x != *** ]]"), "{printed}");
}

#[test]
fn removing_a_job_names_the_artifact_that_has_its_file() {
    let demo = Demo::up("1");
    let keytab = demo.0.path("keytab");
    std::fs::write(&keytab, b"\x05\x02\xff secret").unwrap();
    demo.run_ok(&[
        "put",
        keytab.to_str().unwrap(),
        demo.0.path("copy").to_str().unwrap(),
        "--on",
        "h1",
    ]);

    let removed = demo.run(&["job", "rm", "1"]);
    let (_, sha256) = removed.stderr.trim().split_once("hearsay artifact rm ").unwrap();
    let stored = demo.0.path("demo/server/artifacts").join(sha256);
    assert!(removed.code == Some(0) && stored.exists(), "{removed:?}");

    demo.run_ok(&["artifact", "rm", sha256]);
    assert!(!stored.exists());
}
