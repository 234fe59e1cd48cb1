//! Tests that `gossip-sim gate` detects planted regressions, and does not fail by chance.
//!
//! Its exit code is 0 if the plan passes, 1 if it is worse than the table, and 2 if the gate cannot decide.

use hearsay_testing::size;

use crate::{Workdir, assert_contains, rows};

/// Returns a plan of preloaded nodes. `events` has the keys of an inline table, and `protocol` and `rest` are lines of
/// TOML.
fn plan(nodes: u32, events: &str, protocol: &str, rest: &str) -> String {
    format!(
        "name = 'p'\nseed = 1\ncluster = {{ sizes = [{nodes}], start = 'preloaded' }}\nevents = {{ {events} }}\n\
         [protocol]\n{protocol}\n{rest}\n"
    )
}

/// Returns a test folder in which the gate has stored its table for the default protocol. `plan` builds the plan from
/// the lines of its `[protocol]` section.
fn store_baseline(plan: impl Fn(&str) -> String) -> Workdir {
    let workdir = Workdir::with_plan(&plan(""));
    workdir.run("gate p.toml --store", 0);
    workdir
}

/// Runs the gate on `plan`, asserts that it fails, and returns the regressions that it lists.
#[track_caller]
fn regressions(workdir: &Workdir, plan: &str) -> String {
    workdir.write("p.toml", plan);
    workdir
        .run("gate p.toml", 1)
        .split_once("worse than the table says:")
        .unwrap()
        .1
        .to_owned()
}

/// Returns the TOML of a setting in which `fault` affects one random node.
fn setting_with_fault(fault: &str) -> String {
    format!("[[setting]]\nname = 's'\n[[setting.fault]]\nnodes = {{ random = 1 }}\n{fault}")
}

#[test]
fn a_node_that_sleeps_or_is_cut_off_does_not_hide_slower_events() {
    for outage in ["sleep", "partition"] {
        let outage = setting_with_fault(&format!("{outage} = {{ duration = '3s' }}"));
        let plan = |protocol: &str| plan(20, "count = 10, every = '500ms'", protocol, &outage);
        let workdir = store_baseline(plan);
        assert_contains(&regressions(&workdir, &plan("fanout = 4")), "all awake nodes");
    }
}

#[test]
fn nodes_with_a_cut_link_count_as_awake() {
    let link = "[[setting]]\nname = 's'\nfault = [{ partition = { duration = '1m' }, nodes = { random = 18 }, \
                peers = { named = ['n001'] } }]";
    let table = store_baseline(|_| plan(20, "count = 10, every = '500ms'", "", link)).read("p.csv");

    let row = &rows(&table, "20,")[0];
    // The median times of the awake nodes (`awake_half_know_ms`, `awake_all_know_ms`) equal those of all nodes.
    assert_eq!(row[6..8], row[2..4], "{table}");
}

#[test]
fn a_table_with_the_first_six_columns_is_judged_by_them_alone() {
    let plan = |protocol: &str| {
        plan(
            20,
            "count = 10, every = '500ms'",
            protocol,
            &setting_with_fault("sleep = { duration = '3s' }"),
        )
    };
    let workdir = store_baseline(plan);

    // These settings cost no more bytes than the default, and only the later columns show that they are slower.
    let slower = plan("fanout = 4\nretransmit_multiplier = 2");
    assert_contains(&regressions(&workdir, &slower), "all awake nodes");

    let table = workdir.read("p.csv");
    let six_columns: String = rows(&table, "").iter().map(|row| row[..6].join(",") + "\n").collect();
    workdir.write("p.csv", six_columns);

    assert_contains(
        &workdir.run("gate p.toml", 0),
        "not judged, because the table lacks them: awake_half_know_ms",
    );
}

#[test]
fn lost_events_fail() {
    let plan = |protocol: &str| {
        plan(
            40,
            "count = 20, limit = '5s', every = '200ms'",
            protocol,
            "[network]\nloss = 0.2",
        )
    };
    let text = regressions(
        &store_baseline(plan),
        &plan("strategy = 'push'\nsync_interval = '0s'\nretransmit_multiplier = 2"),
    );
    assert_contains(&text, "unfinished events");
    assert_contains(&text, "incomplete events");
}

#[test]
fn slower_detection_and_false_deaths_fail() {
    let crash = |protocol: &str| plan(20, "count = 5", protocol, &setting_with_fault("crash = {}"));
    let workdir = store_baseline(crash);
    assert_contains(
        &regressions(&workdir, &crash("suspicion_min = '15s'")),
        "crashes are detected after ms",
    );

    workdir.write("p.toml", plan(20, "count = 2", "", &setting_with_fault("leave = {}")));
    assert_contains(
        &workdir.run("gate p.toml", 2),
        "crash_detection_ms has a value, but no node crashes",
    );

    let sleep = |protocol: &str| {
        plan(
            20,
            "count = 5",
            protocol,
            &setting_with_fault("sleep = { duration = '3s' }"),
        )
    };
    let workdir = store_baseline(sleep);
    // The last three columns are `unfinished_events`, `crash_detection_ms` and `false_deaths`.
    assert_eq!(rows(&workdir.read("p.csv"), "20,")[0][9..], ["0", "", "0"]);
    assert_contains(&regressions(&workdir, &sleep("suspicion_min = '1s'")), "false deaths");
}

#[test]
fn a_restart_is_neither_a_lost_event_nor_a_false_death() {
    let workdir = store_baseline(|_| {
        plan(
            10,
            "count = 30, every = '500ms'",
            "",
            &setting_with_fault("at = '1s'\ncrash = { restart = '9s' }"),
        )
    });

    let table = workdir.read("p.csv");
    let row = &rows(&table, "10,")[0];
    // The columns with the indices 9 to 11 are `unfinished_events`, `crash_detection_ms` and `false_deaths`.
    assert_eq!([row[9], row[11]], ["0", "0"], "{table}");
    assert!((4_000.0..9_000.0).contains(&row[10].parse::<f64>().unwrap()), "{table}");
}

/// This is a hard case, because a constant latency makes the times fall into groups, and quantiles jump between these
/// groups.
#[test]
fn other_seeds_raise_no_alarm() {
    let rest = format!("[network]\nloss = 0.3\n{}", setting_with_fault("crash = {}"));
    let plan = |protocol: &str| {
        plan(
            10,
            "count = 10, every = '200ms', limit = '300ms', quiet = '300ms'",
            protocol,
            &rest,
        )
    };
    let workdir = store_baseline(plan);

    for set in 1..=size(4, 20) {
        let seed = 1 + 40 * set;
        workdir.write("p.toml", plan("").replace("seed = 1", &format!("seed = {seed}")));
        workdir.run("gate p.toml", 0);
    }
}

#[test]
fn a_latency_file_is_never_taken_for_the_table() {
    let workdir = Workdir::with_plan(&plan(4, "count = 1", "", "[network]\nlatency.file = 'p.csv'"));
    workdir.write("p.csv", "1ms\n2ms\n");
    assert_contains(&workdir.run("gate p.toml --store", 2), "name another file with --table");

    workdir.run("gate p.toml --store --table t.csv", 0);
    workdir.run("gate p.toml --table t.csv", 0);
    assert_eq!(workdir.read("p.csv"), "1ms\n2ms\n");
}

#[test]
fn a_crash_after_the_limit_does_not_excuse_a_node_that_lacked_the_event() {
    let with_faults = |deafness: &str| {
        let crash = "{ crash = { restart = '1s' }, at = '2500ms', nodes = { named = ['n004'] } }";
        let events = "count = 12, every = '300ms', quiet = '1s', limit = '1s', idle = '0s', origin = 'n001'";
        plan(
            6,
            events,
            "",
            &format!("[[setting]]\nname = 's'\nfault = [{crash}, {deafness}]"),
        )
    };
    let workdir = store_baseline(|_| with_faults(""));

    let deafness =
        "{ loss = { probability = 1, direction = 'in', duration = '2600ms' }, nodes = { named = ['n004'] } }";
    workdir.write("p.toml", with_faults(deafness));
    workdir.run("gate p.toml --store", 0);

    let table = workdir.read("p.csv");
    let column = rows(&table, "")[0]
        .iter()
        .position(|name| *name == "unfinished_events")
        .unwrap();
    assert!(rows(&table, "6,")[0][column].parse::<f64>().unwrap() > 0.0, "{table}");
}
