//! Tests the shell script `experiments/answer.sh`.
//!
//! `answer.sh` recomputes the numbers in `docs/lab/findings.md` with the commands that `answer.csv` lists. Here, a
//! `cat` of a prepared file stands in for those computations.

use std::path::Path;
use std::process::Command;

use crate::{Workdir, assert_contains, run_command};

const EXPERIMENTS_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../experiments");

/// The contents of `answer.csv`: the expected values, and the commands that compute them.
const ANSWER_CSV: &str = "section,label,value,tolerance,command,row,column,needs
Laws,push,1200.5,0.1,cat out.csv,push/0,rounds,
Laws,push,log N,0,cat out.csv,push/0,law,
Laws,real,7,10%,cat out.csv,push/0,rounds,docker
";
const FINDINGS: &str = "## Laws\n\n| name | rounds | law |\n|---|---|---|\n| push | 1,200.5 | **log N** |\n|real|7||\n";
/// The contents of `out.csv`, which the commands in `ANSWER_CSV` print as their result.
const OUTPUT: &str = "strategy,loss,rounds,law\npush,0.2,9,between\npush,0,1200.58,log N\n";

/// Runs `answer.sh` on `ANSWER_CSV`, `FINDINGS` and `OUTPUT`, after replacing `old` with `new` in all three. Checks the
/// exit code, and returns the script's output.
#[track_caller]
fn run_answer_script(old: &str, new: &str, code: i32) -> String {
    let workdir = Workdir::with_plan("");
    std::fs::create_dir(workdir.path("experiments")).unwrap();
    std::fs::create_dir_all(workdir.path("docs/lab")).unwrap();
    std::fs::copy(
        Path::new(EXPERIMENTS_DIR).join("answer.sh"),
        workdir.path("experiments/answer.sh"),
    )
    .unwrap();
    for (name, text) in [
        ("experiments/answer.csv", ANSWER_CSV),
        ("docs/lab/findings.md", FINDINGS),
        ("out.csv", OUTPUT),
    ] {
        workdir.write(name, text.replace(old, new));
    }

    let arguments = ["experiments/answer.sh", "--no-docker", "--bin", ".", "--limit", "2"];
    run_command(Command::new("bash").args(arguments).current_dir(workdir.path("")), code)
}

#[test]
fn rows_that_need_docker_are_skipped_and_not_passed() {
    assert_contains(
        &run_answer_script("nothing", "", 0),
        "2 numbers agree, 0 checks failed, 1 numbers skipped",
    );
}

#[test]
fn a_moved_or_missing_number_fails() {
    for (old, new, part) in [
        ("1200.58", "1200.61", "is 1200.61, not 1200.5"),
        ("1200.58", "nan", "is nan, not 1200.5"),
        ("58,log N", "58,between", "is between, not log N"),
        ("push,0,1200", "pull,0,1200", "is missing"),
        ("1,200.5", "1,200.6", "findings.md states [ 1200.6 log N ]"),
        ("|real|7||\n", "", "findings.md has no such row"),
        (
            "Laws,push,log N,0,cat out.csv,push/0,law,\n",
            "",
            "answer.csv [ 1200.5 ]",
        ),
        ("cat out.csv", "cat out.csv none", "ended with 1"),
        ("cat out.csv", "tail -f out.csv", "did not end within 2 s"),
    ] {
        assert_contains(&run_answer_script(old, new, 1), part);
    }
}

#[test]
fn the_findings_are_one_page_and_state_the_numbers_of_the_table() {
    run_command(
        Command::new("bash")
            .arg(Path::new(EXPERIMENTS_DIR).join("answer.sh"))
            .arg("--text-only"),
        0,
    );

    let findings = std::fs::read_to_string(Path::new(EXPERIMENTS_DIR).join("../docs/lab/findings.md")).unwrap();
    let words = findings
        .split([' ', '\n', '|'])
        .filter(|word| word.contains(char::is_alphanumeric))
        .count();
    assert!(words <= 1_000, "{words} words");
}
