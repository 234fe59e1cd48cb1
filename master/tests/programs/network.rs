//! Tests faults that are injected in the network instead of in the nodes (`--place network`).

use gossip_records::record::{FaultCounts, MemberState};

use super::*;

/// A plan with bursts of loss and a delay of 20 ms at all nodes, and with one sleep, one leave and one crash.
const PLAN: &str = r#"name = "network"
[cluster]
sizes = [6]
[protocol]
preset = "local"
[events]
count = 4
quiet = "500ms"
idle = "0s"
[[setting]]
name = "faults"
fault = [
    { loss = { probability = 0.1, burst = 3 } },
    { delay = { mean = "20ms" } },
    { sleep = { duration = "300ms" }, nodes = { named = ["n001"] }, at = "200ms" },
    { leave = {}, nodes = { named = ["n002"] }, at = "600ms" },
    { crash = {}, nodes = { named = ["n003"] }, at = "1s" },
]
"#;

/// Returns the last counts of the fault models for each name in the log that begins with `prefix`. The reflector's
/// counts are under `network/NODE`, and a node's own counts under its name.
fn fault_counts(log: &Log, prefix: &str) -> Vec<FaultCounts> {
    let by_name = log
        .lines
        .iter()
        .filter(|line| line.node.starts_with(prefix))
        .filter_map(|line| match line.record.what {
            RecordBody::Faults(counts) => Some((&line.node, counts)),
            _ => None,
        });
    by_name.collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Runs `PLAN` on this backend with the faults in the network, and checks that each fault has had its effect.
fn assert_network_applies_faults(fixture: &ExperimentFixture, backend: &str) {
    assert_succeeds(fixture.master(backend).args(["--place", "network"]));

    let log = fixture.read_log();
    let network = fault_counts(&log, "network/");
    assert_eq!(network.len(), 6);
    assert!(
        network
            .iter()
            .all(|host| host.delayed > 0 && host.delay_sum_ns == host.delayed as f64 * 20e6),
        "{network:?}"
    );
    assert!(network.iter().any(|host| host.loss_dropped > 0), "{network:?}");
    assert!(
        fault_counts(&log, "n0")
            .iter()
            .all(|host| host.loss_trials + host.delayed == 0),
        "the nodes add nothing"
    );

    let mut started = BTreeMap::new();
    for line in &log.lines {
        if let RecordBody::EventStarted { event, .. } = &line.record.what {
            started.insert(event, line.record.at_ns);
        }
    }
    for line in &log.lines {
        if let RecordBody::EventReceived { event, .. } = &line.record.what {
            assert!(line.record.at_ns >= started[event] + 20_000_000, "{line:?}");
        }
    }

    let has_record = |node: &str, wanted: &dyn Fn(&RecordBody) -> bool| {
        log.lines
            .iter()
            .any(|line| line.node == node && wanted(&line.record.what))
    };
    // Fault 2 is the sleep, by its index in `PLAN`, and `active: false` records its end.
    assert!(
        has_record("n001", &|what| *what
            == RecordBody::FaultApplied { fault: 2, active: false }),
        "it slept and woke"
    );
    assert!(has_record("n002", &|what| *what == RecordBody::NodeStopped), "it left");
    assert!(has_record(MASTER, &|what| *what
        == RecordBody::NodeKilled { name: "n003".to_owned() }));
    assert!(has_record("n004", &|what| matches!(
        what,
        RecordBody::MemberChanged { state: MemberState::Dead, .. }
    )));

    assert_eq!(fixture.clean(), "removed: nothing\n");
}

#[test]
fn between_namespaces() {
    if !require(&[need::INTERFACES, need::MOUNTS]) {
        return;
    }
    assert_network_applies_faults(&ExperimentFixture::new("ne", PLAN), "netns");
}

#[test]
fn between_containers() {
    if !require(&[need::INTERFACES, need::DOCKER_ENGINE]) {
        return;
    }

    let fixture = ExperimentFixture::new("do", PLAN);
    let _images = ImageGuard::new(&fixture, &[]);
    assert_network_applies_faults(&fixture, "docker");
}

#[test]
fn an_echo_pair_suffers_the_faults_and_tcp_passes() {
    if !require(&[need::INTERFACES, need::MOUNTS, need::IPV6, need::PYTHON]) {
        return;
    }

    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../experiments/reflector.py");
    let output =
        assert_succeeds(
            Command::new("python3")
                .arg(script)
                .args([MASTER_PROGRAM, "--count=12000", "--rate=3000"]),
        );
    assert!(
        output.contains("loss: asked 10.00 %") && output.contains("delay: asked 20.000 ms"),
        "{output}"
    );
    assert!(
        output.contains("packets that passed because they were not UDP"),
        "{output}"
    );
    // The script measures the delay with a fifth of `--count` round trips.
    assert!(
        output.contains("datagrams: 4800\n"),
        "2,400 round trips, with each datagram counted once: {output}"
    );
}

#[test]
fn places_without_a_reflector_are_refused_by_name() {
    let fixture = ExperimentFixture::new("no", PLAN);

    assert_fails_with(fixture.master("local").args(["--place", "network"]), "backend local");
    // `--parent` names an existing interface that is to carry the nodes' network.
    assert_fails_with(
        fixture
            .master("docker")
            .args(["--place", "network", "--parent", "none0"]),
        "omit --parent",
    );
    assert_fails_with(
        fixture
            .master_without_backend()
            .args(["--place", "network", "--await-nodes"]),
        "one machine only",
    );
    assert_fails_with(
        Command::new(MASTER_PROGRAM).args(["reflect", "--loss", "10"]),
        "write a percentage as 10%",
    );
    assert_fails_with(
        Command::new(MASTER_PROGRAM).args(["reflect", "--loss", "0.9", "--burst", "2"]),
        "raise burst to 9",
    );
    // With `--obey network`, the reflector may order the node by datagram to sleep, leave or crash.
    let mut node = Command::new(node_program());
    assert_fails_with(
        node.args(["--bind", "127.0.0.1:1", "--obey", "network"])
            .env_remove("HEARSAY_TOKEN"),
        "needs a token",
    );

    assert!(!fixture.folder.path().join("out").exists());
}

#[test]
fn nodes_lose_in_bursts_themselves() {
    let fixture = ExperimentFixture::new("burst", PLAN);
    assert_succeeds(&mut fixture.master("local"));
    let counts = fault_counts(&fixture.read_log(), "n0");
    assert!(
        counts.iter().all(|node| node.loss_trials > 0) && counts.iter().any(|node| node.loss_dropped > 0),
        "{counts:?}"
    );
}

#[test]
fn a_loss_that_the_tcp_of_another_implementation_would_escape_is_refused() {
    let fixture = ExperimentFixture::new("tcp", "name = 'own'\ncluster.sizes = [3]\nsweep.loss = [0.1]");
    let mut master = Command::new(MASTER_PROGRAM);
    master.args(["run", "plan.toml", "--backend", "local", "--node-binary", "/bin/true"]);
    assert_fails_with(master.current_dir(fixture.folder.path()), "its TCP would escape");
}
