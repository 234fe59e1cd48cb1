//! Tests `gossip-master` with real agents. The tests use each backend that this machine allows: local processes,
//! network namespaces and Docker containers.
//!
//! The tests mostly wait, so they run concurrently. Each has its own instance name (`--instance`), from which the
//! master derives its addresses. This keeps the tests apart from each other, and from an experiment on the same
//! machine.

mod application;
mod collector;
mod emulation;
mod engines;
mod experiment;
mod images;
mod maelstrom;
mod network;
mod replays;
mod standby;
mod support;
mod sweeps;
mod timelines;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use gossip_records::read::Log;
use gossip_records::record::{EventKey, MASTER, RecordBody};
use hearsay_testing::{need, require, within};

use crate::images::{ImageGuard, import_image};
use crate::replays::{regular_ends, replay_recordings};

const MASTER_PROGRAM: &str = env!("CARGO_BIN_EXE_gossip-master");

/// The timeout for the first events of an experiment. It is long enough for a debug build on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// A short plan with three events at each of two cluster sizes. Tests change the sizes by replacing `3, 5`.
///
/// In a plan, `quiet` is the time after an event's start in which no records are collected, and `limit` the time in
/// which the event must reach all nodes. `idle` is the time before the first event.
const PLAN: &str = "name = \"short\"\n[cluster]\nsizes = [3, 5]\n[protocol]\npreset = \"local\"\n\
                    [events]\ncount = 3\nquiet = \"300ms\"\nlimit = \"20s\"\nidle = \"200ms\"\n";

/// A plan with more events than the test waits for.
const LONG_PLAN: &str = "name = \"long\"\n[cluster]\nsizes = [4]\n[protocol]\npreset = \"local\"\n\
                         [events]\ncount = 1000\nquiet = \"200ms\"\nlimit = \"20s\"\nidle = \"200ms\"\n";

/// Returns the path of the agent's program `hearsay-node`, which lies beside the master under test.
///
/// The program belongs to another package, so Cargo builds it only for `cargo test --workspace`.
fn node_program() -> PathBuf {
    let path = Path::new(MASTER_PROGRAM).with_file_name("hearsay-node");
    assert!(
        path.is_file(),
        "there is no {}: build it with `cargo test --workspace --no-run`",
        path.display()
    );
    path
}

/// The environment of one test: a temporary folder for its plan and results, and a unique instance name.
struct ExperimentFixture {
    folder: tempfile::TempDir,
    instance: String,
}

impl ExperimentFixture {
    /// Creates a temporary folder with `plan` as its `plan.toml`. `tag` becomes part of the instance name.
    fn new(tag: &str, plan: &str) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        fs::write(folder.path().join("plan.toml"), plan).expect("written");
        Self { folder, instance: unused_instance(tag) }
    }

    /// Returns the second octet of the instance's addresses.
    fn octet(&self) -> u8 {
        octet(&self.instance)
    }

    /// Returns a command that runs the plan on this backend.
    fn master(&self, backend: &str) -> Command {
        let mut command = self.master_without_backend();
        command.args(["--backend", backend]);
        command
    }

    fn master_without_backend(&self) -> Command {
        self.master_with(&node_program())
    }

    /// Returns a command that runs the plan with the program `node` as its nodes.
    fn master_with(&self, node: &Path) -> Command {
        let mut command = Command::new(MASTER_PROGRAM);
        command.arg("run").arg(self.folder.path().join("plan.toml"));
        command
            .args(["--instance", &self.instance, "--out"])
            .arg(self.folder.path().join("out"));

        // The master keeps its state under `XDG_RUNTIME_DIR`, so this puts the state in the test's folder.
        command.env("XDG_RUNTIME_DIR", self.folder.path());
        command
            .arg("--node-binary")
            .arg(node)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    /// Runs `gossip-master clean`, which removes what the instance has left behind, and returns its output.
    fn clean(&self) -> String {
        let mut command = Command::new(MASTER_PROGRAM);
        command
            .args(["clean", "--instance", &self.instance])
            .env("XDG_RUNTIME_DIR", self.folder.path());
        let output = command.output().expect("the master starts");
        assert!(output.status.success(), "{}", output_text(&output));
        output_text(&output)
    }

    /// Reads the records of the latest result.
    fn read_log(&self) -> Log {
        support::read_log(&self.folder.path().join("out/latest"))
    }

    /// Waits until the log has at least `count` completed events. Panics if the master exits before that.
    fn await_events(&self, master: &mut Child, count: usize) {
        let records = self.folder.path().join("out/latest/records.jsonl");
        let completed = || {
            assert_eq!(
                master.try_wait().expect("it is our child"),
                None,
                "the master ended early"
            );
            fs::read_to_string(&records)
                .unwrap_or_default()
                .matches("event_completed")
                .count()
        };
        within(START_TIMEOUT, "completed events", completed, |&completed| {
            completed >= count
        });
    }

    /// Returns the command lines of this instance's running agents, which are recognised by their addresses.
    fn running_agents(&self) -> Vec<String> {
        let address = format!("127.{}.0.", self.octet());

        let mut found = Vec::new();
        for entry in fs::read_dir("/proc").expect("/proc is there").flatten() {
            let command = fs::read(entry.path().join("cmdline")).unwrap_or_default();
            let command = String::from_utf8_lossy(&command).into_owned();
            if command.contains("hearsay-node") && command.contains(&address) {
                found.push(command);
            }
        }

        found
    }
}

/// Returns an instance name whose addresses no other test of this process has.
fn unused_instance(tag: &str) -> String {
    static TAKEN: Mutex<BTreeSet<u8>> = Mutex::new(BTreeSet::new());
    let mut taken = TAKEN.lock().unwrap_or_else(PoisonError::into_inner);
    let mut names = (0..1000).map(|number| format!("t{}-{tag}{number}", std::process::id()));
    names
        .find(|name| taken.insert(octet(name)))
        .expect("there are more octets than tests")
}

fn octet(instance: &str) -> u8 {
    master::backend::Instance::parse(instance)
        .expect("the name is valid")
        .octet()
}

/// Runs a command that must succeed, and returns its standard output and standard error.
fn assert_succeeds(command: &mut Command) -> String {
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{}", output_text(&output));
    output_text(&output)
}

/// Runs a command that must fail, with `expected` in its output.
fn assert_fails_with(command: &mut Command, expected: &str) {
    let output = command.output().expect("it starts");
    assert!(
        !output.status.success() && output_text(&output).contains(expected),
        "{expected}: {}",
        output_text(&output)
    );
}

/// Returns the standard output, followed by the standard error.
fn output_text(output: &Output) -> String {
    format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}

fn send_signal(child: &Child, signal: rustix::process::Signal) {
    let pid = rustix::process::Pid::from_child(child);
    rustix::process::kill_process(pid, signal).expect("it runs");
}

/// Checks that every event reached every node exactly once, and that there are no warnings. `sizes` has the cluster
/// size of each run, and `events` is the number of events per run.
fn assert_complete(log: &Log, sizes: &[u32], events: u32) {
    let master_records: Vec<&RecordBody> = support::master_records(log);
    assert!(support::warnings(log).is_empty(), "{:?}", support::warnings(log));
    assert_eq!(master_records.last(), Some(&&RecordBody::RunEnded { complete: true }));

    for (run, size) in (0u32..).zip(sizes) {
        let lines = || log.lines.iter().filter(move |line| line.run == run);
        let started: BTreeSet<&EventKey> = lines()
            .filter_map(|line| match &line.record.what {
                RecordBody::EventStarted { event, .. } => Some(event),
                _ => None,
            })
            .collect();
        assert_eq!(started.len(), events as usize, "run {run}");

        // A node that is new in this run also receives events of earlier runs. They are ignored.
        let receipts: Vec<(&EventKey, &str)> = lines()
            .filter_map(|line| match &line.record.what {
                RecordBody::EventReceived { event, .. } if started.contains(event) => Some((event, line.node.as_str())),
                _ => None,
            })
            .collect();
        let distinct: BTreeSet<_> = receipts.iter().collect();
        assert_eq!(
            (receipts.len(), distinct.len()),
            (((size - 1) * events) as usize, receipts.len()),
            "run {run}"
        );

        for line in lines().filter(|line| line.node == MASTER) {
            if let RecordBody::EventCompleted { expected, informed, missing, .. } = &line.record.what {
                assert_eq!((*expected, *informed, missing.len()), (*size, *size, 0), "run {run}");
            }
        }
    }
}

#[test]
fn local_processes_run_a_plan_to_its_end() {
    let fixture = ExperimentFixture::new("run", PLAN);
    let output = fixture.master("local").output().expect("it starts");
    assert!(output.status.success(), "{}", output_text(&output));
    assert!(output_text(&output).contains("result: "), "{}", output_text(&output));

    assert_complete(&fixture.read_log(), &[3, 5], 3);
    assert!(fixture.running_agents().is_empty(), "{:?}", fixture.running_agents());
    assert_eq!(fixture.clean(), "removed: nothing\n");

    let out = fixture.folder.path().join("out/latest");
    assert!(
        out.join("nodes/n005.log").is_file() && out.join("plan.toml").is_file() && out.join("master.log").is_file()
    );
}

#[test]
fn after_a_kill_of_the_master_its_agents_are_found_and_its_records_can_be_read() {
    let fixture = ExperimentFixture::new("kill", LONG_PLAN);
    let mut master = fixture.master("local").spawn().expect("it starts");

    fixture.await_events(&mut master, 1);

    let second = fixture.master("local").output().expect("it starts");
    assert!(
        !second.status.success() && output_text(&second).contains("another master is running"),
        "{}",
        output_text(&second)
    );

    master.kill().expect("it runs");
    master.wait().expect("it is our child");
    assert_eq!(
        fixture.running_agents().len(),
        4,
        "the agents outlive a master that was killed"
    );
    assert_eq!(fixture.clean(), "removed: 4 node processes\n");
    assert!(fixture.running_agents().is_empty(), "{:?}", fixture.running_agents());
    let log = fixture.read_log();
    assert!(
        log.lines
            .iter()
            .any(|line| matches!(line.record.what, RecordBody::EventCompleted { .. }))
    );
}

#[test]
fn a_signal_ends_the_experiment_in_good_order() {
    let fixture = ExperimentFixture::new("term", LONG_PLAN);
    let mut master = fixture.master("local").spawn().expect("it starts");
    fixture.await_events(&mut master, 1);

    send_signal(&master, rustix::process::Signal::TERM);
    let output = master.wait_with_output().expect("it is our child");

    assert_eq!(output.status.code(), Some(130), "{}", output_text(&output));
    assert!(fixture.running_agents().is_empty(), "{:?}", fixture.running_agents());
    assert_eq!(fixture.clean(), "removed: nothing\n");
    assert_eq!(
        support::master_records(&fixture.read_log()).last(),
        Some(&&RecordBody::RunEnded { complete: false })
    );
}

#[test]
fn namespaces_run_a_plan_to_its_end_and_leave_nothing() {
    if !require(&[need::INTERFACES, need::MOUNTS]) {
        return;
    }

    let fixture = ExperimentFixture::new("ns", PLAN);
    let mut master = fixture.master("netns");
    let output = master.arg("--record-inputs").output().expect("it starts");
    assert!(output.status.success(), "{}", output_text(&output));

    assert_complete(&fixture.read_log(), &[3, 5], 3);
    assert_eq!(replay_recordings(&fixture), regular_ends(5));
    assert_eq!(fixture.clean(), "removed: nothing\n");
}

#[test]
fn containers_run_a_plan_to_its_end_and_leave_nothing() {
    if !require(&[need::INTERFACES, need::DOCKER_ENGINE]) {
        return;
    }

    let fixture = ExperimentFixture::new("dk", PLAN);
    // After the test, the guard removes the images that the master has built. The test has no further images.
    let _images = ImageGuard::new(&fixture, &[]);
    let output = fixture
        .master("docker")
        .arg("--record-inputs")
        .output()
        .expect("it starts");
    assert!(output.status.success(), "{}", output_text(&output));

    assert_complete(&fixture.read_log(), &[3, 5], 3);
    assert_eq!(replay_recordings(&fixture), regular_ends(5));
    let nodes = fixture.folder.path().join("out/latest/nodes");
    assert!(
        fs::metadata(nodes.join("n005.log")).is_ok_and(|log| log.len() > 0),
        "what the nodes said is saved"
    );
    assert_eq!(fixture.clean(), "removed: nothing\n");

    let result = fixture.folder.path().join("out/latest");
    let mut resume = Command::new(MASTER_PROGRAM);
    resume
        .arg("run")
        .arg(result.join("plan.toml"))
        .arg("--resume")
        .arg(&result)
        .args(["--instance", &fixture.instance]);
    resume
        .arg("--node-binary")
        .arg(node_program())
        .env("XDG_RUNTIME_DIR", fixture.folder.path());
    assert!(assert_succeeds(&mut resume).contains("2 runs are finished"));

    // In a second experiment the master's process on the host is killed. `clean` finds the containers by their labels.
    let long = ExperimentFixture {
        instance: fixture.instance.clone(),
        ..ExperimentFixture::new("dk", LONG_PLAN)
    };
    let mut host = long.master("docker").spawn().expect("it starts");
    long.await_events(&mut host, 1);

    let template =
        "{{.Config.User}} {{.HostConfig.ReadonlyRootfs}} {{.HostConfig.CapDrop}} {{.HostConfig.SecurityOpt}}";
    let node = format!("{}-n001", fixture.instance);
    let inspected = Command::new("docker")
        .args(["inspect", "--format", template, &node])
        .output()
        .expect("it starts");
    assert_eq!(output_text(&inspected), "65534:65534 true [ALL] [no-new-privileges]\n");

    host.kill().expect("it runs");
    host.wait().expect("it is our child");
    let removed = long.clean();
    assert!(
        removed.contains("1 master container, 4 node containers, 1 network"),
        "{removed}"
    );
    assert_eq!(long.clean(), "removed: nothing\n");
    assert!(!long.read_log().lines.is_empty());
}
