//! Tests the output and the exit code of the command line while it follows a running job.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};

use hearsay_testing::until;
use rustix::process::{Pid, kill_process};
use serde_json::{Value, json};

use crate::jobs::Demo;
use crate::support::{CommandOutput, Signal, hearsay};

/// Starts `hearsay` with the demo's login, and with pipes for all three standard streams.
pub(crate) fn spawn_hearsay(demo: &Demo, arguments: &[&str]) -> Child {
    let mut command = hearsay(arguments);
    command.env("HEARSAY_LOGIN", demo.0.path("login.toml"));
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

/// Waits until a command has exited, and returns its exit code and its remaining output.
pub(crate) fn wait_for_output(child: Child) -> CommandOutput {
    child.wait_with_output().unwrap().into()
}

/// Stops a process of the demo with SIGTERM, and waits until it has exited. `name` is `server` or the name of a host.
pub(crate) fn stop_process(demo: &Demo, name: &str) {
    // The lock file contains the ID of the process.
    let lock = demo.0.path(&format!("demo/{name}/lock"));
    let pid = std::fs::read_to_string(&lock).unwrap().trim().parse().unwrap();
    kill_process(Pid::from_raw(pid).unwrap(), Signal::TERM).unwrap();
    until("its exit", || {
        std::fs::read(format!("/proc/{pid}/cmdline"))
            .unwrap_or_default()
            .is_empty()
    });
}

fn first_line(source: impl std::io::Read) -> String {
    BufReader::new(source).lines().next().unwrap().unwrap()
}

#[test]
fn a_rollout_outlives_its_reader_and_exits_as_it_ended() {
    let demo = Demo::up("3");
    for (last_command, code) in [("true", 0), ("test $HEARSAY_HOST != h3", 1)] {
        let trace = demo.0.write("trace", "");
        let line = format!("echo a; sleep 0.7; echo b; echo $HEARSAY_HOST >> {trace}; {last_command}");

        let mut exec = spawn_hearsay(&demo, &["exec", "--on", "all", "--parallel", "1", "--shell", &line]);
        // Reading the first line also closes the pipe.
        assert_eq!(first_line(exec.stdout.take().unwrap()), "h1  a");
        assert_eq!(wait_for_output(exec).code, Some(code));
        assert_eq!(std::fs::read_to_string(trace).unwrap(), "h1\nh2\nh3\n");
    }
}

#[test]
fn stages_are_in_order_and_output_is_intact() {
    let demo = Demo::up("2");
    let job = r#"stage = [
        { on = "all", name = "count", exec.command = ["seq", "100000"] },
        { on = "h2", exec.command = ["printf", 'a\tb\033[31m!\n1%%\r2%%'] },
    ]"#;

    let out = demo.run_ok(&["job", "submit", &demo.0.write("job.toml", job)]);
    let lines: Vec<&str> = out.lines().collect();

    assert_eq!(lines[0], "--- stage 1 of 2: count");
    let numbers = lines[1..=200_000]
        .iter()
        .filter_map(|line| line.strip_prefix("h1  ")?.parse::<u32>().ok());
    assert!(numbers.eq(1..=100_000));
    assert!(lines[200_001].starts_with("--- stage 2 of 2: printf "));
    assert_eq!(
        lines[200_002..],
        [
            "h2  a\tb!",
            "h2  1%",
            "h2  2%",
            "job 1 SUCCESSFUL: 3 of 3 tasks succeeded"
        ]
    );

    let last_stage_log = demo.run(&["job", "log", "1", "--host", "h2"]);
    assert!(
        last_stage_log.stdout == "a\tb\x1b[31m!\n1%\r2%" && last_stage_log.stderr.contains("--stage"),
        "{last_stage_log:?}"
    );
    assert_eq!(
        demo.run_ok(&["job", "log", "1", "--host", "h2", "--stage", "1"])
            .lines()
            .count(),
        100_000
    );
    // The log has the same lines, except for the summary at the end.
    assert_eq!(demo.run_ok(&["job", "log", "1"]).lines().count(), lines.len() - 1);
}

#[test]
fn more_hosts_than_connections_are_live_at_once() {
    let demo = Demo::up("70");
    let mut exec = spawn_hearsay(&demo, &["exec", "--on", "all", "--shell", "echo up; exec sleep 600"]);
    let mut lines = BufReader::new(exec.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.by_ref().take(70).all(|line| line.ends_with("  up")));

    kill_process(Pid::from_child(&exec), Signal::INT).unwrap();
    assert_eq!(lines.filter(|line| line.ends_with("CANCELED  cancelled")).count(), 70);
    assert_eq!(wait_for_output(exec).code, Some(1));

    let history = demo.run_ok(&["history", "--job", "1"]);
    // Each of the 70 tasks has an event for its start and one for its end.
    assert!(history.lines().count() > 140 && history.lines().next().unwrap().contains("admin  job.submitted"));
    let newest = demo.run(&["history"]);
    assert!(
        newest.stdout.lines().count() == 100 && newest.stderr.contains("--limit 0"),
        "{newest:?}"
    );
    let grouped = demo.run_ok(&["job", "log", "1", "--group"]);
    assert_eq!(grouped, "=== h[1-70] (70 hosts)  CANCELED  cancelled\nup\n");
}

#[test]
fn a_waiting_job_says_what_it_waits_for() {
    let demo = Demo::up("2");
    assert_eq!(
        demo.run_ok(&["exec", "--on", "h1", "--exclusive", "--detach", "--", "sleep", "600"]),
        "job 1\n"
    );

    let mut exec = spawn_hearsay(&demo, &["exec", "--on", "h1", "--exclusive", "--", "true"]);
    assert_eq!(
        first_line(exec.stderr.as_mut().unwrap()),
        "hearsay: job 2 waits for job 1 on h1"
    );

    demo.run_ok(&["job", "cancel", "1"]);
    assert_eq!(wait_for_output(exec).code, Some(0));
    assert_eq!(demo.run(&["job", "follow", "1"]).code, Some(1));

    stop_process(&demo, "h2");
    until("h2 to be lost", || {
        demo.run_ok(&["host", "ls", "--on", "h2"]).contains("lost")
    });
    let ended = demo.run(&["exec", "--on", "h2", "--wait", "3s", "--", "true"]);
    assert!(
        ended
            .stderr
            .starts_with("hearsay: job 3 waits for h2, which is not connected"),
        "{ended:?}"
    );
}

#[test]
fn a_cancellation_waits_for_a_server_that_restarts() {
    let demo = Demo::up("1");
    // `--key` is an idempotency key, so repeating the command starts no second job.
    let command = ["exec", "--on", "h1", "--key", "k", "--shell", "echo up; exec sleep 600"];
    let mut exec = spawn_hearsay(&demo, &command);
    assert_eq!(first_line(exec.stdout.as_mut().unwrap()), "h1  up");

    stop_process(&demo, "server");
    kill_process(Pid::from_child(&exec), Signal::TERM).unwrap();
    demo.run_ok(&["demo", "up", "1"]);

    assert!(
        wait_for_output(exec)
            .stderr
            .ends_with("job 1 CANCELED: 0 of 1 hosts succeeded\n")
    );
    assert!(
        demo.run(&command)
            .stderr
            .starts_with("hearsay: the key belongs to job 1 ")
    );
}

#[test]
fn keep_going_fails_and_is_retried_while_tolerate_succeeds() {
    let demo = Demo::up("3");
    let tolerated = demo.run(&["exec", "--on", "all", "--tolerate", "3", "--", "false"]);
    assert!(
        tolerated.code == Some(0) && tolerated.stderr.contains("--keep-going"),
        "{tolerated:?}"
    );

    let fix_marker = demo.0.path("mended");
    let job = format!(
        "stage = [
            {{ on = 'all', parallel = 1, exec.shell = 'test $HEARSAY_HOST != h1 -o -e {}' }},
            {{ on = 'all', parallel = 1, name = 'second', exec.command = ['echo', 'done'] }},
        ]",
        fix_marker.display()
    );

    let ended = demo.run(&["job", "submit", "--keep-going", &demo.0.write("job.toml", &job)]);
    assert_eq!(
        (ended.code, ended.stderr.as_str()),
        (Some(1), "hearsay: job 2 FAILED: 4 of 6 tasks succeeded\n")
    );
    assert!(
        ended
            .stdout
            .ends_with("h1  CANCELED  skipped: h1 failed in stage 1\nh2  done\nh3  done\n"),
        "{ended:?}"
    );
    assert!(
        demo.run_ok(&["job", "ls", "--host", "h2", "--state", "failed"])
            .contains("FAILED (SUCCESSFUL)")
    );

    assert_eq!(demo.run(&["job", "retry", "2", "--follow"]).code, Some(1));
    std::fs::write(fix_marker, "").unwrap();
    let out = demo.run_ok(&["job", "retry", "3", "--follow"]);
    assert!(
        out.ends_with("second\nh1  done\njob 4 SUCCESSFUL: 2 of 2 tasks succeeded\n"),
        "{out}"
    );

    let newest = demo.run(&["job", "ls", "--limit", "3"]);
    // The table has a heading and three jobs.
    assert!(
        newest.stdout.lines().count() == 4 && newest.stderr.contains("--limit 0"),
        "{newest:?}"
    );
}

#[test]
fn output_is_grouped_quiet_or_json() {
    let demo = Demo::up("3");
    let exec = |flag, line| demo.run(&["exec", "--on", "all", flag, "--shell", line]);
    let line = "if [ $HEARSAY_HOST = h1 ]; then printf 'no\\377'; exit 3; fi; echo yes";
    let failure = "=== h1 (1 host)  FAILED  exit code 3\nno\u{fffd}\n";

    assert_eq!(
        exec("--group", line).stdout,
        format!("=== h2,h3 (2 hosts)\nyes\n{failure}")
    );

    let quiet = exec("--quiet", line);
    assert_eq!((quiet.code, quiet.stdout.as_str()), (Some(1), failure));
    assert_eq!(
        demo.run_ok(&["exec", "--on", "all", "--quiet", "--", "echo", "yes"]),
        ""
    );

    let ended = exec("--json", line);
    let tasks = &serde_json::from_str::<Value>(&ended.stdout).unwrap()["stages"][0]["tasks"];
    let found = json!([
        ended.code,
        tasks[0]["exit_code"],
        tasks[0]["output_base64"],
        tasks[2]["output"]
    ]);
    // "bm//" is the output of h1 in base64, because it is not UTF-8.
    assert_eq!(found, json!([1, 3, "bm//", "yes\n"]));
}

#[test]
fn cancel_on_close_ends_a_pipeline_with_0() {
    let demo = Demo::up("1");
    let mut child = spawn_hearsay(
        &demo,
        &[
            "exec",
            "--on=h1",
            "--cancel-on-close",
            "--shell",
            "while sleep 0.1; do echo ready; done",
        ],
    );

    assert!(first_line(child.stdout.take().unwrap()).contains("ready"));
    assert_eq!(wait_for_output(child).code, Some(0));
    until("the cancellation", || {
        demo.run_ok(&["job", "show", "1"]).contains(" CANCELED by admin")
    });
}
