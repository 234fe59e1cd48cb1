//! Tests sweeps on real nodes: repeating runs, resuming an interrupted result, and running a plan in parts that are
//! merged afterwards. Further tests cover the measurements that real and simulated runs have in common.

use gossip_plan::{Plan, origins};

use super::*;

/// Returns the numbers of the runs that ended complete.
fn complete_runs(log: &Log) -> Vec<u32> {
    let ends = log
        .lines
        .iter()
        .filter(|line| line.record.what == RecordBody::RunEnded { complete: true });
    ends.map(|line| line.run).collect()
}

#[test]
fn a_killed_sweep_is_resumed_after_its_last_complete_run() {
    let fixture = ExperimentFixture::new("res", &format!("repeat = 2\n{PLAN}"));
    let result = fixture.folder.path().join("out/latest");
    let resume = || {
        let mut command = fixture.master("auto");
        command.arg("--resume").arg(&result);
        command
    };

    let mut master = fixture.master("local").args(["--seed", "9"]).spawn().unwrap();
    let read = || fs::read_to_string(result.join("records.jsonl")).unwrap_or_default();
    // This waits for four completed events. A run has three, so the master is killed during the second run.
    fixture.await_events(&mut master, 4);
    master.kill().unwrap();
    master.wait().unwrap();
    let before = read();

    assert_fails_with(resume().args(["--seed", "8"]), "--seed 9");
    assert_fails_with(resume().args(["--part", "1/2"]), "all runs");
    assert_fails_with(resume().env("HEARSAY_COMMIT", "other"), "and this is other");
    assert_fails_with(fixture.master("netns").arg("--resume").arg(&result), "--backend local");
    let other = ExperimentFixture::new("res", PLAN);
    assert_fails_with(other.master("local").arg("--resume").arg(&result), "another plan");
    assert_eq!(read(), before, "a refusal changes nothing");

    assert!(assert_succeeds(&mut resume()).contains("1 runs are finished"));
    assert_complete(&fixture.read_log(), &[3, 5, 3, 5], 3);
    assert_eq!(complete_runs(&fixture.read_log()), [0, 1, 2, 3]);
    let discarded = fs::read_to_string(result.join("discarded.jsonl")).unwrap();
    assert!(
        before
            .lines()
            .all(|line| read().contains(line) || discarded.contains(line)),
        "nothing is lost"
    );

    // Resuming a finished result changes nothing.
    let finished = read();
    assert_succeeds(&mut resume());
    assert_eq!(read(), finished);
}

#[test]
fn parts_of_real_runs_merge_into_the_whole() {
    let fixture = ExperimentFixture::new("part", &PLAN.replace("3, 5", "3, 4, 5"));
    let out = fixture.folder.path().join("out");

    // `latest` links to the newest result. Part 1 of 2 runs last, and has the runs 0 and 2.
    let parts = ["2/2", "1/2"].map(|part| {
        assert_succeeds(fixture.master("local").args(["--part", part]));
        out.join("latest").canonicalize().unwrap()
    });

    assert_eq!(complete_runs(&fixture.read_log()), [0, 2]);
    gossip_records::sweep::merge(&parts, &out).unwrap();
    assert_complete(&fixture.read_log(), &[3, 4, 5], 3);
}

#[test]
fn a_failed_run_of_a_sweep_is_tried_once_more() {
    // The application fails only the first time, when it can still create the folder.
    let application = "application = [\"sh\", \"-c\", \"! mkdir once\"]\nrepeat = 2\n";
    let fixture = ExperimentFixture::new("retry", &format!("{application}{}", PLAN.replace("3, 5", "3")));
    assert_succeeds(&mut fixture.master("local"));

    let log = fixture.read_log();
    assert_eq!(complete_runs(&log), [0, 1]);
    let warnings = support::warnings(&log);
    assert!(
        warnings.len() == 1 && warnings[0].contains("run 1 is tried a second time"),
        "{warnings:?}"
    );

    let result = fixture.folder.path().join("out/latest");
    let mut copy = Command::new(MASTER_PROGRAM);
    assert_fails_with(
        copy.arg("run")
            .arg(result.join("plan.toml"))
            .arg("--resume")
            .arg(&result),
        "name the original plan",
    );

    // An application that always fails ends the experiment.
    let fixture = ExperimentFixture::new(
        "retry",
        &format!("{}{PLAN}", application.replace("! mkdir once", "false")),
    );
    assert_fails_with(&mut fixture.master("local"), "ended early");
}

#[test]
fn real_and_simulated_runs_have_the_same_origins_and_victims() {
    let fault = "[[setting]]\nname = \"s\"\nfault = [{ loss = { probability = 0.1 }, nodes = { random = 2 } }, \
                 { leave = {}, nodes = { random = 1 } }]\n";
    let fixture = ExperimentFixture::new(
        "same",
        &format!("{}{fault}", PLAN.replace("3, 5", "6").replace("count = 3", "count = 8")),
    );

    assert_succeeds(&mut fixture.master("local"));
    let plan = Plan::load(&fixture.folder.path().join("plan.toml")).unwrap();
    let build = gossip_records::circumstances::Build::default();
    let finished = gossip_sim::run::Sweep::new(&plan, build).start(&fixture.folder.path().join("sim"), "");
    let real = fixture.read_log();
    let simulated = support::read_log(&finished.unwrap().folder);

    let choices = |log: &Log| -> BTreeSet<String> {
        let descriptions = log.lines.iter().filter_map(|line| match &line.record.what {
            RecordBody::EventStarted { index, .. } => Some(format!("event {index} at {}", line.node)),
            RecordBody::FaultOrdered { text, target, .. } => Some(format!("{text}: {target}")),
            _ => None,
        });
        descriptions.collect()
    };

    // There are eight events, two nodes with loss, and one node that leaves.
    assert_eq!(choices(&real).len(), 8 + 3);
    assert_eq!(choices(&real), choices(&simulated));

    // After the previous event has completed, each event waits for its own fraction of a gossip round.
    let key = &plan.runs()[0].key;
    let round = plan.protocol.config().unwrap().gossip_interval;
    let default_seed = 1;
    let mut completed_ns = 0;
    for line in &real.lines {
        match line.record.what {
            RecordBody::EventCompleted { .. } => completed_ns = line.record.at_ns,
            RecordBody::EventStarted { index, .. } => {
                let wait = origins::phase(default_seed, key, index, round);
                assert!(Duration::from_nanos(line.record.at_ns - completed_ns) >= wait);
            }
            _ => {}
        }
    }
}

#[test]
fn idle_traffic_is_measured_after_the_gossip_about_joins_and_earlier_events() {
    // The newcomers of the second run fetch the events of the first.
    let plan = r#"name = "idle"
        cluster = { sizes = [4, 12] }
        protocol = { strategy = "push-pull", fanout = 1, idle_calls = true, gossip_interval = "200ms" }
        events = { count = 10, every = "50ms", payload_bytes = 400, quiet = "200ms", idle = "2s" }"#;
    let fixture = ExperimentFixture::new("idle", plan);
    assert_succeeds(&mut fixture.master("local"));

    let log = fixture.read_log();
    for (run, size) in [(0, 4), (1, 12)] {
        // A node's first two traffic records of a run enclose the idle time.
        let sent_while_idle = |node: String| {
            let lines = log.lines.iter().filter(|line| line.run == run && line.node == node);
            let mut sent = lines.filter_map(|line| match line.record.what {
                RecordBody::Traffic { datagrams_sent, bytes_sent, .. } => Some((datagrams_sent, bytes_sent)),
                _ => None,
            });
            let begin = sent.next().unwrap();
            let end = sent.next().unwrap();
            (end.0 - begin.0, end.1 - begin.1)
        };
        let nodes = (0..size).map(gossip_plan::node_name).map(sent_while_idle);
        let (datagrams, bytes) = nodes.fold((0, 0), |sum, node| (sum.0 + node.0, sum.1 + node.1));

        // A call or a probe without news has about 15 bytes.
        assert!(
            bytes < 30 * datagrams,
            "run {run}: {bytes} bytes in {datagrams} datagrams"
        );
    }
}

#[test]
fn a_run_that_lacks_the_records_of_a_stopped_node_fails_and_is_repeated() {
    let plan = PLAN.replace("3, 5", "3").replace("count = 3", "count = 1");
    let plan = plan.replace("quiet = \"300ms\"\nlimit = \"20s\"", "quiet = \"2s\"\nlimit = \"2s\"");
    let fixture = ExperimentFixture::new("stop", &format!("{plan}origin = \"n001\"\n"));
    let result = fixture.folder.path().join("out/latest");
    let master = fixture.master("local").spawn().unwrap();

    let read = || fs::read_to_string(result.join("records.jsonl")).unwrap_or_default();
    within(START_TIMEOUT, "the start of the run", read, |log| {
        log.contains("run_started")
    });
    let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", master.id())).unwrap();
    let last_node = children.split_whitespace().last().unwrap().parse().unwrap();
    let last_node = rustix::process::Pid::from_raw(last_node).unwrap();
    rustix::process::kill_process(last_node, rustix::process::Signal::STOP).unwrap();

    let output = master.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{}", output_text(&output));
    assert!(
        read().contains(r#""what":"run_failed","reason":"records were lost: n003"#),
        "{}",
        read()
    );

    assert_succeeds(fixture.master("local").arg("--resume").arg(&result));
    assert_complete(&fixture.read_log(), &[3], 1);
}
