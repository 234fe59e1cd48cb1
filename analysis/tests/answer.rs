//! Tests `gossip-analysis answer`.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

const CONTAINERS_CSV: &str = "run,size,setting,event,time_s,informed\n0,2,a,0,0,1\n0,2,a,0,0.2,2\n1,3,b,0,0,1\n";
const ROUNDS_CSV: &str = "strategy,loss,nodes,rounds,low,high\n\"push, 1\",0,100,12,11,13\n\
                      \"push, 1\",0,10000000000000000,91,90,92\n\"push, 1\",0.2,100,15,14,16\n";
const COST_CSV: &str = "strategy,loss,all_know_ms,low_ms,high_ms,datagrams\n<eager>,0,5,4,6,9.9\n";

/// Runs the command in a new folder, with `rounds` as the table `rounds.csv`. Returns the folder, and the command's
/// standard error if it failed.
fn run_answer(rounds: &str) -> (TempDir, Result<(), String>) {
    let folder = TempDir::new().expect("a folder");
    for (name, text) in [
        ("containers.csv", CONTAINERS_CSV),
        ("rounds.csv", rounds),
        ("cost.csv", COST_CSV),
    ] {
        fs::write(folder.path().join(name), text).expect("written");
    }

    let mut command = Command::new(env!("CARGO_BIN_EXE_gossip-analysis"));
    let output = command
        .current_dir(&folder)
        .args(["answer", ".", "--out", "figures"])
        .output()
        .expect("it starts");
    let failure = String::from_utf8_lossy(&output.stderr).into_owned();
    (folder, if output.status.success() { Ok(()) } else { Err(failure) })
}

#[test]
fn three_tables_become_three_figures() {
    let (folder, drawn) = run_answer(ROUNDS_CSV);
    assert_eq!(drawn, Ok(()));

    let figure = |name: &str| fs::read_to_string(folder.path().join(format!("figures/{name}.svg"))).expect("a figure");
    assert!(figure("informed").contains("2 containers") && !figure("informed").contains("3 containers"));
    assert!(
        ["push, 1", "10¹⁶", "with 20 % loss"]
            .iter()
            .all(|part| figure("rounds").contains(part))
    );
    assert!(figure("cost").contains("&lt;eager&gt;") && !figure("cost").contains("% loss"));
}

#[test]
fn a_bad_table_is_named_with_its_line_and_nothing_is_drawn() {
    for (rounds, expected_error) in [
        (
            ROUNDS_CSV.replace("0.2", "20"),
            "rounds.csv:4: loss = 20 is not a probability",
        ),
        (ROUNDS_CSV.replace(",91,", ",inf,"), "rounds.csv:3: rounds is infinite"),
        (
            ROUNDS_CSV.replace("low", "least"),
            "rounds.csv:1: there is no column low",
        ),
        (
            "strategy,loss,nodes,rounds,low,high\n".to_owned(),
            "rounds.csv: the table has no rows",
        ),
    ] {
        let (folder, drawn) = run_answer(&rounds);
        assert!(
            drawn.as_ref().is_err_and(|stderr| stderr.contains(expected_error)),
            "{drawn:?}"
        );
        assert!(!folder.path().join("figures").exists());
    }
}
