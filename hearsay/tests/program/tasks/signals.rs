//! Tests how an agent stops processes: after a timeout or a cancellation on kernels without pidfd, and for the short
//! form of a job with the command `kill`.

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, Stdio};

use hearsay_control::model::job::NewJob;
use hearsay_control::session::{Order, Outcome, ToHost};
use hearsay_testing::until;
use rustix::io::Errno;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use serde_json::json;

use super::actions::run_action;
use super::server::script_order;
use super::{AgentFixture, escaping_script, find_processes};
use crate::support::{Agent, Process};

/// The number of a system call. Both numbers here are the same on all architectures that the seccomp filter supports.
const PIDFD_SEND_SIGNAL: i64 = 424;
const PIDFD_OPEN: i64 = 434;

/// Starts an agent for which the system call `call` fails with `error`. The seccomp filter is applied in a temporary
/// thread, so that the agent inherits it and the test itself is not affected.
fn start_agent_without(fixture: &AgentFixture, call: i64, error: Errno) -> Agent {
    let refuse = SeccompAction::Errno(error.raw_os_error().cast_unsigned());
    let architecture = std::env::consts::ARCH;
    let filter = SeccompFilter::new(
        [(call, vec![])].into(),
        SeccompAction::Allow,
        refuse,
        architecture.try_into().unwrap(),
    );
    let filter = BpfProgram::try_from(filter.unwrap()).unwrap();

    let sandbox = &fixture.sandbox;
    let flags = ["--data", &fixture.data_folder(), "--server", &fixture.server.token];
    let start = || {
        seccompiler::apply_filter(&filter).unwrap();
        sandbox.start_agent(1, &flags)
    };
    std::thread::scope(|scope| scope.spawn(start).join().unwrap())
}

#[test]
fn timeout_and_cancellation_kill_without_pidfd() {
    for (network, call, error) in [(214, PIDFD_OPEN, Errno::NOSYS), (215, PIDFD_SEND_SIGNAL, Errno::PERM)] {
        let fixture = AgentFixture::new(network);
        let _agent = start_agent_without(&fixture, call, error);
        let mut session = fixture.server.accept_session();

        session.send_script(1, "echo works");
        assert_eq!(session.wait_for_report(1).log_text(), "works\n");

        // The script starts the command five times. Four of these processes use a new session, an empty environment,
        // or both, to escape being killed.
        session.send_script(2, &escaping_script("sleep 68.68"));
        until("all processes", || find_processes("sleep 68.68").len() == 5);
        session.send(ToHost::Cancel(2));
        assert_eq!(session.wait_for_report(2).result.outcome, Outcome::Canceled);

        session.send(ToHost::Order(Order {
            timeout_seconds: 1,
            ..script_order(3, "sleep 68.68")
        }));
        assert_eq!(
            session.wait_for_report(3).result.reason,
            "the command took longer than 1 s"
        );
        assert_eq!(find_processes("sleep 68.68"), []);
    }
}

#[test]
fn kill_ends_exactly_the_processes_with_a_name() {
    let fixture = AgentFixture::new(216);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    let mut number = 0;
    // Runs the `kill` job for a process name or id, and returns its exit code and its log.
    let mut kill = |process: &str| {
        let job: NewJob = serde_json::from_value(json!({ "command": "kill", "on": "h1", "process": process })).unwrap();
        number += 1;
        let report = run_action(&mut session, number, &json!(job.stage[0].action));
        (report.result.exit_code, report.log_text().to_owned())
    };

    // The names include the test's process id, so no other process on this machine has them.
    let names = [
        "",
        " [a]*",
        "-with-a-long-name",
        "-with-a-long-name-2",
        "-with-a-long-script",
        "-by-number",
    ];
    let names = names.map(|suffix| format!("hs{}{suffix}", std::process::id()));
    for name in &names {
        // The kernel names a script's process after its file, and passes that path to the interpreter.
        let target = if name.ends_with("script") { "script" } else { "/bin/sh" };
        symlink(target, fixture.sandbox.path(name)).unwrap();
    }

    let create_script = "printf '#!/bin/sh -e\\nread line\\n' >\"$0\"; chmod +x \"$0\"";
    assert!(
        Command::new("sh")
            .args(["-c", create_script])
            .arg(fixture.sandbox.path("script"))
            .status()
            .unwrap()
            .success()
    );

    let start = |name: &String| {
        Process(
            Command::new(fixture.sandbox.path(name))
                .stdin(Stdio::piped())
                .spawn()
                .unwrap(),
        )
    };
    let mut running = names.each_ref().map(start);
    let is_started = |process: &Process| {
        fs::read(format!("/proc/{}/comm", process.0.id()))
            .unwrap()
            .starts_with(b"hs")
    };
    until("all processes", || running.iter().all(is_started));

    // This is only a prefix of several names, so it must match none of them.
    let missing = format!("{}-with-a-long", names[0]);
    assert_eq!(kill(&missing), (1, format!("no process is named {missing}\n")));

    for (index, name) in names.iter().enumerate() {
        assert!(
            running[index..]
                .iter_mut()
                .all(|process| process.0.try_wait().unwrap().is_none()),
            "before {name}"
        );
        let process = if name.ends_with("number") {
            running[index].0.id().to_string()
        } else {
            name.clone()
        };
        assert_eq!(kill(&process), (0, String::new()), "{name}");
        // Signal 15 is SIGTERM.
        assert_eq!(running[index].0.wait().unwrap().signal(), Some(15));
    }
}
