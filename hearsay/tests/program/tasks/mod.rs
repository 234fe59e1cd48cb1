//! Tests how an agent runs the orders of a control server. The agent is real, and the server is a stand-in from the
//! module `server`.
//!
//! Commands such as `sleep 61.61` have odd durations, so that each test can find its own processes by their command
//! line.

mod actions;
mod files;
mod options;
mod released;
mod server;
mod signals;
mod unreadable;

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use hearsay_control::session::{FromHost, Outcome, TaskResult, ToHost};
use hearsay_testing::{need, require, until};
use rustix::process::{Pid, kill_process};

use crate::support::{Agent, Sandbox, Signal, clean_command, run};
use server::{FakeServer, script_order};

/// A stand-in server, and the folder for the one host that connects to it.
struct AgentFixture {
    sandbox: Sandbox,
    server: FakeServer,
}

impl AgentFixture {
    /// Starts the server on 127.0.`network`.250, and prepares the host's data folder.
    fn new(network: u8) -> Self {
        let sandbox = Sandbox::new(network);
        let server = FakeServer::start(&sandbox.address(250));
        // This file gives the host a machine id of its own. Without it, agents on one machine count as clones of each
        // other.
        fs::create_dir(sandbox.path("data")).unwrap();
        sandbox.write("data/machine", "m1\n");
        Self { sandbox, server }
    }

    /// Returns the path of the agent's data folder.
    fn data_folder(&self) -> String {
        self.sandbox.path("data").to_str().unwrap().to_owned()
    }

    /// Starts the host's agent, `n1`, with the server's join token.
    fn start_agent(&self) -> Agent {
        self.sandbox
            .start_agent(1, &["--data", &self.data_folder(), "--server", &self.server.token])
    }

    /// Returns the sorted names in the agent's folder `orders`, which has a subfolder for each order.
    fn order_folders(&self) -> Vec<String> {
        let names = fs::read_dir(self.sandbox.path("data/orders")).unwrap();
        let mut names: Vec<String> = names
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }
}

/// Returns all processes of this machine whose arguments, joined with spaces, equal `line`.
fn find_processes(line: &str) -> Vec<Pid> {
    let pids = fs::read_dir("/proc")
        .unwrap()
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let has_command_line = |pid: &i32| {
        let arguments = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&arguments).replace('\0', " ").trim_end() == line
    };
    pids.filter(has_command_line).filter_map(Pid::from_raw).collect()
}

/// Returns a script that starts the command `sleep` five times. Four of these processes try to escape the runner, by
/// starting a new session, clearing their environment, or both.
fn escaping_script(sleep: &str) -> String {
    format!("setsid {sleep} & env -i {sleep} & (setsid env -i sh -c '{sleep} & {sleep}' &) & {sleep}")
}

#[test]
fn a_command_gets_a_clean_environment_and_its_output_comes_in_order() {
    let fixture = AgentFixture::new(90);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    session.send_script(1, "echo a; echo b >&2; echo c; pwd; cat; env | sort; exit 7");
    let report = session.wait_for_report(1);

    let folder = fixture.sandbox.path("data/orders/1");
    let expected = format!(
        "a\nb\nc\n/\nHEARSAY_INDEX=0\nHEARSAY_TASK={}\nHOME=/root\nLANG=C.UTF-8\n\
         PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\nPWD=/\n",
        folder.display()
    );
    assert_eq!(without_home(report.log_text()), without_home(&expected));
    let log_bytes = report.log.bytes.len() as u64;
    let result = TaskResult {
        order: 1,
        outcome: Outcome::Failed,
        exit_code: 7,
        reason: String::new(),
        log_bytes,
    };
    assert_eq!(report.result, result);

    let mut missing = script_order(2, "");
    missing.action = r#"{"exec":{"command":["/no/such/program"]}}"#.to_owned();
    session.send(ToHost::Order(missing));
    let reason = session.wait_for_report(2).result.reason;
    assert_eq!(
        reason,
        "cannot run `/no/such/program`: No such file or directory (os error 2)"
    );

    session.send_script(3, "kill -9 $$");
    assert_eq!(
        session.wait_for_report(3).result.reason,
        "the command was ended by signal 9"
    );
}

/// Removes the line with `HOME`, whose value depends on the person who runs the tests.
fn without_home(text: &str) -> String {
    text.lines().filter(|line| !line.starts_with("HOME=")).collect()
}

#[test]
fn a_daemon_lives_on_and_does_not_hold_up_the_end() {
    let fixture = AgentFixture::new(91);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    let started = Instant::now();
    session.send_script(1, "sleep 61.61 & echo started");
    let report = session.wait_for_report(1);
    assert_eq!(report.result.outcome, Outcome::Successful);
    assert!(started.elapsed() < Duration::from_secs(10));

    assert_eq!(report.log_text(), "started\n");
    session.send_script(2, "exec >/dev/null 2>&1; sleep 61.61 &");
    assert_eq!(session.wait_for_report(2).log_text(), "");

    hearsay_testing::until("both daemons", || find_processes("sleep 61.61").len() == 2);
    for daemon in find_processes("sleep 61.61") {
        kill_process(daemon, Signal::KILL).unwrap();
    }
}

#[test]
fn cancelling_leaves_no_process() {
    let fixture = AgentFixture::new(92);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    session.send_script(1, &escaping_script("sleep 62.62"));
    until("all processes", || find_processes("sleep 62.62").len() == 5);

    session.send(ToHost::Cancel(1));
    let TaskResult { outcome, reason, .. } = session.wait_for_report(1).result;
    assert_eq!((outcome, reason.as_str()), (Outcome::Canceled, "cancelled"));
    assert_eq!(find_processes("sleep 62.62"), []);
}

#[test]
fn a_time_limit_ends_even_processes_that_ignore_sigterm() {
    let fixture = AgentFixture::new(93);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    let mut order = script_order(1, &format!("trap '' TERM; {}", escaping_script("sleep 63.63")));
    order.timeout_seconds = 2;
    session.send(ToHost::Order(order));
    until("all processes", || find_processes("sleep 63.63").len() == 5);

    let TaskResult { outcome, reason, .. } = session.wait_for_report(1).result;
    assert_eq!(
        (outcome, reason.as_str()),
        (Outcome::Failed, "the command took longer than 2 s")
    );
    assert_eq!(find_processes("sleep 63.63"), []);
}

#[test]
fn a_killed_agent_finds_its_command_again() {
    let fixture = AgentFixture::new(94);
    let mut agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();
    assert_eq!((session.hello.last_order, session.hello.open_orders.len()), (0, 0));

    session.send_script(1, "echo begin; sleep 3; echo end");
    session.wait_for_log(1, "begin");

    agent.process.0.kill().unwrap();
    agent.process.wait_for_exit();

    let mut agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();
    assert_eq!(
        (session.hello.last_order, session.hello.open_orders.as_slice()),
        (1, &[1][..])
    );
    let report = session.wait_for_report(1);
    assert_eq!(
        (report.log_text(), report.result.outcome),
        ("begin\nend\n", Outcome::Successful)
    );
    until("the order to be forgotten", || {
        !fixture.sandbox.path("data/orders/1/order").exists()
    });

    // The agent remembers the number of its last order after it has deleted the order, and does not run that number
    // again.
    agent.process.0.kill().unwrap();
    agent.process.wait_for_exit();
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();
    assert_eq!((session.hello.last_order, session.hello.open_orders.len()), (1, 0));

    session.send_script(1, "echo again");
    session.send_script(2, "echo new");
    // The agent confirms the arrival of an order with an empty part of its log.
    let FromHost::Log(arrival) = session.next_message() else {
        panic!("order 2 did not arrive")
    };
    assert_eq!((arrival.order, arrival.data.len()), (2, 0));
    assert_eq!(session.wait_for_report(2).log_text(), "new\n");
    until("only the newest folder to stay", || fixture.order_folders() == ["2"]);
}

#[test]
fn a_killed_runner_is_an_interrupted_order_without_processes() {
    let fixture = AgentFixture::new(95);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    session.send_script(1, "(setsid sleep 65.65 &) & sleep 0.3; echo ready; sleep 65.65");
    session.wait_for_log(1, "ready");

    let runners = find_processes(&format!(
        "hearsay runner {}",
        fixture.sandbox.path("data/orders/1").display()
    ));
    assert_eq!(runners.len(), 1);
    kill_process(runners[0], Signal::KILL).unwrap();

    let TaskResult { outcome, reason, log_bytes, .. } = session.wait_for_report(1).result;
    // The log has the 6 bytes of "ready\n".
    assert_eq!(
        (outcome, reason.as_str(), log_bytes),
        (Outcome::Failed, "interrupted", 6)
    );
    assert_eq!(find_processes("sleep 65.65"), []);

    // This command must be found and killed too, although its environment says nothing about its order.
    session.send_script(2, "exec env -i sleep 66.66");
    until("the command", || find_processes("sleep 66.66").len() == 1);
    let runners = find_processes(&format!(
        "hearsay runner {}",
        fixture.sandbox.path("data/orders/2").display()
    ));
    kill_process(runners[0], Signal::KILL).unwrap();
    assert_eq!(session.wait_for_report(2).result.reason, "interrupted");
    assert_eq!(find_processes("sleep 66.66"), []);
}

#[test]
fn exclusive_orders_wait_for_each_other() {
    let fixture = AgentFixture::new(96);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    let file = fixture.sandbox.path("trace");
    for number in 1..=4 {
        let script = format!(
            "echo +{number} >> {0}; sleep 0.5; echo -{number} >> {0}",
            file.display()
        );
        let mut order = script_order(number, &script);
        order.exclusive = number < 4;
        session.send(ToHost::Order(order));
    }

    session.send(ToHost::Cancel(2));
    // Order 4 is not exclusive, so it does not wait for the others.
    assert_eq!(session.wait_for_report(4).result.outcome, Outcome::Successful);
    assert_eq!(session.wait_for_report(3).result.outcome, Outcome::Successful);

    let trace = fs::read_to_string(file).unwrap();
    let exclusive: Vec<&str> = trace.lines().filter(|line| !line.ends_with('4')).collect();
    assert_eq!(exclusive, ["+1", "-1", "+3", "-3"]);
}

#[test]
fn results_wait_for_a_server_that_is_away() {
    let fixture = AgentFixture::new(97);
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    // The output is more than the agent keeps on disk, and far more than it may send without confirmation.
    session.send_script(1, "sleep 1; head -c 50000000 /dev/zero; echo end");
    // The empty text matches as soon as the agent has confirmed the order.
    session.wait_for_log(1, "");
    drop(session);

    until("a result", || fixture.sandbox.path("data/orders/1/result").exists());
    let mut session = fixture.server.accept_session();
    assert_eq!(session.hello.open_orders, [1]);
    let report = session.wait_for_report(1);

    assert_eq!(report.result.log_bytes, 50_000_004);
    assert_eq!(report.log.bytes.len() as u64 + report.log.lost_bytes, 50_000_004);
    assert!(
        report.log.bytes.len() <= 25 << 20 && report.log.bytes.ends_with(b"\0end\n"),
        "{} bytes",
        report.log.bytes.len()
    );
}

#[test]
fn a_full_disk_refuses_orders_and_loses_no_result() {
    if !require(&[need::MOUNTS]) {
        return;
    }

    let fixture = AgentFixture::new(98);
    let _disk = MountGuard::tmpfs("256k", &fixture.sandbox.path("data"));
    let _agent = fixture.start_agent();
    let mut session = fixture.server.accept_session();

    let filler = fixture.sandbox.path("data/filler");
    session.send_script(1, &format!("cat /dev/zero > {}; echo lost; exit 3", filler.display()));
    let report = session.wait_for_report(1);
    assert_eq!(
        (report.result.exit_code, report.log.lost_bytes),
        (3, report.result.log_bytes)
    );
    until("the order to be forgotten", || {
        !fixture.sandbox.path("data/orders/1/order").exists()
    });

    let mut file = File::options().append(true).open(&filler).unwrap();
    while file.write_all(&[0; 512]).is_ok() {}
    session.send_script(2, "echo never");
    let FromHost::Result(result) = session.next_message() else {
        panic!("order 2 was accepted")
    };
    assert_eq!((result.order, result.outcome), (2, Outcome::Refused), "{result:?}");
    assert!(result.reason.contains("No space left"), "{}", result.reason);

    drop(file);
    fs::remove_file(filler).unwrap();
    session.send_script(3, "echo works");
    let report = session.wait_for_report(3);
    assert_eq!(report.log_text(), "works\n", "{report:?}");
    until("the refused order to be gone", || fixture.order_folders() == ["3"]);
}

/// A mount that is unmounted when it is dropped. A test must check for `need::MOUNTS` before it creates one.
pub(crate) struct MountGuard(PathBuf);

impl MountGuard {
    fn new(flags: &[&str], from: &Path, to: &Path) -> Self {
        let output = Command::new("mount").args(flags).args([from, to]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        Self(to.to_owned())
    }

    /// Mounts an empty file system of a size such as `1m`.
    pub(crate) fn tmpfs(size: &str, to: &Path) -> Self {
        Self::new(&["-t", "tmpfs", "-o", &format!("size={size}")], Path::new("tmpfs"), to)
    }
}

impl Drop for MountGuard {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

#[test]
fn a_machine_is_enrolled_once_and_its_folder_has_one_agent() {
    let fixture = AgentFixture::new(99);
    let mut agent = fixture.start_agent();
    fixture.server.accept_session();

    let request = fixture.server.enrol_requests.recv().unwrap();
    assert_eq!(
        (request.name.as_str(), request.machine.as_str(), request.last_order),
        ("n1", "m1", 0)
    );
    assert!(request.key.len() == 64 && request.secret.len() == 22, "{request:?}");

    // The agent has stored the gossip key from the server's reply: its id 1, and its secret of 0x0f bytes in hex.
    let keyring = fs::read_to_string(fixture.sandbox.path("data/keyring")).unwrap();
    assert!(keyring.starts_with("1 0f0f"));

    let data = fixture.data_folder();
    let bind = fixture.sandbox.address(2);
    let flags = [
        "agent",
        "--bind",
        &bind,
        "--data",
        &data,
        "--server",
        &fixture.server.token,
    ];
    let second = run(&[&flags[..], &["--api", fixture.sandbox.path("2.sock").to_str().unwrap()]].concat());
    let pid = agent.process.0.id();
    let expected = format!(
        "hearsay: the folder {data} belongs to another agent, pid {pid}: stop it, or name another folder with --data\n"
    );
    assert_eq!((second.code, second.stderr), (Some(1), expected));

    agent.process.terminate();
    let _agent = fixture.start_agent();
    fixture.server.accept_session();
    assert!(
        fixture.server.enrol_requests.try_recv().is_err(),
        "it enrolled again with the same token"
    );
}

#[test]
fn wrong_tokens_and_refusals_are_explained() {
    let fixture = AgentFixture::new(100);
    let data = fixture.data_folder();
    let bind = fixture.sandbox.address(1);
    let api = fixture.sandbox.path("n1.sock");
    // The stand-in server refuses to enrol a host with the name `stranger`.
    let common_arguments = [
        "agent",
        "--api",
        api.to_str().unwrap(),
        "--bind",
        &bind,
        "--name",
        "stranger",
    ];

    for (flags, code, expected) in [
        (
            &["--server", "x", "--data", &data][..],
            2,
            "hearsay: server: the join token is incomplete or wrong: ",
        ),
        (
            &["--server", &fixture.server.token],
            2,
            "hearsay: server: the orders need a folder: name one with --data\n",
        ),
        (
            &["--server", &fixture.server.token, "--data", &data],
            1,
            "hearsay: 127.0.100.250:7400 refuses this host: ",
        ),
    ] {
        let ended = run(&[&common_arguments[..], flags].concat());
        let error = ended.stderr.lines().last().unwrap_or_default().to_owned() + "\n";
        assert!(ended.code == Some(code) && error.starts_with(expected), "{ended:?}");
    }

    // The token can be passed on standard input, which keeps it out of the process list.
    let mut command = clean_command(env!("CARGO_BIN_EXE_hearsay"));
    command
        .args(&common_arguments[..5])
        .args(["--name", "n1", "--data", &data, "--server", "-"]);
    let mut agent = command
        .stdin(Stdio::piped())
        .stderr(File::create(fixture.sandbox.path("log")).unwrap())
        .spawn()
        .unwrap();
    writeln!(agent.stdin.take().unwrap(), "{}", fixture.server.token).unwrap();
    let _agent = crate::support::Process(agent);
    fixture.server.accept_session();
}
