//! Tests the commands `rounds` and `ladder` with few runs.

use crate::{Workdir, assert_contains, rows};

#[test]
fn constant_calls_take_log_n_and_growing_ones_log_log_n() {
    let text = Workdir::with_plan("").run("rounds --runs 20 --csv", 0);

    // The column with index 11 is `law`, the kind of growth that the command has found.
    let laws: Vec<&str> = rows(&text, "push").iter().map(|row| row[11]).collect();
    let expected = [["log N"; 4].as_slice(), &["between"; 2], &["log log N or less"; 2]].concat();
    assert_eq!(laws[..8], expected, "{text}");

    // This row has skewed partners and no loss.
    assert_eq!(laws[8], "log log N or less", "{text}");
    // Under loss, the last nodes fail to learn at a constant rate, whatever their partners are. The column with index 8
    // is `a3`, the rounds that are added from 10⁸ to 10¹⁶ nodes.
    assert!(
        rows(&text, "push-pull 1 skewed,0.2,")[0][8].parse::<f64>().unwrap() > 15.0,
        "{text}"
    );
    assert_contains(&text, "direct addressing tree,0,");

    // With skewed partners, the busiest of 10⁴ nodes receives about N^0.8 datagrams in a round. The column
    // with index 12 is `busiest_1e4`.
    let busiest: f64 = rows(&text, "push-pull 1 skewed,0,")[0][12].parse().unwrap();
    assert!((busiest / 1e4_f64.powf(0.8) - 1.0).abs() < 0.06, "{busiest}");

    // Push takes log₂ N + ln N rounds plus a constant (Pittel 1987), so squaring N = 10⁸ adds log₂ 10⁸ + ln 10⁸ rounds.
    let addition: f64 = rows(&text, "push 1,")[0][8].parse().unwrap();
    assert!((addition - 1e8_f64.log2() - 1e8_f64.ln()).abs() < 0.3, "{addition}");
}

#[test]
fn a_file_that_cannot_be_written_is_refused_before_the_work() {
    assert_contains(
        &Workdir::with_plan("").run("rounds --runs 1000000 --out no/where.csv", 1),
        "cannot write no/where.csv",
    );
}

#[test]
fn real_code_in_synchronous_rounds_follows_the_chain() {
    let only = hearsay_testing::size(" --strategy push-pull", "");
    assert_contains(
        &Workdir::with_plan("").run(&format!("ladder chain --quick{only}"), 0),
        "holds",
    );
}

#[test]
fn real_code_with_growing_calls_follows_the_chain() {
    assert_contains(
        &Workdir::with_plan("").run("ladder chain --quick --strategy growing", 0),
        "push-pull growing",
    );
}

#[test]
fn real_code_at_random_phases_follows_the_growth_equation() {
    assert_contains(&Workdir::with_plan("").run("ladder phases --quick", 0), "holds");
}
