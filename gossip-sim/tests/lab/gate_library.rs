//! Tests the library functions of the regression gate, which compares a plan's simulated results with a stored table.
//! The test uses the shipped plan `experiments/gate.toml`.

use event_log::plan::Plan;
use gossip_sim::gate::{Cell, compare, from_csv, measure, to_csv};

const PLAN: &str = include_str!("../../../experiments/gate.toml");

/// Measures the shipped plan with this fan-out, given as a TOML value. Only 50 nodes and the settings before `outages`
/// are simulated. A `Cell` of the result has the figures for one cluster size and one setting.
fn measure_with_fanout(fanout: &str) -> Vec<Cell> {
    let losses = PLAN
        .split("[[setting]]\nname = \"outages\"")
        .next()
        .expect("a first part");
    let text = losses
        .replace("sizes = [50, 150]", "sizes = [50]")
        .replace("\"logarithmic\"", fanout);
    // A small test run uses two seeds, and a full one four.
    let seeds = test_support::size(2, 4);
    let threads = 2;

    measure(&Plan::parse("gate.toml", &text).expect("a valid plan"), seeds, threads).expect("it runs")
}

#[test]
fn the_same_settings_pass_and_a_smaller_fanout_fails_in_every_cell() {
    let stored = measure_with_fanout("\"logarithmic\"");
    let read = from_csv(&to_csv(&stored)).expect("a table");
    assert_eq!(read, stored);

    assert_eq!(
        compare(&read, &measure_with_fanout("\"logarithmic\"")),
        Vec::<String>::new()
    );

    let worse = compare(&read, &measure_with_fanout("2"));
    let slower = worse.iter().filter(|text| text.contains("half know")).count();
    assert_eq!(slower, stored.len(), "{worse:#?}");
}
