//! Tests the watchdog of hanging tests, with scripts that print what Rust's test harness prints.

use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};

use hearsay_testing::until;

use crate::{can_run, is_running, repository, run};

fn watched(script: &str) -> Command {
    let mut command = Command::new(repository().join("checks/lib/watchdog.py"));
    command.args(["sh", "-c", script]).env("HEARSAY_TEST_TIMEOUT", "2");
    command
}

#[test]
fn a_test_that_hangs_fails_by_its_name_and_its_processes_end() {
    if !can_run() {
        return;
    }

    let (code, output) = run(&mut watched(
        "sleep 600 & echo $!
        printf '%s\n' 'running 2 tests' 'test slow has been running for over 60 seconds' \
            'test stuck has been running for over 60 seconds' 'test slow ... ok'
        while sleep 0.2; do echo 'still waiting'; done",
    ));
    assert!(code == 101 && output.contains("FAILED: stuck hung"), "{output}");
    until("the test's child ends", || !is_running(output.lines().next().unwrap()));

    let (code, output) = run(&mut watched("printf 'running 1 test\ntest alone ... '; sleep 600"));
    assert!(code == 101 && output.contains("FAILED: alone hung"), "{output}");
}

#[test]
fn only_the_time_without_a_finished_test_counts() {
    if !can_run() {
        return;
    }

    let script = "echo 'running 30 tests'
        for n in $(seq 30); do sleep 0.2; echo \"test t$n ... ok\"; done
        echo 'test result: ok.'; sleep 6";
    let (code, output) = run(watched(script).env("HEARSAY_TEST_TIMEOUT", "5"));
    assert_eq!(code, 0, "{output}");
}

#[test]
fn output_exit_codes_and_signals_pass_through() {
    if !can_run() {
        return;
    }

    let output = watched(r"printf 'a\0\377'; echo b >&2; exit 7").output().unwrap();
    assert_eq!(output.status.code(), Some(7));
    assert_eq!(output.stdout, b"a\0\xff");
    assert_eq!(output.stderr, b"b\n");
    assert_eq!(watched("kill -KILL $$").status().unwrap().signal(), Some(9));

    let mut command = watched("trap 'exit 3' TERM; echo ready; while sleep 0.1; do :; done");
    let mut watchdog = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(watchdog.stdout.take().unwrap());
    output.read_line(&mut String::new()).unwrap();
    let kill = format!("kill {}", watchdog.id());
    assert_eq!(run(Command::new("sh").args(["-c", &kill])).0, 0);
    assert_eq!(watchdog.wait().unwrap().code(), Some(3));
}
