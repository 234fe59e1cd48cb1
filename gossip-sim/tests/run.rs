//! Tests `gossip_sim::run`. Its records must be repeatable, and must look like those that real agents and their master
//! would write.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use gossip_plan::{Action, Plan, node_name, schedule};
use gossip_records::circumstances::Build;
use gossip_records::folder::RECORDS;
use gossip_records::read::{Log, read};
use gossip_records::record::{MASTER, MemberState, RecordBody};
use gossip_sim::run::rerun::rerun;
use gossip_sim::run::{Finished, Show, SimError, Sweep};

/// Returns a fixed description of the build, for the manifests of the results.
fn test_build() -> Build {
    Build { commit: "of-a-test".to_owned(), ..Build::default() }
}

fn parse_plan(text: &str) -> Plan {
    Plan::parse("plan.toml", text).unwrap_or_else(|error| panic!("{error}"))
}

fn try_simulate(text: &str, out: &Path, threads: usize) -> Result<Finished, SimError> {
    let plan = parse_plan(text);
    let mut sweep = Sweep::new(&plan, test_build());
    sweep.threads = threads;
    sweep.start(out, text)
}

fn simulate(text: &str, out: &Path, threads: usize) -> (Finished, Log) {
    let finished = try_simulate(text, out, threads).unwrap_or_else(|error| panic!("{error}"));
    let log = read(&finished.folder.join(RECORDS)).unwrap_or_else(|error| panic!("{error}"));
    (finished, log)
}

/// A plan of four runs: two cluster sizes, each once without faults and once with several kinds of faults.
const FAULTS_PLAN: &str = r#"
name = "faults"
seed = 5
[cluster]
sizes = [8, 12]
[protocol]
preset = "local"
idle_calls = true
[events]
count = 6
quiet = "700ms"
[[setting]]
name = "none"
[[setting]]
name = "many"
network = { latency = { uniform = { min = "100us", max = "3ms" } }, loss = 0.01, drift_ppm = 100 }
[[setting.fault]]
loss = { probability = 0.05 }
[[setting.fault]]
sleep = { duration = "1s" }
nodes = { random = 1 }
at = "500ms"
[[setting.fault]]
drop_next = { count = 2 }
nodes = { random = 2 }
[[setting.fault]]
leave = {}
nodes = { random = 1 }
at = "1s"
[[setting.fault]]
crash = {}
nodes = { random = 1 }
at = "1500ms"
[[setting.fault]]
partition = { duration = "900ms" }
nodes = { random = 1 }
at = "2s"
"#;

#[test]
fn the_log_does_not_depend_on_threads_and_can_be_repeated_from_the_result() {
    let out = tempfile::tempdir().expect("a temporary folder");
    let (one, log) = simulate(FAULTS_PLAN, out.path(), 1);
    let (two, other) = simulate(FAULTS_PLAN, out.path(), 2);

    assert_ne!(one.folder, two.folder, "a result is never overwritten");
    assert_eq!(log.lines, other.lines);
    assert_eq!(one.manifest.trace_hash, two.manifest.trace_hash);

    let again = rerun(&one.folder, None, out.path(), test_build(), 2, Show::No).expect("it can be run again");
    assert!(
        again.is_same() && again.warnings.is_empty() && again.difference.is_none(),
        "{again:?}"
    );

    let other_seed_plan = FAULTS_PLAN.replace("seed = 5", "seed = 6");
    assert_ne!(
        simulate(&other_seed_plan, out.path(), 2).0.manifest.trace_hash,
        one.manifest.trace_hash
    );

    let file_names: BTreeSet<_> = std::fs::read_dir(&one.folder)
        .expect("a folder")
        .map(|entry| entry.expect("a file").file_name())
        .collect();
    assert_eq!(
        file_names,
        BTreeSet::from(["plan.toml".into(), RECORDS.into()]),
        "nothing else is left behind"
    );
}

#[test]
fn a_rerun_with_another_result_shows_the_first_different_line() {
    let out = tempfile::tempdir().expect("a temporary folder");
    let (finished, _) = simulate(FAULTS_PLAN, out.path(), 2);

    let path = finished.folder.join(RECORDS);
    let text = std::fs::read_to_string(&path).expect("a file");
    let hash = finished.manifest.trace_hash.expect("a hash");
    // Change one record, and the commit and the hash in the manifest.
    let changed = text
        .replacen("\"hops\":1", "\"hops\":9", 1)
        .replacen("of-a-test", "another-o", 1)
        .replacen(&hash, &"f".repeat(64), 1);
    std::fs::write(&path, changed).expect("written");

    let again = rerun(&finished.folder, None, out.path(), test_build(), 2, Show::No).expect("it can be run again");
    assert!(!again.is_same());
    assert!(
        again
            .warnings
            .iter()
            .any(|warning| warning.contains("commit another-o")),
        "{:?}",
        again.warnings
    );
    let (_, old_line, new_line) = again.difference.expect("a line differs");
    assert!(
        old_line.contains("\"hops\":9") && new_line.contains("\"hops\":1"),
        "{old_line}\n{new_line}"
    );
}

/// Returns the kinds of records of each run.
fn record_kinds(log: &Log) -> BTreeMap<u32, BTreeSet<String>> {
    let mut kinds: BTreeMap<u32, BTreeSet<String>> = BTreeMap::new();
    for line in &log.lines {
        let json = serde_json::to_value(line).expect("plain data");
        kinds
            .entry(line.run)
            .or_default()
            .insert(json["what"].as_str().expect("a name").to_owned());
    }
    kinds
}

#[test]
fn the_records_are_those_of_agents_and_a_master() {
    let out = tempfile::tempdir().expect("a temporary folder");
    let (finished, log) = simulate(FAULTS_PLAN, out.path(), 2);
    let kinds = record_kinds(&log);

    let in_every_run = [
        "converged",
        "counters",
        "event_received",
        "event_completed",
        "event_started",
        "faults",
        "member_changed",
        "node_added",
        "node_started",
        "node_stopped",
        "run_ended",
        "run_started",
        "traffic",
    ];
    for run in 0..4 {
        let mut expected: BTreeSet<String> = in_every_run.map(str::to_owned).into();
        // The odd runs have the setting with faults.
        if run % 2 == 1 {
            expected.extend(["fault_applied", "fault_ordered", "node_killed"].map(str::to_owned));
        }
        assert_eq!(kinds[&run], expected, "run {run}");
    }

    // The records of each life of a node, from its start to its end, are numbered without gaps. Times never decrease.
    let mut next_numbers: BTreeMap<&str, u64> = BTreeMap::new();
    let mut last_ns = 0;
    for line in &log.lines {
        let expected = next_numbers.entry(&line.node).or_default();
        if line.node == MASTER {
            // The master's numbers continue over the runs.
            assert!(line.record.number >= *expected, "{line:?}");
        } else if matches!(line.record.what, RecordBody::NodeStarted { .. }) {
            assert_eq!(line.record.number, 0, "{line:?}");
        } else {
            assert_eq!(line.record.number, *expected, "{line:?}");
        }
        *expected = line.record.number + 1;
        assert!(line.record.at_ns >= last_ns, "{line:?}");
        last_ns = line.record.at_ns;
    }

    // Every event reached all expected nodes. There is no warning, so all nodes also detected the crash.
    for line in &log.lines {
        if let RecordBody::EventCompleted { expected, informed, missing, .. } = &line.record.what {
            assert!(informed == expected && missing.is_empty(), "{line:?}");
        }
        assert!(!matches!(line.record.what, RecordBody::Warning { .. }), "{line:?}");
    }

    let manifest = finished.manifest;
    assert_eq!((manifest.started_ns, manifest.clock_error_ns), (0, 0));
    assert_eq!(
        manifest.simulation.map(|simulation| simulation.records),
        Some(log.lines.len() as u64)
    );
}

/// The waiting times of this plan are multiples of the gossip interval. Without a random pause, all events would
/// therefore start at the same phase of a round.
#[test]
fn events_fall_at_any_phase_of_a_round() {
    let text = "name = \"phases\"\n[cluster]\nsizes = [4]\n[protocol]\npreset = \"local\"\n[events]\ncount = 200\nquiet = \"1s\"\n";
    let out = tempfile::tempdir().expect("a temporary folder");
    let (_, log) = simulate(text, out.path(), 1);

    let interval = parse_plan(text)
        .protocol
        .config()
        .expect("a configuration")
        .gossip_interval
        .as_nanos() as u64;
    let starts = log
        .lines
        .iter()
        .filter(|line| matches!(line.record.what, RecordBody::EventStarted { .. }));
    let phases: Vec<u64> = starts.map(|line| line.record.at_ns % interval).collect();
    assert_eq!(phases.len(), 200);

    for quarter in 0..4 {
        let within = phases.iter().filter(|&&phase| phase * 4 / interval == quarter).count();
        // 50 events are expected in each quarter, with a standard deviation of 6. The bounds are four standard
        // deviations away.
        assert!((26..=74).contains(&within), "{within} of 200 in quarter {quarter}");
    }
}

#[test]
fn the_targets_of_faults_are_those_that_a_master_draws() {
    let out = tempfile::tempdir().expect("a temporary folder");
    let (_, log) = simulate(FAULTS_PLAN, out.path(), 2);
    let plan = parse_plan(FAULTS_PLAN);

    for run in plan.runs() {
        let names: Vec<String> = (0..run.key.size).map(node_name).collect();
        let strikes = plan.strikes(&run, &names).expect("drawn");
        let drawn = strikes
            .iter()
            .flat_map(|strike| strike.victims.iter().map(|name| (strike.fault, name.clone())));

        let ordered = log
            .lines
            .iter()
            .filter(|line| line.run == run.index)
            .filter_map(|line| match &line.record.what {
                RecordBody::FaultOrdered { fault, target, .. } => Some((*fault, target.clone())),
                _ => None,
            });

        assert_eq!(
            ordered.collect::<BTreeSet<_>>(),
            drawn.collect::<BTreeSet<_>>(),
            "{run:?}"
        );
    }
}

#[test]
fn a_preloaded_cluster_does_not_join_and_survives_churn() {
    let text = r#"
name = "churn"
[cluster]
sizes = [12]
start = "preloaded"
[protocol]
preset = "local"
idle_calls = true
[events]
count = 8
quiet = "1s"
[[setting]]
name = "churn"
[[setting.fault]]
churn = { joins = 0.8, leaves = 0.4, crashes = 0.3, duration = "8s" }
[[setting.fault]]
crash = { restart = "1s" }
nodes = { named = ["n003"] }
at = "2s"
[[setting.fault]]
crash = { restart = "3s", snapshot = true }
nodes = { named = ["n004"] }
at = "1s"
"#;

    let out = tempfile::tempdir().expect("a temporary folder");
    let (_, log) = simulate(text, out.path(), 1);

    let count =
        |is_wanted: &dyn Fn(&RecordBody) -> bool| log.lines.iter().filter(|line| is_wanted(&line.record.what)).count();
    assert_eq!(
        count(&|what| matches!(what, RecordBody::Converged { .. })),
        0,
        "nobody joined before the run"
    );

    let plan = parse_plan(text);
    let Action::Churn(churn) = plan.settings[0].faults[0].action else {
        panic!("it has a churn")
    };
    // These are the joins, leaves and crashes that are drawn for the churn, which is fault 0 of its setting.
    let arrivals = schedule::arrivals(plan.seed, &plan.runs()[0].key, 0, &churn);
    let count_turns = |turn| arrivals.iter().filter(|arrival| arrival.turn == turn).count();
    let joins = count_turns(schedule::Turn::Join);
    let leaves = count_turns(schedule::Turn::Leave);
    let crashes = count_turns(schedule::Turn::Crash);
    assert!(
        joins > 1 && leaves > 0 && crashes > 0,
        "the seed is of no use: {joins} {leaves} {crashes}"
    );

    // Besides the nodes that joined, twelve nodes were added at the beginning, and two when they restarted.
    assert_eq!(
        count(&|what| matches!(what, RecordBody::NodeAdded { .. })),
        12 + 2 + joins
    );
    assert_eq!(
        count(&|what| matches!(what, RecordBody::NodeKilled { .. })),
        2 + crashes
    );

    let reported_left = log.lines.iter().filter_map(|line| match line.record.what {
        RecordBody::MemberChanged { state: MemberState::Left, member, .. } => Some(member),
        _ => None,
    });
    assert_eq!(
        reported_left.collect::<BTreeSet<_>>().len(),
        leaves,
        "every goodbye is heard"
    );

    for line in &log.lines {
        if let RecordBody::EventCompleted { expected, informed, .. } = &line.record.what {
            assert_eq!(informed, expected, "{line:?}");
        }
        assert!(!matches!(line.record.what, RecordBody::Warning { .. }), "{line:?}");
    }
}

#[test]
fn a_cluster_that_cannot_form_is_an_error_with_the_counts_of_its_nodes() {
    let text = "name = \"alone\"\n[cluster]\nsizes = [4]\nconvergence_limit = \"2s\"\n[network]\nloss = 1.0\n";
    let out = tempfile::tempdir().expect("a temporary folder");
    let error = try_simulate(text, out.path(), 1)
        .expect_err("nothing arrives")
        .to_string();
    assert!(
        error.contains("did not converge within 2s") && error.contains("n001 sees 1"),
        "{error}"
    );

    // The records up to the error are kept.
    let folder = out.path().join("latest");
    let log = read(&folder.join(RECORDS)).unwrap_or_else(|error| panic!("{error}"));
    let [_, .., failed, ended] = &log.lines[..] else {
        panic!("{log:?}")
    };
    assert!(matches!(&failed.record.what, RecordBody::RunFailed { reason } if reason.contains("did not converge")));
    assert_eq!(ended.record.what, RecordBody::RunEnded { complete: false });

    let again = rerun(&folder, None, out.path(), test_build(), 1, Show::No);
    assert!(again.is_err_and(|error| error.to_string().contains("not finished")));
}
