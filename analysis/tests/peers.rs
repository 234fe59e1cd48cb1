//! Tests `gossip-analysis peers` on two synthetic logs that differ only in their seed.

mod synthetic;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use gossip_plan::Plan;

/// Writes a synthetic log with this seed into `folder`, and returns its path.
fn write_log(folder: &Path, seed: u64) -> PathBuf {
    let text = format!(
        "name = \"beside\"\nseed = {seed}\n[cluster]\nsizes = [16, 32]\n[protocol]\npreset = \"local\"\nfanout = 1\n\
         idle_calls = true\n[events]\ncount = 40\n[[setting]]\nname = \"no faults\"\n[[setting]]\nname = \"crashes\"\n\
         [[setting.fault]]\ncrash = {{}}\nnodes = {{ random = 1 }}\nat = \"1s\"\n[[setting.fault]]\ncrash = {{}}\n\
         nodes = {{ random = 1 }}\nat = \"2s\"\n"
    );
    let plan = Plan::parse("plan.toml", &text).expect("the plan is valid");
    let log = folder.join(format!("{seed}.jsonl"));
    synthetic::simulate(&plan).write(&log, &synthetic::manifest(plan));
    log
}

/// Returns the cells of the first table row of the page that begins with `prefix`.
fn row_cells<'p>(page: &'p str, prefix: &str) -> Vec<&'p str> {
    let line = page
        .lines()
        .find(|line| line.starts_with(prefix))
        .unwrap_or_else(|| panic!("no row {prefix} in\n{page}"));
    line.trim_matches('|').split('|').map(str::trim).collect()
}

#[test]
fn every_event_and_every_crash_is_counted_and_one_agent_is_as_quick_as_itself() {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("peers");
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).expect("a folder for the test");
    let ours = write_log(&folder, 1);
    let theirs = write_log(&folder, 2);

    let mut command = Command::new(env!("CARGO_BIN_EXE_gossip-analysis"));
    command
        .arg("peers")
        .arg(&ours)
        .arg("--theirs")
        .arg(&theirs)
        .args(["--name", "the other", "--out"])
        .arg(&folder);
    let output = command.output().expect("the program starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let page = fs::read_to_string(folder.join("peers.md")).expect("it is written");

    let events = row_cells(&page, "| beside | 32 | no faults |");
    // Cells 3 and 4 count the complete events of each agent.
    assert_eq!(events[3..5], ["40 of 40", "40 of 40"], "{page}");
    // The ratio's cell looks like "1.02 [0.95, 1.1]". The ratio is near 1, because both logs come from the same model.
    let ratio: f64 = events[9]
        .split(' ')
        .next()
        .and_then(|number| number.parse().ok())
        .expect("a ratio");
    assert!((0.8..1.25).contains(&ratio), "{events:?}");

    let table = fs::read_to_string(folder.join("tables/peers-events.csv")).expect("it is written");
    assert!(table.contains("\nbeside,32,no faults,40,40,40,40,"), "{table}");

    let (_, membership) = page.split_once("Joining, crashes").expect("a heading");
    assert_eq!(
        row_cells(membership, "| beside | 32 | no faults |")[5..7],
        ["–", "–"],
        "nobody crashed"
    );
    // Cells 5 and 6 count the crashes for each agent. Cells 7 and 9 begin with the median times until the first and the
    // last node noticed a crash.
    let crashes = row_cells(membership, "| beside | 32 | crashes |");
    assert_eq!(crashes[5..7], ["2", "2"], "{crashes:?}");

    let median = |cell: &str| cell.split(' ').next().and_then(|number| number.parse::<f64>().ok());
    let first = median(crashes[7]).expect("a time");
    let last = median(crashes[9]).expect("a time");
    assert!(
        first > 0.0 && first <= last && !crashes[9].contains("never"),
        "{crashes:?}"
    );
    // Cells 12 and 13 count the living nodes that each agent declared dead.
    assert_eq!(crashes[12..14], ["0", "0"], "{crashes:?}");
}

#[test]
fn each_of_several_runs_of_one_kind_has_a_row() {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("repeated-peers");
    let _ = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).expect("a folder for the test");

    let mut command = Command::new(env!("CARGO_BIN_EXE_gossip-analysis"));
    command
        .arg("peers")
        .args([write_log(&folder, 1), write_log(&folder, 2)]);
    command.arg("--theirs").arg(write_log(&folder, 3));
    command.args(["--name", "the other", "--out"]).arg(&folder);
    let output = command.output().expect("the program starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let page = fs::read_to_string(folder.join("peers.md")).expect("it is written");

    assert_eq!(
        row_cells(&page, "| beside | 32 | no faults |")[3..5],
        ["40 of 40", "40 of 40"]
    );
    assert_eq!(
        row_cells(&page, "| beside | 32 | no faults · repetition 2 |")[3..5],
        ["40 of 40", "–"]
    );
}
