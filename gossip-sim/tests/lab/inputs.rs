//! Tests how `gossip-sim` handles awkward input files: tables and results that were edited or saved by a spreadsheet,
//! files of latencies, and plans that are too large for the memory.

use std::process::Command;

use crate::{PROGRAM, Workdir, assert_contains, run_command};

/// A small plan. The comma in a setting's name and the latency of 1.25 ms expose mistakes with separators and decimal
/// commas in the gate's table.
const GATE_PLAN: &str = "name = 'p'\ncluster = { sizes = [4], start = 'preloaded' }\nevents.count = 2\n\
                    network.latency = '1250us'\nsetting = [{ name = 'loss, 10 %' }, { name = 'Plain' }]\n";

#[test]
fn the_gate_reads_its_table_as_spreadsheets_save_it() {
    let workdir = Workdir::with_plan(GATE_PLAN);
    workdir.run("gate p.toml --store", 0);
    let stored = workdir.read("p.csv");

    let semicolons = stored.replace(',', ";").replace("\"loss; 10 %\"", "loss, 10 %");
    let utf16 = format!("\u{feff}{}", semicolons.replace(';', "\t"));

    for table in [
        stored.clone().into_bytes(),
        format!("\u{feff}{}\r\n,,,,,\r\n", stored.replace('\n', "\r\n")).into_bytes(),
        format!("Baseline\n\n{}", stored.to_uppercase()).into_bytes(),
        semicolons.replace('.', ",").into_bytes(),
        stored.replace('\n', ",note\n").into_bytes(),
        utf16.encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ] {
        workdir.write("p.csv", &table);
        workdir.run("gate p.toml", 0);
        assert_eq!(std::fs::read(workdir.path("p.csv")).unwrap(), table);
    }

    workdir.write("p.csv", semicolons.replace("1.25", "1,1").replace('.', ","));
    assert_contains(&workdir.run("gate p.toml", 1), "half know after ms 1.25, stored 1.1");
}

#[test]
fn a_table_that_cannot_decide_is_refused_without_advice_to_overwrite_it() {
    let workdir = Workdir::with_plan(GATE_PLAN);
    let head = "nodes,setting,half_know_ms,all_know_ms,bytes_per_node_and_event,incomplete_events\n\
                4,\"loss, 10 %\",9,9,9999,0\n";

    for (rest, part) in [
        (
            "4,Plain,NaN,9,9,0",
            "line 3: half_know_ms: \"NaN\" is not a finite number",
        ),
        ("\n4,Plain,9,inf,9,0", "line 4: all_know_ms"),
        ("4,Plain,9,9,,0", "line 3: bytes_per_node_and_event"),
        ("4,Plain,9,5,9,9,0", "more cells than the header"),
        ("4,Plain,9,9,9,0\n4,Plain,9,9,9,0", "line 4: a second row"),
        ("", "no row for 4 nodes, setting \"Plain\""),
        ("4,Plain,9,9,9,0\n5,Plain,9,9,9,0", "the plan does not measure 5 nodes"),
    ] {
        workdir.write("p.csv", format!("{head}{rest}"));
        let text = workdir.run("gate p.toml", 2);
        assert_contains(&text, part);
        assert!(!text.contains("--store"), "{text}");
    }
}

#[test]
fn an_edited_record_is_not_the_same() {
    let workdir = Workdir::with_plan(GATE_PLAN);
    workdir.run("run p.toml --out .", 0);

    workdir.write(
        "latest/records.jsonl",
        workdir
            .read("latest/records.jsonl")
            .replacen("\"hops\":1", "\"hops\":2", 1),
    );
    let text = workdir.run("rerun latest", 1);
    assert_contains(&text, "its records were altered");
    assert_contains(&text, "\"hops\":2");
}

#[test]
fn a_result_whose_nodes_state_another_version_is_rerun_with_equal_records() {
    let workdir = Workdir::with_plan(GATE_PLAN);
    workdir.run("run p.toml --out .", 0);
    let this_version = concat!("\"version\":\"", env!("CARGO_PKG_VERSION"), "\"");
    let records = workdir.read("latest/records.jsonl");
    assert!(records.matches(this_version).count() > 1);

    workdir.write(
        "latest/records.jsonl",
        records.replace(this_version, "\"version\":\"0.1.0\""),
    );
    assert_contains(&workdir.run("rerun latest", 0), "it was made by version 0.1.0");
}

#[test]
fn a_name_that_gets_an_apostrophe_in_the_report_draws_one_warning_with_its_line() {
    let workdir = Workdir::with_plan(
        "name = 'p'\ncluster.sizes = [2]\nevents.count = 1\nsweep.fanout = [1, 2]\n\
         [[setting]]\nname = '+20 ms'\n[[setting]]\nname = '+retries'\n",
    );
    let text = workdir.run("run p.toml --out .", 0);

    assert_contains(&text, "warning: p.toml:8: a spreadsheet would take the name \"+retries");
    // Each such warning mentions this flag, which keeps the apostrophe out of the report's CSV files.
    assert_eq!(text.matches("--plain-names").count(), 1, "{text}");
}

#[test]
fn latencies_without_their_unit_are_refused() {
    let workdir =
        Workdir::with_plan("name = 'p'\ncluster.sizes = [2]\nevents.count = 1\nnetwork.latency.file = 'ms.txt'");
    workdir.write("ms.txt", "34\n123\n");
    assert_contains(&workdir.run("run p.toml --out .", 1), "ms.txt:1: 34 has no unit");

    workdir.write("p.toml", workdir.read("p.toml") + "\nnetwork.latency.unit = 'ms'");
    assert!(!workdir.run("run p.toml --out .", 0).contains("warning"));

    workdir.run("verify latest", 0);
}

#[test]
fn a_result_with_many_sites_is_repeated_without_its_file() {
    let latency = "{ file = 'square.txt', unit = 'ms', round_trip = true }";
    let workdir = Workdir::with_plan(&format!(
        "name = 'p'\ncluster.sizes = [3]\nevents.count = 1\nnetwork.latency = {latency}"
    ));
    let row = |from: u32| {
        (0..99)
            .map(|to: u32| format!("{} ", from.abs_diff(to)))
            .collect::<String>()
            + "\n"
    };
    workdir.write("square.txt", (0..99).map(row).collect::<String>());

    assert_contains(
        &workdir.run("run p.toml --out .", 0),
        "square.txt: 99 sites, 9702 times, median 14.50ms one way",
    );

    std::fs::remove_file(workdir.path("square.txt")).unwrap();
    workdir.run("verify latest", 0);
    workdir.run("rerun latest", 0);
}

#[test]
fn a_plan_that_cannot_fit_is_refused_before_anything_is_written() {
    for (cluster, part) in [
        ("{ sizes = [1000000], start = 'preloaded' }", "1000000 nodes need"),
        ("{ sizes = [60000] }", "\"preloaded\""),
    ] {
        let workdir = Workdir::with_plan(&format!(
            "name = 'p'\ncluster = {cluster}\nprotocol.members_max = 1000000"
        ));
        let mut shell = Command::new("sh");
        shell
            .args(["-c", "ulimit -v 1000000 && exec \"$0\" run p.toml --out out", PROGRAM])
            .current_dir(workdir.path(""));

        let text = run_command(&mut shell, 1);
        assert_contains(&text, part);
        assert_contains(&text, "(ulimit -v)");
        assert!(!workdir.path("out").exists());
    }
}
