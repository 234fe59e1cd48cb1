//! Tests that the secrets of jobs and webhooks stay out of output, listings and the server's files.

use std::fs::{self, File};
use std::path::Path;

use crate::jobs::Demo;
use crate::support::{CommandOutput, clean_command, hearsay};
use crate::updates::backup::restore_backup;

/// Runs `hearsay secret set` with these arguments, and with `input` as its standard input.
pub(crate) fn set_secret(demo: &Demo, arguments: &[&str], input: &[u8]) -> CommandOutput {
    let file = demo.0.path("input");
    fs::write(&file, input).unwrap();

    let mut command = hearsay(&[&["secret", "set"], arguments].concat());
    command.env("HEARSAY_LOGIN", demo.0.path("login.toml"));
    command.stdin(File::open(file).unwrap()).output().unwrap().into()
}

#[track_caller]
pub(crate) fn assert_in_no_file(text: &str, folder: &Path) {
    let grep = clean_command("grep")
        .args(["-rl", "-e", text])
        .arg(folder)
        .output()
        .unwrap();
    // grep exits with 1 if it finds nothing.
    assert_eq!(
        (grep.status.code(), String::from_utf8_lossy(&grep.stdout).as_ref()),
        (Some(1), "")
    );
}

#[test]
fn a_named_secret_reaches_commands_survives_a_restore_and_is_in_no_file() {
    let demo = Demo::up("1");
    let received = demo.0.path("received");
    let script = format!(r#"printf %s "$TOKEN" >{received:?}; echo "got $TOKEN"; [ "${{TOKEN#*-}}" = moth ]"#);
    let exec = ["exec", "--on", "h1", "--secret", "TOKEN=db", "--shell", &script];
    assert!(demo.run(&exec).stderr.contains("there is no secret db"));

    assert_eq!(
        set_secret(&demo, &["db"], b"tiger-lily\n").stdout,
        "set the secret db for all clusters\n"
    );
    let failed = demo.run(&exec);
    assert!(
        failed.code == Some(1) && failed.stdout.contains("got ***\n"),
        "{failed:?}"
    );
    assert_eq!(fs::read_to_string(&received).unwrap(), "tiger-lily");

    set_secret(&demo, &["db"], b"tiger-moth\n");
    assert!(demo.run_ok(&["job", "retry", "1", "--follow"]).contains("got ***\n"));
    let batch = demo.run(&[&["batch", "run", "--count", "1"], &exec[1..]].concat());
    assert_eq!((batch.code, batch.stdout.as_str()), (Some(0), "got ***\n"));
    assert!(demo.run_ok(&["secret", "ls"]).contains("\ndb      all clusters  "));

    assert!(demo.run_ok(&["job", "show", "1"]).contains(" TOKEN=db\n"));
    assert!(demo.run_ok(&["batch", "show", "1"]).contains("secrets TOKEN=db"));

    let data = demo.0.path("demo/server");
    let backup = demo.0.write("backup.tar.gz", "");
    demo.run_ok(&["server", "backup", &backup, "--data", data.to_str().unwrap()]);
    let unpacked = demo.0.path("unpacked");
    fs::create_dir(&unpacked).unwrap();
    assert!(
        clean_command("tar")
            .args(["-xzf", &backup, "-C"])
            .arg(&unpacked)
            .status()
            .unwrap()
            .success()
    );
    assert_in_no_file("tiger-", &demo.0.path("demo/server"));
    assert_in_no_file("tiger-", &unpacked);

    let moved = set_secret(&demo, &["db", "--cluster", "lab"], b"tiger-moth");
    assert!(moved.stderr.contains("the cluster lab has no host"), "{moved:?}");
    assert!(demo.run(&exec).stderr.contains("the secret db is not for the cluster"));
    demo.run_ok(&["secret", "rm", "db"]);
    assert_eq!(demo.run_ok(&["secret", "ls"]).lines().count(), 1);

    assert_eq!(restore_backup(&demo, &backup).code, Some(0));
    assert_eq!(demo.run(&["demo", "up", "1"]).code, Some(0));
    assert!(demo.run_ok(&exec).contains("got ***\n"));
}

#[test]
fn the_next_run_of_a_schedule_gets_the_new_value() {
    let demo = Demo::up("1");
    let job = "[[stage]]\non = 'h1'\nexec = { shell = 'echo $KEY has ${#KEY}', secrets = { KEY = 'db' } }\n";
    set_secret(&demo, &["db"], b"tiger");
    demo.run_ok(&["schedule", "add", "nightly", "--job", &demo.0.write("job.toml", job)]);
    assert!(demo.run_ok(&["schedule", "run", "nightly"]).contains("*** has 5\n"));

    set_secret(&demo, &["db"], b"tiger-lily");
    assert!(demo.run_ok(&["schedule", "run", "nightly"]).contains("*** has 10\n"));

    // An account without a role may run the schedule, but neither lists the secret nor repeats a run.
    demo.run_ok(&["account", "add", "desk", "--role", "none", "--no-password"]);
    demo.run_ok(&["schedule", "allow", "nightly", "desk"]);
    let login = demo
        .0
        .write("desk", &demo.run_ok(&["token", "add", "--account", "desk"]));
    let as_desk = |arguments: &[&str]| -> CommandOutput {
        hearsay(arguments).env("HEARSAY_LOGIN", &login).output().unwrap().into()
    };
    assert!(as_desk(&["whoami"]).stdout.contains("roles    none\n"));
    assert!(as_desk(&["schedule", "run", "nightly"]).stdout.contains("*** has 10\n"));
    assert_eq!(as_desk(&["secret", "ls"]).stdout.lines().count(), 1);
    assert!(
        as_desk(&["job", "retry", "3"])
            .stderr
            .contains("may only run the schedule of job 3")
    );

    let removed = demo.run(&["secret", "rm", "db"]);
    assert!(removed.stderr.contains("nightly"), "{removed:?}");
    assert!(
        demo.run(&["schedule", "run", "nightly"])
            .stderr
            .contains("there is no secret db")
    );
}

#[test]
fn a_value_means_the_same_however_its_file_was_saved() {
    let demo = Demo::up("1");
    let received = demo.0.path("received");
    let script = format!(r#"printf %s "$KEY" >{received:?}"#);
    let utf_16: Vec<u8> = "\u{feff}größe\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();

    for (arguments, input, value) in [
        (
            &["KEY"][..],
            "\u{feff} it's\r\n$two \r\n\r\n".as_bytes(),
            " it's\n$two ",
        ),
        (&["KEY"], &utf_16, "größe"),
        (&["KEY", "--keep-line-ends"], b"one\r\ntwo\n", "one\r\ntwo\n"),
    ] {
        assert_eq!(set_secret(&demo, arguments, input).code, Some(0));
        demo.run_ok(&["exec", "--on", "h1", "--secret", "KEY", "--shell", &script]);
        assert_eq!(fs::read_to_string(&received).unwrap(), value);
    }

    for (arguments, input, error) in [
        (&["KEY"][..], &b"\r\n"[..], "is empty"),
        (&["KEY"], b"tiger\0", "NUL"),
        (&["KEY"], b"tiger\xff", "not UTF-8"),
        (&["KEY"], &b"tiger".repeat(14_000), "may have 65536"),
        (&["KEY"], &b"tiger".repeat(60_000), "may have 65536"),
        (&["KEY", "tiger"], b"", "on standard input"),
        (&["KEY=tiger"], b"", "on standard input"),
    ] {
        let refused = set_secret(&demo, arguments, input);
        let is_explained = refused.stderr.contains(error) && !refused.stderr.contains("tiger");
        assert!(refused.code == Some(2) && is_explained, "{refused:?}");
    }
}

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

    assert_in_no_file("tiger-lily", &demo.0.path("demo/server"));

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
        listed.ends_with(&format!(
            "http://{closed_address}  starting  -              job.failed,host.lost\n"
        )),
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
    fs::write(&keytab, b"\x05\x02\xff secret").unwrap();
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
