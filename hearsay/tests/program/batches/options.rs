//! Tests the options of `hearsay batch run` on a local demo cluster: replacement strings such as `{.}`, the options
//! that it shares with `exec`, the dry run, the failure limit and `--stdout-only`.

use std::fs;
use std::io::Write as _;

use super::batch_json;
use crate::following::{spawn_hearsay, wait_for_output};
use crate::jobs::Demo;
use crate::support::CommandOutput;

/// Runs `batch run --on all` with further arguments.
fn run_batch(demo: &Demo, arguments: &[&str]) -> CommandOutput {
    demo.run(&[&["batch", "run", "--on", "all"], arguments].concat())
}

#[test]
fn replacement_strings_are_expanded_or_refused() {
    let demo = Demo::up("1");
    let list = demo.0.write("list", "a.txt\nb c.txt\n.d.txt\n");
    let folder = demo.0.path("").display().to_string();
    let rename = |flags: &[&str]| {
        run_batch(
            &demo,
            &[
                &["--each", &list, "--cwd", &folder],
                flags,
                &["--", "mv", "{}", "{.}.md"],
            ]
            .concat(),
        )
    };

    let plain = rename(&[]);
    assert!(
        plain.code == Some(2) && plain.stderr.contains("add --expand"),
        "{plain:?}"
    );
    assert_eq!(rename(&["--dry-run", "-I", "{}"]).stderr, "dry run: 3 items on h1\n");
    assert_eq!(
        rename(&["--dry-run", "--expand"]).stdout,
        "mv a.txt a.md\nmv 'b c.txt' 'b c.md'\nmv .d.txt .d.md\n"
    );
    assert_eq!(demo.run_ok(&["batch", "ls", "--json"]), "");

    for name in ["a", "b c", ".d"] {
        demo.0.write(&format!("{name}.txt"), name);
    }
    assert_eq!(rename(&["--expand"]).code, Some(0));
    for name in ["a", "b c", ".d"] {
        assert_eq!(fs::read_to_string(demo.0.path(&format!("{name}.md"))).unwrap(), name);
    }

    assert_eq!(
        run_batch(&demo, &["--count", "2", "-I", "@", "--", "echo", "{}", "@"]).stdout,
        "{} 0\n{} 1\n"
    );
    assert!(
        run_batch(&demo, &["--count", "1", "--", "echo", "{/}"])
            .stderr
            .contains("has `{/}`")
    );
    let unknown = demo.run(&["batch", "run", "--on", "h9", "--count", "1", "--dry-run", "--", "true"]);
    assert!(unknown.code == Some(1) && unknown.stdout.is_empty(), "{unknown:?}");
}

#[test]
fn items_get_the_options_of_exec_also_in_a_retry() {
    let demo = Demo::up("1");
    // The script fails until the file `cure` exists.
    let script = demo.0.write(
        "work.sh",
        "test -e cure && echo $1 $HEARSAY_ITEM $A $B $(cat) $(id -u)\n",
    );
    let secrets = demo.0.write("secrets", "B=from-file\n");
    let folder = demo.0.path("").display().to_string();
    let user = rustix::process::geteuid().as_raw().to_string();
    let flags = [
        "--script",
        &script,
        "--env",
        "A=hunter2",
        "--env-file",
        &secrets,
        "--cwd",
        &folder,
        "--user",
        &user,
    ];

    let mut first = spawn_hearsay(
        &demo,
        &[
            &["batch", "run", "--on", "h1", "--count", "2", "--stdin"][..],
            &flags,
            &["--", "n{}"],
        ]
        .concat(),
    );
    first.stdin.take().unwrap().write_all(b"typed").unwrap();
    assert_eq!(wait_for_output(first).code, Some(1));

    demo.0.write("cure", "");
    demo.run_ok(&["batch", "retry", "1"]);
    let expected = [0, 1]
        .map(|item| format!("n{item} {item} hunter2 *** typed {user}\n"))
        .concat();
    assert_eq!(demo.run_ok(&["batch", "output", "1"]), expected);

    assert!(
        demo.run_ok(&["batch", "show", "1"])
            .contains(&format!("user {user} · cwd {folder} · env A · env file"))
    );
    let shown = [
        batch_json(&demo, "1").to_string(),
        demo.run_ok(&["job", "show", "1", "--json"]),
        demo.run_ok(&["history"]),
    ];
    // dHlwZWQ is "typed" in base64.
    assert!(
        !["hunter2", "typed", "dHlwZWQ"]
            .iter()
            .any(|secret| shown.concat().contains(secret)),
        "{shown:?}"
    );

    assert_eq!(
        run_batch(&demo, &["--count", "2", "--shell", "echo {} | tr 01 ab"]).stdout,
        "a\nb\n"
    );
    assert!(
        run_batch(&demo, &["--each", "-", "--stdin", "--", "cat"])
            .stderr
            .contains("cannot share standard input")
    );
}

#[test]
fn a_mistyped_program_stops_at_the_failure_limit() {
    let demo = Demo::up("1");
    demo.run_ok(&["host", "label", "h1", "slots=1"]);
    let ended = run_batch(&demo, &["--count", "300", "--max-failures", "2", "--", "gzpi", "{}"]);
    assert!(
        ended.code == Some(1) && ended.stderr.contains("FAILED: 0 successful, 2 failed, 298 canceled"),
        "{ended:?}"
    );
}

#[test]
fn standard_error_stays_out_of_the_output() {
    let demo = Demo::up("1");

    let line = r"seq 30000 >&2; printf 'out{}\377'; echo trouble{} >&2; [ {} != 1 ]";
    let flags = ["--count", "3", "--shell", line];
    let run_with = |extra_flags: &[&str]| {
        spawn_hearsay(&demo, &[&["batch", "run", "--on", "h1"], extra_flags, &flags].concat())
            .wait_with_output()
            .unwrap()
    };

    let mixed = String::from_utf8_lossy(&run_with(&[]).stdout).into_owned();
    assert!(mixed.contains("trouble0"));

    let ended = run_with(&["--stdout-only"]);
    assert_eq!(
        (ended.status.code(), &ended.stdout[..]),
        (Some(1), &b"out0\xffout2\xff"[..])
    );
    let error = String::from_utf8(ended.stderr).unwrap();
    assert!(
        error.contains("item 1 failed on h1") && error.contains("\n  30000\n  trouble1\nbatch 2"),
        "{error}"
    );
    assert!(!error.contains("trouble0"), "{error}");
}

#[test]
fn a_secret_is_masked_in_both_streams_and_never_shown() {
    let demo = Demo::up("1");
    let line = "echo ${#A}; echo $A >&2; [ {} = 0 ] || { echo $A; exit 1; }";
    let ended = run_batch(
        &demo,
        &[
            "--count",
            "2",
            "--secret-env",
            "A=hunter2",
            "--stdout-only",
            "-I",
            "{}",
            "--shell",
            line,
        ],
    );

    // The first line is the secret's length, which proves that the command got the real value.
    assert!(
        ended.stdout == "7\n" && ended.stderr.contains("\n  7\n  ***\n  ***\n"),
        "{ended:?}"
    );
    let shown = batch_json(&demo, "1").to_string();
    assert!(
        shown.contains(r#""env_names":["A"]"#) && !shown.contains("hunter2"),
        "{shown}"
    );
}
