//! Tests the options of the action `exec`: user, working directory, environment, standard input and script.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hearsay_control::session::Outcome;
use hearsay_testing::{need, require};
use rustix::process::{geteuid, kill_process};
use serde_json::{Value, json};

use super::actions::{run_action, send_action};
use super::{AgentFixture, find_processes};
use crate::support::Signal;

/// Returns an `exec` action that runs `line` with `sh`, and has the further fields in `options`.
fn shell_action(line: &str, mut options: Value) -> Value {
    options["command"] = json!(["sh", "-c", line]);
    json!({ "exec": options })
}

#[test]
fn a_command_gets_its_directory_environment_and_input() {
    let fixture = AgentFixture::new(211);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    // `HEARSAY_INDEX` is the task's position in its stage, which the file must not override.
    let file = fixture.sandbox.write(
        "env",
        "\u{feff}export A=\"a\\$b\" # rotated\r\nB=file\r\nC='x #y'\r\nHEARSAY_INDEX=9\r\n",
    );
    let options = json!({ "env_file": file, "env": { "B": "option" }, "cwd": "/usr" });
    let report = run_action(
        &mut session,
        1,
        &shell_action("echo \"$A,$B,$C,$HEARSAY_INDEX,$PWD\"", options),
    );
    assert_eq!(report.log_text(), "a$b,option,x #y,0,/usr\n");

    for (number, cwd, cause) in [(2, "/no/such", "No such file"), (3, file.as_str(), "Not a directory")] {
        let reason = run_action(&mut session, number, &shell_action("true", json!({ "cwd": cwd })))
            .result
            .reason;
        assert!(
            reason.starts_with(&format!("cannot enter the working directory {cwd}: {cause}")),
            "{reason}"
        );
    }

    // The input of 128 KiB is more than the pipes for input and output hold.
    let input: Vec<u8> = (0..128 << 10).map(|index: u32| index as u8).collect();
    let options = json!({ "stdin_base64": STANDARD.encode(&input) });
    assert!(
        run_action(&mut session, 4, &shell_action("cat", options.clone()))
            .log
            .bytes
            == input
    );
    assert_eq!(
        run_action(&mut session, 5, &shell_action("true", options))
            .result
            .outcome,
        Outcome::Successful
    );
}

#[test]
fn a_script_gets_its_interpreter_arguments_and_input_and_leaves_no_file() {
    let fixture = AgentFixture::new(212);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    let command = ["../a b.sh", "1 2", "3"];
    let input = STANDARD.encode("in\n");
    let script = |text: &str| json!({ "exec": { "command": command, "script": text, "stdin_base64": input } });
    let report = run_action(&mut session, 1, &script("echo \"$0\"; echo \"$1,$2\"; cat; exit 3"));
    let (path, rest) = report.log_text().split_once('\n').unwrap();
    assert_eq!((rest, report.result.exit_code), ("1 2,3\nin\n", 3));
    assert!(
        path.ends_with("/a b.sh") && !Path::new(path).parent().unwrap().exists(),
        "{path}"
    );

    assert_eq!(
        run_action(&mut session, 2, &script("#!/bin/sh -e\nfalse\necho no"))
            .result
            .exit_code,
        1
    );
    let reason = run_action(&mut session, 3, &script("#!/no/perl\n")).result.reason;
    assert!(reason.starts_with("cannot run `/no/perl`: No such file"), "{reason}");

    // The script's file must be private, and must be removed even if the runner is killed.
    let path_file = fixture.sandbox.path("path");
    send_action(
        &session,
        4,
        &script(&format!(
            "printf %s \"$0\" >{}; echo ready; sleep 60",
            path_file.display()
        )),
    );
    session.wait_for_log(4, "ready");
    let path = fs::read_to_string(path_file).unwrap();
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0);

    let runner = format!("hearsay runner {}/orders/4", fixture.data_folder());
    kill_process(find_processes(&runner)[0], Signal::KILL).unwrap();
    assert_eq!(session.wait_for_report(4).result.reason, "interrupted");
    assert!(!Path::new(&path).parent().unwrap().exists(), "{path}");
}

#[test]
fn a_command_runs_as_another_user() {
    let fixture = AgentFixture::new(213);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    let reason = run_action(
        &mut session,
        1,
        &shell_action("true", json!({ "user": "no-such-user" })),
    )
    .result
    .reason;
    assert_eq!(
        reason,
        "this host has no user no-such-user: create it, or name another one"
    );
    if !geteuid().is_root() {
        let reason = run_action(&mut session, 2, &shell_action("true", json!({ "user": "root" })))
            .result
            .reason;
        assert!(reason.starts_with("cannot run as root: the agent runs as "), "{reason}");
    }

    if !require(&[need::ROOT]) {
        return;
    }

    let shell_output = |line: &str| {
        let output = Command::new("sh").args(["-c", line]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    let expected = shell_output("id nobody; echo nobody nobody ~nobody; echo in; printf 'CapPrm:\\t%016d\\n' 0");
    let script = "id; echo $USER $LOGNAME $HOME >/dev/stderr; cat /dev/stdin; grep CapPrm /proc/self/status";
    for (number, user) in [(2, "nobody"), (3, shell_output("id -u nobody").trim())] {
        let exec = json!({ "command": ["s"], "script": script, "user": user, "stdin_base64": STANDARD.encode("in\n") });
        assert_eq!(
            run_action(&mut session, number, &json!({ "exec": exec })).log_text(),
            expected
        );
    }

    let cwd = fixture.sandbox.path("data/orders/4");
    let reason = run_action(
        &mut session,
        4,
        &shell_action("true", json!({ "user": "nobody", "cwd": cwd })),
    )
    .result
    .reason;
    assert!(reason.contains("as nobody: Permission denied"), "{reason}");
}
