//! Tests the `hearsay batch` commands.

mod options;

use std::fs;
use std::io::Write as _;
use std::process::Stdio;

use hearsay_testing::until;
use rustix::process::{Pid, kill_process};
use serde_json::Value;

use crate::following::{spawn_hearsay, stop_process, wait_for_output};
use crate::jobs::Demo;
use crate::support::{CommandOutput, Signal, hearsay};

/// Returns the JSON of `batch show` for a batch, or null if the command prints none, as for a batch that does not exist
/// yet.
fn batch_json(demo: &Demo, id: &str) -> Value {
    serde_json::from_str(&demo.run(&["batch", "show", id, "--json"]).stdout).unwrap_or_default()
}

#[test]
fn items_are_single_arguments_and_their_output_is_in_order() {
    let demo = Demo::up("2");
    let marker = demo.0.path("marker").display().to_string();
    let items = [
        "a  b ",
        &format!("$(touch {marker}); `id` '\"\\"),
        "-n",
        "{}",
        "A=b",
        "ü*",
    ];

    let mut command = hearsay(&["batch", "run", "--on", "all", "--each", "-", "--", "sh", "-c"]);
    command.args([
        r#"[ "$1" = "<$HEARSAY_ITEM>" ] && printf '%s %s\n' $# "$1""#,
        "sh",
        "<{}>",
    ]);
    command.env("HEARSAY_LOGIN", demo.0.path("login.toml"));
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The list has a byte order mark, Windows line endings and blank lines.
    write!(child.stdin.take().unwrap(), "\u{feff}{}", items.join("\r\n \r\n")).unwrap();

    let CommandOutput { code, stdout: out, stderr: error } = wait_for_output(child);
    assert_eq!(
        (code, &out),
        (Some(0), &items.map(|item| format!("1 <{item}>\n")).concat()),
        "{error}"
    );
    assert!(
        error.contains("batch 1 SUCCESSFUL: 6 successful in ") && !fs::exists(marker).unwrap(),
        "{error}"
    );
    assert!(
        error.starts_with("hearsay: warning: standard input:1: the spaces around the item"),
        "{error}"
    );
    assert_eq!(demo.run_ok(&["batch", "output", "1"]), out);

    // The first item ends last, and the output takes several pages.
    let script = r"[ {} != 0 ] || sleep 0.3; head -c 300000 /dev/zero | tr '\0' {}";
    let ended = demo.run(&["batch", "run", "--on", "all", "--count", "4", "--", "sh", "-c", script]);
    assert!(
        ended.stdout == ["0", "1", "2", "3"].map(|digit| digit.repeat(300_000)).concat(),
        "{}",
        ended.stderr
    );

    // A list of this size is uploaded as an artifact.
    let lines: String = (0..20).map(|number| format!("{number:04000}\n")).collect();
    let list = demo.0.write("list", &lines);
    let echoed = demo.run(&["batch", "run", "--on", "all", "--each", &list, "--", "echo", "{}"]);
    assert!(echoed.stdout == lines);

    // The list of jobs has only its heading, because it leaves out the jobs of batches.
    assert_eq!(demo.run_ok(&["job", "ls"]).lines().count(), 1);
    assert_eq!(demo.run_ok(&["batch", "ls", "--json"]).lines().count(), 3);

    for (list, command, expected) in [
        ("\n", "true", "list gives no item"),
        (
            &format!("a\n{}", "b".repeat(5000)),
            "true",
            "list:2: the item has 5000 bytes",
        ),
        ("a", "echo {}", "in shell code"),
    ] {
        let list = demo.0.write("list", list);
        let ended = demo.run(&[
            "batch", "run", "--on", "all", "--each", &list, "--", "sh", "-c", command,
        ]);
        assert!(ended.code == Some(2) && ended.stderr.contains(expected), "{ended:?}");
    }
}

#[test]
fn failed_items_are_named_and_only_they_are_retried() {
    let demo = Demo::up("2");
    let runs = demo.0.path("runs");
    let cure = demo.0.path("cure");
    // Item 2 fails until the file `cure` exists.
    let script = format!(
        "echo {{}} | tee -a {}; [ {{}} != 2 ] || [ -e {} ]",
        runs.display(),
        cure.display()
    );

    let ended = demo.run(&[
        "batch",
        "run",
        "--on",
        "all",
        "--count",
        "4",
        "--retries",
        "1",
        "--",
        "sh",
        "-c",
        &script,
    ]);
    assert!(
        ended.code == Some(1) && ended.stderr.contains("hearsay: item 2 failed on h"),
        "{ended:?}"
    );
    assert!(
        ended.stderr.contains("batch 1 FAILED: 3 successful, 1 failed in "),
        "{ended:?}"
    );

    let shown = demo.run_ok(&["batch", "show", "1"]);
    let row: Vec<&str> = shown.lines().last().unwrap().split_whitespace().collect();
    // These columns are the item's number, its state and its attempts.
    assert_eq!([row[0], row[1], row[4]], ["2", "FAILED", "2"], "{shown}");
    assert_eq!(demo.run(&["batch", "output", "1"]).code, Some(1));

    fs::write(cure, "").unwrap();
    assert!(
        demo.run_ok(&["batch", "retry", "1"])
            .starts_with("batch 1 SUCCESSFUL: 4 successful in ")
    );
    assert_eq!(demo.run_ok(&["batch", "output", "1"]), "0\n1\n2\n3\n");
    // Each of the four items has run once, and item 2 twice more: for `--retries` and for `batch retry`.
    assert_eq!(fs::read_to_string(runs).unwrap().lines().count(), 6);
}

#[test]
fn a_run_outlives_the_server_and_a_closed_pipe_and_a_signal_cancels_it() {
    let demo = Demo::up("2");
    let gate = demo.0.path("gate");
    // Items from 3 on wait until the file `gate` exists.
    let script = format!(
        "echo {{}}; [ {{}} -lt 3 ] || until [ -e {} ]; do sleep 0.05; done",
        gate.display()
    );
    let arguments = [
        "batch", "run", "--on", "all", "--count", "30", "--", "sh", "-c", &script,
    ];

    let batch = spawn_hearsay(&demo, &arguments);
    until("the first items", || batch_json(&demo, "1")["successful"] == 3);
    let partial = demo.run(&["batch", "output", "1"]);
    assert!(
        partial.stdout == "0\n1\n2\n" && partial.stderr.contains("ends before item 3"),
        "{partial:?}"
    );

    stop_process(&demo, "server");
    fs::write(&gate, "").unwrap();
    demo.run_ok(&["demo", "up", "2"]);

    let ended = wait_for_output(batch);
    assert_eq!(
        (ended.code, ended.stdout),
        (Some(0), (0..30).map(|number| format!("{number}\n")).collect())
    );

    fs::remove_file(&gate).unwrap();
    let mut batch = spawn_hearsay(&demo, &arguments);
    drop(batch.stdout.take());
    until("the first items", || batch_json(&demo, "2")["successful"] == 3);

    kill_process(Pid::from_child(&batch), Signal::INT).unwrap();
    let ended = wait_for_output(batch);
    assert!(
        ended.code == Some(1) && ended.stderr.contains("standard output was closed"),
        "{ended:?}"
    );
    assert!(
        ended.stderr.contains("batch 2 CANCELED: 3 successful, 27 canceled in "),
        "{ended:?}"
    );
}

#[test]
fn the_habits_of_xargs_are_named() {
    let demo = Demo::up("1");

    let run_each = |list: &str| {
        demo.run(&[
            "batch",
            "run",
            "--on",
            "all",
            "--each",
            &demo.0.write("list", list),
            "--",
            "echo",
        ])
    };

    assert!(run_each("a\n").stderr.contains("warning: the command has no {}"));
    assert!(run_each("a\0b\0").stderr.contains("has NUL characters"));
}

#[test]
fn the_demo_keeps_the_flags_of_its_server() {
    let demo = Demo::up("1");

    let refused = demo.run(&["demo", "up", "1", "--", "--nonsense"]);
    assert!(
        refused.code == Some(1) && refused.stderr.contains("unexpected argument '--nonsense'"),
        "{refused:?}"
    );

    demo.run_ok(&["demo", "up", "1", "--", "--advertise", "localhost"]);

    // A flag that the demo sets itself is refused, and the server keeps running.
    let refused = demo.run(&["demo", "up", "1", "--", "--http=127.0.0.1:1"]);
    assert!(
        refused.code == Some(1) && refused.stderr.contains("leave out --http"),
        "{refused:?}"
    );
    demo.run_ok(&["host", "ls"]);

    stop_process(&demo, "server");
    demo.run_ok(&["demo", "up", "1"]);

    let token: Value = serde_json::from_str(&demo.run_ok(&["host", "add", "--json"])).unwrap();
    let token: hearsay_control::session::token::JoinToken = token["token"].as_str().unwrap().parse().unwrap();
    assert!(token.server.starts_with("localhost:"), "{}", token.server);
}
