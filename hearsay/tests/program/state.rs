//! Tests the state and the long messages of agents from the command line.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Output, Stdio};

use hearsay_testing::until;

use crate::support::{Agent, CommandOutput, Process, Sandbox};

/// Runs a command for an agent with `input` on its standard input.
fn run_with_input(agent: &Agent, arguments: &[&str], input: &[u8]) -> Output {
    let mut command = agent.command(arguments);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // The write may fail, because the program stops reading when the input exceeds its limit.
    let _ = child.stdin.take().unwrap().write_all(input);
    child.wait_with_output().unwrap()
}

/// Runs a command that must exit with 1, and returns its standard error.
fn run_failing(agent: &Agent, arguments: &[&str]) -> String {
    let CommandOutput { code, stderr: error, .. } = agent.run(arguments);
    assert_eq!(code, Some(1), "{arguments:?}: {error}");
    error
}

#[test]
fn keys_are_set_read_watched_and_deleted() {
    let sandbox = Sandbox::new(241);
    let [n1, n2, n3] = sandbox.start_three_agents();

    n1.run_ok(&["state", "set", "svc/web ?&#%", "-1"]);
    n2.run_ok(&["state", "set", "svc/web ?&#%", "80\u{1b}[2J"]);
    let blob: Vec<u8> = (0..=255).cycle().take(60_000).collect();
    assert!(
        run_with_input(&n2, &["state", "set", "..", "-"], &blob)
            .status
            .success()
    );

    until("all have arrived", || {
        n3.run_ok(&["state", "ls", "--json"]).lines().count() == 3
    });
    let table = "MEMBER  KEY           VALUE\nn1      svc/web ?&#%  -1\nn2      svc/web ?&#%  80\\u{1b}[2J\n";
    assert_eq!(n3.run_ok(&["state", "ls", "svc/"]), table);
    assert_eq!(
        n3.run_ok(&["state", "get", "svc/web ?&#%"]),
        "n1  -1\nn2  80\\u{1b}[2J\n"
    );
    assert!(run_with_input(&n3, &["state", "get", "..", "--member", "n2"], b"").stdout == blob);

    let mut watch = Process(
        n3.command(&["state", "watch", "svc/"])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap(),
    );
    let mut lines = BufReader::new(watch.0.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "n1  set  svc/web ?&#%  -1");
    n1.run_ok(&["state", "rm", "svc/web ?&#%"]);
    assert_eq!(lines.nth(1).unwrap(), "n1  gone  svc/web ?&#%");

    assert!(run_failing(&n3, &["state", "rm", ".."]).contains("only its owner"));
    assert!(run_failing(&n3, &["state", "get", "svc"]).contains("no live member has the key"));
    assert!(run_failing(&n3, &["state", "ls", "--member", "n9"]).contains("no member n9"));
    // n2 already has 60,000 bytes of state, so this value exceeds the default limit of 64 KiB.
    assert!(run_failing(&n2, &["state", "set", "more", &"x".repeat(6_000)]).contains("raise state_max"));

    let n4 = sandbox.start_agent(4, &["--state-memory", "1000"]);
    until("it lacks room", || {
        n4.run(&["state", "ls"])
            .stderr
            .contains("no room for the state of n1, n2")
    });
    n4.wait_for_log("raise --state-memory");
}

#[test]
fn a_long_message_reaches_a_pipe_or_fails() {
    let sandbox = Sandbox::new(242);
    let n1 = sandbox.start_agent(1, &[]);
    let n2 = sandbox.start_agent(2, &["--long-messages"]);
    until("both have names", || {
        [&n1, &n2]
            .iter()
            .all(|agent| agent.run(&["members"]).stdout.matches("\nn").count() == 2)
    });

    let payload: Vec<u8> = (0..=250).cycle().take(3 << 20).collect();
    std::thread::scope(|scope| {
        let received = scope.spawn(|| run_with_input(&n2, &["receive"], b""));
        assert!(
            run_with_input(&n1, &["send", "--long", "n2", "-"], &payload)
                .status
                .success()
        );
        assert!(received.join().unwrap().stdout == payload);
        let received = scope.spawn(|| n2.run_ok(&["receive", "--json"]));
        n1.run_ok(&["send", "--long", "n2", "text"]);
        assert!(
            received
                .join()
                .unwrap()
                .ends_with("\"payload\":\"text\",\"who\":\"n1\"}\n")
        );
    });

    let refused = run_with_input(&n1, &["send", "--long", "n2", "-"], &vec![0; (16 << 20) + 1]);
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("more than 16777216 bytes"),
        "{refused:?}"
    );
    assert!(
        run_failing(&n2, &["send", "--long", "n1", "text"]).contains("not delivered to n1: it takes no long messages")
    );
    assert!(run_failing(&n1, &["receive"]).contains("long_messages = true"));
    assert!(run_failing(&n1, &["send", "n2", &"x".repeat(5_000)]).contains("use --long"));

    // This receiver's standard output is closed before the message arrives.
    let mut closed = n2
        .command(&["receive"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    drop(closed.stdout.take());
    n1.run_ok(&["send", "--long", "n2", "text"]);
    let closed = closed.wait_with_output().unwrap();
    assert!(
        !closed.status.success() && String::from_utf8_lossy(&closed.stderr).contains("is lost"),
        "{closed:?}"
    );
}

#[test]
fn an_option_lets_a_leave_succeed_although_nobody_confirms_the_state() {
    let sandbox = Sandbox::new(243);
    let mut n1 = sandbox.start_agent(1, &[]);
    let mut n2 = sandbox.start_agent(2, &[]);
    n1.run_ok(&["members", "--wait", "2"]);
    n2.process.0.kill().unwrap();
    n2.process.0.wait().unwrap();

    n1.run_ok(&["state", "set", "pos", "8"]);
    assert_eq!(n1.run_ok(&["leave", "--allow-unconfirmed-state"]), "");

    n1.wait_for_log("no member confirmed its last state");
    assert_eq!(n1.process.wait_for_exit(), Some(0));
}
