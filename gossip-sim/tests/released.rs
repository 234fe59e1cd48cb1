//! The released commands, results, recordings, chaos plans and gate tables of the simulator still work.

#[path = "released/release_0_1_4.rs"]
mod release_0_1_4;
#[path = "../../checks/released/support.rs"]
mod released;

use std::fs;
use std::time::Duration;

use gossip_sim::inputs::version_1::list;
use rand_core::{Rng as _, SeedableRng as _};
use released::{EARLY_LABS, LABS, assert_contains, entries, run, unpack};

const PROGRAM: &str = env!("CARGO_BIN_EXE_gossip-sim");

#[test]
fn commands_and_flags_are_still_offered() {
    let mut absent = vec!["scale", "kernel sweep", "kernel table"];
    if !cfg!(feature = "control") {
        absent.extend(["batches", "control", "updates"]);
    }
    released::assert_documented_is_offered(PROGRAM, &absent);
}

#[test]
fn results_are_verified() {
    for copy in LABS.map(unpack) {
        for result in entries(&copy.path().join("results")) {
            assert_contains(&run(PROGRAM, result, "verify .", 0), "runs are complete");
        }
    }
}

#[test]
fn a_manifest_of_0_1_4_is_written_again_with_the_same_bytes() {
    let copy = unpack("76bf420/lab");
    for result in entries(&copy.path().join("results")) {
        let log = result.join("records.jsonl");
        let manifest = gossip_records::read::manifest_of(&log).unwrap();

        let text = fs::read_to_string(&log).unwrap();
        assert_eq!(
            serde_json::to_string(&manifest).unwrap(),
            text.lines().next().unwrap().trim_end()
        );
        assert_eq!(manifest.plan.sha256(), manifest.plan_sha256);
    }
}

#[test]
fn verify_finds_each_edit() {
    let copy = unpack("ac33f68");
    for (file, old, new, finding) in [
        ("records.jsonl", "\"hops\":1", "\"hops\":2", "WRONG the records' hash"),
        ("records.jsonl", "\"count\":3", "\"count\":4", "WRONG the plan's hash"),
        (
            "records.jsonl",
            "\"complete\":true",
            "\"complete\":false",
            "WRONG 0 of 1 runs",
        ),
        ("plan.toml", "count = 3", "count = 4", "WRONG plan.toml"),
        ("plan.toml", "sqrt-tree", "median-counter", "WRONG plan.toml"),
        ("plan.toml", "count = 3", "garbage", "WRONG plan.toml is unreadable"),
    ] {
        let path = copy.path().join("results/sqrt-tree").join(file);
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, text.replace(old, new)).unwrap();
        assert_contains(&run(PROGRAM, &copy, "verify results/sqrt-tree", 1), finding);
        fs::write(&path, text).unwrap();
    }
}

#[test]
fn verify_does_not_need_the_latency_file_of_a_plan() {
    let folder = tempfile::tempdir().unwrap();
    let plan = "name = 'p'\ncluster.sizes = [2]\nevents.count = 1\nnetwork.latency = { file = 'times' }\n";
    fs::write(folder.path().join("p.toml"), plan).unwrap();
    fs::write(folder.path().join("times"), "1000ns\n2000ns\n").unwrap();
    run(PROGRAM, &folder, "run p.toml --seed 9 --out .", 0);
    assert_contains(
        &run(PROGRAM, &folder, "verify latest", 0),
        "is the plan of the manifest",
    );
}

#[test]
fn a_result_whose_plan_file_has_a_retired_key_is_verified() {
    // Releases up to 0.1.4 ran such a plan with a warning, and left the key out of the manifest.
    let copy = unpack("76bf420/lab");
    assert_contains(
        &run(PROGRAM, &copy, "verify results/retired", 0),
        "is the plan of the manifest",
    );
    assert_contains(
        &run(PROGRAM, &copy, "run results/retired/plan.toml", 1),
        "is retired and has no effect: delete it",
    );
}

#[test]
fn a_result_of_a_removed_strategy_is_not_rerun_with_another_one() {
    assert_contains(
        &run(PROGRAM, unpack("ac33f68"), "rerun results/sqrt-tree", 1),
        "\"sqrt-tree\" was removed",
    );
}

#[test]
fn recordings_are_listed_and_counted() {
    // For each release: the members that the recording node comes to know, and the verdicts on its plain and its sealed
    // recording. The second one's datagrams have wire version 1, which the replayed node refuses.
    let in_network = |network| (2..=4).map(|node| format!("127.{network}.0.{node}:7400")).collect();
    let equal = "equal outputs";
    let differs = "an earlier release recorded it";
    let expected: [(Vec<String>, [&str; 2]); LABS.len()] = [
        (in_network(128), ["not replayed"; 2]),
        (Vec::new(), [differs; 2]),
        (in_network(124), [equal, differs]),
        (vec!["127.67.42.1:26731".into(), "127.67.42.3:26731".into()], [equal; 2]),
        (vec!["127.76.42.1:26741".into(), "127.76.42.3:26741".into()], [equal; 2]),
    ];

    for (lab, (addresses, [plain, sealed])) in LABS.into_iter().zip(expected) {
        let copy = unpack(lab);
        let facts: serde_json::Value =
            serde_json::from_slice(&fs::read(copy.path().join("lab.json")).unwrap()).unwrap();
        for (name, count) in facts["inputs"].as_object().unwrap() {
            let text = run(
                PROGRAM,
                &copy,
                &format!("inputs node/{name} --keyring node/keys --trace"),
                0,
            );
            assert_contains(&text, &format!(" {count} inputs"));
            assert_contains(&text, if name == "plain.rec" { plain } else { sealed });
            assert_eq!(text.matches("  > #").count(), *count);
        }

        let members = |time| run(PROGRAM, &copy, &format!("inputs node/plain.rec --members {time}"), 0);
        if addresses.is_empty() {
            assert_contains(&members("2s"), "as this release sees the inputs");
        }
        for address in addresses {
            // `i0` stands for incarnation 0.
            let line = format!("alive {address} i0");
            assert_contains(&members("2s"), &line);
            assert!(!members("0s").contains(&line));
        }
    }
}

#[test]
fn recordings_of_version_1_give_the_latencies_that_their_release_measured() {
    let copy = unpack("ac33f68");
    run(PROGRAM, &copy, "latency latency --quantiles 11 --out new.toml", 0);
    let read = |name| {
        fs::read_to_string(copy.path().join(name))
            .unwrap()
            .parse::<toml::Table>()
            .unwrap()
    };
    assert_eq!(read("new.toml"), read("latency/table.toml"));
}

#[test]
fn mutated_recordings_of_version_1_never_panic_and_damage_is_reported() {
    let stored = fs::read(released::root().join("ac33f68/node/sealed.rec")).unwrap();
    let read = |bytes: &[u8]| {
        let name = "";
        let trace_range = Some((Duration::ZERO, Duration::MAX));
        let members_at = Some(Duration::MAX);
        list(name, bytes, trace_range, members_at, &mut vec![])
    };

    let mut rng = rand_xoshiro::Xoshiro256PlusPlus::seed_from_u64(1);
    // After a header of 10 bytes, each chunk has its length and its checksum, of four bytes each, and then its content.
    let mut start = 10;
    let mut refused = 0;
    while start < stored.len() {
        let len = u32::from_le_bytes(stored[start..start + 4].try_into().unwrap()) as usize;
        let chunk = start + 8..start + 8 + len;
        for _ in 0..len {
            let mut bytes = stored.clone();
            let place = chunk.start + rng.next_u32() as usize % len;
            assert_eq!(
                read(&bytes[..place]).is_ok(),
                start > 10,
                "a cut loses only the last chunk"
            );

            bytes[place] ^= (rng.next_u32() as u8).max(1);
            assert!(read(&bytes).is_err(), "the checksum covers byte {place}");

            let checksum = crc32fast::hash(&bytes[chunk.clone()]);
            bytes[start + 4..start + 8].copy_from_slice(&checksum.to_le_bytes());
            refused += usize::from(read(&bytes).is_err());
        }
        start = chunk.end;
    }

    assert!(refused > 100, "the mutations reach the decoder: {refused}");
}

#[test]
fn chaos_plans_are_printed_whole() {
    for copy in EARLY_LABS.map(unpack) {
        let text = fs::read_to_string(copy.path().join("chaos.toml")).unwrap();
        assert_contains(&run(PROGRAM, &copy, "replay chaos.toml --print", 0), text.trim());
    }
}

#[test]
fn a_chaos_plan_runs_after_the_upgrade_steps() {
    let copy = unpack("ac33f68");
    assert_contains(
        &run(PROGRAM, &copy, "replay chaos.toml", 1),
        " is retired and has no effect: delete it",
    );
    let warnings = run(PROGRAM, &copy, "replay chaos.toml --print", 0);
    assert_contains(&warnings, "chaos.toml:30: ordered = true was removed");
    assert_contains(&warnings, "split_max = 5 is retired");

    let path = copy.path().join("chaos.toml");
    let text = fs::read_to_string(&path).unwrap().replace("sqrt-tree", "eager");
    let has_warning = |line: &&str| warnings.contains(&format!(": {line} "));
    let kept: Vec<&str> = text.lines().filter(|line| !has_warning(line)).collect();
    fs::write(&path, kept.join("\n")).unwrap();
    assert_contains(&run(PROGRAM, &copy, "replay chaos.toml --quiet", 0), "no violation");
}

#[test]
fn a_gate_table_is_read_and_an_unreadable_one_is_never_overwritten() {
    run(PROGRAM, unpack("a4a1164/lab"), "gate gate/gate.toml", 0);
    let copy = unpack("5318529/lab");
    let folder = copy.path().join("gate");
    run(PROGRAM, &folder, "gate gate.toml", 0);
    assert!(!run(PROGRAM, &folder, "gate gate.toml --store", 0).contains("set aside"));
    fs::write(folder.join("gate.csv"), "my baseline").unwrap();
    assert_contains(
        &run(PROGRAM, &folder, "gate gate.toml --store", 0),
        "gate.csv.unreadable-1",
    );
    assert_eq!(
        fs::read_to_string(folder.join("gate.csv.unreadable-1")).unwrap(),
        "my baseline"
    );
}

#[test]
fn a_gate_table_of_0_1_3_is_judged_in_all_its_columns() {
    let copy = unpack("7f75236/lab");
    let screen = run(PROGRAM, &copy, "gate gate/gate.toml", 0);
    assert!(!screen.contains("not judged"), "{screen}");

    // The gate would also pass if it ignored the new columns, but not once one of them demands the impossible.
    // The number that is replaced is in the column `crash_detection_ms`.
    let table = copy.path().join("gate/gate.csv");
    let stored = fs::read_to_string(&table).unwrap();
    fs::write(&table, stored.replace("4838.961", "100")).unwrap();
    assert_contains(
        &run(PROGRAM, &copy, "gate gate/gate.toml", 1),
        "worse than the table says",
    );
}

#[test]
fn no_output_displaces_an_input() {
    let copy = unpack("ac33f68");
    let path = |name| copy.path().join(name);
    let times = "1000ns\n2000ns\n";
    fs::write(path("wan.csv"), times).unwrap();
    std::os::unix::fs::symlink("wan.csv", path("link")).unwrap();
    for network in [
        "network.latency = { file = 'wan.csv' }",
        "network.latency = { file = './link', unit = 'us' }",
        "[[setting]]\nname = 's'\nnetwork.latency = { file = 'node/../wan.csv' }",
    ] {
        fs::write(
            path("wan.toml"),
            format!("name = 'p'\ncluster.sizes = [2]\nevents.count = 1\n{network}\n"),
        )
        .unwrap();
        for (command, code) in [
            ("gate wan.toml --store", 2),
            ("gate wan.toml", 2),
            ("gate wan.toml --store --table wan.toml", 2),
            ("times wan.toml --out wan.csv", 1),
            ("times results/sim --out results/sim/records.jsonl", 1),
            ("latency latency --out latency/n007.1.rec", 1),
        ] {
            assert_contains(&run(PROGRAM, &copy, command, code), "is an input of this command");
        }
        assert_contains(
            &run(PROGRAM, &copy, "gate wan.toml --store --table node", 2),
            "not a regular file",
        );
        run(PROGRAM, &copy, "gate wan.toml --store --table table.csv", 0);
        run(PROGRAM, &copy, "gate wan.toml --table table.csv", 0);
        assert_eq!(fs::read_to_string(path("wan.csv")).unwrap(), times);
    }
}

#[test]
fn a_file_named_latest_is_not_replaced_by_the_link() {
    let copy = unpack("5318529/lab");
    fs::write(copy.path().join("latest"), "mine").unwrap();
    assert_contains(&run(PROGRAM, &copy, "run gate/gate.toml --out .", 1), "not a link");
    assert_eq!(fs::read_to_string(copy.path().join("latest")).unwrap(), "mine");
}

#[test]
fn the_rerun_of_a_result_with_another_protocol_differs_and_says_why() {
    let screen = run(PROGRAM, unpack("7f75236/lab"), "rerun eager", 1);
    assert_contains(&screen, "DIFFERENT");
    assert_contains(&screen, "another release made this result");
}
