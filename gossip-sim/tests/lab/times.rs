//! Tests the commands `times`, `cost`, `ladder containers` and `fanouts`.

use gossip_records::record::RecordBody;

use crate::{Workdir, assert_contains, rows};

const PLAN: &str = r#"
name = "p"
repeat = 5
cluster.sizes = [16]
protocol = { strategy = "push-pull", fanout = 1, idle_calls = true }
events = { count = 21, limit = "3s" }
"#;

/// Simulates the plan with the latency of a single machine, and edits the result so that it seems to come from Docker
/// containers that emulated no network.
fn pretend_real(workdir: &Workdir, plan: &str) {
    workdir.write("real.toml", format!("{plan}\nnetwork.latency = '100us'"));
    workdir.run("run real.toml --out .", 0);
    edit_records(workdir, "\"backend\":\"sim\"", "\"backend\":\"docker\"");
    edit_records(workdir, r#""network":{"latency":{"constant":"100us"}},"#, "");
}

/// Replaces the first `old` with `new` in the records of the latest result. Panics if there is none.
fn edit_records(workdir: &Workdir, old: &str, new: &str) {
    let log = workdir.read("latest/records.jsonl");
    assert!(log.contains(old), "{old}");
    workdir.write("latest/records.jsonl", log.replacen(old, new, 1));
}

#[test]
fn sleepers_do_not_count_as_they_do_not_in_a_report() {
    let setting = "setting = [{ name = 'asleep', fault = [{ sleep.duration = '10m', nodes.random = 1 }] }]";
    let text = Workdir::with_plan(&format!("{PLAN}{setting}")).run("times p.toml --clusters 1", 0);
    let last = rows(&text, "16,asleep,").pop().unwrap();
    // The last two columns are `informed` and `ms`.
    assert!(last[3] == "15" && last[4].parse::<f64>().unwrap() < 1_000.0, "{last:?}");
}

#[test]
fn each_cluster_has_a_rising_curve_that_is_infinite_beyond_the_limit() {
    let settings = "setting = [{ name = 'none' }, \
                    { name = 'apart', fault = [{ partition.duration = '10m', nodes.random = 1 }] }]";
    let workdir = Workdir::with_plan(&format!("{PLAN}{settings}"));
    let text = workdir.run("times p.toml --clusters 3", 0);

    assert!(
        text.starts_with("size,setting,cluster,informed,ms\n16,none,1,1,0.000\n"),
        "{text}"
    );
    assert_eq!(
        rows(&text, "16,"),
        rows(&workdir.run("times p.toml --clusters 3 --threads 1", 0), "16,")
    );
    assert_ne!(
        rows(&text, "16,"),
        rows(&workdir.run("times p.toml --clusters 3 --seed 2", 0), "16,")
    );

    for (setting, cluster) in ["none", "apart"]
        .into_iter()
        .flat_map(|name| (1..=3).map(move |cluster| (name, cluster)))
    {
        let rows = rows(&text, &format!("16,{setting},{cluster},"));
        assert!(rows.iter().map(|row| row[3].parse::<u32>().unwrap()).eq(1..=16));
        let ms: Vec<f64> = rows.iter().map(|row| row[4].parse().unwrap()).collect();
        assert!(ms.is_sorted() && (200.0..700.0).contains(&ms[14]), "{ms:?}");
        assert_eq!(ms[15].is_infinite(), setting == "apart");
    }
}

#[test]
fn a_real_result_gets_its_band_unless_it_cannot_be_simulated() {
    let workdir = Workdir::with_plan("");
    pretend_real(&workdir, "name = 'p'\ncluster.sizes = [2]\nevents.count = 3");
    workdir.run("times latest --clusters 1", 0);
    assert_eq!(
        workdir.read("latest/simulated.csv").lines().last(),
        Some("2,no faults,1,2,0.100")
    );

    // The band of nodes that emulated a network has the latency of that network.
    edit_records(&workdir, r#""protocol":"#, r#""network":{"latency":"7ms"},"protocol":"#);
    workdir.run("times latest --clusters 1", 0);
    assert_contains(&workdir.read("latest/simulated.csv"), "2,no faults,1,2,7.000");

    edit_records(
        &workdir,
        "\"events\":",
        "\"application\":[\"python3\",\"worker.py\"],\"events\":",
    );
    assert_contains(&workdir.run("times latest", 1), "the application `python3 worker.py`");

    workdir.write("p.toml", "name = 'p'\napplication = ['worker']\ncluster.sizes = [2]");
    assert_contains(&workdir.run("times p.toml", 1), "application");
}

#[test]
fn real_clusters_hold_against_their_own_protocol_and_fail_against_a_quicker_one() {
    let workdir = Workdir::with_plan(PLAN);
    pretend_real(&workdir, PLAN);
    assert_contains(&workdir.run("ladder containers latest --clusters 10", 0), "holds");

    edit_records(&workdir, "\"fanout\":1", "\"fanout\":2");
    assert_contains(&workdir.run("ladder containers latest --clusters 10", 1), "FAILS");

    pretend_real(&workdir, &PLAN.replace("repeat = 5", "repeat = 2"));
    assert_contains(&workdir.run("ladder containers latest", 2), "has 2 complete clusters");
}

#[test]
fn the_cost_is_that_of_the_records() {
    let workdir = Workdir::with_plan(
        &PLAN
            .replace("count = 21", "count = 1")
            .replace("repeat = 5", "repeat = 3"),
    );
    workdir.run("run p.toml --out .", 0);

    let mut counts = Vec::new();
    let mut events = Vec::new();
    for line in workdir.log("latest").lines {
        match line.record.what {
            RecordBody::Traffic { bytes_sent, .. } => counts.push(bytes_sent as f64),
            RecordBody::EventStarted { .. } => events.push((line.record.at_ns, 0)),
            RecordBody::EventReceived { .. } => events.last_mut().unwrap().1 = line.record.at_ns,
            _ => {}
        }
    }

    // Each of the 3 runs has three traffic counts of its 16 nodes. The first two counts enclose the 5 idle seconds.
    let idle = |run: &[f64]| run[16..32].iter().sum::<f64>() - run[..16].iter().sum::<f64>();
    let idle_bytes = counts.chunks(3 * 16).map(idle).sum::<f64>() / (3.0 * 16.0 * 5.0);
    let all_know_ms = events.iter().map(|(start, last)| (last - start) as f64).sum::<f64>() / 3e6;

    let text = workdir.run("cost p.toml --csv", 0);
    let row = &rows(&text, "p,")[0];
    // These columns are `all_know_ms` and `idle_bytes`.
    assert_eq!(
        [row[2], row[9]],
        [format!("{all_know_ms:.2}"), format!("{idle_bytes:.2}")]
    );
}

#[test]
fn the_cost_of_a_swept_loss_names_that_loss() {
    let plan = "name = 'p'\nrepeat = 3\ncluster = { sizes = [4], start = 'preloaded' }\nevents = { count = 1 }\n\
                network = { loss = 0.2 }\nsweep = { loss = [0, 0.25] }";
    let table = Workdir::with_plan(plan).run("cost p.toml --csv", 0);
    let losses: Vec<&str> = rows(&table, "p,").iter().map(|row| row[1]).collect();
    // The swept loss comes on top of the network's: 1 − 0.8 · 0.75 = 0.4.
    assert_eq!(losses, ["0.2", "0.4"]);
}

#[test]
fn a_sleep_after_the_limit_does_not_excuse_a_node_that_lacked_the_event() {
    let plan = "name = 'p'\nrepeat = 3\ncluster = { sizes = [3], start = 'preloaded' }\n\
                events = { count = 6, every = '1s', quiet = '1s', limit = '1s', origin = 'n001' }\n\
                [[setting]]\nname = 's'\nfault = [\n\
                { loss = { probability = 1, direction = 'in', duration = '3s' }, nodes = { named = ['n003'] } },\n\
                { sleep = { duration = '1s' }, at = '3s', nodes = { named = ['n003'] } }]";
    let table = Workdir::with_plan(plan).run("cost p.toml --csv", 0);
    // The column with index 5 is `slowest_ms`.
    assert_eq!(rows(&table, "p,")[0][5], "inf", "{table}");
}

#[test]
fn the_growing_fanout_gains_on_a_constant_one_only_beyond_64_nodes() {
    let text = Workdir::with_plan(PLAN).run("fanouts p.toml --sizes 16,500", 0);
    // The last column is `all_know_ms`.
    let mean_ms = |start: &str| {
        let times: Vec<f64> = rows(&text, start).iter().map(|row| row[4].parse().unwrap()).collect();
        times.iter().sum::<f64>() / times.len() as f64
    };

    // A row begins with the fan-out, the size and the calls per round.
    assert!(mean_ms("1,16,1,") > 1.3 * mean_ms("2,16,2,"), "{text}");
    assert!(
        (mean_ms("growing,16,2,") / mean_ms("2,16,2,") - 1.0).abs() < 0.05,
        "{text}"
    );
    assert!(mean_ms("growing,500,4,") < 0.8 * mean_ms("2,500,2,"), "{text}");
}

#[test]
fn a_result_gets_a_file_of_fanouts_that_does_not_depend_on_the_threads() {
    let workdir = Workdir::with_plan("");
    pretend_real(
        &workdir,
        "name = 'p'\ncluster.sizes = [2]\nevents.count = 1\nprotocol.fanout = 2",
    );

    let file_with = |threads: u32| {
        workdir.run(&format!("fanouts latest --sizes 8 --threads {threads}"), 0);
        workdir.read("latest/simulated-fanouts.csv")
    };
    let text = file_with(1);
    assert_eq!(text, file_with(2));
    // The plan's own fan-out is one of the two rivals, and is simulated only once.
    assert_eq!(text.lines().count(), 1 + 2 * 20, "{text}");

    assert_contains(&workdir.run("fanouts latest --sizes 1", 2), "--sizes");
}

#[test]
fn latencies_are_not_measured_between_drifting_clocks() {
    let workdir = Workdir::with_plan("name = 'p'\ncluster.sizes = [2]\nevents.count = 1\nnetwork.drift_ppm = 50");
    workdir.run("run p.toml --out .", 0);

    assert_contains(&workdir.run("latency latest", 1), "record without drift_ppm");
}
